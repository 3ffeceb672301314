//! Converts an encoded protobuf message to JSON. The gateway uses it for each response.
//!
//! Fields are written in the order of their declaration, whatever their order in the message. Empty
//! fields are omitted.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use metastore_grpc::Code;
use metastore_proto::description::{Field, Kind, Message};
use prost::encoding::{WireType, decode_key, decode_varint};

/// The characters to escape in addition to the required ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::gateway) enum Escape {
    /// No further characters.
    Plain,
    /// The characters with a meaning in HTML. In etcd, Go's own encoder writes the elements of a
    /// stream, and escapes them.
    Html,
}

/// Writes JSON without whitespace.
pub(in crate::gateway) struct JsonEncoder {
    json: Vec<u8>,
    escape: Escape,
}

impl JsonEncoder {
    pub(in crate::gateway) fn new(escape: Escape, capacity: usize) -> Self {
        let json = Vec::with_capacity(capacity);
        Self { json, escape }
    }

    pub(in crate::gateway) fn finish(self) -> Vec<u8> {
        self.json
    }

    /// Appends JSON text.
    pub(in crate::gateway) fn raw(&mut self, json: &str) {
        self.json.extend_from_slice(json.as_bytes());
    }

    /// Appends a gRPC status. It has no field `details`, because etcd's errors have none.
    pub(in crate::gateway) fn status(&mut self, code: Code, text: &str) {
        self.raw("{\"code\":");
        self.raw(code.digits());
        if !text.is_empty() {
            self.raw(",\"message\":");
            self.text(text);
        }
        self.raw("}");
    }

    /// Appends an encoded message. Returns None if the bytes are not a valid message.
    pub(in crate::gateway) fn message(&mut self, message: &Message, wire: &[u8]) -> Option<()> {
        // The mask has one bit for each field that occurs, at its index in the description.
        let mut present = 0_u64;
        for wire_field in WireFields(wire) {
            let (number, _) = wire_field?;
            if let Some(index) = message
                .fields
                .iter()
                .position(|field| field.number == number)
            {
                present |= 1 << index;
            }
        }

        // The separator stays the opening brace until a field is written.
        let mut separator = '{';
        for (index, field) in message.fields.iter().enumerate() {
            if present & 1 << index != 0 {
                self.field(field, wire, &mut separator)?;
            }
        }
        self.raw(if separator == '{' { "{}" } else { "}" });
        Some(())
    }

    /// Appends more elements to an array that is still open. `wire` is a further part of an encoded
    /// `message`, and must contain only elements of this array.
    pub(in crate::gateway) fn further_elements(
        &mut self,
        message: &Message,
        wire: &[u8],
    ) -> Option<()> {
        for wire_field in WireFields(wire) {
            let (number, value) = wire_field?;
            let field = message.fields.iter().find(|field| field.number == number)?;
            self.raw(",");
            self.value(field.kind, value)?;
        }
        Some(())
    }

    /// Appends `separator`, the name of `field`, and all its values in `wire`, unless the field is
    /// empty. After that, `separator` is a comma.
    fn field(&mut self, field: &Field, wire: &[u8], separator: &mut char) -> Option<()> {
        let mut count = 0;
        for wire_field in WireFields(wire) {
            let (number, value) = wire_field?;
            // A zero or empty value is omitted, unless it is an element of an array or the selected
            // member of a oneof.
            if number != field.number
                || !(field.repeated || field.oneof.is_some() || value.has_presence(field.kind))
            {
                continue;
            }

            if count > 0 {
                self.raw(",");
            } else {
                self.json.push(*separator as u8);
                *separator = ',';
                self.raw("\"");
                self.raw(field.name);
                self.raw(if field.repeated { "\":[" } else { "\":" });
            }
            count += 1;
            self.value(field.kind, value)?;
        }

        if field.repeated && count > 0 {
            self.raw("]");
        }
        Some(())
    }

    fn value(&mut self, kind: Kind, value: Value<'_>) -> Option<()> {
        match (kind, value) {
            (Kind::Bool, Value::Varint(value)) => {
                self.raw(if value == 0 { "false" } else { "true" })
            }
            (Kind::Int32, Value::Varint(value)) => self.number(value as i32),
            (Kind::Uint32, Value::Varint(value)) => self.number(value as u32),
            (Kind::Int64, Value::Varint(value)) => self.quoted(value.cast_signed()),
            (Kind::Uint64, Value::Varint(value)) => self.quoted(value),
            (Kind::Enum(names), Value::Varint(value)) => {
                let number = value as i32;
                match names.values.iter().find(|(_, value)| *value == number) {
                    Some((name, _)) => self.quoted(name),
                    None => self.number(number),
                }
            }
            (Kind::String, Value::Bytes(bytes)) => self.text(&String::from_utf8_lossy(bytes)),
            (Kind::Bytes, Value::Bytes(bytes)) => self.base64(bytes),
            (Kind::Message(message), Value::Bytes(bytes)) => self.message(message, bytes)?,
            _ => return None,
        }
        Some(())
    }

    /// Appends any value as its plain text, without quotation marks or escaping.
    fn number(&mut self, value: impl std::fmt::Display) {
        use std::io::Write;
        // Writing to a Vec cannot fail.
        let _ = write!(self.json, "{value}");
    }

    fn quoted(&mut self, value: impl std::fmt::Display) {
        self.raw("\"");
        self.number(value);
        self.raw("\"");
    }

    fn base64(&mut self, bytes: &[u8]) {
        self.raw("\"");
        let start = self.json.len();
        self.json.resize(start + bytes.len().div_ceil(3) * 4, 0);
        // The buffer has exactly the required size.
        let _ = STANDARD.encode_slice(bytes, &mut self.json[start..]);
        self.raw("\"");
    }

    /// Appends a string with quotation marks and escape sequences.
    fn text(&mut self, text: &str) {
        self.raw("\"");

        let mut rest = text;
        while let Some(index) = rest.find(|character| self.must_escape(character)) {
            self.raw(&rest[..index]);
            let mut characters = rest[index..].chars();
            match characters.next() {
                Some('"') => self.raw("\\\""),
                Some('\\') => self.raw("\\\\"),
                Some('\x08') => self.raw("\\b"),
                Some('\x0c') => self.raw("\\f"),
                Some('\n') => self.raw("\\n"),
                Some('\r') => self.raw("\\r"),
                Some('\t') => self.raw("\\t"),
                Some(character) => self.number(format_args!("\\u{:04x}", character as u32)),
                None => {}
            }
            rest = characters.as_str();
        }

        self.raw(rest);
        self.raw("\"");
    }

    fn must_escape(&self, character: char) -> bool {
        match character {
            ..' ' | '"' | '\\' => true,
            '<' | '>' | '&' | '\u{2028}' | '\u{2029}' => self.escape == Escape::Html,
            _ => false,
        }
    }
}

/// The fields of an encoded message in order.
struct WireFields<'a>(&'a [u8]);

enum Value<'a> {
    Varint(u64),
    Bytes(&'a [u8]),
}

impl Value<'_> {
    /// Returns whether proto3 encodes this value in a field that is neither repeated nor in a
    /// oneof.
    fn has_presence(&self, kind: Kind) -> bool {
        match self {
            Self::Varint(value) => *value != 0,
            Self::Bytes(bytes) => !bytes.is_empty() || matches!(kind, Kind::Message(_)),
        }
    }
}

impl<'a> Iterator for WireFields<'a> {
    /// The number and the value of a field, or `None` if the bytes are not a valid message.
    type Item = Option<(u32, Value<'a>)>;

    fn next(&mut self) -> Option<Self::Item> {
        (!self.0.is_empty()).then(|| self.read())
    }
}

impl<'a> WireFields<'a> {
    fn read(&mut self) -> Option<(u32, Value<'a>)> {
        let (number, wire_type) = decode_key(&mut self.0).ok()?;
        let value = decode_varint(&mut self.0).ok()?;
        match wire_type {
            WireType::Varint => Some((number, Value::Varint(value))),
            WireType::LengthDelimited if value <= self.0.len() as u64 => {
                let (bytes, rest) = self.0.split_at(value as usize);
                self.0 = rest;
                Some((number, Value::Bytes(bytes)))
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use metastore_proto::description::Method;
    use metastore_proto::etcdserverpb::response_op::Response;
    use metastore_proto::etcdserverpb::{
        AlarmMember, AlarmResponse, RangeResponse, ResponseHeader, ResponseOp, StatusResponse,
        TxnResponse,
    };
    use metastore_proto::mvccpb::KeyValue;
    use prost::Message as _;

    use super::*;

    fn json(service: &str, method: &str, wire: &[u8], escape: Escape) -> String {
        let method = Method::find(service, method).expect("described");
        let mut writer = JsonEncoder::new(escape, 0);
        writer.message(method.response, wire).expect("valid");
        String::from_utf8(writer.finish()).expect("text")
    }

    fn header() -> Option<ResponseHeader> {
        Some(ResponseHeader {
            cluster_id: u64::MAX,
            revision: 7,
            ..Default::default()
        })
    }

    #[test]
    fn writes_fields_in_declaration_order() {
        let kv = KeyValue {
            key: "foo".into(),
            lease: -1,
            ..Default::default()
        };
        let first = RangeResponse {
            count: 2,
            more: true,
            ..Default::default()
        };
        let second = RangeResponse {
            header: header(),
            kvs: vec![kv, KeyValue::default()],
            ..Default::default()
        };
        let wire = [first.encode_to_vec(), second.encode_to_vec()].concat();
        assert_eq!(
            json("etcdserverpb.KV", "Range", &wire, Escape::Plain),
            r#"{"header":{"cluster_id":"18446744073709551615","revision":"7"},"kvs":[{"key":"Zm9v","lease":"-1"},{}],"more":true,"count":"2"}"#
        );
    }

    #[test]
    fn empty_fields_of_a_oneof_are_written() {
        let range = Response::ResponseRange(RangeResponse::default());
        let responses = vec![
            ResponseOp {
                response: Some(range),
            },
            ResponseOp::default(),
        ];
        let message = TxnResponse {
            responses,
            ..Default::default()
        };
        let wire = message.encode_to_vec();
        assert_eq!(
            json("etcdserverpb.KV", "Txn", &wire, Escape::Plain),
            r#"{"responses":[{"response_range":{}},{}]}"#
        );
    }

    #[test]
    fn writes_names_of_known_enum_values() {
        let alarm = |alarm| AlarmMember {
            alarm,
            ..Default::default()
        };
        let message = AlarmResponse {
            header: None,
            alarms: vec![alarm(1), alarm(9), alarm(0)],
        };
        let wire = message.encode_to_vec();
        assert_eq!(
            json("etcdserverpb.Maintenance", "Alarm", &wire, Escape::Plain),
            r#"{"alarms":[{"alarm":"NOSPACE"},{"alarm":9},{}]}"#
        );
    }

    #[test]
    fn escapes_strings() {
        let errors = vec!["a\"b\\\u{1}\n<&>\u{2028}".to_owned()];
        let wire = StatusResponse {
            errors,
            ..Default::default()
        }
        .encode_to_vec();
        let json = |escape| json("etcdserverpb.Maintenance", "Status", &wire, escape);
        assert_eq!(
            json(Escape::Plain),
            "{\"errors\":[\"a\\\"b\\\\\\u0001\\n<&>\u{2028}\"]}"
        );
        assert_eq!(
            json(Escape::Html),
            r#"{"errors":["a\"b\\\u0001\n\u003c\u0026\u003e\u2028"]}"#
        );
    }

    #[test]
    fn writes_codes_as_numbers() {
        let mut writer = JsonEncoder::new(Escape::Plain, 0);
        writer.status(Code::NotFound, "Not Found");
        writer.status(Code::Unknown, "");
        assert_eq!(
            writer.finish(),
            br#"{"code":5,"message":"Not Found"}{"code":2}"#
        );
    }

    #[test]
    fn invalid_messages_are_reported() {
        let method = Method::find("etcdserverpb.KV", "Range").expect("described");
        for wire in [
            &[0x0a, 5, 1][..],
            &[0x0a],
            &[0x20],
            &[0x12, 1, 0xff],
            &[0x08, 1],
        ] {
            let mut writer = JsonEncoder::new(Escape::Plain, 0);
            assert_eq!(writer.message(method.response, wire), None, "{wire:?}");
        }
    }
}
