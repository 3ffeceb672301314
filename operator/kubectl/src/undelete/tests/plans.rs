use expect_test::expect;
use serde_json::{Value, json};

use super::fixtures::{add, add_live, id, kind, mounting, object, owned_by, shop, with_volume};
use crate::undelete::kind::Selector;
use crate::undelete::plan::{Action, Options, plan};
use crate::undelete::report::{Report, Run};
use crate::undelete::state::{Identity, Live, Past, check_identities, check_namespace};

const CLAIM: &str = "PersistentVolumeClaim/data-db-0";

fn report(past: &Past, live: &Live, options: &Options) -> Report {
    let run = Run {
        namespace: "shop",
        past_revision: 7,
        past,
        live,
        written: None,
    };
    Report::new(&plan(past, live, options), &run)
}

fn action(past: &Past, live: &Live, options: &Options, object: &str) -> Action {
    let mut steps = plan(past, live, options).steps.into_iter();
    steps.find(|step| *step.id == id(object)).unwrap().action
}

fn copy(past: &Past, live: &Live, options: &Options, object: &str) -> Value {
    let mut steps = plan(past, live, options).steps.into_iter();
    let step = steps.find(|step| *step.id == id(object)).unwrap();
    serde_json::to_value(step.copy(options)).unwrap()
}

/// Returns the held objects as `Kind/name`.
fn held(past: &Past, live: &Live, options: &Options) -> Vec<String> {
    let steps = plan(past, live, options).steps.into_iter();
    let held = steps.filter(|step| matches!(step.action, Action::Hold(_)));
    let mut names: Vec<_> = held
        .map(|step| format!("{}/{}", step.id.kind, step.id.name))
        .collect();
    names.sort();
    names
}

fn skipping(selector: &str) -> Options {
    Options {
        skip: vec![selector.parse().unwrap()],
        ..Options::default()
    }
}

fn with_empty_volumes() -> Options {
    Options {
        allow_empty_volumes: true,
        ..Options::default()
    }
}

#[test]
fn dependents_and_policies_come_before_workloads_and_custom_resources_last() {
    let report = report(&shop(), &with_volume(json!({})), &Options::default());
    assert!(report.is_complete());
    expect![[r#"
        namespace shop, as it was at revision 7

        create     namespace/shop
        create     secret/password
        bind       persistentvolume/disk: to the claim data-db-0
        create     persistentvolumeclaim/data-db-0
        create     service/web
        create     networkpolicy.networking.k8s.io/deny
        create     replicaset.apps/web-1
        create     statefulset.apps/db
        create     deployment.apps/web
        create     cronjob.batch/bill
        create     database.example.com/db
        skipped    job.batch/bill-1: it would run again

        What cannot return:
        - UIDs and creation times: every object gets new ones
        - tokens of service accounts: pods get new ones, but copies outside the cluster are invalid
        - the data of deleted volumes, and what else controllers have deleted, such as load balancers
        - changes after this past, objects without a namespace, and kinds that are in another store

        create 10, bind 1, skipped 1
        Nothing was changed. Add --yes to carry out this plan."#]].assert_eq(&report.to_text());
}

#[test]
fn a_copy_has_no_owner_no_binding_and_no_old_schedule() {
    let past = shop();
    let live = with_volume(json!({}));
    let copy = |object| copy(&past, &live, &Options::default(), object);

    let metadata = json!({
        "name": "password",
        "namespace": "shop",
        "labels": {},
        "annotations": { "undelete.metastore.io/old-Secret-password": "unfinished" },
    });
    assert_eq!(copy("Secret/password")["metadata"], metadata);
    assert_eq!(copy("Secret/password")["data"]["password"], "c2VjcmV0");
    assert_eq!(copy(CLAIM)["spec"]["volumeName"], "disk");
    assert!(!copy(CLAIM).to_string().contains("bind-completed"));
    assert_eq!(copy("CronJob/bill")["status"], Value::Null);
    assert_eq!(copy("Service/web")["spec"]["clusterIP"], "10.0.0.9");
}

#[test]
fn the_secret_of_a_token_returns_empty() {
    let mut past = shop();
    let token = json!({
        "metadata": { "annotations": { "kubernetes.io/service-account.uid": "gone" } },
        "type": "kubernetes.io/service-account-token",
        "data": { "token": "gone" },
    });
    add(&mut past, "Secret/ci", token);
    let copy = copy(&past, &Live::default(), &Options::default(), "Secret/ci");
    assert!(!copy.to_string().contains("gone"), "{copy}");
}

#[test]
fn new_addresses_leave_a_headless_service_headless() {
    let mut past = shop();
    let headless = json!({ "clusterIP": "None" });
    add(&mut past, "Service/db", json!({ "spec": headless }));
    let options = Options {
        new_addresses: true,
        ..Options::default()
    };
    let spec = |object| copy(&past, &Live::default(), &options, object)["spec"].clone();
    assert_eq!(spec("Service/web"), json!({ "ports": [{}] }));
    assert_eq!(spec("Service/db"), headless);
}

#[test]
fn nothing_returns_that_would_run_again_or_that_controllers_own() {
    let deleted = json!({ "metadata": { "deletionTimestamp": "2027-01-01T00:00:00Z" } });
    let objects = json!({
        "Pod/web-1-a": owned_by("ReplicaSet/web-1", json!({})),
        "Pod/debug": {},
        "Endpoints/manual": {},
        "Event/started": {},
        "Lease/leader": {},
        "ControllerRevision/db-1": {},
        "ConfigMap/kube-root-ca.crt": {},
        "ConfigMap/of-a-job": owned_by("Job/bill-1", json!({})),
        "ConfigMap/going": deleted,
        "Workflow/ended": { "status": { "finishedAt": "2027-01-01T00:00:00Z" } },
        "Workflow/running": { "status": { "conditions": [{ "type": "Succeeded" }] } },
    });
    let mut past = Past::default();
    for (name, fields) in objects.as_object().unwrap() {
        add(&mut past, name, fields.clone());
    }
    let text = report(&past, &Live::default(), &Options::default()).to_text();
    let lines = text.lines().filter(|line| line.contains("skipped"));
    expect![[r#"
        skipped    configmap/going: it was already being deleted in this past
        skipped    configmap/kube-root-ca.crt: its controller creates a new one
        skipped    configmap/of-a-job: it belongs to a pod or a Job
        skipped    endpoints/manual: no controller creates it again; copy it by hand if you need it
        skipped    lease.coordination.k8s.io/leader: its holder is gone
        skipped    pod/debug: no controller creates it again; copy it by hand if you need it
        skipped    pod/web-1-a: its controller creates a new one
        skipped    controllerrevision.apps/db-1: an old revision can block its workload
        skipped    workflow.example.com/ended: it looks like a job, and could run again; to create it anyway, name it with --only
        skipped    workflow.example.com/running: it looks like a job, and could run again; to create it anyway, name it with --only
        - events (1 skipped)
        skipped 11"#]]
    .assert_eq(&lines.collect::<Vec<_>>().join("\n"));
}

#[test]
fn a_custom_resource_that_could_run_a_job_again_returns_only_by_name() {
    let mut past = shop();
    add(&mut past, "Job/setup", owned_by("Database/db", json!({})));
    add(
        &mut past,
        "Workflow/a",
        json!({ "status": { "endTime": "" } }),
    );
    past.objects.remove(&id(CLAIM));
    let live = Live::default();
    assert_eq!(held(&past, &live, &Options::default()), ["Database/db"]);

    let is_created = |object, selector: &str| {
        let options = Options {
            only: vec![selector.parse().unwrap()],
            ..Options::default()
        };
        action(&past, &live, &options, object) == Action::Create
    };
    assert!(is_created("Database/db", "database/db") && is_created("Workflow/a", "workflow/a"));
    assert!(!is_created("Database/db", "databases") && !is_created("Workflow/a", "workflows"));
}

#[test]
fn every_kind_of_loss_holds_the_claim_its_workloads_and_all_custom_resources() {
    let mut past = shop();
    add(&mut past, "Deployment/reader", mounting("data-db-0"));
    let job = json!({ "spec": { "jobTemplate": mounting("data-db-0") } });
    add(&mut past, "CronJob/dump", job);
    // Its claims would be called `data-d-0` and so on.
    let other = json!({ "spec": { "volumeClaimTemplates": [{ "metadata": { "name": "data" } }] } });
    add(&mut past, "StatefulSet/d", other);

    for live in [
        Live::default(),
        with_volume(json!({ "spec": { "persistentVolumeReclaimPolicy": "Delete" } })),
        with_volume(json!({ "spec": { "claimRef": { "namespace": "other" } } })),
        with_volume(json!({ "spec": { "claimRef": null } })),
        with_volume(json!({ "metadata": { "deletionTimestamp": "2027-01-01T00:00:00Z" } })),
    ] {
        let expected = [
            "CronJob/dump",
            "Database/db",
            "Deployment/reader",
            CLAIM,
            "StatefulSet/db",
        ];
        assert_eq!(held(&past, &live, &Options::default()), expected);
        let text = report(&past, &live, &with_empty_volumes()).to_text();
        assert!(text.contains("data-db-0: its volume disk"), "{text}");
        assert!(!text.contains("held") && !text.contains("bind"), "{text}");
        let claim = copy(&past, &live, &with_empty_volumes(), CLAIM);
        assert_eq!(claim["spec"], json!({}));
    }
}

#[test]
fn a_claim_that_is_left_out_or_has_another_volume_holds_its_workloads() {
    let expected = ["Database/db", "StatefulSet/db"];
    let mut live = with_volume(json!({}));
    assert_eq!(
        held(&shop(), &live, &skipping("persistentvolumeclaims")),
        expected
    );

    add_live(&mut live, CLAIM, json!({ "spec": { "volumeName": "new" } }));
    assert_eq!(held(&shop(), &live, &Options::default()), expected);
    let text = report(&shop(), &live, &Options::default()).to_text();
    assert!(!text.contains("bind"), "{text}");
}

#[test]
fn a_volume_that_is_not_released_yet_is_not_replaced_by_an_empty_one() {
    let live = with_volume(json!({ "status": { "phase": "Bound" } }));
    let claim = action(&shop(), &live, &with_empty_volumes(), CLAIM);
    assert!(matches!(claim, Action::Refused(_)), "{claim:?}");
    assert!(held(&shop(), &live, &with_empty_volumes()).contains(&"StatefulSet/db".to_owned()));
}

#[test]
fn nothing_runs_without_its_secrets_and_policies_unless_they_are_skipped() {
    let everything = [
        "CronJob/bill",
        "Database/db",
        "Deployment/web",
        "ReplicaSet/web-1",
        "StatefulSet/db",
    ];
    let mut past = shop();
    let mut live = with_volume(json!({}));
    live.refusals.insert(id("Service/web"), "taken".into());
    past.unreadable.push((kind("Workflow"), "down".into()));
    assert!(held(&past, &live, &Options::default()).is_empty());
    assert!(!report(&past, &live, &Options::default()).is_complete());

    live.refusals.insert(id("NetworkPolicy/deny"), "no".into());
    assert_eq!(held(&past, &live, &Options::default()), everything);
    assert!(held(&past, &live, &skipping("networkpolicy/deny")).is_empty());

    let live = with_volume(json!({}));
    past.unreadable.push((kind("Secret"), "no key".into()));
    assert_eq!(held(&past, &live, &skipping("secret/one")), everything);
    assert!(held(&past, &live, &skipping("secrets")).is_empty());
}

#[test]
fn a_replica_set_returns_only_with_its_deployment() {
    let is_skipped = |live: &Live, options: &Options| {
        let action = action(&shop(), live, options, "ReplicaSet/web-1");
        matches!(action, Action::Skip(_))
    };
    let mut live = with_volume(json!({}));
    assert!(is_skipped(&live, &skipping("deployment.apps/web")));
    add_live(&mut live, "Deployment/web", json!({}));
    assert!(is_skipped(&live, &Options::default()));

    let mut past = shop();
    add(&mut past, "Deployment/web", mounting("data-db-0"));
    let held = held(&past, &Live::default(), &Options::default());
    assert!(held.contains(&"ReplicaSet/web-1".to_owned()), "{held:?}");
}

#[test]
fn the_report_names_fields_but_no_values_and_no_control_characters() {
    let mut live = with_volume(json!({}));
    let secret = json!({ "data": { "password": "bmV3" } });
    add_live(&mut live, "Secret/password", secret);
    live.refusals.insert(id("Service/web"), "a\n\x1b[2J".into());

    let report = report(&shop(), &live, &Options::default());
    let text = report.to_text();
    assert!(text.contains("differs    secret/password: not as in the past: data.password\n"));
    assert!(text.contains(r"refused    service/web: a\n\u{1b}[2J"));
    let both = text + &serde_json::to_string(&report).unwrap();
    assert!(!both.contains("bmV3") && !both.contains("c2VjcmV0"));
}

#[test]
fn owners_that_form_a_cycle_are_planned() {
    let mut past = Past::default();
    add(&mut past, "Secret/a", owned_by("Secret/b", json!({})));
    add(&mut past, "Secret/b", owned_by("Secret/a", json!({})));
    let action = action(&past, &Live::default(), &Options::default(), "Secret/a");
    assert_eq!(action, Action::Create);
}

#[test]
fn a_selector_must_match_something() {
    let check = |text: &str| shop().check_selector(&text.parse().unwrap()).is_ok();
    assert!(check("Secret") && check("secrets/password") && check("deployments.apps/web"));
    assert!(!check("secert") && !check("secret/web") && !check("deployment.batch"));
    assert!("secret/".parse::<Selector>().is_err());
}

#[test]
fn the_past_must_be_an_earlier_state_of_the_same_cluster() {
    let identity = |cluster: &str, revision| Identity {
        cluster: cluster.to_owned(),
        revision,
    };
    let live = identity("a", 10);
    assert!(check_identities(&identity("a", 9), &live).is_ok());
    assert!(check_identities(&identity("a", 10), &live).is_err());
    assert!(check_identities(&identity("a", 11), &live).is_err());
    assert!(check_identities(&identity("b", 9), &live).is_err());
}

#[test]
fn a_terminating_namespace_is_refused_on_either_side() {
    let active = object("Namespace/shop", &json!({}));
    let deleted = json!({ "metadata": { "deletionTimestamp": "2027-01-01T00:00:00Z" } });
    let terminating = object("Namespace/shop", &deleted);
    assert!(check_namespace(&active, None).is_ok());
    assert!(check_namespace(&active, Some(&active)).is_ok());
    assert!(check_namespace(&active, Some(&terminating)).is_err());
    assert!(check_namespace(&terminating, None).is_err());
}
