//! Reads from Secrets how the users of a cluster authenticate, for the controller for users and
//! roles. It also creates root's Secret, unless the spec names one. Passwords are sent to the
//! members and to nothing else.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Secret;
use kube::api::PostParams;
use kube::{Api, Client, ResourceExt};
use metastore_crd::{MetaStoreUser, SecretKey};
use metastore_plan::ClusterObject;
use metastore_plan::access::{LoginMethod, ROOT_NAME};
use metastore_plan::build::{is_owned_by, root_secret};
use rand::distr::{Alphanumeric, SampleString as _};

use crate::observe::missing_secret;
use crate::secret::{new_secret, text_value};

/// This many letters and digits contain 190 random bits.
const PASSWORD_LENGTH: usize = 32;
/// Key of root's password in its Secret.
const PASSWORD: &str = "password";

/// How users authenticate according to their Secrets.
#[derive(Default)]
pub(super) struct Logins {
    /// Logins by user; an error says what is wrong with the Secret.
    pub(super) by_user: BTreeMap<String, Result<LoginMethod, String>>,
    pub(super) passwords: BTreeMap<String, String>,
    /// The resource versions of the Secrets that were read, by name; `None` for one that does not
    /// exist.
    pub(super) versions: BTreeMap<String, Option<String>>,
}

impl Logins {
    /// Reads the Secrets of root and of all users.
    pub(super) async fn read(
        client: Client,
        cluster: &ClusterObject,
        users: &[MetaStoreUser],
    ) -> kube::Result<Self> {
        let secrets: Api<Secret> = Api::namespaced(client, &cluster.namespace);
        let mut logins = Self::default();

        let root = match &cluster.spec.auth.root_secret_name {
            Some(name) => logins.read_secret(&secrets, name).await?,
            None => {
                let root = load_or_create_root_secret(&secrets, cluster).await?;
                let version = root.as_ref().ok().and_then(ResourceExt::resource_version);
                logins.versions.insert(root_secret(cluster), version);
                root
            }
        };
        logins.add_login(ROOT_NAME, root, PASSWORD);

        for user in managed_users(users) {
            let name = user.user_name().to_owned();
            match &user.spec.password_secret {
                None => drop(logins.by_user.insert(name, Ok(LoginMethod::Certificate))),
                Some(SecretKey { name: secret, key }) => {
                    let secret = logins.read_secret(&secrets, secret).await?;
                    logins.add_login(&name, secret, key);
                }
            }
        }
        Ok(logins)
    }

    /// Reads a Secret and notes its version. The inner error is the message for a missing Secret.
    async fn read_secret(
        &mut self,
        secrets: &Api<Secret>,
        name: &str,
    ) -> kube::Result<Result<Secret, String>> {
        let secret = secrets.get_opt(name).await?;
        let version = secret.as_ref().and_then(ResourceExt::resource_version);
        self.versions.insert(name.to_owned(), version);
        Ok(secret.ok_or_else(|| missing_secret(name)))
    }

    /// Notes the password that `secret` has under `key` for a user, or why there is none. `secret`
    /// is an error if the Secret is missing or not trusted.
    fn add_login(&mut self, user: &str, secret: Result<Secret, String>, key: &str) {
        let login = match secret {
            Err(error) => Err(error),
            Ok(secret) => match password(&secret, key) {
                None => Err(format!(
                    "no password under {key} in the Secret {}",
                    secret.name_any()
                )),
                Some(password) => {
                    self.passwords.insert(user.to_owned(), password);
                    Ok(LoginMethod::Password(version(&secret, key)))
                }
            },
        };
        self.by_user.insert(user.to_owned(), login);
    }
}

/// Returns the users whose objects determine their login. Root's login comes from the cluster's
/// spec only.
fn managed_users(users: &[MetaStoreUser]) -> impl Iterator<Item = &MetaStoreUser> {
    users.iter().filter(|user| user.user_name() != ROOT_NAME)
}

fn password(secret: &Secret, key: &str) -> Option<String> {
    text_value(secret, key).filter(|password| !password.is_empty())
}

/// Returns a text that changes whenever the password changes. The operator records it instead of
/// the password, to notice when the password must be set again. It also changes with any other
/// change of the Secret.
fn version(secret: &Secret, key: &str) -> String {
    let uid = secret.uid();
    let version = secret.resource_version();
    format!(
        "{}/{}/{key}",
        uid.unwrap_or_default(),
        version.unwrap_or_default()
    )
}

pub(super) fn random_password() -> String {
    Alphanumeric.sample_string(&mut rand::rng(), PASSWORD_LENGTH)
}

/// Returns the Secret that the operator creates for root with a random password, or why an existing
/// one is not trusted.
async fn load_or_create_root_secret(
    secrets: &Api<Secret>,
    cluster: &ClusterObject,
) -> kube::Result<Result<Secret, String>> {
    let name = root_secret(cluster);
    if let Some(secret) = secrets.get_opt(&name).await? {
        return Ok(require_owned(cluster, secret));
    }

    let data = [
        ("username", ROOT_NAME.to_owned()),
        (PASSWORD, random_password()),
    ];
    let secret = new_secret(cluster, &name, "kubernetes.io/basic-auth", data);
    secrets
        .create(&PostParams::default(), &secret)
        .await
        .map(Ok)
}

/// Accepts a Secret only if it belongs to the cluster. Otherwise any client that may create Secrets
/// could choose root's password.
fn require_owned(cluster: &ClusterObject, secret: Secret) -> Result<Secret, String> {
    if is_owned_by(cluster, &secret.metadata) {
        return Ok(secret);
    }
    Err(format!(
        "the Secret {} does not belong to the cluster: delete it, or name it in auth.rootSecretName",
        secret.name_any()
    ))
}

#[cfg(test)]
mod tests {
    use metastore_plan::names::CLUSTER_LABEL;
    use serde_json::{Value, json};

    use super::*;
    use crate::testing::{self, cluster_with, from_json, resource};

    fn secret(version: &str, password: &str) -> Secret {
        Secret {
            metadata: from_json(json!({ "name": "ann", "uid": "1f", "resourceVersion": version })),
            ..testing::secret(&[(PASSWORD, password)])
        }
    }

    #[test]
    fn changed_secrets_count_as_new_logins() {
        let mut logins = Logins::default();
        logins.add_login("ann", Ok(secret("7", "hers")), PASSWORD);
        let former = logins.by_user.clone();
        assert_eq!(logins.passwords["ann"], "hers");
        logins.add_login("ann", Ok(secret("8", "new")), PASSWORD);
        assert_ne!(logins.by_user, former);
    }

    #[test]
    fn errors_of_secrets_do_not_contain_passwords() {
        let mut logins = Logins::default();
        logins.add_login("ann", Err(missing_secret("ann")), PASSWORD);
        assert_eq!(
            logins.by_user["ann"],
            Err("the Secret ann does not exist".into())
        );
        for (key, password) in [(PASSWORD, ""), ("pin", "hers")] {
            logins.add_login("ann", Ok(secret("7", password)), key);
            let error = format!("no password under {key} in the Secret ann");
            assert_eq!(logins.by_user["ann"], Err(error));
        }
        assert!(logins.passwords.is_empty());
    }

    #[test]
    fn user_objects_do_not_determine_the_login_of_root() {
        let user = |name: &str, user: Option<&str>| -> MetaStoreUser {
            let spec = json!({ "clusterName": "orders", "userName": user });
            resource(name, json!({ "spec": spec }))
        };
        let users = [
            user(ROOT_NAME, None),
            user("ann", None),
            user("bob", Some(ROOT_NAME)),
        ];
        let names: Vec<_> = managed_users(&users).map(|user| user.user_name()).collect();
        assert_eq!(names, ["ann"]);
    }

    #[test]
    fn a_secret_of_another_owner_is_not_used_for_root() {
        let cluster = cluster_with(json!({ "auth": { "enabled": true } }));
        let check = |labels: Value| {
            let secret = json!({ "metadata": { "name": "orders-root", "labels": labels } });
            require_owned(&cluster, serde_json::from_value(secret).unwrap())
        };
        assert!(check(json!({ CLUSTER_LABEL: "orders" })).is_ok());
        let error = check(json!({})).unwrap_err();
        assert!(
            error.contains("orders-root does not belong to the cluster"),
            "{error}"
        );
    }
}
