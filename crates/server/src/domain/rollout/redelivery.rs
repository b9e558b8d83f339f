//! Publishes restored content again with another MD5. The Java SDK records a listener's MD5 only if
//! the listener succeeds, so after a failed refresh it takes the restored content for delivered.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_core::command::{Cause, ChangeItem, ExpectedMd5, Presence, Publish, WriteSource};
use quorate_core::content::Md5;
use quorate_core::key::GroupKey;
use quorate_core::model::config::ConfigEntry;
use quorate_core::store::State;
use quorate_core::time::Revision;
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};

use crate::auth::{Action, Caller};
use crate::document::format::DocumentFormat;
use crate::document::padding::with_final_newline;
use crate::domain::clients::model::listeners_of;
use crate::domain::config::masking::CIPHER_PREFIX;
use crate::domain::config::stored_metadata;
use crate::domain::events::ring;
use crate::domain::operation::config_kind::ConfigKind;
use crate::domain::operation::error::OperationError;
use crate::domain::operation::policy_violation::DirectWrite;
use crate::domain::policy::stored::NamespacePolicy;
use crate::domain::rollout::origin;
use crate::platform::work_queue::{LARGE_MEMORY, WORK_QUEUE, WorkClass};

/// Maximum number of configs in a redelivery, as in a staged rollout.
const MAX_CONFIGS: usize = 20;
const MAX_ADDRESSES: usize = 100;

/// A redelivery of restored content that the caller can make.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Redelivery"))]
pub struct RedeliveryOffer {
    /// The revision that restored the content. The value for redeliver in POST /changes/rollback.
    pub revision: u64,
    /// Whether a policy blocks it without emergency.
    pub needs_emergency: bool,
}

fn written_keys(state: &State, revision: Revision) -> BTreeSet<GroupKey> {
    let entries = state.history_after(Revision(revision.0.saturating_sub(1)));
    let keys = entries.take_while(|it| it.revision == revision).map(|it| it.key.clone());
    keys.chain(ring::rolled_back_keys(state, revision)).collect()
}

/// Returns the clients that may need a restart after a rollback, and the alternative to that.
pub(crate) async fn advice(
    node: &Node,
    caller: &Caller,
    revision: Revision,
) -> (Vec<String>, Option<RedeliveryOffer>) {
    let mut keys = Vec::from_iter(written_keys(&node.store().snapshot(), revision));
    keys.retain(|key| caller.can(key, Action::Read));
    let addresses = listening_addresses(node, keys).await;
    let offer = if addresses.is_empty() { None } else { offer(node, caller, revision).await };
    (addresses, offer)
}

/// Returns whether the redelivery of a revision belongs to a rollout's revert, and so needs no approval.
pub(crate) fn is_recovery(node: &Node, revision: Revision) -> bool {
    origin::is_recent_revert(&node.store().snapshot(), revision, node.date().0)
}

pub(crate) async fn offer(
    node: &Node,
    caller: &Caller,
    revision: Revision,
) -> Option<RedeliveryOffer> {
    let items = plan(node, caller, revision, &WriteSource::default()).await.ok()?;
    let keys = || items.iter().map(ChangeItem::key);
    let is_blocked = |key: &GroupKey| {
        let policy = NamespacePolicy::current(node, key.namespace());
        policy.check_direct_write(key, DirectWrite::Config, node.date().0).is_err()
    };
    let needs_emergency = keys().any(is_blocked) && !is_recovery(node, revision);
    let is_permitted = !needs_emergency || keys().all(|key| caller.can(key, Action::Administer));
    (is_permitted && !items.is_empty())
        .then_some(RedeliveryOffer { revision: revision.0, needs_emergency })
}

/// Returns the publishes that redeliver the configs of a revision that still exist. The result is
/// empty unless all of them are unchanged since, can be redelivered, and may be written by the caller.
///
/// # Errors
/// The work queue is full.
pub(crate) async fn plan(
    node: &Node,
    caller: &Caller,
    revision: Revision,
    source: &WriteSource,
) -> Result<Vec<ChangeItem>, OperationError> {
    let state = node.store().snapshot();
    let source = source.clone();
    let mut keys = written_keys(&state, revision);
    keys.retain(|key| state.config(key).is_some());
    let is_open = |key: &GroupKey| {
        caller.can(key, Action::Write)
            && state.rollout_of(key).is_none()
            && state.config(key).is_some_and(|it| it.modify_revision() <= revision)
    };
    if !(1..=MAX_CONFIGS).contains(&keys.len()) || !keys.iter().all(is_open) {
        return Ok(Vec::new());
    }
    let build = move || -> Option<Vec<_>> {
        keys.iter().map(|key| republish(key, state.config(key)?, &source)).collect()
    };
    Ok(WORK_QUEUE.run(WorkClass::Query, 0, LARGE_MEMORY, build).await?.unwrap_or_default())
}

fn republish(key: &GroupKey, config: &ConfigEntry, source: &WriteSource) -> Option<ChangeItem> {
    let stored = config.content();
    let content_type = config.content_type();
    let metadata = stored_metadata(config);
    let is_plain = metadata.encrypted_data_key.is_empty()
        && !key.data_id().starts_with(CIPHER_PREFIX)
        && ConfigKind::of(key, &stored) == ConfigKind::Ordinary;
    let format = DocumentFormat::of(key.data_id(), content_type).filter(|_| is_plain)?;
    let content = Bytes::from(with_final_newline(format, &stored)?);
    Some(ChangeItem::Publish(Publish {
        key: key.clone(),
        md5: Md5::compute(&content),
        content,
        content_type,
        metadata,
        source: source.clone(),
        expected: Some(ExpectedMd5::Digest(config.md5())),
        presence: Presence::MustExist,
        cause: Cause::Publish,
    }))
}

/// Returns up to `MAX_ADDRESSES` addresses that listen to any of the first `MAX_CONFIGS` configs. It
/// checks no permission.
pub(crate) async fn listening_addresses(node: &Node, mut keys: Vec<GroupKey>) -> Vec<String> {
    keys.truncate(MAX_CONFIGS);
    listeners_of(node, &keys).await.into_iter().take(MAX_ADDRESSES).collect()
}
