//! Runs one page on fresh hosts, inside its sandbox.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, IsTerminal};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};

use crate::arguments::Arguments;
use crate::hosts::{self, Host};
use crate::manual;
use crate::page::{self, Page, Test};
use crate::runner::Runner;

const JOURNAL_LINES: usize = 15;
const STEP_TIMEOUT: Duration = Duration::from_secs(180);

pub(crate) fn run(arguments: &Arguments, cgroup: &Path) -> Result<()> {
    let name = &arguments.pages[0];
    let is_trial = arguments.command == "try";
    let mut page = if is_trial && !Path::new(&manual::path("en", name)).exists() {
        page::parse(&format!("<!-- test: {name} -->"))?
    } else {
        manual::read("en", name)?
    };
    if let Some(line) = arguments.until_line {
        page.steps.retain(|step| step.line < line);
    }
    let Test::Hosts(test) = &page.test else {
        bail!("{name} declares no test on hosts")
    };

    let hosts = hosts::boot(name, test.count, &arguments.binaries, cgroup)?;
    let result = set_up(&hosts[0], &test.set_up).and_then(|()| run_steps(arguments, &page, &hosts));
    if let Err(error) = result {
        for host in &hosts {
            report_journal(arguments, host)?;
        }
        return Err(error);
    }
    if is_trial {
        open_terminal(&hosts[0])
    } else {
        Ok(())
    }
}

fn report_journal(arguments: &Arguments, host: &Host) -> Result<()> {
    let journal = host.journal()?;
    let lines: Vec<_> = journal
        .lines()
        .filter(|line| !line.contains(" ssh@"))
        .collect();
    let last_lines = &lines[lines.len().saturating_sub(JOURNAL_LINES)..];
    eprintln!("── journal of {}\n{}", host.name, last_lines.join("\n"));

    if let Some(directory) = &arguments.journals {
        let path = directory.join(format!("{}-{}.log", arguments.pages[0], host.name));
        fs::create_dir_all(directory)?;
        fs::write(&path, journal)?;
        eprintln!("all of it is in {}", path.display());
    }
    Ok(())
}

fn set_up(host: &Host, name: &str) -> Result<()> {
    let mut shell = host.open_shell()?;
    let code = shell.run(&format!("set_up_{name}"), Instant::now() + STEP_TIMEOUT);
    ensure!(
        matches!(code, Ok(0)),
        "the set-up {name} has failed: {code:?}\n{}",
        shell.output()
    );
    Ok(())
}

fn run_steps(arguments: &Arguments, page: &Page, hosts: &[Host]) -> Result<()> {
    let shells = hosts
        .iter()
        .map(|host| Ok((host.name.clone(), host.open_shell()?)));
    let mut runner = Runner {
        shells: shells.collect::<Result<_>>()?,
        last_output: Path::new(hosts::SHELL_DIRECTORY).join("last-output"),
        step_timeout: arguments.step_timeout.unwrap_or(STEP_TIMEOUT),
        shows_outputs: arguments.shows_outputs,
        replacements: BTreeMap::new(),
    };
    runner.run(&manual::path("en", &arguments.pages[0]), &page.steps)
}

/// Lets the user type commands on the host, or runs those of the standard input.
fn open_terminal(host: &Host) -> Result<()> {
    let load = ". /etc/profile; . /.pages/shell/functions.sh";
    let script = if io::stdin().is_terminal() {
        format!("exec bash --rcfile <(echo '{load}')")
    } else {
        format!("{load}; cat >/tmp/commands; . /tmp/commands </dev/null")
    };
    let status = host.command()?.args(["bash", "-c", &script]).status()?;
    ensure!(status.success(), "the last command has failed");
    Ok(())
}
