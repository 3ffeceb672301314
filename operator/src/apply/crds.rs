//! Hands the CRDs that an uninstalled release of the chart has left to another release, and
//! upgrades them. Helm refuses to change objects of another release, so a hook of the chart runs
//! this (docs/decisions/0060-crds-of-an-uninstalled-release.md).

use anyhow::Context as _;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::api::{Patch, PatchParams};
use kube::{Api, Client};
use metastore_crd::definitions;
use serde_json::json;

/// Helm's own name, so that its next server-side apply has no conflicts.
const FIELD_MANAGER: &str = "helm";

/// Replaces each existing CRD by that of this version, as an object of the release. Helm creates
/// those that do not exist.
pub(crate) async fn adopt_crds(
    client: Client,
    namespace: &str,
    release: &str,
) -> anyhow::Result<()> {
    let crds: Api<CustomResourceDefinition> = Api::all(client);
    for (_, mut definition) in definitions() {
        let metadata = &mut definition["metadata"];
        let name = metadata["name"].as_str().unwrap_or_default().to_owned();
        if crds.get_opt(&name).await?.is_none() {
            continue;
        }
        metadata["labels"] = json!({ "app.kubernetes.io/managed-by": "Helm" });
        metadata["annotations"] = json!({
            "helm.sh/resource-policy": "keep",
            "meta.helm.sh/release-name": release,
            "meta.helm.sh/release-namespace": namespace,
        });
        let parameters = PatchParams::apply(FIELD_MANAGER).force();
        let result = crds
            .patch(&name, &parameters, &Patch::Apply(definition))
            .await;
        result.with_context(|| format!("failed to adopt the CRD {name}"))?;
        tracing::info!(name, namespace, release, "adopted a CRD");
    }
    Ok(())
}
