//! The short form of a trace: its last sentences, and the numbers of the messages between them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use super::message::{Message, MessageBody};

/// The number of lines. The first ones are left out, because an error follows from the last ones.
const MAX_LINES: usize = 50;
/// The number of kinds of messages in a line.
const MAX_KINDS: usize = 5;

#[derive(Default)]
pub(super) struct TraceSummary {
    lines: VecDeque<String>,
    /// The number of lines that were left out.
    omitted: usize,
    /// The number of messages since the last line, by route and kind.
    counts: BTreeMap<(String, String), usize>,
}

impl TraceSummary {
    /// Adds a line, after one about the messages since the previous line.
    pub(super) fn add_line(&mut self, line: String) {
        self.push_counts();
        self.push(line);
    }

    /// Counts a message if it is a request or an error.
    pub(super) fn count(&mut self, route: String, message: &Message) {
        let kind = match message.content {
            MessageBody::Request(_) => message.method.name.as_str(),
            MessageBody::Error(_) => "error",
            MessageBody::Response(_) | MessageBody::Reset => return,
        };
        *self.counts.entry((route, kind.to_owned())).or_default() += 1;
    }

    pub(super) fn into_lines(mut self) -> Vec<String> {
        self.push_counts();
        let omitted = format!("({} earlier lines are left out)", self.omitted);
        let omitted = (self.omitted > 0).then_some(omitted);
        omitted.into_iter().chain(self.lines).collect()
    }

    fn push(&mut self, line: String) {
        self.lines.push_back(line);
        if self.lines.len() > MAX_LINES {
            self.lines.pop_front();
            self.omitted += 1;
        }
    }

    fn push_counts(&mut self) {
        let mut counts: Vec<_> = std::mem::take(&mut self.counts).into_iter().collect();
        if counts.is_empty() {
            return;
        }
        counts.sort_by_key(|(_, count)| Reverse(*count));
        let texts = counts.iter().take(MAX_KINDS);
        let texts = texts.map(|((route, kind), count)| format!("{route}: {count} × {kind}"));
        let texts = texts.collect::<Vec<_>>().join(", ");
        let rest = if counts.len() > MAX_KINDS {
            ", …"
        } else {
            ""
        };
        self.push(format!("            ({texts}{rest})"));
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::super::message::Method;
    use super::*;

    #[test]
    fn a_summary_is_bounded() {
        let method = Method::from_path("/etcdserverpb.KV/Put").expect("a method");
        let request = method.message(1, MessageBody::Request(Bytes::new()));
        let response = method.message(1, MessageBody::Response(Bytes::new()));
        let mut summary = TraceSummary::default();
        for number in 0..1_000 {
            for message in [&request, &request, &response] {
                summary.count("a to b".to_owned(), message);
            }
            summary.add_line(format!("Number {number}."));
        }
        let lines = summary.into_lines();
        assert_eq!(lines.len(), MAX_LINES + 1);
        assert_eq!(lines[MAX_LINES], "Number 999.");
        assert_eq!(lines[MAX_LINES - 1].trim(), "(a to b: 2 × KV/Put)");
    }
}
