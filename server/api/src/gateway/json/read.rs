//! Converts a JSON object to an encoded protobuf message. The gateway calls [`to_wire`] for each
//! message of a request, after it has checked the syntax of the JSON.
//!
//! The conversion accepts and rejects the same input as Go's `protojson`, with the same error
//! messages. Unknown names are ignored.

use std::borrow::Cow;

use base64::Engine;
use base64::alphabet::{Alphabet, STANDARD, URL_SAFE};
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use metastore_proto::description::{Field, Kind, Message};
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint};

use super::{number, quote, scan};

/// Maximum nesting of messages, the same as in prost.
const MAX_DEPTH: usize = 100;

/// Converts `json` to an encoded message of the type `message`. `json` must be a single value
/// without syntax errors, as [`super::JsonSplitter`] returns it.
pub(in crate::gateway) fn to_wire(json: &[u8], message: &Message) -> Result<Vec<u8>, String> {
    let mut reader = JsonDecoder {
        json,
        at: 0,
        wire: Vec::with_capacity(json.len()),
    };
    match reader.message(message, MAX_DEPTH) {
        Ok(()) => Ok(reader.wire),
        Err(error) => Err(format!("proto: {error}")),
    }
}

/// Reads JSON token by token, and writes the encoded fields at the same time.
struct JsonDecoder<'a> {
    json: &'a [u8],
    /// The position of the next unread byte in `json`.
    at: usize,
    /// The encoded message so far.
    wire: Vec<u8>,
}

/// A part of the JSON text and its position.
struct Token<'a> {
    at: usize,
    raw: &'a [u8],
    kind: TokenKind<'a>,
}

enum TokenKind<'a> {
    Text(Cow<'a, str>),
    Number,
    Bool(bool),
    Null,
    Bracket(u8),
}

impl<'a> JsonDecoder<'a> {
    /// Converts an object to the fields of `message`. `depth` is the number of levels that may
    /// still be nested.
    fn message(&mut self, message: &Message, depth: usize) -> Result<(), String> {
        if depth == 0 {
            return Err("exceeded max recursion depth".to_owned());
        }

        self.expect(b'{')?;
        // Both masks have one bit for each field, at its index in the description. `seen` has the
        // fields that were named, and `set` the members of a oneof that have a value.
        let mut seen = 0_u64;
        let mut set = 0_u64;
        while self.peek() != b'}' {
            let name = self.next()?;
            let TokenKind::Text(text) = &name.kind else {
                return Err(self.unexpected_token_error(&name));
            };
            let has_name = |field: &Field| field.json_name == text || field.name == text;
            let Some(index) = message.fields.iter().position(has_name) else {
                self.skip()?;
                continue;
            };

            let field = &message.fields[index];
            if seen & 1 << index != 0 {
                return Err(self.type_error(&name, format_args!("duplicate field {}", name.raw())));
            }
            seen |= 1 << index;
            // The value `null` leaves the field unset.
            if self.peek() == b'n' {
                self.next()?;
                continue;
            }

            if let Some(oneof) = field.oneof {
                let in_same_oneof =
                    |(at, other): (usize, &Field)| set & 1 << at != 0 && other.oneof == field.oneof;
                if message.fields.iter().enumerate().any(in_same_oneof) {
                    let text =
                        format_args!("error parsing {}, oneof {oneof} is already set", name.raw());
                    return Err(self.type_error(&name, text));
                }
                set |= 1 << index;
            }

            self.field(field, depth)?;
        }

        self.next()?;
        Ok(())
    }

    /// Converts the value of a field, or the array of values of a repeated field.
    fn field(&mut self, field: &Field, depth: usize) -> Result<(), String> {
        if !field.repeated {
            return self.value(field, depth);
        }

        self.expect(b'[')?;
        while self.peek() != b']' {
            self.value(field, depth)?;
        }
        self.next()?;
        Ok(())
    }

    /// Converts one value of a field: a nested message or a scalar.
    fn value(&mut self, field: &Field, depth: usize) -> Result<(), String> {
        if let Kind::Message(message) = field.kind {
            encode_key(field.number, WireType::LengthDelimited, &mut self.wire);
            let start = self.wire.len();
            self.message(message, depth - 1)?;
            self.put_length(start);
            return Ok(());
        }

        let token = self.next()?;
        if self.scalar(field, &token).is_some() {
            return Ok(());
        }

        let kind = name_of(field.kind);
        let name = field.json_name;
        let raw = token.raw();
        Err(self.type_error(
            &token,
            format_args!("invalid value for {kind} field {name}: {raw}"),
        ))
    }

    /// Writes a single value. Returns None if the token does not match the type of the field.
    fn scalar(&mut self, field: &Field, token: &Token<'_>) -> Option<()> {
        match (field.kind, &token.kind) {
            (Kind::Bool, TokenKind::Bool(value)) => self.varint(field, u64::from(*value)),
            (Kind::Int32, _) => self.signed(field, i64::from(integer::<i32>(token)?)),
            (Kind::Int64, _) => self.signed(field, integer(token)?),
            (Kind::Uint32, _) => self.varint(field, u64::from(integer::<u32>(token)?)),
            (Kind::Uint64, _) => self.varint(field, integer(token)?),
            (Kind::Enum(names), TokenKind::Text(text)) => {
                // Unknown enum values are ignored, like unknown fields.
                if let Some((_, value)) = names.values.iter().find(|(name, _)| name == text) {
                    self.signed(field, i64::from(*value));
                }
            }
            (Kind::Enum(_), TokenKind::Number) => {
                self.signed(field, i64::from(integer::<i32>(token)?))
            }
            (Kind::String, TokenKind::Text(text)) => self.bytes(field, text.as_bytes()),
            (Kind::Bytes, TokenKind::Text(text)) => self.bytes(field, &from_base64(text)?),
            _ => return None,
        }
        Some(())
    }

    fn signed(&mut self, field: &Field, value: i64) {
        self.varint(field, value.cast_unsigned());
    }

    fn varint(&mut self, field: &Field, value: u64) {
        if value != 0 || has_presence(field) {
            encode_key(field.number, WireType::Varint, &mut self.wire);
            encode_varint(value, &mut self.wire);
        }
    }

    fn bytes(&mut self, field: &Field, value: &[u8]) {
        if !value.is_empty() || has_presence(field) {
            encode_key(field.number, WireType::LengthDelimited, &mut self.wire);
            encode_varint(value.len() as u64, &mut self.wire);
            self.wire.extend_from_slice(value);
        }
    }

    /// Inserts the length of the bytes from `start` on in front of these bytes. The length of a
    /// nested message is known only after the message is written.
    fn put_length(&mut self, start: usize) {
        let length = (self.wire.len() - start) as u64;
        encode_varint(length, &mut self.wire);
        self.wire[start..].rotate_right(encoded_len_varint(length));
    }

    /// Skips a value of any type.
    fn skip(&mut self) -> Result<(), String> {
        let mut open = 0;
        loop {
            match self.next()?.kind {
                TokenKind::Bracket(b'{' | b'[') => open += 1,
                TokenKind::Bracket(_) => open -= 1,
                _ => {}
            }
            if open == 0 {
                return Ok(());
            }
        }
    }

    fn expect(&mut self, bracket: u8) -> Result<(), String> {
        let token = self.next()?;
        match token.kind {
            TokenKind::Bracket(actual) if actual == bracket => Ok(()),
            _ => Err(self.unexpected_token_error(&token)),
        }
    }

    /// Returns the first byte of the next token. Commas and colons are skipped, because the syntax
    /// was checked before.
    fn peek(&mut self) -> u8 {
        let is_separator = |byte: &u8| scan::is_space(*byte) || matches!(byte, b',' | b':');
        while self.json.get(self.at).is_some_and(is_separator) {
            self.at += 1;
        }
        self.json.get(self.at).copied().unwrap_or_default()
    }

    /// Reads the next token.
    fn next(&mut self) -> Result<Token<'a>, String> {
        let first = self.peek();
        let at = self.at;
        let rest = &self.json[at..];

        let (length, kind) = match first {
            b'"' => {
                let (length, text) = self.text(&rest[1..])?;
                (length + 2, TokenKind::Text(text))
            }
            b't' => (4, TokenKind::Bool(true)),
            b'f' => (5, TokenKind::Bool(false)),
            b'n' => (4, TokenKind::Null),
            b'{' | b'}' | b'[' | b']' => (1, TokenKind::Bracket(first)),
            _ => {
                let is_end =
                    |byte: &u8| scan::is_space(*byte) || matches!(byte, b',' | b'}' | b']');
                let length = rest.iter().position(is_end).unwrap_or(rest.len());
                (length, TokenKind::Number)
            }
        };

        let raw = rest.get(..length).ok_or("unexpected EOF")?;
        self.at += length;
        Ok(Token { at, raw, kind })
    }

    /// Reads a string. `json` starts after its opening quotation mark. Returns the length of the
    /// string in `json` without the closing quotation mark, and its unescaped content.
    fn text(&self, json: &'a [u8]) -> Result<(usize, Cow<'a, str>), String> {
        let plain = json.iter().position(|byte| matches!(byte, b'"' | b'\\'));
        let plain = plain.ok_or("unexpected EOF")?;
        let utf8 = |bytes: &'a [u8]| {
            let invalid = |_| self.syntax_error(self.at, format_args!("invalid UTF-8 in string"));
            std::str::from_utf8(bytes).map_err(invalid)
        };

        // A string without escape sequences is not copied.
        if json[plain] == b'"' {
            return Ok((plain, Cow::Borrowed(utf8(&json[..plain])?)));
        }

        let mut text = String::new();
        let mut at = 0;
        loop {
            let length = json[at..]
                .iter()
                .position(|byte| matches!(byte, b'"' | b'\\'));
            let end = at + length.ok_or("unexpected EOF")?;
            text.push_str(utf8(&json[at..end])?);
            if json[end] == b'"' {
                return Ok((end, Cow::Owned(text)));
            }

            let (character, length) = unescape(&json[end..]).map_err(|code| {
                if code.is_empty() {
                    return "unexpected EOF".to_owned();
                }
                let code = quote::quote_fragment(code);
                self.syntax_error(
                    self.at,
                    format_args!("invalid escape code {code} in string"),
                )
            })?;
            text.push(character);
            at = end + length;
        }
    }

    fn unexpected_token_error(&self, token: &Token<'_>) -> String {
        self.syntax_error(token.at, format_args!("unexpected token {}", token.raw()))
    }

    fn syntax_error(&self, at: usize, text: std::fmt::Arguments<'_>) -> String {
        format!("syntax error {}: {text}", self.line_and_column(at))
    }

    fn type_error(&self, token: &Token<'_>, text: std::fmt::Arguments<'_>) -> String {
        format!("{}: {text}", self.line_and_column(token.at))
    }

    /// Returns line and column, counted in characters from 1.
    fn line_and_column(&self, at: usize) -> String {
        let preceding = &self.json[..at];
        let lines = preceding.iter().filter(|byte| **byte == b'\n').count();
        let line = preceding.iter().rposition(|byte| *byte == b'\n');
        let line_bytes = preceding[line.map_or(0, |end| end + 1)..].iter();
        // The continuation bytes of UTF-8 do not begin a character.
        let column = line_bytes.filter(|byte| **byte & 0xc0 != 0x80).count();
        format!("(line {}:{})", lines + 1, column + 1)
    }
}

impl Token<'_> {
    fn raw(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(self.raw)
    }
}

/// Returns whether a value of this field is encoded even if it is zero or empty.
fn has_presence(field: &Field) -> bool {
    field.repeated || field.oneof.is_some()
}

/// Returns the integer in a number or in a string, if it fits into `T`.
fn integer<T: std::str::FromStr>(token: &Token<'_>) -> Option<T> {
    let text = match &token.kind {
        TokenKind::Number => token.raw,
        TokenKind::Text(text) if text.trim().len() == text.len() => text.as_bytes(),
        _ => return None,
    };
    number::parse_integer(text)?.parse().ok()
}

/// Returns the character of the escape sequence at the start of `json`, and the length of the
/// sequence. The error is the invalid sequence; it is empty if the text ends where the second half
/// of a surrogate pair should be.
fn unescape(json: &[u8]) -> Result<(char, usize), &[u8]> {
    let character = match json.get(1) {
        Some(b'b') => '\x08',
        Some(b'f') => '\x0c',
        Some(b'n') => '\n',
        Some(b'r') => '\r',
        Some(b't') => '\t',
        Some(b'u') => return unescape_unicode(json),
        Some(character) => char::from(*character),
        None => return Err(json),
    };
    Ok((character, 2))
}

/// Does the same as [`unescape`] for `\uXXXX`, or for two such sequences that form a surrogate pair
/// of UTF-16.
fn unescape_unicode(json: &[u8]) -> Result<(char, usize), &[u8]> {
    let unit = |at: usize| {
        let digits = json.get(at..at + 6)?.strip_prefix(b"\\u")?;
        u16::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()
    };

    let first = unit(0).ok_or(json)?;
    if let Some(character) = char::from_u32(u32::from(first)) {
        return Ok((character, 6));
    }

    // The first unit is no character, so it is a surrogate, and a second one must follow.
    let second = json.get(6..12).unwrap_or_default();
    let pair = char::decode_utf16([first, unit(6).ok_or(second)?]).next();
    match pair {
        Some(Ok(character)) => Ok((character, 12)),
        _ => Err(second),
    }
}

/// Decodes Base64 with either alphabet, with or without padding. Line breaks are ignored.
fn from_base64(text: &str) -> Option<Vec<u8>> {
    let alphabet = |alphabet: &Alphabet, padding| {
        let config = GeneralPurposeConfig::new()
            .with_decode_allow_trailing_bits(true)
            .with_decode_padding_mode(padding);
        GeneralPurpose::new(alphabet, config)
    };

    let padding = if text.len().is_multiple_of(4) {
        DecodePaddingMode::RequireCanonical
    } else {
        DecodePaddingMode::RequireNone
    };
    let engine = if text.contains(['-', '_']) {
        alphabet(&URL_SAFE, padding)
    } else {
        alphabet(&STANDARD, padding)
    };

    if text.contains(['\r', '\n']) {
        return engine.decode(text.replace(['\r', '\n'], "")).ok();
    }
    engine.decode(text).ok()
}

fn name_of(kind: Kind) -> &'static str {
    match kind {
        Kind::Bool => "bool",
        Kind::Int32 => "int32",
        Kind::Int64 => "int64",
        Kind::Uint32 => "uint32",
        Kind::Uint64 => "uint64",
        Kind::String => "string",
        Kind::Bytes => "bytes",
        Kind::Enum(_) => "enum",
        Kind::Message(_) => "message",
    }
}

#[cfg(test)]
mod tests {
    use metastore_proto::description::Method;
    use metastore_proto::etcdserverpb::watch_request::RequestUnion;
    use metastore_proto::etcdserverpb::{
        RangeRequest, TxnRequest, WatchCreateRequest, WatchRequest,
    };
    use prost::Message as _;

    use super::*;

    fn wire(service: &str, method: &str, json: &str) -> Result<Vec<u8>, String> {
        let method = Method::find(service, method).expect("described");
        to_wire(json.as_bytes(), method.request)
    }

    fn range(json: &str) -> Result<RangeRequest, String> {
        let wire = wire("etcdserverpb.KV", "Range", json)?;
        let message = RangeRequest::decode(&wire[..]).expect("valid");
        assert_eq!(message.encode_to_vec(), wire, "as protobuf writes it");
        Ok(message)
    }

    #[test]
    fn accepts_both_spellings_of_names_and_ignores_unknown_fields() {
        let expected = RangeRequest {
            key: "foo".into(),
            range_end: "fop".into(),
            limit: 5,
            sort_order: 2,
            serializable: true,
            ..Default::default()
        };
        for json in [
            r#"{"key":"Zm9v","range_end":"Zm9w","limit":"5","sort_order":"DESCEND","serializable":true}"#,
            r#"{"key":"Zm9v","rangeEnd":"Zm9w","limit":5.0,"sortOrder":2,"serializable":true,"more":[{"a":1},"]"]}"#,
            r#"{ "key" : "Zm\u0039v" , "rangeEnd":"Zm9w","limit":"50e-1","sortOrder":"DESCEND","revision":null,"serializable":true}"#,
        ] {
            assert_eq!(range(json).as_ref(), Ok(&expected), "{json}");
        }
        assert_eq!(range("{}"), Ok(RangeRequest::default()));
        let defaults = r#"{"key":"","limit":"0","sort_order":"UNKNOWN","serializable":false}"#;
        assert_eq!(range(defaults), Ok(RangeRequest::default()));
    }

    #[test]
    fn accepts_both_alphabets_of_base64() {
        let key = |text: &str| range(&format!(r#"{{"key":"{text}"}}"#)).map(|range| range.key);
        for text in ["+/8=", "-_8=", "+/8", "-_8", "+/\\n8=\\n\\n\\n"] {
            assert_eq!(key(text).as_deref(), Ok(&b"\xfb\xff"[..]), "{text}");
        }
        for text in ["+/8==", "+_8=", "***", "A", "+/8 "] {
            assert!(key(text).is_err(), "{text}");
        }
    }

    #[test]
    fn reads_nested_messages() {
        let json = r#"{"compare":[{"key":"Zm9v","target":"VERSION","version":"0"}],
            "success":[{"request_put":{"key":"Zm9v","value":"YmFy"}},{"requestTxn":{"success":[{"requestRange":{}}]}}]}"#;
        let wire = wire("etcdserverpb.KV", "Txn", json).expect("valid");
        let message = TxnRequest::decode(&wire[..]).expect("valid");
        assert_eq!(message.encode_to_vec(), wire);
        assert_eq!((message.compare.len(), message.success.len()), (1, 2));
        let long = format!(
            r#"{{"success":[{{"request_put":{{"key":"{}"}}}}]}}"#,
            "a".repeat(40_000)
        );
        let wire = self::wire("etcdserverpb.KV", "Txn", &long).expect("valid");
        let message = TxnRequest::decode(&wire[..]).expect("valid");
        assert_eq!(message.encode_to_vec(), wire);
    }

    #[test]
    fn reads_lists_of_enum_names() {
        let json = r#"{"create_request":{"key":"YQ==","filters":["NOPUT","NODELETE"]}}"#;
        let wire = wire("etcdserverpb.Watch", "Watch", json).expect("valid");
        let create = WatchCreateRequest {
            key: "a".into(),
            filters: vec![0, 1],
            ..Default::default()
        };
        let message = WatchRequest::decode(&wire[..]).expect("valid");
        assert_eq!(
            message.request_union,
            Some(RequestUnion::CreateRequest(create))
        );
    }

    #[test]
    fn invalid_values_are_rejected_with_the_errors_of_protojson() {
        let cases = [
            ("[]", "syntax error (line 1:1): unexpected token ["),
            ("null", "syntax error (line 1:1): unexpected token null"),
            (
                r#"{"key":5}"#,
                "(line 1:8): invalid value for bytes field key: 5",
            ),
            (
                "{\n \"ä\":1, \"limit\" : \"x\"}",
                "(line 2:19): invalid value for int64 field limit: \"x\"",
            ),
            (
                r#"{"limit":1.5}"#,
                "(line 1:10): invalid value for int64 field limit: 1.5",
            ),
            (
                r#"{"range_end":{}}"#,
                "(line 1:14): invalid value for bytes field rangeEnd: {",
            ),
            (
                r#"{"key":"","key":""}"#,
                "(line 1:11): duplicate field \"key\"",
            ),
            (
                "{\"key\":\"\\ud800\\u0041\"}",
                "syntax error (line 1:8): invalid escape code \"\\\\u0041\" in string",
            ),
        ];
        for (json, error) in cases {
            assert_eq!(range(json), Err(format!("proto: {error}")), "{json}");
        }
        let both_set = r#"{"create_request":{},"cancel_request":{}}"#;
        let error = wire("etcdserverpb.Watch", "Watch", both_set).expect_err("both");
        assert_eq!(
            error,
            "proto: (line 1:22): error parsing \"cancel_request\", oneof etcdserverpb.WatchRequest.request_union is already set"
        );
        let deep = [
            &"{\"success\":[{\"requestTxn\":".repeat(60)[..],
            "{}",
            &"}]}".repeat(60),
        ]
        .concat();
        let error = wire("etcdserverpb.KV", "Txn", &deep).expect_err("deep");
        assert_eq!(error, "proto: exceeded max recursion depth");
    }
}
