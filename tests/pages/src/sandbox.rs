//! Runs this binary again in new namespaces and a new cgroup, which end with this process.

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{self, Child, Command, Stdio};
use std::{env, fs};

use anyhow::{Context, Result};

/// Tells the inner process its cgroup.
pub(crate) const CGROUP_VARIABLE: &str = "METASTORE_PAGE_CGROUP";

/// Waits for the end of its input, which also comes if this process is killed.
const REMOVE_CGROUP: &str = r#"read -r _
for _ in $(seq 300); do find "$0" -depth -type d -delete 2>/dev/null && break; sleep 0.1; done"#;

pub(crate) struct Sandbox {
    cgroup: PathBuf,
    remover: Child,
}

impl Sandbox {
    pub(crate) fn create(page: &str) -> Result<Self> {
        let cgroup = find_own_cgroup()?.join(format!("metastore-pages-{}-{page}", process::id()));
        fs::create_dir(&cgroup).context("failed to create a cgroup; the hosts need root")?;
        let remover = Command::new("sh")
            .args(["-c", REMOVE_CGROUP])
            .arg(&cgroup)
            .stdin(Stdio::piped())
            .process_group(0)
            .spawn()?;
        Ok(Self { cgroup, remover })
    }

    /// The kernel kills the command when the thread that has started it ends.
    pub(crate) fn command(&self, arguments: &[OsString]) -> Result<Command> {
        let mut command = Command::new("setpriv");
        command.args([
            "--pdeathsig=KILL",
            "unshare",
            "--net",
            "--pid",
            "--mount-proc",
        ]);
        command
            .arg("--kill-child")
            .arg(env::current_exe()?)
            .args(arguments);
        command.env(CGROUP_VARIABLE, &self.cgroup);
        Ok(command)
    }
}

impl Drop for Sandbox {
    fn drop(&mut self) {
        // This closes the input first.
        let _ = self.remover.wait();
    }
}

fn find_own_cgroup() -> Result<PathBuf> {
    let mounts = fs::read_to_string("/proc/self/mounts")?;
    let mut mounts = mounts
        .lines()
        .map(|line| line.split(' ').collect::<Vec<_>>());
    let mount = mounts
        .find(|fields| fields[2] == "cgroup2")
        .context("cgroup v2 is not mounted")?;

    let cgroups = fs::read_to_string("/proc/self/cgroup")?;
    let own = cgroups.lines().find_map(|line| line.strip_prefix("0::/"));
    Ok(PathBuf::from(mount[1]).join(own.unwrap_or_default()))
}
