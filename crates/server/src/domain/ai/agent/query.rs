//! Reads agents. A lookup reads two configs by key and one service, whatever the number of agents.

use quorate_core::key::{Group, NamespaceId};
use quorate_raft::node::Node;
use serde::Serialize;

use super::card::{AgentCard, AgentInterface, RegistrationType};
use super::index::{AgentIndex, AgentVersion};
use super::storage::{self, CardSlot};
use super::{endpoint, layout};
use crate::auth::{AiName, Allowed, Caller, Read};
use crate::domain::ai::documents;
use crate::domain::ai::error::{AiError, MissingPart};
use crate::domain::ai::listing::{AiPageRequest, NameFilter};
use crate::domain::operation::paging::Page;
use crate::domain::operation::scan_cancellation::Cancellation;

/// A request for a card.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CardQuery<'a> {
    /// `None` selects the latest version.
    pub(crate) version: Option<&'a str>,
    /// `None` selects the type that the card was published with.
    pub(crate) registration_type: Option<RegistrationType>,
    /// An identifier of the client, which determines its preferred endpoint.
    pub(crate) client: &'a str,
}

/// The live endpoints of a version.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct LiveEndpoints {
    version: String,
    endpoints: Vec<AgentInterface>,
}

/// Returns a card, with `registrationType` and `latestVersion`.
///
/// # Errors
/// The version is invalid, the agent or version does not exist, or a document is malformed.
pub(crate) fn card(
    node: &Node,
    name: &Allowed<Read, AiName>,
    query: CardQuery<'_>,
) -> Result<AgentCard, AiError> {
    let mut card = stored_card(node, name, query.version)?;
    let registration_type =
        query.registration_type.or_else(|| RegistrationType::stored_in(card.fields()));
    if registration_type == Some(RegistrationType::Service) {
        let endpoints = endpoint::live_interfaces(node, name, &card);
        endpoint::use_endpoints(&mut card, &endpoints, query.client);
    }
    Ok(card)
}

/// Returns the live endpoints of a version, or of the latest one.
///
/// # Errors
/// As [`card`].
pub(crate) fn endpoints(
    node: &Node,
    name: &Allowed<Read, AiName>,
    version: Option<&str>,
) -> Result<LiveEndpoints, AiError> {
    let card = stored_card(node, name, version)?;
    let endpoints = endpoint::live_interfaces(node, name, &card);
    Ok(LiveEndpoints { version: card.version().to_owned(), endpoints })
}

fn stored_card(node: &Node, name: &AiName, version: Option<&str>) -> Result<AgentCard, AiError> {
    version.map(documents::check_version).transpose()?;
    let state = node.store().snapshot();
    let index = storage::existing_index(&state, name)?;
    let not_found = |version: &str| {
        let namespace = name.namespace().as_str();
        let name = name.name();
        let message =
            format!("version {version:?} of agent {name:?} not found in namespace {namespace:?}");
        AiError::NotFound(MissingPart::AgentVersion, message)
    };
    let Some(version) = version.or(index.latest_published_version.as_deref()) else {
        let message = format!("agent {:?} has no versions", name.name());
        return Err(AiError::NotFound(MissingPart::AgentVersion, message));
    };
    if !index.has_version(version) {
        return Err(not_found(version));
    }
    let key = layout::card_key(name, version)?;
    match storage::card_slot(&state, &key, &index, version) {
        CardSlot::Own(card) if card.version() == version => {
            let mut card = card.normalized();
            card.mark_latest(index.is_latest(version));
            Ok(card)
        }
        CardSlot::Empty | CardSlot::Taken => Err(not_found(version)),
        CardSlot::Own(_) | CardSlot::Malformed => {
            let reason = "it must be a JSON object with the agent's name and this version";
            Err(AiError::Malformed { key, reason: reason.to_owned() })
        }
    }
}

/// Returns the versions of an agent, oldest first.
///
/// # Errors
/// The agent does not exist, or its index is malformed.
pub(crate) fn versions(
    node: &Node,
    name: &Allowed<Read, AiName>,
) -> Result<Vec<AgentVersion>, AiError> {
    Ok(storage::existing_index(&node.store().snapshot(), name)?.versions)
}

/// Returns a page of the agents that the caller may read, sorted by name. Other configs in the
/// group `agent` are not agents, and are left out. Blocking.
pub(crate) fn list(
    node: &Node,
    caller: &Caller,
    namespace: &NamespaceId,
    filter: &NameFilter,
    page: &AiPageRequest,
    cancellation: &Cancellation,
) -> Result<Page<AgentIndex>, AiError> {
    let state = node.store().snapshot();
    let find = |name: &str| storage::find_index(&state, &AiName::new(namespace.clone(), name));
    let mut found = Vec::new();
    if let NameFilter::Exact(name) = filter {
        let is_agent = matches!(find(name), Ok(Some(_)));
        let is_listed = is_agent && caller.can_list_ai(namespace.as_str(), name);
        found.extend(is_listed.then(|| name.clone()));
    } else if let Ok(group) = Group::parse(layout::INDEX_GROUP) {
        for (key, entry) in cancellation.until_canceled(state.configs_in_group(namespace, &group)) {
            let name = storage::parse_index(key, &entry.content()).map(|index| index.name);
            let is_listed = |name: &String| {
                filter.matches(name) && caller.can_list_ai(namespace.as_str(), name)
            };
            // Keep only the names, so that memory use depends on the page size.
            found.extend(name.filter(is_listed));
        }
    }
    found.sort_unstable();
    let Page { total, number, size, items } = Page::select(found, page.number, page.size);
    let key = |name: &String| layout::index_key(&AiName::new(namespace.clone(), name)).ok();
    documents::check_page(&state, items.iter().filter_map(key))?;
    let items = items.iter().filter_map(|name| find(name).unwrap_or_default()).collect();
    Ok(Page { total, number, size, items })
}
