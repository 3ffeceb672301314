//! Resources of the members' containers, and the patch of their pod template.

use expect_test::expect;
use metastore_crd::ConditionType;
use metastore_plan::build::{isolation_pod, patch_error, stateful_set, template_hash};
use metastore_plan::{ClusterObject, ObservedCluster, Reason, Step, plan};
use serde_json::{Value, json};

use crate::checks::{check_observed, find_condition};
use crate::common::cluster;
use crate::fixtures::names;
use crate::text::observed;

pub(crate) fn template(cluster: &ClusterObject) -> Value {
    stateful_set(cluster, 3)["spec"]["template"].take()
}

fn with_patch(patch: &str) -> ClusterObject {
    cluster(&format!("{{version: 1.0.0, pod: {{template: {patch}}}}}"))
}

#[test]
fn all_containers_have_the_resources_of_the_spec() {
    let amounts = json!({ "cpu": "1", "memory": "1Gi" });
    let guaranteed = json!({ "requests": amounts, "limits": amounts });
    // Without any, the defaults of a LimitRange apply.
    for resources in [guaranteed, json!({})] {
        let mut cluster = cluster(&format!(
            "{{version: 1.0.0, resources: {resources}, tls: {{client: {{passwordPort: true}}}}}}"
        ));
        cluster.has_enabled_auth = true;
        for pod in [
            template(&cluster),
            isolation_pod(&cluster, 0, None, Some(5)),
        ] {
            let lists = ["initContainers", "containers"].map(|list| pod["spec"][list].as_array());
            for container in lists.into_iter().flatten().flatten() {
                assert_eq!(container["resources"], resources, "{}", container["name"]);
            }
        }
    }
}

const PATCH: &str = "{metadata: {labels: {app.kubernetes.io/part-of: shop}}, spec: {
    securityContext: {runAsUser: 1000, fsGroupChangePolicy: null},
    dnsConfig: {options: [{name: ndots, value: '2'}]},
    readinessGates: [{conditionType: example.com/balanced}],
    topologySpreadConstraints: [
        {topologyKey: topology.kubernetes.io/zone, maxSkew: 2},
        {topologyKey: rack, maxSkew: 1, whenUnsatisfiable: DoNotSchedule}],
    volumes: [{name: logs, emptyDir: {}}],
    initContainers: [{name: prepare, image: tools}, {name: volume, resources: {limits: {cpu: 1}}}],
    containers: [
        {name: exporter, image: exporter, volumeMounts: [{name: data, mountPath: /data, readOnly: true}]},
        {name: password-proxy, resources: {limits: {cpu: 1}}},
        {name: metastore, livenessProbe: {periodSeconds: 30}, volumeMounts: [{name: logs, mountPath: /logs}]}]}}";

#[test]
fn a_patch_is_merged_by_the_keys_of_kubernetes() {
    let cluster = with_patch(PATCH);
    assert_eq!(patch_error(&cluster), None);
    let (patched, mut expected) = (template(&cluster), template(&with_patch("{}")));
    let labels = &patched["metadata"]["labels"];
    assert_eq!(labels["app.kubernetes.io/part-of"], "shop");
    assert_eq!(labels["metastore.io/cluster"], "orders");
    let (spec, expected) = (&patched["spec"], &mut expected["spec"]);
    assert_eq!(
        names(&spec["initContainers"]),
        ["volume", "identity", "prepare"]
    );
    assert_eq!(names(&spec["containers"]), ["metastore", "exporter"]);
    assert_eq!(
        names(&spec["volumes"]),
        ["identity", "server", "peer", "logs"]
    );
    assert_eq!(spec["dnsConfig"]["options"][0]["name"], "ndots");

    let context = expected["securityContext"].as_object_mut().unwrap();
    context.insert("runAsUser".into(), json!(1000));
    context.remove("fsGroupChangePolicy").unwrap();
    assert_eq!(spec["securityContext"], expected["securityContext"]);
    // The required fields that the patch leaves out remain.
    let zones = &mut expected["topologySpreadConstraints"][0];
    zones["maxSkew"] = json!(2);
    assert_eq!(spec["topologySpreadConstraints"][0], *zones);
    assert_eq!(spec["topologySpreadConstraints"][1]["topologyKey"], "rack");
    let member = &mut expected["containers"][0];
    member["livenessProbe"]["periodSeconds"] = json!(30);
    let mounts = member["volumeMounts"].as_array_mut().unwrap();
    mounts.push(json!({ "name": "logs", "mountPath": "/logs" }));
    assert_eq!(spec["containers"][0], *member);

    let removal = "{spec: {topologySpreadConstraints: [{topologyKey: topology.kubernetes.io/zone, $patch: delete}]}}";
    let spec = &template(&with_patch(removal))["spec"];
    assert_eq!(spec["topologySpreadConstraints"], json!([]));
}

#[test]
fn the_pod_of_a_recovery_keeps_the_containers_of_the_patch() {
    let mut cluster = with_patch(PATCH);
    cluster.spec.tls.client.password_port = true;
    cluster.has_enabled_auth = true;
    let spec = &isolation_pod(&cluster, 1, None, None)["spec"];
    assert_eq!(names(&spec["initContainers"]), ["prepare"]);
    assert_eq!(names(&spec["containers"]), ["metastore", "exporter"]);
    assert_eq!(spec["containers"][0]["env"][0]["value"], "orders-1");
    // Only the operator's own gate is left, which is there for the label of the patch.
    let gates = json!([{ "conditionType": "metastore.io/serves-clients" }]);
    assert_eq!(spec["readinessGates"], gates);
}

#[test]
fn the_pod_of_a_recovery_has_the_metadata_of_the_user_and_gets_no_requests() {
    let last = template(&cluster("{version: 1.0.0}"));
    let cluster = cluster(
        "{version: 1.0.0, pod: {labels: {team: shop}, annotations: {sidecar: 'false',
          container.apparmor.security.beta.kubernetes.io/metastore: runtime/default,
          container.apparmor.security.beta.kubernetes.io/identity: runtime/default}}}",
    );
    let pod = isolation_pod(&cluster, 1, Some(last), None);

    let labels = json!({ "app.kubernetes.io/name": "orders-recovery", "team": "shop" });
    assert_eq!(pod["metadata"]["labels"], labels);
    let annotations = json!({
        "sidecar": "false",
        "container.apparmor.security.beta.kubernetes.io/metastore": "runtime/default",
    });
    assert_eq!(pod["metadata"]["annotations"], annotations);
    let gates = json!([{ "conditionType": "metastore.io/serves-clients" }]);
    assert_eq!(pod["spec"]["readinessGates"], gates);
}

fn invalid_patches() -> Vec<String> {
    let of_pod = [
        "dnsconfig: {}",
        "dnsPolicy: 1",
        "hostname: other",
        "subdomain: other",
        "hostNetwork: true",
        "serviceAccountName: admin",
        "securityContext: null",
        "volumes: [{name: data, emptyDir: {}}]",
        "volumes: [{name: peer, secret: {secretName: other}}]",
        "initContainers: [{name: identity, $patch: delete}]",
        "initContainers: [{name: volume, command: ['true']}]",
        "initContainers: [{name: identity, env: [{name: HALTED, value: ''}]}]",
        "containers: null",
        "containers: [{image: exporter}]",
        "containers: [{name: etcd, resources: {}}]",
        "containers: [{name: a, image: a, volumeMounts: [{name: data, mountPath: /data}]}]",
    ];
    let of_member = [
        "args: [--force-new-cluster]",
        "image: other",
        "env: [{name: ETCD_FORCE_NEW_CLUSTER, value: 'true'}]",
        "env: [{name: POD_NAME, value: orders-0}]",
        "envFrom: [{configMapRef: {name: flags}}]",
        "readinessProbe: null",
        "livenessProbe: {period: 1}",
        "securityContext: {runAsUser: 0}",
        "volumeMounts: [{mountPath: /var/lib/metastore, subPath: other}]",
        "volumeMounts: [{name: peer, mountPath: /var/lib//metastore/data}]",
        "volumeMounts: [{name: logs, mountPath: /logs}]",
    ];
    let of_template = [
        "{metadata: {labels: {metastore.io/cluster: other}}}",
        "{metadata: {annotations: {metastore.io/volume: '1'}}}",
        "{metadata: {name: other}}",
        "{containers: []}",
    ];
    let of_member = of_member.map(|fields| format!("containers: [{{name: metastore, {fields}}}]"));
    let specs = of_pod.map(str::to_owned).into_iter().chain(of_member);
    let patches = specs.map(|fields| format!("{{spec: {{{fields}}}}}"));
    patches.chain(of_template.map(str::to_owned)).collect()
}

#[test]
fn invalid_and_forbidden_patches_are_named_and_left_out() {
    let unpatched = template_hash(&cluster("{version: 1.0.0}"));
    let mut errors = Vec::new();
    for patch in invalid_patches() {
        let cluster = with_patch(&patch);
        assert_eq!(template_hash(&cluster), unpatched, "{patch}");
        let error = patch_error(&cluster).unwrap();
        let error = error.strip_prefix("`pod.template` is invalid: ").unwrap();
        errors.push(error.split(". No pod").next().unwrap().to_owned());
    }
    expect![[r#"
        spec.dnsconfig is not a field of a pod template
        invalid type: integer `1`, expected a string
        spec.hostname is the operator's and cannot be changed
        spec.subdomain is the operator's and cannot be changed
        spec.hostNetwork is the operator's and cannot be changed
        spec.serviceAccountName is the operator's and cannot be changed
        spec.securityContext.runAsUser cannot be removed
        spec.volumes[data] is the operator's and cannot be changed
        spec.volumes[peer] is the operator's and cannot be changed
        spec.initContainers[identity] is the operator's and cannot be changed
        spec.initContainers[volume].command is the operator's and cannot be changed
        spec.initContainers[identity].env is the operator's and cannot be changed
        spec.containers[metastore] is the operator's and cannot be changed
        each item of spec.containers needs `name`
        spec.containers[etcd] is an additional container and needs an image; the member's container is metastore
        spec.containers[a] can mount the volume data only readOnly
        spec.containers[metastore].args is the operator's and cannot be changed
        spec.containers[metastore].image is the operator's and cannot be changed
        spec.containers[metastore].env cannot have ETCD_FORCE_NEW_CLUSTER: set flags in extraArgs
        spec.containers[metastore].env[POD_NAME] is the operator's and cannot be changed
        spec.containers[metastore].envFrom is the operator's and cannot be changed
        spec.containers[metastore].readinessProbe.httpGet is the operator's and cannot be changed
        spec.containers[metastore].livenessProbe.period is not a field of a pod template
        spec.containers[metastore].securityContext cannot have IDs: set them in spec.securityContext
        spec.containers[metastore].volumeMounts[data] is the operator's and cannot be changed
        spec.containers[metastore].volumeMounts cannot have /var/lib//metastore/data: /var/lib/metastore and /etc/metastore are the operator's
        spec.containers[metastore] mounts `logs`, which is not in spec.volumes
        metadata.labels.metastore.io/cluster is the operator's and cannot be changed
        metadata.annotations.metastore.io/volume is the operator's and cannot be changed
        metadata.name is the operator's and cannot be changed
        containers is not a field of a pod template"#]].assert_eq(&errors.join("\n"));
}

fn observed_with(state: &str, patch: &str) -> ObservedCluster {
    let mut observed = observed(state);
    observed.cluster.spec.pod = with_patch(patch).spec.pod;
    observed
}

#[test]
fn an_invalid_patch_changes_no_pod_until_it_is_corrected() {
    let (invalid, valid) = ("{spec: {hostname: a}}", "{spec: {dnsPolicy: ClusterFirst}}");
    let running = "replicas 3 bootstrapped changed; 0 voter leader outdated; 1 voter outdated; 2 voter outdated";
    let observed = observed_with(running, invalid);
    check_observed(&observed, expect!["(PodTemplateInvalid)"]);
    for type_ in [ConditionType::Progressing, ConditionType::UpToDate] {
        let condition = find_condition(&observed, type_);
        assert_eq!(condition.status, Some(false));
        assert_eq!(condition.reason, Reason::PodTemplateInvalid);
        assert!(condition.message.contains("spec.hostname"));
    }
    check_observed(
        &observed_with(running, valid),
        expect![[r#"Retemplate { template: "new" } (Updating)"#]],
    );

    let new = "replicas 3 no-set";
    check_observed(
        &observed_with(new, invalid),
        expect!["(PodTemplateInvalid)"],
    );
    check_observed(
        &observed_with(new, valid),
        expect!["Create { replicas: 3 } (Beginning)"],
    );

    // Repairs continue.
    let lost = "replicas 3 bootstrapped changed; 0 voter leader outdated; 1 voter outdated; 2 voter unreachable empty outdated";
    let step = plan(&observed_with(lost, invalid)).step;
    assert!(matches!(step, Step::RemoveMember { .. }), "{step:?}");
}
