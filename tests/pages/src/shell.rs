//! A bash that runs one block after the other, and keeps its variables like a reader's terminal.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::Instant;

use anyhow::{Context, Result, bail};

const FUNCTIONS: &str = include_str!("../shell.sh");

static NEXT_BLOCK: AtomicUsize = AtomicUsize::new(0);

/// The directory for the blocks and their outputs.
#[derive(Clone)]
pub(crate) struct Directory {
    pub(crate) path: PathBuf,
    pub(crate) path_in_shell: PathBuf,
}

pub(crate) struct Shell {
    process: Child,
    input: ChildStdin,
    exit_codes: Receiver<String>,
    directory: Directory,
    block: String,
}

impl Shell {
    /// The command must start a bash that reads its standard input.
    pub(crate) fn start(mut command: Command, directory: Directory) -> Result<Self> {
        let mut process = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let mut input = process.stdin.take().context("the shell has no input")?;
        let output = process.stdout.take().context("the shell has no output")?;
        input.write_all(FUNCTIONS.as_bytes())?;

        let (sender, exit_codes) = mpsc::channel();
        thread::spawn(move || {
            let mut lines = BufReader::new(output).lines().map_while(Result::ok);
            lines.try_for_each(|line| sender.send(line))
        });
        Ok(Self {
            process,
            input,
            exit_codes,
            directory,
            block: String::new(),
        })
    }

    /// Runs the commands, and returns the exit code of the first that fails, or 0.
    pub(crate) fn run(&mut self, commands: &str, deadline: Instant) -> Result<u8> {
        self.call("run_block", commands, deadline)
    }

    pub(crate) fn run_in_background(&mut self, commands: &str, deadline: Instant) -> Result<u8> {
        self.call("start_block", commands, deadline)
    }

    /// Returns what the last block has printed so far.
    pub(crate) fn output(&self) -> String {
        let path = self.directory.path.join(format!("{}.out", self.block));
        String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
    }

    fn call(&mut self, function: &str, commands: &str, deadline: Instant) -> Result<u8> {
        self.block = format!("block-{}", NEXT_BLOCK.fetch_add(1, Ordering::Relaxed));
        fs::write(
            self.directory.path.join(&self.block),
            format!("{commands}\n"),
        )?;
        let path = self.directory.path_in_shell.join(&self.block);
        writeln!(self.input, "{function} '{}'; echo $?", path.display())?;

        match self
            .exit_codes
            .recv_timeout(deadline.saturating_duration_since(Instant::now()))
        {
            Ok(line) => line
                .parse()
                .with_context(|| format!("the shell has printed: {line}")),
            Err(RecvTimeoutError::Timeout) => bail!("the commands did not finish in time"),
            Err(RecvTimeoutError::Disconnected) => bail!("the shell has exited"),
        }
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
