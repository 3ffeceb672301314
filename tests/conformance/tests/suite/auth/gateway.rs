//! Authentication over the JSON gateway, which accepts tokens in several notations but no certificates.

use anyhow::{Context, Result};
use metastore_conformance::{Setup, check_with, expect};
use metastore_harness::{TlsClientOptions, get_over_http2};

use super::{enable_auth, single_member};
use crate::json::{exchange_messages, token};

#[test]
fn a_websocket_sends_its_token_as_a_protocol_or_a_cookie() -> Result<()> {
    check_with(&single_member(), async |t| {
        enable_auth(t).await?;
        let ann = token(t, "ann", "ann").await?;
        let (protocol, cookie) = (format!("Bearer, {ann}"), format!("a=b; token={ann}"));
        for (description, header) in [
            ("nothing", None),
            ("a protocol", Some(("sec-websocket-protocol", &*protocol))),
            (
                "a wrong one",
                Some(("sec-websocket-protocol", "Bearer, wrong")),
            ),
            ("a cookie", Some(("cookie", &*cookie))),
            ("a wrong cookie", Some(("cookie", "token=wrong"))),
        ] {
            let responses =
                exchange_messages(t, "/v3/lease/keepalive", header, &[r#"{"ID":"7"}"#], 1);
            t.record_text(format!("with {description}"), &responses.await?.join("\n"));
        }
        Ok(())
    })
}

#[test]
fn the_common_name_of_a_certificate_is_ignored() -> Result<()> {
    let setup = Setup {
        client_tls: true,
        ..single_member()
    };
    check_with(&setup, async |t| {
        let request_range = async |description: &str| -> Result<u16> {
            let cluster = t.cluster().await;
            let ca = cluster.ca().context("the cluster has a CA")?;
            let identity = ca.issue("root", &["root"])?;
            let options = TlsClientOptions::new(ca, Some(&identity));
            let response = get_over_http2(t.url(), "/v3/kv/range", options).await?;
            let text = format!(
                "{} {:?} {}",
                response.status, response.headers, response.body
            );
            t.record_text(format!("asked {description}"), &text);
            Ok(response.status)
        };
        request_range("before there are users").await?;
        enable_auth(t).await?;
        expect("status", request_range("as root").await?, 400)
    })
}
