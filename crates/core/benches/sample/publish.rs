//! Publish proposals shared by the benchmarks.

use std::error::Error;

use bytes::Bytes;
use quorate_core::command::{
    Cause, Command, ConfigMetadata, Presence, Proposal, ProposalId, Publish, WriteSource,
};
use quorate_core::content::{ContentType, Md5};
use quorate_core::key::GroupKey;
use quorate_core::time::Timestamp;

/// Returns a distinct key for each `number`.
pub(crate) fn key(number: u64) -> Result<GroupKey, Box<dyn Error>> {
    Ok(GroupKey::from_record(&format!("public\u{2}G\u{2}application-{number:08}"))?)
}

/// Returns the proposal for log index `index`: a publish of config `number` with `bytes` bytes of
/// unique content.
pub(crate) fn publish(index: u64, number: u64, bytes: usize) -> Result<Proposal, Box<dyn Error>> {
    let mut content = format!("{index:020} ").into_bytes();
    content.resize(bytes, b'x');
    let publish = Publish {
        key: key(number)?,
        md5: Md5::compute(&content),
        content: Bytes::from(content),
        content_type: ContentType::Text,
        metadata: ConfigMetadata::default(),
        source: WriteSource::new("nacos".to_owned(), "10.0.0.1".to_owned()),
        expected: None,
        presence: Presence::Any,
        cause: Cause::Publish,
    };
    let id = ProposalId { origin: 1, nonce: 1, sequence: index + 1, floor: index };
    Ok(Proposal { id, time: Timestamp::at(index), command: Command::Publish(publish) })
}
