//! Reads the CA certificates of the system, which TLS trusts if no CA file is given. It finds them
//! as Go does (`crypto/x509/root_unix.go`).
//!
//! The certificates come from one file, and from all files in some directories. `SSL_CERT_FILE` and
//! `SSL_CERT_DIR` replace the usual paths, even if they name nothing that exists.

use std::env;
use std::ffi::OsString;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;

use super::error::Error;

/// The paths in Go (`crypto/x509/root_linux.go`). The first file that exists is read.
const FILES: [&str; 6] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/pki/tls/cacert.pem",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/cert.pem",
];
const DIRECTORIES: [&str; 2] = ["/etc/ssl/certs", "/etc/pki/tls/certs"];

/// Reads the certificates. Invalid ones are ignored.
///
/// # Errors
/// Fails if no certificate is found, and a file or directory exists that cannot be read.
pub(super) fn read_certificates() -> Result<Vec<CertificateDer<'static>>, Error> {
    read(env::var_os("SSL_CERT_FILE"), env::var_os("SSL_CERT_DIR"))
}

/// Reads the certificates, given the values of the two variables. An empty variable has no effect.
fn read(
    file: Option<OsString>,
    directories: Option<OsString>,
) -> Result<Vec<CertificateDer<'static>>, Error> {
    let files = match file.filter(|file| !file.is_empty()) {
        Some(file) => vec![PathBuf::from(file)],
        None => FILES.map(PathBuf::from).to_vec(),
    };
    let directories = match directories.filter(|directories| !directories.is_empty()) {
        Some(directories) => env::split_paths(&directories).collect(),
        None => DIRECTORIES.map(PathBuf::from).to_vec(),
    };

    let mut certificates = Vec::new();
    let mut errors = Vec::new();
    for path in &files {
        match metastore_files::read(path) {
            Ok(content) => {
                add_certificates(&mut certificates, &content);
                break;
            }
            Err(error) => errors.push(Error::open(path, error)),
        }
    }

    for directory in &directories {
        match list(directory) {
            Ok(paths) => {
                for content in paths.iter().flat_map(metastore_files::read) {
                    add_certificates(&mut certificates, &content);
                }
            }
            Err(error) => errors.push(error),
        }
    }

    let error = errors.into_iter().find(|error| !is_missing(error));
    match error {
        Some(error) if certificates.is_empty() => Err(error),
        _ => Ok(certificates),
    }
}

fn is_missing(error: &Error) -> bool {
    matches!(error, Error::File { error, .. } if error.kind() == ErrorKind::NotFound)
}

fn list(directory: &Path) -> Result<Vec<PathBuf>, Error> {
    let entries = fs::read_dir(directory).map_err(|error| Error::open(directory, error))?;
    Ok(entries.flatten().map(|entry| entry.path()).collect())
}

/// Adds the certificates of a file, without duplicates. Many systems have each certificate in
/// several files.
fn add_certificates(certificates: &mut Vec<CertificateDer<'static>>, content: &[u8]) {
    for certificate in CertificateDer::pem_slice_iter(content).flatten() {
        if !certificates.contains(&certificate) {
            certificates.push(certificate);
        }
    }
}

#[cfg(test)]
mod tests {
    use metastore_harness::certificate::{CertificateContent, CertificateKey, KeyType, pem};

    use super::*;

    fn write_ca(path: &Path) {
        let key = CertificateKey::generate(KeyType::P256).expect("a key");
        let certificate = CertificateContent::ca("ca").sign(&key, "ca", &key);
        let text = pem("CERTIFICATE", &certificate.expect("signed"));
        fs::write(path, text).expect("written");
    }

    #[test]
    fn variables_replace_the_default_paths() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = |name: &str| directory.path().join(name);
        let certificate_directory = path("several");
        fs::create_dir(&certificate_directory).expect("created");
        write_ca(&path("one.crt"));
        write_ca(&certificate_directory.join("a.crt"));
        write_ca(&certificate_directory.join("b.crt"));
        std::os::unix::fs::symlink("a.crt", certificate_directory.join("alias")).expect("linked");
        fs::write(certificate_directory.join("README"), "no certificate").expect("written");
        let missing = path("missing");
        let search_path = env::join_paths([&missing, &certificate_directory]).expect("joined");
        for (file, directories, expected) in [
            (path("one.crt").into_os_string(), search_path.clone(), 3),
            (missing.clone().into_os_string(), search_path, 2),
            (
                certificate_directory.join("README").into(),
                missing.clone().into(),
                0,
            ),
            (missing.clone().into(), missing.into(), 0),
        ] {
            let certificates = read(Some(file.clone()), Some(directories)).expect("read");
            assert_eq!(certificates.len(), expected, "{}", file.display());
        }
    }

    #[test]
    fn an_unreadable_file_is_an_error_only_without_certificates() {
        let directory = tempfile::tempdir().expect("a directory");
        let unreadable = || Some(directory.path().as_os_str().to_owned());
        let missing = directory.path().join("missing").into_os_string();
        let error = read(unreadable(), Some(missing)).expect_err("an error");
        assert!(error.to_string().ends_with("is a directory"), "{error}");
        write_ca(&directory.path().join("ca.crt"));
        let certificates = read(unreadable(), unreadable()).expect("read");
        assert_eq!(certificates.len(), 1);
    }
}
