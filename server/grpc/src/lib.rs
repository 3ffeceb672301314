//! The server side of gRPC over HTTP/2: messages, streams and status, and the budget for the memory
//! of requests. The client API of a member is built on this crate, and the gRPC proxy reads its
//! requests with it.
//!
//! The crate is built directly on hyper, because a unary request takes only a few microseconds. A
//! request is decoded from the buffer in which it was received. A response is sent as the bytes
//! that the lower crates have encoded, without boxed bodies, copies or a second encoding. Protocol
//! errors have the messages of grpc-go, which etcd's clients know.
//!
//! The crate knows no particular method and no member. Small functions that run for each request
//! are `#[inline]`, because their callers are in another crate.

mod body;
mod code;
mod compression;
mod counters;
mod deadline;
mod framing;
mod message;
mod message_reader;
mod reply;
mod request_budget;
mod request_stream;
mod response_sink;
mod status;
mod wake_flag;

pub use body::Body;
pub use code::Code;
pub use compression::Encoding;
pub use counters::MethodCounters;
pub use deadline::parse_timeout;
pub use framing::{for_each_message, too_large};
pub use message::{EncodedMessage, MessageChunks, message_buffer};
pub use message_reader::MessageReader;
pub use reply::{
    refusal_response, status_response, streamed, unary, unary_in_parts, unsupported_media_type,
};
pub use request_budget::{
    Charge, ConnectionBudget, MAX_SMALL_BYTES, MeteredBody, MeteredStream, RequestBudget,
    Reservation, WhileWaiting, Windows,
};
pub use request_stream::{RequestStream, decode, decode_streamed};
pub use response_sink::{ResponseSink, StreamBody};
pub use status::Status;
pub use wake_flag::WakeFlag;
