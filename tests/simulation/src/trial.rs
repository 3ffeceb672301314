//! A simulation in a process of its own, because tokio has counters for the whole process.

use std::io;
use std::process::{Command, Stdio};

use clap::ValueEnum;

use crate::clients::ClientKind;
use crate::faults::Fault;
use crate::simulation::Bug;
use crate::simulation::conditions::Condition;

/// The number of words that distinguish one error from another.
const ERROR_WORDS: usize = 8;

/// Everything that determines a simulation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Trial {
    pub(crate) seed: u64,
    pub(crate) members: usize,
    pub(crate) seconds: u64,
    /// At least one kind.
    pub(crate) clients: Vec<ClientKind>,
    pub(crate) faults: Vec<Fault>,
    pub(crate) conditions: Vec<Condition>,
    pub(crate) from_first_start: bool,
    pub(crate) bug: Option<Bug>,
}

impl Trial {
    /// Returns the arguments with which this binary repeats the simulation.
    pub(crate) fn arguments(&self) -> Vec<String> {
        let clients: Vec<String> = self.clients.iter().map(value_name).collect();
        let mut arguments = vec![
            format!("--seed={}", self.seed),
            format!("--members={}", self.members),
            format!("--seconds={}", self.seconds),
            format!("--clients={}", clients.join(",")),
        ];
        if !self.faults.is_empty() {
            let faults: Vec<String> = self.faults.iter().map(ToString::to_string).collect();
            arguments.push(format!("--fault-list={}", faults.join(",")));
        }
        let conditions = self.conditions.iter();
        arguments.extend(conditions.map(|condition| format!("--conditions={condition}")));
        if self.from_first_start {
            arguments.push("--from-first-start".to_owned());
        }
        if let Some(bug) = &self.bug {
            arguments.push(format!("--bug={}", value_name(bug)));
        }
        arguments
    }

    /// Returns the command that repeats the simulation.
    pub(crate) fn command(&self) -> io::Result<String> {
        let binary = std::env::current_exe()?;
        Ok(format!(
            "{} {}",
            binary.display(),
            self.arguments().join(" ")
        ))
    }

    /// Runs the simulation. Returns its summary or, if it fails, its errors. With `has_trace`, the trace comes first.
    pub(crate) fn run(&self, has_trace: bool) -> io::Result<Result<String, String>> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(self.arguments()).stdin(Stdio::null());
        if has_trace {
            command.arg("--trace");
        }
        let ended = command.output()?;
        let result = String::from_utf8_lossy(&ended.stdout).into_owned();
        if ended.status.success() {
            return Ok(Ok(result));
        }
        let errors = String::from_utf8_lossy(&ended.stderr);
        Ok(Err(format!("{result}{errors}")))
    }
}

/// Returns a value as it is written on the command line.
fn value_name(value: &impl ValueEnum) -> String {
    let value = value.to_possible_value();
    value.map_or_else(String::new, |value| value.get_name().to_owned())
}

/// Returns the kind of the error in the output of a failed simulation: its first words without numbers, or the place of
/// a panic.
pub(crate) fn error_kind(output: &str) -> String {
    let error = output.lines().find_map(|line| {
        let (_, error) = line.strip_prefix("seed ")?.split_once(" members: ")?;
        Some(error)
    });
    // The binary can also end without its own message.
    let error = error.or(output.lines().next_back()).unwrap_or("no error");
    if error.starts_with("a panic at ") {
        return error.to_owned();
    }
    let words = error.split_whitespace().take(ERROR_WORDS).map(|word| {
        let has_number = word.contains(|letter: char| letter.is_ascii_digit());
        if has_number { "#" } else { word }
    });
    words.collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_of_the_same_kind_differ_in_numbers() {
        let first = "seed 7, 3 members: key/1 is not linearizable: [\n    Operation {\n";
        let second = "a line of a log\nseed 8, 5 members: key/2 is not linearizable: [\n";
        assert_eq!(error_kind(first), "# is not linearizable: [");
        assert_eq!(error_kind(first), error_kind(second));
        let other = "seed 7, 3 members: the members have different data: []";
        assert_ne!(error_kind(first), error_kind(other));
    }

    #[test]
    fn a_panic_is_distinguished_by_its_place() {
        let first = "seed 7, 3 members: a panic at a.rs:1:2\n";
        let second = "seed 7, 3 members: a panic at a.rs:5:2\n";
        assert_ne!(error_kind(first), error_kind(second));
    }
}
