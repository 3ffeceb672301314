//! Suggests remedies for everyday causes of a failed start, such as a port that is in use. The
//! parent module logs such a remedy instead of the general advice about the member's data.
//!
//! The causes are recognised by the text of the error. The errors come from several sources, and
//! those of RocksDB consist only of a text. A text is weak evidence, so it selects only the advice,
//! and never an exit code or a repair.

use metastore_node::DataState;

use super::error::Error;
use crate::config::AUTH_TOKEN_FORMS;

/// Returns the remedy for an error, or none if its cause is not an everyday one.
pub(super) fn find(error: &Error) -> Option<String> {
    // Discovery has advice of its own. Its "permission denied" can also come from a firewall
    // instead of a file.
    if matches!(error, Error::Discovery(_)) {
        return None;
    }
    // `MayBeOnlyCopy` is the default for an error of the data directory that proves nothing about
    // the files, such as missing permissions. So it can have an everyday cause. Every other data
    // state names a specific cause, whose advice and exit code must stay.
    match error.data_state() {
        None | Some(DataState::MayBeOnlyCopy) => for_text(&error.to_string()),
        Some(_) => None,
    }
}

fn for_text(error: &str) -> Option<String> {
    let error = error.to_lowercase();

    let remedy = if error.ends_with("is in use by another process") {
        "stop the member or the command that uses the directory, or give this member another one"
    } else if error.contains("bind: address already in use") {
        "stop the process that listens there, or change the URL on which this member listens"
    } else if error.contains("bind: permission denied") {
        "choose a port above 1023, or a socket in a directory to which this user can write"
    } else if error.contains("permission denied") {
        let user = rustix::process::geteuid().as_raw();
        return Some(format!(
            "start the member as the owner of these files, or give its user (uid {user}) access to them"
        ));
    } else if error == "auth: invalid auth options" {
        AUTH_TOKEN_FORMS
    } else {
        return None;
    };
    Some(remedy.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_permission_has_a_remedy_and_a_failing_disk_has_none() {
        for error in [
            "mkdir /var/lib/etcd: permission denied",
            "open state: rocksdb cannot open: IO error: state/1/LOCK: Permission denied",
        ] {
            assert!(for_text(error).is_some_and(|remedy| remedy.contains("uid")));
        }
        assert_eq!(for_text("read member/METASTORE: input/output error"), None);
    }
}
