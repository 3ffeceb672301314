//! `metastore version` prints the same text as `--version`, or the versions as JSON.

use std::io;
use std::process::ExitCode;

use clap::Parser;
use serde_json::json;

use super::console::write_line;
use super::print::{self, OutputArgs};
use crate::version;

/// Print the version, and the version of etcd that it implements.
#[derive(Parser)]
#[command(after_help = "Example:\n  metastore version -w json")]
pub(super) struct Arguments {
    #[command(flatten)]
    output: OutputArgs,
}

pub(super) fn run(arguments: &[String]) -> ExitCode {
    print::run("version", arguments, |arguments: &Arguments| {
        let report = json!({
            "metastore": version::METASTORE,
            "etcd": version::ETCD,
            "platform": version::platform(),
        });
        let text = arguments.output.select(version::text(), &report);
        write_line(io::stdout(), &text);
        ExitCode::SUCCESS
    })
}
