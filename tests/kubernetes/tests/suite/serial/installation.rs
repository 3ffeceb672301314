//! The operator is installed in another namespace: from `manifests/`, and with Helm after an earlier release has left its CRDs.

use anyhow::{Result, ensure};
use metastore_kubernetes_tests::{
    OPERATOR, Release, UninstalledChart, get, helm, install_operator, kubectl, upgrade_operator,
    wait_until,
};
use serde_json::Value;

use crate::TIMEOUT;

const MANIFEST: &str = concat!(
    "--filename=",
    env!("CARGO_MANIFEST_DIR"),
    "/../../manifests/metastore-operator.yaml"
);

/// Returns the UID and the schema of a CRD.
fn definition() -> Result<(Value, Value)> {
    let mut crd = get("crd/metastoreclusters.metastore.io")?;
    Ok((crd["metadata"]["uid"].take(), crd["spec"].take()))
}

#[test]
fn another_release_takes_over_the_crds_that_1f7b0e9_has_left() -> Result<()> {
    let current = definition()?;
    let flags = ["--namespace=e2e-moved", "--create-namespace"];
    let refused = install_operator(&flags).err();
    ensure!(
        refused.is_some_and(|error| error.to_string().contains("ownership")),
        "a second release has taken the CRDs of a running one"
    );

    let _uninstalled_chart = UninstalledChart::uninstall()?;
    Release("1f7b0e9").install_operator()?;
    ensure!(definition()? != current, "1f7b0e9 has the current CRDs");
    helm(&["uninstall", OPERATOR, "--wait"])?;

    let check = |step: &str, result: Result<()>| {
        result?;
        ensure!(definition()? == current, "another CRD after the {step}");
        Ok(())
    };
    let run = |verb| helm(&[verb, OPERATOR, flags[0], "--wait"]).map(drop);
    check("installation", install_operator(&flags))?;
    let roles = kubectl(&["get", "clusterroles", "--output=name"])?;
    ensure!(!roles.contains("-crds"), "the hook keeps its permissions");
    check("upgrade", upgrade_operator(&flags))?;
    let manifest = helm(&["get", "manifest", OPERATOR, flags[0]])?;
    ensure!(
        manifest.contains("kind: CustomResourceDefinition"),
        "the release does not manage the CRDs"
    );
    check("rollback", run("rollback"))?;
    check("removal", run("uninstall"))?;
    kubectl(&["delete", "namespace", "e2e-moved", "--wait=false"]).map(drop)
}

#[test]
fn another_release_replaces_the_admission_policies_that_are_left() -> Result<()> {
    let namespace = "--namespace=e2e-reinstalled";
    let _uninstalled_chart = UninstalledChart::uninstall()?;
    install_operator(&[namespace, "--create-namespace", "--set=replicas=1"])?;
    helm(&["uninstall", OPERATOR, namespace, "--wait"])?;

    let kinds = "validatingadmissionpolicies,validatingadmissionpolicybindings";
    let selector = format!("--selector=app.kubernetes.io/name={OPERATOR}");
    let names = kubectl(&["get", kinds, &selector, "--output=name"])?;
    let is_replaced = names.lines().all(|name| name.contains("/e2e-reinstalled-"));
    ensure!(is_replaced && names.lines().count() == 4, "{names}");
    kubectl(&["delete", "namespace", "e2e-reinstalled", "--wait=false"]).map(drop)
}

#[test]
fn the_manifests_work_in_any_namespace() -> Result<()> {
    let name = "e2e-applied";
    let namespace = format!("--namespace={name}");
    kubectl(&["create", "namespace", name])?;
    // This leaves out the CRDs, which belong to the release of `run.sh`.
    let selector = format!("--selector=app.kubernetes.io/name={OPERATOR}");
    kubectl(&["apply", &namespace, MANIFEST, &selector])?;
    let holder = "--output=jsonpath={.items[*].spec.holderIdentity}";
    wait_until("an operator that holds the lease", TIMEOUT, || {
        let holder = kubectl(&["get", "leases", &namespace, holder])?;
        Ok((!holder.is_empty()).then_some(()))
    })?;
    let account = format!("--as=system:serviceaccount:{name}:{OPERATOR}");
    let request = ["auth", "can-i", "create", "statefulsets"];
    kubectl(&[&request[..], &[&namespace, &account]].concat())?;
    kubectl(&["delete", &namespace, MANIFEST, &selector])?;
    kubectl(&["delete", "namespace", name, "--wait=false"]).map(drop)
}
