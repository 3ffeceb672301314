//! Identifies the user of a request, and checks its permissions.
//!
//! Guarantees: a handler only passes on the [`Credentials`], and does not depend on the authentication method. Tokens
//! never appear in logs, metrics or errors. Follows `AuthInfoFromCtx` and `doSerialize` in etcd's
//! `server/etcdserver/v3_server.go`, and `AuthAdmin` in `api/v3rpc/auth.go`.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use http::HeaderValue;
use metastore_proto::commandpb::Caller;
use metastore_state_machine::{self as state_machine, StateView};

use crate::client_api::ClientApi;
use crate::error::{self, RpcError};
use crate::grpc::Method;
use crate::token;

/// The credentials in a request and its connection.
#[derive(Clone, Default)]
pub(crate) struct Credentials {
    /// The token from `Authenticate` in the metadata.
    pub(crate) token: Option<HeaderValue>,
    /// The common name of the connection's verified client certificate.
    pub(crate) common_name: Option<Arc<str>>,
    /// The address of the client for the log, if it uses TCP.
    pub(crate) remote: Option<SocketAddr>,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Credentials")
            .field("token", &self.token.is_some())
            .field("common_name", &self.common_name)
            .field("remote", &self.remote)
            .finish()
    }
}

impl ClientApi {
    /// Returns the user for a command, or None if authentication is disabled or there are no credentials.
    pub(crate) async fn caller(
        &self,
        credentials: &Credentials,
    ) -> Result<Option<Caller>, RpcError> {
        if !self.node.view().is_auth_enabled() {
            return Ok(None);
        }
        if let Some(token) = &credentials.token {
            let caller = self.verify_token(token).await;
            return caller.map(Some).ok_or_else(|| {
                token::warn_invalid(token);
                error::INVALID_AUTH_TOKEN
            });
        }
        let name = credentials.common_name.as_ref();
        let name = name.filter(|_| self.options.users_by_certificate);
        Ok(name.map(|name| self.caller_for_user(name)))
    }

    /// Rejects callers without the role root.
    pub(crate) async fn require_root(&self, credentials: &Credentials) -> Result<(), RpcError> {
        let caller = self.caller(credentials).await?;
        Ok(self.node.view().auth().check_root(caller.as_ref())?)
    }

    /// Rejects requests without valid credentials.
    pub(crate) async fn require_authenticated(
        &self,
        credentials: &Credentials,
    ) -> Result<(), RpcError> {
        let caller = self.caller(credentials).await?;
        match self.node.view().is_auth_enabled() && caller.is_none() {
            true => Err(error::USER_EMPTY),
            false => Ok(()),
        }
    }

    /// Checks the permission for a method whose handler does not check it itself.
    pub(crate) async fn authorize(
        &self,
        method: Method,
        credentials: &Credentials,
    ) -> Result<(), RpcError> {
        match method {
            Method::Compact
            | Method::MemberAdd
            | Method::MemberRemove
            | Method::MemberUpdate
            | Method::MemberPromote
            | Method::Defragment
            | Method::Hash
            | Method::Snapshot
            | Method::MoveLeader
            | Method::Downgrade => self.require_root(credentials).await,
            Method::Status => self.require_authenticated(credentials).await,
            _ => Ok(()),
        }
    }

    /// Executes a read that `check` allows. Repeats the check if permissions have changed meanwhile.
    pub(crate) async fn read_authorized<T>(
        &self,
        credentials: &Credentials,
        check: impl FnOnce(&StateView, Option<&Caller>) -> Result<(), state_machine::Error>,
        read: impl Future<Output = Result<T, RpcError>>,
    ) -> Result<T, RpcError> {
        let view = self.node.view();
        let caller = self.caller(credentials).await?;
        check(view, caller.as_ref())?;
        let result = read.await;
        match caller {
            Some(caller) if caller.auth_revision != view.auth().revision() => {
                Err(error::AUTH_OLD_REVISION)
            }
            _ => result,
        }
    }

    /// Returns a user with the current auth revision.
    pub(crate) fn caller_for_user(&self, name: &str) -> Caller {
        Caller {
            user: name.to_owned(),
            auth_revision: self.node.view().auth().revision(),
        }
    }
}
