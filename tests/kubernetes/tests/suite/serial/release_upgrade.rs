//! The operator, its CRDs and the members are upgraded from earlier releases and rolled back to them while clients write.

use anyhow::{Context as _, Result, ensure};
use metastore_kubernetes_tests::{
    Cluster, OPERATOR, Release, UninstalledChart, apply, apply_server_side, claim, get, helm,
    kubectl, upgrade_operator, wait, wait_until,
};
use serde_json::{Value, json};

use crate::TIMEOUT;

/// The newest version of the custom resources that 3026a6d has.
const FORMER_API: &str = "v1alpha1";
/// The newest version of the custom resources.
const PRESENT_API: &str = "v1beta1";

/// Waits until the API server has this version of all custom resources as the newest one. The command also makes kubectl
/// forget the former versions, which it would use for six hours.
fn discover(version: &str) -> Result<()> {
    let version = format!("metastore.io/{version}");
    let list = ["api-resources", "--api-group=metastore.io", "--no-headers"];
    wait_until(&version, TIMEOUT, || {
        // The command fails while the API server replaces the CRDs.
        let kinds = kubectl(&list).unwrap_or_default();
        let has_all = !kinds.is_empty() && kinds.lines().all(|kind| kind.contains(&version));
        Ok(has_all.then_some(()))
    })
}

/// Returns what shows which operator last reconciled the cluster. The status is not enough, because
/// it has the same name for releases with the same version number and pod template.
fn last_operator(cluster: &Cluster) -> Result<Value> {
    let budget = get(&format!("poddisruptionbudget/{}", cluster.name()))?;
    Ok(json!({
        "status": cluster.object()?["status"]["rollout"]["operator"],
        "budget": budget["spec"]["unhealthyPodEvictionPolicy"],
    }))
}

/// Returns the pod template of a cluster's StatefulSet.
fn template(cluster: &Cluster) -> Result<Value> {
    Ok(get(&format!("statefulset/{}", cluster.name()))?["spec"]["template"].take())
}

fn upgrade() -> Result<()> {
    upgrade_operator(&["--reset-values"])
}

fn roll_back() -> Result<()> {
    helm(&["rollback", OPERATOR, "--wait", "--timeout=5m"]).map(drop)
}

/// Replaces the operator and the CRDs, and runs `use_operator`. No member may restart for that, and the pod template must stay.
fn replace_operator(
    cluster: &Cluster,
    api_version: &str,
    replace: fn() -> Result<()>,
    use_operator: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let before = template(cluster)?;
    let (runs, former) = (cluster.runs(3)?, last_operator(cluster)?);
    replace()?;
    discover(api_version)?;
    wait_until("a pass of the other operator", TIMEOUT, || {
        Ok((last_operator(cluster)? != former).then_some(()))
    })?;
    cluster.wait_until_settled(3, TIMEOUT)?;
    use_operator()?;
    let after = template(cluster)?;
    ensure!(after == before, "the template was {before}, and is {after}");
    let now = cluster.runs(3)?;
    ensure!(now == runs, "members were {runs:?}, and are {now:?}");
    Ok(())
}

/// Waits until a backup has succeeded that the schedule has not created yet.
fn wait_for_backup(name: &str) -> Result<()> {
    let backups = || -> Result<Vec<Value>> {
        let all = get("metastorebackups")?;
        let all = all["items"].as_array().into_iter().flatten();
        let scheduled =
            all.filter(|backup| backup["metadata"]["labels"]["metastore.io/schedule"] == name);
        Ok(scheduled.cloned().collect())
    };
    let uid = |backup: &Value| backup["metadata"]["uid"].clone();
    let known: Vec<_> = backups()?.iter().map(uid).collect();
    let has_succeeded = |backup: &Value| {
        let conditions = backup["status"]["conditions"].as_array();
        let mut conditions = conditions.into_iter().flatten();
        conditions
            .any(|condition| condition["type"] == "Succeeded" && condition["status"] == "True")
    };
    let is_new = |backup: &Value| !known.contains(&uid(backup)) && has_succeeded(backup);
    let result = wait_until("another scheduled backup", TIMEOUT, || {
        Ok(backups()?.iter().any(is_new).then_some(()))
    });
    result.with_context(|| kubectl(&["describe", "metastorebackups"]).unwrap_or_default())
}

/// Waits until all members run this version.
fn expect_version(cluster: &Cluster, version: &str) -> Result<()> {
    cluster.wait_until_settled(3, TIMEOUT)?;
    for ordinal in 0..3 {
        let member = cluster.member(ordinal);
        let image = &get(&format!("pod/{member}"))?["spec"]["containers"][0]["image"];
        let expected = format!("metastore:{version}");
        ensure!(*image == expected, "{member} runs {image}, not {expected}");
    }
    Ok(())
}

/// Removes the record of which client has set which field. It refers to a version that 3026a6d does not have, so
/// the API server would reject server-side apply (docs/en/compatibility.md).
fn reset_managed_fields(object: &str) -> Result<()> {
    let patch = json!({ "metadata": { "managedFields": [{}] } }).to_string();
    kubectl(&["patch", object, "--type=merge", "--patch", &patch]).map(drop)
}

#[test]
fn an_upgrade_from_4545dd4_and_its_rollback_lose_no_write() -> Result<()> {
    upgrade_and_roll_back(&Release("4545dd4"), PRESENT_API, "previous")
}

#[test]
fn an_upgrade_from_0d5b666_and_its_rollback_lose_no_write() -> Result<()> {
    upgrade_and_roll_back(&Release("0d5b666"), PRESENT_API, "earlier")
}

#[test]
fn an_upgrade_from_3026a6d_and_its_rollback_lose_no_write() -> Result<()> {
    upgrade_and_roll_back(&Release("3026a6d"), FORMER_API, "continued")
}

/// `name` is that of the cluster, of its backup schedule and of the claim for its backups.
fn upgrade_and_roll_back(release: &Release, released_api: &str, name: &str) -> Result<()> {
    let _uninstalled_chart = UninstalledChart::uninstall()?;
    release.install_operator()?;
    discover(released_api)?;
    let former = release.version()?;
    let manifest = Cluster::manifest(released_api, name, &json!({ "version": former }))?;
    apply(&manifest)?;
    let cluster = Cluster::applied(name);
    claim(name)?;
    apply(&json!({
        "apiVersion": format!("metastore.io/{released_api}"),
        "kind": "MetaStoreBackupSchedule",
        "metadata": { "name": name },
        "spec": {
            "clusterName": name,
            "schedule": "* * * * *",
            "destination": { "claim": { "name": name } },
            "verify": false,
        },
    }))?;
    expect_version(&cluster, &former)?;
    // The template of the password port has changed since 0d5b666. 3026a6d lacks the port.
    let mut spec = json!({ "version": former, "replicas": 1, "auth": { "enabled": true } });
    if released_api == PRESENT_API {
        spec["tls"] = json!({ "client": { "passwordPort": true } });
    }
    let other = Cluster::applied(&format!("{name}-other"));
    apply(&Cluster::manifest(released_api, other.name(), &spec)?)?;
    other.wait_until_settled(1, TIMEOUT)?;
    let other_runs = other.runs(1)?;
    let members = cluster.members()?;
    let writer = cluster.write()?;

    // Backups must continue with members of the other release.
    replace_operator(&cluster, PRESENT_API, upgrade, || wait_for_backup(name))?;
    wait(
        &format!("poddisruptionbudget/{name}"),
        "jsonpath={.spec.unhealthyPodEvictionPolicy}=IfHealthyBudget",
        TIMEOUT,
    )?;
    let current = env!("CARGO_PKG_VERSION");
    cluster.change(&json!({ "version": current }))?;
    expect_version(&cluster, current)?;

    replace_operator(&cluster, released_api, roll_back, || wait_for_backup(name))?;
    if released_api != PRESENT_API {
        reset_managed_fields(&format!("metastorecluster/{name}"))?;
    }
    apply_server_side(&manifest)?;
    cluster.wait_until_observed()?;
    expect_version(&cluster, &former)?;

    writer.finish()?;
    let now = cluster.members()?;
    ensure!(now == members, "members were {members:?}, and are {now:?}");
    ensure!(other.runs(1)? == other_runs, "{name}-other has restarted");
    let schedule = format!("metastorebackupschedule/{name}");
    kubectl(&["delete", &schedule, "--wait=false"]).map(drop)
}

#[test]
fn members_keep_the_template_of_1f7b0e9_until_their_spec_changes() -> Result<()> {
    let _uninstalled_chart = UninstalledChart::uninstall()?;
    let release = Release("1f7b0e9");
    release.install_operator()?;
    let resources = |memory: &str| json!({ "requests": { "cpu": "20m", "memory": "64Mi" }, "limits": { "memory": memory } });
    let spec = json!({ "version": release.version()?, "resources": resources("512Mi") });
    let cluster = Cluster::create("kept", spec)?;
    cluster.wait_until_settled(3, TIMEOUT)?;
    let members = cluster.members()?;
    let writer = cluster.write()?;
    // That operator ignores the request, and ours must not catch up on it.
    kubectl(&["rollout", "restart", "statefulset/kept"])?;

    // The operator also reconciles a change that does not concern the pods.
    let replace = |name: &str, replace| {
        replace_operator(&cluster, PRESENT_API, replace, || {
            cluster.change(&json!({ "clientService": { "annotations": { "step": name } } }))?;
            cluster.wait_until_settled(3, TIMEOUT)
        })
    };
    replace("upgraded", upgrade)?;
    replace("rolled back", roll_back)?;
    replace("upgraded again", upgrade)?;

    let before = cluster.pods()?;
    cluster.change(&json!({ "resources": resources("640Mi") }))?;
    cluster.wait_until_settled(3, TIMEOUT)?;
    let after = cluster.pods()?;
    let has_restarted = |(name, uid)| after.get(name) != Some(uid);
    ensure!(before.iter().all(has_restarted), "{before:?}, {after:?}");
    replace("rolled back with our template", roll_back)?;

    writer.finish()?;
    let now = cluster.members()?;
    ensure!(now == members, "members were {members:?}, and are {now:?}");
    Ok(())
}
