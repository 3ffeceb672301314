//! The handlers of the Auth service, which manage users and roles, and issue tokens. They follow
//! etcd's `server/etcdserver/api/v3rpc/auth.go` and `server/etcdserver/v3_server.go`.
//!
//! A change is proposed to raft, and the state machine checks the caller's permission when it
//! applies the change. A query reads this member's state after a read barrier.
//!
//! Guarantees: a change is one log entry. The log contains only hashes of passwords and tokens.

mod password;

use std::sync::Arc;
use std::time::Instant;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use metastore_grpc::{EncodedMessage, decode};
use metastore_node::{Node, RequestKind, SimpleTokens};
use metastore_proto::authpb::{Permission, User, permission::Type};
use metastore_proto::commandpb::command::Request;
use metastore_proto::commandpb::{Caller, UserAdd, UserPassword};
use metastore_proto::description::Described;
use metastore_proto::etcdserverpb::{
    AuthRoleGetRequest, AuthRoleGetResponse, AuthRoleListResponse, AuthStatusResponse,
    AuthUserAddRequest, AuthUserChangePasswordRequest, AuthUserGetRequest, AuthUserGetResponse,
    AuthUserListResponse, AuthenticateRequest, AuthenticateResponse,
};
use metastore_state_machine::{Auth, ROOT_ROLE, Response};
use prost::Message;

use super::reply::{Reply, current_header};
use super::response_writer::ResponseWriter;
use super::write_submitter::WriteSubmitter;
use crate::caller::{Authorizer, Credentials};
use crate::error::{self, RpcError, unexpected_response_error};
use crate::metrics::Metrics;
use crate::token::{SimpleTokenSecret, TokenClaims, TokenProvider};
use password::Password;

pub(super) use password::{HighestCost, PasswordHasher};

/// Maximum number of times that a password check is repeated, because users or roles have changed
/// meanwhile.
const MAX_AUTH_RETRIES: usize = 16;
/// Maximum length of the name of an unknown user in the log.
const MAX_UNKNOWN_NAME_BYTES: usize = 256;

pub(super) struct AuthService {
    pub(super) node: Node,
    pub(super) authorizer: Authorizer,
    pub(super) submitter: WriteSubmitter,
    pub(super) metrics: Arc<Metrics>,
    pub(super) password_hasher: PasswordHasher,
    pub(super) highest_cost: Arc<HighestCost>,
}

impl AuthService {
    pub(super) async fn enable(&self, credentials: &Credentials, message: Bytes) -> Reply {
        self.change(credentials, Request::AuthEnable, message).await
    }

    pub(super) async fn disable(&self, credentials: &Credentials, message: Bytes) -> Reply {
        self.change(credentials, Request::AuthDisable, message)
            .await
    }

    pub(super) async fn user_add(&self, credentials: &Credentials, message: Bytes) -> Reply {
        let size = message.len();
        let request = Request::UserAdd(self.new_user(credentials, decode(message)?).await?);
        self.commit(credentials, request, size).await
    }

    pub(super) async fn change_password(&self, credentials: &Credentials, message: Bytes) -> Reply {
        let size = message.len();
        let password = self.new_password(credentials, decode(message)?).await?;
        let request = Request::UserPassword(password);
        self.commit(credentials, request, size).await
    }

    pub(super) async fn user_delete(&self, credentials: &Credentials, message: Bytes) -> Reply {
        self.change(credentials, Request::UserDelete, message).await
    }

    pub(super) async fn user_grant(&self, credentials: &Credentials, message: Bytes) -> Reply {
        self.change(credentials, Request::UserGrantRole, message)
            .await
    }

    pub(super) async fn user_revoke(&self, credentials: &Credentials, message: Bytes) -> Reply {
        self.change(credentials, Request::UserRevokeRole, message)
            .await
    }

    pub(super) async fn role_add(&self, credentials: &Credentials, message: Bytes) -> Reply {
        self.change(credentials, Request::RoleAdd, message).await
    }

    pub(super) async fn role_delete(&self, credentials: &Credentials, message: Bytes) -> Reply {
        self.change(credentials, Request::RoleDelete, message).await
    }

    pub(super) async fn role_grant(&self, credentials: &Credentials, message: Bytes) -> Reply {
        self.change(credentials, Request::RoleGrantPermission, message)
            .await
    }

    pub(super) async fn role_revoke(&self, credentials: &Credentials, message: Bytes) -> Reply {
        self.change(credentials, Request::RoleRevokePermission, message)
            .await
    }

    /// Commits a change whose command is the client's message. `request` is the variant of the
    /// command for that message.
    async fn change<T: Message + Default + Described>(
        &self,
        credentials: &Credentials,
        request: fn(T) -> Request,
        message: Bytes,
    ) -> Reply {
        // The message is copied, because a role keeps the keys of a permission, and would keep the
        // buffer of the request with them.
        let request = request(decode(Bytes::copy_from_slice(&message))?);
        self.commit(credentials, request, message.len()).await
    }

    /// Commits a change of users or roles. The response has only a header.
    async fn commit(&self, credentials: &Credentials, request: Request, size: usize) -> Reply {
        let applied = self.submitter.propose(credentials, request, size).await?;
        Ok(ResponseWriter::new(&self.node.header(applied.revision)).finish())
    }

    /// Converts a request to add a user to its command, which has a hash instead of the password.
    async fn new_user(
        &self,
        credentials: &Credentials,
        request: AuthUserAddRequest,
    ) -> Result<UserAdd, RpcError> {
        let has_no_password = request.options.is_some_and(|options| options.no_password);
        let password = if has_no_password {
            ""
        } else {
            &request.password
        };
        self.authorize_password_hashing(credentials, password)
            .await?;

        let password_hash = if has_no_password {
            Bytes::new()
        } else {
            self.password_hasher.hash(request.password).await?
        };
        Ok(UserAdd {
            name: request.name,
            password_hash,
            options: request.options,
        })
    }

    /// Converts a request to change a password to its command. The client sends either the password
    /// or its hash.
    async fn new_password(
        &self,
        credentials: &Credentials,
        request: AuthUserChangePasswordRequest,
    ) -> Result<UserPassword, RpcError> {
        let auth = self
            .authorize_password_hashing(credentials, &request.password)
            .await?;

        let password_hash = if request.password.is_empty() {
            let user = auth.user(&request.name).ok_or(error::USER_NOT_FOUND)?;
            validate_client_hash(user, &request.hashed_password)?
        } else {
            self.password_hasher.hash(request.password).await?
        };
        Ok(UserPassword {
            name: request.name,
            password_hash,
        })
    }

    /// Allows only root to cause the work of hashing a password, and returns the users and roles.
    /// The state machine checks the permission again when it applies the command. As in etcd, a
    /// password that is too long is rejected before the permission is checked.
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

    /// Waits for a read barrier, and returns the users and roles, and the caller.
    async fn auth_state_and_caller(
        &self,
        credentials: &Credentials,
    ) -> Result<(Arc<Auth>, Option<Caller>), RpcError> {
        self.node.read_barrier().await?;
        let caller = self.authorizer.caller(credentials).await?;
        Ok((self.node.view().auth(), caller))
    }

    /// Answers a query with `respond`, which gets the current users and roles, and the caller.
    async fn query(
        &self,
        credentials: &Credentials,
        kind: RequestKind,
        respond: impl FnOnce(&Auth, Option<&Caller>) -> Reply,
    ) -> Reply {
        let since = Instant::now();
        let permissions = self.auth_state_and_caller(credentials).await;
        let result = permissions.and_then(|(auth, caller)| respond(&auth, caller.as_ref()));
        self.metrics.record_request(kind, result.is_ok(), since);
        result
    }

    pub(super) async fn status(&self, credentials: &Credentials, _: Bytes) -> Reply {
        let respond = |auth: &Auth, _: Option<&Caller>| {
            Ok(EncodedMessage::encode(&AuthStatusResponse {
                header: Some(current_header(&self.node)),
                enabled: auth.is_enabled(),
                auth_revision: auth.revision(),
            }))
        };
        self.query(credentials, RequestKind::AuthStatus, respond)
            .await
    }

    /// Returns the roles of a user. Every user may query itself; only root may query others.
    pub(super) async fn user_get(&self, credentials: &Credentials, message: Bytes) -> Reply {
        let request: AuthUserGetRequest = decode(message)?;
        let respond = |auth: &Auth, caller: Option<&Caller>| {
            if name_of(caller) != request.name {
                auth.check_root(caller)?;
            }
            let user = auth.user(&request.name).ok_or(error::USER_NOT_FOUND)?;
            Ok(EncodedMessage::encode(&AuthUserGetResponse {
                header: Some(current_header(&self.node)),
                roles: user.roles.clone(),
            }))
        };
        self.query(credentials, RequestKind::AuthUserGet, respond)
            .await
    }

    pub(super) async fn user_list(&self, credentials: &Credentials, _: Bytes) -> Reply {
        let respond = |auth: &Auth, caller: Option<&Caller>| {
            auth.check_root(caller)?;
            Ok(EncodedMessage::encode(&AuthUserListResponse {
                header: Some(current_header(&self.node)),
                users: auth.users().map(|(name, _)| name.to_owned()).collect(),
            }))
        };
        self.query(credentials, RequestKind::AuthUserList, respond)
            .await
    }

    /// Returns the permissions of a role. Every user may query its own roles; only root may query
    /// others. The role root has all permissions, whatever was granted to it.
    pub(super) async fn role_get(&self, credentials: &Credentials, message: Bytes) -> Reply {
        let request: AuthRoleGetRequest = decode(message)?;
        let respond = |auth: &Auth, caller: Option<&Caller>| {
            let user = auth.user(name_of(caller));
            if !user.is_some_and(|user| user.roles.contains(&request.role)) {
                auth.check_root(caller)?;
            }

            let role = auth.role(&request.role).ok_or(error::ROLE_NOT_FOUND)?;
            let perm = if request.role == ROOT_ROLE {
                vec![root_permission()]
            } else {
                role.key_permission.clone()
            };
            Ok(EncodedMessage::encode(&AuthRoleGetResponse {
                header: Some(current_header(&self.node)),
                perm,
            }))
        };
        self.query(credentials, RequestKind::AuthRoleGet, respond)
            .await
    }

    pub(super) async fn role_list(&self, credentials: &Credentials, _: Bytes) -> Reply {
        let respond = |auth: &Auth, caller: Option<&Caller>| {
            auth.check_root(caller)?;
            Ok(EncodedMessage::encode(&AuthRoleListResponse {
                header: Some(current_header(&self.node)),
                roles: auth.roles().map(|(name, _)| name.to_owned()).collect(),
            }))
        };
        self.query(credentials, RequestKind::AuthRoleList, respond)
            .await
    }

    /// Issues a token for a password. An unknown user gets the same error as a wrong password,
    /// after the same time.
    pub(super) async fn authenticate(&self, credentials: &Credentials, message: Bytes) -> Reply {
        let AuthenticateRequest { mut name, password } = decode(message.clone())?;
        let password = Password::new(password);

        // The only voter, whose files are gone, is the last copy of the data. Raft has stopped
        // there, and the state cannot change any more, so no read barrier is needed.
        if !self.node.is_last_copy() {
            self.node.read_barrier().await?;
        }

        // The name can be very long, and so far the message has kept it counted in the budget for
        // requests. The check of the password can wait for a long time, so the message is dropped
        // now. To limit the memory that is no longer counted, the name is shortened below unless it
        // belongs to an existing user.
        drop(message);

        for _ in 0..MAX_AUTH_RETRIES {
            let auth = self.node.view().auth();
            if !auth.is_enabled() {
                return Err(error::AUTH_NOT_ENABLED);
            }

            let user = auth.user(&name);
            if user.is_none() {
                name = name[..name.floor_char_boundary(MAX_UNKNOWN_NAME_BYTES)].to_owned();
            }

            // A failed check is made to last as long as one against the most expensive hash of any
            // user. `highest_cost` finds the bcrypt cost of that hash.
            let highest_cost = self.highest_cost.clone();
            let users = auth.clone();
            let matches =
                self.password_hasher
                    .verify(password.clone(), user.and_then(hash_of), move || {
                        highest_cost.of(&users)
                    });
            if !matches.await? {
                if user.is_some() {
                    tracing::info!(user_name = name, "invalid password");
                }
                tracing::warn!(
                    user = name,
                    error = "auth: authentication failed, invalid user ID or password",
                    "invalid authentication was requested"
                );
                return Err(error::AUTH_FAILED);
            }

            // If users or roles have changed during the check, the password is checked again.
            match self.token(credentials, &name, auth.revision()).await {
                Err(rpc_error) if rpc_error == error::AUTH_OLD_REVISION => {}
                token => {
                    return Ok(EncodedMessage::encode(&AuthenticateResponse {
                        token: token?,
                        header: Some(current_header(&self.node)),
                    }));
                }
            }
        }
        Err(error::AUTH_OLD_REVISION)
    }

    /// Issues a token to a user whose password was correct at this auth revision.
    async fn token(
        &self,
        credentials: &Credentials,
        user: &str,
        auth_revision: u64,
    ) -> Result<String, RpcError> {
        let user = user.to_owned();
        let secret = match &self.authorizer.tokens {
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

        // The last copy (see `authenticate`) cannot write to the log, so only this member stores
        // the token. The index 0 in the token stands for no log entry.
        if self.node.is_last_copy() {
            let auth = self.node.view().auth();
            if auth.revision() != auth_revision {
                return Err(error::AUTH_OLD_REVISION);
            }
            self.node
                .simple_tokens()
                .insert_local(&auth, &user, &secret.hash());
            return Ok(secret.into_token(0));
        }

        // A simple token is published to all members through the log. The command is proposed
        // without a caller, so it does not depend on any token that the client may have sent.
        let request = SimpleTokens::new_authentication(user, &secret.hash(), auth_revision);
        let request = Request::Authentication(request);
        let anonymous = Credentials {
            token: None,
            common_name: None,
            requires_auth: false,
            connection: credentials.connection.clone(),
        };
        let applied = self.submitter.propose(&anonymous, request, 0).await?;
        match applied.response {
            Response::Authentication { index } => Ok(secret.into_token(index)),
            other => Err(unexpected_response_error(&other)),
        }
    }
}

fn name_of(caller: Option<&Caller>) -> &str {
    caller.map_or("", |caller| &caller.user)
}

/// Validates a hash that a client sends instead of a password (etcd: `selectPassword`). A user
/// without a password stays without one.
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
    let has_no_password = user.options.is_some_and(|options| options.no_password);
    (!has_no_password).then(|| user.password.clone())
}

/// Returns the permission to read and write all keys.
fn root_permission() -> Permission {
    Permission {
        perm_type: Type::Readwrite.into(),
        key: Bytes::new(),
        range_end: Bytes::from_static(&[0]),
    }
}
