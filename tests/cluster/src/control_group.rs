//! A control group that belongs to one test.

use std::ffi::OsString;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

/// The mount point of control groups in Debian, Docker and Kubernetes.
const MOUNT: &str = "/sys/fs/cgroup";
/// Timeout for removing a group after its processes have exited.
const REMOVAL: Duration = Duration::from_secs(5);

/// A control group, which is removed when this value is dropped. Its processes must have exited before.
pub struct ControlGroup {
    directory: PathBuf,
}

impl ControlGroup {
    /// Creates a group with a controller such as `memory`. Fails with the reason if this process has no permission.
    pub fn new(controller: &str) -> Result<Self> {
        crate::ensure_root()?;
        let parent = parent(controller).context(
            "this test needs a control group: run it as root, on the machine itself or in a privileged container",
        )?;
        create_group(&parent).map(|directory| Self { directory })
    }

    /// Moves a process into the group.
    pub fn add(&self, process: u32) -> Result<()> {
        self.set("cgroup.procs", &process.to_string())
    }

    /// Returns a command that runs its arguments in the group, so that a member sees the limit when it starts.
    pub fn runner(&self) -> Vec<OsString> {
        let script = r#"echo $$ >"$0" && exec "$@""#;
        let processes = self.directory.join("cgroup.procs");
        vec!["sh".into(), "-c".into(), script.into(), processes.into()]
    }

    pub fn set(&self, file: &str, value: &str) -> Result<()> {
        write(&self.directory.join(file), value)
    }

    pub fn has(&self, file: &str) -> bool {
        self.directory.join(file).exists()
    }
}

impl Drop for ControlGroup {
    fn drop(&mut self) {
        let deadline = Instant::now() + REMOVAL;
        while let Err(error) = fs::remove_dir(&self.directory) {
            if Instant::now() > deadline {
                eprintln!("{} is still there: {error}", self.directory.display());
                return;
            }
            std::thread::sleep(Duration::from_millis(10));
        }
    }
}

/// Creates a group with a unique name, because tests run concurrently, and killed tests do not remove their groups.
fn create_group(parent: &Path) -> Result<PathBuf> {
    let mut number = 0;
    loop {
        let directory = parent.join(format!("metastore-test-{}-{number}", std::process::id()));
        match fs::create_dir(&directory) {
            Ok(()) => return Ok(directory),
            Err(error) if error.kind() == ErrorKind::AlreadyExists => number += 1,
            Err(error) => {
                return Err(error).with_context(|| format!("making {}", directory.display()));
            }
        }
    }
}

/// Returns the group in which groups with this controller can be created.
fn parent(controller: &str) -> Result<PathBuf> {
    let mount = Path::new(MOUNT);
    let v1 = mount.join(controller);
    if v1.join("tasks").exists() {
        return current_v1_group(&v1, controller);
    }
    let controllers = fs::read_to_string(mount.join("cgroup.controllers"))
        .with_context(|| format!("{MOUNT} has no control groups"))?;
    if !controllers
        .split_whitespace()
        .any(|name| name == controller)
    {
        bail!(
            "the kernel does not limit {controller} here: {MOUNT}/cgroup.controllers has {controllers:?}"
        );
    }
    enable_controller(mount, controller)?;
    Ok(mount.to_owned())
}

/// Returns the group of this process, so that its limits also apply to the member. In a container, that group can be
/// the root of the mount.
fn current_v1_group(mount: &Path, controller: &str) -> Result<PathBuf> {
    let groups = fs::read_to_string("/proc/self/cgroup")?;
    let group = groups.lines().find_map(|line| {
        let (_, controllers_and_path) = line.split_once(':')?;
        let (controllers, path) = controllers_and_path.split_once(':')?;
        let has_controller = controllers.split(',').any(|name| name == controller);
        has_controller.then(|| mount.join(path.trim_start_matches('/')))
    });
    Ok(group
        .filter(|group| group.exists())
        .unwrap_or_else(|| mount.to_owned()))
}

/// Enables a controller for the groups below `group`. That requires a group without processes, so in a container they
/// are first moved into another group.
fn enable_controller(group: &Path, controller: &str) -> Result<()> {
    let change = format!("+{controller}");
    let control = group.join("cgroup.subtree_control");
    if write(&control, &change).is_ok() {
        return Ok(());
    }
    let processes = group.join("metastore-test-processes");
    fs::create_dir_all(&processes).with_context(|| format!("making {}", processes.display()))?;
    for process in fs::read_to_string(group.join("cgroup.procs"))?.lines() {
        // A process that has exited in the meantime cannot be moved.
        let _ = write(&processes.join("cgroup.procs"), process);
    }
    write(&control, &change)
}

fn write(file: &Path, value: &str) -> Result<()> {
    fs::write(file, value).with_context(|| format!("writing {value} to {}", file.display()))
}
