//! Runs the commands of the manual, and compares their output with that on the pages.
//!
//! `tests/pages/README.md` explains how to write a tested page.

mod arguments;
mod host_page;
mod hosts;
mod kubernetes;
mod manual;
mod markdown;
mod output;
mod page;
mod runner;
mod sandbox;
mod shell;
mod tokens;

use std::ffi::OsString;
use std::path::Path;
use std::process::{ExitCode, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;
use std::{env, thread};

use anyhow::{Result, ensure};

use arguments::Arguments;
use page::Test;
use sandbox::Sandbox;

/// A page mostly waits for elections and restarts.
const DEFAULT_JOBS: usize = 4;

fn main() -> ExitCode {
    match arguments::parse(env::args().skip(1)).and_then(|arguments| run(&arguments)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: &Arguments) -> Result<()> {
    if let Some(cgroup) = env::var_os(sandbox::CGROUP_VARIABLE) {
        return host_page::run(arguments, Path::new(&cgroup));
    }
    match arguments.command.as_str() {
        "check" => check(arguments),
        "kubernetes" => kubernetes::run(arguments),
        _ => run_host_pages(arguments),
    }
}

fn check(arguments: &Arguments) -> Result<()> {
    let names = if arguments.pages.is_empty() {
        manual::list()?
    } else {
        arguments.pages.clone()
    };
    let errors: Vec<_> = names
        .iter()
        .filter_map(|name| manual::check(name).err())
        .collect();
    for error in &errors {
        eprintln!("{error:#}");
    }
    ensure!(
        errors.is_empty(),
        "{} of {} pages have a mistake",
        errors.len(),
        names.len()
    );
    eprintln!(
        "{} pages have the same commands and outputs in both languages",
        names.len()
    );
    Ok(())
}

fn run_host_pages(arguments: &Arguments) -> Result<()> {
    ensure!(
        arguments.binaries.is_dir(),
        "--binaries must name a directory"
    );
    let names = select_host_pages(arguments)?;
    ensure!(!names.is_empty(), "no page declares a test on hosts");

    let next = AtomicUsize::new(0);
    let passed = AtomicUsize::new(0);
    thread::scope(|scope| {
        for _ in 0..arguments.jobs.unwrap_or(DEFAULT_JOBS) {
            scope.spawn(|| {
                while let Some(name) = names.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let start = Instant::now();
                    match run_in_sandbox(arguments, name) {
                        Ok(()) => {
                            eprintln!("passed: {name}, in {} s", start.elapsed().as_secs());
                            passed.fetch_add(1, Ordering::Relaxed);
                        }
                        Err(error) => eprintln!("{error:#}"),
                    }
                }
            });
        }
    });

    let failed = names.len() - passed.into_inner();
    ensure!(failed == 0, "{failed} of {} pages have failed", names.len());
    Ok(())
}

fn select_host_pages(arguments: &Arguments) -> Result<Vec<String>> {
    if !arguments.pages.is_empty() {
        return Ok(arguments.pages.clone());
    }
    let mut names = Vec::new();
    for name in manual::list()? {
        if let Test::Hosts(test) = manual::read("en", &name)?.test
            && (arguments.includes_slow || !test.is_slow)
        {
            names.push(name);
        }
    }
    Ok(names)
}

fn run_in_sandbox(arguments: &Arguments, name: &str) -> Result<()> {
    let mut words = vec![OsString::from(&arguments.command), name.into()];
    words.extend(arguments.options.iter().map(OsString::from));
    let sandbox = Sandbox::create(name)?;
    let mut command = sandbox.command(&words)?;

    // The reports of pages that run side by side must not be mixed.
    if arguments.pages.len() == 1 {
        command
            .stdin(Stdio::inherit())
            .stdout(Stdio::inherit())
            .stderr(Stdio::inherit());
    }
    let output = command.output()?;
    ensure!(
        output.status.success(),
        "{}FAILED: {name}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}
