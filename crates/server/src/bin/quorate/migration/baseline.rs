//! The migration state, stored as one config in Quorate. Its main part is the baseline: the state
//! of every synced item when Nacos and Quorate last agreed on it.
//!
//! Each save is one compare-and-set write, so it is atomic. `copy` and `follow` can both save: a writer
//! that loses the race reloads the state and reapplies its own changes.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, bail};
use quorate::api::params::is_longer;
use quorate::auth::permissions::{MIGRATION_DATA_ID, RULES_GROUP};
use quorate_core::content::{MAX_CONTENT_UNITS, Md5};
use serde::{Deserialize, Serialize};

use super::item::{Fingerprint, ItemKey};
use super::nacos_client::NacosClient;
use super::source_and_target::{PerSide, Side};
use crate::client::config_metadata::FileMetadata;
use crate::client::current_config::CurrentConfig;
use crate::client::resource_name::{DEFAULT_NAMESPACE, ResourceName};

/// The format version of the stored migration state. Earlier releases wrote no version and no
/// baseline.
const VERSION: u32 = 1;
const MAX_SAVE_ATTEMPTS: usize = 10;

/// Returns the name of the config that holds the state.
pub(super) fn state_name() -> ResourceName {
    ResourceName::new(DEFAULT_NAMESPACE, RULES_GROUP, MIGRATION_DATA_ID)
}

/// The stored state of one item.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredEntry", into = "StoredEntry")]
pub(super) struct BaselineEntry {
    /// The item's state in each cluster when they last agreed. `None` means that it did not exist
    /// there.
    pub(super) agreed: PerSide<Option<Fingerprint>>,
    pub(super) pending: Option<PendingWrite>,
}

/// A write that is recorded before it is sent. If the process dies before it records the result, the next
/// run can distinguish this write from a user's change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct PendingWrite {
    pub(super) target: Side,
    /// The fingerprint of the state to write, or `None` for a deletion.
    pub(super) value: Option<Fingerprint>,
    /// The ID of the newest record in the target's config history before the write. Set only if the
    /// write changes a config's content.
    pub(super) last_record_id: Option<u64>,
}

/// The JSON form of an entry. The usual case is a single string, which keeps the state small.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum StoredEntry {
    Equal(Fingerprint),
    Full { nacos: Option<Fingerprint>, quorate: Option<Fingerprint>, pending: Option<PendingWrite> },
}

impl From<StoredEntry> for BaselineEntry {
    fn from(stored: StoredEntry) -> Self {
        match stored {
            StoredEntry::Equal(value) => Self { agreed: PerSide::both(Some(value)), pending: None },
            StoredEntry::Full { nacos, quorate, pending } => {
                Self { agreed: PerSide { nacos, quorate }, pending }
            }
        }
    }
}

impl From<BaselineEntry> for StoredEntry {
    fn from(BaselineEntry { agreed: PerSide { nacos, quorate }, pending }: BaselineEntry) -> Self {
        match (nacos, quorate, pending) {
            (Some(nacos), Some(quorate), None) if nacos == quorate => Self::Equal(nacos),
            (nacos, quorate, pending) => Self::Full { nacos, quorate, pending },
        }
    }
}

/// The JSON form of the state.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct BaselineDocument {
    version: Option<u32>,
    from: Option<String>,
    follower: Option<String>,
    two_way_namespaces: Option<Vec<String>>,
    unlisted_namespaces: BTreeSet<String>,
    items: Vec<(ItemKey, BaselineEntry)>,
}

/// The fields of the migration state other than the per-item baseline.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct BaselineHeader {
    /// The `--from` value of the last `copy` or `follow`: the cluster that the baseline describes.
    pub(super) from: Option<String>,
    /// The random ID of the `follow` process that owns the sync. Only one process may sync at a
    /// time.
    pub(super) follower: Option<String>,
    /// The namespaces whose configs that process writes to Nacos. `None` means all.
    two_way_namespaces: Option<Vec<String>>,
    /// Namespaces that hold data but were never created in Nacos.
    pub(super) unlisted_namespaces: BTreeSet<String>,
}

impl BaselineHeader {
    /// Returns whether the last `follow` was started to write this namespace's configs to Nacos.
    pub(super) fn is_two_way(&self, namespace: &str) -> bool {
        let ids = self.two_way_namespaces.as_ref();
        self.follower.is_some() && ids.is_none_or(|ids| ids.iter().any(|id| id == namespace))
    }
}

/// The values of the header's fields with which a `follow` process takes over the sync.
struct SyncClaim {
    follower: String,
    two_way_namespaces: Option<Vec<String>>,
}

/// Why a `follow` process no longer owns the sync.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum OwnershipLost {
    #[error("the migration was finished")]
    Finished,
    #[error("another `quorate migrate follow` has taken over")]
    Replaced,
}

/// The migration state exceeds the size limit of the config that stores it.
#[derive(Debug, thiserror::Error)]
#[error("the migration state exceeds 10 MiB; migrate fewer namespaces at a time with --namespaces")]
pub(super) struct BaselineTooLarge;

/// The migration state as last read from Quorate, plus the changes that are not saved yet.
#[derive(Default)]
pub(super) struct Baseline {
    /// The MD5 of the stored state, or `None` if there is none.
    md5: Option<String>,
    header: BaselineHeader,
    entries: BTreeMap<ItemKey, BaselineEntry>,
    /// For each entry with an unsaved change, its value in the stored state. It reveals whether
    /// another writer has changed the entry too.
    unsaved: BTreeMap<ItemKey, BaselineEntry>,
    unsaved_namespaces: BTreeSet<String>,
    unsaved_from: Option<String>,
    /// The takeover that the next save writes to the header.
    claim: Option<SyncClaim>,
    /// The ID of this process, once it owns the sync.
    owner: Option<String>,
}

impl Baseline {
    pub(super) async fn load(quorate: &NacosClient) -> Result<Self> {
        let mut baseline = Self::default();
        baseline.refresh(quorate).await?;
        Ok(baseline)
    }

    pub(super) const fn exists(&self) -> bool {
        self.md5.is_some()
    }

    pub(super) const fn header(&self) -> &BaselineHeader {
        &self.header
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = (&ItemKey, &BaselineEntry)> {
        self.entries.iter()
    }

    pub(super) fn contains(&self, key: &ItemKey) -> bool {
        self.entries.contains_key(key)
    }

    pub(super) fn get(&self, key: &ItemKey) -> BaselineEntry {
        self.entries.get(key).cloned().unwrap_or_default()
    }

    pub(super) fn set(&mut self, key: &ItemKey, entry: BaselineEntry) {
        let old = if entry == BaselineEntry::default() {
            self.entries.remove(key)
        } else {
            self.entries.insert(key.clone(), entry)
        };
        let stored = self.unsaved.remove(key).or(old).unwrap_or_default();
        if stored != self.get(key) {
            self.unsaved.insert(key.clone(), stored);
        }
    }

    /// Records that both clusters agree on an item, and clears its pending write.
    pub(super) fn agree(&mut self, key: &ItemKey, agreed: PerSide<Option<Fingerprint>>) {
        self.set(key, BaselineEntry { agreed, pending: None });
    }

    /// Remembers a namespace that holds data but is missing from the namespace list, so that later
    /// runs include it.
    pub(super) fn add_unlisted_namespace(&mut self, id: &str) {
        if self.header.unlisted_namespaces.insert(id.to_owned()) {
            self.unsaved_namespaces.insert(id.to_owned());
        }
    }

    /// Records the Nacos cluster that the baseline describes.
    pub(super) fn set_source(&mut self, from: &str) {
        if self.header.from.as_deref() != Some(from) {
            self.unsaved_from = Some(from.to_owned());
        }
    }

    /// Makes this process the owner of the sync. From then on, `refresh` and `save` fail with
    /// [`OwnershipLost`] when the migration is finished or another process claims it.
    pub(super) async fn claim(
        &mut self,
        quorate: &NacosClient,
        from: &str,
        id: String,
        two_way_namespaces: Option<Vec<String>>,
    ) -> Result<()> {
        self.set_source(from);
        self.claim = Some(SyncClaim { follower: id.clone(), two_way_namespaces });
        self.save(quorate).await?;
        self.owner = Some(id);
        Ok(())
    }

    /// Reloads the stored state and reapplies this process's unsaved changes. An unsaved change is
    /// dropped if another writer has changed the same entry.
    pub(super) async fn refresh(&mut self, quorate: &NacosClient) -> Result<()> {
        let live =
            quorate.config(&state_name()).await.context("cannot read the migration state")?;
        if live.md5() == self.md5 {
            return Ok(());
        }
        let (header, entries) = live.content().map(parse).transpose()?.unwrap_or_default();
        if self.owner.is_some() && header.follower != self.owner {
            bail!(if header.follower.is_some() {
                OwnershipLost::Replaced
            } else {
                OwnershipLost::Finished
            });
        }
        let mut ours = std::mem::replace(&mut self.entries, entries);
        self.md5 = live.md5();
        self.header = header;
        self.header.unlisted_namespaces.extend(self.unsaved_namespaces.iter().cloned());
        for (key, stored) in std::mem::take(&mut self.unsaved) {
            if self.get(&key) == stored {
                self.set(&key, ours.remove(&key).unwrap_or_default());
            }
        }
        Ok(())
    }

    /// Stores the unsaved changes, if there are any.
    pub(super) async fn save(&mut self, quorate: &NacosClient) -> Result<()> {
        for _ in 0..MAX_SAVE_ATTEMPTS {
            let is_header_saved = self.unsaved_namespaces.is_empty()
                && self.unsaved_from.is_none()
                && self.claim.is_none();
            if is_header_saved && self.unsaved.is_empty() {
                return Ok(());
            }
            if let Some(from) = &self.unsaved_from {
                self.header.from = Some(from.clone());
            }
            if let Some(claim) = &self.claim {
                self.header.follower = Some(claim.follower.clone());
                self.header.two_way_namespaces.clone_from(&claim.two_way_namespaces);
            }
            let text = self.serialize()?;
            if is_longer(&text, MAX_CONTENT_UNITS) {
                return Err(BaselineTooLarge.into());
            }
            let metadata =
                FileMetadata { content_type: Some("json".to_owned()), ..FileMetadata::default() };
            let stored = CurrentConfig::with_md5(self.md5.clone());
            match quorate.publish(&state_name(), &text, &metadata, &stored).await {
                Ok(()) => {
                    self.md5 = Some(Md5::compute(text.as_bytes()).to_string());
                    self.unsaved.clear();
                    self.unsaved_namespaces.clear();
                    self.unsaved_from = None;
                    self.claim = None;
                    return Ok(());
                }
                Err(error) if error.status() == Some(409) => self.refresh(quorate).await?,
                Err(error) => {
                    let context = format!("cannot save the migration state in {}", state_name());
                    return Err(anyhow::Error::new(error).context(context));
                }
            }
        }
        bail!("cannot save the migration state: another process keeps changing {}", state_name())
    }

    fn serialize(&self) -> Result<String> {
        let BaselineHeader { from, follower, two_way_namespaces, unlisted_namespaces } =
            self.header.clone();
        let items = self.entries.clone().into_iter().collect();
        let version = Some(VERSION);
        let document = BaselineDocument {
            version,
            from,
            follower,
            two_way_namespaces,
            unlisted_namespaces,
            items,
        };
        Ok(serde_json::to_string(&document)?)
    }
}

fn parse(text: &str) -> Result<(BaselineHeader, BTreeMap<ItemKey, BaselineEntry>)> {
    let invalid = || {
        format!(
            "{} is not a migration state that this release can read; restore it from its history, or delete it \
             to start without a baseline",
            state_name()
        )
    };
    let BaselineDocument {
        version,
        from,
        follower,
        two_way_namespaces,
        unlisted_namespaces,
        items,
    } = serde_json::from_str(text).with_context(invalid)?;
    if version.is_some_and(|version| version != VERSION) {
        bail!(invalid());
    }
    let header = BaselineHeader { from, follower, two_way_namespaces, unlisted_namespaces };
    Ok((header, items.into_iter().collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn state_of_previous_release_has_no_baseline() {
        let text = r#"{"from":"http://a:1","namespaces":[],"follower":"x","detailsSeen":true,
            "equalAt":1797992251057,"unsettled":{"public/G/a":0}}"#;
        let (header, entries) = parse(text).unwrap();
        assert!(header.from.is_some() && entries.is_empty());
    }

    #[test]
    fn state_with_upgraded_field_is_readable() {
        assert!(parse(r#"{"version":1,"upgraded":true}"#).is_ok());
    }

    #[test]
    fn unreadable_state_is_an_error() {
        for text in ["not JSON", r#"{"version":2}"#, r#"{"version":1,"items":[[["lock"],"a:b"]]}"#]
        {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
