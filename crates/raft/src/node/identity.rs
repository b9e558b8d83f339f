//! The node's identity, stored in `node.json` in the data directory. It is independent of any
//! address.
//!
//! The node ID is random, fsynced before any peer learns it, and never reused. The start counter
//! increases at each start and identifies the incarnation in proposal IDs.
//!
//! A node that leaves its cluster for another one moves its data into a subdirectory, which is
//! itself a valid data directory. It has a new identity from its next start.

mod durable_file;
mod substitute;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use quorate_core::file_io::retry_on_fd_exhaustion;
use serde::{Deserialize, Serialize};

pub use self::durable_file::{stream_durably, write_durably};
use super::data_dir_layout::{self, MoveError, SET_ASIDE_PREFIX, SecretSource};
use super::version::FEATURE_LEVEL;
use crate::host::Host;
use crate::types::NodeId;

pub(super) const FILE: &str = "node.json";
/// The marker file of a restore in progress. It becomes `node.json` when all other files are in
/// place.
pub(crate) const RESTORE_MARKER: &str = "restoring";
/// The name of the old `node.json` while a recovery is in progress.
pub(crate) const RECOVERY_MARKER: &str = "recovering";
const FORMAT: u32 = 1;

/// A failure to read or write the identity.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// A file system operation failed.
    #[error("cannot {op} {path}")]
    Io {
        /// The failed operation.
        op: &'static str,
        /// The affected file.
        path: PathBuf,
        /// The underlying error.
        #[source]
        source: io::Error,
    },
    /// The file is not a valid identity.
    #[error("invalid node identity file {path}: {reason}")]
    Malformed {
        /// The identity file.
        path: PathBuf,
        /// The parse error.
        reason: String,
    },
    /// The directory has a node's data but no `node.json`, so it was modified externally.
    #[error("{0} contains a node's data but no node.json")]
    MissingIdentity(PathBuf),
    /// A restore into this directory was interrupted.
    #[error("{0} contains an interrupted restore: run `quorate backup restore` again")]
    InterruptedRestore(PathBuf),
    /// A recovery of this directory was interrupted.
    #[error("{0} contains an interrupted recovery: run `quorate cluster recover` again")]
    InterruptedRecovery(PathBuf),
}

impl From<MoveError> for IdentityError {
    fn from(MoveError { path, source }: MoveError) -> Self {
        Self::Io { op: "move aside", path, source }
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct NodeFile {
    format: u32,
    node_id: String,
    cluster_id: Option<String>,
    starts: u64,
    /// The history of the `peers` setting. Absent from the files of earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    past: Option<KnownPeers>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    joins: Option<StoredJoinTarget>,
    /// Feature level of the release that created the directory. 0 in the files of earlier releases.
    #[serde(default, skip_serializing_if = "is_zero")]
    made_at_level: u32,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
const fn is_zero(level: &u32) -> bool {
    *level == 0
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct StoredJoinTarget {
    cluster_id: String,
    address: String,
}

/// The persisted history of the `peers` setting.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KnownPeers {
    /// The accepted `peers` setting. While the setting is unchanged, a node of another cluster at
    /// one of its addresses does not block clients.
    pub(crate) served: Vec<String>,
    /// The addresses in the `peers` setting that are or were members of this cluster.
    pub(crate) members: BTreeSet<String>,
}

/// The cluster that an operator instructed the node to join.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct JoinTarget {
    pub(crate) cluster: u64,
    /// The peer address of one of its members.
    pub(crate) address: String,
}

/// A node's identity and the path of its file.
#[derive(Debug, Clone)]
pub struct Identity {
    path: PathBuf,
    node_id: NodeId,
    cluster_id: Option<u64>,
    starts: u64,
    known_peers: Option<KnownPeers>,
    target: Option<JoinTarget>,
    created_at_level: u32,
}

impl Identity {
    /// Reads the identity of a data directory, or creates one in an empty directory, and increments
    /// the start counter. Blocking.
    ///
    /// # Errors
    /// [`IdentityError`] when the directory cannot be trusted or written.
    pub fn open(data_dir: &Path) -> Result<Self, IdentityError> {
        Self::open_on(&Host::default(), data_dir, SecretSource::Generated)
    }

    /// Opens the identity like [`Identity::open`], using `host` for random numbers.
    ///
    /// # Errors
    /// Fails like [`Identity::open`].
    pub(crate) fn open_on(
        host: &Host,
        data_dir: &Path,
        secret: SecretSource,
    ) -> Result<Self, IdentityError> {
        let path = data_dir.join(FILE);
        let io = |op| {
            let path = path.clone();
            move |source| IdentityError::Io { op, path, source }
        };
        fs::create_dir_all(data_dir).map_err(io("create the directory of"))?;
        let existing = Self::read(data_dir)?;
        let mut identity = match existing {
            Some(identity) if identity.cluster_id.is_none() || identity.target.is_none() => {
                identity
            }
            Some(identity) => {
                identity.set_aside(data_dir, secret)?;
                let node_id = host.random().map_err(io("generate a node ID for"))?;
                Self { target: identity.target, ..Self::new(path.clone(), node_id) }
            }
            None => {
                if has_interrupted_restore(data_dir) {
                    return Err(IdentityError::InterruptedRestore(data_dir.to_owned()));
                }
                if data_dir.join("raft").exists() || data_dir.join("snapshot").exists() {
                    return Err(IdentityError::MissingIdentity(data_dir.to_owned()));
                }
                Self::new(path.clone(), host.random().map_err(io("generate a node ID for"))?)
            }
        };
        identity.starts += 1;
        identity.write()?;
        Ok(identity)
    }

    fn new(path: PathBuf, node_id: NodeId) -> Self {
        // Never use the ID 0, which means "none" in JSON and in the peer protocol.
        let node_id = node_id.max(1);
        let known_peers = Some(KnownPeers::default());
        let created_at_level = FEATURE_LEVEL;
        Self {
            path,
            node_id,
            cluster_id: None,
            starts: 0,
            known_peers,
            target: None,
            created_at_level,
        }
    }

    /// Moves the node's data into a data directory of its own. A crash leaves the old identity in
    /// place, so the next start resumes the move.
    fn set_aside(&self, data_dir: &Path, secret: SecretSource) -> Result<(), IdentityError> {
        let set_aside_dir = self.set_aside_dir();
        data_dir_layout::set_aside(data_dir, &set_aside_dir, secret)?;
        // This write also syncs the directory, which makes the moved names durable.
        Self { path: set_aside_dir.join(FILE), target: None, ..self.clone() }.write()?;
        let synced = File::open(data_dir).and_then(|dir| dir.sync_all());
        synced.map_err(|source| MoveError { path: data_dir.to_owned(), source })?;
        tracing::info!(dir = %set_aside_dir.display(), "moved the previous cluster's data aside; delete it when you no longer need it");
        Ok(())
    }

    /// Returns the directory into which this node's data is set aside.
    pub(crate) fn set_aside_dir(&self) -> PathBuf {
        self.path.with_file_name(format!("{SET_ASIDE_PREFIX}{:016x}", self.node_id))
    }

    /// Returns the data directory.
    pub(crate) fn data_dir(&self) -> PathBuf {
        self.path.parent().map(Path::to_path_buf).unwrap_or_default()
    }

    /// Reads the identity of a data directory, if any, without incrementing the start counter.
    /// Blocking.
    ///
    /// # Errors
    /// [`IdentityError`] if the file is unreadable or malformed.
    pub fn read(data_dir: &Path) -> Result<Option<Self>, IdentityError> {
        if data_dir.join(RECOVERY_MARKER).exists() {
            return Err(IdentityError::InterruptedRecovery(data_dir.to_owned()));
        }
        Self::read_file(data_dir.join(FILE))
    }

    /// Reads the identity like [`Identity::read`], or the old one if a recovery was interrupted.
    pub(crate) fn read_for_recovery(data_dir: &Path) -> Result<Option<Self>, IdentityError> {
        match Self::read_file(data_dir.join(RECOVERY_MARKER))? {
            None => Self::read(data_dir),
            old => Ok(old),
        }
    }

    /// Returns whether this is the old identity of an interrupted recovery.
    pub(crate) fn is_recovering(&self) -> bool {
        self.path.ends_with(RECOVERY_MARKER)
    }

    /// Marks a recovery as in progress and sets the data aside, unless an earlier attempt has.
    pub(crate) fn set_aside_for_recovery(&self, data_dir: &Path) -> Result<(), IdentityError> {
        let aside = self.set_aside_dir();
        // `set_aside` writes this file last. From then on, the data directory has the new files.
        match (self.is_recovering(), aside.join(FILE).exists()) {
            (true, true) => return Ok(()),
            (true, false) => {}
            (false, true) => {
                let source = io::ErrorKind::AlreadyExists.into();
                return Err(IdentityError::Io { op: "create", path: aside, source });
            }
            (false, false) => {
                data_dir_layout::check_movable(data_dir)?;
                self.write_recovery_marker(data_dir)?;
                quorate_core::failpoint::point("recover-begun");
            }
        }
        // Even a generated secret stays, because values in the state are encrypted with it.
        self.set_aside(data_dir, SecretSource::Configured)
    }

    fn read_file(path: PathBuf) -> Result<Option<Self>, IdentityError> {
        match fs::read(&path) {
            Ok(bytes) => Self::parse(&path, &bytes).map(Some),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(source) => Err(IdentityError::Io { op: "read", path, source }),
        }
    }

    fn parse(path: &Path, bytes: &[u8]) -> Result<Self, IdentityError> {
        let malformed = |reason: String| IdentityError::Malformed { path: path.to_owned(), reason };
        let node_file: NodeFile =
            serde_json::from_slice(bytes).map_err(|error| malformed(error.to_string()))?;
        if node_file.format != FORMAT {
            return Err(malformed(format!(
                "unsupported format version {} (expected {FORMAT})",
                node_file.format
            )));
        }
        let id = |text: &str| {
            u64::from_str_radix(text, 16)
                .map_err(|_| malformed(format!("{text} is not a hexadecimal ID")))
        };
        Ok(Self {
            path: path.to_owned(),
            node_id: id(&node_file.node_id)?,
            cluster_id: node_file.cluster_id.as_deref().map(id).transpose()?,
            starts: node_file.starts,
            known_peers: node_file.past,
            target: match node_file.joins {
                Some(StoredJoinTarget { cluster_id, address }) => {
                    Some(JoinTarget { cluster: id(&cluster_id)?, address })
                }
                None => None,
            },
            created_at_level: node_file.made_at_level,
        })
    }

    /// Marks a data directory as being restored. No node starts on it until
    /// [`Identity::end_restoring`].
    ///
    /// # Errors
    /// [`IdentityError::Io`] if a file operation fails.
    pub(crate) fn begin_restoring(data_dir: &Path) -> Result<(), IdentityError> {
        let path = data_dir.join(RESTORE_MARKER);
        let marked = File::create(&path).and_then(|_| File::open(data_dir)?.sync_all());
        marked.map_err(|source| IdentityError::Io { op: "write", path, source })
    }

    /// Completes a restore by atomically renaming the marker to the identity file. All other files
    /// must be in place.
    ///
    /// # Errors
    /// [`IdentityError::Io`] if a file operation fails.
    pub(crate) fn end_restoring(
        data_dir: &Path,
        node_id: NodeId,
        cluster_id: u64,
    ) -> Result<(), IdentityError> {
        let path = data_dir.join(FILE);
        let new = Self::new(path, node_id);
        let identity = Self { cluster_id: Some(cluster_id), starts: 1, ..new };
        let marker = data_dir.join(RESTORE_MARKER);
        identity.write_with(|path, text| {
            durable_file::overwrite_in_place(&marker, &mut |file| file.write_all(text))?;
            fs::rename(&marker, path)?;
            sync_directory_of(path)
        })
    }

    pub(super) fn write(&self) -> Result<(), IdentityError> {
        self.write_with(write_durably)
    }

    fn write_with(
        &self,
        write: impl FnOnce(&Path, &[u8]) -> io::Result<()>,
    ) -> Result<(), IdentityError> {
        let node_file = NodeFile {
            format: FORMAT,
            node_id: format!("{:016x}", self.node_id),
            cluster_id: self.cluster_id.map(|id| format!("{id:016x}")),
            starts: self.starts,
            past: self.known_peers.clone(),
            joins: self.target.as_ref().map(|target| StoredJoinTarget {
                cluster_id: format!("{:016x}", target.cluster),
                address: target.address.clone(),
            }),
            made_at_level: self.created_at_level,
        };
        let text = serde_json::to_vec_pretty(&node_file).map_err(|error| {
            IdentityError::Malformed { path: self.path.clone(), reason: error.to_string() }
        })?;
        write(&self.path, &text).map_err(|source| IdentityError::Io {
            op: "write",
            path: self.path.clone(),
            source,
        })
    }

    /// Returns this node's ID.
    #[must_use]
    pub const fn node_id(&self) -> NodeId {
        self.node_id
    }

    /// Returns the cluster ID, or `None` before the node bootstraps or joins a cluster.
    #[must_use]
    pub const fn cluster_id(&self) -> Option<u64> {
        self.cluster_id
    }

    /// Returns the number of starts, including the current one.
    #[must_use]
    pub const fn starts(&self) -> u64 {
        self.starts
    }

    /// Returns the feature level of the release that created the data directory, or 0 if it was not
    /// recorded.
    pub(crate) const fn created_at_level(&self) -> u32 {
        self.created_at_level
    }

    /// Persists the cluster ID. Called once, when the node bootstraps or joins a cluster.
    ///
    /// # Errors
    /// [`IdentityError::Io`] when it cannot be written.
    pub fn set_cluster(&mut self, cluster_id: u64) -> Result<(), IdentityError> {
        self.cluster_id = Some(cluster_id);
        self.target = None;
        self.write()
    }

    /// Returns the history of the `peers` setting, or `None` if an earlier release ran here last.
    pub(crate) const fn known_peers(&self) -> Option<&KnownPeers> {
        self.known_peers.as_ref()
    }

    /// Persists the history of the `peers` setting.
    pub(crate) fn save_known_peers(
        &mut self,
        known_peers: KnownPeers,
    ) -> Result<(), IdentityError> {
        self.known_peers = Some(known_peers);
        self.write()
    }

    /// Returns the cluster that the node was instructed to join and has not joined yet.
    pub(crate) const fn target(&self) -> Option<&JoinTarget> {
        self.target.as_ref()
    }

    /// Persists the cluster to join. A node without a cluster joins immediately. Otherwise, its
    /// next start sets the data aside and then joins.
    pub(crate) fn set_join_target(&mut self, target: JoinTarget) -> Result<(), IdentityError> {
        if self.cluster_id.is_some()
            && let Some(data_dir) = self.path.parent()
        {
            // Check now: once the target is saved, the node cannot start until its data is moved.
            data_dir_layout::check_movable(data_dir)?;
        }
        self.target = Some(target);
        self.write()
    }
}

/// Returns whether a directory without an identity holds an interrupted restore.
pub(crate) fn has_interrupted_restore(data_dir: &Path) -> bool {
    data_dir.join(RESTORE_MARKER).exists()
}

pub(crate) fn sync_directory_of(path: &Path) -> io::Result<()> {
    let Some(directory) = path.parent() else { return Ok(()) };
    retry_on_fd_exhaustion(|| File::open(directory))?.sync_all()
}

#[cfg(test)]
mod tests;
