//! The plan of a restore: the writes that bring the configs back to their versions at the target.

use quorate_core::key::{GroupKey, NamespaceId};
use quorate_core::model::config::ConfigEntry;
use quorate_core::store::State;
use quorate_core::time::{LogTime, Revision};
use serde::{Deserialize, Serialize};

use super::past_state::{InvalidTarget, PastState, PastVersion, RestoreTarget, UnknownReason};
use super::version::RestoredVersion;
use crate::auth::{Action, Caller};
use crate::domain::config::omissions::Omission;
use crate::domain::config::registry_check::check_replacement;
use crate::domain::operation::config_kind::{BulkOperation, ConfigKind};
use crate::domain::operation::dubbo::is_dubbo_data;
use crate::domain::operation::scan_cancellation::Cancellation;

/// The configs that a restore covers.
#[derive(Debug, Clone)]
pub struct RestoreScope {
    /// `None` for all namespaces.
    pub namespace: Option<NamespaceId>,
    /// `None` for all groups.
    pub group: Option<String>,
    /// Whether to delete the configs that did not exist at the target.
    pub prunes: bool,
}

impl RestoreScope {
    /// Returns whether a config is in the selected namespace and group.
    pub fn selects(&self, [namespace, group, _]: [&str; 3]) -> bool {
        self.namespace.as_ref().is_none_or(|selected| selected.as_str() == namespace)
            && self.group.as_ref().is_none_or(|selected| selected == group)
    }

    /// Returns the report for a selected config whose kind is not restored.
    pub fn exclusion(&self, name: [&str; 3]) -> Option<Omission> {
        let operation =
            if self.group.is_some() { BulkOperation::RestoreGroup } else { BulkOperation::Restore };
        let reason = ConfigKind::by_name(name).exclusion(operation)?;
        Some(Omission::skipped(name, "restored", reason))
    }
}

/// Returns the report for an earlier version that is an invalid registry document. Writing it would
/// fail the whole restore.
pub fn invalid_version(
    key: &GroupKey,
    current: Option<&RestoredVersion>,
    past: Option<&RestoredVersion>,
) -> Option<Omission> {
    let stored = current.map(|current| current.content.as_bytes());
    let reason = check_replacement(key.parts(), stored, past?.content.as_bytes()).err()?;
    let reason = format!("it was an invalid AI registry document: {reason}");
    Some(Omission::skipped(key.parts(), "restored", reason))
}

/// The kind of write that restores a config.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum RestoreOperation {
    Create,
    Update,
    Remove,
}

/// One write of a plan.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RestoreChange {
    pub operation: RestoreOperation,
    /// Current revision of the config, or 0 if it does not exist.
    pub expected_revision: u64,
    /// History entry that stores the version to write.
    pub history_id: Option<u64>,
    /// Size that the change counts toward the limit of a batch.
    pub bytes: usize,
    /// Fields that an update changes.
    pub fields: Vec<String>,
}

impl RestoreChange {
    /// Returns the write that turns `current`, which has `revision`, into `past`, if they differ.
    pub fn between(
        current: Option<&RestoredVersion>,
        revision: u64,
        past: Option<&RestoredVersion>,
    ) -> Option<Self> {
        let (operation, fields) = match (current, past) {
            _ if current == past => return None,
            (Some(current), Some(past)) => (RestoreOperation::Update, current.differences(past)),
            (None, _) => (RestoreOperation::Create, Vec::new()),
            (_, None) => (RestoreOperation::Remove, Vec::new()),
        };
        let bytes = past.map_or(0, RestoredVersion::bytes);
        Some(Self { operation, expected_revision: revision, history_id: None, bytes, fields })
    }
}

/// The result of comparing the current configs with those at the target.
#[derive(Debug, Default)]
pub(crate) struct RestorePlan {
    pub(crate) revision: Revision,
    pub(crate) last_change: Option<LogTime>,
    pub(crate) current_revision: Revision,
    /// See [`PastState::complete_from`].
    pub(crate) complete_from: Revision,
    pub(crate) changes: Vec<(GroupKey, RestoreChange)>,
    pub(crate) unknown: Vec<(GroupKey, UnknownReason)>,
    /// The configs that did not exist at the target, and are kept.
    pub(crate) created_later: Vec<GroupKey>,
    /// The configs that differ from the target, and are kept because Dubbo publishes them.
    pub(crate) dubbo: Vec<GroupKey>,
    pub(crate) unchanged: usize,
    /// Whether the caller may not read some configs in the namespaces that it has access to.
    pub(crate) omits_unreadable: bool,
    /// The data that will still differ from the target.
    pub(crate) omissions: Vec<Omission>,
}

/// Plans a restore of the configs that the caller may read. Blocking.
///
/// # Errors
/// [`InvalidTarget`].
pub(crate) fn plan(
    state: &State,
    caller: &Caller,
    scope: &RestoreScope,
    target: RestoreTarget,
    now: LogTime,
    cancellation: &Cancellation,
) -> Result<RestorePlan, InvalidTarget> {
    let past = PastState::new(state, target, now)?;
    let mut plan = RestorePlan {
        revision: past.revision(),
        last_change: past.last_change(),
        current_revision: state.header().revision,
        complete_from: past.complete_from(scope.namespace.as_ref()),
        ..RestorePlan::default()
    };
    let keys = cancellation.until_canceled(past.keys(scope.namespace.as_ref()));
    for key in keys.filter(|key| scope.selects(key.parts())) {
        let current = state.config(key);
        match (scope.exclusion(key.parts()), caller.can(key, Action::Read)) {
            (None, true) => plan.add(key, current, past.version(key), scope),
            (None, false) => plan.omits_unreadable |= caller.can_access_namespace(key.namespace()),
            (Some(omission), true)
                if past.version(key).content() != current.map(ConfigEntry::content) =>
            {
                plan.omissions.push(omission)
            }
            (Some(_), _) => {}
        }
    }
    Ok(plan)
}

impl RestorePlan {
    fn add(
        &mut self,
        key: &GroupKey,
        current: Option<&ConfigEntry>,
        past: PastVersion,
        scope: &RestoreScope,
    ) {
        if let Some(current) = current.filter(|it| is_dubbo_data(key, it)) {
            if past.content() == Some(current.content()) {
                return self.unchanged += 1;
            }
            if matches!(past, PastVersion::Absent) {
                self.created_later.push(key.clone());
            }
            return self.dubbo.push(key.clone());
        }
        let (past, history_id) = match past {
            PastVersion::Current(_) => return self.unchanged += 1,
            PastVersion::Unknown(reason) => return self.unknown.push((key.clone(), reason)),
            PastVersion::Absent if current.is_none() => return,
            PastVersion::Absent if !scope.prunes => {
                return self.created_later.push(key.clone());
            }
            PastVersion::Absent => (None, None),
            PastVersion::Stored { entry, history_id } => {
                (Some(RestoredVersion::from(&entry)), Some(history_id))
            }
        };
        let revision = current.map_or(0, |current| current.modify_revision().0);
        let current = current.map(RestoredVersion::from);
        if let Some(omission) = invalid_version(key, current.as_ref(), past.as_ref()) {
            return self.omissions.push(omission);
        }
        match RestoreChange::between(current.as_ref(), revision, past.as_ref()) {
            Some(change) => {
                self.changes.push((key.clone(), RestoreChange { history_id, ..change }))
            }
            None => self.unchanged += 1,
        }
    }
}
