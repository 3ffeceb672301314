//! Users and roles: the desired and actual state as YAML, and the resulting calls in etcdctl's syntax.

use std::collections::BTreeMap;

use expect_test::{Expect, expect};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use metastore_crd::Permission;
use metastore_plan::access::{
    AccessRecord, ActualAccess, AuthCall, ConcurrentChanges, DesiredAccess, LoginMethod, ROOT_NAME,
    User, effective_permissions, plan_auth_calls, role_condition, unmanaged_root_users,
    user_certificate, user_condition,
};
use metastore_plan::build::{certificates, stateful_set, user_certificate_object};
use metastore_plan::names::OPERATOR_USER;
use serde::Deserialize;

use crate::checks::summary;
use crate::common::cluster;

const REVISION: u64 = 7;

/// A login is `certificate` or the version of a Secret. `missing` means that the Secret does not exist or, in the
/// record, that the user was not created yet.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Scenario {
    desired: AccessSpec,
    actual: AccessSpec,
    recorded: RecordedAccess,
    /// Whether another client has changed users since the record was written.
    changed_concurrently: bool,
    /// Whether authentication is disabled.
    auth_disabled: bool,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct AccessSpec {
    users: BTreeMap<String, Vec<String>>,
    logins: BTreeMap<String, String>,
    roles: BTreeMap<String, Vec<Permission>>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct RecordedAccess {
    users: BTreeMap<String, String>,
    roles: Vec<String>,
}

fn login(text: &str) -> Option<LoginMethod> {
    match text {
        "missing" => None,
        "certificate" => Some(LoginMethod::Certificate),
        version => Some(LoginMethod::Password(version.into())),
    }
}

fn scenario(text: &str) -> (DesiredAccess, ActualAccess, AccessRecord) {
    let Scenario {
        desired,
        actual,
        recorded,
        changed_concurrently,
        auth_disabled,
    } = serde_yaml::from_str(text).unwrap();
    let roles = |side: &AccessSpec| {
        let roles = side.roles.iter();
        roles
            .map(|(name, permissions)| (name.clone(), effective_permissions(permissions)))
            .collect()
    };
    let desired_access = DesiredAccess {
        roles: roles(&desired),
        users: desired
            .users
            .into_iter()
            .map(|(name, roles)| {
                let text = desired
                    .logins
                    .get(&name)
                    .map_or("certificate", String::as_str);
                let user = User {
                    login: login(text),
                    roles: roles.into_iter().collect(),
                    is_essential: [ROOT_NAME, OPERATOR_USER].contains(&name.as_str()),
                };
                (name, user)
            })
            .collect(),
    };
    let actual_access = ActualAccess {
        enabled: !auth_disabled,
        revision: REVISION,
        roles: roles(&actual),
        users: actual
            .users
            .into_iter()
            .map(|(name, roles)| (name, roles.into_iter().collect()))
            .collect(),
    };
    let users = recorded.users.into_iter();
    let record = AccessRecord {
        revision: if changed_concurrently {
            REVISION - 1
        } else {
            REVISION
        },
        users: users.map(|(name, text)| (name, login(&text))).collect(),
        roles: recorded.roles.into_iter().collect(),
    };
    (desired_access, actual_access, record)
}

fn planned_calls(text: &str) -> String {
    let (desired, actual, record) = scenario(text);
    let calls = plan_auth_calls(&desired, &actual, &record);
    let lines = calls.iter().map(AuthCall::to_string);
    lines.collect::<Vec<_>>().join("\n")
}

fn check(text: &str, expected: Expect) {
    expected.assert_eq(&planned_calls(text));
}

#[test]
fn roles_are_created_before_their_users() {
    check(
        "
        desired:
          users: {root: [root], metastore-operator: [root], ann: [app]}
          logins: {root: v1, ann: v1}
          roles:
            app:
            - {grant: Read, prefix: /app/}
            - {grant: ReadWrite, key: /lock}
            - {grant: Write, key: a, rangeEnd: c}
            - {grant: Read, prefix: ''}
        ",
        expect![[r#"
            role add app
            role grant-permission app read \x00 \x00
            role grant-permission app read /app/ /app0
            role grant-permission app readwrite /lock
            role grant-permission app write a c
            user add ann
            user grant-role ann app
            user add metastore-operator --no-password
            user grant-role metastore-operator root
            user add root
            user grant-role root root"#]],
    );
}

#[test]
fn no_request_is_sent_if_users_and_roles_are_up_to_date() {
    check(
        "
        desired:
          users: {root: [root], ann: [app]}
          logins: {root: v1, ann: v1}
          roles: {app: [{grant: Read, key: a}]}
        actual:
          users: {root: [root], ann: [app], bob: [other]}
          roles: {app: [{grant: Read, key: a}], other: [{grant: Read, key: b}]}
        recorded:
          users: {root: v1, ann: v1}
          roles: [app]
        ",
        expect![],
    );
}

#[test]
fn only_users_and_roles_of_the_operator_are_deleted_with_their_objects() {
    check(
        "
        desired: {users: {root: [root]}, logins: {root: v1}}
        actual:
          users: {root: [root], ann: [app], bob: [app]}
          roles: {app: [], other: []}
        recorded:
          users: {root: v1, ann: v1, eve: v1}
          roles: [app, former]
        ",
        expect![[r#"
            user delete ann
            role delete app"#]],
    );
}

#[test]
fn a_password_is_set_after_its_secret_or_anything_else_has_changed() {
    let text = "
        desired: {users: {ann: []}, logins: {ann: v2}}
        actual: {users: {ann: []}}
        ";
    let recorded = |version: &str, changed_concurrently: bool| {
        format!(
            "{text}\n        recorded: {{users: {{ann: {version}}}}}\n        changed_concurrently: {changed_concurrently}"
        )
    };
    check(&recorded("v2", false), expect![]);
    check(&recorded("v1", false), expect!["user passwd ann"]);
    check(&recorded("v2", true), expect!["user passwd ann"]);
}

#[test]
fn a_failed_password_change_is_repeated() {
    let (desired, actual, mut record) = scenario(
        "
        desired: {users: {ann: []}, logins: {ann: v1}}
        actual: {users: {ann: []}}
        recorded: {users: {ann: v1}}
        changed_concurrently: true
        ",
    );
    let failed = plan_auth_calls(&desired, &actual, &record);
    assert_eq!(failed.len(), 1);
    record.set_revision(REVISION, ConcurrentChanges::Absent, &failed);
    assert_eq!(plan_auth_calls(&desired, &actual, &record), failed);
    record.set_revision(REVISION, ConcurrentChanges::Absent, &[]);
    assert!(plan_auth_calls(&desired, &actual, &record).is_empty());
}

#[test]
fn existing_permissions_are_adopted_or_reported_before_authentication_is_enabled() {
    let text = "
        desired: {users: {root: [root], metastore-operator: [root]}, logins: {root: v1}}
        actual: {users: {root: [root], metastore-operator: [root], evil: [root], bob: []}}
        recorded: {users: {root: v1, metastore-operator: certificate}}
        ";
    let auth_disabled = format!("{text}\n        auth_disabled: true");
    let changed = format!("{auth_disabled}\n        changed_concurrently: true");
    check(&auth_disabled, expect![]);
    check(
        &changed,
        expect![[r#"
            user passwd metastore-operator
            user passwd root"#]],
    );
    let (desired, actual, record) = scenario(&auth_disabled);
    let planned_record = record.covering_pending_changes(&desired, &actual);
    assert_eq!(unmanaged_root_users(&actual, &planned_record), ["evil"]);
}

#[test]
fn a_user_is_recreated_if_its_password_cannot_be_added_or_removed() {
    let recreation = "user delete ann\nuser add ann --no-password\nuser grant-role ann app";
    let text = "
        desired: {users: {ann: [app]}, roles: {app: []}}
        actual: {users: {ann: [app]}, roles: {app: []}}
        ";
    let recorded = |login: &str| format!("{text}\n        recorded: {{users: {{ann: {login}}}}}");
    assert_eq!(planned_calls(&recorded("v1")), recreation);
    // Another client created the user and may know its password.
    assert_eq!(planned_calls(text), recreation);
    assert_eq!(planned_calls(&recorded("missing")), recreation);
}

#[test]
fn root_and_the_operator_are_never_deleted() {
    check(
        "
        desired: {users: {root: [root], metastore-operator: [root]}, logins: {root: v1}}
        actual: {users: {root: [], metastore-operator: [root, app]}, roles: {app: []}}
        ",
        expect![[r#"
            user revoke-role metastore-operator app
            user passwd root
            user grant-role root root"#]],
    );
}

#[test]
fn a_user_without_its_secret_is_not_changed() {
    check(
        "
        desired: {users: {ann: [], bob: []}, logins: {ann: missing, bob: missing}}
        actual: {users: {ann: []}}
        recorded: {users: {ann: v1}}
        ",
        expect![],
    );
}

#[test]
fn an_existing_user_gets_no_roles_while_its_secret_is_missing() {
    let text = "
        desired: {users: {ann: [app]}, logins: {ann: missing}, roles: {app: []}}
        actual: {users: {ann: []}, roles: {app: []}}
        ";
    let recorded = |login: &str| format!("{text}\n        recorded: {{users: {{ann: {login}}}}}");
    check(text, expect![]);
    check(&recorded("missing"), expect![]);
    check(&recorded("v1"), expect!["user grant-role ann app"]);
}

#[test]
fn permissions_are_updated_range_by_range() {
    check(
        "
        desired:
          roles:
            app:
            - {grant: Read, key: a}
            - {grant: Write, key: a}
            - {grant: Read, key: z, rangeEnd: b}
        actual: {roles: {app: [{grant: Read, key: a}, {grant: Read, prefix: b}]}}
        recorded: {roles: [app]}
        ",
        expect![[r#"
            role grant-permission app readwrite a
            role revoke-permission app b c"#]],
    );
}

#[test]
fn missing_roles_are_not_granted() {
    check(
        "
        desired: {users: {ann: [app, former, other]}}
        actual: {users: {ann: []}, roles: {former: [], other: []}}
        recorded: {users: {ann: certificate}, roles: [former]}
        ",
        expect![[r#"
            user grant-role ann other
            role delete former"#]],
    );
}

/// After an interruption, the record shows which users the operator created.
#[test]
fn objects_are_recorded_before_they_are_created_and_until_they_are_deleted() {
    let (desired, actual, record) = scenario(
        "
        desired: {users: {ann: [], bob: []}, logins: {bob: missing}, roles: {app: []}}
        actual: {users: {carl: []}}
        recorded: {users: {carl: v1, dora: v1}, roles: [former]}
        ",
    );
    let mut planned_record = record.covering_pending_changes(&desired, &actual);
    assert_eq!(
        planned_record.users.keys().collect::<Vec<_>>(),
        ["ann", "carl"]
    );
    assert_eq!(planned_record.users["ann"], None);
    assert_eq!(planned_record.roles.iter().collect::<Vec<_>>(), ["app"]);
    for call in plan_auth_calls(&desired, &actual, &planned_record) {
        planned_record.record_call(&call);
    }
    assert_eq!(planned_record.users.keys().collect::<Vec<_>>(), ["ann"]);
    assert_eq!(planned_record.users["ann"], Some(LoginMethod::Certificate));
}

#[test]
fn a_condition_reports_the_most_important_problem() {
    let (login, missing) = (Ok(LoginMethod::Certificate), ["app".into(), "web".into()]);
    let no_secret = Err("there is no Secret ann".into());
    let permissions: Vec<Permission> =
        serde_yaml::from_str("[{grant: Read, key: z, rangeEnd: b}]").unwrap();
    let conditions = [
        user_condition(&login, &[], None),
        user_condition(&login, &missing, None),
        user_condition(&login, &missing, Some("too long")),
        user_condition(&no_secret, &missing, None),
        role_condition(&permissions, None),
    ];
    expect![[r#"
        Some(true) AsWanted: The cluster is as the spec requests.
        Some(false) RoleMissing: the cluster has no role app, web
        Some(false) Refused: too long
        Some(false) SecretMissing: there is no Secret ann
        Some(false) Refused: the range from z ends before it starts"#]]
    .assert_eq(&conditions.each_ref().map(summary).join("\n"));
}

#[test]
fn the_operator_is_the_user_in_its_certificate() {
    let certificates = certificates(&cluster("{version: 1.0.0}"));
    let mut matching = certificates
        .iter()
        .filter(|certificate| certificate.common_name == OPERATOR_USER);
    assert_eq!(matching.next().unwrap().secret, "orders-operator-tls");
}

const CERT_MANAGER: &str =
    "{version: 1.0.0, tls: {certManager: {clientIssuer: {name: web}, peerIssuer: {name: web}}}}";

#[test]
fn a_user_gets_a_certificate_for_its_own_name_if_the_cluster_can_sign_one() {
    let result = |spec: &str, user: &str| match user_certificate(&cluster(spec), user, "app-tls") {
        Ok(certificate) => format!("{} in {}", certificate.common_name, certificate.secret),
        Err(condition) => format!("{} {}", condition.reason.name(), condition.message),
    };
    expect!["ann in app-tls"].assert_eq(&result("{version: 1.0.0}", "ann"));
    expect!["ann in app-tls-issued"].assert_eq(&result(CERT_MANAGER, "ann"));
    expect!["NoClientAuthority clients need no certificate, because the cluster has `tls.enabled: false`"]
        .assert_eq(&result("{version: 1.0.0, tls: {enabled: false}}", "ann"));
    expect!["NoClientAuthority the certificates of the cluster come from `tls.secrets`, so the operator has no CA that could sign this one: issue it yourself, with the common name ann"]
        .assert_eq(&result("{version: 1.0.0, tls: {secrets: {server: a, peer: b, operator: c}}}", "ann"));
}

#[test]
fn no_user_gets_the_certificate_of_root_the_operator_or_a_member() {
    let allowed = {
        let set = stateful_set(&cluster(CERT_MANAGER), 3).to_string();
        let (_, rest) = set.split_once("--peer-cert-allowed-cn=").unwrap();
        rest.split_once('"').unwrap().0.to_owned()
    };
    for spec in ["{version: 1.0.0}", CERT_MANAGER] {
        for user in [ROOT_NAME, OPERATOR_USER, &allowed] {
            let condition = user_certificate(&cluster(spec), user, "app-tls").unwrap_err();
            assert_eq!(condition.reason.name(), "NameReserved", "{user}");
        }
    }
    // The issuer may be a ClusterIssuer, which also signs the certificates of a cluster in another namespace.
    let condition =
        user_certificate(&cluster(CERT_MANAGER), "invoices-peer", "app-tls").unwrap_err();
    assert_eq!(condition.reason.name(), "NameReserved");
    assert!(user_certificate(&cluster("{version: 1.0.0}"), "invoices-peer", "app-tls").is_ok());
}

#[test]
fn cert_manager_issues_the_certificate_of_a_user() {
    let cluster = cluster(CERT_MANAGER);
    let certificate = user_certificate(&cluster, "ann", "app-tls").unwrap();
    let object = user_certificate_object(&cluster, &certificate, &ObjectMeta::default()).unwrap();
    expect![[r#"
        commonName: ann
        duration: 2160h0m0s
        issuerRef:
          group: cert-manager.io
          kind: Issuer
          name: web
        privateKey:
          algorithm: ECDSA
          rotationPolicy: Always
          size: 256
        renewBefore: 720h0m0s
        secretName: app-tls-issued
        usages:
        - digital signature
        - server auth
        - client auth
    "#]]
    .assert_eq(&serde_yaml::to_string(&object["spec"]).unwrap());
}
