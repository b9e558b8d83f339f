//! The stored records of what `quorate apply` last wrote: one KV entry for each config name.
//!
//! The CLI computes the digests from a file, and compares them with the server's version. The server
//! only stores them. No other write touches a record, so it survives the deletion of its config.

use std::collections::BTreeMap;

use quorate_core::content::Md5;
use quorate_core::key::GroupKey;
use quorate_core::model::kv::{KvKey, KvOp, Mutation, Precondition, Table};
use quorate_raft::error::ProposeError;
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::domain::operation::error::{OperationError, Subject};
use crate::domain::operation::kv;

/// The feature level that introduced the table. An older node cannot decode a write to it.
pub(crate) const LEVEL: u32 = 12;

const MAX_FIELDS: usize = 16;
const MAX_FIELD_NAME_BYTES: usize = 32;

/// The digests of a file that `quorate apply` has written. Each has 32 lowercase hexadecimal digits.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct AppliedDigests {
    /// Digest of the content.
    pub content: String,
    /// Digests of the metadata fields that the file sets, by field name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub metadata: BTreeMap<String, String>,
}

/// Digests that do not have the stored format.
#[derive(Debug, thiserror::Error)]
#[error(
    "invalid applied: each digest must have 32 lowercase hexadecimal digits, and metadata at most \
     {MAX_FIELDS} fields, whose names have 1 to {MAX_FIELD_NAME_BYTES} letters or underscores"
)]
pub(crate) struct InvalidDigests;

impl AppliedDigests {
    fn is_valid(&self) -> bool {
        let is_digest = |text: &String| Md5::parse(text).is_some_and(|it| it.to_string() == *text);
        let is_name = |name: &String| {
            (1..=MAX_FIELD_NAME_BYTES).contains(&name.len())
                && name.bytes().all(|it| it.is_ascii_alphabetic() || it == b'_')
        };
        is_digest(&self.content)
            && self.metadata.len() <= MAX_FIELDS
            && self.metadata.iter().all(|(name, digest)| is_name(name) && is_digest(digest))
    }
}

/// A valid change to the record of a config. An open rollout stores those of its changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AppliedWrite {
    /// The config's key, which is also the name of the entry.
    key: String,
    /// `None` deletes the record.
    digests: Option<AppliedDigests>,
}

impl AppliedWrite {
    pub(crate) fn new(
        key: &GroupKey,
        digests: Option<AppliedDigests>,
    ) -> Result<Self, InvalidDigests> {
        let is_valid = digests.iter().all(AppliedDigests::is_valid);
        is_valid.then(|| Self { key: key.as_str().to_owned(), digests }).ok_or(InvalidDigests)
    }

    /// Returns the write, which has no precondition: that of the config protects it.
    pub(crate) fn to_kv(&self) -> KvOp {
        let key = KvKey::new(Table::Applied, &self.key);
        let precondition = Precondition::Any;
        match &self.digests {
            Some(digests) => KvOp { precondition, ..kv::put(key, digests, None) },
            None => KvOp { key, precondition, mutation: Mutation::Delete },
        }
    }
}

/// Fails if a request has `count` records to write, but the cluster is below [`LEVEL`].
pub(crate) async fn require_level(
    node: &Node,
    count: usize,
    deadline: Instant,
) -> Result<(), OperationError> {
    if count == 0 || node.wait_for_level(LEVEL, deadline).await {
        return Ok(());
    }
    let cause = ProposeError::FeatureLevel { required: LEVEL, has: node.feature_level() };
    Err(OperationError::Propose { subject: Subject::Changes(count), cause })
}
