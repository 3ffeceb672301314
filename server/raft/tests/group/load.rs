//! Writers that propose their puts to members in this process.

use metastore_linearizability::{Client, Writers, Writes};
use metastore_mvcc::Query;
use metastore_proto::commandpb::command::Request;
use metastore_proto::etcdserverpb::PutRequest;
use metastore_proto::requests::command;
use metastore_raft::{ProposeError, RaftHandle};

use crate::member::{Member, put_request, until, within};

/// Puts a value of `bytes` bytes.
pub(crate) async fn put(raft: RaftHandle, key: String, bytes: usize) -> Result<(), ProposeError> {
    let outcome = raft.propose(command(put_request(&key, bytes))).await?;
    outcome.expect("nothing rejects a put here");
    Ok(())
}

struct RaftClient(RaftHandle);

impl Client for RaftClient {
    async fn put(&mut self, request: PutRequest) -> Result<i64, String> {
        let proposed = self.0.propose(command(Request::Put(request))).await;
        let outcome = proposed.map_err(|error| error.to_string())?;
        Ok(outcome.expect("nothing rejects a put here").revision)
    }
}

pub(crate) struct Load(Writers);

impl Load {
    /// Starts one writer for each of these members; a member can be given several times.
    pub(crate) fn start(members: &[&Member]) -> Self {
        let clients = members.iter().map(|member| RaftClient(member.raft.clone()));
        Self(Writers::start("load/", 8, clients))
    }

    /// Waits until `puts` more puts have been acknowledged.
    pub(crate) async fn progress(&self, puts: usize) {
        let count = || self.0.acknowledgements().lock().acknowledged.len();
        let before = count();
        until(&format!("{puts} puts after {before}"), || {
            count() >= before + puts
        })
        .await;
    }

    pub(crate) async fn finish(self) -> Writes {
        let writes = within("the writers end", self.0.finish()).await;
        writes.expect("no writer panics")
    }
}

/// Checks that each of these members has all keys, after it can serve reads.
pub(crate) async fn check_no_lost_writes(
    keys: impl IntoIterator<Item = &String> + Clone,
    members: &[Member],
) {
    for member in members {
        let id = member.id();
        member.read().await;
        let is_lost = |key: &&String| {
            let page = member.store.range(&Query::for_key((*key).clone()));
            page.expect("a page").count == 0
        };
        let lost: Vec<&String> = keys.clone().into_iter().filter(is_lost).collect();
        assert!(lost.is_empty(), "member {id} lacks {lost:?}");
    }
}
