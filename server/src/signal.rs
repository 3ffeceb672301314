//! Handles SIGTERM and SIGINT. The first signal lets the member stop gracefully, and a second one
//! ends the process immediately. The module `serve` catches the signals at the start of a member.
//!
//! As in etcd's `pkg/osutil/interrupt_unix.go`, the process is finally terminated by the signal
//! itself, which is what the sender expects. As process 1 it exits with code 0 instead, because
//! signals have no default action there.

use std::io;
use std::thread;

use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::iterator;
use signal_hook::low_level;
use tokio::sync::watch;

/// A signal that stops the member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    Interrupt,
    Terminate,
}

impl Signal {
    fn number(self) -> i32 {
        match self {
            Self::Interrupt => SIGINT,
            Self::Terminate => SIGTERM,
        }
    }

    /// Returns Go's name of the signal.
    pub fn name(self) -> &'static str {
        match self {
            Self::Interrupt => "interrupt",
            Self::Terminate => "terminated",
        }
    }
}

/// Receives signals after [`Signals::catch`].
pub struct Signals {
    first: watch::Receiver<Option<Signal>>,
}

impl Signals {
    /// Handles the signals on a separate thread, so that the second one works even if all other
    /// threads are blocked.
    ///
    /// # Errors
    /// The kernel rejects the handler or the thread.
    pub fn catch() -> io::Result<Self> {
        let mut signals = iterator::Signals::new([SIGINT, SIGTERM])?;
        let (sender, first) = watch::channel(None);

        let handle_signals = move || {
            for number in signals.forever() {
                let signal = if number == SIGINT {
                    Signal::Interrupt
                } else {
                    Signal::Terminate
                };

                if sender.borrow().is_some() {
                    tracing::warn!(
                        signal = signal.name(),
                        "received another signal; exiting immediately"
                    );
                    terminate(signal, 128 + signal.number());
                }
                tracing::info!(signal = signal.name(), "received signal; shutting down");
                sender.send_replace(Some(signal));
            }
        };

        thread::Builder::new()
            .name("signals".to_owned())
            .spawn(handle_signals)?;
        Ok(Self { first })
    }

    /// Waits for the first signal and returns it. Once it has arrived, every call returns it at
    /// once.
    pub async fn received(&self) -> Signal {
        let mut first = self.first.clone();
        loop {
            if let Some(signal) = *first.borrow_and_update() {
                return signal;
            }
            if first.changed().await.is_err() {
                // The thread never ends before the process.
                std::future::pending::<()>().await;
            }
        }
    }
}

/// Terminates the process by the signal that stopped the member.
pub fn exit_by_signal(signal: Signal) -> ! {
    terminate(signal, 0)
}

/// Terminates the process by a signal, or with `code` if the signal has no effect.
fn terminate(signal: Signal, code: i32) -> ! {
    crate::logging::close();
    if std::process::id() != 1 {
        // This call returns only if the signal is blocked.
        let _ = low_level::emulate_default_handler(signal.number());
    }
    low_level::exit(code)
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};
    use std::os::unix::process::ExitStatusExt;
    use std::process::{Child, Stdio};
    use std::time::Duration;

    use metastore_child_process::{child_argument, child_command};
    use rustix::process::{Pid, Signal as Kill, kill_process};
    use tokio::time::sleep;

    use super::*;

    /// The child process that receives the signals.
    struct Victim {
        child: Child,
        lines: BufReader<std::process::ChildStdout>,
    }

    impl Victim {
        fn start() -> Self {
            let mut child = child_command("victim")
                .stdout(Stdio::piped())
                .spawn()
                .expect("started");
            let lines = BufReader::new(child.stdout.take().expect("piped"));
            Self { child, lines }
        }

        fn wait_for(&mut self, text: &str) {
            let mut line = String::new();
            while !line.contains(text) {
                line.clear();
                assert_ne!(
                    self.lines.read_line(&mut line).expect("a line"),
                    0,
                    "it ended before {text}"
                );
            }
        }

        fn kill(&self, signal: Kill) {
            let pid = i32::try_from(self.child.id())
                .ok()
                .and_then(Pid::from_raw)
                .expect("a process");
            kill_process(pid, signal).expect("signalled");
        }

        fn wait_for_signal(mut self) -> Option<i32> {
            self.child.wait().expect("ended").signal()
        }
    }

    /// The role of the child process. It passes the first signal to `stop`.
    #[allow(clippy::print_stdout)]
    fn run_as_victim(stop: impl AsyncFnOnce(Signal)) {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .expect("a runtime");
        runtime.block_on(async {
            let signals = Signals::catch().expect("caught");
            println!("\ncatching");
            let signal = signals.received().await;
            println!("\nstopping");
            stop(signal).await;
        });
    }

    #[test]
    fn the_process_exits_by_the_signal_after_it_has_stopped() {
        if child_argument().is_some() {
            return run_as_victim(async |signal| exit_by_signal(signal));
        }

        for (kill, number) in [(Kill::TERM, SIGTERM), (Kill::INT, SIGINT)] {
            let mut victim = Victim::start();
            victim.wait_for("catching");
            victim.kill(kill);
            victim.wait_for("stopping");
            assert_eq!(victim.wait_for_signal(), Some(number));
        }
    }

    #[test]
    fn a_second_signal_terminates_a_process_that_does_not_stop() {
        if child_argument().is_some() {
            return run_as_victim(async |_| sleep(Duration::from_secs(600)).await);
        }

        let mut victim = Victim::start();
        victim.wait_for("catching");
        victim.kill(Kill::TERM);
        victim.wait_for("stopping");
        victim.kill(Kill::INT);
        assert_eq!(victim.wait_for_signal(), Some(SIGINT));
    }
}
