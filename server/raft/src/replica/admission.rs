//! Admits the process that calls under a member's id, unless another process runs at that member's
//! registered peer URLs, or still answers over its open connections. This keeps a clone of a
//! machine from acting as its original. The peer port asks before it accepts a connection, a vote
//! request, a snapshot or a history.
//!
//! Guarantees: a process is rejected only after a call that began after its request, so it is never
//! rejected because of an earlier run with the same directory. An admitted process waits for no
//! further call.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::future::maybe_done;
use futures::stream::FuturesUnordered;
use metastore_peer::{Kind, Sender};
use metastore_proto::peerpb::{
    HelloRequest, HelloResponse, Original, Process, ReadIndexRequest, ReadIndexResponse,
};
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::watch;
use tonic::{Code, Status};

use crate::process::table::{ProcessTable, describe_address};
use crate::replica::Replica;

/// How long a process at a URL has to answer. A start can wait for two such calls: the member's own
/// search for a twin, and its admission by the others.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Admissions {
    table: watch::Sender<ProcessTable>,
    /// One lock for each member, which is held during a call of that member's URLs.
    turns: Mutex<BTreeMap<u64, Arc<tokio::sync::Mutex<()>>>>,
}

/// What a call of a member's registered peer URLs has found.
enum Answer {
    /// No process answers there as that member.
    Silent,
    /// The process with this id has failed or stopped.
    Stopping(u64),
    /// The process with this id has the member's id, but not the history of this member.
    OtherHistory(u64),
    /// The process with this id runs as the member. A rejected sender gets its description.
    Running(u64, Original),
}

impl Admissions {
    /// Returns the process that counts as a member although it has not answered at its URLs.
    pub(crate) fn stand_in(&self, member: u64) -> Option<Process> {
        self.table.borrow().stand_in(member).cloned()
    }

    /// Resolves when a process other than the admitted `sender` answers at its member's URLs.
    pub(crate) async fn wait_replaced(&self, sender: Sender) {
        let mut table = self.table.subscribe();
        // The sender of the channel lives in self, so the wait cannot end early.
        let _ = table.wait_for(|table| table.is_replaced(sender)).await;
    }

    fn holder(&self, member: u64) -> Option<u64> {
        self.table.borrow().holder(member)
    }

    fn register(&self, member: u64, process: u64) {
        self.table
            .send_if_modified(|table| table.register(member, process));
    }

    /// Changes the table without waking the tasks that watch it. The change must replace no
    /// process, so that no connection has to be closed.
    fn change<T: Default>(&self, change: impl FnOnce(&mut ProcessTable) -> T) -> T {
        let mut result = T::default();
        self.table.send_if_modified(|table| {
            result = change(table);
            false
        });
        result
    }

    fn turn(&self, member: u64) -> Arc<tokio::sync::Mutex<()>> {
        self.turns.lock().entry(member).or_default().clone()
    }

    fn retain(&self, members: &[u64]) {
        self.turns.lock().retain(|id, _| members.contains(id));
        self.change(|table| table.retain(members));
    }
}

impl Replica {
    /// Checks that a sender counts as the member that it names.
    pub(crate) async fn admit(self: &Arc<Self>, sender: Sender) -> Result<(), Status> {
        let is_admitted = || self.admissions.holder(sender.member) == Some(sender.process);
        if is_admitted() {
            return Ok(());
        }

        // A member that is new or lags knows no URL of its leader yet. So it admits a sender that
        // it does not know, and calls that sender later.
        let members = self.other_members();
        self.admissions.retain(&members);
        if !members.contains(&sender.member) {
            return Ok(());
        }

        let turn = self.admissions.turn(sender.member).lock_owned().await;
        if is_admitted() {
            return Ok(());
        }

        // The decision has its own task, so that it continues if the sender gives up, whose timeout
        // may be shorter.
        let replica = self.clone();
        let admission = tokio::spawn(async move {
            let _turn = turn;
            replica.decide(sender).await
        });
        let admitted = admission.await;
        admitted.map_err(|error| Status::unavailable(error.to_string()))?
    }

    /// Records the process that has answered a regular Hello call to `member`.
    pub(crate) fn record_responder(self: &Arc<Self>, member: u64, response: &HelloResponse) {
        let process = response.process.clone().unwrap_or_default();
        if process.is_stopping {
            return;
        }
        let holder = self.admissions.holder(member);
        if holder.is_none_or(|holder| holder == process.id) {
            self.admissions.register(member, process.id);
            return;
        }

        // Another process has counted as the member so far. The connection of this call may lead to
        // former URLs, and the responder has not heard of its stand-in. So it is called again.
        let Ok(turn) = self.admissions.turn(member).try_lock_owned() else {
            return;
        };
        let replica = self.clone();
        tokio::spawn(async move {
            let _turn = turn;
            if let Answer::Running(process, _) = replica.call_registered(member).await {
                replica.admissions.register(member, process);
            }
        });
    }

    /// Records how far the log of an admitted process reaches, and warns if the process runs at an
    /// unregistered address.
    pub(crate) fn record_progress(&self, sender: Sender, process: Process) {
        let urls = self.registered_urls(sender.member).unwrap_or_default();
        let update = |table: &mut ProcessTable| {
            table.update_stand_in(Instant::now(), sender, process, &urls)
        };
        let Some(stand_in) = self.admissions.change(update) else {
            return;
        };

        tracing::warn!(
            member = format_args!("{:x}", sender.member),
            registered_peer_urls = ?urls,
            address = describe_address(&stand_in),
            "a member calls, but does not answer at its registered peer URLs; if it has moved, \
             run `etcdctl member update`, and keep the machine at its former address off"
        );
    }

    /// Calls the URLs of the sender's member, and admits or rejects the sender by the answer.
    async fn decide(&self, sender: Sender) -> Result<(), Status> {
        // Both calls run at the same time, so that the sender waits for only one timeout if neither
        // is answered.
        let mut connected = pin!(maybe_done(self.find_connected_rival(sender)));
        let mut registered = pin!(self.call_registered(sender.member));
        let answer = tokio::select! {
            biased;
            answer = &mut registered => answer,
            () = &mut connected => registered.await,
        };

        match answer {
            Answer::Stopping(process) if process == sender.process => {
                return Err(Status::unavailable("the sender stops"));
            }
            // If the sender has another history, the comparison of the histories decides what
            // happens to it.
            Answer::Running(process, _) | Answer::OtherHistory(process)
                if process == sender.process =>
            {
                self.admissions.register(sender.member, process);
                return Ok(());
            }
            Answer::Running(process, original) => {
                self.admissions.register(sender.member, process);
                return Err(self.reject(sender, &original));
            }
            Answer::Silent => {
                connected.as_mut().await;
                if let Some(original) = connected.take_output().flatten() {
                    return Err(self.reject(sender, &original));
                }
            }
            Answer::Stopping(_) | Answer::OtherHistory(_) => {}
        }

        // The sender becomes a stand-in, unless it was rejected before under the id of the only
        // voter. A clone of that voter elects itself, so its later entries do not show that the
        // member has moved.
        let is_only_voter = self.membership().voter_ids().eq([sender.member]);
        if is_only_voter && self.admissions.table.borrow().was_rejected(sender) {
            return Err(Status::unavailable(
                "the sender has run beside its original",
            ));
        }

        let accept = |table: &mut ProcessTable| table.accept_stand_in(Instant::now(), sender);
        self.admissions.change(accept);
        Ok(())
    }

    /// Returns the process that has counted as the member so far, if it is not the sender and
    /// answers over an open connection. That process may accept no new connections, for example
    /// behind a firewall.
    async fn find_connected_rival(&self, sender: Sender) -> Option<Original> {
        let holder = self.admissions.holder(sender.member)?;
        let control = self.links(sender.member)?.control;
        if !control.is_open() {
            return None;
        }

        // Earlier versions only know the first field, and so answer with the process id 0.
        let request = ReadIndexRequest {
            visible: true,
            asks_process: true,
            replication: None,
        };
        let call = tokio::time::timeout(ANSWER_TIMEOUT, control.call(Kind::ReadIndex, &request));
        let response: ReadIndexResponse = call.await.ok()?.ok()?;

        let is_rival = response.process_id == holder && holder != sender.process;
        if !is_rival || self.history.differs_from(sender.member) {
            return None;
        }
        Some(Original {
            peer_urls: self.registered_urls(sender.member)?,
            last: response.synced,
            history: None,
        })
    }

    /// Logs the rejection of a sender once, and returns the status that tells it about the
    /// original.
    fn reject(&self, sender: Sender, original: &Original) -> Status {
        if self
            .admissions
            .change(|table| table.record_rejection(sender))
        {
            tracing::warn!(
                member = format_args!("{:x}", sender.member),
                registered_peer_urls = ?original.peer_urls,
                source = sender.source.map(tracing::field::display),
                "rejected a second process with the id of a running member; it may be a clone"
            );
        }

        let reason = format!(
            "another process runs as member {:x} ({})",
            sender.member,
            original.peer_urls.join(",")
        );
        Status::with_details(Code::AlreadyExists, reason, original.encode_to_vec().into())
    }

    /// Calls a member's URLs over new connections, because open ones may lead to a dead process.
    /// The request tells the process about its stand-in, so an older copy stops before it answers.
    async fn call_registered(&self, member: u64) -> Answer {
        let peer_urls = self.registered_urls(member).unwrap_or_default();
        let request = HelloRequest {
            stand_in: self.admissions.stand_in(member),
            ..self.hello_request()
        };
        let call = self.first_response(member, &peer_urls, request);
        let Ok(Some(response)) = tokio::time::timeout(ANSWER_TIMEOUT, call).await else {
            return Answer::Silent;
        };

        let process = response.process.clone().unwrap_or_default();
        if process.is_stopping {
            return Answer::Stopping(process.id);
        }
        if self.check_hello(member, &response).is_err() {
            return Answer::OtherHistory(process.id);
        }
        let original = Original {
            peer_urls,
            last: response.last,
            history: response.history.map(|history| *history),
        };
        Answer::Running(process.id, original)
    }

    /// Calls all URLs at the same time, and returns the first response that comes from `member`.
    async fn first_response(
        &self,
        member: u64,
        urls: &[String],
        request: HelloRequest,
    ) -> Option<HelloResponse> {
        let mut calls = FuturesUnordered::new();
        for url in urls {
            let mut client = self.peers.client_without_identity(url.clone());
            let request = request.clone();
            calls.push(async move { client.hello(request).await });
        }

        while let Some(result) = calls.next().await {
            let Ok(response) = result else { continue };
            let response = response.into_inner();
            if response.cluster_id == self.peers.cluster_id() && response.member_id == member {
                return Some(response);
            }
        }
        None
    }
}
