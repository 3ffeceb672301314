//! Runs the programs in `concurrency/examples`.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use metastore_conformance::{Session, check, expect};
use tokio::process::Command;
use tokio::time::timeout;

/// Returns the path of an example, which cargo builds beside the directory of this test.
fn example(name: &str) -> Result<PathBuf> {
    let test = std::env::current_exe()?;
    let profile = test.ancestors().nth(2).context("the target directory")?;
    let path = profile.join("examples").join(name);
    ensure!(
        path.is_file(),
        "no {}: tests/conformance/run.sh builds it",
        path.display()
    );
    Ok(path)
}

/// Runs an example and returns its output.
async fn run(t: &Session, name: &str, arguments: &[&str]) -> Result<String> {
    let mut command = Command::new(example(name)?);
    command.args(arguments).env("ENDPOINTS", t.url());
    let output = timeout(Duration::from_secs(60), command.kill_on_drop(true).output());
    let output = output.await.with_context(|| format!("{name} goes on"))??;
    let text = String::from_utf8(output.stdout)?;
    let errors = String::from_utf8_lossy(&output.stderr);
    t.record(
        format!("{name} {}", arguments.join(" ")),
        format!("{:?} {text}{errors}", output.status.code()),
    );
    Ok(text)
}

#[test]
fn the_examples_print_the_documented_output() -> Result<()> {
    check(async |t| {
        let text = run(t, "lock", &["jobs/cleanup", "echo", "cleaning"]).await?;
        expect("what ran with the lock", &*text, "cleaning\n")?;
        run(t, "lock", &["jobs/cleanup", "sh", "-c", "exit 3"]).await?;
        let text = run(t, "elect", &["scheduler", "host-a"]).await?;
        expect("the leaders", &*text, "host-a leads\n")?;
        for expected in ["-5 is left\n", "-10 is left\n"] {
            let text = run(t, "transfer", &["accounts/alice", "accounts/bob", "5"]).await?;
            expect("of alice's", &*text, expected)?;
        }
        Ok(())
    })
}
