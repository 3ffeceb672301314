//! Shortens the messages on the status page of a cluster, so that each long clause is printed only
//! once.
//!
//! The operator appends the same cause to the messages of several conditions, after a semicolon,
//! because other tools show only one condition. The page shows all of them.

use std::collections::BTreeMap;

/// The size from which a clause counts as long. A shorter clause is easier to read again than to
/// look up.
const MIN_LONG_CLAUSE_BYTES: usize = 30;
const SEPARATOR: &str = "; ";

/// The clauses of the messages on a page, each with the name of the first row that has it. A clause
/// is a part of a message between semicolons.
#[derive(Default)]
pub(super) struct PrintedMessages(BTreeMap<String, String>);

impl PrintedMessages {
    /// Records the message of a row, and returns the text to print. If the message repeats a long
    /// clause, all clauses that earlier rows have are replaced by a reference to those rows.
    pub(super) fn add(&mut self, row: &str, message: &str) -> String {
        let mut new = Vec::new();
        let mut references = Vec::new();
        let mut repeats_long_clause = false;
        for clause in message.split(SEPARATOR) {
            let first_row = self
                .0
                .entry(normalize(clause))
                .or_insert_with(|| row.to_owned());
            if first_row == row {
                new.push(clause);
                continue;
            }
            if clause.len() >= MIN_LONG_CLAUSE_BYTES {
                repeats_long_clause = true;
            }
            if !references.contains(first_row) {
                references.push(first_row.clone());
            }
        }

        if !repeats_long_clause {
            return message.to_owned();
        }
        let references = references.join(" and ");
        if new.is_empty() {
            return format!("(see {references})");
        }
        format!("{} (see also {references})", new.join(SEPARATOR))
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
    fn long_repetitions_refer_to_the_rows_that_have_them() {
        let mut printed = PrintedMessages::default();
        let cause = "no node can run orders-1 with its volume; add a node";
        let sentence = "No node can run orders-1 with its volume.";
        let degraded = format!("unreachable: orders-1; {cause}");
        for (row, message, expected) in [
            ("status", cause, cause),
            ("Progressing", cause, "(see status)"),
            ("Available", sentence, "(see status)"),
            (
                "Degraded",
                &degraded,
                "unreachable: orders-1 (see also status)",
            ),
            ("Ready", &degraded, "(see Degraded and status)"),
            ("Stalled", "unreachable: orders-1", "unreachable: orders-1"),
        ] {
            assert_eq!(printed.add(row, message), expected);
        }
    }
}
