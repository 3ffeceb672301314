//! Prints each long sentence once. The operator appends the same cause to several conditions,
//! after a semicolon, because other tools show only one of them.

use std::collections::BTreeSet;

/// A shorter clause is easier to read again than to look up.
const MIN_LONG_CLAUSE_BYTES: usize = 30;
const SEPARATOR: &str = "; ";

/// The clauses of the messages on a page.
#[derive(Default)]
pub(super) struct PrintedMessages(BTreeSet<String>);

impl PrintedMessages {
    /// Records a message, and returns it without what earlier messages have said.
    pub(super) fn add(&mut self, message: &str) -> String {
        let clauses = message.split(SEPARATOR);
        let (repeated, new): (Vec<_>, Vec<_>) =
            clauses.partition(|clause| self.0.contains(&normalize(clause)));
        self.0.extend(new.iter().copied().map(normalize));

        if repeated
            .iter()
            .all(|clause| clause.len() < MIN_LONG_CLAUSE_BYTES)
        {
            return message.to_owned();
        }
        if new.is_empty() {
            return "(see above)".into();
        }
        format!("{} (and see above)", new.join(SEPARATOR))
    }
}

/// Returns the same text for a sentence, and for the clause that it becomes in a longer message.
fn normalize(clause: &str) -> String {
    clause.trim_end_matches('.').to_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_long_repetitions_are_left_out() {
        let mut printed = PrintedMessages::default();
        let cause = "no node can run orders-1 with its volume; add a node";
        for (message, expected) in [
            (cause, cause),
            (cause, "(see above)"),
            ("No node can run orders-1 with its volume.", "(see above)"),
            (
                &format!("unreachable: orders-1; {cause}"),
                "unreachable: orders-1 (and see above)",
            ),
            ("unreachable: orders-1", "unreachable: orders-1"),
        ] {
            assert_eq!(printed.add(message), expected);
        }
    }
}
