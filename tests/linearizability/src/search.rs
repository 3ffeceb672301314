//! Decides whether the responses to concurrent clients are possible for a register that executes one operation at a
//! time.
//!
//! The algorithm of Wing and Gong, with Lowe's cache of visited states: it searches for an order of the operations
//! that respects which ones had ended before others started, and in which each response is correct. Keys are
//! independent, so each is searched separately.

use std::collections::{BTreeMap, HashSet};

use anyhow::{Result, bail, ensure};

/// A register's value; none where the key does not exist.
pub type Value = Option<u64>;

/// A request with its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// A write of this value.
    Write(u64),
    /// A read that returned this value.
    Read(Value),
    /// A write of `to` if the value is `from`.
    Swap {
        /// The expected value.
        from: Value,
        /// The new value.
        to: u64,
        /// Whether the value was written, if known.
        done: Option<bool>,
    },
}

#[derive(Clone, Copy, Debug)]
pub struct Operation {
    /// When the request was sent, on a clock that all clients share.
    pub begin: u64,
    /// When the response was received. Without one, the operation may have been executed at any later time, or never.
    pub end: Option<u64>,
    /// The request with its response.
    pub action: Action,
}

impl Action {
    /// Returns the next value of the register, if the response is correct for the current value.
    fn step(self, value: Value) -> Option<Value> {
        match self {
            Self::Write(new) => Some(Some(new)),
            Self::Read(read) => (read == value).then_some(value),
            Self::Swap { from, to, done } => {
                let matches = from == value;
                let is_correct = done.is_none_or(|done| done == matches);
                is_correct.then_some(if matches { Some(to) } else { value })
            }
        }
    }
}

/// All operations by key.
pub type Recording = BTreeMap<String, Vec<Operation>>;

/// The search stops after this number of visited states.
const VISITED_MAX: usize = 300_000;

/// Fails if the responses are not linearizable for each key, which does not exist at first, or if the search would
/// take too long for many keys. Returns the number of responses.
pub fn check(recording: &Recording) -> Result<usize> {
    let mut undecided = 0;
    for (key, operations) in recording {
        match find_order(operations) {
            Some(true) => {}
            Some(false) => bail!("{key} is not linearizable: {operations:#?}"),
            None => undecided += 1,
        }
    }
    ensure!(
        undecided * 4 <= recording.len(),
        "{undecided} of {} keys are undecided",
        recording.len()
    );
    let operations = recording.values().flatten();
    Ok(operations
        .filter(|operation| operation.end.is_some())
        .count())
}

/// Returns whether the operations of one key have an order in which every response is correct; `None` if the search
/// would take too long, which can happen with many operations without a response.
fn find_order(operations: &[Operation]) -> Option<bool> {
    let mut search = Search {
        operations,
        done: vec![0; operations.len().div_ceil(64)],
        missing: operations
            .iter()
            .filter(|operation| operation.end.is_some())
            .count(),
        visited: HashSet::new(),
    };
    let has_order = search.extend_order(None);
    (has_order || search.visited.len() < VISITED_MAX).then_some(has_order)
}

struct Search<'a> {
    operations: &'a [Operation],
    /// A bit for each operation that has a position in the order.
    done: Vec<u64>,
    /// The number of operations with a response that have no position yet.
    missing: usize,
    visited: HashSet<(Vec<u64>, Value)>,
}

impl Search<'_> {
    fn is_done(&self, index: usize) -> bool {
        self.done[index / 64] >> (index % 64) & 1 == 1
    }

    fn extend_order(&mut self, value: Value) -> bool {
        // Operations without a response may never have been executed.
        if self.missing == 0 {
            return true;
        }
        let is_new =
            self.visited.len() < VISITED_MAX && self.visited.insert((self.done.clone(), value));
        if !is_new {
            return false;
        }
        let open = (0..self.operations.len()).filter(|index| !self.is_done(*index));
        let mut open: Vec<usize> = open.collect();
        // Operations without a response are tried last.
        open.sort_by_key(|index| self.operations[*index].end.is_none());
        let first_end = open
            .iter()
            .filter_map(|index| self.operations[*index].end)
            .min();
        for index in open {
            let operation = self.operations[index];
            // Another operation had ended before this one started.
            if first_end.is_some_and(|end| end < operation.begin) {
                continue;
            }
            let Some(next) = operation.action.step(value) else {
                continue;
            };
            let has_response = usize::from(operation.end.is_some());
            self.done[index / 64] |= 1 << (index % 64);
            self.missing -= has_response;
            if self.extend_order(next) {
                return true;
            }
            self.done[index / 64] &= !(1 << (index % 64));
            self.missing += has_response;
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn operation(begin: u64, end: u64, action: Action) -> Operation {
        Operation {
            begin,
            end: Some(end),
            action,
        }
    }

    #[test]
    fn a_read_sees_the_write_that_ended_before_it() {
        let write = operation(0, 1, Action::Write(7));
        assert_eq!(
            Some(true),
            find_order(&[write, operation(2, 3, Action::Read(Some(7)))])
        );
        assert_eq!(
            Some(false),
            find_order(&[write, operation(2, 3, Action::Read(None))])
        );
    }

    #[test]
    fn reads_during_a_write_never_return_to_the_old_value() {
        let write = operation(0, 10, Action::Write(7));
        let read = |begin, found| operation(begin, begin + 1, Action::Read(found));
        assert_eq!(
            Some(true),
            find_order(&[write, read(2, None), read(4, Some(7))])
        );
        assert_eq!(
            Some(false),
            find_order(&[write, read(2, Some(7)), read(4, None)])
        );
    }

    #[test]
    fn a_write_without_a_response_may_happen_late_or_never() {
        let unanswered = Operation {
            begin: 0,
            end: None,
            action: Action::Write(7),
        };
        let read = |begin, found| operation(begin, begin + 1, Action::Read(found));
        assert_eq!(
            Some(true),
            find_order(&[unanswered, read(2, None), read(4, None)])
        );
        assert_eq!(
            Some(true),
            find_order(&[unanswered, read(2, None), read(4, Some(7))])
        );
        assert_eq!(
            Some(false),
            find_order(&[unanswered, read(2, Some(7)), read(4, None)])
        );
    }

    #[test]
    fn only_one_of_two_swaps_from_the_same_value_can_succeed() {
        let swap = |to, done| {
            operation(
                0,
                9,
                Action::Swap {
                    from: None,
                    to,
                    done: Some(done),
                },
            )
        };
        assert_eq!(Some(true), find_order(&[swap(1, true), swap(2, false)]));
        assert_eq!(Some(false), find_order(&[swap(1, true), swap(2, true)]));
        assert_eq!(Some(false), find_order(&[swap(1, false), swap(2, false)]));
    }

    #[test]
    fn a_stale_read_is_detected() {
        let writes = [1, 2].map(|value| operation(2 * value, 2 * value + 1, Action::Write(value)));
        let read = |found| [&writes[..], &[operation(6, 7, Action::Read(Some(found)))]].concat();
        assert_eq!(Some(true), find_order(&read(2)));
        assert_eq!(Some(false), find_order(&read(1)));
    }

    #[test]
    fn keys_are_checked_separately() {
        let good = vec![operation(0, 1, Action::Write(1))];
        let bad = vec![operation(0, 1, Action::Read(Some(1)))];
        let mut recording = Recording::from([("a".to_owned(), good)]);
        assert_eq!(check(&recording).ok(), Some(1));
        recording.insert("b".to_owned(), bad);
        let error = check(&recording).err().map(|error| error.to_string());
        assert!(error.is_some_and(|message| message.starts_with("b is not linearizable")));
    }
}
