//! Converts openraft's messages to the peer protocol and back. A function named `from_…` converts
//! what another member has sent.
//!
//! openraft's types are never sent, because they change between its releases.

use metastore_member_id::MemberId;
use metastore_peer::Malformed;
use metastore_proto::peerpb;
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult, VoteRequest, VoteResponse};

use crate::types::{self, Entry, LogId, TypeConfig, Vote};

pub(crate) fn log_id(id: LogId) -> peerpb::LogId {
    peerpb::LogId {
        term: id.committed_leader_id().term,
        index: id.index,
    }
}

/// Converts a received log id. The highest possible index is lowered by one, so that every index
/// has a next one.
pub(crate) fn from_log_id(id: peerpb::LogId) -> LogId {
    types::log_id(id.term, id.index.min(u64::MAX - 1))
}

pub(crate) fn vote(vote: &Vote) -> peerpb::Vote {
    peerpb::Vote {
        term: vote.leader_id.term,
        node_id: vote.leader_id.voted_for.get(),
        committed: vote.committed,
    }
}

pub(crate) fn from_vote(vote: Option<peerpb::Vote>) -> Result<Vote, Malformed> {
    let vote = vote.ok_or_else(|| Malformed("no vote".into()))?;
    let candidate = MemberId::new(vote.node_id);
    Ok(if vote.committed {
        Vote::new_committed(vote.term, candidate)
    } else {
        Vote::new(vote.term, candidate)
    })
}

/// Converts entries or a heartbeat. `history` is none if an earlier request has carried it. The
/// origin is sent as well, for earlier versions that compare nothing else. The callers set
/// `is_question` and `lacks_quorum` where these apply.
pub(crate) fn append_request(
    request: &AppendEntriesRequest<TypeConfig>,
    origin: u64,
    history: Option<Box<peerpb::HistoryReport>>,
) -> peerpb::AppendRequest {
    peerpb::AppendRequest {
        vote: Some(vote(&request.vote)),
        prev: request.prev_log_id.map(log_id),
        entries: request
            .entries
            .iter()
            .map(|entry| peerpb::LogEntry {
                id: Some(log_id(entry.log_id)),
                data: types::encode_entry(entry),
            })
            .collect(),
        leader_commit: request.leader_commit.map(log_id),
        origin: Some(origin),
        is_question: false,
        lacks_quorum: false,
        omits_history: history.is_none(),
        history,
    }
}

/// Rejects entries that do not follow each other. The log would reject them, too, but that would
/// stop this member.
fn check_log_ids(request: &peerpb::AppendRequest) -> Result<(), Malformed> {
    let previous = request.prev.as_ref();
    let first = previous.map_or(0, |id| id.index.saturating_add(1));
    let mut term = previous.map_or(0, |id| id.term);

    let ids = request.entries.iter().filter_map(|entry| entry.id.as_ref());
    for (position, id) in ids.enumerate() {
        let expected = first.saturating_add(position as u64);
        if id.index != expected || expected == u64::MAX {
            return Err(Malformed(format!(
                "entry {} instead of {expected}",
                id.index
            )));
        }
        if id.term < term {
            return Err(Malformed(format!("term {} after {term}", id.term)));
        }
        term = id.term;
    }
    Ok(())
}

pub(crate) fn from_append_request(
    request: peerpb::AppendRequest,
) -> Result<AppendEntriesRequest<TypeConfig>, Malformed> {
    check_log_ids(&request)?;

    let entries: Result<Vec<Entry>, Malformed> = request
        .entries
        .into_iter()
        .map(|entry| {
            let id = entry.id.map(from_log_id);
            let id = id.ok_or_else(|| Malformed("entry without id".into()))?;
            types::decode_entry(id, entry.data).map_err(|error| Malformed(error.to_string()))
        })
        .collect();

    Ok(AppendEntriesRequest {
        vote: from_vote(request.vote)?,
        prev_log_id: request.prev.map(from_log_id),
        entries: entries?,
        leader_commit: request.leader_commit.map(from_log_id),
    })
}

pub(crate) fn append_response(result: AppendResult<TypeConfig>) -> peerpb::AppendResponse {
    use peerpb::append_response::Result as Answer;
    let result = match result {
        Ok(matched) => Answer::Matched(peerpb::AppendMatched {
            id: matched.map(log_id),
        }),
        Err(AppendError::Conflict { log_id: id, .. }) => Answer::Conflict(log_id(id)),
        Err(AppendError::HigherVote(higher)) => Answer::HigherVote(vote(&higher)),
    };
    peerpb::AppendResponse {
        result: Some(result),
        ..Default::default()
    }
}

pub(crate) fn from_append_response(
    response: peerpb::AppendResponse,
) -> Result<AppendResult<TypeConfig>, Malformed> {
    use peerpb::append_response::Result as Answer;
    let Some(result) = response.result else {
        return Err(Malformed("empty append response".into()));
    };
    Ok(match result {
        Answer::Matched(matched) => Ok(matched.id.map(from_log_id)),
        Answer::Conflict(conflict) => Err(AppendError::Conflict {
            log_id: from_log_id(conflict),
            hint: None,
        }),
        Answer::HigherVote(higher) => Err(AppendError::HigherVote(from_vote(Some(higher))?)),
    })
}

pub(crate) fn vote_request(
    request: &VoteRequest<TypeConfig>,
    history: peerpb::HistoryReport,
) -> peerpb::VoteRequest {
    peerpb::VoteRequest {
        vote: Some(vote(&request.vote)),
        last: request.last_log_id.map(log_id),
        leadership_transfer: request.leadership_transfer_from.is_some(),
        pre_vote: false,
        origin: history.origin.or(Some(0)),
        history: Some(history.into()),
    }
}

pub(crate) fn from_vote_request(
    request: peerpb::VoteRequest,
) -> Result<VoteRequest<TypeConfig>, Malformed> {
    let last = request.last.map(from_log_id);
    Ok(VoteRequest::new(from_vote(request.vote)?, last))
}

pub(crate) fn vote_response(response: &VoteResponse<TypeConfig>) -> peerpb::VoteResponse {
    peerpb::VoteResponse {
        vote: Some(vote(&response.vote)),
        granted: response.vote_granted,
        last: response.last_log_id.map(log_id),
    }
}

pub(crate) fn from_vote_response(
    response: peerpb::VoteResponse,
) -> Result<VoteResponse<TypeConfig>, Malformed> {
    Ok(VoteResponse::new(
        from_vote(response.vote)?,
        response.last.map(from_log_id),
        response.granted,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_that_do_not_follow_each_other_are_rejected() {
        let id = |index| peerpb::LogId { term: 1, index };
        let entry = |index: &u64| peerpb::LogEntry {
            id: Some(id(*index)),
            data: vec![types::kind::BLANK].into(),
        };
        let cases: [(Option<u64>, &[u64], bool); 7] = [
            (None, &[0, 1], true),
            (Some(4), &[5, 6], true),
            (Some(4), &[], true),
            (None, &[1], false),
            (Some(4), &[4], false),
            (Some(4), &[5, 7], false),
            (Some(u64::MAX - 1), &[u64::MAX], false),
        ];
        for (previous, indexes, is_valid) in cases {
            let request = peerpb::AppendRequest {
                vote: Some(peerpb::Vote::default()),
                prev: previous.map(id),
                entries: indexes.iter().map(entry).collect(),
                ..Default::default()
            };
            let converted = from_append_request(request);
            assert_eq!(
                converted.is_ok(),
                is_valid,
                "{indexes:?} after {previous:?}"
            );
        }
    }

    #[test]
    fn entries_with_a_falling_term_are_rejected() {
        let entry = |(index, term)| peerpb::LogEntry {
            id: Some(peerpb::LogId { term, index }),
            data: vec![types::kind::BLANK].into(),
        };
        for (terms, is_valid) in [([2, 3], true), ([1, 2], false), ([3, 2], false)] {
            let request = peerpb::AppendRequest {
                vote: Some(peerpb::Vote::default()),
                prev: Some(peerpb::LogId { term: 2, index: 4 }),
                entries: (5..).zip(terms).map(entry).collect(),
                ..Default::default()
            };
            assert_eq!(from_append_request(request).is_ok(), is_valid, "{terms:?}");
        }
    }
}
