//! Opens a store, or replaces its content. The *content* is everything that belongs to one engine:
//! the engine itself, the index that is loaded from it, and the two threads that persist and
//! compact it.

use std::sync::atomic::{AtomicI64, AtomicU64, AtomicUsize};
use std::sync::{Arc, Weak};

use arc_swap::ArcSwap;
use metastore_blocking::{JoinHandle, spawn_thread};
use metastore_engine::Engine;
use parking_lot::{Mutex, RwLock};

use crate::compaction;
use crate::load::load;
use crate::metrics::StoreMetrics;
use crate::persister;
use crate::recent_events::RecentEvents;
use crate::revision_pins::Pins;
use crate::shared::checkpoints::Persister;
use crate::shared::compactor::Compactor;
use crate::shared::open_cursors::OpenCursors;
use crate::shared::open_snapshots::OpenSnapshots;
use crate::shared::{Listeners, StoreInner};
use crate::store::Store;
use crate::{Error, MemorySizes, Options, Writer};

impl Store {
    /// Opens the store over an engine, and returns it with its only writer. This builds the index,
    /// but reads no values.
    pub fn open(engine: Arc<dyn Engine>, options: Options) -> Result<(Self, Writer), Error> {
        let (shared, threads) = start(engine, options, CarriedState::default())?;
        let store = Self {
            slot: Arc::new(ArcSwap::new(Arc::clone(&shared))),
        };
        let writer = Writer::new(store.clone(), shared, threads);
        Ok((store, writer))
    }

    /// Replaces the content by that of another engine, for all clones of this store at the same
    /// time. A member uses it after it has received a snapshot. The threads of the old content are
    /// stopped, and its writer must not be used any more. Reads in progress finish on the old
    /// content. The registered callbacks, such as those of `on_commit`, are kept and receive the
    /// new revision.
    pub fn replace_engine(&self, engine: Arc<dyn Engine>) -> Result<(Self, Writer), Error> {
        let (options, carried) = {
            let old = self.shared();
            // The store remembers the earlier contents that readers still use, so that it can
            // report that they keep old data alive.
            let in_use = old.replaced.iter().filter(|older| older.strong_count() > 0);
            let carried = CarriedState {
                replaced: in_use.cloned().chain([Arc::downgrade(&old)]).collect(),
                snapshots: Arc::clone(&old.snapshots),
                listeners: Arc::clone(&old.listeners),
                metrics: Arc::clone(&old.metrics),
                changed_sizes: Arc::clone(&old.changed_sizes),
            };
            (old.options.clone(), carried)
        };

        let (shared, threads) = start(engine, options, carried)?;
        let old = self.slot.swap(Arc::clone(&shared));
        old.stop();
        // The new content has started with the original options, so the memory limits of the last
        // `resize` are applied again.
        self.apply_changed_sizes();
        shared.notify_commit(shared.revision());
        shared.notify_space_freed();

        let writer = Writer::new(self.clone(), shared, threads);
        Ok((self.clone(), writer))
    }
}

/// The state that a store keeps when its content is replaced. [`StoreInner`] describes the fields.
#[derive(Default)]
struct CarriedState {
    replaced: Vec<Weak<StoreInner>>,
    snapshots: Arc<OpenSnapshots>,
    listeners: Arc<Listeners>,
    metrics: Arc<StoreMetrics>,
    changed_sizes: Arc<Mutex<Option<MemorySizes>>>,
}

/// Loads the content of an engine and starts the threads.
fn start(
    engine: Arc<dyn Engine>,
    options: Options,
    carried: CarriedState,
) -> Result<(Arc<StoreInner>, Vec<JoinHandle>), Error> {
    let loaded = load(&*engine, &options)?;
    let shared = Arc::new(StoreInner {
        engine,
        changed_sizes: carried.changed_sizes,
        max_pending_bytes: AtomicUsize::new(options.pending_bytes),
        options,
        committed_bytes: AtomicU64::new(loaded.index.logical_bytes()),
        index: RwLock::new(loaded.index),
        recent: RwLock::new(RecentEvents::starting_after(loaded.revision)),
        revision: AtomicI64::new(loaded.revision),
        compact_revision: AtomicI64::new(loaded.scheduled),
        pins: Arc::new(Pins::new(loaded.scheduled)),
        cursors: OpenCursors::default(),
        replaced: carried.replaced,
        snapshots: carried.snapshots,
        persister: Persister::new(loaded.applied.clone()),
        compaction: Compactor::resume_from(loaded.scheduled, loaded.finished),
        listeners: carried.listeners,
        opened_applied: loaded.applied,
        engine_reads: AtomicU64::new(0),
        metrics: carried.metrics,
    });

    let threads = vec![
        spawn("mvcc-persister", &shared, persister::run)?,
        spawn("mvcc-compaction", &shared, compaction::run)?,
    ];
    Ok((shared, threads))
}

fn spawn(name: &str, shared: &Arc<StoreInner>, run: fn(&StoreInner)) -> Result<JoinHandle, Error> {
    let shared = Arc::clone(shared);
    spawn_thread(name, move || run(&shared)).map_err(|error| Error::Thread(error.to_string()))
}
