//! Clients that write to members in this process and record what was acknowledged.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::{Duration, Instant};

use metastore_mvcc::Query;
use metastore_proto::requests::command;
use metastore_raft::{ProposeError, RaftHandle};
use tokio::task::JoinSet;

use crate::member::{Member, put_request, until, within};

/// Puts a value of `bytes` bytes.
pub(crate) async fn put(raft: RaftHandle, key: String, bytes: usize) -> Result<(), ProposeError> {
    let outcome = raft.propose(command(put_request(&key, bytes))).await?;
    outcome.expect("nothing rejects a put here");
    Ok(())
}

#[derive(Default)]
pub(crate) struct Written {
    /// The acknowledged keys.
    pub(crate) keys: Vec<String>,
    /// The longest time until a put was acknowledged.
    pub(crate) slowest: Duration,
    /// A put that has failed, and its error.
    pub(crate) failure: Option<(String, ProposeError)>,
}

/// Clients that write different keys. Each waits for a response before its next put.
pub(crate) struct Load {
    stop: Arc<AtomicBool>,
    acknowledged: Arc<AtomicUsize>,
    writers: JoinSet<Written>,
}

impl Load {
    /// Starts one client for each of these members; a member can be given several times.
    pub(crate) fn start(members: &[&Member]) -> Self {
        let (stop, acknowledged) = (Arc::default(), Arc::default());
        let mut writers = JoinSet::new();
        for (number, member) in members.iter().enumerate() {
            let name = format!("load/{number}");
            let (stop, acknowledged) = (Arc::clone(&stop), Arc::clone(&acknowledged));
            writers.spawn(write(member.raft.clone(), name, stop, acknowledged));
        }
        Self {
            stop,
            acknowledged,
            writers,
        }
    }

    /// Waits until `puts` more puts have been acknowledged.
    pub(crate) async fn progress(&self, puts: usize) {
        let acknowledged = self.acknowledged.load(SeqCst);
        let description = format!("{puts} puts after {acknowledged}");
        until(&description, || {
            self.acknowledged.load(SeqCst) >= acknowledged + puts
        })
        .await;
    }

    pub(crate) async fn finish(self) -> Written {
        self.stop.store(true, SeqCst);
        let mut total = Written::default();
        for written in within("the writers end", self.writers.join_all()).await {
            total.keys.extend(written.keys);
            total.failure = total.failure.or(written.failure);
            total.slowest = total.slowest.max(written.slowest);
        }
        total
    }
}

async fn write(
    raft: RaftHandle,
    name: String,
    stop: Arc<AtomicBool>,
    acknowledged: Arc<AtomicUsize>,
) -> Written {
    let mut written = Written::default();
    for number in (0..).take_while(|_| !stop.load(SeqCst)) {
        let (key, since) = (format!("{name}/{number}"), Instant::now());
        if let Err(error) = put(raft.clone(), key.clone(), 8).await {
            // The key may exist or not.
            written.failure = Some((key, error));
            continue;
        }
        written.slowest = written.slowest.max(since.elapsed());
        written.keys.push(key);
        acknowledged.fetch_add(1, SeqCst);
    }
    written
}

/// Checks that each of these members has all keys, after it can serve reads.
pub(crate) async fn check_no_lost_writes(keys: &[String], members: &[Member]) {
    for member in members {
        let id = member.id();
        member.read().await;
        let is_lost = |key: &&String| {
            let page = member.store.range(&Query::for_key((*key).clone()));
            page.expect("a page").count == 0
        };
        let lost: Vec<&String> = keys.iter().filter(is_lost).collect();
        assert!(lost.is_empty(), "member {id} lacks {lost:?}");
    }
}
