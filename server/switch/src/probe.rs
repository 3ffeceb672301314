//! Finds out what runs at the peer port of another member, with HTTP requests that etcd answers, too.

use std::error::Error;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use http::header::HOST;
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt, Empty, Limited};
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use metastore_proto::peerpb::HelloRequest;
use metastore_proto::peerpb::peer_client::PeerClient;
use metastore_transport::dial::Dialer;
use metastore_transport::url::Url;
use tonic::transport::Endpoint;

use crate::decision::{Peer, Peers};
use crate::peer_routes::{LEASES_PATH, SWITCH_PATH, SWITCHED_MEMBERS_PATH};
use crate::record::{Member, WaitRecord};

/// Timeout for all requests to one URL. A member that imports its data accepts connections, but does not answer.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_RESPONSE_BYTES: usize = 1 << 20;
/// Only etcd has this endpoint (`ProbingPrefix` in `server/etcdserver/api/rafthttp/http.go`).
const ETCD_PATH: &str = "/raft/probing";
const CLUSTER_ID_HEADER: &str = "x-etcd-cluster-id";

type ProbeError = Box<dyn Error + Send + Sync>;

/// Probes all other members of a record at the same time.
pub(crate) async fn probe_members(dialer: &Dialer, record: &WaitRecord) -> Peers {
    let members = record.members.iter();
    let others = members.filter(|member| member.id != record.member_id);
    let probes = others.map(|member| async move {
        Some((member.id, probe(dialer, record.cluster_id, member).await?))
    });
    join_all(probes).await.into_iter().flatten().collect()
}

/// Returns what runs at the first URL of `member` that answers as a member of this cluster.
pub(crate) async fn probe(dialer: &Dialer, cluster_id: u64, member: &Member) -> Option<Peer> {
    for url in &member.peer_urls {
        match probe_url(dialer, url).await {
            Some((id, _)) if id != cluster_id => tracing::debug!(url, "another cluster answers"),
            Some((_, Peer::Waiting(record))) if record.member_id != member.id => {
                tracing::debug!(url, "another member answers");
            }
            Some((_, peer)) => return Some(peer),
            None => {}
        }
    }
    None
}

/// Returns a peer URL of another founder at which etcd, or a waiting member, knows that this member has run.
pub async fn find_former_cluster<'f>(
    dialer: &Dialer,
    cluster_id: u64,
    member_id: u64,
    founders: &'f [Member],
) -> Option<&'f str> {
    let own = founders.iter().find(|founder| founder.id == member_id)?;
    let others = founders.iter().filter(|founder| founder.id != member_id);
    let urls = others.flat_map(|founder| &founder.peer_urls);
    let probes = urls.map(|url| async move {
        let (id, peer) = probe_url(dialer, url).await?;
        peer.knows_as_etcd(own, id == cluster_id)
            .then_some(url.as_str())
    });
    join_all(probes).await.into_iter().flatten().next()
}

/// Returns one of these peer URLs at which etcd or a waiting member answers.
pub async fn find_etcd_cluster<'u>(dialer: &Dialer, urls: &[&'u str]) -> Option<&'u str> {
    let probes = urls.iter().map(|&url| async move {
        let (_, peer) = probe_url(dialer, url).await?;
        matches!(peer, Peer::Etcd { .. } | Peer::Waiting(_)).then_some(url)
    });
    join_all(probes).await.into_iter().flatten().next()
}

/// Returns the name of the storage engine at a URL; none unless MetaStore answers there.
pub(crate) async fn probe_engine(dialer: Dialer, url: String) -> Option<String> {
    let connector = tower::service_fn(move |_| {
        let (dialer, url) = (dialer.clone(), url.clone());
        async move { dialer.connect(&url).await.map(TokioIo::new) }
    });
    let channel = Endpoint::from_static("http://peer").connect_with_connector_lazy(connector);
    let mut client = PeerClient::new(channel);
    let response = tokio::time::timeout(PROBE_TIMEOUT, client.hello(HelloRequest::default())).await;
    Some(response.ok()?.ok()?.into_inner().engine)
}

/// Returns the id of the cluster at a URL, and what runs there.
pub(crate) async fn try_probe_url(dialer: &Dialer, url: &str) -> Result<(u64, Peer), ProbeError> {
    tokio::time::timeout(PROBE_TIMEOUT, identify(dialer, url)).await?
}

async fn probe_url(dialer: &Dialer, url: &str) -> Option<(u64, Peer)> {
    try_probe_url(dialer, url)
        .await
        .inspect_err(|error| tracing::debug!(url, %error, "failed to probe a member"))
        .ok()
}

/// All requests use one connection, so that one process answers them.
async fn identify(dialer: &Dialer, url: &str) -> Result<(u64, Peer), ProbeError> {
    let host = Url::parse(url)?.authority().to_owned();
    let (sender, connection) = http1::handshake(TokioIo::new(dialer.connect(url).await?)).await?;
    // The connection ends with its sender.
    tokio::spawn(connection);
    let mut peer_port = PeerPort { sender, host };
    let switch = peer_port.get(SWITCH_PATH).await?;
    if switch.status() == StatusCode::OK {
        let record: WaitRecord = serde_json::from_slice(switch.body())?;
        return Ok((record.cluster_id, Peer::Waiting(record)));
    }
    let list = peer_port.get("/members").await?;
    let reported_id = list.headers().get(CLUSTER_ID_HEADER);
    let cluster_id = u64::from_str_radix(reported_id.ok_or("no cluster answers")?.to_str()?, 16)?;
    let members: Vec<Member> = serde_json::from_slice(list.body())?;
    if members.is_empty() {
        return Err("the member has no data".into());
    }
    let peer = match peer_port.get(ETCD_PATH).await?.status() {
        StatusCode::OK => Peer::Etcd { members },
        StatusCode::NOT_FOUND => peer_port.identify_metastore(members).await?,
        status => return Err(format!("{ETCD_PATH} responds with {status}").into()),
    };
    Ok((cluster_id, peer))
}

struct PeerPort {
    sender: SendRequest<Empty<Bytes>>,
    host: String,
}

impl PeerPort {
    async fn identify_metastore(&mut self, members: Vec<Member>) -> Result<Peer, ProbeError> {
        let response = self.get(SWITCHED_MEMBERS_PATH).await?;
        let switched: Vec<u64> = match response.status() {
            // An earlier version does not record them.
            StatusCode::NOT_FOUND => Vec::new(),
            _ => serde_json::from_slice(response.body())?,
        };
        Ok(match self.get(LEASES_PATH).await?.status() {
            StatusCode::SERVICE_UNAVAILABLE => Peer::Started { members, switched },
            _ => Peer::WithoutImport { members, switched },
        })
    }

    async fn get(&mut self, path: &str) -> Result<Response<Bytes>, ProbeError> {
        let request = Request::get(path).header(HOST, &self.host);
        self.sender.ready().await?;
        let response = self.sender.send_request(request.body(Empty::new())?);
        let (parts, body) = response.await?.into_parts();
        let body = Limited::new(body, MAX_RESPONSE_BYTES).collect().await?;
        Ok(Response::from_parts(parts, body.to_bytes()))
    }
}
