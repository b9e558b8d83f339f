//! Reads an agent's stored documents, and checks that they belong to it. An `ai/` permission must
//! not reach another agent's card, or an unrelated config in a group named `agent`.

use quorate_core::key::GroupKey;
use quorate_core::store::State;

use super::card::AgentCard;
use super::index::AgentIndex;
use super::layout;
use crate::auth::AiName;
use crate::codec::bounded_json;
use crate::domain::ai::documents;
use crate::domain::ai::error::{AiError, MissingPart};

/// The config at the key of a card.
pub(super) enum CardSlot {
    Empty,
    /// A card of this agent.
    Own(AgentCard),
    /// A config that is not a card, at a key that this agent's index lists.
    Malformed,
    /// Another agent's card, or an unrelated config.
    Taken,
}

/// Parses an index. Returns `None` unless it is the index of the agent that its key names.
pub(super) fn parse_index(key: &GroupKey, content: &[u8]) -> Option<AgentIndex> {
    let index: AgentIndex = bounded_json::parse(content, documents::STORED_MEMORY).ok()?;
    let [_, _, data_id] = key.parts();
    (layout::encode_name(&index.name) == data_id).then(|| index.normalized())
}

/// Returns an agent's index, or `None` if the agent does not exist.
pub(super) fn find_index(state: &State, name: &AiName) -> Result<Option<AgentIndex>, AiError> {
    let key = layout::index_key(name)?;
    let Some(entry) = state.config(&key) else { return Ok(None) };
    // Leave out the parser's message, which can quote content that the caller may not read.
    let reason = "it must be a JSON object with the agent's name and versionDetails";
    match parse_index(&key, &entry.content()) {
        Some(index) => Ok(Some(index)),
        None => Err(AiError::Malformed { key, reason: reason.to_owned() }),
    }
}

pub(super) fn existing_index(state: &State, name: &AiName) -> Result<AgentIndex, AiError> {
    find_index(state, name)?.ok_or_else(|| agent_not_found(name))
}

pub(super) fn agent_not_found(name: &AiName) -> AiError {
    let namespace = name.namespace().as_str();
    let name = name.name();
    let message = format!("agent {name:?} not found in namespace {namespace:?}");
    AiError::NotFound(MissingPart::Agent, message)
}

/// Reads the config at `key`, the key of this version's card.
pub(super) fn card_slot(
    state: &State,
    key: &GroupKey,
    index: &AgentIndex,
    version: &str,
) -> CardSlot {
    match documents::read::<AgentCard>(state, key) {
        Ok(None) => CardSlot::Empty,
        Ok(Some(card)) if card.name() == index.name => CardSlot::Own(card),
        Ok(Some(card)) if !card.name().is_empty() => CardSlot::Taken,
        Ok(Some(_)) | Err(_) if index.has_version(version) => CardSlot::Malformed,
        Ok(Some(_)) | Err(_) => CardSlot::Taken,
    }
}
