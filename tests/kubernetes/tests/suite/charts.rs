//! The objects of the charts: they pass their own tests, and the operator has exactly the listed permissions. Members
//! continue to run when its settings change, and no object remains blocked after it was uninstalled.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use expect_test::expect_file;
use metastore_kubernetes_tests::{
    OPERATOR, apply, helm, install_operator, kubectl, render, run_in_node, upgrade_operator,
    wait_until,
};
use serde_json::{Value, json};

use crate::TIMEOUT;

/// Returns the path of a file or directory of the project.
fn project(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../..")
        .join(path)
}

#[test]
fn the_chart_passes_its_own_test() -> Result<()> {
    for chart in ["charts/metastore-operator", "charts/metastore"] {
        helm(&["lint", "--strict", &project(chart).to_string_lossy()])?;
    }
    helm(&["test", OPERATOR, "--timeout=300s"]).map(drop)
}

#[test]
fn a_cluster_from_its_chart_passes_the_test_of_that() -> Result<()> {
    let chart = project("charts/metastore");
    helm(&[
        "install",
        "charted",
        &chart.to_string_lossy(),
        "--set=spec.replicas=1",
        "--set=spec.storage.size=1Gi",
        "--set=spec.storage.retention=Delete",
        "--wait",
        "--timeout=300s",
    ])?;
    // Helm has waited until the cluster is available.
    let available = ["--for=condition=Available", "--timeout=0"];
    kubectl(&[&["wait", "metastorecluster/charted"][..], &available].concat())?;
    helm(&["test", "charted", "--timeout=300s"])?;
    helm(&["uninstall", "charted", "--wait"]).map(drop)
}

/// Runs a script of the project; its error message becomes the error.
fn run_script(script: &str, arguments: &[&Path]) -> Result<()> {
    let output = Command::new(project(script)).args(arguments).output();
    let output = output.with_context(|| format!("starting {script}"))?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{script}: {stderr}");
    Ok(())
}

/// Returns the block of commands in a README that publishes a release and installs it, without comments.
fn installation_commands(readme: &str) -> Result<String> {
    let text = std::fs::read_to_string(project(readme))?;
    let blocks = text.split("```sh\n").skip(1);
    let mut blocks = blocks.filter_map(|rest| rest.split("```").next());
    let block = blocks.find(|block| block.contains("make release publish"));
    let block = block.with_context(|| format!("{readme} does not run `make release publish`"))?;
    let commands = block.lines().filter_map(|line| line.split(" # ").next());
    Ok(commands.map(str::trim).collect::<Vec<_>>().join("\n"))
}

/// Runs the commands of the README with the registry in the lab's node. The node has no images with these names, so it
/// pulls them. `run.sh` sets `RELEASE_PROGRAMS`, so that nothing is compiled.
#[test]
#[ignore = "needs the lab's node: a registry runs there"]
fn the_release_is_installed_from_a_registry() -> Result<()> {
    let commands = installation_commands("README.md")?;
    let translated = installation_commands("README.zh.md")?;
    ensure!(
        commands == translated,
        "README.zh.md has other commands:\n{translated}"
    );
    let example = "registry.example";
    ensure!(
        commands.contains(example),
        "README.md does not publish to {example}"
    );
    let registry = std::env::var("E2E_REGISTRY")
        .context("E2E_REGISTRY names no registry: `run.sh` starts one for this case")?;

    let name = "e2e-published";
    let namespace = format!("--namespace={name}");
    kubectl(&["create", "namespace", name])?;
    run_in_node(&commands.replace(example, &registry), name)?;
    for release in [OPERATOR, "orders"] {
        helm(&["test", release, &namespace, "--timeout=300s"])?;
    }

    let images = "--output=jsonpath={.items[*].spec.containers[*].image}";
    let images = kubectl(&["get", "pods", &namespace, images])?;
    let from_registry = |image: &str| image.starts_with(&registry);
    ensure!(
        !images.is_empty() && images.split_whitespace().all(from_registry),
        "not all images are from {registry}: {images}"
    );
    // The commands that manifests, probes and runbooks for etcd run in a member.
    for command in ["etcd --version", "etcdutl version", "etcdctl version"] {
        let exec = [
            "exec",
            "orders-0",
            &namespace,
            "--container=metastore",
            "--",
        ];
        let command: Vec<_> = command.split_whitespace().collect();
        kubectl(&[&exec[..], &command].concat())?;
    }
    kubectl(&["delete", "namespace", name, "--wait=false"])?;
    run_script("release/check.sh", &[])
}

/// A cluster can be deleted without a running operator.
#[test]
fn a_namespace_ends_after_its_operator_has_gone() -> Result<()> {
    let name = "e2e-passing";
    let namespace = format!("--namespace={name}");
    // The CRDs belong to the other operator's chart.
    let flags = ["--set=crds.create=false", "--create-namespace", &namespace];
    install_operator(&flags)?;
    create_cluster(name)?;
    helm(&["uninstall", OPERATOR, "--wait", &namespace])?;
    kubectl(&["delete", "namespace", name, "--timeout=120s"]).map(drop)
}

/// Creates a cluster with one member in a namespace, and waits until it is available.
fn create_cluster(namespace: &str) -> Result<()> {
    apply(&json!({
        "apiVersion": "metastore.io/v1alpha1",
        "kind": "MetaStoreCluster",
        "metadata": { "name": "passing", "namespace": namespace },
        "spec": { "version": env!("CARGO_PKG_VERSION"), "replicas": 1, "storage": { "size": "1Gi" } },
    }))?;
    let namespace = format!("--namespace={namespace}");
    let available = ["--for=condition=Available", "--timeout=180s"];
    let wait = ["wait", "metastorecluster/passing", &namespace];
    kubectl(&[&wait[..], &available].concat()).map(drop)
}

#[test]
fn members_run_on_while_their_operator_gets_other_values() -> Result<()> {
    let name = "e2e-upgraded";
    let namespace = format!("--namespace={name}");
    let values = ["--set=crds.create=false,replicas=1", &namespace];
    install_operator(&[&values[..], &["--create-namespace"]].concat())?;
    create_cluster(name)?;
    let read_field = |object: &str, path: &str| {
        let path = format!("--output=jsonpath={path}");
        kubectl(&["get", object, &namespace, &path])
    };
    let (member, run_path) = (
        "pod/passing-0",
        "{.metadata.uid} {.status.containerStatuses[*].restartCount}",
    );
    let runs = || read_field(member, run_path);
    let operator = || read_field(&format!("lease/{OPERATOR}"), "{.spec.holderIdentity}");
    let (before, former) = (runs()?, operator()?);

    upgrade_operator(&[&values[..], &["--set=log=debug"]].concat())?;
    wait_until("another operator at work", TIMEOUT, || {
        let now = operator()?;
        Ok((!now.is_empty() && now != former).then_some(()))
    })?;
    // The new operator has reconciled the cluster when the status refers to this change.
    let cluster = "metastorecluster/passing";
    let change = json!({ "clientService": { "annotations": { "seen": "again" } } });
    let change = json!({ "spec": change }).to_string();
    let patch = ["patch", cluster, "--type=merge", "--patch", &change];
    kubectl(&[&patch[..], &[namespace.as_str()]].concat())?;
    let generation = read_field(cluster, "{.metadata.generation}")?;
    let observed = format!("--for=jsonpath={{.status.observedGeneration}}={generation}");
    for condition in [observed.as_str(), "--for=condition=UpToDate"] {
        kubectl(&["wait", cluster, &namespace, condition, "--timeout=120s"])?;
    }
    let after = runs()?;
    ensure!(after == before, "{member} was {before}, and is {after}");
    kubectl(&["delete", "namespace", name, "--wait=false"]).map(drop)
}

#[test]
fn an_operator_manages_the_configured_namespaces_with_a_role_in_each() -> Result<()> {
    let namespaces = ["e2e-several", "e2e-several-more"];
    let namespace = format!("--namespace={}", namespaces[0]);
    for name in namespaces {
        kubectl(&["create", "namespace", name])?;
    }
    let watched = format!("--set=watchNamespaces={{{}}}", namespaces.join(","));
    install_operator(&["--set=crds.create=false", &watched, &namespace])?;
    for name in namespaces {
        create_cluster(name)?;
    }
    helm(&["uninstall", OPERATOR, "--wait", &namespace])?;
    let [first, second] = namespaces;
    kubectl(&["delete", "namespace", first, second, "--timeout=120s"]).map(drop)
}

#[test]
fn the_manifests_are_what_the_chart_renders() -> Result<()> {
    let directory = tempfile::tempdir()?;
    run_script("scripts/manifests.sh", &[directory.path()])?;
    let name = "metastore-operator.yaml";
    let actual = std::fs::read_to_string(project("manifests").join(name)).unwrap_or_default();
    ensure!(
        actual == std::fs::read_to_string(directory.path().join(name))?,
        "manifests/{name} is not what the chart renders: run `make manifests`"
    );
    Ok(())
}

#[test]
fn the_operator_and_users_have_exactly_the_listed_permissions() -> Result<()> {
    let mut list = String::new();
    for (section, template, values) in [
        ("allNamespaces=false", "rights.yaml", "allNamespaces=false"),
        ("added by watchNodes=true", "nodes.yaml", "watchNodes=true"),
        ("allNamespaces=true", "rights.yaml", "allNamespaces=true"),
        ("people", "people.yaml", "crds.create=true"),
    ] {
        let rules = rules(template, values)?;
        for rule in &rules {
            ensure!(is_limited(rule), "{section}: {rule}");
        }
        let separator = if list.is_empty() { "" } else { "\n" };
        list += &format!("{separator}{section}\n{}\n", rules.join("\n"));
    }
    expect_file![concat!(env!("CARGO_MANIFEST_DIR"), "/rbac.txt")].assert_eq(&list);
    Ok(())
}

/// Returns whether a rule has no wildcard, and no permission on RBAC objects or CRDs.
fn is_limited(rule: &str) -> bool {
    let forbidden = [
        "*",
        "escalate",
        "bind",
        "impersonate",
        "rbac.",
        "apiextensions.",
    ];
    forbidden.iter().all(|word| !rule.contains(word))
}

/// Returns the built-in roles into which a role is aggregated, such as `edit`; otherwise its kind.
fn role_holder(role: &Value) -> String {
    let labels = role["metadata"]["labels"].as_object();
    let labels = labels.into_iter().flatten();
    let prefix = "rbac.authorization.k8s.io/aggregate-to-";
    let aggregates: Vec<_> = labels
        .filter(|(_, value)| *value == "true")
        .filter_map(|(label, _)| label.strip_prefix(prefix))
        .collect();
    if aggregates.is_empty() {
        role["kind"].as_str().unwrap_or_default().to_owned()
    } else {
        aggregates.join(",")
    }
}

/// Returns a line for each rule of the roles in a template of the operator's chart.
fn rules(template: &str, values: &str) -> Result<Vec<String>> {
    let objects = render(template, &[&format!("--set={values}")])?;
    let mut lines = Vec::new();
    for object in &objects {
        for rule in object["rules"].as_array().into_iter().flatten() {
            let join_field = |field: &str| {
                let values = rule[field].as_array().into_iter().flatten();
                values
                    .filter_map(Value::as_str)
                    .collect::<Vec<_>>()
                    .join(",")
            };
            lines.push(format!(
                "{} {}/{}: {}",
                role_holder(object),
                join_field("apiGroups"),
                join_field("resources"),
                join_field("verbs")
            ));
        }
    }
    ensure!(!lines.is_empty(), "no rules in {objects:?}");
    Ok(lines)
}
