//! Finds the literal secrets that a change adds, for callers whose content comes from a repository.

use quorate_core::command::{Cause, Publish};
use quorate_core::store::State;

use super::findings::Finding;
use crate::auth::{Action, Caller};
use crate::domain::config::masking::write_check::is_client_encrypted;
use crate::domain::config::masking::{ConfigMasking, ContentVersion, NamespaceSecrets};
use crate::domain::operation::config_kind::ConfigKind;
use crate::domain::operation::error::OperationError;
use crate::platform::work_queue::{LARGE_MEMORY, WORK_QUEUE, WorkClass};

/// Maximum number of places that a finding names.
const MAX_PLACES: usize = 5;

/// Returns a warning if a publish has a secret that the stored version lacks. Without read permission,
/// neither the stored version nor the stored masking rules count. `incoming` are the rules of the same
/// change.
///
/// # Errors
/// [`OperationError::Work`].
pub(super) async fn find(
    state: &State,
    caller: &Caller,
    publish: &Publish,
    incoming: &NamespaceSecrets,
) -> Result<Option<Finding>, OperationError> {
    let Publish { key, content, content_type, metadata, cause, .. } = publish;
    if matches!(cause, Cause::Rollback { .. } | Cause::Restore)
        || ConfigKind::by_name(key.parts()) == ConfigKind::Rules
        || is_client_encrypted(key, &metadata.encrypted_data_key)
    {
        return Ok(None);
    }
    let may_read = caller.can(key, Action::Read);
    let stored = state.config(key).filter(|_| may_read).cloned();
    let rules = if may_read {
        NamespaceSecrets::load(state, key.namespace())
    } else {
        NamespaceSecrets::None
    };
    let masking = rules.and(incoming).masking(key.group(), key.data_id());
    let masking = masking.unwrap_or_else(ConfigMasking::built_in);
    let bytes = stored.as_ref().map_or(0, |it| it.content_bytes()) + content.len();
    let data_id = key.data_id().to_owned();
    let new = ContentVersion { content: content.clone(), content_type: *content_type };
    let compare = move || {
        let old = stored
            .map(|it| ContentVersion { content: it.content(), content_type: it.content_type() });
        describe(masking.added_secrets(&data_id, old.as_ref(), &new))
    };
    let text = WORK_QUEUE.run(WorkClass::Draft, bytes, LARGE_MEMORY, compare).await?;
    Ok(text.map(|text| Finding::warning(Finding::LITERAL_SECRET, text)))
}

fn describe(mut places: Vec<String>) -> Option<String> {
    if places.is_empty() {
        return None;
    }
    places.retain(|it| !it.is_empty());
    places.dedup();
    let more = places.len().saturating_sub(MAX_PLACES);
    places.truncate(MAX_PLACES);
    places.extend((more > 0).then(|| format!("and {more} more")));
    let places =
        if places.is_empty() { String::new() } else { format!(" in {}", places.join(", ")) };
    Some(format!(
        "the change publishes a literal secret{places}. To keep it out of Git, use a placeholder or \
         ciphertext, and rotate the secret if it has been pushed"
    ))
}
