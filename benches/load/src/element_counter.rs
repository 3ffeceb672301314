//! Counts the elements of a response while it is received.
//!
//! Copies nothing and skips values, because the client shares the machine with the servers. Guarantees: a complete
//! response is distinguished from a truncated one.

use anyhow::{Result, bail};
use metastore_proto::PREFIX_BYTES;

/// The number of `WatchResponse.events`.
pub(crate) const WATCH_EVENTS: u64 = 11;

/// Counts the fields with one number in gRPC messages that arrive in chunks.
#[derive(Debug)]
pub(crate) struct Elements {
    field: u64,
    count: u64,
    /// The bytes of the prefix and of the message that have not arrived.
    prefix: usize,
    message: u32,
    state: ParserState,
    /// The position in the varint that is being read.
    value: u64,
    shift: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ParserState {
    Tag,
    Number,
    Length,
    /// The number of bytes to skip.
    Bytes(u64),
}

impl Elements {
    /// Counts fields of this number, whose values have a length.
    pub(crate) fn of(field: u64) -> Self {
        Self {
            field,
            count: 0,
            prefix: PREFIX_BYTES,
            message: 0,
            state: ParserState::Tag,
            value: 0,
            shift: 0,
        }
    }

    /// Processes the next bytes.
    pub(crate) fn read(&mut self, mut bytes: &[u8]) -> Result<()> {
        while let Some((&byte, rest)) = bytes.split_first() {
            if self.prefix > 0 {
                // The four bytes of the length shift the first byte out.
                self.message = self.message << 8 | u32::from(byte);
                self.prefix -= 1;
                bytes = rest;
            } else if self.message == 0 {
                self.prefix = PREFIX_BYTES;
            } else {
                let (fields, rest) = bytes.split_at(bytes.len().min(self.message as usize));
                self.message -= fields.len() as u32;
                self.read_fields(fields)?;
                bytes = rest;
            }
        }
        Ok(())
    }

    /// Returns the number of elements that have begun to arrive.
    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    fn read_fields(&mut self, mut bytes: &[u8]) -> Result<()> {
        while !bytes.is_empty() {
            bytes = match self.state {
                ParserState::Bytes(remaining) => self.skip_bytes(remaining, bytes),
                ParserState::Tag | ParserState::Number | ParserState::Length => {
                    self.varint(bytes)?
                }
            };
        }
        Ok(())
    }

    /// Returns the number of elements, or an error if the message is truncated.
    pub(crate) fn end(self) -> Result<u64> {
        if self.prefix > 0 || self.message > 0 || self.state != ParserState::Tag || self.shift > 0 {
            bail!("a truncated response");
        }
        Ok(self.count)
    }

    fn skip_bytes<'b>(&mut self, remaining: u64, bytes: &'b [u8]) -> &'b [u8] {
        let skipped = remaining.min(bytes.len() as u64);
        self.skip(remaining - skipped);
        &bytes[skipped as usize..]
    }

    fn skip(&mut self, remaining: u64) {
        self.state = if remaining == 0 {
            ParserState::Tag
        } else {
            ParserState::Bytes(remaining)
        };
    }

    fn varint<'b>(&mut self, bytes: &'b [u8]) -> Result<&'b [u8]> {
        let (byte, rest) = (u64::from(bytes[0]), &bytes[1..]);
        if self.shift > 63 {
            bail!("a varint that is too long");
        }
        self.value |= (byte & 0x7f) << self.shift;
        self.shift += 7;
        if byte < 0x80 {
            self.shift = 0;
            let value = std::mem::take(&mut self.value);
            self.process_value(value)?;
        }
        Ok(rest)
    }

    /// Processes a complete varint.
    fn process_value(&mut self, value: u64) -> Result<()> {
        match self.state {
            ParserState::Tag => match value & 7 {
                0 => self.state = ParserState::Number,
                1 => self.state = ParserState::Bytes(8),
                2 => {
                    self.count += u64::from(value >> 3 == self.field);
                    self.state = ParserState::Length;
                }
                5 => self.state = ParserState::Bytes(4),
                wire_type => bail!("wire type {wire_type} in an answer"),
            },
            ParserState::Length => self.skip(value),
            ParserState::Number | ParserState::Bytes(_) => self.state = ParserState::Tag,
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use metastore_proto::etcdserverpb::{RangeResponse, ResponseHeader};
    use metastore_proto::mvccpb::KeyValue;

    use super::*;
    use crate::raw_grpc::encode;

    #[test]
    fn elements_are_counted_across_chunks_and_messages() {
        let kv = |key: &'static [u8]| KeyValue {
            key: key.into(),
            value: vec![b'\x12'; 300].into(),
            ..Default::default()
        };
        let response = RangeResponse {
            header: Some(ResponseHeader {
                revision: 70_000,
                ..Default::default()
            }),
            kvs: vec![kv(b"a"), KeyValue::default(), kv(b"b")],
            more: true,
            count: 900,
        };
        let bytes = encode(&response).repeat(2);
        for size in 1..=bytes.len() {
            let mut elements = Elements::of(2);
            for piece in bytes.chunks(size) {
                elements.read(piece).expect("well formed");
            }
            assert_eq!(elements.end().expect("whole"), 6, "pieces of {size}");
        }
        let mut truncated = Elements::of(2);
        truncated.read(&bytes[..bytes.len() - 1]).expect("so far");
        assert!(truncated.end().is_err());
        assert!(Elements::of(2).end().is_err(), "no answer at all");
        assert!(Elements::of(2).read(&[0, 0, 0, 0, 1, 7]).is_err());
    }
}
