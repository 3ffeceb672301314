use std::ops::ControlFlow;

use metastore_engine::Kind;
use metastore_member_id::MemberId;
use metastore_mvcc::Store;
use metastore_proto::commandpb::MemberRemove;
use metastore_proto::requests::put;
use metastore_state_machine::LogPosition;
use tempfile::TempDir;

use super::*;

/// The member with the id 1.
struct Member {
    log: LogStore,
    machine: StateMachine,
    directory: TempDir,
}

impl Member {
    fn open(directory: TempDir) -> Self {
        let state = directory.path().join("state");
        let engine = metastore_engine::open(Kind::Memory, &state, Default::default()).unwrap();
        let (store, writer) = Store::open(engine, Default::default()).unwrap();
        let options = metastore_wal::Options::new(directory.path().join("log"));
        Self {
            log: LogStore::open(options).unwrap(),
            machine: StateMachine::open(store, writer, Default::default()).unwrap(),
            directory,
        }
    }

    /// Returns one of three members. Its log has a put of `key`, which will get revision 2, and nothing is applied.
    async fn with_voters(voters: &[u64]) -> Self {
        let member = Self::open(tempfile::tempdir().unwrap());
        let nodes = BTreeMap::from([1, 2, 3].map(|id| (MemberId::new(id), PeerNode::default())));
        let voters = voters.iter().copied().map(MemberId::new).collect();
        let membership = Membership::new(vec![voters], nodes).unwrap();
        let (log_id, payload) = (log_id(1, 0), EntryPayload::Membership(membership));
        let entries = vec![Entry { log_id, payload }];
        member.log.append_and_wait(entries).await.unwrap();
        member.append(Request::Put(put("key", "value"))).await;
        member
    }

    async fn append(&self, request: Request) {
        let log_id = log_id(1, self.log.length());
        let payload = EntryPayload::Normal(Proposal::without_client([command(request)]));
        let entries = vec![Entry { log_id, payload }];
        self.log.append_and_wait(entries).await.unwrap();
    }

    fn survivor(&mut self) -> Survivor<'_> {
        Survivor {
            id: MemberId::new(1),
            log: &mut self.log,
            machine: &mut self.machine,
        }
    }

    /// Loses the state that is not flushed, and starts again.
    async fn restart(self, force_new: Option<&RevisionBump>) -> Self {
        drop((self.log, self.machine));
        let mut member = Self::open(self.directory);
        member.survivor().recover(force_new, &[]).await.unwrap();
        member
    }

    /// Returns the newest revision and the compaction revision.
    fn revisions(&self) -> (i64, i64) {
        let store = self.machine.store();
        (store.revision(), store.compact_revision())
    }
}

fn bump(amount: u64, if_any_key: &[&str]) -> RevisionBump {
    let if_any_key = if_any_key.iter().map(|key| (*key).to_owned()).collect();
    RevisionBump { amount, if_any_key }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_revision_is_raised_once_and_only_if_voters_are_removed() {
    let (raised, kept) = ((102, 102), (2, -1));
    for (voters, bump, expected) in [
        (&[1, 2, 3][..], bump(100, &[]), raised),
        (&[1, 2, 3], bump(100, &["other", "key"]), raised),
        (&[1, 2, 3], bump(100, &["other"]), kept),
        (&[1, 2, 3], bump(0, &[]), kept),
        (&[2], bump(100, &[]), raised),
        (&[1], bump(100, &[]), kept),
    ] {
        let mut member = Member::with_voters(voters).await;
        for force_new in [Some(&bump), Some(&bump), None] {
            member = member.restart(force_new).await;
            assert_eq!(member.revisions(), expected, "{voters:?}, {bump:?}");
            assert_eq!(member.log.purged(), (expected == raised).then_some(3));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_of_kubernetes_is_recognized_below_any_prefix() {
    let member = Member::with_voters(&[1, 2, 3]).await;
    let namespace = put("/tenant-a/namespaces/kube-system", "");
    member.append(Request::Put(namespace)).await;
    let member = member.restart(Some(&bump(100, &["other"]))).await;
    assert_eq!(member.revisions(), (103, 103));
    let member = member.restart(None).await;
    assert!(member.machine.store().has_system_namespace());
}

#[tokio::test(flavor = "multi_thread")]
async fn any_start_completes_an_interrupted_attempt() {
    let bump = bump(100, &[]);
    for (steps, revision) in [(1, 102), (2, 102), (3, 102), (4, 202)] {
        for force_new in [None, Some(&bump)] {
            let mut member = Member::with_voters(&[1, 2, 3]).await;
            let mut survivor = member.survivor();
            for step in 0..steps {
                let result = match step {
                    0 => survivor.append_entries(&bump, &[]).await,
                    1 => survivor.apply_log().await,
                    2 => survivor.purge(log_id(2, 2)).await,
                    _ => survivor.bump_revision(100),
                };
                result.unwrap();
            }
            let member = member.restart(force_new).await;
            assert_eq!(member.revisions(), (revision, revision), "{steps}");
            assert_eq!(member.log.purged(), Some(3));
            // A restore keeps only the last empty record, so a second one would change the hash.
            let mut records = Vec::new();
            let snapshot = member.machine.store().snapshot().unwrap();
            let visited = snapshot.records(&mut |at, _| {
                records.push(at.main);
                ControlFlow::Continue(())
            });
            visited.unwrap();
            assert_eq!(records, [2, revision]);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_excessive_amount_changes_nothing() {
    let (mut member, bump) = (Member::with_voters(&[1, 2]).await, bump(u64::MAX, &[]));
    let error = member.survivor().recover(Some(&bump), &[]).await;
    assert!(error.unwrap_err().to_string().contains("cannot be raised"));
    assert_eq!((member.log.length(), member.log.vote()), (2, None));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unapplied_removal_of_the_survivor_is_undone_before_raft_starts() {
    let member = Member::with_voters(&[1, 2, 3]).await;
    let removal = MemberRemove { member_id: 1 };
    member.append(Request::MemberRemove(removal)).await;
    let member = member.restart(Some(&bump(0, &[]))).await;
    drop((member.log, member.machine));
    let members = Member::open(member.directory).machine.view().members();
    assert_eq!(members.removed().collect::<Vec<_>>(), [2, 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_entries_are_committed_and_follow_a_state_that_is_ahead_of_the_log() {
    for (has_log, index, last) in [
        (true, 0, 3),
        (true, 1, 3),
        (true, 2, 4),
        (true, 9, 11),
        (false, 9, 11),
    ] {
        let mut member = if has_log {
            Member::with_voters(&[1, 2]).await
        } else {
            Member::open(tempfile::tempdir().unwrap())
        };
        member
            .machine
            .apply_empty_entry(LogPosition { term: 1, index });
        member.machine.store().flush().unwrap();
        let member = member.restart(Some(&bump(0, &[]))).await;
        assert_eq!(member.log.last(), Some(log_id(2, last)), "{index}");
        assert_eq!(member.log.committed(), member.log.last());
    }
}
