//! The criteria of a client search.

use std::collections::BTreeSet;

use super::grouping::ClientGroup;
use super::row::ClientItem;
use crate::auth::{Action, Area, Caller};
use crate::codec::name_filter;
use crate::domain::clients::client_identity::ClientIdentity;
use crate::domain::clients::finding::ClientFinding;
use crate::domain::clients::model::listing::ListTarget;
use crate::domain::clients::model::process::{ClientProcess, ReportedChannel};
use crate::domain::clients::model::report::HASH_CHARS;
use crate::domain::operation::peer_query::ClientSelection;

/// Criteria that must all hold. An empty string matches every client.
#[derive(Debug, Clone, Default)]
pub(crate) struct ClientFilter {
    /// A complete ID, address, application name or user.
    pub(crate) client: String,
    /// A lowercase [`name_filter`] for any of the next four attributes.
    pub(crate) search: String,
    pub(crate) application: String,
    /// A complete IP address matches only itself.
    pub(crate) address: String,
    pub(crate) user: String,
    pub(crate) sdk: String,
    pub(crate) namespace: Option<String>,
    pub(crate) only_problems: bool,
    /// Whether to sum up the matching clients by application.
    pub(crate) has_summary: bool,
    pub(crate) skip: usize,
    pub(crate) limit: usize,
}

/// Returns the standard spelling of an IP address, which may have a port.
fn parse_address(text: &str) -> Option<String> {
    quorate_core::ip::parse_with_port(text).map(|ip| ip.to_string())
}

impl ClientFilter {
    /// Returns the only address that can match, unless an application name looks like an ID or address.
    pub(super) fn address_target(&self) -> Option<ListTarget> {
        let id = &self.client;
        if id.len() == 2 * HASH_CHARS && id.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            let hash = id.get(..HASH_CHARS)?.to_owned();
            return Some(ListTarget::Selected(ClientSelection::AddressHash(hash)));
        }
        let address =
            [id, &self.address, &self.search].into_iter().find_map(|it| parse_address(it));
        address.map(ListTarget::Address)
    }

    /// Returns the clients that can match, by the criterion that usually selects the fewest.
    pub(super) fn target(&self, viewer: &Caller) -> ListTarget {
        let namespaces = viewer.namespace_patterns();
        let mut patterns = [&self.application, &self.user].into_iter();
        ListTarget::Selected(if !self.client.is_empty() {
            ClientSelection::Name(self.client.clone())
        } else if let Some(id) = &self.namespace {
            ClientSelection::Namespace(id.clone())
        } else if !viewer.can_in_area(Area::Clients, Action::Read) && !namespaces.contains(&"*") {
            ClientSelection::Namespaces(namespaces.into_iter().map(str::to_owned).collect())
        } else if let Some(pattern) = patterns.find(|it| !it.trim_matches('*').is_empty()) {
            ClientSelection::NamePattern(pattern.clone())
        } else {
            return ListTarget::All;
        })
    }

    pub(super) fn matches(&self, group: &ClientGroup) -> bool {
        let name = &*group.name;
        let identity = &group.identity;
        let addresses =
            || group.channels.iter().flat_map(|it| it.addresses()).chain([&*identity.address]);
        let has_address = |filter: &str| match parse_address(filter) {
            Some(address) => addresses().any(|it| it == address),
            None => addresses().any(|it| name_filter::matches(filter, it)),
        };
        let has_sdk = |filter: &str| {
            // `1.4` selects 1.4.8, but neither 1.1.4 nor 1.40.
            let (language, version) = filter.rsplit_once(' ').unwrap_or(("", filter));
            if version.starts_with(|it: char| it.is_ascii_digit()) && !version.contains('*') {
                let label = group.sdk() + ".";
                let prefix = format!("{}.", version.trim_end_matches('.'));
                return name_filter::matches(language, &label)
                    && label
                        .to_lowercase()
                        .replace('-', ".")
                        .split([' ', '/'])
                        .any(|it| it.starts_with(&prefix.replace('-', ".")));
            }
            name_filter::matches(filter, &identity.sdk)
                || name_filter::matches(filter, &group.sdk())
        };
        let is_selected = self.client.is_empty()
            || is_client(&self.client, [&group.id, name], identity, &group.channels);
        let is_found =
            [name, &identity.user].iter().any(|it| name_filter::matches(&self.search, it))
                || has_address(&self.search)
                || has_sdk(&self.search);
        is_selected
            && is_found
            && name_filter::matches(&self.application, name)
            && name_filter::matches(&self.user, &identity.user)
            && has_address(&self.address)
            && has_sdk(&self.sdk)
            && (!self.only_problems || group.has_problems())
            && self.namespace.as_ref().is_none_or(|id| belongs_to(group, id))
    }
}

/// Returns whether `text` is the ID, name, user or one of the addresses of a client.
fn is_client(
    text: &str,
    [id, name]: [&str; 2],
    identity: &ClientIdentity,
    channels: &[ReportedChannel],
) -> bool {
    let mut addresses = channels.iter().flat_map(|it| it.addresses()).chain([&*identity.address]);
    [id, name, &identity.address, &identity.user].contains(&text)
        || parse_address(text).is_some_and(|address| addresses.any(|it| it == address))
}

/// Returns the addresses of the processes that a [`ClientFilter::client`] selects, if it is set.
pub(super) fn addresses_of(
    client: &str,
    processes: &[ClientProcess],
    viewer: &Caller,
) -> BTreeSet<String> {
    let selected = processes.iter().filter(|it| {
        !client.is_empty()
            && is_client(client, [&it.client_id(), it.name(viewer).0], &it.identity, &it.channels)
    });
    selected.map(|it| it.identity.address.clone()).collect()
}

/// Returns whether a client uses a namespace or probably meant to. A client that did not get past
/// its login can belong to any namespace.
pub(super) fn belongs_to(group: &ClientGroup, namespace: &str) -> bool {
    group.channels.iter().all(|it| it.finding.is_some())
        || group.items.iter().any(|it| concerns(it, namespace))
}

/// Returns whether an item is in a namespace, or was probably meant to be.
fn concerns(item: &ClientItem, namespace: &str) -> bool {
    let finding = item.finding.as_deref();
    let intended = item.suggestion.as_ref().filter(|_| finding.is_some());
    item.item.namespace == namespace
        || intended.is_some_and(|it| it.item.namespace == namespace)
        || matches!(finding, Some(ClientFinding::WrongNamespace { id, .. }) if id == namespace)
}

/// Keeps the clients of a namespace, without the problems that they have in other namespaces.
pub(super) fn limit_to_namespace(groups: &mut Vec<ClientGroup>, namespace: &str) {
    groups.retain(|it| belongs_to(it, namespace));
    let is_kept = |item: &ClientItem| item.finding.is_none() || concerns(item, namespace);
    // Replicas share their items, so a list is copied only if it changes.
    for group in groups.iter_mut().filter(|it| !it.items.iter().all(is_kept)) {
        group.items = group.items.iter().filter(|it| is_kept(it)).cloned().collect();
    }
}
