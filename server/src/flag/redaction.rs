//! Hides the passwords in the values of flags. The member calls this before it shows its arguments
//! or environment variables in the log or in an HTTP response.

use std::ffi::OsStr;

use metastore_transport::url::{REDACTED, redact_passwords};

/// The flags whose whole value is hidden. The value of `discovery-user` may be `name:password`.
const SECRET_FLAGS: [&str; 2] = ["discovery-user", "discovery-password"];

/// Returns the value of a flag with its passwords hidden.
pub(super) fn redact_value(flag: &str, value: &str) -> String {
    if SECRET_FLAGS.contains(&flag) {
        REDACTED.to_owned()
    } else {
        redact_passwords(value)
    }
}

/// Returns the command line with its passwords hidden. Bytes that are not UTF-8 are replaced.
pub fn redact_arguments(arguments: impl IntoIterator<Item = impl AsRef<OsStr>>) -> Vec<String> {
    // This is true after a secret flag without `=`, whose value is the next argument.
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

    arguments
        .into_iter()
        .map(|argument| argument.as_ref().to_string_lossy().into_owned())
        .map(redact_next)
        .collect()
}

#[cfg(test)]
mod tests {
    use std::os::unix::ffi::OsStrExt;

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

    #[test]
    fn an_argument_need_not_be_utf8() {
        let name = OsStr::from_bytes(b"--name=a\xff");
        let password = OsStr::from_bytes(b"--discovery-password=\xff");
        assert_eq!(
            redact_arguments([name, password]),
            ["--name=a\u{fffd}", "--discovery-password=********"]
        );
    }
}
