//! The thread of the backups. It opens their directory, and opens it again after it has vanished.

use std::time::Duration;

use anyhow::Context as _;
use metastore_change_archive::{Failure, Origin};
use metastore_transport::remote::explain;

use crate::context::Context;
use crate::directory::BackupDirectory;
use crate::errors::ErrorLog;
use crate::writer::{BackupWriter, CHECK_INTERVAL};

pub(crate) fn run(context: &Context) {
    let mut errors = ErrorLog::default();
    let mut device = None;
    loop {
        if let Err(error) = use_directory(context, &mut device, &mut errors) {
            let directory = &context.setup.directory;
            errors.report_unusable(context.source(), directory, &format!("{error:#}"));
        }
        if !pause(context, CHECK_INTERVAL) {
            return;
        }
    }
}

/// Keeps backups until the process stops or the directory vanishes. `device` is where it was last
/// opened.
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
        // It may have been unmounted, or deleted together with the member's files.
        Some(device) => BackupDirectory::check_mounted(path, device)?,
    }
    let directory = BackupDirectory::open(path)?;
    // Otherwise some files may have been written to the directory that has vanished.
    let can_resume = device.replace(directory.device()?).is_none();
    let mut writer = BackupWriter::new(context, directory, can_resume);
    while writer.directory.is_in_place() {
        if let Err(error) = BackupDirectory::check_writable(path) {
            errors.report_unusable(context.source(), path, &format!("{error:#}"));
        }
        if let Err(error) = writer.step()
            && !context.finish.is_cancelled()
        {
            errors.report(context.source(), &Failure::new(&error, Origin::Files));
        }
        if !pause(context, CHECK_INTERVAL) {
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

/// Returns whether the process still runs afterwards.
fn pause(context: &Context, duration: Duration) -> bool {
    let stopped = async { tokio::time::timeout(duration, context.finish.cancelled()).await };
    context.runtime.block_on(stopped).is_err()
}
