//! Failpoints: they simulate a crash of the operator before, after or within a step. Only tests on
//! a real Kubernetes use them (docs/decisions/0036-interrupted-steps.md); the feature `failpoints`
//! enables them.

use std::os::unix::process::CommandExt as _;

use metastore_plan::Step;

/// The active failpoints, such as `before-Scale,after-Scale`. Each triggers once.
const FAILPOINTS_ENV: &str = "METASTORE_FAILPOINTS";

/// Restarts the operator if this failpoint is active. The process replaces itself and keeps the
/// other failpoints: if the container terminated, the kubelet would delay its restart for minutes
/// after a few crashes.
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
