//! A task that a GitOps tool applies again after its object was deleted.

use expect_test::{Expect, expect};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use metastore_crd::{MetaStoreTask, TaskRecord};
use metastore_plan::task::history::{MAX_RECORDS, can_delete, is_recorded, repeated, updated};

use crate::checks::summary;
use crate::common::new_task;

/// Every kind of task for a running cluster.
const KINDS: [&str; 7] = [
    "defragment: {}",
    "compact: {keepRevisions: 100}",
    "moveLeader: {ordinal: 2}",
    "replaceMember: {ordinal: 1, fenced: true}",
    "restore: {source: {backupName: monday}, confirm: 6f1c}",
    "recoverQuorum: {survivor: 1, dryRun: true, confirm: 6f1c}",
    "recoverQuorum: {survivor: 1, confirm: 6f1c}",
];
const RESTORE: &str = KINDS[4];

fn at(time: &str) -> Time {
    Time(format!("2026-12-{time}Z").parse().unwrap())
}

fn now() -> Time {
    at("16T03:00:00")
}

/// A task object that has just been created.
fn created(name: &str, uid: &str, request: &str) -> MetaStoreTask {
    let mut task = MetaStoreTask::new(name, new_task(request).spec);
    task.metadata.uid = Some(uid.into());
    task
}

/// The same task after it has started.
fn started(mut task: MetaStoreTask) -> MetaStoreTask {
    task.status.get_or_insert_default().started_at = Some(now());
    task
}

/// The same task after it has finished.
fn finished(mut task: MetaStoreTask, succeeded: &str) -> MetaStoreTask {
    let status = task.status.get_or_insert_default();
    status.finished_at = Some(at("16T03:05:00"));
    let condition = format!(
        "{{type: Succeeded, status: '{succeeded}', reason: AsWanted, message: '', lastTransitionTime: '2026-12-16T03:05:00Z'}}"
    );
    status.conditions = vec![serde_yaml::from_str(&condition).unwrap()];
    task
}

/// Returns the history of a cluster that has finished this task.
fn task_history_of(task: &MetaStoreTask) -> Vec<TaskRecord> {
    let history = after_start(task);
    let finished_task = finished(started(task.clone()), "True");
    updated(&history, &[finished_task], None, &now())
}

fn check(history: &[TaskRecord], task: &MetaStoreTask, expected: Expect) {
    expected.assert_eq(&summary(&repeated(history, task).unwrap()));
}

/// Returns the history after a reconcile pass that carries out this task, the only one.
fn after_start(task: &MetaStoreTask) -> Vec<TaskRecord> {
    updated(&[], std::slice::from_ref(task), Some(task), &now())
}

#[test]
fn no_task_runs_twice_when_it_is_applied_again() {
    for kind in KINDS {
        let first = created("monday", "1", kind);
        let history = task_history_of(&first);
        assert_eq!(repeated(&history, &first), None, "{kind}");
        let second = created("monday", "2", kind);
        assert!(repeated(&history, &second).is_some(), "{kind}");
        // That object finishes and is deleted as well, and the manifest is applied once more.
        let finished_task = finished(second, "False");
        assert!(can_delete(&history, &finished_task), "{kind}");
        let later = updated(&history, &[finished_task], None, &now());
        assert_eq!(later, history, "{kind}");
        let third = created("monday", "3", kind);
        assert!(repeated(&later, &third).is_some(), "{kind}");
    }
}

#[test]
fn a_task_that_has_run_reports_when_and_how_to_run_it_again() {
    let first = created("back-to-monday", "1", RESTORE);
    let second = created("back-to-monday", "2", RESTORE);
    check(
        &task_history_of(&first),
        &second,
        expect![
            "Some(true) AlreadyRun: nothing was done: back-to-monday has already run with this spec, and succeeded at 2026-12-16T03:05:00Z; to run it again, create it with another name or ask for something else in its spec"
        ],
    );
    let failed = updated(
        &[],
        &[finished(started(first.clone()), "False")],
        None,
        &now(),
    );
    check(
        &failed,
        &second,
        expect![
            "Some(false) AlreadyRun: nothing was done: back-to-monday has already run with this spec, and ended without success at 2026-12-16T03:05:00Z; to run it again, create it with another name or ask for something else in its spec"
        ],
    );
    // The object was deleted while the members were being stopped.
    let interrupted = after_start(&first);
    check(
        &interrupted,
        &second,
        expect![
            "Some(false) AlreadyRun: nothing was done: back-to-monday has already run with this spec, and began at 2026-12-16T03:00:00Z and was deleted before its end; to run it again, create it with another name or ask for something else in its spec"
        ],
    );
}

#[test]
fn a_task_with_another_name_or_another_request_runs() {
    let history = task_history_of(&created("monday", "1", RESTORE));
    let runs =
        |name: &str, request: &str| repeated(&history, &created(name, "2", request)).is_none();
    assert!(runs("tuesday", RESTORE));
    assert!(runs("monday", &RESTORE.replace("6f1c", "77aa")));
    assert!(runs("monday", "defragment: {}"));
    // The lifetime of the object is not part of the request.
    let longer = format!("{RESTORE}, ttlSecondsAfterFinished: 60");
    assert!(!runs("monday", &longer));
    let explicit =
        "restore: {source: {backupName: monday, revisionBump: 1000000000}, confirm: 6f1c}";
    assert!(!runs("monday", explicit));
}

/// Hashes are stored in the status of clusters: with others, tasks that have run would run again after an update of the operator.
#[test]
fn the_hash_of_a_request_never_changes() {
    let hashes = KINDS.map(|kind| {
        task_history_of(&created("monday", "1", kind))[0]
            .spec_hash
            .clone()
    });
    expect![[r#"
        fc4c102f423bab10
        8e4ed5d9c08b40e8
        0b63db5b16cbd6bf
        859acc8b003c3382
        5fbf2203a8564f83
        86a1841d8803871b
        5bb0c8e8db078e17"#]]
    .assert_eq(&hashes.join("\n"));
}

#[test]
fn a_task_is_recorded_before_it_starts_and_its_result_before_it_is_deleted() {
    let task = created("monday", "1", RESTORE);
    assert!(!is_recorded(&[], &task));
    let history = after_start(&task);
    assert!(is_recorded(&history, &task));
    let finished_task = finished(started(task), "True");
    assert!(!can_delete(&history, &finished_task));
    let history = updated(&history, std::slice::from_ref(&finished_task), None, &now());
    assert!(can_delete(&history, &finished_task));
    // Nothing is written while nothing changes.
    assert_eq!(
        updated(&history, &[finished_task], None, &at("17T00:00:00")),
        history
    );
}

#[test]
fn tasks_that_ended_under_an_operator_without_a_history_are_recorded_before_they_are_deleted() {
    for kind in KINDS {
        let finished_task = finished(started(created("monday", "1", kind)), "True");
        assert!(!can_delete(&[], &finished_task), "{kind}");
        let history = updated(&[], std::slice::from_ref(&finished_task), None, &now());
        assert!(can_delete(&history, &finished_task), "{kind}");
        assert!(
            repeated(&history, &created("monday", "2", kind)).is_some(),
            "{kind}"
        );
    }
    // A task that has started continues.
    let started_task = started(created("monday", "1", RESTORE));
    let history = after_start(&started_task);
    assert_eq!(repeated(&history, &started_task), None);
    assert_eq!(history[0].started_at, Some(now()));
}

#[test]
fn a_task_for_a_deleted_cluster_does_not_run_on_the_next_one_when_it_is_applied_again() {
    // The task was rejected because it is older than the cluster, so it has never started.
    let rejected = finished(
        created("monday", "1", "replaceMember: {ordinal: 1}"),
        "False",
    );
    let history = updated(&[], &[rejected], None, &now());
    check(
        &history,
        &created("monday", "2", "replaceMember: {ordinal: 1}"),
        expect![
            "Some(false) AlreadyRun: nothing was done: monday has already run with this spec, and ended without success at 2026-12-16T03:05:00Z; to run it again, create it with another name or ask for something else in its spec"
        ],
    );
}

#[test]
fn a_task_that_waits_for_its_turn_may_be_replaced() {
    let (next, waiting) = (
        created("monday", "1", RESTORE),
        created("tuesday", "2", RESTORE),
    );
    let history = updated(&[], &[next.clone(), waiting.clone()], Some(&next), &now());
    assert!(!is_recorded(&history, &waiting));
    assert_eq!(repeated(&history, &created("tuesday", "3", RESTORE)), None);
}

fn generated(uid: &str, request: &str) -> MetaStoreTask {
    let mut task = created(&format!("task-{uid}"), uid, request);
    task.metadata.generate_name = Some("task-".into());
    task
}

#[test]
fn harmless_tasks_with_a_generated_name_need_no_record() {
    let task = generated("1", "defragment: {}");
    assert!(is_recorded(&[], &task));
    assert!(can_delete(&[], &finished(task.clone(), "True")));
    assert!(after_start(&task).is_empty());
    let task = generated("2", RESTORE);
    assert!(!is_recorded(&[], &task));
    assert!(!can_delete(&[], &finished(task, "True")));
}

/// Returns finished tasks with the numbers from `first` on, the oldest first.
fn many(first: usize, count: usize, request: &str) -> Vec<MetaStoreTask> {
    let task = |number| {
        let uid = format!("{request:.3}-{number}");
        finished(started(created(&format!("t-{uid}"), &uid, request)), "True")
    };
    (first..first + count).map(task).collect()
}

#[test]
fn no_harmless_task_displaces_a_destructive_one() {
    let restore = created("monday", "1", RESTORE);
    let mut history = task_history_of(&restore);
    for first in [0, 100, 200, 300, 400] {
        let tasks = many(first, 100, "defragment: {}");
        history = updated(&history, &tasks, None, &now());
    }
    assert_eq!(history.len(), MAX_RECORDS + 1);
    assert!(repeated(&history, &created("monday", "2", RESTORE)).is_some());
    // The oldest harmless runs are forgotten.
    let runs = |number: usize| {
        let task = &many(number, 1, "defragment: {}")[0];
        let name = task.metadata.name.as_ref().unwrap();
        repeated(&history, &created(name, "other", "defragment: {}")).is_none()
    };
    assert!(runs(0) && runs(500 - MAX_RECORDS - 1));
    assert!(!runs(500 - MAX_RECORDS) && !runs(499));
}

#[test]
fn the_history_is_bounded_and_a_destructive_task_that_it_cannot_hold_is_not_deleted() {
    let tasks = many(0, MAX_RECORDS + 10, RESTORE);
    let history = updated(&[], &tasks, None, &now());
    assert_eq!(history.len(), MAX_RECORDS);
    assert_eq!(updated(&history, &tasks, None, &now()), history);
    assert!(!can_delete(&history, &tasks[9]));
    assert!(can_delete(&history, &tasks[10]));
    // The newer objects are deleted, so that others fit into the history.
    let history = updated(&history, &tasks[..10], None, &now());
    assert_eq!(history.len(), MAX_RECORDS);
    assert!(can_delete(&history, &tasks[9]));

    // Harmless ones can be deleted in any case: otherwise their number would grow without limit.
    let tasks = many(0, MAX_RECORDS + 10, "defragment: {}");
    let history = updated(&[], &tasks, None, &now());
    assert_eq!(history.len(), MAX_RECORDS);
    assert!(can_delete(&history, &tasks[9]));
}

#[test]
fn the_record_of_a_manifest_that_is_still_applied_is_retained() {
    let restore = || created("monday", "1", RESTORE);
    let mut history = task_history_of(&restore());
    // The object is created again every week, and other tasks have run in between.
    for week in 0..10 {
        let mut tasks = vec![finished(
            created("monday", &format!("again-{week}"), RESTORE),
            "False",
        )];
        tasks.extend(many(week * 200, 200, RESTORE));
        history = updated(&history, &tasks, None, &now());
        history = updated(&history, &tasks[..1], None, &now());
    }
    assert_eq!(history.len(), MAX_RECORDS);
    assert!(repeated(&history, &created("monday", "last", RESTORE)).is_some());
}
