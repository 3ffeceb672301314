//! Clients that write, read and swap a few keys concurrently, and record every response.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::{
    Compare, PutRequest, RangeRequest, RequestOp, TxnRequest, compare, request_op,
};
use rand::rngs::StdRng;
use rand::{Rng, RngExt as _, SeedableRng as _};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;

use crate::search::{Action, Operation, Recording, Value};

/// Each operation without a response may double the search.
const AFTER_FAILURE: Duration = Duration::from_millis(400);
/// The clients change to new keys after this number of seconds, so that each search remains short.
const PERIOD: u64 = 10;

/// The load of the clients.
#[derive(Clone, Copy, Debug)]
pub struct Shape {
    /// The number of concurrent clients.
    pub clients: usize,
    /// The number of keys that they share.
    pub keys: usize,
    /// The longest pause of a client after a response.
    pub max_pause: Duration,
    /// How long a client waits for a response.
    pub request_timeout: Duration,
    /// Whether reads are not linearizable: an intentional error that [`check`](crate::check) must find.
    pub reads_stale_data: bool,
}

/// The running clients.
pub struct Registers {
    shared: Arc<Shared>,
    running: JoinSet<Recording>,
}

/// State that all clients share: a clock, and values that are written only once.
struct Shared {
    started: Instant,
    next: AtomicU64,
    responses: AtomicU64,
    stop: AtomicBool,
    prefix: String,
    shape: Shape,
}

impl Registers {
    /// Starts the clients; each operation uses any of `members`. No other client may write keys with `prefix`, and
    /// none of them may exist before.
    pub fn start(prefix: &str, members: &[KvClient<Channel>], shape: Shape) -> Self {
        Self::start_with(prefix, members, shape, &mut rand::rng())
    }

    /// Like [`Self::start`], with the source of the clients' seeds.
    pub fn start_with(
        prefix: &str,
        members: &[KvClient<Channel>],
        shape: Shape,
        random: &mut impl Rng,
    ) -> Self {
        let shared = Arc::new(Shared {
            started: Instant::now(),
            next: AtomicU64::new(0),
            responses: AtomicU64::new(0),
            stop: AtomicBool::new(false),
            prefix: prefix.to_owned(),
            shape,
        });
        let mut clients = JoinSet::new();
        for _ in 0..shape.clients {
            let client = Client {
                shared: shared.clone(),
                members: members.to_vec(),
                random: StdRng::seed_from_u64(random.random()),
                last_values: BTreeMap::new(),
                recording: Recording::new(),
            };
            clients.spawn(client.run());
        }
        Self {
            shared,
            running: clients,
        }
    }

    /// Returns the number of responses so far.
    pub fn responses(&self) -> u64 {
        self.shared.responses.load(Ordering::SeqCst)
    }

    /// Stops the clients. Returns their requests and responses, sorted by the time of the request.
    pub async fn finish(mut self) -> Result<Recording> {
        self.shared.stop.store(true, Ordering::SeqCst);
        let mut recording = Recording::new();
        while let Some(recording_of_client) = self.running.join_next().await {
            for (key, mut client_operations) in recording_of_client.context("a client panicked")? {
                recording
                    .entry(key)
                    .or_default()
                    .append(&mut client_operations);
            }
        }
        for operations in recording.values_mut() {
            operations.sort_by_key(|operation| operation.begin);
        }
        Ok(recording)
    }
}

impl Shared {
    fn now(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }
}

struct Client {
    shared: Arc<Shared>,
    members: Vec<KvClient<Channel>>,
    random: StdRng,
    /// The last value of each key in a response to this client.
    last_values: BTreeMap<String, Value>,
    recording: Recording,
}

impl Client {
    async fn run(mut self) -> Recording {
        while !self.shared.stop.load(Ordering::SeqCst) {
            let pause = if self.execute_next().await {
                self.random
                    .random_range(Duration::ZERO..=self.shared.shape.max_pause)
            } else {
                AFTER_FAILURE
            };
            sleep(pause).await;
        }
        self.recording
    }

    /// Executes one operation. Returns whether there was a response.
    async fn execute_next(&mut self) -> bool {
        let (key, requested) = self.choose();
        let member = self.random.random_range(0..self.members.len());
        let begin = self.shared.now();
        let reads_stale_data = self.shared.shape.reads_stale_data;
        let response = execute(&mut self.members[member], &key, requested, reads_stale_data);
        let result = timeout(self.shared.shape.request_timeout, response).await;
        let now = self.shared.now();
        let (action, end) = match result {
            Ok(Ok(action)) => (action, Some(now)),
            // A read without a response is irrelevant; other operations can have been executed, or be executed later.
            _ if requested == Action::Read(None) => return false,
            _ => (requested, None),
        };
        if end.is_some() {
            self.record_value(&key, action);
            self.shared.responses.fetch_add(1, Ordering::SeqCst);
        }
        self.recording
            .entry(key)
            .or_default()
            .push(Operation { begin, end, action });
        end.is_some()
    }

    fn choose(&mut self) -> (String, Action) {
        let period = self.shared.started.elapsed().as_secs() / PERIOD;
        let number = self.random.random_range(0..self.shared.shape.keys);
        let key = format!("{}{period}/{number}", self.shared.prefix);
        let to = self.shared.next.fetch_add(1, Ordering::SeqCst);
        let action = match self.random.random_range(0..3) {
            0 => Action::Write(to),
            1 => Action::Read(None),
            _ => Action::Swap {
                from: self.last_values.get(&key).copied().flatten(),
                to,
                done: None,
            },
        };
        (key, action)
    }

    fn record_value(&mut self, key: &str, action: Action) {
        let value = match action {
            Action::Write(value) => Some(value),
            Action::Read(value) => value,
            Action::Swap {
                to,
                done: Some(true),
                ..
            } => Some(to),
            Action::Swap { .. } => return,
        };
        self.last_values.insert(key.to_owned(), value);
    }
}

/// Sends an operation to a member. Returns it with the response.
async fn execute(
    member: &mut KvClient<Channel>,
    key: &str,
    action: Action,
    reads_stale_data: bool,
) -> Result<Action> {
    match action {
        Action::Write(value) => {
            member.put(put(key, value)).await?;
            Ok(action)
        }
        Action::Read(_) => {
            let get = RangeRequest {
                key: key.to_owned().into(),
                serializable: reads_stale_data,
                ..Default::default()
            };
            let response = member.range(get).await?.into_inner();
            let first = response.kvs.first();
            Ok(Action::Read(first.map(|kv| parse_value(&kv.value))))
        }
        Action::Swap { from, to, .. } => {
            let response = member.txn(swap(key, from, to)).await?.into_inner();
            let done = Some(response.succeeded);
            Ok(Action::Swap { from, to, done })
        }
    }
}

/// Returns the number that a client has written. For other bytes, returns a number that none has, so the read is wrong.
fn parse_value(bytes: &[u8]) -> u64 {
    let text = std::str::from_utf8(bytes).ok();
    text.and_then(|text| text.parse().ok()).unwrap_or(u64::MAX)
}

fn put(key: &str, value: u64) -> PutRequest {
    PutRequest {
        key: key.to_owned().into(),
        value: value.to_string().into(),
        ..Default::default()
    }
}

fn swap(key: &str, from: Value, to: u64) -> TxnRequest {
    let (target, value) = match from {
        Some(value) => (
            compare::CompareTarget::Value,
            compare::TargetUnion::Value(value.to_string().into()),
        ),
        None => (
            compare::CompareTarget::Version,
            compare::TargetUnion::Version(0),
        ),
    };
    let condition = Compare {
        key: key.to_owned().into(),
        result: compare::CompareResult::Equal.into(),
        target: target.into(),
        target_union: Some(value),
        ..Default::default()
    };
    let write = RequestOp {
        request: Some(request_op::Request::RequestPut(put(key, to))),
    };
    TxnRequest {
        compare: vec![condition],
        success: vec![write],
        ..Default::default()
    }
}
