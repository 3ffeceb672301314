//! The HTTP endpoints on the peer port with which a member tells the others about its part in a
//! switch. Waiting members read them in `probe.rs`.

use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::routing::{any, get, post};
use http::StatusCode;
use metastore_proto::peerpb::{HelloRequest, HelloResponse, SENDER_KEY};
use tonic::Status;
use tonic::server::Grpc;
use tonic_prost::ProstCodec;

use crate::state::WaitingMember;

/// At this path, a waiting member responds with its `WaitRecord`: the IDs, voters and applied index
/// of its import, and the members that it knows.
pub(crate) const SWITCH_PATH: &str = "/metastore/switch";
/// A member that has imported names its storage engine in this header of its response at
/// [`SWITCH_PATH`]. Earlier versions do not.
pub(crate) const ENGINE_HEADER: &str = "x-metastore-engine";
/// At this path, a member that takes part in raft responds with the IDs of the members that it
/// knows to have switched.
pub(crate) const SWITCHED_MEMBERS_PATH: &str = "/metastore/switched-members";
/// etcd's path for renewals of leases. A member that has imported responds there with
/// "unavailable", and any other member of MetaStore with "not found". A probe tells the two apart
/// by that.
pub(crate) const LEASES_PATH: &str = "/leases";

/// Returns the routes of a member that has started with an import. It responds with "gone" at the
/// path for the record of a waiting member; that status lets a waiting member of an earlier version
/// create its fence, too.
pub fn started_routes(engine: &'static str) -> Router {
    let gone = async move || (StatusCode::GONE, [(ENGINE_HEADER, engine)]);
    former_leader_routes().route(SWITCH_PATH, get(gone))
}

/// Returns the route that lists the members which have switched. Every member that takes part in
/// raft serves it, because a member without an import may have joined after a switch.
pub fn switched_members_route(
    ids: impl Fn() -> Vec<u64> + Clone + Send + Sync + 'static,
) -> Router {
    let respond = async move || serde_json::Value::from(ids()).to_string();
    Router::new().route(SWITCHED_MEMBERS_PATH, get(respond))
}

/// Returns the routes for an etcd that still takes this member for its leader. They respond with
/// "unavailable", after which etcd retries. After "not found", etcd would tell its client that the
/// lease has expired (`server/lease/leasehttp/http.go`).
fn former_leader_routes() -> Router {
    let paths = [LEASES_PATH, "/leases/internal", "/members/promote/{id}"];
    let unavailable = any(async || StatusCode::SERVICE_UNAVAILABLE);
    let add = |router: Router, path| router.route(path, unavailable.clone());
    paths.into_iter().fold(Router::new(), add)
}

impl WaitingMember {
    /// Returns all routes of the peer port during the wait.
    pub fn peer_routes(self: &Arc<Self>) -> Router {
        let member = self.clone();
        let record = async move || {
            let record = serde_json::to_string(&member.record());
            let record = record.expect("plain structs always become JSON");
            ([(ENGINE_HEADER, member.options.engine)], record)
        };

        let member = self.clone();
        let hello = tower::service_fn(move |request| std::future::ready(member.hello(&request)));
        let hello = async move |request: Request| {
            Grpc::new(ProstCodec::default()).unary(hello, request).await
        };

        former_leader_routes()
            .route(SWITCH_PATH, get(record))
            .route("/peerpb.Peer/Hello", post(hello))
    }

    /// Answers the Hello of a member that starts without data. The answer says whether that member
    /// has run before (`asker_known`). If so, it has lost its votes with its data, and must not
    /// vote a second time.
    ///
    /// The Hello of a member that already runs raft is rejected, because that member would mistake
    /// an answer for a granted pre-vote. Only such a member sends the header `SENDER_KEY`.
    fn hello(
        &self,
        request: &tonic::Request<HelloRequest>,
    ) -> Result<tonic::Response<HelloResponse>, Status> {
        if request.metadata().contains_key(SENDER_KEY) {
            return Err(Status::unavailable("the member waits for a majority"));
        }

        let record = self.record();
        let asker_id = request.get_ref().member_id;
        let asker = record.members.iter().find(|member| member.id == asker_id);
        Ok(tonic::Response::new(HelloResponse {
            cluster_id: record.cluster_id,
            member_id: record.member_id,
            initialized: true,
            engine: self.options.engine.to_owned(),
            asker_known: asker.is_some_and(|asker| !asker.client_urls.is_empty()),
            ..HelloResponse::default()
        }))
    }
}
