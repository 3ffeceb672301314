//! Scans a range of the index at one revision, in steps. All reads of ranges are built on this. The
//! index is a B+tree. Each step takes references to some leaves while it holds the lock of the
//! index, and visits their keys after it has released the lock. A writer changes a copy of such a
//! leaf.
//!
//! Every key that existed at the revision is visited once, in order. No lock is held while keys are
//! visited, so a suspended reader never blocks others. A *pin* keeps compactions from removing the
//! versions at the revision. If a compaction has waited too long, the pin becomes invalid, and the
//! scan fails.

use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use metastore_proto::KeyRange;

use crate::Error;
use crate::index::{Index, KeyVersions, Leaf, PackedKey, SkipPolicy, Version};
use crate::query::Direction;
use crate::revision_pins::Pin;
use crate::shared::StoreInner;

/// Approximate number of entries in the leaves of one step.
pub(crate) const ENTRIES_PER_LOCK: usize = 256;
/// Number of bytes after which a step ends by default.
const DEFAULT_STEP_BYTES: usize = 64 << 10;
/// The largest value for [`Scan::set_step_bytes`].
const MAX_STEP_BYTES: usize = 256 << 10;

/// A key that existed at the revision of the scan.
pub(crate) struct ScannedKey<'a> {
    pub(crate) key: PackedKey<'a>,
    pub(crate) entry: &'a KeyVersions,
    pub(crate) version: &'a Version,
    /// The encoded key-value, if it is cached in the index.
    pub(crate) value: Option<&'a Arc<[u8]>>,
}

/// The answer of a visitor for one key.
pub(crate) enum ScanControl {
    /// The scan continues. The visitor has copied this number of bytes, which count towards the
    /// limit of the step.
    Continue(usize),
    Stop,
}

pub(crate) type KeyVisitor<'v> = dyn FnMut(ScannedKey<'_>) -> ScanControl + 'v;

/// The position of a scan in a range at one revision.
#[derive(Debug)]
pub(crate) struct Scan<'k> {
    key_range: KeyRange<&'k [u8]>,
    /// The main revision that is read.
    at: i64,
    direction: Direction,
    /// After the first step: the next key of an ascending scan, or the exclusive upper bound of a
    /// descending one.
    resume: Option<Vec<u8>>,
    done: bool,
    pin: Option<Pin>,
    /// Number of copied bytes after which a step ends.
    step_bytes: usize,
    /// The leaves of the current step.
    leaves: Vec<(Arc<Leaf>, Range<usize>)>,
    skip_policy: SkipPolicy,
}

impl<'k> Scan<'k> {
    pub(crate) fn new(key_range: KeyRange<&'k [u8]>, at: i64, direction: Direction) -> Self {
        Self {
            key_range,
            at,
            direction,
            resume: None,
            done: false,
            pin: None,
            step_bytes: DEFAULT_STEP_BYTES,
            leaves: Vec::new(),
            skip_policy: SkipPolicy::Nothing,
        }
    }

    /// Continues a scan of the same range. `resume` is the result of [`Scan::suspend`].
    pub(crate) fn resumed(
        key_range: KeyRange<&'k [u8]>,
        at: i64,
        direction: Direction,
        resume: Option<Vec<u8>>,
        pin: Pin,
    ) -> Self {
        Self {
            resume,
            pin: Some(pin),
            ..Self::new(key_range, at, direction)
        }
    }

    /// Sets the number of copied bytes after which the following steps end. It does not change for
    /// how long a step holds the lock.
    pub(crate) fn set_step_bytes(&mut self, bytes: usize) {
        self.step_bytes = bytes.clamp(1, MAX_STEP_BYTES);
    }

    /// Returns the position from which [`Scan::resumed`] continues.
    pub(crate) fn suspend(self) -> Option<Vec<u8>> {
        self.resume
    }

    pub(crate) fn pin(&self) -> Option<&Pin> {
        self.pin.as_ref()
    }

    pub(crate) fn is_done(&self) -> bool {
        self.done
    }

    /// Fails if the pin is no longer valid.
    pub(crate) fn check_pin(&self, shared: &StoreInner) -> Result<(), Error> {
        match &self.pin {
            Some(pin) if !pin.is_valid() => Err(shared.compacted_error()),
            _ => Ok(()),
        }
    }

    /// Pins the revision. The caller must hold the lock of the index.
    pub(crate) fn pin_revision(&mut self, shared: &StoreInner) {
        if self.pin.is_none() {
            self.pin = Some(shared.pins.pin(self.at));
        }
    }

    /// Executes the next step, with about `max_keys` keys at most.
    pub(crate) fn step(
        &mut self,
        shared: &StoreInner,
        max_keys: usize,
        visit: &mut KeyVisitor<'_>,
    ) -> Result<(), Error> {
        self.collect_leaves(shared, &shared.index.read(), max_keys)?;
        self.visit_keys(visit);
        Ok(())
    }

    /// Executes the first half of a step, under the lock of the index: clones the references to the
    /// leaves. It also pins the revision, unless it reads a single key whose value is cached, which
    /// needs neither the engine nor another step.
    pub(crate) fn collect_leaves(
        &mut self,
        shared: &StoreInner,
        index: &Index,
        max_keys: usize,
    ) -> Result<(), Error> {
        self.check_pin(shared)?;

        if self.key_range.is_single_key() {
            if let Some((leaf, at)) = index.tree.find(self.key_range.from) {
                let entry = &leaf.entries()[at];
                if entry.current.main > self.at || entry.value.is_none() {
                    self.pin_revision(shared);
                }
                self.leaves.push((Arc::clone(leaf), at..at + 1));
            }
            return Ok(());
        }

        self.pin_revision(shared);
        // A subtree without existing keys can be skipped only at the newest revision (`tip`),
        // because its keys may have existed earlier.
        self.skip_policy = if self.at >= index.tip {
            SkipPolicy::DeadSubtrees
        } else {
            SkipPolicy::Nothing
        };

        let mut entries = 0;
        let leaves = &mut self.leaves;
        let mut collect = |leaf: &Arc<Leaf>, range: Range<usize>| {
            if entries >= max_keys.min(ENTRIES_PER_LOCK) {
                return ControlFlow::Break(());
            }
            entries += range.len();
            leaves.push((Arc::clone(leaf), range));
            ControlFlow::Continue(())
        };

        let from = self.key_range.from;
        let to = self.key_range.bound();
        let resume = self.resume.take();
        let flow = match self.direction {
            Direction::Ascending => {
                let from = resume.as_deref().unwrap_or(from);
                index.tree.walk(from, to, self.skip_policy, &mut collect)
            }
            Direction::Descending => {
                let to = resume.as_deref().or(to);
                index
                    .tree
                    .walk_reverse(from, to, self.skip_policy, &mut collect)
            }
        };

        // If the walk has stopped before the end of the range, the next step continues after the
        // last collected leaf.
        if flow.is_break()
            && let Some((leaf, range)) = self.leaves.last()
        {
            self.resume = Some(match self.direction {
                Direction::Ascending => leaf.key(range.end - 1).successor(),
                Direction::Descending => leaf.key(range.start).to_vec(),
            });
        }
        Ok(())
    }

    /// Executes the second half of a step, without the lock: visits the keys.
    pub(crate) fn visit_keys(&mut self, visit: &mut KeyVisitor<'_>) {
        let mut bytes = self.step_bytes;
        let leaves = std::mem::take(&mut self.leaves);
        for (leaf, range) in &leaves {
            // Bit i is set if entry i of the leaf must still be visited.
            let mut bits = match self.skip_policy {
                SkipPolicy::DeadSubtrees => leaf.live_entry_bits(range.start, range.end),
                SkipPolicy::Nothing => leaf.entry_bits(range.start, range.end),
            };
            while bits != 0 {
                let at = match self.direction {
                    Direction::Ascending => bits.trailing_zeros(),
                    Direction::Descending => bits.ilog2(),
                } as usize;
                bits &= !(1 << at);

                // The step has copied enough, so the next one starts with this key.
                if bytes == 0 {
                    let key = leaf.key(at);
                    self.resume = Some(match self.direction {
                        Direction::Ascending => key.to_vec(),
                        Direction::Descending => key.successor(),
                    });
                    return;
                }

                match self.visit_entry(leaf, at, visit) {
                    ScanControl::Continue(copied) => bytes = bytes.saturating_sub(copied),
                    ScanControl::Stop => {
                        self.done = true;
                        return;
                    }
                }
            }
        }

        self.done = self.resume.is_none();
    }

    fn visit_entry(&self, leaf: &Leaf, at: usize, visit: &mut KeyVisitor<'_>) -> ScanControl {
        let entry = &leaf.entries()[at];
        let Some(version) = entry.live_at(self.at) else {
            return ScanControl::Continue(0);
        };

        // The cached value belongs to the key's current version, which can be newer than the scan's
        // revision.
        let is_current = entry.current.main <= self.at;
        let value = entry.value.as_ref().filter(|_| is_current);
        // The mark spares the value at the next eviction.
        if value.is_some() {
            leaf.mark_read(at);
        }
        visit(ScannedKey {
            key: leaf.key(at),
            entry,
            version,
            value,
        })
    }
}
