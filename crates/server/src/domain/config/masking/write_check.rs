//! The checks that masking adds to writes.

use std::sync::LazyLock;

use bytes::Bytes;
use quorate_core::command::ChangeItem;
use quorate_core::key::GroupKey;
use quorate_core::model::config::ConfigEntry;
use quorate_core::model::gray::GrayReleases;
use quorate_core::store::State;
use quorate_raft::node::Node;
use regex::bytes::Regex;

use super::embedded::has_secret;
use super::rules::SecretRules;
use super::view::{HiddenReason, PLACEHOLDER};
use super::{
    CIPHER_PREFIX, ConfigMasking, ContentVersion, NamespaceSecrets, SECRETS_DATA_ID, is_masked,
};
use crate::auth::permissions::RULES_GROUP;
use crate::auth::{Action, Caller, Denied, Read};
use crate::domain::operation::error::OperationError;
use crate::platform::work_queue::{LARGE_MEMORY, SMALL_MEMORY, WORK_QUEUE, WorkClass};

/// Matches [`PLACEHOLDER`], also as the writers of XML, JSON and properties escape it.
static ANY_PLACEHOLDER: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r"(?-u)(?:<|&lt;|\\u003[cC])quorate\\?:masked(?:>|&gt;|\\u003[eE])";
    Regex::new(pattern).expect("a valid pattern")
});

/// Returns the offset of the first placeholder in content.
pub(crate) fn find_placeholder(content: &[u8]) -> Option<usize> {
    ANY_PLACEHOLDER.find(content).map(|found| found.start())
}

/// Rejects invalid masking rules, and content that would store the placeholder instead of a secret.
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
    if memchr::memmem::find(content, b":masked").is_some() {
        let state = node.store().snapshot();
        let config = key.clone();
        let content = content.clone();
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

/// Returns whether content may come from a masked view. In a namespace without rules, the
/// placeholder is ordinary text, unless it is added to a version that has a secret: promotion
/// previews and callers without read permission get a masked view there too.
fn is_masked_view(state: &State, key: &GroupKey, content: &[u8]) -> bool {
    if is_masked(state, key) && String::from_utf8_lossy(content).contains(PLACEHOLDER) {
        return true;
    }
    let formal = state.config(key);
    let content_type = formal.map(ConfigEntry::content_type).unwrap_or_default();
    let releases = state.gray_releases(key).into_iter().flat_map(GrayReleases::iter);
    let gray = releases.filter(|it| it.is_active()).map(|it| it.content.clone());
    let mut stored = formal.map(ConfigEntry::content).into_iter().chain(gray);
    let count = |text: &[u8]| ANY_PLACEHOLDER.find_iter(text).count();
    let placeholders = count(content);
    stored.any(|stored| {
        count(&stored) < placeholders
            && is_secret_at_risk(key, &ContentVersion { content: stored, content_type }, content)
    })
}

/// Returns whether a placeholder in `content` can stand for something that the view of `stored` hides.
fn is_secret_at_risk(key: &GroupKey, stored: &ContentVersion, content: &[u8]) -> bool {
    let view = ConfigMasking::built_in().view(key.data_id(), stored);
    if view.hidden() != Some(HiddenReason::Unparsable) {
        return view.has_secrets();
    }
    // The view of XML or plain text is one placeholder, whether or not the content has a secret.
    content.trim_ascii_start().starts_with(PLACEHOLDER.as_bytes())
        || has_secret(&SecretRules::default(), &stored.text())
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
