//! Runs a test in a process of its own, so that all memory of the process is that of its decoder.

use std::process::Command;
use std::{env, thread};

/// Set in a process that runs only one test.
const VARIABLE: &str = "METASTORE_FUZZ_PROCESS";

/// Returns whether this process runs only one test.
pub(crate) fn has_one_test() -> bool {
    env::var_os(VARIABLE).is_some()
}

/// Runs the current test again, in a process of its own.
///
/// # Panics
/// The test fails there.
pub(crate) fn run_current_test() {
    let thread = thread::current();
    let test = thread.name().expect("the thread has the name of its test");
    let output = Command::new(env::current_exe().expect("the test binary"))
        .args([test, "--exact", "--nocapture"])
        .env(VARIABLE, "1")
        .output()
        .expect("the test binary can be started");
    let stdout = String::from_utf8_lossy(&output.stdout);
    eprintln!("{stdout}{}", String::from_utf8_lossy(&output.stderr));
    // A binary without this test succeeds, too.
    let has_passed = output.status.success() && stdout.contains("1 passed");
    assert!(has_passed, "{test} failed in a process of its own");
}

#[cfg(test)]
mod tests {
    use std::panic::catch_unwind;

    use super::*;

    #[test]
    fn a_failure_in_the_other_process_is_found() {
        assert!(!has_one_test(), "this process fails");
        catch_unwind(run_current_test).expect_err("the test fails");
    }
}
