//! The replicated key-value store. Values are small and opaque to this crate; the server uses them
//! for service metadata, persistent instances, switches, locks and auth records. One transaction
//! command checks and writes several entries atomically, so a new table needs no new command.

use std::sync::Arc;

use bytes::Bytes;

use crate::content::Md5;
use crate::naming::ServiceKey;
use crate::time::{Revision, SteadyTime};
use crate::wire::{self, RecordError, exact};

/// Minimum feature level for KV commands.
pub const LEVEL: u32 = 4;
/// Minimum feature level for the auth and audit tables.
pub const ACCESS_LEVEL: u32 = 7;
/// Separates the parts of an entry's name.
pub const SEPARATOR: char = '\u{2}';
/// Maximum number of KV entries across all tables.
pub const MAX_CELLS: usize = 2_000_000;

/// A KV table. The discriminants are stored in records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Table {
    /// Metadata of services and their clusters.
    Service = 1,
    /// Persistent instances.
    Instance = 2,
    /// Instance metadata overrides set by operators, independent of who registered the instance.
    Overlay = 3,
    /// Naming switches.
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
}

/// Name of the [`Table::Access`] entry that stores the auth mode.
pub const MODE: &str = "mode";
/// Value of the auth mode entry in a new cluster, until a mode is chosen.
pub(crate) const NO_MODE: &[u8] = b"{}";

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
            _ => return Err(RecordError::UnknownKind),
        })
    }

    /// Returns the minimum feature level for writes to this table.
    #[must_use]
    pub const fn level(self) -> u32 {
        if self.is_of_access() || matches!(self, Self::Audit) { ACCESS_LEVEL } else { LEVEL }
    }

    /// Returns whether this table affects authentication or authorization.
    #[must_use]
    pub const fn is_of_access(self) -> bool {
        match self {
            Self::Access | Self::User | Self::Role | Self::Token => true,
            Self::Service
            | Self::Instance
            | Self::Overlay
            | Self::Switches
            | Self::Lock
            | Self::Audit => false,
        }
    }
}

/// The key of a KV entry.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CellKey {
    /// The table that contains the entry.
    pub table: Table,
    /// The name within the table. Its parts are separated by 0x02, most significant first.
    pub name: Arc<str>,
}

impl CellKey {
    /// Creates a key.
    #[must_use]
    pub fn new(table: Table, name: &str) -> Self {
        Self { table, name: name.into() }
    }

    /// Returns the service that the entry belongs to. Names in the naming tables start with the
    /// service key.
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
            | Table::Audit => None,
        }
    }

    /// Returns the instance's IP address and port if this is the key of a metadata override.
    #[must_use]
    pub fn overlaid(&self) -> Option<(&str, u16)> {
        if self.table != Table::Overlay {
            return None;
        }
        // Split from the right, because only the address can contain colons.
        let (_, place) = self.name.rsplit_once(SEPARATOR)?;
        let (place, _cluster) = place.rsplit_once(':')?;
        let (ip, port) = place.rsplit_once(':')?;
        Some((ip, port.parse().ok()?))
    }
}

/// The value of a KV entry. Immutable: a write replaces it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cell {
    /// The opaque value.
    pub value: Bytes,
    /// The revision that created the entry. For a lock, this is the fencing token.
    pub create_revision: Revision,
    /// The revision of the last write.
    pub modify_revision: Revision,
    /// The time of the last write.
    pub modified: SteadyTime,
    /// The time from which the entry is treated as absent, or `None` if it never expires.
    pub expires: Option<SteadyTime>,
}

impl Cell {
    /// Returns whether the entry has not expired at `now`.
    #[must_use]
    pub fn is_alive(&self, now: SteadyTime) -> bool {
        self.expires.is_none_or(|expires| now < expires)
    }

    /// Returns the entry's contribution to the state hash.
    pub(crate) fn digest(&self, key: &CellKey) -> u128 {
        u128::from_be_bytes(Md5::of(&row(key, self)).0)
    }
}

/// A precondition on a KV entry. If it fails, the entire transaction is rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Expected {
    /// Always holds.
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

impl Expected {
    fn holds(self, cell: Option<&Cell>) -> bool {
        match (self, cell) {
            (Self::Any, _) | (Self::Absent, None) | (Self::Present, Some(_)) => true,
            (Self::Created(revision), Some(cell)) => cell.create_revision == revision,
            (Self::Written(revision), Some(cell)) => cell.modify_revision == revision,
            (Self::Absent, Some(_))
            | (Self::Present | Self::Created(_) | Self::Written(_), None) => false,
        }
    }
}

/// The mutation that a transaction applies to a KV entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fate {
    /// Leaves the entry unchanged. Only the precondition is checked.
    Kept,
    /// Sets the entry's value.
    Put {
        /// The new value.
        value: Bytes,
        /// The TTL in milliseconds of monotonic cluster time, or `None` for no expiry.
        lifetime_ms: Option<u64>,
    },
    /// Deletes the entry.
    Removed,
}

/// One operation of a KV transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CellWrite {
    /// The target entry.
    pub key: CellKey,
    /// The precondition.
    pub expected: Expected,
    /// The mutation.
    pub fate: Fate,
}

impl CellWrite {
    /// Returns whether the precondition holds for `cell` at `now`.
    pub(crate) fn holds(&self, cell: Option<&Arc<Cell>>, now: SteadyTime) -> bool {
        self.expected.holds(cell.map(|cell| &**cell).filter(|cell| cell.is_alive(now)))
    }

    /// Returns the entry that results from this operation.
    pub(crate) fn next(
        &self,
        before: Option<&Arc<Cell>>,
        revision: Revision,
        now: SteadyTime,
    ) -> Option<Arc<Cell>> {
        match &self.fate {
            Fate::Kept => before.cloned(),
            Fate::Removed => None,
            Fate::Put { value, lifetime_ms } => {
                let alive = before.filter(|before| before.is_alive(now));
                Some(Arc::new(Cell {
                    value: value.clone(),
                    create_revision: alive.map_or(revision, |before| before.create_revision),
                    modify_revision: revision,
                    modified: now,
                    expires: lifetime_ms.map(|lifetime| SteadyTime(now.0.saturating_add(lifetime))),
                }))
            }
        }
    }
}

pub(crate) fn write_to_wire(write: &CellWrite) -> wire::CellWrite {
    let CellWrite { key, expected, fate } = write;
    let (expected, expected_revision) = match expected {
        Expected::Any => (0, 0),
        Expected::Absent => (1, 0),
        Expected::Present => (2, 0),
        Expected::Created(revision) => (3, revision.0),
        Expected::Written(revision) => (4, revision.0),
    };
    let (fate, value, lifetime_ms) = match fate {
        Fate::Kept => (0, Bytes::new(), None),
        Fate::Put { value, lifetime_ms } => (1, value.clone(), *lifetime_ms),
        Fate::Removed => (2, Bytes::new(), None),
    };
    wire::CellWrite {
        table: key.table as u32,
        name: key.name.to_string(),
        expected,
        expected_revision,
        fate,
        value,
        lifetime_ms,
    }
}

pub(crate) fn write_from_wire(write: wire::CellWrite) -> Result<CellWrite, RecordError> {
    let revision = Revision(write.expected_revision);
    let expected = match write.expected {
        0 => Expected::Any,
        1 => Expected::Absent,
        2 => Expected::Present,
        3 => Expected::Created(revision),
        4 => Expected::Written(revision),
        _ => return Err(RecordError::Field("expected")),
    };
    let fate = match write.fate {
        0 => Fate::Kept,
        // Copy the value: a slice would keep the entire log entry in memory.
        1 => Fate::Put {
            value: Bytes::copy_from_slice(&write.value),
            lifetime_ms: write.lifetime_ms,
        },
        2 => Fate::Removed,
        _ => return Err(RecordError::Field("fate")),
    };
    let table = Table::from_code(write.table)?;
    Ok(CellWrite { key: CellKey { table, name: write.name.into() }, expected, fate })
}

/// Encodes a KV entry as a row.
pub(crate) fn row(key: &CellKey, cell: &Cell) -> Bytes {
    let Cell { value, create_revision, modify_revision, modified, expires } = cell;
    exact(&wire::Row {
        row: Some(wire::row::Row::Cell(wire::CellRow {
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
pub(crate) fn from_row(row: wire::CellRow) -> Result<(CellKey, Cell), RecordError> {
    let key = CellKey { table: Table::from_code(row.table)?, name: row.name.into() };
    let cell = Cell {
        value: Bytes::copy_from_slice(&row.value),
        create_revision: Revision(row.create_revision),
        modify_revision: Revision(row.modify_revision),
        modified: SteadyTime(row.modified_ms),
        expires: row.expires_ms.map(SteadyTime),
    };
    Ok((key, cell))
}
