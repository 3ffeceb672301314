//! Tries what a member would do while it waits in a switch, for `metastore check`. The trial runs
//! beside the member's running etcd, before anything is imported, and sends only reads.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use metastore_transport::dial::Dialer;
use metastore_transport::tls::verify_same_hosts;
use metastore_transport::url::Url;

use crate::decision::{
    EngineMismatch, PartialReturn, find_engine_mismatch, find_partial_return, has_majority,
    members_of_etcd, tolerated_faults, updated_record,
};
use crate::forward::check_anonymous_access;
use crate::probe::{probe_members, try_probe_url};
use crate::record::Member;
use crate::state::{AnonymousAccess, WaitingMember};
use crate::upstream::{NoRoute, Transport};

/// What clients expect of the certificate at this member's ports.
pub struct ExpectedCertificate {
    /// The certificate that the clients get from this member now.
    pub file: PathBuf,
    /// The host names under which clients reach this member.
    pub hosts: Vec<String>,
    /// A dialer that accepts any certificate, because only the clients may have its CA.
    pub dialer: Dialer,
}

/// What the member would do after its import.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TrialOutcome {
    /// The member would complete the majority, and start raft.
    Starts,
    /// The member would wait, and forward its clients.
    Forwards,
    /// The member would wait and forward its clients, but connections with TLS would pass to etcd
    /// unchanged.
    PassesTls {
        /// The flags of the member that would not apply to those connections.
        unenforced_flags: Vec<&'static str>,
    },
    /// No member runs, so nothing can be tried.
    ClusterStopped,
    /// The member would not start, because some members have returned to etcd and others have not.
    Refuses(PartialReturn),
    /// A member that has switched uses another storage engine, so they could not form a cluster.
    OtherEngine(EngineMismatch),
}

/// Why the member would not serve its clients during the wait.
#[derive(Debug, thiserror::Error)]
pub enum TrialError {
    #[error("etcd would have no quorum without this member: {url} does not answer: {reason}")]
    NoQuorum { url: String, reason: String },
    #[error(transparent)]
    NoRoute(#[from] NoRoute),
    #[error("no other member answers at a client URL that it advertises: {0:?}")]
    NoResponse(Vec<String>),
    #[error("clients with TLS would be passed to {url}, because {cause}, and would fail: {error}")]
    Passthrough {
        url: String,
        cause: String,
        error: io::Error,
    },
}

impl WaitingMember {
    /// Probes the other members once, as each round of the wait does, and then checks that the
    /// clients of each port would reach an etcd. If `expected` is `None`, the certificates of the
    /// etcd members are not checked.
    ///
    /// # Errors
    /// Fails if the clients of some port would not be served.
    pub async fn try_forwarding(
        self: &Arc<Self>,
        expected: Option<&ExpectedCertificate>,
    ) -> Result<TrialOutcome, TrialError> {
        let dialer = &self.options.peer_dialer;
        let peers = probe_members(&self.options, &self.record()).await;
        let record = updated_record(&self.record(), &peers);

        if let Some(found) = find_partial_return(&record, &peers) {
            return Ok(TrialOutcome::Refuses(found));
        }
        if let Some(found) = find_engine_mismatch(&record, &peers) {
            return Ok(TrialOutcome::OtherEngine(found));
        }
        if has_majority(&record, &peers) {
            return Ok(TrialOutcome::Starts);
        }
        if peers.is_empty() && are_stopped(dialer, &record.members).await {
            return Ok(TrialOutcome::ClusterStopped);
        }

        // If etcd would lack a quorum (`tolerated_faults` is `None`), explain why one of the
        // missing voters does not answer.
        let members = match members_of_etcd(&peers) {
            [] => &record.members,
            current => current,
        };
        let is_missing = |member: &&Member| {
            !member.is_learner && member.id != record.member_id && !peers.contains_key(&member.id)
        };
        if let (None, Some(missing)) = (tolerated_faults(&peers), members.iter().find(is_missing)) {
            let url = missing.peer_urls.first().cloned().unwrap_or_default();
            let reason = match try_probe_url(dialer, &url).await {
                Ok(_) => "it is slow, or belongs to another cluster".to_owned(),
                Err(error) => error.to_string(),
            };
            return Err(TrialError::NoQuorum { url, reason });
        }

        self.update_view(record, peers, self.channel(Transport::OwnTls))
            .await;
        self.try_ports(expected).await
    }

    /// Checks that the clients of each port would reach an etcd, and says how.
    async fn try_ports(
        self: &Arc<Self>,
        expected: Option<&ExpectedCertificate>,
    ) -> Result<TrialOutcome, TrialError> {
        let ports = &self.options.client_urls;
        self.view.borrow().check_routes(ports)?;

        if !ports.iter().all(Url::is_secure) {
            // Any answer of etcd proves the route, whether it allows the request or not.
            let transport = self.view.borrow().transport_for_plaintext();
            if check_anonymous_access(self.channel(transport)).await == AnonymousAccess::Unknown {
                return Err(TrialError::NoResponse(self.upstream_urls(transport)));
            }
        }

        if !ports.iter().any(Url::is_secure) || self.access() == AnonymousAccess::Allowed {
            return Ok(TrialOutcome::Forwards);
        }

        // Clients with TLS would be passed on, so they must accept the certificate of each etcd.
        let urls = self.upstream_urls(Transport::ClientTls);
        if self.connect(Transport::ClientTls).await.is_err() {
            return Err(TrialError::NoResponse(urls));
        }
        for url in urls {
            if let Some(expected) = expected
                && let Err(error) = expected.verify_at(&url).await
            {
                let cause = self.explain_passthrough(&url).await;
                return Err(TrialError::Passthrough { url, cause, error });
            }
        }

        Ok(TrialOutcome::PassesTls {
            unenforced_flags: self.options.guards.unenforced_in_passthrough(),
        })
    }

    fn upstream_urls(&self, transport: Transport) -> Vec<String> {
        let upstreams = self.view.borrow().upstreams(transport);
        upstreams.iter().map(|(_, url)| url.to_string()).collect()
    }

    /// Returns why this member cannot terminate the TLS of its clients, for an error message.
    async fn explain_passthrough(&self, url: &str) -> String {
        if self.access() == AnonymousAccess::Denied {
            return "authentication is enabled".to_owned();
        }
        match self.options.client_dialer.connect(url).await {
            Ok(_) => "it does not accept this member's certificate from a client".to_owned(),
            Err(error) => format!(
                "this member cannot connect to it with the CAs of --trusted-ca-file or of the system ({error})"
            ),
        }
    }
}

impl ExpectedCertificate {
    /// Checks that the certificate at `url` is valid for the hosts that clients expect.
    async fn verify_at(&self, url: &str) -> io::Result<()> {
        let stream = self.dialer.connect(url).await?;
        verify_same_hosts(stream.server_certificate(), &self.file, &self.hosts)
    }
}

/// Returns whether the peer ports of all these members refuse connections.
async fn are_stopped(dialer: &Dialer, members: &[Member]) -> bool {
    for url in members.iter().flat_map(|member| &member.peer_urls) {
        let connected = dialer.connect(url).await;
        if !connected.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused) {
            return false;
        }
    }
    true
}
