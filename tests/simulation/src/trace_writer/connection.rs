//! Recognizes the protocol of a connection, and collects its bytes until they contain whole messages.

use bytes::BytesMut;

use super::frames::FrameParser;
use super::grpc::GrpcParser;
use super::message::Message;

/// The first bytes of a client's HTTP/2 connection.
pub(super) const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Direction {
    /// From the process that has opened it.
    FromClient,
    FromServer,
}

/// Parses both directions of a connection.
#[derive(Default)]
pub(super) struct ConnectionParser {
    /// None until the first request has begun.
    protocol: Option<Protocol>,
    /// The bytes of each direction that are not parsed yet.
    buffers: [BytesMut; 2],
}

enum Protocol {
    Grpc(Box<GrpcParser>),
    Frames(FrameParser),
}

impl ConnectionParser {
    /// Returns the messages that end in `bytes`.
    pub(super) fn parse(&mut self, direction: Direction, bytes: &[u8]) -> Vec<Message> {
        self.buffers[direction as usize].extend_from_slice(bytes);
        let first = &mut self.buffers[Direction::FromClient as usize];
        if self.protocol.is_none() && first.len() >= HTTP2_PREFACE.len() {
            self.protocol = Some(if first.starts_with(HTTP2_PREFACE) {
                drop(first.split_to(HTTP2_PREFACE.len()));
                Protocol::Grpc(Box::default())
            } else {
                Protocol::Frames(FrameParser::default())
            });
        }
        let buffer = &mut self.buffers[direction as usize];
        match &mut self.protocol {
            None => Vec::new(),
            Some(Protocol::Grpc(parser)) => parser.parse(direction, buffer),
            Some(Protocol::Frames(parser)) => parser.parse(direction, buffer),
        }
    }
}

/// Checks the messages of a connection, whose bytes can arrive in parts of any size.
#[cfg(test)]
pub(super) fn assert_transcript(from_client: &[u8], from_server: &[u8], expected: &[&str]) {
    for size in [1, 7, usize::MAX] {
        let (mut parser, mut messages) = (ConnectionParser::default(), Vec::new());
        for part in from_client.chunks(size) {
            messages.extend(parser.parse(Direction::FromClient, part));
        }
        for part in from_server.chunks(size) {
            messages.extend(parser.parse(Direction::FromServer, part));
        }
        let texts: Vec<String> = messages.iter().map(|message| message.format(5)).collect();
        assert_eq!(texts, expected, "in parts of {size} bytes");
    }
}
