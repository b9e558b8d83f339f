//! The datum store: the whole replicated state in memory, read by every node from its own copy.
//!
//! [`Store::apply`] is a pure function of (state, revision, proposal). One writer, the state
//! machine, applies; readers take the lock for one look-up. Freezing for a snapshot is O(1): the
//! maps are persistent and share their nodes.

pub mod disk;
pub mod dump;
mod state;
mod stub;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::{RwLock, RwLockWriteGuard};

use crate::command::{ChangeItem, Command, Proposal, Publish, TrimHistory};
use crate::content::{ContentType, Md5};
use crate::key::GroupKey;
use crate::kind::cell::CellKey;
use crate::kind::config::{self, ConfigDatum, Drafts};
use crate::kind::gray::{Gray, Labels, Rule, Standing};
use crate::time::{LogTime, Revision};

pub use state::{Applied, CellsSeen, Header, RowChange, State, StateBuilder};
pub use stub::{Stub, Unreadable};

/// The state of this node and the only way to it.
#[derive(Debug, Default)]
pub struct Store {
    state: RwLock<State>,
    access: AtomicU64,
}

/// What a client sees of a configuration.
#[derive(Debug, Clone)]
pub enum Seen {
    /// What everybody gets who is in no rule.
    Formal(ConfigDatum),
    /// A gray release, and the type of the formal content when there is one.
    Gray(Arc<Gray>, Option<ContentType>),
}

impl Seen {
    /// The content, shared with the store.
    #[must_use]
    pub fn content(&self) -> Bytes {
        match self {
            Self::Formal(datum) => datum.content(),
            Self::Gray(gray, _) => gray.content.clone(),
        }
    }

    /// Length of the content in bytes.
    #[must_use]
    pub fn content_bytes(&self) -> usize {
        match self {
            Self::Formal(datum) => datum.content_bytes(),
            Self::Gray(gray, _) => gray.content.len(),
        }
    }

    /// Of the content.
    #[must_use]
    pub fn md5(&self) -> Md5 {
        match self {
            Self::Formal(datum) => datum.md5(),
            Self::Gray(gray, _) => gray.md5,
        }
    }

    /// Declared type, of a release that of the formal content.
    #[must_use]
    pub fn content_type(&self) -> ContentType {
        match self {
            Self::Formal(datum) => datum.content_type(),
            Self::Gray(_, content_type) => content_type.unwrap_or_default(),
        }
    }

    /// The leader's time of the last write.
    #[must_use]
    pub fn modified(&self) -> LogTime {
        match self {
            Self::Formal(datum) => datum.modified(),
            Self::Gray(gray, _) => gray.modified,
        }
    }

    /// `encryptedDataKey`
    #[must_use]
    pub fn encrypted_data_key(&self) -> String {
        match self {
            Self::Formal(datum) => datum.encrypted_data_key(),
            Self::Gray(gray, _) => gray.encrypted_data_key.to_string(),
        }
    }

    /// The rule that chose it.
    #[must_use]
    pub fn rule(&self) -> Option<&Rule> {
        match self {
            Self::Formal(_) => None,
            Self::Gray(gray, _) => Some(&gray.rule),
        }
    }
}

/// What one node can say of its state, to be compared with another's at the same revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fingerprint {
    /// The last applied revision.
    pub revision: Revision,
    /// Hash of everything replicated.
    pub hash: [u8; 16],
    /// Number of configurations.
    pub configs: usize,
}

/// A proposal of which all was done that needs no lock: the long contents are where they will stay.
#[derive(Debug)]
pub struct Drafted {
    proposal: Proposal,
    drafts: Drafts,
}

impl Drafted {
    /// The proposal.
    #[must_use]
    pub const fn proposal(&self) -> &Proposal {
        &self.proposal
    }
}

impl Store {
    /// A store that starts from a loaded state.
    #[must_use]
    pub const fn new(state: State) -> Self {
        Self { state: RwLock::new(state), access: AtomicU64::new(0) }
    }

    /// The configuration and the revision that this node has applied.
    #[must_use]
    pub fn config(&self, key: &GroupKey) -> (Option<ConfigDatum>, Revision) {
        let state = self.state.read();
        (state.config(key).cloned(), state.header().revision)
    }

    /// What one client sees of a configuration, and the revision that this node has applied. Its labels are
    /// asked for only where there are gray releases.
    #[must_use]
    pub fn seen<'a>(
        &self,
        key: &GroupKey,
        labels: impl FnOnce() -> &'a Labels,
    ) -> (Option<Seen>, Revision) {
        let state = self.state.read();
        let gray = state.releases(key).and_then(|releases| releases.matching(labels()));
        let seen = match gray {
            Some(gray) => {
                let content_type = state.config(key).map(ConfigDatum::content_type);
                Some(Seen::Gray(Arc::clone(gray), content_type))
            }
            None => state.config(key).cloned().map(Seen::Formal),
        };
        (seen, state.header().revision)
    }

    /// The formal md5 of a configuration, if it exists.
    #[must_use]
    pub fn md5(&self, key: &GroupKey) -> Option<Md5> {
        self.state.read().config(key).map(|datum| datum.md5())
    }

    /// The md5 that one client sees.
    #[must_use]
    pub fn md5_for(&self, key: &GroupKey, labels: &Labels) -> Option<Md5> {
        let state = self.state.read();
        let gray = state.releases(key).and_then(|releases| releases.matching(labels));
        gray.map_or_else(|| state.config(key).map(|datum| datum.md5()), |gray| Some(gray.md5))
    }

    /// The revision that wrote a cell last, if it is there.
    #[must_use]
    pub fn written(&self, key: &CellKey) -> Option<Revision> {
        self.state.read().cell(key).map(|cell| cell.modify_revision)
    }

    /// What everybody sees of a key.
    #[must_use]
    pub fn standing(&self, key: &GroupKey) -> Standing {
        self.state.read().standing(key)
    }

    /// The last applied revision.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.state.read().header().revision
    }

    /// What to compare with other replicas.
    #[must_use]
    pub fn fingerprint(&self) -> Fingerprint {
        let frozen = self.freeze();
        Fingerprint {
            revision: frozen.header().revision,
            hash: frozen.hash(),
            configs: frozen.config_count(),
        }
    }

    /// Whether a node id was removed from the cluster for good.
    #[must_use]
    pub fn is_retired(&self, node: u64) -> bool {
        self.state.read().header().cluster.retired.contains(&node)
    }

    /// The feature level that the cluster has agreed upon; 0 before it did.
    #[must_use]
    pub fn feature_level(&self) -> u32 {
        self.state.read().header().cluster.feature_level
    }

    /// Whether the cluster has only begun: nobody has relied on it yet.
    #[must_use]
    pub fn has_just_begun(&self) -> bool {
        self.look(|state| state.has_just_begun(state.header().revision))
    }

    /// Configurations with this data id, in any namespace and group, for the start only.
    #[must_use]
    pub fn configs_of_data_id(&self, data_id: &str) -> Vec<(GroupKey, ConfigDatum)> {
        let frozen = self.freeze();
        frozen
            .configs()
            .filter(|(key, _)| key.data_id() == data_id)
            .map(|(key, datum)| (key.clone(), datum.clone()))
            .collect()
    }

    /// A number that grows with each write of a cell that says who may do what, and with the feature level:
    /// what was made of them before is out of date. It has grown when the write is answered.
    #[must_use]
    pub fn access_changes(&self) -> u64 {
        self.access.load(Ordering::Acquire)
    }

    /// A consistent copy, O(1).
    #[must_use]
    pub fn freeze(&self) -> State {
        self.state.read().clone()
    }

    /// Looks at the state where it is. What is applied waits for it: it is to be short.
    pub fn look<T>(&self, look: impl FnOnce(&State) -> T) -> T {
        look(&self.state.read())
    }

    /// Copies the contents of a proposal, so that nobody waits for it while the store is locked.
    #[must_use]
    pub fn draft(&self, proposal: Proposal) -> Drafted {
        let draft = |publish: &Publish| {
            config::is_drafted(publish).then(|| {
                let (before, _) = self.config(&publish.key);
                config::draft(before.as_ref(), publish)
            })
        };
        let mut drafts = Vec::new();
        if let Command::Publish(publish) = &proposal.command {
            drafts.extend(draft(publish));
        } else if let Command::Changes(items) = &proposal.command {
            drafts.extend(items.iter().filter_map(|item| match item {
                ChangeItem::Publish(publish) => draft(publish),
                ChangeItem::Remove(_) => None,
            }));
        }
        Drafted { proposal, drafts: drafts.into_iter() }
    }

    /// Whether [`Command::TrimHistory`] would remove anything. The first question with another number
    /// of versions looks at all configurations, those after it at what there is to trim.
    #[must_use]
    pub fn would_trim(&self, trim: TrimHistory) -> bool {
        if let Some(known) = self.look(|state| state.would_trim(trim)) {
            return known;
        }
        let mut state = self.state.write();
        state.count_beyond(trim);
        state.would_trim(trim).unwrap_or_default()
    }

    /// Opens the store for applying. Readers wait until the guard is dropped.
    #[must_use]
    pub fn apply(&self) -> Apply<'_> {
        let state = self.state.write();
        let level = state.header().cluster.feature_level;
        Apply { state, touched: BTreeSet::new(), access: &self.access, level }
    }

    /// Puts another state in place, as a snapshot install does, and returns the old one.
    pub fn replace(&self, state: State) -> State {
        let before = std::mem::replace(&mut *self.state.write(), state);
        self.access.fetch_add(1, Ordering::AcqRel);
        before
    }
}

/// The store while entries are applied to it, in index order.
#[derive(Debug)]
pub struct Apply<'a> {
    state: RwLockWriteGuard<'a, State>,
    /// Origins whose kept replies changed.
    touched: BTreeSet<u64>,
    access: &'a AtomicU64,
    /// The feature level that the number counts in.
    level: u32,
}

impl Apply<'_> {
    /// Applies one proposal at its revision.
    pub fn proposal(&mut self, revision: Revision, proposal: &Proposal) -> Applied {
        if proposal.id.sequence > 0 {
            self.touched.insert(proposal.id.origin);
        }
        let applied = self.state.apply(revision, proposal);
        self.count_access(&applied);
        applied
    }

    /// The same, without copying what was copied for it before.
    pub fn drafted(&mut self, revision: Revision, drafted: Drafted) -> Applied {
        let Drafted { proposal, drafts } = drafted;
        if proposal.id.sequence > 0 {
            self.touched.insert(proposal.id.origin);
        }
        let applied = self.state.apply_drafted(revision, &proposal, drafts);
        self.count_access(&applied);
        applied
    }

    /// Readers that see the new number wait for this guard before they see the state.
    fn count_access(&mut self, applied: &Applied) {
        let is_of_access = |change: &RowChange| matches!(change, RowChange::Cell(key, _) if key.table.is_of_access());
        let level = self.state.header().cluster.feature_level;
        if level != self.level || applied.changes.iter().any(is_of_access) {
            self.level = level;
            self.access.fetch_add(1, Ordering::AcqRel);
        }
    }

    /// What the disk must know of the kept replies that changed under this guard.
    pub fn origin_changes(&mut self) -> Vec<RowChange> {
        let touched = std::mem::take(&mut self.touched);
        touched.into_iter().filter_map(|id| self.state.origin_change(id)).collect()
    }

    /// Notes the log position and members that the state now includes. Opaque to the store.
    pub fn mark(&mut self, term: u64, index: u64, revision: Revision) {
        self.state.mark(term, index, revision);
    }

    /// A consistent copy of the state as it stands, O(1).
    #[must_use]
    pub fn freeze(&self) -> State {
        self.state.clone()
    }

    /// Notes the members, encoded by the raft crate.
    pub fn set_membership(&mut self, membership: Bytes) {
        self.state.set_membership(membership);
    }

    /// The header as it stands.
    #[must_use]
    pub fn header(&self) -> &Header {
        self.state.header()
    }

    /// The header as a record, for the batch that goes to disk.
    #[must_use]
    pub fn header_record(&self) -> Bytes {
        self.state.header_record()
    }
}

#[cfg(test)]
mod tests;
