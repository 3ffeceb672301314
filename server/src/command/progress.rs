//! Prints the progress of long subcommands on standard error, and tells them when the user has
//! interrupted them with SIGINT or SIGTERM.

use std::io;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use metastore_throttle::Throttle;
use parking_lot::Mutex;
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use super::console::write_line;
use super::print::size;

/// The minimum interval between two lines of progress.
const PRINT_INTERVAL: Duration = Duration::from_secs(2);

/// Prints the progress, and reports whether the user has interrupted the command.
pub(super) struct ProgressPrinter {
    throttle: Mutex<Throttle>,
    signal_count: Arc<AtomicUsize>,
}

impl ProgressPrinter {
    /// Creates the printer. From now on, SIGINT and SIGTERM no longer end the process. They are
    /// only counted, so that the command can clean up before it exits.
    pub(super) fn install() -> io::Result<Self> {
        let signal_count = Arc::new(AtomicUsize::new(0));
        let mut signals = Signals::new([SIGINT, SIGTERM])?;
        let count = signal_count.clone();
        // The thread ends with the process.
        std::thread::spawn(move || {
            signals.forever().for_each(|_| {
                count.fetch_add(1, Ordering::Relaxed);
            });
        });

        Ok(Self {
            throttle: Mutex::new(Throttle::delayed(PRINT_INTERVAL, Instant::now())),
            signal_count,
        })
    }

    /// Prints a line of progress, unless the previous one is too recent. Returns `Break` if the
    /// user has interrupted the command.
    pub(super) fn report(&self, text: impl FnOnce() -> String) -> ControlFlow<()> {
        let mut throttle = self.throttle.lock();
        if throttle.try_pass(Instant::now()) {
            self.print(&text());
        }

        match self.signal_count() {
            0 => ControlFlow::Continue(()),
            _ => ControlFlow::Break(()),
        }
    }

    /// Returns a callback that prints how much of a file has been read.
    pub(super) fn file_read_callback(&self, file: &Path) -> impl Fn(u64) -> ControlFlow<()> {
        // If the file cannot be opened, the command reports that later.
        let total = std::fs::metadata(file).map_or(0, |file| file.len());
        move |read| self.report(|| format!("read {} of {}", size(read), size(total)))
    }

    /// Prints a line at once, even if the previous one is more recent than `PRINT_INTERVAL`.
    pub(super) fn print(&self, text: &str) {
        write_line(io::stderr(), &format!("{text}\n"));
    }

    /// Returns how often SIGINT or SIGTERM has arrived.
    pub(super) fn signal_count(&self) -> usize {
        self.signal_count.load(Ordering::Relaxed)
    }
}
