//! Runs the steps of a page in the shells of its hosts.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Result, anyhow, bail, ensure};

use crate::page::{Action, Mode, Step};
use crate::shell::Shell;
use crate::tokens::{self, HostNames};

const RETRY_INTERVAL: Duration = Duration::from_millis(250);

pub(crate) struct Runner {
    pub(crate) shells: BTreeMap<String, Shell>,
    /// The file that the function `last_output` prints.
    pub(crate) last_output: PathBuf,
    pub(crate) step_timeout: Duration,
    /// Prints all outputs, and goes on after one that differs.
    pub(crate) shows_outputs: bool,
    /// The examples of the page, each with the real value.
    pub(crate) replacements: BTreeMap<String, String>,
}

struct Outcome {
    output: String,
    difference: Option<String>,
}

impl Runner {
    pub(crate) fn run(&mut self, path: &str, steps: &[Step]) -> Result<()> {
        let mut differences = Vec::new();
        for step in steps
            .iter()
            .filter(|step| !matches!(step.action, Action::Skip { .. }))
        {
            let start = Instant::now();
            let outcomes = self.run_on_hosts(step);
            ensure!(
                outcomes.len() == step.options.hosts().len(),
                "{path}:{}: the page does not have all of these hosts",
                step.line
            );

            for (index, (host, outcome)) in outcomes.into_iter().enumerate() {
                let place = format!("{path}:{} on {host}", step.line);
                let outcome = outcome.map_err(|error| anyhow!("{place}: {error:#}"))?;
                if self.shows_outputs {
                    let seconds = start.elapsed().as_secs_f32();
                    eprintln!(
                        "── {place}, {seconds:.1} s\n{}",
                        describe(step, &outcome.output)
                    );
                }
                if let Some(difference) = &outcome.difference {
                    let report = describe_failure(step, difference, &outcome.output);
                    ensure!(self.shows_outputs, "{place}: {report}");
                    differences.push(format!("{place}: {difference}"));
                }
                if index == 0 {
                    self.remember(step, &outcome.output)?;
                }
            }
        }
        ensure!(differences.is_empty(), "{}", differences.join("\n"));
        Ok(())
    }

    fn run_on_hosts(&mut self, step: &Step) -> Vec<(String, Result<Outcome>)> {
        let hosts = step.options.hosts();
        let deadline = Instant::now() + self.step_timeout;
        let mut outcomes: Vec<_> = thread::scope(|scope| {
            let shells = self
                .shells
                .iter_mut()
                .filter(|(host, _)| hosts.contains(&host.as_str()));
            let threads: Vec<_> = shells
                .map(|(host, shell)| {
                    let step = personalise(step, host, &self.replacements);
                    scope.spawn(move || (host.clone(), run_step(shell, &step, host, deadline)))
                })
                .collect();
            threads
                .into_iter()
                .filter_map(|thread| thread.join().ok())
                .collect()
        });
        outcomes.sort_by_key(|(host, _)| hosts.iter().position(|name| name == host));
        outcomes
    }

    fn remember(&mut self, step: &Step, output: &str) -> Result<()> {
        match &step.action {
            Action::Run => fs::write(&self.last_output, output)?,
            Action::Replace { example } => {
                self.replacements
                    .insert(example.clone(), output.trim().to_owned());
            }
            _ => {}
        }
        Ok(())
    }
}

/// Returns the step as a reader on this host would type it, with real values for the examples.
fn personalise(step: &Step, host: &str, replacements: &BTreeMap<String, String>) -> Step {
    let mut step = step.clone();
    if let Some(original) = &step.options.written_for {
        step.text = adapt(&step.text, original, host);
    }
    if matches!(step.action, Action::RunHidden | Action::Replace { .. }) {
        return step;
    }

    let expected = &mut step.options.expected;
    for text in [&mut step.text]
        .into_iter()
        .chain(&mut expected.lines)
        .chain(&mut expected.demands)
    {
        for (example, value) in replacements {
            *text = tokens::replace_words(text, example, value);
        }
    }
    step
}

/// Puts a host's name and address in the place of the original's. A line that also names another
/// host, such as the list of all members, stays as it is.
fn adapt(text: &str, original: &str, host: &str) -> String {
    let address = |host: &str| host.replace('m', "10.0.0.");
    let adapt_line = |line: &str| {
        let is_named = |name: &str| tokens::find_words(line, name).next().is_some();
        let mut others = ["m1", "m2", "m3", "m4"]
            .into_iter()
            .filter(|other| *other != original);
        if others.any(|other| is_named(other) || is_named(&address(other))) {
            return line.to_owned();
        }
        let line = tokens::replace_words(line, original, host);
        tokens::replace_words(&line, &address(original), &address(host))
    };
    text.split_inclusive('\n').map(adapt_line).collect()
}

fn run_step(shell: &mut Shell, step: &Step, host: &str, deadline: Instant) -> Result<Outcome> {
    let commands = commands(step);
    let mode = step.options.mode;
    // The last attempt needs time, too. Otherwise the report would show half of its output.
    let retry_deadline = Instant::now() + deadline.saturating_duration_since(Instant::now()) / 2;
    if mode == Mode::Background {
        shell.run_in_background(&commands, deadline)?;
    }

    loop {
        let code = if mode == Mode::Background {
            Ok(0)
        } else {
            shell.run(&commands, deadline)
        };
        let output = shell.output();
        let problem = match code {
            Err(error) => bail!(describe_failure(step, &error.to_string(), &output)),
            Ok(0) if step.options.must_fail => Some("the commands did not fail".to_owned()),
            Ok(code @ 1..) if !step.options.must_fail => Some(format!("exit code {code}")),
            Ok(_) => None,
        };
        let difference = find_difference(step, host, &output);

        let has_passed = problem.is_none() && difference.is_none();
        if has_passed || mode == Mode::Once || Instant::now() > retry_deadline {
            return match problem {
                Some(problem) => bail!(describe_failure(step, &problem, &output)),
                None => Ok(Outcome { output, difference }),
            };
        }
        thread::sleep(RETRY_INTERVAL);
    }
}

fn commands(step: &Step) -> String {
    let with_input =
        |command: &str| format!("{command} <<'END_OF_BLOCK'\n{}END_OF_BLOCK", step.text);
    match &step.action {
        Action::Apply => with_input("kubectl apply --filename -"),
        Action::Write { path } => {
            with_input(&format!("mkdir -p \"$(dirname {path})\"; cat >{path}"))
        }
        Action::Append { path } => with_input(&format!("cat >>{path}")),
        _ => step.text.clone(),
    }
}

fn find_difference(step: &Step, host: &str, output: &str) -> Option<String> {
    let mut expected = step.options.expected.clone();
    match step.action {
        Action::RunHidden => return None,
        Action::Apply if expected.lines.is_empty() => return None,
        Action::Replace { .. } => {
            let is_one_line = output.trim().lines().count() == 1;
            return (!is_one_line).then(|| "the replacement must be one line".into());
        }
        _ => {}
    }

    if step.options.mode == Mode::Background {
        expected.lines.push("…".into());
    }
    let is_shown = step.options.shown_host.as_deref() == Some(host);
    expected.find_difference(
        output,
        if is_shown {
            HostNames::Same
        } else {
            HostNames::Any
        },
    )
}

fn describe(step: &Step, output: &str) -> String {
    let commands: Vec<_> = step
        .text
        .lines()
        .map(|line| format!("$ {line}\n"))
        .collect();
    commands.concat() + output
}

fn describe_failure(step: &Step, problem: &str, output: &str) -> String {
    let expected = step.options.expected.lines.join("\n");
    format!(
        "{problem}\n{}── the page shows:\n{expected}",
        describe(step, output)
    )
}

#[cfg(test)]
mod tests;
