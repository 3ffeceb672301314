//! Splits a line of output into words, and hides the values that differ from run to run.

const SIZE_UNITS: &str = "B kB KB MB GB TB KiB MiB GiB TiB";
const ATTACHED_UNITS: &str = "ns us µs ms s m min h d K M G T Z";
const DATE_WORDS: &str =
    "Mon Tue Wed Thu Fri Sat Sun Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec";
/// Ids and checksums of 32 bits are printed without leading zeros, so they can be this short.
const MIN_ID_DIGITS: usize = 4;
/// Fewer letters without a decimal digit are a word, such as `added`.
const MIN_ID_LETTERS: usize = 6;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Token {
    Ellipsis,
    /// A number, an id, a size, a duration, or a part of a time.
    Value,
    Text(String),
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum HostNames {
    Same,
    /// The page shows the output of another host, so any host's name or address is accepted.
    Any,
}

/// Returns the tokens of a line. Spaces and the lengths of a table's rules do not count.
pub(crate) fn split(line: &str, names: HostNames) -> Vec<Token> {
    let hides_hosts = names == HostNames::Any;
    let mut tokens = Vec::new();
    let mut rest = line.trim();
    while !rest.is_empty() {
        let (word, after) = rest.split_at(word_length(rest));
        rest = after.trim_start();

        let is_after_value = tokens.last() == Some(&Token::Value);
        let token = match word {
            "…" => Token::Ellipsis,
            "m1" | "m2" | "m3" | "m4" if hides_hosts => Token::Text("m1".into()),
            _ if hides_hosts && word.starts_with("10.0.0.") => Token::Text("10.0.0.1".into()),
            _ if is_after_value && is_among(word, SIZE_UNITS) => continue,
            _ if is_value(word) => Token::Value,
            _ => Token::Text(word.into()),
        };
        if !(matches!(word, "-" | "─" | "=") && tokens.last() == Some(&token)) {
            tokens.push(token);
        }
    }
    tokens
}

/// Returns the length of the first word, or of the first character if that begins no word. A dot
/// between digits belongs to the word.
fn word_length(text: &str) -> usize {
    let is_digit_at = |index: usize| text.as_bytes().get(index).is_some_and(u8::is_ascii_digit);
    for (index, character) in text.char_indices() {
        let is_between_digits = index > 0 && is_digit_at(index - 1) && is_digit_at(index + 1);
        let is_point = character == '.' && is_between_digits;
        if !character.is_alphanumeric() && !is_point {
            return if index == 0 {
                character.len_utf8()
            } else {
                index
            };
        }
    }
    text.len()
}

fn is_value(word: &str) -> bool {
    is_id(word) || is_among(word, DATE_WORDS) || is_quantity(word)
}

fn is_id(word: &str) -> bool {
    let digits = word.strip_prefix("0x").unwrap_or(word);
    let has_decimal_digit = digits.contains(|c: char| c.is_ascii_digit());
    let min_length = if has_decimal_digit {
        MIN_ID_DIGITS
    } else {
        MIN_ID_LETTERS
    };
    digits.len() >= min_length && digits.chars().all(|c| c.is_ascii_hexdigit())
}

/// Accepts `12`, `1m2.5s` and `20260102T030405Z`, but no version and no address.
fn is_quantity(word: &str) -> bool {
    let is_fixed = word.matches('.').count() > 1;
    let mut units = word.split(|c: char| c.is_ascii_digit() || c == '.');
    let is_unit = |unit: &str| {
        unit.is_empty() || is_among(unit, ATTACHED_UNITS) || is_among(unit, SIZE_UNITS)
    };
    word.starts_with(|c: char| c.is_ascii_digit()) && !is_fixed && units.all(is_unit)
}

fn is_among(word: &str, words: &str) -> bool {
    words.split(' ').any(|candidate| candidate == word)
}

/// Returns the positions at which the text has these words, other than inside longer ones.
pub(crate) fn find_words<'a>(text: &'a str, words: &'a str) -> impl Iterator<Item = usize> + 'a {
    let is_in_word = |c: char| c.is_alphanumeric();
    text.match_indices(words)
        .map(|(start, _)| start)
        .filter(move |&start| {
            let continues_left =
                words.starts_with(is_in_word) && text[..start].ends_with(is_in_word);
            let continues_right =
                words.ends_with(is_in_word) && text[start + words.len()..].starts_with(is_in_word);
            !continues_left && !continues_right
        })
}

/// Replaces the words wherever `find_words` finds them.
pub(crate) fn replace_words(text: &str, words: &str, replacement: &str) -> String {
    let mut result = String::new();
    let mut end = 0;
    for start in find_words(text, words) {
        result.push_str(&text[end..start]);
        result.push_str(replacement);
        end = start + words.len();
    }
    result + &text[end..]
}
