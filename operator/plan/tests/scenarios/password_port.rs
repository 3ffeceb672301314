//! The port for TLS clients without a certificate.

use expect_test::expect;
use metastore_crd::ConditionType;
use metastore_plan::build::PASSWORD_PORT_LABEL;

use crate::checks::{check_observed, find_condition};
use crate::common::cluster;
use crate::fixtures::{STABLE, applied_object, names};
use crate::pod_template::template;
use crate::text::observed;

const SPEC: &str = "{version: 1.0.0, auth: {enabled: true}, tls: {client: {passwordPort: true}}, networkPolicy: {enabled: true}, \
    extraArgs: {tls-min-version: TLS1.3}, clientService: {type: NodePort, nodePort: 30079, passwordNodePort: 30077, \
    externalTrafficPolicy: Local}}";

#[test]
fn pods_get_the_port_only_after_authentication_is_enabled() {
    let mut observed = observed(STABLE);
    observed.cluster = cluster(SPEC);
    let mut without = observed.cluster.clone();
    without.spec.tls.client.password_port = false;
    assert_eq!(template(&observed.cluster), template(&without));
    check_observed(&observed, expect!["(EnablingAuth)"]);
    let up_to_date = find_condition(&observed, ConditionType::UpToDate);
    assert_eq!(up_to_date.status, Some(false));

    observed.cluster.has_enabled_auth = true;
    check_observed(&observed, expect!["(AsWanted)"]);
    let template = template(&observed.cluster);
    assert_eq!(template["metadata"]["labels"][PASSWORD_PORT_LABEL], "true");
    let containers = &template["spec"]["containers"];
    assert_eq!(names(containers), ["metastore", "password-proxy"]);
    // The operator and the Jobs are still authenticated by their certificates, and plaintext does not leave the pod.
    let member = containers[0]["args"].as_array().unwrap();
    for flag in [
        "--client-cert-auth=true",
        "--listen-client-urls=https://0.0.0.0:2379,http://127.0.0.1:2376",
    ] {
        assert!(member.contains(&flag.into()), "{flag}");
    }
    expect![[r#"
        - --listen-addr=0.0.0.0:2377
        - --endpoints=http://127.0.0.1:2376
        - --advertise-client-url=https://orders.shop.svc:2377
        - --cert-file=/etc/metastore/server/tls.crt
        - --key-file=/etc/metastore/server/tls.key
        - --tls-min-version=TLS1.3
    "#]]
    .assert_eq(&serde_yaml::to_string(&containers[1]["args"]).unwrap());
}

#[test]
fn the_service_and_the_network_policy_have_the_port() {
    let mut observed = observed("replicas 1 bootstrapped; 0 voter leader");
    observed.cluster = cluster(SPEC);
    let spec = |kind| applied_object(&observed, kind, "orders")["spec"].take();
    let service = spec("Service");
    assert_eq!(service["externalTrafficPolicy"], "Local");
    assert_eq!(names(&service["ports"]), ["client", "password"]);
    assert_eq!(service["ports"][0]["nodePort"], 30079);
    assert_eq!(service["ports"][1]["nodePort"], 30077);
    assert_eq!(
        spec("NetworkPolicy")["ingress"][1]["ports"][2]["port"],
        2377
    );
}
