//! Turns an error into the text that the commands report. Users read it in the conditions of a
//! backup or a restore.

/// Returns an error and its causes. The errors of `object_store` quote their causes themselves,
/// so a cause is left out if the text has it already.
pub(crate) fn error_message(error: &anyhow::Error) -> String {
    let mut message = error.to_string();
    for cause in error.chain().skip(1) {
        let cause = cause.to_string();
        if !message.contains(&cause) {
            message = format!("{message}: {cause}");
        }
    }
    message
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    #[test]
    fn a_full_volume_is_named_once() {
        let of_store = object_store::Error::Generic {
            store: "LocalFileSystem",
            source: Box::new(io::Error::from(rustix::io::Errno::NOSPC)),
        };
        let error = anyhow::Error::from(of_store).context("writing monday.db.gz");
        assert_eq!(
            error_message(&error),
            "writing monday.db.gz: Generic LocalFileSystem error: No space left on device \
             (os error 28)"
        );
    }
}
