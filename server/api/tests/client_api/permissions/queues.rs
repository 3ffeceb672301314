//! Tests what a user can learn about locks and elections: their owners, and whether there is one.

use std::time::Duration;

use metastore_proto::v3electionpb::election_client::ElectionClient;
use metastore_proto::v3electionpb::{CampaignRequest, LeaderRequest, ResignRequest};
use metastore_proto::v3lockpb::lock_client::LockClient;
use metastore_proto::v3lockpb::{LockRequest, UnlockRequest};
use tokio::time::timeout;
use tonic::{Response, Status};

use super::{SPARE_LEASE, User, key_of, with};

/// Timeout for detecting that a client waits in a queue without permission.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the response, or None if permission was denied. These services wrap the errors of their own requests.
async fn permitted<T>(
    response: impl Future<Output = Result<Response<T>, Status>>,
) -> Option<Result<T, Status>> {
    let response = timeout(TIMEOUT, response).await.expect("a response");
    match response {
        Err(status) if status.message() == "etcdserver: permission denied" => None,
        response => Some(response.map(Response::into_inner)),
    }
}

impl User {
    /// Queries the queue of a name, whose first key is `leader`, and an empty queue below it.
    pub(super) async fn queues(
        &self,
        name: &str,
        leader: &'static str,
        may_read: bool,
        may_write: bool,
    ) {
        let empty = format!("{name}/empty");
        let expected = may_read.then_some(leader);
        assert_eq!(self.observe(name).await, expected, "observed: {name}");
        let actual = self.leader(name).await;
        assert_eq!(actual, may_read.then_some(Some(leader)), "leader of {name}");
        let actual = self.leader(&empty).await;
        assert_eq!(actual, may_read.then_some(None), "leader of {empty}");
        let may_enqueue = may_read && may_write;
        assert_eq!(self.lock(&empty).await, may_enqueue, "lock {empty}");
        assert_eq!(self.campaign(&empty).await, may_enqueue, "election {empty}");
        if !may_enqueue {
            assert!(!self.lock(name).await, "lock {name}");
            assert!(!self.campaign(name).await, "election {name}");
        }
    }

    /// Returns the leader of an election from its first observation.
    async fn observe(&self, name: &str) -> Option<&'static str> {
        let mut elections = ElectionClient::new(self.channel.clone());
        let request = LeaderRequest {
            name: name.to_owned().into(),
        };
        let response = match elections.observe(with(&self.token, request)).await {
            Ok(responses) => responses.into_inner().message().await,
            Err(status) => Err(status),
        };
        let leader = response.ok().flatten()?.kv?;
        Some(key_of(&leader))
    }

    /// Returns the leader of an election, if there is one, or None if permission was denied.
    async fn leader(&self, name: &str) -> Option<Option<&'static str>> {
        let mut elections = ElectionClient::new(self.channel.clone());
        let request = LeaderRequest {
            name: name.to_owned().into(),
        };
        match permitted(elections.leader(with(&self.token, request))).await? {
            Ok(response) => Some(response.kv.as_ref().map(key_of)),
            Err(status) => {
                assert_eq!(status.message(), "election: no leader");
                Some(None)
            }
        }
    }

    /// Returns whether the user can acquire a free lock. The lock is released again.
    async fn lock(&self, name: &str) -> bool {
        let mut locks = LockClient::new(self.channel.clone());
        let request = LockRequest {
            name: name.to_owned().into(),
            lease: SPARE_LEASE,
        };
        let Some(locked) = permitted(locks.lock(with(&self.token, request))).await else {
            return false;
        };
        let key = locked.expect("the lock").key;
        let unlock = UnlockRequest { key };
        let unlocked = locks.unlock(with(&self.token, unlock)).await;
        unlocked.expect("unlocked");
        true
    }

    /// Returns whether the user can become the leader of an election without other candidates. It resigns afterwards.
    async fn campaign(&self, name: &str) -> bool {
        let mut elections = ElectionClient::new(self.channel.clone());
        let request = CampaignRequest {
            name: name.to_owned().into(),
            lease: SPARE_LEASE,
            value: "eve".into(),
        };
        let Some(elected) = permitted(elections.campaign(with(&self.token, request))).await else {
            return false;
        };
        let leader = elected.expect("leadership").leader;
        let resignation = ResignRequest { leader };
        let resigned = elections.resign(with(&self.token, resignation)).await;
        resigned.expect("it resigns");
        true
    }
}
