//! Determines the name under which the members authenticate the operator: the common name of its
//! client certificate. That user name is fixed, unless the administrator provides the certificates
//! (`tls.secrets`). The operator needs it to give itself permissions, in a running cluster and in
//! restored data.

use k8s_openapi::api::core::v1::Secret;
use metastore_plan::ClusterObject;
use metastore_plan::names::OPERATOR_USER;

use super::certificates::Certificates;
use crate::secret::text_value;
use crate::tls::common_name;

pub(crate) fn missing_secret(secret: &str) -> String {
    format!("the Secret {secret} does not exist")
}

/// Returns the common name of the certificate in the Secret `name`, or a message that says why
/// there is none.
pub(crate) fn name_in(name: &str, secret: Option<&Secret>) -> Result<String, String> {
    let secret = secret.ok_or_else(|| missing_secret(name))?;
    let user = text_value(secret, "tls.crt").and_then(|certificate| common_name(&certificate));
    let user = user.filter(|user| !user.is_empty());
    user.ok_or_else(|| {
        format!(
            "the certificate in the Secret {name} has no common name, which members need to authenticate \
             the operator"
        )
    })
}

/// Returns the user as which members authenticate the operator, for a Job that restores data. `tls`
/// has the certificates that were already read. If authentication is disabled, the user is not
/// needed, and the certificate is not checked.
pub(crate) fn restored_operator_user(
    cluster: &ClusterObject,
    tls: &Certificates,
) -> Result<String, String> {
    match &cluster.spec.tls.secrets {
        Some(names) if cluster.spec.auth.enabled => {
            name_in(&names.operator, tls.secrets.get(&names.operator))
        }
        _ => Ok(OPERATOR_USER.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair};

    use super::*;
    use crate::testing::secret;

    #[test]
    fn the_operator_has_no_user_without_a_common_name() {
        let user_of = |name: Option<&str>| {
            let mut parameters = CertificateParams::default();
            parameters.distinguished_name = DistinguishedName::new();
            if let Some(name) = name {
                parameters.distinguished_name.push(DnType::CommonName, name);
            }
            let certificate = parameters.self_signed(&KeyPair::generate().unwrap());
            let secret = secret(&[("tls.crt", &certificate.unwrap().pem())]);
            name_in("own", Some(&secret))
        };
        assert_eq!(user_of(Some("keeper")), Ok("keeper".into()));
        for name in [None, Some("")] {
            let error = user_of(name).unwrap_err();
            assert!(error.contains("Secret own has no common name"), "{error}");
        }
        assert_eq!(
            name_in("own", None),
            Err("the Secret own does not exist".into())
        );
    }
}
