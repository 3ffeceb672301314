//! Generates and reads the files `ETCD` and `WAITING` of an import, for the fuzz test of a data
//! directory.

use std::fs;
use std::path::Path;

use metastore_etcd_wal::{LogEnd, Position};
use metastore_fuzzing::directory;
use metastore_switch::decision::{Peer, Peers, decide, updated_record};
use metastore_switch::{Member, WaitRecord};

use super::EtcdFiles;
use super::fingerprint::EtcdFingerprint;
use crate::directory::import_layout::FINGERPRINT_FILE;

const SEGMENT: &str = "0000000000000000-0000000000000000.wal";

/// Returns the content of a valid file `ETCD`.
pub(crate) fn write_fingerprint() -> Vec<u8> {
    let files = directory();
    let end = LogEnd {
        segment: SEGMENT.to_owned(),
        offset: 2,
    };
    let applied = Position { term: 2, index: 7 };
    let written = create_log(files.path())
        .and_then(|log| EtcdFingerprint::of(&log, end, applied))
        .and_then(|fingerprint| fingerprint.save(files.path()));
    written.expect("written");
    fs::read(files.path().join(FINGERPRINT_FILE)).expect("the file exists")
}

/// Reads `content` as the file `ETCD`, and compares it with a log of etcd.
pub(crate) fn read_fingerprint(content: &[u8]) -> anyhow::Result<()> {
    let files = directory();
    let log = create_log(files.path())?;
    fs::write(files.path().join(FINGERPRINT_FILE), content)?;
    EtcdFingerprint::load(files.path())?.has_log_of(&log)?;
    Ok(())
}

/// Returns the content of a valid file `WAITING`.
pub(crate) fn write_wait_record() -> Vec<u8> {
    let member = |id| Member {
        id,
        peer_urls: vec![format!("https://10.0.0.{id}:2380")],
        ..Member::default()
    };
    let record = WaitRecord {
        member_id: 1,
        voters: [1, 2].into(),
        members: vec![member(1), member(2)],
        ..WaitRecord::default()
    };
    serde_json::to_vec(&record).expect("plain structs always become JSON")
}

/// Reads `content` as the file `WAITING`, and runs the decision of a waiting member whose peer
/// reports the same record.
pub(crate) fn read_wait_record(content: &[u8]) -> anyhow::Result<()> {
    let record: WaitRecord = serde_json::from_slice(content)?;
    let peers = Peers::from([(2, Peer::Waiting(record.clone()))]);
    decide(&updated_record(&record, &peers), &peers);
    Ok(())
}

fn create_log(directory: &Path) -> anyhow::Result<EtcdFiles> {
    fs::write(directory.join(SEGMENT), "log")?;
    Ok(EtcdFiles {
        snapshots: directory.to_owned(),
        wal: directory.to_owned(),
    })
}
