//! Limits the nesting depth of a client's message, and counts the messages within it. The server
//! does this on the encoded bytes, before it decodes a request.
//!
//! Decoding takes a stack frame for each level, so a small message of many levels would overflow a
//! thread's stack. prost has such a limit too, but any crate in a binary can disable it for all
//! others.

use prost::bytes::Buf;
use prost::encoding::{WireType, decode_key, decode_varint};

use crate::description::{Described, Kind, Message};

/// Number of levels that a message may have below itself. prost decodes 100 levels, and a log entry
/// wraps a request in two more. A request that is nested deeper could be proposed, but the members
/// would stop when they decode its entry.
pub const DEPTH_MAX: usize = 98;

/// The message is nested deeper than [`DEPTH_MAX`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TooDeep;

impl std::fmt::Display for TooDeep {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the message is nested deeper than {DEPTH_MAX} levels")
    }
}

impl std::error::Error for TooDeep {}

/// Checks the depth of an encoded `T`. A malformed field ends the check without an error, because
/// the decoder stops there too.
pub fn check<T: Described>(message: &[u8]) -> Result<(), TooDeep> {
    check_described(message, T::DESCRIPTION)
}

/// Does the same as [`check`] for a message whose type is known only by its description.
pub fn check_described(message: &[u8], description: &Message) -> Result<(), TooDeep> {
    // Each level takes at least one byte, so a short message cannot be too deep.
    if message.len() <= DEPTH_MAX {
        return Ok(());
    }
    walk(message, description, DEPTH_MAX, None).map(|_| ())
}

/// Returns the number of messages in an encoded `T`, at all levels and as far as it is well formed.
pub fn count_messages<T: Described>(message: &[u8]) -> usize {
    count_described(message, T::DESCRIPTION)
}

/// Does the same as [`count_messages`] for a message whose type is known only by its description.
pub fn count_described(message: &[u8], description: &Message) -> usize {
    let mut count = 0;
    // The result is ignored, because a message that is nested too deep is rejected when it is
    // decoded.
    let _ = walk(message, description, DEPTH_MAX, Some(&mut count));
    count
}

/// Walks the fields of a message that may have `left` levels below it, and adds the number of
/// messages in them to `count`. Without `count`, it skips the fields that are too short to have
/// that many levels. Returns `Ok(None)` if the message is malformed.
fn walk(
    mut bytes: &[u8],
    message: &Message,
    left: usize,
    mut count: Option<&mut usize>,
) -> Result<Option<()>, TooDeep> {
    // `groups` counts the open groups, protobuf's old form of messages within messages. None of our
    // messages has a group, and the decoder skips unknown ones.
    let mut groups = 0;
    while bytes.has_remaining() {
        let Ok((number, wire_type)) = decode_key(&mut bytes) else {
            return Ok(None);
        };

        let length = match wire_type {
            WireType::Varint => match decode_varint(&mut bytes) {
                Ok(_) => 0,
                Err(_) => return Ok(None),
            },
            WireType::ThirtyTwoBit => 4,
            WireType::SixtyFourBit => 8,
            WireType::StartGroup if groups == left => return Err(TooDeep),
            WireType::StartGroup => {
                groups += 1;
                0
            }
            WireType::EndGroup if groups == 0 => return Ok(None),
            WireType::EndGroup => {
                groups -= 1;
                0
            }
            WireType::LengthDelimited => match decode_varint(&mut bytes) {
                Ok(length) => usize::try_from(length).unwrap_or(usize::MAX),
                Err(_) => return Ok(None),
            },
        };
        let Some((value, rest)) = bytes.split_at_checked(length) else {
            return Ok(None);
        };

        if (count.is_some() || length >= left)
            && let Some(inner) = within(message, number, wire_type, groups)
        {
            if let Some(count) = &mut count {
                **count += 1;
            }
            let left = left.checked_sub(1).ok_or(TooDeep)?;
            if walk(value, inner, left, count.as_deref_mut())?.is_none() {
                return Ok(None);
            }
        }
        bytes = rest;
    }
    Ok(Some(()))
}

/// Returns the description of a field's type if the field is a message. A field within a group
/// never is, because the decoder skips it.
fn within(
    message: &Message,
    number: u32,
    wire_type: WireType,
    groups: usize,
) -> Option<&'static Message> {
    if wire_type != WireType::LengthDelimited || groups > 0 {
        return None;
    }
    let field = message.fields.iter().find(|field| field.number == number)?;
    match field.kind {
        Kind::Message(inner) => Some(inner),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;
    use crate::commandpb::{Entry, command::Request};
    use crate::etcdserverpb::{PutRequest, TxnRequest};
    use crate::requests::{IntoOp, command, put, txn};

    /// Encodes nested transactions. Each adds two levels.
    fn nested(times: usize) -> Vec<u8> {
        let wrap = |inner: TxnRequest, _| txn([], [], [inner.op()]);
        (0..times).fold(TxnRequest::default(), wrap).encode_to_vec()
    }

    #[test]
    fn transactions_may_be_nested_up_to_the_limit() {
        assert_eq!(check::<TxnRequest>(&nested(DEPTH_MAX / 2)), Ok(()));
        assert_eq!(
            check::<TxnRequest>(&nested(DEPTH_MAX / 2 + 1)),
            Err(TooDeep)
        );
    }

    #[test]
    fn the_deepest_transaction_can_be_decoded_within_an_entry_of_the_log() {
        let txn = TxnRequest::decode(&nested(DEPTH_MAX / 2)[..]).expect("a transaction");
        let entry = Entry {
            commands: vec![command(Request::Txn(txn))],
            ..Entry::default()
        };
        let decoded = Entry::decode(&entry.encode_to_vec()[..]);
        assert_eq!(decoded.expect("an entry"), entry);
    }

    #[test]
    fn messages_are_counted_at_all_levels() {
        // A transaction has operations, which contain requests.
        assert_eq!(count_messages::<TxnRequest>(&nested(3)), 6);
        assert_eq!(count_messages::<TxnRequest>(&[0x12, 0].repeat(500)), 500);
        assert_eq!(count_messages::<TxnRequest>(b""), 0);
    }

    #[test]
    fn unknown_groups_count() {
        // Field 31 begins a group.
        let groups = |count| [0xfb, 0x01].repeat(count);
        assert_eq!(check::<PutRequest>(&groups(DEPTH_MAX)), Ok(()));
        assert_eq!(check::<PutRequest>(&groups(DEPTH_MAX + 1)), Err(TooDeep));
        let begins_and_ends = [0xfb, 0x01, 0xfc, 0x01].repeat(DEPTH_MAX * 2);
        assert_eq!(check::<PutRequest>(&begins_and_ends), Ok(()));
    }

    /// Messages of members and files are decoded without [`check`]. A dependency that enables
    /// prost's feature `no-recursion-limit` would let them overflow the stack.
    #[test]
    fn prost_limits_the_nesting_of_all_messages() {
        let groups = |count| [[0xfb, 0x01].repeat(count), [0xfc, 0x01].repeat(count)].concat();
        assert!(PutRequest::decode(&groups(50)[..]).is_ok());
        assert!(PutRequest::decode(&groups(200)[..]).is_err());
    }

    #[test]
    fn nesting_in_stored_values_does_not_count() {
        let put = put("", nested(DEPTH_MAX));
        assert_eq!(check::<PutRequest>(&put.encode_to_vec()), Ok(()));
    }
}
