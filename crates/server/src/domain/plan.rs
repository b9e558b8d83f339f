//! The plan of an atomic change: its effect on each config, as the caller may see it.
//!
//! - [`findings`]: the mistakes and warnings. [`leftovers`]: those that tools leave in any file.
//!   [`syntax`]: whether a syntax error is new. [`added_secrets`]: whether a literal secret is.
//! - [`refusals`]: the errors that the write would get.
//!
//! A caller can put a guess into a plan, and a plan leaves no trace. So without read permission, no
//! part of a plan depends on the stored content.

mod added_secrets;
pub(crate) mod findings;
mod leftovers;
pub(crate) mod refusals;
mod syntax;

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::command::{Cause, ChangeItem};
use quorate_core::key::{GroupKey, NamespaceId};
use quorate_core::model::config::ConfigEntry;
use quorate_core::model::gray::GrayReleases;
use quorate_core::model::policy::is_policy_key;
use quorate_core::store::State;
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use self::findings::{Finding, Inspector};
use crate::auth::{Action, Allowed, Caller, Preview};
use crate::domain::config::gray_list::is_listed;
use crate::domain::config::listeners::{self, Audience};
use crate::domain::config::masking::{
    self, ContentDiff, ContentVersion, DefaultMasking, NamespaceSecrets, RevealAuditor,
    is_rules_key,
};
use crate::domain::config::rollback::restarted_releases;
use crate::domain::config::{resolve_type, stored_metadata};
use crate::domain::operation::config_name::ConfigName;
use crate::domain::operation::error::OperationError;
use crate::domain::rollout::actions::ActionContext;
use crate::domain::rollout::affected::unapproved_starts;
use crate::domain::rollout::open::{self, OpenChange};
use crate::domain::rollout::progress::RolloutState;
use crate::domain::rollout::query::metadata_changes;
use crate::platform::work_queue::{LARGE_MEMORY, WORK_QUEUE, WorkClass};

/// Maximum size of the contents that one plan compares. It fits two versions of the largest config.
const MAX_DIFF_BYTES: usize = 64 << 20;

/// The configs for which a plan has a diff.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum DiffScope {
    #[default]
    None,
    /// Updates and deletions.
    Existing,
    /// The config of a plan that has no others.
    Single,
    All,
}

/// The optional parts of a plan.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct PlanOptions {
    pub(crate) diffs: DiffScope,
    pub(crate) is_revealed: bool,
    pub(crate) default_masking: DefaultMasking,
    pub(crate) counts_listeners: bool,
    /// Whether a literal secret that a change adds is a warning.
    pub(crate) finds_secrets: bool,
}

/// The effect of a change on its config. Without read permission, an existing config is never
/// unchanged.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum PlannedAction {
    Create,
    #[default]
    Update,
    Delete,
    Unchanged,
}

/// The plan for one config.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(!default))]
pub struct PlannedConfig {
    #[serde(flatten)]
    pub name: ConfigName,
    pub action: PlannedAction,
    /// Absent if it was not requested, the caller may not see it, or the content stays the same.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub diff: Option<ContentDiff>,
    /// Whether the diff is absent because the plan's contents exceed 64 MiB.
    pub omits_diff: bool,
    /// The metadata fields that an update changes. Needs read permission.
    pub changed_metadata: Vec<String>,
    pub findings: Vec<Finding>,
    /// The open rollouts that change this config too.
    pub rollouts: Vec<BlockingRollout>,
    /// For a policy, the IDs of the pending rollouts that would start without the approvals that they
    /// lack. Null stands for one that the caller cannot see. Omitted if there are none, and in a
    /// rollback.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unapproved_rollouts: Vec<Option<u64>>,
    /// The names of the active gray releases. They stay active, unless the config is deleted.
    pub gray_releases: Vec<String>,
    /// In a rollback, the gray releases that the undone deletion withdrew. They become active again,
    /// except with keepGrayWithdrawn. Needs read permission.
    pub withdrawn_gray_releases: Vec<String>,
    /// Needs read permission.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub listeners: Option<PlannedListeners>,
    /// In a rollback, the history entry that is undone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub history_id: Option<u64>,
    /// In a rollback, whether the config has changed since that entry.
    pub is_conflict: bool,
}

/// A rollout that has locked a config or, if it is pending, that a write would end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct BlockingRollout {
    pub id: u64,
    #[cfg_attr(test, schemars(with = "String", extend("enum" = ["pending", "running", "paused"])))]
    pub state: RolloutState,
    /// True if the rollout is pending and needs no further approval, so that it starts by itself.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub will_start: bool,
}

/// The listeners of a config on all nodes that responded.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PlannedListeners {
    pub total: usize,
    /// The part of the total that gray releases keep from receiving a publish.
    pub held_back: usize,
}

/// The changes of a plan, and the state that it describes them against.
pub(crate) struct Planner<'a> {
    node: &'a Node,
    caller: &'a Caller,
    state: State,
    items: Vec<ChangeItem>,
}

impl<'a> Planner<'a> {
    /// Waits until this node has every acknowledged write, and takes the state.
    ///
    /// # Errors
    /// [`OperationError::Read`].
    pub(crate) async fn new(
        node: &'a Node,
        caller: &'a Caller,
        items: Allowed<Preview, Vec<ChangeItem>>,
        deadline: Instant,
    ) -> Result<Self, OperationError> {
        node.read_barrier(deadline).await.map_err(OperationError::Read)?;
        let mut items = items.into_key();
        for item in &mut items {
            let may_compare = caller.can(item.key(), Action::Read);
            let expected = match item {
                ChangeItem::Publish(it) => {
                    resolve_type(node, &it.key, &mut it.content_type, &it.metadata);
                    &mut it.expected
                }
                ChangeItem::Remove(it) => &mut it.expected,
            };
            expected.take_if(|_| !may_compare);
        }
        Ok(Self { node, caller, state: node.store().snapshot(), items })
    }

    /// Returns the changes, without the preconditions that would test a guess.
    pub(crate) fn items(&self) -> &[ChangeItem] {
        &self.items
    }

    /// Iterates over the configs and their revisions. That of a missing config is 0.
    pub(crate) fn versions(&self) -> impl Iterator<Item = (&GroupKey, u64)> {
        let revision = |key| self.state.config(key).map_or(0, |it| it.modify_revision().0);
        self.items.iter().map(move |item| (item.key(), revision(item.key())))
    }

    fn may_read(&self, key: &GroupKey) -> bool {
        self.caller.can(key, Action::Read)
    }

    /// Describes each change. Also returns the number of nodes that did not count their listeners.
    ///
    /// # Errors
    /// [`OperationError::Work`].
    pub(crate) async fn describe(
        &self,
        options: PlanOptions,
        auditor: &RevealAuditor<'_>,
        deadline: Instant,
    ) -> Result<(Vec<PlannedConfig>, usize), OperationError> {
        let mut configs: Vec<_> = self.items.iter().map(|item| self.outline(item)).collect();
        let silent_nodes = if options.counts_listeners {
            self.add_listeners(&mut configs, deadline).await
        } else {
            0
        };
        self.add_rollouts(&mut configs);
        let mut inspector = Inspector::new(self.node, self.caller, &self.state, &self.items);
        for (item, config) in self.items.iter().zip(&mut configs) {
            config.findings = inspector.inspect(item).await?;
        }
        if options.finds_secrets {
            self.add_secrets(&mut configs).await?;
        }
        self.add_diffs(&mut configs, options, auditor).await?;
        Ok((configs, silent_nodes))
    }

    /// Returns the parts of a config's plan that need neither a parser nor another node.
    fn outline(&self, item: &ChangeItem) -> PlannedConfig {
        let key = item.key();
        let mut changed_metadata = Vec::new();
        let action = match (item, self.state.config(key)) {
            (ChangeItem::Remove(_), None) => PlannedAction::Unchanged,
            (ChangeItem::Remove(_), Some(_)) => PlannedAction::Delete,
            (ChangeItem::Publish(_), None) => PlannedAction::Create,
            (ChangeItem::Publish(_), Some(_)) if !self.may_read(key) => PlannedAction::Update,
            (ChangeItem::Publish(new), Some(old)) => {
                let before = stored_metadata(old);
                let changes = metadata_changes(
                    Some((old.content_type(), &before)),
                    (new.content_type, &new.metadata),
                );
                changed_metadata.extend(changes.into_iter().map(|it| it.field));
                if new.md5 == old.md5() && changed_metadata.is_empty() {
                    PlannedAction::Unchanged
                } else {
                    PlannedAction::Update
                }
            }
        };
        let releases = self.state.gray_releases(key).filter(|_| self.may_read(key));
        let releases = releases.into_iter().flat_map(GrayReleases::iter).filter(|it| is_listed(it));
        let withdrawn_gray_releases =
            if self.may_read(key) { restarted_releases(&self.state, item) } else { Vec::new() };
        PlannedConfig {
            name: key.into(),
            unapproved_rollouts: self.unapproved_rollouts(item),
            action,
            changed_metadata,
            gray_releases: releases.map(|it| it.name.to_string()).collect(),
            withdrawn_gray_releases,
            history_id: undone_entry(item),
            ..PlannedConfig::default()
        }
    }

    fn unapproved_rollouts(&self, item: &ChangeItem) -> Vec<Option<u64>> {
        let key = item.key();
        // The result depends on the names of configs, so only a caller who may make the change gets it.
        if !is_policy_key(key) || !self.caller.can_write(key) || undone_entry(item).is_some() {
            return Vec::new();
        }
        unapproved_starts(&self.state, self.caller, item, self.node.date().0)
    }

    /// Counts the listeners of all configs with one query per node.
    async fn add_listeners(&self, configs: &mut [PlannedConfig], deadline: Instant) -> usize {
        let all = self.items.iter().map(ChangeItem::key).zip(configs);
        let (keys, configs): (Vec<_>, Vec<_>) = all.filter(|(key, _)| self.may_read(key)).unzip();
        let keys: Vec<_> = keys.into_iter().map(|key| (key.clone(), Audience::Formal)).collect();
        let (counts, silent_nodes) = listeners::count(self.node, &keys, None, deadline).await;
        for (config, counts) in configs.into_iter().zip(counts) {
            let notified: usize = counts.values().map(|it| it.all).sum();
            let held_back: usize =
                counts.values().flat_map(|it| it.releases()).map(|it| it.1).sum();
            config.listeners = Some(PlannedListeners { total: notified + held_back, held_back });
        }
        silent_nodes
    }

    fn add_rollouts(&self, configs: &mut [PlannedConfig]) {
        let mut by_key: BTreeMap<_, _> =
            self.items.iter().map(ChangeItem::key).zip(configs).collect();
        let namespaces: BTreeSet<_> = self.items.iter().map(|it| it.key().namespace()).collect();
        let context = ActionContext { node: self.node, state: &self.state, caller: self.caller };
        for namespace in namespaces.into_iter().filter_map(|id| NamespaceId::parse(id).ok()) {
            for change in open::changes(context, Some(&namespace)) {
                let Some(config) = by_key.get_mut(&change.key) else { continue };
                let OpenChange { rollout: id, state, will_start, .. } = change;
                config.rollouts.push(BlockingRollout { id, state, will_start });
            }
        }
    }

    async fn add_secrets(&self, configs: &mut [PlannedConfig]) -> Result<(), OperationError> {
        let incoming = self.incoming_rules();
        for (item, config) in self.items.iter().zip(configs) {
            let ChangeItem::Publish(publish) = item else { continue };
            let rules = incoming.get(publish.key.namespace()).cloned();
            let rules = rules.unwrap_or(NamespaceSecrets::None);
            let finding = added_secrets::find(&self.state, self.caller, publish, &rules).await?;
            config.findings.extend(finding);
        }
        Ok(())
    }

    async fn add_diffs(
        &self,
        configs: &mut [PlannedConfig],
        options: PlanOptions,
        auditor: &RevealAuditor<'_>,
    ) -> Result<(), OperationError> {
        let incoming = self.incoming_rules();
        let mut bytes_left = MAX_DIFF_BYTES;
        for (item, config) in self.items.iter().zip(configs) {
            let key = item.key();
            let stored = self.state.config(key);
            let new = match item {
                ChangeItem::Publish(publish) => Some(publish),
                ChangeItem::Remove(_) => None,
            };
            let is_requested = match options.diffs {
                DiffScope::None => false,
                DiffScope::Existing => stored.is_some(),
                DiffScope::Single => self.items.len() == 1,
                DiffScope::All => true,
            };
            let is_shown = if self.may_read(key) {
                stored.map(ConfigEntry::md5) != new.map(|it| it.md5)
            } else {
                // The content of a rollback comes from the history, so it is no guess.
                undone_entry(item).is_some() && self.caller.can(key, Action::MaskedRead)
            };
            if !is_requested || !is_shown {
                continue;
            }
            let bytes =
                stored.map_or(0, ConfigEntry::content_bytes) + new.map_or(0, |it| it.content.len());
            config.omits_diff = bytes > bytes_left;
            if config.omits_diff {
                continue;
            }
            bytes_left -= bytes;
            let before = stored.cloned();
            let after = new.map(|it| ContentVersion {
                content: it.content.clone(),
                content_type: it.content_type,
            });
            if options.is_revealed && self.may_read(key) {
                let Ok(key) = self.caller.authorize(key.clone()) else { continue };
                let before = before.as_ref().map(version_of);
                config.diff = Some(masking::reveal_diff(
                    &self.state,
                    auditor,
                    &key,
                    before.as_ref(),
                    after.as_ref(),
                ));
                continue;
            }
            let Ok(key) = self.caller.authorize_masked(key.clone()) else { continue };
            let rules = incoming.get(key.namespace()).cloned().unwrap_or(NamespaceSecrets::None);
            let state = self.state.clone();
            let caller = self.caller.clone();
            let default = options.default_masking;
            let compare = move || {
                let before = before.as_ref().map(version_of);
                masking::diff(
                    &state,
                    &rules,
                    &caller,
                    &key,
                    before.as_ref(),
                    after.as_ref(),
                    default,
                )
            };
            let diff = WORK_QUEUE.run(WorkClass::Query, bytes, LARGE_MEMORY, compare).await?;
            config.diff = Some(diff);
        }
        Ok(())
    }

    /// Returns the masking rules that the changes publish, by namespace. The diffs obey them already.
    fn incoming_rules(&self) -> BTreeMap<&str, NamespaceSecrets> {
        let rules = self.items.iter().filter_map(|item| match item {
            ChangeItem::Publish(it) if is_rules_key(it.key.parts()) => {
                Some((it.key.namespace(), NamespaceSecrets::parse(&it.content)))
            }
            ChangeItem::Publish(_) | ChangeItem::Remove(_) => None,
        });
        rules.collect()
    }
}

fn version_of(entry: &ConfigEntry) -> ContentVersion {
    ContentVersion { content: entry.content(), content_type: entry.content_type() }
}

/// Returns the ID of the history entry that a change undoes, if it is part of a rollback.
const fn undone_entry(item: &ChangeItem) -> Option<u64> {
    let cause = match item {
        ChangeItem::Publish(publish) => publish.cause,
        ChangeItem::Remove(remove) => remove.cause,
    };
    if let Cause::Rollback { history_id } = cause { Some(history_id) } else { None }
}
