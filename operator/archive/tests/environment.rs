//! Variables of the binary: credentials, region, endpoint and proxy. A socket of the test stands for the service.

// A panic is how a test fails.
#![allow(clippy::unwrap_used)]

use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::process::Command;
use std::thread;

/// Runs the binary with these flags and variables to delete a backup. Returns the request that the socket receives.
fn request(listener: TcpListener, flags: &[&str], variables: &[(&str, &str)]) -> String {
    let service = thread::spawn(move || {
        let (mut socket, _) = listener.accept().unwrap();
        let (mut request, mut piece) = (Vec::new(), [0; 4096]);
        while !request.ends_with(b"\r\n\r\n") {
            let bytes = socket.read(&mut piece).unwrap();
            assert_ne!(bytes, 0, "the request is incomplete");
            request.extend_from_slice(&piece[..bytes]);
        }
        let response = b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n";
        socket.write_all(response).unwrap();
        String::from_utf8(request).unwrap()
    });
    let report = tempfile::NamedTempFile::new().unwrap();
    let status = Command::new(env!("CARGO_BIN_EXE_metastore-archive"))
        .args(["remove", "--without-changes"])
        .arg("--place=s3://backups/monday.db.gz")
        .args(flags)
        .arg("--report")
        .arg(report.path())
        .env_clear()
        .env("AWS_ACCESS_KEY_ID", "tests")
        .env("AWS_SECRET_ACCESS_KEY", "only-for-tests")
        .envs(variables.iter().copied())
        .status()
        .unwrap();
    assert!(status.success());
    service.join().unwrap()
}

#[test]
fn credentials_region_and_endpoint_come_from_the_usual_variables() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let request = request(
        listener,
        &[],
        &[
            ("AWS_SESSION_TOKEN", "a-session"),
            ("AWS_DEFAULT_REGION", "eu-central-1"),
            ("AWS_ENDPOINT_URL", endpoint.as_str()),
        ],
    );
    assert!(
        request.starts_with("DELETE /backups/monday.db.gz "),
        "{request}"
    );
    assert!(request.contains("Credential=tests/"), "{request}");
    assert!(request.contains("/eu-central-1/s3/"), "{request}");
    assert!(
        request.contains("x-amz-security-token: a-session\r\n"),
        "{request}"
    );
}

#[test]
fn the_endpoint_is_that_of_the_flag_or_of_the_first_variable_that_is_not_empty() {
    for (has_flag, has_s3_variable, expected) in [
        (true, true, "flag"),
        (false, true, "s3"),
        (false, false, "general"),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let [flag, s3, general] =
            ["flag", "s3", "general"].map(|path| format!("http://{address}/{path}"));
        let flags: &[&str] = if has_flag {
            &["--endpoint", &flag]
        } else {
            &[]
        };
        let variables = [
            (
                "AWS_ENDPOINT_URL_S3",
                if has_s3_variable { &s3 } else { "" },
            ),
            ("AWS_ENDPOINT_URL", &general),
        ];
        let request = request(listener, flags, &variables);
        let start = format!("DELETE /{expected}/backups/");
        assert!(request.starts_with(&start), "{request}");
    }
}

#[test]
fn requests_use_the_proxy_except_for_excluded_hosts() {
    // The endpoint is the proxy itself, so nothing else is contacted if the variable is ignored.
    for (excluded, path) in [("", "http://"), ("127.0.0.1", "/backups/")] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let variables = [
            ("AWS_ENDPOINT_URL", url.as_str()),
            ("HTTP_PROXY", url.as_str()),
            ("NO_PROXY", excluded),
        ];
        let request = request(listener, &[], &variables);
        assert!(request.starts_with(&format!("DELETE {path}")), "{request}");
    }
}
