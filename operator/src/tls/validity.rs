//! Reads the validity periods of the certificates in a Secret, for the status and the metrics of a
//! cluster. It also compares and merges PEM texts with several CAs.

use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use metastore_plan::certificates::condition::CertificateValidity;
use x509_parser::pem::Pem;

use crate::secret::text_value;

const CERTIFICATE_BEGIN: &str = "-----BEGIN CERTIFICATE-----";
const CERTIFICATE_END: &str = "-----END CERTIFICATE-----";

struct Certificate {
    subject: Vec<u8>,
    issuer: Vec<u8>,
    not_before: i64,
    not_after: i64,
}

/// Returns the validity of the first certificate in `tls.crt`, and of the CA in `ca.crt` that has
/// issued it, as far as the Secret has them.
pub(crate) fn validities(secret: &Secret) -> Vec<CertificateValidity> {
    let read = |file| text_value(secret, file).map(|text| certificates(&text));
    let presented = read("tls.crt").unwrap_or_default();
    let trusted = read("ca.crt").unwrap_or_default();

    // During a CA rotation both CAs are trusted, but only the expiry of the issuing one matters.
    let has_issued = |ca: &&Certificate| presented.iter().any(|leaf| leaf.issuer == ca.subject);
    let cas = trusted.iter().filter(has_issued);
    let ca = cas.max_by_key(|ca| ca.not_after);

    let files = [("tls.crt", presented.first()), ("ca.crt", ca)].into_iter();
    let validity = |(file, certificate): (&'static str, Option<&Certificate>)| {
        let certificate = certificate?;
        Some(CertificateValidity {
            secret: secret.name_any(),
            file,
            not_before: certificate.not_before,
            not_after: certificate.not_after,
        })
    };
    files.filter_map(validity).collect()
}

/// Returns whether two texts have a certificate in common.
pub(crate) fn share_certificate(first: &str, second: &str) -> bool {
    let contents = |text: &str| -> Vec<Vec<u8>> {
        let blocks = Pem::iter_from_buffer(text.as_bytes()).filter_map(Result::ok);
        blocks.map(|block| block.contents).collect()
    };
    let second_contents = contents(second);
    contents(first)
        .iter()
        .any(|block| second_contents.contains(block))
}

/// Returns each certificate of these texts once, in their order.
pub(crate) fn merge_certificates<'a>(texts: impl IntoIterator<Item = &'a str>) -> String {
    let mut merged = String::new();
    let blocks = texts
        .into_iter()
        .flat_map(|text| text.split_inclusive(CERTIFICATE_END));
    for block in blocks.filter(|block| block.ends_with(CERTIFICATE_END)) {
        let begin = block.find(CERTIFICATE_BEGIN).unwrap_or_default();
        let certificate = format!("{}\n", &block[begin..]);
        if !merged.contains(&certificate) {
            merged += &certificate;
        }
    }
    merged
}

/// Returns all certificates in a text that can be parsed, whether or not they have expired.
fn certificates(text: &str) -> Vec<Certificate> {
    let blocks = Pem::iter_from_buffer(text.as_bytes()).filter_map(Result::ok);
    let read = |block: Pem| {
        let parsed = block.parse_x509().ok()?;
        Some(Certificate {
            subject: parsed.subject().as_raw().to_vec(),
            issuer: parsed.issuer().as_raw().to_vec(),
            not_before: parsed.validity().not_before.timestamp(),
            not_after: parsed.validity().not_after.timestamp(),
        })
    };
    blocks.filter_map(read).collect()
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use super::super::issue::{self, Subject};
    use super::*;
    use crate::testing::secret;

    const DAY: Duration = Duration::from_secs(24 * 3600);

    /// Returns the files of a Secret and the days until they expire.
    fn ends(presented: &str, trusted: &str, now: SystemTime) -> Vec<(&'static str, i64)> {
        let secret = secret(&[("tls.crt", presented), ("ca.crt", trusted)]);
        let since = now.duration_since(SystemTime::UNIX_EPOCH).unwrap();
        let now = i64::try_from(since.as_secs()).unwrap();
        let days = |validity: &CertificateValidity| {
            (validity.file, (validity.not_after - now) / (24 * 3600))
        };
        validities(&secret).iter().map(days).collect()
    }

    #[test]
    fn reports_only_the_ca_that_has_issued_the_certificate() {
        let now = SystemTime::now();
        let former = issue::issue_ca("former", now - 3000 * DAY).unwrap();
        let next = issue::issue_ca("next", now).unwrap();
        let subject = Subject {
            common_name: "orders",
            names: &[],
            lifetime: 90 * DAY + DAY / 2,
        };
        let trusted = format!("{}{}", next.certificate, former.certificate);
        for (issuer, remaining) in [(&former, 650), (&next, 3650)] {
            let presented = issue::issue_leaf(subject, issuer, now).unwrap().certificate;
            let validities = ends(&presented, &trusted, now + DAY / 4);
            assert_eq!(validities, [("tls.crt", 90), ("ca.crt", remaining - 1)]);
        }
        assert!(ends("rubbish", &trusted, now).is_empty());
    }

    #[test]
    fn merged_texts_contain_each_certificate_once() {
        let now = SystemTime::now();
        let ca = |name| issue::issue_ca(name, now).unwrap().certificate;
        let (first, second) = (ca("one"), ca("other"));
        let merged = merge_certificates([first.as_str(), &format!("# other\n{second}{first}")]);
        assert_eq!(merged, format!("{first}{second}"));
        assert_eq!(
            merge_certificates([merged.as_str(), first.trim_end()]),
            merged
        );
        assert_eq!(merge_certificates(["", "rubbish"]), "");
    }

    #[test]
    fn detects_shared_certificates() {
        let now = SystemTime::now();
        let ca = |name| issue::issue_ca(name, now).unwrap().certificate;
        let (clients, members) = (ca("clients"), ca("members"));
        assert!(share_certificate(&clients, &format!("{members}{clients}")));
        assert!(!share_certificate(&clients, &members));
        assert!(!share_certificate("", ""));
    }
}
