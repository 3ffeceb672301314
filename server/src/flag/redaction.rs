//! Redacts the values of flags that contain passwords, in the log and in HTTP responses.

use metastore_transport::url::{REDACTED, redact_passwords};

/// The first one may contain `name:password`.
const SECRET_FLAGS: [&str; 2] = ["discovery-user", "discovery-password"];

/// Returns the value of a flag for display.
pub(super) fn redact_value(flag: &str, value: &str) -> String {
    if SECRET_FLAGS.contains(&flag) {
        REDACTED.to_owned()
    } else {
        redact_passwords(value)
    }
}

/// Returns the command line for display.
pub fn redact_arguments(arguments: impl IntoIterator<Item = String>) -> Vec<String> {
    let mut hides_next = false;
    let redact_next = |argument: String| {
        if std::mem::take(&mut hides_next) {
            return REDACTED.to_owned();
        }
        let Some(flag) = argument.strip_prefix('-') else {
            return redact_passwords(&argument);
        };
        let flag = flag.trim_start_matches('-');
        match flag.split_once('=') {
            Some((name, value)) => {
                let prefix = &argument[..argument.len() - value.len()];
                format!("{prefix}{}", redact_value(name, value))
            }
            None => {
                hides_next = SECRET_FLAGS.contains(&flag);
                argument
            }
        }
    };
    arguments.into_iter().map(redact_next).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_are_hidden_however_they_are_given() {
        let redacted = |arguments: &str| {
            let arguments = arguments.split(' ').map(str::to_owned);
            redact_arguments(arguments).join(" ")
        };
        assert_eq!(
            redacted(
                "metastore --name=a --discovery-password=x=y -discovery-user a:b --data-dir c"
            ),
            "metastore --name=a --discovery-password=******** -discovery-user ******** --data-dir c"
        );
    }
}
