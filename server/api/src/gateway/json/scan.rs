//! Splits a stream of text into JSON values, and checks their syntax. The gateway adds the body of
//! a request piece by piece, and converts each complete value to a message.
//!
//! Guarantees: each byte is examined once, and syntax errors have the messages of Go's
//! `encoding/json`.

use bytes::{Buf, Bytes, BytesMut};

use super::quote;

/// Maximum nesting of objects and arrays.
const MAX_DEPTH: usize = 10_000;

/// Collects text, and returns its complete JSON values in order.
#[derive(Default)]
pub(in crate::gateway) struct JsonSplitter {
    /// The text after the last complete value.
    text: BytesMut,
    /// Number of bytes of `text` that were examined.
    scanned: usize,
    scanner: Scanner,
}

impl JsonSplitter {
    pub(in crate::gateway) fn add(&mut self, text: &[u8]) {
        self.text.extend_from_slice(text);
    }

    /// Makes room for `bytes` in total after the last complete value.
    pub(in crate::gateway) fn reserve(&mut self, bytes: usize) {
        self.text.reserve(bytes.saturating_sub(self.text.len()));
    }

    /// Frees the buffer that held the earlier values, by copying the remaining text to a new one.
    pub(in crate::gateway) fn shrink(&mut self) {
        self.text = BytesMut::from(&self.text[..]);
    }

    /// Returns the number of bytes after the last complete value.
    pub(in crate::gateway) fn pending_bytes(&self) -> usize {
        self.text.len()
    }

    /// Returns the next complete value, if there is one.
    pub(in crate::gateway) fn next(&mut self) -> Result<Option<Bytes>, String> {
        self.skip_spaces();
        while let Some(byte) = self.text.get(self.scanned) {
            match self.scanner.step(*byte)? {
                ByteStep::Inside => self.scanned += 1,
                ByteStep::Last => {
                    self.scanned += 1;
                    return Ok(Some(self.take()));
                }
                ByteStep::AfterValue => return Ok(Some(self.take())),
            }
        }
        Ok(None)
    }

    /// Returns a final value whose end only the end of the text shows, such as a number. The caller
    /// must call this at the end of the text, after [`JsonSplitter::next`] has returned `None`.
    pub(in crate::gateway) fn last(&mut self) -> Result<Option<Bytes>, String> {
        if self.text.is_empty() {
            return Ok(None);
        }
        match self.scanner.step(b' ') {
            Ok(ByteStep::AfterValue) => Ok(Some(self.take())),
            _ => Err("unexpected EOF".to_owned()),
        }
    }

    /// Drops the whitespace before a value that has not begun yet.
    fn skip_spaces(&mut self) {
        if self.scanned == 0 {
            let spaces = self.text.iter().take_while(|byte| is_space(**byte));
            self.text.advance(spaces.count());
        }
    }

    /// Removes the scanned value from the text, and returns it.
    fn take(&mut self) -> Bytes {
        self.scanner = Scanner::default();
        self.text
            .split_to(std::mem::take(&mut self.scanned))
            .freeze()
    }
}

pub(super) fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\r' | b'\n')
}

/// The position of a byte relative to the value.
#[derive(Debug, PartialEq, Eq)]
enum ByteStep {
    /// The byte is a part of the value, which continues.
    Inside,
    /// The byte is the last one of the value.
    Last,
    /// The value ended before this byte.
    AfterValue,
}

/// A state machine that checks the syntax of one value, byte by byte.
#[derive(Default)]
struct Scanner {
    state: State,
    /// The objects and arrays that are not closed yet, the innermost last.
    open: Vec<Container>,
}

/// An open object or array.
#[derive(Clone, Copy)]
enum Container {
    /// An object, before or in a key.
    Key,
    /// An object, after a colon.
    Member,
    List,
}

/// The place in the syntax that the scanner has reached, which decides what can come next.
#[derive(Default, Clone, Copy)]
enum State {
    #[default]
    Value,
    FirstElement,
    FirstKey,
    Key,
    AfterValue,
    Text,
    Escape,
    /// A `\u` escape, of which this number of hexadecimal digits is missing.
    Unicode(u8),
    Minus,
    Integer,
    Zero,
    Point,
    Fraction,
    Exponent,
    ExponentSign,
    ExponentDigits,
    /// One of `true`, `false` and `null`, of which this number of characters was read.
    Literal(&'static str, usize),
}

impl Scanner {
    /// Examines the next byte.
    fn step(&mut self, byte: u8) -> Result<ByteStep, String> {
        self.state = match (self.state, byte) {
            (State::Value | State::FirstElement | State::FirstKey | State::Key, _)
                if is_space(byte) =>
            {
                return Ok(ByteStep::Inside);
            }
            (State::FirstElement, b']') => return self.after_value(byte),
            (State::Value | State::FirstElement, _) => self.begin(byte)?,
            (State::FirstKey, b'}') => {
                // An empty object is closed in the same way as one after a value.
                self.next_after_key(Container::Member);
                return self.after_value(byte);
            }
            (State::FirstKey | State::Key, b'"') => State::Text,
            (State::FirstKey | State::Key, _) => {
                return unexpected(byte, "looking for beginning of object key string");
            }
            (State::Text, b'"') => State::AfterValue,
            (State::Text, b'\\') => State::Escape,
            (State::Text, ..b' ') => return unexpected(byte, "in string literal"),
            (State::Text, _) => State::Text,
            (State::Escape, b'u') => State::Unicode(4),
            (State::Escape, b'b' | b'f' | b'n' | b'r' | b't' | b'\\' | b'/' | b'"') => State::Text,
            (State::Escape, _) => return unexpected(byte, "in string escape code"),
            (State::Unicode(1), _) if byte.is_ascii_hexdigit() => State::Text,
            (State::Unicode(remaining), _) if byte.is_ascii_hexdigit() => {
                State::Unicode(remaining - 1)
            }
            (State::Unicode(_), _) => {
                return unexpected(byte, "in \\u hexadecimal character escape");
            }
            (State::Literal(name, read), _) => literal(name, read, byte)?,
            (State::AfterValue, _) => return self.after_value(byte),
            (number, _) => match in_number(number, byte)? {
                State::AfterValue => return self.after_value(byte),
                state => state,
            },
        };
        Ok(ByteStep::Inside)
    }

    /// Returns the state after the first byte of a value.
    fn begin(&mut self, byte: u8) -> Result<State, String> {
        Ok(match byte {
            b'{' => self.enter(byte, Container::Key, State::FirstKey)?,
            b'[' => self.enter(byte, Container::List, State::FirstElement)?,
            b'"' => State::Text,
            b'-' => State::Minus,
            b'0' => State::Zero,
            b'1'..=b'9' => State::Integer,
            b't' => State::Literal("true", 1),
            b'f' => State::Literal("false", 1),
            b'n' => State::Literal("null", 1),
            _ => return unexpected(byte, "looking for beginning of value"),
        })
    }

    /// Opens an object or an array, and returns `state`.
    fn enter(&mut self, byte: u8, open: Container, state: State) -> Result<State, String> {
        self.open.push(open);
        if self.open.len() > MAX_DEPTH {
            return unexpected(byte, "exceeded max depth");
        }
        Ok(state)
    }

    /// Records whether the innermost object continues with a key, or with the value of a key.
    fn next_after_key(&mut self, open: Container) {
        if let Some(innermost) = self.open.last_mut() {
            *innermost = open;
        }
    }

    /// Examines a byte that follows a value or a key.
    fn after_value(&mut self, byte: u8) -> Result<ByteStep, String> {
        let Some(open) = self.open.last().copied() else {
            return Ok(ByteStep::AfterValue);
        };

        self.state = match (open, byte) {
            _ if is_space(byte) => State::AfterValue,
            (Container::Key, b':') => {
                self.next_after_key(Container::Member);
                State::Value
            }
            (Container::Member, b',') => {
                self.next_after_key(Container::Key);
                State::Key
            }
            (Container::List, b',') => State::Value,
            (Container::Member, b'}') | (Container::List, b']') => {
                self.open.pop();
                if self.open.is_empty() {
                    return Ok(ByteStep::Last);
                }
                State::AfterValue
            }
            (Container::Key, _) => return unexpected(byte, "after object key"),
            (Container::Member, _) => return unexpected(byte, "after object key:value pair"),
            (Container::List, _) => return unexpected(byte, "after array element"),
        };
        Ok(ByteStep::Inside)
    }
}

/// Returns the state after a byte of the literal `name`, of which `read` bytes precede it.
fn literal(name: &'static str, read: usize, byte: u8) -> Result<State, String> {
    let expected = name.as_bytes()[read];
    if byte != expected {
        let expected = char::from(expected);
        return unexpected(byte, &format!("in literal {name} (expecting '{expected}')"));
    }
    Ok(if read + 1 == name.len() {
        State::AfterValue
    } else {
        State::Literal(name, read + 1)
    })
}

/// Returns the state after a byte of a number, or [`State::AfterValue`] if the number has ended
/// before it.
fn in_number(state: State, byte: u8) -> Result<State, String> {
    Ok(match (state, byte) {
        (State::Minus, b'0') => State::Zero,
        (State::Minus, b'1'..=b'9') | (State::Integer, b'0'..=b'9') => State::Integer,
        (State::Minus, _) => return unexpected(byte, "in numeric literal"),
        (State::Integer | State::Zero, b'.') => State::Point,
        (State::Point | State::Fraction, b'0'..=b'9') => State::Fraction,
        (State::Point, _) => {
            return unexpected(byte, "after decimal point in numeric literal");
        }
        (State::Integer | State::Zero | State::Fraction, b'e' | b'E') => State::Exponent,
        (State::Exponent, b'+' | b'-') => State::ExponentSign,
        (State::Exponent | State::ExponentSign | State::ExponentDigits, b'0'..=b'9') => {
            State::ExponentDigits
        }
        (State::Exponent | State::ExponentSign, _) => {
            return unexpected(byte, "in exponent of numeric literal");
        }
        _ => State::AfterValue,
    })
}

fn unexpected<T>(byte: u8, context: &str) -> Result<T, String> {
    let byte = quote::quote_byte(byte);
    Err(format!("invalid character {byte} {context}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns all values of a text that is received in parts of `size` bytes, and the final error.
    fn values(text: &str, size: usize) -> Vec<String> {
        let mut values = JsonSplitter::default();
        let mut results = Vec::new();
        let mut chunks = text.as_bytes().chunks(size);
        loop {
            let next = match values.next() {
                Ok(None) => match chunks.next() {
                    Some(chunk) => {
                        values.add(chunk);
                        continue;
                    }
                    None => values.last(),
                },
                next => next,
            };
            match next {
                Ok(Some(value)) => results.push(String::from_utf8_lossy(&value).into_owned()),
                Ok(None) => return results,
                Err(error) => {
                    results.push(error);
                    return results;
                }
            }
        }
    }

    #[test]
    fn splits_values_in_chunks_of_any_size() {
        let text = " {\"a\": [1, {\"}\": \"\\\"\"}]}\n{} [ ] 12 -0.5e+3\ttrue\"x\"null ";
        let expected = [
            "{\"a\": [1, {\"}\": \"\\\"\"}]}",
            "{}",
            "[ ]",
            "12",
            "-0.5e+3",
            "true",
            "\"x\"",
            "null",
        ];
        for size in 1..=text.len() {
            assert_eq!(values(text, size), expected, "pieces of {size}");
        }
    }

    #[test]
    fn invalid_json_is_rejected_with_the_errors_of_go() {
        let cases = [
            ("{", "unexpected EOF"),
            ("tru", "unexpected EOF"),
            ("-", "unexpected EOF"),
            ("x", "invalid character 'x' looking for beginning of value"),
            (
                "{x",
                "invalid character 'x' looking for beginning of object key string",
            ),
            ("{\"a\" 1}", "invalid character '1' after object key"),
            (
                "{\"a\":1]",
                "invalid character ']' after object key:value pair",
            ),
            (
                "{\"a\":1,}",
                "invalid character '}' looking for beginning of object key string",
            ),
            ("[1}", "invalid character '}' after array element"),
            (
                "[1,]",
                "invalid character ']' looking for beginning of value",
            ),
            ("\"\n\"", "invalid character '\\n' in string literal"),
            ("\"\\x\"", "invalid character 'x' in string escape code"),
            (
                "\"\\u00g0\"",
                "invalid character 'g' in \\u hexadecimal character escape",
            ),
            (
                "trie",
                "invalid character 'i' in literal true (expecting 'u')",
            ),
            ("-x", "invalid character 'x' in numeric literal"),
            (
                "1.x",
                "invalid character 'x' after decimal point in numeric literal",
            ),
            (
                "1ex",
                "invalid character 'x' in exponent of numeric literal",
            ),
            ("[01]", "invalid character '1' after array element"),
        ];
        for (text, error) in cases {
            assert_eq!(values(text, 1), [error], "{text}");
        }
        let deep = "[".repeat(MAX_DEPTH + 1);
        assert_eq!(
            values(&deep, 4096),
            ["invalid character '[' exceeded max depth"]
        );
    }
}
