//! The scrub: a background task that slowly reads the whole state and then the log, to find
//! corruption before a client or a follower needs the data. It sleeps between two such passes. The
//! same task keeps the findings, which are the confirmed corrupt places, up to date.

use std::sync::Arc;
use std::time::{Duration, Instant};

use metastore_proto::Severity;
use metastore_wal::ScrubPosition;

use super::file_check::{FileCheck, Place};
use super::findings::{Findings, ReadResult, STEP_BYTES};

/// The pause between two steps of a pass.
const STEP_INTERVAL: Duration = Duration::from_millis(250);
/// The pause after a pass is this many times as long as the pass.
const PAUSE_FACTOR: u32 = 50;
/// The shortest pause after a pass, and also the time before the first pass.
const MIN_PAUSE: Duration = Duration::from_secs(5 * 60);
const MAX_PAUSE: Duration = Duration::from_secs(24 * 3600);

struct Scrub {
    files: Arc<FileCheck>,
    findings: Findings,
    /// When the current pass has begun, or the next one begins.
    start: Instant,
    /// The place at which the current pass continues; none between two passes.
    place: Option<Place>,
    /// The segment of the log with which the current pass ends. Without this limit a pass might
    /// never end, because the log can grow faster than it is read.
    last_segment: u64,
}

/// Confirms the damage that the previous run of the member has recorded, and starts the task.
pub(crate) fn start(files: &Arc<FileCheck>) {
    let findings = Findings::load(files.clone());
    tokio::spawn(run(files.clone(), findings));
}

/// Runs until raft is stopped.
async fn run(files: Arc<FileCheck>, findings: Findings) {
    let shared = &files.shared;
    let engine = files.store.engine();
    // The engine opens its files in advance, so that they stay readable if they are deleted. This
    // fails only when the runtime is shut down.
    let _ = metastore_blocking::spawn_blocking(move || engine.open_files()).await;

    let mut scrub = Scrub {
        files: files.clone(),
        findings,
        start: Instant::now() + MIN_PAUSE,
        place: None,
        last_segment: 0,
    };
    let mut was_halted = false;
    loop {
        let pause = if scrub.findings.is_pending() || scrub.findings.needs_scrub {
            STEP_INTERVAL
        } else {
            STEP_INTERVAL.max(scrub.start.saturating_duration_since(Instant::now()))
        };

        if was_halted && !shared.damage.is_halted() {
            was_halted = false;
        }
        tokio::select! {
            biased;
            () = shared.wait_stopped() => return,
            () = shared.damage.wait_for(Severity::Halted), if !was_halted => {
                was_halted = true;
                // The cause may be a compaction of RocksDB, which does not tell which key it could
                // not read. So a pass has to find the place.
                scrub.findings.needs_scrub = true;
            }
            () = files.read_failed.notified() => {}
            () = tokio::time::sleep(pause) => {}
        }

        match metastore_blocking::spawn_blocking(move || scrub.step()).await {
            Ok(next) => scrub = next,
            Err(_) => return,
        }
    }
}

impl Scrub {
    /// Confirms the corrupt reads of other tasks, continues or begins a pass, and updates the
    /// findings. Blocks on the disk.
    fn step(mut self) -> Self {
        let corrupt_reads = std::mem::take(&mut *self.files.corrupt_reads.lock());
        for place in corrupt_reads {
            // The place is only where the failed read began, so the repetition has no limit of
            // bytes.
            self.findings.confirm(place, u64::MAX);
        }

        let now = Instant::now();
        if self.place.is_none() && (self.findings.needs_scrub || self.start <= now) {
            self.findings.needs_scrub = false;
            self.start = now;
            self.place = Some(Place::State(Vec::new()));
        }
        if let Some(place) = self.place.take() {
            self.place = self.advance(place);
        }

        self.findings.update();
        self
    }

    /// Reads one step. Returns the next place, or none at the end of the pass.
    fn advance(&mut self, mut place: Place) -> Option<Place> {
        match self.findings.verify(&mut place, STEP_BYTES) {
            ReadResult::Intact { is_end } => {
                let is_newer = matches!(place, Place::Log(at) if at.segment() > self.last_segment);
                if !is_end && !is_newer {
                    return Some(place);
                }
            }
            ReadResult::Corrupt(_) => self.findings.confirm(place.clone(), STEP_BYTES),
            ReadResult::Unreadable(error) => tracing::warn!(
                error,
                "the scrub failed to read a data file; check the disk"
            ),
        }

        // The pass is done with the state or with the log, because it has reached the end or cannot
        // read on.
        if let Place::State(_) = place {
            self.last_segment = self.files.log.wal().current_segment();
            return Some(Place::Log(ScrubPosition::default()));
        }

        self.files.shared.group_metrics.scrubs.inc();
        self.start =
            Instant::now() + (self.start.elapsed() * PAUSE_FACTOR).clamp(MIN_PAUSE, MAX_PAUSE);
        None
    }
}
