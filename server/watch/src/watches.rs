//! The table with the watches of one stream: their options, and how far each has got.
//!
//! The client knows a watch by its id, which is assigned as in etcd
//! (`server/storage/mvcc/watcher.go`). The stream refers to it by a [`WatchKey`], which needs no
//! hash lookup. The key of a removed watch stays invalid, even if its slot is reused.

use std::collections::HashMap;

use metastore_proto::etcdserverpb::WatchCreateRequest;
use metastore_proto::etcdserverpb::watch_create_request::FilterType;

use crate::response::CreateError;
use crate::watcher_group::SetId;

#[derive(Debug, Clone)]
pub(crate) struct Watch {
    pub(crate) id: i64,
    /// Its watcher set: the watches of the stream that have the same range.
    pub(crate) set_id: SetId,
    /// Its index among the watches of the watcher set.
    pub(crate) set_index: u32,
    pub(crate) mode: Mode,
    /// The first revision that the watch needs. This field is not advanced as long as the watch is
    /// synced: all synced watches share the position of their stream, and this is then only a lower
    /// bound.
    pub(crate) next: i64,
    /// The revision up to which the client expects no more events. Only assertions read it.
    pub(crate) reported: i64,
    /// The start revision, if it was in the future when the watch was created; otherwise 0.
    pub(crate) future_start: i64,
    pub(crate) prev_kv: bool,
    pub(crate) filters: Filters,
    pub(crate) fragment: bool,
    /// Whether the watch gets a progress notification at the end of the interval; `None` if it did
    /// not request any.
    pub(crate) progress_due: Option<bool>,
}

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Filters {
    pub(crate) no_put: bool,
    pub(crate) no_delete: bool,
}

impl Filters {
    /// Returns the filters of a request. Unknown filters are ignored, as in etcd.
    pub(crate) fn of(request: &WatchCreateRequest) -> Self {
        let has = |filter: FilterType| request.filters.contains(&(filter as i32));
        Self {
            no_put: has(FilterType::Noput),
            no_delete: has(FilterType::Nodelete),
        }
    }
}

/// How a watch receives its events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// The watch has caught up. It advances together with all other synced watches, when the
    /// member's dispatcher tells the stream of new revisions.
    Synced,
    /// The watch reads older revisions until it has caught up.
    Unsynced,
    /// The watch receives nothing, because its next revision is compacted. The id stays in use
    /// until the client cancels the watch.
    Compacted,
}

impl Watch {
    /// Records a response whose first event has the revision `first`, and which has all events up
    /// to `through`. Asserts that no event is delivered twice or out of order.
    pub(crate) fn record_events(&mut self, first: i64, through: i64) {
        assert!(
            self.reported < first && first <= through,
            "invariant violated: a watch at revision {} gets the events from {first} to {through}",
            self.reported
        );
        self.reported = through;
    }

    pub(crate) fn record_progress(&mut self, revision: i64) {
        self.reported = self.reported.max(revision);
    }

    /// Returns a number for the options that affect the event list. Watches with the same number
    /// share event lists.
    pub(crate) fn event_list_variant(&self) -> usize {
        usize::from(self.prev_kv) << 2
            | usize::from(self.filters.no_put) << 1
            | usize::from(self.filters.no_delete)
    }
}

/// The number of different results of [`Watch::event_list_variant`].
pub(crate) const EVENT_LIST_VARIANTS: usize = 8;

/// Identifies a watch as long as it exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct WatchKey {
    slot: u32,
    serial: u32,
}

#[derive(Debug, Default)]
pub(crate) struct WatchTable {
    slots: Vec<Slot>,
    free: Vec<u32>,
    by_id: HashMap<i64, WatchKey>,
    next_id: i64,
    /// Number of watches in each mode.
    modes: [usize; 3],
    /// Number of watches that have requested previous key-values.
    with_prev: usize,
}

#[derive(Debug, Default)]
struct Slot {
    /// Counts the watches that were removed from this slot, so that their keys no longer match.
    serial: u32,
    watch: Option<Watch>,
}

impl WatchTable {
    /// Returns the id for a new watch: the requested one, or an unused one if 0 is requested.
    pub(crate) fn assign_id(&mut self, requested_id: i64) -> Result<i64, CreateError> {
        match requested_id {
            0 => {
                while self.by_id.contains_key(&self.next_id) {
                    self.next_id += 1;
                }
                self.next_id += 1;
                Ok(self.next_id - 1)
            }
            id if self.by_id.contains_key(&id) => Err(CreateError::DuplicateId),
            id => Ok(id),
        }
    }

    pub(crate) fn insert(&mut self, watch: Watch) -> WatchKey {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(Slot::default());
            u32::try_from(self.slots.len() - 1).expect("fewer watches than 2^32")
        });
        let entry = &mut self.slots[slot as usize];
        let key = WatchKey {
            slot,
            serial: entry.serial,
        };

        self.by_id.insert(watch.id, key);
        self.modes[watch.mode as usize] += 1;
        self.with_prev += usize::from(watch.prev_kv);
        entry.watch = Some(watch);
        key
    }

    pub(crate) fn remove(&mut self, key: WatchKey) -> Option<Watch> {
        self.get(key)?;
        let slot = &mut self.slots[key.slot as usize];
        let watch = slot.watch.take()?;
        slot.serial = slot.serial.wrapping_add(1);
        self.free.push(key.slot);
        self.by_id.remove(&watch.id);
        self.modes[watch.mode as usize] -= 1;
        self.with_prev -= usize::from(watch.prev_kv);
        Some(watch)
    }

    pub(crate) fn set_mode(&mut self, key: WatchKey, mode: Mode) {
        let Some(watch) = self.get_mut(key) else {
            return;
        };
        let before = std::mem::replace(&mut watch.mode, mode);
        self.modes[before as usize] -= 1;
        self.modes[mode as usize] += 1;
    }

    pub(crate) fn find(&self, id: i64) -> Option<WatchKey> {
        self.by_id.get(&id).copied()
    }

    pub(crate) fn get(&self, key: WatchKey) -> Option<&Watch> {
        let slot = self.slots.get(key.slot as usize)?;
        slot.watch.as_ref().filter(|_| slot.serial == key.serial)
    }

    /// Returns a watch. The caller must not change its mode through this reference;
    /// [`WatchTable::set_mode`] does that.
    pub(crate) fn get_mut(&mut self, key: WatchKey) -> Option<&mut Watch> {
        let slot = self.slots.get_mut(key.slot as usize)?;
        slot.watch.as_mut().filter(|_| slot.serial == key.serial)
    }

    /// Returns all watches in arbitrary order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (WatchKey, &Watch)> {
        self.slots
            .iter()
            .zip(0..)
            .filter_map(|(Slot { serial, watch }, slot)| {
                let key = WatchKey {
                    slot,
                    serial: *serial,
                };
                watch.as_ref().map(|watch| (key, watch))
            })
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (WatchKey, &mut Watch)> {
        self.slots
            .iter_mut()
            .zip(0..)
            .filter_map(|(Slot { serial, watch }, slot)| {
                let key = WatchKey {
                    slot,
                    serial: *serial,
                };
                watch.as_mut().map(|watch| (key, watch))
            })
    }

    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(crate) fn synced(&self) -> usize {
        self.modes[Mode::Synced as usize]
    }

    pub(crate) fn unsynced(&self) -> usize {
        self.modes[Mode::Unsynced as usize]
    }

    pub(crate) fn need_prev_kv(&self) -> bool {
        self.with_prev > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(watches: &mut WatchTable, requested_id: i64) -> Result<i64, CreateError> {
        let id = watches.assign_id(requested_id)?;
        watches.insert(Watch {
            id,
            set_id: 0,
            set_index: 0,
            mode: Mode::Synced,
            next: 1,
            reported: 0,
            future_start: 0,
            prev_kv: false,
            filters: Filters::default(),
            fragment: false,
            progress_due: None,
        });
        Ok(id)
    }

    /// The cases of etcd's `TestWatcherRequestsCustomID`.
    #[test]
    fn assigned_ids_skip_requested_ids() {
        let mut watches = WatchTable::default();
        assert_eq!(add(&mut watches, 1), Ok(1));
        assert_eq!(add(&mut watches, 1), Err(CreateError::DuplicateId));
        assert_eq!(add(&mut watches, 0), Ok(0));
        assert_eq!(add(&mut watches, 0), Ok(2));
        assert_eq!(add(&mut watches, -7), Ok(-7));
    }

    #[test]
    fn assigned_ids_are_not_reused() {
        let mut watches = WatchTable::default();
        assert_eq!(add(&mut watches, 0), Ok(0));
        let key = watches.find(0).unwrap();
        assert!(watches.remove(key).is_some());
        assert_eq!(add(&mut watches, 0), Ok(1));
        assert!(
            watches.get(key).is_none(),
            "the slot is used by another watch"
        );
        assert!(watches.remove(key).is_none());
        assert_eq!(
            (watches.len(), watches.synced(), watches.unsynced()),
            (1, 1, 0)
        );
    }

    #[test]
    #[should_panic(expected = "a watch at revision 5 gets the events from 5")]
    fn no_event_is_delivered_twice() {
        let mut watches = WatchTable::default();
        add(&mut watches, 1).unwrap();
        let (_, watch) = watches.iter_mut().next().unwrap();
        watch.record_events(1, 5);
        watch.record_events(5, 6);
    }

    #[test]
    #[should_panic(expected = "a watch at revision 7 gets the events from 6")]
    fn no_event_follows_its_progress_notification() {
        let mut watches = WatchTable::default();
        add(&mut watches, 1).unwrap();
        let (_, watch) = watches.iter_mut().next().unwrap();
        watch.record_progress(7);
        watch.record_events(6, 8);
    }
}
