//! Lets tests use real sockets without timeouts that depend on the speed of the machine.

use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

/// Real time after which a test that hangs runs into its timeouts.
const HANG_TIMEOUT: Duration = Duration::from_secs(60);

/// Stops the clock of tokio until the result is dropped. Then the clock jumps to the next timeout
/// whenever all tasks wait.
pub(crate) fn stop_clock() -> Sender<()> {
    tokio::time::pause();
    let (guard, dropped) = channel();
    // A paused clock does not jump while a blocking task runs.
    tokio::task::spawn_blocking(move || dropped.recv_timeout(HANG_TIMEOUT));
    guard
}
