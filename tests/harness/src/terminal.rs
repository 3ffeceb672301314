//! Runs shell commands in a terminal of their own, with `script` of util-linux.

use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use tokio::io::{AsyncReadExt, BufReader};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};

use crate::paths::metastore_binary;

pub struct Terminal {
    pub keyboard: ChildStdin,
    pub screen: BufReader<ChildStdout>,
    process: Child,
}

impl Terminal {
    /// Starts the commands. They find the binary in `$BINARY`, and it connects to `client_url`.
    pub fn start(commands: &str, client_url: &str) -> Result<Self> {
        let mut process = Command::new("script")
            .args(["--quiet", "--return", "--command", commands, "/dev/null"])
            .env("SHELL", "/bin/sh")
            .env("BINARY", metastore_binary()?)
            .env("ETCDCTL_ENDPOINTS", client_url)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;

        Ok(Self {
            keyboard: process.stdin.take().context("the input")?,
            screen: BufReader::new(process.stdout.take().context("the output")?),
            process,
        })
    }

    /// Waits until the commands have succeeded, and returns what was not yet read of the screen.
    pub async fn wait_success(mut self) -> Result<String> {
        let mut text = String::new();
        self.screen.read_to_string(&mut text).await?;
        ensure!(self.process.wait().await?.success(), "{text:?}");
        Ok(text)
    }
}
