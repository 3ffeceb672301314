//! The verifiers that rustls calls for the certificate of the other side of a handshake.
//!
//! They apply three sets of rules in turn: the checks of webpki, the library that rustls uses by
//! default; Go's rules for certificate paths, so that nothing is accepted that etcd would reject;
//! and etcd's own rules for names and revocations.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};

use super::alert::with_alert;
use super::error;
use super::files::RevocationList;
use super::hostname;
use super::names::AllowedNames;
use super::path::{PathRules, TrustedCertificate, Usage};
use super::signature::{self, webpki_error};
use crate::reload::ReloadedFiles;

/// A revocation list that is reloaded when its file changes.
pub(super) type ReloadedRevocations = Arc<ReloadedFiles<RevocationList, error::Error>>;

/// Combines webpki's verdict on a chain with Go's rules. A chain must pass both. There are two
/// exceptions, in which Go's rules alone decide: if the certificate itself is trusted, and if
/// webpki does not support certificates of its form.
#[derive(Clone, Debug)]
pub(super) struct ChainRules {
    pub(super) trusted: Vec<TrustedCertificate>,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

impl ChainRules {
    fn check(
        &self,
        by_webpki: Result<(), Error>,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        usage: Usage,
        now: UnixTime,
    ) -> Result<(), Error> {
        let rules = PathRules {
            trusted: &self.trusted,
            usage,
            now,
            algorithms: self.algorithms.all,
        };
        let by_go = rules.verify(end_entity, intermediates);
        match by_webpki {
            Err(error) if !is_unsupported_form(&error) && !rules.trusts(end_entity) => {
                // webpki's rejection counts. If Go's rules reject the chain too, their reason is
                // reported.
                Err(by_go.err().map_or(error, Error::from))
            }
            _ => Ok(by_go?),
        }
    }
}

/// Returns whether webpki rejects a certificate for a form that Go may accept: a CA as client or
/// server, a version before 3, or a list of purposes without the required one, because Go also
/// accepts the purpose "any".
fn is_unsupported_form(error: &Error) -> bool {
    let is_purpose = matches!(
        error,
        Error::InvalidCertificate(CertificateError::InvalidPurposeContext { .. })
    );
    is_purpose
        || matches!(
            webpki_error(error),
            Some(webpki::Error::CaUsedAsEndEntity | webpki::Error::UnsupportedCertVersion)
        )
}

/// Decides whether the owner of a valid chain is accepted. The rules are the same in both
/// directions, because a connection carries data both ways, whichever side has opened it.
#[derive(Clone, Debug)]
pub(super) struct IdentityRules {
    pub(super) names: AllowedNames,
    pub(super) revocations: Option<ReloadedRevocations>,
}

impl IdentityRules {
    fn check(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
    ) -> Result<(), Error> {
        self.names.check(end_entity)?;
        if let Some(revocations) = &self.revocations {
            let revoked = revocations.current();
            for certificate in std::iter::once(end_entity).chain(intermediates) {
                revoked.check(certificate)?;
            }
        }
        Ok(())
    }
}

/// Verifies the certificate of a client: first its chain, then its names and its revocation.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    /// webpki's verifier. It is `None` if no CA is trusted, because webpki requires one.
    pub(super) chain: Option<Arc<dyn ClientCertVerifier>>,
    pub(super) chain_rules: ChainRules,
    pub(super) identity_rules: IdentityRules,
}

impl ClientVerifier {
    fn check(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let by_webpki = match &self.chain {
            Some(chain) => chain
                .verify_client_cert(end_entity, intermediates, now)
                .map(|_| ()),
            None => Err(CertificateError::UnknownIssuer.into()),
        };
        self.chain_rules
            .check(by_webpki, end_entity, intermediates, Usage::Client, now)?;
        self.identity_rules.check(end_entity, intermediates)
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        match &self.chain {
            Some(chain) => chain.root_hint_subjects(),
            None => &[],
        }
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check(end_entity, intermediates, now)
            .map_err(|error| with_alert(error, Usage::Client))?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        signature::verify_tls12(message, cert, dss, &self.chain_rules.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        signature::verify_tls13(message, cert, dss, &self.chain_rules.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chain_rules.algorithms.supported_schemes()
    }
}

/// Verifies the server of an outgoing connection: chain and host, then names and revocation.
#[derive(Clone, Debug)]
pub(super) struct ServerVerifier {
    pub(super) anchors: Arc<RootCertStore>,
    /// The host for which the certificate must be valid. If it is set, it replaces the server name
    /// of the handshake.
    pub(super) host: Option<String>,
    pub(super) chain_rules: ChainRules,
    pub(super) identity_rules: IdentityRules,
}

impl ServerVerifier {
    fn check(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<(), Error> {
        let by_webpki = ParsedCertificate::try_from(end_entity).and_then(|parsed| {
            let algorithms = self.chain_rules.algorithms.all;
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                &self.anchors,
                intermediates,
                now,
                algorithms,
            )
        });
        self.chain_rules
            .check(by_webpki, end_entity, intermediates, Usage::Server, now)?;

        let name = server_name.to_str();
        hostname::verify(end_entity, self.host.as_deref().unwrap_or(&name))?;
        self.identity_rules.check(end_entity, intermediates)
    }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check(end_entity, intermediates, server_name, now)
            .map_err(|error| with_alert(error, Usage::Server))?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        signature::verify_tls12(message, cert, dss, &self.chain_rules.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        signature::verify_tls13(message, cert, dss, &self.chain_rules.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chain_rules.algorithms.supported_schemes()
    }
}

/// A verifier that accepts any certificate. With --peer-auto-tls no CA has signed the certificate,
/// and --discovery-insecure-skip-tls-verify disables the check. The connection is still encrypted
/// against passive attackers.
#[derive(Debug)]
pub(super) struct NoCertificateVerification {
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for NoCertificateVerification {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        signature::verify_tls12(message, cert, dss, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        signature::verify_tls13(message, cert, dss, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
