//! `kubectl metastore backup`: creates a MetaStoreBackup, and prints its progress while the
//! operator takes the backup.

use anyhow::bail;
use kube::api::ListParams;
use metastore_crd::{
    ConditionType, Destination, MetaStoreBackup, MetaStoreBackupSchedule, MetaStoreBackupSpec,
};
use metastore_plan::backup::has_succeeded;

use crate::common_arguments::ClusterArgs;
use crate::destination::{BucketArgs, destination_from_url};
use crate::follow::{Progress, TrackedObject, create_and_follow};
use crate::kubernetes::{KubeClient, api_error_message};
use crate::task::new_name;

const EXAMPLES: &str = "\
Examples:
  kubectl metastore backup orders                                    to the destination of its schedule
  kubectl metastore backup orders --to claim://backups/orders
  kubectl metastore backup orders --to s3://backups/orders --secret backups --region eu-central-1
  kubectl metastore backup orders --to gs://backups/orders --secret backups
  kubectl metastore backup orders --to azure://account/backups/orders --secret backups";

#[derive(clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct BackupArgs {
    #[command(flatten)]
    cluster_args: ClusterArgs,
    /// Directory for the file; that of the cluster's schedule if absent.
    #[arg(long, value_name = "URL")]
    to: Option<String>,
    #[command(flatten)]
    bucket: BucketArgs,
    /// Do not verify the backup with a temporary member.
    #[arg(long)]
    no_verify: bool,
}

pub(crate) async fn create_backup(
    kubernetes: &KubeClient,
    args: &BackupArgs,
) -> anyhow::Result<()> {
    let name = &args.cluster_args.cluster;
    // Fail at once if the cluster does not exist.
    kubernetes.cluster(name).await?;

    let destination = match &args.to {
        Some(url) => destination_from_url(url, &args.bucket)?,
        None => {
            let schedules = kubernetes.api::<MetaStoreBackupSchedule>();
            let schedules = schedules.list(&ListParams::default()).await;
            default_destination(name, &schedules.map_err(api_error_message)?.items)?
        }
    };

    let spec = MetaStoreBackupSpec {
        cluster_name: name.clone(),
        destination,
        copy_of: None,
        verify: !args.no_verify,
        continuous: None,
    };
    let backup = MetaStoreBackup::new(&new_name(name), spec);
    create_and_follow(kubernetes, &backup, &args.cluster_args).await
}

/// Returns the destination of the cluster's backup schedules, if they all have the same one.
fn default_destination(
    cluster: &str,
    schedules: &[MetaStoreBackupSchedule],
) -> anyhow::Result<Destination> {
    let specs = schedules.iter().map(|schedule| &schedule.spec);
    let mut destinations = specs
        .filter(|schedule| schedule.cluster_name == cluster)
        .map(|schedule| &schedule.destination);
    match destinations.next() {
        None => bail!("{cluster} has no backup schedule: specify a destination with --to"),
        Some(destination) if destinations.all(|other| other == destination) => {
            Ok(destination.clone())
        }
        Some(_) => {
            bail!("the schedules of {cluster} have several destinations: choose one with --to")
        }
    }
}

impl TrackedObject for MetaStoreBackup {
    fn progress(&self) -> Progress {
        let status = self.status.clone().unwrap_or_default();
        let succeeded = has_succeeded(self.status.as_ref());
        let location = status.location.map(|location| {
            let revision = status.revision.unwrap_or_default();
            format!("{location}: revision {revision}")
        });

        // The summary conditions, such as `Ready`, only repeat what the others say.
        let mut conditions = status.conditions;
        conditions.retain(|condition| !ConditionType::is_summary(&condition.type_));
        let messages = conditions.into_iter().map(|condition| condition.message);
        Progress {
            succeeded,
            messages: messages.chain(location).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::testing::{condition, resource};

    fn schedule(cluster: &str, claim: &str) -> MetaStoreBackupSchedule {
        let destination = json!({ "claim": { "name": claim } });
        let spec =
            json!({ "clusterName": cluster, "schedule": "0 3 * * *", "destination": destination });
        resource(spec, Value::Null)
    }

    #[test]
    fn a_backup_uses_the_location_of_the_schedule_unless_it_is_ambiguous() {
        let schedules = [schedule("invoices", "other"), schedule("orders", "daily")];
        let destination = default_destination("orders", &schedules).unwrap();
        assert_eq!(destination.claim.unwrap().name, "daily");
        assert!(default_destination("shop", &schedules).is_err());
        let ambiguous = [schedule("orders", "weekly"), schedule("orders", "daily")];
        assert!(default_destination("orders", &ambiguous).is_err());
    }

    #[test]
    fn a_backup_is_complete_after_its_verification() {
        let progress = |verified: &str, completed: Value| {
            let conditions = [
                condition("Succeeded", "True", "AsWanted", "the file is written"),
                condition("Verified", verified, "AsWanted", "the hashes match"),
            ];
            let spec =
                json!({ "clusterName": "orders", "destination": { "claim": { "name": "daily" } } });
            let status = json!({
                "conditions": conditions,
                "completedAt": completed,
                "location": "claim://daily/monday.db",
                "revision": 7,
            });
            resource::<MetaStoreBackup>(spec, status).progress()
        };
        assert_eq!(progress("Unknown", Value::Null).succeeded, None);
        let verified = progress("True", json!("2026-12-01T03:01:00Z"));
        assert_eq!(verified.succeeded, Some(true));
        let last = verified.messages.last().map(String::as_str);
        assert_eq!(last, Some("claim://daily/monday.db: revision 7"));
        let failed = progress("False", json!("2026-12-01T03:01:00Z"));
        assert_eq!(failed.succeeded, Some(false));
    }
}
