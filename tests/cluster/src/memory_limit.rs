//! A control group with a memory limit, like that of a container.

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

/// A control group with a memory limit, which is removed when this value is dropped. Its processes must have exited
/// before.
pub struct MemoryLimit {
    directory: PathBuf,
}

impl MemoryLimit {
    /// Creates a control group with a memory limit in MiB and without swap. Fails with the reason if this process has
    /// no permission.
    pub fn new(mebibytes: u64) -> Result<Self> {
        crate::ensure_root()?;
        let bytes = (mebibytes << 20).to_string();
        let parent = parent().context(
            "this test needs a control group with a memory limit: run it as root, on the machine itself or in a \
             privileged container",
        )?;
        let limit = Self {
            directory: create_group(&parent)?,
        };
        if limit.directory.join("memory.max").exists() {
            limit.set("memory.max", &bytes)?;
            limit.set_if_present("memory.swap.max", "0")?;
        } else {
            limit.set("memory.limit_in_bytes", &bytes)?;
            limit.set_if_present("memory.memsw.limit_in_bytes", &bytes)?;
        }
        Ok(limit)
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

    fn set(&self, file: &str, value: &str) -> Result<()> {
        write(&self.directory.join(file), value)
    }

    /// Sets a value if the file exists. Without swap accounting, some files are missing.
    fn set_if_present(&self, file: &str, value: &str) -> Result<()> {
        if self.directory.join(file).exists() {
            self.set(file, value)
        } else {
            Ok(())
        }
    }
}

impl Drop for MemoryLimit {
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

/// Returns the group in which groups with a memory limit can be created.
fn parent() -> Result<PathBuf> {
    let mount = Path::new(MOUNT);
    let v1 = mount.join("memory");
    if v1.join("memory.limit_in_bytes").exists() {
        return current_v1_group(&v1);
    }
    let controllers = fs::read_to_string(mount.join("cgroup.controllers"))
        .with_context(|| format!("{MOUNT} has no control groups"))?;
    if !controllers.split_whitespace().any(|name| name == "memory") {
        bail!(
            "the kernel does not limit memory here: {MOUNT}/cgroup.controllers has {controllers:?}"
        );
    }
    enable_memory_controller(mount)?;
    Ok(mount.to_owned())
}

/// Returns the group of this process, so that its limits also apply to the member. In a container, that group can be
/// the root of the mount.
fn current_v1_group(mount: &Path) -> Result<PathBuf> {
    let groups = fs::read_to_string("/proc/self/cgroup")?;
    let group = groups.lines().find_map(|line| {
        let (_, controllers_and_path) = line.split_once(':')?;
        let (controllers, path) = controllers_and_path.split_once(':')?;
        let has_memory = controllers.split(',').any(|name| name == "memory");
        has_memory.then(|| mount.join(path.trim_start_matches('/')))
    });
    Ok(group
        .filter(|group| group.exists())
        .unwrap_or_else(|| mount.to_owned()))
}

/// Enables memory limits for the groups below `group`. That requires a group without processes, so in a container they
/// are first moved into another group.
fn enable_memory_controller(group: &Path) -> Result<()> {
    let control = group.join("cgroup.subtree_control");
    if write(&control, "+memory").is_ok() {
        return Ok(());
    }
    let processes = group.join("metastore-test-processes");
    fs::create_dir_all(&processes).with_context(|| format!("making {}", processes.display()))?;
    for process in fs::read_to_string(group.join("cgroup.procs"))?.lines() {
        // A process that has exited in the meantime cannot be moved.
        let _ = write(&processes.join("cgroup.procs"), process);
    }
    write(&control, "+memory")
}

fn write(file: &Path, value: &str) -> Result<()> {
    fs::write(file, value).with_context(|| format!("writing {value} to {}", file.display()))
}
