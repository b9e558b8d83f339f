//! Finds this node's addresses at which a client of a [`ClientSelection`] can be. Blocking.
//!
//! A node cannot decide that by itself, because a process spans several channels and nodes. It
//! therefore returns too many addresses rather than too few, and the querying node filters the
//! processes that it finds there.

use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap, HashSet};

use quorate_core::ip;
use quorate_core::key::{GroupKey, NamespaceId, PUBLIC_NAMESPACE};
use quorate_core::naming::ServiceKey;
use quorate_core::store::State;
use quorate_raft::node::Node;

use super::connection_history::login_key;
use super::facts::ChannelFacts;
use super::rejected_writes::DeniedUse;
use super::report::{ContactKind, RECENT_REQUEST_MS, short_hash};
use super::sources::ClientSources;
use crate::codec::fast_hash::FastHash;
use crate::codec::{glob, name_filter};
use crate::domain::clients::client_identity::ClientIdentity;
use crate::domain::clients::item::ItemName;
use crate::domain::clients::signature::{
    ChannelSignature, ItemSignature, MAX_PROBED_NAMES, NameBits, NameProbe, UsageKey, name_hash,
    namespace_hash,
};
use crate::domain::clients::usage::{HTTP_READER, ReadProtocol};
use crate::domain::clients::{sdk, spelling};
use crate::domain::operation::peer_query::{ClientLogin, ClientSelection};
use crate::platform::clock;

/// Returns whether a selection asks for an application, user or registered service with this name.
pub(super) fn selects_name(selection: &ClientSelection, name: &str) -> bool {
    match selection {
        ClientSelection::Name(wanted) => wanted == name,
        ClientSelection::NamePattern(pattern) => name_filter::matches(pattern, name),
        ClientSelection::Namespace(_)
        | ClientSelection::Namespaces(_)
        | ClientSelection::AddressHash(_)
        | ClientSelection::Logins(_) => false,
    }
}

/// A [`ClientSelection`] with the facts that this node needs to apply it.
pub(crate) struct ClientSelector<'a> {
    sources: ClientSources<'a>,
    selection: &'a ClientSelection,
    state: State,
    now_ms: u64,
    probe: NameProbe,
    /// The [`name_hash`] of each of the selected namespace's items. A client that requests one of them
    /// in vain in another namespace may have meant this one.
    item_names: HashSet<u64, FastHash>,
    /// Those items, unless they are too many for a probe.
    items: Option<Vec<ItemName>>,
    /// Their names that are missing in each namespace that has been seen, by its hash. Environments
    /// have the same names, and without this, every client of such a name would be read.
    missing: RefCell<HashMap<u64, NameProbe, FastHash>>,
    /// The ID and the display name of each selected namespace that was created.
    created: Vec<[String; 2]>,
    /// Whether each namespace that has been seen is selected, by its hash.
    namespaces: RefCell<HashMap<u64, bool, FastHash>>,
    /// The hash of the namespace that a channel which is selected by name must use.
    within: Option<u64>,
}

impl<'a> ClientSelector<'a> {
    pub(crate) fn new(sources: ClientSources<'a>, selection: &'a ClientSelection) -> Self {
        let state = sources.node.store().snapshot();
        let mut items = Vec::new();
        if let ClientSelection::Namespace(namespace) = selection {
            if let Ok(id) = NamespaceId::parse(namespace) {
                items.extend(state.configs_in(&id).map(|(key, _)| ItemName::new(key)));
            }
            items.extend((sources.services_in)(namespace).iter().map(ItemName::new));
        }
        let names: HashSet<&str> = items.iter().map(|it: &ItemName| it.name.as_str()).collect();
        let item_names = names.iter().copied().map(name_hash).collect();
        let probe = match selection {
            ClientSelection::Name(name) | ClientSelection::AddressHash(name) => {
                NameProbe::new([name])
            }
            ClientSelection::NamePattern(_) => NameProbe::default(),
            ClientSelection::Namespace(_)
            | ClientSelection::Namespaces(_)
            | ClientSelection::Logins(_) => NameProbe::new(names),
        };
        let items = (items.len() <= MAX_PROBED_NAMES).then_some(items);
        let mut created = Vec::new();
        let mut namespaces = HashMap::<u64, bool, FastHash>::default();
        let all = state.namespaces().map(|it| [it.id.as_str(), &*it.name]);
        for [id, name] in all.chain([[PUBLIC_NAMESPACE; 2]]) {
            let is_selected = names_namespace(selection, id);
            namespaces.insert(namespace_hash(id), is_selected);
            if is_selected {
                created.push([id.to_owned(), name.to_owned()]);
            }
        }
        let namespaces = RefCell::new(namespaces);
        let now_ms = clock::unix_ms();
        let missing = RefCell::default();
        Self {
            sources,
            selection,
            state,
            now_ms,
            probe,
            item_names,
            items,
            missing,
            created,
            namespaces,
            within: None,
        }
    }

    /// Limits a selection by name to the channels that may use a namespace.
    pub(crate) fn within(self, namespace: &str) -> Self {
        Self { within: Some(namespace_hash(namespace)), ..self }
    }

    const fn is_by_namespace(&self) -> bool {
        matches!(self.selection, ClientSelection::Namespace(_) | ClientSelection::Namespaces(_))
    }

    /// Returns whether a namespace is selected, or is a mistake for a selected one.
    fn has_namespace(&self, namespace: &str) -> bool {
        let is_selected = || {
            names_namespace(self.selection, namespace)
                || self.created.iter().any(|[id, name]| spelling::means(namespace, id, name))
        };
        self.is_by_namespace()
            && *self
                .namespaces
                .borrow_mut()
                .entry(namespace_hash(namespace))
                .or_insert_with(is_selected)
    }

    fn has_item_name(&self, name: &str) -> bool {
        self.item_names.contains(&name_hash(name))
    }

    fn may_have_item(&self, namespace: &str, name: &str) -> bool {
        self.has_namespace(namespace) || self.has_item_name(name)
    }

    /// Returns whether a usage record can have a selected read. It reads the key, which is not stored
    /// inline, only for the first record of a namespace that was not created.
    fn may_have_record(
        &self,
        key: &impl UsageKey,
        item: ItemSignature,
        readers: &NameBits,
    ) -> bool {
        if !self.is_by_namespace() {
            return self.probe.may_match(readers);
        }
        let known = self.namespaces.borrow().get(&item.namespace).copied();
        let has_namespace = known.unwrap_or_else(|| {
            let [namespace, _] = key.namespace_and_name();
            self.has_namespace(namespace)
        });
        has_namespace || self.item_names.contains(&item.name)
    }

    fn has_config(&self, key: &GroupKey) -> bool {
        self.has_namespace(key.namespace())
            || self.has_item_name(key.data_id()) && self.state.config(key).is_none()
    }

    fn has_service(&self, key: &ServiceKey) -> bool {
        let node: &Node = self.sources.node;
        self.has_namespace(key.namespace())
            || self.has_item_name(key.name()) && !node.naming().is_published(key)
    }

    fn has_registration(&self, key: &ServiceKey) -> bool {
        self.has_namespace(key.namespace()) || selects_name(self.selection, key.name())
    }

    fn has_address(&self, address: &str) -> bool {
        matches!(self.selection, ClientSelection::AddressHash(hash)
            if *hash == short_hash(&ip::canonical(address)))
    }

    fn has_client(&self, client: &ClientIdentity) -> bool {
        selects_name(self.selection, &client.application)
            || selects_name(self.selection, &client.user)
    }

    fn may_have_channel(&self, signature: &ChannelSignature) -> bool {
        let has_name = |probe: &NameProbe| probe.may_match(&signature.names);
        if !self.is_by_namespace() {
            let is_within = self.within.is_none_or(|it| signature.may_use(|hash| hash == it));
            return is_within && has_name(&self.probe);
        }
        signature.may_use(|hash| {
            self.namespaces.borrow().get(&hash) != Some(&false)
                || has_name(self.missing.borrow().get(&hash).unwrap_or(&self.probe))
        })
    }

    /// Records which of the selected namespace's items another namespace lacks.
    fn find_missing_in(&self, namespace: &str) {
        let Some(items) = &self.items else { return };
        let is_missing = |item: &&ItemName| {
            let moved = ItemName { namespace: namespace.to_owned(), ..ItemName::clone(item) };
            moved.config_key().is_none_or(|key| self.state.config(&key).is_none())
                && moved
                    .service_key()
                    .is_none_or(|key| !self.sources.node.naming().is_published(&key))
        };
        let find = || NameProbe::new(items.iter().filter(is_missing).map(|it| &it.name));
        self.missing.borrow_mut().entry(namespace_hash(namespace)).or_insert_with(find);
    }

    fn has_channel(&self, facts: &ChannelFacts) -> bool {
        let ChannelFacts { channel, history, registered, subscribed, .. } = facts;
        self.has_client(&channel.identity)
            || history.configs.keys().any(|key| self.has_config(key))
            || registered.iter().chain(&history.deregistered).any(|key| self.has_registration(key))
            || subscribed.iter().any(|(key, _)| self.has_service(key))
    }

    /// Returns the addresses of the selected connections, long polls and HTTP instances.
    pub(crate) fn channel_addresses(&self) -> BTreeSet<String> {
        let ClientSources { node, activity, registrants, connections, .. } = self.sources;
        let mut found = BTreeSet::new();
        let mut check = |facts: &ChannelFacts| {
            let is_selected = self.has_channel(facts);
            if !is_selected && let Some((namespace, _)) = facts.items().next() {
                self.find_missing_in(namespace);
            }
            let addresses = facts.channel.host_addresses();
            let addresses = addresses.filter(|it| is_selected || self.has_address(it));
            found.extend(addresses.map(|it| ip::canonical(it).into_owned()));
        };
        let is_open_match = |signature: &ChannelSignature| self.may_have_channel(signature);
        connections.select(&is_open_match).for_each(|facts| check(&facts));
        // Only the signature of an open connection has the hash of its address.
        let is_by_hash = matches!(self.selection, ClientSelection::AddressHash(_));
        let is_match = |signature: &ChannelSignature, _: &ChannelFacts| {
            is_by_hash || self.may_have_channel(signature)
        };
        let stored = activity.select_closed(self.now_ms, &is_match).into_iter();
        let stored = stored.chain(activity.select_polls(node, self.now_ms, &is_match));
        stored.chain(registrants.select(self.now_ms, &is_match)).for_each(|facts| check(&facts));
        let unrecorded = registrants.unrecorded_addresses(node, |key| self.has_registration(key));
        found.extend(unrecorded);
        found
    }

    /// Returns the addresses of the selected requests: recent reads and lookups, and denials.
    pub(super) fn request_addresses(&self) -> Vec<String> {
        let usage = self.sources.usage;
        let since_ms = self.now_ms.saturating_sub(RECENT_REQUEST_MS);
        let http = NameBits::new(HTTP_READER);
        let mut configs = Vec::new();
        // A connection has its own history of config reads.
        let has_config = |key: &GroupKey, item: ItemSignature, readers: &NameBits| {
            readers.may_contain(&http) && self.may_have_record(key, item, readers)
        };
        usage.configs.visit_items(since_ms, has_config, |key, read| {
            let is_selected = self.is_by_namespace() || self.has_client(&read.client);
            if is_selected && read.protocol == ReadProtocol::Http {
                configs.push((key.clone(), read.client.address.clone()));
            }
        });
        let mut services = Vec::new();
        let has_service = |key: &ServiceKey, item: ItemSignature, readers: &NameBits| {
            self.may_have_record(key, item, readers)
        };
        usage.services.visit_items(since_ms, has_service, |key, read| {
            let is_selected = self.is_by_namespace() || self.has_client(&read.client);
            if is_selected && read.protocol != ReadProtocol::Dns {
                services.push((key.clone(), read.client.address.clone()));
            }
        });
        // The registry must not be read under a lock of the usage records.
        if self.is_by_namespace() {
            configs.retain(|(key, _)| self.has_config(key));
            services.retain(|(key, _)| self.has_service(key));
        }
        let mut found = Vec::from_iter(configs.into_iter().map(|(_, address)| address));
        found.extend(services.into_iter().map(|(_, address)| address));
        for DeniedUse { denial, .. } in self.sources.denials() {
            let path = denial.key.path();
            let client = ClientIdentity::new("", &denial.application, &denial.user, "");
            if self.may_have_item(path.namespace, path.name) || self.has_client(&client) {
                found.push(denial.address.to_string());
            }
        }
        found
    }

    /// Returns whether a client without an item is selected. It can belong to any namespace.
    fn has_itemless(&self, client: &ClientIdentity, has_logins: bool) -> bool {
        has_logins && self.is_by_namespace() || self.has_client(client)
    }

    /// Returns the addresses of the selected clients that a rate limit or a login has rejected.
    pub(super) fn rejected_addresses(&self, has_logins: bool) -> Vec<String> {
        let activity = self.sources.activity;
        let limited = activity.rate_limited(self.now_ms).into_iter().map(|it| it.identity);
        let mut clients = Vec::from_iter(limited);
        if has_logins {
            let failed = activity.contacts(|it| it.kind == ContactKind::FailedLogin);
            clients.extend(failed.into_iter().map(|(it, _)| it.client));
        }
        clients.retain(|it| self.has_itemless(it, has_logins));
        clients.into_iter().map(|it| it.address).collect()
    }

    /// Returns the selected logins of SDKs that are expected to connect.
    pub(super) fn logins(&self) -> Vec<ClientLogin> {
        let all = self.sources.activity.contacts(|it| {
            it.kind == ContactKind::Login
                && sdk::may_use_grpc(&it.client.sdk)
                && self.has_itemless(&it.client, true)
        });
        let login = |client: ClientIdentity| ClientLogin {
            key: login_key(&client.address, &client),
            address: client.address,
        };
        all.into_iter().map(|(it, _)| login(it.client)).collect()
    }
}

/// Returns whether a selection names a namespace by its ID or by a pattern.
fn names_namespace(selection: &ClientSelection, namespace: &str) -> bool {
    match selection {
        ClientSelection::Namespace(id) => id == namespace,
        ClientSelection::Namespaces(all) => all.iter().any(|it| glob::matches(it, namespace)),
        ClientSelection::Name(_)
        | ClientSelection::NamePattern(_)
        | ClientSelection::AddressHash(_)
        | ClientSelection::Logins(_) => false,
    }
}

/// Removes the logins whose client has an open connection to this node, or has used it over HTTP.
pub(super) fn remove_connected(sources: ClientSources<'_>, logins: &mut Vec<ClientLogin>) {
    if logins.is_empty() {
        return;
    }
    let mut unconnected: HashSet<u64, FastHash> = logins.iter().map(|it| it.key).collect();
    sources.activity.signatures.visit_logins(|key| {
        unconnected.remove(&key);
    });
    let requests = sources.activity.contacts(|it| it.kind == ContactKind::HttpRequest);
    for (request, _) in &requests {
        unconnected.remove(&login_key(&request.client.address, &request.client));
    }
    logins.retain(|it| unconnected.contains(&it.key));
}
