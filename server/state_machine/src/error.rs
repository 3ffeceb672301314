//! The reasons why the state machine rejects a command. All members reject it for the same reason,
//! and the client gets that reason as its error. Errors that stop the member are in
//! `fatal_error.rs`.

/// The reason why a command was rejected. A rejected command has changed nothing. The `api` crate
/// translates it to etcd's messages and codes.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("required revision has been compacted")]
    Compacted,
    #[error("required revision is a future revision")]
    FutureRevision,
    #[error("lease not found")]
    LeaseNotFound,
    #[error("lease already exists")]
    LeaseExists,
    /// The TTL exceeds [`crate::MAX_LEASE_TTL_SECONDS`].
    #[error("too large lease ttl")]
    LeaseTtlTooLarge,
    /// The key of a put is empty. The API already rejects such a request before it is proposed.
    #[error("key is not provided")]
    EmptyKey,
    /// A put cannot keep the value or lease of a key that does not exist.
    #[error("key not found")]
    KeyNotFound,
    #[error("no space")]
    NoSpace,
    #[error("corrupt cluster")]
    Corrupt,
    /// The version is not of the form `major.minor.patch`.
    #[error("malformed cluster version")]
    MalformedVersion,
    #[error("root user does not exist")]
    RootUserNotFound,
    #[error("root user does not have root role")]
    RootRoleNotFound,
    #[error("user name already exists")]
    UserExists,
    /// The request names no user, or the caller has not authenticated.
    #[error("user name is empty")]
    UserEmpty,
    #[error("user name not found")]
    UserNotFound,
    #[error("role name already exists")]
    RoleExists,
    #[error("role name not found")]
    RoleNotFound,
    #[error("role name is empty")]
    RoleEmpty,
    /// The password is wrong, or the user does not exist.
    #[error("authentication failed, invalid user ID or password")]
    AuthenticationFailed,
    #[error("permission not given")]
    PermissionNotGiven,
    #[error("permission denied")]
    PermissionDenied,
    #[error("role is not granted to the user")]
    RoleNotGranted,
    #[error("permission is not granted to the role")]
    PermissionNotGranted,
    /// Tokens are only available while authentication is enabled.
    #[error("authentication is not enabled")]
    AuthNotEnabled,
    /// The request would remove the user root or its role while authentication is enabled, or would
    /// grant a permission for an invalid range.
    #[error("invalid auth management")]
    InvalidAuthManagement,
    /// Users or roles have changed since the caller authenticated.
    #[error("revision of auth store is old")]
    OldAuthRevision,
    #[error("member not found")]
    MemberNotFound,
    #[error("member already exists")]
    MemberExists,
    /// Another member has one of these peer URLs.
    #[error("peer urls already exists")]
    PeerUrlExists,
    #[error("the last voting member cannot be removed")]
    LastVoter,
    #[error("can only promote a learner member")]
    MemberNotLearner,
    #[error("too many learner members in cluster")]
    TooManyLearners,
}
