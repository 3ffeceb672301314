//! Reads that are in progress when permissions change.

use anyhow::{Context, Result};
use metastore_conformance::build::{put, range};
use metastore_conformance::{check_with, expect};

use super::steps::role_add;
use super::{enable_auth, single_member};

/// 24 MB in total, which is more than a connection buffers.
const VALUES: usize = 60;
const VALUE_BYTES: usize = 400_000;

#[test]
fn a_read_fails_if_permissions_change_before_its_end() -> Result<()> {
    check_with(&single_member(), async |t| {
        enable_auth(t).await?;
        let root = t.authenticated("root", "root").await?;
        for number in 0..VALUES {
            let value = vec![b'x'; VALUE_BYTES];
            let put = put(format!("a/{number}"), value);
            root.unrecorded().put(put).await?;
        }
        // The sizes of the parts depend on the server.
        let ann = t.authenticated("ann", "ann").await?.unrecorded();
        let method = "etcdserverpb.KV/RangeStream";
        let mut stream = ann.follow(method, &range("a/", "a0")).await?;
        stream.next().await?;
        role_add("another").execute(&root).await?;
        let last_reply = loop {
            stream.next().await?;
            let response = ann.transcript().entries.pop().context("a response")?;
            if !response.reply.contains("kvs") {
                break response.reply;
            }
        };
        let expected = "InvalidArgument: etcdserver: revision of auth store is old";
        expect("how it ends", &*last_reply, expected)
    })
}
