//! A pod uses the identity of its service account, and never that of its node.

use crate::service::{Request, Response, Service};

const S3_FILE: &str = "--place=s3://backups/monday.db.gz";
const AZURE_FILE: &str = "--place=azure://orders/backups/monday.db.gz";

/// Responds like the services that exchange the token of a pod. All other requests are denied.
fn respond(request: &Request, _: Vec<u8>) -> Response {
    match request.target.as_str() {
        "/pod" => Response::new(
            200,
            r#"{"AccessKeyId": "of-the-pod", "SecretAccessKey": "only-for-tests",
                "Token": "session", "Expiration": "2100-01-01T00:00:00Z"}"#,
        ),
        "/tenant/oauth2/v2.0/token" => {
            Response::new(200, r#"{"access_token": "of-the-pod", "expires_in": 3600}"#)
        }
        _ => Response::new(403, ""),
    }
}

/// Tries to delete a file with only these variables of an identity. Returns the error, and the
/// requests.
fn remove(file: &str, variables: &[&str]) -> (String, Vec<Request>) {
    let service = Service::start(respond);
    let token = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(token.path(), "token").unwrap();

    let mut command = service.command();
    command.args(["remove", "--without-changes", "--own-identity", file]);
    command.env("AZURE_AUTHORITY_HOST", &service.url);
    for variable in variables {
        let (name, value) = match *variable {
            "AWS_CONTAINER_CREDENTIALS_FULL_URI" => (*variable, format!("{}/pod", service.url)),
            name if name.ends_with("_FILE") => (name, token.path().display().to_string()),
            assignment => {
                let (name, value) = assignment.split_once('=').unwrap();
                (name, value.to_owned())
            }
        };
        command.env(name, value);
    }
    (service.run(&mut command).unwrap_err(), service.requests())
}

#[test]
fn an_incomplete_identity_is_named_and_sends_no_request() {
    let token = "AZURE_FEDERATED_TOKEN_FILE";
    let tenant = "AZURE_TENANT_ID=tenant";
    let client = "AZURE_CLIENT_ID=client";
    let cases: [(&str, &[&str], &str); 7] = [
        (AZURE_FILE, &[token, tenant], "AZURE_CLIENT_ID"),
        (AZURE_FILE, &[token, client], "AZURE_TENANT_ID"),
        (AZURE_FILE, &[tenant, client], token),
        (
            AZURE_FILE,
            &[token, tenant, "AZURE_CLIENT_ID="],
            "AZURE_CLIENT_ID",
        ),
        (
            AZURE_FILE,
            &[token, "AZURE_CREDENTIAL_TYPE=managed_identity"],
            "AZURE_CLIENT_ID",
        ),
        (S3_FILE, &["AWS_WEB_IDENTITY_TOKEN_FILE"], "AWS_ROLE_ARN"),
        (
            S3_FILE,
            &["AWS_CONTAINER_CREDENTIALS_FULL_URI"],
            "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
        ),
    ];
    for (file, variables, missing) in cases {
        let (error, requests) = remove(file, variables);
        assert!(requests.is_empty(), "{variables:?}: {requests:?}");
        assert!(error.contains("has no cloud identity"), "{error}");
        assert!(error.contains(missing), "{error}");
    }
}

#[test]
fn a_complete_identity_is_used_whatever_other_variables_request() {
    let azure = [
        "AZURE_FEDERATED_TOKEN_FILE",
        "AZURE_TENANT_ID=tenant",
        "AZURE_CLIENT_ID=client",
        "AZURE_CREDENTIAL_TYPE=managed_identity",
    ];
    let aws = [
        "AWS_CONTAINER_CREDENTIALS_FULL_URI",
        "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
        "AWS_WEB_IDENTITY_TOKEN_FILE",
    ];
    for (file, variables) in [(AZURE_FILE, &azure[..]), (S3_FILE, &aws[..])] {
        let (_, requests) = remove(file, variables);
        // The denial of the second request does not make the pod try another identity.
        assert_eq!(requests.len(), 2, "{requests:?}");
        let authorization = &requests[1].headers["authorization"];
        assert!(authorization.contains("of-the-pod"), "{requests:?}");
    }
}
