//! The key for JWTs, and what waits for it.

use expect_test::{Expect, expect};
use k8s_openapi::api::apps::v1::StatefulSet;
use metastore_plan::build::stateful_set;
use metastore_plan::{Reason, reason_details};
use serde_json::Value;

use crate::checks::{check_observed, check_round_trip};
use crate::common::cluster;
use crate::fixtures::refuse;
use crate::text::observed;

#[test]
fn members_sign_with_the_key_of_a_secret() {
    let check = |jwt: &str, expected: Expect| {
        let spec = format!("{{version: 1.0.0, auth: {{enabled: true, jwt: {jwt}}}}}");
        let set = stateful_set(&cluster(&spec), 3);
        check_round_trip::<StatefulSet>(&set);
        let pod = &set["spec"]["template"]["spec"];
        let list = |value: &Value| value.as_array().unwrap().clone();
        let volume = list(&pod["volumes"]).pop().unwrap();
        let mount = list(&pod["containers"][0]["volumeMounts"]).pop().unwrap();
        assert_eq!(mount["name"], volume["name"]);
        let flags = list(&pod["containers"][0]["args"]);
        let mut flags = flags.iter().filter_map(Value::as_str);
        let flag = flags.find(|flag| flag.starts_with("--auth-token"));
        expected.assert_eq(&format!(
            "{} at {}\n{}",
            volume["secret"]["secretName"],
            mount["mountPath"],
            flag.unwrap(),
        ));
    };
    check(
        "{}",
        expect![[r#"
            "orders-jwt" at "/etc/metastore/tokens"
            --auth-token=jwt,sign-method=HS256,priv-key=/etc/metastore/tokens/tls.key,ttl=300s"#]],
    );
    check(
        "{secretName: app, signMethod: ES256, ttlSeconds: 60}",
        expect![[r#"
            "app" at "/etc/metastore/tokens"
            --auth-token=jwt,sign-method=ES256,priv-key=/etc/metastore/tokens/tls.key,ttl=60s"#]],
    );
}

#[test]
fn no_member_is_restarted_while_the_signing_key_is_missing() {
    let mut observed = observed(
        "replicas 3 bootstrapped changed; 0 voter leader outdated; 1 voter outdated; 2 voter outdated",
    );
    observed.cluster.spec.auth = serde_yaml::from_str("{jwt: {secretName: app}}").unwrap();
    refuse(&mut observed, "Secret orders-client-tls", "it is missing");
    check_observed(
        &observed,
        expect![[r#"Retemplate { template: "new" } (Updating)"#]],
    );
    refuse(&mut observed, "Secret app", "it is missing");
    check_observed(&observed, expect!["(SecretMissing)"]);
    expect!["the Secret app could not be applied: it is missing"]
        .assert_eq(&reason_details(&observed, Reason::SecretMissing).unwrap());
}
