//! An upgrade of the operator restarts no member: pods restart when the hash of their template changes.

use expect_test::expect;
use metastore_crd::{FailedTemplate, RolloutStatus};
use metastore_plan::build::template_hash;
use metastore_plan::rollout::{SpecState, defer_operator_change, template_revision};
use metastore_plan::{ClusterObject, TemplateRevision, TlsRollout};

use crate::common::cluster;
use crate::fixtures::STABLE;
use crate::pod_template::template;
use crate::text::observed;

/// Typical clusters. Between them they have every part of a template that a spec can add.
const SPECS: [(&str, &str); 10] = [
    ("defaults", ""),
    ("no TLS", "tls: {enabled: false}"),
    (
        "own Secrets",
        "tls: {secrets: {server: a, peer: b, operator: c}, client: {plaintext: true}}",
    ),
    (
        "cert-manager",
        "tls: {certManager: {clientIssuer: {name: web}, peerIssuer: {name: inner, kind: ClusterIssuer}}}",
    ),
    ("signed tokens", "auth: {jwt: {}}"),
    (
        "memory engine",
        "engine: Memory, quotaBackendBytes: 1073741824, resources: {limits: {memory: 4Gi}}",
    ),
    (
        "compaction",
        "autoCompaction: {mode: Periodic, retention: 1h}, extraArgs: {log-level: debug}",
    ),
    (
        "scheduling",
        "scheduling: {nodes: Required, nodeSelector: {disk: ssd}, priorityClassName: high, \
         tolerations: [{key: etcd, operator: Exists}]}",
    ),
    (
        "pods",
        "pod: {labels: {team: shop}, annotations: {note: a}, imagePullSecrets: [{name: registry}], \
         terminationGracePeriodSeconds: 60}",
    ),
    (
        "another domain and image",
        "clusterDomain: k8s.example, image: 'registry.example/own:1.0.0'",
    ),
];

/// Returns the hash of a cluster that the released operator has created.
fn released_hash(cluster: ClusterObject) -> String {
    template_hash(&ClusterObject {
        template_revision: TemplateRevision::FixedInitResources,
        ..cluster
    })
}

fn hash(spec: &str) -> String {
    released_hash(cluster(&format!("{{version: 1.0.0, {spec}}}")))
}

#[test]
fn template_hashes_equal_those_of_the_released_operator() {
    let mut lines = SPECS
        .map(|(name, spec)| format!("{} {name}", hash(spec)))
        .to_vec();
    for (name, tls_rollout) in [
        ("TLS is being enabled", TlsRollout::WaitingForCertificates),
        ("TLS is accepted", TlsRollout::InProgress),
    ] {
        let cluster = ClusterObject {
            tls_rollout,
            ..cluster("{version: 1.0.0}")
        };
        lines.push(format!("{} {name}", released_hash(cluster)));
    }
    expect![[r#"
        e4282a0c32b72a60 defaults
        dfd58931ca48105f no TLS
        c204bead050bc2ab own Secrets
        e1bca7375fe420a9 cert-manager
        ef14de0c05b30c02 signed tokens
        cae6992d7a7791f8 memory engine
        227a5b53a9e205e6 compaction
        d79806b398e73ca8 scheduling
        a4ed8fba72996379 pods
        8b5432e50494ea9e another domain and image
        dfd58931ca48105f TLS is being enabled
        8fde6ae020f9a9f9 TLS is accepted"#]]
    .assert_eq(&lines.join("\n"));
}

#[test]
fn template_hashes_of_new_clusters_equal_those_of_0d5b666() {
    let line = |(name, spec)| {
        let cluster = cluster(&format!("{{version: 1.0.0, {spec}}}"));
        format!("{} {name}", template_hash(&cluster))
    };
    expect![[r#"
        043b05711cf1d9f0 defaults
        0044aef725ec11b9 no TLS
        740b27dd44e95b1f own Secrets
        b8d1f0f22ae5bfec cert-manager
        0aa19a1cc1453cf2 signed tokens
        fa1f78c79e725b9d memory engine
        5161a2b37c332bf0 compaction
        990f271e9eb40a93 scheduling
        4f2037a37ca0f379 pods
        27515fefc9bcfe06 another domain and image"#]]
    .assert_eq(&SPECS.map(line).join("\n"));
}

/// The hashes are those of commit 1f7b0e9, for the specs "defaults" and "memory engine".
#[test]
fn init_containers_keep_their_resources_until_the_spec_requests_another_template() {
    let desired = |spec: &str, current: Option<&str>, rollout: &RolloutStatus| {
        let mut cluster = cluster(&format!("{{version: 1.0.0, {spec}}}"));
        cluster.template_revision = template_revision(&cluster, current, rollout);
        template_hash(&cluster)
    };
    let none = RolloutStatus::default();
    for (spec, released) in [("", "e4282a0c32b72a60"), (SPECS[5].1, "cae6992d7a7791f8")] {
        // A backup tool may have restored the cluster without its status.
        assert_eq!(desired(spec, Some(released), &none), released);
        let scaled = format!("replicas: 5, {spec}");
        assert_eq!(desired(&scaled, Some(released), &none), released);
        let recorded = RolloutStatus {
            template: Some(released.into()),
            ..none.clone()
        };
        // The StatefulSet is being recreated, or a change is taken back.
        assert_eq!(desired(spec, None, &recorded), released);
        assert_eq!(desired(spec, Some("changed"), &recorded), released);
        // A change that has failed is not tried again.
        let failed = RolloutStatus {
            failed: Some(FailedTemplate {
                template: released.into(),
                member: "orders-2".into(),
                message: String::new(),
            }),
            ..none.clone()
        };
        assert_eq!(desired(spec, Some("former"), &failed), released);

        assert_ne!(desired(spec, None, &none), released);
        let changed = format!("image: other, {spec}");
        let of_new_cluster = desired(&changed, None, &none);
        assert_eq!(desired(&changed, Some(released), &recorded), of_new_cluster);
    }
}

/// Commit 3026a6d creates another template for `zones: Required`.
#[test]
fn clusters_of_the_released_operator_keep_their_template_until_their_spec_changes() {
    let released = "790d2d56a3bf1b60";
    let scheduling = "nodes: Required, zones: Required, nodeSelector: {disk: ssd}, priorityClassName: high, \
                      tolerations: [{key: etcd, operator: Exists}]";
    let spec = |more: &str| {
        let spec = format!("{{version: 1.0.0, scheduling: {{{scheduling}}}{more}}}");
        cluster(&spec)
    };
    let next_pass = |cluster: ClusterObject, state: SpecState, rollout: Option<RolloutStatus>| {
        let mut observed = observed(STABLE);
        observed.template = template_hash(&cluster);
        observed.cluster = cluster;
        if let Some(set) = &mut observed.set {
            set.template = released.into();
        }
        // What the released operator has recorded.
        observed.record.rollout = rollout.unwrap_or_else(|| RolloutStatus {
            template: Some(released.into()),
            operator: Some("0.1.0 registry.example/metastore".into()),
            wanted: Some(released.into()),
            ..RolloutStatus::default()
        });
        // The new operator may have the same version and image.
        defer_operator_change(observed, "0.1.0", state)
    };
    let first = next_pass(spec(""), SpecState::Unchanged, None);
    assert_eq!(first.template, released);
    let next = next_pass(spec(""), SpecState::Unchanged, Some(first.record.rollout));
    assert_eq!(next.template, released);

    let changed = spec(", extraArgs: {log-level: debug}");
    let desired = template_hash(&changed);
    let next = next_pass(changed, SpecState::Changed, Some(next.record.rollout));
    assert_eq!(next.template, desired);
}

#[test]
fn the_password_port_requires_authentication_from_the_next_change_on() {
    let mut cluster =
        cluster("{version: 1.0.0, auth: {enabled: true}, tls: {client: {passwordPort: true}}}");
    cluster.has_enabled_auth = true;
    cluster.template_revision = TemplateRevision::OpenPasswordPort;
    let released = template_hash(&cluster);
    expect!["6386094f9e592417"].assert_eq(&released);
    let mut variable = |version: &str| {
        cluster.spec.version = version.into();
        cluster.template_revision =
            template_revision(&cluster, Some(&released), &RolloutStatus::default());
        template(&cluster)["spec"]["containers"][1]["env"][0]["name"].clone()
    };
    assert!(variable("1.0.0").is_null());
    assert_eq!(variable("1.0.1"), "METASTORE_PROXY_REQUIRE_AUTH");
}
