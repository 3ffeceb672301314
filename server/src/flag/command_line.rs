//! Parses the command line of a member, in the syntax of Go's `flag` package. `main` calls this if
//! the first argument is not a subcommand.
//!
//! A flag is written as `-f v`, `--f v`, `-f=v` or `--f=v`, and a boolean one as `--f` or
//! `--f=false`. The flags end at `--` or at the first argument that is not a flag. The last value
//! of a flag wins, except that feature gates and lists of limits, such as `--prefix-quota-bytes`,
//! add up.

use metastore_transport::url::redact_passwords;

use super::table::{self, FLAGS};
use super::values::Values;

#[derive(Clone, Debug, Default)]
pub struct CommandLine {
    pub values: Values,
    /// The arguments after the flags.
    pub rest: Vec<String>,
}

/// Why the command line is invalid. All errors except for help end with exit code 2.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The arguments contain `--help` or `-h`. The process prints the help and exits with code 0.
    #[error("help requested")]
    Help,
    /// An argument has dashes, but no valid name after them.
    #[error("bad flag syntax: {0}")]
    Syntax(String),
    #[error("flag provided but not defined: -{0}")]
    Unknown(String),
    #[error("flag needs an argument: -{0}")]
    NoArgument(String),
    #[error("invalid value {:?} for flag -{name}: {error}", redact_passwords(.value))]
    Value {
        name: String,
        value: String,
        error: super::value::Error,
    },
    #[error("invalid boolean value {value:?} for -{name}: {error}")]
    Bool {
        name: String,
        value: String,
        error: super::value::Error,
    },
}

/// Parses the arguments after the binary's name.
///
/// # Errors
/// An argument is invalid. The error has Go's message for the first such argument.
pub fn parse(arguments: &[impl AsRef<str>]) -> Result<CommandLine, Error> {
    let mut line = CommandLine::default();
    let mut arguments = arguments.iter().map(AsRef::as_ref);
    while let Some(argument) = arguments.next() {
        let Some(name) = flag_in(argument)? else {
            if argument != "--" {
                line.rest.push(argument.to_owned());
            }
            line.rest.extend(arguments.map(str::to_owned));
            break;
        };

        let (name, value) = match name.split_once('=') {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (name, None),
        };
        let Some(position) = table::position(name) else {
            return Err(if name == "help" || name == "h" {
                Error::Help
            } else {
                Error::Unknown(name.to_owned())
            });
        };

        let name = name.to_owned();
        if FLAGS[position].kind.is_bool() {
            let value = value.unwrap_or_else(|| "true".to_owned());
            line.values
                .read(position, &value)
                .map_err(|error| Error::Bool { name, value, error })?;
        } else {
            let Some(value) = value.or_else(|| arguments.next().map(str::to_owned)) else {
                return Err(Error::NoArgument(name));
            };
            line.values
                .read(position, &value)
                .map_err(|error| Error::Value { name, value, error })?;
        }
    }
    Ok(line)
}

/// Returns the argument without its dashes, or `None` if the flags end at this argument.
fn flag_in(argument: &str) -> Result<Option<&str>, Error> {
    let Some(name) = argument.strip_prefix('-').filter(|name| !name.is_empty()) else {
        return Ok(None);
    };
    if name == "-" {
        return Ok(None);
    }

    let name = name.strip_prefix('-').unwrap_or(name);
    if name.is_empty() || name.starts_with(['-', '=']) {
        return Err(Error::Syntax(argument.to_owned()));
    }
    Ok(Some(name))
}

/// Returns the values of a valid command line.
#[cfg(test)]
pub(crate) fn values(arguments: &[&str]) -> Values {
    parse(arguments).expect("a command line").values
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_of_go_is_understood() {
        for arguments in [
            &["--name=a"][..],
            &["-name=a"],
            &["--name", "a"],
            &["-name", "a"],
            &["--name=b", "--name", "a"],
        ] {
            assert_eq!(values(arguments).text("name"), "a", "{arguments:?}");
        }
        for (arguments, value) in [
            (&["--pre-vote"][..], true),
            (&["--pre-vote=false"], false),
            (&["--pre-vote=F"], false),
            (&["--pre-vote=false", "-pre-vote"], true),
        ] {
            assert_eq!(values(arguments).bool("pre-vote"), value, "{arguments:?}");
        }
    }

    #[test]
    fn a_boolean_takes_no_second_argument() {
        let line = parse(&["--pre-vote", "false", "--name=a"]).expect("a command line");
        assert!(line.values.bool("pre-vote"));
        assert_eq!(line.rest, ["false", "--name=a"]);
    }

    #[test]
    fn flags_end_at_two_dashes_and_at_the_first_other_argument() {
        let rest = |arguments: &[&str]| parse(arguments).expect("a command line").rest;
        assert_eq!(rest(&["--", "--name=a"]), ["--name=a"]);
        assert_eq!(rest(&["foo", "--name=a"]), ["foo", "--name=a"]);
        assert_eq!(rest(&["-"]), ["-"]);
        assert_eq!(rest(&[""]), [""]);
    }

    /// Messages of etcd 3.7.5 for the same arguments.
    #[test]
    fn invalid_arguments_are_rejected_with_the_errors_of_go() {
        for (arguments, error) in [
            (&["--foo"][..], "flag provided but not defined: -foo"),
            (&["-foo=1"], "flag provided but not defined: -foo"),
            (
                &["--discovery=x"],
                "flag provided but not defined: -discovery",
            ),
            (&["--name"], "flag needs an argument: -name"),
            (&["---x"], "bad flag syntax: ---x"),
            (&["--=1"], "bad flag syntax: --=1"),
            (
                &["--pre-vote=maybe"],
                "invalid boolean value \"maybe\" for -pre-vote: parse error",
            ),
            (
                &["--heartbeat-interval=x"],
                "invalid value \"x\" for flag -heartbeat-interval: parse error",
            ),
            (
                &["--grpc-keepalive-min-time=5"],
                "invalid value \"5\" for flag -grpc-keepalive-min-time: parse error",
            ),
            (
                &["--max-concurrent-streams=99999999999"],
                "invalid value \"99999999999\" for flag -max-concurrent-streams: \
                 strconv.ParseUint: parsing \"99999999999\": value out of range",
            ),
            (
                &["--quota-backend-bytes=99999999999999999999"],
                "invalid value \"99999999999999999999\" for flag -quota-backend-bytes: value out of range",
            ),
            (
                &["--initial-cluster-state=bogus"],
                "invalid value \"bogus\" for flag -initial-cluster-state: invalid value",
            ),
            (
                &["--v2-deprecation=foo"],
                "invalid value \"foo\" for flag -v2-deprecation: invalid value \"foo\"",
            ),
            (
                &["--listen-peer-urls=foo"],
                "invalid value \"foo\" for flag -listen-peer-urls: URL scheme must be http, https, unix, or unixs: foo",
            ),
            (
                &["--feature-gates=Foo=true"],
                "invalid value \"Foo=true\" for flag -feature-gates: unrecognized feature gate: Foo",
            ),
            (&["-h"], "help requested"),
            (&["--help"], "help requested"),
        ] {
            let actual = parse(arguments).expect_err(error);
            assert_eq!(actual.to_string(), error, "{arguments:?}");
        }
    }

    #[test]
    fn flags_that_etcd_removed_are_accepted_with_and_without_a_value() {
        let line = parse(&["--snapshot=abc", "-v", "--vv", "--name=a"]).expect("a command line");
        assert_eq!(line.values.text("name"), "a");
    }
}
