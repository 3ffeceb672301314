//! The content of clients' certificates that one ordinary CA issues.

use metastore_harness::certificate::CertificateContent as Content;
use metastore_harness::certificate::extension::{
    self, CLIENT_AUTH, CODE_SIGNING, DIGITAL_SIGNATURE, SERVER_AUTH,
};

use super::chains::{unknown_extension, valid, version_1};

/// The content of a client's certificate, and whether Go accepts it.
pub(super) type Row = (&'static str, bool, Content);

/// Versions and extensions.
pub(super) fn forms() -> Vec<Row> {
    let new = || Content::new("client");
    let no_ca = extension::basic_constraints(false, None);
    let registered_id = extension::new(17, true, b"\x30\x04\x88\x02\x2a\x03");
    let (unknown, critical) = (unknown_extension(false), unknown_extension(true));
    let unknown_ca = Content::ca("client").with(critical.clone());
    let version_2 = Content {
        version: 2,
        ..new()
    };
    vec![
        ("without extensions", true, new()),
        ("without a name", true, Content::new("")),
        ("a CA", true, Content::ca("client")),
        ("explicitly no CA", true, new().with(no_ca)),
        ("version 1", true, version_1("client")),
        ("version 2", true, version_2),
        ("an unknown extension", true, new().with(unknown)),
        ("an unknown critical one", false, new().with(critical)),
        ("a CA with an unknown critical one", false, unknown_ca),
        (
            "critical names of an unknown kind",
            false,
            new().with(registered_id),
        ),
    ]
}

/// Key usages and purposes.
pub(super) fn usages() -> Vec<Row> {
    let new = || Content::new("client");
    let purposes = |purposes: &[u8]| new().with(extension::purposes(purposes));
    let key_usage = |bits| new().with(extension::key_usage(bits));
    let client_and_server = purposes(&[SERVER_AUTH, CLIENT_AUTH]);
    let server_ca = Content::ca("client").with(extension::purposes(&[SERVER_AUTH]));
    let any_purpose = new().with(extension::any_purpose());
    vec![
        ("for clients", true, purposes(&[CLIENT_AUTH])),
        ("for servers and clients", true, client_and_server),
        ("for servers only", false, purposes(&[SERVER_AUTH])),
        ("for code signing only", false, purposes(&[CODE_SIGNING])),
        ("for any purpose", true, any_purpose),
        ("a CA for servers only", false, server_ca),
        ("for signatures", true, key_usage(DIGITAL_SIGNATURE)),
        ("for key agreement only", true, key_usage(0x08)),
    ]
}

/// Expired certificates, and those that are not valid yet.
pub(super) fn dates() -> Vec<Row> {
    let [expired, future] = [(-9, -2), (2, 9)];
    let valid_in = |content, (from, until)| valid(content, from, until);
    vec![
        ("expired", false, valid_in(Content::new("client"), expired)),
        (
            "not valid yet",
            false,
            valid_in(Content::new("client"), future),
        ),
        (
            "a CA, expired",
            false,
            valid_in(Content::ca("client"), expired),
        ),
        (
            "version 1, expired",
            false,
            valid_in(version_1("client"), expired),
        ),
        (
            "version 1, not valid yet",
            false,
            valid_in(version_1("client"), future),
        ),
    ]
}
