//! Applies the commands of the log that change users, roles and permissions (etcd:
//! `server/auth/store.go`). The state machine has already verified the caller's permission.
//!
//! Each command validates its request, and then builds an [`AuthUpdate`]. That writes the changed
//! rows in one transaction of the store, and publishes a new immutable [`Auth`]. The *auth
//! revision* counts these changes, except the enabling of authentication. A caller carries the auth
//! revision at which it was authenticated, and must authenticate again once the current one is
//! greater. Each change is logged with etcd's message, and never with a password.

use std::sync::Arc;

use metastore_proto::authpb::{Permission, Role, User};
use metastore_proto::commandpb::{Authentication, UserAdd, UserPassword};
use metastore_proto::etcdserverpb::{
    AuthRoleAddRequest, AuthRoleDeleteRequest, AuthRoleGrantPermissionRequest,
    AuthRoleRevokePermissionRequest, AuthUserDeleteRequest, AuthUserGrantRoleRequest,
    AuthUserRevokeRoleRequest,
};
use prost::Message;

use crate::auth::{Auth, ROOT_ROLE, ROOT_USER, is_root};
use crate::outcome::ApplyResult;
use crate::{Error, LogPosition, Response, StateMachine, system_rows};

/// Enables authentication. The user root must exist and have the role root.
pub(super) fn enable(machine: &mut StateMachine) -> ApplyResult {
    let auth = machine.tables.auth.load_full();
    if auth.enabled {
        tracing::info!("authentication is already enabled; ignored auth enable request");
        return Ok(machine.respond(Response::Empty));
    }
    let root = auth.user(ROOT_USER).ok_or(Error::RootUserNotFound)?;
    if !is_root(root) {
        return Err(Error::RootRoleNotFound.into());
    }

    // The auth revision does not change, because tokens and permissions remain valid.
    let mut change = AuthUpdate::of(&auth);
    change.next.enabled = true;
    change
        .rows
        .push((system_rows::AUTH_ENABLED.to_vec(), Some(Vec::new())));
    tracing::info!("enabled authentication");
    change.write(machine)
}

/// Disables authentication, so that every client is allowed to do everything.
pub(super) fn disable(machine: &mut StateMachine) -> ApplyResult {
    let auth = machine.tables.auth.load_full();
    if !auth.enabled {
        return Ok(machine.respond(Response::Empty));
    }
    let mut change = AuthUpdate::of(&auth);
    change.next.enabled = false;
    change.rows.push((system_rows::AUTH_ENABLED.to_vec(), None));
    tracing::info!("disabled authentication");
    change.commit(machine)
}

/// Applies the authentication of a user. A member has checked the password before it proposed the
/// command. That check counts only if users and roles have not changed since, so its auth revision
/// must still be the current one.
pub(super) fn authenticate(
    machine: &mut StateMachine,
    position: LogPosition,
    request: &Authentication,
) -> ApplyResult {
    let auth = machine.tables.auth.load();
    if !auth.enabled {
        return Err(Error::AuthNotEnabled.into());
    }
    if request.auth_revision != auth.revision {
        return Err(Error::OldAuthRevision.into());
    }
    if auth.user(&request.user).is_none_or(has_no_password) {
        return Err(Error::AuthenticationFailed.into());
    }
    // The proposer builds the token from the index of this entry.
    let index = position.index;
    Ok(machine.respond(Response::Authentication { index }))
}

pub(super) fn user_add(machine: &mut StateMachine, request: &UserAdd) -> ApplyResult {
    if request.name.is_empty() {
        return Err(Error::UserEmpty.into());
    }
    let auth = machine.tables.auth.load_full();
    if auth.user(&request.name).is_some() {
        return Err(Error::UserExists.into());
    }

    let user = User {
        name: request.name.clone().into(),
        password: request.password_hash.clone(),
        roles: Vec::new(),
        options: Some(request.options.unwrap_or_default()),
    };
    tracing::info!(user_name = request.name, "added a user");
    let mut change = AuthUpdate::of(&auth);
    change.set_user(&request.name, user);
    change.commit(machine)
}

pub(super) fn user_password(machine: &mut StateMachine, request: &UserPassword) -> ApplyResult {
    let auth = machine.tables.auth.load_full();
    let mut user = auth.user(&request.name).ok_or(Error::UserNotFound)?.clone();
    // A user that was created without a password cannot get one.
    user.password = if has_no_password(&user) {
        bytes::Bytes::new()
    } else {
        request.password_hash.clone()
    };
    tracing::info!(
        user_name = request.name,
        user_roles = ?user.roles,
        "changed a password of a user"
    );
    let mut change = AuthUpdate::of(&auth);
    change.set_user(&request.name, user);
    change.commit(machine)
}

pub(super) fn user_delete(
    machine: &mut StateMachine,
    request: &AuthUserDeleteRequest,
) -> ApplyResult {
    let auth = machine.tables.auth.load_full();
    if auth.enabled && request.name == ROOT_USER {
        tracing::error!(user_name = ROOT_USER, "cannot delete 'root' user");
        return Err(Error::InvalidAuthManagement.into());
    }
    let user = auth.user(&request.name).ok_or(Error::UserNotFound)?;
    tracing::info!(user_name = request.name, user_roles = ?user.roles, "deleted a user");
    let mut change = AuthUpdate::of(&auth);
    change.next.remove_user(&request.name);
    change
        .rows
        .push((system_rows::user_name(&request.name), None));
    change.commit(machine)
}

/// Grants a role to a user. Nothing changes if the user already has it. The role root does not have
/// to exist.
pub(super) fn user_grant_role(
    machine: &mut StateMachine,
    request: &AuthUserGrantRoleRequest,
) -> ApplyResult {
    let auth = machine.tables.auth.load_full();
    let mut user = auth.user(&request.user).ok_or(Error::UserNotFound)?.clone();
    if request.role != ROOT_ROLE && auth.role(&request.role).is_none() {
        return Err(Error::RoleNotFound.into());
    }
    if user.roles.contains(&request.role) {
        tracing::warn!(
            user_name = request.user,
            user_roles = ?user.roles,
            duplicate_role_name = request.role,
            "ignored grant role request to a user"
        );
        return Ok(machine.respond(Response::Empty));
    }

    user.roles.push(request.role.clone());
    user.roles.sort_unstable();
    tracing::info!(
        user_name = request.user,
        user_roles = ?user.roles,
        added_role_name = request.role,
        "granted a role to a user"
    );

    let mut change = AuthUpdate::of(&auth);
    change.set_user(&request.user, user);
    change.commit(machine)
}

pub(super) fn user_revoke_role(
    machine: &mut StateMachine,
    request: &AuthUserRevokeRoleRequest,
) -> ApplyResult {
    let auth = machine.tables.auth.load_full();
    if auth.enabled && request.name == ROOT_USER && request.role == ROOT_ROLE {
        tracing::error!(
            user_name = ROOT_USER,
            role_name = ROOT_ROLE,
            "'root' user cannot revoke 'root' role"
        );
        return Err(Error::InvalidAuthManagement.into());
    }
    let mut user = auth.user(&request.name).ok_or(Error::UserNotFound)?.clone();
    if !user.roles.contains(&request.role) {
        return Err(Error::RoleNotGranted.into());
    }

    let old_user_roles = user.roles.clone();
    user.roles.retain(|role| *role != request.role);
    tracing::info!(
        user_name = request.name,
        ?old_user_roles,
        new_user_roles = ?user.roles,
        revoked_role_name = request.role,
        "revoked a role from a user"
    );

    let mut change = AuthUpdate::of(&auth);
    change.set_user(&request.name, user);
    change.commit(machine)
}

pub(super) fn role_add(machine: &mut StateMachine, request: &AuthRoleAddRequest) -> ApplyResult {
    if request.name.is_empty() {
        return Err(Error::RoleEmpty.into());
    }
    let auth = machine.tables.auth.load_full();
    if auth.role(&request.name).is_some() {
        return Err(Error::RoleExists.into());
    }
    let role = Role {
        name: request.name.clone().into(),
        key_permission: Vec::new(),
    };
    tracing::info!(role_name = request.name, "created a role");
    let mut change = AuthUpdate::of(&auth);
    change.set_role(&request.name, role);
    change.commit(machine)
}

/// Deletes a role and revokes it from its users.
pub(super) fn role_delete(
    machine: &mut StateMachine,
    request: &AuthRoleDeleteRequest,
) -> ApplyResult {
    let auth = machine.tables.auth.load_full();
    if auth.enabled && request.role == ROOT_ROLE {
        tracing::error!(role_name = ROOT_ROLE, "cannot delete 'root' role");
        return Err(Error::InvalidAuthManagement.into());
    }
    auth.role(&request.role).ok_or(Error::RoleNotFound)?;
    tracing::info!(role_name = request.role, "deleted a role");

    let mut change = AuthUpdate::of(&auth);
    change.next.remove_role(&request.role);
    change
        .rows
        .push((system_rows::role_name(&request.role), None));
    for (name, user) in auth.holders(&request.role) {
        let mut user = user.clone();
        user.roles.retain(|role| *role != request.role);
        change.set_user(name, user);
    }
    change.commit(machine)
}

/// Adds a permission to a role, or changes the type of an existing permission for the same range.
pub(super) fn role_grant_permission(
    machine: &mut StateMachine,
    request: &AuthRoleGrantPermissionRequest,
) -> ApplyResult {
    let granted = request.perm.as_ref().ok_or(Error::PermissionNotGiven)?;
    if !is_valid_range(granted) {
        return Err(Error::InvalidAuthManagement.into());
    }

    let auth = machine.tables.auth.load_full();
    let mut role = auth.role(&request.name).ok_or(Error::RoleNotFound)?.clone();
    let has_same_range = |permission: &&mut Permission| {
        permission.key == granted.key && permission.range_end == granted.range_end
    };
    // All permissions are searched. etcd checks only the first one with this key, and so may keep
    // the one that should be replaced.
    match role.key_permission.iter_mut().find(has_same_range) {
        Some(permission) => permission.perm_type = granted.perm_type,
        None => {
            role.key_permission.push(granted.clone());
            role.key_permission
                .sort_by(|permission, other| permission.key.cmp(&other.key));
        }
    }

    // The message is etcd's, which calls the role a user here.
    tracing::info!(
        user_name = request.name,
        permission_name = granted.perm_type().as_str_name(),
        key = %granted.key.escape_ascii(),
        range_end = %granted.range_end.escape_ascii(),
        "granted/updated a permission to a user"
    );

    let mut change = AuthUpdate::of(&auth);
    change.set_role(&request.name, role);
    change.commit(machine)
}

pub(super) fn role_revoke_permission(
    machine: &mut StateMachine,
    request: &AuthRoleRevokePermissionRequest,
) -> ApplyResult {
    let auth = machine.tables.auth.load_full();
    let mut role = auth.role(&request.role).ok_or(Error::RoleNotFound)?.clone();
    let before = role.key_permission.len();
    role.key_permission
        .retain(|one| one.key != request.key || one.range_end != request.range_end);
    if role.key_permission.len() == before {
        return Err(Error::PermissionNotGranted.into());
    }

    tracing::info!(
        role_name = request.role,
        key = %request.key.escape_ascii(),
        range_end = %request.range_end.escape_ascii(),
        "revoked a permission on range"
    );

    let mut change = AuthUpdate::of(&auth);
    change.set_role(&request.role, role);
    change.commit(machine)
}

/// Returns whether the permission is for one key, for a range whose end is greater than its start,
/// or for a range without an end (etcd: `isValidPermissionRange`).
fn is_valid_range(permission: &Permission) -> bool {
    let key = &*permission.key;
    let end = &*permission.range_end;
    !key.is_empty() && (end.is_empty() || key < end || end == [0])
}

/// Returns a copy of `message`, decoded from its encoding `row`. The passwords and keys of the
/// original are slices of the log entry, and would keep the whole entry in memory.
fn copy_from_row<M: Message + Default>(message: M, row: &[u8]) -> M {
    M::decode(row).unwrap_or(message)
}

fn has_no_password(user: &User) -> bool {
    user.options.is_some_and(|options| options.no_password)
}

/// The next state of users and roles, and the system rows that differ from the current state.
struct AuthUpdate {
    next: Auth,
    /// The name and the new value of each row; `None` deletes the row.
    rows: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

impl AuthUpdate {
    fn of(auth: &Auth) -> Self {
        Self {
            next: auth.clone(),
            rows: Vec::new(),
        }
    }

    fn set_user(&mut self, name: &str, user: User) {
        let row = user.encode_to_vec();
        self.next
            .set_user(name.to_owned(), copy_from_row(user, &row));
        self.rows.push((system_rows::user_name(name), Some(row)));
    }

    fn set_role(&mut self, name: &str, role: Role) {
        let row = role.encode_to_vec();
        self.next
            .set_role(name.to_owned(), copy_from_row(role, &row));
        self.rows.push((system_rows::role_name(name), Some(row)));
    }

    /// Writes the state with the next auth revision. Clients that were authorized at an older one
    /// must authenticate again.
    fn commit(mut self, machine: &mut StateMachine) -> ApplyResult {
        self.next.revision += 1;
        let row = self.next.revision.to_be_bytes().to_vec();
        self.rows
            .push((system_rows::AUTH_REVISION.to_vec(), Some(row)));
        self.write(machine)
    }

    /// Writes the rows and publishes the state, without changing the auth revision.
    fn write(self, machine: &mut StateMachine) -> ApplyResult {
        let mut txn = machine.writer.begin();
        for (name, row) in &self.rows {
            match row {
                Some(row) => txn.put_system(name, row),
                None => txn.delete_system(name),
            }
        }
        txn.commit();

        machine.admission.is_auth_enabled = self.next.enabled;
        machine.tables.auth.store(Arc::new(self.next));
        Ok(machine.respond(Response::Empty))
    }
}
