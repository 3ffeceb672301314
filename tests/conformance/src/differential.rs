//! Sends the same generated calls to etcd and to another target, and compares all responses under the mask.

use std::sync::{Arc, Mutex, PoisonError};

use anyhow::{Context, Result, bail};
use metastore_harness::Target;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use metastore_proto::etcdserverpb::{ResponseHeader, WatchCancelRequest, WatchCreateRequest};

use tokio::time::timeout;
use tonic::Status;

use crate::bug::Bug;
use crate::build;
use crate::coverage::Coverage;
use crate::generate::{
    FENCE_KEY, FENCE_WATCH, Generator, ObservedState, ROUND_STEPS, STREAMS, Step, deletes,
};
use crate::keepalive::KeepAlive;
use crate::reference::{Run, last_success, reason_to_repeat, repeat_if_etcd, report_repetition};
use crate::runner::{Setup, open};
use crate::session::{Session, TIMEOUT};
use crate::slow_reader::UnreadResponse;
use crate::transcript::{Transcript, summary};
use crate::watch_stream::WatchStream;

const WRITES_KNOWN: usize = 24;
const STEPS_SHOWN: usize = 12;

/// The requests of which the calls must set every field.
pub const REQUESTS: [&str; 12] = [
    "etcdserverpb.RangeRequest",
    "etcdserverpb.PutRequest",
    "etcdserverpb.DeleteRangeRequest",
    "etcdserverpb.TxnRequest",
    "etcdserverpb.CompactionRequest",
    "etcdserverpb.HashKVRequest",
    "etcdserverpb.LeaseGrantRequest",
    "etcdserverpb.LeaseRevokeRequest",
    "etcdserverpb.LeaseKeepAliveRequest",
    "etcdserverpb.LeaseTimeToLiveRequest",
    "etcdserverpb.LeaseLeasesRequest",
    "etcdserverpb.WatchRequest",
];

/// The errors that must occur.
pub const ERRORS: [&str; 17] = [
    "etcdserver: key is not provided",
    "etcdserver: key not found",
    "etcdserver: value is provided",
    "etcdserver: lease is provided",
    "etcdserver: invalid sort option",
    "etcdserver: too many operations in txn request",
    "etcdserver: duplicate key given in txn request",
    "etcdserver: request is too large",
    "etcdserver: mvcc: required revision has been compacted",
    "etcdserver: mvcc: required revision is a future revision",
    "etcdserver: requested lease not found",
    "etcdserver: lease already exists",
    "etcdserver: too large lease TTL",
    "mvcc: watcher range is empty",
    "mvcc: duplicate watch ID provided on the WatchStream",
    "RangeStream does not support custom sort orders",
    "RangeStream does not support revision filters",
];

#[derive(Debug)]
pub enum Outcome {
    /// All responses were equal.
    Equal,
    /// The calls differ; the message contains the position.
    Different(String),
}

/// Sends `steps` calls of one seed to a new etcd and a new `target`, which can imitate a bug.
pub async fn run(
    target: Target,
    size: usize,
    seed: u64,
    steps: usize,
    coverage: &Arc<Mutex<Coverage>>,
    bug: Option<&Bug>,
) -> Result<Outcome> {
    compare(target, size, (seed, Generator::step), steps, coverage, bug).await
}

/// Like [`run`], with rounds in which large responses are unread while compactions pass them.
pub async fn run_slow_readers(target: Target, seed: u64, rounds: usize) -> Result<Outcome> {
    let (steps, coverage) = (rounds * ROUND_STEPS, Arc::default());
    compare(
        target,
        1,
        (seed, Generator::large_step),
        steps,
        &coverage,
        None,
    )
    .await
}

async fn compare(
    target: Target,
    size: usize,
    (seed, next_step): (u64, impl Fn(&mut Generator, &ObservedState) -> Step),
    steps: usize,
    coverage: &Arc<Mutex<Coverage>>,
    bug: Option<&Bug>,
) -> Result<Outcome> {
    let mut generator = Generator::new(seed);
    let setup = match size {
        1 => Setup::default(),
        // An election on a busy machine would let a call fail.
        _ => Setup::default().flags(&["--election-timeout=3000"]),
    };
    let start_reference = async || {
        let session = open(&setup, Target::Etcd, size).await?;
        Driver::new(session.counted_by(coverage.clone())).await
    };
    let start_other = async || {
        let session = open(&setup, target, size).await?;
        Driver::new(session.tampered_by(bug.cloned())).await
    };
    let (reference, other) = futures::join!(
        repeat_if_etcd(Target::Etcd, &start_reference),
        repeat_if_etcd(target, start_other)
    );
    let (mut reference, mut other) = (reference?, other?);
    let mut observed = ObservedState {
        revision: 1,
        compacted: 0,
        ..ObservedState::default()
    };
    let mut history = Vec::new();
    for number in 0..steps {
        let step = next_step(&mut generator, &observed);
        let (expected, actual) = futures::join!(reference.run(&step), other.run(&step));
        history.push(step.clone());
        let (mut references, targets) = (vec![expected], [actual]);
        // With a bug, a difference is the expected result.
        while (bug.is_none() || last_success(&references).is_none())
            && let Some(reason) = reason_to_repeat(&references, &targets)
        {
            report_repetition(&format!("seed {seed}, step {number}: {reason}"));
            reference = repeat_if_etcd(Target::Etcd, &start_reference).await?;
            references.push(reference.replay(&history).await);
        }
        let [actual] = targets;
        let Some(expected) = last_success(&references) else {
            let failures = [&references[0].failure, &actual.failure];
            bail!("etcd itself, METASTORE_SEED={seed}, step {number}: {step:?}: {failures:?}");
        };
        if !actual.conforms_to(&references) {
            return Ok(Outcome::Different(report(&history, expected, &actual)));
        }
        reference.update(&mut observed, &step);
    }
    Ok(Outcome::Equal)
}

fn report(history: &[Step], expected: &Run, actual: &Run) -> String {
    let step_limit = std::env::var("METASTORE_STEPS_SHOWN");
    let step_limit = step_limit.ok().and_then(|text| text.parse().ok());
    let start = history
        .len()
        .saturating_sub(step_limit.unwrap_or(STEPS_SHOWN));
    let mut text = "last steps:\n".to_owned();
    for (number, step) in history.iter().enumerate().skip(start) {
        text.push_str(&format!("{number}: {step:?}\n"));
    }
    text.push_str(&summary(
        &expected.transcript.differences(&actual.transcript),
    ));
    if let Some(failure) = &actual.failure {
        text.push_str(&format!("\nthe target: {failure}"));
    }
    text
}

/// Executes the calls on one target.
struct Driver {
    session: Session,
    streams: Vec<WatchStream>,
    keep_alive: KeepAlive,
    unread: Vec<UnreadResponse>,
    revision: i64,
    compacted: Option<(i64, bool)>,
    watched: Option<(usize, i64)>,
}

impl Driver {
    async fn new(session: Session) -> Result<Self> {
        let mut streams = Vec::new();
        for _ in 0..STREAMS {
            let mut stream = session.watch();
            stream
                .created(WatchCreateRequest {
                    watch_id: FENCE_WATCH,
                    ..build::watch(FENCE_KEY)
                })
                .await?;
            streams.push(stream);
        }
        let keep_alive = session.keep_alive();
        Ok(Self {
            session,
            streams,
            keep_alive,
            unread: Vec::new(),
            revision: 1,
            compacted: None,
            watched: None,
        })
    }

    /// Executes a call, and returns what it has recorded.
    async fn run(&mut self, step: &Step) -> Run {
        (self.compacted, self.watched) = (None, None);
        let result = self.perform(step).await;
        Run {
            transcript: self.session.take(),
            failure: result.err().map(|error| format!("{error:#}")),
        }
    }

    /// Executes calls until one fails, and returns what the last one has recorded.
    async fn replay(&mut self, steps: &[Step]) -> Run {
        let mut last = Run::default();
        for step in steps {
            last = self.run(step).await;
            if last.failure.is_some() {
                break;
            }
        }
        last
    }

    /// Executes a call. A rejection is a valid response; only a broken stream is an error.
    async fn perform(&mut self, step: &Step) -> Result<()> {
        let header = match step {
            Step::KeepAlive(id) => self.keep_alive.renew(*id).await?.header,
            Step::Compact(request) => {
                // Whether a compaction cancels a watch that lags depends on the timing.
                for stream in 0..STREAMS {
                    self.settle(stream).await?;
                }
                let response = self.session.compact(*request).await;
                self.compacted = response
                    .is_ok()
                    .then_some((request.revision, request.physical));
                response.ok().and_then(|response| response.header)
            }
            Step::Watch { stream, request } => {
                self.settle(*stream).await?;
                let response = self.streams[*stream].create_among(request.clone()).await?;
                self.watched = (!response.canceled).then_some((*stream, response.watch_id));
                response.header
            }
            Step::CancelWatch { stream, watch_id } => {
                self.settle(*stream).await?;
                let stream = &mut self.streams[*stream];
                if stream.has(*watch_id) {
                    stream.cancel_among(*watch_id).await?.header
                } else {
                    let cancel = WatchCancelRequest {
                        watch_id: *watch_id,
                    };
                    stream.send(RequestUnion::CancelRequest(cancel)).await?;
                    None
                }
            }
            Step::BeginSlow(call) => {
                self.unread
                    .push(timeout(TIMEOUT, call.begin(&self.session)).await??);
                self.session.range(build::get(FENCE_KEY)).await?.header
            }
            Step::FinishSlow(at) => timeout(TIMEOUT, self.unread.remove(*at))
                .await?
                .map(|()| None)?,
            Step::Settle { stream } => self.settle(*stream).await.map(|()| None)?,
            step => self.call(step).await.ok().flatten(),
        };
        self.revision = self
            .revision
            .max(header.map_or(0, |header| header.revision));
        Ok(())
    }

    /// Executes a call with one request and one response.
    async fn call(&self, step: &Step) -> Result<Option<ResponseHeader>, Status> {
        let t = &self.session;
        Ok(match step {
            Step::Range(request) => t.range(request.clone()).await?.header,
            Step::RangeStream(request) => t.range_stream(request.clone()).await.map(|_| None)?,
            Step::Put(request) => t.put(request.clone()).await?.header,
            Step::PutLarge { key, byte, length } => {
                t.put(build::put(*key, vec![*byte; *length])).await?.header
            }
            Step::Delete(request) => t.delete(request.clone()).await?.header,
            Step::Txn(request) => t.txn(request.clone()).await?.header,
            Step::HashKv(request) => t.hash_kv(request.revision).await?.header,
            Step::Grant { ttl, id } => t.lease_grant(*ttl, *id).await?.header,
            Step::Revoke(id) => t.lease_revoke(*id).await?.header,
            Step::TimeToLive { id, keys } => t.lease_time_to_live(*id, *keys).await?.header,
            Step::Leases => t.leases().await?.header,
            _ => None,
        })
    }

    /// Waits until the stream has delivered all events, also to watches that start in the future.
    async fn settle(&mut self, stream: usize) -> Result<()> {
        let expected = self.streams[stream].starts_at();
        let unrecorded = self.session.unrecorded();
        while self.revision < expected {
            let response = unrecorded.put(build::put(FENCE_KEY, "")).await?;
            self.revision = response.header.context("a header")?.revision;
        }
        self.streams[stream].settle(self.revision).await
    }

    /// Updates the state on which the following calls depend.
    fn update(&mut self, observed: &mut ObservedState, step: &Step) {
        if matches!(step, Step::Put(_) | Step::Txn(_)) && self.revision > observed.revision {
            observed.writes.push(self.revision);
            if observed.writes.len() > WRITES_KNOWN {
                observed.writes.remove(0);
            }
        }
        if self.revision > observed.revision {
            observed.newest_put = matches!(step, Step::Put(_)).then_some(self.revision);
            if matches!(step, Step::Txn(request) if deletes(request)) {
                observed.rewriting.insert(self.revision);
            }
        }
        observed.revision = self.revision;
        if let Some((revision, physical)) = self.compacted.take() {
            observed.compacted = revision;
            observed
                .compactions
                .push((revision, physical && !observed.compacting));
            observed.compacting = !physical;
        }
        if let Some((stream, watch_id)) = self.watched.take() {
            observed.watches[stream].push(watch_id);
        }
        if let Step::CancelWatch { stream, watch_id } = step {
            observed.watches[*stream].retain(|id| id != watch_id);
        }
    }
}

/// Returns an error with everything that is needed to repeat the run, unless all responses were equal.
pub fn require_equal(outcome: Outcome, target: Target, seed: u64) -> Result<()> {
    match outcome {
        Outcome::Equal => Ok(()),
        Outcome::Different(report) => {
            bail!("{target} differs from etcd; again with METASTORE_SEED={seed}\n{report}")
        }
    }
}

impl Session {
    /// Returns and removes the recorded transcript.
    fn take(&self) -> Transcript {
        std::mem::take(&mut *self.transcript_mut())
    }
}

/// Returns a copy of the coverage for printing.
pub fn covered(coverage: &Mutex<Coverage>) -> Coverage {
    coverage
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .clone()
}
