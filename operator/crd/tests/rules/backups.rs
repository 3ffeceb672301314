//! Backups, their locations, and restores.

use expect_test::expect;
use serde_json::{Value, json};

use crate::{check, check_cluster, validate, validate_update};

#[test]
fn a_backup_has_one_location() {
    let google = "gcs: {bucket: backups, credentialsSecretName: google}";
    let azure = "azure: {account: orders, container: backups, credentialsSecretName: azure}";
    let both = format!("{google}, {azure}");
    let not_one = "spec.destination: name one place: s3, gcs, azure or claim";
    let outside = "spec.destination.claim.path: a path within the volume, without ..";
    for (destination, expected) in [
        ("claim: {name: backups, path: orders/daily}", "accepted"),
        (google, "accepted"),
        (azure, "accepted"),
        ("", not_one),
        (&both, not_one),
        ("claim: {name: backups, path: ../other}", outside),
    ] {
        let backup = format!("{{clusterName: orders, destination: {{{destination}}}}}");
        let actual = validate("orders", "MetaStoreBackup", &backup);
        assert_eq!(actual, expected, "{destination}");
    }
}

#[test]
fn a_backup_can_be_corrected_until_its_file_is_written() {
    let spec =
        |claim: &str| format!("{{clusterName: orders, destination: {{claim: {{name: {claim}}}}}}}");
    let accepts = |claim: &str, status: Value| {
        validate_update("MetaStoreBackup", &spec("wrong"), &spec(claim), &status) == "accepted"
    };
    let written = || json!({ "location": "claim://wrong/monday.db.gz" });
    assert!(accepts("backups", json!({ "observedGeneration": 1 })));
    assert!(accepts("wrong", written()));
    assert!(!accepts("backups", written()));
}

#[test]
fn a_bucket_requires_either_a_secret_or_a_service_account() {
    for (credentials, expected) in [
        (
            "serviceAccountName: a, caSecretName: b",
            expect!["accepted"],
        ),
        (
            "caSecretName: b",
            expect!["spec.destination.s3: name credentialsSecretName or serviceAccountName"],
        ),
        (
            "serviceAccountName: a, credentialsSecretName: b",
            expect!["spec.destination.s3: name credentialsSecretName or serviceAccountName"],
        ),
    ] {
        let destination = format!("s3: {{bucket: backups, {credentials}}}");
        let backup = format!("{{clusterName: orders, destination: {{{destination}}}}}");
        check("MetaStoreBackup", &backup, expected);
    }
}

#[test]
fn a_recovery_target_is_a_time_or_a_revision() {
    for (until, expected) in [
        ("{}", expect!["accepted"]),
        ("{revision: 7}", expect!["accepted"]),
        ("{time: '2026-12-18T09:59:00Z'}", expect!["accepted"]),
        (
            "{revision: 7, time: '2026-12-18T09:59:00Z'}",
            expect!["spec.bootstrap.restore.until: name a time or a revision"],
        ),
    ] {
        let source = format!("{{backupName: monday, until: {until}}}");
        let cluster = format!("{{version: 1.4.2, bootstrap: {{restore: {source}}}}}");
        check_cluster(&cluster, expected);
    }
}

#[test]
fn the_newest_backup_is_found_in_a_location_by_its_time() {
    let newest = "newest: {clusterName: orders, before: '2026-12-18T09:59:00Z'}";
    for (source, expected) in [
        (
            format!("claim: {{name: backups, path: orders}}, {newest}, until: {{}}"),
            expect!["accepted"],
        ),
        (
            format!("backupName: monday, {newest}"),
            expect![
                "spec.bootstrap.restore: newest searches a location: name s3, gcs, azure or claim instead of backupName"
            ],
        ),
        (
            format!("claim: {{name: backups}}, {newest}, until: {{revision: 7}}"),
            expect![
                "spec.bootstrap.restore: newest finds a backup by its time: name until.time instead of until.revision, or the file of a backup"
            ],
        ),
    ] {
        let cluster = format!("{{version: 1.4.2, bootstrap: {{restore: {{{source}}}}}}}");
        check_cluster(&cluster, expected);
    }
}

#[test]
fn a_copy_has_no_later_changes_than_its_original() {
    let copy = "clusterName: orders, copyOf: monday, destination: {claim: {name: backups}}";
    check(
        "MetaStoreBackup",
        &format!("{{{copy}}}"),
        expect!["accepted"],
    );
    check(
        "MetaStoreBackup",
        &format!("{{{copy}, continuous: {{}}}}"),
        expect![
            "spec: a copy has the changes that are stored behind its original by then, and no later ones"
        ],
    );
}

#[test]
fn a_kms_key_requires_kms_encryption() {
    let rejected = "spec.destination.s3: kmsKeyId belongs to serverSideEncryption: aws:kms";
    for (encryption, expected) in [
        ("serverSideEncryption: AES256", "accepted"),
        ("serverSideEncryption: 'aws:kms'", "accepted"),
        ("serverSideEncryption: 'aws:kms', kmsKeyId: a", "accepted"),
        ("serverSideEncryption: AES256, kmsKeyId: a", rejected),
        ("kmsKeyId: a", rejected),
    ] {
        let destination =
            format!("s3: {{bucket: backups, credentialsSecretName: a, {encryption}}}");
        let backup = format!("{{clusterName: orders, destination: {{{destination}}}}}");
        assert_eq!(validate("orders", "MetaStoreBackup", &backup), expected);
    }
}
