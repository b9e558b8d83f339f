//! Selects this node's channels for a report. Blocking.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_core::ip;
use quorate_core::key::GroupKey;

use super::facts::{ChannelFacts, ChannelHistory};
use super::join::MAX_ITEMS;
use super::past_reads;
use super::report::{NodeClients, short_hash};
use super::report_builder::ReportBuilder;
use super::sources::ClientSources;
use crate::domain::clients::frameworks::is_dubbo;
use crate::domain::clients::item::ItemName;
use crate::domain::operation::peer_query::ClientScope;
use crate::platform::clock;

/// Returns the channels in a scope, or only their addresses.
pub(crate) fn report(
    sources: ClientSources<'_>,
    scope: &ClientScope,
    address_hash: Option<&str>,
) -> NodeClients {
    let ClientSources { node, activity, .. } = sources;
    let now_ms = clock::unix_ms();
    let mut builder = ReportBuilder::new(sources);
    let has_address = |address: &str| match scope {
        ClientScope::At(addresses) => addresses.contains(&*ip::canonical(address)),
        ClientScope::All
        | ClientScope::UsersOf(_)
        | ClientScope::ClosedReaders
        | ClientScope::Channels(_) => {
            address_hash.is_none_or(|hash| short_hash(&ip::canonical(address)) == hash)
        }
    };
    let is_list = *scope == ClientScope::All;
    let keys: Vec<_> = match scope {
        ClientScope::UsersOf(keys) => {
            keys.iter().filter_map(|it| GroupKey::from_record(it).ok()).collect()
        }
        ClientScope::Channels(ids) => {
            return builder.only_addresses(ids.iter().flat_map(|id| addresses_of(sources, *id)));
        }
        ClientScope::All | ClientScope::At(_) | ClientScope::ClosedReaders => Vec::new(),
    };
    let select = |addresses: [&str; 2], history: &ChannelHistory| match scope {
        ClientScope::UsersOf(_) => keys.iter().any(|key| history.configs.contains_key(key)),
        ClientScope::All
        | ClientScope::At(_)
        | ClientScope::ClosedReaders
        | ClientScope::Channels(_) => addresses.into_iter().any(has_address),
    };
    let is_selected = |ChannelFacts { channel, history, .. }: &ChannelFacts| {
        let address = &channel.identity.address;
        select([address, channel.source.as_ref().unwrap_or(address)], history)
    };
    let mut others = activity.poll_channels(node, None);
    others.retain(|it| is_selected(it) && (!is_list || it.channel.is_open()));
    if keys.is_empty() {
        others.extend(sources.registrants.channels(node, now_ms).filter(is_selected));
    }
    let closed = read_last(|| {
        let selected = activity.closed(now_ms).into_iter().filter(|it| is_selected(it));
        selected.map(Arc::unwrap_or_clone)
    });
    let all = sources.connections.select(&select).chain(others).chain(closed);
    if matches!(scope, ClientScope::UsersOf(_)) {
        let addresses =
            |it: ChannelFacts| Vec::from_iter(it.channel.host_addresses().map(str::to_owned));
        return builder.only_addresses(all.flat_map(addresses));
    }
    builder.add_reads(&has_address, None);
    if !is_list {
        return builder.finish(all);
    }
    let mut all = Vec::from_iter(all);
    builder.add_denials(&all, &has_address);
    builder.add_contacts(&has_address);
    let limited = activity.rate_limited(now_ms).into_iter();
    let limited = limited.filter(|it| has_address(&it.identity.address));
    all.extend(limited.map(|channel| ChannelFacts { channel, ..ChannelFacts::default() }));
    builder.finish(all)
}

/// Reads the closed connections only after the iterators before this one have ended, so that a
/// connection that is closing now is not missed.
fn read_last<I: Iterator>(closed: impl FnOnce() -> I) -> impl Iterator<Item = I::Item> {
    std::iter::once_with(closed).flatten()
}

/// Returns the addresses of [`ClientScope::ClosedReaders`].
pub(crate) fn closed_readers(sources: ClientSources<'_>, within_ms: Option<u64>) -> NodeClients {
    let now_ms = clock::unix_ms();
    let since_ms = within_ms.map_or(0, |within_ms| now_ms.saturating_sub(within_ms));
    let mut closed = sources.activity.closed(now_ms);
    closed.retain(|it| {
        it.channel.last_ms >= since_ms && !it.history.configs.is_empty() && it.registered.is_empty()
    });
    let addresses = closed.iter().map(|it| it.channel.identity.address.clone());
    ReportBuilder::new(sources).only_addresses(addresses)
}

/// Like [`report`], with the config reads of the usage records, however old they are.
pub(crate) fn report_with_past_reads(
    sources: ClientSources<'_>,
    scope: &ClientScope,
) -> NodeClients {
    let mut report = report(sources, scope, None);
    let past_reads = report.past_reads.insert(Vec::new());
    match scope {
        ClientScope::At(addresses) => *past_reads = past_reads::select(sources.usage, addresses),
        ClientScope::UsersOf(keys) => {
            for key in keys.iter().filter_map(|it| GroupKey::from_record(it).ok()) {
                let (addresses, is_cut) = sources.usage.reader_addresses(&key);
                report.addresses.extend(addresses);
                report.is_cut |= is_cut;
            }
        }
        ClientScope::All | ClientScope::ClosedReaders | ClientScope::Channels(_) => {}
    }
    report
}

/// Returns the addresses at which the process of a channel can be found.
fn addresses_of(sources: ClientSources<'_>, id: u64) -> Vec<String> {
    if let Some(address) = sources.connections.address_of(id) {
        return vec![address];
    }
    let facts = sources.activity.closed_connection(id).or_else(|| sources.registrants.get(id));
    facts.iter().flat_map(|it| it.channel.host_addresses()).map(str::to_owned).collect()
}

/// Returns the channels at a few addresses, without visiting those at other addresses. Unlike
/// [`report`], it omits service lookups, older HTTP reads, and HTTP instances of unknown senders.
/// Of a channel's registrations, it has only as many as the join compares.
pub(crate) fn indexed_report(
    sources: ClientSources<'_>,
    addresses: &BTreeSet<String>,
) -> NodeClients {
    let ClientSources { node, activity, usage, .. } = sources;
    let now_ms = clock::unix_ms();
    let has_address = |address: &str| addresses.contains(&*ip::canonical(address));
    let polls = activity.poll_channels(node, Some(addresses));
    let mut keys: BTreeSet<_> =
        addresses.iter().flat_map(|it| usage.recent_http_reads(it)).collect();
    keys.extend(polls.iter().flat_map(|it| it.history.configs.keys()).cloned());
    let instances = sources.registrants.channels_at(node, addresses, now_ms);
    let closed = read_last(|| activity.closed_at(addresses, now_ms).map(Arc::unwrap_or_clone));
    let all = sources.connections.at(addresses).chain(polls).chain(instances).chain(closed);
    let mut builder = ReportBuilder::new(sources);
    builder.add_reads(&has_address, Some(&keys));
    let all = all.filter(|it| it.channel.host_addresses().any(has_address));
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
