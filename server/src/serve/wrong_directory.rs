//! Stops the start of a member whose `--data-dir` is probably not the directory that was meant. One
//! check runs before the directory is opened, and finds a path that is one level too deep. The
//! other runs after the node has started, and finds the directory of another member.

use std::path::Path;

use metastore_node::Node;
use metastore_transport::url;

use crate::config::Config;

/// The files by which a directory `member` is recognised: one of MetaStore, and one of etcd.
const MEMBER_FILES: [&str; 2] = ["METASTORE", "snap/db"];

/// Returns an error if the data directory is itself the directory `member` of a data directory.
/// Otherwise a new, empty member would be created inside it.
pub(super) fn check_level(data_dir: &Path) -> anyhow::Result<()> {
    // After `metastore import finish` has deleted etcd's files, `member` contains only the import.
    let has_import = data_dir.ends_with("member") && data_dir.join("metastore/member").is_dir();
    let has_files = MEMBER_FILES
        .iter()
        .any(|name| data_dir.join(name).is_file());

    // If the directory has a folder `member` of its own, it is a data directory after all.
    anyhow::ensure!(
        !(has_import || has_files) || data_dir.join("member").exists(),
        "{0} holds files that belong in {0}/member: pass the directory that contains `member` as --data-dir, or move the files there",
        data_dir.display()
    );
    Ok(())
}

/// Returns an error if the flags are those of another member than the one that owns the data, which
/// is `member_id`. A member that runs on a copy of another member's directory would vote under that
/// member's ID, and take over its connections.
pub(super) fn check_owner(config: &Config, node: &Node, member_id: u64) -> anyhow::Result<()> {
    let members = node.view().members();
    let urls = url::to_strings(&config.advertise.peer);
    // The flags are those of another member if that member has the same peer URLs and the same
    // name.
    let is_other = members.iter().any(|member| {
        // A member that has never served clients has no name yet.
        let has_name = member.name.is_empty() || member.name == config.name;
        member.id != member_id && has_name && member.peer_urls == urls
    });

    if is_other && let Some(owner) = members.get(member_id) {
        anyhow::bail!(
            "{} holds the data of member {member_id:x} ({}), but the flags are those of the member {}: start each member with \
             its own directory. If that is lost, replace the member",
            config.data.location.directory.display(),
            owner.name,
            config.name
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn only_the_directory_above_member_is_accepted() {
        for file in ["METASTORE", "snap/db", "metastore/member/METASTORE"] {
            let root = tempfile::tempdir().unwrap();
            let member = root.path().join("member");
            fs::create_dir_all(member.join(file).parent().unwrap()).unwrap();
            fs::write(member.join(file), "").unwrap();
            assert!(
                check_level(root.path()).is_ok() && check_level(&member).is_err(),
                "{file}"
            );
            // A member that already runs there continues.
            fs::create_dir(member.join("member")).unwrap();
            assert!(check_level(&member).is_ok(), "{file}");
        }
    }
}
