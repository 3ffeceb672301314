//! The main loop of a member that waits in a switch. Twice a second it probes the other members,
//! stores what it has learned, and asks `decision.rs` whether the wait is over. Until then it
//! updates the view with which the client ports forward, and logs each change.

use std::sync::Arc;
use std::time::Duration;

use metastore_transport::url::Url;
use tonic::transport::Channel;

use crate::decision::{
    EngineMismatch, Outcome, PartialReturn, Peer, Peers, decide, find_engine_mismatch,
    find_partial_return, members_of_etcd, tolerated_faults, updated_record,
};
use crate::forward::check_anonymous_access;
use crate::probe::probe_members;
use crate::record::WaitRecord;
use crate::state::{AnonymousAccess, ClusterView, Options, WaitingMember};
use crate::upstream::{NoRoute, Transport};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Receives the changes during the wait. The binary implements it.
pub trait WaitObserver {
    type Error;

    /// Stores the member's record durably: what it knows about its import and the other members.
    /// The member acts on a changed record only afterwards.
    fn save(&mut self, record: &WaitRecord) -> Result<(), Self::Error>;

    /// Called when the member can forward clients. It may be called more than once.
    fn forwarding_started(&mut self);
}

/// What the log lines say about the wait. They are written whenever the summary changes.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Summary {
    can_forward: bool,
    /// The error if the clients of some port cannot be forwarded.
    routes: Result<(), NoRoute>,
    partial_return: Option<PartialReturn>,
    engine_mismatch: Option<EngineMismatch>,
    /// How many more members etcd can lose; `None` if it has no quorum.
    tolerated_faults: Option<usize>,
    /// Whether there are ports with TLS whose connections pass unchanged.
    tls_passthrough: bool,
    /// The flags of this member that do not apply to those connections.
    unenforced_flags: Vec<&'static str>,
    /// The IDs of the members that run etcd. The following lists have the other members.
    etcd: Vec<String>,
    metastore: Vec<String>,
    /// Members of MetaStore that have not imported the data of etcd.
    without_import: Vec<String>,
    unreachable: Vec<String>,
}

impl WaitingMember {
    /// Returns when a majority of the voters runs MetaStore, or the member cannot go on.
    ///
    /// # Errors
    /// Fails if the record cannot be saved.
    pub async fn wait_for_majority<O: WaitObserver>(
        self: &Arc<Self>,
        observer: &mut O,
    ) -> Result<Outcome, O::Error> {
        let channel = self.channel(Transport::OwnTls);
        let mut logged = None;
        loop {
            let previous = self.record();
            let peers = probe_members(&self.options, &previous).await;
            // Of two members with different engines, the one that has switched later exits. It sees
            // the mismatch in its first round, in which nothing is logged yet. The earlier one sees
            // it in a later round, and goes on waiting.
            if logged.is_none()
                && let Some(found) = find_engine_mismatch(&previous, &peers)
            {
                return Ok(Outcome::OtherEngine(found));
            }

            let record = updated_record(&previous, &peers);
            if record != previous {
                observer.save(&record)?;
            }
            if let Some(outcome) = decide(&record, &peers) {
                return Ok(outcome);
            }

            self.update_view(record, peers, channel.clone()).await;
            let summary = Summary::of(&self.view.borrow(), &self.options);
            if logged.as_ref() != Some(&summary) {
                summary.log();
                if summary.can_forward {
                    observer.forwarding_started();
                }
                logged = Some(summary);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Publishes the result of a round of probes, and asks etcd whether it serves clients without a
    /// user. `channel` must use the certificate of this member.
    pub(crate) async fn update_view(&self, record: WaitRecord, peers: Peers, channel: Channel) {
        self.view.send_modify(|view| {
            view.record = record;
            view.peers = peers;
        });

        // `Denied` means that authentication is enabled, and stays for the rest of the wait.
        // `Unknown` means that etcd has not answered, and keeps the previous result.
        let checked = match self.access() {
            AnonymousAccess::Denied => AnonymousAccess::Denied,
            _ => check_anonymous_access(channel).await,
        };
        self.view.send_modify(|view| {
            if checked != AnonymousAccess::Unknown {
                view.access = checked;
            }
            view.accepts_clients |= view.can_forward();
        });
    }
}

impl Summary {
    fn of(view: &ClusterView, options: &Options) -> Self {
        let ports = &options.client_urls;
        let has_tls =
            ports.iter().any(Url::is_secure) && !view.upstreams(Transport::ClientTls).is_empty();
        let mut summary = Self {
            can_forward: view.can_forward(),
            routes: view.check_routes(ports),
            partial_return: find_partial_return(&view.record, &view.peers),
            engine_mismatch: find_engine_mismatch(&view.record, &view.peers),
            tolerated_faults: tolerated_faults(&view.peers),
            tls_passthrough: has_tls && view.access != AnonymousAccess::Allowed,
            unenforced_flags: options.guards.unenforced_in_passthrough(),
            etcd: Vec::new(),
            metastore: Vec::new(),
            without_import: Vec::new(),
            unreachable: Vec::new(),
        };

        let members = match members_of_etcd(&view.peers) {
            [] => &view.record.members,
            current => current,
        };
        for member in members {
            let list = match view.peers.get(&member.id) {
                Some(Peer::Etcd { .. }) => &mut summary.etcd,
                Some(Peer::WithoutImport { .. }) => &mut summary.without_import,
                None if member.id != view.record.member_id => &mut summary.unreachable,
                _ => &mut summary.metastore,
            };
            list.push(format!("{:x}", member.id));
        }
        summary
    }

    fn log(&self) {
        let message = match (self.can_forward, self.tolerated_faults) {
            (true, Some(0)) => {
                "forwarding clients to etcd; no further fault is tolerated until the next member is switched"
            }
            (true, Some(_)) => "forwarding clients to etcd",
            (true, None) => {
                "forwarding clients to etcd, but no quorum of it answers; start or switch the unreachable members"
            }
            (false, _) if self.etcd.is_empty() => "no etcd answers; clients are not served yet",
            (false, _) => {
                "no voter of etcd advertises a client URL that leads only to it; clients are not served yet"
            }
        };

        tracing::warn!(
            etcd = ?self.etcd,
            metastore = ?self.metastore,
            without_import = ?self.without_import,
            unreachable = ?self.unreachable,
            tls_passthrough = self.tls_passthrough,
            "{message}"
        );

        if self.tls_passthrough && !self.unenforced_flags.is_empty() {
            tracing::warn!(
                flags = self.unenforced_flags.join(" "),
                "connections with TLS pass unchanged; the flags of the other members apply to them instead of these"
            );
        }
        if let (true, Err(error)) = (self.can_forward, &self.routes) {
            tracing::warn!(%error, "a client port is not served; the member is not ready");
        }
        if let Some(error) = &self.partial_return {
            tracing::warn!(%error, "the member waits even if a majority runs MetaStore");
        }
        if let Some(error) = &self.engine_mismatch {
            tracing::warn!(%error, "the member waits even if a majority runs MetaStore");
        }
    }
}
