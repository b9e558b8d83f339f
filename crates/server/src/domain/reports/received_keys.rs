//! Lists the keys that running clients have received, from the versions that they hold.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use quorate_core::key::GroupKey;
use quorate_core::store::State;
use serde::{Deserialize, Serialize};

use super::held_version;
pub use super::holdings::HoldingState;
use super::holdings::{HolderGroup, HolderSurvey, Holding, HoldingMode, VersionId};
use crate::codec::excerpt::limit_message;
use crate::domain::clients::model::survey::HoldingGap;
use crate::domain::config::masking::definitions::{KeyDefinition, definitions, key_id};
use crate::domain::config::masking::view::HiddenReason;
use crate::domain::config::masking::{DefaultMasking, NamespaceSecrets, RevealAuditor};
use crate::domain::operation::config_name::ConfigName;
use crate::domain::operation::page_timer::PageTimer;
use crate::domain::operation::query_snapshot::QuerySnapshot;

const MAX_GROUPS: usize = 20;
/// The size of the definitions after which no further config is listed.
const MAX_BYTES: usize = 8 << 20;

/// The keys that running clients have received. The order of the configs and of a key's
/// definitions says nothing about their precedence.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ReceivedKeys {
    /// Up to 20 groups, sorted by application.
    pub groups: Vec<ReceiverGroup>,
    pub incomplete: BTreeSet<HoldingGap>,
    /// Whether the caller's permissions may hide configs, and with them other definitions. It does
    /// not depend on what the clients hold. Omitted if false.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_filtered: bool,
}

/// The clients of one application that hold the same versions.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ReceiverGroup {
    /// The name in the client list, or else the client's address.
    pub application: String,
    /// The address of each client.
    pub addresses: Vec<String>,
    /// The configs that the caller may read.
    pub configs: Vec<ReceivedConfig>,
    /// The keys with several definitions, and then the others, each sorted by name.
    pub keys: Vec<ReceivedKey>,
}

/// A version of a config that clients hold.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ReceivedConfig {
    #[serde(flatten)]
    pub config: ConfigName,
    pub revision: Option<u64>,
    /// The gray release that had this version. That of a staged rollout is named `rollout`.
    pub gray_release: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state: Option<HoldingState>,
    pub is_listening: bool,
    /// Set if only a usage record shows the read, so that the clients may still hold the revision.
    /// Unix time in milliseconds.
    pub last_read_ms: Option<u64>,
    pub content: ReceivedContent,
    /// The reason for the content `hidden`.
    pub hidden: Option<HiddenReason>,
    pub is_masked: bool,
}

/// What the list of keys has of a config.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum ReceivedContent {
    Listed,
    /// The format is not YAML, properties, JSON or TOML.
    NoKeys,
    /// The keys cannot be shown.
    Hidden,
    /// The config did not exist when the clients read it.
    Absent,
    /// The version is no longer stored.
    #[default]
    #[serde(other)]
    Unknown,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ReceivedKey {
    /// Whether the key has several definitions. Masking can give different keys the same name.
    pub is_repeated: bool,
    pub definitions: Vec<ReceivedDefinition>,
}

/// One definition of a key.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ReceivedDefinition {
    #[serde(flatten)]
    pub config: ConfigName,
    /// The key as this config spells it.
    pub key: String,
    /// The profile of this definition, or empty.
    pub profile: String,
    /// The value as it is written, shortened if it is long. A list has the position of each item.
    pub value: String,
}

/// Lists the keys of the holders: masked, or with an auditor as stored. Blocking.
pub(crate) fn list(
    QuerySnapshot { state }: &QuerySnapshot,
    HolderSurvey { mut groups, mut gaps }: HolderSurvey,
    reveal: Option<&RevealAuditor<'_>>,
    default: DefaultMasking,
    timer: &PageTimer<'_>,
) -> ReceivedKeys {
    for group in &mut groups {
        group.configs.retain(|_, holding| !holding.is_empty());
    }
    groups.retain(|group| !group.configs.is_empty());
    gaps.extend((groups.len() > MAX_GROUPS).then_some(HoldingGap::Limit));
    let mut bytes = 0;
    let mut listed = Vec::new();
    for HolderGroup { application, addresses, configs, last_reads } in
        groups.into_iter().take(MAX_GROUPS)
    {
        let mut received = Vec::new();
        let mut all = Vec::new();
        for (key, holding) in &configs {
            if bytes > MAX_BYTES || timer.is_over() {
                gaps.insert(HoldingGap::Limit);
                break;
            }
            let (config, definitions) = read(state, key, *holding, reveal, default);
            received.push(ReceivedConfig { last_read_ms: last_reads.get(key).copied(), ..config });
            for it in definitions {
                let texts = [key.as_str(), &it.name, &it.profile, &it.value];
                bytes +=
                    size_of::<ReceivedDefinition>() + texts.map(str::len).iter().sum::<usize>();
                all.push((key, it));
            }
        }
        listed.push(ReceiverGroup {
            application,
            addresses,
            configs: received,
            keys: by_key(&all),
        });
    }
    ReceivedKeys { groups: listed, incomplete: gaps, is_filtered: false }
}

/// Reads a held version of a config that the caller may read.
fn read(
    state: &State,
    key: &GroupKey,
    Holding { state: held, mode, version }: Holding,
    reveal: Option<&RevealAuditor<'_>>,
    default: DefaultMasking,
) -> (ReceivedConfig, Vec<KeyDefinition>) {
    let mut config = ReceivedConfig {
        config: key.into(),
        revision: version.revision,
        state: Some(held),
        is_listening: mode == HoldingMode::Listens,
        ..ReceivedConfig::default()
    };
    if version == VersionId::ABSENT {
        return (ReceivedConfig { content: ReceivedContent::Absent, ..config }, Vec::new());
    }
    let Some(found) = held_version::find(state, key, version) else {
        return (config, Vec::new());
    };
    let masking = if let Some(auditor) = reveal {
        auditor.record(state, key);
        None
    } else {
        let secrets = NamespaceSecrets::load(state, key.namespace());
        let masking = secrets.masking(key.group(), key.data_id());
        masking.or_else(|| default.of(key.data_id(), [&found.content]))
    };
    let parsed = definitions(key.data_id(), &found.content, masking.as_ref());
    config.revision = found.revision;
    config.gray_release = found.gray_release;
    config.is_masked = masking.is_some();
    config.hidden = parsed.as_ref().err().copied();
    config.content = match &parsed {
        Ok(Some(_)) => ReceivedContent::Listed,
        Ok(None) => ReceivedContent::NoKeys,
        Err(_) => ReceivedContent::Hidden,
    };
    (config, parsed.unwrap_or_default().unwrap_or_default())
}

fn by_key(all: &[(&GroupKey, KeyDefinition)]) -> Vec<ReceivedKey> {
    // Group and count by the names that are shown, so that neither tells a masked one.
    let mut counts = HashMap::<_, usize>::new();
    let mut keys = BTreeMap::<_, ReceivedKey>::new();
    for (config, it) in all {
        let count = counts.entry((&it.id, it.is_name_masked)).or_default();
        *count += 1;
        let key = keys.entry(key_id(&it.name)).or_default();
        key.is_repeated |= *count > 1;
        let definition = ReceivedDefinition {
            config: (*config).into(),
            key: it.name.clone(),
            profile: it.profile.clone(),
            value: limit_message(&it.value).into_owned(),
        };
        if key.definitions.last() != Some(&definition) {
            key.definitions.push(definition);
        }
    }
    let mut keys: Vec<_> = keys.into_values().collect();
    keys.sort_by_key(|it| !it.is_repeated);
    keys
}
