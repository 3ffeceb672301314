//! Hands the CRDs that an uninstalled Helm release has left behind to a new release, and upgrades
//! them. Helm refuses to change objects of another release, so a hook of the chart runs the
//! operator's binary for this (docs/decisions/0060-crds-of-an-uninstalled-release.md).

use anyhow::Context as _;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::api::{Patch, PatchParams};
use kube::{Api, Client};
use metastore_crd::definitions;
use serde_json::json;

/// The CRDs are applied under the name of Helm's field manager, so that Helm's next server-side
/// apply has no conflicts.
const FIELD_MANAGER: &str = "helm";

/// Replaces each existing CRD by that of this version, and marks it as an object of the release. A
/// CRD that does not exist is left for Helm to create.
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
