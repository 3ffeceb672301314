//! A restore as root runs it on a host: in the directories of the service's user.

use std::fs;
use std::os::unix::fs::{MetadataExt, chown, lchown, symlink};
use std::path::Path;

use anyhow::{Result, ensure};
use metastore_cluster_tests::disk::SmallDisk;
use metastore_harness::{Cluster, Engine, Spec, Target};

use crate::offline::start_restored;
use crate::runbooks::{back_up, expect_value};

const SERVICE_USER: u32 = 4242;

fn expect_owner(path: &Path) -> Result<()> {
    let metadata = path.metadata()?;
    let owner = (metadata.uid(), metadata.gid());
    ensure!(
        owner == (SERVICE_USER, SERVICE_USER),
        "{path:?} belongs to {owner:?}"
    );

    if metadata.is_dir() {
        for entry in fs::read_dir(path)? {
            expect_owner(&entry?.path())?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn root_restores_for_the_owner_of_the_directory() -> Result<()> {
    let cluster = Cluster::start(&Spec::new(Target::MetaStore(Engine::Memory), 1)).await?;
    let file = back_up(&cluster, "backup").await?;
    let home = cluster.directory().join("home");
    fs::create_dir(&home)?;
    chown(&home, Some(SERVICE_USER), Some(SERVICE_USER))?;

    let output = crate::offline::run(&[
        "snapshot",
        "restore",
        &file.display().to_string(),
        &format!("--data-dir={}/new/data", home.display()),
        &format!("--wal-dir={}/logs/wal", home.display()),
    ])?;
    ensure!(output.status.success(), "{output:?}");
    expect_owner(&home)?;

    // Root may have linked the log to a new volume. A link of the user must not obtain a directory.
    for (link_owner, volume_owner) in [(0, SERVICE_USER), (SERVICE_USER, 0)] {
        let volume = cluster.directory().join(format!("volume-{link_owner}"));
        let link = home.join(format!("link-{link_owner}"));
        fs::create_dir(&volume)?;
        symlink(&volume, &link)?;
        lchown(&link, Some(link_owner), None)?;

        let output = crate::offline::run(&[
            "snapshot",
            "restore",
            &file.display().to_string(),
            &format!("--data-dir={}/data-{link_owner}", home.display()),
            &format!("--wal-dir={}", link.display()),
        ])?;
        ensure!(output.status.success(), "{output:?}");
        ensure!(volume.metadata()?.uid() == volume_owner, "{volume:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_is_restored_into_a_mount_point() -> Result<()> {
    let spec = Spec::new(Target::MetaStore(Engine::RocksDb), 1);
    let original = Cluster::start(&spec).await?;
    let file = back_up(&original, "backup").await?;

    let disk = SmallDisk::new(300)?;
    let flag = format!("--wal-dir={}", disk.path().display());
    let restored = start_restored(&spec.with_flags([&flag]), &file, &[&flag]).await?;
    expect_value(&restored.members()[0], Some("backup")).await
}
