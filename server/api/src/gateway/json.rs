//! Converts between JSON and encoded protobuf messages for the gateway. The JSON has the same bytes
//! as that of etcd's gateway.
//!
//! etcd configures Go's `protojson` (`server/embed/serve.go`) to write the original field names,
//! 64-bit numbers as strings, bytes in Base64, and no empty fields. When etcd reads JSON, it
//! accepts both spellings of a field's name and ignores unknown names.
//!
//! The conversion uses the descriptions of the messages in `metastore_proto`, and builds no decoded
//! messages in memory. Errors have the texts of Go's `encoding/json` and `protojson`.

mod number;
mod quote;
mod read;
mod scan;
mod write;

pub(super) use read::to_wire;
pub(super) use scan::JsonSplitter;
pub(super) use write::{Escape, JsonEncoder};
