//! Keeps a new leader from sending entries that a follower has already.
//!
//! If the leader's first request to a follower fails, openraft searches for the end of the
//! follower's log by bisection, and each step carries a full request of entries. With little
//! bandwidth, writes would time out behind these requests.

use futures::{Stream, StreamExt, stream};
use metastore_peer::{FrameClient, Kind};
use metastore_proto::peerpb::{AppendRequest, AppendResponse, append_response};

/// Below this size the entries are sent without asking the follower first, which would cost a round
/// trip.
const MIN_SAVED_BYTES: usize = 16 << 10;

/// Removes the entries of earlier terms from the first of `requests`, if the follower has them.
/// `control` is the connection over which the follower is asked.
pub(crate) fn omit_known(
    requests: impl Stream<Item = AppendRequest> + Send + Unpin,
    control: FrameClient,
) -> impl Stream<Item = AppendRequest> + Send + Unpin {
    let shortened = async move {
        let (mut first, rest) = requests.fuse().into_future().await;
        if let Some(first) = &mut first {
            shorten(first, &control).await;
        }
        stream::iter(first).chain(rest)
    };
    stream::once(Box::pin(shortened)).flatten()
}

async fn shorten(request: &mut AppendRequest, control: &FrameClient) {
    let term = request.vote.map_or(0, |vote| vote.term);
    let entries = &request.entries;
    let count = entries.partition_point(|entry| entry.id.is_some_and(|id| id.term < term));
    let bytes: usize = entries[..count].iter().map(|entry| entry.data.len()).sum();
    if bytes < MIN_SAVED_BYTES {
        return;
    }

    // An empty request asks whether the follower has the last of these entries.
    let probe = AppendRequest {
        prev: entries[count - 1].id,
        entries: Vec::new(),
        is_question: true,
        history: request.history.clone(),
        ..*request
    };
    let response: Result<AppendResponse, _> = control.call(Kind::Heartbeat, &probe).await;
    if let Ok(Some(append_response::Result::Matched(_))) = response.map(|response| response.result)
    {
        request.prev = probe.prev;
        request.entries.drain(..count);
    }
}
