//! Tests what a user with random permissions can see through ranges, transactions, streams, watches, leases, locks and
//! elections.

mod queues;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use metastore_proto::authpb::Permission;
use metastore_proto::authpb::permission::Type;
use metastore_proto::etcdserverpb::auth_client::AuthClient;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::lease_client::LeaseClient;
use metastore_proto::etcdserverpb::response_op::Response;
use metastore_proto::etcdserverpb::watch_client::WatchClient;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use metastore_proto::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthRoleGrantPermissionRequest,
    AuthRoleRevokePermissionRequest, AuthUserAddRequest, AuthUserGrantRoleRequest,
    AuthenticateRequest, Compare, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseLeasesRequest,
    LeaseTimeToLiveRequest, PutRequest, RangeRequest, TxnRequest, TxnResponse, WatchCreateRequest,
    WatchProgressRequest, WatchRequest,
};
use metastore_proto::mvccpb::KeyValue;
use metastore_proto::requests::{IntoOp, put, range, txn};
use metastore_proto::v3electionpb::election_client::ElectionClient;
use metastore_proto::v3electionpb::{CampaignRequest, LeaderRequest, ProclaimRequest};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::TestRunner;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use crate::fixture::TestServer;

/// The bounds of ranges.
const LETTERS: [&str; 4] = ["a", "b", "c", "d"];
/// All keys. Those with a slash are used for the election of their letter.
const KEYS: [&str; 8] = ["a", "a/1", "b", "b/1", "c", "c/1", "d", "d/1"];
/// A lease without keys. Each key has a lease too.
const SPARE_LEASE: i64 = 9;
/// Maximum nesting of transactions.
const DEPTHS: usize = 3;

type Span = (&'static str, &'static str);

fn with<T>(token: &str, request: T) -> Request<T> {
    let mut request = Request::new(request);
    let token = token.parse().expect("a token is text");
    request.metadata_mut().insert("token", token);
    request
}

/// Returns all ranges with bounds from the letters: single keys, bounded ranges, and ranges without an end.
fn spans() -> Vec<Span> {
    let ends = || ["", "\0"].into_iter().chain(LETTERS);
    let starts = ["\0"].into_iter().chain(LETTERS);
    let all = starts.flat_map(|start| ends().map(move |end| (start, end)));
    all.filter(|(start, end)| end.is_empty() || *end == "\0" || start < end)
        .collect()
}

fn holds((start, end): Span, key: &str) -> bool {
    match end {
        "" => key == start,
        "\0" => start <= key,
        end => start <= key && key < end,
    }
}

/// The permissions of a user.
#[derive(Debug, Clone)]
struct Permissions(Vec<(Type, Span)>);

impl Permissions {
    fn any() -> impl Strategy<Value = Self> {
        let kind = prop_oneof![Just(Type::Read), Just(Type::Write), Just(Type::Readwrite)];
        let permissions = vec((kind, prop::sample::select(spans())), 0..4);
        permissions.prop_map(|permissions| {
            // A new permission for the same range replaces the previous one.
            let last: BTreeMap<_, _> = permissions
                .into_iter()
                .map(|(kind, span)| (span, kind))
                .collect();
            Self(last.into_iter().map(|(span, kind)| (kind, span)).collect())
        })
    }

    fn allow(&self, requested: Type, key: &str) -> bool {
        let mut permissions = self.0.iter();
        permissions.any(|(kind, span)| {
            (*kind == requested || *kind == Type::Readwrite) && holds(*span, key)
        })
    }
}

/// A member whose keys each have a lease, accessed as root.
struct SecuredServer {
    _test_server: TestServer,
    channel: Channel,
    root: String,
    users: AtomicUsize,
}

impl SecuredServer {
    async fn new() -> Self {
        let test_server = TestServer::start().await;
        let channel = Channel::from_shared(test_server.url()).expect("a url");
        let mut server = Self {
            channel: channel.connect().await.expect("connects"),
            _test_server: test_server,
            root: String::new(),
            users: AtomicUsize::default(),
        };
        server.add_user("root").await;
        let mut auth = AuthClient::new(server.channel.clone());
        auth.auth_enable(AuthEnableRequest {}).await.expect("on");
        server.root = server.log_in("root").await;
        let mut leases = LeaseClient::new(server.channel.clone());
        for id in 1..=SPARE_LEASE {
            let grant = with(&server.root, LeaseGrantRequest { ttl: 600, id });
            leases.lease_grant(grant).await.expect("granted");
        }
        server.write_all().await;
        server
    }

    /// Creates a user and a role with the same name.
    async fn add_user(&self, name: &str) {
        let mut auth = AuthClient::new(self.channel.clone());
        let name = name.to_owned();
        let user = AuthUserAddRequest {
            name: name.clone(),
            password: name.clone(),
            ..Default::default()
        };
        auth.user_add(with(&self.root, user)).await.expect("a user");
        let role = AuthRoleAddRequest { name: name.clone() };
        auth.role_add(with(&self.root, role)).await.expect("a role");
        let grant = AuthUserGrantRoleRequest {
            user: name.clone(),
            role: name,
        };
        let granted = auth.user_grant_role(with(&self.root, grant)).await;
        granted.expect("its role");
    }

    async fn log_in(&self, name: &str) -> String {
        let request = AuthenticateRequest {
            name: name.to_owned(),
            password: name.to_owned(),
        };
        let mut auth = AuthClient::new(self.channel.clone());
        let response = auth.authenticate(request).await.expect("a token");
        response.into_inner().token
    }

    /// Writes all keys again and returns the last revision.
    async fn write_all(&self) -> i64 {
        let mut kv = KvClient::new(self.channel.clone());
        let mut revision = 0;
        for (key, lease) in KEYS.into_iter().zip(1..) {
            let put = PutRequest {
                lease,
                ..put(key, "")
            };
            let written = kv.put(with(&self.root, put)).await.expect("written");
            revision = written.into_inner().header.expect("a header").revision;
        }
        revision
    }

    /// Creates a user with these permissions.
    async fn user(&self, permissions: &Permissions) -> User {
        let name = format!("eve{}", self.users.fetch_add(1, Relaxed));
        self.add_user(&name).await;
        let mut auth = AuthClient::new(self.channel.clone());
        for (kind, (key, range_end)) in &permissions.0 {
            let permission = Permission {
                perm_type: (*kind).into(),
                key: (*key).into(),
                range_end: (*range_end).into(),
            };
            let grant = AuthRoleGrantPermissionRequest {
                name: name.clone(),
                perm: Some(permission),
            };
            let granted = auth.role_grant_permission(with(&self.root, grant)).await;
            granted.expect("a permission");
        }
        User {
            channel: self.channel.clone(),
            token: self.log_in(&name).await,
        }
    }
}

struct User {
    channel: Channel,
    token: String,
}

/// Returns the response, or None if permission was denied.
fn allowed<T>(result: Result<T, Status>) -> Option<T> {
    match result {
        Ok(result) => Some(result),
        Err(status) if status.code() == Code::PermissionDenied => None,
        Err(status) => panic!("unexpected error: {status}"),
    }
}

fn key_of(kv: &KeyValue) -> &'static str {
    let key = KEYS.into_iter().find(|key| key.as_bytes() == kv.key);
    key.expect("a key that was written")
}

impl User {
    async fn range(&self, (key, range_end): Span) -> Option<Vec<&'static str>> {
        let range = range(key, range_end);
        let mut kv = KvClient::new(self.channel.clone());
        let keys = allowed(kv.range(with(&self.token, range.clone())).await);
        let keys = keys.map(|keys| keys.into_inner().kvs);
        let keys: Option<Vec<_>> = keys.map(|kvs| kvs.iter().map(key_of).collect());
        for depth in 0..DEPTHS {
            let read = self.read_in_transaction(&range, depth).await;
            assert_eq!(keys, read, "{key:?} to {range_end:?}, {depth} deep");
            let is_compared = self.compare_in_transaction(&range, depth).await;
            assert_eq!(keys.is_some(), is_compared, "{key:?} to {range_end:?}");
        }
        let streamed = self.range_stream(range).await;
        assert_eq!(keys, streamed, "{key:?} to {range_end:?}");
        keys
    }

    /// Returns what a transaction at nesting level `depth` reads.
    async fn read_in_transaction(
        &self,
        range: &RangeRequest,
        depth: usize,
    ) -> Option<Vec<&'static str>> {
        let request = txn([], [range.clone().op()], []);
        let mut response = self.transact(request, depth).await?;
        loop {
            match response.responses.pop().and_then(|last| last.response) {
                Some(Response::ResponseTxn(inner)) => response = inner,
                Some(Response::ResponseRange(range)) => {
                    return Some(range.kvs.iter().map(key_of).collect());
                }
                other => panic!("nothing was read: {other:?}"),
            }
        }
    }

    /// Returns whether a transaction at nesting level `depth` can compare keys of a range, which reveals information
    /// without reading them.
    async fn compare_in_transaction(&self, range: &RangeRequest, depth: usize) -> bool {
        let compare = Compare {
            key: range.key.clone(),
            range_end: range.range_end.clone(),
            ..Default::default()
        };
        let comparing = txn([compare], [], []);
        self.transact(comparing, depth).await.is_some()
    }

    async fn transact(&self, innermost: TxnRequest, depth: usize) -> Option<TxnResponse> {
        let request = (0..depth).fold(innermost, |inner, _| txn([], [inner.op()], []));
        let mut kv = KvClient::new(self.channel.clone());
        let response = allowed(kv.txn(with(&self.token, request)).await);
        response.map(tonic::Response::into_inner)
    }

    async fn range_stream(&self, range: RangeRequest) -> Option<Vec<&'static str>> {
        let mut kv = KvClient::new(self.channel.clone());
        let parts = allowed(kv.range_stream(with(&self.token, range)).await)?;
        let (mut parts, mut keys) = (parts.into_inner(), Vec::new());
        while let Some(part) = allowed(parts.message().await)? {
            let kvs = part.range_response.unwrap_or_default().kvs;
            keys.extend(kvs.iter().map(key_of));
        }
        Some(keys)
    }

    /// Watches every range while root writes all keys. Returns the ranges that can be watched, and the keys of all
    /// events.
    async fn watch(&self, server: &SecuredServer) -> (BTreeSet<Span>, BTreeSet<&'static str>) {
        let (requests, receiver) = mpsc::channel(spans().len());
        let send = async |request_union| {
            let request_union = Some(request_union);
            let result = requests.send(WatchRequest { request_union }).await;
            result.expect("the stream is open");
        };
        for (span, watch_id) in spans().into_iter().zip(1..) {
            let create = WatchCreateRequest {
                key: span.0.into(),
                range_end: span.1.into(),
                prev_kv: true,
                watch_id,
                ..Default::default()
            };
            send(RequestUnion::CreateRequest(create)).await;
        }
        let mut watch = WatchClient::new(self.channel.clone());
        let responses = watch.watch(with(&self.token, ReceiverStream::new(receiver)));
        let mut responses = responses.await.expect("a stream").into_inner();
        let mut created = BTreeSet::new();
        for _ in spans() {
            let response = responses.message().await.expect("no error");
            let response = response.expect("the stream continues");
            assert!(response.created, "{response:?}");
            if !response.canceled {
                let index = usize::try_from(response.watch_id - 1).expect("an id from above");
                created.insert(spans()[index]);
            }
        }
        let (last, mut keys) = (server.write_all().await, BTreeSet::new());
        while !created.is_empty() {
            // A requested progress notification is sent after all events.
            send(RequestUnion::ProgressRequest(WatchProgressRequest {})).await;
            let timeout = Duration::from_millis(100);
            let Ok(response) = tokio::time::timeout(timeout, responses.message()).await else {
                continue;
            };
            let response = response.expect("no error").expect("the stream continues");
            let kvs = response
                .events
                .iter()
                .flat_map(|event| [&event.kv, &event.prev_kv]);
            keys.extend(kvs.flatten().map(key_of));
            let revision = response.header.expect("a header").revision;
            if response.events.is_empty() && revision >= last {
                break;
            }
        }
        (created, keys)
    }

    /// Returns whether the user can list the keys of a lease, and whether it can renew the lease.
    async fn lease(&self, id: i64) -> (bool, bool) {
        let mut leases = LeaseClient::new(self.channel.clone());
        let request = LeaseTimeToLiveRequest { id, keys: true };
        let ttl = leases.lease_time_to_live(with(&self.token, request)).await;
        let renewal = futures::stream::iter([LeaseKeepAliveRequest { id }]);
        let renewal = match leases.lease_keep_alive(with(&self.token, renewal)).await {
            Ok(responses) => responses.into_inner().message().await,
            Err(status) => Err(status),
        };
        (allowed(ttl).is_some(), allowed(renewal).is_some())
    }

    async fn all_leases(&self) -> bool {
        let mut leases = LeaseClient::new(self.channel.clone());
        let response = leases.lease_leases(with(&self.token, LeaseLeasesRequest {}));
        allowed(response.await).is_some()
    }
}

async fn check_visible_keys(server: &SecuredServer, permissions: &Permissions) {
    let user = server.user(permissions).await;
    let may_read = |key: &str| permissions.allow(Type::Read, key);
    let mut readable = BTreeSet::new();
    for span in spans() {
        let keys = user.range(span).await;
        let expected = KEYS.into_iter().filter(|key| holds(span, key));
        if let Some(keys) = keys {
            assert_eq!(keys, expected.clone().collect::<Vec<_>>(), "{span:?}");
            assert!(expected.clone().all(may_read), "{span:?}");
            readable.insert(span);
        } else {
            let is_one = span.1.is_empty();
            assert!(!is_one || !may_read(span.0), "{span:?} is refused");
        }
    }
    let (watched, keys) = user.watch(server).await;
    assert_eq!(watched, readable, "what is watched and what is read");
    let expected: BTreeSet<_> = KEYS.into_iter().filter(|key| may_read(key)).collect();
    assert_eq!(keys, expected, "the keys watched");
    for (key, lease) in KEYS.into_iter().zip(1..) {
        let expected = (may_read(key), permissions.allow(Type::Write, key));
        assert_eq!(user.lease(lease).await, expected, "the lease of {key}");
    }
    assert_eq!(user.all_leases().await, KEYS.into_iter().all(may_read));
    for (name, candidate) in LETTERS.into_iter().zip(["a/1", "b/1", "c/1", "d/1"]) {
        let may_write = permissions.allow(Type::Write, candidate);
        user.queues(name, candidate, may_read(candidate), may_write)
            .await;
    }
}

#[test]
fn users_read_only_permitted_keys() {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let server = runtime.block_on(SecuredServer::new());
    let mut runner = TestRunner::new(ProptestConfig::with_cases(24));
    let checked = runner.run(&Permissions::any(), |permissions| {
        runtime.block_on(check_visible_keys(&server, &permissions));
        Ok(())
    });
    checked.expect("only permitted keys");
}

/// In etcd the observation continues.
#[tokio::test(flavor = "multi_thread")]
async fn observers_without_permission_receive_no_events() {
    let server = SecuredServer::new().await;
    let eve = server
        .user(&Permissions(vec![(Type::Read, ("o", "p"))]))
        .await;
    let mut election = ElectionClient::new(server.channel.clone());
    let campaign = CampaignRequest {
        name: "o".into(),
        lease: 0,
        value: "one".into(),
    };
    let campaign = election.campaign(with(&server.root, campaign)).await;
    let leader = campaign.expect("leads").into_inner().leader;
    let request = LeaderRequest { name: "o".into() };
    let responses = election.observe(with(&eve.token, request)).await;
    let mut responses = responses.expect("a stream").into_inner();
    let response = responses
        .message()
        .await
        .expect("no error")
        .expect("a leader");
    assert_eq!(&response.kv.expect("a leader").value[..], b"one");

    let revocation = AuthRoleRevokePermissionRequest {
        role: "eve0".to_owned(),
        key: "o".into(),
        range_end: "p".into(),
    };
    let mut auth = AuthClient::new(server.channel.clone());
    let result = auth.role_revoke_permission(with(&server.root, revocation));
    result.await.expect("revoked");
    let proclaim = ProclaimRequest {
        leader,
        value: "secret".into(),
    };
    let result = election.proclaim(with(&server.root, proclaim)).await;
    result.expect("still the leader");
    let rpc_error = responses.message().await.expect_err("the end");
    assert_eq!(rpc_error.code(), Code::PermissionDenied);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_root_sees_the_usage_which_counts_each_user() {
    use metastore_proto::metastorepb::UsageRequest;
    use metastore_proto::metastorepb::usage_client::UsageClient;

    let server = SecuredServer::new().await;
    server.add_user("alice").await;
    let alice = server.log_in("alice").await;
    let (mut client, request) = (
        UsageClient::new(server.channel.clone()),
        UsageRequest::default(),
    );
    let denied = client
        .usage(with(&alice, request))
        .await
        .expect_err("not root");
    assert_eq!(denied.code(), Code::PermissionDenied);
    let usage = client
        .usage(with(&server.root, request))
        .await
        .expect("root");
    let clients = usage.into_inner().clients;
    let alice = clients.iter().find(|client| client.user == "alice");
    assert_eq!(alice.map(|alice| alice.requests), Some(1));
}
