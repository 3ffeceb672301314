//! What `undelete` knows about the kinds of Kubernetes: which kinds it creates again, and in what
//! order. It also has the types that name an object, in the plan and in `--only` and `--skip`.

use std::fmt;
use std::str::FromStr;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::core::{ApiResource, GroupVersionKind};

/// A kind of objects, in one version of its API.
#[derive(Clone, Debug)]
pub(super) struct Kind {
    pub(super) resource: ApiResource,
    pub(super) short_names: Vec<String>,
    pub(super) scope: Scope,
    pub(super) definition: Definition,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Scope {
    Cluster,
    Namespace,
}

/// Whether Kubernetes or a CustomResourceDefinition defines a kind.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Definition {
    BuiltIn,
    Custom { has_status_subresource: bool },
}

/// The groups of kinds in which `undelete` creates the objects, in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    Namespace,
    /// Service accounts come before Secrets, because Kubernetes deletes the Secret of a token whose
    /// account does not exist.
    Accounts,
    /// Secrets, ConfigMaps and claims.
    Data,
    Others,
    /// Quotas, limit ranges and network policies. A quota comes after the data, which may be older
    /// than the quota and exceed it.
    Policies,
    Workloads,
    CustomResources,
}

impl Stage {
    pub(super) const ALL: [Self; 7] = [
        Self::Namespace,
        Self::Accounts,
        Self::Data,
        Self::Others,
        Self::Policies,
        Self::Workloads,
        Self::CustomResources,
    ];

    /// Returns whether the objects of this stage can start pods. A custom resource can do so
    /// through its operator.
    pub(super) fn can_run(self) -> bool {
        self >= Self::Workloads
    }

    /// Returns whether nothing may run without the objects of this stage. For example, an operator
    /// would replace a missing password with a new one, and a pod would run without its network
    /// policy.
    pub(super) fn is_prerequisite(self) -> bool {
        self != Self::Others && !self.can_run()
    }
}

impl Kind {
    pub(super) fn built_in(group_version: &str, kind: &str, plural: &str, scope: Scope) -> Self {
        let (group, version) = split_api_version(group_version);
        let kind = GroupVersionKind::gvk(group, version, kind);
        Self {
            resource: ApiResource::from_gvk_with_plural(&kind, plural),
            short_names: Vec::new(),
            scope,
            definition: Definition::BuiltIn,
        }
    }

    pub(super) fn namespace() -> Self {
        Self::built_in("v1", "Namespace", "namespaces", Scope::Cluster)
    }

    pub(super) fn volume() -> Self {
        Self::built_in(
            "v1",
            "PersistentVolume",
            "persistentvolumes",
            Scope::Cluster,
        )
    }

    /// Returns the API group and the name of the kind. The core group is the empty string.
    pub(super) fn key(&self) -> (&str, &str) {
        (&self.resource.group, &self.resource.kind)
    }

    pub(super) fn id(&self, name: &str) -> ObjectId {
        ObjectId {
            group: self.resource.group.clone(),
            kind: self.resource.kind.clone(),
            name: name.to_owned(),
        }
    }

    pub(super) fn stage(&self) -> Stage {
        if self.definition != Definition::BuiltIn {
            return Stage::CustomResources;
        }
        match self.key() {
            ("", "Namespace") => Stage::Namespace,
            ("", "ServiceAccount") => Stage::Accounts,
            ("", "Secret" | "ConfigMap" | "PersistentVolumeClaim") => Stage::Data,
            ("", "ResourceQuota" | "LimitRange") | ("networking.k8s.io", "NetworkPolicy") => {
                Stage::Policies
            }
            ("", "Pod" | "ReplicationController") | ("apps" | "batch", _) => Stage::Workloads,
            _ => Stage::Others,
        }
    }

    /// Returns why `undelete` creates no object of this kind, or `None` if it does create them.
    pub(super) fn skip_reason(&self) -> Option<&'static str> {
        match self.key() {
            ("", "Pod" | "Endpoints")
            | ("discovery.k8s.io", "EndpointSlice")
            | ("storage.k8s.io", "CSIStorageCapacity") => Some("its controller creates a new one"),
            ("", "Event") => Some("events describe the past"),
            ("coordination.k8s.io", "Lease") => Some("its holder is gone"),
            ("batch", "Job") => Some("it would run again"),
            ("apps", "ControllerRevision") => Some("an old revision can block its workload"),
            ("snapshot.storage.k8s.io", "VolumeSnapshot") => {
                Some("it would be a new snapshot with the old name")
            }
            _ => None,
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&qualify(&self.resource.plural, &self.resource.group))
    }
}

/// Identifies an object in the namespace that is being restored, or an object without a namespace.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ObjectId {
    pub(super) group: String,
    pub(super) kind: String,
    pub(super) name: String,
}

impl ObjectId {
    pub(super) fn of_owner(reference: &OwnerReference) -> Self {
        let (group, _) = split_api_version(&reference.api_version);
        Self {
            group: group.to_owned(),
            kind: reference.kind.clone(),
            name: reference.name.clone(),
        }
    }

    pub(super) fn key(&self) -> (&str, &str) {
        (&self.group, &self.kind)
    }

    pub(super) fn is_claim(&self) -> bool {
        self.key() == ("", "PersistentVolumeClaim")
    }

    pub(super) fn is_pod_or_job(&self) -> bool {
        matches!(self.key(), ("", "Pod") | ("batch", "Job"))
    }
}

/// The form of `kubectl get --output name`.
impl fmt::Display for ObjectId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = qualify(&self.kind.to_lowercase(), &self.group);
        write!(formatter, "{kind}/{}", self.name)
    }
}

/// The value of `--only` or `--skip`: `KIND` or `KIND/NAME`, as kubectl accepts them.
#[derive(Clone, Debug)]
pub(super) struct Selector {
    pub(super) kind: String,
    pub(super) name: Option<String>,
}

impl Selector {
    pub(super) fn matches_kind(&self, kind: &Kind) -> bool {
        let singular = kind.resource.kind.to_lowercase();
        let names = [&singular, &kind.resource.plural];
        let mut names = names.into_iter().chain(&kind.short_names);
        names.any(|name| self.kind == *name || self.kind == qualify(name, &kind.resource.group))
    }

    pub(super) fn matches(&self, kind: &Kind, name: &str) -> bool {
        self.matches_kind(kind) && self.name.as_ref().is_none_or(|selected| selected == name)
    }
}

impl FromStr for Selector {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (kind, name) = match text.split_once('/') {
            Some((kind, name)) => (kind, Some(name)),
            None => (text, None),
        };
        if kind.is_empty() || name == Some("") {
            return Err("expected KIND or KIND/NAME, such as secrets or deployment/web");
        }
        Ok(Self {
            kind: kind.to_lowercase(),
            name: name.map(str::to_owned),
        })
    }
}

fn split_api_version(api_version: &str) -> (&str, &str) {
    api_version.split_once('/').unwrap_or(("", api_version))
}

fn qualify(name: &str, group: &str) -> String {
    if group.is_empty() {
        return name.to_owned();
    }
    format!("{name}.{group}")
}
