//! Searches for a twin, which is another process with the cluster id and the member id of this one.
//! The search is a background task that begins at the start. The process neither serves clients nor
//! calls other members until the first search has *cleared* it, which means that it may run.
//!
//! - A member whose flags have other peer URLs than its data calls those in its data, which are the
//!   *registered* ones: it has moved, or is a clone.
//! - A restored sole member calls the other members in its flags, at the *configured* URLs: each of
//!   them may have been restored alone, too.
//! - All other members call nobody, and are cleared at once.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use metastore_peer::{Connect, client_without_identity};
use metastore_proto::peerpb::{HelloRequest, HelloResponse, MembersRequest, Original};

use crate::error::DataState;
use crate::history::difference;
use crate::peer_check::admission::ANSWER_TIMEOUT;
use crate::peer_check::hello::hello_request;
use crate::peer_check::own_process::{RESTORED_TWINS, check_original, report_twin};
use crate::process::table::has_moved;
use crate::replica::Replica;

/// The pause between two searches, which doubles.
const MIN_RETRY_INTERVAL: Duration = Duration::from_secs(1);
const MAX_RETRY_INTERVAL: Duration = Duration::from_secs(60);

pub(crate) struct TwinSearch {
    replica: Arc<Replica>,
    connect: Connect,
    configured_urls: Vec<String>,
    has_warned: bool,
}

/// A process that has answered with the ids of this one.
struct Found {
    url: String,
    response: HelloResponse,
}

#[derive(PartialEq, Eq)]
enum Search {
    Continues,
    Ended,
}

impl TwinSearch {
    pub(crate) fn new(
        replica: Arc<Replica>,
        connect: Connect,
        configured_urls: Vec<String>,
    ) -> Self {
        Self {
            replica,
            connect,
            configured_urls,
            has_warned: false,
        }
    }

    /// Clears this process after the first search, unless that search has stopped it. Repeats the
    /// search as long as a twin may still appear.
    pub(crate) async fn run(mut self) {
        let mut pause = MIN_RETRY_INTERVAL;
        while !self.replica.is_stopping() {
            let search = if self.replica.other_members().is_empty() {
                self.search_configured_urls().await
            } else {
                self.search_registered_urls().await
            };
            if self.replica.is_stopping() {
                return;
            }
            self.replica.process.set_cleared();

            if search == Search::Ended {
                return;
            }
            tokio::time::sleep(pause).await;
            pause = MAX_RETRY_INTERVAL.min(pause * 2);
        }
    }

    /// Searches for a twin of a restored sole member, at the URLs of the other members in its
    /// flags. Its own registered URL would prove nothing: each restore without member flags has the
    /// same one, also a restore for a test beside a running member.
    async fn search_configured_urls(&self) -> Search {
        let replica = &self.replica;
        if replica.shared.origin() == 0 || self.configured_urls.is_empty() {
            return Search::Ended;
        }
        // A member that has served before is not stopped by a twin, so it need not wait for the
        // calls.
        if self.has_served() {
            replica.process.set_cleared();
        }

        let found = self.call_all(&self.configured_urls).await;
        let Some(twin) = found.iter().find(|found| !self.is_this_process(found)) else {
            return Search::Continues;
        };

        // After a crash, only the log may show that the member has served.
        if let Some(last_index) = replica.history.initial_length.checked_sub(1) {
            replica.shared.wait_applied(last_index).await;
        }
        if self.has_served() {
            report_twin(replica, &twin.url);
        } else {
            let reason = format!("at {}, {RESTORED_TWINS}", twin.url);
            // The result only repeats that the process stops.
            let _ = replica.history.fail(reason, DataState::MayBeOnlyCopy);
        }
        Search::Continues
    }

    /// Searches for the original at this member's registered peer URLs, if its flags have other
    /// ones.
    async fn search_registered_urls(&mut self) -> Search {
        let replica = self.replica.clone();
        let member_id = replica.shared.member_id;
        let urls = replica.registered_urls(member_id).unwrap_or_default();
        if urls.is_empty() || !has_moved(&replica.process.peer_urls, &urls) {
            return Search::Ended;
        }

        let found = self.call_all(&urls).await;
        // The URLs are another name of this process, or those of its proxy.
        if found.iter().any(|found| self.is_this_process(found)) {
            return Search::Ended;
        }
        if let Some(twin) = found.iter().find(|found| self.can_be_original(found)) {
            if self.is_registered_here().await {
                return Search::Ended;
            }
            // This stops the process for good, unless its log is newer than that of the twin.
            check_original(
                &replica,
                &Original {
                    peer_urls: urls,
                    last: twin.response.last,
                    history: twin.response.history.as_deref().cloned(),
                },
            );
            return Search::Continues;
        }

        // Without a leader, the member may not have learned of a `member update` yet, so it does
        // not warn.
        if !self.has_warned && !replica.is_without_leader() {
            self.has_warned = true;
            tracing::warn!(
                member = format_args!("{member_id:x}"),
                registered_peer_urls = ?urls,
                peer_urls = ?replica.process.peer_urls,
                "this member does not answer at its registered peer URLs; if it has moved, run \
                 `etcdctl member update`. If this machine is a clone, it has replaced the original"
            );
        }
        Search::Continues
    }

    /// Returns whether another member lists this one under a peer URL in its flags. The data of a
    /// moved member is often from before its `member update`.
    async fn is_registered_here(&self) -> bool {
        let replica = &self.replica;
        let mut calls = Vec::new();
        for id in replica.other_members() {
            for url in replica.registered_urls(id).unwrap_or_default() {
                calls.push(self.fetch_own_urls(url));
            }
        }

        let listed = join_all(calls).await;
        let mut listed = listed.iter().flatten().flatten();
        listed.any(|url| replica.process.peer_urls.contains(url))
    }

    /// Returns the peer URLs under which the member at `url` lists this one.
    async fn fetch_own_urls(&self, url: String) -> Option<Vec<String>> {
        let replica = &self.replica;
        let idle_timeout = replica.timeouts.request_timeout;
        let mut client = client_without_identity(self.connect.clone(), url, idle_timeout);
        let call = tokio::time::timeout(ANSWER_TIMEOUT, client.members(MembersRequest {}));
        let response = call.await.ok()?.ok()?.into_inner();
        if response.cluster_id != replica.peers.cluster_id() {
            return None;
        }

        let mut members = response.members.into_iter();
        let own = members.find(|member| member.id == replica.shared.member_id.get())?;
        Some(own.peer_urls)
    }

    /// Returns whether this member has served clients since its restore. A member publishes its
    /// client URLs just before it serves, and a restore removes them.
    fn has_served(&self) -> bool {
        let shared = &self.replica.shared;
        shared.members().has_published(shared.member_id.get())
    }

    fn is_this_process(&self, found: &Found) -> bool {
        let process = found.response.process.as_ref();
        process.is_some_and(|process| process.id == self.replica.peers.process_id())
    }

    /// Returns whether a twin keeps running, and has the history of this process.
    fn can_be_original(&self, twin: &Found) -> bool {
        let process = twin.response.process.as_ref();
        if process.is_some_and(|process| process.is_stopping) {
            return false;
        }
        let Some(history) = &twin.response.history else {
            return false;
        };
        difference::find(&self.replica.recorder.report(), history).is_none()
    }

    async fn call_all(&self, urls: &[String]) -> Vec<Found> {
        let mut calls = Vec::new();
        for url in urls {
            calls.push(self.call(url.clone()));
        }
        join_all(calls).await.into_iter().flatten().collect()
    }

    async fn call(&self, url: String) -> Option<Found> {
        // Without a history, the request cannot stop the process that gets it.
        let request = HelloRequest {
            history: None,
            ..hello_request(&self.replica)
        };
        let mut client = client_without_identity(
            self.connect.clone(),
            url.clone(),
            self.replica.timeouts.request_timeout,
        );
        let call = tokio::time::timeout(ANSWER_TIMEOUT, client.hello(request));
        let response = call.await.ok()?.ok()?.into_inner();

        if response.cluster_id != self.replica.peers.cluster_id()
            || response.member_id != self.replica.shared.member_id.get()
        {
            return None;
        }
        Some(Found { url, response })
    }
}
