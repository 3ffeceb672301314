//! The custom resources in the group [`GROUP`]: clusters, their backups, tasks, users and roles.
//!
//! These types are the source of `crds/*.yaml` ([`definitions`]): the description, default and
//! validation rules of a field are defined at the field. The API server applies the rules before
//! any program reads an object. What depends on other objects or on the running cluster is checked
//! by `plan`.
//!
//! Rules on changes are on fields that are required or have a default, or on their parent, since
//! the API server skips a rule on a removed field.
//!
//! Does not depend on: how the operator works; this crate has no client and no runtime.

// The comments of this crate are the descriptions in the CRDs and in the reference.
#![warn(missing_docs)]
// `KubeSchema` repeats each struct within a function, including `pub`.
#![allow(unreachable_pub)]
// Each column of `kubectl get` has a type, which clippy mistakes for a duplicated attribute.
#![allow(clippy::duplicated_attributes)]

mod access;
mod backup;
mod certificates;
mod chart_schema;
mod cluster;
mod conditions;
mod definition;
mod destination;
mod extra_metadata;
mod name_rules;
mod pod;
mod quotas;
mod reference;
mod rollout;
mod schedule;
mod status;
mod task;

pub use access::{
    Grant, MetaStoreRole, MetaStoreRoleSpec, MetaStoreUser, MetaStoreUserSpec, Permission,
    SecretKey,
};
pub use backup::{BackupStatus, ContinuousArchiving, MetaStoreBackup, MetaStoreBackupSpec};
pub use certificates::{
    CertManager, CertificateIssuer, ClientTls, IssuerPhase, IssuerReference, IssuerStatus, Tls,
    UserProvidedSecrets,
};
pub use chart_schema::chart_values;
pub use cluster::{
    Auth, AutoCompaction, Bootstrap, ClientService, CompactionMode, Defragment, Engine,
    ExternalTrafficPolicy, IpFamilyPolicy, Jwt, MetaStoreCluster, MetaStoreClusterSpec, Migrate,
    Monitoring, NetworkPolicy, ServiceType, Storage, TrafficDistribution, VolumeRetention,
};
pub use conditions::{ConditionType, ObjectStatus};
pub use definition::{definitions, to_yaml};
pub use destination::{
    AzureContainer, BackupSource, ClaimDirectory, Destination, GoogleBucket, NewestBackup,
    ObjectStore, RecoveryTarget, ServerSideEncryption,
};
pub use extra_metadata::{ExtraMetadata, Metadata};
pub use name_rules::{RESERVED_LABELS, RESERVED_PREFIX};
pub use pod::{PodOverrides, Scheduling, Spread};
pub use quotas::{GroupQuotaMode, PrefixQuota, QuotaRecovery, Quotas};
pub use reference::reference;
pub use rollout::{FailedTemplate, RestartStatus, Rollout, RolloutStatus};
pub use schedule::{
    BackupRetention, Copies, MetaStoreBackupSchedule, MetaStoreBackupScheduleSpec, ScheduleStatus,
};
pub use status::{
    CertificateStatus, MemberRole, MemberStatus, MetaStoreClusterStatus, MigrationStatus,
    Operation, RevisionAtTime, StrandedCause, StrandedVolume, VolumeStatus,
};
pub use task::{
    Compact, DefragmentMembers, DetachCopy, MetaStoreTask, MetaStoreTaskSpec, MoveLeader,
    RecoverQuorum, RecoveryStatus, ReplaceMember, RestoreInPlace, TaskRecord, TaskStatus,
};

/// The group of all kinds. The derive macros accept only literals; a test compares them with this
/// constant.
pub const GROUP: &str = "metastore.io";
/// The version that is stored, and that the operator and its plugin use: earlier operators know no
/// other one.
pub const VERSION: &str = "v1alpha1";
/// The version that users write, with the same schema.
pub const BETA_VERSION: &str = "v1beta1";
