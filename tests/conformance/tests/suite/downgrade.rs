//! Preparing a cluster for a downgrade to the previous version.

use anyhow::Result;
use metastore_conformance::{Session, Setup, check, check_with, expect, fails};
use metastore_harness::eventually;
use metastore_proto::etcdserverpb::downgrade_request::DowngradeAction;
use metastore_proto::etcdserverpb::{DowngradeRequest, DowngradeResponse, SnapshotResponse};
use prost::Message as _;
use tonic::{Code, Status};

async fn downgrade(
    t: &Session,
    action: DowngradeAction,
    version: &str,
) -> Result<DowngradeResponse, Status> {
    let request = DowngradeRequest {
        action: action.into(),
        version: version.to_owned(),
    };
    t.call("etcdserverpb.Maintenance/Downgrade", &request).await
}

/// Waits until the cluster has a version.
pub(crate) async fn wait_for_cluster_version(t: &Session, version: &str) -> Result<()> {
    let expected = format!("\"etcdcluster\":\"{version}\"");
    let message = format!("the cluster never has version {version}");
    eventually(&message, async || {
        let response = t.unrecorded().http_get("/version").await?;
        Ok(response.body.contains(&expected))
    })
    .await
}

#[test]
fn only_the_previous_version_is_a_valid_downgrade_target() -> Result<()> {
    check(async |t| {
        for version in ["3.6", "3.6.0", "3.6.9"] {
            let response = downgrade(t, DowngradeAction::Validate, version).await?;
            expect("the cluster's version", response.version.as_str(), "3.7")?;
        }
        for version in ["3.5", "3.7", "3.8.0", "2.6", "4.6.0"] {
            let rejection = downgrade(t, DowngradeAction::Validate, version).await;
            let text = "etcdserver: invalid downgrade target version";
            fails(rejection, (Code::InvalidArgument, text))?;
        }
        for version in ["", "three", "3", "3.6.0.0", "v3.6"] {
            let rejection = downgrade(t, DowngradeAction::Enable, version).await;
            let text = "etcdserver: wrong downgrade target version format";
            fails(rejection, (Code::InvalidArgument, text))?;
        }
        // Cancelling without a downgrade in progress is not an error.
        downgrade(t, DowngradeAction::Cancel, "").await?;
        let unknown = DowngradeRequest {
            action: 7,
            version: "3.6".to_owned(),
        };
        let method = "etcdserverpb.Maintenance/Downgrade";
        let rejection: Result<DowngradeResponse, _> = t.call(method, &unknown).await;
        fails(rejection, (Code::Unknown, "etcdserver: unknown method"))
    })
}

#[test]
fn a_cluster_has_the_older_version_until_the_downgrade_is_cancelled() -> Result<()> {
    check_with(&Setup::three(), async |t| {
        downgrade(t, DowngradeAction::Enable, "3.6").await?;
        wait_for_cluster_version(t, "3.6.0").await?;
        eventually("no snapshot has the older version", async || {
            let method = "etcdserverpb.Maintenance/Snapshot";
            let part = t.unrecorded().first_of_stream(method, &[]).await?;
            Ok(SnapshotResponse::decode(part)?.version == "3.6.0")
        })
        .await?;
        t.status().await?;
        let rejection = downgrade(t, DowngradeAction::Enable, "3.5").await;
        let text = "etcdserver: cluster has a downgrade job in progress";
        fails(rejection, (Code::FailedPrecondition, text))?;
        let rejection = downgrade(t, DowngradeAction::Validate, "3.6").await;
        let text = "etcdserver: invalid downgrade target version";
        fails(rejection, (Code::InvalidArgument, text))?;
        downgrade(t, DowngradeAction::Cancel, "").await?;
        wait_for_cluster_version(t, "3.7.0").await?;
        t.status().await?;
        Ok(())
    })
}
