//! Turns the write requests of clients into commands of the raft log.
//!
//! The handlers of the services pass each validated write to the [`WriteSubmitter`]. It identifies
//! the caller, checks the size, waits until the quotas admit the write, and has the node propose
//! it.

use std::sync::Arc;
use std::time::Instant;

use futures::TryFutureExt;
use futures::future::BoxFuture;
use metastore_node::{Node, RequestKind};
use metastore_proto::commandpb::Command;
use metastore_proto::commandpb::command::Request;
use metastore_proto::requests::command;
use metastore_state_machine::AppliedCommand;

use crate::caller::{Authorizer, Credentials};
use crate::check;
use crate::error::RpcError;
use crate::metrics::Metrics;
use crate::response_budget::Reservation;
use crate::trace::Tracing;

/// Proposes commands in the name of the caller. The state machine checks the permissions when it
/// applies them.
#[derive(Clone)]
pub(super) struct WriteSubmitter {
    node: Node,
    authorizer: Authorizer,
    metrics: Arc<Metrics>,
    tracing: Tracing,
}

impl WriteSubmitter {
    pub(super) fn new(
        node: &Node,
        authorizer: &Authorizer,
        metrics: &Arc<Metrics>,
        tracing: &Tracing,
    ) -> Self {
        Self {
            node: node.clone(),
            authorizer: authorizer.clone(),
            metrics: metrics.clone(),
            tracing: tracing.clone(),
        }
    }

    /// Proposes a request of `size` encoded bytes when the quotas admit it, and waits until it is
    /// applied.
    pub(super) fn propose(
        &self,
        credentials: &Credentials,
        request: Request,
        size: usize,
    ) -> impl Future<Output = Result<AppliedCommand, RpcError>> + Send {
        self.propose_reserved(credentials, request, size, None)
    }

    /// Does the same as [`Self::propose`] for a request that may have reserved memory for its
    /// response. That memory is released while the request waits for a quota.
    pub(super) fn propose_reserved(
        &self,
        credentials: &Credentials,
        request: Request,
        size: usize,
        reservation: Option<&mut Reservation>,
    ) -> impl Future<Output = Result<AppliedCommand, RpcError>> + Send {
        // This is not an `async fn`, because its future would then contain the request twice.
        let mut command = command(request);
        async move {
            let checked = self
                .authorizer
                .caller(credentials)
                .await
                .and_then(|caller| {
                    command.caller = caller;
                    check::proposal_size(size, self.node.limits().max_request_bytes)
                });
            if let Err(error) = checked {
                return Err(self.reject_command(command, error).await);
            }

            let permit = match reservation {
                None => self.node.quota().admit(&command).await?,
                Some(reservation) => {
                    let admission = self.node.quota().admit(&command).err_into::<RpcError>();
                    let share = &credentials.connection.responses;
                    Box::pin(share.release_during(reservation, size, admission)).await?
                }
            };

            let kind = RequestKind::of(&command);
            let since = Instant::now();
            self.tracing.add_event("Send raft proposal");
            let result = self
                .node
                .propose_for_client(&credentials.connection.proposals, &permit, command)
                .await;
            self.tracing.add_event("Receive raft result");

            // As in etcd, a command that was applied and rejected is the client's mistake, not a
            // failure of the member.
            let is_applied = matches!(result, Ok(_) | Err(metastore_node::Error::Apply(_)));
            self.metrics.record_request(kind, is_applied, since);
            Ok(result?)
        }
    }

    /// Returns the error for a request that has failed with `error` before its admission. The
    /// request is not proposed. As in etcd, if the store is too full for the request, that error
    /// takes precedence, and the alarm NOSPACE is raised. The future waits for that alarm.
    pub(super) fn reject(&self, request: Request, error: RpcError) -> BoxFuture<'_, RpcError> {
        self.reject_command(command(request), error)
    }

    #[cold]
    fn reject_command(&self, command: Command, error: RpcError) -> BoxFuture<'_, RpcError> {
        Box::pin(async move {
            let checked = self.node.quota().check_store(&command).await;
            checked.err().map_or(error, RpcError::from)
        })
    }
}
