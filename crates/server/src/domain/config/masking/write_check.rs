//! The checks that masking adds to writes.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_core::command::ChangeItem;
use quorate_core::key::GroupKey;
use quorate_core::store::State;
use quorate_raft::node::Node;

use super::rules::SecretRules;
use super::view::PLACEHOLDER;
use super::{
    CIPHER_PREFIX, ConfigMasking, ContentVersion, NamespaceSecrets, SECRETS_DATA_ID, is_masked,
};
use crate::auth::permissions::RULES_GROUP;
use crate::auth::{Action, Caller, Denied, Read};
use crate::domain::operation::error::OperationError;
use crate::platform::work_queue::{LARGE_MEMORY, SMALL_MEMORY, WORK_QUEUE, WorkClass};

/// Rejects invalid masking rules, and a masked view that would replace real content.
///
/// # Errors
/// [`OperationError::Invalid`] with the reason, or [`OperationError::Work`].
pub(crate) async fn check(
    node: &Node,
    key: &GroupKey,
    content: &Bytes,
) -> Result<(), OperationError> {
    let invalid = |text| OperationError::Invalid { part: 0, text };
    let bytes = content.len();
    if content.contains(&b'<') && String::from_utf8_lossy(content).contains(PLACEHOLDER) {
        let (state, config, content) = (node.store().snapshot(), key.clone(), content.clone());
        let is_view = move || is_masked_view(&state, &config, &content);
        if WORK_QUEUE.run(WorkClass::Write, bytes, LARGE_MEMORY, is_view).await? {
            return Err(invalid(format!(
                "cannot publish {}: the content contains {PLACEHOLDER}, which stands for a hidden \
                 secret. Edit the revealed content instead of the masked view",
                key.data_id()
            )));
        }
    }
    if key.data_id() == SECRETS_DATA_ID && key.group() == RULES_GROUP {
        let content = content.clone();
        let parse = move || SecretRules::check_new(&content);
        let parsed = WORK_QUEUE.run(WorkClass::Write, bytes, SMALL_MEMORY, parse).await?;
        parsed.map_err(|reason| invalid(format!("invalid masking rules: {reason}")))?;
    }
    Ok(())
}

/// Returns whether content with the placeholder may come from a masked view. In a namespace without
/// rules, the placeholder is ordinary text, unless it is in a line of the view that callers without
/// read permission get of this config.
fn is_masked_view(state: &State, key: &GroupKey, content: &[u8]) -> bool {
    if is_masked(state, key) {
        return true;
    }
    let Some(stored) = state.config(key) else { return false };
    let stored = ContentVersion { content: stored.content(), content_type: stored.content_type() };
    let view = ConfigMasking::built_in().view(key.data_id(), &stored).text();
    let stored_text = stored.text();
    let stored_lines: BTreeSet<&str> = masked_line_starts(&stored_text).collect();
    let masked_lines: BTreeSet<&str> =
        masked_line_starts(&view).filter(|line| !stored_lines.contains(line)).collect();
    masked_line_starts(&String::from_utf8_lossy(content)).any(|line| masked_lines.contains(line))
}

/// Iterates over the lines with a placeholder, each up to its first one. The rest of a URL, or the
/// mark of a diff, can follow it.
fn masked_line_starts(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter_map(|line| line.get(..line.find(PLACEHOLDER)? + PLACEHOLDER.len()))
}

/// Returns whether a client-side plugin encrypted the content, which therefore has no syntax.
pub(crate) fn is_client_encrypted(key: &GroupKey, encrypted_data_key: &str) -> bool {
    !encrypted_data_key.is_empty() && key.data_id().starts_with(CIPHER_PREFIX)
}

/// Authorizes a dry run or a compare-and-set. Both test a guess of the stored content without leaving
/// a trace, and a dry run returns its MD5. They need read permission if the namespace has masking
/// rules, or if the caller has the masked view to build guesses from. A `cipher-` data ID alone does
/// not count, because write-only clients use compare-and-set on those.
///
/// # Errors
/// [`Denied`].
pub(crate) fn authorize_comparison(
    node: &Node,
    caller: &Caller,
    key: &GroupKey,
) -> Result<(), Denied> {
    if caller.can(key, Action::Read) {
        return Ok(());
    }
    let secrets = NamespaceSecrets::load(&node.store().snapshot(), key.namespace());
    if caller.can(key, Action::MaskedRead) || !matches!(secrets, NamespaceSecrets::None) {
        caller.authorize::<Read, _>(key.clone())?;
    }
    Ok(())
}

/// Calls [`authorize_comparison`] for each change that expects an MD5.
///
/// # Errors
/// [`Denied`].
pub(crate) fn authorize_comparisons(
    node: &Node,
    caller: &Caller,
    items: &[ChangeItem],
) -> Result<(), Denied> {
    let expects_md5 = |item: &&ChangeItem| match item {
        ChangeItem::Publish(publish) => publish.expected.is_some(),
        ChangeItem::Remove(remove) => remove.expected.is_some(),
    };
    items.iter().filter(expects_md5).try_for_each(|it| authorize_comparison(node, caller, it.key()))
}
