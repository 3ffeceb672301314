//! KV.Put: all fields and errors.

use anyhow::Result;
use metastore_conformance::build::{PutExt, all, delete, get, put};
use metastore_conformance::errors::{
    EMPTY_KEY, KEY_NOT_FOUND, LEASE_NOT_FOUND, LEASE_PROVIDED, VALUE_PROVIDED,
};
use metastore_conformance::{check, expect, fails};

#[test]
fn the_first_put_is_revision_two_and_version_one() -> Result<()> {
    check(async |t| {
        let before = t.range(all()).await?;
        expect(
            "revision of an empty store",
            before.header.unwrap_or_default().revision,
            1,
        )?;
        let put = t.put(put("a", "1")).await?;
        expect("revision", put.header.unwrap_or_default().revision, 2)?;
        expect("prev_kv without a request for it", put.prev_kv, None)?;
        let kv = t.range(get("a")).await?.kvs.remove(0);
        expect("create", kv.create_revision, 2)?;
        expect("mod", kv.mod_revision, 2)?;
        expect("version", kv.version, 1)
    })
}

#[test]
fn a_second_put_keeps_the_create_revision_and_increments_the_version() -> Result<()> {
    check(async |t| {
        t.put(put("a", "1")).await?;
        t.put(put("b", "x")).await?;
        t.put(put("a", "2")).await?;
        let kv = t.range(get("a")).await?.kvs.remove(0);
        expect(
            "create, mod, version",
            (kv.create_revision, kv.mod_revision, kv.version),
            (2, 4, 2),
        )
    })
}

#[test]
fn a_put_after_a_delete_starts_at_version_one() -> Result<()> {
    check(async |t| {
        t.put(put("a", "1")).await?;
        t.put(put("a", "2")).await?;
        t.delete(delete("a")).await?;
        t.put(put("a", "3")).await?;
        let kv = t.range(get("a")).await?.kvs.remove(0);
        expect(
            "create, mod, version",
            (kv.create_revision, kv.mod_revision, kv.version),
            (5, 5, 1),
        )
    })
}

#[test]
fn a_put_of_the_same_value_creates_a_revision() -> Result<()> {
    check(async |t| {
        for _ in 0..3 {
            t.put(put("a", "1")).await?;
        }
        let kv = t.range(get("a")).await?.kvs.remove(0);
        expect("version", kv.version, 3)
    })
}

#[test]
fn values_may_be_empty_and_keys_and_values_any_bytes() -> Result<()> {
    check(async |t| {
        t.put(put("a", "")).await?;
        t.put(put(&b"\0"[..], &b"\0\xff"[..])).await?;
        t.put(put(&b"\xff\xff"[..], &b"\x80"[..])).await?;
        t.put(put("\u{1F511}", "\n\"quoted\"")).await?;
        let page = t.range(all()).await?;
        expect("count", page.count, 4)
    })
}

#[test]
fn prev_kv_is_the_previous_value() -> Result<()> {
    check(async |t| {
        let with_prev = |value: &'static str| put("a", value).with_prev_kv();
        expect(
            "none before the first",
            t.put(with_prev("1")).await?.prev_kv,
            None,
        )?;
        let prev = t.put(with_prev("2")).await?.prev_kv.unwrap_or_default();
        expect("value", prev.value.as_ref(), b"1")?;
        expect("mod", prev.mod_revision, 2)?;
        t.delete(delete("a")).await?;
        expect(
            "none after a delete",
            t.put(with_prev("3")).await?.prev_kv,
            None,
        )
    })
}

#[test]
fn ignore_value_keeps_the_value() -> Result<()> {
    check(async |t| {
        t.put(put("a", "1")).await?;
        t.lease_grant(1000, 7).await?;
        t.put(
            put("a", "")
                .with_ignore_value()
                .with_lease(7)
                .with_prev_kv(),
        )
        .await?;
        let kv = t.range(get("a")).await?.kvs.remove(0);
        expect("value", kv.value.as_ref(), b"1")?;
        expect("lease", kv.lease, 7)?;
        expect("version", kv.version, 2)
    })
}

#[test]
fn ignore_value_rejects_a_value_and_a_missing_key() -> Result<()> {
    check(async |t| {
        let request = |key, value| put(key, value).with_ignore_value();
        fails(t.put(request("a", "")).await, KEY_NOT_FOUND)?;
        fails(t.put(request("a", "v")).await, VALUE_PROVIDED)?;
        t.put(put("a", "1")).await?;
        fails(t.put(request("a", "v")).await, VALUE_PROVIDED)?;
        t.delete(delete("a")).await?;
        fails(t.put(request("a", "")).await, KEY_NOT_FOUND)?;
        expect("no refusal used up a revision", t.revision().await?, 3)
    })
}

#[test]
fn ignore_lease_keeps_the_lease() -> Result<()> {
    check(async |t| {
        t.lease_grant(1000, 7).await?;
        t.put(put("a", "1").with_lease(7)).await?;
        t.put(put("a", "2").with_ignore_lease()).await?;
        let kv = t.range(get("a")).await?.kvs.remove(0);
        expect("value", kv.value.as_ref(), b"2")?;
        expect("lease", kv.lease, 7)?;
        t.put(put("a", "").with_ignore_lease().with_ignore_value())
            .await?;
        t.put(put("a", "3")).await?;
        let kv = t.range(get("a")).await?.kvs.remove(0);
        expect("a plain put takes the lease away", kv.lease, 0)
    })
}

#[test]
fn ignore_lease_rejects_a_lease_and_a_missing_key() -> Result<()> {
    check(async |t| {
        let request = |lease| put("a", "1").with_ignore_lease().with_lease(lease);
        fails(t.put(request(0)).await, KEY_NOT_FOUND)?;
        fails(t.put(request(7)).await, LEASE_PROVIDED)?;
        t.put(put("a", "1")).await?;
        fails(t.put(request(-1)).await, LEASE_PROVIDED)
    })
}

#[test]
fn a_put_with_an_unknown_lease_is_rejected() -> Result<()> {
    check(async |t| {
        for lease in [7, -7, i64::MAX] {
            fails(
                t.put(put("a", "1").with_lease(lease)).await,
                LEASE_NOT_FOUND,
            )?;
        }
        let request = put("a", "").with_lease(7).with_ignore_value();
        fails(t.put(request).await, LEASE_NOT_FOUND)?;
        expect("nothing was put", t.range(all()).await?.count, 0)
    })
}

#[test]
fn a_put_without_a_key_is_rejected() -> Result<()> {
    check(async |t| {
        fails(t.put(put("", "1")).await, EMPTY_KEY)?;
        let request = put("", "1")
            .with_ignore_value()
            .with_ignore_lease()
            .with_lease(1);
        fails(t.put(request).await, EMPTY_KEY)
    })
}
