//! Compares the users and roles that Kubernetes objects request with those that the members have,
//! and plans the calls that make them equal. The operator's controller for users and roles reads
//! both sides, calls [`plan_auth_calls`], and sends the calls to the members.
//!
//! Guarantees: root and the operator's own user are never deleted. Users and roles that the
//! operator did not create stay, unless an object of the same name takes them over. This module
//! never sees a password: it identifies a password by the version of its Secret.

mod certificate;
mod ready;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use metastore_crd::{Grant, Permission};

pub use certificate::user_certificate;
pub use ready::{
    inactive_condition, not_ready_condition, role_condition, secret_missing_condition,
    user_condition,
};

/// Name of the user with all permissions, and of the role that grants them.
pub const ROOT_NAME: &str = "root";
/// The range end that lies after every key.
const END_OF_KEY_SPACE: &[u8] = &[0];

/// The keys that a permission covers: a single key and an empty end, or the first key of a range
/// and the first key after the range. An end of one zero byte lies after every key.
pub type KeyRange = (Vec<u8>, Vec<u8>);
/// Permissions of a role, by key range.
pub type RangePermissions = BTreeMap<KeyRange, Grant>;

/// How a user authenticates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoginMethod {
    /// The user presents a certificate whose common name is the user's name.
    Certificate,
    /// The user presents the password that this version of a Secret contains.
    Password(String),
}

/// The desired state of a user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// How the user authenticates; `None` if its Secret is missing. Such a user is neither created
    /// nor deleted.
    pub login: Option<LoginMethod>,
    pub roles: BTreeSet<String>,
    /// Whether the operator needs this user in order to change users at all. Such a user is never
    /// deleted, not even to create it again with another login.
    pub is_essential: bool,
}

/// The users and roles that Kubernetes objects request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DesiredAccess {
    pub users: BTreeMap<String, User>,
    pub roles: BTreeMap<String, RangePermissions>,
}

/// The users and roles of the members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ActualAccess {
    /// Whether authentication is enabled. Until then every client can change users.
    pub enabled: bool,
    /// The members' auth revision. It grows by one with every change of users and roles.
    pub revision: u64,
    /// Roles of each user.
    pub users: BTreeMap<String, BTreeSet<String>>,
    /// Permissions of each role.
    pub roles: BTreeMap<String, RangePermissions>,
}

/// The operator's record of what it created. Nothing else distinguishes its users and roles from
/// those of other clients.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AccessRecord {
    /// The members' auth revision at which all passwords were known to be correct; 0 if unknown.
    /// Passwords cannot be read, so any other revision means that a client may have changed one,
    /// and they are all set again.
    pub revision: u64,
    /// The users that the operator created, each with its login. The login is `None` if the
    /// operator may have crashed before it set the login.
    pub users: BTreeMap<String, Option<LoginMethod>>,
    /// Roles that the operator created, or was about to create.
    pub roles: BTreeSet<String>,
}

/// Whether another client has changed users or roles while the operator made its calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConcurrentChanges {
    Absent,
    /// The changes may include a password.
    Present,
}

impl AccessRecord {
    /// Returns the record that the operator stores before it makes any call. That record has all
    /// requested users and roles, and those that the operator created earlier and that still exist.
    /// After a crash the record thus still contains everything that the operator created.
    pub fn covering_pending_changes(&self, desired: &DesiredAccess, actual: &ActualAccess) -> Self {
        let mut record = self.clone();
        record
            .users
            .retain(|name, _| actual.users.contains_key(name));
        record.roles.retain(|name| actual.roles.contains_key(name));

        record.roles.extend(desired.roles.keys().cloned());

        for (name, user) in &desired.users {
            if user.login.is_some() {
                record.users.entry(name.clone()).or_default();
            }
        }
        record
    }

    /// Records the members' auth revision after all calls. `failed` are the calls that failed. If a
    /// password may be wrong, the revision is recorded as unknown, so that the passwords are set
    /// again.
    pub fn set_revision(
        &mut self,
        revision: u64,
        concurrent_changes: ConcurrentChanges,
        failed: &[AuthCall],
    ) {
        // A password whose call has failed must be set again in the next pass. That happens anyway
        // if the recorded login differs from the requested one. If the two are equal, only an
        // unknown revision causes it.
        let needs_retry = |call: &AuthCall| match call {
            AuthCall::SetPassword(name, login) => {
                self.users.get(name).and_then(Option::as_ref) == Some(login)
            }
            _ => false,
        };

        let is_known =
            concurrent_changes == ConcurrentChanges::Absent && !failed.iter().any(needs_retry);
        self.revision = if is_known { revision } else { 0 };
    }

    /// Records a successful call.
    pub fn record_call(&mut self, call: &AuthCall) {
        match call {
            AuthCall::AddUser(name, login) | AuthCall::SetPassword(name, login) => {
                self.users.insert(name.clone(), Some(login.clone()));
            }
            AuthCall::DeleteUser(name) => {
                self.users.remove(name);
            }
            AuthCall::DeleteRole(name) => {
                self.roles.remove(name);
            }
            _ => {}
        }
    }
}

/// A call to the members. It is displayed as the equivalent etcdctl command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuthCall {
    AddRole(String),
    /// Grant a role one kind of access to a range, and replace any other kind.
    GrantPermission(String, KeyRange, Grant),
    /// Revoke a range from a role.
    RevokePermission(String, KeyRange),
    /// Delete a role, and remove it from its users.
    DeleteRole(String),
    /// Add a user with this login.
    AddUser(String, LoginMethod),
    /// Set a user's password to that of its login, or to a random one if the user authenticates
    /// with a certificate.
    SetPassword(String, LoginMethod),
    /// Grant a user (the first) a role (the second).
    GrantRole(String, String),
    /// Revoke a role (the second) from a user (the first).
    RevokeRole(String, String),
    DeleteUser(String),
}

impl AuthCall {
    /// Returns the user that the call changes, if any.
    pub fn user(&self) -> Option<&str> {
        match self {
            Self::AddUser(name, _)
            | Self::SetPassword(name, _)
            | Self::GrantRole(name, _)
            | Self::RevokeRole(name, _)
            | Self::DeleteUser(name) => Some(name),
            Self::AddRole(_)
            | Self::GrantPermission(..)
            | Self::RevokePermission(..)
            | Self::DeleteRole(_) => None,
        }
    }

    /// Returns the role that the call changes, if any.
    pub fn role(&self) -> Option<&str> {
        match self {
            Self::AddRole(name)
            | Self::GrantPermission(name, ..)
            | Self::RevokePermission(name, _)
            | Self::DeleteRole(name) => Some(name),
            _ => None,
        }
    }
}

impl fmt::Display for AuthCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = |bytes: &[u8]| bytes.escape_ascii().to_string();
        let range = |(key, end): &KeyRange| format!("{} {}", text(key), text(end));

        match self {
            Self::AddRole(role) => write!(f, "role add {role}"),
            Self::GrantPermission(role, keys, grant) => {
                let grant = format!("{grant:?}").to_lowercase();
                let keys = range(keys);
                write!(
                    f,
                    "role grant-permission {role} {grant} {}",
                    keys.trim_end()
                )
            }
            Self::RevokePermission(role, keys) => {
                write!(
                    f,
                    "role revoke-permission {role} {}",
                    range(keys).trim_end()
                )
            }
            Self::DeleteRole(role) => write!(f, "role delete {role}"),
            Self::AddUser(user, LoginMethod::Certificate) => {
                write!(f, "user add {user} --no-password")
            }
            Self::AddUser(user, LoginMethod::Password(_)) => write!(f, "user add {user}"),
            Self::SetPassword(user, _) => write!(f, "user passwd {user}"),
            Self::GrantRole(user, role) => write!(f, "user grant-role {user} {role}"),
            Self::RevokeRole(user, role) => write!(f, "user revoke-role {user} {role}"),
            Self::DeleteUser(user) => write!(f, "user delete {user}"),
        }
    }
}

/// Returns the keys that a permission covers; `None` if the range ends before it starts.
pub fn range(permission: &Permission) -> Option<KeyRange> {
    let bytes = |text: &Option<String>| text.clone().unwrap_or_default().into_bytes();
    let key = bytes(&permission.key);
    let end = bytes(&permission.range_end);
    match &permission.prefix {
        // An empty prefix covers all keys, from the smallest one, a zero byte, to the end.
        Some(prefix) if prefix.is_empty() => {
            Some((END_OF_KEY_SPACE.to_vec(), END_OF_KEY_SPACE.to_vec()))
        }
        Some(prefix) => Some((prefix.clone().into_bytes(), prefix_end(prefix.as_bytes()))),
        None if end.is_empty() || key < end => Some((key, end)),
        None => None,
    }
}

/// Returns the first key after all keys with this prefix. The last byte cannot overflow, because
/// UTF-8 never contains the byte 0xff.
fn prefix_end(prefix: &[u8]) -> Vec<u8> {
    let mut end = prefix.to_vec();
    if let Some(last) = end.last_mut() {
        *last = last.saturating_add(1);
    }
    end
}

/// Combines the permissions of a role into one grant for each key range. Permissions without a
/// valid [`range`] are ignored.
pub fn effective_permissions(permissions: &[Permission]) -> RangePermissions {
    let mut effective = RangePermissions::new();
    for permission in permissions {
        let Some(range) = range(permission) else {
            continue;
        };
        // Two different grants for the same range add up to reading and writing.
        let merge = |grant: &mut Grant| {
            if *grant != permission.grant {
                *grant = Grant::ReadWrite;
            }
        };
        effective
            .entry(range)
            .and_modify(merge)
            .or_insert(permission.grant);
    }

    effective
}

/// Returns the requested roles that do not exist, for each user that lacks some.
pub fn missing_roles(
    desired: &DesiredAccess,
    actual: &ActualAccess,
    record: &AccessRecord,
) -> BTreeMap<String, Vec<String>> {
    let missing = desired.users.iter().map(|(name, user)| {
        let roles = user.roles.iter();
        let roles = roles.filter(|role| !has_role(role, desired, actual, record));
        (name.clone(), roles.cloned().collect::<Vec<_>>())
    });
    missing.filter(|(_, roles)| !roles.is_empty()).collect()
}

/// Returns whether a role exists and stays, or is about to be created. A role that the operator
/// created and that is no longer requested is about to be deleted.
fn has_role(
    role: &str,
    desired: &DesiredAccess,
    actual: &ActualAccess,
    record: &AccessRecord,
) -> bool {
    let is_unmanaged = actual.roles.contains_key(role) && !record.roles.contains(role);
    role == ROOT_NAME || desired.roles.contains_key(role) || is_unmanaged
}

/// Returns users with the role root that the operator did not create. `record` is the result of
/// [`AccessRecord::covering_pending_changes`].
pub fn unmanaged_root_users<'a>(actual: &'a ActualAccess, record: &AccessRecord) -> Vec<&'a str> {
    let users = actual.users.iter();
    let unmanaged = users
        .filter(|(name, roles)| roles.contains(ROOT_NAME) && !record.users.contains_key(*name));
    unmanaged.map(|(name, _)| name.as_str()).collect()
}

/// Returns the calls, in order, that give the members the requested users and roles. `record` tells
/// which of the existing users and roles the operator created, and therefore may delete.
pub fn plan_auth_calls(
    desired: &DesiredAccess,
    actual: &ActualAccess,
    record: &AccessRecord,
) -> Vec<AuthCall> {
    let mut calls = Vec::new();
    for (name, permissions) in &desired.roles {
        calls.extend(role_calls(name, permissions, actual.roles.get(name)));
    }

    for (name, user) in &desired.users {
        let roles = user.roles.iter();
        let roles = roles.filter(|role| has_role(role, desired, actual, record));
        let roles: BTreeSet<String> = roles.cloned().collect();

        // Without a login, because the Secret is missing, the operator cannot take an existing user
        // over by setting its password. Unless it has done so earlier, the user may belong to
        // another client, who must not get the roles of the MetaStoreUser.
        let is_managed =
            user.login.is_some() || record.users.get(name).is_some_and(Option::is_some);
        match login_calls(name, user, actual, record) {
            LoginCalls::Create(login) => {
                calls.extend(login);
                calls.extend(role_grant_calls(name, &roles, None));
            }
            LoginCalls::Keep(set_password) => {
                if is_managed && let Some(actual_roles) = actual.users.get(name) {
                    calls.extend(set_password);
                    calls.extend(role_grant_calls(name, &roles, Some(actual_roles)));
                }
            }
        }
    }

    let users = record.users.keys();
    let obsolete =
        users.filter(|name| actual.users.contains_key(*name) && !desired.users.contains_key(*name));
    calls.extend(obsolete.cloned().map(AuthCall::DeleteUser));

    let roles = record.roles.iter();
    let obsolete =
        roles.filter(|name| actual.roles.contains_key(*name) && !desired.roles.contains_key(*name));
    calls.extend(obsolete.cloned().map(AuthCall::DeleteRole));

    calls
}

/// Returns the calls that give a role the desired permissions. `actual` is `None` if the role does
/// not exist yet.
fn role_calls(
    name: &str,
    desired: &RangePermissions,
    actual: Option<&RangePermissions>,
) -> Vec<AuthCall> {
    let none = RangePermissions::new();
    let current = actual.unwrap_or(&none);

    let mut calls = Vec::new();
    if actual.is_none() {
        calls.push(AuthCall::AddRole(name.to_owned()));
    }
    for (range, grant) in desired {
        if current.get(range) != Some(grant) {
            calls.push(AuthCall::GrantPermission(
                name.to_owned(),
                range.clone(),
                *grant,
            ));
        }
    }
    for range in current.keys() {
        if !desired.contains_key(range) {
            calls.push(AuthCall::RevokePermission(name.to_owned(), range.clone()));
        }
    }
    calls
}

/// The calls that give a user its login.
enum LoginCalls {
    /// These calls create the user, or delete it and create it again. It has no roles afterwards.
    Create(Vec<AuthCall>),
    /// The user is not created, and keeps the roles that it has. The call, if there is one, sets
    /// its password.
    Keep(Option<AuthCall>),
}

/// Returns the calls that give a user its login.
///
/// The members can change a user's password, but they cannot add or remove one. So the user is
/// recreated if it changes between a password and a certificate, and if the record does not tell
/// how it authenticates. An essential user is never recreated; at most its password is set.
fn login_calls(
    name: &str,
    user: &User,
    actual: &ActualAccess,
    record: &AccessRecord,
) -> LoginCalls {
    let Some(login) = &user.login else {
        return LoginCalls::Keep(None);
    };
    let add = AuthCall::AddUser(name.to_owned(), login.clone());
    if !actual.users.contains_key(name) {
        return LoginCalls::Create(vec![add]);
    }

    let recorded = record.users.get(name).and_then(Option::as_ref);
    let keeps_method = recorded.is_some_and(|recorded| {
        (recorded == &LoginMethod::Certificate) == (login == &LoginMethod::Certificate)
    });
    if !keeps_method && !user.is_essential {
        return LoginCalls::Create(vec![AuthCall::DeleteUser(name.to_owned()), add]);
    }

    // A user with a certificate needs no call once authentication is enabled. Before that, any
    // client may have set a password on it, which is then replaced with a random one.
    let has_no_password = login == &LoginMethod::Certificate && actual.enabled;
    let has_recorded_password = recorded == Some(login) && record.revision == actual.revision;
    if has_no_password || has_recorded_password {
        return LoginCalls::Keep(None);
    }
    LoginCalls::Keep(Some(AuthCall::SetPassword(name.to_owned(), login.clone())))
}

/// Returns the calls that give the user `name` exactly the desired roles. `actual` is `None` for a
/// user that has just been created.
fn role_grant_calls(
    name: &str,
    desired: &BTreeSet<String>,
    actual: Option<&BTreeSet<String>>,
) -> Vec<AuthCall> {
    let none = BTreeSet::new();
    let current = actual.unwrap_or(&none);
    let user = || name.to_owned();
    let grants = desired
        .difference(current)
        .map(|role| AuthCall::GrantRole(user(), role.clone()));
    let revocations = current
        .difference(desired)
        .map(|role| AuthCall::RevokeRole(user(), role.clone()));
    grants.chain(revocations).collect()
}
