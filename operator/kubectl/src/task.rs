//! The subcommands for one-time operations, such as `defrag` and `restore`. Each translates its
//! arguments into a MetaStoreTask, creates it, and prints the progress while the operator runs it.

use anyhow::{Context as _, anyhow, ensure};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt as _;
use metastore_crd::{
    BackupSource, Compact, ConditionType, DefragmentMembers, Destination, MetaStoreTask,
    MetaStoreTaskSpec, MoveLeader, NewestBackup, RecoverQuorum, RecoveryStatus, RecoveryTarget,
    ReplaceMember, RestoreInPlace,
};
use metastore_time::moment::{self, Clock};
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::common_arguments::ClusterArgs;
use crate::destination::{BucketArgs, destination_from_url};
use crate::follow::{Progress, TrackedObject, create_and_follow};
use crate::kubernetes::KubeClient;
use crate::output::print_line;

#[derive(clap::Subcommand)]
pub(crate) enum TaskCommand {
    /// Defragment members, the leader last.
    Defrag {
        #[command(flatten)]
        cluster_args: ClusterArgs,
        /// Only this member, by name or number; can be repeated.
        #[arg(long = "member", value_name = "MEMBER")]
        members: Vec<String>,
    },
    /// Compact the history.
    Compact {
        #[command(flatten)]
        cluster_args: ClusterArgs,
        /// Number of revisions to keep before the current one.
        #[arg(long, value_name = "REVISIONS", default_value_t = 1000)]
        keep: u32,
    },
    /// Transfer leadership to another member.
    MoveLeader {
        #[command(flatten)]
        cluster_args: ClusterArgs,
        /// The new leader, by name or number.
        member: String,
    },
    /// Replace a member: it gets an empty volume and receives its data from the others.
    #[command(name = "replace-member", alias = "replace")]
    Replace {
        #[command(flatten)]
        cluster_args: ClusterArgs,
        /// The member, by name or number.
        member: String,
        /// The member's node is permanently shut down, so its confirmation is not needed.
        #[arg(long)]
        fenced: bool,
    },
    /// Recover a cluster from one member after most volumes are lost. Without --yes, only show what
    /// would be lost.
    Recover {
        #[command(flatten)]
        cluster_args: ClusterArgs,
        /// The member to recover from, by name or number.
        survivor: String,
        /// Number to add to the revision; 0 keeps it. By default only that of a store of Kubernetes
        /// is raised.
        #[arg(long, value_name = "NUMBER")]
        revision_bump: Option<i64>,
        /// Recover from this member. Writes that it has not received are lost.
        #[arg(long)]
        yes: bool,
    },
    /// Make a cluster on copied volumes independent of the original: it gets new IDs and keys, and
    /// keeps the copied data.
    DetachCopy {
        #[command(flatten)]
        cluster_args: ClusterArgs,
    },
    /// Replace all data with a backup.
    Restore {
        #[command(flatten)]
        cluster_args: ClusterArgs,
        /// Name of a MetaStoreBackup, or URL of a file: see `kubectl metastore backup --help`.
        backup: String,
        #[command(flatten)]
        bucket: BucketArgs,
        /// Restore the newest backup of the cluster. The URL is that of the directory with its
        /// backups.
        #[arg(long)]
        newest: bool,
        /// Like --newest, but ignore backups that were taken after a time such as 09:59,
        /// "2026-12-18 09:59" or 2d.
        #[arg(long, value_name = "TIME", value_parser = parse_time)]
        before: Option<Time>,
        /// Also restore changes since the backup: `all`, or up to a revision or to a time such as
        /// 09:59, "2026-12-18 09:59" or 20m.
        #[arg(long, value_name = "MOMENT", value_parser = parse_recovery_target)]
        until: Option<RecoveryTarget>,
        /// Replace all data. The cluster is unavailable meanwhile.
        #[arg(long)]
        yes: bool,
    },
}

/// Creates a task for the operator and prints its progress.
pub(crate) async fn run_task(kubernetes: &KubeClient, task: &TaskCommand) -> anyhow::Result<()> {
    let cluster = kubernetes.cluster(&task.cluster_args().cluster).await?;
    let spec = task.spec(&cluster.uid().unwrap_or_default())?;
    let object = MetaStoreTask::new(&new_name(&spec.cluster_name), spec);
    create_and_follow(kubernetes, &object, task.cluster_args()).await?;

    if let TaskCommand::Recover { yes: false, .. } = task {
        print_line(
            "dry run, nothing was changed; repeat the command with --yes to recover the cluster",
        )?;
    }
    Ok(())
}

/// Returns a unique name for a new object. The name is chosen here and not by the API server, so
/// that a retry after a lost response creates no second object.
pub(crate) fn new_name(cluster: &str) -> String {
    format!(
        "{cluster}-{}",
        Timestamp::now().strftime("%Y%m%d-%H%M%S%3f")
    )
}

impl TaskCommand {
    fn cluster_args(&self) -> &ClusterArgs {
        match self {
            Self::Defrag { cluster_args, .. }
            | Self::Compact { cluster_args, .. }
            | Self::MoveLeader { cluster_args, .. }
            | Self::Replace { cluster_args, .. }
            | Self::Recover { cluster_args, .. }
            | Self::DetachCopy { cluster_args }
            | Self::Restore { cluster_args, .. } => cluster_args,
        }
    }

    /// Returns the spec of the MetaStoreTask. `uid` is the UID of the cluster. The operator runs a
    /// task that can lose data only if its field `confirm` has that UID.
    fn spec(&self, uid: &str) -> anyhow::Result<MetaStoreTaskSpec> {
        let cluster = &self.cluster_args().cluster;
        let confirm = uid.to_owned();
        let mut spec = empty_spec(cluster)?;

        match self {
            Self::Defrag { members, .. } => {
                let ordinals = members.iter().map(|member| ordinal(cluster, member));
                let ordinals = ordinals.collect::<anyhow::Result<_>>()?;
                spec.defragment = Some(DefragmentMembers { ordinals });
            }
            Self::Compact { keep, .. } => {
                let keep_revisions = i64::from(*keep);
                spec.compact = Some(Compact { keep_revisions });
            }
            Self::MoveLeader { member, .. } => {
                let ordinal = ordinal(cluster, member)?;
                spec.move_leader = Some(MoveLeader { ordinal });
            }
            Self::Replace { member, fenced, .. } => {
                let ordinal = ordinal(cluster, member)?;
                let fenced = *fenced;
                spec.replace_member = Some(ReplaceMember { ordinal, fenced });
            }
            Self::Recover {
                survivor,
                revision_bump,
                yes,
                ..
            } => {
                spec.recover_quorum = Some(RecoverQuorum {
                    survivor: ordinal(cluster, survivor)?,
                    revision_bump: *revision_bump,
                    dry_run: !yes,
                    confirm,
                });
            }
            Self::DetachCopy { .. } => spec.detach_copy = Some(defaults()?),
            Self::Restore {
                backup,
                bucket,
                newest,
                before,
                until,
                yes,
                ..
            } => {
                ensure!(
                    *yes,
                    "this replaces all data of {cluster} with {backup}, and the cluster is unavailable meanwhile; \
                     repeat the command with --yes to continue"
                );

                let source = BackupSource {
                    newest: (*newest || before.is_some()).then(|| NewestBackup {
                        cluster_name: cluster.clone(),
                        namespace: None,
                        before: before.clone(),
                    }),
                    until: until.clone(),
                    ..source(backup, bucket)?
                };
                spec.restore = Some(RestoreInPlace { source, confirm });
            }
        }
        Ok(spec)
    }
}

/// Returns a spec without an operation. It names every field, so that the compiler points here when
/// a kind of task is added.
fn empty_spec(cluster: &str) -> serde_json::Result<MetaStoreTaskSpec> {
    let defaults: MetaStoreTaskSpec = serde_json::from_value(json!({ "clusterName": cluster }))?;
    Ok(MetaStoreTaskSpec {
        cluster_name: defaults.cluster_name,
        defragment: None,
        compact: None,
        move_leader: None,
        replace_member: None,
        restore: None,
        recover_quorum: None,
        detach_copy: None,
        ttl_seconds_after_finished: defaults.ttl_seconds_after_finished,
    })
}

/// Returns a part of a spec with the defaults of its CRD.
fn defaults<T: DeserializeOwned>() -> serde_json::Result<T> {
    serde_json::from_value(json!({}))
}

/// Returns the backup to restore: the name of a MetaStoreBackup, or a file by its URL.
fn source(backup: &str, bucket: &BucketArgs) -> anyhow::Result<BackupSource> {
    if !backup.contains("://") {
        return Ok(BackupSource {
            backup_name: Some(backup.to_owned()),
            ..defaults()?
        });
    }

    let Destination {
        s3,
        gcs,
        azure,
        claim,
    } = destination_from_url(backup, bucket)?;
    Ok(BackupSource {
        s3,
        gcs,
        azure,
        claim,
        ..defaults()?
    })
}

/// Parses the number of a member, or its name such as `orders-2`.
fn ordinal(cluster: &str, member: &str) -> anyhow::Result<i32> {
    let name = member.strip_prefix(cluster);
    let number = name.and_then(|rest| rest.strip_prefix('-'));
    let number = number.unwrap_or(member).parse::<i32>().ok();
    number.with_context(|| {
        format!("{member} is no member of {cluster}: use a name or number such as {cluster}-0 or 0")
    })
}

/// Parses a time, or a duration before now. It prints how it has understood the text, unless the
/// text has a date and an offset and so is unambiguous.
fn parse_time(text: &str) -> anyhow::Result<Time> {
    if let Ok(time) = text.parse::<Timestamp>() {
        return Ok(Time(time));
    }

    // Kubernetes stores whole seconds.
    let time = Clock::system().parse(text)?;
    let time = time.checked_sub(SignedDuration::from_nanos(time.subsec_nanosecond().into()))?;
    eprintln!("{text:?} means {}", moment::describe(&time));
    Ok(Time(time.timestamp()))
}

/// Parses `all`, a revision or a time.
fn parse_recovery_target(text: &str) -> anyhow::Result<RecoveryTarget> {
    if text == "all" {
        // A target without a time and a revision means all archived changes.
        return Ok(RecoveryTarget::default());
    }
    if let Ok(revision) = text.parse::<i64>() {
        return Ok(RecoveryTarget {
            time: None,
            revision: Some(revision),
        });
    }

    let time = parse_time(text);
    let time =
        time.map_err(|error| anyhow!("neither `all`, nor a revision, nor a time: {error}"))?;
    Ok(RecoveryTarget {
        time: Some(time),
        revision: None,
    })
}

impl TrackedObject for MetaStoreTask {
    fn progress(&self) -> Progress {
        let status = self.status.clone().unwrap_or_default();
        let mut conditions = status.conditions;
        // The summary conditions, such as `Ready`, only repeat what the others say.
        conditions.retain(|condition| !ConditionType::is_summary(&condition.type_));
        let has_succeeded = conditions
            .iter()
            .all(|condition| condition.status == "True");

        let recovery = status
            .recovery
            .as_ref()
            .map(recovery_summary)
            .unwrap_or_default();

        let messages = conditions.into_iter().map(|condition| condition.message);
        Progress {
            succeeded: status.finished_at.map(|_| has_succeeded),
            messages: recovery.into_iter().chain(messages).collect(),
        }
    }
}

/// Returns the lines that say from which member the cluster will be recovered, and which writes it
/// may lose.
fn recovery_summary(recovery: &RecoveryStatus) -> Vec<String> {
    let mut lines = Vec::new();
    if let Some(revision) = recovery.revision {
        let survivor = &recovery.survivor;
        lines.push(format!("{survivor} has revision {revision}"));
    }
    if let Some(entries) = recovery.behind
        && entries > 0
    {
        lines.push(format!("another member has {entries} more log entries"));
    }
    if let Some(time) = &recovery.quorum_lost_at {
        lines.push(format!("there has been no quorum since {}", time.0));
    }

    let retained = recovery.kept_claims.join(", ");
    if !retained.is_empty() {
        lines.push(format!("data of other members are retained: {retained}"));
    }
    lines
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;
    use expect_test::{Expect, expect};
    use serde_json::Value;

    use super::*;
    use crate::arguments::{Arguments, PluginCommand};
    use crate::testing::{condition, resource};

    /// Returns the operation in the spec for a command line, or the error.
    fn operation(line: &str) -> String {
        let arguments = ["kubectl-metastore"].into_iter().chain(line.split(' '));
        let PluginCommand::Task(task) = Arguments::try_parse_from(arguments).unwrap().command
        else {
            panic!("{line} is no task");
        };
        let mut spec = match task.spec("6f1c") {
            Ok(spec) => json!(spec),
            Err(error) => return error.to_string(),
        };
        let fields = spec.as_object_mut().unwrap();
        assert_eq!(fields.remove("clusterName").unwrap(), "orders", "{line}");
        assert_eq!(
            fields.remove("ttlSecondsAfterFinished").unwrap(),
            604_800,
            "{line}"
        );
        spec.to_string()
    }

    fn check(lines: &[&str], expected: Expect) {
        let operations: Vec<_> = lines.iter().map(|line| operation(line)).collect();
        expected.assert_eq(&operations.join("\n"));
    }

    #[test]
    fn commands_create_tasks() {
        check(
            &[
                "defrag orders",
                "defrag orders --member orders-1 --member 2",
                "compact orders --keep 7",
                "move-leader orders orders-2 --namespace shop",
                "replace orders 1 --fenced",
                "detach-copy orders",
                "replace orders invoices-1",
            ],
            expect![[r#"
                {"defragment":{}}
                {"defragment":{"ordinals":[1,2]}}
                {"compact":{"keepRevisions":7}}
                {"moveLeader":{"ordinal":2}}
                {"replaceMember":{"fenced":true,"ordinal":1}}
                {"detachCopy":{"revisionBump":1000000000}}
                invoices-1 is no member of orders: use a name or number such as orders-0 or 0"#]],
        );
    }

    #[test]
    fn a_restore_requires_confirmation() {
        check(
            &[
                "restore orders monday",
                "restore orders monday --yes",
                "restore orders claim://backups/orders/monday.db --yes",
            ],
            expect![[r#"
                this replaces all data of orders with monday, and the cluster is unavailable meanwhile; repeat the command with --yes to continue
                {"restore":{"confirm":"6f1c","source":{"backupName":"monday","revisionBump":1000000000}}}
                {"restore":{"confirm":"6f1c","source":{"claim":{"name":"backups","path":"orders/monday.db"},"revisionBump":1000000000}}}"#]],
        );
    }

    #[test]
    fn the_newest_backup_of_the_cluster_is_restored_from_a_directory() {
        check(
            &[
                "restore orders claim://backups/orders --newest --yes",
                "restore orders claim://backups/orders --before 2026-12-18T11:59:00+02:00 --yes",
            ],
            expect![[r#"
                {"restore":{"confirm":"6f1c","source":{"claim":{"name":"backups","path":"orders"},"newest":{"clusterName":"orders"},"revisionBump":1000000000}}}
                {"restore":{"confirm":"6f1c","source":{"claim":{"name":"backups","path":"orders"},"newest":{"before":"2026-12-18T09:59:00Z","clusterName":"orders"},"revisionBump":1000000000}}}"#]],
        );
    }

    #[test]
    fn times_are_accepted_as_people_type_them() {
        let time = |text| parse_recovery_target(text).unwrap().time.unwrap().0;
        let expected = "2026-12-18T09:59:00Z";
        assert_eq!(time("2026-12-18 9:59 UTC").to_string(), expected);
        assert_eq!(time("2026-12-18 17:59:00.5 +08:00").to_string(), expected);
        let age = Timestamp::now().duration_since(time("7d"));
        assert_eq!((age.as_secs() + 1800) / 3600, 168);

        for (text, cause) in [
            ("monday", "expected a time such as"),
            ("2026-12-18", "add the time of day"),
            ("09:59 CST", "can mean several"),
        ] {
            let error = parse_recovery_target(text).unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
    }

    #[test]
    fn recover_is_a_dry_run_without_confirmation() {
        check(
            &[
                "recover orders orders-2",
                "recover orders 2 --yes",
                "recover orders 2 --revision-bump=0",
            ],
            expect![[r#"
                {"recoverQuorum":{"confirm":"6f1c","dryRun":true,"survivor":2}}
                {"recoverQuorum":{"confirm":"6f1c","dryRun":false,"survivor":2}}
                {"recoverQuorum":{"confirm":"6f1c","dryRun":true,"revisionBump":0,"survivor":2}}"#]],
        );
        let mut recovery = RecoveryStatus {
            survivor: "orders-2".into(),
            behind: Some(0),
            ..RecoveryStatus::default()
        };
        assert!(recovery_summary(&recovery).is_empty());
        recovery.revision = Some(812);
        recovery.behind = Some(3);
        recovery.quorum_lost_at = Some(Time("2026-12-01T03:00:00Z".parse().unwrap()));
        recovery.kept_claims = vec!["data-orders-0".into()];
        expect![[r#"
            orders-2 has revision 812
            another member has 3 more log entries
            there has been no quorum since 2026-12-01T03:00:00Z
            data of other members are retained: data-orders-0"#]]
        .assert_eq(&recovery_summary(&recovery).join("\n"));
    }

    #[test]
    fn changes_are_restored_up_to_a_time_or_a_revision() {
        check(
            &[
                "restore orders monday --until 2026-12-18T11:59:00+02:00 --yes",
                "restore orders monday --until 81234 --yes",
                "restore orders monday --until all --yes",
            ],
            expect![[r#"
                {"restore":{"confirm":"6f1c","source":{"backupName":"monday","revisionBump":1000000000,"until":{"time":"2026-12-18T09:59:00Z"}}}}
                {"restore":{"confirm":"6f1c","source":{"backupName":"monday","revisionBump":1000000000,"until":{"revision":81234}}}}
                {"restore":{"confirm":"6f1c","source":{"backupName":"monday","revisionBump":1000000000,"until":{}}}}"#]],
        );
    }

    #[test]
    fn task_progress_contains_messages_and_the_result() {
        let progress = |status: Value| {
            let spec = json!({ "clusterName": "orders", "defragment": {} });
            resource::<MetaStoreTask>(spec, status).progress()
        };
        assert_eq!(progress(Value::Null), Progress::default());
        let conditions = |status: &str| {
            [condition(
                "Succeeded",
                status,
                "Requested",
                "left to do: orders-0",
            )]
        };
        let messages = vec!["left to do: orders-0".to_owned()];
        let pending = progress(json!({ "conditions": conditions("Unknown") }));
        assert_eq!((pending.succeeded, pending.messages), (None, messages));
        let time = "2026-12-01T04:00:00Z";
        for (status, expected) in [("True", true), ("False", false)] {
            let finished =
                progress(json!({ "conditions": conditions(status), "finishedAt": time }));
            assert_eq!(finished.succeeded, Some(expected));
        }
    }
}
