//! Failpoints, which simulate a crash of the operator before, after or within a step. Only tests on
//! a real Kubernetes use them (docs/decisions/0036-interrupted-steps.md). Without the feature
//! `failpoints` they do nothing.

use std::os::unix::process::CommandExt as _;

use metastore_plan::Step;

/// The environment variable with the active failpoints, such as `before-Scale,after-Scale`. Each
/// triggers once.
const FAILPOINTS_ENV: &str = "METASTORE_FAILPOINTS";

/// Restarts the operator if the failpoint for this position and step is active. The process
/// replaces itself with `exec`, without this failpoint but with the others. It does not exit,
/// because the kubelet would delay the restart of its container for minutes after a few crashes.
pub(crate) fn hit(position: &str, step: &Step) {
    if !cfg!(feature = "failpoints") {
        return;
    }

    let failpoint = format!("{position}-{}", step.name());
    let active = std::env::var(FAILPOINTS_ENV).unwrap_or_default();
    let remaining: Vec<_> = active
        .split(',')
        .filter(|name| *name != failpoint)
        .collect();
    if remaining.len() == active.split(',').count() {
        return;
    }

    tracing::warn!(place = failpoint, "a failpoint restarts the operator");
    let error = std::process::Command::new(std::env::current_exe().unwrap_or_default())
        .args(std::env::args_os().skip(1))
        .env(FAILPOINTS_ENV, remaining.join(","))
        .exec();
    tracing::error!(%error, "the restart of the operator failed");
    std::process::abort();
}
