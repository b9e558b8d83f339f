//! Selects this node's channels for a report. Blocking.

use std::collections::{BTreeSet, HashSet};
use std::net::SocketAddr;
use std::sync::Arc;

use quorate_core::ip;
use quorate_core::key::GroupKey;

use super::facts::ChannelFacts;
use super::join::MAX_ITEMS;
use super::past_reads;
use super::rejected_writes::DeniedUse;
use super::report::{ChannelKind, NodeClients, short_hash};
use super::report_builder::ReportBuilder;
use super::selection::{ClientSelector, remove_connected};
use super::sources::ClientSources;
use crate::domain::clients::frameworks::is_dubbo;
use crate::domain::clients::item::ItemName;
use crate::domain::clients::signature::{ChannelSignature, NameProbe, namespace_hash};
use crate::domain::operation::peer_query::{
    ClientHosts, ClientScope, ClientSelection, ClientsParams,
};
use crate::platform::clock;

/// Returns the channels that a query asks for, or only their addresses.
pub(crate) fn report(sources: ClientSources<'_>, params: &ClientsParams) -> NodeClients {
    if let Some(selection) = &params.selection {
        return search(sources, selection, !params.omits_logins);
    }
    let mut past_reads = Vec::new();
    let report = match &params.scope {
        ClientScope::All => list(sources, params),
        ClientScope::At(addresses) if params.is_indexed => indexed_report(sources, addresses),
        ClientScope::At(addresses) => {
            if params.has_past_reads {
                past_reads = past_reads::select(sources.usage, addresses);
            }
            let channels = channels_at(sources, addresses);
            let mut builder = ReportBuilder::new(sources);
            builder.add_reads(&|it| is_among(addresses, it), &NameProbe::new(addresses), None);
            builder.finish(channels)
        }
        ClientScope::UsersOf(keys) => users_of(sources, keys, params.has_past_reads),
        ClientScope::ClosedReaders => closed_readers(sources, params.closed_within_ms),
        ClientScope::Channels(ids) => ReportBuilder::new(sources)
            .only_addresses(ids.iter().flat_map(|id| addresses_of(sources, *id))),
    };
    NodeClients { past_reads: params.has_past_reads.then_some(past_reads), ..report }
}

fn is_among(addresses: &BTreeSet<String>, address: &str) -> bool {
    addresses.contains(&*ip::canonical(address))
}

/// Returns the addresses and the logins that a selection can concern.
fn search(
    sources: ClientSources<'_>,
    selection: &ClientSelection,
    has_logins: bool,
) -> NodeClients {
    let mut addresses = Vec::new();
    let mut logins = Vec::new();
    if let ClientSelection::Logins(all) = selection {
        logins.clone_from(all);
    } else {
        let selector = ClientSelector::new(sources, selection);
        addresses.extend(selector.channel_addresses());
        if !matches!(selection, ClientSelection::AddressHash(_)) {
            addresses.extend(selector.request_addresses());
            addresses.extend(selector.rejected_addresses(has_logins));
            if has_logins {
                logins = selector.logins();
            }
        }
    }
    remove_connected(sources, &mut logins);
    let addresses = addresses.iter().map(|it| ip::canonical(it).into_owned());
    let report = ReportBuilder::new(sources).only_addresses(addresses);
    NodeClients { unconnected_logins: Some(logins), ..report }
}

/// Returns the channels of [`ClientScope::All`], with the denials and logins.
fn list(sources: ClientSources<'_>, params: &ClientsParams) -> NodeClients {
    let hash = params.address_hash.as_deref();
    let has_address = |address: &str| match &params.hosts {
        Some(hosts) => is_among(&hosts.addresses, address),
        None => hash.is_none_or(|hash| short_hash(&ip::canonical(address)) == hash),
    };
    let denials = sources.denials();
    let mut probe = NameProbe::default();
    let mut all = if let Some(hosts) = &params.hosts {
        probe = NameProbe::new(&hosts.addresses);
        let mut all = Vec::from_iter(channels_at(sources, &hosts.addresses));
        all.extend(connections_from(sources, hosts, &denials));
        all
    } else {
        all_channels(sources, hash, &has_address)
    };
    // The list omits the last long poll of a client that has none now.
    all.retain(|it| it.channel.kind != ChannelKind::HttpRequests);
    let mut builder = ReportBuilder::new(sources);
    builder.add_reads(&has_address, &probe, None);
    builder.add_denials(denials, &all, &has_address);
    if !params.omits_logins {
        builder.add_contacts(&has_address);
    }
    let limited = sources.activity.rate_limited(clock::unix_ms()).into_iter();
    let limited = limited.filter(|it| has_address(&it.identity.address));
    all.extend(limited.map(|channel| ChannelFacts { channel, ..ChannelFacts::default() }));
    let mut report = builder.finish(all);
    if params.finds_outdated {
        let state = sources.node.store().snapshot();
        report.addresses =
            past_reads::outdated_addresses(sources.usage, &state, &probe, &has_address);
    }
    report
}

/// Visits every channel, and returns those with a selected address.
fn all_channels(
    sources: ClientSources<'_>,
    address_hash: Option<&str>,
    has_address: &dyn Fn(&str) -> bool,
) -> Vec<ChannelFacts> {
    let ClientSources { node, activity, .. } = sources;
    let now_ms = clock::unix_ms();
    let probe = address_hash.map(|hash| NameProbe::new([hash])).unwrap_or_default();
    let may_match = |signature: &ChannelSignature| probe.may_match(&signature.names);
    let is_selected = |facts: &ChannelFacts| facts.channel.addresses().any(has_address);
    let others = activity.poll_channels(node, None).into_iter();
    let others = others.chain(sources.registrants.channels(node, now_ms));
    let open = sources.connections.select(&may_match).chain(others);
    let mut all = Vec::from_iter(open.filter(|it| is_selected(it)));
    let closed = activity.select_closed(now_ms, &|_, _| true).into_iter();
    all.extend(closed.filter(|it| is_selected(it)).map(Arc::unwrap_or_clone));
    all
}

/// Returns all channels whose process can be at one of the addresses.
fn channels_at<'a>(
    sources: ClientSources<'a>,
    addresses: &'a BTreeSet<String>,
) -> impl Iterator<Item = ChannelFacts> + 'a {
    let ClientSources { node, activity, registrants, .. } = sources;
    let now_ms = clock::unix_ms();
    let polls = activity.poll_channels(node, activity.has_all_polls(now_ms).then_some(addresses));
    let others = polls.into_iter().chain(registrants.channels_at(node, addresses, now_ms));
    let others = others.chain(registrants.unrecorded_at(node, addresses, now_ms));
    with_connections(sources, addresses, others.collect())
}

/// Adds the open and closed connections at some addresses to the other channels there.
fn with_connections<'a>(
    sources: ClientSources<'a>,
    addresses: &'a BTreeSet<String>,
    others: Vec<ChannelFacts>,
) -> impl Iterator<Item = ChannelFacts> + 'a {
    let activity = sources.activity;
    // The closed connections are read last, so that one that is closing now is not missed.
    let closed = std::iter::once_with(move || activity.closed_at(addresses, clock::unix_ms()));
    let all = sources.connections.at(addresses).chain(others);
    let all = all.chain(closed.flatten().map(Arc::unwrap_or_clone));
    all.filter(move |it| it.channel.host_addresses().any(|address| is_among(addresses, address)))
}

/// Returns the connections that report another address, but come from one of the selected sockets, or
/// have been denied a request at a selected address.
fn connections_from(
    sources: ClientSources<'_>,
    hosts: &ClientHosts,
    denials: &[DeniedUse],
) -> Vec<ChannelFacts> {
    let denied = denials.iter().map(|it| &it.denial);
    let denied = denied.filter(|it| hosts.addresses.contains(&it.address.to_string()));
    let denied: HashSet<_> = denied.filter_map(|it| Some((it.address, it.port?))).collect();
    if denied.is_empty() && hosts.sockets.is_empty() {
        return Vec::new();
    }
    let is_selected = |socket: SocketAddr| {
        let address = socket.ip().to_canonical();
        hosts.sockets.contains(&address) || denied.contains(&(address, socket.port()))
    };
    let addresses = hosts.sockets.iter().chain(denied.iter().map(|(address, _)| address));
    let addresses: BTreeSet<_> = addresses.map(ToString::to_string).collect();
    let probe = NameProbe::new(&addresses);
    let is_match = |signature: &ChannelSignature, it: &ChannelFacts| {
        probe.may_match(&signature.names) && it.socket.is_some_and(is_selected)
    };
    let mut all = Vec::from_iter(sources.connections.connected_from(&addresses, &is_selected));
    let closed = sources.activity.select_closed(clock::unix_ms(), &is_match);
    all.extend(closed.into_iter().map(Arc::unwrap_or_clone));
    all.retain(|it| !is_among(&hosts.addresses, &it.channel.identity.address));
    all
}

/// Returns the addresses of [`ClientScope::UsersOf`], optionally with those of the usage records.
fn users_of(sources: ClientSources<'_>, keys: &[String], has_past_reads: bool) -> NodeClients {
    let ClientSources { node, activity, .. } = sources;
    let now_ms = clock::unix_ms();
    let keys: HashSet<_> = keys.iter().filter_map(|it| GroupKey::from_record(it).ok()).collect();
    let probe = NameProbe::new(keys.iter().map(GroupKey::data_id));
    let namespaces: BTreeSet<_> = keys.iter().map(|it| namespace_hash(it.namespace())).collect();
    let may_use = |signature: &ChannelSignature| {
        signature.may_use(|hash| namespaces.contains(&hash)) && probe.may_match(&signature.names)
    };
    let mut addresses = Vec::new();
    let mut check = |facts: &ChannelFacts| {
        if facts.history.configs.keys().any(|key| keys.contains(key)) {
            addresses.extend(facts.channel.host_addresses().map(str::to_owned));
        }
    };
    let is_match = |signature: &ChannelSignature, _: &ChannelFacts| may_use(signature);
    sources.connections.select(&may_use).for_each(|facts| check(&facts));
    let stored = activity.select_closed(now_ms, &is_match).into_iter();
    stored.chain(activity.select_polls(node, now_ms, &is_match)).for_each(|facts| check(&facts));
    let mut report = ReportBuilder::new(sources).only_addresses(addresses.into_iter());
    for key in keys.iter().filter(|_| has_past_reads) {
        let (addresses, is_cut) = sources.usage.reader_addresses(key);
        report.addresses.extend(addresses);
        report.is_cut |= is_cut;
    }
    report
}

/// Returns the addresses of [`ClientScope::ClosedReaders`].
fn closed_readers(sources: ClientSources<'_>, within_ms: Option<u64>) -> NodeClients {
    let now_ms = clock::unix_ms();
    let since_ms = within_ms.map_or(0, |within_ms| now_ms.saturating_sub(within_ms));
    let is_match = |_: &ChannelSignature, it: &ChannelFacts| {
        it.channel.last_ms >= since_ms && !it.history.configs.is_empty() && it.registered.is_empty()
    };
    let closed = sources.activity.select_closed(now_ms, &is_match);
    let addresses = closed.iter().map(|it| it.channel.identity.address.clone());
    ReportBuilder::new(sources).only_addresses(addresses)
}

/// Returns the addresses at which the process of a channel can be found.
fn addresses_of(sources: ClientSources<'_>, id: u64) -> Vec<String> {
    let facts = sources.connections.get(id).map(Arc::new);
    let facts = facts.or_else(|| sources.activity.closed_connection(id));
    let facts = facts.or_else(|| sources.registrants.get(id));
    facts.iter().flat_map(|it| it.channel.host_addresses()).map(str::to_owned).collect()
}

/// Returns the channels at a few addresses, without a scan of any table. It omits service lookups,
/// older HTTP reads, and HTTP instances of unknown senders. Of a channel's registrations, it has only
/// as many as the join compares.
fn indexed_report(sources: ClientSources<'_>, addresses: &BTreeSet<String>) -> NodeClients {
    let ClientSources { node, activity, usage, .. } = sources;
    let mut others = activity.poll_channels(node, Some(addresses));
    let mut keys: BTreeSet<_> =
        addresses.iter().flat_map(|it| usage.recent_http_reads(it)).collect();
    keys.extend(others.iter().flat_map(|it| it.history.configs.keys()).cloned());
    others.extend(sources.registrants.channels_at(node, addresses, clock::unix_ms()));
    let all = with_connections(sources, addresses, others);
    let mut builder = ReportBuilder::new(sources);
    builder.add_reads(&|it| is_among(addresses, it), &NameProbe::default(), Some(&keys));
    builder.finish(all.map(with_first_registrations))
}

/// Keeps the services that can name the process, which come before Dubbo's interfaces.
fn with_first_registrations(mut facts: ChannelFacts) -> ChannelFacts {
    if facts.registered.len() > MAX_ITEMS {
        facts
            .registered
            .sort_by_cached_key(|it| (is_dubbo(&ItemName::new(it)), it.name().to_owned()));
        facts.registered.truncate(MAX_ITEMS);
    }
    facts
}
