//! The remedies for everyday causes of a failed start, which need no advice about the data.
//!
//! They are recognised by the text of the error, because RocksDB reports nothing else. So they
//! select only the advice, never an exit code or a repair.

use metastore_node::DataState;

use super::error::Error;
use crate::config::AUTH_TOKEN_FORMS;

pub(super) fn find(error: &Error) -> Option<String> {
    // Discovery has messages of its own, and a firewall can deny a permission too.
    if matches!(error, Error::Discovery(_)) {
        return None;
    }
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
