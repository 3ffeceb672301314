//! Writes the data of a member that does not run to a snapshot file.
//!
//! Guarantees that the member's files are only read: opening an engine changes it, so copies are
//! opened. The snapshot includes every write that the member has in its log. If corruption may have
//! cost one, there is no snapshot, unless the caller asks for a salvage; then the loss is named.
//!
//! The log is applied to the first of these that works: an intact state, an empty one if the log
//! was never purged, and the readable rows of the corrupt state.

mod loss;

use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, anyhow, bail, ensure};
use metastore_engine::{self as engine, Engine, Keyspace, Kind, Options, SalvagedRows, offline};
use metastore_mvcc::salvage::{Completeness, copy_rows, remove_lost_values};
use metastore_mvcc::{Snapshot, Store};
use metastore_raft::{AtGap, StateDirectory, apply_log, has_lost_entries};
use metastore_state_machine::{AppliedState, StateMachine};
use metastore_wal::SalvagedLog;

use crate::copies::Copies;
use crate::directory::{DataDirectory, Error};
use crate::identity::Identity;
use crate::snapshot::{check_writable, write_file};
pub use loss::Loss;

/// Names of the copies.
const LOG: &str = "log";
const STATE: &str = "state";
const NEW_STATE: &str = "new";

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SavedMember {
    /// The newest revision.
    pub revision: i64,
    /// Number of the last log entries of which the member did not know whether they are committed.
    pub unconfirmed_entries: u64,
    /// The corruption that was found, even if it has cost nothing.
    pub findings: Vec<String>,
    pub losses: Vec<Loss>,
}

/// Writes the snapshot to `path`, atomically. The copies are in a directory beside it meanwhile.
///
/// # Errors
/// Data is lost and there is no `salvage`, nothing is readable, or the disk is too small. Then no
/// files remain.
pub fn save_member(
    member: &DataDirectory,
    kind: Kind,
    path: &Path,
    salvage: Option<AtGap>,
) -> anyhow::Result<SavedMember> {
    let identity = Identity::load(engine::parent_directory(member.member()));
    let mut saver = Saver {
        kind,
        path,
        salvage,
        member_id: identity.ok().flatten().map(|identity| identity.member_id),
        log: SalvagedLog::default(),
        has_log_end: false,
        findings: Vec::new(),
        copies: Copies::create(path)?,
    };
    check_writable(path).with_context(|| format!("write {}", path.display()))?;
    saver.read_log(member)?;
    let saved = saver.save_best_state(member.state())?;
    let findings = saver.findings;
    if let (None, Some(loss)) = (salvage, saved.losses.first()) {
        bail!(
            "no snapshot was written, because data is lost: {loss}\n{}save another member, or add --salvage to save all that can be read",
            findings
                .iter()
                .map(|finding| format!("found: {finding}\n"))
                .collect::<String>()
        );
    }
    Ok(SavedMember { findings, ..saved })
}

struct Saver<'a> {
    kind: Kind,
    path: &'a Path,
    salvage: Option<AtGap>,
    member_id: Option<u64>,
    log: SalvagedLog,
    /// Whether the log's own files show that no entry follows the last one.
    has_log_end: bool,
    findings: Vec<String>,
    copies: Copies,
}

impl Saver<'_> {
    fn read_log(&mut self, member: &DataDirectory) -> anyhow::Result<()> {
        let original = member.log();
        if member.has_lost_marker() {
            self.findings.push(format!(
                "the file METASTORE is corrupt or missing: pass --wal-dir unless the newest log is in {}",
                original.display()
            ));
        }
        match member.check_log() {
            Err(
                error @ (Error::LogMissing(_) | Error::OtherLog(_) | Error::LogOfOriginal { .. }),
            ) => {
                self.findings.push(error.to_string());
                return Ok(());
            }
            checked => checked?,
        }
        let (copy, unreadable) = self.copies.copy(original, LOG)?;
        self.log = SalvagedLog::read(&copy)?;
        self.has_log_end = self.log.lost_end.is_none() && unreadable.is_empty();
        let length = self.log.summary.last.map_or(0, |last| last.index + 1);
        if has_lost_entries(member.state(), length) {
            self.has_log_end = false;
            self.findings
                .push("a leader has shown that the log lacks acknowledged entries".to_owned());
        }
        for error in &self.log.errors {
            self.findings
                .push(self.copies.describe(error, LOG, original));
        }
        for file in unreadable {
            self.findings
                .push(format!("the disk cannot read all of {}", file.display()));
        }
        Ok(())
    }

    fn save_best_state(&mut self, states: &Path) -> anyhow::Result<SavedMember> {
        let candidates = StateDirectory::candidates(states);
        for state in &candidates {
            let (copy, _) = self.copies.copy(state, STATE)?;
            let error = match self.save_intact(&copy) {
                Ok(saved) => return Ok(saved),
                Err(error) => error,
            };
            let finding = self.copies.describe(&error.root_cause(), STATE, state);
            // A flipped bit can look like that, so a salvage tries anyway.
            let is_newer = matches!(
                error.downcast_ref(),
                Some(engine::Error::NotAnEngineDirectory {
                    is_engine: true,
                    ..
                })
            );
            ensure!(
                !is_newer || self.salvage.is_some(),
                "{finding}: use the version that wrote it, or add --salvage"
            );
            self.findings.push(finding);
        }
        let target = engine::open(
            self.kind,
            &self.copies.empty(NEW_STATE)?,
            Options::default(),
        )?;
        let is_log_enough = self.has_log_end && self.log.has_all_entries();
        let known = match candidates.first() {
            Some(state) if !is_log_enough => Some(self.copy_readable(state, &*target)?),
            Some(_) => None,
            None => {
                self.findings
                    .push(format!("{} holds no state", states.display()));
                None
            }
        };
        self.save(&target, known.filter(|known| !known.is_complete()))
    }

    fn save_intact(&mut self, copy: &Path) -> anyhow::Result<SavedMember> {
        let engine = engine::open(self.kind, copy, Options::default())?;
        let state = Snapshot::of(engine.snapshot()?)?;
        ensure!(
            !self.is_outdated(&state),
            "the state in {} is missing or older than the log",
            copy.display()
        );
        // The position is among the last rows of a snapshot.
        let mut is_partial = false;
        if state.applied.is_none() {
            state.view.scan(Keyspace::Record, &[], None, &mut |_, _| {
                is_partial = true;
                ControlFlow::Break(())
            })?;
        }
        ensure!(
            !is_partial,
            "the state in {} was received only in part",
            copy.display()
        );
        drop(state);
        self.save(&engine, None)
    }

    /// Returns whether the log has purged entries that a state is known to lack.
    fn is_outdated(&self, state: &Snapshot) -> bool {
        let purged = self.log.summary.purged.map(|last| last.index);
        let applied = AppliedState::read_from(state).map(|state| state.applied);
        applied.is_ok_and(|applied| applied.map(|last| last.index) < purged)
    }

    /// Copies the rows of the current files of a state, and fills their gaps from all of its
    /// tables.
    fn copy_readable(&mut self, state: &Path, target: &dyn Engine) -> anyhow::Result<Completeness> {
        let (copy, _) = self.copies.copy(state, STATE)?;
        let mut known = Completeness::default();
        if !self.has_outdated_manifest(&copy)
            && let Some(rows) = self.accept(offline::salvage(self.kind, &copy).map(Some), state)?
        {
            copy_rows(&rows, target, &mut known)?;
        }
        if !known.is_complete()
            && let Some(rows) = self.accept(offline::salvage_tables(self.kind, &copy), state)?
        {
            copy_rows(&rows, target, &mut known)?;
        }
        Ok(known)
    }

    fn has_outdated_manifest(&self, copy: &Path) -> bool {
        self.kind == Kind::RocksDb
            && offline::salvage(self.kind, copy).is_ok_and(|listed| {
                Snapshot::of(listed.rows).is_ok_and(|state| self.is_outdated(&state))
            })
    }

    /// Records why there are no rows. A full disk is an error, because it must not cost data.
    fn accept(
        &mut self,
        rows: Result<Option<SalvagedRows>, engine::Error>,
        state: &Path,
    ) -> anyhow::Result<Option<SalvagedRows>> {
        rows.or_else(|error| {
            if error.is_out_of_space() {
                return Err(anyhow!(error));
            }
            self.findings
                .push(self.copies.describe(&error, STATE, state));
            self.findings.dedup();
            Ok(None)
        })
    }

    /// Applies the log to an engine, which may be `incomplete`. Writes the file if its losses are
    /// accepted.
    fn save(
        &mut self,
        engine: &Arc<dyn Engine>,
        incomplete: Option<Completeness>,
    ) -> anyhow::Result<SavedMember> {
        let (store, writer) = Store::open(engine.clone(), metastore_mvcc::Options::default())?;
        let mut machine = StateMachine::open(store.clone(), writer, Default::default())?;
        let mut saved = SavedMember::default();
        let mut has_end = self.has_log_end;
        let losses = &mut saved.losses;
        if let Some(known) = incomplete {
            losses.extend((!known.has_revisions).then_some(Loss::Revisions));
            losses.extend((!known.has_system_rows).then_some(Loss::SystemRows));
        }
        let at_gap = self.salvage.unwrap_or(AtGap::Stop);
        let has_position = incomplete.is_none_or(|known| known.has_applied);
        if has_position || at_gap == AtGap::Continue {
            let replayed = apply_log(&self.log, &mut machine, self.member_id, at_gap)
                .context("apply the log")?;
            saved.unconfirmed_entries = replayed.unconfirmed_entries;
            losses.extend((!has_position).then_some(Loss::Position));
            let lacks_beginning = replayed.gaps.first().is_some_and(|(gap, _)| gap.start == 0);
            losses.extend(lacks_beginning.then_some(Loss::Beginning));
            let gaps = replayed.gaps.into_iter();
            losses.extend(gaps.map(|(indexes, revision)| Loss::Entries { indexes, revision }));
            if has_end && replayed.has_lost_end {
                self.findings
                    .push("the log ends before the state, or belongs to another copy".to_owned());
                has_end = false;
            }
        } else {
            has_end = false;
        }
        saved.revision = store.revision();
        losses.extend((!has_end).then_some(Loss::LogEnd(saved.revision)));
        ensure!(
            machine.applied().is_some()
                || saved.revision > 1
                || (self.salvage.is_none() && !losses.is_empty()),
            "the member has never had any data, or none of it can be read"
        );
        let mut state = store.snapshot()?;
        drop((machine, store));
        if incomplete.is_some() {
            let keys = remove_lost_values(&**engine, saved.revision)?;
            losses.extend(keys.into_iter().map(Loss::Key));
            losses.push(Loss::History(saved.revision));
            state = Snapshot::of(engine.snapshot()?)?;
        }
        if losses.is_empty() || self.salvage.is_some() {
            write_file(state, self.path)
                .with_context(|| format!("write {}", self.path.display()))?;
        }
        Ok(saved)
    }
}
