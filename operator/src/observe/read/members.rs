//! Asks the members of a cluster for the list of members and for their statuses, as part of the
//! observation. `interpret/members.rs` derives each member's state from the responses.

use std::collections::BTreeMap;

use metastore_plan::build::client_url;
use metastore_plan::{ClusterObject, Member, Ordinal, RecordedState};
use metastore_proto::etcdserverpb::{self as pb, StatusResponse};

use super::reader::Reader;
use super::tls_rollout;
use crate::members::MemberClient;
use crate::observe::interpret::addresses::{ForeignHosts, foreign_hosts};
use crate::observe::interpret::certificates::Certificates;
use crate::observe::interpret::members::{is_expected_cluster, member_states};

/// What the members of a cluster have answered.
pub(crate) struct MemberResponses {
    /// The client that has asked them.
    pub(crate) members: MemberClient,
    /// The list of members; `None` without a quorum.
    pub(crate) list: Option<pb::MemberListResponse>,
    /// The same list in the form that the plan needs.
    pub(crate) named: Option<Vec<Member>>,
    /// The status of each member that has responded.
    pub(crate) statuses: BTreeMap<Ordinal, StatusResponse>,
    /// If the list shows the members of another cluster, of which this one is a copy, this has
    /// their hosts; otherwise it is empty.
    pub(crate) foreign: ForeignHosts,
}

/// Queries the members with these ordinals. It also updates in `cluster` the progress of enabling
/// TLS, which depends on their responses.
pub(crate) async fn query_members(
    reader: &Reader,
    cluster: &mut ClusterObject,
    ordinals: Vec<Ordinal>,
    record: &RecordedState,
    tls: &Certificates,
) -> MemberResponses {
    let urls = ordinals
        .iter()
        .map(|ordinal| client_url(cluster, &cluster.name_of(*ordinal)));
    let members = reader.member_client(urls.collect(), tls.operator_identity(cluster));
    let (list, statuses) = tokio::join!(members.list(), members.statuses());

    let statuses = ordinals.into_iter().zip(statuses);
    let statuses = statuses.filter_map(|(ordinal, status)| Some((ordinal, status?)));
    let statuses = statuses.collect();

    // A list of members counts only if it comes from this cluster. Otherwise the result is the same
    // as without a quorum.
    let list = list.inspect_err(
        |status| tracing::debug!(cluster = cluster.name, %status, "no quorum of members is reachable"),
    );
    let foreign = list
        .as_ref()
        .map(|list| foreign_hosts(cluster, &list.members));
    let foreign = foreign.unwrap_or_default();
    let list = list
        .ok()
        .filter(|list| foreign.is_empty() && is_expected_cluster(record, list));

    let states = |list: &pb::MemberListResponse| member_states(cluster, &list.members, &statuses);
    let mut named = list.as_ref().map(states);
    let observed = named.as_deref_mut();
    tls_rollout::advance_tls(cluster, observed, record.is_bootstrapped(), tls).await;
    MemberResponses {
        members,
        list,
        named,
        statuses,
        foreign,
    }
}
