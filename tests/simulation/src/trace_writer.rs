//! Writes the trace of a simulation for a reader: its faults, its leaders and its messages.
//!
//! The thread of the simulation only reports events, and another one decodes and prints them. So a simulation does the
//! same whether its trace is written or not: even a new `HashMap` would change its random numbers.

mod connection;
mod frames;
mod grpc;
mod message;
mod summary;

use std::cell::{Cell, RefCell};
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::address::Address;
use crate::clock;
use connection::{ConnectionParser, Direction};
use summary::TraceSummary;

/// A simulation waits while so many events are not printed.
const MAX_QUEUED_EVENTS: usize = 1_000;
const MAX_SENTENCE_CHARACTERS: usize = 200;

thread_local! {
    /// None if the trace is not written.
    static EVENTS: RefCell<Option<SyncSender<TraceEvent>>> = const { RefCell::new(None) };
    /// The number of connections so far.
    static CONNECTIONS: Cell<u64> = const { Cell::new(0) };
}

/// How much a trace says about messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Detail {
    /// The most frequent kinds between two sentences. Only the end of the trace is printed.
    Summary,
    /// Each message with its content.
    Transcript,
}

/// Something that happens in a simulation, with its time.
pub(crate) enum TraceEvent {
    Sentence(Duration, String),
    Bytes(Duration, Tap, Bytes),
}

/// Reports the bytes of one direction of a connection.
#[derive(Clone)]
pub(crate) struct Tap {
    connection: u64,
    from: Address,
    to: Address,
    direction: Direction,
    parser: Arc<Mutex<ConnectionParser>>,
}

impl Tap {
    /// Returns the taps from the client and from the server of a new connection; none if the trace is not written.
    pub(crate) fn open(client: Address, server: Address) -> Option<(Self, Self)> {
        if !is_written() {
            return None;
        }
        CONNECTIONS.set(CONNECTIONS.get() + 1);
        let there = Self {
            connection: CONNECTIONS.get(),
            from: client,
            to: server,
            direction: Direction::FromClient,
            parser: Arc::default(),
        };
        let back = Self {
            from: server,
            to: client,
            direction: Direction::FromServer,
            ..there.clone()
        };
        Some((there, back))
    }

    /// Reports bytes that are sent now.
    pub(crate) fn record(&self, bytes: &[u8]) {
        report(|now| TraceEvent::Bytes(now, self.clone(), Bytes::copy_from_slice(bytes)));
    }

    /// Returns the sender and the receiver: `clients to member2`.
    fn route(&self) -> String {
        let [from, to] = [self.from, self.to].map(|address| match address {
            0 => "clients".to_owned(),
            address => format!("member{address}"),
        });
        format!("{from} to {to}")
    }
}

/// Creates the queue from [`begin`] to [`write`].
pub(crate) fn queue() -> (SyncSender<TraceEvent>, Receiver<TraceEvent>) {
    sync_channel(MAX_QUEUED_EVENTS)
}

/// Reports the events of the simulation on this thread until [`end`].
pub(crate) fn begin(events: SyncSender<TraceEvent>) {
    EVENTS.set(Some(events));
}

pub(crate) fn end() {
    EVENTS.set(None);
}

fn is_written() -> bool {
    EVENTS.with_borrow(Option::is_some)
}

fn report(event: impl FnOnce(Duration) -> TraceEvent) {
    EVENTS.with_borrow(|events| {
        if let Some(events) = events {
            // If the trace cannot be printed, `write` returns the error.
            events.send(event(clock::now())).unwrap_or_default();
        }
    });
}

/// Adds a sentence about what happens now.
pub(crate) fn add_sentence(sentence: &str) {
    report(|now| {
        // Errors can have many lines.
        let line = sentence.lines().next().unwrap_or_default();
        TraceEvent::Sentence(now, line.chars().take(MAX_SENTENCE_CHARACTERS).collect())
    });
}

/// Adds a sentence if a line of the log of `process` says that it leads.
pub(crate) fn read_log(process: &str, line: &str) {
    if is_written()
        && let Some(term) = new_term(line)
    {
        add_sentence(&format!("{process} is the leader in term {term}."));
    }
}

/// Returns the term in which a member leads, if this line of its log says so: `raft.node: 1 elected leader 1 at term 2`.
fn new_term(line: &str) -> Option<&str> {
    let (_, change) = line.split_once("raft.node: ")?;
    let words: Vec<&str> = change.split_whitespace().collect();
    match words.as_slice() {
        [_, "lost", ..] => None,
        [member, .., leader, "at", "term", term] if member == leader => Some(*term),
        _ => None,
    }
}

/// Writes the trace of a simulation on another thread, until that trace ends.
pub(crate) fn write(
    events: Receiver<TraceEvent>,
    detail: Detail,
    output: &mut impl Write,
) -> io::Result<()> {
    let mut summary = TraceSummary::default();
    for event in events {
        match event {
            TraceEvent::Sentence(time, sentence) => match detail {
                Detail::Summary => summary.add_line(format_line(time, &sentence)),
                Detail::Transcript => writeln!(output, "{}", format_line(time, &sentence))?,
            },
            TraceEvent::Bytes(time, tap, bytes) => {
                let messages = tap.parser.lock().parse(tap.direction, &bytes);
                for message in messages {
                    match detail {
                        Detail::Summary => summary.count(tap.route(), &message),
                        Detail::Transcript => {
                            let (route, text) = (tap.route(), message.format(tap.connection));
                            let line = format_line(time, &format!("  {route}: {text}"));
                            writeln!(output, "{line}")?;
                        }
                    }
                }
            }
        }
    }
    let mut lines = summary.into_lines().into_iter();
    lines.try_for_each(|line| writeln!(output, "{line}"))
}

fn format_line(time: Duration, text: &str) -> String {
    format!("{:9.3} s {text}", time.as_secs_f64())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_is_recognized_in_its_own_log() {
        let line = |change: &str| format!("   1.0000 member1 INFO x: raft.node: {change}");
        let led = line("a1 elected leader a1 at term 2");
        assert_eq!(new_term(&led), Some("2"));
        let changed = line("a1 changed leader from b2 to a1 at term 3");
        assert_eq!(new_term(&changed), Some("3"));
        for other in [
            "a1 elected leader b2 at term 2",
            "a1 lost leader a1 at term 2",
        ] {
            assert_eq!(new_term(&line(other)), None);
        }
    }
}
