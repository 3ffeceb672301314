//! Generates random calls with few keys, so that calls often affect each other.
//!
//! The same seed results in the same calls. Revisions and watches in the calls come from the responses of the
//! reference, which must be equal to those of the other target.

mod large;

use std::collections::HashSet;

use bytes::Bytes;
use metastore_proto::etcdserverpb::compare::TargetUnion;
use metastore_proto::etcdserverpb::request_op::Request;
use metastore_proto::etcdserverpb::{
    CompactionRequest, Compare, DeleteRangeRequest, HashKvRequest, PutRequest, RangeRequest,
    RequestOp, TxnRequest, WatchCreateRequest,
};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use crate::build::{self, IntoOp, txn};
use crate::slow_reader::SlowCall;
pub(crate) use large::ROUND_STEPS;

/// With more than 12 results, etcd's sort is not stable.
const KEYS: [&str; 8] = ["a", "aa", "ab", "b", "ba", "c", "d", "\u{1F511}"];
const ENDS: [&str; 8] = ["\0", "aa", "b", "c", "d", "e", "a", "\0\0"];
const LEASES: i64 = 6;
/// Number of open watch streams.
pub(crate) const STREAMS: usize = 3;
/// The permanent watch of each stream, on a key that only the driver writes.
pub(crate) const FENCE_WATCH: i64 = 1_000_000;
pub(crate) const FENCE_KEY: &str = "fence";

#[derive(Clone, Debug)]
pub(crate) enum Step {
    Range(RangeRequest),
    RangeStream(RangeRequest),
    Put(PutRequest),
    PutLarge {
        key: &'static str,
        byte: u8,
        length: usize,
    },
    BeginSlow(SlowCall),
    /// Reads the response at this position among the unread ones.
    FinishSlow(usize),
    Delete(DeleteRangeRequest),
    Txn(TxnRequest),
    Compact(CompactionRequest),
    HashKv(HashKvRequest),
    Grant {
        ttl: i64,
        id: i64,
    },
    Revoke(i64),
    KeepAlive(i64),
    TimeToLive {
        id: i64,
        keys: bool,
    },
    Leases,
    Watch {
        stream: usize,
        request: WatchCreateRequest,
    },
    CancelWatch {
        stream: usize,
        watch_id: i64,
    },
    Settle {
        stream: usize,
    },
}

/// State that follows from the responses so far.
#[derive(Clone, Debug, Default)]
pub(crate) struct ObservedState {
    pub(crate) revision: i64,
    pub(crate) compacted: i64,
    pub(crate) watches: [Vec<i64>; STREAMS],
    /// Each compaction, and whether etcd has certainly stored its hash, which is the case if this compaction and the
    /// previous one were physical.
    pub(crate) compactions: Vec<(i64, bool)>,
    /// Whether a compaction can still be running. Until it has finished, etcd's hashes depend on its progress.
    pub(crate) compacting: bool,
    /// The newest revisions at which keys were written.
    pub(crate) writes: Vec<i64>,
    /// The newest revision if it was created by a put, so that its key still exists.
    pub(crate) newest_put: Option<i64>,
    /// The revisions of transactions that can have deleted a key and written it again.
    pub(crate) rewriting: HashSet<i64>,
}

/// Returns whether a transaction contains deletions, in any branch.
pub(crate) fn deletes(request: &TxnRequest) -> bool {
    let mut operations = request.success.iter().chain(&request.failure);
    operations.any(|operation| match &operation.request {
        Some(Request::RequestDeleteRange(_)) => true,
        Some(Request::RequestTxn(nested)) => deletes(nested),
        _ => false,
    })
}

/// Every n-th call is one that would be too rare by chance.
const SELDOM: usize = 20;

/// Returns the revision, or the latest earlier one at which no transaction has deleted a key and written it again. If
/// etcd compacts at such a revision, it retains the deletion and loses the key.
fn without_rewrite(mut revision: i64, observed: &ObservedState) -> i64 {
    while observed.rewriting.contains(&revision) {
        revision -= 1;
    }
    revision
}

/// Generates the calls.
pub(crate) struct Generator {
    random: StdRng,
    calls: usize,
    /// Whether the next call reads what the last put has written.
    read_back: bool,
}

impl Generator {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            random: StdRng::seed_from_u64(seed),
            calls: 0,
            read_back: false,
        }
    }

    fn chance(&mut self, percent: u32) -> bool {
        self.random.random_ratio(percent, 100)
    }

    fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        items
            .choose(&mut self.random)
            .expect("the lists are not empty")
            .clone()
    }

    /// Returns the next call.
    pub(crate) fn step(&mut self, observed: &ObservedState) -> Step {
        if let (true, Some(revision)) = (std::mem::take(&mut self.read_back), observed.newest_put) {
            return Step::Range(self.written_at(revision));
        }
        self.calls += 1;
        if self.calls.is_multiple_of(SELDOM) {
            return self.rare_step(self.calls / SELDOM, observed);
        }
        self.random_step(observed)
    }

    fn random_step(&mut self, observed: &ObservedState) -> Step {
        match self.random.random_range(0..100) {
            0..18 => Step::Range(self.range(observed)),
            18..22 => Step::RangeStream(self.range_stream(observed)),
            22..40 => Step::Put(self.put()),
            40..47 => Step::Delete(self.delete()),
            47..67 => Step::Txn(self.transaction(observed)),
            67..70 => Step::Compact(self.compaction(observed)),
            70..73 if !observed.compacting => Step::HashKv(self.hash(observed)),
            70..73 => Step::Compact(CompactionRequest {
                revision: without_rewrite(observed.revision, observed),
                physical: true,
            }),
            73..76 => self.grant(),
            76..78 => Step::Revoke(self.lease()),
            78..80 => Step::KeepAlive(self.lease()),
            80..82 => Step::TimeToLive {
                id: self.lease(),
                keys: self.chance(50),
            },
            82..83 => Step::Leases,
            83..91 => Step::Watch {
                stream: self.random.random_range(0..STREAMS),
                request: self.watch(observed),
            },
            91..95 => self.cancel(observed),
            _ => Step::Settle {
                stream: self.random.random_range(0..STREAMS),
            },
        }
    }

    /// Calls that are rejected for each reason, and calls at the limits, in turn, so that each of them occurs with any
    /// seed.
    fn rare_step(&mut self, turn: usize, observed: &ObservedState) -> Step {
        let stream = self.random.random_range(0..STREAMS);
        let watch = |key: &'static str, end: &'static str, watch_id| Step::Watch {
            stream,
            request: WatchCreateRequest {
                range_end: end.into(),
                watch_id,
                ..build::watch(key)
            },
        };
        let key = self.pick(&KEYS);
        let put = build::put(key, "again");
        match turn % 14 {
            0 => Step::Put(build::put(key, vec![b'x'; 1600 * 1024])),
            1 => {
                let puts = (0..129).map(|number| build::put(format!("many{number}"), "v").op());
                Step::Txn(txn([], puts, []))
            }
            2 => Step::Txn(txn([], [put.clone().op(), put.op()], [])),
            3 => Step::Put(PutRequest {
                ignore_value: true,
                ..put
            }),
            4 => Step::Put(PutRequest {
                ignore_lease: true,
                lease: self.lease(),
                ..put
            }),
            5 => Step::Put(PutRequest {
                ignore_value: true,
                ..build::put("absent", "")
            }),
            6 => Step::RangeStream(RangeRequest {
                sort_order: 2,
                ..build::all()
            }),
            7 => Step::RangeStream(RangeRequest {
                min_mod_revision: self.revision(observed),
                ..build::all()
            }),
            8 => watch("b", "a", 0),
            9 => watch("a", "", FENCE_WATCH),
            10 => Step::Grant {
                ttl: 10_000_000_000,
                id: self.lease(),
            },
            11 => Step::Range(RangeRequest {
                revision: (observed.compacted - 1).max(1),
                ..build::all()
            }),
            12 => Step::Range(RangeRequest {
                revision: observed.revision + 1,
                ..build::all()
            }),
            _ => {
                self.read_back = true;
                Step::Put(put)
            }
        }
    }

    /// Returns a read of all keys whose revision filter just includes or just excludes what was written at `revision`.
    fn written_at(&mut self, revision: i64) -> RangeRequest {
        let request = build::all();
        match self.random.random_range(0..4) {
            0 => RangeRequest {
                max_mod_revision: revision - 1,
                ..request
            },
            1 => RangeRequest {
                revision,
                ..request
            },
            _ => RangeRequest {
                min_mod_revision: revision,
                ..request
            },
        }
    }

    fn key(&mut self) -> Bytes {
        if self.chance(2) {
            Bytes::new()
        } else {
            self.pick(&KEYS).into()
        }
    }

    fn end(&mut self) -> Bytes {
        if self.chance(45) {
            Bytes::new()
        } else {
            self.pick(&ENDS).into()
        }
    }

    fn value(&mut self) -> Bytes {
        match self.random.random_range(0..20) {
            0..2 => Bytes::new(),
            2 => vec![b'x'; 3000].into(),
            _ => self.random.random_range(0..5_u8).to_string().into(),
        }
    }

    fn lease(&mut self) -> i64 {
        self.random.random_range(1..=LEASES)
    }

    /// Returns a revision near the current one, the last compaction or a write.
    fn revision(&mut self, observed: &ObservedState) -> i64 {
        match self.random.random_range(0..10) {
            0 => observed.revision + self.random.random_range(0..3),
            1 => observed.compacted + self.random.random_range(-1..=1),
            2 => -1,
            3..7 if !observed.writes.is_empty() => self.pick(&observed.writes),
            _ => self
                .random
                .random_range(observed.compacted.max(1)..=observed.revision.max(1)),
        }
    }

    fn range(&mut self, observed: &ObservedState) -> RangeRequest {
        let mut request = RangeRequest {
            key: self.key(),
            range_end: self.end(),
            ..Default::default()
        };
        if self.chance(35) {
            request.limit = self.random.random_range(-1..8);
        }
        if self.chance(35) {
            request.revision = self.revision(observed);
        }
        if self.chance(40) {
            request.sort_order = self.random.random_range(0..3);
            request.sort_target = self.random.random_range(0..5);
        }
        if self.chance(2) {
            request.sort_order = self.pick(&[3, -1]);
        }
        request.serializable = self.chance(20);
        request.keys_only = self.chance(20);
        request.count_only = self.chance(12);
        if self.chance(8) {
            request.min_mod_revision = self.revision(observed);
        }
        if self.chance(8) {
            request.max_mod_revision = self.revision(observed);
        }
        if self.chance(8) {
            request.min_create_revision = self.revision(observed);
        }
        if self.chance(8) {
            request.max_create_revision = self.revision(observed);
        }
        request
    }

    fn range_stream(&mut self, observed: &ObservedState) -> RangeRequest {
        let mut request = self.range(observed);
        if self.chance(80) {
            request = RangeRequest {
                sort_order: 0,
                min_mod_revision: 0,
                max_mod_revision: 0,
                min_create_revision: 0,
                max_create_revision: 0,
                ..request
            };
        }
        if request.sort_order == 0 {
            // etcd would sort each part by the target and lose keys between them.
            request.sort_target = 0;
        }
        request
    }

    fn put(&mut self) -> PutRequest {
        let mut request = PutRequest {
            key: self.key(),
            value: self.value(),
            prev_kv: self.chance(40),
            ..Default::default()
        };
        if self.chance(35) {
            request.lease = self.lease();
        }
        if self.chance(12) {
            request.ignore_value = true;
            if self.chance(80) {
                request.value = Bytes::new();
            }
        }
        if self.chance(12) {
            request.ignore_lease = true;
            if self.chance(80) {
                request.lease = 0;
            }
        }
        request
    }

    fn delete(&mut self) -> DeleteRangeRequest {
        DeleteRangeRequest {
            key: self.key(),
            range_end: self.end(),
            prev_kv: self.chance(40),
        }
    }

    fn transaction(&mut self, observed: &ObservedState) -> TxnRequest {
        // etcd crashes if a put ignores its value and the same transaction deletes the key, so no transaction does
        // both.
        let deletes = self.chance(50);
        self.nested_transaction(observed, 0, deletes)
    }

    fn nested_transaction(
        &mut self,
        observed: &ObservedState,
        depth: usize,
        deletes: bool,
    ) -> TxnRequest {
        let compares = self.random.random_range(0..3);
        TxnRequest {
            compare: (0..compares).map(|_| self.compare(observed)).collect(),
            success: self.operations(observed, depth, deletes),
            failure: self.operations(observed, depth, deletes),
        }
    }

    fn operations(
        &mut self,
        observed: &ObservedState,
        depth: usize,
        deletes: bool,
    ) -> Vec<RequestOp> {
        let count = self.random.random_range(0..4);
        (0..count)
            .map(|_| match self.random.random_range(0..100) {
                0..30 => self.range(observed).op(),
                30..45 if deletes => self.delete().op(),
                30..75 => {
                    let put = self.put();
                    if deletes {
                        PutRequest {
                            ignore_value: false,
                            ignore_lease: false,
                            ..put
                        }
                        .op()
                    } else {
                        put.op()
                    }
                }
                75..99 if depth < 2 => self.nested_transaction(observed, depth + 1, deletes).op(),
                99 => RequestOp { request: None },
                _ => self.range(observed).op(),
            })
            .collect()
    }

    fn compare(&mut self, observed: &ObservedState) -> Compare {
        let near = |generator: &mut Self| generator.revision(observed);
        let union = match self.random.random_range(0..6) {
            0 => Some(TargetUnion::Version(self.random.random_range(0..4))),
            1 => Some(TargetUnion::CreateRevision(if self.chance(50) {
                0
            } else {
                near(self)
            })),
            2 => Some(TargetUnion::ModRevision(if self.chance(50) {
                0
            } else {
                near(self)
            })),
            3 => Some(TargetUnion::Value(self.value())),
            4 => Some(TargetUnion::Lease(self.random.random_range(0..=LEASES))),
            _ => None,
        };
        let target = match (&union, self.chance(5)) {
            (Some(TargetUnion::Version(_)), false) => 0,
            (Some(TargetUnion::CreateRevision(_)), false) => 1,
            (Some(TargetUnion::ModRevision(_)), false) => 2,
            (Some(TargetUnion::Value(_)), false) => 3,
            (Some(TargetUnion::Lease(_)), false) => 4,
            _ => self.random.random_range(0..5),
        };
        Compare {
            result: self.random.random_range(0..4),
            target,
            key: self.key(),
            range_end: if self.chance(75) {
                Bytes::new()
            } else {
                self.end()
            },
            target_union: union,
        }
    }

    fn compaction(&mut self, observed: &ObservedState) -> CompactionRequest {
        let revision = match self.random.random_range(0..10) {
            0 => observed.revision + 1,
            1 => observed.compacted - self.random.random_range(0..3),
            2 => observed.revision,
            _ => {
                let above = (observed.revision - observed.compacted).max(1);
                observed.compacted + self.random.random_range(0..=(above / 4 + 1))
            }
        };
        // After a compaction at 0, which it accepts, etcd responds to every HashKV at 0, which means the current
        // revision, with the stored hash of that compaction.
        let revision = match without_rewrite(revision, observed) {
            0 => 1,
            revision => revision,
        };
        CompactionRequest {
            revision,
            physical: self.chance(50),
        }
    }

    fn hash(&mut self, observed: &ObservedState) -> HashKvRequest {
        let revision = if self.chance(40) {
            0
        } else {
            self.revision(observed).max(0)
        };
        // At the revision of a compaction, etcd responds with the stored hash, if there is one.
        let uncertain = |(compacted, is_stored): &(i64, bool)| {
            *compacted == revision && (!is_stored || *compacted < observed.compacted)
        };
        let revision = if observed.compactions.iter().any(uncertain) {
            0
        } else {
            revision
        };
        HashKvRequest { revision }
    }

    fn grant(&mut self) -> Step {
        let id = if self.chance(15) { 0 } else { self.lease() };
        let ttl = if self.chance(10) {
            10_000_000_000
        } else {
            self.random.random_range(600..1000)
        };
        Step::Grant { ttl, id }
    }

    fn watch(&mut self, observed: &ObservedState) -> WatchCreateRequest {
        let mut request = WatchCreateRequest {
            key: self.key(),
            range_end: self.end(),
            ..Default::default()
        };
        match self.random.random_range(0..10) {
            0 => request.start_revision = -1,
            1 => request.start_revision = observed.revision + self.random.random_range(1..4),
            2..7 => request.start_revision = self.random.random_range(1..=observed.revision.max(1)),
            _ => {}
        }
        let filters = if self.chance(30) {
            self.random.random_range(1..3)
        } else {
            0
        };
        request.filters = (0..filters)
            .map(|_| self.random.random_range(0..2))
            .collect();
        request.prev_kv = self.chance(50);
        request.fragment = self.chance(30);
        request.progress_notify = self.chance(30);
        if self.chance(30) {
            request.watch_id = self.random.random_range(1..12);
        }
        request
    }

    fn cancel(&mut self, observed: &ObservedState) -> Step {
        let stream = self.random.random_range(0..STREAMS);
        let watch_id = match observed.watches[stream].choose(&mut self.random) {
            Some(id) if !self.chance(10) => *id,
            _ => 99,
        };
        Step::CancelWatch { stream, watch_id }
    }
}
