//! The hosts of one page, each with its own namespaces and systemd.
//!
//! This process must be the first of new PID, mount and network namespaces. When it exits, the
//! kernel ends all processes of the hosts, and their disks and their network disappear.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{self, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::shell::{Directory, Shell};

const BOOT_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const PATH: &str = "/usr/local/bin:/usr/sbin:/usr/bin";
/// The hosts see this directory as `/.pages/shell`.
pub(crate) const SHELL_DIRECTORY: &str = "/run/pages/shell";
const LOAD_FUNCTIONS: &str = ". /.pages/shell/functions.sh";

pub(crate) struct Host {
    pub(crate) name: String,
    cgroup: PathBuf,
    /// The `unshare` whose child is the host's systemd.
    parent_id: u32,
}

/// Starts the hosts m1 to m`count`, whose shells have the functions of the page's steps.
pub(crate) fn boot(page: &str, count: usize, binaries: &Path, cgroup: &Path) -> Result<Vec<Host>> {
    ensure!(process::id() == 1, "the hosts need namespaces of their own");
    let names: Vec<String> = (1..=count).map(|number| format!("m{number}")).collect();
    let status = Command::new("tests/pages/host/prepare.sh")
        .arg(binaries)
        .args(&names)
        .status()?;
    ensure!(
        status.success(),
        "failed to create the disks and the network of the hosts"
    );

    let mut functions = String::from(". /.pages/helpers.sh\n. /.pages/set-ups.sh\n");
    if Path::new(&format!("tests/pages/steps/{page}.sh")).exists() {
        functions.push_str(&format!(". /.pages/steps/{page}.sh\n"));
    }
    fs::write(Path::new(SHELL_DIRECTORY).join("functions.sh"), functions)?;

    let hosts: Vec<Host> = names
        .into_iter()
        .map(|name| Host::start(name, cgroup))
        .collect::<Result<_>>()?;
    hosts.iter().try_for_each(Host::wait_booted)?;
    Ok(hosts)
}

/// Returns a command that runs its arguments in the cgroup.
fn in_cgroup(cgroup: &Path) -> Command {
    let mut command = Command::new("sh");
    command
        .args(["-c", r#"echo 0 >"$0/cgroup.procs" && exec "$@""#])
        .arg(cgroup);
    command
        .env_clear()
        .env("PATH", PATH)
        .env("HOME", "/root")
        .env("LANG", "C.UTF-8");
    command
}

impl Host {
    fn start(name: String, page_cgroup: &Path) -> Result<Self> {
        let cgroup = page_cgroup.join(&name);
        fs::create_dir(&cgroup)?;
        let log = File::create(format!("/run/pages/{name}.log"))?;
        let parent = in_cgroup(&cgroup)
            .args(["nsenter", &format!("--net=/run/netns/{name}")])
            .args([
                "unshare", "--mount", "--uts", "--ipc", "--cgroup", "--pid", "--fork",
            ])
            .args(["/run/pages/host/boot.sh", &name])
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()?;
        Ok(Self {
            name,
            cgroup,
            parent_id: parent.id(),
        })
    }

    fn wait_booted(&self) -> Result<()> {
        let deadline = Instant::now() + BOOT_TIMEOUT;
        loop {
            let systemd = self.find_systemd();
            if let Some(id) = &systemd
                && Path::new(&format!("/proc/{id}/root/run/systemd/private")).exists()
                && self
                    .command()?
                    .args(["systemctl", "start", "multi-user.target"])
                    .output()?
                    .status
                    .success()
            {
                return Ok(());
            }

            let state = fs::read_to_string(format!("/proc/{}/stat", self.parent_id))?;
            let log = fs::read_to_string(format!("/run/pages/{}.log", self.name))?;
            let can_boot = !state.contains(") Z ") && Instant::now() < deadline;
            ensure!(can_boot, "{} did not boot:\n{log}", self.name);
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Returns the id of the host's first process, once that has become systemd.
    fn find_systemd(&self) -> Option<String> {
        let ids = fs::read_to_string(self.cgroup.join("init.scope/cgroup.procs")).ok()?;
        let is_first = |id: &&str| {
            let status = fs::read_to_string(format!("/proc/{id}/status")).unwrap_or_default();
            status.contains(&format!("\nPPid:\t{}\n", self.parent_id))
        };
        ids.lines().find(is_first).map(str::to_owned)
    }

    /// Returns a command that runs its arguments on the host, in `/root`.
    pub(crate) fn command(&self) -> Result<Command> {
        let systemd = self
            .find_systemd()
            .with_context(|| format!("{} is down", self.name))?;
        let mut command = in_cgroup(&self.cgroup.join("init.scope"));
        command.args(["nsenter", "--all", "--target", &systemd]);
        command.args([
            "setpriv",
            "--bounding-set=-sys_module,-sys_time,-sys_rawio,-sys_boot",
        ]);
        command.args(["env", "--chdir=/root"]);
        Ok(command)
    }

    pub(crate) fn open_shell(&self) -> Result<Shell> {
        let mut command = self.command()?;
        command.args(["bash", "--login"]);
        let directory = Directory {
            path: SHELL_DIRECTORY.into(),
            path_in_shell: "/.pages/shell".into(),
        };
        let mut shell = Shell::start(command, directory)?;
        let code = shell.run(LOAD_FUNCTIONS, Instant::now() + BOOT_TIMEOUT)?;
        ensure!(
            code == 0,
            "failed to load the functions: {}",
            shell.output()
        );
        Ok(shell)
    }

    /// Returns what systemd and all units have logged.
    pub(crate) fn journal(&self) -> Result<String> {
        let mut command = self.command()?;
        command.args(["journalctl", "--quiet", "--all"]);
        Ok(String::from_utf8_lossy(&command.output()?.stdout).into_owned())
    }
}
