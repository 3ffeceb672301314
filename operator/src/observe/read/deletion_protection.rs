//! Tests whether the API server really enforces `deletionProtection` for a cluster, as part of its
//! observation (docs/decisions/0083-deletion-protection.md).
//!
//! The protection comes from admission policies that the operator's chart installs: one for the
//! cluster, and one for its namespace. The operator tests each with a dry run of a status update
//! under a special field manager, which the policy denies if it is in force.

use metastore_crd::{ConditionType, MetaStoreCluster};
use metastore_plan::{ConditionUpdate, Reason};

use super::reader::Reader;

/// Part of the message with which the chart's policies deny a request.
const DENIAL: &str = "has deletionProtection";

/// Returns the condition `DeletionProtected`; `None` if the spec does not request the protection.
pub(crate) async fn protection_condition(
    reader: &Reader,
    object: &MetaStoreCluster,
) -> Option<ConditionUpdate> {
    if !object.spec.deletion_protection {
        return None;
    }

    let condition = ConditionType::DeletionProtected;
    for target in ["cluster", "namespace"] {
        let manager = format!("probe-{target}-deletion");
        let (status, message) = match reader.dry_run_status_update(object, manager).await {
            // The denial is the expected result: this policy is in force.
            Err(kube::Error::Api(status)) if status.message.contains(DENIAL) => continue,
            Err(error) => (None, format!("failed to test the policy: {error}")),
            Ok(()) => (
                Some(false),
                format!(
                    "the {target} can be deleted despite deletionProtection: upgrade the release of the operator's chart that has \
                 the CRDs, with crds.deletionPolicies=true"
                ),
            ),
        };
        return Some(ConditionUpdate::new(
            condition,
            status,
            Reason::PolicyMissing,
            message,
        ));
    }

    let message = "Kubernetes refuses to delete the cluster and its namespace";
    Some(ConditionUpdate::new(
        condition,
        true,
        Reason::AsWanted,
        message,
    ))
}

#[cfg(test)]
mod tests {
    use axum::http::StatusCode;
    use serde_json::json;

    use super::*;
    use crate::testing::{fake_api, ok, orders};

    /// Returns the condition if the API server denies requests whose query contains `denied`.
    async fn condition(
        is_requested: bool,
        denied: &'static str,
        message: &'static str,
    ) -> Option<ConditionUpdate> {
        let client = fake_api(move |_, uri, object| {
            let query = uri.query().unwrap();
            assert!(is_requested && query.contains("dryRun=All"), "{uri}");
            if !query.contains(denied) {
                return ok(&object);
            }
            let status = json!({ "status": "Failure", "code": 403, "message": message });
            (StatusCode::FORBIDDEN, status.to_string())
        });
        let object = orders(json!({ "spec": { "deletionProtection": is_requested } }));
        protection_condition(&Reader::new(client), &object).await
    }

    #[tokio::test]
    async fn only_a_denial_of_both_policies_confirms_the_protection() {
        assert_eq!(condition(false, "probe", DENIAL).await, None);
        for (denied, message, expected) in [
            ("probe", DENIAL, Some(true)),
            ("probe-cluster", DENIAL, Some(false)),
            ("probe-namespace", DENIAL, Some(false)),
            ("probe", "denied by a webhook", None),
        ] {
            let actual = condition(true, denied, message).await.unwrap();
            assert_eq!(actual.status, expected, "{denied}: {message}");
        }
    }
}
