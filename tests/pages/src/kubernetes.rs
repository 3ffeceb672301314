//! Runs the operator's pages in one shell, whose environment selects the Kubernetes.

use std::collections::BTreeMap;
use std::process::{self, Command};
use std::time::{Duration, Instant};
use std::{env, fs};

use anyhow::{Result, ensure};

use crate::arguments::Arguments;
use crate::manual;
use crate::page::Test;
use crate::runner::Runner;
use crate::shell::{Directory, Shell};

const STEP_TIMEOUT: Duration = Duration::from_secs(900);

/// The file of `--functions` must define `after_page`, which gets the name of each page.
pub(crate) fn run(arguments: &Arguments) -> Result<()> {
    let path = env::temp_dir().join(format!("metastore-pages-{}", process::id()));
    fs::create_dir_all(path.join("work"))?;
    let result = run_in(
        arguments,
        &Directory {
            path: path.clone(),
            path_in_shell: path.clone(),
        },
    );
    fs::remove_dir_all(path)?;
    result
}

fn run_in(arguments: &Arguments, directory: &Directory) -> Result<()> {
    let last_output = directory.path.join("last-output");
    let mut bash = Command::new("bash");
    bash.current_dir(directory.path.join("work"));
    let mut runner = Runner {
        shells: BTreeMap::from([("m1".into(), Shell::start(bash, directory.clone())?)]),
        last_output: last_output.clone(),
        step_timeout: arguments.step_timeout.unwrap_or(STEP_TIMEOUT),
        shows_outputs: arguments.shows_outputs,
        replacements: BTreeMap::new(),
    };
    call(
        &mut runner,
        &format!("last_output() {{ cat '{}'; }}", last_output.display()),
    )?;
    call(
        &mut runner,
        &format!(". '{}'", fs::canonicalize(&arguments.functions)?.display()),
    )?;

    for name in &arguments.pages {
        let page = manual::read("en", name)?;
        ensure!(
            page.test == Test::Kubernetes,
            "{name} lacks `<!-- test: kubernetes -->`"
        );
        if let Ok(steps) = fs::canonicalize(format!("tests/pages/steps/{name}.sh")) {
            call(&mut runner, &format!(". '{}'", steps.display()))?;
        }
        runner.replacements.clear();
        runner.run(&manual::path("en", name), &page.steps)?;
        call(&mut runner, &format!("after_page {name}"))?;
        eprintln!("passed: {name}");
    }
    Ok(())
}

fn call(runner: &mut Runner, command: &str) -> Result<()> {
    for shell in runner.shells.values_mut() {
        let code = shell.run(command, Instant::now() + runner.step_timeout);
        ensure!(
            matches!(code, Ok(0)),
            "`{command}` has failed: {code:?}\n{}",
            shell.output()
        );
    }
    Ok(())
}
