//! Conversion between Raft's types and the messages of `peer.proto`.

use std::time::Duration;

use bytes::Bytes;
use openraft::EntryPayload;
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};
use openraft::raft::{TransferLeaderRequest, VoteRequest, VoteResponse};
use openraft::vote::RaftLeaderId;
use quorate_core::time::to_millis;

use super::generated;
use crate::log::{ExhaustedResource, SpaceLevel};
use crate::membership::format;
use crate::types::{Entry, LogId, Member, NodeId, Record, TypeConfig, Vote, log_id, term_of};

/// A peer message in which the named field is missing or invalid.
#[derive(Debug, thiserror::Error)]
#[error("malformed peer message: missing or invalid {0}")]
pub(crate) struct MalformedMessage(pub(crate) &'static str);

impl From<MalformedMessage> for tonic::Status {
    fn from(error: MalformedMessage) -> Self {
        Self::invalid_argument(error.to_string())
    }
}

pub(crate) fn log_id_to_wire(id: &LogId) -> generated::LogId {
    generated::LogId { term: term_of(id), index: id.index }
}

pub(crate) fn log_id_from_wire(id: generated::LogId) -> LogId {
    log_id(id.term, id.index)
}

pub(crate) fn vote_to_wire(vote: &Vote) -> generated::Vote {
    generated::Vote {
        term: vote.leader_id.term,
        node_id: vote.leader_id.voted_for,
        committed: vote.committed,
    }
}

pub(crate) fn vote_from_wire(vote: Option<generated::Vote>) -> Result<Vote, MalformedMessage> {
    let vote = vote.ok_or(MalformedMessage("vote"))?;
    Ok(Vote { leader_id: RaftLeaderId::new(vote.term, vote.node_id), committed: vote.committed })
}

pub(crate) fn member_to_wire(member: &Member) -> generated::Member {
    let Member { peer, http, grpc, stays_learner } = member.clone();
    generated::Member { peer, http, grpc, stays_learner }
}

pub(crate) fn member_from_wire(member: Option<generated::Member>) -> Member {
    let generated::Member { peer, http, grpc, stays_learner } = member.unwrap_or_default();
    Member { peer, http, grpc, stays_learner }
}

fn entry_to_wire(entry: Entry) -> generated::Entry {
    let payload = match entry.payload {
        EntryPayload::Blank => generated::entry::Payload::Blank(true),
        EntryPayload::Normal(Record(bytes)) => generated::entry::Payload::Record(bytes),
        EntryPayload::Membership(membership) => {
            generated::entry::Payload::Membership(format::encode(&membership).into())
        }
    };
    generated::Entry { id: Some(log_id_to_wire(&entry.log_id)), payload: Some(payload) }
}

fn entry_from_wire(entry: generated::Entry) -> Result<Entry, MalformedMessage> {
    let log_id = log_id_from_wire(entry.id.ok_or(MalformedMessage("entry id"))?);
    let payload = match entry.payload.ok_or(MalformedMessage("entry payload"))? {
        generated::entry::Payload::Blank(_) => EntryPayload::Blank,
        // Copy the bytes, so that the entry does not keep the whole receive buffer alive.
        generated::entry::Payload::Record(bytes) => {
            EntryPayload::Normal(Record(Bytes::copy_from_slice(&bytes)))
        }
        generated::entry::Payload::Membership(json) => EntryPayload::Membership(
            format::decode(&json).map_err(|_| MalformedMessage("membership"))?,
        ),
    };
    Ok(Entry { log_id, payload })
}

pub(crate) fn append_to_wire(
    request: AppendEntriesRequest<TypeConfig>,
    quorum_age: Duration,
) -> generated::AppendRequest {
    let AppendEntriesRequest { vote, prev_log_id, entries, leader_commit } = request;
    generated::AppendRequest {
        vote: Some(vote_to_wire(&vote)),
        prev: prev_log_id.as_ref().map(log_id_to_wire),
        leader_commit: leader_commit.as_ref().map(log_id_to_wire),
        entries: entries.into_iter().map(entry_to_wire).collect(),
        quorum_age_ms: to_millis(quorum_age),
    }
}

pub(crate) fn append_from_wire(
    request: generated::AppendRequest,
) -> Result<AppendEntriesRequest<TypeConfig>, MalformedMessage> {
    let generated::AppendRequest { vote, prev, leader_commit, entries, .. } = request;
    Ok(AppendEntriesRequest {
        vote: vote_from_wire(vote)?,
        prev_log_id: prev.map(log_id_from_wire),
        leader_commit: leader_commit.map(log_id_from_wire),
        entries: entries.into_iter().map(entry_from_wire).collect::<Result<_, _>>()?,
    })
}

/// Returns the total payload size of the entries.
pub(crate) fn content_bytes(entries: &[Entry]) -> usize {
    let contents = entries.iter().map(|entry| match &entry.payload {
        EntryPayload::Normal(Record(bytes)) => bytes.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    });
    contents.sum()
}

impl From<SpaceLevel> for generated::Space {
    fn from(space: SpaceLevel) -> Self {
        match space {
            SpaceLevel::Enough => Self::Enough,
            SpaceLevel::Low => Self::Little,
            SpaceLevel::Exhausted => Self::Spent,
        }
    }
}

impl From<generated::Space> for SpaceLevel {
    fn from(space: generated::Space) -> Self {
        match space {
            generated::Space::Enough => Self::Enough,
            generated::Space::Little => Self::Low,
            generated::Space::Spent => Self::Exhausted,
        }
    }
}

pub(crate) fn append_reply_to_wire(
    result: &AppendResult<TypeConfig>,
    space: SpaceLevel,
    resource: ExhaustedResource,
) -> generated::AppendReply {
    let result = match result {
        Ok(last) => generated::append_reply::Result::Accepted(generated::Accepted {
            last: last.as_ref().map(log_id_to_wire),
        }),
        Err(AppendError::Conflict { log_id: id, .. }) => {
            generated::append_reply::Result::Conflict(log_id_to_wire(id))
        }
        Err(AppendError::HigherVote(vote)) => {
            generated::append_reply::Result::HigherVote(vote_to_wire(vote))
        }
    };
    let lacks_files = space != SpaceLevel::Enough && resource == ExhaustedResource::FileDescriptors;
    generated::AppendReply {
        result: Some(result),
        space: generated::Space::from(space).into(),
        lacks_files,
    }
}

pub(crate) fn append_reply_from_wire(
    reply: generated::AppendReply,
) -> Result<AppendResult<TypeConfig>, MalformedMessage> {
    Ok(match reply.result.ok_or(MalformedMessage("append result"))? {
        generated::append_reply::Result::Accepted(accepted) => {
            Ok(accepted.last.map(log_id_from_wire))
        }
        generated::append_reply::Result::Conflict(id) => {
            Err(AppendError::Conflict { log_id: log_id_from_wire(id), hint: None })
        }
        generated::append_reply::Result::HigherVote(vote) => {
            Err(AppendError::HigherVote(vote_from_wire(Some(vote))?))
        }
    })
}

pub(crate) fn vote_request_to_wire(
    request: &VoteRequest<TypeConfig>,
    is_pre_vote: bool,
) -> generated::VoteRequest {
    generated::VoteRequest {
        vote: Some(vote_to_wire(&request.vote)),
        last_log_id: request.last_log_id.as_ref().map(log_id_to_wire),
        leadership_transfer: request.leadership_transfer_from.is_some(),
        is_pre_vote,
    }
}

/// Decodes a vote request, except for its `is_pre_vote` and `leadership_transfer` flags.
pub(crate) fn vote_request_from_wire(
    request: generated::VoteRequest,
) -> Result<VoteRequest<TypeConfig>, MalformedMessage> {
    Ok(VoteRequest::new(vote_from_wire(request.vote)?, request.last_log_id.map(log_id_from_wire)))
}

/// Returns a pre-vote request whose only effect is a response with the receiver's vote and last
/// log ID.
pub(crate) fn vote_probe(sender: NodeId) -> VoteRequest<TypeConfig> {
    VoteRequest::new(Vote::new_committed(0, sender), None)
}

pub(crate) fn vote_reply_to_wire(reply: &VoteResponse<TypeConfig>) -> generated::VoteReply {
    generated::VoteReply {
        vote: Some(vote_to_wire(&reply.vote)),
        granted: reply.vote_granted,
        last_log_id: reply.last_log_id.as_ref().map(log_id_to_wire),
        ..generated::VoteReply::default()
    }
}

pub(crate) fn vote_reply_from_wire(
    reply: generated::VoteReply,
) -> Result<VoteResponse<TypeConfig>, MalformedMessage> {
    Ok(VoteResponse {
        vote: vote_from_wire(reply.vote)?,
        vote_granted: reply.granted,
        last_log_id: reply.last_log_id.map(log_id_from_wire),
    })
}

pub(crate) fn transfer_to_wire(
    request: &TransferLeaderRequest<TypeConfig>,
) -> generated::TransferLeaderRequest {
    generated::TransferLeaderRequest {
        from_leader: Some(vote_to_wire(request.from_leader())),
        to_node_id: *request.to_node_id(),
        last_log_id: request.last_log_id().map(log_id_to_wire),
    }
}

pub(crate) fn transfer_from_wire(
    request: generated::TransferLeaderRequest,
) -> Result<TransferLeaderRequest<TypeConfig>, MalformedMessage> {
    Ok(TransferLeaderRequest::new(
        vote_from_wire(request.from_leader)?,
        request.to_node_id,
        request.last_log_id.map(log_id_from_wire),
    ))
}
