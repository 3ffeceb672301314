//! The buffer in which log lines wait for one output, and the thread that writes them. The logger
//! has such a buffer for each of its outputs.
//!
//! Adding a line never waits for the output. If the buffer is full, its oldest lines are dropped,
//! because the newest ones explain an exit. In their place, the output gets a line that says how
//! many were dropped.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};
use std::{io, thread};

use parking_lot::{Condvar, Mutex, MutexGuard};

use super::level::Level;
use super::line::{self, EncodedLine, Line};
use super::options::Format;

const MAX_BUFFER_BYTES: usize = 1 << 20;
/// How long an exit waits for the outputs.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// After half of [`CLOSE_TIMEOUT`], the buffer of a slow output keeps only this many bytes of its
/// newest lines.
const LAST_LINES_BYTES: usize = 32 << 10;

#[derive(Default)]
pub(super) struct Buffer {
    queue: Mutex<Queue>,
    /// Wakes the writing thread when a line was added.
    added: Condvar,
    /// Wakes an exiting thread when all lines are written.
    drained: Condvar,
}

#[derive(Default)]
struct Queue {
    lines: VecDeque<Arc<EncodedLine>>,
    bytes: usize,
    /// The number of lines that were dropped or could not be written, since the start.
    dropped: u64,
    /// Whether a line is queued or being written.
    is_busy: bool,
    /// When the process began to exit.
    closed_at: Option<Instant>,
}

impl Queue {
    fn pop(&mut self) -> Option<Arc<EncodedLine>> {
        let line = self.lines.pop_front()?;
        self.bytes -= line.memory_bytes();
        Some(line)
    }

    /// Drops the oldest lines. The newest one stays, whatever its length.
    fn shrink_to(&mut self, bytes: usize) {
        while self.bytes > bytes && self.lines.len() > 1 {
            self.pop();
            self.dropped += 1;
        }
    }
}

impl Buffer {
    /// Starts a thread that calls `write` for each line, until the process exits.
    pub(super) fn start(
        format: Format,
        write: impl FnMut(&EncodedLine) -> io::Result<()> + Send + 'static,
    ) -> io::Result<Arc<Self>> {
        let buffer = Arc::new(Self::default());
        let shared = buffer.clone();
        let builder = thread::Builder::new().name("log-output".to_owned());
        builder.spawn(move || shared.write_lines(format, write))?;
        Ok(buffer)
    }

    pub(super) fn push(&self, line: Arc<EncodedLine>) {
        let mut queue = self.queue.lock();
        // During the exit, new lines below the level `panic` are discarded. Otherwise the lines of
        // threads that still run could displace the reason for the exit.
        if queue.closed_at.is_some() && line.level < Level::Panic {
            return;
        }

        queue.bytes += line.memory_bytes();
        queue.lines.push_back(line);
        queue.shrink_to(MAX_BUFFER_BYTES);
        queue.is_busy = true;
        drop(queue);
        self.added.notify_one();
    }

    /// Returns the number of lines for which the buffer had no room, or whose write failed.
    pub(super) fn dropped_lines(&self) -> u64 {
        self.queue.lock().dropped
    }

    /// The loop of the writing thread. It does not hold the lock while it writes.
    fn write_lines(&self, format: Format, mut write: impl FnMut(&EncodedLine) -> io::Result<()>) {
        // This is the number of dropped lines that a warning in the output has already reported.
        let mut reported = 0;
        let mut queue = self.queue.lock();
        loop {
            let Some(line) = queue.pop() else {
                queue.is_busy = false;
                self.drained.notify_all();
                self.added.wait(&mut queue);
                continue;
            };

            let dropped = queue.dropped;
            let written = MutexGuard::unlocked(&mut queue, || {
                if dropped > reported {
                    write(&dropped_lines_warning(dropped - reported, format))?;
                    reported = dropped;
                }
                write(&line)
            });
            if written.is_err() {
                queue.dropped += 1;
            }
        }
    }

    /// Closes the buffer, and waits until all lines are written. The wait ends at the latest
    /// `timeout` after the first call.
    fn wait_drained(&self, timeout: Duration) -> MutexGuard<'_, Queue> {
        let mut queue = self.queue.lock();
        let deadline = *queue.closed_at.get_or_insert_with(Instant::now) + timeout;
        self.drained
            .wait_while_until(&mut queue, |queue| queue.is_busy, deadline);
        queue
    }
}

/// Waits until the lines of all buffers are written, but at most until [`CLOSE_TIMEOUT`] after the
/// first call.
pub(super) fn close(buffers: &[Arc<Buffer>]) {
    let wait_and_shrink = |timeout: Duration, kept_bytes: usize| {
        for buffer in buffers {
            buffer.wait_drained(timeout).shrink_to(kept_bytes);
        }
    };

    // This call only closes all buffers; it neither waits nor drops lines. The following timeouts
    // count from this moment, so that they do not add up.
    wait_and_shrink(Duration::ZERO, MAX_BUFFER_BYTES);
    // An output that is still busy after half of the time skips to the last lines.
    wait_and_shrink(CLOSE_TIMEOUT / 2, LAST_LINES_BYTES);
    wait_and_shrink(CLOSE_TIMEOUT, LAST_LINES_BYTES);
}

fn dropped_lines_warning(count: u64, format: Format) -> EncodedLine {
    let caller = line::caller(file!(), line!());
    let fields = [("dropped-lines".to_owned(), serde_json::Value::from(count))];
    let warning = Line {
        level: Level::Warn,
        time: SystemTime::now(),
        logger: None,
        caller: &caller,
        message: "dropped log lines; the output was too slow or failed",
        fields: &fields,
    };
    EncodedLine::new(&warning, format)
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{self, Receiver};

    use super::*;

    const LINE_BYTES: usize = 1000;
    const LINES: usize = 3 * MAX_BUFFER_BYTES / LINE_BYTES;

    fn push(buffer: &Buffer, text: &str) {
        buffer.push(Arc::new(EncodedLine::plain(Level::Info, text)));
    }

    /// Returns a buffer that got [`LINES`] numbered lines, and its output, which blocks until it is
    /// read.
    fn overfilled() -> (Arc<Buffer>, Receiver<String>) {
        let (sender, output) = mpsc::sync_channel(0);
        let write =
            move |line: &EncodedLine| sender.send(line.text.clone()).map_err(io::Error::other);
        let buffer = Buffer::start(Format::Json, write).unwrap();
        for number in 0..LINES {
            push(&buffer, &format!("{number:LINE_BYTES$}"));
            assert!(buffer.queue.lock().bytes <= MAX_BUFFER_BYTES);
        }
        (buffer, output)
    }

    /// Checks that each line either arrives or is counted in its place. Returns how many have
    /// arrived.
    fn read_to_last_line(output: &Receiver<String>) -> usize {
        let (mut next, mut arrived) = (0, 0);
        while next < LINES as u64 {
            let text = output.recv_timeout(Duration::from_secs(60)).unwrap();
            let line: serde_json::Value = serde_json::from_str(&text).unwrap();
            if let Some(count) = line["dropped-lines"].as_u64() {
                next += count;
                assert!(next < LINES as u64, "the last line was dropped");
            } else {
                assert_eq!(line, next);
                (next, arrived) = (next + 1, arrived + 1);
            }
        }
        arrived
    }

    #[test]
    fn a_blocked_output_gets_the_newest_lines_and_the_number_of_the_others() {
        let (buffer, output) = overfilled();
        let arrived = read_to_last_line(&output);
        assert!(arrived * LINE_BYTES > MAX_BUFFER_BYTES / 2);
        assert_eq!(buffer.dropped_lines(), (LINES - arrived) as u64);
    }

    #[test]
    fn closing_a_blocked_output_ends_and_skips_to_the_last_lines() {
        let (buffer, output) = overfilled();
        close(std::slice::from_ref(&buffer));
        push(&buffer, &"x".repeat(MAX_BUFFER_BYTES));
        assert!(read_to_last_line(&output) <= LAST_LINES_BYTES / LINE_BYTES + 1);
    }

    #[test]
    fn failed_writes_are_reported_when_the_output_works_again() {
        let (sender, output) = mpsc::channel();
        let mut failures = 0..2;
        let write = move |line: &EncodedLine| match failures.next() {
            Some(_) => Err(io::ErrorKind::StorageFull.into()),
            None => sender.send(line.text.clone()).map_err(io::Error::other),
        };
        let buffer = Buffer::start(Format::Json, write).unwrap();
        for text in ["a", "b", "c"] {
            push(&buffer, text);
        }
        assert!(output.recv().unwrap().contains("\"dropped-lines\":2"));
        assert_eq!(output.recv().unwrap(), "c");
    }
}
