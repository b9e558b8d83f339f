//! The replicated state itself: maps, header and hash; rows out, rows in. What commands do to it is
//! in `execute`, the history of it in `past`, what changed between two of it in `difference`.

mod build;
mod difference;
mod execute;
mod past;

use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use imbl::OrdMap;

pub use self::build::StateBuilder;
use self::past::Past;
use crate::command::{ChangeEvent, Command, Proposal, Reply, TrimHistory};
use crate::content::Md5;
use crate::key::{Group, GroupKey, NamespaceId};
use crate::kind::cell::{self, Cell, CellKey, Table};
use crate::kind::cluster::ClusterFacts;
use crate::kind::config::{self, ConfigDatum, Drafts};
use crate::kind::gray::{self, Gray, Releases, Standing};
use crate::kind::namespace::{self, Namespace};
use crate::kind::origin::{self, MAX_ORIGINS, Origin, Verdict};
use crate::store::{Stub, Unreadable};
use crate::time::{self, LogTime, Revision, Stamp, SteadyTime};
use crate::wire::{self, exact};

/// From here on a cluster with configurations is at work.
const BEGINNING_ENDS: Revision = Revision(100);

/// What the state says of itself.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Header {
    /// Log position of the last applied entry: term and index.
    pub applied: Option<(u64, u64)>,
    /// Revision of the last applied entry.
    pub revision: Revision,
    /// The date of the last entry, as [`LogTime`] goes on.
    pub time: LogTime,
    /// The steady time of the last entry.
    pub steady: SteadyTime,
    /// The members, in the raft crate's encoding.
    pub membership: Bytes,
    /// What the cluster has decided about itself.
    pub cluster: ClusterFacts,
}

/// One thing that the disk must be told.
#[derive(Debug, Clone)]
pub enum RowChange {
    /// A configuration was written, or removed when `None`.
    Config(GroupKey, Option<ConfigDatum>),
    /// An origin's replies.
    Origin(u64, Option<Arc<Origin>>),
    /// A gray release of this name was written, or ended when `None`.
    Gray(GroupKey, Box<str>, Option<Arc<Gray>>),
    /// A history record of this id was added, or removed when `None`.
    History(u64, Option<Arc<Stub>>),
    /// A namespace was written, or removed when `None`.
    Namespace(NamespaceId, Option<Arc<Namespace>>),
    /// A cell was written, or removed when `None`.
    Cell(CellKey, Option<Arc<Cell>>),
}

/// What applying one proposal did.
#[derive(Debug, Clone, Default)]
pub struct Applied {
    /// The answer for the proposer.
    pub reply: Reply,
    /// For listeners: the keys of which somebody now sees another content.
    pub events: Vec<ChangeEvent>,
    /// For the disk. Kept replies are not among them: [`super::Apply::origin_changes`].
    pub changes: Vec<RowChange>,
}

/// The replicated state. A clone is O(1) and independent.
#[derive(Debug, Clone, Default)]
pub struct State {
    configs: OrdMap<GroupKey, ConfigDatum>,
    origins: OrdMap<u64, Arc<Origin>>,
    grays: OrdMap<GroupKey, Releases>,
    namespaces: OrdMap<NamespaceId, Arc<Namespace>>,
    cells: OrdMap<CellKey, Arc<Cell>>,
    past: Past,
    header: Header,
    /// Sum of the digests of all configurations, so that it costs O(1) a change.
    config_hash: u128,
    /// The same of gray releases, history, namespaces and cells, and their number.
    extra: Sum,
}

/// All cells of a moment, to find out whether there was a change since.
#[derive(Debug, Clone, Default)]
pub struct CellsSeen(OrdMap<CellKey, Arc<Cell>>);

/// Count and sum of digests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Sum {
    count: u64,
    hash: u128,
}

impl Sum {
    const fn add(&mut self, digest: u128) {
        self.count = self.count.wrapping_add(1);
        self.hash = self.hash.wrapping_add(digest);
    }

    const fn subtract(&mut self, digest: u128) {
        self.count = self.count.wrapping_sub(1);
        self.hash = self.hash.wrapping_sub(digest);
    }
}

impl State {
    /// What the state says of itself.
    #[must_use]
    pub const fn header(&self) -> &Header {
        &self.header
    }

    /// Whether the cluster has only begun, at this revision. One of release 0.1 has agreed on no feature
    /// level either, but it was at work. Entries alone do not tell: a new cluster that waits for its last
    /// member may have as many leaders.
    #[must_use]
    pub fn has_just_begun(&self, at: Revision) -> bool {
        self.header.cluster.feature_level == 0 && (at < BEGINNING_ENDS || self.configs.is_empty())
    }

    /// One configuration.
    #[must_use]
    pub fn config(&self, key: &GroupKey) -> Option<&ConfigDatum> {
        self.configs.get(key)
    }

    /// All configurations, by namespace, group, data id.
    pub fn configs(&self) -> impl Iterator<Item = (&GroupKey, &ConfigDatum)> {
        self.configs.iter()
    }

    /// Number of configurations.
    #[must_use]
    pub fn config_count(&self) -> usize {
        self.configs.len()
    }

    /// The configurations of one namespace, by group, data id.
    pub fn configs_in<'a>(
        &'a self,
        namespace: &NamespaceId,
    ) -> impl Iterator<Item = (&'a GroupKey, &'a ConfigDatum)> + use<'a> {
        let name = namespace.clone();
        self.configs
            .range(GroupKey::first_of(namespace)..)
            .take_while(move |(key, _)| key.namespace() == name.as_str())
    }

    /// The configurations behind one key and in front of another, of one namespace or of all: a list is gone
    /// through in steps. The keys need not be there.
    pub fn configs_between<'a>(
        &'a self,
        (after, before): (Option<&GroupKey>, Option<&GroupKey>),
        within: Option<&NamespaceId>,
    ) -> impl DoubleEndedIterator<Item = (&'a GroupKey, &'a ConfigDatum)> + use<'a> {
        let (first, end) = (within.map(GroupKey::first_of), within.map(GroupKey::end_of));
        let from = after.into_iter().chain(&first).max();
        let to = before.into_iter().chain(&end).min();
        let bound = |key: Option<&GroupKey>| {
            key.map_or(Bound::Unbounded, |key| Bound::Excluded(key.clone()))
        };
        self.configs.range((bound(from), bound(to)))
    }

    /// The configurations of one group in a namespace, by data id.
    pub fn configs_of<'a>(
        &'a self,
        namespace: &NamespaceId,
        group: &Group,
    ) -> impl Iterator<Item = (&'a GroupKey, &'a ConfigDatum)> + use<'a> {
        let first = GroupKey::first_of_group(namespace, group);
        let name = first.as_str().to_owned();
        self.configs.range(first..).take_while(move |(key, _)| key.as_str().starts_with(&name))
    }

    /// The gray releases of a configuration.
    #[must_use]
    pub fn releases(&self, key: &GroupKey) -> Option<&Releases> {
        // Most clusters have none at all.
        if self.grays.is_empty() { None } else { self.grays.get(key) }
    }

    /// All configurations with gray releases.
    pub fn all_releases(&self) -> impl Iterator<Item = (&GroupKey, &Releases)> {
        self.grays.iter()
    }

    /// What everybody sees of a key.
    #[must_use]
    pub fn standing(&self, key: &GroupKey) -> Standing {
        Standing {
            formal: self.config(key).map(|datum| datum.md5()),
            releases: self.releases(key).cloned(),
        }
    }

    /// A namespace that was made.
    #[must_use]
    pub fn namespace(&self, id: &NamespaceId) -> Option<&Arc<Namespace>> {
        self.namespaces.get(id)
    }

    /// All that were made, by id. The public one is not among them.
    pub fn namespaces(&self) -> impl Iterator<Item = &Arc<Namespace>> {
        self.namespaces.values()
    }

    /// Whether there is any cell but those of who may do what, and did: most clusters have none.
    #[must_use]
    pub fn has_cells(&self) -> bool {
        // They come last.
        let first = self.cells.keys().next();
        first.is_some_and(|key| !key.table.is_of_access() && key.table != Table::Audit)
    }

    /// A cell that has not expired.
    #[must_use]
    pub fn cell(&self, key: &CellKey) -> Option<&Arc<Cell>> {
        self.cells.get(key).filter(|cell| cell.is_alive(self.header.steady))
    }

    /// Whether no cell was changed since these were seen. O(1).
    #[must_use]
    pub fn has_cells_of(&self, other: &CellsSeen) -> bool {
        self.cells.ptr_eq(&other.0)
    }

    /// The cells as they are now. O(1).
    #[must_use]
    pub fn cells(&self) -> CellsSeen {
        CellsSeen(self.cells.clone())
    }

    /// The cells of a table whose names begin so, by name, the expired ones, too.
    pub fn cells_under<'a>(
        &'a self,
        table: Table,
        prefix: &'a str,
    ) -> impl Iterator<Item = (&'a CellKey, &'a Arc<Cell>)> {
        self.cells
            .range(CellKey::new(table, prefix)..)
            .take_while(move |(key, _)| key.table == table && key.name.starts_with(prefix))
    }

    /// A history record.
    #[must_use]
    pub fn history(&self, id: u64) -> Option<&Arc<Stub>> {
        self.past.get(id)
    }

    /// The history of a configuration, newest first.
    pub fn history_of<'a>(
        &'a self,
        key: &GroupKey,
    ) -> impl DoubleEndedIterator<Item = &'a Arc<Stub>> + use<'a> {
        self.past.of(key)
    }

    /// All history records, oldest first.
    pub fn all_history(&self) -> impl DoubleEndedIterator<Item = &Arc<Stub>> {
        self.past.all()
    }

    /// The history records in front of an id, newest first.
    pub fn history_before(&self, id: u64) -> impl Iterator<Item = &Arc<Stub>> {
        self.past.before(id)
    }

    /// Number of history records.
    #[must_use]
    pub fn history_count(&self) -> usize {
        self.past.len()
    }

    /// Weight of all history records, in bytes ([`Stub::weight`]).
    #[must_use]
    pub fn history_bytes(&self) -> u64 {
        self.past.bytes()
    }

    /// Returns the command that removes the oldest history records, at most `max_records` of them,
    /// until the history fits in `max_bytes`. Returns `None` if it already fits.
    #[must_use]
    pub fn history_excess(&self, max_bytes: u64, max_records: u32) -> Option<TrimHistory> {
        self.past.excess(max_bytes, max_records)
    }

    /// The reply kept for a proposal, if it was applied and may still be asked about.
    #[must_use]
    pub fn kept_reply(&self, origin: u64, nonce: u64, sequence: u64) -> Option<Reply> {
        self.origins.get(&origin)?.kept(nonce, sequence)
    }

    /// Hash of everything replicated but the log position: configurations, kept replies, revision
    /// and times. Equal at equal revision on every replica.
    #[must_use]
    pub fn hash(&self) -> [u8; 16] {
        let mut text = self.config_hash.to_be_bytes().to_vec();
        text.extend_from_slice(&self.header.revision.0.to_be_bytes());
        text.extend_from_slice(&self.header.time.0.to_be_bytes());
        for (id, origin) in &self.origins {
            text.extend_from_slice(&origin::row(*id, origin));
        }
        self.header.cluster.hash_into(&mut text);
        if self.keeps_steady_time() {
            text.extend_from_slice(&self.header.steady.0.to_be_bytes());
        }
        // Nothing before level 3: as the releases before it hash.
        if self.past.last() > 0 || self.extra != Sum::default() {
            text.extend_from_slice(&self.past.last().to_be_bytes());
            text.extend_from_slice(&self.extra.count.to_be_bytes());
            text.extend_from_slice(&self.extra.hash.to_be_bytes());
        }
        Md5::of(&text).0
    }

    /// The hash computed from every datum instead of step by step, to check a loaded state.
    #[must_use]
    pub fn recomputed_config_hash(&self) -> u128 {
        self.configs().fold(0, |sum, (key, datum)| sum.wrapping_add(datum.digest(key)))
    }

    /// Whether the sums over everything else are those that were kept step by step.
    #[must_use]
    pub fn is_extra_hash_right(&self) -> bool {
        let mut sum = Sum::default();
        for (key, releases) in &self.grays {
            releases.iter().for_each(|gray| sum.add(gray.digest(key)));
        }
        self.past.all().for_each(|record| sum.add(record.digest()));
        self.namespaces.values().for_each(|namespace| sum.add(namespace.digest()));
        self.cells.iter().for_each(|(key, cell)| sum.add(cell.digest(key)));
        sum == self.extra
    }

    /// Applies one proposal. Cannot fail: a refusal is a reply.
    pub fn apply(&mut self, revision: Revision, proposal: &Proposal) -> Applied {
        self.apply_drafted(revision, proposal, Drafts::default())
    }

    /// The same with what was made for it before ([`super::Drafted`]).
    pub(super) fn apply_drafted(
        &mut self,
        revision: Revision,
        proposal: &Proposal,
        mut drafts: Drafts,
    ) -> Applied {
        self.pass(proposal.time);
        let id = proposal.id;
        if id.sequence == 0 {
            return self.execute(revision, &proposal.command, &mut drafts);
        }
        let origin = Arc::make_mut(self.origins.entry(id.origin).or_default());
        let verdict = origin.admit(id, revision);
        let mut applied = match verdict {
            Verdict::Apply => self.execute(revision, &proposal.command, &mut drafts),
            Verdict::Repeat(reply) => Applied { reply, ..Applied::default() },
            Verdict::Superseded => {
                Applied { reply: origin::superseded(revision), ..Applied::default() }
            }
        };
        if verdict == Verdict::Apply
            && let Some(origin) = self.origins.get_mut(&id.origin)
        {
            Arc::make_mut(origin).keep(id.sequence, applied.reply);
        }
        self.evict_origin(&mut applied);
        applied
    }

    const fn keeps_steady_time(&self) -> bool {
        self.header.cluster.feature_level >= time::LEVEL
    }

    /// Time passes until a leader's stamp.
    fn pass(&mut self, until: Stamp) {
        let Stamp { date, steady } = until;
        if self.keeps_steady_time() {
            self.header.time = self.header.time.then(date);
            self.header.steady = self.header.steady.max(steady);
        } else {
            self.header.time = self.header.time.max(date);
            self.header.steady = SteadyTime(self.header.time.0);
        }
    }

    /// What a command would do to this state at the next revision, and the state after it. O(log n).
    #[must_use]
    pub fn foretell(&self, command: &Command) -> (Applied, Self) {
        let mut after = self.clone();
        let next = Revision(self.header.revision.0 + 1);
        let applied = after.execute(next, command, &mut Drafts::default());
        (applied, after)
    }

    fn evict_origin(&mut self, applied: &mut Applied) {
        if self.origins.len() > MAX_ORIGINS
            && let Some(oldest) =
                self.origins.iter().min_by_key(|(_, origin)| origin.seen()).map(|(id, _)| *id)
        {
            self.origins.remove(&oldest);
            applied.changes.push(RowChange::Origin(oldest, None));
        }
    }

    /// What the disk must know of an origin: asked once for a group of proposals, because a
    /// shared copy of the replies makes the next proposal of that origin copy them.
    pub(super) fn origin_change(&self, id: u64) -> Option<RowChange> {
        self.origins.get(&id).map(|origin| RowChange::Origin(id, Some(Arc::clone(origin))))
    }

    pub(super) fn mark(&mut self, term: u64, index: u64, revision: Revision) {
        self.header.applied = Some((term, index));
        self.header.revision = revision;
    }

    pub(super) fn set_membership(&mut self, membership: Bytes) {
        self.header.membership = membership;
    }

    /// The same state with other members, in the raft crate's encoding: for a restore.
    #[must_use]
    pub fn with_membership(mut self, membership: Bytes) -> Self {
        self.set_membership(membership);
        self
    }

    /// The header as a record.
    #[must_use]
    pub fn header_record(&self) -> Bytes {
        let Header { applied, revision, time, steady, membership, cluster } = &self.header;
        let (term, index) = applied.unwrap_or_default();
        exact(&wire::StoreHeader {
            applied_term: term,
            applied_index: index,
            has_applied: applied.is_some(),
            time_ms: time.0,
            revision: revision.0,
            membership: membership.clone(),
            config_count: self.configs.len() as u64,
            config_hash: Bytes::copy_from_slice(&self.config_hash.to_be_bytes()),
            feature_level: cluster.feature_level,
            retired: cluster.retired.clone(),
            last_history: self.past.last(),
            extra_count: self.extra.count,
            extra_hash: if self.extra == Sum::default() {
                Bytes::new()
            } else {
                Bytes::copy_from_slice(&self.extra.hash.to_be_bytes())
            },
            steady_ms: if self.keeps_steady_time() { steady.0 } else { 0 },
        })
    }

    /// Every row of the state, by kind and key. Blocks: those of the history are read from a file.
    pub fn rows(&self) -> impl Iterator<Item = Result<Bytes, Unreadable>> {
        self.rows_without_history().map(Ok).chain(self.past.all().map(|stub| stub.row()))
    }

    /// Every row but those of the history.
    pub(super) fn rows_without_history(&self) -> impl Iterator<Item = Bytes> {
        let configs = self.configs.iter().map(|(key, datum)| config::row(key, datum));
        let origins = self.origins.iter().map(|(id, origin)| origin::row(*id, origin));
        let grays = self
            .grays
            .iter()
            .flat_map(|(key, releases)| releases.iter().map(move |gray| gray::row(key, gray)));
        let namespaces = self.namespaces.values().map(|namespace| namespace::row(namespace));
        let cells = self.cells.iter().map(|(key, cell)| cell::row(key, cell));
        configs.chain(origins).chain(grays).chain(namespaces).chain(cells)
    }
}
