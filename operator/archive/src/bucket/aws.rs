//! Configures the client for an S3 bucket, at AWS or at another provider with the same API.
//! `bucket.rs` calls it for `s3://` URLs.
//!
//! AWS is divided into partitions, such as China or GovCloud, each with its own domain.
//! `object_store` knows only the public partition, so the URLs for the others are built here.

use std::sync::Arc;

use object_store::ObjectStore;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};

use super::content_md5::{ContentMd5Connector, Signer};
use super::{BucketArgs, connector, options};

/// Region of an S3 bucket if none is configured.
const DEFAULT_REGION: &str = "us-east-1";
/// The domains of the partitions of AWS, each with the prefix of its regions. All other regions
/// belong to the public partition.
const AWS_DOMAINS: [(&str, &str); 7] = [
    ("cn-", "amazonaws.com.cn"),
    ("us-gov-", "amazonaws.com"),
    ("eusc-", "amazonaws.eu"),
    ("us-iso-", "c2s.ic.gov"),
    ("us-isob-", "sc2s.sgov.gov"),
    ("us-isof-", "csp.hci.ic.gov"),
    ("eu-isoe-", "cloud.adc-e.uk"),
];

impl BucketArgs {
    /// Returns these arguments, with the region and the endpoint from environment variables where
    /// the arguments have none. `variable` looks up a variable.
    pub(super) fn or_variables(&self, variable: impl Fn(&str) -> Option<String>) -> Self {
        let first = |names: [&str; 2]| names.into_iter().find_map(&variable);
        // With `own_identity`, the pod authenticates as its service account and not with a key from
        // a Secret. The variables then have the region of the pod's node, which need not be that of
        // the bucket. In the public partition that region is ignored, because existing backups
        // without a region are in `DEFAULT_REGION`. In any other partition the default cannot be
        // right, because the bucket is in the same partition as the node. So there the node's
        // region is used.
        let region = first(["AWS_REGION", "AWS_DEFAULT_REGION"])
            .filter(|region| !self.own_identity || aws_domain(region).is_some());
        let endpoint = || first(["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]);
        Self {
            region: self.region.clone().or(region),
            endpoint: self.endpoint.clone().or_else(endpoint),
            ..self.clone()
        }
    }
}

/// Returns the domain of a region outside the public partition of AWS.
fn aws_domain(region: &str) -> Option<&'static str> {
    let mut partitions = AWS_DOMAINS.iter();
    let partition = partitions.find(|(start, _)| region.starts_with(start));
    partition.map(|(_, domain)| *domain)
}

/// Returns the URL of the AWS service with this name, such as `s3`. It is `None` if the region is
/// in the public partition, whose URLs `object_store` builds itself.
fn aws_url(service: &str, region: &str) -> Option<String> {
    aws_domain(region).map(|domain| format!("https://{service}.{region}.{domain}"))
}

/// Returns the client for a bucket. `builder` already has the credentials, and `service` has the
/// arguments that say how to connect to the storage service.
pub(super) fn s3_store(
    builder: AmazonS3Builder,
    bucket: &str,
    service: &BucketArgs,
) -> anyhow::Result<Arc<dyn ObjectStore>> {
    let region = service.region.as_deref().unwrap_or(DEFAULT_REGION);
    let mut store = builder
        .with_client_options(options(service))
        .with_http_connector(connector(service)?)
        .with_bucket_name(bucket)
        .with_region(region)
        // Some providers do not support `DeleteObjects`.
        .with_disable_bulk_delete(true)
        .with_virtual_hosted_style_request(service.virtual_hosted_style);

    for (setting, value) in [
        ("aws_server_side_encryption", &service.encryption),
        ("aws_sse_kms_key_id", &service.kms_key),
    ] {
        if let Some(value) = value {
            store = store.with_config(setting.parse()?, value);
        }
    }
    if service.endpoint.is_none() {
        // Buckets with object lock require a checksum. With a custom endpoint the provider may not
        // be AWS, and may not support this algorithm, so uploads get `Content-MD5` below instead.
        store = store.with_checksum_algorithm(Checksum::SHA256);
    }

    // AWS's Security Token Service (STS) exchanges the token of a service account for credentials.
    // Its URL depends on the partition, too.
    let sts = AmazonS3ConfigKey::StsEndpoint;
    if store.get_config_value(&sts).is_none()
        && let Some(url) = aws_url("sts", region)
    {
        store = store.with_config(sts, url);
    }

    let endpoint = service.endpoint.clone();
    store = match endpoint.or_else(|| aws_url("s3", region)) {
        Some(endpoint) if service.virtual_hosted_style => {
            store.with_endpoint(with_bucket(&endpoint, bucket))
        }
        Some(endpoint) => store.with_endpoint(endpoint),
        None => store,
    };

    if needs_content_md5(&store) {
        store = with_content_md5(store, service, region)?;
    }
    Ok(Arc::new(store.build()?))
}

/// Returns whether uploads need `Content-MD5`, because they have no other checksum. Directory
/// buckets (S3 Express) are left out: they support neither object lock nor `Content-MD5`.
fn needs_content_md5(store: &AmazonS3Builder) -> bool {
    let checksum = store.get_config_value(&AmazonS3ConfigKey::Checksum);
    let express = store.get_config_value(&AmazonS3ConfigKey::S3Express);
    checksum.is_none() && express.as_deref() == Some("false")
}

fn with_content_md5(
    store: AmazonS3Builder,
    service: &BucketArgs,
    region: &str,
) -> anyhow::Result<AmazonS3Builder> {
    // Only a finished store reveals its credentials. Building one sends no request.
    let credentials = store.clone().build()?.credentials().clone();
    let connector = ContentMd5Connector {
        inner: connector(service)?,
        signer: Signer {
            credentials: credentials.clone(),
            region: region.to_owned(),
        },
    };
    Ok(store
        .with_credentials(credentials)
        .with_http_connector(connector))
}

/// Returns the endpoint with the bucket's name in front of its host, for a service that addresses
/// buckets by host name.
fn with_bucket(endpoint: &str, bucket: &str) -> String {
    let endpoint = endpoint.trim_end_matches('/');
    endpoint.replacen("://", &format!("://{bucket}."), 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn region_and_endpoint_default_to_environment_variables() {
        let unset = BucketArgs::default().or_variables(|_| None);
        assert_eq!((unset.region, unset.endpoint), (None, None));
        let variables = |name: &str| {
            let value = match name {
                "AWS_DEFAULT_REGION" => "eu-west-1",
                "AWS_REGION" => "eu-central-1",
                "AWS_ENDPOINT_URL" => "https://s3.example.com",
                _ => return None,
            };
            Some(value.to_owned())
        };
        let from_variables = BucketArgs::default().or_variables(variables);
        assert_eq!(from_variables.region.as_deref(), Some("eu-central-1"));
        assert_eq!(
            from_variables.endpoint.as_deref(),
            Some("https://s3.example.com")
        );
        let configured = BucketArgs {
            region: Some("us-west-2".into()),
            ..BucketArgs::default()
        };
        let configured = configured.or_variables(variables);
        assert_eq!(configured.region.as_deref(), Some("us-west-2"));
        // The cloud sets the region of the node.
        let with_identity = BucketArgs {
            own_identity: true,
            ..BucketArgs::default()
        };
        assert_eq!(with_identity.or_variables(variables).region, None);
        let china = with_identity.or_variables(|_| Some("cn-north-1".into()));
        assert_eq!(china.region.as_deref(), Some("cn-north-1"));
    }

    #[test]
    fn each_partition_of_aws_has_its_domain() {
        for (region, url) in [
            ("eu-central-1", None),
            (
                "cn-northwest-1",
                Some("https://s3.cn-northwest-1.amazonaws.com.cn"),
            ),
            (
                "us-gov-west-1",
                Some("https://s3.us-gov-west-1.amazonaws.com"),
            ),
            (
                "us-isob-east-1",
                Some("https://s3.us-isob-east-1.sc2s.sgov.gov"),
            ),
            (
                "eusc-de-east-1",
                Some("https://s3.eusc-de-east-1.amazonaws.eu"),
            ),
        ] {
            assert_eq!(aws_url("s3", region).as_deref(), url, "{region}");
        }
    }

    #[test]
    fn the_host_name_can_contain_the_bucket() {
        for endpoint in [
            "https://s3.example.com:9000",
            "https://s3.example.com:9000/",
        ] {
            let expected = "https://backups.s3.example.com:9000";
            assert_eq!(with_bucket(endpoint, "backups"), expected);
        }
    }
}
