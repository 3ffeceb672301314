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

/// Fields that are masked for the same reason.
#[derive(Clone, Copy, Debug)]
pub struct Masked {
    /// The full names in etcd's `.proto`.
    pub fields: &'static [&'static str],
    pub rule: Rule,
    pub reason: &'static str,
}

const PORTS: &str =
    "computed from URLs, which hold the test's ports; compared with the computed id";
const CHOSEN: &str = "the server chooses it at random; compared by order of appearance";

/// All masked fields.
pub const MASK: &[Masked] = &[
    Masked {
        rule: Rule::ClusterId,
        reason: PORTS,
        fields: &["etcdserverpb.ResponseHeader.cluster_id"],
    },
    Masked {
        rule: Rule::MemberId,
        reason: PORTS,
        fields: &[
            "etcdserverpb.ResponseHeader.member_id",
            "etcdserverpb.StatusResponse.leader",
            "etcdserverpb.AlarmMember.memberID",
            "etcdserverpb.AlarmRequest.memberID",
        ],
    },
    Masked {
        rule: Rule::NonZero,
        reason: "how many elections there were depends on time",
        fields: &[
            "etcdserverpb.ResponseHeader.raft_term",
            "etcdserverpb.StatusResponse.raftTerm",
        ],
    },
    Masked {
        rule: Rule::Ignored,
        reason: "etcd sends it from 3.8 on; a case of its own checks it",
        fields: &[
            "etcdserverpb.ResponseHeader.leader_id",
            "etcdserverpb.DefragmentResponse.header",
            "etcdserverpb.MoveLeaderResponse.header",
            "etcdserverpb.SnapshotResponse.header",
        ],
    },
    Masked {
        rule: Rule::NonZero,
        reason: "the log also holds entries of the members' own, and several writes may share one",
        fields: &[
            "etcdserverpb.StatusResponse.raftIndex",
            "etcdserverpb.StatusResponse.raftAppliedIndex",
        ],
    },
    Masked {
        rule: Rule::NonZero,
        reason: "bytes of another storage engine",
        fields: &[
            "etcdserverpb.StatusResponse.dbSize",
            "etcdserverpb.StatusResponse.dbSizeInUse",
        ],
    },
    Masked {
        rule: Rule::Ignored,
        reason: "etcd changes it some seconds after the cluster version; a case of its own compares it",
        fields: &["etcdserverpb.StatusResponse.storageVersion"],
    },
    Masked {
        rule: Rule::Text,
        reason: "an alarm's text holds the member's id, computed from ports; their order is a map's",
        fields: &["etcdserverpb.StatusResponse.errors"],
    },
    Masked {
        rule: Rule::Ignored,
        reason: "etcd does not have this field, and its clients ignore it",
        fields: &[
            "etcdserverpb.StatusResponse.requiredMemory",
            "etcdserverpb.StatusResponse.committedLogIndex",
            "etcdserverpb.StatusResponse.appliedLogIndex",
            "etcdserverpb.StatusResponse.historySize",
            "etcdserverpb.StatusResponse.isDiskFull",
        ],
    },
    Masked {
        rule: Rule::MemberName,
        reason: PORTS,
        fields: &["etcdserverpb.Member.ID"],
    },
    Masked {
        rule: Rule::Unordered,
        reason: "sorted by ids, which follow the ports; that they are sorted is a case",
        fields: &["etcdserverpb.MemberListResponse.members"],
    },
    Masked {
        rule: Rule::Unordered,
        reason: "etcd gives them in no order (a map's)",
        fields: &[
            "etcdserverpb.AlarmResponse.alarms",
            "etcdserverpb.LeaseTimeToLiveResponse.keys",
        ],
    },
    Masked {
        rule: Rule::Url,
        reason: "holds the test's ports",
        fields: &[
            "etcdserverpb.Member.peer_urls",
            "etcdserverpb.Member.client_urls",
        ],
    },
    Masked {
        rule: Rule::NonZero,
        reason: "covers etcd's bbolt file, its own buckets included",
        fields: &["etcdserverpb.HashResponse.hash"],
    },
    Masked {
        rule: Rule::LeaseId,
        reason: CHOSEN,
        fields: &[
            "mvccpb.KeyValue.lease",
            "etcdserverpb.PutRequest.lease",
            "etcdserverpb.Compare.lease",
            "etcdserverpb.LeaseGrantResponse.ID",
            "etcdserverpb.LeaseRevokeRequest.ID",
            "etcdserverpb.LeaseKeepAliveRequest.ID",
            "etcdserverpb.LeaseKeepAliveResponse.ID",
            "etcdserverpb.LeaseTimeToLiveRequest.ID",
            "etcdserverpb.LeaseTimeToLiveResponse.ID",
            "etcdserverpb.LeaseStatus.ID",
        ],
    },
    Masked {
        rule: Rule::Ignored,
        reason: CHOSEN,
        fields: &["etcdserverpb.AuthenticateResponse.token"],
    },
    Masked {
        rule: Rule::Unordered,
        reason: "a follower of etcd gives them in no order; that the leader sorts them by expiry is a case",
        fields: &["etcdserverpb.LeaseLeasesResponse.leases"],
    },
    Masked {
        rule: Rule::Remaining,
        reason: "it runs down while the test runs",
        fields: &["etcdserverpb.LeaseTimeToLiveResponse.TTL"],
    },
];

/// Returns the rule of a field if it is masked.
pub fn rule(field: &str) -> Option<Rule> {
    let masked = MASK.iter().find(|masked| masked.fields.contains(&field))?;
    Some(masked.rule)
}

#[cfg(test)]
mod tests {
    use super::MASK;
    use crate::wire::message;

    #[test]
    fn every_masked_field_exists_and_has_a_reason() {
        for masked in MASK {
            for field in masked.fields {
                let (parent, name) = field.rsplit_once('.').expect("a full name");
                assert!(message(parent).get_field_by_name(name).is_some(), "{field}");
            }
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
        for field in MASK.iter().flat_map(|masked| masked.fields) {
            let (_, name) = field.rsplit_once('.').expect("a full name");
            assert!(!important.contains(&name), "{field}");
        }
    }
}
