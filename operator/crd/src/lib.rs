//! The custom resources in the group [`GROUP`]: clusters, their backups, tasks, users and roles.
//!
//! These types are the source of `crds/*.yaml` (see [`definitions`]). The description, the default
//! and the validation rules of a field are defined at that field. The API server applies the rules
//! before any client reads an object. Whatever depends on other objects or on the running cluster
//! is checked by the crate `plan`.
//!
//! The API server skips the rules of a field that is removed. So a rule about changes is on a field
//! that is required or has a default, or on the parent of the field.
//!
//! This crate must not depend on how the operator works. It has no client and no runtime.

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

/// The API group of all kinds. The derive macros accept only literals, so they repeat it, and a
/// test compares them with this constant.
pub const GROUP: &str = "metastore.io";
/// The version that is stored, and that the operator and its plugin use, because earlier operators
/// know no other version.
pub const VERSION: &str = "v1alpha1";
/// The version that users write. It has the same schema as [`VERSION`].
pub const BETA_VERSION: &str = "v1beta1";
