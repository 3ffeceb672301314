//! Names that users, alerts and other versions of the operator know. A renamed variant or constant keeps its own.

use expect_test::expect_file;
use metastore_crd::ConditionType;
use metastore_plan::backup::{self, change_archive, job};
use metastore_plan::certificates::ca_rotation::RotationPhase;
use metastore_plan::names::CLUSTER_LABEL;
use metastore_plan::user_annotations::{
    APPROVE_ISSUER, APPROVE_ROLLOUT, FINISH_MIGRATION, ROTATE_CA,
};
use metastore_plan::{Reason, Step, build};

use crate::monitoring::rules;

const CONDITIONS: [ConditionType; 14] = [
    ConditionType::Available,
    ConditionType::Progressing,
    ConditionType::Degraded,
    ConditionType::QuorumLost,
    ConditionType::UpToDate,
    ConditionType::FaultTolerant,
    ConditionType::Ready,
    ConditionType::BackupHealthy,
    ConditionType::CertificatesReady,
    ConditionType::Succeeded,
    ConditionType::Verified,
    ConditionType::Continuous,
    ConditionType::DeletionProtected,
    ConditionType::VolumesProtected,
];
const PHASES: [RotationPhase; 4] = [
    RotationPhase::Stable,
    RotationPhase::TrustBoth,
    RotationPhase::ReissueCertificates,
    RotationPhase::TrustNewOnly,
];
const ANNOTATIONS: [&str; 22] = [
    CLUSTER_LABEL,
    build::ASSIGNED_VOLUME_ANNOTATION,
    build::INITIAL_CLUSTER_ANNOTATION,
    build::INITIAL_CLUSTER_STATE_ANNOTATION,
    build::INCARNATION_ANNOTATION,
    build::HALTED_ANNOTATION,
    build::TEMPLATE_ANNOTATION,
    build::STORAGE_CLASS_ANNOTATION,
    build::SIZE_ANNOTATION,
    build::RETAINED_ANNOTATION,
    build::USED_BY_ANNOTATION,
    build::HOST_ANNOTATION,
    APPROVE_ROLLOUT.name,
    APPROVE_ROLLOUT.former_name,
    FINISH_MIGRATION.name,
    FINISH_MIGRATION.former_name,
    ROTATE_CA.name,
    ROTATE_CA.former_name,
    APPROVE_ISSUER,
    job::SETTINGS_ANNOTATION,
    job::REQUEST_ANNOTATION,
    job::RESULTS_ANNOTATION,
];
const CONTAINERS: [&str; 5] = [
    backup::SAVE_CONTAINER,
    backup::VERIFY_CONTAINER,
    backup::FETCH_CONTAINER,
    backup::FIND_CONTAINER,
    change_archive::ARCHIVE_CONTAINER,
];

#[test]
fn public_names_are_unchanged() {
    let alerts = rules("");
    let alerts: Vec<_> = alerts.iter().map(|rule| rule["alert"].as_str()).collect();
    let sections = [
        ("steps", Step::NAMES.to_vec()),
        (
            "reasons",
            Reason::ALL.iter().map(|reason| reason.name()).collect(),
        ),
        ("conditions", CONDITIONS.map(ConditionType::name).to_vec()),
        (
            "phases of a CA rotation",
            PHASES.map(RotationPhase::name).to_vec(),
        ),
        ("annotations and labels", ANNOTATIONS.to_vec()),
        ("containers of backups", CONTAINERS.to_vec()),
        ("alerts", alerts.into_iter().flatten().collect()),
    ];
    let sections = sections.map(|(title, names)| format!("{title}:\n  {}\n", names.join("\n  ")));
    expect_file![concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/scenarios/public_names.txt"
    )]
    .assert_eq(&sections.join("\n"));
}

#[test]
fn the_manual_explains_all_reasons_and_actions() {
    let english = include_str!("../../../../docs/en/status.md");
    let chinese = include_str!("../../../../docs/zh/status.md");
    for reason in Reason::ALL {
        let row = format!("| `{}` | {} |", reason.name(), reason.sentence());
        assert!(english.contains(&row), "docs/en/status.md lacks: {row}");
    }
    let reasons = Reason::ALL.iter().map(|reason| reason.name());
    for name in reasons.chain(Step::NAMES.iter().copied()) {
        let row = format!("| `{name}` | ");
        assert!(english.contains(&row), "docs/en/status.md lacks {name}");
        assert!(chinese.contains(&row), "docs/zh/status.md lacks {name}");
    }
}
