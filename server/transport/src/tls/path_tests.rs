//! Tests of the rules for certificate paths: each reason to reject one, and what is accepted nevertheless.

use std::rc::Rc;
use std::time::Duration;

use metastore_harness::certificate::extension::{
    self, CLIENT_AUTH, DIGITAL_SIGNATURE, SERVER_AUTH,
};
use metastore_harness::certificate::{CertificateContent as Content, CertificateKey, KeyType};
use rustls_pki_types::{CertificateDer, UnixTime};

use super::cipher;
use super::error::certificate_text;
use super::path::{PathRules, TrustedCertificate, Usage};

const DAY: Duration = Duration::from_secs(86_400);

struct Certified {
    name: String,
    key: Rc<CertificateKey>,
    der: CertificateDer<'static>,
}

impl Certified {
    fn root(content: &Content) -> Self {
        let key = CertificateKey::generate(KeyType::P256).expect("a key");
        let der = content.sign(&key, &content.name, &key).expect("signed");
        Self {
            name: content.name.clone(),
            key: Rc::new(key),
            der: der.into(),
        }
    }

    fn issue(&self, content: &Content) -> Self {
        let key = CertificateKey::generate(KeyType::P256).expect("a key");
        let der = content.sign(&key, &self.name, &self.key).expect("signed");
        Self {
            name: content.name.clone(),
            key: Rc::new(key),
            der: der.into(),
        }
    }

    /// Signs another certificate with and for the same key.
    fn issue_for_itself(&self, content: &Content) -> Self {
        let der = content.sign(&self.key, &self.name, &self.key);
        Self {
            name: content.name.clone(),
            key: Rc::clone(&self.key),
            der: der.expect("signed").into(),
        }
    }
}

/// The circumstances of a verification.
struct Verification {
    usage: Usage,
    days_from_now: u32,
}

const AS_CLIENT: Verification = Verification {
    usage: Usage::Client,
    days_from_now: 0,
};

impl Verification {
    /// Verifies the first certificate of `chain`. Returns the reason for a rejection.
    fn run(&self, chain: &[&Certified], trusted: &[&Certified]) -> Result<(), String> {
        let trusted: Vec<_> = trusted
            .iter()
            .map(|trusted| TrustedCertificate::new(trusted.der.clone()).expect("parsed"))
            .collect();
        let now = UnixTime::now().as_secs() + DAY.as_secs() * u64::from(self.days_from_now);
        let rules = PathRules {
            trusted: &trusted,
            usage: self.usage,
            now: UnixTime::since_unix_epoch(Duration::from_secs(now)),
            algorithms: cipher::provider().signature_verification_algorithms.all,
        };
        let chain: Vec<_> = chain
            .iter()
            .map(|certificate| certificate.der.clone())
            .collect();
        rules
            .verify(&chain[0], &chain[1..])
            .map_err(|error| certificate_text(&error))
    }
}

fn verify(chain: &[&Certified], trusted: &Certified) -> Result<(), String> {
    AS_CLIENT.run(chain, &[trusted])
}

/// Fails unless the reason is or contains `part`.
#[track_caller]
fn assert_rejected(verified: Result<(), String>, part: &str) {
    let reason = verified.expect_err("rejected");
    assert!(reason.contains(part), "{reason}");
}

const UNKNOWN_CA: &str = "signed by unknown authority";
const CANNOT_SIGN: &str = "parent certificate cannot sign this kind of certificate";
const NO_CA: &str = "not authorized to sign other certificates";
const DATES: &str = "has expired or is not yet valid";
const USAGE: &str = "incompatible key usage";

/// Returns the content with another validity, in days from today.
fn days(content: Content, from: i64, to: i64) -> Content {
    let days = (from, to);
    Content { days, ..content }
}

fn version_1(name: &str) -> Content {
    Content {
        version: 1,
        ..Content::new(name)
    }
}

#[test]
fn certificates_of_a_trusted_ca_are_accepted() {
    let ca = Certified::root(&Content::ca("ca"));
    for content in [Content::new("a"), Content::ca("a"), version_1("a")] {
        assert_eq!(verify(&[&ca.issue(&content)], &ca), Ok(()));
    }
    let intermediate = ca.issue(&Content::ca("intermediate"));
    let leaf = intermediate.issue(&Content::ca("a"));
    assert_eq!(verify(&[&leaf, &intermediate], &ca), Ok(()));
    assert_rejected(verify(&[&leaf], &ca), UNKNOWN_CA);
}

#[test]
fn a_trusted_certificate_is_accepted_without_an_issuer() {
    let other_ca = Certified::root(&Content::ca("stranger"));
    for trusted in [
        Certified::root(&Content::ca("a")),
        Certified::root(&version_1("a")),
        other_ca.issue(&Content::new("a")),
    ] {
        assert_eq!(verify(&[&trusted], &trusted), Ok(()));
        // Only this certificate is trusted, not one that looks the same.
        assert_rejected(
            verify(&[&Certified::root(&Content::ca("a"))], &trusted),
            "x509",
        );
    }
}

#[test]
fn another_issuer_is_rejected() {
    let ca = Certified::root(&Content::ca("ca"));
    let other_ca = Certified::root(&Content::ca("stranger"));
    let same_name = Certified::root(&Content::ca("ca"));
    for content in [Content::new("a"), Content::ca("a"), version_1("a")] {
        let leaf = other_ca.issue(&content);
        assert_rejected(verify(&[&leaf], &ca), UNKNOWN_CA);
        assert_rejected(verify(&[&leaf, &other_ca], &ca), UNKNOWN_CA);
        let leaf = same_name.issue(&content);
        assert_rejected(verify(&[&leaf, &same_name], &ca), "invalid signature");
    }
}

#[test]
fn a_changed_certificate_is_rejected() {
    let ca = Certified::root(&Content::ca("ca"));
    let mut leaf = ca.issue(&version_1("client"));
    let mut der = leaf.der.to_vec();
    let name = der.windows(6).rposition(|part| part == b"client");
    der[name.expect("the name")] = b'C';
    leaf.der = der.into();
    assert_rejected(verify(&[&leaf], &ca), "invalid signature");
    let mut longer = leaf.der.to_vec();
    longer.push(0);
    leaf.der = longer.into();
    assert_rejected(verify(&[&leaf], &ca), "trailing data");
}

#[test]
fn an_issuer_that_is_no_ca_is_rejected() {
    let no_ca = extension::basic_constraints(false, None);
    let cannot_sign = extension::key_usage(DIGITAL_SIGNATURE);
    let contents = [
        Content::new("issuer"),
        Content::new("issuer").with(no_ca),
        Content::ca("issuer").with(cannot_sign),
    ];
    let root = Certified::root(&Content::ca("root"));
    for content in &contents {
        let trusted = Certified::root(content);
        let leaf = trusted.issue(&version_1("a"));
        assert_rejected(verify(&[&leaf], &trusted), CANNOT_SIGN);
        let intermediate = root.issue(content);
        let leaf = intermediate.issue(&Content::ca("a"));
        assert_rejected(verify(&[&leaf, &intermediate], &root), CANNOT_SIGN);
    }
    // Version 1 has no basic constraints. Only a trusted CA can lack them.
    let trusted = Certified::root(&version_1("issuer"));
    assert_eq!(
        verify(&[&trusted.issue(&Content::new("a"))], &trusted),
        Ok(())
    );
    let intermediate = root.issue(&version_1("issuer"));
    let leaf = intermediate.issue(&Content::new("a"));
    assert_rejected(verify(&[&leaf, &intermediate], &root), NO_CA);
}

#[test]
fn checks_the_dates_of_every_certificate() {
    let ca = Certified::root(&Content::ca("ca"));
    for (from, to) in [(-9, -2), (2, 9)] {
        let leaf = ca.issue(&days(version_1("a"), from, to));
        assert_rejected(verify(&[&leaf], &ca), DATES);
        assert_rejected(verify(&[&leaf], &leaf), DATES);
        let intermediate = ca.issue(&days(Content::ca("intermediate"), from, to));
        let leaf = intermediate.issue(&Content::ca("a"));
        assert_rejected(verify(&[&leaf, &intermediate], &ca), DATES);
        let root = Certified::root(&days(Content::ca("root"), from, to));
        assert_rejected(verify(&[&root.issue(&Content::ca("a"))], &root), DATES);
    }
    let leaf = ca.issue(&Content::ca("a"));
    let later = Verification {
        days_from_now: 31,
        ..AS_CLIENT
    };
    assert_rejected(later.run(&[&leaf], &[&ca]), DATES);
}

#[test]
fn reports_an_expired_issuer_despite_a_ca_with_the_same_name() {
    let expired = Certified::root(&days(Content::ca("ca"), -9, -2));
    let renewed = Certified::root(&Content::ca("ca"));
    let leaf = expired.issue(&Content::new("a"));
    for trusted in [[&expired, &renewed], [&renewed, &expired]] {
        assert_rejected(AS_CLIENT.run(&[&leaf], &trusted), DATES);
    }
}

#[test]
fn checks_the_usages_of_every_certificate() {
    let purposes = |content: Content, purpose| content.with(extension::purposes(&[purpose]));
    let ca = Certified::root(&Content::ca("ca"));
    let leaf = ca.issue(&purposes(Content::ca("a"), SERVER_AUTH));
    assert_rejected(verify(&[&leaf], &ca), USAGE);
    assert_rejected(verify(&[&leaf], &leaf), USAGE);
    let as_server = Verification {
        usage: Usage::Server,
        ..AS_CLIENT
    };
    assert_eq!(as_server.run(&[&leaf], &[&ca]), Ok(()));
    let root = Certified::root(&purposes(Content::ca("root"), CLIENT_AUTH));
    let leaf = root.issue(&Content::ca("a"));
    assert_eq!(verify(&[&leaf], &root), Ok(()));
    assert_rejected(as_server.run(&[&leaf], &[&root]), USAGE);
    let any = ca.issue(&Content::new("a").with(extension::any_purpose()));
    assert_eq!(verify(&[&any], &ca), Ok(()));
}

#[test]
fn a_ca_limits_the_length_of_paths() {
    let content = Content::new("root").with(extension::basic_constraints(true, Some(0)));
    let root = Certified::root(&content);
    assert_eq!(verify(&[&root.issue(&Content::ca("a"))], &root), Ok(()));
    let intermediate = root.issue(&Content::ca("intermediate"));
    let leaf = intermediate.issue(&Content::ca("a"));
    assert_rejected(
        verify(&[&leaf, &intermediate], &root),
        "too many intermediates",
    );
}

#[test]
fn unknown_critical_extensions_are_rejected() {
    let unknown = extension::new(99, true, &[5, 0]);
    // The only alternative name is a registered ID, which Go does not know.
    let names = extension::new(17, true, b"\x30\x04\x88\x02\x2a\x03");
    let reason = "unhandled critical extension";
    let ca = Certified::root(&Content::ca("ca"));
    for extension in [unknown, names] {
        let leaf = ca.issue(&Content::ca("a").with(extension.clone()));
        assert_rejected(verify(&[&leaf], &ca), reason);
        assert_rejected(verify(&[&leaf], &leaf), reason);
        let root = Certified::root(&Content::ca("root").with(extension));
        assert_rejected(verify(&[&root.issue(&version_1("a"))], &root), reason);
    }
    // Version 1 has no extensions. Some implementations would ignore them.
    let mut content = version_1("a");
    content.extensions = vec![extension::basic_constraints(false, None)];
    assert_rejected(verify(&[&ca.issue(&content)], &ca), "BadEncoding");
}

#[test]
fn applies_name_constraints_of_the_valid_path() {
    let constraints = extension::permitted_domain("allowed.example");
    let expired = Certified::root(&days(Content::ca("ca"), -9, -2));
    let renewed = expired.issue_for_itself(&Content::ca("ca").with(constraints));
    let trusted = [&expired, &renewed];
    let verify_host = |content: Content, host| {
        let leaf = expired.issue(&content.with(extension::hosts(&[host])));
        AS_CLIENT.run(&[&leaf], &trusted)
    };
    let allowed = "a.allowed.example";
    assert_eq!(verify_host(Content::new("a"), allowed), Ok(()));
    let forbidden = verify_host(Content::new("a"), "other.example");
    assert_rejected(forbidden, "not authorized to sign for this name");
    // webpki does not check the names of a CA.
    assert_rejected(verify_host(Content::ca("a"), allowed), "name constraints");
    // They do not count for the certificate that has them.
    assert_eq!(verify(&[&renewed], &renewed), Ok(()));
}

#[test]
fn required_policies_are_not_ignored() {
    let required = extension::new(36, false, b"\x30\x03\x80\x01\x00");
    let root = Certified::root(&Content::ca("root").with(required.clone()));
    assert_eq!(verify(&[&root.issue(&Content::new("a"))], &root), Ok(()));
    let intermediate = root.issue(&Content::ca("intermediate").with(required));
    let leaf = intermediate.issue(&Content::new("a"));
    assert_rejected(verify(&[&leaf, &intermediate], &root), "policies");
}

#[test]
fn a_certificate_may_have_the_name_and_key_of_its_ca() {
    let ca = Certified::root(&Content::ca("ca"));
    let hosts = extension::hosts(&["localhost"]);
    let leaf = ca.issue_for_itself(&Content::new("ca").with(hosts));
    assert_eq!(verify(&[&leaf], &ca), Ok(()));
    let leaf = ca.issue_for_itself(&Content::new("ca"));
    assert_rejected(verify(&[&leaf], &ca), UNKNOWN_CA);
}

#[test]
fn limits_the_search_among_many_issuers() {
    let ca = Certified::root(&Content::ca("ca"));
    let issuers: Vec<_> = (0..120)
        .map(|_| Certified::root(&Content::ca("issuer")))
        .collect();
    let leaf = ca.issue(&Content::ca("issuer")).issue(&Content::ca("a"));
    let mut chain = vec![&leaf];
    chain.extend(&issuers);
    assert_rejected(verify(&chain, &ca), UNKNOWN_CA);
}
