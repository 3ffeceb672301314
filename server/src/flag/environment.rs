//! Reads flags from the environment, where the variable of a flag is `ETCD_` and its name in
//! capitals. The loader of the configuration calls this after the command line has been parsed,
//! unless a configuration file is used.
//!
//! As in etcd's `pkg/flags/flag.go`, an unknown variable causes a warning, and an empty one counts
//! as unset. A variable whose flag is also on the command line prevents the start, because one of
//! the two is a mistake.
//!
//! systemd removes the quotes around values in an `EnvironmentFile`, such as Debian's
//! `/etc/default/etcd`. Docker does not, and then they are part of the value, as in etcd. Unlike in
//! etcd, white space around a number or another typed value is ignored.

mod mistakes;

pub use mistakes::warn_of_mistakes;

use metastore_transport::url::redact_passwords;

use super::table::FLAGS;
use super::values::Values;
use super::{Flag, Section, hint, redaction};
use crate::logging::DeferredEvent;

/// Why the environment prevents the start.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("invalid value {:?} for {variable}: {error}", redact_passwords(.value))]
    Value {
        variable: String,
        value: String,
        error: super::value::Error,
    },
    /// The flag is on the command line too.
    #[error(
        "conflicting environment variable is shadowed by corresponding command-line flag (either unset \
         environment variable or disable flag))"
    )]
    Conflict { variable: String },
}

impl Error {
    /// Returns a hint for the user: the valid forms of an invalid value, or how to resolve a
    /// conflict.
    pub fn hint(&self) -> Option<String> {
        match self {
            Self::Value {
                variable,
                value,
                error,
            } => {
                let flag = FLAGS
                    .iter()
                    .find(|flag| flag.environment_variable() == *variable)?;
                hint::for_value(flag.name, value, error)
            }
            Self::Conflict { variable } => Some(format!("unset {variable}, or remove its flag")),
        }
    }
}

/// Returns the flag that a variable such as `METASTORE_BACKUP_DIR` is meant to set, or none if no
/// flag has that name. Other variables with this prefix are common, because Kubernetes sets some
/// for a Service with the name `metastore`.
fn flag_of_misnamed(variable: &str) -> Option<&'static Flag> {
    let letters = |name: &str| name.replace(['_', '-'], "").to_lowercase();
    let typed = letters(variable.strip_prefix("METASTORE_")?);
    let mut settings = FLAGS
        .iter()
        .filter(|flag| flag.section != Section::Ignored && flag.name != "version");
    settings.find(|flag| letters(flag.name) == typed)
}

/// Adds a warning for each variable that has `METASTORE_` in place of `ETCD_`.
pub fn warn_of_misnamed(environment: &[(String, String)], events: &mut Vec<DeferredEvent>) {
    for (variable, _) in environment {
        if let Some(flag) = flag_of_misnamed(variable) {
            events.push(
                DeferredEvent::warn(
                    "ignoring an environment variable; those of flags begin with ETCD_",
                )
                .with("environment-variable", variable.as_str())
                .with(
                    "hint",
                    format!("did you mean {}?", flag.environment_variable()),
                ),
            );
        }
    }
}

fn unrecognized_warning(variable: &str) -> DeferredEvent {
    let similar = hint::similar_flags(variable.trim_start_matches("ETCD_"));
    // As in etcd, an empty variable is reported even if its name is correct. The hint must not
    // suggest that same name.
    let others = similar
        .map(Flag::environment_variable)
        .filter(|name| name != variable);

    // etcd logs the value as well, but it may be the password of another program.
    DeferredEvent::warn("unrecognized environment variable")
        .with("environment-variable", variable)
        .hint(hint::did_you_mean(others))
}

/// Sets the flags from `environment` that the command line has not set. Warnings are appended to
/// `events`.
///
/// # Errors
/// A value is invalid, or a variable conflicts with the command line. As in etcd, all variables are
/// read first, and the last invalid value is reported. A conflict takes precedence.
pub fn apply(
    values: &mut Values,
    environment: &[(String, String)],
    events: &mut Vec<DeferredEvent>,
) -> Result<(), Error> {
    // `--version` is the one flag that no variable can set.
    if let Some((key, value)) = environment
        .iter()
        .find(|(key, value)| key == "ETCD_VERSION" && !value.is_empty())
    {
        events.push(
            DeferredEvent::warn("cannot set special environment variable")
                .with("key", key.as_str())
                .with("value", value.as_str()),
        );
    }

    let on_command_line: Vec<&str> = values.set_flags().map(|flag| flag.name).collect();
    let mut flags: Vec<_> = FLAGS.iter().enumerate().collect();
    flags.sort_by_key(|(_, flag)| flag.name);
    let mut failure = Ok(());
    let mut recognized = Vec::new();

    // The first pass reads the variable of each flag.
    for (position, flag) in flags {
        // `position` is the flag's index in the table, and not in the sorted list.
        let variable = flag.environment_variable();
        if variable == "ETCD_VERSION" {
            continue;
        }
        let value = environment
            .iter()
            .filter(|(key, _)| *key == variable)
            .map(|(_, value)| mistakes::trim(flag, value))
            .find(|value| !value.is_empty());
        let Some(value) = value else {
            continue;
        };
        if on_command_line.contains(&flag.name) {
            continue;
        }

        warn_of_mistakes(&variable, value, events);
        if let Err(error) = values.read(position, value) {
            failure = Err(Error::Value {
                variable: variable.clone(),
                value: value.to_owned(),
                error,
            });
        } else {
            events.push(
                DeferredEvent::info("recognized and used environment variable")
                    .with("variable-name", variable.as_str())
                    .with("variable-value", redaction::redact_value(flag.name, value)),
            );
        }
        recognized.push(variable);
    }

    // The second pass reports the variables that the first one has not used.
    for (key, _) in environment {
        if !key.starts_with("ETCD_") || recognized.contains(key) || key == "ETCD_VERSION" {
            continue;
        }
        let is_on_command_line = FLAGS.iter().any(|flag| {
            flag.environment_variable() == *key && on_command_line.contains(&flag.name)
        });
        if is_on_command_line {
            return Err(Error::Conflict {
                variable: key.clone(),
            });
        }
        events.push(unrecognized_warning(key));
    }
    failure
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::flag::command_line;
    use crate::logging::messages;

    fn apply(
        arguments: &[&str],
        environment: &[(&str, &str)],
    ) -> (Values, Vec<String>, Result<(), String>) {
        let mut values = command_line::values(arguments);
        let environment: Vec<_> = environment
            .iter()
            .map(|&(k, v)| (k.to_owned(), v.to_owned()))
            .collect();
        let mut events = Vec::new();
        let result =
            super::apply(&mut values, &environment, &mut events).map_err(|error| error.to_string());
        (values, messages(&events), result)
    }

    #[test]
    fn a_variable_sets_the_flag_of_its_name() {
        let (values, events, result) = apply(
            &[],
            &[
                ("ETCD_NAME", "a"),
                ("ETCD_GRPC_KEEPALIVE_MIN_TIME", "7s"),
                ("NAME", "b"),
            ],
        );
        assert_eq!((values.text("name"), result), ("a", Ok(())));
        assert!(values.is_set("name") && !values.is_set("data-dir"));
        assert_eq!(values.duration("grpc-keepalive-min-time").to_string(), "7s");
        assert_eq!(events, ["recognized and used environment variable"; 2]);
    }

    #[test]
    fn an_unknown_variable_and_an_empty_one_warn() {
        let (values, events, result) = apply(
            &[],
            &[("ETCD_FOO", "1"), ("ETCD_NAME", ""), ("ETCD_VERSION", "3")],
        );
        assert_eq!((values.text("name"), result), ("default", Ok(())));
        assert_eq!(
            events,
            [
                "cannot set special environment variable",
                "unrecognized environment variable",
                "unrecognized environment variable"
            ]
        );
    }

    #[test]
    fn a_variable_and_a_flag_for_the_same_are_a_conflict() {
        let (_, _, result) = apply(&["--name=b"], &[("ETCD_NAME", "a")]);
        assert_eq!(
            result,
            Err(
                "conflicting environment variable is shadowed by corresponding command-line flag \
                 (either unset environment variable or disable flag))"
                    .to_owned()
            )
        );
    }

    /// The variables that systemd sets for a member with Debian's unit and its `/etc/default/etcd`,
    /// in which some lines are from earlier releases.
    #[test]
    fn the_variables_of_debians_unit_set_the_flags() {
        let (values, events, result) = apply(
            &[],
            &[
                ("DAEMON_ARGS", ""),
                ("ETCD_NAME", "node1"),
                ("ETCD_DATA_DIR", "/var/lib/etcd/default"),
                ("ETCD_LISTEN_PEER_URLS", "http://10.0.0.1:2380"),
                (
                    "ETCD_LISTEN_CLIENT_URLS",
                    "http://10.0.0.1:2379,http://127.0.0.1:2379",
                ),
                ("ETCD_INITIAL_CLUSTER_STATE", "new"),
                ("ETCD_CLIENT_CERT_AUTH", "true"),
                ("ETCD_MAX_SNAPSHOTS", "5"),
                ("ETCD_CORS", ""),
                ("ETCD_ENABLE_V2", "true"),
                ("ETCD_PROXY", "off"),
            ],
        );
        assert_eq!((values.text("name"), result), ("node1", Ok(())));
        assert_eq!(values.text("data-dir"), "/var/lib/etcd/default");
        assert_eq!(values.urls("listen-client-urls").urls.len(), 2);
        assert!(values.bool("client-cert-auth") && !values.is_set("cors"));
        let unknown = "unrecognized environment variable";
        let warned = events.iter().filter(|event| *event == unknown).count();
        assert_eq!((warned, events.len()), (3, 10), "{events:?}");
    }

    #[test]
    fn quotes_that_docker_leaves_in_a_value_warn() {
        let (values, events, result) =
            apply(&[], &[("ETCD_NAME", "\"a\""), ("ETCD_WAL_DIR", "\"")]);
        assert_eq!((values.text("name"), result), ("\"a\"", Ok(())));
        let warned = events.iter().filter(|event| event.contains("quotes"));
        assert_eq!(warned.count(), 1);
    }

    #[test]
    fn white_space_around_typed_values_is_ignored() {
        let (values, events, result) = apply(
            &[],
            &[
                ("ETCD_HEARTBEAT_INTERVAL", "50  "),
                ("ETCD_QUOTA_BACKEND_BYTES", " 7\t"),
                ("ETCD_PRE_VOTE", "false\r"),
                ("ETCD_GRPC_KEEPALIVE_MIN_TIME", "7s \r"),
                ("ETCD_INITIAL_CLUSTER_STATE", "existing\r"),
                ("ETCD_AUTO_COMPACTION_RETENTION", "1 "),
            ],
        );
        assert_eq!(result, Ok(()));
        assert_eq!(values.unsigned("heartbeat-interval"), 50);
        assert_eq!(values.signed("quota-backend-bytes"), 7);
        assert_eq!(values.text("auto-compaction-retention"), "1");
        assert_eq!(events, ["recognized and used environment variable"; 6]);
        let (values, _, result) = apply(&[], &[("ETCD_HEARTBEAT_INTERVAL", "\r")]);
        assert_eq!(
            (values.is_set("heartbeat-interval"), result),
            (false, Ok(()))
        );
    }

    #[test]
    fn text_is_kept_and_a_warning_names_its_mistake() {
        for (value, cause) in [
            ("alpha  # checked", "comment"),
            ("alpha\t# checked", "comment"),
            ("alpha\r", "carriage return"),
            ("alpha ", "white space"),
            (" alpha", "white space"),
            ("${HOSTNAME}", "not expanded"),
        ] {
            for (variable, flag) in [("ETCD_NAME", "name"), ("ETCD_DATA_DIR", "data-dir")] {
                let (values, events, result) = apply(&[], &[(variable, value)]);
                assert_eq!((values.text(flag), result), (value, Ok(())));
                assert!(events.len() == 2 && events[0].contains(cause), "{events:?}");
            }
        }
        let (_, events, _) = apply(&[], &[("ETCD_NAME", "rack#1 left")]);
        assert_eq!(events.len(), 1, "{events:?}");
        let (_, events, result) = apply(&[], &[("ETCD_HEARTBEAT_INTERVAL", "50 # ms")]);
        assert!(
            result.is_err() && events[0].contains("comment"),
            "{events:?}"
        );
    }

    #[test]
    fn an_invalid_value_is_reported_with_its_variable() {
        let (_, _, result) = apply(&[], &[("ETCD_HEARTBEAT_INTERVAL", "x")]);
        assert_eq!(
            result,
            Err("invalid value \"x\" for ETCD_HEARTBEAT_INTERVAL: parse error".to_owned())
        );
    }
}
