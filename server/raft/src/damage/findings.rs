//! Confirms, counts, publishes and stores findings of corruption. Only the scrub task uses this
//! module after the start. Every call may block on the disk.
//!
//! A finding is a place in the state or in the log that cannot be read. It ends when the place can
//! be read again. The findings are stored in the file `DAMAGED`. Unlike other markers, it does not
//! keep the member from starting. It only tells the next start where to read, so no content of that
//! file can cause a false alarm.
//!
//! A *remedy* is a flush or a purge with which the member gets rid of a damaged file. The task that
//! purges the log carries it out.

use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fs, io};

use metastore_engine::{Kind, replace_file};
use metastore_proto::Severity;
use metastore_wal::ScrubPosition;

use super::file_check::{FileCheck, Place, Remedy};

/// The name of the file with the findings. It contains the number of a damaged segment of the log
/// (u64, big-endian; 0 for none), followed by a damaged position in the engine, if there is one.
const MARKER: &str = "DAMAGED";
/// If the member has not replaced a damaged file in this time, it reports that it is corrupt and
/// needs help.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(60);
/// The number of bytes that one step of a scrub reads.
pub(super) const STEP_BYTES: u64 = 1 << 20;

/// The result of a read that has begun at a [`Place`].
pub(super) enum ReadResult {
    Intact {
        /// Whether the read has reached the end of the state or of the log.
        is_end: bool,
    },
    Corrupt(String),
    /// The operating system has returned an error that says nothing about the file, such as a lack
    /// of descriptors.
    Unreadable(String),
}

impl ReadResult {
    fn of_error(is_bad_block: bool, cause: String) -> Self {
        if is_bad_block {
            Self::Corrupt(cause)
        } else {
            Self::Unreadable(cause)
        }
    }
}

struct Finding {
    place: Place,
    cause: String,
    since: Instant,
}

pub(super) struct Findings {
    files: Arc<FileCheck>,
    /// There is at most one finding for the state, and one for the log.
    list: Vec<Finding>,
    /// The content of the file `DAMAGED`, if it exists.
    marker: Option<Vec<u8>>,
    /// Whether further damage is likely, so that a scrub should begin now.
    pub(super) needs_scrub: bool,
}

impl Findings {
    /// Reads the places again that the file `DAMAGED` names, and publishes those that are still
    /// corrupt.
    pub(super) fn load(files: Arc<FileCheck>) -> Self {
        let marker = metastore_files::read(files.state_directory.join(MARKER)).ok();
        let mut this = Self {
            files,
            list: Vec::new(),
            needs_scrub: marker.is_some(),
            marker: marker.clone(),
        };

        if let Some((segment, position)) = marker.as_deref().and_then(<[u8]>::split_first_chunk) {
            this.confirm(Place::State(position.to_vec()), STEP_BYTES);
            if let segment @ 1.. = u64::from_be_bytes(*segment) {
                // The file names only the segment, so the read has no limit of bytes.
                this.confirm(Place::Log(ScrubPosition::start_of(segment)), u64::MAX);
            }
            this.publish();
        }
        this
    }

    /// Returns whether [`Self::update`] must be called regularly.
    pub(super) fn is_pending(&self) -> bool {
        !self.list.is_empty() || self.files.shared.damage.is_halted()
    }

    /// Reads about `max_bytes` from `place` on, and moves `place` behind what was read. It is never
    /// moved past damage, so the next read meets that damage again.
    pub(super) fn verify(&self, place: &mut Place, max_bytes: u64) -> ReadResult {
        match place {
            Place::State(position) => {
                let engine = self.files.store.engine();
                let result = engine.scrub(position, max_bytes);
                // A received snapshot has replaced the engine meanwhile, so its files no longer
                // matter.
                if !Arc::ptr_eq(&engine, &self.files.store.engine()) {
                    return ReadResult::Intact { is_end: true };
                }
                match result {
                    Ok(is_end) => ReadResult::Intact { is_end },
                    Err(error) => ReadResult::of_error(error.is_bad_block(), error.to_string()),
                }
            }
            Place::Log(position) => match self.files.log.wal().scrub(position, max_bytes) {
                Ok(is_end) => ReadResult::Intact { is_end },
                Err(error) => ReadResult::of_error(error.is_bad_block(), error.to_string()),
            },
        }
    }

    /// Repeats a corrupt read, and adds a finding if it fails again. Does nothing if the same part
    /// of the member, the state or the log, has a finding already.
    pub(super) fn confirm(&mut self, mut place: Place, max_bytes: u64) {
        let kind = std::mem::discriminant(&place);
        let is_same_kind = |known: &Finding| std::mem::discriminant(&known.place) == kind;
        if self.list.iter().any(is_same_kind) {
            return;
        }

        if let ReadResult::Corrupt(cause) = self.verify(&mut place, max_bytes) {
            let metrics = &self.files.shared.group_metrics;
            metrics.damage_findings.inc();
            let since = Instant::now();
            self.list.push(Finding {
                place,
                cause,
                since,
            });
        }
    }

    /// Drops the findings that can be read again. Saves and publishes the others, and requests
    /// a remedy.
    pub(super) fn update(&mut self) {
        for mut finding in std::mem::take(&mut self.list) {
            match self.verify(&mut finding.place, STEP_BYTES) {
                // The damage is gone, but it may have hidden further damage behind it.
                ReadResult::Intact { .. } => self.needs_scrub = true,
                ReadResult::Corrupt(_) | ReadResult::Unreadable(_) => self.list.push(finding),
            }
        }

        if self.files.is_gone() {
            return;
        }
        if let Err(error) = self.save() {
            tracing::warn!(%error, "failed to record the damage; after a restart, the member must find it again");
        }
        self.publish();
        *self.files.remedy.lock() = self.next_remedy();
    }

    /// Returns whether the running member has the content of the damaged file elsewhere. That is so
    /// for a segment of the log, and for a dump of the memory engine.
    fn is_repairable(&self, finding: &Finding) -> bool {
        matches!(finding.place, Place::Log(_)) || self.files.store.engine().kind() == Kind::Memory
    }

    /// Updates the damage in the shared state.
    fn publish(&self) {
        let severity_of = |finding: &Finding| {
            if self.is_repairable(finding) && finding.since.elapsed() < REPAIR_TIMEOUT {
                Severity::Repairing
            } else {
                Severity::Corrupt
            }
        };

        let damage = &self.files.shared.damage;
        for severity in [Severity::Corrupt, Severity::Repairing] {
            let mut findings = self.list.iter();
            match findings.find(|finding| severity_of(finding) == severity) {
                Some(finding) => damage.set(severity, &finding.cause),
                None => damage.clear(severity),
            }
        }
    }

    /// Returns the next remedy, if one is possible. The state comes before the log, because
    /// the log may have the only copy of a value while the state is damaged.
    fn next_remedy(&self) -> Option<Remedy> {
        let is_in_state = |finding: &&Finding| matches!(finding.place, Place::State(_));
        let finding = self.list.iter().find(is_in_state).or(self.list.first())?;
        if !self.is_repairable(finding) || self.files.shared.damage.is_halted() {
            return None;
        }

        match finding.place {
            Place::State(_) => Some(Remedy::Flush),
            Place::Log(position) => {
                // The log first has to continue in another segment. Until then, there is no remedy.
                let log = self.files.log.wal();
                let last = log.retire_segment(position.segment())?;
                Some(Remedy::Purge(last + 1))
            }
        }
    }

    /// Writes or deletes the file `DAMAGED`, if the findings have changed.
    fn save(&mut self) -> io::Result<()> {
        let mut content = vec![0; 8];
        for finding in &self.list {
            match &finding.place {
                Place::State(position) => content.extend(position),
                Place::Log(position) => {
                    content[..8].copy_from_slice(&position.segment().to_be_bytes())
                }
            }
        }

        // A halted member has the file even without a finding, so that its next start begins a
        // scrub.
        let marker = self.is_pending().then_some(content);
        if marker == self.marker {
            return Ok(());
        }
        self.marker = marker;

        let path = self.files.state_directory.join(MARKER);
        match &self.marker {
            Some(content) => replace_file(&path, &path.with_extension("new"), content),
            None => fs::remove_file(path),
        }
    }
}
