//! Reads the credentials for S3 and Azure from environment variables, when `bucket.rs` opens a
//! bucket.
//!
//! Guarantees: a builder gets one complete way to authenticate, or no builder is returned. If
//! `object_store` were left to choose and the variables were incomplete, it would ask the metadata
//! service for the identity of the node. The user who requests a backup may not have the
//! permissions of that identity.

use std::env;

use anyhow::{anyhow, bail, ensure};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as AwsKey};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};

use super::{BucketArgs, variable};

const NO_IDENTITY: &str = "this pod's service account has no cloud identity";

/// The ways to authenticate to S3. None of them involves the node.
enum AwsCredentials {
    Key {
        id: String,
        secret: String,
    },
    /// The pod uses IAM roles for service accounts.
    WebIdentity {
        token_file: String,
        role: String,
    },
    /// The pod uses EKS Pod Identity.
    PodIdentity {
        token_file: String,
        url: String,
    },
}

impl AwsCredentials {
    fn of_secret() -> anyhow::Result<Self> {
        Ok(Self::Key {
            id: key("AWS_ACCESS_KEY_ID", "accessKeyId")?,
            secret: key("AWS_SECRET_ACCESS_KEY", "secretAccessKey")?,
        })
    }

    fn of_service_account() -> anyhow::Result<Self> {
        if let Some(token_file) = variable("AWS_WEB_IDENTITY_TOKEN_FILE")
            && let Some(role) = variable("AWS_ROLE_ARN")
        {
            return Ok(Self::WebIdentity { token_file, role });
        }
        if let Some(token_file) = variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")
            && let Some(url) = variable("AWS_CONTAINER_CREDENTIALS_FULL_URI")
        {
            return Ok(Self::PodIdentity { token_file, url });
        }
        bail!(
            "{NO_IDENTITY}: it needs AWS_WEB_IDENTITY_TOKEN_FILE and AWS_ROLE_ARN, or \
             AWS_CONTAINER_CREDENTIALS_FULL_URI and AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"
        )
    }

    fn add_to(self, builder: AmazonS3Builder) -> AmazonS3Builder {
        match self {
            Self::Key { id, secret } => builder
                .with_access_key_id(id)
                .with_secret_access_key(secret),
            Self::WebIdentity { token_file, role } => builder
                .with_config(AwsKey::WebIdentityTokenFile, token_file)
                .with_config(AwsKey::RoleArn, role),
            Self::PodIdentity { token_file, url } => builder
                .with_config(AwsKey::ContainerAuthorizationTokenFile, token_file)
                .with_config(AwsKey::ContainerCredentialsFullUri, url),
        }
    }
}

/// Returns a builder with the credentials, and with the other settings of the variables `AWS_*`.
/// With `own_identity` the credentials are those of the pod's service account, and otherwise a key
/// from the user's Secret.
pub(super) fn s3_builder(service: &BucketArgs) -> anyhow::Result<AmazonS3Builder> {
    let credentials = if service.own_identity {
        AwsCredentials::of_service_account()?
    } else {
        AwsCredentials::of_secret()?
    };

    let settings = env::vars_os().filter_map(|(name, value)| {
        let name = name.to_str().filter(|name| name.starts_with("AWS_"))?;
        let key: AwsKey = name.to_ascii_lowercase().parse().ok()?;
        Some((key, value.into_string().ok()?))
    });
    let builder = settings
        // `AWS_ENDPOINT_URL_S3` is left out, because `object_store` would prefer it to the
        // configured endpoint. Settings that select credentials are left out, so that only those
        // from above are used.
        .filter(|(key, _)| *key != AwsKey::S3Endpoint && !selects_credentials(key))
        .fold(AmazonS3Builder::new(), |builder, (key, value)| {
            builder.with_config(key, value)
        });
    Ok(credentials.add_to(builder))
}

/// Returns whether `object_store` chooses the way to authenticate by this setting.
fn selects_credentials(key: &AwsKey) -> bool {
    matches!(
        key,
        AwsKey::AccessKeyId
            | AwsKey::SecretAccessKey
            | AwsKey::WebIdentityTokenFile
            | AwsKey::RoleArn
            | AwsKey::ContainerCredentialsRelativeUri
            | AwsKey::ContainerCredentialsFullUri
            | AwsKey::ContainerAuthorizationTokenFile
    )
}

/// Returns a builder that is bound to one type of credentials: the workload identity of the pod's
/// service account with `own_identity`, and otherwise the key of the storage account.
pub(super) fn azure_builder(service: &BucketArgs) -> anyhow::Result<MicrosoftAzureBuilder> {
    if !service.own_identity {
        let key = key("AZURE_STORAGE_ACCOUNT_KEY", "accountKey")
            .or_else(|missing| variable("AZURE_STORAGE_KEY").ok_or(missing))?;
        let builder = MicrosoftAzureBuilder::new().with_access_key(key);
        return Ok(builder.with_credential_type("access_key"));
    }

    let builder = MicrosoftAzureBuilder::from_env().with_credential_type("workload_identity");
    // The error of `object_store` does not say which setting is missing.
    for (setting, name) in [
        (
            AzureConfigKey::FederatedTokenFile,
            "AZURE_FEDERATED_TOKEN_FILE",
        ),
        (AzureConfigKey::ClientId, "AZURE_CLIENT_ID"),
        (AzureConfigKey::AuthorityId, "AZURE_TENANT_ID"),
    ] {
        let value = builder.get_config_value(&setting);
        ensure!(
            value.is_some_and(|value| !value.is_empty()),
            "{NO_IDENTITY}: {name} is not set; the service account needs workload identity and \
             the annotation azure.workload.identity/client-id"
        );
    }
    Ok(builder)
}

/// Returns the key in the variable `name`. `field` is the other name under which a Secret can
/// provide it, for the error.
pub(super) fn key(name: &str, field: &str) -> anyhow::Result<String> {
    variable(name)
        .ok_or_else(|| anyhow!("the key in {name} is missing: the Secret needs {field} or {name}"))
}
