//! The config reads that only the usage records know: those over HTTP, and those on a connection
//! that is gone. A record names a client but no process, so [`assign`] finds the process.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use quorate_core::ip;
use quorate_core::key::GroupKey;
use quorate_core::store::State;

use super::facts::connection_id;
use super::process::{ClientProcess, ReportedChannel};
use super::report::{PastRead, PastReader, PastReads};
use crate::domain::clients::item::ItemName;
use crate::domain::clients::sdk;
use crate::domain::clients::signature::{NameBits, NameProbe};
use crate::domain::clients::usage::{ReadProtocol, Usage};

/// Returns this node's recorded reads from some addresses. The usage table bounds their size.
/// Blocking.
pub(super) fn select(usage: &Usage, addresses: &BTreeSet<String>) -> Vec<PastReads> {
    let mut all = HashMap::<_, Vec<_>>::new();
    let probe = NameProbe::new(addresses);
    let has_address = |_: &GroupKey, readers: &NameBits| probe.may_match(readers);
    usage.configs.visit_selected(0, has_address, |key, read| {
        if !addresses.contains(&*ip::canonical(&read.client.address)) {
            return;
        }
        let reader = PastReader {
            client: read.client.clone(),
            is_grpc: read.protocol == ReadProtocol::Grpc,
            connection: Some(&*read.connection).filter(|it| !it.is_empty()).map(connection_id),
            services: read.services.clone(),
        };
        let config = key.as_str().to_owned();
        let read = PastRead { config, revision: read.revision, last_ms: read.last_ms };
        all.entry(reader).or_default().push(read);
    });
    all.into_iter().map(|(reader, reads)| PastReads { reader, reads }).collect()
}

/// Returns the selected addresses whose last recorded read of a config is not that of its regular
/// version. Only there can a past read make a client outdated. Blocking.
pub(super) fn outdated_addresses(
    usage: &Usage,
    state: &State,
    probe: &NameProbe,
    has_address: &dyn Fn(&str) -> bool,
) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    // The reads of one config are adjacent, so a single entry saves most lookups.
    let mut current: Option<(GroupKey, Option<u64>)> = None;
    let may_match = |_: &GroupKey, readers: &NameBits| probe.may_match(readers);
    usage.configs.visit_selected(0, may_match, |key, read| {
        current.take_if(|(other, _)| other != key);
        let (_, revision) = current.get_or_insert_with(|| {
            (key.clone(), state.config(key).map(|it| it.modify_revision().0))
        });
        if read.revision != *revision && has_address(&read.client.address) {
            found.insert(ip::canonical(&read.client.address).into_owned());
        }
    });
    found
}

impl PastRead {
    pub(super) fn item(&self) -> Option<ItemName> {
        GroupKey::from_record(&self.config).ok().map(|key| ItemName::new(&key))
    }
}

/// Returns those of `addresses` at which a running process can hold a config that its open connections
/// do not know of.
pub(crate) fn affected_addresses(
    processes: &[ClientProcess],
    addresses: &BTreeSet<String>,
) -> Vec<String> {
    let present = processes.iter().filter(|it| addresses.contains(&it.identity.address));
    let affected = present.filter(|it| {
        it.end().is_none() && !first_connection(it).is_some_and(|first| first.is_open())
    });
    affected.map(|it| it.identity.address.clone()).collect()
}

/// A recorded read of a process.
#[derive(Clone, Copy)]
pub(crate) struct AssignedRead<'a> {
    pub(crate) read: &'a PastRead,
    /// Whether a replica at the same address may have made it, and this process an earlier one.
    pub(crate) is_shared: bool,
}

/// The recorded reads of the running processes.
#[derive(Default)]
pub(crate) struct AssignedReads<'a> {
    /// The reads by the index of their process.
    pub(crate) by_process: HashMap<usize, Vec<AssignedRead<'a>>>,
    /// The configs that one of several clients at an address may hold without listening.
    pub(crate) ambiguous: BTreeSet<ItemName>,
}

/// Finds the running process that made each read. The reads of other clients are left out.
pub(crate) fn assign<'a>(running: &[&ClientProcess], all: &'a [PastReads]) -> AssignedReads<'a> {
    let mut by_address = HashMap::<_, Vec<_>>::new();
    let mut by_connection = HashMap::new();
    for (index, process) in running.iter().copied().enumerate() {
        by_address.entry(&*process.identity.address).or_default().push((index, process));
        by_connection.extend(process.channels.iter().map(|it| (it.id, (index, it.is_open()))));
    }
    let mut assigned = AssignedReads::default();
    for PastReads { reader, reads } in all {
        if let Some(&(index, is_open)) = reader.connection.and_then(|it| by_connection.get(&it)) {
            // An open connection reports its own reads.
            let own = reads.iter().filter(|_| !is_open);
            let own = own.map(|read| AssignedRead { read, is_shared: false });
            assigned.by_process.entry(index).or_default().extend(own);
            continue;
        }
        let neighbors = by_address.get(&*ip::canonical(&reader.client.address));
        let mut by_rank = BTreeMap::<_, Vec<_>>::new();
        for &(index, process) in neighbors.into_iter().flatten() {
            if let Some(rank) = rank(process, reader, reads) {
                by_rank.entry(rank).or_default().push((index, process));
            }
        }
        let Some((_, best)) = by_rank.pop_last() else { continue };
        // Replicas at one address have one client ID, and read the same configs.
        if best.iter().map(|(_, it)| it.client_id()).collect::<BTreeSet<_>>().len() > 1 {
            let listened: BTreeSet<_> = best.iter().flat_map(|(_, it)| listened(it)).collect();
            let items = reads.iter().filter_map(PastRead::item);
            assigned.ambiguous.extend(items.filter(|it| !listened.contains(it)));
            continue;
        }
        // Replicas share a record, which has only the revision that the last of them read.
        let namesakes =
            by_rank.values().flatten().filter(|_| !reader.client.application.is_empty());
        let replicas: Vec<_> = best.iter().chain(namesakes).collect();
        let has_replicas = replicas.len() > 1;
        if has_replicas {
            assigned.ambiguous.extend(replicas.iter().flat_map(|(_, it)| unheard(it, reads)));
        }
        for (index, process) in best {
            // An earlier read is that of an earlier run.
            let first = first_connection(process).filter(|_| reader.is_grpc);
            let own =
                reads.iter().filter(|it| first.is_none_or(|first| first.opened_ms <= it.last_ms));
            // The process's own later reads are on its open connections, which report them.
            let connected_ms = last_connected_ms(process).filter(|_| reader.is_grpc);
            let own = own.map(|read| AssignedRead {
                read,
                is_shared: has_replicas || connected_ms.is_some_and(|ms| ms < read.last_ms),
            });
            assigned.by_process.entry(index).or_default().extend(own);
        }
    }
    assigned
}

/// Returns the number of read configs that a process listens to, or `None` if a fact shows that the
/// reader is another program.
fn rank(process: &ClientProcess, reader: &PastReader, reads: &[PastRead]) -> Option<usize> {
    // A process that still has its first connection has made all of its gRPC reads there.
    if reader.is_grpc && first_connection(process).is_some_and(|it| it.is_open())
        || !process.channels.iter().any(|channel| is_same_client(channel, reader))
    {
        return None;
    }
    let listened: BTreeSet<_> = listened(process).collect();
    let shared = reads.iter().filter_map(PastRead::item).filter(|it| listened.contains(it)).count();
    let is_own = if !reader.client.application.is_empty() {
        true
    } else if reader.services.is_empty() {
        // A process reads the configs that it listens to, unlike a job at the same address.
        reader.connection.is_none() || shared > 0 || listened.is_empty()
    } else {
        let services = process.services();
        let is_reconnecting = services.is_empty() && shared > 0 && shared == listened.len();
        is_reconnecting || services.iter().any(|it| reader.services.contains(it))
    };
    is_own.then_some(shared)
}

/// Returns whether a connection, a long poll or an instance can belong to the sender of a read.
fn is_same_client(channel: &ReportedChannel, reader: &PastReader) -> bool {
    let own = &channel.identity;
    let sender = &reader.client;
    let is_lasting = channel.is_open() || channel.allowed().any(|it| it.1.has_listened());
    // A connection has no user until its first request.
    let has_user = own.user == sender.user || own.user.is_empty() && channel.uses.is_empty();
    let is_same_program = if reader.is_grpc {
        channel.kind.is_grpc() && own.sdk == sender.sdk && own.application == sender.application
    } else if !own.application.is_empty() && !sender.application.is_empty() {
        own.application == sender.application
    } else {
        // Java 1.x sends its SDK's version only with naming requests.
        let language = sdk::language(&sender.sdk);
        let has_language = !language.is_empty() && language == sdk::language(&own.sdk);
        !channel.kind.is_grpc() && (own.sdk == sender.sdk || has_language)
    };
    is_lasting && has_user && is_same_program
}

/// Returns the connection on which a process read its configs at its start, if a node still knows it.
fn first_connection(process: &ClientProcess) -> Option<&ReportedChannel> {
    let connections = process.channels.iter().filter(|it| it.kind.is_grpc() && it.has_configs());
    let oldest = connections.min_by_key(|it| it.opened_ms)?;
    let has_read = oldest.allowed().any(|(_, _, since_ms)| since_ms.is_some());
    (has_read && !oldest.is_resumed).then_some(oldest)
}

/// Returns the time at which a process opened the newest of its open connections that have configs.
fn last_connected_ms(process: &ClientProcess) -> Option<u64> {
    let open = process.channels.iter().filter(|it| it.is_open() && it.kind.is_grpc());
    open.filter(|it| it.has_configs()).map(|it| it.opened_ms).max()
}

/// Iterates over the existing configs that a process listens to.
fn listened(process: &ClientProcess) -> impl Iterator<Item = &ItemName> {
    let uses = process.channels.iter().flat_map(ReportedChannel::allowed);
    uses.filter(|(_, used, _)| used.has_listened() && used.held.md5.is_some()).map(|it| it.0)
}

/// Iterates over the configs whose content was read, and to which a process does not listen.
fn unheard(process: &ClientProcess, reads: &[PastRead]) -> impl Iterator<Item = ItemName> {
    let listened: BTreeSet<_> = listened(process).collect();
    let items = reads.iter().filter(|it| it.revision.is_some()).filter_map(PastRead::item);
    items.filter(move |it| !listened.contains(it))
}
