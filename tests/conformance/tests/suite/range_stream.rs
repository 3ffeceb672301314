//! KV.RangeStream: its merged response equals that of KV.Range.

use anyhow::Result;
use metastore_conformance::build::{
    RangeExt, all, delete, get, physical_compaction, prefix, put, range,
};
use metastore_conformance::errors::{COMPACTED, EMPTY_KEY, FUTURE_REVISION, INVALID_SORT_OPTION};
use metastore_conformance::{Session, check, expect, fails};
use metastore_proto::etcdserverpb::RangeRequest;
use metastore_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use tonic::Code;

async fn fill(t: &Session, count: usize) -> Result<()> {
    for number in 0..count {
        t.put(put(format!("k/{number:03}"), format!("value {number}")))
            .await?;
    }
    Ok(())
}

async fn expect_equal_to_range(t: &Session, request: RangeRequest) -> Result<()> {
    let response = t.range(request.clone()).await?;
    let parts = t.range_stream(request).await?;
    let parts: Vec<_> = parts
        .into_iter()
        .filter_map(|part| part.range_response)
        .collect();
    let last = parts.last().cloned().unwrap_or_default();
    expect(
        "pairs",
        parts
            .into_iter()
            .flat_map(|part| part.kvs)
            .collect::<Vec<_>>(),
        response.kvs,
    )?;
    expect("count", last.count, response.count)?;
    expect("more", last.more, response.more)?;
    expect(
        "revision",
        last.header.unwrap_or_default().revision,
        response.header.unwrap_or_default().revision,
    )
}

#[test]
fn a_stream_contains_the_same_keys_as_a_range() -> Result<()> {
    check(async |t| {
        expect_equal_to_range(t, all()).await?;
        fill(t, 75).await?;
        t.delete(delete("k/070")).await?;
        for limit in [0, 1, 9, 10, 11, 30, 73, 74, 75, 100] {
            expect_equal_to_range(t, prefix("k/").with_limit(limit)).await?;
        }
        for revision in [1, 5, 40, 76, 77] {
            expect_equal_to_range(t, prefix("k/").with_revision(revision).with_limit(20)).await?;
        }
        expect_equal_to_range(t, get("k/001")).await?;
        expect_equal_to_range(t, get("missing")).await?;
        expect_equal_to_range(t, range("z", "a")).await?;
        expect_equal_to_range(t, all().with_keys_only()).await?;
        expect_equal_to_range(t, all().with_serializable()).await
    })
}

#[test]
fn a_stream_that_only_counts_is_one_part() -> Result<()> {
    check(async |t| {
        fill(t, 30).await?;
        for limit in [0, 5] {
            let parts = t
                .range_stream(all().with_count_only().with_limit(limit))
                .await?;
            expect("parts", parts.len(), 1)?;
            let part = parts[0].range_response.clone().unwrap_or_default();
            expect("count", part.count, 30)?;
            expect("more", part.more, false)?;
        }
        Ok(())
    })
}

#[test]
fn only_the_order_of_keys_is_streamed() -> Result<()> {
    check(async |t| {
        fill(t, 3).await?;
        expect_equal_to_range(t, all().with_sort_order(SortOrder::Ascend)).await?;
        // An order of NONE is streamed with any target.
        t.range_stream(all().with_sort_target(SortTarget::Mod))
            .await?;
        let order = "RangeStream does not support custom sort orders";
        let request = all().with_sort_order(SortOrder::Descend);
        fails(t.range_stream(request).await, (Code::Unimplemented, order))?;
        let request = all()
            .with_sort_order(SortOrder::Ascend)
            .with_sort_target(SortTarget::Value);
        fails(t.range_stream(request).await, (Code::Unimplemented, order))
    })
}

#[test]
fn revision_filters_are_not_streamed() -> Result<()> {
    check(async |t| {
        fill(t, 3).await?;
        let text = "RangeStream does not support revision filters";
        for request in [
            all().with_min_mod_revision(1),
            all().with_max_mod_revision(1),
            all().with_min_create_revision(1),
            all().with_max_create_revision(1),
            all().with_max_create_revision(-1),
        ] {
            fails(t.range_stream(request).await, (Code::Unimplemented, text))?;
        }
        Ok(())
    })
}

#[test]
fn a_stream_rejects_what_a_range_rejects() -> Result<()> {
    check(async |t| {
        fill(t, 5).await?;
        t.compact(physical_compaction(4)).await?;
        fails(t.range_stream(get("")).await, EMPTY_KEY)?;
        fails(
            t.range_stream(all().with_sort_order(9)).await,
            INVALID_SORT_OPTION,
        )?;
        fails(
            t.range_stream(all().with_sort_target(9)).await,
            INVALID_SORT_OPTION,
        )?;
        fails(t.range_stream(all().with_revision(3)).await, COMPACTED)?;
        fails(
            t.range_stream(all().with_revision(7)).await,
            FUTURE_REVISION,
        )?;
        fails(
            t.range_stream(all().with_revision(7).with_count_only())
                .await,
            FUTURE_REVISION,
        )
    })
}

#[test]
fn a_large_response_is_streamed_in_parts() -> Result<()> {
    check(async |t| {
        for number in 0..30_u8 {
            t.put(put(
                format!("big/{number:02}"),
                vec![b'a' + number % 26; 300_000],
            ))
            .await?;
        }
        expect_equal_to_range(t, prefix("big/")).await?;
        let parts = t.range_stream(prefix("big/")).await?;
        expect("more than one part", parts.len() > 1, true)?;
        expect_equal_to_range(t, prefix("big/").with_limit(3)).await
    })
}
