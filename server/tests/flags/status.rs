//! `metastore status` with running members of MetaStore and of etcd.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use metastore_harness::{Cluster, Engine, Spec, Target, retry};
use metastore_proto::etcdserverpb::alarm_request::AlarmAction;
use metastore_proto::etcdserverpb::{AlarmRequest, AlarmType};
use serde_json::{Value, json};

use crate::client_commands::{TARGETS, certificate_flags, run};
use crate::member;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the first report that has these values, given by JSON pointers.
async fn wait_for_report(line: &str, expected: Value) -> Result<Value> {
    retry(TIMEOUT, async || {
        let output = run(&format!("{line} -w json"))?;
        let report: Value = serde_json::from_str(&output.stdout).context(output.stderr)?;
        let code = if report["has_problems"] == true { 1 } else { 0 };
        assert_eq!(output.code, Some(code), "{report}");
        for (pointer, value) in expected.as_object().context("an object")? {
            ensure!(
                report.pointer(pointer) == Some(value),
                "{pointer}: {report}"
            );
        }
        Ok(report)
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_endpoint_shows_all_members_an_alarm_and_a_lost_quorum() -> Result<()> {
    for target in TARGETS {
        let spec = Spec::new(target, 2).with_client_tls().with_peer_tls();
        let mut cluster = Cluster::start(&spec).await?;
        let ca = cluster.ca().context("a CA")?;
        let flags = format!(
            "--endpoints={} --cacert={} {}",
            cluster.members()[0].client_url(),
            ca.file().display(),
            certificate_flags(&ca.issue("ann", &["client"])?)
        );
        let status = format!("status {flags}");
        let healthy = json!({
            "/has_problems": false, "/has_quorum": true, "/alarms": [], "/members/1/lag": 0,
            "/members/1/is_metastore": target != Target::Etcd,
        });
        let report = wait_for_report(&status, healthy).await?;
        // Two ports of each member, the client and the CA.
        assert_eq!(
            report["certificates"].as_array().map(Vec::len),
            Some(6),
            "{report}"
        );
        let findings = report["findings"].as_array().context("findings")?;
        let kinds = Vec::from_iter(findings.iter().map(|finding| finding["kind"].clone()));
        match target {
            Target::Etcd => assert_eq!(kinds, ["disk", "backup"], "{report}"),
            Target::MetaStore(_) => assert_eq!(kinds, ["backup"], "{report}"),
        }

        let alarm = AlarmRequest {
            action: AlarmAction::Activate.into(),
            member_id: cluster.members()[1].id(),
            alarm: AlarmType::Nospace.into(),
        };
        cluster.clients(0).await?.maintenance.alarm(alarm).await?;
        let full = json!({"/has_problems": true, "/findings/0/kind": "alarm"});
        wait_for_report(&status, full).await?;

        cluster.member(1).kill()?;
        let lost = json!({
            "/has_problems": true, "/has_quorum": false, "/leader": null, "/alarms": ["NOSPACE"],
            "/findings/0/kind": "quorum", "/members/0/revision": 1, "/members/1/size": null,
        });
        // The survivor may still take itself for the leader, and then its read waits.
        wait_for_report(&format!("{status} --command-timeout=1s"), lost).await?;
        if target != Target::Etcd {
            let lost = json!({"/has_leader": false, "/alarms": ["NOSPACE"]});
            wait_for_report(&format!("top --interval=1ms {flags}"), lost).await?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_age_of_backups_is_shown() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let backups = format!("--backup-dir={}", directory.path().display());
    let spec = member(Engine::Memory, &[&backups, "--backup-reserve-bytes=1Mi"]);
    let cluster = Cluster::start(&spec).await?;
    let status = format!("status --endpoints={}", cluster.members()[0].client_url());
    let expected = json!({"/members/0/has_backups": true, "/findings": [], "/members/0/metastore_version": env!("CARGO_PKG_VERSION")});
    let report = wait_for_report(&status, expected).await?;
    assert!(
        report["members"][0]["backup_age_seconds"].is_u64(),
        "{report}"
    );
    Ok(())
}
