//! Reports what an atomic change, rollback, import, clone or export leaves out.

use quorate_core::key::GroupKey;
use quorate_core::model::config::ConfigEntry;
use quorate_raft::node::Node;

use super::omissions::{self, Omission, OmissionReason, STAYS_ACTIVE};
use super::request::PublishRequest;
use super::search::SearchHit;
use crate::auth::{Action, Caller};
use crate::domain::config::registry_gaps::{self, ResultingConfig, ServiceEndpoints};
use crate::domain::operation::config_kind::{BulkOperation, ConfigKind};
use crate::domain::service_records;
use crate::platform::work_queue::{SMALL_MEMORY, WORK_QUEUE, WorkClass};

/// Removes the configs that must not be copied. Returns them, and the gray releases and rollouts of
/// the others, as not `verb`.
pub(crate) fn select_copies(node: &Node, found: &mut Vec<SearchHit>, verb: &str) -> Vec<Omission> {
    let state = node.store().snapshot();
    let effect = format!("is not {verb}");
    let mut all = Vec::new();
    found.retain(|(key, _)| {
        let exclusion = ConfigKind::by_name(key.parts()).exclusion(BulkOperation::Copy);
        all.extend(exclusion.map(|reason| Omission::skipped(key.parts(), verb, reason)));
        all.extend(omissions::staged(&state, key, &effect));
        exclusion.is_none()
    });
    all
}

/// Removes the requests for configs that an import or a clone must not write. Returns their keys,
/// and adds the reasons to `omissions`.
pub(crate) fn select_writes(
    copies: &mut Vec<PublishRequest>,
    omissions: &mut Vec<Omission>,
) -> Vec<GroupKey> {
    let mut excluded = Vec::new();
    copies.retain(|copy| {
        let name = copy.key.parts();
        let Some(reason) = ConfigKind::by_name(name).exclusion(BulkOperation::Copy) else {
            return true;
        };
        omissions.push(Omission::skipped(name, "written", reason));
        excluded.push(GroupKey::clone(&copy.key));
        false
    });
    excluded
}

/// Returns the reason why writing a server document does not give the server its endpoints.
pub(super) fn endpoint_gap(
    node: &Node,
    caller: &Caller,
    key: &GroupKey,
    endpoints: &ServiceEndpoints,
) -> Option<Omission> {
    let service = &endpoints.service;
    let effect =
        match caller.can(service, Action::Read).then(|| service_records::snapshot(node, service)) {
            Some(service) if service.instances.is_empty() => "has none",
            Some(service) if service.is_ephemeral || !endpoints.is_own() => return None,
            Some(_) | None => "this change does not carry",
        };
    Some(endpoints.omission(key.parts(), effect))
}

/// Returns the gray releases that still override the written configs, as far as the caller may know.
pub(crate) fn overrides(node: &Node, caller: &Caller, keys: &[GroupKey]) -> Vec<Omission> {
    let state = node.store().snapshot();
    let visible = keys.iter().filter(|key| caller.can_list_masked(key));
    visible.flat_map(|key| omissions::staged(&state, key, STAYS_ACTIVE)).collect()
}

/// Returns what committed writes leave incomplete in the AI registry, as far as the caller may know.
pub(crate) async fn after_write(
    node: &Node,
    caller: &Caller,
    mut keys: Vec<GroupKey>,
) -> Vec<Omission> {
    keys.retain(|key| ConfigKind::by_name(key.parts()).is_registry());
    let Some(first) = keys.first().cloned() else { return Vec::new() };
    let state = node.store().snapshot();
    let node = node.clone();
    let caller = caller.clone();
    let find = move || {
        let read = |key: &GroupKey| {
            let content = state.config(key).map(ConfigEntry::content);
            if caller.can(key, Action::Read) { content.into() } else { ResultingConfig::Hidden }
        };
        let mut gaps = registry_gaps::find(keys.iter(), &read);
        gaps.extend(registry_gaps::duplicates(&state, keys.iter(), &read));
        for key in &keys {
            let ResultingConfig::Content(content) = read(key) else { continue };
            let endpoints = ServiceEndpoints::of(key.parts(), &content);
            gaps.extend(endpoints.and_then(|it| endpoint_gap(&node, &caller, key, &it)));
            gaps.extend(registry_gaps::foreign_reference(key, &content));
        }
        gaps
    };
    let gaps = WORK_QUEUE.run(WorkClass::Write, 0, SMALL_MEMORY, find).await;
    gaps.unwrap_or_else(|error| {
        let text = format!("cannot check that the AI registry is complete: {error}");
        vec![Omission::new(OmissionReason::Other, first.parts(), text)]
    })
}
