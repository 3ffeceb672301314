//! The MetaStoreUsers and MetaStoreRoles of one cluster. The controller for users and roles reads
//! them here, derives the users and roles that they request together, and writes their conditions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::api::{DynamicObject, ObjectMeta, Patch, PatchParams};
use kube::core::ApiResource;
use kube::{Api, Client, ResourceExt as _};
use metastore_crd::{ConditionType, MetaStoreRole, MetaStoreUser, ObjectStatus};
use metastore_plan::access::{
    DesiredAccess, LoginMethod, ROOT_NAME, User, effective_permissions, inactive_condition,
    role_condition, user_condition,
};
use metastore_plan::status::readiness::Readiness;
use metastore_plan::{ClusterObject, ConditionUpdate, Reason};
use serde_json::json;

use super::secrets::Logins;
use super::store::CallErrors;
use crate::conditions::readiness_conditions;
use crate::observe::Reader;

/// The result of issuing the client certificates that the users of a cluster request.
#[derive(Default)]
pub(super) struct UserCertificates {
    /// Why a user has no certificate, by the name of its object.
    pub(super) errors: BTreeMap<String, ConditionUpdate>,
    /// Versions of the Secrets that were read, by namespace and name; `None` for one that did not
    /// exist.
    pub(super) versions: BTreeMap<(String, String), Option<String>>,
    /// Time when the next certificate must be renewed.
    pub(super) renew_at: Option<SystemTime>,
}

/// The MetaStoreUsers and MetaStoreRoles that name one cluster.
pub(super) struct AccessObjects {
    pub(super) users: Vec<MetaStoreUser>,
    /// Objects without effect, because an older one has the same user name.
    duplicates: Vec<MetaStoreUser>,
    pub(super) roles: Vec<MetaStoreRole>,
    /// The result of issuing the users' certificates. That happens in `certificates.rs`; here the
    /// result only affects the conditions.
    pub(super) certificates: UserCertificates,
}

impl AccessObjects {
    /// Reads all objects that name this cluster and are not terminating.
    pub(super) async fn read(
        reader: &Reader,
        namespace: &str,
        cluster: &str,
    ) -> kube::Result<Self> {
        let (mut users, mut roles): (Vec<MetaStoreUser>, Vec<MetaStoreRole>) =
            tokio::try_join!(reader.list(namespace, ""), reader.list(namespace, ""))?;
        let exists = |metadata: &ObjectMeta| metadata.deletion_timestamp.is_none();
        users.retain(|user| user.spec.cluster_name == cluster && exists(&user.metadata));
        roles.retain(|role| role.spec.cluster_name == cluster && exists(&role.metadata));
        let (users, duplicates) = by_name(users);
        Ok(Self {
            users,
            duplicates,
            roles,
            certificates: UserCertificates::default(),
        })
    }

    /// Returns the names of all MetaStoreUsers of the cluster, also of those without effect.
    pub(super) fn user_object_names(&self) -> BTreeSet<String> {
        let users = self.users.iter().chain(&self.duplicates);
        users.map(|user| user.name_any()).collect()
    }

    /// Returns whether the users' certificates remain as they are until a Secret changes or they
    /// are due for renewal. That is so if all were issued, and the issuer is not being changed.
    pub(super) fn has_settled_certificates(&self, cluster: &ClusterObject) -> bool {
        self.certificates.errors.is_empty() && cluster.with_other_issuer().is_none()
    }

    /// Returns the requested users and roles, including root and the operator's own user.
    pub(super) fn desired_access(&self, operator: &str, logins: &Logins) -> DesiredAccess {
        let mut desired = DesiredAccess::default();
        // The role root is built in, so no object can define it.
        for role in self
            .roles
            .iter()
            .filter(|role| role.name_any() != ROOT_NAME)
        {
            let permissions = effective_permissions(&role.spec.permissions);
            desired.roles.insert(role.name_any(), permissions);
        }

        // A user whose password cannot be read gets no login. The plan then neither creates nor
        // deletes it.
        let login = |user: &str| logins.by_user.get(user)?.as_ref().ok().cloned();
        for user in &self.users {
            let desired_user = User {
                login: login(user.user_name()),
                roles: user.spec.roles.iter().cloned().collect(),
                is_essential: false,
            };
            desired
                .users
                .insert(user.user_name().to_owned(), desired_user);
        }

        // Root and the operator's user are inserted last, so that no object can change them.
        for (name, login) in [
            (ROOT_NAME, login(ROOT_NAME)),
            (operator, Some(LoginMethod::Certificate)),
        ] {
            let essential = User {
                login,
                roles: [ROOT_NAME.to_owned()].into(),
                is_essential: true,
            };
            desired.users.insert(name.to_owned(), essential);
        }
        desired
    }

    /// Writes the condition of each object after the requested users and roles were applied.
    /// `operator` is the name of the operator's own user.
    pub(super) async fn update_conditions(
        &self,
        client: Client,
        operator: &str,
        logins: &Logins,
        call_errors: &CallErrors,
        missing_roles: &BTreeMap<String, Vec<String>>,
    ) -> kube::Result<()> {
        for role in &self.roles {
            let name = role.name_any();
            let rejection = call_errors.roles.get(&name).map(String::as_str);
            let condition = match name.as_str() {
                ROOT_NAME => inactive_condition(Reason::NameReserved),
                _ => role_condition(&role.spec.permissions, rejection),
            };
            write_condition(&client, role.into(), condition).await?;
        }

        for user in &self.users {
            let name = user.user_name();
            let rejection = call_errors.users.get(name).map(String::as_str);
            let missing = missing_roles.get(name).map_or(&[][..], Vec::as_slice);
            // No object can define root or the operator's own user, so an object with one of these
            // names is reported as without effect.
            let condition = match logins.by_user.get(name) {
                Some(login) if name != ROOT_NAME && name != operator => {
                    user_condition(login, missing, rejection)
                }
                _ => inactive_condition(Reason::NameReserved),
            };
            // A problem with the certificate is shown only if the user is otherwise ready.
            let condition = match self.certificates.errors.get(&user.name_any()) {
                Some(error) if condition.status == Some(true) => error.clone(),
                _ => condition,
            };
            write_condition(&client, user.into(), condition).await?;
        }

        for user in &self.duplicates {
            write_condition(&client, user.into(), inactive_condition(Reason::NameTaken)).await?;
        }
        Ok(())
    }

    /// Sets the same condition on all objects, in a pass that applies none of them. A user whose
    /// certificate could not be issued gets the condition for that error instead.
    pub(super) async fn update_all_conditions(
        &self,
        client: Client,
        condition: &ConditionUpdate,
    ) -> kube::Result<()> {
        for user in self.users.iter().chain(&self.duplicates) {
            let error = self.certificates.errors.get(&user.name_any());
            let condition = error.unwrap_or(condition).clone();
            write_condition(&client, user.into(), condition).await?;
        }
        for role in &self.roles {
            write_condition(&client, role.into(), condition.clone()).await?;
        }
        Ok(())
    }

    /// Sets the same condition on the objects whose current spec is not applied yet, and reports
    /// the errors of certificates. The other objects remain ready, although the pass applies
    /// nothing.
    pub(super) async fn update_pending_conditions(
        mut self,
        client: Client,
        condition: &ConditionUpdate,
    ) -> kube::Result<()> {
        let errors = &self.certificates.errors;
        let is_pending = |user: &MetaStoreUser| {
            errors.contains_key(&user.name_any()) || !AccessObject::from(user).is_applied()
        };
        self.users.retain(is_pending);
        self.duplicates.retain(is_pending);
        let is_pending = |role: &MetaStoreRole| !AccessObject::from(role).is_applied();
        self.roles.retain(is_pending);
        self.update_all_conditions(client, condition).await
    }

    /// Reports `NoQuorum` on new objects, in a pass that cannot apply them yet, usually because no
    /// quorum responds. Other objects keep their conditions.
    pub(super) async fn update_new_conditions(mut self, client: Client) -> kube::Result<()> {
        self.users.retain(|user| AccessObject::from(user).is_new());
        self.duplicates
            .retain(|user| AccessObject::from(user).is_new());
        self.roles.retain(|role| AccessObject::from(role).is_new());
        let condition = inactive_condition(Reason::NoQuorum);
        self.update_all_conditions(client, &condition).await
    }
}

/// Splits the objects into the oldest one for each user name, and the duplicates.
fn by_name(mut users: Vec<MetaStoreUser>) -> (Vec<MetaStoreUser>, Vec<MetaStoreUser>) {
    users.sort_by_key(|user| (user.creation_timestamp(), user.name_any()));
    let mut names = BTreeSet::new();
    let is_first = |user: &MetaStoreUser| names.insert(user.user_name().to_owned());
    users.into_iter().partition(is_first)
}

/// A user or role, reduced to what its status needs.
struct AccessObject<'a> {
    kind: ApiResource,
    metadata: &'a ObjectMeta,
    status: Option<&'a ObjectStatus>,
}

impl AccessObject<'_> {
    /// Returns whether the object has no condition yet, or one from before its cluster existed.
    fn is_new(&self) -> bool {
        let conditions = self
            .status
            .into_iter()
            .flat_map(|status| &status.conditions);
        let ready = ConditionType::Ready.find_in(conditions);
        ready.is_none_or(|ready| ready.reason == Reason::ClusterMissing.name())
    }

    /// Returns whether the cluster has what the current spec requests.
    fn is_applied(&self) -> bool {
        self.status.is_some_and(|status| {
            status.observed_generation == self.metadata.generation
                && ConditionType::Ready.is_true_in(&status.conditions) == Some(true)
        })
    }
}

impl<'a> From<&'a MetaStoreUser> for AccessObject<'a> {
    fn from(user: &'a MetaStoreUser) -> Self {
        Self {
            kind: ApiResource::erase::<MetaStoreUser>(&()),
            metadata: &user.metadata,
            status: user.status.as_ref(),
        }
    }
}

impl<'a> From<&'a MetaStoreRole> for AccessObject<'a> {
    fn from(role: &'a MetaStoreRole) -> Self {
        Self {
            kind: ApiResource::erase::<MetaStoreRole>(&()),
            metadata: &role.metadata,
            status: role.status.as_ref(),
        }
    }
}

/// Writes the condition `Ready`, and those that result from it, if they have changed.
async fn write_condition(
    client: &Client,
    object: AccessObject<'_>,
    condition: ConditionUpdate,
) -> kube::Result<()> {
    let before = object.status.cloned().unwrap_or_default();
    let metadata = object.metadata;
    let generation = metadata.generation.unwrap_or_default();
    let readiness = Readiness::of_access(&condition);
    let now = Time(Timestamp::now());
    let after = ObjectStatus {
        observed_generation: Some(generation),
        conditions: readiness_conditions(&before.conditions, readiness, generation, &now),
    };
    if after == before {
        return Ok(());
    }

    let namespace = metadata.namespace.as_deref().unwrap_or_default();
    let objects: Api<DynamicObject> = Api::namespaced_with(client.clone(), namespace, &object.kind);
    let patch = json!({ "status": after });
    let name = metadata.name.as_deref().unwrap_or_default();
    objects
        .patch_status(name, &PatchParams::default(), &Patch::Merge(patch))
        .await
        .map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{condition, resource};

    fn user(name: &str, user_name: Option<&str>, created: &str) -> MetaStoreUser {
        let metadata = json!({ "creationTimestamp": created });
        let spec = json!({ "clusterName": "orders", "userName": user_name });
        resource(name, json!({ "metadata": metadata, "spec": spec }))
    }

    #[test]
    fn uses_the_oldest_of_several_objects_for_a_user() {
        let users = vec![
            user("client", None, "2026-01-02T00:00:00Z"),
            user("orders-client", Some("client"), "2026-01-01T00:00:00Z"),
            user("ann", None, "2026-01-03T00:00:00Z"),
        ];
        let names = |users: Vec<MetaStoreUser>| -> Vec<String> {
            users.iter().map(|user| user.name_any()).collect()
        };
        let (first, others) = by_name(users);
        assert_eq!(names(first), ["orders-client", "ann"]);
        assert_eq!(names(others), ["client"]);
    }

    #[test]
    fn objects_are_applied_when_their_generation_is_ready() {
        let is_applied = |observed: i64, ready: &str| {
            let mut user = user("ann", None, "2026-01-01T00:00:00Z");
            user.metadata.generation = Some(2);
            let condition = condition("Ready", ready, "AsWanted");
            let status = json!({ "observedGeneration": observed, "conditions": [condition] });
            user.status = serde_json::from_value(status).unwrap();
            AccessObject::from(&user).is_applied()
        };
        assert!(is_applied(2, "True"));
        assert!(!is_applied(2, "False"));
        assert!(!is_applied(1, "True"));
        let new = user("ann", None, "2026-01-01T00:00:00Z");
        assert!(!AccessObject::from(&new).is_applied());
    }
}
