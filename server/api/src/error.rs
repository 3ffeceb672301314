//! The errors that the client API returns: the table of etcd's messages and gRPC codes, and the
//! conversions from the errors of the node, the state machine and the store. Every handler returns
//! an [`RpcError`].
//!
//! The messages and codes are those of `api/v3rpc/rpctypes/error.go`, which clients compare
//! literally. The mapping follows `server/etcdserver/api/v3rpc/util.go`.

use metastore_grpc::{Code, Status};
use metastore_mvcc as mvcc;
use metastore_node as node;
use metastore_state_machine as state_machine;

/// An error of a request. It wraps a [`Status`] in a type of this crate, so that `?` can convert
/// the errors of the lower crates to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RpcError(Status);

impl RpcError {
    pub(crate) const fn new(code: Code, text: &'static str) -> Self {
        Self(Status::new(code, text))
    }

    /// Creates an error whose message contains details of the request.
    pub(crate) fn with_text(code: Code, text: String) -> Self {
        Self(Status::with_text(code, text))
    }

    /// Creates an error for which etcd has no specific code. It gets gRPC's `Unknown`, as in etcd's
    /// `togRPCError`.
    pub(crate) fn unknown(error: impl std::fmt::Display) -> Self {
        Self::with_text(Code::Unknown, error.to_string())
    }

    pub(crate) const fn code(&self) -> Code {
        self.0.code()
    }

    /// Returns the message without the prefix `rpc error: …`, which clients add.
    pub(crate) fn text(&self) -> &str {
        self.0.text()
    }
}

impl From<Status> for RpcError {
    fn from(status: Status) -> Self {
        Self(status)
    }
}

impl From<RpcError> for Status {
    fn from(rpc_error: RpcError) -> Self {
        rpc_error.0
    }
}

impl std::fmt::Display for RpcError {
    /// Formats the error like Go. etcd uses this format in `/health` and in the cancel reason of a
    /// watch.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "rpc error: code = {} desc = {}",
            self.code().name(),
            self.text()
        )
    }
}

impl std::error::Error for RpcError {}

/// Defines a constant for each row, and the list `ALL` of these constants.
macro_rules! table {
    ($($name:ident = $code:ident, $text:literal;)*) => {
        $(
            #[doc = concat!("`", stringify!($code), "`: ", $text)]
            pub(crate) const $name: RpcError = RpcError::new(Code::$code, $text);
        )*

        pub(crate) const ALL: &[RpcError] = &[$($name),*];
    };
}

table! {
    EMPTY_KEY = InvalidArgument, "etcdserver: key is not provided";
    KEY_NOT_FOUND = InvalidArgument, "etcdserver: key not found";
    VALUE_PROVIDED = InvalidArgument, "etcdserver: value is provided";
    LEASE_PROVIDED = InvalidArgument, "etcdserver: lease is provided";
    TOO_MANY_OPS = InvalidArgument, "etcdserver: too many operations in txn request";
    DUPLICATE_KEY = InvalidArgument, "etcdserver: duplicate key given in txn request";
    INVALID_CLIENT_API_VERSION = InvalidArgument, "etcdserver: invalid client api version";
    INVALID_SORT_OPTION = InvalidArgument, "etcdserver: invalid sort option";
    COMPACTED = OutOfRange, "etcdserver: mvcc: required revision has been compacted";
    FUTURE_REV = OutOfRange, "etcdserver: mvcc: required revision is a future revision";
    NO_SPACE = ResourceExhausted, "etcdserver: mvcc: database space exceeded";

    // etcd has no such error: its process exits if the disk is full.
    DISK_FULL = ResourceExhausted, "etcdserver: no space left on device";

    LEASE_NOT_FOUND = NotFound, "etcdserver: requested lease not found";
    LEASE_EXIST = FailedPrecondition, "etcdserver: lease already exists";
    LEASE_TTL_TOO_LARGE = OutOfRange, "etcdserver: too large lease TTL";

    WATCH_CANCELED = Canceled, "etcdserver: watch canceled";

    MEMBER_EXIST = FailedPrecondition, "etcdserver: member ID already exist";
    PEER_URL_EXIST = FailedPrecondition, "etcdserver: Peer URLs already exists";
    MEMBER_BAD_URLS = InvalidArgument, "etcdserver: given member URLs are invalid";
    MEMBER_NOT_FOUND = NotFound, "etcdserver: member not found";
    MEMBER_NOT_LEARNER = FailedPrecondition, "etcdserver: can only promote a learner member";
    LEARNER_NOT_READY = FailedPrecondition, "etcdserver: can only promote a learner member which is in sync with leader";
    TOO_MANY_LEARNERS = FailedPrecondition, "etcdserver: too many learner members in cluster";

    REQUEST_TOO_LARGE = InvalidArgument, "etcdserver: request is too large";

    ROOT_USER_NOT_EXIST = FailedPrecondition, "etcdserver: root user does not exist";
    ROOT_ROLE_NOT_EXIST = FailedPrecondition, "etcdserver: root user does not have root role";
    USER_ALREADY_EXIST = FailedPrecondition, "etcdserver: user name already exists";
    USER_EMPTY = InvalidArgument, "etcdserver: user name is empty";
    USER_NOT_FOUND = FailedPrecondition, "etcdserver: user name not found";
    ROLE_ALREADY_EXIST = FailedPrecondition, "etcdserver: role name already exists";
    ROLE_NOT_FOUND = FailedPrecondition, "etcdserver: role name not found";
    ROLE_EMPTY = InvalidArgument, "etcdserver: role name is empty";
    AUTH_FAILED = InvalidArgument, "etcdserver: authentication failed, invalid user ID or password";
    PERMISSION_NOT_GIVEN = InvalidArgument, "etcdserver: permission not given";
    PERMISSION_DENIED = PermissionDenied, "etcdserver: permission denied";
    ROLE_NOT_GRANTED = FailedPrecondition, "etcdserver: role is not granted to the user";
    PERMISSION_NOT_GRANTED = FailedPrecondition, "etcdserver: permission is not granted to the role";
    AUTH_NOT_ENABLED = FailedPrecondition, "etcdserver: authentication is not enabled";
    INVALID_AUTH_TOKEN = Unauthenticated, "etcdserver: invalid auth token";
    INVALID_AUTH_MGMT = InvalidArgument, "etcdserver: invalid auth management";
    AUTH_OLD_REVISION = InvalidArgument, "etcdserver: revision of auth store is old";

    NO_LEADER = Unavailable, "etcdserver: no leader";
    NOT_LEADER = FailedPrecondition, "etcdserver: not leader";
    STOPPED = Unavailable, "etcdserver: server stopped";
    TIMEOUT = Unavailable, "etcdserver: request timed out";
    TIMEOUT_DUE_TO_LEADER_FAIL = Unavailable, "etcdserver: request timed out, possibly due to previous leader failure";
    TIMEOUT_DUE_TO_CONNECTION_LOST = Unavailable, "etcdserver: request timed out, possibly due to connection lost";
    UNHEALTHY = Unavailable, "etcdserver: unhealthy cluster";
    CORRUPT = DataLoss, "etcdserver: corrupt cluster";
    NOT_SUPPORTED_FOR_LEARNER = FailedPrecondition, "etcdserver: rpc not supported for learner";
    BAD_LEADER_TRANSFEREE = FailedPrecondition, "etcdserver: bad leader transferee";

    WRONG_DOWNGRADE_VERSION_FORMAT = InvalidArgument, "etcdserver: wrong downgrade target version format";
    INVALID_DOWNGRADE_TARGET_VERSION = InvalidArgument, "etcdserver: invalid downgrade target version";
    CLUSTER_VERSION_UNAVAILABLE = FailedPrecondition, "etcdserver: cluster version not found during downgrade";
    DOWNGRADE_IN_PROCESS = FailedPrecondition, "etcdserver: cluster has a downgrade job in progress";

    // These are gRPC's errors for requests that are cancelled or exceed their deadline.
    CONTEXT_CANCELED = Canceled, "context canceled";
    CONTEXT_DEADLINE_EXCEEDED = DeadlineExceeded, "context deadline exceeded";

    UNKNOWN_METHOD = Unknown, "etcdserver: unknown method";

    // The next errors have no specific code. For the first, the reason is that etcd returns its
    // client-side error, which gRPC does not recognise.
    TOO_MANY_REQUESTS = Unknown, "etcdserver: too many requests";
    NOT_ENOUGH_STARTED_MEMBERS = Unknown, "etcdserver: re-configuration failed due to not enough started members";
    LEADER_TRANSFER_TIMEOUT = Unknown, "etcdserver: request timed out, leader transfer took too long";

    MUTEX_SESSION_EXPIRED = Unknown, "mutex: session is expired";
    ELECTION_NOT_LEADER = Unknown, "election: not leader";
    ELECTION_NO_LEADER = Unknown, "election: no leader";
    ELECTION_LEADER_MISSING = Unknown, "\"leader\" field must be provided";
    PASSWORD_TOO_LONG = Unknown, "bcrypt: password length exceeds 72 bytes";
    NO_PASSWORD_USER = Unknown, "auth: authentication failed, password was given for no password user";

    RANGE_STREAM_SORT = Unimplemented, "RangeStream does not support custom sort orders";
    RANGE_STREAM_FILTERS = Unimplemented, "RangeStream does not support revision filters";
}

impl From<node::Error> for RpcError {
    fn from(error: node::Error) -> Self {
        match error {
            node::Error::NoLeader => NO_LEADER,
            node::Error::NotAccepted => CONTEXT_DEADLINE_EXCEEDED,
            node::Error::Timeout => TIMEOUT,
            node::Error::TimeoutDueToLeaderFailure => TIMEOUT_DUE_TO_LEADER_FAIL,
            node::Error::TimeoutDueToConnectionLost => TIMEOUT_DUE_TO_CONNECTION_LOST,
            node::Error::NotLeader => NOT_LEADER,
            node::Error::Stopped => STOPPED,
            node::Error::TooManyRequests => TOO_MANY_REQUESTS,
            node::Error::DiskFull => DISK_FULL,
            node::Error::NotEnoughStartedMembers => NOT_ENOUGH_STARTED_MEMBERS,
            node::Error::Unhealthy => UNHEALTHY,
            node::Error::LearnerNotReady => LEARNER_NOT_READY,
            node::Error::BadLeaderTransferee => BAD_LEADER_TRANSFEREE,
            node::Error::LeaderTransferTimeout => LEADER_TRANSFER_TIMEOUT,
            node::Error::LeaseNotFound => LEASE_NOT_FOUND,
            node::Error::QuotaExceeded(error) => {
                Self::with_text(Code::ResourceExhausted, format!("etcdserver: {error}"))
            }
            node::Error::Downgrade(error) => error.into(),
            node::Error::Apply(error) => error.into(),
            node::Error::Store(error) => error.into(),
            error @ node::Error::Storage(_) => Self::unknown(format_args!("etcdserver: {error}")),
        }
    }
}

impl From<node::DowngradeError> for RpcError {
    fn from(error: node::DowngradeError) -> Self {
        match error {
            node::DowngradeError::InvalidVersionFormat => WRONG_DOWNGRADE_VERSION_FORMAT,
            node::DowngradeError::InvalidTarget => INVALID_DOWNGRADE_TARGET_VERSION,
            node::DowngradeError::InProcess => DOWNGRADE_IN_PROCESS,
            node::DowngradeError::NoClusterVersion => CLUSTER_VERSION_UNAVAILABLE,
        }
    }
}

impl From<state_machine::Error> for RpcError {
    fn from(error: state_machine::Error) -> Self {
        use state_machine::Error;
        match error {
            Error::Compacted => COMPACTED,
            Error::FutureRevision => FUTURE_REV,
            Error::LeaseNotFound => LEASE_NOT_FOUND,
            Error::LeaseExists => LEASE_EXIST,
            Error::LeaseTtlTooLarge => LEASE_TTL_TOO_LARGE,
            Error::KeyNotFound => KEY_NOT_FOUND,
            Error::NoSpace => NO_SPACE,
            Error::Corrupt => CORRUPT,
            Error::EmptyKey => EMPTY_KEY,
            Error::RootUserNotFound => ROOT_USER_NOT_EXIST,
            Error::RootRoleNotFound => ROOT_ROLE_NOT_EXIST,
            Error::UserExists => USER_ALREADY_EXIST,
            Error::UserEmpty => USER_EMPTY,
            Error::UserNotFound => USER_NOT_FOUND,
            Error::RoleExists => ROLE_ALREADY_EXIST,
            Error::RoleNotFound => ROLE_NOT_FOUND,
            Error::RoleEmpty => ROLE_EMPTY,
            Error::AuthenticationFailed => AUTH_FAILED,
            Error::PermissionNotGiven => PERMISSION_NOT_GIVEN,
            Error::PermissionDenied => PERMISSION_DENIED,
            Error::RoleNotGranted => ROLE_NOT_GRANTED,
            Error::PermissionNotGranted => PERMISSION_NOT_GRANTED,
            Error::AuthNotEnabled => AUTH_NOT_ENABLED,
            Error::InvalidAuthManagement => INVALID_AUTH_MGMT,
            Error::OldAuthRevision => AUTH_OLD_REVISION,
            Error::MemberNotFound => MEMBER_NOT_FOUND,
            Error::MemberExists => MEMBER_EXIST,
            Error::PeerUrlExists => PEER_URL_EXIST,
            Error::LastVoter => UNHEALTHY,
            Error::MemberNotLearner => MEMBER_NOT_LEARNER,
            Error::TooManyLearners => TOO_MANY_LEARNERS,
            error => Self::unknown(format_args!("etcdserver: {error}")),
        }
    }
}

impl From<mvcc::Error> for RpcError {
    fn from(error: mvcc::Error) -> Self {
        match error {
            mvcc::Error::Compacted { .. } => COMPACTED,
            mvcc::Error::FutureRevision { .. } => FUTURE_REV,
            mvcc::Error::Stopped => STOPPED,
            error => Self::unknown(format_args!("etcdserver: {error}")),
        }
    }
}

/// Creates the error for a failure that does not occur on a healthy member.
#[cold]
pub(crate) fn internal_error(error: impl std::fmt::Display) -> RpcError {
    RpcError::unknown(format_args!("etcdserver: {error}"))
}

/// Creates the error for a response of the wrong type, which only a bug can cause.
#[cold]
pub(crate) fn unexpected_response_error(response: &dyn std::fmt::Debug) -> RpcError {
    tracing::error!(
        response = ?response,
        "the response does not belong to the request's command"
    );
    RpcError::unknown("etcdserver: unexpected answer")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_texts_are_unique() {
        for (index, row) in ALL.iter().enumerate() {
            assert!(!ALL[..index].iter().any(|other| other == row), "{row}");
        }
    }

    #[test]
    fn errors_of_the_grpc_layer_are_in_the_table() {
        assert_eq!(RpcError::from(Status::CANCELED), CONTEXT_CANCELED);
        assert_eq!(RpcError::from(Status::OVER_BUDGET), TOO_MANY_REQUESTS);
        assert_eq!(RpcError::from(Status::RECEIVE_TIMEOUT), TIMEOUT);
    }

    #[test]
    fn errors_of_other_crates_are_mapped_to_the_texts_of_etcd() {
        let compacted = mvcc::Error::Compacted {
            compact_revision: 5,
        };
        assert_eq!(RpcError::from(compacted.clone()), COMPACTED);
        assert_eq!(RpcError::from(node::Error::Store(compacted)), COMPACTED);
        assert_eq!(
            RpcError::from(node::Error::Apply(state_machine::Error::NoSpace)),
            NO_SPACE
        );
        assert_eq!(
            RpcError::from(node::Error::NoLeader).to_string(),
            "rpc error: code = Unavailable desc = etcdserver: no leader"
        );
        let storage = RpcError::from(node::Error::Storage("disk on fire".to_owned()));
        assert_eq!(
            (storage.code(), storage.text()),
            (Code::Unknown, "etcdserver: storage: disk on fire")
        );
    }

    /// `toGRPCErrorMap` contains the client's `rpctypes.ErrTooManyRequests`, whose code gRPC does
    /// not recognise. Go clients identify it by its message.
    #[test]
    fn too_many_requests_has_the_code_of_etcd() {
        let text = "etcdserver: too many requests";
        let error = RpcError::from(node::Error::TooManyRequests);
        assert_eq!(error, RpcError::new(Code::Unknown, text));
    }
}
