//! Uploads behind an endpoint work with object lock, and with providers that lack checksums.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use md5::{Digest as _, Md5};

use crate::service::{Request, Response, Service};

/// One byte more than the first part of an upload.
const LARGE_BYTES: usize = 16 * 1024 * 1024 + 1;
const CHANGES: &str = "/backups/monday.changes/1.changes.gz";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Provider {
    /// It rejects an upload without a correct checksum that the signature covers.
    ObjectLock,
    /// It rejects all headers `x-amz-checksum-*`.
    WithoutChecksums,
}

struct Bucket {
    provider: Provider,
    files: BTreeMap<String, Vec<u8>>,
    /// The parts of the current upload, by their query.
    parts: BTreeMap<String, Vec<u8>>,
}

impl Bucket {
    fn accepts(&self, request: &Request, body: &[u8]) -> bool {
        let headers = &request.headers;
        match self.provider {
            Provider::ObjectLock if request.method == "PUT" => {
                let expected = BASE64_STANDARD.encode(Md5::digest(body));
                headers.get("content-md5") == Some(&expected)
                    && headers["authorization"].contains("content-md5;")
            }
            Provider::ObjectLock => true,
            Provider::WithoutChecksums => headers.keys().all(|name| !name.contains("checksum")),
        }
    }

    fn respond(&mut self, request: &Request, body: Vec<u8>) -> Response {
        if !self.accepts(request, &body) {
            return Response::new(400, "<Error><Code>InvalidRequest</Code></Error>");
        }
        let target = request.target.as_str();
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        match (request.method.as_str(), query) {
            ("GET" | "HEAD", "") => match self.files.get(path) {
                Some(file) => Response::new(200, file.clone()),
                None => Response::new(404, ""),
            },
            ("GET", _) => Response::new(200, self.list_changes()),
            ("PUT", "") => {
                self.files.insert(path.to_owned(), body);
                Response::new(200, "")
            }
            ("PUT", _) => {
                self.parts.insert(query.to_owned(), body);
                Response::new(200, "")
            }
            ("POST", "uploads=") => Response::new(200, "<Result><UploadId>1</UploadId></Result>"),
            ("POST", _) => {
                let parts: Vec<_> = std::mem::take(&mut self.parts).into_values().collect();
                self.files.insert(path.to_owned(), parts.concat());
                Response::new(200, "<Result><ETag>1</ETag></Result>")
            }
            _ => {
                self.files.remove(path);
                Response::new(204, "")
            }
        }
    }

    fn list_changes(&self) -> String {
        if !self.files.contains_key(CHANGES) {
            return "<Result></Result>".into();
        }
        let key = CHANGES.trim_start_matches("/backups/");
        format!(
            "<Result><Contents><Key>{key}</Key><Size>7</Size>\
             <LastModified>2026-01-01T00:00:00Z</LastModified></Contents></Result>"
        )
    }
}

/// Writes what `download` leaves for `upload`, and a `metastore` that describes any snapshot.
fn prepare_scratch(scratch: &Path) {
    fs::write(scratch.join("brought.db.gz"), vec![7; LARGE_BYTES]).unwrap();
    fs::create_dir(scratch.join("brought.changes")).unwrap();
    fs::write(scratch.join("brought.changes/1.changes.gz"), "changes").unwrap();

    let status = r#"{"hash":1,"revision":7,"totalKey":1,"totalSize":1,"version":"3.7.0"}"#;
    let binary = scratch.join("metastore");
    fs::write(&binary, format!("#!/bin/sh\necho '{status}'\n")).unwrap();
    fs::set_permissions(binary, Permissions::from_mode(0o755)).unwrap();
}

/// Uploads a backup in two parts and a file of changes, and deletes both.
fn check_upload_and_removal(provider: Provider) {
    let mut bucket = Bucket {
        provider,
        files: BTreeMap::new(),
        parts: BTreeMap::new(),
    };
    let service = Service::start(move |request, body| bucket.respond(request, body));
    let scratch = tempfile::tempdir().unwrap();
    prepare_scratch(scratch.path());

    for subcommand in ["upload", "remove"] {
        let mut command = service.command();
        command
            .args([subcommand, "--place=s3://backups/monday.db.gz", "--scratch"])
            .arg(scratch.path())
            .env("PATH", scratch.path())
            .env("AWS_ACCESS_KEY_ID", "tests")
            .env("AWS_SECRET_ACCESS_KEY", "only-for-tests");
        service.run(&mut command).unwrap();
    }

    let requests = service.requests();
    let count = |method: &str| {
        let requests = requests.iter();
        requests.filter(|request| request.method == method).count()
    };
    assert_eq!(count("PUT"), 3, "{requests:?}");
    assert_eq!(count("DELETE"), 2, "{requests:?}");
}

#[test]
fn a_bucket_with_object_lock_stores_backups_and_changes() {
    check_upload_and_removal(Provider::ObjectLock);
}

#[test]
fn a_provider_without_checksums_stores_backups_and_changes() {
    check_upload_and_removal(Provider::WithoutChecksums);
}
