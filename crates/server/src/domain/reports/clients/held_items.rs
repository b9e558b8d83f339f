//! Completes the items of a client with the configs that its running processes hold.

use std::collections::{BTreeMap, HashMap};

use quorate_core::store::State;

use super::grouping::ClientGroup;
use super::row::ClientItem;
use crate::domain::clients::item::{ItemName, ItemRelation, ItemStatus};
use crate::domain::operation::dubbo::{has_dubbo_name, is_dubbo_data};
use crate::domain::reports::holdings::{Holder, HoldingDetails, HoldingMode};

/// Gives each config the version of the client's process that is furthest behind, and adds the
/// configs that only the usage records know.
pub(super) fn add(groups: &mut [ClientGroup], holders: &[Holder<'_>]) {
    let mut by_client = HashMap::<_, BTreeMap<_, &HoldingDetails>>::new();
    for Holder { process, configs } in holders {
        let all = by_client.entry(process.client_id()).or_default();
        for (key, held) in configs {
            let worst = all.entry(ItemName::new(key)).or_insert(held);
            if held.holding < worst.holding {
                *worst = held;
            }
        }
    }
    for group in groups {
        let Some(mut held) = by_client.remove(&group.id) else { continue };
        let mut items = group.items.to_vec();
        for item in items.iter_mut().filter(|it| it.relation != ItemRelation::Writes) {
            if let Some(held) = held.remove(&item.item) {
                set_version(item, held);
            }
        }
        for (name, held) in held.into_iter().filter(|(_, it)| !it.holding.is_empty()) {
            let mut item = ClientItem::new(name, ItemRelation::Reads, ItemStatus::Ok);
            set_version(&mut item, held);
            items.push(item);
        }
        items.sort_by_key(ClientItem::rank);
        group.items = items.into();
    }
}

/// Removes the outdated versions of Dubbo's own data that clients have only read. Dubbo looks such
/// data up for one decision, and listens to the data that it keeps.
pub(super) fn clear_dubbo_lookups(groups: &mut [ClientGroup], state: &State) {
    let is_lookup = |item: &ClientItem| {
        item.relation == ItemRelation::Reads
            && item.is_outdated()
            && item.item.config_key().is_some_and(|key| {
                has_dubbo_name(key.parts())
                    && state.config(&key).is_none_or(|entry| is_dubbo_data(&key, entry))
            })
    };
    for group in groups.iter_mut().filter(|it| it.items.iter().any(is_lookup)) {
        let mut items = group.items.to_vec();
        for item in items.iter_mut().filter(|it| is_lookup(it)) {
            item.state = None;
            item.revision = None;
            item.current_revision = None;
        }
        items.sort_by_key(ClientItem::rank);
        group.items = items.into();
    }
}

fn set_version(item: &mut ClientItem, held: &HoldingDetails) {
    // The client list omits an HTTP client's listeners between two polls.
    if held.holding.mode == HoldingMode::Listens {
        item.relation = ItemRelation::Listens;
    }
    item.state = Some(held.holding.state).filter(|_| !held.holding.is_empty());
    item.revision = held.holding.version.revision;
    item.current_revision = held.current_revision;
    item.gray_release.clone_from(&held.gray_release);
    item.last_read_ms = held.last_read_ms;
}
