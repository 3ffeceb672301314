//! Reads the validity periods of certificates, so that `metastore status` can warn before one
//! expires. The certificates come from the ports of the members, and from the files of `--cert` and
//! `--cacert`.

use std::path::Path;

use anyhow::Context;
use metastore_transport::dial::{Dialer, Timeouts};
use metastore_transport::go_errors::os_error;
use metastore_transport::remote::ClusterAccess;
use metastore_transport::tls::{PeerClientTls, TlsOptions, pem};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use x509_parser::parse_x509_certificate;

use super::observation::Validity;

/// Returns the period of the certificate in a chain that expires first, because the whole chain
/// becomes invalid with it.
pub(super) fn chain_validity(chain: &[CertificateDer<'_>]) -> Option<Validity> {
    let periods = chain.iter().filter_map(validity);
    periods.min_by_key(|period| period.not_after)
}

fn validity(certificate: &CertificateDer<'_>) -> Option<Validity> {
    let (_, certificate) = parse_x509_certificate(certificate).ok()?;
    Some(Validity {
        not_before: certificate.validity().not_before.timestamp(),
        not_after: certificate.validity().not_after.timestamp(),
    })
}

/// Returns the period of the certificate of a peer port. The certificate is not verified, because
/// peers usually have a CA of their own, and nothing is sent after the handshake.
pub(super) async fn of_peer(url: &str, access: &ClusterAccess) -> anyhow::Result<Validity> {
    let tls = PeerClientTls::open(&TlsOptions {
        insecure_skip_verify: true,
        ..TlsOptions::default()
    })?;
    let timeouts = Timeouts {
        connect: access.timeouts.connect,
        write: access.timeouts.connect,
    };

    let stream = Dialer::new(Some(tls), None, timeouts).connect(url).await;
    let stream = stream.map_err(|error| anyhow::anyhow!("{url}: {}", os_error(&error)))?;
    let certificate = chain_validity(stream.server_chain());
    certificate.with_context(|| format!("{url}: the certificate is unreadable"))
}

/// Returns a description and the period of each local certificate on which the connections depend.
/// `servers` are the certificates that the members have presented.
///
/// The result has the client certificate, and the first to expire of those CAs in `--cacert` that
/// have issued one of `servers`. Other CAs in that file may expire without harm.
pub(super) fn of_files(
    tls: &TlsOptions,
    servers: &[CertificateDer<'_>],
) -> Vec<(String, Validity)> {
    let mut found = Vec::new();
    if let Some(file) = &tls.cert_file
        // The client certificate matters only if some member was reached with TLS.
        && !servers.is_empty()
        && let Some(validity) = chain_validity(&read(file))
    {
        let name = format!("the client certificate in {}", file.display());
        found.push((name, validity));
    }

    if let Some(file) = &tls.trusted_ca_file {
        let trusted = read(file);
        // If the file has several certificates of one CA, as after a renewal, the one that expires
        // last counts.
        let issuer = |server| {
            let issuers = trusted.iter().filter(|ca| has_issued(ca, server));
            issuers.filter_map(validity).max_by_key(|ca| ca.not_after)
        };
        let first_to_expire = servers.iter().filter_map(issuer);
        if let Some(validity) = first_to_expire.min_by_key(|ca| ca.not_after) {
            found.push((format!("the CA in {}", file.display()), validity));
        }
    }
    found
}

/// Returns the certificates in a file. Errors are ignored, because a file that cannot be read has
/// already failed the connections that need it.
fn read(file: &Path) -> Vec<CertificateDer<'static>> {
    let bytes = metastore_files::read(file).unwrap_or_default();
    let certificates = CertificateDer::pem_slice_iter(&bytes).flatten();
    // The file can also have CAs under other PEM labels, such as `TRUSTED CERTIFICATE`.
    certificates.chain(pem::relabelled_cas(&bytes)).collect()
}

/// Returns whether the certificate names this CA as its issuer. The signature is not verified.
fn has_issued(ca: &CertificateDer<'_>, certificate: &CertificateDer<'_>) -> bool {
    match (
        parse_x509_certificate(ca),
        parse_x509_certificate(certificate),
    ) {
        (Ok((_, ca)), Ok((_, certificate))) => ca.subject() == certificate.issuer(),
        _ => false,
    }
}
