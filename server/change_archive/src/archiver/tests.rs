use metastore_state_machine::Lease;

use super::*;

/// An empty store, or one that fails with this text.
struct IdleSource(Option<String>);

impl ChangeWatch for () {
    async fn next(&mut self) -> anyhow::Result<WatchResponse> {
        pending().await
    }
}

impl ChangeSource for IdleSource {
    type Watch = ();

    async fn watch(&self, _: i64) -> anyhow::Result<()> {
        Ok(())
    }

    async fn revision_range(&self, _: i64) -> anyhow::Result<(i64, i64)> {
        match &self.0 {
            Some(text) => Err(std::io::Error::other(text.clone()).into()),
            None => Ok((0, FIRST_REVISION)),
        }
    }

    async fn existing_leases(&self, _: &[i64]) -> anyhow::Result<Vec<Lease>> {
        Ok(Vec::new())
    }

    async fn hash_kv(&self, _: i64) -> anyhow::Result<HashKvResponse> {
        Ok(HashKvResponse::default())
    }
}

#[tokio::test]
async fn a_failure_has_its_origin_whatever_its_text_is() {
    let parent = tempfile::tempdir().unwrap();
    let path = parent.path().join("changes");
    let like_file_error = format!("{}: no space left on device", path.display());

    for (error, expected) in [
        (Some(like_file_error), FailedSide::Source),
        (None, FailedSide::Files),
    ] {
        std::fs::create_dir_all(&path).unwrap();
        let archive = ArchiveDirectory::at(&path);
        let mut side = None;
        let mut observe = |update| {
            let _ = std::fs::remove_dir_all(&path);
            if let ArchiveProgress::Retrying(failure) = update {
                side = Some(failure.side);
            }
            match side {
                Some(_) => ControlFlow::Break(()),
                None => ControlFlow::Continue(()),
            }
        };
        let mut source = IdleSource(error);
        let _ = archive_changes(&mut source, &archive, 0, Duration::ZERO, &mut observe).await;
        assert_eq!(side, Some(expected));
    }
}

#[test]
fn another_change_proves_another_history_only_after_the_compaction() {
    assert_eq!(LossKind::of_other_change(9, 8), LossKind::Diverged);
    assert_eq!(LossKind::of_other_change(9, 9), LossKind::Unverifiable);
}

#[test]
fn only_compacted_changes_are_reported_as_lost() {
    let is_history_lost = |response: WatchResponse| {
        let error = check_watch_response(&response).expect_err("rejected");
        error.is::<HistoryLost>()
    };
    let canceled = WatchResponse {
        canceled: true,
        ..WatchResponse::default()
    };
    assert!(!is_history_lost(canceled.clone()));
    assert!(is_history_lost(WatchResponse {
        compact_revision: 9,
        ..canceled
    }));
}
