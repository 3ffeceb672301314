//! Decides which groups of keys `/metrics` may name in its labels. That endpoint needs no
//! authentication, and the name of a group consists of the first segments of keys, which clients
//! choose. So a name could reveal private data.

use metastore_mvcc::Store;

use crate::options::{GroupLabels, Options};

const REGISTRY: &str = "/registry/";
/// The prefix under which kube-apiserver stores the CustomResourceDefinitions.
const DEFINITIONS: &str = "/registry/apiextensions.k8s.io/customresourcedefinitions/";
/// The paths below `/registry/` where kube-apiserver 1.34 stores its own resources. A list is
/// needed because the form of a name proves nothing: service registries also use `/registry/`.
const BUILT_IN_RESOURCES: &str = "\
    apiextensions.k8s.io/customresourcedefinitions apiregistration.k8s.io/apiservices certificatesigningrequests \
    clusterrolebindings clusterroles clustertrustbundles configmaps controllerrevisions controllers cronjobs csidrivers \
    csinodes csistoragecapacities daemonsets deployments deviceclasses devicetaintrules endpointslices events \
    flowschemas horizontalpodautoscalers ingress ingressclasses ipaddresses jobs leasecandidates leases limitranges \
    masterleases minions mutatingadmissionpolicies mutatingadmissionpolicybindings mutatingwebhookconfigurations \
    namespaces networkpolicies peerserverleases persistentvolumeclaims persistentvolumes podcertificaterequests \
    poddisruptionbudgets pods podsecuritypolicy podtemplates priorityclasses prioritylevelconfigurations ranges \
    replicasets resourceclaims resourceclaimtemplates resourcequotas resourceslices rolebindings roles runtimeclasses \
    secrets serviceaccounts servicecidrs services/endpoints services/specs statefulsets storageclasses \
    storageversionmigrations storageversions validatingadmissionpolicies validatingadmissionpolicybindings \
    validatingwebhookconfigurations volumeattachments volumeattributesclasses";

pub(crate) struct LabelPolicy {
    labels: GroupLabels,
    quota_prefixes: Vec<Box<[u8]>>,
}

impl LabelPolicy {
    pub(crate) fn new(options: &Options) -> Self {
        let quotas = options.quota_rules.prefixes.iter();
        Self {
            labels: options.group_labels,
            quota_prefixes: quotas.map(|quota| quota.prefix.clone()).collect(),
        }
    }

    /// Returns whether all groups may be named. `may_have_auth` says that authentication is
    /// enabled, or that the member cannot know yet.
    pub(super) fn allows_all(&self, may_have_auth: bool) -> bool {
        match self.labels {
            GroupLabels::All => true,
            GroupLabels::AllWithoutAuth => !may_have_auth,
            GroupLabels::Public => false,
        }
    }

    /// Returns whether a group's prefix may always be named, because it contains only text that
    /// Kubernetes or the administrator has chosen. The empty prefix contains no text, and so is
    /// public too.
    pub(super) fn is_public(&self, prefix: &[u8], store: &Store) -> bool {
        let Some(name) = prefix.strip_suffix(b"/") else {
            return prefix.is_empty();
        };
        // The administrator has chosen the text if the prefix of a quota is the group's prefix
        // without its final slash, or begins with the group's prefix.
        let mut named = self.quota_prefixes.iter();
        named.any(|named| **named == *name || named.starts_with(prefix))
            || prefix == REGISTRY.as_bytes()
            || str::from_utf8(name).is_ok_and(|name| is_resource(name, store))
    }
}

/// Returns whether a path is that of a built-in resource of Kubernetes, or of a custom resource
/// whose definition is in the store.
fn is_resource(path: &str, store: &Store) -> bool {
    let is_defined = |(group, plural)| {
        let definition = format!("{DEFINITIONS}{plural}.{group}");
        store.count_keys(definition.as_bytes(), &[]) > 0
    };
    path.strip_prefix(REGISTRY).is_some_and(|name| {
        BUILT_IN_RESOURCES.split(' ').any(|known| known == name)
            || name.split_once('/').is_some_and(is_defined)
    })
}
