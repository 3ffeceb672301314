//! Checks the key with which members sign JWTs (`auth.jwt`), as part of the observation of a
//! cluster. The operator creates a key unless the user provides one. Members read it from its
//! Secret, and reload it when it changes.

use k8s_openapi::api::core::v1::Secret;
use metastore_plan::build::{is_owned_by, token_secret};
use metastore_plan::{ClusterObject, ConflictCause, ObjectConflict};

use super::reader::Reader;

/// The name under which the Secret has the key.
pub(crate) const TOKEN_KEY: &str = "tls.key";

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum TokenKeyState {
    /// The key exists, or is not needed.
    Present,
    /// The operator has to create the key.
    Missing,
    /// The Secret contains no key, or the Secret that the user has named does not exist.
    Invalid(ObjectConflict),
}

pub(crate) async fn token_key_state(
    reader: &Reader,
    cluster: &ClusterObject,
) -> kube::Result<TokenKeyState> {
    let Some(name) = token_secret(cluster) else {
        return Ok(TokenKeyState::Present);
    };

    let secret = reader.get::<Secret>(&cluster.namespace, &name).await?;
    // A Secret of another owner counts as missing. It remains unchanged, and is reported as a
    // conflict when the operator tries to create its own.
    let secret = secret.filter(|secret| is_trusted_secret(cluster, secret));
    if secret.is_none() && !is_user_provided(cluster) {
        return Ok(TokenKeyState::Missing);
    }

    let error = secret_error(secret.as_ref());
    Ok(error.map_or(TokenKeyState::Present, |error| {
        TokenKeyState::Invalid(ObjectConflict {
            kind: "Secret".into(),
            name,
            cause: ConflictCause::Rejected(error.into()),
        })
    }))
}

fn is_user_provided(cluster: &ClusterObject) -> bool {
    let jwt = cluster.spec.auth.jwt.as_ref();
    jwt.is_some_and(|jwt| jwt.secret_name.is_some())
}

/// Returns whether the key in a Secret may be used. A Secret that only has the right name is not
/// enough, because its creator could forge tokens for any user.
fn is_trusted_secret(cluster: &ClusterObject, secret: &Secret) -> bool {
    is_user_provided(cluster) || is_owned_by(cluster, &secret.metadata)
}

/// Returns what is wrong with a Secret that should contain a key.
fn secret_error(secret: Option<&Secret>) -> Option<&'static str> {
    let Some(secret) = secret else {
        return Some("it is missing");
    };
    let key = secret.data.as_ref().and_then(|data| data.get(TOKEN_KEY));
    let is_empty = key.is_none_or(|key| key.0.is_empty());
    is_empty.then_some("it has no tls.key")
}

#[cfg(test)]
mod tests {
    use k8s_openapi::ByteString;
    use metastore_plan::names::CLUSTER_LABEL;
    use serde_json::{Value, json};

    use super::*;
    use crate::testing::cluster_with;

    #[test]
    fn describes_errors_of_token_key_secrets() {
        let secret = |part: &str, key: &[u8]| Secret {
            data: Some([(part.to_owned(), ByteString(key.to_vec()))].into()),
            ..Secret::default()
        };
        assert_eq!(secret_error(None), Some("it is missing"));
        for invalid in [
            Secret::default(),
            secret("key", b"one"),
            secret(TOKEN_KEY, b""),
        ] {
            assert_eq!(secret_error(Some(&invalid)), Some("it has no tls.key"));
        }
        // Some methods accept a key that is not UTF-8.
        assert_eq!(secret_error(Some(&secret(TOKEN_KEY, &[0xff]))), None);
    }

    #[test]
    fn a_key_of_another_owner_is_used_only_if_the_spec_names_it() {
        let is_trusted = |jwt: Value, labels: Value| {
            let cluster = cluster_with(json!({ "auth": { "enabled": true, "jwt": jwt } }));
            let secret = json!({ "metadata": { "name": "orders-jwt", "labels": labels } });
            is_trusted_secret(&cluster, &serde_json::from_value(secret).unwrap())
        };
        assert!(!is_trusted(json!({}), json!({})));
        assert!(is_trusted(json!({}), json!({ CLUSTER_LABEL: "orders" })));
        assert!(is_trusted(json!({ "secretName": "orders-jwt" }), json!({})));
    }
}
