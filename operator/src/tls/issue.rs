//! Generates keys and certificates for the operator's CAs, and reads single fields of certificates.
//! All keys and certificates are texts in PEM format.

use std::time::{Duration, SystemTime};

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, Error, ExtendedKeyUsagePurpose,
    IsCa, Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, SanType,
};
use x509_parser::pem::parse_x509_pem;

/// Maximum length of the chain of cross-signed CAs, through which a client that trusts the oldest
/// CA accepts certificates of the newest. It is limited because some clients reject much longer
/// chains. The CAs that earlier versions of the operator have created allow only one cross-signed
/// CA below them.
pub(crate) const MAX_CROSS_SIGNED: u8 = 3;
const CA_LIFETIME: Duration = Duration::from_secs(3650 * 24 * 3600);
/// Certificates are valid from this long before they are issued, for peers whose clocks are behind.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(3600);

/// A key and its certificate. It does not implement `Debug`, so that the key never appears in logs.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct PemKeyPair {
    pub(crate) certificate: String,
    pub(crate) key: String,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Subject<'a> {
    pub(crate) common_name: &'a str,
    /// DNS names and IP addresses.
    pub(crate) names: &'a [String],
    pub(crate) lifetime: Duration,
}

/// Generates a CA. Its subject includes the time, and so differs from that of its predecessor,
/// since some clients identify CAs by the subject only.
pub(crate) fn issue_ca(name: &str, now: SystemTime) -> Result<PemKeyPair, Error> {
    let since = now
        .duration_since(SystemTime::UNIX_EPOCH)
        .unwrap_or_default();
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    let parameters = ca_params(&format!("{name} {}", since.as_secs()), now);
    Ok(PemKeyPair {
        certificate: parameters.self_signed(&key)?.pem(),
        key: key.serialize_pem(),
    })
}

/// Cross-signs a CA: clients that trust `former` then trust certificates that `successor` issued.
pub(crate) fn cross_sign(
    former: &PemKeyPair,
    successor: &PemKeyPair,
    now: SystemTime,
) -> Result<String, Error> {
    let name = common_name(&successor.certificate).ok_or(Error::CouldNotParseCertificate)?;
    let key = KeyPair::from_pem(&successor.key)?;
    let issuer = Issuer::from_ca_cert_pem(&former.certificate, KeyPair::from_pem(&former.key)?)?;
    let mut parameters = ca_params(&name, now);
    parameters.use_authority_key_identifier_extension = true;
    Ok(parameters.signed_by(&key, &issuer)?.pem())
}

/// Issues a certificate for a member or client, with a new key.
pub(crate) fn issue_leaf(
    subject: Subject<'_>,
    ca: &PemKeyPair,
    now: SystemTime,
) -> Result<PemKeyPair, Error> {
    let issuer = Issuer::from_ca_cert_pem(&ca.certificate, KeyPair::from_pem(&ca.key)?)?;
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;

    let mut parameters = parameters(subject.common_name, now, subject.lifetime);
    parameters.use_authority_key_identifier_extension = true;
    parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    parameters.extended_key_usages = vec![
        ExtendedKeyUsagePurpose::ServerAuth,
        ExtendedKeyUsagePurpose::ClientAuth,
    ];
    for name in subject.names {
        let name = match name.parse() {
            Ok(address) => SanType::IpAddress(address),
            Err(_) => SanType::DnsName(name.as_str().try_into()?),
        };
        parameters.subject_alt_names.push(name);
    }

    let certificate = parameters.signed_by(&key, &issuer)?.pem();
    Ok(PemKeyPair {
        certificate,
        key: key.serialize_pem(),
    })
}

/// Returns the expiry of the first certificate in a text; `None` if there is none.
pub(crate) fn not_after(certificate: &str) -> Option<SystemTime> {
    let (_, pem) = parse_x509_pem(certificate.as_bytes()).ok()?;
    let end = pem.parse_x509().ok()?.validity().not_after.timestamp();
    Some(SystemTime::UNIX_EPOCH + Duration::from_secs(u64::try_from(end).ok()?))
}

/// Returns the time when the first certificate in a text was issued, to the second; `None` if there
/// is none.
pub(crate) fn issued_at(certificate: &str) -> Option<SystemTime> {
    let (_, pem) = parse_x509_pem(certificate.as_bytes()).ok()?;
    let begin = pem.parse_x509().ok()?.validity().not_before.timestamp();
    Some(SystemTime::UNIX_EPOCH + Duration::from_secs(u64::try_from(begin).ok()?) + MAX_CLOCK_SKEW)
}

/// Returns the common name of the first certificate in a text, as members read it; `None` if there
/// is none. Of several names the last one counts: `server/transport/src/tls/names.rs`.
pub(crate) fn common_name(certificate: &str) -> Option<String> {
    let (_, pem) = parse_x509_pem(certificate.as_bytes()).ok()?;
    let parsed = pem.parse_x509().ok()?;
    let name = parsed.subject().iter_common_name().last()?.as_str().ok()?;
    Some(name.to_owned())
}

fn ca_params(common_name: &str, now: SystemTime) -> CertificateParams {
    let mut parameters = parameters(common_name, now, CA_LIFETIME);
    parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(MAX_CROSS_SIGNED));
    parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    parameters
}

fn parameters(common_name: &str, now: SystemTime, lifetime: Duration) -> CertificateParams {
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name = DistinguishedName::new();
    parameters
        .distinguished_name
        .push(DnType::CommonName, common_name);
    parameters.not_before = (now - MAX_CLOCK_SKEW).into();
    parameters.not_after = (now + lifetime).into();
    parameters
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_common_name() {
        let now = SystemTime::now();
        let subject = Subject {
            common_name: "keeper",
            names: &[],
            lifetime: Duration::from_secs(3600),
        };
        let ca = issue_ca("orders-ca", now).unwrap();
        let leaf = issue_leaf(subject, &ca, now).unwrap();
        assert_eq!(common_name(&leaf.certificate), Some("keeper".into()));
        assert_eq!(common_name("nonsense"), None);
    }

    #[test]
    fn uses_the_last_of_several_common_names() {
        let mut parameters = parameters("first", SystemTime::now(), Duration::from_secs(3600));
        // By number, because rcgen supports only one entry of each known type.
        let second_name = DnType::CustomDnType(vec![2, 5, 4, 3]);
        parameters.distinguished_name.push(second_name, "last");
        let certificate = parameters.self_signed(&KeyPair::generate().unwrap());
        let certificate = certificate.unwrap().pem();
        assert_eq!(common_name(&certificate), Some("last".into()));
    }
}
