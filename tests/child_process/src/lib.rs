//! Runs a part of a test in a child process, which the test can kill or restrict.
//!
//! The child is the test binary, and runs only the test that has started it. So the child needs no
//! entry point of its own, which would count as a test. The test begins by choosing its role:
//!
//! ```text
//! if let Some(directory) = child_argument() {
//!     return write_until_killed(&directory);
//! }
//! let child = child_command(directory).spawn();
//! ```

use std::ffi::OsStr;
use std::path::PathBuf;
use std::process::Command;
use std::{env, thread};

/// The variable that is set in a child process. Its value is the argument.
const ARGUMENT_VARIABLE: &str = "METASTORE_TEST_CHILD";

/// Returns the argument that the parent has passed, or `None` if this process is no child.
pub fn child_argument() -> Option<String> {
    env::var(ARGUMENT_VARIABLE).ok()
}

/// Returns a command that runs the current test in a child process.
///
/// # Panics
/// The caller does not run on the thread of its test.
pub fn child_command(argument: impl AsRef<OsStr>) -> Command {
    select_current_test(Command::new(test_binary()), argument.as_ref())
}

/// Does the same as [`child_command`] through a `wrapper` such as `unshare`, which executes its
/// last arguments.
pub fn wrapped_child_command(mut wrapper: Command, argument: impl AsRef<OsStr>) -> Command {
    wrapper.arg(test_binary());
    select_current_test(wrapper, argument.as_ref())
}

fn test_binary() -> PathBuf {
    env::current_exe().expect("the path of the test binary")
}

fn select_current_test(mut command: Command, argument: &OsStr) -> Command {
    // The test harness names each thread after the test that it runs.
    let thread = thread::current();
    let test = thread.name().expect("the name of the test");

    command.args([test, "--exact", "--include-ignored", "--nocapture"]);
    command.env(ARGUMENT_VARIABLE, argument);
    command
}
