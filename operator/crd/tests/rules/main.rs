//! The validation rules, evaluated like in the API server: first defaults are applied, then every rule, for an update
//! also with the old object.

// A panic is how a test fails.
#![allow(clippy::unwrap_used)]

mod backups;
mod quotas;

use std::sync::LazyLock;

use expect_test::{Expect, expect};
use kube_cel::{CompiledSchema, ValidationError, Validator, apply_defaults, compile_schema};
use serde_json::{Value, json};

/// The kind, the schema and the rules of each definition. Compiling the rules takes far longer than a check.
static SCHEMAS: LazyLock<Vec<(Value, Value, CompiledSchema)>> = LazyLock::new(|| {
    let compile = |(_, definition): (_, Value)| {
        let spec = &definition["spec"];
        let schema = &spec["versions"][0]["schema"]["openAPIV3Schema"];
        (
            spec["names"]["kind"].clone(),
            schema.clone(),
            compile_schema(schema),
        )
    };
    metastore_crd::definitions()
        .into_iter()
        .map(compile)
        .collect()
});

/// Checks an object, or an update if `text` contains two objects separated by `---`.
fn check(kind: &str, text: &str, expected: Expect) {
    expected.assert_eq(&validate("orders", kind, text));
}

fn check_cluster(text: &str, expected: Expect) {
    check("MetaStoreCluster", text, expected);
}

/// Returns the result for an object of that name: accepted, or the violated rules.
fn validate(name: &str, kind: &str, text: &str) -> String {
    let object = |spec| json!({ "metadata": { "name": name }, "spec": yaml(spec) });
    let errors = match text.split_once("---") {
        Some((old, new)) => violations(kind, Some(&object(old)), &object(new)),
        None => violations(kind, None, &object(text)),
    };
    let lines = errors.iter().map(|error| {
        let path = error.field_path.trim_start_matches('.');
        format!("{path}: {}", error.message)
    });
    let lines = lines.reduce(|all, line| format!("{all}\n{line}"));
    lines.unwrap_or_else(|| "accepted".to_owned())
}

fn yaml(text: &str) -> Value {
    serde_yaml::from_str(text).unwrap()
}

fn violations(kind: &str, old: Option<&Value>, new: &Value) -> Vec<ValidationError> {
    let (_, schema, rules) = SCHEMAS.iter().find(|(name, ..)| name == kind).unwrap();
    let old = old.map(|old| apply_defaults(schema, old));
    let result =
        Validator::new().validate_compiled(rules, &apply_defaults(schema, new), old.as_ref());
    result.err().map(Vec::from_iter).unwrap_or_default()
}

#[test]
fn a_cluster_needs_nothing_but_a_version() {
    check_cluster("{version: 1.4.2}", expect!["accepted"]);
}

#[test]
fn cluster_names_must_be_valid_service_names() {
    let validate = |name: &str| validate(name, "MetaStoreCluster", "{version: 1.4.2}");
    assert_eq!(validate("o-2"), "accepted");
    for name in ["2-orders", "orders.shop", "o".repeat(41).as_str()] {
        expect![
            ": the name may have 40 characters, begins with a letter and has no dot: members and services are named after it"
        ].assert_eq(&validate(name));
    }
}

#[test]
fn the_cluster_domain_cannot_be_changed_or_removed() {
    check_cluster(
        "{version: 1.4.2, clusterDomain: example.org}\n---\n{version: 1.4.2}",
        expect![
            "spec.clusterDomain: the cluster domain cannot be changed: members know each other by names in it"
        ],
    );
    check_cluster(
        "{version: 1.4.2, clusterDomain: cluster.local.}",
        expect!["spec.clusterDomain: not a domain such as cluster.local"],
    );
}

#[test]
fn versions_move_by_one_minor() {
    let rejected = "spec.version: one minor version at a time, and no other major version";
    for (from, to, expected) in [
        ("1.4.2", "1.5.0", "accepted"),
        ("1.5.0", "1.4.2", "accepted"),
        ("1.4.2", "1.6.0", rejected),
        ("1.4.2", "2.4.2", rejected),
    ] {
        let change = format!("{{version: {from}}}\n---\n{{version: {to}}}");
        let actual = validate("orders", "MetaStoreCluster", &change);
        assert_eq!(actual, expected, "{from} to {to}");
    }
}

#[test]
fn the_engine_cannot_be_changed_or_removed() {
    check_cluster(
        "{version: 1.4.2, engine: Memory}\n---\n{version: 1.4.2, engine: RocksDB}",
        expect!["spec.engine: the engine cannot be changed"],
    );
    check_cluster(
        "{version: 1.4.2, engine: Memory}\n---\n{version: 1.4.2}",
        expect!["spec.engine: the engine cannot be changed"],
    );
}

#[test]
fn volumes_can_have_any_positive_size() {
    check_cluster(
        "{version: 1.4.2, storage: {size: 10Gi}}\n---\n{version: 1.4.2, storage: {size: 9Gi}}",
        expect!["accepted"],
    );
    check_cluster(
        "{version: 1.4.2, storage: {size: much}}",
        expect!["spec.storage.size: not a size such as 8Gi"],
    );
    check_cluster(
        "{version: 1.4.2, storage: {size: '0'}}",
        expect!["spec.storage.size: not a size such as 8Gi"],
    );
}

#[test]
fn the_version_and_the_domain_can_be_corrected_until_a_member_starts() {
    let (wrong, right) = (
        "{version: 9.4.2, clusterDomain: example.org}",
        "{version: 1.4.2}",
    );
    let change = |status: Value| validate_with_status(wrong, right, &status);
    assert_eq!(change(json!({ "ready": "0/3" })), "accepted");
    for started in [
        json!({ "ready": "0/3", "volumes": [{ "ordinal": 0, "id": "a" }] }),
        json!({ "ready": "0/3", "clusterId": "6f1c" }),
        // The volumes may contain data that no operator has observed yet.
        json!({ "observedGeneration": -1 }),
    ] {
        assert_ne!(change(started), "accepted");
    }
}

#[test]
fn tls_can_be_corrected_until_a_member_uses_it() {
    let wrong =
        "{version: 1.4.2, tls: {certManager: {clientIssuer: {name: a}, peerIssuer: {name: b}}}}";
    for right in [
        "{version: 1.4.2}",
        "{version: 1.4.2, tls: {enabled: false}}",
    ] {
        assert_eq!(
            validate_with_status(wrong, right, &json!({ "tlsPending": true })),
            "accepted"
        );
        assert_ne!(validate_with_status(wrong, right, &json!({})), "accepted");
    }
}

#[test]
fn a_retention_is_accepted_only_if_members_accept_it() {
    let is_accepted = |retention: &str| {
        let spec = format!(
            "{{version: 1.4.2, autoCompaction: {{mode: Periodic, retention: '{retention}'}}}}"
        );
        validate("orders", "MetaStoreCluster", &spec) == "accepted"
    };
    for retention in ["0", "1000", "24h", "1h30m", "1.5h", "500ms"] {
        assert!(is_accepted(retention), "{retention}");
    }
    for retention in [
        "1d",
        "1w",
        "1H",
        "1 h",
        "h",
        "-1",
        "1.5",
        "9999999h",
        "99999999999999999999",
    ] {
        assert!(!is_accepted(retention), "{retention}");
    }
}

#[test]
fn the_bootstrap_data_can_only_be_corrected_until_they_are_complete() {
    let restored = "{version: 1.4.2, bootstrap: {restore: {backupName: monday}}}";
    check_cluster(&format!("{restored}\n---\n{restored}"), expect!["accepted"]);
    check_cluster(
        &format!("{restored}\n---\n{{version: 1.4.2}}"),
        expect![": bootstrap can be removed as soon as status.clusterId exists"],
    );
    check_cluster(
        &format!("{{version: 1.4.2}}\n---\n{restored}"),
        expect![
            "spec: bootstrap belongs to the beginning of a cluster: neither add nor remove it; restore a backup into a new one"
        ],
    );
    check_cluster(
        &format!("{restored}\n---\n{}", restored.replace("monday", "friday")),
        expect!["accepted"],
    );
    let recorded = json!({ "volumes": [{ "ordinal": 0, "id": "a" }] });
    expect!["bootstrap belongs to the beginning of a cluster; restore a backup into a new one"]
        .assert_eq(&validate_with_status(
            restored,
            &restored.replace("monday", "friday"),
            &recorded,
        ));
}

/// Otherwise its manifest could not create the cluster again with its retained volumes.
#[test]
fn the_bootstrap_data_can_be_removed_when_the_cluster_has_them() {
    let restored = "{version: 1.4.2, bootstrap: {restore: {backupName: monday}}}";
    let change = |before: &str, after: &str| {
        validate_with_status(before, after, &json!({ "clusterId": "6f1c2a3b4d5e6f70" }))
    };
    assert_eq!(change(restored, "{version: 1.4.2}"), "accepted");
    expect!["bootstrap belongs to the beginning of a cluster: neither add nor remove it; restore a backup into a new one"]
        .assert_eq(&change("{version: 1.4.2}", restored));
    expect!["bootstrap belongs to the beginning of a cluster; restore a backup into a new one"]
        .assert_eq(&change(restored, &restored.replace("monday", "friday")));
}

#[test]
fn bootstrap_accepts_one_source_of_data() {
    let migrated = "migrate: {endpoints: ['http://etcd:2379']}";
    check_cluster(
        &format!("{{version: 1.4.2, bootstrap: {{{migrated}}}}}"),
        expect!["accepted"],
    );
    let both = format!("{migrated}, restore: {{backupName: monday}}");
    for bootstrap in ["", &both] {
        check_cluster(
            &format!("{{version: 1.4.2, bootstrap: {{{bootstrap}}}}}"),
            expect!["spec.bootstrap: name one thing to begin with: restore or migrate"],
        );
    }
}

#[test]
fn flags_that_other_fields_determine_are_rejected() {
    check_cluster(
        "{version: 1.4.2, extraArgs: {max-request-bytes: '10485760', log-level: debug}}",
        expect!["accepted"],
    );
    for flag in [
        "initial-cluster: 'a=b'",
        "--log-level: debug",
        "strict-reconfig-check: 'false'",
        "max-learners: '0'",
        "prefix-quota-keys: /a/=1",
        "version: 'true'",
    ] {
        check_cluster(
            &format!("{{version: 1.4.2, extraArgs: {{{flag}}}}}"),
            expect![
                "spec.extraArgs: name, version, addresses, folders, membership, quotas, certificates and engine are set by the operator from other fields"
            ],
        );
    }
}

#[test]
fn authentication_requires_tls() {
    check_cluster(
        "{version: 1.4.2, auth: {enabled: true}}",
        expect!["accepted"],
    );
    check_cluster(
        "{version: 1.4.2, auth: {enabled: true}, tls: {enabled: false}}",
        expect!["spec: auth needs tls: passwords would pass in the clear"],
    );
}

#[test]
fn a_signing_method_without_generated_keys_requires_a_secret() {
    for (jwt, expected) in [
        ("{}", expect!["accepted"]),
        ("{signMethod: HS512, ttlSeconds: 60}", expect!["accepted"]),
        ("{signMethod: ES256, secretName: app}", expect!["accepted"]),
        (
            "{signMethod: ES256}",
            expect![
                "spec.auth.jwt: the operator makes keys for HS256, HS384 and HS512 alone: name a Secret with a key for this method"
            ],
        ),
    ] {
        let cluster = format!("{{version: 1.4.2, auth: {{jwt: {jwt}}}}}");
        check_cluster(&cluster, expected);
    }
    check_cluster(
        "{version: 1.4.2, auth: {jwt: {}}, extraArgs: {auth-token-ttl: '60'}}",
        expect!["accepted"],
    );
    check_cluster(
        "{version: 1.4.2, auth: {jwt: {}}, extraArgs: {auth-token: simple}}",
        expect!["spec: auth.jwt says which tokens members give: take auth-token out of extraArgs"],
    );
}

#[test]
fn certificates_have_one_source() {
    check_cluster(
        "{version: 1.4.2, tls: {secrets: {server: a, peer: b, operator: c}, certManager: {clientIssuer: {name: a}, peerIssuer: {name: b}}}}",
        expect![
            "spec.tls: certificates come from cert-manager or from secrets of your own, not from both"
        ],
    );
}

#[test]
fn tls_can_be_enabled_with_plaintext_clients_and_never_disabled() {
    let plain = "{version: 1.4.2, tls: {enabled: false}}";
    for enabled in ["", ", tls: {enabled: true}"] {
        check_cluster(
            &format!("{plain}\n---\n{{version: 1.4.2{enabled}}}"),
            expect![
                "spec.tls: turn TLS on together with client.plaintext, or clients are cut off; take that back when all have certificates"
            ],
        );
    }
    for source in ["", ", secrets: {server: a, peer: b, operator: c}"] {
        let enabled = format!("{{version: 1.4.2, tls: {{client: {{plaintext: true}}{source}}}}}");
        check_cluster(&format!("{plain}\n---\n{enabled}"), expect!["accepted"]);
        let finished = enabled.replace("plaintext: true", "plaintext: false");
        check_cluster(&format!("{enabled}\n---\n{finished}"), expect!["accepted"]);
    }
    check_cluster(
        &format!("{{version: 1.4.2}}\n---\n{plain}"),
        expect![
            "spec.tls.enabled: TLS cannot be turned off again: restore a backup into a new cluster"
        ],
    );
}

/// Returns the result for a change of a cluster whose status has these fields.
fn validate_with_status(before: &str, after: &str, status: &Value) -> String {
    validate_update("MetaStoreCluster", before, after, status)
}

fn validate_update(kind: &str, before: &str, after: &str, status: &Value) -> String {
    let object =
        |spec| json!({ "metadata": { "name": "orders" }, "spec": yaml(spec), "status": status });
    let errors = violations(kind, Some(&object(before)), &object(after));
    errors
        .first()
        .map_or("accepted", |error| &error.message)
        .to_owned()
}

#[test]
fn the_source_of_certificates_changes_only_if_the_current_one_is_recorded() {
    let generated = "{version: 1.4.2}";
    let provided = "{version: 1.4.2, tls: {secrets: {server: a, peer: b, operator: c}}}";
    let issued =
        "{version: 1.4.2, tls: {certManager: {clientIssuer: {name: a}, peerIssuer: {name: b}}}}";
    let other = issued.replace("name: b", "name: b, group: example.com");
    let recorded = json!({ "certificateIssuer": { "present": { "number": 0 } } });
    for (before, after) in [
        (generated, provided),
        (provided, generated),
        (provided, issued),
        (issued, generated),
        (issued, other.as_str()),
    ] {
        expect!["the source of certificates can change as soon as the members use TLS and status.certificateIssuer has the current one"]
            .assert_eq(&validate_with_status(before, after, &json!({})));
        assert_eq!(validate_with_status(before, after, &recorded), "accepted");
    }
}

#[test]
fn the_names_in_certificates_and_those_of_secrets_can_always_change() {
    let change = |before: &str, from: &str, to: &str| {
        let change = format!("{before}\n---\n{}", before.replace(from, to));
        validate("orders", "MetaStoreCluster", &change)
    };
    let provided = "{version: 1.4.2, tls: {secrets: {server: a, peer: b, operator: c}}}";
    assert_eq!(change(provided, "server: a", "server: d"), "accepted");
    let names = "1.4.2, tls: {extraSans: [orders.example.com], client: {plaintext: true}}";
    assert_eq!(change("{version: 1.4.2}", "1.4.2", names), "accepted");
    let issued =
        "{version: 1.4.2, tls: {certManager: {clientIssuer: {name: a}, peerIssuer: {name: b}}}}";
    let defaults = "name: a, kind: Issuer, group: cert-manager.io";
    assert_eq!(change(issued, "name: a", defaults), "accepted");
    // Without TLS the members have no certificates.
    let plain = issued.replace("tls: {", "tls: {enabled: false, ");
    assert_eq!(change(&plain, "name: a", "name: c"), "accepted");
}

#[test]
fn extra_sans_must_be_dns_names_or_ip_addresses() {
    let check_each = |names: &str, expected: Expect| {
        for name in names.split(", ") {
            let cluster = format!("{{version: 1.4.2, tls: {{extraSans: ['{name}']}}}}");
            expected.assert_eq(&validate("orders", "MetaStoreCluster", &cluster));
        }
    };
    check_each(
        "orders, *.Example.com, 10.0.0.1, ::, ::1, 2001:db8::1:0, 1:2:3:4:5:6:7:8",
        expect!["accepted"],
    );
    check_each(
        "größe.de, my host, a., *, a:2379, https://a, 1::2::3, 1:2:3:4::5:6:7:8",
        expect![
            "spec.tls.extraSans: a certificate has names such as orders.example.com or *.example.com, and IP addresses, all without a port"
        ],
    );
}

#[test]
fn labels_and_annotations_must_be_valid_in_kubernetes() {
    for (object, field) in [
        ("clientService", "annotations"),
        ("pod", "annotations"),
        ("pod", "labels"),
        ("monitoring", "labels"),
        ("scheduling", "nodeSelector"),
    ] {
        let validate = |entry: &str| {
            let cluster = format!("{{version: 1.4.2, {object}: {{{field}: {{{entry}}}}}}}");
            validate("orders", "MetaStoreCluster", &cluster)
        };
        let rejected = |reason: &str| format!("spec.{object}.{field}: {reason}");
        assert_eq!(validate("example.com/team: a-b_c.D"), "accepted");
        assert_eq!(
            validate("my team: a"),
            rejected("a key is not a name such as team or example.com/team")
        );
        let expected = match field {
            "annotations" => "accepted".to_owned(),
            _ => rejected(
                "a value of a label has letters and digits, and only between them also '-', '_' and '.'",
            ),
        };
        assert_eq!(validate("team: a b"), expected);
    }
}

#[test]
fn load_balancer_settings_require_the_type_and_keep_the_class() {
    let check = |before: &str, after: &str, expected: Expect| {
        let spec = |service: &str| format!("{{version: 1.4.2, clientService: {{{service}}}}}");
        let change = format!("{}\n---\n{}", spec(before), spec(after));
        expected.assert_eq(&validate("orders", "MetaStoreCluster", &change));
    };
    let (plain, internal) = (
        "type: LoadBalancer",
        "type: LoadBalancer, loadBalancerClass: a",
    );
    check("", internal, expect!["accepted"]);
    check(internal, "type: ClusterIP", expect!["accepted"]);
    for (before, after) in [
        (plain, internal),
        (internal, plain),
        (internal, "type: LoadBalancer, loadBalancerClass: b"),
    ] {
        check(
            before,
            after,
            expect![
                "spec.clientService: Kubernetes cannot change the class of a load balancer: set another type first"
            ],
        );
    }
    for field in [
        "loadBalancerClass: a",
        "loadBalancerSourceRanges: [10.0.0.0/8]",
    ] {
        check(
            "",
            field,
            expect![
                "spec.clientService: loadBalancerClass and loadBalancerSourceRanges need the type LoadBalancer"
            ],
        );
    }
}

#[test]
fn environment_variables_set_no_flags() {
    let check = |name: &str, expected: Expect| {
        let cluster = format!("{{version: 1.4.2, pod: {{env: [{{name: {name}, value: a}}]}}}}");
        expected.assert_eq(&validate("orders", "MetaStoreCluster", &cluster));
    };
    check("TZ", expect!["accepted"]);
    for name in ["ETCD_NAME", "POD_NAME"] {
        check(
            name,
            expect!["spec.pod.env: set flags in extraArgs; POD_NAME is the operator's"],
        );
    }
}

#[test]
fn labels_of_the_operator_cannot_be_set() {
    check_cluster(
        "{version: 1.4.2, pod: {labels: {team: orders}}}",
        expect!["accepted"],
    );
    check_cluster(
        "{version: 1.4.2, pod: {labels: {metastore.io/cluster: other}}}",
        expect![
            "spec.pod.labels: labels under metastore.io/, and name, instance, version and managed-by under app.kubernetes.io/, are the operator's"
        ],
    );
}

#[test]
fn clients_are_selected_by_labels_or_addresses() {
    let pods = "podSelector: {matchLabels: {app: shop}}";
    let addresses = "ipBlock: {cidr: 10.0.0.0/24}";
    let clients = |peer: &str| {
        format!("{{version: 1.4.2, networkPolicy: {{enabled: true, clients: [{{{peer}}}]}}}}")
    };
    let all_namespaces = format!("{pods}, namespaceSelector: {{}}");
    for peer in [pods, &all_namespaces, addresses] {
        check_cluster(&clients(peer), expect!["accepted"]);
    }
    for peer in ["", &format!("{pods}, {addresses}")] {
        check_cluster(
            &clients(peer),
            expect![
                "spec.networkPolicy.clients: name pods by podSelector and namespaceSelector, or addresses by ipBlock"
            ],
        );
    }
}

#[test]
fn a_task_has_one_action_and_is_immutable() {
    let rejected = "spec: name one of defragment, compact, moveLeader, replaceMember, restore, recoverQuorum, detachCopy";
    for (actions, expected) in [
        ("moveLeader: {ordinal: 1}", "accepted"),
        ("detachCopy: {}", "accepted"),
        ("", rejected),
        ("defragment: {}, compact: {keepRevisions: 10}", rejected),
        ("detachCopy: {}, defragment: {}", rejected),
    ] {
        let task = format!("{{clusterName: orders, {actions}}}");
        let actual = validate("orders", "MetaStoreTask", &task);
        assert_eq!(actual, expected, "{actions}");
    }
    check(
        "MetaStoreTask",
        "{clusterName: orders, defragment: {}}\n---\n{clusterName: orders, moveLeader: {ordinal: 1}}",
        expect!["spec: a task is done once; create another one"],
    );
}

#[test]
fn the_name_of_a_user_cannot_be_changed() {
    for change in [
        "{clusterName: orders}\n---\n{clusterName: orders, userName: client}",
        "{clusterName: orders, userName: client}\n---\n{clusterName: orders}",
        "{clusterName: orders, userName: client}\n---\n{clusterName: orders, userName: ann}",
    ] {
        check(
            "MetaStoreUser",
            change,
            expect!["spec: a user keeps its name"],
        );
    }
    check(
        "MetaStoreUser",
        "{clusterName: orders, userName: client}\n---\n{clusterName: orders, userName: client, roles: [app]}",
        expect!["accepted"],
    );
}

#[test]
fn the_certificate_of_a_user_is_in_a_secret_with_a_valid_name() {
    check(
        "MetaStoreUser",
        "{clusterName: orders, certificateSecretName: orders-ann.v1}",
        expect!["accepted"],
    );
    check(
        "MetaStoreUser",
        "{clusterName: orders, certificateSecretName: billing/Ann}",
        expect!["spec.certificateSecretName: not a name for a Secret, such as orders-ann"],
    );
}

#[test]
fn the_certificate_of_a_user_can_be_in_another_namespace() {
    let user = |fields: &str| format!("{{clusterName: orders, {fields}}}");
    check(
        "MetaStoreUser",
        &user("certificateSecretName: orders-ann, certificateSecretNamespace: billing-eu"),
        expect!["accepted"],
    );
    check(
        "MetaStoreUser",
        &user("certificateSecretName: orders-ann, certificateSecretNamespace: billing.eu"),
        expect!["spec.certificateSecretNamespace: not a name of a namespace, such as billing"],
    );
    check(
        "MetaStoreUser",
        &user("certificateSecretNamespace: billing"),
        expect!["spec: certificateSecretNamespace belongs to certificateSecretName"],
    );
}

#[test]
fn a_permission_has_either_a_key_or_a_prefix() {
    check(
        "MetaStoreRole",
        "{clusterName: orders, permissions: [{grant: Read, prefix: ''}, {grant: Write, key: a, rangeEnd: b}]}",
        expect!["accepted"],
    );
    check(
        "MetaStoreRole",
        "{clusterName: orders, permissions: [{grant: Read}]}",
        expect!["spec.permissions[0]: name a key or a prefix"],
    );
    check(
        "MetaStoreRole",
        "{clusterName: orders, permissions: [{grant: Read, prefix: a, rangeEnd: b}]}",
        expect!["spec.permissions[0]: rangeEnd belongs to a key"],
    );
}

#[test]
fn extra_metadata_may_have_recommended_labels_that_the_operator_does_not_set() {
    let is_accepted = |metadata: &str| {
        let specs = [
            format!("pod: {metadata}"),
            format!("extraMetadata: {{claims: {metadata}}}"),
        ];
        specs.map(|spec| {
            let spec = format!("{{version: 1.4.2, {spec}}}");
            validate("orders", "MetaStoreCluster", &spec) == "accepted"
        })
    };
    assert_eq!(
        is_accepted("{labels: {app.kubernetes.io/part-of: shop}}"),
        [true; 2]
    );
    assert_eq!(
        is_accepted("{labels: {app.kubernetes.io/name: shop}}"),
        [false; 2]
    );
    assert_eq!(
        is_accepted("{annotations: {metastore.io/kept: 'true'}}"),
        [false; 2]
    );
}

#[test]
fn clients_without_certificates_need_passwords() {
    let port = "version: 1.4.2, tls: {client: {passwordPort: true}}";
    let with_auth = format!("{{{port}, auth: {{enabled: true}}}}");
    check_cluster(&with_auth, expect!["accepted"]);
    check_cluster(
        &format!("{{{port}}}"),
        expect![
            "spec: tls.client.passwordPort needs auth.enabled: any client could read and change all data"
        ],
    );
}

#[test]
fn ports_of_nodes_need_a_service_that_has_them() {
    check_cluster(
        "{version: 1.4.2, clientService: {type: NodePort, nodePort: 30079, externalTrafficPolicy: Local}}",
        expect!["accepted"],
    );
    check_cluster(
        "{version: 1.4.2, clientService: {nodePort: 30079}}",
        expect![
            "spec.clientService: nodePort, passwordNodePort and externalTrafficPolicy need the type NodePort or LoadBalancer"
        ],
    );
}

#[test]
fn the_name_of_a_missing_cluster_can_be_corrected() {
    for kind in ["MetaStoreUser", "MetaStoreRole"] {
        let change = |reason: &str| {
            let status = json!({ "conditions": [{ "type": "Ready", "reason": reason }] });
            validate_update(
                kind,
                "{clusterName: odrers}",
                "{clusterName: orders}",
                &status,
            )
        };
        assert_eq!(change("ClusterMissing"), "accepted");
        assert_ne!(change("AsWanted"), "accepted");
    }
}
