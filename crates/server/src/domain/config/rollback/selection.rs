//! Selects the history entries of a rollback by a config's name, or by a namespace and a group.

use std::sync::Arc;

use quorate_core::key::{GroupKey, NamespaceId};
use quorate_core::store::HistoryEntry;
use quorate_core::time::Revision;

use crate::auth::{Action, Allowed, Caller, Masked};
use crate::domain::config::restore::past_state::{
    InvalidTarget, PastVersion, UnknownReason, version_at,
};
use crate::domain::operation::query_snapshot::QuerySnapshot;

/// The reason a config has no history entry to roll back.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SelectionError {
    #[error(
        "history of configuration {:?} not found in namespace {:?}, group {:?}",
        .0.data_id(),
        .0.namespace(),
        .0.group()
    )]
    NoHistory(GroupKey),
    #[error("{} did not exist at revision {revision}", .key.parts().join("/"))]
    Absent { key: GroupKey, revision: Revision },
    #[error(
        "cannot read {} at revision {revision}: that part of its history was trimmed. Use `quorate \
         config restore --from` with a backup",
        .key.parts().join("/")
    )]
    Trimmed { key: GroupKey, revision: Revision },
    #[error("the history is corrupt on this node")]
    Unreadable,
    #[error(transparent)]
    Target(#[from] InvalidTarget),
}

/// Returns the entry of a config's last change, not counting those of gray releases.
///
/// # Errors
/// [`SelectionError::NoHistory`].
pub(crate) fn last_change(
    QuerySnapshot { state }: &QuerySnapshot,
    key: &GroupKey,
) -> Result<Arc<HistoryEntry>, SelectionError> {
    let last = state.config_history(key).find(|entry| entry.gray_name().is_none());
    last.cloned().ok_or_else(|| SelectionError::NoHistory(key.clone()))
}

/// Returns the entry that stores a config's version at a revision, or `None` if the config already
/// has that content. Blocking.
///
/// # Errors
/// [`SelectionError`].
pub(crate) fn version(
    snapshot: &QuerySnapshot,
    caller: &Caller,
    key: &Allowed<Masked, GroupKey>,
    revision: Revision,
) -> Result<Option<Arc<HistoryEntry>>, SelectionError> {
    let state = &snapshot.state;
    let key = GroupKey::clone(key);
    match version_at(snapshot, &key, revision)? {
        PastVersion::Current(_) => Ok(None),
        PastVersion::Stored { entry, history_id } => {
            // Without read permission, a caller could publish a guess and have it compared.
            let is_current = caller.can(&key, Action::Read)
                && state.config(&key).is_some_and(|current| current.md5() == entry.md5());
            let stored = state.history(history_id).ok_or(SelectionError::Trimmed { key, revision });
            Ok(Some(Arc::clone(stored?)).filter(|_| !is_current))
        }
        PastVersion::Absent => {
            // A name without any history is probably mistyped, and gets the error for that.
            last_change(snapshot, &key)?;
            Err(SelectionError::Absent { key, revision })
        }
        PastVersion::Unknown(UnknownReason::Trimmed) => {
            Err(SelectionError::Trimmed { key, revision })
        }
        PastVersion::Unknown(UnknownReason::Unreadable) => Err(SelectionError::Unreadable),
    }
}

/// The namespace and the group to which a rollback is limited.
#[derive(Debug)]
pub(crate) struct RollbackLimit {
    pub(crate) namespace: Option<NamespaceId>,
    pub(crate) group: Option<String>,
}

impl RollbackLimit {
    pub(crate) fn includes(&self, key: &GroupKey) -> bool {
        self.namespace.as_ref().is_none_or(|id| id.as_str() == key.namespace())
            && self.group.as_ref().is_none_or(|group| group == key.group())
    }

    /// Returns a text such as `namespace "prod", group "G"`.
    pub(crate) fn describe(&self) -> String {
        let namespace = self.namespace.as_ref().map(|id| format!("namespace {:?}", id.as_str()));
        let group = self.group.as_ref().map(|group| format!("group {group:?}"));
        namespace.into_iter().chain(group).collect::<Vec<_>>().join(", ")
    }
}
