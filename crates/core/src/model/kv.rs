//! The replicated key-value store. Values are small and opaque to this crate; the server uses them
//! for service metadata, persistent instances, switches, locks and auth records. One transaction
//! command checks and writes several entries atomically, so a new table needs no new command.

use std::sync::Arc;

use bytes::Bytes;

use crate::content::Md5;
use crate::naming::ServiceKey;
use crate::proto::{self, RecordError, encode_exact};
use crate::time::{MonotonicTime, Revision};

/// Separates the components of a KV entry's name, such as a service key and an instance address.
pub const SEPARATOR: char = '\u{2}';
/// Maximum number of KV entries across all tables.
pub const MAX_KV_ENTRIES: usize = 2_000_000;

/// A table of the KV store. The discriminants are stored in log entries and rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Table {
    /// Metadata of services and their clusters.
    Service = 1,
    /// Persistent instances.
    Instance = 2,
    /// Instance metadata overrides set by operators, independent of who registered the instance.
    Overlay = 3,
    /// Naming switches: the service discovery options that operators change at runtime.
    Switches = 4,
    /// Distributed locks.
    Lock = 5,
    /// The auth mode and the token signing key.
    Access = 6,
    /// User accounts.
    User = 7,
    /// Roles and their permissions.
    Role = 8,
    /// API tokens.
    Token = 9,
    /// Auth-related records that grant no permissions: the audit trail and OIDC refresh tokens.
    Audit = 10,
    /// Rollout records.
    Rollout = 11,
    /// The contents that unfinished rollouts will publish, and the baselines of their gates.
    RolloutContent = 12,
    /// Outbound integrations: endpoints and webhooks.
    Integration = 13,
    /// The ring of recent rollout and policy events.
    Event = 14,
    /// Cluster operations: the backup status, the active encryption key ID and the event floor.
    Operations = 15,
    /// The digests of what `quorate apply` last wrote to each config. Written from feature level 12.
    Applied = 16,
}

/// Name of the [`Table::Access`] entry that stores the auth mode.
pub const AUTH_MODE_KEY: &str = "mode";
/// Value of the auth mode entry in a new cluster, until a mode is chosen.
pub(crate) const AUTH_MODE_UNSET: &[u8] = b"{}";

impl Table {
    const fn from_code(code: u32) -> Result<Self, RecordError> {
        Ok(match code {
            1 => Self::Service,
            2 => Self::Instance,
            3 => Self::Overlay,
            4 => Self::Switches,
            5 => Self::Lock,
            6 => Self::Access,
            7 => Self::User,
            8 => Self::Role,
            9 => Self::Token,
            10 => Self::Audit,
            11 => Self::Rollout,
            12 => Self::RolloutContent,
            13 => Self::Integration,
            14 => Self::Event,
            15 => Self::Operations,
            16 => Self::Applied,
            _ => return Err(RecordError::UnknownKind),
        })
    }

    /// Returns whether this table affects authentication or authorization.
    #[must_use]
    pub const fn is_auth(self) -> bool {
        match self {
            Self::Access | Self::User | Self::Role | Self::Token => true,
            Self::Service
            | Self::Instance
            | Self::Overlay
            | Self::Switches
            | Self::Lock
            | Self::Audit
            | Self::Rollout
            | Self::RolloutContent
            | Self::Integration
            | Self::Event
            | Self::Operations
            | Self::Applied => false,
        }
    }
}

/// Splits a lock's value into its holder and the user to which the data quota counts it. The user
/// follows a [`SEPARATOR`], and is empty if there is none.
#[must_use]
pub fn split_lock_value(value: &[u8]) -> (&[u8], &[u8]) {
    let mut parts = value.splitn(2, |byte| char::from(*byte) == SEPARATOR);
    (parts.next().unwrap_or_default(), parts.next().unwrap_or_default())
}

/// The key of a KV entry.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KvKey {
    /// The table that contains the entry.
    pub table: Table,
    /// The entry's name within the table. Components are separated by 0x02, broadest first, so that
    /// related entries share a prefix.
    pub name: Arc<str>,
}

impl KvKey {
    /// Creates a key.
    #[must_use]
    pub fn new(table: Table, name: &str) -> Self {
        Self { table, name: name.into() }
    }

    /// Returns the key of the event at a revision. Event keys sort by revision.
    #[must_use]
    pub fn event(revision: Revision) -> Self {
        Self::new(Table::Event, &format!("{:020}", revision.0))
    }

    /// Returns the service that the entry belongs to, or `None` outside the service, instance and
    /// override tables. Names in those tables start with the service key.
    #[must_use]
    pub fn service(&self) -> Option<ServiceKey> {
        match self.table {
            Table::Service | Table::Instance | Table::Overlay => {
                let end = self.name.match_indices(SEPARATOR).nth(2).map(|(at, _)| at);
                let service = end.map_or(Some(&*self.name), |end| self.name.get(..end));
                ServiceKey::from_record(service?).ok()
            }
            Table::Switches
            | Table::Lock
            | Table::Access
            | Table::User
            | Table::Role
            | Table::Token
            | Table::Audit
            | Table::Rollout
            | Table::RolloutContent
            | Table::Integration
            | Table::Event
            | Table::Operations
            | Table::Applied => None,
        }
    }

    /// Returns the instance's IP address and port if this is the key of a metadata override.
    #[must_use]
    pub fn override_address(&self) -> Option<(&str, u16)> {
        if self.table != Table::Overlay {
            return None;
        }
        // The name ends in `ip:port:cluster`. Split from the right, because an IPv6 address
        // contains colons.
        let (_, address) = self.name.rsplit_once(SEPARATOR)?;
        let (address, _cluster) = address.rsplit_once(':')?;
        let (ip, port) = address.rsplit_once(':')?;
        Some((ip, port.parse().ok()?))
    }
}

/// The value of a KV entry. Immutable: a write replaces it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KvEntry {
    /// The opaque value.
    pub value: Bytes,
    /// The revision that created the entry. For a lock, this is the fencing token.
    pub create_revision: Revision,
    /// The revision of the last write.
    pub modify_revision: Revision,
    /// The time of the last write.
    pub modified: MonotonicTime,
    /// The time from which the entry is treated as absent, or `None` if it never expires.
    pub expires: Option<MonotonicTime>,
}

impl KvEntry {
    /// Returns whether the entry has not expired at `now`.
    #[must_use]
    pub fn is_live(&self, now: MonotonicTime) -> bool {
        self.expires.is_none_or(|expires| now < expires)
    }

    /// Returns the entry's contribution to the state hash.
    pub(crate) fn digest(&self, key: &KvKey) -> u128 {
        u128::from_be_bytes(Md5::compute(&row(key, self)).0)
    }
}

/// A precondition on a KV entry. If it fails, the entire transaction is rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Precondition {
    /// No precondition: the entry may or may not exist.
    Any,
    /// The entry does not exist or has expired.
    Absent,
    /// The entry exists.
    Present,
    /// The entry exists and was created at this revision.
    Created(Revision),
    /// The entry exists and was last modified at this revision.
    Written(Revision),
}

impl Precondition {
    fn holds(self, entry: Option<&KvEntry>) -> bool {
        match (self, entry) {
            (Self::Any, _) | (Self::Absent, None) | (Self::Present, Some(_)) => true,
            (Self::Created(revision), Some(entry)) => entry.create_revision == revision,
            (Self::Written(revision), Some(entry)) => entry.modify_revision == revision,
            (Self::Absent, Some(_))
            | (Self::Present | Self::Created(_) | Self::Written(_), None) => false,
        }
    }
}

/// The mutation that a transaction applies to a KV entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Mutation {
    /// Leaves the entry unchanged. Only the precondition is checked.
    Keep,
    /// Sets the entry's value.
    Put {
        /// The new value.
        value: Bytes,
        /// The TTL in milliseconds of monotonic cluster time, or `None` for no expiry.
        ttl_ms: Option<u64>,
    },
    /// Deletes the entry.
    Delete,
}

/// One operation of a KV transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KvOp {
    /// The target entry.
    pub key: KvKey,
    /// The precondition.
    pub precondition: Precondition,
    /// The mutation.
    pub mutation: Mutation,
}

impl KvOp {
    /// Returns the key that this operation writes at `revision`. An event without a name is named
    /// after the revision, so concurrent transactions can append events without a shared counter.
    pub(crate) fn key_at(&self, revision: Revision) -> KvKey {
        let is_new_event = self.key.table == Table::Event && self.key.name.is_empty();
        if is_new_event { KvKey::event(revision) } else { self.key.clone() }
    }

    /// Returns whether the precondition holds for `entry` at `now`.
    pub(crate) fn holds(&self, entry: Option<&Arc<KvEntry>>, now: MonotonicTime) -> bool {
        self.precondition.holds(entry.map(|entry| &**entry).filter(|entry| entry.is_live(now)))
    }

    /// Returns the entry that results from this operation.
    pub(crate) fn next(
        &self,
        before: Option<&Arc<KvEntry>>,
        revision: Revision,
        now: MonotonicTime,
    ) -> Option<Arc<KvEntry>> {
        match &self.mutation {
            Mutation::Keep => before.cloned(),
            Mutation::Delete => None,
            Mutation::Put { value, ttl_ms } => {
                let alive = before.filter(|before| before.is_live(now));
                Some(Arc::new(KvEntry {
                    value: value.clone(),
                    create_revision: alive.map_or(revision, |before| before.create_revision),
                    modify_revision: revision,
                    modified: now,
                    expires: ttl_ms.map(|ttl| MonotonicTime(now.0.saturating_add(ttl))),
                }))
            }
        }
    }
}

pub(crate) fn write_to_wire(write: &KvOp) -> proto::CellWrite {
    let KvOp { key, precondition, mutation } = write;
    let (precondition, expected_revision) = match precondition {
        Precondition::Any => (0, 0),
        Precondition::Absent => (1, 0),
        Precondition::Present => (2, 0),
        Precondition::Created(revision) => (3, revision.0),
        Precondition::Written(revision) => (4, revision.0),
    };
    let (mutation, value, ttl_ms) = match mutation {
        Mutation::Keep => (0, Bytes::new(), None),
        Mutation::Put { value, ttl_ms } => (1, value.clone(), *ttl_ms),
        Mutation::Delete => (2, Bytes::new(), None),
    };
    proto::CellWrite {
        table: key.table as u32,
        name: key.name.to_string(),
        expected: precondition,
        expected_revision,
        fate: mutation,
        value,
        lifetime_ms: ttl_ms,
    }
}

pub(crate) fn write_from_wire(write: proto::CellWrite) -> Result<KvOp, RecordError> {
    let revision = Revision(write.expected_revision);
    let precondition = match write.expected {
        0 => Precondition::Any,
        1 => Precondition::Absent,
        2 => Precondition::Present,
        3 => Precondition::Created(revision),
        4 => Precondition::Written(revision),
        _ => return Err(RecordError::Field("expected")),
    };
    let mutation = match write.fate {
        0 => Mutation::Keep,
        // Copy the value: a slice would keep the entire log entry in memory.
        1 => {
            Mutation::Put { value: Bytes::copy_from_slice(&write.value), ttl_ms: write.lifetime_ms }
        }
        2 => Mutation::Delete,
        _ => return Err(RecordError::Field("fate")),
    };
    let table = Table::from_code(write.table)?;
    Ok(KvOp { key: KvKey { table, name: write.name.into() }, precondition, mutation })
}

/// Encodes a KV entry as a row.
pub(crate) fn row(key: &KvKey, entry: &KvEntry) -> Bytes {
    let KvEntry { value, create_revision, modify_revision, modified, expires } = entry;
    encode_exact(&proto::Row {
        row: Some(proto::row::Row::Cell(proto::CellRow {
            table: key.table as u32,
            name: key.name.to_string(),
            value: value.clone(),
            create_revision: create_revision.0,
            modify_revision: modify_revision.0,
            modified_ms: modified.0,
            expires_ms: expires.map(|expires| expires.0),
        })),
    })
}

/// Decodes a KV entry from a row.
pub(crate) fn from_row(row: proto::CellRow) -> Result<(KvKey, KvEntry), RecordError> {
    let key = KvKey { table: Table::from_code(row.table)?, name: row.name.into() };
    let entry = KvEntry {
        value: Bytes::copy_from_slice(&row.value),
        create_revision: Revision(row.create_revision),
        modify_revision: Revision(row.modify_revision),
        modified: MonotonicTime(row.modified_ms),
        expires: row.expires_ms.map(MonotonicTime),
    };
    Ok((key, entry))
}
