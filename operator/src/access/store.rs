//! A client for etcd's Auth API. The controller for users and roles reads with it which users and
//! roles the members have, and executes the calls that `metastore_plan::access` has planned.

use std::collections::BTreeMap;

use metastore_crd::Grant;
use metastore_plan::access::{
    AccessRecord, ActualAccess, AuthCall, ConcurrentChanges, LoginMethod, RangePermissions,
};
use metastore_proto::authpb::permission::Type;
use metastore_proto::authpb::{Permission, UserAddOptions};
use metastore_proto::etcdserverpb::auth_client::AuthClient;
use metastore_proto::etcdserverpb::{
    AuthDisableRequest, AuthEnableRequest, AuthRoleAddRequest, AuthRoleDeleteRequest,
    AuthRoleGetRequest, AuthRoleGrantPermissionRequest, AuthRoleListRequest,
    AuthRoleRevokePermissionRequest, AuthStatusRequest, AuthUserAddRequest,
    AuthUserChangePasswordRequest, AuthUserDeleteRequest, AuthUserGetRequest,
    AuthUserGrantRoleRequest, AuthUserListRequest, AuthUserRevokeRoleRequest, AuthenticateRequest,
};
use tonic::Status;
use tonic::transport::Channel;

use super::secrets::random_password;
use crate::members::MemberClient;

/// Client for the members' users and roles.
pub(super) struct AccessClient {
    client: AuthClient<Channel>,
    /// Whether authentication was enabled when this client connected.
    pub(super) enabled: bool,
    /// The auth revision when this client connected. It grows with every change of users and roles.
    pub(super) revision: u64,
}

/// Errors of calls, by the user or role that the call was about.
#[derive(Default)]
pub(super) struct CallErrors {
    pub(super) users: BTreeMap<String, String>,
    pub(super) roles: BTreeMap<String, String>,
    /// Whether another client changed users or roles at the same time.
    pub(super) has_concurrent_changes: bool,
}

impl AccessClient {
    /// Connects to any reachable member.
    pub(super) async fn open(members: &MemberClient) -> Result<Self, Status> {
        let (client, status) = members.auth().await?;
        Ok(Self {
            client,
            enabled: status.enabled,
            revision: status.auth_revision,
        })
    }

    /// Reads all users with their roles, and all roles with their permissions.
    pub(super) async fn read(&mut self) -> Result<ActualAccess, Status> {
        let mut access = ActualAccess {
            enabled: self.enabled,
            revision: self.revision,
            ..ActualAccess::default()
        };

        let users = self.client.user_list(AuthUserListRequest {}).await?;
        for name in users.into_inner().users {
            let request = AuthUserGetRequest { name: name.clone() };
            let user = self.client.user_get(request).await?.into_inner();
            access.users.insert(name, user.roles.into_iter().collect());
        }

        let roles = self.client.role_list(AuthRoleListRequest {}).await?;
        for role in roles.into_inner().roles {
            let request = AuthRoleGetRequest { role: role.clone() };
            let response = self.client.role_get(request).await?.into_inner();
            access.roles.insert(role, range_permissions(&response.perm));
        }
        Ok(access)
    }

    pub(super) async fn enable(&mut self) -> Result<(), Status> {
        self.client
            .auth_enable(AuthEnableRequest {})
            .await
            .map(drop)
    }

    pub(super) async fn disable(&mut self) -> Result<(), Status> {
        self.client
            .auth_disable(AuthDisableRequest {})
            .await
            .map(drop)
    }

    /// Executes the calls, notes the successful ones in `record`, and returns the errors of the
    /// others. `record` is the operator's list of the users and roles that it has created. It also
    /// gets the resulting auth revision, which tells the next pass whether the passwords are still
    /// correct.
    pub(super) async fn run_calls(
        &mut self,
        calls: &[AuthCall],
        passwords: &BTreeMap<String, String>,
        record: &mut AccessRecord,
    ) -> Result<CallErrors, Status> {
        let mut call_errors = CallErrors::default();
        let mut rejected = Vec::new();
        let mut changes = 0;

        for call in calls {
            if call_errors.blocks_call(call) {
                continue;
            }
            // The result says whether the call has changed anything. A successful call about a role
            // always has.
            let result = match call.user() {
                Some(user) => self.change_user(call, passwords.get(user)).await,
                None => self.change_role(call).await.map(|()| true),
            };
            match result {
                Ok(changed) => {
                    if changed {
                        changes += 1;
                    }
                    record.record_call(call);
                }
                Err(status) => {
                    call_errors.record_error(call, &status);
                    rejected.push(call.clone());
                }
            }
        }

        // Each of these changes has raised the auth revision by one. Any other difference comes
        // from another client.
        let status = self.client.auth_status(AuthStatusRequest {}).await?;
        let revision = status.into_inner().auth_revision;
        call_errors.has_concurrent_changes = revision != self.revision + changes;
        let concurrent_changes = if call_errors.has_concurrent_changes {
            ConcurrentChanges::Present
        } else {
            ConcurrentChanges::Absent
        };
        record.set_revision(revision, concurrent_changes, &rejected);
        Ok(call_errors)
    }

    /// Executes a call that is about a role.
    async fn change_role(&mut self, call: &AuthCall) -> Result<(), Status> {
        let client = &mut self.client;
        match call.clone() {
            AuthCall::AddRole(name) => client.role_add(AuthRoleAddRequest { name }).await.map(drop),
            AuthCall::GrantPermission(name, (key, range_end), grant) => {
                let perm = Some(Permission {
                    perm_type: type_of(grant).into(),
                    key: key.into(),
                    range_end: range_end.into(),
                });
                let request = AuthRoleGrantPermissionRequest { name, perm };
                client.role_grant_permission(request).await.map(drop)
            }
            AuthCall::RevokePermission(role, (key, range_end)) => {
                let request = AuthRoleRevokePermissionRequest {
                    role,
                    key: key.into(),
                    range_end: range_end.into(),
                };
                client.role_revoke_permission(request).await.map(drop)
            }
            AuthCall::DeleteRole(role) => {
                let request = AuthRoleDeleteRequest { role };
                client.role_delete(request).await.map(drop)
            }
            _ => Ok(()),
        }
    }

    /// Executes a call that is about a user. Returns whether the call has raised the members' auth
    /// revision.
    async fn change_user(
        &mut self,
        call: &AuthCall,
        password: Option<&String>,
    ) -> Result<bool, Status> {
        let password = password.cloned().unwrap_or_default();
        let client = &mut self.client;
        match call.clone() {
            AuthCall::AddUser(name, login) => {
                let no_password = login == LoginMethod::Certificate;
                let request = AuthUserAddRequest {
                    name,
                    password,
                    options: Some(UserAddOptions { no_password }),
                    ..AuthUserAddRequest::default()
                };
                client.user_add(request).await?;
            }
            AuthCall::SetPassword(name, login) => {
                let password = match login {
                    // The user is to authenticate only with a certificate from now on. So any
                    // former password is replaced by one that no client knows.
                    LoginMethod::Certificate => random_password(),
                    LoginMethod::Password(_) => password,
                };
                return self.set_password(name, password).await;
            }
            AuthCall::GrantRole(user, role) => {
                let request = AuthUserGrantRoleRequest { user, role };
                client.user_grant_role(request).await?;
            }
            AuthCall::RevokeRole(name, role) => {
                let request = AuthUserRevokeRoleRequest { name, role };
                client.user_revoke_role(request).await?;
            }
            AuthCall::DeleteUser(name) => {
                client.user_delete(AuthUserDeleteRequest { name }).await?;
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Sets a password, and returns whether that was necessary. Setting a password invalidates the
    /// user's tokens, so a correct one is not set again. Only a login shows that it is correct, and
    /// that needs authentication to be enabled. Otherwise the password is always set.
    async fn set_password(&mut self, name: String, password: String) -> Result<bool, Status> {
        let request = AuthenticateRequest {
            name: name.clone(),
            password: password.clone(),
        };
        if self.enabled && self.client.authenticate(request).await.is_ok() {
            return Ok(false);
        }

        let request = AuthUserChangePasswordRequest {
            name,
            password,
            ..AuthUserChangePasswordRequest::default()
        };
        self.client.user_change_password(request).await?;
        Ok(true)
    }
}

impl CallErrors {
    /// Returns whether a call must be skipped after these errors. A user for which a call has
    /// failed gets no roles, because it may still have a password that another client has set.
    fn blocks_call(&self, call: &AuthCall) -> bool {
        matches!(call, AuthCall::GrantRole(user, _) if self.users.contains_key(user))
    }

    /// Records the first error of a user or role: later ones may be its consequence.
    fn record_error(&mut self, call: &AuthCall, status: &Status) {
        tracing::warn!(%call, error = status.message(), "the members rejected a change of users or roles");
        let message = || format!("{call}: {}", status.message());
        if let Some(user) = call.user() {
            self.users.entry(user.to_owned()).or_insert_with(message);
        }
        if let Some(role) = call.role() {
            self.roles.entry(role.to_owned()).or_insert_with(message);
        }
    }
}

fn range_permissions(permissions: &[Permission]) -> RangePermissions {
    let entry = |permission: &Permission| {
        let grant = match permission.perm_type() {
            Type::Read => Grant::Read,
            Type::Write => Grant::Write,
            Type::Readwrite => Grant::ReadWrite,
        };
        (
            (permission.key.to_vec(), permission.range_end.to_vec()),
            grant,
        )
    };
    permissions.iter().map(entry).collect()
}

fn type_of(grant: Grant) -> Type {
    match grant {
        Grant::Read => Type::Read,
        Grant::Write => Type::Write,
        Grant::ReadWrite => Type::Readwrite,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_that_could_not_be_adopted_get_no_role() {
        let mut call_errors = CallErrors::default();
        let unavailable = Status::unavailable("no answer");
        call_errors.record_error(&AuthCall::DeleteUser("ann".into()), &unavailable);
        let grant = |user: &str| AuthCall::GrantRole(user.into(), "app".into());
        assert!(call_errors.blocks_call(&grant("ann")));
        assert!(!call_errors.blocks_call(&grant("bob")));
        assert!(!call_errors.blocks_call(&AuthCall::RevokeRole("ann".into(), "app".into())));
    }
}
