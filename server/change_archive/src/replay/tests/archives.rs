//! Records archives as the archiver does, damages them, and replays them.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};

use flate2::{Compression, write::GzEncoder};

use super::RecoveryTarget::{End, Revision, Time};
use super::*;
use crate::files::{ArchiveEnd, FileName};
use crate::recorder::{Probe, Recorder};
use crate::{ArchiveDirectory, ArchiveReader, Coverage, read_coverage};

/// The revision after which each archive begins, at second 100.
const START: i64 = 5;

struct Archive {
    root: TempDir,
    directory: ArchiveDirectory,
    recorder: Recorder,
}

fn probe(second: i64, revision: i64) -> Probe {
    Probe {
        requested_ms: second * 1000,
        revision,
        ..Probe::default()
    }
}

impl Archive {
    fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        let directory = ArchiveDirectory::create(root.path()).unwrap();
        let file = FileName {
            revision: START,
            written_ms: 0,
        };
        let mut recorder = Recorder::after(ArchiveEnd { file, newest: None });
        recorder.begin_watch(response(START).events.pop(), probe(100, START));
        let mut archive = Self {
            root,
            directory,
            recorder,
        };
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

    /// Receives a change when it is made.
    fn receive(&mut self, second: i64, revision: i64) {
        self.recorder.add_probe(probe(second - 1, revision - 1));
        self.recorder.add_changes(response(revision), second * 1000);
    }

    fn write(&mut self) {
        let write = |name, pieces| self.directory.write_file(name, pieces);
        self.recorder.write_file(0, true, write).unwrap();
    }

    fn restart(&mut self, probe: Probe) {
        self.write();
        let end = self.directory.archive_end().unwrap().unwrap();
        assert_eq!(&end, self.recorder.end());
        self.recorder = Recorder::after(end.clone());
        self.recorder.begin_watch(end.newest, probe);
    }

    fn files(&self) -> Vec<(PathBuf, Vec<u8>)> {
        let paths = fs::read_dir(&self.root)
            .unwrap()
            .map(|entry| entry.unwrap().path());
        let mut files: Vec<_> = paths
            .map(|path| (path.clone(), fs::read(path).unwrap()))
            .collect();
        files.sort();
        files
    }

    fn replay(
        &self,
        engine: &Arc<dyn Engine>,
        snapshot: i64,
        target: RecoveryTarget,
    ) -> anyhow::Result<Replayed> {
        let pieces = ArchiveReader::open(self.root.path())?;
        replay(engine, snapshot, pieces, target, &mut |_| {
            ControlFlow::Continue(())
        })
    }

    /// Returns the windows in seconds, after restoring each end of them.
    fn verify_coverage(&self) -> (Vec<(i64, i64)>, Coverage) {
        let coverage = read_coverage(START, ArchiveReader::open(self.root.path()).unwrap());
        let windows = coverage.windows.iter().map(|window| {
            self.restore(Time(window.from_ms)).unwrap();
            let reached = self.restore(Time(window.until_ms)).unwrap();
            assert!(reached.revision <= window.revision);
            (window.from_ms / 1000, window.until_ms / 1000)
        });
        (windows.collect(), coverage)
    }

    fn restore(&self, target: RecoveryTarget) -> anyhow::Result<Replayed> {
        restore(ArchiveReader::open(self.root.path())?, target)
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
fn restore(
    pieces: impl Iterator<Item = anyhow::Result<Piece>>,
    target: RecoveryTarget,
) -> anyhow::Result<Replayed> {
    let root = tempfile::tempdir().unwrap();
    let engine = snapshot_of(&root, (2..=START).map(response));
    let replayed = replay(&engine, START, pieces, target, &mut |_| {
        ControlFlow::Continue(())
    })?;
    let root = tempfile::tempdir().unwrap();
    let cluster = snapshot_of(&root, (2..=replayed.revision).map(response));
    assert_eq!(hash_of(&engine), hash_of(&cluster));
    Ok(replayed)
}

#[track_caller]
fn assert_fails(result: anyhow::Result<Replayed>, message: &str) {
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
        restore(PieceReader::new(&*intact), End).unwrap().revision,
        9
    );
    for at in 0..intact.len() {
        let mut damaged = intact.clone();
        // 0x75 turns the first byte of a piece into that of a legacy piece.
        for mask in [1, 2, 4, 8, 16, 32, 64, 128, 0x75, 0xff] {
            damaged[at] = intact[at] ^ mask;
            assert!(!is_readable(&damaged), "byte {at}, mask {mask}");
        }
        assert_fails(restore(PieceReader::new(&*damaged), End), "an intact copy");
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
fn missing_duplicate_and_reordered_files_give_the_same_state_or_an_error() {
    let files = Archive::small().files();
    // All sequences of four files.
    for number in 0..256_usize {
        let order = [0, 2, 4, 6].map(|shift| (number >> shift) & 3);
        let bytes = order.map(|index| files[index].1.clone()).concat();
        let last = order.iter().try_fold(0, |last, &next| {
            (next <= last + 1).then_some(next.max(last))
        });
        let result = restore(PieceReader::new(&*bytes), End);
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
    archive.restart(probe(200, 9));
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
        let (windows, coverage) = archive.verify_coverage();
        assert!(coverage.damage.is_some() && coverage.revision == 8);
        assert_eq!(windows, [(100, 102)]);
    }
    fs::remove_file(last).unwrap();
    assert_fails(
        archive.restore(Time(104_000)),
        "until 1970-01-01T00:01:43Z only",
    );
    // A file without changes shows that the one before it is missing.
    archive.write();
    assert_fails(archive.restore(End), "are missing");
    let damage = archive.verify_coverage().1.damage.unwrap();
    assert!(damage.to_string().contains("are missing"), "{damage}");
}

#[test]
fn a_time_is_restored_unless_changes_around_it_were_received_late() {
    let mut archive = Archive::new();
    archive.receive(150, 6);
    // The cluster is idle while no archiver runs.
    archive.restart(probe(1000, 6));
    archive.receive(1010, 7);
    // It is not idle, during a short restart.
    archive.restart(probe(1012, 8));
    archive.recorder.add_changes(response(8), 1_012_000);
    archive.receive(1020, 9);
    // The watch stalls.
    archive.recorder.add_probe(probe(1030, 9));
    archive.recorder.add_probe(probe(1039, 10));
    archive.recorder.add_changes(response(10), 1_040_000);
    archive.recorder.add_probe(probe(1050, 10));
    archive.write();
    let (windows, coverage) = archive.verify_coverage();
    assert_eq!(windows, [(100, 1010), (1012, 1030), (1040, 1050)]);
    assert!(coverage.damage.is_none() && coverage.revision == 10);
    for (time, revision) in [
        (100_000, 5),
        (149_999, 5),
        (150_000, 6),
        (500_000, 6),
        (1_010_000, 7),
        (1_012_000, 8),
        (1_030_000, 9),
        (1_050_000, 10),
    ] {
        let reached = archive.restore(Time(time)).unwrap();
        assert_eq!(
            (reached.revision, reached.time),
            (revision, ReachedTime::At(time))
        );
    }
    for (time, message) in [
        (99_999, "kept since"),
        (
            1_011_000,
            "from 1970-01-01T00:16:50Z to 1970-01-01T00:16:52Z",
        ),
        (1_030_001, "in a gap"),
        (1_050_001, "kept until"),
    ] {
        assert_fails(archive.restore(Time(time)), message);
    }
    assert_eq!(
        archive.restore(Revision(8)).unwrap().time,
        ReachedTime::Before(1_012_000)
    );
    let root = tempfile::tempdir().unwrap();
    let later = snapshot_of(&root, (2..=7).map(response));
    assert_fails(
        archive.replay(&later, 7, Time(500_000)),
        "from after that time",
    );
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
    archive.recorder.add_hash(hash, 105_000);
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
        for target in [End, Revision(7), Time(103_000)] {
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
            .replay(&engine, 8, End)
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
    other.recorder.add_changes(different, 102_000);
    other.write();
    let (path, content) = &Archive::small().files()[2];
    fs::write(other.root.path().join(path.file_name().unwrap()), content).unwrap();
    assert_fails(
        other.restore(End),
        "an earlier file has other data at revision 7",
    );
}

#[test]
fn complete_transactions_survive_a_failed_watch_and_a_failed_write() {
    let mut archive = Archive::new();
    archive
        .recorder
        .add_changes(part(6).changes.unwrap(), 101_000);
    archive.write();
    assert_eq!(
        archive.files().len(),
        1,
        "a transaction is not split between files"
    );
    archive.recorder.end_watch();
    archive
        .recorder
        .write_file(0, true, |_, _| Err(anyhow!("the disk is full")))
        .unwrap_err();
    archive.write();
    assert_eq!(archive.restore(End).unwrap().revision, 6);

    // The cluster responds again.
    assert_eq!(archive.recorder.unknown_leases(), [LEASE]);
    archive.recorder.add_probe(Probe {
        compact_revision: 6,
        leases: [(LEASE, 500)].into(),
        ..probe(110, 6)
    });
    archive.write();
    let root = tempfile::tempdir().unwrap();
    let engine = engine_at(&root, "a", START);
    archive.replay(&engine, START, End).unwrap();
    let (store, _writer) = open(&engine);
    assert_eq!(
        (leases(&store), store.compact_revision()),
        (vec![(LEASE, 500)], 6)
    );
}
