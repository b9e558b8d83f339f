//! Protobuf encoding of commands and replies (`proto/record.proto`).
//!
//! Decoding accepts everything that an older release wrote, and rejects unknown record types.

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;

use crate::command::{
    ChangeItem, Command, Proposal, ProposalId, Publish, PublishGray, Remove, RemoveGray,
    RemoveNamespace, Reply, SetNamespace, Transaction, TrimHistory,
};
use crate::key::GroupKey;
use crate::model::history::{self, HistorySummary};
use crate::model::{config, kv};
pub use crate::proto::RecordError;
use crate::proto::{self, encode_exact};
use crate::time::{LogTime, MonotonicTime, Timestamp};

/// Encodes a command without a proposal ID or timestamp. A follower forwards this form to the
/// leader.
#[must_use]
pub fn encode_command(command: &Command) -> Bytes {
    use crate::proto::proposal::Command as Wire;
    let body = match command {
        Command::Publish(publish) if publish.source.has_note() => {
            Wire::PublishConfigWithNote(publish.to_wire())
        }
        Command::Publish(publish) => Wire::PublishConfig(publish.to_wire()),
        Command::Remove(remove) if remove.source.has_note() => {
            Wire::RemoveConfigWithNote(remove.to_wire())
        }
        Command::Remove(remove) => Wire::RemoveConfig(remove.to_wire()),
        Command::RaiseLevel { level } => Wire::RaiseLevel(proto::RaiseLevel { level: *level }),
        Command::Bootstrap { level } => Wire::Found(proto::Found { level: *level }),
        Command::RetireNodes { nodes } => {
            Wire::RetireNodes(proto::RetireNodes { nodes: nodes.clone() })
        }
        Command::Checkpoint => Wire::Checkpoint(proto::Checkpoint {}),
        Command::PublishGray(publish) if publish.source.has_note() => {
            Wire::PublishGrayWithNote(publish.to_wire())
        }
        Command::PublishGray(publish) => Wire::PublishGray(publish.to_wire()),
        Command::RemoveGray(remove) if remove.source.has_note() => {
            Wire::RemoveGrayWithNote(remove.to_wire())
        }
        Command::RemoveGray(remove) => Wire::RemoveGray(remove.to_wire()),
        Command::SetNamespace(set) => Wire::SetNamespace(set.to_wire()),
        Command::RemoveNamespace(remove) => Wire::RemoveNamespace(remove.to_wire()),
        Command::TrimHistory(trim) => Wire::TrimHistory(trim.to_wire()),
        Command::EvictHistory(ids) => Wire::EvictHistory(proto::EvictHistory { ids: ids.clone() }),
        Command::Changes(items) => {
            let changes = proto::Changes { items: items.iter().map(ChangeItem::to_wire).collect() };
            if items.iter().any(|item| item.source().has_note()) {
                Wire::ChangesWithNote(changes)
            } else {
                Wire::Changes(changes)
            }
        }
        Command::KvTransaction(writes) => Wire::WriteCells(proto::WriteCells {
            writes: writes.iter().map(kv::write_to_wire).collect(),
        }),
        Command::Transaction(transaction) => Wire::Transaction(transaction.to_wire()),
    };
    encode_exact(&proto::Proposal { command: Some(body), ..proto::Proposal::default() })
}

/// Prepends the proposal ID and timestamp to an encoded command. Returns the log entry's payload in
/// one exactly sized allocation.
#[must_use]
pub fn encode_proposal(id: ProposalId, time: Timestamp, command: &[u8]) -> Bytes {
    let ProposalId { origin, nonce, sequence, floor } = id;
    let Timestamp { wall: LogTime(time_ms), monotonic: MonotonicTime(steady_ms) } = time;
    let header =
        proto::Proposal { origin, nonce, sequence, floor, time_ms, steady_ms, command: None };
    let mut buffer = BytesMut::with_capacity(header.encoded_len() + command.len());
    header.encode_raw(&mut buffer);
    buffer.put_slice(command);
    buffer.freeze()
}

/// Decodes a log entry's payload. The config content is a slice of `bytes`, not a copy.
///
/// # Errors
/// Returns [`RecordError`] if the payload is malformed or unknown to this release.
pub fn decode_proposal(bytes: Bytes) -> Result<Proposal, RecordError> {
    let proto::Proposal { origin, nonce, sequence, floor, time_ms, steady_ms, command } =
        proto::Proposal::decode(bytes)?;
    let command = command_from_wire(command.ok_or(RecordError::UnknownKind)?)?;
    let id = ProposalId { origin, nonce, sequence, floor };
    let time = Timestamp { wall: LogTime(time_ms), monotonic: MonotonicTime(steady_ms) };
    Ok(Proposal { id, time, command })
}

fn command_from_wire(command: proto::proposal::Command) -> Result<Command, RecordError> {
    use crate::proto::proposal::Command as Wire;
    Ok(match command {
        Wire::PublishConfig(publish) | Wire::PublishConfigWithNote(publish) => {
            Command::Publish(Publish::from_wire(publish)?)
        }
        Wire::RemoveConfig(remove) | Wire::RemoveConfigWithNote(remove) => {
            Command::Remove(Remove::from_wire(remove)?)
        }
        Wire::RaiseLevel(raise) => Command::RaiseLevel { level: raise.level },
        Wire::Found(found) => Command::Bootstrap { level: found.level },
        Wire::RetireNodes(retire) => Command::RetireNodes { nodes: retire.nodes },
        Wire::Checkpoint(proto::Checkpoint {}) => Command::Checkpoint,
        Wire::PublishGray(publish) | Wire::PublishGrayWithNote(publish) => {
            Command::PublishGray(PublishGray::from_wire(publish)?)
        }
        Wire::RemoveGray(remove) | Wire::RemoveGrayWithNote(remove) => {
            Command::RemoveGray(RemoveGray::from_wire(remove)?)
        }
        Wire::SetNamespace(set) => Command::SetNamespace(SetNamespace::from_wire(set)?),
        Wire::RemoveNamespace(remove) => {
            Command::RemoveNamespace(RemoveNamespace::from_wire(remove)?)
        }
        Wire::TrimHistory(trim) => Command::TrimHistory(TrimHistory::from_wire(trim)),
        Wire::EvictHistory(evict) => Command::EvictHistory(evict.ids),
        Wire::Changes(changes) | Wire::ChangesWithNote(changes) => {
            let items = changes.items.into_iter().map(ChangeItem::from_wire);
            Command::Changes(items.collect::<Result<_, _>>()?)
        }
        Wire::Transaction(transaction) => {
            Command::Transaction(Box::new(Transaction::from_wire(transaction)?))
        }
        Wire::WriteCells(cells) => {
            let writes = cells.writes.into_iter().map(kv::write_from_wire);
            Command::KvTransaction(writes.collect::<Result<_, _>>()?)
        }
    })
}

/// Encodes the reply to a forwarded proposal.
#[must_use]
pub fn encode_reply(reply: Reply) -> Bytes {
    encode_exact(&proto::Reply::from(reply))
}

/// Fuzzing entry point: decodes `bytes` as a config row and as a history row.
///
/// # Panics
/// Panics if a fast decoder accepts the row and its result differs from prost's.
#[doc(hidden)]
pub fn fuzz_row(bytes: &[u8]) {
    if let Some(fast) = config::parse_row(bytes) {
        let Ok(proto::Row { row: Some(proto::row::Row::Config(row)) }) = Message::decode(bytes)
        else {
            panic!("prost does not decode this as a config row");
        };
        assert_eq!(config::from_row(row), Ok(fast));
    }
    if let Some(fast) = HistorySummary::parse_row(bytes)
        && GroupKey::from_record(fast.key).is_ok()
    {
        let record = history::decode(Bytes::copy_from_slice(bytes));
        assert_eq!(record.as_ref().map(HistorySummary::from), Ok(fast));
    }
}
