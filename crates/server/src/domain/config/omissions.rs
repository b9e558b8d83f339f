//! Describes the data that a general operation, such as an import or a restore, did not cover.

use std::fmt::Display;

use quorate_core::key::GroupKey;
use quorate_core::store::State;
use serde::{Deserialize, Serialize};

use crate::codec::shell;

/// The reason that an operation leaves an item out.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum OmissionReason {
    /// The operation skipped the config.
    Skipped,
    GrayRelease,
    Rollout,
    /// The config is a registry document that a server or an agent needs, and does not exist.
    MissingDocument,
    /// The config is a registry document that no version index lists.
    UnlistedDocument,
    /// The config describes an MCP server whose endpoints are stored elsewhere.
    Endpoint,
    /// The config is the version index of an MCP server whose name another server has.
    DuplicateName,
    /// The namespace has no record.
    Namespace,
    /// A reason from a newer server, or a check that could not run.
    #[serde(other)]
    Other,
}

/// One item that an operation leaves out. `group` and `dataId` are empty for a whole namespace.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Omission {
    pub reason: OmissionReason,
    pub namespace: String,
    /// Empty, like `dataId`, for a whole namespace.
    pub group: String,
    pub data_id: String,
    /// The description for the user, which includes the name.
    pub message: String,
}

impl Omission {
    pub fn new(reason: OmissionReason, name: [&str; 3], text: impl Display) -> Self {
        let message = format!("{}: {text}", name.join("/"));
        let [namespace, group, data_id] = name.map(str::to_owned);
        Self { reason, namespace, group, data_id, message }
    }

    pub fn name(&self) -> [&str; 3] {
        [&self.namespace, &self.group, &self.data_id]
    }

    /// Reports a config that was not `verb`, such as "exported".
    pub fn skipped(name: [&str; 3], verb: &str, reason: impl Display) -> Self {
        Self::new(OmissionReason::Skipped, name, format_args!("not {verb}: {reason}"))
    }

    pub fn gray(name: [&str; 3], release: &str, effect: &str) -> Self {
        let text = format!("gray release {release:?} {effect}");
        Self::new(OmissionReason::GrayRelease, name, text)
    }

    pub fn rollout(name: [&str; 3], id: u64, effect: &str) -> Self {
        let text = format!("the change in rollout {id} {effect}");
        Self::new(OmissionReason::Rollout, name, text)
    }

    pub fn namespace(id: &str) -> Self {
        let message = format!(
            "namespace {id} was deleted or never created, so it is not in the namespace list; run \
             `quorate namespace create {}`",
            shell::quote(id)
        );
        Self { message, ..Self::new(OmissionReason::Namespace, [id, "", ""], "") }
    }
}

/// The effect of a write on the gray releases of its config.
pub const STAYS_ACTIVE: &str = "stays active, so its clients keep receiving its content";

/// Corrects the reported gray releases of the configs that an operation is going to delete.
pub fn mark_withdrawn(omissions: &mut [Omission], is_deleted: impl Fn([&str; 3]) -> bool) {
    for omission in omissions
        .iter_mut()
        .filter(|it| it.reason == OmissionReason::GrayRelease && is_deleted(it.name()))
    {
        omission.message =
            omission.message.replace(STAYS_ACTIVE, "ends, because its configuration is deleted");
    }
}

/// Returns a config's active gray releases and its running rollout.
pub(crate) fn staged(state: &State, key: &GroupKey, effect: &str) -> Vec<Omission> {
    let releases = state.gray_releases(key).into_iter().flat_map(|all| all.iter());
    let active = releases.filter(|release| release.is_active());
    active
        .map(|release| match release.rule.rollout_id() {
            Some(id) => Omission::rollout(key.parts(), id, effect),
            None => Omission::gray(key.parts(), &release.name, effect),
        })
        .collect()
}
