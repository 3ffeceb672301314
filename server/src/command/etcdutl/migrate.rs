//! `etcdutl migrate` checks that a data directory has the storage version of an etcd release. It
//! follows etcd's `etcdutl/etcdutl/migrate_command.go`, and is unrelated to `metastore migrate`.
//!
//! Before an upgrade or a downgrade, scripts call it with the release that they are about to start.
//! MetaStore has a single storage version, so the command succeeds only for that version, and
//! changes nothing.

use std::io;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, anyhow, bail, ensure};
use clap::{ArgAction, Args};
use metastore_snapshot::STORAGE_VERSION;

use super::super::console::write_line;
use super::super::print::{self, EXIT_BAD_ARGS, GlobalArgs};
use super::super::stopped_member;
use crate::duration::GoDuration;
use crate::flag::number::parse_bool;

/// The major and minor version of the oldest release that etcdutl accepts.
const OLDEST: (u32, u32) = (3, 5);

/// Check that a data directory has the storage version of an etcd release. MetaStore has only one,
/// so nothing is changed.
#[derive(Args)]
pub(super) struct Arguments {
    /// The data directory.
    #[arg(long)]
    data_dir: PathBuf,
    /// The release of etcd, such as 3.7.
    #[arg(long)]
    target_version: String,
    /// Without effect, because the storage version cannot be changed.
    #[arg(long, action = ArgAction::Set, num_args = 0..=1, require_equals = true, default_value = "false", default_missing_value = "true", value_parser = parse_bool)]
    force: bool,
    #[command(flatten)]
    global: GlobalArgs,
}

/// Runs the command. `timeout` is used if `--timeout` is absent.
pub(super) fn execute(arguments: &Arguments, timeout: GoDuration) -> ExitCode {
    let target = match parse(&arguments.target_version) {
        Ok(target) => target,
        Err(error) => return print::fail(EXIT_BAD_ARGS, &error),
    };
    let timeout = arguments.global.timeout.unwrap_or(timeout);
    print::exit_code(check(arguments, target, timeout))
}

fn check(arguments: &Arguments, target: (u32, u32), timeout: GoDuration) -> anyhow::Result<()> {
    let directory = &arguments.data_dir;
    // Opening the directory proves that it is MetaStore's, and that no member uses it.
    stopped_member::open(directory, Some(timeout))?;

    let (major, minor) = STORAGE_VERSION;
    if target != STORAGE_VERSION {
        bail!(
            "{} cannot be migrated to {}.{}, because MetaStore has only the storage version {major}.{minor}: for a member \
             of another version of etcd, restore a snapshot with the etcdutl of etcd {major}.{minor}, and migrate that \
             directory",
            directory.display(),
            target.0,
            target.1
        );
    }

    let text = format!("storage version up-to-date: {major}.{minor}\n");
    write_line(io::stderr(), &text);
    Ok(())
}

/// Parses a release such as `3.7` into its major and minor version. The errors are those of
/// etcdutl.
fn parse(text: &str) -> anyhow::Result<(u32, u32)> {
    let parts = text
        .split_once('.')
        .filter(|(_, minor)| !minor.contains('.'));
    let (major, minor) = parts
        .with_context(|| format!("wrong target version format, expected \"X.Y\", got {text:?}"))?;

    let number = |digits: &str| {
        let number = digits.parse::<u32>();
        number.map_err(|error| anyhow!("failed to parse target version: {text:?}: {error}"))
    };
    let target = (number(major)?, number(minor)?);

    ensure!(
        target >= OLDEST,
        "target version {text:?} not supported. Minimal \"{}.{}\"",
        OLDEST.0,
        OLDEST.1
    );
    Ok(target)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_is_parsed_as_in_etcdutl() {
        let error = |text| parse(text).expect_err("an error").to_string();
        assert_eq!(parse("3.7").expect("a release"), (3, 7));
        assert_eq!(parse("4.0").expect("a release"), (4, 0));
        for text in ["3", "3.7.0", ""] {
            assert!(error(text).starts_with("wrong target version format"));
        }
        for text in ["3.x", ".", "3.-7"] {
            assert!(error(text).starts_with("failed to parse target version"));
        }
        assert_eq!(
            error("3.4"),
            "target version \"3.4\" not supported. Minimal \"3.5\""
        );
    }
}
