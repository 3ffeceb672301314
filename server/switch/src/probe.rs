//! Finds out whether etcd or MetaStore runs at the peer port of another member, and in which state.
//! It uses HTTP requests that etcd answers, too. A waiting member probes all others regularly, and
//! a member without data probes them before it founds or joins a cluster.

use std::error::Error;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use http::header::HOST;
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt, Empty, Limited};
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use metastore_transport::dial::Dialer;
use metastore_transport::url::Url;

use crate::decision::{Peer, Peers};
use crate::peer_routes::{ENGINE_HEADER, LEASES_PATH, SWITCH_PATH, SWITCHED_MEMBERS_PATH};
use crate::record::{Member, WaitRecord};
use crate::state::Options;

/// The timeout for all requests to one URL. It is needed because a member that is importing its
/// data accepts connections, but does not answer.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_RESPONSE_BYTES: usize = 1 << 20;
/// Only etcd has this endpoint (`ProbingPrefix` in `server/etcdserver/api/rafthttp/http.go`).
const ETCD_PATH: &str = "/raft/probing";
const CLUSTER_ID_HEADER: &str = "x-etcd-cluster-id";

type ProbeError = Box<dyn Error + Send + Sync>;

/// What a peer port has reported.
pub(crate) struct Report {
    cluster_id: u64,
    peer: Peer,
    /// The storage engine of a member that has imported, if it names one.
    engine: Option<String>,
}

/// Probes all other members that a waiting member's `record` lists, at the same time, and returns
/// those that have answered.
pub(crate) async fn probe_members(options: &Options, record: &WaitRecord) -> Peers {
    let members = record.members.iter();
    let others = members.filter(|member| member.id != record.member_id);
    let probes = others.map(|member| async move {
        Some((member.id, probe(options, record.cluster_id, member).await?))
    });
    join_all(probes).await.into_iter().flatten().collect()
}

/// Returns what runs at the first URL of `member` that answers as a member of this cluster.
pub(crate) async fn probe(options: &Options, cluster_id: u64, member: &Member) -> Option<Peer> {
    for url in &member.peer_urls {
        let Some(report) = probe_url(&options.peer_dialer, url).await else {
            continue;
        };
        if report.cluster_id != cluster_id {
            tracing::debug!(url, "another cluster answers");
        } else if matches!(&report.peer, Peer::Waiting(record) if record.member_id != member.id) {
            tracing::debug!(url, "another member answers");
        } else {
            let other_engine = report.engine.filter(|engine| engine != options.engine);
            return Some(other_engine.map_or(report.peer, Peer::OtherEngine));
        }
    }
    None
}

/// Checks whether this member, a founder without data, has run as etcd before. If etcd or a waiting
/// member at the peer URL of another founder knows that, it returns that URL.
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
        let report = probe_url(dialer, url).await?;
        let is_same_cluster = report.cluster_id == cluster_id;
        let is_known = report.peer.knows_as_etcd(own, is_same_cluster);
        is_known.then_some(url.as_str())
    });
    join_all(probes).await.into_iter().flatten().next()
}

/// Returns one of these peer URLs at which etcd or a waiting member answers.
pub async fn find_etcd_cluster<'u>(dialer: &Dialer, urls: &[&'u str]) -> Option<&'u str> {
    let probes = urls.iter().map(|&url| async move {
        let peer = probe_url(dialer, url).await?.peer;
        matches!(peer, Peer::Etcd { .. } | Peer::Waiting(_)).then_some(url)
    });
    join_all(probes).await.into_iter().flatten().next()
}

pub(crate) async fn try_probe_url(dialer: &Dialer, url: &str) -> Result<Report, ProbeError> {
    tokio::time::timeout(PROBE_TIMEOUT, identify(dialer, url)).await?
}

async fn probe_url(dialer: &Dialer, url: &str) -> Option<Report> {
    try_probe_url(dialer, url)
        .await
        .inspect_err(|error| tracing::debug!(url, %error, "failed to probe a member"))
        .ok()
}

/// Asks the peer port at `url` what runs there. All requests use one connection, so that one
/// process answers them.
async fn identify(dialer: &Dialer, url: &str) -> Result<Report, ProbeError> {
    let host = Url::parse(url)?.authority().to_owned();
    let (sender, connection) = http1::handshake(TokioIo::new(dialer.connect(url).await?)).await?;
    // The connection ends with its sender.
    tokio::spawn(connection);
    let mut peer_port = PeerPort { sender, host };

    // Only a waiting member answers this request successfully, with its record.
    let switch = peer_port.get(SWITCH_PATH).await?;
    let engine = switch.headers().get(ENGINE_HEADER);
    let engine = engine.map(|name| String::from_utf8_lossy(name.as_bytes()).into_owned());
    if switch.status() == StatusCode::OK {
        let record: WaitRecord = serde_json::from_slice(switch.body())?;
        return Ok(Report {
            cluster_id: record.cluster_id,
            peer: Peer::Waiting(record),
            engine,
        });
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
    Ok(Report {
        cluster_id,
        peer,
        engine,
    })
}

/// An open connection to the peer port of another member.
struct PeerPort {
    sender: SendRequest<Empty<Bytes>>,
    host: String,
}

impl PeerPort {
    /// Finds out whether a MetaStore that takes part in raft has started with an import.
    async fn identify_metastore(&mut self, members: Vec<Member>) -> Result<Peer, ProbeError> {
        let response = self.get(SWITCHED_MEMBERS_PATH).await?;
        let switched: Vec<u64> = match response.status() {
            // An earlier version does not record the members that have switched.
            StatusCode::NOT_FOUND => Vec::new(),
            _ => serde_json::from_slice(response.body())?,
        };

        // Only a member that has imported serves this path, and it always responds with
        // "unavailable".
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
