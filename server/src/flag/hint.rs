//! Creates the hint that is printed after etcd's message about a wrong flag. A hint gives the name
//! that was probably meant, or the valid forms of a value.

use super::table::{self, FLAGS};
use super::value::{self, Kind};
use super::{Flag, Section, command_line, feature_gates, limits};

const MAX_SUGGESTIONS: usize = 3;
const MAX_TYPING_ERRORS: usize = 3;
/// A shorter text is not searched for within names, because too many names contain it.
const MIN_PART_LENGTH: usize = 4;

/// Returns the names that differ from `typed` by the fewest typing errors. If all names differ too
/// much, returns the names that contain `typed`.
pub fn similar_names<'a>(typed: &str, names: &[&'a str]) -> Vec<&'a str> {
    let typed = typed.to_lowercase().replace('_', "-");
    let allowed = (typed.len() / 4).clamp(1, MAX_TYPING_ERRORS);
    let distance = |name: &str| strsim::osa_distance(&typed, name);
    let fewest = names.iter().map(|name| distance(name)).min();

    let is_similar = |name: &&str| match fewest {
        Some(fewest) if fewest <= allowed => distance(name) == fewest,
        _ => typed.len() >= MIN_PART_LENGTH && name.contains(&typed),
    };
    let similar = names.iter().copied().filter(is_similar);
    similar.take(MAX_SUGGESTIONS).collect()
}

/// Returns the question "did you mean …?" with these suggestions, or none if there are no
/// suggestions.
pub fn did_you_mean(suggestions: impl Iterator<Item = String>) -> Option<String> {
    let suggestions = Vec::from_iter(suggestions);
    (!suggestions.is_empty()).then(|| format!("did you mean {}?", suggestions.join(" or ")))
}

pub(super) fn similar_flags(typed: &str) -> impl Iterator<Item = &'static Flag> {
    let shown = FLAGS.iter().filter(|flag| flag.section != Section::Ignored);
    let names = Vec::from_iter(shown.map(|flag| flag.name));
    // etcd has dropped this prefix from its flags.
    let typed = typed.strip_prefix("experimental-").unwrap_or(typed);
    similar_names(typed, &names).into_iter().filter_map(find)
}

fn find(name: &str) -> Option<&'static Flag> {
    table::position(name).map(|position| &FLAGS[position])
}

/// Returns the hint for an invalid command line, if there is one.
pub fn for_command_line(error: &command_line::Error) -> Option<String> {
    use command_line::Error;

    match error {
        Error::Unknown(name) => {
            did_you_mean(similar_flags(name).map(|flag| format!("--{}", flag.name)))
        }
        Error::Value { name, value, error } | Error::Bool { name, value, error } => {
            for_value(name, value, error)
        }
        Error::Help | Error::Syntax(_) | Error::NoArgument(_) => None,
    }
}

/// Returns the valid forms of a value for the flag `name`, which has rejected `text` with `error`.
/// Returns none if the message of the error is enough.
pub fn for_value(name: &str, text: &str, error: &value::Error) -> Option<String> {
    let flag = find(name)?;
    Some(match flag.kind {
        Kind::Bool | Kind::Switch => "expected true or false".to_owned(),
        Kind::Signed(_) | Kind::Unsigned(_) | Kind::Unsigned32 => {
            if *error == value::Error::Range {
                return None;
            }
            match limits::parse_size(text) {
                Some(bytes) if name.ends_with("-bytes") => {
                    format!("expected a number of bytes without a unit: write {bytes}")
                }
                _ => format!("expected a whole number without a unit. {}", flag.doc),
            }
        }
        Kind::Duration => {
            "expected a duration such as 500ms, 10s or 1h30m; hours are the largest unit".to_owned()
        }
        Kind::Urls(_) => {
            "expected URLs such as http://127.0.0.1:2379, separated by commas".to_owned()
        }
        Kind::OneOf(allowed) | Kind::SomeOf(allowed) => {
            format!("expected {}", allowed.join(" or "))
        }
        Kind::Gates => {
            let names = Vec::from_iter(feature_gates::GATES.iter().map(|gate| gate.name));
            format!(
                "expected NAME=true or NAME=false, with the names {}",
                names.join(", ")
            )
        }
        Kind::Text
        | Kind::Bytes
        | Kind::Limits
        | Kind::TypedDuration
        | Kind::List
        | Kind::Set
        | Kind::Ignored => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hint(argument: &str) -> Option<String> {
        for_command_line(&command_line::parse(&[argument]).expect_err(argument))
    }

    #[test]
    fn a_mistyped_flag_gets_a_suggestion_only_if_one_is_similar() {
        for (argument, expected) in [
            ("--datadir", "--data-dir"),
            ("--DATA_DIR=a", "--data-dir"),
            ("--nmae", "--name"),
            ("--listen-client-url", "--listen-client-urls"),
            ("--experimental-memory-mlock", "--memory-mlock"),
            ("--heartbeat", "--heartbeat-interval"),
        ] {
            assert_eq!(hint(argument), Some(format!("did you mean {expected}?")));
        }
        for argument in ["--foo", "--x", "--enable-v2"] {
            assert_eq!(hint(argument), None, "{argument}");
        }
    }

    #[test]
    fn an_invalid_value_gets_the_valid_forms() {
        for (argument, expected) in [
            ("--auto-repair=yes", "true or false"),
            ("--storage-engine=RocksDB", "rocksdb or memory"),
            ("--quota-backend-bytes=8Gi", "write 8589934592"),
            ("--heartbeat-interval=100ms", "Milliseconds"),
            ("--corrupt-check-time=1d", "hours are the largest unit"),
            ("--feature-gates=Foo=true", "LeaseCheckpoint"),
        ] {
            let hint = hint(argument).expect(argument);
            assert!(hint.contains(expected), "{hint}");
        }
    }
}
