//! The main loop of the thread of the backups. It opens their directory, and lets the `writer` take
//! one step each second. If the directory vanishes or cannot be used, the loop tries to open it
//! again.

use std::ops::ControlFlow;
use std::time::Duration;

use anyhow::Context as _;
use metastore_change_archive::{FailedSide, Failure};
use metastore_transport::remote::explain;

use crate::context::Context;
use crate::directory::BackupDirectory;
use crate::errors::ErrorLog;
use crate::writer::{BackupWriter, CHECK_INTERVAL, Resumption};

/// Writes backups until the process stops.
pub(crate) fn run(context: &Context) {
    let mut errors = ErrorLog::default();
    let mut device = None;
    loop {
        if let Err(error) = use_directory(context, &mut device, &mut errors) {
            let directory = &context.setup.directory;
            errors.report_unusable(context.source(), directory, &format!("{error:#}"));
        }
        if pause(context, CHECK_INTERVAL).is_break() {
            return;
        }
    }
}

/// Writes backups until the process stops or the directory vanishes. `device` is the device on
/// which this process has last opened the directory, if it has.
fn use_directory(
    context: &Context,
    device: &mut Option<u64>,
    errors: &mut ErrorLog,
) -> anyhow::Result<()> {
    let path = &context.setup.directory;
    if let Some(member) = &context.setup.member {
        let place = member.check_backup_directory(path);
        place.map_err(|advice| anyhow::anyhow!("a link leads to the member's files: {advice}"))?;
    }

    match *device {
        None => BackupDirectory::create(path).context("create the directory")?,
        // This process has used the directory before, and does not create it again: it may have
        // been unmounted, or deleted together with the member's files.
        Some(device) => BackupDirectory::check_mounted(path, device)?,
    }
    let directory = BackupDirectory::open(path)?;

    let previous_device = device.replace(directory.device()?);
    let resumption = match previous_device {
        None => Resumption::Allowed,
        // Some files of the newest backup may have been written to the directory that has vanished,
        // and be missing in this one. So a new backup begins.
        Some(_) => Resumption::Forbidden,
    };
    let mut writer = BackupWriter::new(context, directory, resumption);

    while writer.directory.is_in_place() {
        if let Err(error) = BackupDirectory::check_writable(path) {
            errors.report_unusable(context.source(), path, &format!("{error:#}"));
        }
        if let Err(error) = writer.step()
            && !context.finish.is_cancelled()
        {
            errors.report(context.source(), &Failure::new(&error, FailedSide::Files));
        }

        if pause(context, CHECK_INTERVAL).is_break() {
            if let Err(error) = writer.finish() {
                let error = explain(&error);
                let flag = context.source().terms().directory;
                tracing::warn!(error, "{flag} may lack the last changes");
            }
            return Ok(());
        }
    }
    anyhow::bail!("the directory has vanished; backups continue when it exists again")
}

/// Sleeps for `duration`. Returns `Break` as soon as the process begins to stop.
fn pause(context: &Context, duration: Duration) -> ControlFlow<()> {
    let stopped = async { tokio::time::timeout(duration, context.finish.cancelled()).await };
    match context.runtime.block_on(stopped) {
        Ok(()) => ControlFlow::Break(()),
        Err(_elapsed) => ControlFlow::Continue(()),
    }
}
