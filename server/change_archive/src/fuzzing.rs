//! Lets the fuzz tests run the decoder of change archives on mutated input.

use std::ops::ControlFlow;

use metastore_engine::{Kind, Options};
use metastore_fuzzing::{Decoder, directory};
use metastore_proto::changespb::Piece;
use metastore_proto::etcdserverpb::{LeaseGrantRequest, WatchResponse};
use metastore_proto::mvccpb::{Event, KeyValue, event::EventType};

use crate::pieces::{PieceReader, encode_legacy_file, encode_pieces, events};
use crate::replay::replay;
use crate::selection::Target;

/// Applies the changes in a file to an empty engine.
pub const ARCHIVE: Decoder = Decoder {
    name: "change-archive",
    // The first input has the format of earlier versions, which has no checksums. In the current
    // format, the checksums reject nearly every mutation before it is decoded.
    generate: || {
        let mut file = pieces();
        file[2].is_last = true;
        vec![
            encode_legacy_file(&pieces()),
            encode_pieces(file, &mut 0).expect("encoded"),
        ]
    },
    decode: |input| {
        let files = directory();
        let engine = metastore_engine::open(Kind::Memory, files.path(), Options::default());
        let engine = engine.expect("an engine");
        let never_cancel = &mut |_| ControlFlow::Continue(());
        replay(
            &engine,
            EMPTY_REVISION,
            || PieceReader::new(input),
            Target::default(),
            never_cancel,
        )
        .is_ok()
    },
    // An empty event has only two bytes in the input, but is a large struct in memory.
    memory_factor: 400,
};

/// The revision of an empty store.
const EMPTY_REVISION: i64 = 1;
const LEASE: i64 = 7;

/// Returns pieces that create a key, overwrite it, and delete it.
fn pieces() -> Vec<Piece> {
    let change = |mod_revision: i64, kind: EventType, version: i64| {
        let kv = KeyValue {
            key: "key".into(),
            create_revision: 2,
            mod_revision,
            version,
            value: vec![7; 20].into(),
            lease: LEASE,
        };
        let event = Event {
            r#type: kind.into(),
            kv: Some(kv),
            prev_kv: None,
        };
        let changes = WatchResponse {
            events: vec![event],
            ..WatchResponse::default()
        };
        Piece {
            heard_ms: mod_revision * 1_000,
            changes: Some(changes),
            ..Piece::default()
        }
    };

    let mut pieces = vec![
        change(2, EventType::Put, 1),
        change(3, EventType::Put, 2),
        change(4, EventType::Delete, 0),
    ];
    pieces[0].leases = vec![LeaseGrantRequest { id: LEASE, ttl: 60 }];
    pieces[1].newest = events(&pieces[0]).last().cloned();
    pieces
}

#[cfg(test)]
mod tests {
    use metastore_fuzzing::CountingAllocator;

    #[global_allocator]
    static ALLOCATOR: CountingAllocator = CountingAllocator;

    #[test]
    fn archives_are_replayed_or_rejected() {
        super::ARCHIVE.test();
    }

    #[test]
    fn length_without_content_allocates_no_memory() {
        assert!(!super::ARCHIVE.check(&[7, 0, 0, 0]));
    }
}
