//! `kubectl metastore top`: runs `metastore top` in the pod of a member, with `kubectl exec`.
//!
//! `metastore top` authenticates with the members' own certificate. It gets no password, because
//! the API server writes the arguments of `exec` to its audit log.

use std::io::{self, IsTerminal as _};

use anyhow::{Context as _, bail};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use metastore_plan::names::MEMBER_CONTAINER;
use tokio::process::Command;

use crate::common_arguments::KubeArgs;
use crate::exec::{kubectl, probe, run_probes};
use crate::kubernetes::{KubeClient, api_error_message};

/// The exit code of a command that the user has ended with Ctrl-C.
const INTERRUPTED: i32 = 130;
/// Each pair has the flag with which a member names a file for TLS, and the flag with which
/// `metastore top` names the same file.
const TLS_FLAGS: [(&str, &str); 3] = [
    ("--trusted-ca-file=", "--cacert="),
    ("--cert-file=", "--cert="),
    ("--key-file=", "--key="),
];

#[derive(clap::Args)]
pub(crate) struct TopArgs {
    /// Name of the cluster.
    cluster: String,
    /// Group the keys by this number of path segments, instead of by the members' groups.
    #[arg(long, value_name = "N")]
    depth: Option<u32>,
    /// Number of largest keys, and of most rewritten keys.
    #[arg(long, value_name = "N")]
    keys: Option<u32>,
    /// Time between two updates, such as `2s`.
    #[arg(long, value_name = "DURATION")]
    interval: Option<String>,
    /// Print one answer, even in a terminal.
    #[arg(long)]
    once: bool,
    /// Output format.
    #[arg(
        short,
        long,
        visible_short_alias = 'w',
        visible_alias = "write-out",
        value_name = "FORMAT"
    )]
    #[arg(value_parser = ["table", "json"], default_value = "table")]
    output: String,
}

/// A member whose container runs.
struct RunningMember {
    url: String,
    pod: Pod,
}

pub(crate) async fn run_top(
    kubernetes: &KubeClient,
    target: &KubeArgs,
    args: &TopArgs,
) -> anyhow::Result<()> {
    let cluster = kubernetes.cluster(&args.cluster).await?;
    let endpoints = cluster.status.and_then(|status| status.endpoints);
    let members = running_members(kubernetes, &endpoints.unwrap_or_default()).await?;
    let is_terminal = io::stdin().is_terminal() && io::stdout().is_terminal();
    let kubectl = || kubectl(target, &kubernetes.namespace);
    let members = responding_members(members, kubectl).await?;

    let mut kubectl = kubectl();
    kubectl.args(exec_arguments(args, &members, is_terminal)?);
    let status = kubectl.status().await.context("failed to start kubectl")?;
    if status.success() || status.code() == Some(INTERRUPTED) {
        return Ok(());
    }

    let pod = members[0].pod.name_any();
    let mut message = format!("`metastore top` failed in the pod {pod} with the error above");
    if cluster.spec.auth.enabled {
        // The common name of the certificate is the user. Unless the administrator provides the
        // certificates, it is the name of the cluster.
        let user = match cluster.spec.tls.secrets {
            Some(_) => "with the common name of the members' certificate",
            None => "with the name of the cluster",
        };
        message +=
            &format!("; with authentication, it needs a MetaStoreUser {user} and the role root");
    }
    bail!(message)
}

/// Returns the members in whose pods commands can run, and warns about the others. As an endpoint,
/// each of the others would delay every update of `metastore top`. Fails if there are members and
/// none responds.
async fn responding_members(
    members: Vec<RunningMember>,
    kubectl: impl Fn() -> Command,
) -> anyhow::Result<Vec<RunningMember>> {
    let pods = members.iter().map(|member| member.pod.name_any());
    let results = run_probes(pods.map(|pod| probe(kubectl(), pod))).await;

    let mut responding = Vec::new();
    let mut failures = Vec::new();
    for (member, result) in members.into_iter().zip(results) {
        let Err(error) = result else {
            responding.push(member);
            continue;
        };
        let name = member.pod.name_any();
        let node = member.pod.spec.and_then(|spec| spec.node_name);
        let node = node.unwrap_or_default();
        failures.push(format!("{name} on the node {node}: {error:#}"));
    }

    if responding.is_empty() && !failures.is_empty() {
        bail!("`kubectl exec` reaches no member:\n{}", failures.join("\n"));
    }
    for failure in failures {
        eprintln!("warning: leaving out {failure}");
    }
    Ok(responding)
}

/// Returns the members whose containers run. `endpoints` has the URLs of all members, separated by
/// commas.
async fn running_members(
    kubernetes: &KubeClient,
    endpoints: &str,
) -> anyhow::Result<Vec<RunningMember>> {
    let pods = kubernetes.api::<Pod>();
    let mut members = Vec::new();
    for url in endpoints.split(',') {
        let Some(name) = pod_name(url) else { continue };
        let pod = pods.get_opt(name).await.map_err(api_error_message)?;
        let url = url.to_owned();
        members.extend(pod.filter(is_running).map(|pod| RunningMember { url, pod }));
    }
    Ok(members)
}

/// Returns the first label of the host in a member's URL, which is the name of its pod.
fn pod_name(url: &str) -> Option<&str> {
    url.split_once("://")?.1.split('.').next()
}

/// Returns whether the member's container has started. The pod need not be ready: a member without
/// a quorum is not ready, but it responds.
fn is_running(pod: &Pod) -> bool {
    let statuses = pod
        .status
        .iter()
        .flat_map(|status| &status.container_statuses);
    let member = statuses
        .flatten()
        .find(|status| status.name == MEMBER_CONTAINER);
    pod.metadata.deletion_timestamp.is_none()
        && member.is_some_and(|member| member.started == Some(true))
}

/// Returns the arguments of kubectl that run `metastore top` in the pod of the first member. All
/// members are passed as endpoints, because each counts only its own clients and watchers.
fn exec_arguments(
    args: &TopArgs,
    members: &[RunningMember],
    is_terminal: bool,
) -> anyhow::Result<Vec<String>> {
    let first = members.first();
    let first = first.with_context(|| format!("no member of {} runs", args.cluster))?;
    let mut all = vec![
        "exec".into(),
        first.pod.name_any(),
        format!("--container={MEMBER_CONTAINER}"),
    ];

    if is_terminal && !args.once && args.output == "table" {
        all.extend(["--stdin", "--tty"].map(String::from));
    }
    all.extend(["--", "metastore", "top", "-w", &args.output].map(String::from));

    let urls: Vec<_> = members.iter().map(|member| member.url.as_str()).collect();
    all.push(format!("--endpoints={}", urls.join(",")));
    if first.url.starts_with("https://") {
        all.extend(tls_arguments(&first.pod));
    }

    all.extend(args.depth.map(|depth| format!("--depth={depth}")));
    all.extend(args.keys.map(|keys| format!("--keys={keys}")));
    all.extend(
        args.interval
            .iter()
            .map(|interval| format!("--interval={interval}")),
    );
    all.extend(args.once.then(|| "--once".into()));
    Ok(all)
}

/// Returns the flags for the TLS files that the member uses. They are read from its pod, because
/// the paths differ while the issuer of the certificates changes.
fn tls_arguments(pod: &Pod) -> impl Iterator<Item = String> {
    let mut containers = pod.spec.iter().flat_map(|spec| &spec.containers);
    let member = containers.find(|container| container.name == MEMBER_CONTAINER);
    let arguments = member.into_iter().flat_map(|member| &member.args).flatten();
    arguments.filter_map(|argument| {
        let mut flags = TLS_FLAGS.iter();
        flags.find_map(|(from, to)| Some(format!("{to}{}", argument.strip_prefix(from)?)))
    })
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;
    use expect_test::expect;
    use serde_json::json;

    use super::*;
    use crate::arguments::{Arguments, PluginCommand};

    fn pod(name: &str, is_started: bool) -> Pod {
        let arguments = [
            "--cert-file=/s.crt",
            "--key-file=/s.key",
            "--trusted-ca-file=/ca.crt",
            "--peer-cert-file=/p.crt",
        ];
        let status = json!({
            "name": "metastore", "started": is_started, "ready": false, "image": "", "imageID": "", "restartCount": 0,
        });
        let pod = json!({
            "metadata": { "name": name },
            "spec": { "containers": [{ "name": "metastore", "args": arguments }] },
            "status": { "containerStatuses": [status] },
        });
        serde_json::from_value(pod).unwrap()
    }

    /// Returns the arguments of kubectl for a command line of the plugin, or the error.
    fn exec(line: &str, urls: &[&str], is_terminal: bool) -> String {
        let arguments = Arguments::parse_from(format!("metastore top {line}").split(' '));
        let PluginCommand::Top(args) = arguments.command else {
            panic!("another command")
        };
        let member = |url: &&str| RunningMember {
            url: (*url).to_owned(),
            pod: pod(pod_name(url).unwrap(), true),
        };
        let members: Vec<_> = urls.iter().map(member).collect();
        exec_arguments(&args, &members, is_terminal)
            .map_or_else(|error| error.to_string(), |all| all.join(" "))
    }

    #[test]
    fn top_asks_all_members_with_the_certificate_of_the_first() {
        let urls = ["https://orders-1.peer:2379", "https://orders-2.peer:2379"];
        expect!["exec orders-1 --container=metastore -- metastore top -w json --endpoints=https://orders-1.peer:2379,https://orders-2.peer:2379 --cert=/s.crt --key=/s.key --cacert=/ca.crt --depth=2 --keys=5 --interval=1s --once"]
            .assert_eq(&exec("orders -o json --depth 2 --keys 5 --interval 1s --once", &urls, false));
        assert_eq!(exec("orders", &[], false), "no member of orders runs");
    }

    #[test]
    fn only_the_live_view_gets_a_terminal() {
        let urls = ["http://orders-0.peer:2379"];
        expect!["exec orders-0 --container=metastore --stdin --tty -- metastore top -w table --endpoints=http://orders-0.peer:2379"]
            .assert_eq(&exec("orders", &urls, true));
        for (line, is_terminal) in [
            ("orders", false),
            ("orders --once", true),
            ("orders -w json", true),
        ] {
            assert!(!exec(line, &urls, is_terminal).contains("--tty"), "{line}");
        }
    }

    #[test]
    fn a_member_runs_if_it_has_started_even_if_it_is_not_ready() {
        assert!(is_running(&pod("orders-0", true)));
        assert!(!is_running(&pod("orders-0", false)));
        assert!(!is_running(&Pod::default()));
    }
}
