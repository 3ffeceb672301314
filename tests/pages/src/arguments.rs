//! The command line.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail};

const USAGE: &str = "usage, in the root of the repository:
  metastore-pages check [PAGE...]
  metastore-pages hosts --binaries DIRECTORY [--show] [--slow] [--jobs N] [PAGE...]
  metastore-pages try --binaries DIRECTORY [--until LINE] PAGE|SET-UP <COMMANDS
  metastore-pages kubernetes --functions FILE [--show] PAGE...
--timeout SECONDS limits each step. --journals DIRECTORY keeps the journals of a failed page.";

#[derive(Default)]
pub(crate) struct Arguments {
    pub(crate) command: String,
    pub(crate) pages: Vec<String>,
    /// The directory with metastore, etcd, etcdctl and etcdutl.
    pub(crate) binaries: PathBuf,
    pub(crate) functions: PathBuf,
    pub(crate) journals: Option<PathBuf>,
    pub(crate) shows_outputs: bool,
    pub(crate) includes_slow: bool,
    pub(crate) jobs: Option<usize>,
    pub(crate) until_line: Option<usize>,
    pub(crate) step_timeout: Option<Duration>,
    /// The options as they were given, for the process that runs one page.
    pub(crate) options: Vec<String>,
}

pub(crate) fn parse(mut words: impl Iterator<Item = String>) -> Result<Arguments> {
    let mut arguments = Arguments {
        command: words.next().context(USAGE)?,
        ..Arguments::default()
    };
    if !matches!(
        arguments.command.as_str(),
        "check" | "hosts" | "try" | "kubernetes"
    ) {
        bail!(USAGE);
    }

    while let Some(word) = words.next() {
        if !word.starts_with('-') {
            arguments.pages.push(word);
            continue;
        }
        arguments.options.push(word.clone());
        let mut value = || {
            let value = words.next().context(USAGE)?;
            arguments.options.push(value.clone());
            anyhow::Ok(value)
        };
        match word.as_str() {
            "--show" => arguments.shows_outputs = true,
            "--slow" => arguments.includes_slow = true,
            "--binaries" => arguments.binaries = value()?.into(),
            "--functions" => arguments.functions = value()?.into(),
            "--journals" => arguments.journals = Some(value()?.into()),
            "--jobs" => arguments.jobs = Some(value()?.parse()?),
            "--until" => arguments.until_line = Some(value()?.parse()?),
            "--timeout" => arguments.step_timeout = Some(Duration::from_secs(value()?.parse()?)),
            _ => bail!(USAGE),
        }
    }
    Ok(arguments)
}
