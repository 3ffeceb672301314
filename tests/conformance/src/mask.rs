//! The list of response fields that are allowed to differ between etcd and MetaStore, each with its reason.
//!
//! `revision`, `count`, `more`, versions, errors and the order of events must never be masked.

/// Determines what is compared instead of the field's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// Only whether it is zero is compared.
    NonZero,
    /// Not compared at all.
    Ignored,
    /// `cluster` when it is the id computed from this cluster's URLs, else the number.
    ClusterId,
    /// `self` or `other` when it is a member of this cluster (ids computed from its URLs), else the number.
    MemberId,
    /// `m1`, `m2`, ... when it is a member of this cluster, else the number.
    MemberName,
    /// `m1`, `m2`, ... when it is a URL of this cluster, else the text.
    Url,
    /// Texts in any order, in which ids and URLs of this cluster are replaced by names.
    Text,
    /// `lease#1`, ... in order of appearance when the server chose it, else the number.
    LeaseId,
    /// The items of a list in any order.
    Unordered,
    /// A remaining time: `-1`, `0` or `running`. The case checks that it is at most the granted time.
    Remaining,
}

/// A masked field and the reason.
#[derive(Clone, Copy, Debug)]
pub struct Masked {
    /// The message's full name.
    pub message: &'static str,
    /// The field's name in etcd's `.proto`.
    pub field: &'static str,
    /// What is compared instead.
    pub rule: Rule,
    /// Why the field is allowed to differ.
    pub reason: &'static str,
}

const fn masked(
    message: &'static str,
    field: &'static str,
    rule: Rule,
    reason: &'static str,
) -> Masked {
    Masked {
        message,
        field,
        rule,
        reason,
    }
}

const PORTS: &str =
    "computed from URLs, which hold the test's ports; compared with the computed id";
const ELECTIONS: &str = "how many elections there were depends on time";
const CHOSEN: &str = "the server chooses it at random; compared by order of appearance";
const NEWER: &str = "etcd sends it from 3.8 on; a case of its own checks it";
const OWN: &str = "etcd does not have this field, and its clients ignore it";
const SIZE: &str = "bytes of another storage engine";
const RAFT_LOG: &str =
    "the log also holds entries of the members' own, and several writes may share one";

/// All masked fields.
pub const MASK: &[Masked] = &[
    masked(
        "etcdserverpb.ResponseHeader",
        "cluster_id",
        Rule::ClusterId,
        PORTS,
    ),
    masked(
        "etcdserverpb.ResponseHeader",
        "member_id",
        Rule::MemberId,
        PORTS,
    ),
    masked(
        "etcdserverpb.ResponseHeader",
        "raft_term",
        Rule::NonZero,
        ELECTIONS,
    ),
    masked(
        "etcdserverpb.ResponseHeader",
        "leader_id",
        Rule::Ignored,
        NEWER,
    ),
    masked(
        "etcdserverpb.DefragmentResponse",
        "header",
        Rule::Ignored,
        NEWER,
    ),
    masked(
        "etcdserverpb.MoveLeaderResponse",
        "header",
        Rule::Ignored,
        NEWER,
    ),
    masked(
        "etcdserverpb.SnapshotResponse",
        "header",
        Rule::Ignored,
        NEWER,
    ),
    masked(
        "etcdserverpb.StatusResponse",
        "raftTerm",
        Rule::NonZero,
        ELECTIONS,
    ),
    masked(
        "etcdserverpb.StatusResponse",
        "raftIndex",
        Rule::NonZero,
        RAFT_LOG,
    ),
    masked(
        "etcdserverpb.StatusResponse",
        "raftAppliedIndex",
        Rule::NonZero,
        RAFT_LOG,
    ),
    masked("etcdserverpb.StatusResponse", "dbSize", Rule::NonZero, SIZE),
    masked(
        "etcdserverpb.StatusResponse",
        "dbSizeInUse",
        Rule::NonZero,
        SIZE,
    ),
    masked(
        "etcdserverpb.StatusResponse",
        "leader",
        Rule::MemberId,
        PORTS,
    ),
    masked(
        "etcdserverpb.StatusResponse",
        "storageVersion",
        Rule::Ignored,
        "etcd changes it some seconds after the cluster version; a case of its own compares it",
    ),
    masked(
        "etcdserverpb.StatusResponse",
        "errors",
        Rule::Text,
        "an alarm's text holds the member's id, computed from ports; their order is a map's",
    ),
    masked(
        "etcdserverpb.StatusResponse",
        "requiredMemory",
        Rule::Ignored,
        OWN,
    ),
    masked(
        "etcdserverpb.StatusResponse",
        "committedLogIndex",
        Rule::Ignored,
        OWN,
    ),
    masked(
        "etcdserverpb.StatusResponse",
        "appliedLogIndex",
        Rule::Ignored,
        OWN,
    ),
    masked(
        "etcdserverpb.StatusResponse",
        "historySize",
        Rule::Ignored,
        OWN,
    ),
    masked(
        "etcdserverpb.AlarmMember",
        "memberID",
        Rule::MemberId,
        PORTS,
    ),
    masked(
        "etcdserverpb.AlarmRequest",
        "memberID",
        Rule::MemberId,
        PORTS,
    ),
    masked("etcdserverpb.Member", "ID", Rule::MemberName, PORTS),
    masked(
        "etcdserverpb.MemberListResponse",
        "members",
        Rule::Unordered,
        "sorted by ids, which follow the ports; that they are sorted is a case",
    ),
    masked(
        "etcdserverpb.AlarmResponse",
        "alarms",
        Rule::Unordered,
        "etcd gives them in no order (a map's)",
    ),
    masked(
        "etcdserverpb.Member",
        "peer_urls",
        Rule::Url,
        "holds the test's ports",
    ),
    masked(
        "etcdserverpb.Member",
        "client_urls",
        Rule::Url,
        "holds the test's ports",
    ),
    masked(
        "etcdserverpb.HashResponse",
        "hash",
        Rule::NonZero,
        "covers etcd's bbolt file, its own buckets included",
    ),
    masked("mvccpb.KeyValue", "lease", Rule::LeaseId, CHOSEN),
    masked("etcdserverpb.PutRequest", "lease", Rule::LeaseId, CHOSEN),
    masked("etcdserverpb.Compare", "lease", Rule::LeaseId, CHOSEN),
    masked(
        "etcdserverpb.LeaseGrantResponse",
        "ID",
        Rule::LeaseId,
        CHOSEN,
    ),
    masked(
        "etcdserverpb.LeaseRevokeRequest",
        "ID",
        Rule::LeaseId,
        CHOSEN,
    ),
    masked(
        "etcdserverpb.LeaseKeepAliveRequest",
        "ID",
        Rule::LeaseId,
        CHOSEN,
    ),
    masked(
        "etcdserverpb.LeaseKeepAliveResponse",
        "ID",
        Rule::LeaseId,
        CHOSEN,
    ),
    masked(
        "etcdserverpb.LeaseTimeToLiveRequest",
        "ID",
        Rule::LeaseId,
        CHOSEN,
    ),
    masked(
        "etcdserverpb.LeaseTimeToLiveResponse",
        "ID",
        Rule::LeaseId,
        CHOSEN,
    ),
    masked(
        "etcdserverpb.AuthenticateResponse",
        "token",
        Rule::Ignored,
        CHOSEN,
    ),
    masked("etcdserverpb.LeaseStatus", "ID", Rule::LeaseId, CHOSEN),
    masked(
        "etcdserverpb.LeaseTimeToLiveResponse",
        "keys",
        Rule::Unordered,
        "etcd gives them in no order (a map's)",
    ),
    masked(
        "etcdserverpb.LeaseLeasesResponse",
        "leases",
        Rule::Unordered,
        "a follower of etcd gives them in no order; that the leader sorts them by expiry is a case",
    ),
    masked(
        "etcdserverpb.LeaseTimeToLiveResponse",
        "TTL",
        Rule::Remaining,
        "it runs down while the test runs",
    ),
];

/// Returns the rule of a field if it is masked.
pub fn rule(message: &str, field: &str) -> Option<Rule> {
    MASK.iter()
        .find(|masked| masked.message == message && masked.field == field)
        .map(|masked| masked.rule)
}

#[cfg(test)]
mod tests {
    use super::MASK;
    use crate::wire::message;

    #[test]
    fn every_masked_field_exists_and_has_a_reason() {
        for masked in MASK {
            let descriptor = message(masked.message);
            assert!(
                descriptor.get_field_by_name(masked.field).is_some(),
                "{masked:?}"
            );
            assert!(!masked.reason.is_empty(), "{masked:?}");
        }
    }

    #[test]
    fn important_fields_are_never_masked() {
        let important = [
            "revision",
            "count",
            "more",
            "version",
            "create_revision",
            "mod_revision",
            "events",
            "kvs",
        ];
        assert!(MASK.iter().all(|masked| !important.contains(&masked.field)));
    }
}
