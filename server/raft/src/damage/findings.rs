//! Confirms, counts, publishes and stores findings of corruption. Every call may block on the disk.
//!
//! A finding is a place that cannot be read, and ends when it can. The marker file only tells the
//! next start where to read, so no content of it can cause a false alarm.

use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fs, io};

use metastore_engine::{Kind, replace_file};
use metastore_proto::Severity;
use metastore_wal::ScrubPosition;

use super::file_check::{FileCheck, Repair};

/// Contains the number of a segment (u64, big-endian; 0 for none), followed by a position in the
/// engine, if there is one.
const MARKER: &str = "DAMAGED";
/// A member that has not replaced a file in this time needs help.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(60);
/// Size of one step of a scrub.
pub(super) const STEP_BYTES: u64 = 1 << 20;

#[derive(Debug, Clone)]
pub(super) enum Place {
    State(Vec<u8>),
    Log(ScrubPosition),
}

/// The result of reading from a place on.
pub(super) enum Verdict {
    Intact {
        is_end: bool,
    },
    Corrupt(String),
    /// The operating system has returned an error that says nothing about the file, such as a lack
    /// of descriptors.
    Unreadable(String),
}

struct Finding {
    place: Place,
    cause: String,
    since: Instant,
}

pub(super) struct Findings {
    files: Arc<FileCheck>,
    /// At most one for the state, and one for the log.
    list: Vec<Finding>,
    /// The content of the marker file, if it exists.
    marker: Option<Vec<u8>>,
    /// Whether further damage is likely, so that a scrub should begin now.
    pub(super) needs_scrub: bool,
}

impl Findings {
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
                this.confirm(Place::Log(ScrubPosition::start_of(segment)), u64::MAX);
            }
            this.publish();
        }
        this
    }

    /// Returns whether [`Self::update`] must be called regularly.
    pub(super) fn is_pending(&self) -> bool {
        !self.list.is_empty() || self.files.replica.shared.damage.is_halted()
    }

    /// Reads about `max_bytes`, and advances `place`, at most to the damage.
    pub(super) fn verify(&self, place: &mut Place, max_bytes: u64) -> Verdict {
        let result = match place {
            Place::State(position) => {
                let engine = self.files.store.engine();
                let result = engine.scrub(position, max_bytes);
                if !Arc::ptr_eq(&engine, &self.files.store.engine()) {
                    return Verdict::Intact { is_end: true };
                }
                result.map_err(|error| (error.is_bad_block(), error.to_string()))
            }
            Place::Log(position) => {
                let result = self.files.replica.log.wal().scrub(position, max_bytes);
                result.map_err(|error| (error.is_bad_block(), error.to_string()))
            }
        };
        match result {
            Ok(is_end) => Verdict::Intact { is_end },
            Err((true, cause)) => Verdict::Corrupt(cause),
            Err((false, cause)) => Verdict::Unreadable(cause),
        }
    }

    /// Repeats a corrupt read, and adds a finding if it fails again.
    pub(super) fn confirm(&mut self, mut place: Place, max_bytes: u64) {
        let kind = std::mem::discriminant(&place);
        if self
            .list
            .iter()
            .any(|known| std::mem::discriminant(&known.place) == kind)
        {
            return;
        }
        if let Verdict::Corrupt(cause) = self.verify(&mut place, max_bytes) {
            self.files
                .replica
                .shared
                .group_metrics
                .damage_findings
                .inc();
            let since = Instant::now();
            self.list.push(Finding {
                place,
                cause,
                since,
            });
        }
    }

    /// Drops the findings that can be read again, and acts on the others.
    pub(super) fn update(&mut self) {
        for mut finding in std::mem::take(&mut self.list) {
            match self.verify(&mut finding.place, STEP_BYTES) {
                Verdict::Intact { .. } => self.needs_scrub = true,
                Verdict::Corrupt(_) | Verdict::Unreadable(_) => self.list.push(finding),
            }
        }
        if self.files.is_gone() {
            return;
        }
        if let Err(error) = self.save() {
            tracing::warn!(%error, "failed to record the damage; after a restart, the member must find it again");
        }
        self.publish();
        *self.files.repair.lock() = self.next_repair();
    }

    fn is_repairable(&self, finding: &Finding) -> bool {
        matches!(finding.place, Place::Log(_)) || self.files.store.engine().kind() == Kind::Memory
    }

    fn publish(&self) {
        let severity_of = |finding: &Finding| {
            if self.is_repairable(finding) && finding.since.elapsed() < REPAIR_TIMEOUT {
                Severity::Repairing
            } else {
                Severity::Corrupt
            }
        };
        let damage = &self.files.replica.shared.damage;
        for severity in [Severity::Corrupt, Severity::Repairing] {
            match self
                .list
                .iter()
                .find(|finding| severity_of(finding) == severity)
            {
                Some(finding) => damage.set(severity, &finding.cause),
                None => damage.clear(severity),
            }
        }
    }

    /// The state comes first: while it is damaged, the log may have the only copy of a value.
    fn next_repair(&self) -> Option<Repair> {
        let is_log = |finding: &&Finding| matches!(finding.place, Place::Log(_));
        let finding = self.list.iter().min_by_key(is_log)?;
        if !self.is_repairable(finding) || self.files.replica.shared.damage.is_halted() {
            return None;
        }
        match finding.place {
            Place::State(_) => Some(Repair::Flush),
            Place::Log(position) => {
                let last = self
                    .files
                    .replica
                    .log
                    .wal()
                    .retire_segment(position.segment())?;
                Some(Repair::Purge(last + 1))
            }
        }
    }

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
