//! What has changed since the deletion is overcome, or named. Each obstacle has its own namespace.

use anyhow::{Result, ensure};
use metastore_kubernetes_tests::{ApiServer, Key, LoopbackCluster, Store, wait_until};
use serde_json::{Value, json};

use super::shop::{self, DEFINITIONS, Report, Shop, expect_error};
use crate::TIMEOUT;

const KEY: Shop = Shop("key");
const RECREATED: Shop = Shop("recreated");
const ADDRESS: Shop = Shop("address");
const QUOTA: Shop = Shop("quota");
const WEBHOOK: Shop = Shop("webhook");
const VOLUME: Shop = Shop("volume");
const DEFINITION: Shop = Shop("definition");
const DAMAGED: Shop = Shop("damaged");
const DATABASE: &str = "database.example.com/db";

struct Scene<'a> {
    cluster: &'a LoopbackCluster,
    live: &'a ApiServer,
    past: &'a ApiServer,
}

#[test]
#[ignore = "needs the lab's binaries: it starts a control plane of its own"]
fn what_cannot_return_is_named() -> Result<()> {
    let mut cluster = LoopbackCluster::start(Store::MetaStore, Key::First)?;
    let shops = [
        KEY, RECREATED, ADDRESS, QUOTA, WEBHOOK, VOLUME, DEFINITION, DAMAGED,
    ];
    shop::create_all(&cluster.live, &shops)?;
    let revision = prepare_past(&cluster)?;
    shop::delete_all(&cluster.live, &shops)?;
    remove_definitions(&cluster.live)?;
    cluster.restart(Key::Second)?;

    let mut past = cluster.serve_past(revision, Key::Second)?;
    let report = KEY.undelete(&cluster, &past.server, &["--yes"])?;
    report.expect_failure()?;
    report.expect("unreadable", "secrets", "the key is retired")?;
    report.expect("held", DATABASE, "it waits for secrets")?;
    past.server.restart(Key::First)?;

    let past = &past.server;
    let scene = Scene {
        cluster: &cluster,
        live: &cluster.live,
        past,
    };
    scene.undelete(KEY, &[])?.expect_success()?;
    scene.in_a_new_namespace()?;
    scene.with_taken_addresses()?;
    scene.with_a_full_quota()?;
    scene.with_a_refusing_webhook()?;
    scene.with_a_deleted_volume()?;
    scene.without_a_definition()?;
    scene.with_an_unreadable_secret()?;
    let stranger = cluster.start_stranger()?;
    let output = cluster.undelete(&stranger.server, &["--namespace=default", "--yes"])?;
    expect_error(&output, "different clusters")?;
    drop(stranger);

    cluster.restart(Key::Second)?;
    shop::wait_for_garbage_collector(&cluster.live)?;
    for shop in [KEY, QUOTA, WEBHOOK, DEFINITION] {
        shop.wait_returned(&cluster.live, past)?;
    }
    RECREATED.wait_returned_except(&cluster.live, past, &["Database/db"])?;
    ADDRESS.wait_returned_except(&cluster.live, past, &["Service/web"])?;
    shop::list_everything(&cluster.live)
}

/// Returns a revision at which a conversion webhook is down, a CronJob is about to run, and one
/// Secret is unreadable.
fn prepare_past(cluster: &LoopbackCluster) -> Result<u64> {
    let live = &cluster.live;
    let metadata = json!({ "name": "one" });
    let gadget = json!({ "apiVersion": "example.com/v1", "kind": "Gadget", "metadata": metadata });
    live.apply(DEFINITION.0, &gadget.to_string())?;
    let webhook = json!({ "conversionReviewVersions": ["v1"], "clientConfig": unusable(live) });
    let convert = |conversion: Value| {
        let change = json!({ "spec": { "conversion": conversion } });
        patch(live, "crd/gadgets.example.com", &change, &[])
    };
    convert(json!({ "strategy": "Webhook", "webhook": webhook }))?;

    let status = json!({ "status": { "lastScheduleTime": "2020-02-29T00:00:00Z" } });
    let flags = ["--namespace", KEY.0, "--subresource=status"];
    let key = "/registry/secrets/damaged/broken";
    cluster.etcdctl(&["put", key, "k8s:enc:aescbc:v1:lost:x"])?;
    let revision = patch(live, "cronjob/bill", &status, &flags)?;
    cluster.etcdctl(&["del", key])?;
    wait_until("the Job of the missed schedule", TIMEOUT, || {
        let jobs = KEY.kubectl(live, &["get", "jobs", "--output=name"])?;
        Ok(jobs.contains("bill-").then_some(()))
    })?;
    convert(json!({ "strategy": "None", "webhook": null }))?;
    Ok(revision)
}

/// Removes the version in which the Databases were stored, and the whole definition of Gadgets.
fn remove_definitions(live: &ApiServer) -> Result<()> {
    let name = "crd/databases.example.com";
    let edit = |operations: Value, flags: &[&str]| {
        patch(live, name, &operations, &[flags, &["--type=json"]].concat())
    };
    let set = |path, value: Value| json!({ "op": "replace", "path": path, "value": value });
    let old = set("/spec/versions/0/storage", json!(false));
    let new = set("/spec/versions/1/storage", json!(true));
    edit(json!([old, new]), &[])?;
    let stored = set("/status/storedVersions", json!(["v1"]));
    edit(json!([stored]), &["--subresource=status"])?;
    edit(json!([{ "op": "remove", "path": "/spec/versions/0" }]), &[])?;
    live.kubectl(&["delete", "crd/gadgets.example.com"])
        .map(drop)
}

/// Returns the revision of the change.
fn patch(live: &ApiServer, object: &str, patch: &Value, flags: &[&str]) -> Result<u64> {
    let patch = format!("--patch={patch}");
    let output = "--output=jsonpath={.metadata.resourceVersion}";
    let command = ["patch", object, "--type=merge", &patch, output];
    Ok(live.kubectl(&[&command, flags].concat())?.parse()?)
}

/// Returns the address of a webhook that always fails: the API server does not trust itself.
fn unusable(live: &ApiServer) -> Value {
    json!({ "url": live.url() })
}

impl Scene<'_> {
    fn undelete(&self, shop: Shop, flags: &[&str]) -> Result<Report> {
        shop.undelete(self.cluster, self.past, &[flags, &["--yes"]].concat())
    }

    fn in_a_new_namespace(&self) -> Result<()> {
        RECREATED.create_database(self.live)?;
        let flags = ["--namespace", RECREATED.0];
        let change = json!({ "spec": { "size": 2 } });
        let version = patch(self.live, "database/db", &change, &flags)?;

        let report = self.undelete(RECREATED, &[])?;
        report.expect_success()?;
        report.expect("differs", DATABASE, "spec.size")?;
        let later = patch(self.live, "database/db", &json!({}), &flags)?;
        ensure!(later == version, "the existing Database was changed");
        Ok(())
    }

    fn with_taken_addresses(&self) -> Result<()> {
        let old = ADDRESS.objects(self.past)?["Service/web"]["spec"].clone();
        let with_address = json!({ "clusterIP": old["clusterIP"], "ports": [{ "port": 1 }] });
        let with_port = json!({ "type": "NodePort", "ports": old["ports"] });
        for spec in [with_address, with_port] {
            self.live
                .kubectl(&["delete", "service/taker", "--ignore-not-found"])?;
            let metadata = json!({ "name": "taker" });
            let taker = json!({ "apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec });
            self.live.apply("default", &taker.to_string())?;

            let report = self.undelete(ADDRESS, &[])?;
            report.expect_failure()?;
            report.expect("refused", "service/web", "already allocated")?;
        }
        let report = self.undelete(ADDRESS, &["--new-addresses"])?;
        report.expect("created", "service/web", "spec.ports")?;
        report.expect_success()
    }

    fn with_a_full_quota(&self) -> Result<()> {
        self.live.kubectl(&["create", "namespace", QUOTA.0])?;
        QUOTA.kubectl(self.live, &["create", "quota", "full", "--hard=secrets=0"])?;
        let is_counted = "--for=jsonpath={.status.used.secrets}=0";
        QUOTA.kubectl(
            self.live,
            &["wait", "quota/full", is_counted, "--timeout=5m"],
        )?;

        let report = self.undelete(QUOTA, &[])?;
        report.expect_failure()?;
        report.expect("refused", "secret/password", "exceeded quota")?;
        report.expect("held", DATABASE, "it waits for secret/password")?;
        QUOTA.kubectl(self.live, &["delete", "quota/full"])?;
        self.wait_undeleted(QUOTA)
    }

    fn with_a_refusing_webhook(&self) -> Result<()> {
        let rule = json!({
            "apiGroups": ["example.com"],
            "apiVersions": ["*"],
            "operations": ["CREATE"],
            "resources": ["databases"],
        });
        let configuration = json!({
            "apiVersion": "admissionregistration.k8s.io/v1",
            "kind": "ValidatingWebhookConfiguration",
            "metadata": { "name": "refuse" },
            "webhooks": [{
                "name": "refuse.example.com",
                "admissionReviewVersions": ["v1"],
                "sideEffects": "None",
                "clientConfig": unusable(self.live),
                "rules": [rule],
            }],
        });
        self.live.apply("default", &configuration.to_string())?;

        let report = self.undelete(WEBHOOK, &[])?;
        report.expect_failure()?;
        report.expect("refused", DATABASE, "refuse.example.com")?;
        report.expect("created", "secret/password", "without its owner")?;
        self.live
            .kubectl(&["delete", "validatingwebhookconfiguration/refuse"])?;
        self.wait_undeleted(WEBHOOK)
    }

    fn with_a_deleted_volume(&self) -> Result<()> {
        self.live.kubectl(&["delete", "persistentvolume/volume"])?;
        let report = self.undelete(VOLUME, &[])?;
        report.expect_failure()?;
        report.expect("held", "persistentvolumeclaim/data-db-0", "was deleted")?;
        report.expect("held", "statefulset.apps/db", "data-db-0")?;
        report.expect("held", DATABASE, "data-db-0")?;
        report.expect("created", "deployment.apps/web", "")?;
        let claims = VOLUME.kubectl(self.live, &["get", "pvc,sts,databases", "--output=name"])?;
        ensure!(claims.is_empty(), "{claims}");

        let report = self.undelete(VOLUME, &["--allow-empty-volumes"])?;
        report.expect("created", "statefulset.apps/db", "")?;
        report.expect_success()?;

        // The finalizer keeps the namespace Terminating.
        let finalizer = json!({ "metadata": { "finalizers": ["example.com/wait"] } });
        let flags = ["--namespace", VOLUME.0];
        patch(self.live, "configmap/settings", &finalizer, &flags)?;
        self.live
            .kubectl(&["delete", "namespace", VOLUME.0, "--wait=false"])?;
        let output = self.cluster.undelete(self.past, &flags)?;
        expect_error(&output, "is still Terminating")
    }

    fn without_a_definition(&self) -> Result<()> {
        let converted = DEFINITION.kubectl(self.past, &["get", "gadgets.v1.example.com"]);
        ensure!(converted.is_err(), "the conversion webhook works");
        let report = self.undelete(DEFINITION, &[])?;
        report.expect_failure()?;
        report.expect("refused", "gadget.example.com/one", "does not serve")?;

        let definition = DEFINITIONS.rsplit("---").next().unwrap_or_default();
        self.live.apply("default", definition)?;
        self.wait_undeleted(DEFINITION)?;
        DEFINITION
            .kubectl(self.live, &["get", "gadgets.v1.example.com/one"])
            .map(drop)
    }

    /// Follows the manual: the readable Secrets, then the rest, then the owners of the Secrets.
    fn with_an_unreadable_secret(&self) -> Result<()> {
        let report = self.undelete(DAMAGED, &[])?;
        report.expect_failure()?;
        report.expect("unreadable", "secrets", "damaged/broken")?;
        let report = self.undelete(DAMAGED, &["--only=secret/broken"])?;
        report.expect_failure()?;
        report.expect("unreadable", "secrets", "secret/broken")?;

        let password = ["--only=secret/password"];
        let report = self.undelete(DAMAGED, &password)?;
        report.expect("created", "secret/password", "without its owner")?;
        let report = self.undelete(DAMAGED, &["--skip=secrets"])?;
        report.expect("created", DATABASE, "")?;
        report.expect_success()?;
        self.undelete(DAMAGED, &password)?.expect_success()?;

        let field = |server, object, path| {
            let output = format!("--output=jsonpath={{{path}}}");
            DAMAGED.kubectl(server, &["get", object, &output])
        };
        let secret = "secret/password";
        let owner = field(self.live, secret, ".metadata.ownerReferences[0].uid")?;
        ensure!(
            owner == field(self.live, DATABASE, ".metadata.uid")?,
            "{owner}"
        );
        let data = field(self.live, secret, ".data")?;
        ensure!(data == field(self.past, secret, ".data")?, "{data}");
        Ok(())
    }

    /// Repeats the command until the API server has noticed that an obstacle is gone.
    fn wait_undeleted(&self, shop: Shop) -> Result<()> {
        wait_until("a complete run", TIMEOUT, || {
            Ok(self.undelete(shop, &[])?.expect_success().ok())
        })
    }
}
