//! Runs a member, and waits for offers instead of ending if it needs a repair.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use axum::Router;
use axum::http::StatusCode;
use metastore_data_dir::Location;
use metastore_data_dir::replacement::{self, Placement};
use metastore_node::{Connect, Node};
use metastore_proto::peerpb::repair_server::{RepairServer, SERVICE_NAME};
use tokio::time::sleep;

use crate::adoption::Flags;
use crate::cause::Cause;
use crate::consent::{MAX_REPAIRS, OldMember, too_often};
use crate::service::{Phase, Service, describe};
use crate::{auth_record, cleanup, id, initial_peers, offers, unix_time};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long an empty member waits for a former cluster before it founds one.
const FOUNDER_TIMEOUT: Duration = Duration::from_secs(4);
/// A cluster that still lists the peer URLs calls within this time.
const OFFER_TIMEOUT: Duration = Duration::from_secs(10);
/// A member that could not start tries again after this time, as its supervisor would make it do
/// without `--auto-repair`. It is longer than the wait for a late mount.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

pub struct Options {
    /// As the flags name it, even if it contains an import.
    pub location: Location,
    pub flags: Flags,
    /// Connects to the peers in the flags.
    pub connect: Connect,
    /// Whether the member verifies the certificates of all its peers.
    pub has_peer_certificates: bool,
}

pub enum Outcome<T> {
    /// The result of the member, or of its peer port.
    Ended(T),
    /// The data directory has other files. A new process must open them, because threads of this
    /// one may use the old paths.
    Restart,
}

pub struct Repairer {
    service: Arc<Service>,
    has_new_files: bool,
}

impl Repairer {
    /// Puts the files in place that the previous process has prepared, if any.
    pub fn open(options: Options) -> anyhow::Result<Self> {
        let old_files = replacement::finish(&options.location)?;
        if let Some(path) = &old_files {
            tracing::warn!(path = %path.display(), "moved the old files of this member; it joins with a new id");
        }
        Ok(Self {
            service: Arc::new(Service::new(
                options.location,
                options.flags,
                options.connect,
                options.has_peer_certificates,
            )),
            has_new_files: old_files.is_some(),
        })
    }

    /// To be called when the member has started its node. Returns further routes for its peer port.
    pub fn attach(&self, node: &Node) -> Router {
        *self.service.phase.lock() = Phase::Running(node.clone());
        tokio::spawn(offers::run(
            node.clone(),
            self.service.has_peer_certificates,
        ));
        tokio::spawn(auth_record::run(node.clone(), self.service.clone()));
        let cleanup = cleanup::run(node.clone(), self.service.clone(), self.has_new_files);
        tokio::spawn(async move {
            if let Err(error) = cleanup.await {
                tracing::warn!(
                    error = format_args!("{error:#}"),
                    "failed to delete the files of earlier repairs"
                );
            }
        });
        self.routes()
    }

    fn routes(&self) -> Router {
        let server = RepairServer::from_arc(self.service.clone());
        Router::new().route_service(&format!("/{SERVICE_NAME}/Offer"), server)
    }

    /// Runs `member`, which must have stopped its node and closed its ports when it ends. While no
    /// node runs, `serve` has the peer port; it returns only if the process must end.
    pub async fn run<T, F: Future<Output = T>>(
        &self,
        member: impl Future<Output = T>,
        cause_of: impl Fn(&T) -> Option<Cause>,
        serve: impl Fn(Router) -> F,
    ) -> anyhow::Result<Outcome<T>> {
        let offer = tokio::select! {
            biased;
            offer = self.service.wait_replaced() => offer,
            outcome = self.supervise(member, cause_of, &serve) => return outcome,
            never = self.serve_without_files(&serve) => match never {},
        };

        let applied = offer
            .history
            .as_ref()
            .and_then(|history| history.applied.as_ref());
        let began_in_etcd = applied.is_some_and(|applied| applied.is_imported);
        let identity = self.service.new_identity(offer);
        let new_id = format!("{:x}", identity.member_id);
        let stage = move |location: &Location| {
            if began_in_etcd || replacement::has_fence(location) {
                replacement::keep_etcd_out(location)?;
            }
            replacement::stage(location, &identity, unix_time())
        };
        self.service.with_directory(stage).await??;

        tracing::warn!(
            new_id,
            "the leader has replaced this member; restarting with new files"
        );
        Ok(Outcome::Restart)
    }

    async fn supervise<T, F: Future<Output = T>>(
        &self,
        member: impl Future<Output = T>,
        cause_of: impl Fn(&T) -> Option<Cause>,
        serve: &impl Fn(Router) -> F,
    ) -> anyhow::Result<Outcome<T>> {
        let service = &self.service;
        let placement_at_start = Placement::read(&service.location);
        let was_blank = replacement::is_blank(&service.location);
        let is_new = |waited| waited > FOUNDER_TIMEOUT && service.caller.lock().is_none();
        if service.flags.founded_cluster.is_some()
            && was_blank
            && let Some(outcome) = self
                .wait(OldMember::default(), placement_at_start, is_new, serve)
                .await?
        {
            return Ok(outcome);
        }

        let ended = member.await;
        let has_started = service.node().is_some();
        let mut cause = cause_of(&ended);
        let mut old = OldMember::default();
        match service.node() {
            Some(node) if is_unused_founder(&node) => {
                node.replacer().record_without_writes()?;
                cause = Some(Cause::Files);
            }
            Some(node) => {
                old = describe(&node);
                service
                    .is_expected
                    .fetch_or(has_successor(&node, &service.flags.peer_urls), Relaxed);
            }
            None => {}
        }
        let Some(cause) = cause else {
            return Ok(Outcome::Ended(ended));
        };
        if service.count_recent_repairs().await? >= MAX_REPAIRS {
            service.log_refusal(&too_often());
            return Ok(Outcome::Ended(ended));
        }

        // A volume can be mounted just after the start has failed. The start of a blank member
        // creates the directories itself.
        let placement = if has_started || was_blank {
            Placement::read(&service.location)
        } else {
            placement_at_start
        };
        let is_over = |waited| match cause {
            Cause::Rejected => waited > OFFER_TIMEOUT && !service.is_expected.load(Relaxed),
            // Only this process may know that the files of a member that has run are gone.
            Cause::Files if has_started => false,
            Cause::Files => waited > RETRY_INTERVAL && !service.has_consented.load(Relaxed),
        };
        if let Some(outcome) = self.wait(old, placement, is_over, serve).await? {
            return Ok(outcome);
        }
        match cause {
            Cause::Rejected => Ok(Outcome::Ended(ended)),
            Cause::Files => {
                tracing::info!("no repair has begun; trying to start with the same files again");
                Ok(Outcome::Restart)
            }
        }
    }

    /// Takes the peer port of a node whose files are gone. Its process may have the last copy, so
    /// no error ends it.
    async fn serve_without_files<T, F: Future<Output = T>>(
        &self,
        serve: &impl Fn(Router) -> F,
    ) -> Infallible {
        let needs_port = |node: &Node| node.is_serving_without_files() && !node.is_last_copy();
        let old = loop {
            sleep(2 * POLL_INTERVAL).await;
            if let Some(node) = self.service.node().filter(needs_port) {
                break describe(&node);
            }
        };
        loop {
            let placement = Placement::read(&self.service.location);
            if !matches!(
                self.wait(old.clone(), placement, |_| false, serve).await,
                Ok(Some(Outcome::Restart))
            ) {
                sleep(OFFER_TIMEOUT).await;
                self.service
                    .log_wait("the peer port cannot be opened; are its certificates gone?");
            }
        }
    }

    /// Answers offers until the directories are no longer those of `placement`. `is_over` gets the
    /// time that has passed, and ends the wait without an outcome.
    async fn wait<T, F: Future<Output = T>>(
        &self,
        old: OldMember,
        placement: Placement,
        is_over: impl Fn(Duration) -> bool,
        serve: &impl Fn(Router) -> F,
    ) -> anyhow::Result<Option<Outcome<T>>> {
        let service = &self.service;
        *service.phase.lock() = Phase::Unknown;
        let old = self.inspect(old, placement).await?;
        let has_identity = old.ids.is_some();
        *service.phase.lock() = Phase::Stopped(old, placement);

        // Followers replace a leader sooner if its port refuses their connections.
        sleep(POLL_INTERVAL).await;
        let since = Instant::now();
        let watch = async {
            while !is_over(since.elapsed()) {
                if Placement::read(&service.location) != placement {
                    tracing::info!("the data directory has other files now");
                    return Some(Outcome::Restart);
                }
                if since.elapsed() > OFFER_TIMEOUT && service.is_silent() {
                    service.log_wait("no other member calls: they are down, lack --auto-repair, or do not list this member");
                }
                sleep(POLL_INTERVAL).await;
            }
            None
        };

        let mut routes = self.routes();
        let mut asked_peers: &[String] = &[];
        if !has_identity {
            asked_peers = &service.flags.initial_peers;
            if let Some(cluster_id) = service.flags.founded_cluster {
                routes = routes.merge(initial_peers::founder_route(cluster_id));
            }
        }
        let routes = routes.fallback(async || StatusCode::SERVICE_UNAVAILABLE);

        let outcome = tokio::select! {
            biased;
            never = service.initial_peers.poll(asked_peers) => match never {},
            ended = serve(routes) => Some(Outcome::Ended(ended)),
            outcome = watch => outcome,
        };
        *service.phase.lock() = Phase::Unknown;
        Ok(outcome)
    }

    /// Adds what the files still tell.
    async fn inspect(&self, mut old: OldMember, placement: Placement) -> anyhow::Result<OldMember> {
        let (identity, history) = self.service.with_directory(replacement::inspect).await?;
        let has_separate_log = self.service.location.log_directory.is_some();
        old.lacks_separate_log =
            identity.is_some() && has_separate_log && !placement.has_separate_log();
        old.ids = identity
            .map(|identity| (identity.cluster_id, identity.member_id))
            .or(old.ids);
        old.histories.push(history);
        Ok(old)
    }
}

/// Returns whether a stopped member had founded its cluster a second time, and no client has
/// changed it.
fn is_unused_founder(node: &Node) -> bool {
    let view = node.view();
    node.replacer().has_other_history()
        && view.members().len() == 1
        && node.store().revision() == 1
        && view.lease_count() == 0
        && view.auth().users().count() + view.auth().roles().count() == 0
}

/// Returns whether a member has applied its own replacement.
fn has_successor(node: &Node, peer_urls: &[String]) -> bool {
    let own_id = node.header(0).member_id;
    let members = node.view().members();
    members.iter().any(|member| {
        member.id != own_id && id::is_of_repair(member.id) && member.peer_urls == peer_urls
    })
}
