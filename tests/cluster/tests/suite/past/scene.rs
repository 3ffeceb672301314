//! A store with backups, and the commands that read them.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use metastore_harness::requests::{get, put};
use metastore_harness::{
    Clients, Cluster, Engine, Process, Signal, Spec, Target, connect, eventually, metastore_binary,
};
use serde_json::Value;

use crate::backups::wait_for_snapshot;
use crate::damage_while_running::etcdctl;
use crate::offline::run;

pub(super) const WAIT: Duration = Duration::from_secs(120);
pub(super) const METASTORE: Target = Target::MetaStore(Engine::Memory);

pub(super) struct Scene {
    pub(super) cluster: Cluster,
    pub(super) backups: PathBuf,
    /// The directory of the private copies.
    pub(super) temp: PathBuf,
    /// `metastore backup`, beside etcd.
    archiver: Option<Process>,
}

impl Scene {
    pub(super) async fn start(target: Target) -> Result<Self> {
        let flags = [
            "--heartbeat-interval=20",
            "--election-timeout=200",
            "--bcrypt-cost=4",
        ];
        let mut cluster = Cluster::prepare(&Spec::new(target, 1).with_flags(flags))?;
        let backups = cluster.directory().join("backups");
        let temp = cluster.directory().join("temp");
        fs::create_dir(&temp)?;
        if target == Target::Etcd {
            cluster.member(0).start().await?;
        } else {
            let member = cluster.member(0);
            member.add_flag(format!("--backup-dir={}", backups.display()));
            member.add_flag("--backup-reserve-bytes=512Mi");
        }

        let mut scene = Self {
            cluster,
            backups,
            temp,
            archiver: None,
        };
        scene.start_backups().await?;
        wait_for_snapshot(&scene.backups, 1).await?;
        Ok(scene)
    }

    pub(super) fn url(&self) -> &str {
        self.cluster.members()[0].client_url()
    }

    pub(super) async fn clients(&self) -> Result<Clients> {
        self.cluster.clients(0).await
    }

    pub(super) async fn revision(&self) -> Result<i64> {
        revision_of(&mut self.clients().await?).await
    }

    /// Returns the revision of the put.
    pub(super) async fn put(&self, key: &str, value: impl Into<Bytes>) -> Result<i64> {
        let request = put(key.to_owned(), value);
        let response = self.clients().await?.kv.put(request).await?.into_inner();
        Ok(response.header.context("a header")?.revision)
    }

    pub(super) async fn start_backups(&mut self) -> Result<()> {
        if self.cluster.target() != Target::Etcd {
            return self.cluster.member(0).start().await;
        }
        let mut command = Command::new(metastore_binary()?);
        command.args([
            "backup",
            "--backup-reserve-bytes=512Mi",
            "--from",
            self.url(),
        ]);
        command.arg("--into").arg(&self.backups);
        let log = self.cluster.directory().join("backup.log");
        let mut archiver = Process::spawn("backup", &mut command, &log)?;
        archiver.wait_for_text("started the backups", WAIT).await?;
        self.archiver = Some(archiver);
        Ok(())
    }

    pub(super) async fn stop_backups(&mut self) -> Result<()> {
        match self.archiver.take() {
            Some(mut archiver) => {
                archiver.signal(Signal::TERM)?;
                archiver.wait(WAIT).await?
            }
            None => self.cluster.member(0).stop().await?,
        };
        Ok(())
    }

    /// Waits until the backups have the newest revision, and returns it. A restart writes the
    /// changes at once.
    pub(super) async fn archive(&mut self) -> Result<i64> {
        let revision = self.revision().await?;
        self.stop_backups().await?;
        self.start_backups().await?;
        eventually("the backups lack the newest revision", async || {
            let output = run(&["snapshot", "status", &self.backups.to_string_lossy()])?;
            let windows = String::from_utf8(output.stdout)?;
            let last = windows.trim_end().rsplit(", ").next().unwrap_or_default();
            Ok(last.parse::<i64>().is_ok_and(|last| last >= revision))
        })
        .await?;
        Ok(revision)
    }

    /// Saves a snapshot of the live store with etcdctl.
    pub(super) fn save_snapshot(&self) -> Result<PathBuf> {
        let file = self.cluster.directory().join("now.db");
        let member = &self.cluster.members()[0];
        etcdctl(member, &["snapshot", "save", &file.to_string_lossy()])?;
        Ok(file)
    }

    /// Begins the backup with this number, which follows the newest one. For that it enables
    /// authentication for an even number, and disables it for an odd one.
    pub(super) async fn begin_backup(&self, number: u64) -> Result<()> {
        let member = &self.cluster.members()[0];
        if number == 2 {
            etcdctl(member, &["user", "add", "root:root"])?;
        }
        if number.is_multiple_of(2) {
            etcdctl(member, &["auth", "enable"])?;
        } else {
            etcdctl(member, &["--user=root:root", "auth", "disable"])?;
        }
        wait_for_snapshot(&self.backups, number).await
    }

    /// Returns a command that reads `source`. Spaces separate the words of `line`.
    pub(super) fn command(&self, line: &str, source: &Path) -> Result<Command> {
        let mut command = Command::new(metastore_binary()?);
        command
            .args(line.split(' '))
            .arg(source)
            .env("TMPDIR", &self.temp);
        if !line.contains("--reserve-bytes") {
            // The default would need a share of the test machine's disk.
            command.arg("--reserve-bytes=0");
        }
        if line.starts_with("undelete") {
            command.args(["--from", self.url()]);
        }
        Ok(command)
    }

    /// Runs a command on the backups, and returns its standard output.
    pub(super) fn output(&self, line: &str) -> Result<String> {
        let output = self.command(line, &self.backups)?.output()?;
        ensure!(output.status.success(), "{line}: {output:?}");
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Returns the versions or bursts that `metastore history` lists.
    pub(super) fn history(&self, flags: &str) -> Result<Vec<Value>> {
        let report: Value =
            serde_json::from_str(&self.output(&format!("history -w json {flags}"))?)?;
        Ok(report["items"].as_array().context("no items")?.clone())
    }

    /// Checks that a command fails with this text, prints no result, and leaves no copy.
    pub(super) fn expect_error(&self, line: &str, source: &Path, text: &str) -> Result<()> {
        let output = self.command(line, source)?.output()?;
        let messages = String::from_utf8_lossy(&output.stderr);
        ensure!(
            output.status.code() == Some(1) && output.stdout.is_empty() && messages.contains(text),
            "{line} lacks the error {text:?}: {output:?}"
        );
        ensure!(self.copies()?.is_empty(), "{line} has left its copy");
        Ok(())
    }

    /// Starts `metastore snapshot serve`, and connects to the endpoint that it prints.
    pub(super) async fn serve(&self, source: &Path, flag: &str) -> Result<(Process, Clients)> {
        let command = self.command(&format!("snapshot serve {flag}"), source)?;
        self.start_server(command).await
    }

    pub(super) async fn start_server(&self, mut command: Command) -> Result<(Process, Clients)> {
        let log = self.cluster.directory().join("serve.log");
        let mut process = Process::spawn("serve", &mut command, &log)?;
        let is_endpoint = |line: &str| line.starts_with("unix://");
        let endpoint = process.wait_for_line(is_endpoint, WAIT).await?;
        Ok((process, Clients::new(connect(endpoint.trim()).await?)))
    }

    pub(super) fn copies(&self) -> Result<Vec<PathBuf>> {
        let entries = fs::read_dir(&self.temp)?;
        entries.map(|entry| Ok(entry?.path())).collect()
    }
}

pub(super) async fn revision_of(clients: &mut Clients) -> Result<i64> {
    let response = clients.kv.range(get("any")).await?.into_inner();
    Ok(response.header.context("a header")?.revision)
}
