//! The identity of a member, which is stored with its data, so that a restart does not depend on
//! the flags for a new cluster.
//!
//! The file is `<data-dir>/member/IDENTITY`, and has the form
//! `{"cluster_id":"<hex>","member_id":"<hex>","joins":false,"founders":[...]}`. It also has the
//! initial members. If a process exits before it has founded or joined its cluster, it can
//! therefore do that at its next start.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use metastore_engine::replace_file;
use metastore_member_id::MemberId;
use metastore_raft::DataState;
use metastore_state_machine::membership::identity::InitialMember;
use serde::{Deserialize, Serialize};

use crate::checked_json;

/// The file's name in the directory `member`.
pub(crate) const FILE: &str = "IDENTITY";

/// The ids of the cluster and the member, and the initial members.
pub struct Identity {
    pub cluster_id: u64,
    pub member_id: MemberId,
    /// The initial members. They are not used any more once the member has a log.
    pub members: Vec<InitialMember>,
    /// Whether the member joins an existing cluster.
    pub joins: bool,
}

#[derive(Debug, thiserror::Error)]
#[error("{}: {error}", .path.display())]
pub struct IdentityError {
    path: PathBuf,
    error: io::Error,
}

impl IdentityError {
    pub fn data_state(&self) -> DataState {
        DataState::of_storage_error(self.error.kind() == io::ErrorKind::InvalidData)
    }
}

#[derive(Serialize, Deserialize)]
struct StoredIdentity {
    cluster_id: String,
    member_id: String,
    #[serde(default)]
    joins: bool,
    #[serde(default, rename = "founders")]
    members: Vec<StoredMember>,
}

#[derive(Serialize, Deserialize)]
struct StoredMember {
    id: String,
    name: String,
    peer_urls: Vec<String>,
}

impl Identity {
    /// Returns whether a data directory contains a member.
    pub fn exists(data_dir: &Path) -> bool {
        path_in(data_dir).exists()
    }

    /// Reads the identity in a data directory, if it contains a member.
    ///
    /// # Errors
    /// The file cannot be read, or is corrupt.
    pub fn load(data_dir: &Path) -> Result<Option<Self>, IdentityError> {
        let path = path_in(data_dir);
        read(&path).map_err(|error| IdentityError { path, error })
    }

    /// Stores the identity in a data directory, atomically and durably.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn save(&self, data_dir: &Path) -> Result<(), IdentityError> {
        let path = path_in(data_dir);
        write(&path, self).map_err(|error| IdentityError { path, error })
    }

    /// Deletes the identity of a member without data, so that it can get another ID at its next
    /// start.
    pub fn remove(data_dir: &Path) {
        if let Err(error) = fs::remove_file(path_in(data_dir)) {
            tracing::warn!(%error, "failed to remove the identity of a rejected member");
        }
    }
}

#[cfg(any(test, feature = "fuzzing"))]
impl Identity {
    /// Returns the identity of the only member of a cluster.
    pub(crate) fn example(number: u64) -> Self {
        let member_id = MemberId::new(number);
        let member = InitialMember {
            id: member_id.get(),
            name: "m1".to_owned(),
            peer_urls: vec!["http://127.0.0.1:2380".to_owned()],
        };
        Self {
            cluster_id: 7,
            member_id,
            members: vec![member],
            joins: true,
        }
    }
}

fn path_in(data_dir: &Path) -> PathBuf {
    data_dir.join("member").join(FILE)
}

fn read(path: &Path) -> io::Result<Option<Identity>> {
    let Some(stored) = checked_json::read::<StoredIdentity>(path)? else {
        return Ok(None);
    };

    let id = |hex: &str| u64::from_str_radix(hex, 16).map_err(corrupt_file);
    let member = |member: StoredMember| {
        io::Result::Ok(InitialMember {
            id: id(&member.id)?,
            name: member.name,
            peer_urls: member.peer_urls,
        })
    };

    Ok(Some(Identity {
        cluster_id: id(&stored.cluster_id)?,
        member_id: MemberId::new(id(&stored.member_id)?),
        joins: stored.joins,
        members: stored
            .members
            .into_iter()
            .map(member)
            .collect::<Result<_, _>>()?,
    }))
}

fn corrupt_file(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

fn write(path: &Path, identity: &Identity) -> io::Result<()> {
    let hex = |id: u64| format!("{id:x}");
    let member = |member: &InitialMember| StoredMember {
        id: hex(member.id),
        name: member.name.clone(),
        peer_urls: member.peer_urls.clone(),
    };

    let stored = StoredIdentity {
        cluster_id: hex(identity.cluster_id),
        member_id: hex(identity.member_id.get()),
        joins: identity.joins,
        members: identity.members.iter().map(member).collect(),
    };

    let text = checked_json::encode(&stored)?;
    replace_file(path, &path.with_extension("new"), text.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identity_file_preserves_ids_and_initial_members() {
        let root = tempfile::tempdir().expect("a directory");
        let path = root.path().join(FILE);
        let identity = Identity::example(u64::MAX);
        write(&path, &identity).expect("written");
        let stored = read(&path).expect("read").expect("present");
        assert_eq!((stored.cluster_id, stored.member_id.get()), (7, u64::MAX));
        assert_eq!(stored.members, identity.members);
        assert!(stored.joins);
    }

    #[test]
    fn identity_without_members_is_readable() {
        let root = tempfile::tempdir().expect("a directory");
        let path = root.path().join(FILE);
        fs::write(&path, r#"{"cluster_id":"7","member_id":"8"}"#).expect("written");
        let stored = read(&path).expect("read").expect("present");
        assert_eq!((stored.cluster_id, stored.member_id.get()), (7, 8));
        assert!(stored.members.is_empty());
    }
}
