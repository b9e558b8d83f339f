//! Syncs items between Nacos and Quorate, and keeps the baseline correct across crashes.
//!
//! A batch has five steps: read both sides, decide, save the intended writes, write, and save the
//! new baseline. Decisions are based on reading each item individually, so an incomplete list
//! response cannot cause a deletion. A deletion is synced only if the item is also missing from its
//! cluster's list, because the guard against mass deletion examines only those lists.

use std::collections::BTreeMap;

use anyhow::Result;
use futures_util::{StreamExt, stream};

use super::CONCURRENCY;
use super::baseline::{Baseline, BaselineEntry, PendingWrite};
use super::item::{Fingerprint, ItemKey, ItemKind, MigrationItem};
use super::log::SyncEvent;
use super::nacos_client::{NacosApiError, NacosClient};
use super::services::{MAX_READ_BACKS, READ_BACK_PAUSE};
use super::source_and_target::{PerSide, Side};
use super::sync_decision::{SyncConflictPolicy, SyncDecision, decide};
use crate::client::resource_name::ResourceName;

/// Items per batch. A batch with writes saves the state twice.
const BATCH_ITEMS: usize = 100;
/// Maximum number of passes before an item that cannot be synced is retried. The delay starts at
/// one pass and doubles.
const MAX_DEFERRED_PASSES: u64 = 16;
const HISTORY_ATTEMPTS: usize = 2;
/// Number of consecutive failed item reads after which a pass without any successful read counts as
/// failed.
const MAX_FAILED_READS: usize = 10;

type Fingerprints = PerSide<Option<Fingerprint>>;

/// The items that may need syncing, each with the digest that each cluster's list shows for it. The
/// lists omit beta releases, so a beta release has the digests of its config.
pub(super) type Candidates = BTreeMap<ItemKey, PerSide<Option<String>>>;

/// Options that control how `follow` resolves differences.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SyncOptions {
    pub(crate) on_conflict: SyncConflictPolicy,
    /// Never write configs, beta releases or namespaces to Nacos.
    pub(crate) is_one_way: bool,
    /// Disables the guard against mass deletion.
    pub(crate) trusts_losses: bool,
}

impl SyncOptions {
    /// Returns whether items of this kind may be written to `target`. Instances are synced both
    /// ways even with `--one-way`, because consumers on Nacos must find providers on Quorate.
    pub(super) fn may_write(self, target: Side, kind: ItemKind) -> bool {
        !self.is_one_way || target == Side::Quorate || kind == ItemKind::Instance
    }
}

/// An item that could not be synced or is deliberately left different.
struct Deferred {
    /// The digests that the two clusters listed for the item when it was deferred. If they change,
    /// the item is retried at once.
    listed: PerSide<Option<String>>,
    delay: u64,
    retry_at_pass: u64,
    /// The event that was last logged for this item, so that it is not logged again.
    event: SyncEvent,
}

/// A write that the sync has decided on but not yet sent.
struct SyncWrite {
    /// The baseline of the item, with the write recorded as pending.
    entry: BaselineEntry,
    source: Side,
    items: PerSide<Option<MigrationItem>>,
    is_conflict: bool,
}

/// The decision for one item.
enum SyncStep {
    Agree(Fingerprints),
    /// The sides stay different. Holds the baseline to record and the event to log.
    Hold(Fingerprints, SyncEvent),
    Write(Box<SyncWrite>),
}

/// Tracks failed reads of single items, to detect a pass in which nothing can be read.
#[derive(Default)]
struct ReadHealth {
    consecutive_failures: usize,
    /// Whether a read succeeded in this pass.
    has_succeeded: bool,
    /// The last failure in this pass.
    last_error: Option<NacosApiError>,
}

impl ReadHealth {
    fn record(&mut self, error: Option<&NacosApiError>) {
        match error {
            None => (self.consecutive_failures, self.has_succeeded) = (0, true),
            // Do not count a rejected name, because it does not indicate a server failure.
            Some(error) if error.is_invalid_request() => {}
            Some(error) => {
                self.consecutive_failures = self.consecutive_failures.saturating_add(1);
                self.last_error = Some(error.clone());
            }
        }
    }
}

/// Syncs items between the two clusters.
pub(super) struct Syncer<'a> {
    pub(super) servers: PerSide<&'a NacosClient>,
    pub(super) baseline: Baseline,
    pub(super) options: SyncOptions,
    pub(super) log: &'a dyn Fn(&SyncEvent),
    /// The number of the current pass.
    pub(super) pass: u64,
    deferred: BTreeMap<ItemKey, Deferred>,
    reads: ReadHealth,
}

fn fingerprint(item: Option<&MigrationItem>) -> Option<Fingerprint> {
    item.map(MigrationItem::fingerprint)
}

fn content_md5(value: Option<&Fingerprint>) -> Option<&str> {
    value.map(Fingerprint::content_md5)
}

fn is_outage(error: &anyhow::Error) -> bool {
    error.downcast_ref().is_some_and(NacosApiError::is_outage)
}

impl<'a> Syncer<'a> {
    pub(super) fn new(
        servers: PerSide<&'a NacosClient>,
        baseline: Baseline,
        options: SyncOptions,
        log: &'a dyn Fn(&SyncEvent),
    ) -> Self {
        let reads = ReadHealth::default();
        Self { servers, baseline, options, log, pass: 0, deferred: BTreeMap::new(), reads }
    }

    /// Checks at the end of a pass that items could be read, and resets the per-pass read state.
    ///
    /// # Errors
    /// Every read of a single item failed, so nothing was synced.
    pub(super) fn check_reads(&mut self) -> Result<()> {
        let has_succeeded = std::mem::take(&mut self.reads.has_succeeded);
        let is_failing = !has_succeeded && self.reads.consecutive_failures >= MAX_FAILED_READS;
        let Some(error) = self.reads.last_error.take().filter(|_| is_failing) else {
            return Ok(());
        };
        // Retry all deferred items in the next pass. A pass that skipped them would have no failed
        // reads, and would look like a recovery.
        for deferred in self.deferred.values_mut() {
            deferred.retry_at_pass = 0;
        }
        Err(anyhow::Error::new(error).context("cannot read any item"))
    }

    /// Syncs the candidates. A failure of one item is logged and does not affect the others.
    ///
    /// # Errors
    /// A cluster is unreachable, or the state cannot be saved.
    pub(super) async fn sync(&mut self, candidates: &Candidates) -> Result<()> {
        let is_due = |(key, listed): &(&ItemKey, &PerSide<Option<String>>)| {
            let deferred = self.deferred.get(*key);
            deferred.is_none_or(|it| it.retry_at_pass <= self.pass || it.listed != **listed)
        };
        let due: Vec<_> = candidates.iter().filter(is_due).map(|(key, _)| key).collect();
        for batch in due.chunks(BATCH_ITEMS) {
            let writes = self.decide_batch(batch, candidates).await?;
            if !writes.is_empty() {
                self.baseline.save(self.servers.quorate).await?;
                self.write_batch(writes, candidates).await?;
            }
        }
        self.baseline.save(self.servers.quorate).await
    }

    async fn decide_batch<'k>(
        &mut self,
        batch: &[&'k ItemKey],
        candidates: &Candidates,
    ) -> Result<Vec<(&'k ItemKey, Box<SyncWrite>)>> {
        let mut steps = Vec::new();
        let this = &*self;
        let reads =
            batch.iter().map(|key| async move { (*key, this.next_step(key, candidates).await) });
        let mut reads = stream::iter(reads).buffered(CONCURRENCY / 2);
        while let Some((key, step)) = reads.next().await {
            match step {
                Err(error) if error.is_outage() => return Err(error.into()),
                step => steps.push((key, step)),
            }
        }
        drop(reads);
        let mut writes = Vec::new();
        for (key, step) in steps {
            self.reads.record(step.as_ref().err());
            match step {
                Ok(SyncStep::Agree(agreed)) => {
                    self.deferred.remove(key);
                    self.baseline.agree(key, agreed);
                }
                Ok(SyncStep::Hold(agreed, event)) => {
                    self.baseline.agree(key, agreed);
                    self.defer(key, candidates, event);
                }
                Ok(SyncStep::Write(write)) => {
                    self.baseline.set(key, write.entry.clone());
                    writes.push((key, write));
                }
                Err(error) => self.defer(key, candidates, failure(key, &error.into())),
            }
        }
        Ok(writes)
    }

    async fn write_batch(
        &mut self,
        mut writes: Vec<(&ItemKey, Box<SyncWrite>)>,
        candidates: &Candidates,
    ) -> Result<()> {
        // If `copy` changed an entry in the meantime, the write was not recorded and must be decided again.
        writes.retain(|(key, write)| self.baseline.get(key) == write.entry);
        let servers = self.servers;
        let sent = writes
            .iter()
            .map(|(key, write)| async move { (*key, write, send(servers, key, write).await) });
        let mut sent = stream::iter(sent).buffer_unordered(CONCURRENCY);
        let mut outage = None;
        while let Some((key, write, result)) = sent.next().await {
            match result {
                Ok(Some(agreed)) => {
                    self.deferred.remove(key);
                    self.log_write(key, write, &agreed);
                    self.baseline.agree(key, agreed);
                }
                Ok(None) => self.baseline.agree(key, write.entry.agreed.clone()),
                // After an error the outcome may be unknown, so the write stays pending.
                Err(error) if is_outage(&error) => {
                    outage = Some(error);
                    break;
                }
                Err(error) => self.defer(key, candidates, failure(key, &error)),
            }
        }
        self.baseline.save(servers.quorate).await?;
        outage.map_or(Ok(()), Err)
    }

    /// Reads both sides of an item and decides what to do.
    async fn next_step(
        &self,
        key: &ItemKey,
        candidates: &Candidates,
    ) -> Result<SyncStep, NacosApiError> {
        let items = self.servers.try_map(|server| MigrationItem::read(server, key)).await?;
        let current = items.map(|item| fingerprint(item.as_ref()));
        let BaselineEntry { mut agreed, pending } = self.baseline.get(key);
        if let Some(pending) = pending
            && current.nacos != current.quorate
            && self.was_applied(key, &pending, current[pending.target].as_ref()).await?
        {
            agreed = PerSide::both(pending.value);
        }
        // A health check on which the sides agree is not a change. It may have been synced with
        // another instance, or the stored baseline may lack it.
        let mut checks = current.nacos.iter().chain(&current.quorate).map(Fingerprint::check);
        if let Some(check) = checks.next()
            && checks.all(|other| other == check)
        {
            agreed = agreed.map(|it| it.as_ref().map(|it| it.with_check(check)));
        }
        let (source, is_conflict) = match decide(&current, &agreed, self.options.on_conflict) {
            SyncDecision::InSync => return Ok(SyncStep::Agree(current)),
            SyncDecision::Propagate(source) => (source, false),
            SyncDecision::Conflict { winner: Some(source) } => (source, true),
            SyncDecision::Conflict { winner: None } => {
                let action =
                    "make both sides equal, or restart with --on-conflict nacos or quorate";
                let event = conflict(key).with("resolution", "skipped").with("action", action);
                return Ok(SyncStep::Hold(agreed, event));
            }
        };
        let target = source.other();
        if !self.options.may_write(target, key.kind()) {
            let event = if is_conflict {
                conflict(key).with("resolution", "kept both versions because of --one-way")
            } else {
                SyncEvent::info("changed in Quorate; not written to Nacos because of --one-way")
                    .with("item", key)
            };
            return Ok(SyncStep::Hold(agreed, event));
        }
        let value = current[source].clone();
        if value.is_none() && self.contradicts_list(key, source, candidates).await? {
            let event = SyncEvent::warn("deletion deferred: the item is missing but still listed");
            return Ok(SyncStep::Hold(agreed, event.with("item", key).with("cluster", source)));
        }
        let changes_content = content_md5(value.as_ref()) != content_md5(current[target].as_ref());
        let last_record_id = if let ItemKey::Config(name) = key
            && changes_content
        {
            last_record_id(self.servers[target], name).await?
        } else {
            None
        };
        let entry =
            BaselineEntry { agreed, pending: Some(PendingWrite { target, value, last_record_id }) };
        Ok(SyncStep::Write(Box::new(SyncWrite { entry, source, items, is_conflict })))
    }

    /// Returns true if `side` reports an item as missing although it listed the item at the start
    /// of the pass. Lists omit beta releases, so for a beta release the check applies to its
    /// config.
    async fn contradicts_list(
        &self,
        key: &ItemKey,
        side: Side,
        candidates: &Candidates,
    ) -> Result<bool, NacosApiError> {
        let is_listed = candidates.get(key).is_some_and(|listed| listed[side].is_some());
        if is_listed && let ItemKey::Beta(name) = key {
            return Ok(self.servers[side].config(name).await?.content().is_none());
        }
        Ok(is_listed)
    }

    /// Returns true if there is evidence that a pending write was applied. `current` is the item's
    /// present state in the target cluster.
    async fn was_applied(
        &self,
        key: &ItemKey,
        pending: &PendingWrite,
        current: Option<&Fingerprint>,
    ) -> Result<bool, NacosApiError> {
        if current == pending.value.as_ref() {
            return Ok(true);
        }
        let (ItemKey::Config(name), Some(after)) = (key, pending.last_record_id) else {
            return Ok(false);
        };
        let md5 = content_md5(pending.value.as_ref());
        Ok(content_md5(current) == md5
            || self.servers[pending.target].history_shows(name, after, md5).await?)
    }

    fn defer(&mut self, key: &ItemKey, candidates: &Candidates, event: SyncEvent) {
        let listed = candidates.get(key).cloned().unwrap_or_default();
        let previous = self.deferred.remove(key).filter(|it| it.listed == listed);
        if previous.as_ref().is_none_or(|it| it.event != event) {
            (self.log)(&event);
        }
        let delay = previous.map_or(1, |it| (it.delay * 2).min(MAX_DEFERRED_PASSES));
        let deferred = Deferred { listed, delay, retry_at_pass: self.pass + delay, event };
        self.deferred.insert(key.clone(), deferred);
    }

    /// Returns the items that wait for a retry.
    pub(super) fn deferred_keys(&self) -> impl Iterator<Item = &ItemKey> {
        self.deferred.keys()
    }

    fn log_write(&self, key: &ItemKey, write: &SyncWrite, agreed: &Fingerprints) {
        let source = write.source;
        let target = write.source.other();
        let replaced = write.items[target].as_ref();
        if write.is_conflict {
            let event = conflict(key).with("winner", source);
            (self.log)(&match replaced.map(MigrationItem::attributes) {
                Some(Some(attributes)) => {
                    // Convert the JSON to a string first, because `SyncEvent::with` would
                    // pretty-print it.
                    let compact = attributes.to_string();
                    event.with("replaced", compact)
                }
                Some(None) => event.with("replaced", format!("kept in the history of {target}")),
                None => event.with("replaced", format!("a deletion in {target}")),
            });
        }
        let verb = match (replaced, &write.items[source]) {
            (_, None) => "deleted",
            (None, Some(_)) => "created",
            (Some(_), Some(_)) => "updated",
        };
        (self.log)(
            &SyncEvent::info(format!("{verb} in {target}")).with("item", key).with("from", source),
        );
        if agreed.nacos != agreed.quorate {
            let message = format!("{target} accepted the write but shows different attributes");
            (self.log)(&SyncEvent::warn(message).with("item", key));
        }
    }
}

/// Returns the ID of a config's newest history record, or `None` if the server's history is unusable. The history
/// only helps recovery after a crash, so the sync continues without it.
async fn last_record_id(
    server: &NacosClient,
    name: &ResourceName,
) -> Result<Option<u64>, NacosApiError> {
    for _ in 0..HISTORY_ATTEMPTS {
        match server.last_record_id(name).await {
            Err(error) if !error.is_outage() => {}
            id => return id.map(Some),
        }
    }
    Ok(None)
}

fn conflict(key: &ItemKey) -> SyncEvent {
    SyncEvent::warn("CONFLICT: changed in both Nacos and Quorate").with("item", key)
}

fn failure(key: &ItemKey, error: &anyhow::Error) -> SyncEvent {
    SyncEvent::error("cannot sync item; will retry").with("item", key).with("error", error)
}

/// Sends a write and returns the new baseline, or `None` if the item changed after the decision.
async fn send(
    servers: PerSide<&NacosClient>,
    key: &ItemKey,
    write: &SyncWrite,
) -> Result<Option<Fingerprints>> {
    let source = write.source;
    let target = write.source.other();
    let new = write.items[source].as_ref();
    let old = write.items[target].as_ref();
    let written = fingerprint(new);
    let replaced = fingerprint(old);
    let read = async |side: Side| {
        Ok::<_, NacosApiError>(fingerprint(MigrationItem::read(servers[side], key).await?.as_ref()))
    };
    // Confirm a deletion by reading the source again. Then, as the last step before the write,
    // check that the target is unchanged, because most writes cannot be conditional.
    if (new.is_none() && read(source).await?.is_some()) || read(target).await? != replaced {
        return Ok(None);
    }
    MigrationItem::write(servers[target], key, old, new).await?;

    let is_async = key.kind() == ItemKind::Instance;
    let mut agreed = PerSide::both(written.clone());
    if written.is_none() && !is_async {
        return Ok(Some(agreed));
    }
    let mut stored = read(target).await?;
    for _ in 0..MAX_READ_BACKS {
        // Nacos shows a new checker before the health that was written with it.
        let has_check = stored.as_ref().and_then(Fingerprint::check)
            == written.as_ref().and_then(Fingerprint::check);
        if !is_async || (stored != replaced && has_check) {
            break;
        }
        tokio::time::sleep(READ_BACK_PAUSE).await;
        stored = read(target).await?;
    }
    // If only the attributes differ from what was written, the target has normalized them, so its
    // state becomes the baseline. Different content is a user's change. It stays out of the
    // baseline, so that the next pass detects it.
    if content_md5(stored.as_ref()) == content_md5(written.as_ref())
        || (is_async && stored == replaced)
    {
        agreed[target] = stored;
    }
    Ok(Some(agreed))
}
