//! KV.DeleteRange.

use anyhow::Result;
use metastore_conformance::build::{
    DeleteExt, PutExt, RangeExt, all, delete, delete_range, get, prefix_end, put,
};
use metastore_conformance::errors::EMPTY_KEY;
use metastore_conformance::{Session, check, expect, fails};

async fn fill(t: &Session) -> Result<()> {
    for key in ["a", "b", "c", "d", "e"] {
        t.put(put(key, key)).await?;
    }
    Ok(())
}

#[test]
fn a_delete_of_a_range_returns_the_number_of_keys_at_one_revision() -> Result<()> {
    check(async |t| {
        fill(t).await?;
        let response = t.delete(delete_range("b", "d")).await?;
        expect("deleted", response.deleted, 2)?;
        expect("revision", response.header.unwrap_or_default().revision, 7)?;
        expect(
            "prev_kvs without a request for them",
            response.prev_kvs.len(),
            0,
        )?;
        expect("left", t.range(all()).await?.count, 3)?;
        expect("before", t.range(all().with_revision(6)).await?.count, 5)
    })
}

#[test]
fn deleting_nothing_uses_up_no_revision() -> Result<()> {
    check(async |t| {
        fill(t).await?;
        for request in [
            delete("x"),
            delete_range("x", "z"),
            delete_range("d", "b"),
            delete_range("b", "b"),
        ] {
            let response = t.delete(request.with_prev_kv()).await?;
            expect("deleted", response.deleted, 0)?;
            expect("revision", response.header.unwrap_or_default().revision, 6)?;
        }
        t.delete(delete("a")).await?;
        let second = t.delete(delete("a")).await?;
        expect(
            "revision after deleting twice",
            second.header.unwrap_or_default().revision,
            7,
        )
    })
}

#[test]
fn prev_kvs_are_the_pairs_in_key_order() -> Result<()> {
    check(async |t| {
        t.lease_grant(1000, 7).await?;
        for key in ["c", "a", "b"] {
            t.put(put(key, "1")).await?;
        }
        t.put(put("b", "2").with_lease(7)).await?;
        let response = t.delete(delete_range("a", "c").with_prev_kv()).await?;
        let keys: Vec<_> = response.prev_kvs.iter().map(|kv| kv.key.to_vec()).collect();
        expect("keys", keys, vec![b"a".to_vec(), b"b".to_vec()])?;
        let single = t.delete(delete("c").with_prev_kv()).await?;
        expect("one", single.prev_kvs.len(), 1)
    })
}

#[test]
fn a_zero_byte_as_end_deletes_all_following_keys() -> Result<()> {
    check(async |t| {
        fill(t).await?;
        t.put(put(&b"\xff"[..], "last")).await?;
        expect(
            "from c",
            t.delete(delete_range("c", "\0")).await?.deleted,
            4,
        )?;
        expect("all", t.delete(delete_range("\0", "\0")).await?.deleted, 2)?;
        expect("left", t.range(all()).await?.count, 0)
    })
}

#[test]
fn a_delete_of_a_prefix_keeps_other_keys() -> Result<()> {
    check(async |t| {
        for key in ["a", "a/", "a/1", "a/2", "a0", "b"] {
            t.put(put(key, "v")).await?;
        }
        expect(
            "deleted",
            t.delete(delete_range("a/", prefix_end("a/")))
                .await?
                .deleted,
            3,
        )?;
        t.range(all()).await?;
        Ok(())
    })
}

#[test]
fn a_delete_without_a_key_is_rejected() -> Result<()> {
    check(async |t| {
        fill(t).await?;
        fails(t.delete(delete("")).await, EMPTY_KEY)?;
        fails(t.delete(delete_range("", "\0")).await, EMPTY_KEY)?;
        expect("nothing happened", t.range(all()).await?.count, 5)
    })
}

#[test]
fn a_deleted_key_is_missing_at_the_revision_of_its_deletion() -> Result<()> {
    check(async |t| {
        t.put(put("a", "1")).await?;
        t.delete(delete("a")).await?;
        t.put(put("a", "2")).await?;
        for (revision, count) in [(1, 0), (2, 1), (3, 0), (4, 1)] {
            expect(
                "count",
                t.range(get("a").with_revision(revision)).await?.count,
                count,
            )?;
        }
        Ok(())
    })
}
