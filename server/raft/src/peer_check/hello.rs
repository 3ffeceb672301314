//! Sends Hello requests to other members, and checks their responses. A response tells the history
//! of the other member, and what it knows about this one. So each call can show that this member
//! was removed, was restored into a running cluster, or runs on an older copy of its data.
//!
//! In a response, the *asker* is this member. `asker_known` says that it has run before, and
//! `asker_votes` that its vote counts.

use std::collections::BTreeSet;

use futures::future::join_all;
use metastore_member_id::MemberId;
use metastore_proto::peerpb::{HelloRequest, HelloResponse, HistoryReport};

use super::history::{RESTORE_ADVICE, check_report, is_restored_without};
use super::own_process::{check_stand_in, describe_process};
use crate::error::DataState;
use crate::history::check::Checked;
use crate::replica::Replica;

pub(crate) fn hello_request(replica: &Replica) -> HelloRequest {
    HelloRequest {
        history: Some(replica.recorder.report().into()),
        process: Some(describe_process(replica)),
        ..metastore_peer::hello_request(replica.peers.cluster_id(), replica.shared.member_id)
    }
}

/// Sends a Hello request to another member. Returns none if that member does not respond in
/// time, or has another history. The exception is a member that has removed this one by
/// `--force-new-cluster`: its response is returned despite its other history.
pub(crate) async fn call_hello(replica: &Replica, id: MemberId) -> Option<HelloResponse> {
    let mut links = replica.links(id)?;
    let request = hello_request(replica);
    let call = tokio::time::timeout(replica.timeouts.call_timeout, links.calls.hello(request));
    let response = call.await.ok()?.ok()?.into_inner();

    let is_removed = is_removed_by(replica, &response);
    if check_hello(replica, id, &response).is_ok() || is_removed {
        Some(response)
    } else {
        None
    }
}

/// Returns the other voters whose response to a Hello request passes `filter`.
pub(crate) async fn find_voters(
    replica: &Replica,
    filter: impl Fn(&HelloResponse) -> bool,
) -> BTreeSet<MemberId> {
    let voters = replica.other_voters();
    let responses = join_all(voters.iter().map(|id| call_hello(replica, *id))).await;

    let mut found = BTreeSet::new();
    for (id, response) in voters.into_iter().zip(responses) {
        if response.is_some_and(|response| filter(&response)) {
            found.insert(id);
        }
    }
    found
}

/// Checks another member's response to a Hello request. This stops this member if the response
/// proves that its data is not that of the cluster.
pub(crate) fn check_hello(replica: &Replica, id: MemberId, response: &HelloResponse) -> Checked {
    if replica.is_newly_restored() {
        if response.asker_known {
            let reason = format!(
                "this member was restored from a snapshot, but member {id:x} runs with the data from before that \
                 restore. {RESTORE_ADVICE}"
            );
            return replica.history.fail(reason, DataState::MayBeOnlyCopy);
        }
        // Member `id` has not known this one before the restore, so this one may follow it.
        replica.history.restore.clear(id, response);
    }

    let report = match response.history.as_deref() {
        Some(report) => report.clone(),
        None => report_of_earlier_version(replica, response),
    };
    check_report(replica, id, None, report)?;

    match &response.stand_in {
        Some(stand_in) => check_stand_in(replica, id, stand_in),
        None => Ok(()),
    }
}

/// Builds a report from the Hello response of a version that sends none.
fn report_of_earlier_version(replica: &Replica, response: &HelloResponse) -> HistoryReport {
    let mut report = HistoryReport {
        origin: response.origin,
        voters: replica.shared.voters() as u64,
        is_leader: response.knows_leader,
        ..HistoryReport::default()
    };
    if response.asker_known || response.asker_votes {
        report.members.push(replica.shared.member_id.get());
    }
    if response.asker_known {
        report.started_members.push(replica.shared.member_id.get());
    }
    report
}

/// Returns whether a response proves that this member was removed from its cluster. A member with
/// the data from before this member's restore proves nothing, because a restored cluster can have
/// ids that the former one has removed.
pub(crate) fn is_removed_by(replica: &Replica, response: &HelloResponse) -> bool {
    if !response.asker_removed {
        return false;
    }

    let other = HistoryReport {
        origin: response.origin,
        origin_content: response
            .history
            .as_ref()
            .and_then(|report| report.origin_content),
        ..HistoryReport::default()
    };
    !is_restored_without(replica, &other)
}

/// Returns whether this member was newly restored, and does not know yet whether member `id`
/// has known it before. A Hello request finds out.
pub(crate) fn needs_hello(replica: &Replica, id: MemberId) -> bool {
    replica.is_newly_restored() && !replica.history.restore.is_cleared(id)
}

/// Returns whether this member may follow member `id`, or vote for it. Asks that member if
/// necessary.
pub(crate) async fn may_follow(replica: &Replica, id: MemberId) -> bool {
    if needs_hello(replica, id) {
        call_hello(replica, id).await;
    }
    !needs_hello(replica, id)
}
