//! Applies entries of the raft log. The `raft` crate calls [`StateMachine::apply`] for each
//! committed entry. The commands of the entry are executed in order, by the submodule for their
//! kind. Before that, each must pass the *admission checks*, which test alarms and permissions.
//! These are not the check of the quotas before a proposal.
//!
//! Every command has an outcome, which is its response or the reason for its rejection, unless the
//! member stops with a [`FatalError`]. A rejected command has changed nothing. The new state does
//! not depend on whether a client waits for the responses.

mod admission;
mod alarm;
mod auth;
mod compaction;
mod compare;
mod delete_range;
mod lease;
mod membership;
mod put;
mod txn;

use metastore_proto::commandpb::command::Request;
use metastore_proto::commandpb::{Command, Entry};

pub(crate) use compare::{CompareSource, ComparedKey, all_hold};
pub(crate) use txn::check_revision;

use crate::apply::admission::ADMISSION_CHECKS;
use crate::apply::membership::change;
use crate::fatal_error::ApplyError;
use crate::outcome::ApplyResult;
use crate::{
    AppliedCommand, ENTRY_FORMAT, FatalError, LogPosition, Outcome, Response, StateMachine,
};

impl StateMachine {
    /// Applies an entry. `with_outcomes` is set if clients of this member may be waiting for the
    /// responses, and the result then has one outcome for each command. Otherwise it is empty.
    ///
    /// An entry at or below [`StateMachine::applied`] is skipped and has no outcomes.
    ///
    /// # Errors
    /// Fails if the store has failed, or if a newer version wrote the entry. The member must then
    /// stop, and all later calls fail too.
    pub fn apply(
        &mut self,
        position: LogPosition,
        entry: &Entry,
        with_outcomes: bool,
    ) -> Result<Vec<Outcome>, FatalError> {
        self.check_not_failed()?;
        if self.is_applied(position) {
            return Ok(Vec::new());
        }
        if entry.format != ENTRY_FORMAT {
            return Err(self.fail(FatalError::UnsupportedFormat {
                index: position.index,
                found: entry.format,
                known: ENTRY_FORMAT,
            }));
        }

        let mut outcomes = Vec::with_capacity(if with_outcomes {
            entry.commands.len()
        } else {
            0
        });
        for observer in &mut self.observers {
            observer.entry_started();
        }
        for command in &entry.commands {
            let outcome = match self.apply_command(position, command, with_outcomes) {
                Ok(applied) => Ok(applied),
                Err(ApplyError::Rejected(error)) => Err(error),
                Err(ApplyError::Fatal(fatal_error)) => return Err(self.fail(fatal_error)),
            };
            for observer in &mut self.observers {
                observer.applied(command, &outcome);
            }
            if with_outcomes {
                outcomes.push(outcome);
            }
        }

        self.set_applied(position);
        Ok(outcomes)
    }

    /// Executes the admission checks in order, then the request.
    fn apply_command(
        &mut self,
        position: LogPosition,
        command: &Command,
        with_outcomes: bool,
    ) -> ApplyResult {
        for check in ADMISSION_CHECKS {
            check(self, command)?;
        }

        let Some(request) = &command.request else {
            // The request is empty if a newer version has proposed a kind that this one cannot
            // decode. The other members may execute it, so this member's state would differ from
            // theirs if it continued.
            let index = position.index;
            return Err(ApplyError::Fatal(FatalError::UnknownCommand { index }));
        };

        match request {
            Request::Put(request) => put::apply(self, request, with_outcomes),
            Request::DeleteRange(request) => delete_range::apply(self, request, with_outcomes),
            Request::Txn(request) => txn::apply(self, request, with_outcomes),
            Request::Compaction(request) => compaction::apply(self, request),
            Request::LeaseGrant(request) => lease::grant(self, request),
            Request::LeaseRevoke(request) => lease::revoke(self, request),
            Request::LeaseCheckpoint(request) => lease::checkpoint(self, request),
            Request::Alarm(request) => alarm::apply(self, request),
            Request::MemberAttributes(request) => membership::attributes(self, request),
            Request::ClusterVersion(request) => membership::cluster_version(self, request),
            Request::Downgrade(request) => membership::downgrade(self, request),
            Request::AuthEnable(_) => auth::enable(self),
            Request::AuthDisable(_) => auth::disable(self),
            Request::Authentication(request) => auth::authenticate(self, position, request),
            Request::UserAdd(request) => auth::user_add(self, request),
            Request::UserPassword(request) => auth::user_password(self, request),
            Request::UserDelete(request) => auth::user_delete(self, request),
            Request::UserGrantRole(request) => auth::user_grant_role(self, request),
            Request::UserRevokeRole(request) => auth::user_revoke_role(self, request),
            Request::RoleAdd(request) => auth::role_add(self, request),
            Request::RoleDelete(request) => auth::role_delete(self, request),
            Request::RoleGrantPermission(request) => auth::role_grant_permission(self, request),
            Request::RoleRevokePermission(request) => auth::role_revoke_permission(self, request),
            Request::MemberAdd(request) => change(self, |members| members.add(request)),
            Request::MemberRemove(request) => {
                change(self, |members| members.remove(request.member_id))
            }
            Request::MemberUpdate(request) => change(self, |members| members.update(request)),
            Request::MemberPromote(request) => {
                change(self, |members| members.promote(request.member_id))
            }
            Request::OnlyMember(request) => change(self, |members| {
                members.retain_only(request);
                Ok(())
            }),
        }
    }

    /// Returns the result of a command that has not changed the store's revision.
    fn respond(&self, response: Response) -> AppliedCommand {
        AppliedCommand {
            revision: self.store.revision(),
            response,
        }
    }
}
