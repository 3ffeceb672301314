//! Makes the requests of `metastore status`. It asks the endpoints that the user has named, and
//! then the other members that these list.
//!
//! Guarantees that every request has a timeout, and that a member gets the password only if it asks
//! for a user. The password is never sent in plain text to a URL that the user has not named,
//! unless one of the user's own endpoints is in plain text too.

use std::time::{Duration, SystemTime};

use anyhow::Context;
use futures::future::join_all;
use metastore_proto::etcdserverpb::cluster_client::ClusterClient as MembersClient;
use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use metastore_proto::etcdserverpb::{Member, MemberListRequest, StatusRequest, StatusResponse};
use metastore_transport::remote::{
    ClusterAccess, ClusterClient, Listed, Token, connect_error, explain, is_auth_error,
};
use metastore_transport::url::{Url, reject_passwords};
use parking_lot::Mutex;
use rustls_pki_types::CertificateDer;
use tonic::{Response, Status};

use super::observation::{Endpoint, Metrics, Observation, Validity, listed_members};
use super::{certificates, metrics};

/// At most this many advertised URLs are asked, and at most this many peer ports.
const MAX_ADVERTISED_URLS: usize = 64;

/// The client of one URL.
struct Session {
    client: ClusterClient,
    timeout: Duration,
    token: Mutex<Token>,
    /// The certificates that the server has presented.
    chain: Mutex<Vec<CertificateDer<'static>>>,
}

/// Collects all that the members show. A member that does not respond is part of the observation.
///
/// # Errors
/// A file of the TLS flags is invalid.
pub(super) async fn observe(access: &ClusterAccess) -> anyhow::Result<Observation> {
    let sessions = access.endpoints.iter().map(|url| Session::new(access, url));
    let mut sessions = sessions.collect::<anyhow::Result<Vec<_>>>()?;
    let mut endpoints = join_all(sessions.iter().map(Session::ask)).await;
    for endpoint in &mut endpoints {
        endpoint.is_given = true;
    }

    let members = listed_members(&endpoints).unwrap_or_default();
    let mut others = Vec::new();
    let mut unusable = Vec::new();
    for url in advertised_urls(members, &endpoints) {
        match Session::new(&access_to(url, access, &endpoints), url) {
            Ok(session) => others.push(session),
            Err(error) => unusable.push(Endpoint::failed(url.clone(), explain(&error))),
        }
    }
    let (found, peer_certificates) = tokio::join!(
        join_all(others.iter().map(Session::ask)),
        peer_certificates(members, access)
    );
    sessions.extend(others);
    endpoints.extend(found);

    // The lag compares the positions of the members in the log, so all statuses are read again at
    // the same time.
    let pairs = sessions.iter().zip(&mut endpoints);
    let responding = pairs.filter(|(_, endpoint)| endpoint.status.is_ok());
    join_all(responding.map(async |(session, endpoint)| {
        endpoint.status = session.explained(session.status().await);
    }))
    .await;
    endpoints.extend(unusable);

    let chain = |session: &Session| session.chain.lock().clone();
    let servers = Vec::from_iter(sessions.iter().flat_map(chain));
    Ok(Observation {
        endpoints,
        peer_certificates,
        own_certificates: certificates::of_files(&access.tls, &servers),
        now: SystemTime::UNIX_EPOCH.elapsed()?.as_secs().try_into()?,
    })
}

/// Returns the client URLs of the members that have not responded yet, except for URLs that were
/// already asked or that contain a password. A member that has given its status through a load
/// balancer counts as missing if the metrics there were those of another member.
fn advertised_urls<'m>(members: &'m [Member], asked: &[Endpoint]) -> Vec<&'m String> {
    let is_direct = |one: &&Endpoint| one.metrics.is_err() || one.own_metrics().is_some();
    let has_responded = |id| {
        asked
            .iter()
            .filter(is_direct)
            .any(|one| one.member_id() == Some(id))
    };

    let missing = members.iter().filter(|member| !has_responded(member.id));
    missing
        .flat_map(|member| &member.client_urls)
        .filter(|url| asked.iter().all(|one| one.url != **url))
        .filter(|url| reject_passwords(url).is_ok())
        .take(MAX_ADVERTISED_URLS)
        .collect()
}

/// Returns the settings for a connection to an advertised URL. They have no credentials if that URL
/// is in plain text, and none of the user's endpoints has responded in plain text.
fn access_to(url: &str, access: &ClusterAccess, given: &[Endpoint]) -> ClusterAccess {
    let is_exposed = |url: &str| url.starts_with("http:");
    let mut responding = given.iter().filter(|endpoint| endpoint.status.is_ok());
    let mut access = access.clone();
    if is_exposed(url) && !responding.any(|endpoint| is_exposed(&endpoint.url)) {
        access.user = None;
        access.token = None;
    }
    access
}

/// Reads the certificate of each member that has a peer URL with TLS.
async fn peer_certificates(
    members: &[Member],
    access: &ClusterAccess,
) -> Vec<(u64, Result<Validity, String>)> {
    let is_secure = |url: &&String| Url::parse(url).is_ok_and(|url| url.is_secure());
    let ports = members
        .iter()
        .filter_map(|member| Some((member.id, member.peer_urls.iter().find(is_secure)?)));
    join_all(ports.take(MAX_ADVERTISED_URLS).map(async |(id, url)| {
        let certificate = certificates::of_peer(url, access).await;
        (id, certificate.map_err(|error| explain(&error)))
    }))
    .await
}

impl Session {
    fn new(access: &ClusterAccess, url: &str) -> anyhow::Result<Self> {
        let mut access = access.clone();
        access.endpoints = vec![url.to_owned()];
        Ok(Self {
            timeout: access.timeouts.request,
            client: ClusterClient::new(access)?,
            token: Mutex::default(),
            chain: Mutex::default(),
        })
    }

    /// Asks for the status, the members and the metrics.
    async fn ask(&self) -> Endpoint {
        let status = self.status().await;
        let has_connected = !matches!(&status, Err(error) if connect_error(error).is_some());
        let status = self.explained(status);
        let url = self.client.url();
        if !has_connected && let Err(error) = &status {
            return Endpoint::failed(url, error.clone());
        }

        let ((members, read), metrics) = tokio::join!(self.list_and_read(&status), self.metrics());
        let listed = members.as_deref().map(Listed::of);
        if matches!(listed, Ok(Listed::Proxies | Listed::Nothing)) {
            let error = format!(
                "{url} is a gRPC proxy, which hides the members; name a member in --endpoints"
            );
            return Endpoint::failed(url, error);
        }

        Endpoint {
            url,
            is_given: false,
            status,
            members,
            read,
            metrics: self.explained(metrics),
            certificate: certificates::chain_validity(&self.chain.lock()),
        }
    }

    /// Returns the list of members, and the result of a linearizable read if one was tried. The
    /// read is a linearizable request for that list, because this needs a quorum, but no permission
    /// for any key. If it fails, the member's local list is requested.
    async fn list_and_read(
        &self,
        status: &Result<StatusResponse, String>,
    ) -> (Result<Vec<Member>, String>, Option<Result<(), String>>) {
        let status = match status {
            Ok(status) => status,
            Err(error) => return (Err(error.clone()), None),
        };

        let mut read = None;
        if status.leader != 0 && !status.is_learner {
            match self.members(MemberListRequest { linearizable: true }).await {
                Ok(members) => return (Ok(members), Some(Ok(()))),
                Err(error) => read = Some(Err(error)),
            }
        }
        (self.members(MemberListRequest::default()).await, read)
    }

    async fn status(&self) -> anyhow::Result<StatusResponse> {
        self.call(async |token| {
            let request = self.client.unary_request(&token, StatusRequest {});
            let mut client = MaintenanceClient::new(self.client.channel());
            client.status(request).await
        })
        .await
    }

    async fn members(&self, request: MemberListRequest) -> Result<Vec<Member>, String> {
        let response = self.call(async |token| {
            let request = self.client.unary_request(&token, request);
            let mut client = MembersClient::new(self.client.channel());
            client.member_list(request).await
        });
        self.explained(response.await.map(|response| response.members))
    }

    /// Reads the metrics on a new connection, and keeps the certificates that the server presents
    /// on it.
    async fn metrics(&self) -> anyhow::Result<Metrics> {
        let stream = self.client.connect().await?;
        *self.chain.lock() = stream.server_chain().to_vec();
        let url = self.client.url();
        let fetched = tokio::time::timeout(self.timeout, metrics::fetch(&url, stream)).await;
        fetched.context("no response in time")?
    }

    /// Sends a request, and repeats it after a login if the member rejects it with an error of
    /// authentication. The session does not log in earlier, because a login needs a quorum.
    async fn call<T>(
        &self,
        send: impl AsyncFn(Token) -> Result<Response<T>, Status>,
    ) -> anyhow::Result<T> {
        let saved = self.token.lock().clone();
        let rejection = match send(saved).await {
            Err(status) if is_auth_error(&status) => status,
            result => return Ok(result?.into_inner()),
        };

        let token = self.client.authenticate().await;
        let token = token.context("the login has failed")?.ok_or(rejection)?;
        *self.token.lock() = Some(token.clone());
        Ok(send(Some(token)).await?.into_inner())
    }

    /// Turns an error into one line with the URL, the cause and a remedy.
    fn explained<T>(&self, result: anyhow::Result<T>) -> Result<T, String> {
        result.map_err(|error| explain(&error.context(self.client.url())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_advertised_url_gets_no_password_with_less_encryption() {
        let access = ClusterAccess {
            user: Some(("root".into(), "secret".into())),
            ..ClusterAccess::default()
        };
        for (given, advertised, has_user) in [
            ("https://a:1", "http://b:1", false),
            ("unix:/a", "http://b:1", false),
            ("https://a:1", "https://b:1", true),
            ("http://a:1", "http://b:1", true),
        ] {
            let mut given = Endpoint::failed(given.into(), String::new());
            given.status = Ok(StatusResponse::default());
            let user = access_to(advertised, &access, &[given]).user;
            assert_eq!(user.is_some(), has_user, "{advertised}");
        }
    }
}
