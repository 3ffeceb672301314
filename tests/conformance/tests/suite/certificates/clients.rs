//! Certificates of clients.

use anyhow::{Context, Result};
use metastore_conformance::{Session, Setup, check_with};
use metastore_harness::certificate::extension::{
    self, CLIENT_AUTH, DIGITAL_SIGNATURE, KEY_CERT_SIGN, SERVER_AUTH,
};
use metastore_harness::certificate::{CertificateContent as Content, Hash, KeyType, pem};
use metastore_harness::{TlsClientOptions, get_over_tls};

use super::alerts::check_alerts;
use super::chains::{CertifiedKey, unknown_extension, valid, version_1};
use super::contents::{dates, forms, usages};
use super::{Case, check_verdicts, identity};

/// The cases, and the trusted certificates.
#[derive(Default)]
struct Table {
    cases: Vec<Case>,
    trusted: Vec<Vec<u8>>,
}

impl Table {
    fn trust(&mut self, certified: CertifiedKey) -> CertifiedKey {
        self.trusted.push(certified.certificate.clone());
        certified
    }

    fn ca(&mut self, content: Content) -> Result<CertifiedKey> {
        Ok(self.trust(CertifiedKey::root(content, KeyType::P256)?))
    }

    fn add(&mut self, name: &str, is_accepted: bool, certified: &CertifiedKey) -> Result<()> {
        self.add_chain(name, is_accepted, certified, &[])
    }

    fn add_chain(
        &mut self,
        name: &str,
        is_accepted: bool,
        certified: &CertifiedKey,
        issuers: &[&CertifiedKey],
    ) -> Result<()> {
        self.cases.push(certified.case(name, is_accepted, issuers)?);
        Ok(())
    }

    /// Certificates that one ordinary CA has issued.
    fn add_leaves(&mut self) -> Result<()> {
        let ca = self.ca(Content::ca("ca"))?;
        for (name, is_accepted, content) in [forms(), usages(), dates()].into_iter().flatten() {
            self.add(name, is_accepted, &ca.leaf(content)?)?;
        }
        let leaf = ca.leaf(Content::new("client"))?;
        self.add_chain("with the CA in the chain", true, &leaf, &[&ca])?;
        let unknown_ca = CertifiedKey::root(Content::ca("stranger"), KeyType::P256)?;
        self.add_chain("with another CA in the chain", true, &leaf, &[&unknown_ca])?;
        self.add_issued(&unknown_ca, "of an unknown CA")?;
        let same_name = CertifiedKey::root(Content::ca("ca"), KeyType::P256)?;
        self.add_issued(&same_name, "of another CA of this name")
    }

    /// Certificates of each form that an untrusted CA has issued.
    fn add_issued(&mut self, issuer: &CertifiedKey, name: &str) -> Result<()> {
        for (form, content) in leaf_forms() {
            let name = format!("{form}{name}");
            self.add_chain(&name, false, &issuer.leaf(content)?, &[issuer])?;
        }
        Ok(())
    }

    /// Certificates that are trusted themselves.
    fn add_trusted(&mut self) -> Result<()> {
        let unknown = CertifiedKey::root(Content::ca("unknown"), KeyType::P256)?;
        for (name, is_accepted, content) in [
            ("itself trusted, a CA", true, Content::ca("self 1")),
            (
                "itself trusted, no CA",
                true,
                Content::new("self 2").with(extension::basic_constraints(false, None)),
            ),
            (
                "itself trusted, without extensions",
                true,
                Content::new("self 3"),
            ),
            ("itself trusted, version 1", true, version_1("self 4")),
            (
                "itself trusted, expired",
                false,
                valid(Content::ca("self 5"), -9, -2),
            ),
            (
                "itself trusted, for servers only",
                false,
                Content::ca("self 6").with(extension::purposes(&[SERVER_AUTH])),
            ),
            (
                "itself trusted, an unknown critical extension",
                false,
                Content::ca("self 7").with(unknown_extension(true)),
            ),
        ] {
            let certified = CertifiedKey::root(content, KeyType::P256)?;
            let certified = self.trust(certified);
            self.add(name, is_accepted, &certified)?;
        }
        let leaf = self.trust(unknown.leaf(Content::new("pinned"))?);
        self.add("itself trusted, of an unknown CA", true, &leaf)?;
        let issued = leaf.leaf(Content::new("client"))?;
        self.add("of a trusted certificate that is no CA", false, &issued)?;
        self.add(
            "of an unknown CA that issued a trusted one",
            false,
            &unknown.leaf(Content::new("client"))?,
        )
    }

    /// Certificates of unusual CAs.
    fn add_cas(&mut self) -> Result<()> {
        let no_ca = extension::basic_constraints(false, None);
        let without_signing = extension::key_usage(DIGITAL_SIGNATURE);
        for (name, is_accepted, content) in [
            ("the CA has version 1", true, version_1("ca 1")),
            (
                "the CA says that it is none",
                false,
                Content::new("ca 2").with(no_ca),
            ),
            (
                "the CA does not say that it is one",
                false,
                Content::new("ca 3"),
            ),
            (
                "the CA has expired",
                false,
                valid(Content::ca("ca 4"), -9, -2),
            ),
            (
                "the CA is not valid yet",
                false,
                valid(Content::ca("ca 5"), 2, 9),
            ),
            (
                "the CA may sign certificates",
                true,
                Content::ca("ca 6").with(extension::key_usage(KEY_CERT_SIGN)),
            ),
            (
                "the CA may not sign certificates",
                false,
                Content::ca("ca 7").with(without_signing),
            ),
            (
                "the CA is for servers only",
                false,
                Content::ca("ca 8").with(extension::purposes(&[SERVER_AUTH])),
            ),
            (
                "the CA is for clients",
                true,
                Content::ca("ca 9").with(extension::purposes(&[CLIENT_AUTH])),
            ),
            (
                "the CA has an unknown critical extension",
                false,
                Content::ca("ca 10").with(unknown_extension(true)),
            ),
            (
                "the CA requires a policy",
                true,
                Content::ca("ca 14").with(required_policy(true)),
            ),
        ] {
            let ca = self.ca(content)?;
            self.add(name, is_accepted, &ca.leaf(Content::new("client"))?)?;
        }
        Ok(())
    }

    /// Certificates of a CA that may use only some names.
    fn add_name_constraints(&mut self) -> Result<()> {
        let ca =
            self.ca(Content::ca("ca 11").with(extension::permitted_domain("allowed.example")))?;
        let hosts = |host| Content::new("client").with(extension::hosts(&[host]));
        self.add(
            "a name that the CA may use",
            true,
            &ca.leaf(hosts("a.allowed.example"))?,
        )?;
        self.add(
            "a name that the CA may not use",
            false,
            &ca.leaf(hosts("other.example"))?,
        )?;
        let ca_content = Content::ca("client").with(extension::hosts(&["other.example"]));
        self.add(
            "a CA with a name that its CA may not use",
            false,
            &ca.leaf(ca_content)?,
        )
    }

    /// Several certificates with the name and key of their CA.
    fn add_same_keys(&mut self) -> Result<()> {
        let ca = self.ca(valid(Content::ca("ca 12"), -9, -2))?;
        let renewed = Content::ca("ca 12").with(extension::permitted_domain("allowed.example"));
        self.trusted.push(ca.issue_for_itself(renewed)?);
        let hosts = |host| Content::new("client").with(extension::hosts(&[host]));
        self.add(
            "a name that the renewed CA may use",
            true,
            &ca.leaf(hosts("a.allowed.example"))?,
        )?;
        self.add(
            "a name that only the expired CA may use",
            false,
            &ca.leaf(hosts("other.example"))?,
        )?;
        let ca = self.ca(Content::ca("ca 13"))?;
        for (name, is_accepted, content) in [
            (
                "the name and key of its CA, with a host",
                true,
                Content::new("ca 13").with(extension::hosts(&["localhost"])),
            ),
            ("the name and key of its CA", false, Content::new("ca 13")),
        ] {
            let leaf = ca.issue_for_itself(content)?;
            self.cases.push(Case {
                name: name.to_owned(),
                is_accepted,
                identity: identity(&[leaf], &ca.key)?,
            });
        }
        Ok(())
    }

    /// Chains with intermediate CAs.
    fn add_intermediates(&mut self) -> Result<()> {
        let root = self.ca(Content::ca("root"))?;
        let no_ca = extension::basic_constraints(false, None);
        for (name, is_accepted, content) in [
            ("of an intermediate CA", true, Content::ca("i 1")),
            (
                "of an intermediate that says that it is no CA",
                false,
                Content::new("i 2").with(no_ca),
            ),
            (
                "of an intermediate that does not say that it is a CA",
                false,
                Content::new("i 3"),
            ),
            ("of an intermediate of version 1", false, version_1("i 4")),
            (
                "of an expired intermediate CA",
                false,
                valid(Content::ca("i 5"), -9, -2),
            ),
            (
                "of an intermediate CA for servers only",
                false,
                Content::ca("i 6").with(extension::purposes(&[SERVER_AUTH])),
            ),
            (
                "of an intermediate CA that may not sign certificates",
                false,
                Content::ca("i 7").with(extension::key_usage(DIGITAL_SIGNATURE)),
            ),
            (
                "of an intermediate CA for any purpose",
                true,
                Content::ca("i 8").with(extension::any_purpose()),
            ),
            (
                "of an intermediate CA that requires a policy",
                false,
                Content::ca("i 9").with(required_policy(false)),
            ),
        ] {
            let intermediate = root.leaf(content)?;
            let leaf = intermediate.leaf(Content::new("client"))?;
            self.add_chain(name, is_accepted, &leaf, &[&intermediate])?;
        }
        Ok(())
    }

    /// Chains with two intermediate CAs.
    fn add_long_chains(&mut self) -> Result<()> {
        let root = self.ca(Content::ca("root of two"))?;
        let first = root.leaf(Content::ca("first"))?;
        let second = first.leaf(Content::ca("second"))?;
        for (form, content) in leaf_forms() {
            let name = format!("{form}of two intermediate CAs");
            self.add_chain(&name, true, &second.leaf(content)?, &[&second, &first])?;
        }
        let leaf = second.leaf(Content::new("client"))?;
        self.add_chain("reordered intermediates", true, &leaf, &[&first, &second])?;
        self.add_chain("a missing intermediate", false, &leaf, &[&second])
    }

    /// Certificates of a CA that allows no intermediate CA.
    fn add_path_lengths(&mut self) -> Result<()> {
        let ca = self.ca(Content::new("short").with(extension::basic_constraints(true, Some(0))))?;
        self.add(
            "of a CA that allows no intermediate CA",
            true,
            &ca.leaf(Content::new("client"))?,
        )?;
        let intermediate = ca.leaf(Content::ca("too many"))?;
        let leaf = intermediate.leaf(Content::new("client"))?;
        self.add_chain(
            "with an intermediate CA that is not allowed",
            false,
            &leaf,
            &[&intermediate],
        )?;
        let leaf = intermediate.leaf(Content::ca("client"))?;
        self.add_chain(
            "a CA with an intermediate CA that is not allowed",
            false,
            &leaf,
            &[&intermediate],
        )
    }

    /// All kinds of keys and signatures.
    fn add_keys(&mut self) -> Result<()> {
        let all_hashes = &[Hash::Sha256, Hash::Sha384, Hash::Sha512][..];
        for (key_type, hashes) in [
            (KeyType::P256, all_hashes),
            (KeyType::P384, all_hashes),
            (KeyType::P521, all_hashes),
            (KeyType::Rsa, all_hashes),
            // This algorithm has no choice of hash.
            (KeyType::Ed25519, &all_hashes[..1]),
        ] {
            let name = format!("{key_type:?}");
            let ca = self.trust(CertifiedKey::root(Content::ca(&name), key_type)?);
            for &hash in hashes {
                let content = Content {
                    hash,
                    ..Content::new("client")
                };
                let leaf = ca.issue(content, key_type)?;
                self.add(&format!("{name} with {hash:?}"), true, &leaf)?;
            }
            let leaf = ca.issue(version_1("client"), key_type)?;
            self.add(&format!("version 1 with {name}"), true, &leaf)?;
        }
        Ok(())
    }
}

/// The forms of a client's certificate, each with the prefix of its cases' names.
fn leaf_forms() -> [(&'static str, Content); 3] {
    [
        ("", Content::new("client")),
        ("a CA ", Content::ca("client")),
        ("version 1 ", version_1("client")),
    ]
}

/// `policyConstraints` that requires policies in all certificates below the CA.
fn required_policy(is_critical: bool) -> Vec<u8> {
    extension::new(36, is_critical, b"\x30\x03\x80\x01\x00")
}

#[test]
fn clients_are_accepted_as_in_etcd() -> Result<()> {
    let mut table = Table::default();
    table.add_leaves()?;
    table.add_trusted()?;
    table.add_cas()?;
    table.add_name_constraints()?;
    table.add_same_keys()?;
    table.add_intermediates()?;
    table.add_long_chains()?;
    table.add_path_lengths()?;
    table.add_keys()?;
    let table = &table;
    let setup = Setup {
        client_tls: true,
        ..Setup::single()
    };
    check_with(&setup, async |t| check_clients(t, table).await)
}

async fn check_clients(t: &Session, table: &Table) -> Result<()> {
    let url = t.url().to_owned();
    {
        let mut cluster = t.cluster().await;
        let ca = cluster.ca().context("a CA")?;
        // The harness connects with a certificate of its own CA.
        let mut trusted = ca.pem().to_owned();
        trusted.extend(table.trusted.iter().map(|der| pem("CERTIFICATE", der)));
        let file = cluster.directory().join("trusted.crt");
        std::fs::write(&file, trusted)?;
        let member = cluster.member(0);
        member.stop().await?;
        member
            .flags_mut()
            .push(format!("--trusted-ca-file={}", file.display()).into());
        member.start().await?;
    }
    let (mut verdicts, mut errors) = (Vec::new(), Vec::new());
    for case in &table.cases {
        for versions in [&[&rustls::version::TLS12], &[&rustls::version::TLS13]] {
            let options = TlsClientOptions {
                ca: None,
                identity: Some(&case.identity),
                versions,
                suite: None,
            };
            let result = get_over_tls(&url, "/version", options).await;
            let name = format!("{} ({:?})", case.name, versions[0].version);
            verdicts.push((name, case.is_accepted, result.is_ok()));
            errors.extend(
                result
                    .err()
                    .map(|error| (&*case.name, format!("{error:?}"))),
            );
        }
    }
    check_verdicts(&verdicts)?;
    check_alerts(&errors)
}
