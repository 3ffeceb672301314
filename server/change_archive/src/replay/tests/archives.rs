//! Records archives as the archiver does, damages them, and replays them.

use std::fs;
use std::io::Write;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use flate2::{Compression, write::GzEncoder};

use super::RecoveryTarget::{End, Revision, Time};
use super::*;
use crate::files::{ArchiveEnd, FileName, FileWriter};
use crate::observation::Moment;
use crate::recorder::{FileKind, Probe, Recorder};
use crate::{ArchiveDirectory, ArchiveReader};

/// The revision after which each archive begins, at second 100.
pub(super) const START: i64 = 5;

pub(super) struct Archive {
    pub(super) root: TempDir,
    directory: ArchiveDirectory,
    pub(super) recorder: Recorder,
    /// The monotonic clock, and the cluster's revision.
    second: i64,
    revision: i64,
    /// By how much the wall clock is ahead.
    pub(super) offset_ms: i64,
}

impl Archive {
    pub(super) fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        let file = FileName {
            revision: START,
            written_ms: 0,
        };
        let mut archive = Self {
            directory: ArchiveDirectory::create(root.path()).unwrap(),
            root,
            recorder: Recorder::after(ArchiveEnd { file, newest: None }),
            second: 100,
            revision: START,
            offset_ms: 0,
        };
        let probe = archive.probe();
        let newest = response(START).events.pop();
        archive.recorder.begin_watch(newest, probe);
        archive.write();
        archive
    }

    /// Returns an archive with four files, which end at the revisions 5, 7, 8 and 9.
    fn small() -> Self {
        let mut archive = Self::new();
        archive.receive(101, 6);
        for revision in 7..=9 {
            archive.receive(95 + revision, revision);
            archive.write();
        }
        archive
    }

    fn now(&self) -> Moment {
        Moment {
            wall_ms: self.second * 1000 + self.offset_ms,
            steady_ms: self.second * 1000,
        }
    }

    pub(super) fn probe(&self) -> Probe {
        Probe {
            requested: self.now(),
            revision: self.revision,
            ..Probe::default()
        }
    }

    /// Probes the cluster once a second.
    pub(super) fn wait_until(&mut self, second: i64) {
        while self.second < second {
            self.second += 1;
            self.recorder.add_probe(self.probe());
        }
    }

    /// Receives a change when it is made.
    pub(super) fn receive(&mut self, second: i64, revision: i64) {
        self.wait_until(second - 1);
        self.recorder.add_probe(self.probe());
        self.receive_without_probe(second, response(revision));
    }

    pub(super) fn receive_without_probe(&mut self, second: i64, changes: WatchResponse) {
        self.second = second;
        self.revision = revision(changes.events.last().unwrap());
        self.recorder.add_changes(changes, self.now());
    }

    /// Lets time pass without a probe, and the cluster reach a revision.
    pub(super) fn skip_to(&mut self, second: i64, revision: i64) {
        self.second = second;
        self.revision = revision;
    }

    pub(super) fn write(&mut self) {
        let now_ms = self.now().wall_ms;
        let finish = |name, pieces| FileWriter::new(&self.directory).finish(name, pieces);
        self.recorder
            .write_file(now_ms, FileKind::Final, finish)
            .unwrap();
    }

    /// Stops the archiver, and starts the next one when the cluster has a revision.
    pub(super) fn restart(&mut self, second: i64, revision: i64) {
        self.write();
        let end = self.directory.archive_end().unwrap().unwrap();
        assert_eq!(&end, self.recorder.end());
        self.skip_to(second, revision);
        self.recorder = Recorder::after(end.clone());
        self.recorder.begin_watch(end.newest, self.probe());
    }

    /// Returns a copy of the files, which an archiver continues from this time on.
    pub(super) fn fork(&self, second: i64, revision: i64) -> Self {
        let root = tempfile::tempdir().unwrap();
        let mut fork = Self {
            directory: ArchiveDirectory::at(root.path()),
            root,
            recorder: Recorder::after(self.recorder.end().clone()),
            ..*self
        };
        fork.add_files_of(self);
        fork.restart(second, revision);
        fork
    }

    pub(super) fn add_files_of(&self, other: &Self) {
        for (path, content) in other.files() {
            fs::write(self.root.path().join(path.file_name().unwrap()), content).unwrap();
        }
    }

    pub(super) fn files(&self) -> Vec<(PathBuf, Vec<u8>)> {
        let paths = fs::read_dir(&self.root)
            .unwrap()
            .map(|entry| entry.unwrap().path());
        let mut files: Vec<_> = paths
            .map(|path| (path.clone(), fs::read(path).unwrap()))
            .collect();
        files.sort();
        files
    }

    pub(super) fn replay(
        &self,
        engine: &Arc<dyn Engine>,
        snapshot: i64,
        target: Target,
    ) -> anyhow::Result<Replayed> {
        let archive = ArchiveReader::open(self.root.path())?;
        replay(engine, snapshot, || archive.pieces(), target, &mut |_| {
            ControlFlow::Continue(())
        })
    }

    fn coverage(&self) -> Coverage {
        let archive = ArchiveReader::open(self.root.path()).unwrap();
        read_coverage(START, archive.pieces())
    }

    /// Returns the windows of each history in whole seconds, after restoring each end of them.
    pub(super) fn verify_windows(&self) -> Vec<Vec<RangeInclusive<i64>>> {
        let coverage = self.coverage();
        let mut all = Vec::new();
        for (number, history) in (1..).zip(History::all_in(&coverage)) {
            let mut windows = Vec::new();
            for window in history.windows() {
                self.restore_in(number, Time(window.from_ms)).unwrap();
                let reached = self.restore_in(number, Time(window.until_ms)).unwrap();
                assert!(reached.revision <= window.revision);
                windows.push(window.from_ms / 1000..=window.until_ms / 1000);
            }
            all.push(windows);
        }
        all
    }

    pub(super) fn restore(&self, target: RecoveryTarget) -> anyhow::Result<Replayed> {
        let archive = ArchiveReader::open(self.root.path())?;
        restore(|| archive.pieces(), target)
    }

    pub(super) fn restore_in(
        &self,
        history: usize,
        point: RecoveryTarget,
    ) -> anyhow::Result<Replayed> {
        let root = tempfile::tempdir().unwrap();
        let engine = snapshot_of(&root, (2..=START).map(response));
        let history = Some(history);
        self.replay(&engine, START, Target { point, history })
    }
}

/// Returns an engine with the records of these transactions, without the cost of a store.
fn snapshot_of(
    root: &TempDir,
    responses: impl IntoIterator<Item = WatchResponse>,
) -> Arc<dyn Engine> {
    let (mut changes, mut batch) = (WatchedChanges::after(1), Batch::new());
    for response in responses {
        changes.apply_response(&response, &mut batch).unwrap();
    }
    let engine = engine(root, "");
    engine.write(&batch).unwrap();
    engine
}

fn hash_of(engine: &Arc<dyn Engine>) -> u32 {
    let (store, _writer) = open(engine);
    store.hash_kv(0).unwrap().hash
}

/// Replays an archive. If that succeeds, the result must have the cluster's hash.
pub(super) fn restore<P: Iterator<Item = anyhow::Result<Piece>>>(
    read: impl Fn() -> P,
    target: RecoveryTarget,
) -> anyhow::Result<Replayed> {
    let root = tempfile::tempdir().unwrap();
    let engine = snapshot_of(&root, (2..=START).map(response));
    let replayed = replay(&engine, START, read, any_history(target), &mut |_| {
        ControlFlow::Continue(())
    })?;
    let root = tempfile::tempdir().unwrap();
    let cluster = snapshot_of(&root, (2..=replayed.revision).map(response));
    assert_eq!(hash_of(&engine), hash_of(&cluster));
    Ok(replayed)
}

#[track_caller]
pub(super) fn assert_fails(result: anyhow::Result<Replayed>, message: &str) {
    let error = format!("{:#}", result.unwrap_err());
    assert!(error.contains(message), "{error}");
}

fn compress(path: &Path) -> PathBuf {
    let compressed = path.with_added_extension("gz");
    let mut encoder = GzEncoder::new(fs::File::create(&compressed).unwrap(), Compression::fast());
    encoder.write_all(&fs::read(path).unwrap()).unwrap();
    encoder.finish().unwrap();
    fs::remove_file(path).unwrap();
    compressed
}

#[test]
fn every_flipped_byte_and_every_truncation_is_an_error() {
    let files: Vec<_> = Archive::small()
        .files()
        .into_iter()
        .map(|file| file.1)
        .collect();
    let is_readable = |bytes: &[u8]| PieceReader::new(bytes).all(|piece| piece.is_ok());
    let intact = files.concat();
    assert_eq!(
        restore(|| PieceReader::new(&*intact), End)
            .unwrap()
            .revision,
        9
    );
    for at in 0..intact.len() {
        let mut damaged = intact.clone();
        // 0x75 turns the first byte of a piece into that of a legacy piece.
        for mask in [1, 2, 4, 8, 16, 32, 64, 128, 0x75, 0xff] {
            damaged[at] = intact[at] ^ mask;
            assert!(!is_readable(&damaged), "byte {at}, mask {mask}");
        }
        assert_fails(
            restore(|| PieceReader::new(&*damaged), End),
            "an intact copy",
        );
    }
    for (index, file) in files.iter().enumerate() {
        for length in 1..file.len() {
            let mut damaged = files.clone();
            damaged[index].truncate(length);
            assert!(
                !is_readable(&damaged.concat()),
                "file {index} cut to {length}"
            );
        }
    }
    assert!(!is_readable(&[0; 64]));
}

#[test]
fn a_wrong_length_does_not_read_the_following_pieces_into_memory() {
    let intact = Archive::small().files().remove(0).1;
    let legacy = encode_legacy_file(&[PieceReader::new(&*intact).next().unwrap().unwrap()]);
    for file in [intact, legacy] {
        let length = u32::from_be_bytes(*file.first_chunk().unwrap());
        for bit in 0..32 {
            let mut damaged = file.repeat(10);
            damaged[..4].copy_from_slice(&(length ^ (1 << bit)).to_be_bytes());

            let mut rest = &damaged[..];
            assert!(PieceReader::new(&mut rest).next().unwrap().is_err());
            let read_bytes = damaged.len() - rest.len();
            assert!(read_bytes <= 4 + length as usize + 1, "bit {bit}");
        }
    }
}

#[test]
fn missing_duplicate_and_reordered_files_give_the_same_state_or_an_error() {
    let files = Archive::small().files();
    // All sequences of four files.
    for number in 0..256_usize {
        let order = [0, 2, 4, 6].map(|shift| (number >> shift) & 3);
        let bytes = order.map(|index| files[index].1.clone()).concat();
        let last = order.iter().try_fold(0, |last, &next| {
            (next <= last + 1).then_some(next.max(last))
        });
        let result = restore(|| PieceReader::new(&*bytes), End);
        match last {
            Some(last) => assert_eq!(result.unwrap().revision, [5, 7, 8, 9][last], "{order:?}"),
            None => assert_fails(result, "are missing"),
        }
    }
}

#[test]
fn a_directory_may_have_compressed_and_foreign_files_and_damage_after_the_target() {
    let mut archive = Archive::small();
    let files = archive.files();
    let last = compress(&files[3].0);
    for name in [
        "99-1.part",
        "._99-1.changes",
        "99-1.changes.gz#1",
        "all.changes",
    ] {
        fs::write(archive.root.path().join(name), "x").unwrap();
    }
    assert_eq!(
        ArchiveReader::open(archive.root.path())
            .unwrap()
            .ignored
            .len(),
        3
    );
    assert_eq!(archive.restore(End).unwrap().time, ReachedTime::At(104_000));
    archive.restart(200, 9);
    let content = fs::read(&last).unwrap();
    for length in [0, content.len() - 1] {
        fs::write(&last, &content[..length]).unwrap();
        assert_fails(
            archive.restore(End),
            last.file_name().unwrap().to_str().unwrap(),
        );
        assert_fails(archive.restore(End), "only up to revision 8");
        assert_eq!(archive.restore(Revision(8)).unwrap().revision, 8);
        archive.directory.archive_end().unwrap_err();
        assert!(archive.coverage().damage.is_some());
        assert_eq!(archive.verify_windows(), [[100..=103]]);
    }
    fs::remove_file(last).unwrap();
    assert_fails(
        archive.restore(Time(104_000)),
        "can be restored is 1970-01-01T00:01:43Z",
    );
    // A file without changes shows that the one before it is missing.
    archive.write();
    assert_fails(archive.restore(End), "are missing");
    let damage = archive.coverage().damage.unwrap();
    assert!(damage.to_string().contains("are missing"), "{damage}");
}

#[test]
fn a_snapshot_of_another_history_is_rejected() {
    let root = tempfile::tempdir().unwrap();
    let hash = HashKvResponse {
        hash: hash_of(&engine_at(&root, "cluster", START)),
        compact_revision: -1,
        hash_revision: START,
        header: None,
    };
    let mut archive = Archive::small();
    archive.recorder.add_hash(hash);
    archive.write();
    type Change = fn(&mut Vec<Event>);
    let value: Change = |events| events[0].kv.as_mut().unwrap().value = "y".into();
    let shorter: Change = |events| drop(events.pop());
    let longer: Change = |events| events.push(events[0].clone());
    for (snapshot, at, change, message) in [
        (5, 5, shorter, "other data at revision 5"),
        (7, 6, value, "other data at revision 6"),
        (7, 7, longer, "other data at revision 7"),
        (5, 3, value, "the hash at revision 5"),
        (7, 3, value, "the hash at revision 5"),
    ] {
        for target in [End, Revision(7), Time(103_000)].map(any_history) {
            let roots = [(); 2].map(|()| tempfile::tempdir().unwrap());
            let mut history: Vec<_> = (2..=snapshot).map(response).collect();
            let same = snapshot_of(&roots[0], history.clone());
            assert!(
                archive
                    .replay(&same, snapshot, target)
                    .unwrap()
                    .is_history_compared
            );
            change(&mut history[at - 2].events);
            assert_fails(
                archive.replay(&snapshot_of(&roots[1], history), snapshot, target),
                message,
            );
        }
    }
}

#[test]
fn a_later_snapshot_that_is_compacted_has_the_same_history() {
    let root = tempfile::tempdir().unwrap();
    let engine = engine_at(&root, "a", 8);
    let mut batch = Batch::new();
    put_compaction_state(
        &mut batch,
        CompactionState {
            scheduled: 8,
            finished: -1,
        },
    );
    engine.write(&batch).unwrap();
    compact_replayed(&engine, &mut || ControlFlow::Continue(())).unwrap();
    assert!(
        Archive::small()
            .replay(&engine, 8, Target::default())
            .unwrap()
            .is_history_compared
    );
}

#[test]
fn files_of_two_histories_are_not_joined() {
    let mut other = Archive::new();
    other.receive(101, 6);
    let mut different = response(7);
    different.events.pop();
    other.receive_without_probe(102, different);
    other.write();
    let (path, content) = &Archive::small().files()[2];
    fs::write(other.root.path().join(path.file_name().unwrap()), content).unwrap();
    assert_fails(
        other.restore(End),
        "after revision 7 are from another history",
    );
}

#[test]
fn complete_transactions_survive_a_failed_watch_and_a_failed_write() {
    let mut archive = Archive::new();
    archive.receive_without_probe(101, part(6).changes.unwrap());
    archive.recorder.end_watch();
    archive
        .recorder
        .write_file(0, FileKind::Final, |_, _| Err(anyhow!("the disk is full")))
        .unwrap_err();
    archive.write();
    assert_eq!(archive.restore(End).unwrap().revision, 6);

    // The cluster responds again.
    assert_eq!(archive.recorder.unknown_leases(), [LEASE]);
    archive.skip_to(110, 6);
    archive.recorder.add_probe(Probe {
        compact_revision: 6,
        leases: [(LEASE, 500)].into(),
        ..archive.probe()
    });
    archive.write();
    let root = tempfile::tempdir().unwrap();
    let engine = engine_at(&root, "a", START);
    archive.replay(&engine, START, Target::default()).unwrap();
    let (store, _writer) = open(&engine);
    assert_eq!(
        (leases(&store), store.compact_revision()),
        (vec![(LEASE, 500)], 6)
    );
}

#[test]
fn a_ttl_that_is_recorded_after_further_changes_is_restored() {
    let mut archive = Archive::new();
    archive.recorder.add_hash(HashKvResponse::default());
    for revision in 6..=7 {
        archive.receive(95 + revision, revision);
        archive.write();
    }
    archive.receive(103, 8);
    archive.recorder.add_leases([(LEASE, 5000)].into());
    archive.write();

    for target in [Revision(6), Time(101_000)].map(any_history) {
        let root = tempfile::tempdir().unwrap();
        let engine = engine_at(&root, "a", START);
        archive.replay(&engine, START, target).unwrap();
        assert_eq!(leases(&open(&engine).0), [(LEASE, 5000)]);
    }
}

/// Returns the changes of the revisions 6 to 8 in parts of two, none of which ends a response.
fn fragments() -> Vec<WatchResponse> {
    let events = Vec::from_iter((6..=8).flat_map(|revision| response(revision).events));
    let fragment = |events: &[Event]| WatchResponse {
        events: events.to_vec(),
        fragment: true,
        ..WatchResponse::default()
    };
    events.chunks(2).map(fragment).collect()
}

#[test]
fn transactions_that_are_written_in_parts_are_archived_whole_or_not_at_all() {
    // The watch ends after each number of fragments.
    for (count, complete) in [(1, 5), (2, 6), (3, 6), (4, 7), (5, 7)] {
        let mut archive = Archive::new();
        let directory = archive.directory.clone();
        let mut writer = FileWriter::new(&directory);
        for fragment in fragments().into_iter().take(count) {
            archive.receive_without_probe(101, fragment);
            let recorder = &mut archive.recorder;
            let finish = |name, pieces| writer.finish(name, pieces);
            recorder.write_file(0, FileKind::Regular, finish).unwrap();
            let append = |name, pieces| writer.append(name, pieces);
            recorder.write_beginning(0, append).unwrap();
        }
        assert_eq!(archive.recorder.has_begun_file(), count == 3 || count == 5);
        assert_eq!(archive.restore(End).unwrap().revision, complete);

        archive.recorder.end_watch();
        assert!(!archive.recorder.has_begun_file());
        writer.discard();
        archive.restart(102, 8);
        for revision in complete + 1..=8 {
            archive.receive_without_probe(102, response(revision));
        }
        archive.write();
        assert_eq!(archive.restore(End).unwrap().revision, 8);
    }
}

#[test]
fn a_transaction_whose_file_fails_is_received_again() {
    let mut archive = Archive::new();
    let events = response(6).events;
    for (position, event) in events.iter().enumerate() {
        let part = WatchResponse {
            events: vec![event.clone()],
            fragment: position + 1 < events.len(),
            ..WatchResponse::default()
        };
        archive.receive_without_probe(101, part);
        archive.recorder.write_beginning(0, |_, _| Ok(())).unwrap();
    }
    let fail = |_, _| Err(anyhow!("the disk is full"));
    archive
        .recorder
        .write_file(0, FileKind::Final, fail)
        .unwrap_err();

    archive.restart(102, 6);
    archive.receive_without_probe(102, response(6));
    archive.write();
    assert_eq!(archive.restore(End).unwrap().revision, 6);
}
