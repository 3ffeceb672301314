//! Identifies the user of a request, and checks its permissions.
//!
//! The interceptor collects the [`Credentials`] of each call, and the handlers of the services pass
//! them to the [`Authorizer`].
//!
//! Guarantees: a handler does not depend on whether the client uses a token or a certificate.
//! Tokens never appear in logs, metrics or errors. The module follows `AuthInfoFromCtx` and
//! `doSerialize` in etcd's `server/etcdserver/v3_server.go`, and `AuthAdmin` in
//! `api/v3rpc/auth.go`.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use http::HeaderValue;
use metastore_grpc::Code;
use metastore_node::Node;
use metastore_proto::commandpb::Caller;
use metastore_state_machine::{self as state_machine, StateView};

use crate::connection::ConnectionState;
use crate::error::{self, RpcError};
use crate::rpc::Permission;
use crate::token::{self, TokenProvider};

/// The credentials that a client has presented in a request and on its connection.
#[derive(Clone)]
pub(crate) struct Credentials {
    /// The token in the metadata of the request. The client has got it from `Authenticate`.
    pub(crate) token: Option<HeaderValue>,
    /// The common name of the connection's verified client certificate.
    pub(crate) common_name: Option<Arc<str>>,
    /// Whether the call must be refused as long as authentication is disabled. A proxy asks for
    /// this if only authentication protects the port on which it has received the call, as on the
    /// operator's password port.
    pub(crate) requires_auth: bool,
    pub(crate) connection: Arc<ConnectionState>,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Credentials")
            .field("token", &self.token.is_some())
            .field("common_name", &self.common_name)
            .field("remote", &self.connection.remote)
            .finish()
    }
}

/// Turns credentials into a user, and rejects users without a permission.
#[derive(Clone)]
pub(crate) struct Authorizer {
    pub(crate) node: Node,
    pub(crate) tokens: TokenProvider,
    /// Whether the common name of a client certificate is a user name.
    pub(crate) users_by_certificate: bool,
    /// Maximum time to wait until this member has applied the log entry that published a token.
    pub(crate) request_timeout: Duration,
}

impl Authorizer {
    /// Rejects a call with `Credentials::requires_auth` if authentication is disabled.
    pub(crate) fn check_auth_enabled(&self, credentials: &Credentials) -> Result<(), RpcError> {
        if credentials.requires_auth && !self.node.view().is_auth_enabled() {
            // The text differs from etcd's `authentication is not enabled` on purpose: after that
            // error, clients continue without a token.
            let text = "metastore: this port refuses clients while authentication is disabled";
            return Err(RpcError::new(Code::FailedPrecondition, text));
        }
        Ok(())
    }

    /// Resolves when [`Self::check_auth_enabled`] fails. The interceptor uses this to end a stream
    /// that was opened before authentication was disabled.
    pub(crate) async fn wait_auth_disabled(&self, credentials: &Credentials) -> RpcError {
        if !credentials.requires_auth {
            return std::future::pending().await;
        }

        let mut changes = self.node.simple_tokens().subscribe_auth_changes();
        loop {
            if let Err(rpc_error) = self.check_auth_enabled(credentials) {
                return rpc_error;
            }
            if changes.changed().await.is_err() {
                return error::STOPPED;
            }
        }
    }

    /// Returns the user in whose name a request is executed. Returns `None` if authentication is
    /// disabled, or if the client has no credentials.
    pub(crate) async fn caller(
        &self,
        credentials: &Credentials,
    ) -> Result<Option<Caller>, RpcError> {
        if !self.node.view().is_auth_enabled() {
            return Ok(None);
        }

        if let Some(token) = &credentials.token {
            // The future is boxed, because the future of every request would otherwise contain it.
            let caller = Box::pin(self.verify_token(token)).await;
            return caller.map(Some).ok_or_else(|| {
                token::warn_invalid(token);
                error::INVALID_AUTH_TOKEN
            });
        }

        let name = credentials.common_name.as_ref();
        let name = name.filter(|_| self.users_by_certificate);
        Ok(name.map(|name| self.caller_for_user(name)))
    }

    /// Rejects callers without the role root. If authentication is disabled, every caller passes.
    pub(crate) async fn require_root(&self, credentials: &Credentials) -> Result<(), RpcError> {
        let caller = self.caller(credentials).await?;
        Ok(self.node.view().auth().check_root(caller.as_ref())?)
    }

    /// Rejects requests without valid credentials. If authentication is disabled, every request
    /// passes.
    pub(crate) async fn require_authenticated(
        &self,
        credentials: &Credentials,
    ) -> Result<(), RpcError> {
        let caller = self.caller(credentials).await?;
        if self.node.view().is_auth_enabled() && caller.is_none() {
            return Err(error::USER_EMPTY);
        }
        Ok(())
    }

    /// Rejects a caller that lacks the `permission` which the table of RPCs requires for a method.
    pub(crate) async fn authorize(
        &self,
        permission: Permission,
        credentials: &Credentials,
    ) -> Result<(), RpcError> {
        match permission {
            Permission::Root => self.require_root(credentials).await,
            Permission::AnyUser => self.require_authenticated(credentials).await,
            Permission::ByHandler | Permission::Public => Ok(()),
        }
    }

    /// Executes `read` if `check` allows it for the caller. If users or roles have changed during
    /// the read, the result is discarded, and the client gets `AUTH_OLD_REVISION`.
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

    /// Returns the caller for the user `name`, at the current auth revision. That number counts the
    /// changes of users and roles, so a later check can tell that they have changed.
    pub(crate) fn caller_for_user(&self, name: &str) -> Caller {
        Caller {
            user: name.to_owned(),
            auth_revision: self.node.view().auth().revision(),
        }
    }

    /// Verifies a token. Returns its user, or None if the token is invalid or has expired.
    async fn verify_token(&self, token: &HeaderValue) -> Option<Caller> {
        let token = token::text(token)?;
        match &self.tokens {
            TokenProvider::Simple => self.verify_simple_token(token).await,
            TokenProvider::Signed(tokens) => tokens.verify(token).map(|claims| Caller {
                user: claims.user,
                auth_revision: claims.auth_revision,
            }),
            TokenProvider::None => None,
        }
    }

    /// Returns the user of a token, for the log and for the counters of clients. This function does
    /// not wait for a token that another member has just issued. Like any use of a simple token, it
    /// restarts the token's TTL.
    pub(crate) fn known_user(&self, token: &HeaderValue) -> Option<Arc<str>> {
        let token = token::text(token)?;
        match &self.tokens {
            TokenProvider::Simple => {
                let (hash, index) = token::parse(token)?;
                self.node.simple_tokens().user_for_token(&hash, index)
            }
            TokenProvider::Signed(tokens) => Some(tokens.verify(token)?.user.into()),
            TokenProvider::None => None,
        }
    }

    async fn verify_simple_token(&self, token: &str) -> Option<Caller> {
        let (hash, index) = token::parse(token)?;

        // The auth revision is read before the user, so that a deletion of the user in between is
        // detected. The name is filled in below.
        let mut caller = self.caller_for_user("");
        let tokens = self.node.simple_tokens();
        let mut user = tokens.user_for_token(&hash, index);

        if user.is_none() {
            // Another member may have issued the token, and this member may not have applied its
            // log entry yet. That is rare, so the future is boxed: otherwise each request would
            // need memory for it.
            let applied = self.node.wait_applied(index);
            let applied = Box::pin(tokio::time::timeout(self.request_timeout, applied));
            applied.await.ok()?;
            caller = self.caller_for_user("");
            user = tokens.user_for_token(&hash, index);
        }

        caller.user = user?.to_string();
        Some(caller)
    }
}
