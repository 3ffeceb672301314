//! Compares the log with a vector after any sequence of calls.

use std::ops::Range;

use metastore_member_id::MemberId;
use metastore_wal::{LogSummary, Options, Position, Vote};
use proptest::prelude::*;

use crate::support::{
    Log, TestEntry, append_without_waiting, at, item_or_zeros, open, read_all, temporary, wait,
};

#[derive(Debug, Clone)]
enum Step {
    Append {
        lens: Vec<usize>,
        zeros: bool,
        new_term: bool,
        wait: bool,
    },
    Truncate {
        back: u64,
    },
    TruncateAll,
    Purge {
        ahead: u64,
    },
    PurgeBeyond {
        by: u64,
    },
    Vote {
        granted: bool,
    },
    Committed {
        back: u64,
    },
    Reopen,
    Read {
        skip: u64,
        len: u64,
        bytes: usize,
    },
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let append = (
        proptest::collection::vec(0usize..1500, 1..12),
        any::<bool>(),
        any::<bool>(),
        any::<bool>(),
    );
    let step = prop_oneof![
        6 => append.prop_map(|(lens, zeros, new_term, wait)| Step::Append { lens, zeros, new_term, wait }),
        2 => (0u64..20).prop_map(|back| Step::Truncate { back }),
        1 => Just(Step::TruncateAll),
        2 => (0u64..40).prop_map(|ahead| Step::Purge { ahead }),
        1 => (1u64..50).prop_map(|by| Step::PurgeBeyond { by }),
        1 => any::<bool>().prop_map(|granted| Step::Vote { granted }),
        1 => (0u64..10).prop_map(|back| Step::Committed { back }),
        2 => Just(Step::Reopen),
        3 => (0u64..50, 0u64..50, 0usize..5000).prop_map(|(skip, len, bytes)| Step::Read { skip, len, bytes }),
    ];
    proptest::collection::vec(step, 1..60)
}

/// The expected content of the log.
#[derive(Default)]
struct Model {
    items: Vec<TestEntry>,
    term: u64,
    vote: Option<Vote>,
    purged: Option<Position>,
    committed: Option<Position>,
}

impl Model {
    fn first(&self) -> u64 {
        self.items.first().map_or(0, |item| item.at.index)
    }

    fn last(&self) -> Option<Position> {
        self.items.last().map(|item| item.at).or(self.purged)
    }

    /// Returns the position of the entry that is `back` entries before the last one.
    fn before_last(&self, back: u64) -> Option<Position> {
        let item = self.items.iter().nth_back(back as usize)?;
        Some(item.at)
    }

    fn next(&self) -> u64 {
        self.last().map_or(0, |last| last.index + 1)
    }

    fn read(&self, range: Range<u64>) -> Vec<TestEntry> {
        self.items
            .iter()
            .filter(|item| range.contains(&item.at.index))
            .cloned()
            .collect()
    }

    fn purge(&mut self, to: Position) {
        self.items.retain(|item| item.at.index > to.index);
        self.purged = Some(to);
    }

    fn check(&self, log_summary: &LogSummary) -> Result<(), TestCaseError> {
        prop_assert_eq!(log_summary.last, self.last());
        prop_assert_eq!(log_summary.purged, self.purged);
        prop_assert_eq!(log_summary.vote, self.vote);
        prop_assert_eq!(log_summary.committed, self.committed);
        for item in &self.items {
            prop_assert_eq!(log_summary.term_at(item.at.index), Some(item.at.term));
        }
        prop_assert_eq!(log_summary.term_at(self.next()), None);
        Ok(())
    }
}

/// A log and its expected content.
struct Pair {
    options: Options,
    log: Option<Log>,
    model: Model,
}

impl Pair {
    fn new(options: &Options) -> Self {
        let log = Some(open(options));
        let model = Model {
            term: 1,
            ..Model::default()
        };
        Self {
            options: options.clone(),
            log,
            model,
        }
    }

    fn log(&self) -> &Log {
        self.log.as_ref().unwrap()
    }

    fn reopen(&mut self) {
        self.log = None;
        self.log = Some(open(&self.options));
    }

    fn check(&self) -> Result<(), TestCaseError> {
        self.model.check(&self.log().log_summary())?;
        prop_assert_eq!(&read_all(self.log()), &self.model.items);
        Ok(())
    }

    fn step(&mut self, step: Step) -> Result<(), TestCaseError> {
        match step {
            Step::Append {
                lens,
                zeros,
                new_term,
                wait,
            } => self.append(lens, zeros, new_term, wait),
            Step::Truncate { back } => self.truncate(back),
            Step::TruncateAll => self.truncate_all(),
            Step::Purge { ahead } => {
                if let Some(to) = self.model.items.get(ahead as usize).map(|item| item.at) {
                    self.purge(to);
                }
            }
            Step::PurgeBeyond { by } => {
                self.model.term += 1;
                self.purge(at(self.model.term, self.model.next() + by));
            }
            Step::Vote { granted } => {
                self.model.term += 1;
                let vote = Vote {
                    term: self.model.term,
                    member: Some(MemberId::new(9)),
                    granted,
                };
                self.model.vote = Some(vote);
                wait(|done| self.log().save_vote(vote, done));
            }
            Step::Committed { back } => {
                if let Some(to) = self.model.before_last(back).max(self.model.committed) {
                    self.model.committed = Some(to);
                    self.log().save_committed(to).unwrap();
                }
            }
            Step::Reopen => self.reopen(),
            Step::Read { skip, len, bytes } => return self.read(skip, len, bytes),
        }
        Ok(())
    }

    fn append(&mut self, lens: Vec<usize>, zeros: bool, new_term: bool, wait_until_durable: bool) {
        self.model.term += u64::from(new_term);
        let (term, next) = (self.model.term, self.model.next());
        let make = |(index, len)| item_or_zeros(term, index, len, zeros);
        let items: Vec<TestEntry> = (next..).zip(lens).map(make).collect();
        self.model.items.extend_from_slice(&items);
        if wait_until_durable {
            wait(|done| self.log().append(items, done));
        } else {
            append_without_waiting(self.log(), items);
        }
    }

    fn truncate(&mut self, back: u64) {
        let Some(after) = self.model.before_last(back) else {
            return;
        };
        let after = self.model.committed.map_or(after, |at| at.max(after));
        self.model.items.retain(|item| item.at.index <= after.index);
        self.log().truncate_after(Some(after)).unwrap();
        self.model.term += 1;
    }

    fn truncate_all(&mut self) {
        if self.model.committed.is_none() {
            self.model.items.clear();
            self.log().truncate_after(None).unwrap();
            self.model.term += 1;
        }
    }

    fn purge(&mut self, to: Position) {
        self.model.purge(to);
        self.log().purge(to).unwrap();
    }

    fn read(&self, skip: u64, len: u64, bytes: usize) -> Result<(), TestCaseError> {
        let start = self.model.first() + skip;
        let expected = self.model.read(start..start + len);
        prop_assert_eq!(&self.log().read(start..start + len).unwrap(), &expected);
        let limited = self.log().read_limited(start..start + len, bytes).unwrap();
        prop_assert_eq!(limited.is_empty(), expected.is_empty());
        prop_assert_eq!(&limited[..], &expected[..limited.len()]);
        let size: usize = limited.iter().map(|item| item.bytes.len()).sum();
        prop_assert!(limited.len() <= 1 || size <= bytes);
        Ok(())
    }
}

proptest! {
    #![proptest_config(ProptestConfig { max_shrink_iters: 2000, ..ProptestConfig::default() })]

    #[test]
    fn log_matches_a_vector(
        steps in steps(),
        segment in 1u64..64,
        cache in 0usize..8000,
        record in 1usize..10_000,
    ) {
        let (_directory, mut options) = temporary();
        options.segment_bytes = segment * 1024;
        options.first_segment_bytes = 2048;
        options.cache_bytes = cache;
        options.record_bytes = record;
        let mut pair = Pair::new(&options);
        for step in steps {
            pair.step(step)?;
            pair.check()?;
        }
        pair.reopen();
        pair.check()?;
    }
}
