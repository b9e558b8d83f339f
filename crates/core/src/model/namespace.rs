//! Explicitly created namespaces. A namespace record holds only a display name and a description;
//! configs can be published to a namespace ID that has no record.

use std::sync::Arc;

use bytes::Bytes;

use crate::content::Md5;
use crate::key::NamespaceId;
use crate::proto::{self, RecordError, encode_exact};
use crate::time::{LogTime, Revision};

/// Maximum number of namespaces.
pub const MAX_NAMESPACES: usize = 10_000;

/// A namespace. Immutable: a change replaces it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Namespace {
    /// The namespace ID.
    pub id: NamespaceId,
    /// The display name (Nacos's `namespaceShowName`).
    pub name: Box<str>,
    /// The description (Nacos's `namespaceDesc`).
    pub description: Box<str>,
    /// The revision that created the namespace.
    pub create_revision: Revision,
    /// The revision of the last write.
    pub modify_revision: Revision,
    /// The time of the last write, by the leader's clock.
    pub modified: LogTime,
}

impl Namespace {
    /// Returns the namespace that results from applying `set` to `before`.
    pub(crate) fn next(
        before: Option<&Self>,
        set: &SetNamespace,
        revision: Revision,
        time: LogTime,
    ) -> Arc<Self> {
        Arc::new(Self {
            id: set.id.clone(),
            name: set.name.as_str().into(),
            description: set.description.as_str().into(),
            create_revision: before.map_or(revision, |before| before.create_revision),
            modify_revision: revision,
            modified: time,
        })
    }

    /// Returns the namespace's contribution to the state hash.
    pub(crate) fn digest(&self) -> u128 {
        u128::from_be_bytes(Md5::compute(&row(self)).0)
    }
}

/// A command that creates a namespace or updates its name and description.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SetNamespace {
    /// The namespace ID.
    pub id: NamespaceId,
    /// The display name (Nacos's `namespaceShowName`).
    pub name: String,
    /// The description (Nacos's `namespaceDesc`).
    pub description: String,
    /// Whether to create the namespace rather than update it. Creating an existing namespace or
    /// updating a missing one changes nothing.
    pub is_new: bool,
}

impl SetNamespace {
    pub(crate) fn to_wire(&self) -> proto::SetNamespace {
        let Self { id, name, description, is_new } = self;
        proto::SetNamespace {
            id: id.as_str().to_owned(),
            name: name.clone(),
            description: description.clone(),
            mode: u32::from(!is_new),
        }
    }

    pub(crate) fn from_wire(set: proto::SetNamespace) -> Result<Self, RecordError> {
        let proto::SetNamespace { id, name, description, mode } = set;
        Ok(Self { id: NamespaceId::parse(&id)?, name, description, is_new: mode == 0 })
    }
}

/// A command that removes a namespace record. Its configs are not removed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoveNamespace {
    /// The namespace ID.
    pub id: NamespaceId,
    /// Whether to remove the namespace even if it contains configs.
    pub force: bool,
}

impl RemoveNamespace {
    pub(crate) fn to_wire(&self) -> proto::RemoveNamespace {
        proto::RemoveNamespace { id: self.id.as_str().to_owned(), force: self.force }
    }

    pub(crate) fn from_wire(remove: proto::RemoveNamespace) -> Result<Self, RecordError> {
        let proto::RemoveNamespace { id, force } = remove;
        Ok(Self { id: NamespaceId::parse(&id)?, force })
    }
}

/// Encodes a namespace as a row.
pub(crate) fn row(namespace: &Namespace) -> Bytes {
    let Namespace { id, name, description, create_revision, modify_revision, modified } = namespace;
    encode_exact(&proto::Row {
        row: Some(proto::row::Row::Namespace(proto::NamespaceRow {
            id: id.as_str().to_owned(),
            name: name.to_string(),
            description: description.to_string(),
            create_revision: create_revision.0,
            modify_revision: modify_revision.0,
            modified_ms: modified.0,
        })),
    })
}

/// Decodes a namespace from a row.
pub(crate) fn from_row(row: proto::NamespaceRow) -> Result<Namespace, RecordError> {
    Ok(Namespace {
        id: NamespaceId::parse(&row.id)?,
        name: row.name.into_boxed_str(),
        description: row.description.into_boxed_str(),
        create_revision: Revision(row.create_revision),
        modify_revision: Revision(row.modify_revision),
        modified: LogTime(row.modified_ms),
    })
}
