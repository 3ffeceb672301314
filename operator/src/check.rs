//! Checks an installation of the operator: the API server knows all kinds in both API versions, and
//! an operator is running. `helm test` runs this through the flag `--check`.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use kube::Client;
use metastore_crd::{BETA_VERSION, GROUP, VERSION, definitions};

use crate::lease::Election;

/// Fails if a kind is missing, or if no operator holds the lease for leader election within
/// `timeout`.
pub(crate) async fn check_installation(
    client: &Client,
    election: &Election,
    timeout: Duration,
) -> anyhow::Result<()> {
    check_kinds(client).await?;
    let holder = election.holder(timeout).await?;
    let holder = holder.context("no operator is running: the lease has no holder")?;
    tracing::info!(holder, "an operator is running");
    Ok(())
}

/// Fails if the API server does not serve all kinds in both API versions: `VERSION`, which the
/// operator itself uses, and `BETA_VERSION`, which the documentation shows.
async fn check_kinds(client: &Client) -> anyhow::Result<()> {
    let missing = missing_kinds(client, VERSION).await?;
    ensure!(
        missing.is_empty(),
        "the CRDs are not installed: the API server does not know {}",
        missing.join(", ")
    );

    let missing = missing_kinds(client, BETA_VERSION).await?;
    ensure!(
        missing.is_empty(),
        "the CRDs are those of an earlier release: the API server does not know {GROUP}/{BETA_VERSION} of {}; upgrade the chart \
         that has installed them",
        missing.join(", ")
    );
    Ok(())
}

/// Returns the kinds that the API server does not serve in a version. Every service account has the
/// permission to list them.
async fn missing_kinds(client: &Client, version: &str) -> anyhow::Result<Vec<String>> {
    let version = format!("{GROUP}/{version}");
    let served = match client.list_api_group_resources(&version).await {
        Ok(list) => list.resources,
        Err(kube::Error::Api(status)) if status.code == 404 => Vec::new(),
        Err(error) => return Err(error.into()),
    };

    let mut missing = Vec::new();
    for (_, definition) in definitions() {
        let kind = definition["spec"]["names"]["kind"].as_str();
        let kind = kind.unwrap_or_default();
        if !served.iter().any(|resource| resource.kind == kind) {
            missing.push(kind.to_owned());
        }
    }
    Ok(missing)
}

#[cfg(test)]
mod tests {
    use axum::http::StatusCode;
    use serde_json::json;

    use super::*;
    use crate::testing::fake_api;

    const KINDS: [&str; 6] = [
        "MetaStoreCluster",
        "MetaStoreBackup",
        "MetaStoreBackupSchedule",
        "MetaStoreTask",
        "MetaStoreUser",
        "MetaStoreRole",
    ];

    /// Returns the error of the check if the API server knows these kinds in `v1alpha1` and in
    /// `v1beta1`; `None` if it does not know the version.
    async fn error(alpha: Option<&[&str]>, beta: Option<&[&str]>) -> Option<String> {
        let alpha = alpha.map(|kinds| list("metastore.io/v1alpha1", kinds));
        let beta = beta.map(|kinds| list("metastore.io/v1beta1", kinds));
        let client = fake_api(move |_, uri, _| {
            let list = match uri.path() {
                "/apis/metastore.io/v1alpha1" => &alpha,
                "/apis/metastore.io/v1beta1" => &beta,
                path => panic!("{path}"),
            };
            match list {
                Some(list) => (StatusCode::OK, list.clone()),
                None => (StatusCode::NOT_FOUND, "404 page not found".to_owned()),
            }
        });
        let result = check_kinds(&client).await;
        result.err().map(|error| error.to_string())
    }

    fn list(version: &str, kinds: &[&str]) -> String {
        let resource = |kind: &&str| json!({ "kind": kind, "name": "", "singularName": "", "namespaced": true, "verbs": [] });
        let resources: Vec<_> = kinds.iter().map(resource).collect();
        json!({ "kind": "APIResourceList", "apiVersion": "v1", "groupVersion": version, "resources": resources })
            .to_string()
    }

    #[tokio::test]
    async fn missing_kinds_are_an_error_that_names_them() {
        assert_eq!(error(Some(&KINDS), Some(&KINDS)).await, None);

        let without_task = [&KINDS[..3], &KINDS[4..]].concat();
        let message = error(Some(&without_task), Some(&without_task)).await;
        let message = message.unwrap();
        assert!(
            message.ends_with("does not know MetaStoreTask"),
            "{message}"
        );

        let unknown = error(None, None).await.unwrap();
        assert!(
            unknown.contains("MetaStoreCluster, MetaStoreBackup, "),
            "{unknown}"
        );
    }

    /// Otherwise the first manifest of the documentation would be rejected after a successful
    /// check.
    #[tokio::test]
    async fn definitions_of_an_earlier_release_are_an_error() {
        let outdated = error(Some(&KINDS), None).await.unwrap();
        let expected = "does not know metastore.io/v1beta1 of MetaStoreCluster, ";
        assert!(outdated.contains(expected), "{outdated}");
    }
}
