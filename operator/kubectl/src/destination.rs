//! Parses the URL of a location of backups, for the subcommands `backup` and `restore`. The URLs
//! have the same form as those in the status of a MetaStoreBackup.

use anyhow::{Context as _, bail, ensure};
use metastore_crd::{AzureContainer, ClaimDirectory, Destination, GoogleBucket, ObjectStore};

/// How to access a bucket.
#[derive(clap::Args, Default)]
pub(crate) struct BucketArgs {
    /// Secret with the credentials of a bucket.
    #[arg(long, value_name = "NAME")]
    secret: Option<String>,
    /// ServiceAccount whose cloud identity is used instead of credentials.
    #[arg(long, value_name = "NAME", conflicts_with = "secret")]
    service_account: Option<String>,
    /// Region of an S3 bucket.
    #[arg(long)]
    region: Option<String>,
    /// URL of the bucket's service, unless it is that of Amazon, Google or the global Azure.
    #[arg(long, value_name = "URL")]
    endpoint: Option<String>,
    /// Secret with `ca.crt`: CA certificates that an S3 service needs in addition to the public
    /// ones.
    #[arg(long, value_name = "NAME")]
    ca_secret: Option<String>,
    /// Address an S3 bucket by its own host name instead of a path.
    #[arg(long)]
    virtual_hosted_style: bool,
}

/// Returns the destination that a URL names. `bucket` has the flags for what a URL cannot say, such
/// as the credentials.
pub(crate) fn destination_from_url(url: &str, bucket: &BucketArgs) -> anyhow::Result<Destination> {
    let invalid_url =
        || format!("{url} is no URL such as s3://bucket/directory or claim://name/directory");
    let (scheme, rest) = url.split_once("://").with_context(invalid_url)?;
    let (first, path) = split_path(rest);

    let credentials = || {
        let secret = bucket.secret.clone();
        let account = bucket.service_account.clone();
        ensure!(
            secret.is_some() || account.is_some(),
            "specify the Secret with the bucket's credentials: --secret"
        );
        Ok((secret, account))
    };

    let mut destination = Destination::default();
    match scheme {
        "s3" => {
            let (credentials_secret_name, service_account_name) = credentials()?;
            destination.s3 = Some(ObjectStore {
                bucket: first,
                path,
                region: bucket.region.clone(),
                endpoint: bucket.endpoint.clone(),
                ca_secret_name: bucket.ca_secret.clone(),
                virtual_hosted_style: bucket.virtual_hosted_style,
                server_side_encryption: None,
                kms_key_id: None,
                credentials_secret_name,
                service_account_name,
            });
        }
        "gs" => {
            let (credentials_secret_name, service_account_name) = credentials()?;
            destination.gcs = Some(GoogleBucket {
                bucket: first,
                path,
                credentials_secret_name,
                service_account_name,
            });
        }
        "azure" => {
            let (container, path) = split_path(&path);
            let (credentials_secret_name, service_account_name) = credentials()?;
            destination.azure = Some(AzureContainer {
                account: first,
                container,
                path,
                endpoint: bucket.endpoint.clone(),
                credentials_secret_name,
                service_account_name,
            });
        }
        "claim" => destination.claim = Some(ClaimDirectory { name: first, path }),
        _ => bail!(invalid_url()),
    }
    Ok(destination)
}

/// Splits a text at its first slash.
fn split_path(text: &str) -> (String, String) {
    let (first, rest) = text.split_once('/').unwrap_or((text, ""));
    (first.to_owned(), rest.to_owned())
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};
    use metastore_plan::backup::location;

    use super::*;

    fn bucket(secret: Option<&str>) -> BucketArgs {
        BucketArgs {
            secret: secret.map(str::to_owned),
            ..BucketArgs::default()
        }
    }

    #[test]
    fn urls_have_the_same_form_as_in_the_status_of_a_backup() {
        for url in [
            "s3://backups/orders/monday.db",
            "gs://backups/orders/monday.db",
            "azure://shop/backups/orders/monday.db",
            "claim://backups/orders/monday.db",
        ] {
            assert_eq!(
                location(&destination_from_url(url, &bucket(Some("key"))).unwrap()),
                url
            );
        }
    }

    #[test]
    fn incomplete_or_invalid_locations_are_rejected() {
        let check = |url: &str, expected: Expect| {
            let error = destination_from_url(url, &bucket(None)).unwrap_err();
            expected.assert_eq(&error.to_string());
        };
        check(
            "s3://backups",
            expect!["specify the Secret with the bucket's credentials: --secret"],
        );
        for url in ["/backups/monday.db", "ftp://backups/monday.db"] {
            let error = destination_from_url(url, &bucket(None))
                .unwrap_err()
                .to_string();
            assert!(
                error.starts_with(&format!("{url} is no URL such as")),
                "{error}"
            );
        }
    }

    #[test]
    fn no_key_is_needed_with_the_identity_of_a_service_account() {
        let bucket = BucketArgs {
            service_account: Some("backups".into()),
            ..BucketArgs::default()
        };
        let store = destination_from_url("s3://backups/orders", &bucket)
            .unwrap()
            .s3
            .unwrap();
        assert_eq!(store.service_account_name.as_deref(), Some("backups"));
        assert_eq!(store.credentials_secret_name, None);
    }
}
