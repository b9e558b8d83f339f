//! A config change that preceded a failure, and the command that undoes it.

use quorate_core::key::GroupKey;
use quorate_core::model::history::Operation;
use quorate_core::store::State;
use serde::{Deserialize, Serialize};

use crate::codec::shell;
use crate::domain::events::ring;
use crate::domain::operation::config_name::ConfigName;
use crate::domain::policy::strategy::timing::REVERT_WINDOW_HOURS;
use crate::platform::clock;

/// A change that preceded a failure.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SuspectChange {
    #[serde(flatten)]
    pub(crate) config: ConfigName,
    /// Null for a deletion.
    pub(crate) revision: Option<u64>,
    /// The rollout that published it in the last 72 hours.
    rollout: Option<u64>,
    /// 0 if a running client received it before it failed.
    pub(crate) failed_starts: usize,
    /// The command that undoes it, if it is the current version.
    undo: Option<String>,
}

impl SuspectChange {
    pub(crate) fn new(
        state: &State,
        key: &GroupKey,
        revision: Option<u64>,
        failed_starts: usize,
    ) -> Self {
        let current = state.config(key).filter(|it| Some(it.modify_revision().0) == revision);
        let oldest_ms = clock::unix_ms().saturating_sub(REVERT_WINDOW_HOURS * 3_600_000);
        let recent = current.filter(|it| it.modified().0 > oldest_ms);
        let rollout = recent.and_then(|it| ring::completed_rollout(state, it.modify_revision()));
        let namespace = shell::option("-n", key.namespace());
        let undo = current.and(revision).map(|revision| match rollout {
            Some(id) => format!("quorate config revert --rollout-id {id}"),
            None => format!("quorate config revert --revision {revision} {namespace}"),
        });
        Self { config: key.into(), revision, rollout, failed_starts, undo }
    }

    /// Returns the change that a running client received at `read_ms`. Returns `None` if the client
    /// only got the formal version back after a rollback or a gray release. Undoing that revision
    /// would revert an older change, or delete the config.
    pub(crate) fn received(
        state: &State,
        key: &GroupKey,
        revision: Option<u64>,
        read_ms: u64,
    ) -> Option<Self> {
        let current = state.config(key).map(|it| it.modify_revision());
        let is_restored = current.filter(|it| Some(it.0) == revision).is_some_and(|formal| {
            let mut later = state.config_history(key).take_while(|it| it.revision > formal);
            later.any(|it| it.operation == Operation::Delete && it.time.0 <= read_ms)
                || ring::has_rollback(state, key, formal, read_ms)
        });
        (!is_restored).then(|| Self::new(state, key, revision, 0))
    }

    /// Describes the failed starts and their remedy, for readers who see the config's name nearby.
    pub fn summary(&self) -> String {
        let undo = self.undo.as_ref().map(|undo| format!("; to undo, run: {undo}"));
        format!("{} starts failed on this content{}", self.failed_starts, undo.unwrap_or_default())
    }

    pub(crate) fn cause(&self) -> String {
        let ConfigName { namespace, group, data_id } = &self.config;
        let version =
            self.revision.map_or("the deletion".to_owned(), |it| format!("revision {it}"));
        let change = format!("{version} of {namespace}/{group}/{data_id}");
        match self.failed_starts {
            0 => format!("Before that, an instance received {change}."),
            count => format!("{count} starts failed on {change}."),
        }
    }

    pub(crate) fn next_step(&self) -> Option<String> {
        let undo = self.undo.as_ref()?;
        Some(format!("Check the application's log. To undo the change, run `{undo}`."))
    }
}
