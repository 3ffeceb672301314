//! The Auth service (`server/etcdserver/api/v3rpc/auth.go`, `server/etcdserver/v3_server.go`).
//!
//! Guarantees: a change is one log entry. The log contains only hashes of passwords and tokens.

use std::sync::Arc;
use std::time::Instant;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use metastore_node::SimpleTokens;
use metastore_proto::authpb::{Permission, User, permission::Type};
use metastore_proto::commandpb::command::Request;
use metastore_proto::commandpb::{Caller, UserAdd, UserPassword};
use metastore_proto::etcdserverpb::{
    AuthRoleGetRequest, AuthRoleGetResponse, AuthRoleListResponse, AuthStatusResponse,
    AuthUserAddRequest, AuthUserChangePasswordRequest, AuthUserGetRequest, AuthUserGetResponse,
    AuthUserListResponse, AuthenticateRequest, AuthenticateResponse,
};
use metastore_state_machine::{Auth, ROOT_ROLE, Response};

use crate::caller::Credentials;
use crate::client_api::ClientApi;
use crate::encoded::{EncodedMessage, ResponseWriter};
use crate::error::{self, RpcError};
use crate::grpc::{Method, decode};
use crate::kv::unexpected_response_error;
use crate::metrics::RequestKind as Kind;
use crate::password::{self, cost_of};
use crate::token::{SimpleTokenSecret, TokenClaims, TokenProvider};

/// Maximum number of times that a password check is repeated, because users or roles have changed meanwhile.
const MAX_AUTH_RETRIES: usize = 16;

impl ClientApi {
    /// Handles the methods that change users and roles. Each response has only a header.
    pub(crate) async fn change_auth(
        &self,
        method: Method,
        credentials: &Credentials,
        message: Bytes,
    ) -> Result<EncodedMessage, RpcError> {
        let size = message.len();
        let (kind, request) = match method {
            Method::AuthEnable => (Kind::AuthEnable, Request::AuthEnable(decode(message)?)),
            Method::AuthDisable => (Kind::AuthDisable, Request::AuthDisable(decode(message)?)),
            Method::UserAdd => {
                let user = self.new_user(credentials, decode(message)?).await?;
                (Kind::AuthUserAdd, Request::UserAdd(user))
            }
            Method::UserChangePassword => {
                let password = self.new_password(credentials, decode(message)?).await?;
                (
                    Kind::AuthUserChangePassword,
                    Request::UserPassword(password),
                )
            }
            Method::UserDelete => (Kind::AuthUserDelete, Request::UserDelete(decode(message)?)),
            Method::UserGrantRole => (
                Kind::AuthUserGrantRole,
                Request::UserGrantRole(decode(message)?),
            ),
            Method::UserRevokeRole => (
                Kind::AuthUserRevokeRole,
                Request::UserRevokeRole(decode(message)?),
            ),
            Method::RoleAdd => (Kind::AuthRoleAdd, Request::RoleAdd(decode(message)?)),
            Method::RoleDelete => (Kind::AuthRoleDelete, Request::RoleDelete(decode(message)?)),
            Method::RoleGrantPermission => {
                let request = Request::RoleGrantPermission(decode(message)?);
                (Kind::AuthRoleGrantPermission, request)
            }
            Method::RoleRevokePermission => {
                let request = Request::RoleRevokePermission(decode(message)?);
                (Kind::AuthRoleRevokePermission, request)
            }
            other => return Err(RpcError::unimplemented(other.name())),
        };
        let applied = self.propose(credentials, kind, request, size).await?;
        Ok(ResponseWriter::new(&self.node.header(applied.revision)).finish())
    }

    async fn new_user(
        &self,
        credentials: &Credentials,
        request: AuthUserAddRequest,
    ) -> Result<UserAdd, RpcError> {
        let has_none = request.options.is_some_and(|options| options.no_password);
        let password = if has_none { "" } else { &request.password };
        self.authorize_password_hashing(credentials, password)
            .await?;
        let password_hash = match has_none {
            true => Bytes::new(),
            false => self.password_hasher.hash(request.password).await?,
        };
        Ok(UserAdd {
            name: request.name,
            password_hash,
            options: request.options,
        })
    }

    async fn new_password(
        &self,
        credentials: &Credentials,
        request: AuthUserChangePasswordRequest,
    ) -> Result<UserPassword, RpcError> {
        let auth = self
            .authorize_password_hashing(credentials, &request.password)
            .await?;
        let password_hash = match request.password.is_empty() {
            true => {
                let user = auth.user(&request.name).ok_or(error::USER_NOT_FOUND)?;
                validate_client_hash(user, &request.hashed_password)?
            }
            false => self.password_hasher.hash(request.password).await?,
        };
        Ok(UserPassword {
            name: request.name,
            password_hash,
        })
    }

    /// Allows only root to cause the work of hashing a password; applying the command checks this again. As in etcd,
    /// invalid passwords are rejected before that check.
    async fn authorize_password_hashing(
        &self,
        credentials: &Credentials,
        password: &str,
    ) -> Result<Arc<Auth>, RpcError> {
        password::check_length(password)?;
        let (auth, caller) = self.auth_state_and_caller(credentials).await?;
        auth.check_root(caller.as_ref())?;
        Ok(auth)
    }

    /// Returns users and roles after a linearizable read, and the caller.
    async fn auth_state_and_caller(
        &self,
        credentials: &Credentials,
    ) -> Result<(Arc<Auth>, Option<Caller>), RpcError> {
        self.node.read_barrier().await?;
        let caller = self.caller(credentials).await?;
        Ok((self.node.view().auth(), caller))
    }

    /// Handles a query of users and roles.
    async fn handle_auth_query(
        &self,
        credentials: &Credentials,
        kind: Kind,
        respond: impl FnOnce(&Auth, Option<&Caller>) -> Result<EncodedMessage, RpcError>,
    ) -> Result<EncodedMessage, RpcError> {
        let since = Instant::now();
        let permissions = self.auth_state_and_caller(credentials).await;
        let result = permissions.and_then(|(auth, caller)| respond(&auth, caller.as_ref()));
        self.metrics.timing.request(kind, result.is_ok(), since);
        result
    }

    /// Auth.AuthStatus.
    pub(crate) async fn auth_status(
        &self,
        credentials: &Credentials,
    ) -> Result<EncodedMessage, RpcError> {
        let respond = |auth: &Auth, _: Option<&Caller>| {
            Ok(EncodedMessage::encode(&AuthStatusResponse {
                header: Some(self.current_header()),
                enabled: auth.is_enabled(),
                auth_revision: auth.revision(),
            }))
        };
        self.handle_auth_query(credentials, Kind::AuthStatus, respond)
            .await
    }

    /// Auth.UserGet. Every user can query itself.
    pub(crate) async fn user_get(
        &self,
        credentials: &Credentials,
        message: Bytes,
    ) -> Result<EncodedMessage, RpcError> {
        let request: AuthUserGetRequest = decode(message)?;
        let respond = |auth: &Auth, caller: Option<&Caller>| {
            if name_of(caller) != request.name {
                auth.check_root(caller)?;
            }
            let user = auth.user(&request.name).ok_or(error::USER_NOT_FOUND)?;
            Ok(EncodedMessage::encode(&AuthUserGetResponse {
                header: Some(self.current_header()),
                roles: user.roles.clone(),
            }))
        };
        self.handle_auth_query(credentials, Kind::AuthUserGet, respond)
            .await
    }

    /// Auth.UserList.
    pub(crate) async fn user_list(
        &self,
        credentials: &Credentials,
    ) -> Result<EncodedMessage, RpcError> {
        let respond = |auth: &Auth, caller: Option<&Caller>| {
            auth.check_root(caller)?;
            Ok(EncodedMessage::encode(&AuthUserListResponse {
                header: Some(self.current_header()),
                users: auth.users().map(|(name, _)| name.to_owned()).collect(),
            }))
        };
        self.handle_auth_query(credentials, Kind::AuthUserList, respond)
            .await
    }

    /// Auth.RoleGet. Every user can query its own roles. The role root has all permissions, whatever was granted to it.
    pub(crate) async fn role_get(
        &self,
        credentials: &Credentials,
        message: Bytes,
    ) -> Result<EncodedMessage, RpcError> {
        let request: AuthRoleGetRequest = decode(message)?;
        let respond = |auth: &Auth, caller: Option<&Caller>| {
            let user = auth.user(name_of(caller));
            if !user.is_some_and(|user| user.roles.contains(&request.role)) {
                auth.check_root(caller)?;
            }
            let role = auth.role(&request.role).ok_or(error::ROLE_NOT_FOUND)?;
            let perm = match request.role == ROOT_ROLE {
                true => vec![root_permission()],
                false => role.key_permission.clone(),
            };
            Ok(EncodedMessage::encode(&AuthRoleGetResponse {
                header: Some(self.current_header()),
                perm,
            }))
        };
        self.handle_auth_query(credentials, Kind::AuthRoleGet, respond)
            .await
    }

    /// Auth.RoleList.
    pub(crate) async fn role_list(
        &self,
        credentials: &Credentials,
    ) -> Result<EncodedMessage, RpcError> {
        let respond = |auth: &Auth, caller: Option<&Caller>| {
            auth.check_root(caller)?;
            Ok(EncodedMessage::encode(&AuthRoleListResponse {
                header: Some(self.current_header()),
                roles: auth.roles().map(|(name, _)| name.to_owned()).collect(),
            }))
        };
        self.handle_auth_query(credentials, Kind::AuthRoleList, respond)
            .await
    }

    /// Auth.Authenticate: issues a token for a password. An unknown user gets the same error as a wrong password, after
    /// the same time.
    pub(crate) async fn authenticate(&self, message: Bytes) -> Result<EncodedMessage, RpcError> {
        let AuthenticateRequest { name, password } = decode(message)?;
        self.node.read_barrier().await?;
        for _ in 0..MAX_AUTH_RETRIES {
            let auth = self.node.view().auth();
            if !auth.is_enabled() {
                return Err(error::AUTH_NOT_ENABLED);
            }
            let hash = auth.user(&name).and_then(hash_of);
            let users = auth.clone();
            let highest_cost = move || {
                let hashes = users.users().map(|(_, user)| &user.password);
                hashes.filter_map(|hash| cost_of(hash)).max()
            };
            let matches = self
                .password_hasher
                .verify(password.clone(), hash, highest_cost);
            if !matches.await? {
                if auth.user(&name).is_some() {
                    tracing::info!(user_name = name, "invalid password");
                }
                tracing::warn!(
                    user = name,
                    error = "auth: authentication failed, invalid user ID or password",
                    "invalid authentication was requested"
                );
                return Err(error::AUTH_FAILED);
            }
            match self.token(&name, auth.revision()).await {
                Err(rpc_error) if rpc_error == error::AUTH_OLD_REVISION => {}
                token => {
                    return Ok(EncodedMessage::encode(&AuthenticateResponse {
                        token: token?,
                        header: Some(self.current_header()),
                    }));
                }
            }
        }
        Err(error::AUTH_OLD_REVISION)
    }

    /// Issues a token to a user whose password was correct at this auth revision.
    async fn token(&self, user: &str, auth_revision: u64) -> Result<String, RpcError> {
        let user = user.to_owned();
        let secret = match &self.options.tokens {
            TokenProvider::Simple => SimpleTokenSecret::new().map_err(RpcError::unknown)?,
            TokenProvider::Signed(tokens) => {
                let claims = TokenClaims {
                    user,
                    auth_revision,
                };
                return tokens.sign(&claims).map_err(RpcError::unknown);
            }
            TokenProvider::None => return Err(error::AUTH_FAILED),
        };
        let request = SimpleTokens::new_authentication(user, &secret.hash(), auth_revision);
        let request = Request::Authentication(request);
        let anonymous = Credentials::default();
        let applied = self
            .propose(&anonymous, Kind::Authenticate, request, 0)
            .await?;
        match applied.response {
            Response::Authentication { index } => Ok(secret.into_token(index)),
            other => Err(unexpected_response_error(&other)),
        }
    }
}

fn name_of(caller: Option<&Caller>) -> &str {
    caller.map_or("", |caller| &caller.user)
}

/// Validates a hash that a client sends instead of a password (etcd: `selectPassword`). A user without a password stays
/// without one.
fn validate_client_hash(user: &User, hash: &str) -> Result<Bytes, RpcError> {
    if hash_of(user).is_none() {
        return Ok(Bytes::new());
    }
    // Go's decoder ignores line breaks.
    let hash = BASE64.decode(hash.replace(['\r', '\n'], ""));
    let hash = hash.map_err(|_| error::NO_PASSWORD_USER)?;
    Ok(hash.into())
}

/// Returns the hash of a user's password, or None if it can authenticate only with a certificate.
fn hash_of(user: &User) -> Option<Bytes> {
    let has_none = user.options.is_some_and(|options| options.no_password);
    (!has_none).then(|| user.password.clone())
}

/// The permission that the role root has.
fn root_permission() -> Permission {
    Permission {
        perm_type: Type::Readwrite.into(),
        key: Bytes::new(),
        range_end: Bytes::from_static(&[0]),
    }
}
