//! The errors of etcd that several cases expect.

use tonic::Code;

/// The code and the message of a status.
pub type EtcdError<'a> = (Code, &'a str);

pub const COMPACTED: EtcdError<'_> = (
    Code::OutOfRange,
    "etcdserver: mvcc: required revision has been compacted",
);
pub const FUTURE_REVISION: EtcdError<'_> = (
    Code::OutOfRange,
    "etcdserver: mvcc: required revision is a future revision",
);
pub const EMPTY_KEY: EtcdError<'_> = (Code::InvalidArgument, "etcdserver: key is not provided");
pub const KEY_NOT_FOUND: EtcdError<'_> = (Code::InvalidArgument, "etcdserver: key not found");
pub const VALUE_PROVIDED: EtcdError<'_> = (Code::InvalidArgument, "etcdserver: value is provided");
pub const LEASE_PROVIDED: EtcdError<'_> = (Code::InvalidArgument, "etcdserver: lease is provided");
pub const INVALID_SORT_OPTION: EtcdError<'_> =
    (Code::InvalidArgument, "etcdserver: invalid sort option");
pub const TOO_MANY_OPS: EtcdError<'_> = (
    Code::InvalidArgument,
    "etcdserver: too many operations in txn request",
);
pub const DUPLICATE_KEY: EtcdError<'_> = (
    Code::InvalidArgument,
    "etcdserver: duplicate key given in txn request",
);
pub const TOO_LARGE: EtcdError<'_> = (Code::InvalidArgument, "etcdserver: request is too large");
pub const LEASE_NOT_FOUND: EtcdError<'_> =
    (Code::NotFound, "etcdserver: requested lease not found");
pub const NO_SPACE: EtcdError<'_> = (
    Code::ResourceExhausted,
    "etcdserver: mvcc: database space exceeded",
);
pub const CORRUPT: EtcdError<'_> = (Code::DataLoss, "etcdserver: corrupt cluster");
pub const NO_LEADER: EtcdError<'_> = (Code::Unavailable, "etcdserver: no leader");
pub const UNHEALTHY: EtcdError<'_> = (Code::Unavailable, "etcdserver: unhealthy cluster");
pub const DENIED: EtcdError<'_> = (Code::PermissionDenied, "etcdserver: permission denied");
pub const INVALID_TOKEN: EtcdError<'_> = (Code::Unauthenticated, "etcdserver: invalid auth token");
pub const MEMBER_NOT_FOUND: EtcdError<'_> = (Code::NotFound, "etcdserver: member not found");
pub const INVALID_URLS: EtcdError<'_> = (
    Code::InvalidArgument,
    "etcdserver: given member URLs are invalid",
);
pub const PEER_URLS_EXIST: EtcdError<'_> = (
    Code::FailedPrecondition,
    "etcdserver: Peer URLs already exists",
);
pub const TOO_MANY_LEARNERS: EtcdError<'_> = (
    Code::FailedPrecondition,
    "etcdserver: too many learner members in cluster",
);
pub const BAD_TRANSFEREE: EtcdError<'_> = (
    Code::FailedPrecondition,
    "etcdserver: bad leader transferee",
);
pub const NOT_FOR_LEARNER: EtcdError<'_> = (
    Code::FailedPrecondition,
    "etcdserver: rpc not supported for learner",
);
