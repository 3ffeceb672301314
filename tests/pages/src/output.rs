//! Compares what commands have printed with what a page shows.

use crate::tokens::{self, HostNames, Token};

/// A command prints these lines only if it takes more than two seconds, as on a busy machine. They
/// are the arguments of `ProgressPrinter::report` in `server/src/command`.
const PROGRESS_LINES: [&str; 10] = [
    "verifying …",
    "read 1 B of 1 B",
    "read changes up to 1",
    "restored 1 revisions",
    "restored 1 revisions, … of …",
    "restored changes up to 1",
    "removing compacted revisions",
    "checking the keys of the past",
    "compared 1 keys",
    "1 live keys are left to check",
];

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Expected {
    pub(crate) lines: Vec<String>,
    pub(crate) is_unordered: bool,
    /// Texts that the output must contain with exactly these numbers.
    pub(crate) demands: Vec<String>,
}

type Line = Vec<Token>;

impl Expected {
    /// Returns the reason why the output is not the expected one.
    pub(crate) fn find_difference(&self, output: &str, names: HostNames) -> Option<String> {
        let split = |line: &str| tokens::split(line, names);
        let has_text = |line: &Line| !line.is_empty();
        let expected: Vec<Line> = self
            .lines
            .iter()
            .map(|line| split(line))
            .filter(has_text)
            .collect();
        let mut actual: Vec<Line> = output.lines().map(split).filter(has_text).collect();
        let progress = PROGRESS_LINES.map(split);
        actual.retain(|line| {
            expected.contains(line) || !progress.iter().any(|it| is_same_line(it, line))
        });

        let is_equal = if self.is_unordered {
            let (gaps, lines): (Vec<_>, Vec<_>) = expected.iter().partition(|line| is_gap(line));
            let has_right_length = !gaps.is_empty() || lines.len() == actual.len();
            has_right_length && can_assign(&lines, &actual.iter().collect::<Vec<_>>())
        } else {
            matches(&expected, &actual, is_gap, is_same_line)
        };
        if !is_equal {
            let is_printed = |line: &Line| actual.iter().any(|actual| is_same_line(line, actual));
            let is_missing = |line: &&String| {
                let line = split(line);
                has_text(&line) && !is_gap(&line) && !is_printed(&line)
            };
            return Some(match self.lines.iter().find(is_missing) {
                Some(line) => format!("the output lacks this line: {line}"),
                None => "the output has other lines than the page, or another order".into(),
            });
        }

        let missing = self
            .demands
            .iter()
            .find(|demand| !contains_words(output, demand))?;
        Some(format!("the output lacks the demanded text: {missing}"))
    }
}

fn is_gap(line: &Line) -> bool {
    *line == [Token::Ellipsis]
}

fn is_same_line(expected: &Line, actual: &Line) -> bool {
    matches(
        expected,
        actual,
        |token| *token == Token::Ellipsis,
        Token::eq,
    )
}

/// Returns whether the items are those of the pattern, in which a wildcard stands for any items.
fn matches<T>(
    pattern: &[T],
    items: &[T],
    is_wildcard: fn(&T) -> bool,
    is_same: fn(&T, &T) -> bool,
) -> bool {
    // Element n says whether the pattern so far matches the first n items.
    let mut prefixes = vec![false; items.len() + 1];
    prefixes[0] = true;
    for part in pattern {
        if is_wildcard(part) {
            for length in 1..=items.len() {
                prefixes[length] |= prefixes[length - 1];
            }
        } else {
            for length in (1..=items.len()).rev() {
                prefixes[length] = prefixes[length - 1] && is_same(part, &items[length - 1]);
            }
            prefixes[0] = false;
        }
    }
    prefixes[items.len()]
}

/// Returns whether each expected line has an actual line of its own.
fn can_assign(expected: &[&Line], actual: &[&Line]) -> bool {
    let Some((first, rest)) = expected.split_first() else {
        return true;
    };
    (0..actual.len()).any(|index| {
        // Of equal lines, only the first needs to be tried.
        let is_candidate =
            is_same_line(first, actual[index]) && !actual[..index].contains(&actual[index]);
        is_candidate && can_assign(rest, &[&actual[..index], &actual[index + 1..]].concat())
    })
}

/// Returns whether the output contains the text, and not only as a part of longer words or numbers.
pub(crate) fn contains_words(output: &str, text: &str) -> bool {
    let squeeze = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    tokens::find_words(&squeeze(output), &squeeze(text))
        .next()
        .is_some()
}

#[cfg(test)]
mod tests;
