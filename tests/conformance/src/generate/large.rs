//! Generates calls with large responses, which stay unread while their keys are replaced and compacted.

use metastore_proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, RangeRequest, WatchCreateRequest,
};
use rand::RngExt;

use super::{Generator, KEYS, ObservedState, Step};
use crate::build::{self, IntoOp, txn};
use crate::slow_reader::SlowCall;

/// The number of calls in which all keys are written, and slow readers begin, see a compaction, and finish.
pub(crate) const ROUND_STEPS: usize = 24;

impl Generator {
    pub(crate) fn large_step(&mut self, observed: &ObservedState) -> Step {
        let position = self.calls % ROUND_STEPS;
        self.calls += 1;
        match position {
            0..8 => self.large_put(KEYS[position]),
            8 => Step::Watch {
                stream: 0,
                request: WatchCreateRequest {
                    prev_kv: true,
                    ..build::watch(self.pick(&KEYS))
                },
            },
            9 => Step::BeginSlow(SlowCall::Range(build::all())),
            10 => Step::BeginSlow(SlowCall::JsonList {
                limit: self.pick(&[0, 7]),
            }),
            11 | 12 => Step::BeginSlow(self.slow_call(observed)),
            13 => Step::RangeStream(self.large_range(observed)),
            14 | 17 => Step::Delete(self.delete()),
            15 | 18 => {
                let key = self.pick(&KEYS);
                self.large_put(key)
            }
            16 | 19 => Step::Compact(CompactionRequest {
                revision: observed.revision,
                physical: position == 19 || self.chance(50),
            }),
            _ => Step::FinishSlow(self.random.random_range(0..ROUND_STEPS - position)),
        }
    }

    fn large_put(&mut self, key: &'static str) -> Step {
        Step::PutLarge {
            key,
            byte: self.random.random(),
            length: self.random.random_range(200_000..400_000),
        }
    }

    fn large_range(&mut self, observed: &ObservedState) -> RangeRequest {
        RangeRequest {
            limit: self.pick(&[0, 0, 6, 8]),
            revision: self.pick(&[0, observed.revision - 1]),
            ..build::all()
        }
    }

    fn slow_call(&mut self, observed: &ObservedState) -> SlowCall {
        let range = RangeRequest {
            sort_order: self.random.random_range(0..3),
            sort_target: self.pick(&[0, 0, 0, 3, 4]),
            max_mod_revision: self.pick(&[0, observed.revision - 2]),
            ..self.large_range(observed)
        };
        match self.random.random_range(0..6) {
            0 => SlowCall::Txn(txn([], [range.op()], [])),
            1 => SlowCall::Txn(txn([], [build::put("e", "").op(), range.op()], [])),
            2 => SlowCall::Delete(DeleteRangeRequest {
                prev_kv: true,
                ..build::delete_range("a", "d")
            }),
            _ => SlowCall::Range(range),
        }
    }
}
