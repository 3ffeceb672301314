//! Users and roles match their objects, and the operator does not need a password.

use anyhow::{Context as _, Result, ensure};
use metastore_kubernetes_tests::{
    Cluster, NAMESPACE, OPERATOR, Writer, apply, copy_secret, find, get, kubectl, wait, wait_until,
};
use serde_json::{Value, json};

use crate::TIMEOUT;

/// Namespace of an application that uses a cluster of another namespace.
const APPLICATION: &str = "e2e-application";
/// The same for an application whose cluster is deleted.
const ABANDONED: &str = "e2e-abandoned";

#[test]
fn a_user_has_the_permissions_of_its_role_until_its_object_is_deleted() -> Result<()> {
    let cluster = Cluster::start("users", json!({ "auth": { "enabled": true } }))?;
    let root = format!("root:{}", root_password(&cluster)?);
    let as_root = |arguments: &[&str]| etcdctl_as(&cluster, &root, arguments);
    as_root(&["put", "/app/color", "blue"])?;
    as_root(&["put", "/other", "hidden"])?;
    as_root(&["user", "add", "bob:his"])?;

    apply(&role(
        "app",
        json!([{ "grant": "Read", "prefix": "/app/" }]),
    ))?;
    apply(&password("ann", "hers"))?;
    apply(&user("ann", "app"))?;
    wait("metastoreuser/users-ann", "condition=Ready", TIMEOUT)?;
    check_permissions(&cluster, "ann:hers")?;
    apply(&password("ann", "her-new-one"))?;
    wait_until("a new password", TIMEOUT, || {
        Ok(check_permissions(&cluster, "ann:her-new-one").ok())
    })?;
    let error = expect_error(etcdctl_as(&cluster, "ann:hers", &["get", "/app/color"]))?;
    ensure!(error.contains("authentication failed"), "{error}");

    let certificate = find("secret/ann-tls")?.context("ann has no certificate")?;
    for file in ["tls.crt", "tls.key", "ca.crt"] {
        ensure!(certificate["data"][file].is_string(), "no {file} for ann");
    }

    kubectl(&["delete", "metastoreuser/users-ann", "metastorerole/app"])?;
    wait_until("no certificate of ann", TIMEOUT, || {
        Ok(find("secret/ann-tls")?.is_none().then_some(()))
    })?;
    wait_until("users without ann", TIMEOUT, || {
        let users = as_root(&["user", "list"])?;
        ensure!(
            users.lines().any(|user| user == "bob"),
            "of bob is left: {users}"
        );
        Ok(users.lines().all(|user| user != "ann").then_some(()))
    })?;

    check_certificate_in_another_namespace()?;

    let writer = write_with_a_certificate(&cluster)?;
    // Only root is allowed to replace a member.
    let before = cluster.members()?;
    cluster.delete_volumes(&[1])?;
    let lost = cluster.member(1);
    wait_until("another member", TIMEOUT, || {
        let members = cluster.members().unwrap_or_default();
        Ok(members
            .get(&lost)
            .filter(|id| Some(*id) != before.get(&lost))
            .map(drop))
    })?;
    cluster.wait_until_settled(3, TIMEOUT)?;
    writer.finish_after_a_kill()?;

    cluster.change(&json!({ "auth": { "enabled": false } }))?;
    wait_until("no authentication", TIMEOUT, || {
        Ok(cluster.etcdctl(&["get", "/other"]).ok().map(drop))
    })
}

#[test]
fn a_signed_token_is_valid_only_with_its_key() -> Result<()> {
    apply(&password("our-root", "ours"))?;
    let jwt = json!({ "ttlSeconds": 3600 });
    let auth = json!({ "enabled": true, "rootSecretName": "our-root", "jwt": jwt });
    let cluster = Cluster::start("signed", json!({ "replicas": 1, "auth": auth }))?;
    wait_for_authentication(&cluster)?;
    let generated = find("secret/signed-root")?;
    ensure!(generated.is_none(), "another password was made for root");
    let token = cluster.token("root", "ours")?;
    ensure!(token.split('.').count() == 3, "no JSON web token: {token}");
    let signed = format!("--auth-jwt-token={token}");
    cluster.etcdctl(&["put", "greeting", "hello", &signed])?;

    copy_secret("signed-jwt", "our-key")?;
    kubectl(&["delete", "secret/signed-jwt"])?;
    wait_until("another key", TIMEOUT, || {
        let error = cluster.etcdctl(&["get", "greeting", &signed]).err();
        let is_invalid = |reason: &anyhow::Error| reason.to_string().contains("invalid auth token");
        Ok(error.filter(is_invalid).map(drop))
    })?;
    // A key that the user provides: here the one that has signed the token.
    cluster.change(&json!({ "auth": { "jwt": { "secretName": "our-key" } } }))?;
    wait_until("the key that was brought", TIMEOUT, || {
        Ok(cluster
            .etcdctl(&["get", "greeting", &signed])
            .ok()
            .map(drop))
    })
}

#[test]
fn a_user_waits_for_its_cluster_and_its_certificate_is_removed_with_it() -> Result<()> {
    let secret = format!("--namespace={ABANDONED} get secret/late-web --output=json");
    let read_data = || -> Result<Value> {
        let secret = kubectl(&secret.split(' ').collect::<Vec<_>>())?;
        Ok(serde_json::from_str::<Value>(&secret)?["data"].take())
    };
    let has_no_cluster = || {
        wait_until("a user that names a missing cluster", TIMEOUT, || {
            let status = get("metastoreuser/late-web")?["status"].to_string();
            Ok(status.contains("ClusterMissing").then_some(()))
        })
    };
    kubectl(&["create", "namespace", ABANDONED])?;
    apply(&application_secret(ABANDONED, "late-web"))?;
    allow_certificates(ABANDONED, "late-web")?;
    let spec = json!({
        "clusterName": "late",
        "userName": "web",
        "certificateSecretName": "late-web",
        "certificateSecretNamespace": ABANDONED,
    });
    apply(&object("MetaStoreUser", "late-web", spec))?;
    has_no_cluster()?;

    let auth = json!({ "enabled": true });
    let _cluster = Cluster::create("late", json!({ "replicas": 1, "auth": auth }))?;
    wait("metastoreuser/late-web", "condition=Ready", TIMEOUT)?;
    ensure!(
        read_data()?["tls.key"].is_string(),
        "web has no certificate"
    );

    kubectl(&["delete", "metastorecluster/late", "--wait=false"])?;
    wait_until("a Secret without a certificate", TIMEOUT, || {
        Ok(read_data()?.is_null().then_some(()))
    })?;
    has_no_cluster()?;
    kubectl(&["delete", "metastoreuser/late-web"])?;
    kubectl(&["delete", "namespace", ABANDONED, "--wait=false"]).map(drop)
}

/// Waits until authentication is enabled.
fn wait_for_authentication(cluster: &Cluster) -> Result<()> {
    wait_until("authentication", TIMEOUT, || {
        let status = cluster.etcdctl(&["auth", "status"])?;
        Ok(status.contains("Status: true").then_some(()))
    })
}

/// Returns the password that the operator has generated for root, as soon as authentication is enabled.
fn root_password(cluster: &Cluster) -> Result<String> {
    wait_for_authentication(cluster)?;
    let secret = format!("secret/{}-root", cluster.name());
    let password = "--output=go-template={{ .data.password | base64decode }}";
    kubectl(&["get", &secret, password])
}

/// Requests a certificate for an application in another namespace. The operator, which manages only its own, needs a permission there,
/// and an annotation of the Secret.
fn check_certificate_in_another_namespace() -> Result<()> {
    let namespace = format!("--namespace={APPLICATION}");
    let application = |arguments: &[&str]| kubectl(&[arguments, &[namespace.as_str()]].concat());
    let read_data = || -> Result<Value> {
        let secret = application(&["get", "secret/users-web", "--output=json"])?;
        Ok(serde_json::from_str::<Value>(&secret)?["data"].take())
    };
    let manifest = application_secret(APPLICATION, "users-web");
    kubectl(&["create", "namespace", APPLICATION])?;
    apply(&manifest)?;
    let spec = json!({
        "clusterName": "users",
        "userName": "web",
        "certificateSecretName": "users-web",
        "certificateSecretNamespace": APPLICATION,
    });
    apply(&object("MetaStoreUser", "users-web", spec))?;
    wait_until("an error that names the permission", TIMEOUT, || {
        let status = get("metastoreuser/users-web")?["status"].to_string();
        let hint = format!("needs a Role in {APPLICATION}");
        Ok(status.contains(&hint).then_some(()))
    })?;
    ensure!(read_data()?.is_null(), "the Secret is not empty");

    allow_certificates(APPLICATION, "users-web")?;
    // A change of the user ends the wait for the next regular pass.
    kubectl(&[
        "annotate",
        "metastoreuser/users-web",
        "example.com/role=created",
    ])?;
    wait("metastoreuser/users-web", "condition=Ready", TIMEOUT)?;
    let issued = read_data()?;
    for file in ["tls.crt", "tls.key", "ca.crt"] {
        ensure!(issued[file].is_string(), "no {file} for web");
    }
    // As a tool does that applies the manifest from Git again.
    apply(&manifest)?;
    ensure!(read_data()? == issued, "the manifest replaced the data");

    kubectl(&["delete", "metastoreuser/users-web"])?;
    wait_until("a Secret without a certificate", TIMEOUT, || {
        Ok(read_data()?.is_null().then_some(()))
    })?;
    kubectl(&["delete", "namespace", APPLICATION, "--wait=false"]).map(drop)
}

/// Returns an empty Secret for the certificate of the MetaStoreUser with the same name.
fn application_secret(namespace: &str, name: &str) -> Value {
    json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {
            "name": name,
            "namespace": namespace,
            "annotations": { "metastore.io/certificate-of": format!("{NAMESPACE}/{name}") },
        },
    })
}

/// Allows the operator to store a certificate in this Secret.
fn allow_certificates(namespace: &str, secret: &str) -> Result<()> {
    let namespace = format!("--namespace={namespace}");
    kubectl(&[
        &namespace,
        "create",
        "role",
        "certificates",
        "--verb=get,patch",
        "--resource=secrets",
        &format!("--resource-name={secret}"),
    ])?;
    kubectl(&[
        &namespace,
        "create",
        "rolebinding",
        "certificates",
        "--role=certificates",
        &format!("--serviceaccount={NAMESPACE}:{OPERATOR}"),
    ])
    .map(drop)
}

/// Starts to write as a user without a password: the certificate contains the user's name.
fn write_with_a_certificate(cluster: &Cluster) -> Result<Writer> {
    let written = ["writes/", "registers/"];
    let written = written.map(|prefix| json!({ "grant": "ReadWrite", "prefix": prefix }));
    apply(&role("writer", json!(written)))?;
    let client = json!({ "clusterName": "users", "userName": "client", "roles": ["writer"] });
    apply(&object("MetaStoreUser", "users-client", client))?;
    wait("metastoreuser/users-client", "condition=Ready", TIMEOUT)?;
    cluster.write()
}

fn check_permissions(cluster: &Cluster, credentials: &str) -> Result<()> {
    let read = etcdctl_as(
        cluster,
        credentials,
        &["get", "/app/color", "--print-value-only"],
    )?;
    ensure!(read == "blue\n", "{credentials} reads {read:?}");
    for forbidden in [["get", "/other"].as_slice(), &["put", "/app/color", "red"]] {
        let error = expect_error(etcdctl_as(cluster, credentials, forbidden))?;
        ensure!(
            error.contains("permission denied"),
            "{forbidden:?}: {error}"
        );
    }
    Ok(())
}

fn etcdctl_as(cluster: &Cluster, credentials: &str, arguments: &[&str]) -> Result<String> {
    let user = format!("--user={credentials}");
    let arguments: Vec<_> = std::iter::once(user.as_str())
        .chain(arguments.iter().copied())
        .collect();
    cluster.etcdctl(&arguments)
}

fn expect_error(result: Result<String>) -> Result<String> {
    let error = result.err().context("it was allowed")?;
    Ok(error.to_string())
}

fn object(kind: &str, name: &str, spec: Value) -> Value {
    json!({ "apiVersion": "metastore.io/v1alpha1", "kind": kind, "metadata": { "name": name }, "spec": spec })
}

fn role(name: &str, permissions: Value) -> Value {
    object(
        "MetaStoreRole",
        name,
        json!({ "clusterName": "users", "permissions": permissions }),
    )
}

/// Returns a MetaStoreUser. Its name contains that of the cluster, because a namespace can have several clusters.
fn user(name: &str, role: &str) -> Value {
    let spec = json!({
        "clusterName": "users",
        "userName": name,
        "passwordSecret": { "name": name },
        "certificateSecretName": format!("{name}-tls"),
        "roles": [role],
    });
    object("MetaStoreUser", &format!("users-{name}"), spec)
}

/// Returns a Secret with a password.
fn password(name: &str, password: &str) -> Value {
    json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": { "name": name },
        "stringData": { "password": password },
    })
}
