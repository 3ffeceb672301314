//! Maintains the task history: the list in a cluster's status of the tasks that have run. A
//! finished task is deleted after some time, and a GitOps tool such as Flux or Argo CD then creates
//! it again from its manifest. The task history keeps such a task from running twice. Two task
//! objects count as the same task if they have the same name and request the same operation.
//!
//! Guarantees: a run is recorded before its first step, and a task object is not deleted before its
//! result is recorded.
//!
//! The task history has at most [`MAX_RECORDS`] runs of tasks that destroy data or members, and as
//! many harmless runs, so a harmless run never displaces a destructive one. When a class is full,
//! the run whose task object has been gone for the longest time is removed. A GitOps tool soon
//! creates a deleted task object again, so the run of a task in its manifests stays recorded.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use metastore_crd::{ConditionType, MetaStoreTask, MetaStoreTaskSpec, TaskRecord};
use serde_json::Value;

use crate::hash::hash_of;
use crate::observed::DestructiveKind;
use crate::{ConditionUpdate, Reason, TaskKind};

/// Maximum number of recorded runs of each class, the destructive and the harmless tasks. A record
/// has some 250 bytes, and long names may add 250 more.
pub const MAX_RECORDS: usize = 256;
/// Fields of the spec that do not determine what is done. A valid spec has exactly one other field,
/// which is its operation.
const NOT_HASHED: [&str; 2] = ["clusterName", "ttlSecondsAfterFinished"];

/// Returns the task history after this reconcile pass. `tasks` are all tasks of the cluster, the
/// oldest first, and `next` is the one that is carried out.
pub fn updated(
    history: &[TaskRecord],
    tasks: &[MetaStoreTask],
    next: Option<&MetaStoreTask>,
    now: &Time,
) -> Vec<TaskRecord> {
    let mut records = history.to_vec();
    let mut existing = Vec::new();

    for task in tasks {
        let status = task.status.clone().unwrap_or_default();
        let is_next = next.is_some_and(|next| next.metadata.uid == task.metadata.uid);
        let has_run = status.started_at.is_some() || status.finished_at.is_some();
        if !(is_next || has_run) || !needs_record(task) {
            continue;
        }

        // An existing record stays as it is in two cases: it is about an earlier object with the
        // same name and spec, which this one repeats, or this task has not finished yet. Otherwise
        // a new record is made, either the first one of this task or one with its result.
        let former = position(&records, task).map(|index| records.remove(index));
        existing.push(match former {
            Some(record) if !is_run_of(&record, task) || status.finished_at.is_none() => record,
            _ => record(task, now),
        });
    }

    // The records of existing objects move to the end, so that they are the last to be removed.
    records.extend(existing);
    without_oldest(records)
}

/// Returns whether the run of this task object is recorded, or needs no record. The task must not
/// start before that.
pub fn is_recorded(history: &[TaskRecord], task: &MetaStoreTask) -> bool {
    let record = position(history, task).map(|index| &history[index]);
    !needs_record(task) || record.is_some_and(|record| is_run_of(record, task))
}

/// Returns whether a finished task object can be deleted. That is so if the history would keep the
/// same task from running again, or if the task is harmless and has no record because the history
/// is full of later ones.
pub fn can_delete(history: &[TaskRecord], task: &MetaStoreTask) -> bool {
    if !needs_record(task) {
        return true;
    }
    match position(history, task).map(|index| &history[index]) {
        // Either the object only repeats a recorded run, or its own result is recorded.
        Some(record) => !is_run_of(record, task) || record.finished_at.is_some(),
        None => {
            let mut harmless = history.iter().filter(|record| !is_destructive(record));
            // `nth` finds a record if the history has `MAX_RECORDS` harmless ones, and so is full.
            !TaskKind::of(&task.spec).is_destructive() && harmless.nth(MAX_RECORDS - 1).is_some()
        }
    }
}

/// Returns the final condition of a task that has already run as another object; `None` if it has
/// not. The condition is true if the first run has succeeded, and false otherwise. If it were
/// always false, tools such as Flux would report a failure for as long as the manifest exists.
pub fn repeated(history: &[TaskRecord], task: &MetaStoreTask) -> Option<ConditionUpdate> {
    let former = &history[position(history, task)?];
    if is_run_of(former, task) {
        return None;
    }

    let time = |time: &Option<Time>| {
        time.as_ref()
            .map_or_else(String::new, |time| format!(" at {}", time.0))
    };
    let outcome = match (former.succeeded, &former.started_at) {
        (Some(true), _) => format!("succeeded{}", time(&former.finished_at)),
        (Some(false), _) => format!("ended without success{}", time(&former.finished_at)),
        (None, started) => format!("began{} and was deleted before its end", time(started)),
    };

    Some(ConditionUpdate {
        condition: ConditionType::Succeeded,
        status: Some(former.succeeded == Some(true)),
        reason: Reason::AlreadyRun,
        message: format!(
            "nothing was done: {} has already run with this spec, and {outcome}; to run it again, create it with another name or ask \
             for something else in its spec",
            former.name
        ),
    })
}

/// Returns the index of the recorded run of a task with this name and spec. It may be the run of
/// this object, or of another one.
fn position(history: &[TaskRecord], task: &MetaStoreTask) -> Option<usize> {
    let name = task.metadata.name.as_ref()?;
    let hash = spec_hash(&task.spec);
    let mut records = history.iter();
    records.position(|record| record.name == *name && record.spec_hash == hash)
}

fn is_run_of(record: &TaskRecord, task: &MetaStoreTask) -> bool {
    task.metadata.uid.as_ref() == Some(&record.uid)
}

/// Returns whether the run of a task has to be recorded. A harmless task with a generated name is
/// not recorded, because the next one gets another name.
fn needs_record(task: &MetaStoreTask) -> bool {
    task.metadata.generate_name.is_none() || TaskKind::of(&task.spec).is_destructive()
}

/// Returns whether a recorded task destroys data or members. `DestructiveKind` can be deserialized
/// only from the names of such kinds.
fn is_destructive(record: &TaskRecord) -> bool {
    serde_json::from_value::<DestructiveKind>(record.kind.as_str().into()).is_ok()
}

fn record(task: &MetaStoreTask, now: &Time) -> TaskRecord {
    let status = task.status.clone().unwrap_or_default();
    let succeeded = ConditionType::Succeeded.is_true_in(&status.conditions);
    let name = task.metadata.name.clone();
    let uid = task.metadata.uid.clone();

    TaskRecord {
        name: name.unwrap_or_default(),
        kind: kind(&task.spec),
        spec_hash: spec_hash(&task.spec),
        uid: uid.unwrap_or_default(),
        // A task that was rejected has never started.
        started_at: match status.finished_at {
            Some(_) => status.started_at,
            None => status.started_at.or_else(|| Some(now.clone())),
        },
        succeeded: if status.finished_at.is_some() {
            Some(succeeded == Some(true))
        } else {
            None
        },
        finished_at: status.finished_at,
    }
}

/// Returns the name of the field that determines what is done, such as `restore`.
fn kind(spec: &MetaStoreTaskSpec) -> String {
    let kind = request(spec).map(|(kind, _)| kind);
    kind.unwrap_or_default()
}

/// Returns the hash of the requested operation, 16 hexadecimal digits. It is stored in the status
/// of clusters, so the hash of a spec must never change.
fn spec_hash(spec: &MetaStoreTaskSpec) -> String {
    let request =
        request(spec).map(|(kind, request)| Value::from_iter([(kind, without_defaults(request))]));
    hash_of(&request.unwrap_or_default())
}

/// Returns the name and the value of the field that determines what a task does.
fn request(spec: &MetaStoreTaskSpec) -> Option<(String, Value)> {
    let Ok(Value::Object(fields)) = serde_json::to_value(spec) else {
        return None;
    };
    let mut fields = fields.into_iter();
    fields.find(|(name, _)| !NOT_HASHED.contains(&name.as_str()))
}

/// Removes the fields that are absent or false. Later versions may have more such fields, which
/// must not change the hash.
fn without_defaults(value: Value) -> Value {
    match value {
        Value::Object(fields) => {
            let fields = fields.into_iter();
            let is_set = |value: &Value| !matches!(value, Value::Null | Value::Bool(false));
            let fields = fields.filter(|(_, value)| is_set(value));
            fields
                .map(|(name, value)| (name, without_defaults(value)))
                .collect()
        }
        Value::Array(items) => items.into_iter().map(without_defaults).collect(),
        scalar => scalar,
    }
}

/// Retains the last `MAX_RECORDS` records of each class. Their position in the list counts, not the
/// time of their runs.
fn without_oldest(records: Vec<TaskRecord>) -> Vec<TaskRecord> {
    let mut destructive = 0;
    let mut harmless = 0;
    let mut retained = Vec::new();
    for record in records.into_iter().rev() {
        let count = if is_destructive(&record) {
            &mut destructive
        } else {
            &mut harmless
        };
        *count += 1;
        if *count <= MAX_RECORDS {
            retained.push(record);
        }
    }

    retained.reverse();
    retained
}
