//! Publishes a version of an agent. The card and the index are written in one atomic change.

use quorate_core::store::State;

use super::card::{AgentCard, RegistrationType};
use super::index::AgentIndex;
use super::layout;
use super::storage::{self, CardSlot};
use crate::auth::AiName;
use crate::domain::ai::changes::{AiWrite, AiWritten, DocumentChanges};
use crate::domain::ai::documents::{self, MAX_VERSIONS};
use crate::domain::ai::error::AiError;
use crate::domain::ai::registry::AiRegistry;

/// The behavior of a release if the agent or version already exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AgentReleaseMode {
    /// Create the agent. Fail if it exists.
    Create,
    /// Add a version to an existing agent. Fail if the version exists.
    Add,
    /// Add or replace a version of an existing agent.
    Update,
    /// Create the agent or add the version. Change nothing if the version exists, because every
    /// replica of an agent releases its card at startup.
    Ensure,
}

/// A request to publish a card.
#[derive(Debug)]
pub(crate) struct AgentRelease {
    pub(crate) card: AgentCard,
    pub(crate) mode: AgentReleaseMode,
    /// `None` keeps the type of the version, or else of the agent. The default is `URL`.
    pub(crate) registration_type: Option<RegistrationType>,
    /// Whether the version becomes the latest. An agent's first version always does.
    pub(crate) is_latest: bool,
}

/// Publishes a card. `write` must authorize the name in the card.
///
/// # Errors
/// The version is invalid, the mode's condition is not met, the card's key belongs to another agent,
/// or the write failed.
pub(crate) async fn release(
    ai: &AiRegistry,
    write: AiWrite<'_>,
    release: &AgentRelease,
) -> Result<AiWritten<()>, AiError> {
    let name: &AiName = write.name;
    if release.card.name() != name.name() {
        return Err(AiError::Invalid("agentCard.name differs from the agent name".to_owned()));
    }
    layout::check_new_version(name, release.card.version())?;
    let now = documents::timestamp(&ai.node);
    let _permit = ai.reserve(release.card.fields())?;
    ai.write(write, |state| Ok((plan(state, name, release, &now)?, ()))).await
}

fn plan(
    state: &State,
    name: &AiName,
    release: &AgentRelease,
    now: &str,
) -> Result<DocumentChanges, AiError> {
    let version = release.card.version();
    let mut index = index_for(state, name, release.mode)?;
    documents::check_distinct(version, index.versions.iter().map(|it| it.version.as_str()))?;
    let key = layout::card_key(name, version)?;
    let stored = match storage::card_slot(state, &key, &index, version) {
        CardSlot::Own(card) => Some(card).filter(|_| index.has_version(version)),
        CardSlot::Empty | CardSlot::Malformed => None,
        CardSlot::Taken => {
            let [_, group, data_id] = key.parts();
            return Err(AiError::NameExists(format!(
                "cannot store version {version:?} of agent {:?}: the config {group}/{data_id} \
                 exists and does not belong to this agent. Choose another name or version",
                name.name()
            )));
        }
    };
    let mut changes = DocumentChanges::default();
    if stored.is_some() && release.mode == AgentReleaseMode::Ensure {
        return Ok(changes);
    }
    if stored.is_some() && release.mode == AgentReleaseMode::Add {
        return Err(AiError::NameExists(format!(
            "version {version:?} of agent {:?} already exists: choose another version, or \
             overwrite it",
            name.name()
        )));
    }
    if !index.has_version(version) && index.versions.len() >= MAX_VERSIONS {
        return Err(AiError::TooLarge(format!(
            "agent {:?} has reached the limit of {MAX_VERSIONS} versions: delete an old version",
            name.name()
        )));
    }
    let registration_type = (release.registration_type)
        .or_else(|| RegistrationType::stored_in(stored.as_ref()?.fields()))
        .or_else(|| RegistrationType::stored_in(&index.other))
        .unwrap_or(RegistrationType::Url);
    let mut card = release.card.clone();
    card.set("registrationType", &registration_type);
    let is_latest = release.is_latest || index.versions.is_empty() || index.is_latest(version);
    index.record_write(version, now);
    if is_latest {
        index.mark_latest(version);
        index.summarize(&card);
    }
    changes.put(key, documents::encode(&card), layout::CARD_TAGS);
    changes.put(layout::index_key(name)?, documents::encode(&index), layout::INDEX_TAGS);
    Ok(changes)
}

/// Returns the stored index or a new one, if the mode allows it.
fn index_for(state: &State, name: &AiName, mode: AgentReleaseMode) -> Result<AgentIndex, AiError> {
    use AgentReleaseMode::{Add, Create, Ensure, Update};
    match (storage::find_index(state, name)?, mode) {
        (Some(index), Add | Update | Ensure) => Ok(index),
        (None, Create | Ensure) => Ok(AgentIndex::new(name.name())),
        (None, Add | Update) => Err(storage::agent_not_found(name)),
        (Some(_), Create) => Err(AiError::NameExists(format!(
            "agent {:?} already exists in namespace {:?}: update it to add a version",
            name.name(),
            name.namespace().as_str()
        ))),
    }
}
