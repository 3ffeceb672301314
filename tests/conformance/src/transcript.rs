//! Transcripts of calls, and their differences.

use std::fmt;

const CONTEXT: usize = 160;
const SHOWN: usize = 5;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The method and the request.
    pub request: String,
    /// The response under the mask: `ok {...}`, or the code and text of an error.
    pub reply: String,
}

/// The calls of one case to one target, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Transcript {
    pub entries: Vec<Entry>,
}

/// A difference between two transcripts.
#[derive(Clone, Debug)]
pub struct Difference {
    /// The number of the call, from 1.
    pub step: usize,
    /// The request of the reference.
    pub request: String,
    /// The request to the other target if it differs.
    pub other_request: Option<String>,
    /// The response of the reference.
    pub expected: String,
    /// The response of the other target.
    pub actual: String,
}

impl Transcript {
    /// Adds a call.
    pub fn record(&mut self, request: impl Into<String>, reply: impl Into<String>) {
        self.entries.push(Entry {
            request: request.into(),
            reply: reply.into(),
        });
    }

    /// Returns the differences between this transcript, the reference, and `other`.
    pub fn differences(&self, other: &Self) -> Vec<Difference> {
        let missing = Entry {
            request: "(nothing more)".into(),
            reply: "(nothing more)".into(),
        };
        let steps = self.entries.len().max(other.entries.len());
        (0..steps)
            .filter_map(|index| {
                let expected = self.entries.get(index).unwrap_or(&missing);
                let actual = other.entries.get(index).unwrap_or(&missing);
                (expected != actual).then(|| Difference {
                    step: index + 1,
                    request: expected.request.clone(),
                    other_request: (expected.request != actual.request)
                        .then(|| actual.request.clone()),
                    expected: expected.reply.clone(),
                    actual: actual.reply.clone(),
                })
            })
            .collect()
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "step {}: {}", self.step, clip(&self.request, 0))?;
        if let Some(other) = &self.other_request {
            writeln!(f, "  where the other one was asked: {}", clip(other, 0))?;
        }
        let part = self
            .expected
            .bytes()
            .zip(self.actual.bytes())
            .take_while(|(a, b)| a == b)
            .count();
        writeln!(f, "  expected: {}", clip(&self.expected, part))?;
        write!(f, "  got:      {}", clip(&self.actual, part))
    }
}

/// Formats the first differences and the number of the remaining ones.
pub(crate) fn summary(differences: &[Difference]) -> String {
    let mut text: Vec<String> = differences
        .iter()
        .take(SHOWN)
        .map(ToString::to_string)
        .collect();
    if differences.len() > SHOWN {
        text.push(format!(
            "... and {} more steps differ",
            differences.len() - SHOWN
        ));
    }
    text.join("\n")
}

/// Shortens a long text to the surroundings of the first difference.
fn clip(text: &str, difference: usize) -> String {
    if text.len() <= 4 * CONTEXT {
        return text.to_owned();
    }
    let boundary = |mut index: usize| {
        while !text.is_char_boundary(index) {
            index -= 1;
        }
        index
    };
    let start = boundary(difference.saturating_sub(CONTEXT).min(text.len()));
    let end = boundary((difference + 2 * CONTEXT).min(text.len()));
    let before = if start > 0 { "..." } else { "" };
    let after = if end < text.len() { "..." } else { "" };
    format!("{before}{}{after}", &text[start..end])
}
