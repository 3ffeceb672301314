//! The command `verify`, which runs after `save` in the Job of a backup. It restores the stored
//! file into a temporary member, and compares that member's hash with the one that `save` has noted
//! from the cluster.
//!
//! If the cluster has compacted too many revisions meanwhile, the hashes cannot be compared. The
//! backup is still valid then, because it could be read and restored.

use std::path::Path;

use anyhow::ensure;
use metastore_proto::etcdserverpb::HashKvResponse;
use serde_json::json;
use tonic::Status;

use crate::location::LocationArgs;
use crate::member::Member;
use crate::save::{KeysHash, read_saved};
use crate::trial_member::TrialMember;

/// Error of a request for a compacted revision.
const COMPACTED_ERROR: &str = "etcdserver: mvcc: required revision has been compacted";

/// Verifies the backup that was created with the same scratch directory. Returns what was compared,
/// or `{"unproven": "<reason>"}`.
pub(crate) async fn verify_backup(
    location: &LocationArgs,
    scratch: &Path,
) -> anyhow::Result<String> {
    let saved = read_saved(scratch)?;
    let copy = scratch.join("copy.db");
    let sha256 = location.open()?.read(&copy).await?;
    ensure!(
        sha256 == saved.sha256,
        "the backup was written with the SHA-256 {}, but now has {sha256}",
        saved.sha256
    );

    let trial = TrialMember::start(&copy, scratch).await?;
    // `save` has noted no hash if its requests for one have failed. The backup has then only been
    // shown to restore.
    let Some(expected) = &saved.hash else {
        return Ok(unverifiable_result());
    };
    match hash_at_expected(&trial.member, expected).await? {
        Some(actual) => compare(expected, &actual),
        None => Ok(unverifiable_result()),
    }
}

/// Returns the restored member's hash at the expected revision; `None` if that revision is
/// compacted in the backup. The restored member is compacted first if the cluster was compacted
/// further than the backup.
async fn hash_at_expected(
    member: &Member,
    expected: &KeysHash,
) -> anyhow::Result<Option<HashKvResponse>> {
    let actual = match member.hash(expected.revision).await {
        Err(error) if is_compacted(&error) => return Ok(None),
        actual => actual?,
    };
    if actual.compact_revision >= expected.compact_revision {
        return Ok(Some(actual));
    }

    // The cluster was compacted between the snapshot and the request for its hash, so the temporary
    // member is compacted in the same way.
    member.compact(expected.compact_revision).await?;
    member.hash(expected.revision).await.map(Some)
}

fn is_compacted(error: &anyhow::Error) -> bool {
    let status = error.downcast_ref::<Status>();
    status.is_some_and(|status| status.message() == COMPACTED_ERROR)
}

/// Compares the hashes, and returns the result of the command. Hashes are comparable only if both
/// sides are compacted to the same revision.
fn compare(expected: &KeysHash, actual: &HashKvResponse) -> anyhow::Result<String> {
    if actual.compact_revision != expected.compact_revision {
        return Ok(unverifiable_result());
    }
    let hash = actual.hash;
    let revision = expected.revision;
    ensure!(
        hash == expected.hash,
        "the restored member has the hash {hash} at revision {revision}, and the cluster has {}",
        expected.hash
    );
    Ok(format!("hash {hash} at revision {revision}"))
}

fn unverifiable_result() -> String {
    let reason = "the backup can be restored, but not compared: the cluster has compacted the history that its hash would need";
    json!({ "unproven": reason }).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_are_compared_only_at_the_same_compaction() {
        let expected = KeysHash {
            revision: 7,
            hash: 99,
            compact_revision: 3,
        };
        let with = |hash, compact_revision| {
            let actual = HashKvResponse {
                hash,
                compact_revision,
                ..HashKvResponse::default()
            };
            compare(&expected, &actual)
        };
        assert_eq!(with(99, 3).unwrap(), "hash 99 at revision 7");
        assert!(with(98, 3).is_err());
        // Compacted between the hash and the snapshot.
        assert!(with(98, 4).unwrap().starts_with(r#"{"unproven":"#));
    }

    #[test]
    fn only_the_compaction_error_is_recognized_as_compacted() {
        let error = |text: &str| anyhow::Error::from(Status::out_of_range(text));
        assert!(is_compacted(&error(COMPACTED_ERROR)));
        let future = "etcdserver: mvcc: required revision is a future revision";
        assert!(!is_compacted(&error(future)));
    }
}
