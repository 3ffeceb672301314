//! The state of authentication: users, roles and their permissions (etcd: `server/auth/store.go`).
//! Commands of the log change it in `apply/auth.rs`, and every request is checked against it.
//!
//! The state depends only on the log. A change creates a new [`Auth`] with a higher *auth
//! revision*, and existing references to the old one stay valid. The two share all users and roles
//! that are equal, so a change takes O(log n). The permissions of a user are computed at its first
//! request after a change.
//!
//! A `Caller` is the user of a request, together with the auth revision at which it was
//! authenticated.

mod permission;
mod range_permissions;

use std::sync::{Arc, OnceLock};

use metastore_proto::authpb::{Role, User};
use metastore_proto::commandpb::Caller;
use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};

use crate::Error;
pub(crate) use permission::{check_command, check_lease_keys, check_txn};
pub(crate) use range_permissions::Access;
use range_permissions::RangePermissions;

/// The user that cannot be deleted while authentication is enabled.
pub const ROOT_USER: &str = "root";
/// The role that has all permissions.
pub const ROOT_ROLE: &str = "root";

/// Users, roles, and whether authentication is enabled. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Auth {
    pub(crate) enabled: bool,
    pub(crate) revision: u64,
    pub(crate) users: RedBlackTreeMapSync<String, Arc<AuthUser>>,
    pub(crate) roles: RedBlackTreeMapSync<String, Arc<Role>>,
    /// The names of the users that have each role. The role itself does not have to exist.
    pub(crate) holders: RedBlackTreeMapSync<String, RedBlackTreeSetSync<String>>,
}

/// A user, with the combined permissions of its roles. They are computed when they are first
/// needed.
#[derive(Debug)]
pub(crate) struct AuthUser {
    pub(crate) user: User,
    /// Whether the user has the role root. It is stored because it is checked before each
    /// operation.
    is_root: bool,
    permissions: OnceLock<RangePermissions>,
}

impl AuthUser {
    fn new(user: User) -> Self {
        Self {
            is_root: is_root(&user),
            user,
            permissions: OnceLock::new(),
        }
    }
}

impl Default for Auth {
    /// Creates the state of a new cluster. Like in etcd, revisions start at 1, and 0 stands for
    /// none.
    fn default() -> Self {
        Self {
            enabled: false,
            revision: 1,
            users: RedBlackTreeMapSync::default(),
            roles: RedBlackTreeMapSync::default(),
            holders: RedBlackTreeMapSync::default(),
        }
    }
}

impl Auth {
    pub fn is_enabled(&self) -> bool {
        self.enabled
    }

    /// Returns the revision, which grows with every change of users and roles.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    pub fn user(&self, name: &str) -> Option<&User> {
        self.users.get(name).map(|auth_user| &auth_user.user)
    }

    /// Returns all users, ordered by name.
    pub fn users(&self) -> impl Iterator<Item = (&str, &User)> {
        let users = self.users.iter();
        users.map(|(name, auth_user)| (name.as_str(), &auth_user.user))
    }

    pub fn role(&self, name: &str) -> Option<&Role> {
        self.roles.get(name).map(|role| &**role)
    }

    /// Returns all roles, ordered by name.
    pub fn roles(&self) -> impl Iterator<Item = (&str, &Role)> {
        let roles = self.roles.iter();
        roles.map(|(name, role)| (name.as_str(), &**role))
    }

    /// Returns the caller for requests that a member creates itself, for example to revoke expired
    /// leases (etcd: `WithRoot`).
    pub fn root(&self) -> Caller {
        Caller {
            user: ROOT_USER.to_owned(),
            auth_revision: self.revision,
        }
    }

    /// While authentication is enabled, rejects a caller without the role root, and requests
    /// without a user (etcd: `IsAdminPermitted`). Unlike the checks of ranges, this ignores the
    /// caller's auth revision.
    ///
    /// # Errors
    /// [`Error::UserEmpty`], [`Error::UserNotFound`] or [`Error::PermissionDenied`].
    pub fn check_root(&self, caller: Option<&Caller>) -> Result<(), Error> {
        if !self.enabled {
            return Ok(());
        }
        let name = caller.map_or("", |caller| &caller.user);
        if name.is_empty() {
            return Err(Error::UserEmpty);
        }
        match self.users.get(name) {
            None => Err(Error::UserNotFound),
            Some(auth_user) if auth_user.is_root => Ok(()),
            Some(_) => Err(Error::PermissionDenied),
        }
    }

    /// Rejects a caller that is not allowed to read the whole range (etcd: `IsRangePermitted`).
    ///
    /// # Errors
    /// [`Error::UserEmpty`], [`Error::OldAuthRevision`] or [`Error::PermissionDenied`].
    pub fn check_read(
        &self,
        caller: Option<&Caller>,
        key: &[u8],
        range_end: &[u8],
    ) -> Result<(), Error> {
        self.check_access(caller, Access::Read, key, range_end)
    }

    /// Rejects a caller without this kind of access to the whole range (etcd: `isOpPermitted`).
    pub(crate) fn check_access(
        &self,
        caller: Option<&Caller>,
        access: Access,
        key: &[u8],
        range_end: &[u8],
    ) -> Result<(), Error> {
        let Some(permissions) = self.permissions_of(caller)? else {
            return Ok(());
        };
        if permissions.allows(access, key, range_end) {
            Ok(())
        } else {
            Err(Error::PermissionDenied)
        }
    }

    /// Returns the permissions of a caller, or `None` if everything is allowed. Fails if the caller
    /// is not authenticated, is unknown, or was authenticated before the last change.
    fn permissions_of(&self, caller: Option<&Caller>) -> Result<Option<&RangePermissions>, Error> {
        if !self.enabled {
            return Ok(None);
        }

        // The auth revision 0 means that the client has not authenticated.
        let caller = caller.filter(|caller| caller.auth_revision != 0);
        let caller = caller.ok_or(Error::UserEmpty)?;
        if caller.auth_revision < self.revision {
            return Err(Error::OldAuthRevision);
        }

        let auth_user = self.users.get(&caller.user);
        let auth_user = auth_user.ok_or(Error::PermissionDenied)?;
        if auth_user.is_root {
            return Ok(None);
        }

        Ok(Some(auth_user.permissions.get_or_init(|| {
            let roles = auth_user.user.roles.iter();
            let roles = roles.filter_map(|role| self.roles.get(role));
            RangePermissions::from_permissions(roles.flat_map(|role| &role.key_permission))
        })))
    }

    /// Returns the users that have a role, ordered by name.
    pub(crate) fn holders(&self, role: &str) -> impl Iterator<Item = (&str, &User)> {
        let names = self.holders.get(role).into_iter().flatten();
        names.filter_map(move |name| Some((name.as_str(), self.user(name)?)))
    }

    /// Adds or replaces a user and resets its computed permissions.
    pub(crate) fn set_user(&mut self, name: String, user: User) {
        self.remove_user(&name);
        for role in &user.roles {
            let mut holders = self.holders.get(role).cloned().unwrap_or_default();
            holders.insert_mut(name.clone());
            self.holders.insert_mut(role.clone(), holders);
        }
        self.users.insert_mut(name, Arc::new(AuthUser::new(user)));
    }

    pub(crate) fn remove_user(&mut self, name: &str) {
        let Some(removed) = self.users.get(name).cloned() else {
            return;
        };
        for role in &removed.user.roles {
            let mut holders = self.holders.get(role).cloned().unwrap_or_default();
            holders.remove_mut(name);
            if holders.is_empty() {
                self.holders.remove_mut(role);
            } else {
                self.holders.insert_mut(role.clone(), holders);
            }
        }
        self.users.remove_mut(name);
    }

    /// Adds or replaces a role and resets the computed permissions of its users.
    pub(crate) fn set_role(&mut self, name: String, role: Role) {
        let holders: Vec<String> = self
            .holders(&name)
            .map(|(user, _)| user.to_owned())
            .collect();
        for holder in holders {
            if let Some(user) = self.user(&holder).cloned() {
                self.users.insert_mut(holder, Arc::new(AuthUser::new(user)));
            }
        }
        self.roles.insert_mut(name, Arc::new(role));
    }

    /// Removes a role. It stays in the lists of its users until `set_user` replaces them.
    pub(crate) fn remove_role(&mut self, name: &str) {
        self.roles.remove_mut(name);
    }
}

pub(crate) fn is_root(user: &User) -> bool {
    user.roles.iter().any(|role| role == ROOT_ROLE)
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use metastore_proto::authpb::Permission;
    use metastore_proto::authpb::permission::Type;

    use super::*;

    const ROLES: usize = 1000;
    const RANGES: usize = 100;

    fn prefix(role: usize, range: usize) -> String {
        format!("/registry/pods/namespace-{role:04}/pod-{range:03}/")
    }

    fn role(number: usize) -> Role {
        let permission = |range| Permission {
            perm_type: Type::Readwrite.into(),
            key: prefix(number, range).into(),
            range_end: (prefix(number, range).trim_end_matches('/').to_owned() + "0").into(),
        };
        Role {
            key_permission: (0..RANGES).map(permission).collect(),
            ..Default::default()
        }
    }

    #[test]
    fn changed_role_affects_only_its_users() {
        let mut auth = Auth {
            enabled: true,
            ..Default::default()
        };
        let with_roles = |roles: &[&str]| User {
            roles: roles.iter().map(|role| (*role).to_owned()).collect(),
            ..Default::default()
        };
        auth.set_role("reader".to_owned(), role(0));
        auth.set_user("ann".to_owned(), with_roles(&["other", "reader"]));
        auth.set_user("bob".to_owned(), with_roles(&["other"]));
        let names = |auth: &Auth, role| -> Vec<String> {
            auth.holders(role)
                .map(|(name, _)| name.to_owned())
                .collect()
        };
        let may_read = |auth: &Auth, user: &str, role| {
            let caller = Caller {
                user: user.to_owned(),
                auth_revision: auth.revision(),
            };
            auth.check_read(Some(&caller), prefix(role, 0).as_bytes(), b"")
                .is_ok()
        };
        assert_eq!(names(&auth, "other"), ["ann", "bob"]);
        assert!(may_read(&auth, "ann", 0) && !may_read(&auth, "ann", 1));
        let previous = auth.clone();
        auth.set_role("reader".to_owned(), role(1));
        assert!(may_read(&auth, "ann", 1) && !may_read(&auth, "ann", 0));
        assert!(!may_read(&auth, "bob", 1));
        auth.set_user("ann".to_owned(), with_roles(&["reader"]));
        assert_eq!(names(&auth, "other"), ["bob"]);
        auth.remove_user("bob");
        assert!(names(&auth, "other").is_empty());
        assert_eq!(names(&previous, "other"), ["ann", "bob"]);
        assert!(may_read(&previous, "ann", 0));
    }

    #[test]
    fn permissions_are_checked_with_many_roles_and_ranges() {
        check_many_roles_and_ranges();
    }

    #[test]
    #[ignore = "limits real time: make soak"]
    fn soak_permission_check_is_fast_with_many_roles_and_ranges() {
        let median = check_many_roles_and_ranges();
        assert!(median < Duration::from_micros(1), "a check took {median:?}");
    }

    /// Returns the median duration of a check.
    fn check_many_roles_and_ranges() -> Duration {
        let mut auth = Auth {
            enabled: true,
            ..Default::default()
        };
        let name = |role| format!("reader-of-namespace-{role:04}");
        for number in 0..ROLES {
            auth.set_role(name(number), role(number));
        }
        let user = User {
            roles: (0..ROLES).map(name).collect(),
            ..Default::default()
        };
        auth.set_user("ann".to_owned(), user);
        let caller = Caller {
            user: "ann".to_owned(),
            auth_revision: auth.revision(),
        };
        let check = |key: &String| auth.check_read(Some(&caller), key.as_bytes(), b"");
        let keys: Vec<_> = (0..ROLES * RANGES)
            .map(|at| at * 7919 % (ROLES * RANGES))
            .map(|at| prefix(at / RANGES, at % RANGES) + "status")
            .collect();
        assert_eq!(check(&prefix(ROLES, 0)), Err(Error::PermissionDenied));
        // Measures in portions that are shorter than a time slice and uses the median, because
        // other processes may be running.
        let mut durations: Vec<_> = keys
            .chunks(500)
            .map(|chunk| {
                let since = Instant::now();
                assert!(chunk.iter().all(|key| check(key).is_ok()));
                since.elapsed() / 500
            })
            .collect();
        durations.sort_unstable();
        durations[durations.len() / 2]
    }
}
