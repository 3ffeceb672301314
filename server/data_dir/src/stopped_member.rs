//! Writes the data of a member that does not run to a snapshot file, for
//! `metastore snapshot save --data-dir`.
//!
//! Guarantees that the member's files are only read: opening an engine changes it, so copies are
//! opened. The snapshot includes every write that the member has in its log. If corruption may have
//! cost a write, there is no snapshot, unless the caller asks for a salvage; then the loss is
//! named.
//!
//! The log is applied to the first of these states that works:
//! 1. an intact state;
//! 2. an empty state, if the log was never purged;
//! 3. the readable rows of the corrupt state.

mod loss;

use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, anyhow, bail, ensure};
use metastore_engine::{self as engine, Engine, Keyspace, Kind, Options, SalvagedRows, offline};
use metastore_member_id::MemberId;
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

/// The names of the temporary directories.
const LOG: &str = "log";
const STATE: &str = "state";
const NEW_STATE: &str = "new";

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SavedMember {
    /// The newest revision.
    pub revision: i64,
    /// The number of entries at the end of the log of which the member did not know whether they
    /// are committed.
    pub unconfirmed_entries: u64,
    /// Descriptions of the corruption that was found, even if no data was lost by it.
    pub findings: Vec<String>,
    /// What the snapshot lacks. It is empty unless the caller has asked for a salvage.
    pub losses: Vec<Loss>,
}

/// Writes the snapshot to `path`, atomically. Meanwhile the copies are in a directory beside it. If
/// `salvage` is set, losses are accepted, and its value says whether the log is applied beyond
/// missing entries.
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

/// Tries the member's states one after another, and collects what it finds.
struct Saver<'a> {
    kind: Kind,
    path: &'a Path,
    salvage: Option<AtGap>,
    member_id: Option<MemberId>,
    log: SalvagedLog,
    /// Whether the log's own files show that no entry follows the last one.
    has_log_end: bool,
    findings: Vec<String>,
    copies: Copies,
}

impl Saver<'_> {
    /// Reads all that is readable of the member's log. A log that is missing or belongs to another
    /// directory is a finding, and not an error.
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
        // The file `OUTDATED` in the state directory can record that the member once had more
        // entries.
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

    /// Saves the first state that works, in the order that the module's comment lists.
    fn save_best_state(&mut self, states: &Path) -> anyhow::Result<SavedMember> {
        // After a damage, several directories can be the current state. The most likely comes
        // first.
        let candidates = StateDirectory::candidates(states);
        for state in &candidates {
            let (copy, _) = self.copies.copy(state, STATE)?;
            let error = match self.save_intact(&copy) {
                Ok(saved) => return Ok(saved),
                Err(error) => error,
            };

            let finding = self.copies.describe(&error.root_cause(), STATE, state);
            // A flipped bit can look like the format of a later version, so a salvage continues
            // anyway.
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

        // No state is intact. The log alone is enough if it has every entry; otherwise the readable
        // rows are needed too.
        let target = engine::open(
            self.kind,
            &self.copies.empty(NEW_STATE)?,
            Options::default(),
        )?;

        let is_log_enough = self.has_log_end && self.log.has_all_entries();
        // `known` says what the copied rows contain. It is `None` if no rows are copied, and the
        // log is applied to an empty state.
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

    /// Saves a copy of a state. Fails if that state is corrupt, outdated or incomplete.
    fn save_intact(&mut self, copy: &Path) -> anyhow::Result<SavedMember> {
        let engine = engine::open(self.kind, copy, Options::default())?;
        let state = Snapshot::of(engine.snapshot()?)?;
        ensure!(
            !self.is_outdated(&state),
            "the state in {} is missing or older than the log",
            copy.display()
        );

        // A member that receives a snapshot gets the applied position among the last rows. So a
        // state with records but without that position is incomplete.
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
        let Some(purged) = self.log.summary.purged else {
            return false;
        };
        let Ok(state) = AppliedState::read_from(state) else {
            return false;
        };
        state.applied.is_none_or(|last| last.index < purged.index)
    }

    /// Copies the readable rows of a corrupt state to `target`. It first reads the files that the
    /// state lists as current, and then takes the missing rows from all of RocksDB's tables in the
    /// directory. Returns what the copy is known to contain.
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

    /// Returns whether the files that RocksDB lists as current lack entries that the log has
    /// already purged. The list itself is then outdated.
    fn has_outdated_manifest(&self, copy: &Path) -> bool {
        self.kind == Kind::RocksDb
            && offline::salvage(self.kind, copy).is_ok_and(|listed| {
                Snapshot::of(listed.rows).is_ok_and(|state| self.is_outdated(&state))
            })
    }

    /// Returns the salvaged rows, or records as a finding why there are none. A full disk stays an
    /// error, because otherwise readable data would be reported as lost.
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

    /// Applies the log to an engine, and lists what is lost. `incomplete` is set if the engine has
    /// only the readable rows of a corrupt state. The file is written only if nothing is lost, or
    /// if the caller has asked for a salvage.
    fn save(
        &mut self,
        engine: &Arc<dyn Engine>,
        incomplete: Option<Completeness>,
    ) -> anyhow::Result<SavedMember> {
        let (store, writer) = Store::open(engine.clone(), metastore_mvcc::Options::default())?;
        let mut machine = StateMachine::open(store.clone(), writer, Default::default())?;

        let mut saved = SavedMember::default();
        let losses = &mut saved.losses;
        // System rows are those other than keys: leases, users, roles and alarms.
        if let Some(known) = incomplete {
            if !known.has_revisions {
                losses.push(Loss::Revisions);
            }
            if !known.has_system_rows {
                losses.push(Loss::SystemRows);
            }
        }

        // If the state's position in the log is unknown, entries can be applied twice. So the log
        // is then only applied with `AtGap::Continue`, with which the caller also accepts that
        // entries after a gap are applied. A log that is not applied counts as having lost its end.
        let mut has_end = self.has_log_end;
        let at_gap = self.salvage.unwrap_or(AtGap::Stop);
        let has_position = incomplete.is_none_or(|known| known.has_applied);
        if has_position || at_gap == AtGap::Continue {
            let replayed = apply_log(&self.log, &mut machine, self.member_id, at_gap)
                .context("apply the log")?;
            saved.unconfirmed_entries = replayed.unconfirmed_entries;

            if !has_position {
                losses.push(Loss::Position);
            }
            // A gap at index 0 means that the state had nothing from before the log either, such as
            // restored or imported data.
            if replayed.gaps.first().is_some_and(|(gap, _)| gap.start == 0) {
                losses.push(Loss::Beginning);
            }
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
        if !has_end {
            losses.push(Loss::LogEnd(saved.revision));
        }
        // An empty result, with no applied entry and the revision 1 of an empty store, is an error.
        // If it has losses and there is no salvage, the caller reports those instead.
        ensure!(
            machine.applied().is_some()
                || saved.revision > 1
                || (self.salvage.is_none() && !losses.is_empty()),
            "the member has never had any data, or none of it can be read"
        );

        let mut state = store.snapshot()?;
        drop((machine, store));
        // A record whose value is unreadable was copied with a dummy value, so that its key had the
        // right revisions while the log was applied. Now these records are removed.
        if incomplete.is_some() {
            let keys = remove_lost_values(&**engine, saved.revision)?;
            losses.extend(keys.into_iter().map(Loss::Key));
            losses.push(Loss::OldRevisions(saved.revision));
            state = Snapshot::of(engine.snapshot()?)?;
        }

        if losses.is_empty() || self.salvage.is_some() {
            write_file(state, self.path)
                .with_context(|| format!("write {}", self.path.display()))?;
        }
        Ok(saved)
    }
}
