//! Runs a member with `--auto-repair`. If the member ends with an error that a repair can cure, the
//! process does not exit, but answers offers on the peer port until the leader has replaced the
//! member. Then it prepares new files, and asks its caller for a restart.
//!
//! A *placement* has the inodes of the member's directories. It changes when one of them is
//! replaced, or when a volume is mounted there, so that another start may succeed.
//!
//! A repair can cure two causes. With `Cause::Files`, the member's files are damaged, rolled back
//! or gone. With `Cause::Rejected`, the cluster does not accept the member's id or its flags, for
//! example because it has removed that id.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use axum::Router;
use axum::http::StatusCode;
use metastore_data_dir::Location;
use metastore_data_dir::replacement::{self, Placement};
use metastore_member_id::MemberId;
use metastore_node::{Connect, Node};
use metastore_proto::peerpb::repair_server::{RepairServer, SERVICE_NAME};
use tokio::time::sleep;

use crate::adoption::Flags;
use crate::cause::Cause;
use crate::cleanup::Start;
use crate::consent::{Ids, MAX_REPAIRS, OldMember, too_often};
use crate::limit_period::unix_time;
use crate::peer_certificates::PeerCertificates;
use crate::service::{Phase, Service, describe};
use crate::{auth_record, cleanup, id, initial_peers, offers};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long an empty member waits for a call of its former cluster before it founds a cluster.
const FOUNDER_TIMEOUT: Duration = Duration::from_secs(4);
/// A cluster that still lists this member's peer URLs calls within this time.
const OFFER_TIMEOUT: Duration = Duration::from_secs(10);
/// A member that could not start tries again after this time, as its supervisor would make it do
/// without `--auto-repair`. A member whose `--wal-dir` has no log gives no consent in the first 30
/// seconds of its process, because the volume may still be mounted. This time is longer, or such a
/// member would always restart before it can consent.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

pub struct Options {
    /// The data directory as the flags name it. After an import from etcd, the member's own files
    /// are in a directory below that one.
    pub location: Location,
    pub flags: Flags,
    /// Connects to the peers in the flags.
    pub connect: Connect,
    /// Whether the member verifies the certificates of all its peers.
    pub peer_certificates: PeerCertificates,
}

/// How [`Repairer::run`] has ended.
pub enum Outcome<T> {
    /// The process ends with this result of the member, or of its peer port.
    Ended(T),
    /// The process must be restarted, usually because the data directory has other files now. A new
    /// process must open them, because threads of this process may still use the old paths.
    Restart,
}

pub struct Repairer {
    service: Arc<Service>,
    start: Start,
}

impl Repairer {
    /// Completes a repair that the previous process has prepared, if there is one: moves the old
    /// files aside, and puts the new ones in their place.
    pub fn open(options: Options) -> anyhow::Result<Self> {
        let old_files = replacement::finish(&options.location)?;
        let start = match &old_files {
            Some(path) => {
                tracing::warn!(path = %path.display(), "moved the old files of this member; it joins with a new id");
                Start::AfterRepair
            }
            None => Start::Ordinary,
        };

        Ok(Self {
            service: Arc::new(Service::new(
                options.location,
                options.flags,
                options.connect,
                options.peer_certificates,
            )),
            start,
        })
    }

    /// Starts the background tasks of repairs. The member calls this when it has started its node.
    /// Returns the route for offers, which the member must add to its peer port.
    pub fn attach(&self, node: &Node) -> Router {
        *self.service.phase.lock() = Phase::Running(node.clone());

        tokio::spawn(offers::run(node.clone(), self.service.peer_certificates));
        // This task records whether authentication is enabled, for the time when the state is
        // unreadable.
        tokio::spawn(auth_record::run(node.clone(), self.service.clone()));

        let cleanup = cleanup::run(node.clone(), self.service.clone(), self.start);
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

    /// Runs `member`, and repairs it if necessary.
    ///
    /// - `member` must have stopped its node and closed its ports when it ends.
    /// - `cause_of` tells whether the result of `member` calls for a repair.
    /// - `serve` serves the peer port while no node runs. It returns only if the process must end.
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

        // The leader has replaced this member, so its new files are prepared (`stage`) for the next
        // process. If the cluster or this directory has run etcd, a fence is created, too. Without
        // it, etcd would take the repaired directory for empty, and found a new cluster.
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

    /// Runs the member, and then waits for offers if it needs a repair. The caller drops this
    /// future when the member has been replaced.
    async fn supervise<T, F: Future<Output = T>>(
        &self,
        member: impl Future<Output = T>,
        cause_of: impl Fn(&T) -> Option<Cause>,
        serve: &impl Fn(Router) -> F,
    ) -> anyhow::Result<Outcome<T>> {
        let service = &self.service;
        let placement_at_start = Placement::read(&service.location);
        let was_blank = replacement::is_blank(&service.location);

        // An empty founder may be an emptied member. It first gives its former cluster time to
        // call. The service sets `caller` when such a call has come. The process then keeps waiting
        // for its repair, and founds no cluster. If no call has come in time (`is_new`), the wait
        // ends without an outcome, and the member starts below.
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
        // A founder that was emptied and has accepted no write loses nothing by a repair, although
        // its history is not that of its cluster. A marker records this, because the files would
        // otherwise show a difference, for which the member refuses the repair.
        match service.node() {
            Some(node) if is_unused_founder(&node) => {
                node.replacer().record_without_writes()?;
                cause = Some(Cause::Files);
            }
            Some(node) => {
                old = describe(&node);
                // The member's own state may show that a repair has replaced it. It then keeps
                // waiting for an offer below, although its cluster rejects its old id.
                if has_successor(&node, &service.flags.peer_urls) {
                    service.is_expected.store(true, Relaxed);
                }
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

        // The wait ends when the directories differ from this placement. There are two cases:
        //
        // - If the member has run, or has created its directories in an empty data directory, the
        //   current placement counts.
        // - After any other failed start, the placement from before that start counts, because a
        //   volume can be mounted just after the failure.
        let placement = if has_started || was_blank {
            Placement::read(&service.location)
        } else {
            placement_at_start
        };
        // A rejected member exits unless an offer or its own state shows that the cluster waits for
        // it. A member that could not start tries again, unless it has consented: only this process
        // knows the new id.
        let is_over = |waited| match cause {
            Cause::Rejected => waited > OFFER_TIMEOUT && !service.is_expected.load(Relaxed),
            // A member that has run waits without a limit. If its files are gone, a new process
            // would find an empty directory, and might not know that the member has had data.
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

    /// Answers offers on the peer port of a node whose files are gone, but that still serves
    /// clients from what it has open. That data would be lost with the process, so no error here
    /// ends it.
    async fn serve_without_files<T, F: Future<Output = T>>(
        &self,
        serve: &impl Fn(Router) -> F,
    ) -> Infallible {
        // `is_last_copy` means that no other member has a vote, so none could make an offer.
        let needs_port = |node: &Node| node.is_serving_without_files() && !node.is_last_copy();
        let old = loop {
            sleep(2 * POLL_INTERVAL).await;
            if let Some(node) = self.service.node().filter(needs_port) {
                break describe(&node);
            }
        };

        loop {
            let placement = Placement::read(&self.service.location);
            // This wait has no time limit. So it ends because the directories have changed, and
            // these are then inspected at once, or because of a failure. Any failure leads to a
            // pause, and is logged as a failure of the port, which is the usual one.
            let waited = self.wait(old.clone(), placement, |_| false, serve);
            let has_other_files = matches!(waited.await, Ok(Some(Outcome::Restart)));
            if !has_other_files {
                sleep(OFFER_TIMEOUT).await;
                self.service
                    .log_wait("the peer port cannot be opened; are its certificates gone?");
            }
        }
    }

    /// Answers offers on the peer port, until one of these happens:
    ///
    /// - The directories are no longer those of `placement`. The outcome is a restart.
    /// - `serve` returns. The outcome has its result.
    /// - `is_over` returns true for the time that has passed. There is no outcome.
    async fn wait<T, F: Future<Output = T>>(
        &self,
        old: OldMember,
        placement: Placement,
        is_over: impl Fn(Duration) -> bool,
        serve: &impl Fn(Router) -> F,
    ) -> anyhow::Result<Option<Outcome<T>>> {
        let service = &self.service;
        // The service answers no offer in the phase `Unknown`. That phase lasts during the
        // inspection, and begins again after this wait, when `old` may no longer describe the
        // files.
        *service.phase.lock() = Phase::Unknown;
        let old = self.inspect(old, placement).await?;
        let has_identity = old.ids.is_some();
        *service.phase.lock() = Phase::Stopped(old, placement);

        // The port stays closed for a moment. If this member has led, its followers elect another
        // leader sooner when the port refuses their connections.
        sleep(POLL_INTERVAL).await;
        let since = Instant::now();
        let watch = async {
            while !is_over(since.elapsed()) {
                if Placement::read(&service.location) != placement {
                    tracing::info!("the data directory has other files now");
                    return Some(Outcome::Restart);
                }
                // After an offer, the service usually logs why the member waits or refuses. If it
                // has logged nothing for a while (`is_silent`), probably no offer arrives.
                if since.elapsed() > OFFER_TIMEOUT && service.is_silent() {
                    service.log_wait("no other member calls: they are down, lack --auto-repair, or do not list this member");
                }
                sleep(POLL_INTERVAL).await;
            }
            None
        };

        // A process without an identity also asks the peers in its flags which cluster it belongs
        // to. If it is a founder, it answers the same question of these peers (`founder_route`).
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

    /// Adds to `old` what the member's files still tell about it.
    async fn inspect(&self, mut old: OldMember, placement: Placement) -> anyhow::Result<OldMember> {
        let (identity, history) = self.service.with_directory(replacement::inspect).await?;
        // The log is missing if the flags name a `--wal-dir`, but the placement has found no log
        // there.
        let has_separate_log = self.service.location.log_directory.is_some();
        old.lacks_separate_log =
            identity.is_some() && has_separate_log && !placement.has_separate_log();
        if let Some(identity) = identity {
            old.ids = Some(Ids {
                cluster: identity.cluster_id,
                member: identity.member_id,
            });
        }
        old.histories.push(history);
        Ok(old)
    }
}

/// Returns whether a stopped member had founded its cluster a second time, and no client has
/// changed that cluster.
fn is_unused_founder(node: &Node) -> bool {
    let view = node.view();
    node.replacer().has_other_history()
        && view.members().len() == 1
        // The revision of a store without any write is 1.
        && node.store().revision() == 1
        && view.lease_count() == 0
        && view.auth().users().count() == 0
        && view.auth().roles().count() == 0
}

/// Returns whether a member has applied its own replacement, which gives its peer URLs to a new id.
/// The id of a repair ends with a checksum, which tells it from that of a member which an
/// administrator has added.
fn has_successor(node: &Node, peer_urls: &[String]) -> bool {
    let own_id = node.header(0).member_id;
    let members = node.view().members();
    members.iter().any(|member| {
        member.id != own_id
            && id::is_of_repair(MemberId::new(member.id))
            && member.peer_urls == peer_urls
    })
}
