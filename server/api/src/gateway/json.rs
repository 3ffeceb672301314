//! Converts JSON to and from encoded messages, with the same bytes as etcd's gateway.
//!
//! etcd configures protobuf's JSON for Go (`server/embed/serve.go`): original field names, 64-bit
//! numbers as strings, Base64, no empty fields. When it reads, it accepts both spellings of a name
//! and ignores unknown ones. The conversion uses the descriptions in `metastore_proto`, and creates
//! no messages in memory. Errors have the messages of Go's `encoding/json` and `protojson`.

mod number;
mod quote;
mod read;
mod scan;
mod write;

pub(super) use read::to_wire;
pub(super) use scan::JsonSplitter;
pub(super) use write::{Escape, JsonEncoder};
