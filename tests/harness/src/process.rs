//! A child process with its output.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use rustix::process::{Pid, Signal, kill_process};
use tokio::sync::watch;

const MAX_LINES: usize = 20_000;
/// Timeout for pausing a process.
const PAUSE: Duration = Duration::from_secs(60);

/// How a process ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// The process exited with this code.
    Code(i32),
    /// The process was terminated by this signal.
    Signal(i32),
}

/// The newest lines with their numbers.
#[derive(Default)]
struct Output(Mutex<VecDeque<(u64, String)>>);

impl Output {
    fn lock(&self) -> MutexGuard<'_, VecDeque<(u64, String)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A child process. Dropping it kills the process and waits for it.
pub struct Process {
    child: Child,
    pid: Pid,
    name: String,
    log: PathBuf,
    output: Arc<Output>,
    // The number of lines read so far; closed when the process has closed its output.
    progress: watch::Receiver<u64>,
    exit_status: Option<ExitStatus>,
}

impl Process {
    /// Starts `command`. Its stdout and stderr are appended to `log` and stored in memory.
    pub fn spawn(name: &str, command: &mut Command, log: &Path) -> Result<Self> {
        let (reader, writer) = std::io::pipe().context("a pipe for the log")?;
        let stderr_writer = writer.try_clone().context("a pipe for the log")?;
        let file = File::options()
            .create(true)
            .append(true)
            .open(log)
            .with_context(|| format!("the log {}", log.display()))?;
        let child = command
            .stdin(Stdio::null())
            .stdout(writer)
            .stderr(stderr_writer)
            .spawn()
            .with_context(|| format!("starting {:?}", command.get_program()))?;
        // The command holds copies of the pipe's writing end; the reader sees the end only without them.
        command.stdout(Stdio::null()).stderr(Stdio::null());
        let pid = Pid::from_child(&child);
        let output = Arc::new(Output::default());
        let (progress_sender, progress) = watch::channel(0);
        let stored_output = output.clone();
        std::thread::spawn(move || {
            read_output(
                BufReader::new(reader),
                file,
                &stored_output,
                &progress_sender,
            )
        });
        Ok(Self {
            child,
            pid,
            name: name.to_owned(),
            log: log.to_owned(),
            output,
            progress,
            exit_status: None,
        })
    }

    pub fn id(&self) -> u32 {
        self.child.id()
    }

    pub fn signal(&self, signal: Signal) -> Result<()> {
        if self.exit_status.is_some() {
            bail!("{} has ended already", self.name);
        }
        kill_process(self.pid, signal).with_context(|| format!("signalling {}", self.name))
    }

    /// Pauses the process, and returns when none of its threads runs any more. On a busy machine, threads can continue
    /// for a while after the signal was sent.
    pub fn pause(&self) -> Result<()> {
        self.signal(Signal::STOP)?;
        let deadline = Instant::now() + PAUSE;
        while !self.is_paused()? {
            if Instant::now() > deadline {
                bail!("{} was not stopped within {PAUSE:?}", self.name);
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        Ok(())
    }

    fn is_paused(&self) -> Result<bool> {
        for thread in std::fs::read_dir(format!("/proc/{}/task", self.id()))? {
            // A process that has exited in the meantime does not run either.
            let stat = std::fs::read_to_string(thread?.path().join("stat")).unwrap_or_default();
            let state = stat.rsplit(')').next().unwrap_or_default().trim_start();
            if !state.is_empty() && !state.starts_with(['T', 'Z']) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Waits for a line of output that `expected` accepts, including lines since the start. If the process exits first
    /// or the timeout expires, the error contains the end of its log.
    pub async fn wait_for_line(
        &mut self,
        expected: impl Fn(&str) -> bool,
        timeout: Duration,
    ) -> Result<String> {
        let mut progress = self.progress.clone();
        let output = self.output.clone();
        let search = async move {
            let mut searched = 0;
            loop {
                let available = *progress.borrow_and_update();
                for (number, line) in output.lock().iter() {
                    if *number >= searched && expected(line) {
                        return Some(line.clone());
                    }
                }
                searched = available;
                if progress.changed().await.is_err() {
                    return None;
                }
            }
        };
        match tokio::time::timeout(timeout, search).await {
            Ok(Some(line)) => Ok(line),
            Ok(None) => {
                let exit = self.wait(Duration::from_secs(10)).await;
                Err(anyhow!(
                    "{} ended ({exit:?}) before it was ready; its log:\n{}",
                    self.name,
                    self.tail(40)
                ))
            }
            Err(_) => Err(anyhow!(
                "{} did not log the expected line within {timeout:?}; its log:\n{}",
                self.name,
                self.tail(40)
            )),
        }
    }

    /// Like [`Self::wait_for_line`], for a line that contains `text`.
    pub async fn wait_for_text(&mut self, text: &str, timeout: Duration) -> Result<String> {
        self.wait_for_line(|line| line.contains(text), timeout)
            .await
    }

    /// Waits until the process has exited.
    pub async fn wait(&mut self, timeout: Duration) -> Result<Exit> {
        let mut progress = self.progress.clone();
        let closed = async move { while progress.changed().await.is_ok() {} };
        if self.exit_status.is_none() && tokio::time::timeout(timeout, closed).await.is_err() {
            bail!(
                "{} did not end within {timeout:?}; its log:\n{}",
                self.name,
                self.tail(40)
            );
        }
        self.reap()
    }

    pub fn kill(&mut self) -> Result<Exit> {
        if self.exit_status.is_none() {
            self.child
                .kill()
                .with_context(|| format!("killing {}", self.name))?;
        }
        self.reap()
    }

    pub fn is_running(&mut self) -> bool {
        if self.exit_status.is_none() {
            self.exit_status = self.child.try_wait().ok().flatten();
        }
        self.exit_status.is_none()
    }

    /// Returns the stored lines of output (the newest 20,000).
    pub fn lines(&self) -> Vec<String> {
        let lines = self.output.lock();
        lines.iter().map(|(_, line)| line.clone()).collect()
    }

    /// Returns the last `count` lines of output.
    pub fn tail(&self, count: usize) -> String {
        let lines = self.lines();
        lines[lines.len().saturating_sub(count)..].join("\n")
    }

    /// Returns the file that contains all output.
    pub fn log(&self) -> &Path {
        &self.log
    }

    fn reap(&mut self) -> Result<Exit> {
        let status = match self.exit_status {
            Some(status) => status,
            None => self
                .child
                .wait()
                .with_context(|| format!("waiting for {}", self.name))?,
        };
        self.exit_status = Some(status);
        match (status.code(), status.signal()) {
            (Some(code), _) => Ok(Exit::Code(code)),
            (None, Some(signal)) => Ok(Exit::Signal(signal)),
            (None, None) => bail!("{} ended with neither code nor signal", self.name),
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if self.exit_status.is_none() {
            // Errors cannot be reported here, and the process may have exited already.
            let _ = self.child.kill();
            let _ = self.child.wait();
        }
    }
}

fn read_output(
    reader: impl BufRead,
    mut file: File,
    output: &Output,
    progress: &watch::Sender<u64>,
) {
    for line in reader.split(b'\n') {
        let Ok(line) = line else { return };
        let line = String::from_utf8_lossy(&line).into_owned();
        // A full disk must not lose the lines in memory.
        let _ = writeln!(file, "{line}");
        let mut lines = output.lock();
        let number = *progress.borrow();
        lines.push_back((number, line));
        if lines.len() > MAX_LINES {
            lines.pop_front();
        }
        drop(lines);
        progress.send_modify(|count| *count += 1);
    }
}
