//! Admits the process that calls under a member's id, unless another process runs at that member's
//! registered peer URLs, or still answers over its open connections. This keeps a clone of a
//! machine from acting as its original. The peer port asks before it accepts a connection, a vote
//! request, a snapshot or a history. This admission is unrelated to that of writes.
//!
//! The *holder* of a member's id is the process that currently counts as that member. A member's
//! *turn* is a lock, which allows only one call of its URLs at a time.
//!
//! Guarantees: a process is rejected only after a call that began after its request, so it is never
//! rejected because of an earlier run with the same directory. An admitted process waits for no
//! further call.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::future::maybe_done;
use futures::stream::FuturesUnordered;
use metastore_member_id::MemberId;
use metastore_peer::{Kind, Sender};
use metastore_proto::peerpb::{
    HelloRequest, HelloResponse, Original, Process, ReadIndexRequest, ReadIndexResponse,
};
use prost::Message;
use tonic::{Code, Status};

use super::hello::{check_hello, hello_request};
use crate::process::table::{ProcessTable, describe_address};
use crate::replica::Replica;

/// How long a process at a URL has to answer. A start can wait for two such calls: the member's own
/// search for a twin, and its admission by the others.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// What a call of a member's registered peer URLs has found.
enum Answer {
    /// No process answers there as that member.
    Silent,
    /// The process with this id has failed or stopped.
    Stopping(u64),
    /// The process with this id has the member's id, but not the history of this member.
    OtherHistory(u64),
    /// The process with this id runs as the member. A rejected sender is told the URLs, the last
    /// entry and the history of this original.
    Running(u64, Original),
}

/// Checks that a sender counts as the member that it names.
pub(crate) async fn admit(replica: &Arc<Replica>, sender: Sender) -> Result<(), Status> {
    let is_admitted = || replica.admissions.holder(sender.member) == Some(sender.process);
    if is_admitted() {
        return Ok(());
    }

    // A member that is new or lags knows no URL of its leader yet. So it admits a sender that
    // it does not know, and calls that sender later.
    let members = replica.other_members();
    replica.admissions.retain(&members);
    if !members.contains(&sender.member) {
        return Ok(());
    }

    let turn = replica.admissions.turn(sender.member).lock_owned().await;
    if is_admitted() {
        return Ok(());
    }

    // The decision has its own task, so that it continues if the sender gives up. The sender's
    // timeout may be shorter than the decision takes.
    let replica = replica.clone();
    let admission = tokio::spawn(async move {
        let _turn = turn;
        decide(&replica, sender).await
    });
    let admitted = admission.await;
    admitted.map_err(|error| Status::unavailable(error.to_string()))?
}

/// Records the process that has answered a regular Hello call to `member`.
pub(crate) fn record_responder(replica: &Arc<Replica>, member: MemberId, response: &HelloResponse) {
    let process = response.process.clone().unwrap_or_default();
    if process.is_stopping {
        return;
    }
    let holder = replica.admissions.holder(member);
    if holder.is_none_or(|holder| holder == process.id) {
        replica.admissions.register(member, process.id);
        return;
    }

    // Another process has counted as the member so far. The connection of this call may lead to
    // former URLs of the member, and the responder has not been told that it had a stand-in. So it
    // is called again, over a new connection and with that information.
    let Ok(turn) = replica.admissions.turn(member).try_lock_owned() else {
        return;
    };
    let replica = replica.clone();
    tokio::spawn(async move {
        let _turn = turn;
        if let Answer::Running(process, _) = call_registered(&replica, member).await {
            replica.admissions.register(member, process);
        }
    });
}

/// Records how far the log of an admitted process reaches, and warns if the process runs at an
/// unregistered address.
pub(crate) fn record_progress(replica: &Replica, sender: Sender, process: Process) {
    let urls = replica.registered_urls(sender.member).unwrap_or_default();
    let update =
        |table: &mut ProcessTable| table.update_stand_in(Instant::now(), sender, process, &urls);
    let Some(stand_in) = replica.admissions.change(update) else {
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
async fn decide(replica: &Replica, sender: Sender) -> Result<(), Status> {
    // Both calls run at the same time, so that the sender waits for only one timeout if neither
    // is answered.
    let mut connected = pin!(maybe_done(find_connected_rival(replica, sender)));
    let mut registered = pin!(call_registered(replica, sender.member));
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
            replica.admissions.register(sender.member, process);
            return Ok(());
        }
        Answer::Running(process, original) => {
            replica.admissions.register(sender.member, process);
            return Err(reject(replica, sender, &original));
        }
        // No process answers at the URLs, but the holder may still answer over an open connection.
        Answer::Silent => {
            connected.as_mut().await;
            if let Some(original) = connected.take_output().flatten() {
                return Err(reject(replica, sender, &original));
            }
        }
        // The process at the URLs cannot act as the member, so it does not keep the sender out.
        Answer::Stopping(_) | Answer::OtherHistory(_) => {}
    }

    // The sender becomes a stand-in, unless it was rejected before under the id of the only voter.
    // A clone of that voter elects itself and adds entries, so it can look newer than the original
    // although the member has not moved. It therefore stays rejected when the original falls
    // silent.
    let is_only_voter = replica.membership().voter_ids().eq([sender.member]);
    if is_only_voter && replica.admissions.was_rejected(sender) {
        return Err(Status::unavailable(
            "the sender has run beside its original",
        ));
    }

    let accept = |table: &mut ProcessTable| table.accept_stand_in(Instant::now(), sender);
    replica.admissions.change(accept);
    Ok(())
}

/// Returns the process that has counted as the member so far, if it is not the sender and
/// answers over an open connection. That process may accept no new connections, for example
/// behind a firewall.
async fn find_connected_rival(replica: &Replica, sender: Sender) -> Option<Original> {
    let holder = replica.admissions.holder(sender.member)?;
    let control = replica.links(sender.member)?.control;
    if !control.is_open() {
        return None;
    }

    // The request has the kind `ReadIndex`, but only asks for the process id. Earlier versions know
    // only the field `visible`, with which they answer at once, and with the process id 0.
    let request = ReadIndexRequest {
        visible: true,
        asks_process: true,
        replication: None,
    };
    let call = tokio::time::timeout(ANSWER_TIMEOUT, control.call(Kind::ReadIndex, &request));
    let response: ReadIndexResponse = call.await.ok()?.ok()?;

    // A holder with another history cannot act as the member, so it does not keep the sender out.
    let is_rival = response.process_id == holder && holder != sender.process;
    if !is_rival || replica.history.differs_from(sender.member) {
        return None;
    }
    Some(Original {
        peer_urls: replica.registered_urls(sender.member)?,
        last: response.synced,
        history: None,
    })
}

/// Logs the rejection of a sender once, and returns the status that tells it about the
/// original.
fn reject(replica: &Replica, sender: Sender, original: &Original) -> Status {
    if replica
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
async fn call_registered(replica: &Replica, member: MemberId) -> Answer {
    let peer_urls = replica.registered_urls(member).unwrap_or_default();
    let request = HelloRequest {
        stand_in: replica.admissions.stand_in(member),
        ..hello_request(replica)
    };
    let call = first_response(replica, member, &peer_urls, request);
    let Ok(Some(response)) = tokio::time::timeout(ANSWER_TIMEOUT, call).await else {
        return Answer::Silent;
    };

    let process = response.process.clone().unwrap_or_default();
    if process.is_stopping {
        return Answer::Stopping(process.id);
    }
    if check_hello(replica, member, &response).is_err() {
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
    replica: &Replica,
    member: MemberId,
    urls: &[String],
    request: HelloRequest,
) -> Option<HelloResponse> {
    let mut calls = FuturesUnordered::new();
    for url in urls {
        let mut client = replica.peers.client_without_identity(url.clone());
        let request = request.clone();
        calls.push(async move { client.hello(request).await });
    }

    while let Some(result) = calls.next().await {
        let Ok(response) = result else { continue };
        let response = response.into_inner();
        if response.cluster_id == replica.peers.cluster_id() && response.member_id == member.get() {
            return Some(response);
        }
    }
    None
}
