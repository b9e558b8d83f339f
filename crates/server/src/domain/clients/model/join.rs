//! Joins channels into processes. It is a pure function, and the same for every viewer.
//!
//! SDKs send no process ID, and open separate connections for configs and naming. At each address:
//!
//! 1. A connection that resumes listening continues the one that closed.
//! 2. Each naming channel is paired with one config channel.
//! 3. The remaining channels, such as idle connections and requests, join the closest process.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use quorate_core::ip;

use super::process::{ClientProcess, ReportedChannel};
use super::report::ChannelKind;
use crate::domain::clients::client_identity::ClientIdentity;
use crate::domain::clients::frameworks::is_dubbo;
use crate::domain::clients::item::{ClientItemKind, ItemName};
use crate::domain::clients::sdk;

/// Time within which the exit of a process closes all of its connections.
const TOGETHER_MS: u64 = 500;
/// Time that a start, a shutdown or a reconnect can take.
pub(super) const TRANSITION_MS: u64 = 60_000;
/// Number of earlier and of later channels with which a channel is compared.
const NEIGHBORS: usize = 64;
/// Number of a channel's items that are compared.
pub(super) const MAX_ITEMS: usize = 64;
const OPEN: u64 = u64::MAX;

pub(crate) fn join(mut channels: Vec<ReportedChannel>) -> Vec<ClientProcess> {
    // A connection that closes during a query is reported twice, as is an instance that has moved.
    let mut seen = HashSet::new();
    channels.sort_by_key(|it| Reverse((it.closed_ms.is_some() && it.kind.is_grpc(), it.last_ms)));
    channels.retain(|it| it.id == 0 || seen.insert(it.id));
    let (instances, others): (Vec<_>, Vec<_>) =
        channels.into_iter().partition(|it| it.kind == ChannelKind::Heartbeats);
    let mut hosts = BTreeMap::<String, Vec<_>>::new();
    for it in others.into_iter().chain(instances) {
        // An instance at an address without clients can belong to the sender of its registration.
        let own = ip::canonical(&it.identity.address).into_owned();
        let sender = it.source.clone().filter(|_| !it.kind.is_grpc() && !hosts.contains_key(&own));
        hosts.entry(sender.unwrap_or(own)).or_default().push(it);
    }
    hosts.into_values().flat_map(join_host).collect()
}

fn join_host(channels: Vec<ReportedChannel>) -> Vec<ClientProcess> {
    let (persistent, mut channels): (Vec<_>, Vec<_>) =
        channels.into_iter().partition(|it| it.is_persistent);
    channels.sort_by_key(|it| (it.opened_ms, it.id));
    let mut links = ChannelLinks::default();
    let mut names = NameNumbers::default();
    let all = links.resume(names.describe(&channels));
    let instances = names.describe(persistent.get(..NEIGHBORS).unwrap_or(&persistent));
    links.pair(&all);
    links.attach(&all);
    let mut members = links.share(&all, &instances);
    for (index, mut channel) in channels.into_iter().enumerate() {
        channel.is_replaced = links.replaced.contains(&index);
        members.entry(links.root(index)).or_default().push(channel);
    }
    let process = |(root, all)| ClientProcess::new(all, links.ambiguous.contains(&root));
    members.into_iter().map(process).collect()
}

/// Numbers the users and names at one address. Each channel is compared with all of its neighbors, and
/// comparing their strings would take most of the time.
#[derive(Default)]
struct NameNumbers<'a>(HashMap<&'a str, usize>);

impl<'a> NameNumbers<'a> {
    fn number(&mut self, name: &'a str) -> usize {
        let next = self.0.len();
        *self.0.entry(name).or_insert(next)
    }

    fn describe(&mut self, channels: &'a [ReportedChannel]) -> Vec<ChannelTraits<'a>> {
        channels.iter().enumerate().map(|(index, it)| ChannelTraits::new(index, it, self)).collect()
    }
}

/// The user and the application name of a channel, by their [`NameNumbers`].
struct NumberedIdentity {
    user: usize,
    application: usize,
    /// Whether it can belong to a process with any user, or with any name.
    omits_user: bool,
    omits_name: bool,
    /// The name of its service, if it sent no application name.
    implied_name: Option<usize>,
}

impl NumberedIdentity {
    fn new<'a>(
        channel: &'a ReportedChannel,
        service: Option<&'a str>,
        names: &mut NameNumbers<'a>,
    ) -> Self {
        let ClientIdentity { user, application, .. } = &channel.identity;
        // A connection has no user until its first request, and an operator's instance has none.
        let may_lack_user = channel.uses.is_empty() || channel.kind == ChannelKind::Heartbeats;
        Self {
            user: names.number(user),
            application: names.number(application),
            omits_user: user.is_empty() && may_lack_user,
            omits_name: application.is_empty() && channel.omits_name,
            implied_name: service.filter(|_| application.is_empty()).map(|it| names.number(it)),
        }
    }

    fn may_be_named(&self, name: usize) -> bool {
        self.application == name || self.omits_name || self.implied_name == Some(name)
    }
}

/// The attributes of a channel that decide which process it belongs to.
struct ChannelTraits<'a> {
    index: usize,
    channel: &'a ReportedChannel,
    identity: NumberedIdentity,
    /// The close of the last connection that continues it, or [`OPEN`].
    closed_ms: u64,
    namespaces: BTreeSet<&'a str>,
    /// Its configs and the first service that it registers, without those of Dubbo.
    configs: BTreeSet<&'a ItemName>,
    service: Option<&'a str>,
    /// Whether it stands for a process, unlike requests and Dubbo's additional connections.
    is_primary: bool,
}

impl<'a> ChannelTraits<'a> {
    fn new(index: usize, channel: &'a ReportedChannel, names: &mut NameNumbers<'a>) -> Self {
        let items = || channel.uses.iter().take(MAX_ITEMS).map(|it| &it.0.name);
        let service = channel.services().filter(|it| !is_dubbo(it)).map(|it| &*it.name).min();
        let has_own_items = !channel.uses.is_empty() && !items().any(is_dubbo);
        Self {
            index,
            channel,
            identity: NumberedIdentity::new(channel, service, names),
            closed_ms: channel.closed_ms.unwrap_or(OPEN),
            namespaces: items().map(|it| &*it.namespace).collect(),
            configs: items()
                .filter(|it| it.kind == ClientItemKind::Config && !is_dubbo(it))
                .collect(),
            service,
            is_primary: (channel.is_open() || channel.closed_ms.is_some())
                && (service.is_some() || has_own_items),
        }
    }

    fn is_idle(&self) -> bool {
        self.channel.uses.is_empty()
    }

    fn is_instance(&self) -> bool {
        self.channel.kind == ChannelKind::Heartbeats
    }

    fn opening_gap(&self, other: &Self) -> u64 {
        self.channel.opened_ms.abs_diff(other.channel.opened_ms)
    }

    fn closing_gap(&self, other: &Self) -> u64 {
        self.closed_ms.abs_diff(other.closed_ms)
    }

    /// Returns whether the application or service of one is the other's application or data ID.
    fn shares_name(&self, other: &Self) -> bool {
        [(self, other), (other, self)].into_iter().any(|(one, other)| {
            let names = one.service.into_iter().chain([&*one.channel.identity.application]);
            names.filter(|it| !it.is_empty()).any(|name| {
                let mut endings = other.configs.iter().filter_map(|it| it.name.strip_prefix(name));
                name == other.channel.identity.application
                    || endings.any(|it| it.is_empty() || it.starts_with(['.', '-']))
            })
        })
    }

    /// Returns whether the users and the application names can be those of one process.
    fn shares_identity(&self, other: &Self) -> bool {
        let one = &self.identity;
        let two = &other.identity;
        (one.user == two.user || one.omits_user || two.omits_user)
            && (one.may_be_named(two.application) || two.may_be_named(one.application))
    }

    /// Returns whether no fact shows that the channels belong to different processes.
    fn is_compatible(&self, other: &Self) -> bool {
        let either = |test: fn(&Self) -> bool| test(self) || test(other);
        let one = &self.channel.identity;
        let two = &other.channel.identity;
        // Java 1.x sends the JDK's version with config requests, and any process can use plain HTTP.
        let has_sdk = || {
            let language = sdk::language(&one.sdk);
            one.sdk == two.sdk
                || either(|it| !it.channel.kind.is_grpc() && !sdk::is_sdk(&it.channel.identity.sdk))
                    && (either(Self::is_instance) && one.address == two.address
                        || self.shares_name(other)
                        || !either(|it| it.channel.kind.is_grpc())
                            && !language.is_empty()
                            && language == sdk::language(&two.sdk))
        };
        let has_namespace = || {
            !self.namespaces.is_disjoint(&other.namespaces)
                || either(Self::is_idle)
                || !one.user.is_empty() && one.user == two.user && either(|it| !it.is_primary)
                || self.shares_name(other)
        };
        self.shares_identity(other)
            && self.channel.opened_ms <= other.closed_ms
            && other.channel.opened_ms <= self.closed_ms
            && !either(|it| it.channel.kind == ChannelKind::Login)
            && has_sdk()
            && has_namespace()
    }

    /// Rates this naming channel as the partner of a config channel.
    fn rate(&self, config: &Self) -> Option<(PairDoubts, u64)> {
        self.is_compatible(config).then_some(())?;
        let gap = self.opening_gap(config);
        let lacks_name = !self.shares_name(config);
        // A process usually reads its configs before it registers.
        let is_start = config.channel.kind.is_grpc() && !config.channel.is_resumed;
        let is_early = is_start && (1..config.channel.opened_ms).contains(&self.channel.opened_ms);
        let is_apart = self.closing_gap(config) > TRANSITION_MS;
        let doubts = [
            self.closed_ms == OPEN || self.closing_gap(config) > TOGETHER_MS,
            lacks_name,
            config.is_idle() || self.service.is_none(),
            is_apart || is_early || gap > TRANSITION_MS,
        ];
        let has_outlived = self.channel.last_ms.saturating_sub(config.closed_ms) > TRANSITION_MS;
        let is_stranger =
            !self.is_instance() && (has_outlived || lacks_name && is_early && gap > TRANSITION_MS);
        (!is_stranger).then_some((doubts, if is_early { TOGETHER_MS + 10 * gap } else { gap }))
    }
}

/// The reasons against a pair, strongest first: the channels did not close together, share no name,
/// have nothing to pair, or have different lifetimes.
type PairDoubts = [bool; 4];

/// Returns the entries around the point at which `is_before` becomes false.
fn around<T>(sorted: &[T], is_before: impl Fn(&T) -> bool) -> impl Iterator<Item = &T> {
    let start = sorted.partition_point(is_before).saturating_sub(NEIGHBORS);
    sorted.iter().skip(start).take(2 * NEIGHBORS)
}

/// The decisions about the channels at one address, by their indexes.
#[derive(Default)]
struct ChannelLinks {
    parents: BTreeMap<usize, usize>,
    replaced: BTreeSet<usize>,
    ambiguous: BTreeSet<usize>,
}

impl ChannelLinks {
    fn root(&self, mut index: usize) -> usize {
        while let Some(parent) = self.parents.get(&index) {
            index = *parent;
        }
        index
    }

    fn link(&mut self, channel: &ChannelTraits<'_>, host: &ChannelTraits<'_>) {
        let root = self.root(host.index);
        if root != channel.index {
            self.parents.insert(channel.index, root);
        }
    }

    /// Links reconnects, and returns the first connection of each series and all other channels.
    fn resume<'a>(&mut self, mut all: Vec<ChannelTraits<'a>>) -> Vec<ChannelTraits<'a>> {
        let mut closed: Vec<_> = all.iter().filter(|it| it.closed_ms != OPEN).collect();
        closed.sort_by_key(|it| it.closed_ms);
        let mut ends = BTreeMap::new();
        for next in all.iter().filter(|it| it.channel.is_resumed && it.channel.kind.is_grpc()) {
            let opened_ms = next.channel.opened_ms;
            let earlier = around(&closed, |it| it.closed_ms < opened_ms).filter(|it| {
                // A connection that was still in use after the other one opened is a neighbor's.
                it.index < next.index
                    && it.channel.active_ms.unwrap_or(it.closed_ms) <= opened_ms + TOGETHER_MS
                    && it.closed_ms.abs_diff(opened_ms) <= TRANSITION_MS
                    && it.channel.identity == next.channel.identity
                    && !self.replaced.contains(&it.index)
                    && it.channel.allowed().any(|(item, used, _)| {
                        used.has_listened()
                            && next.channel.allowed().take(MAX_ITEMS).any(|it| it.0 == item)
                    })
            });
            if let Some(earlier) = earlier.min_by_key(|it| it.closed_ms.abs_diff(opened_ms)) {
                self.replaced.insert(earlier.index);
                self.link(next, earlier);
                ends.insert(self.root(next.index), next.closed_ms);
            }
        }
        all.retain_mut(|it| {
            it.closed_ms = ends.get(&it.index).copied().unwrap_or(it.closed_ms);
            !self.parents.contains_key(&it.index)
        });
        all
    }

    fn pair(&mut self, all: &[ChannelTraits<'_>]) {
        // An application without configs can still send its name on an idle config connection.
        let is_config = |it: &&ChannelTraits<'_>| {
            it.is_primary && !it.configs.is_empty() && it.service.is_none()
                || it.is_idle()
                    && it.channel.kind.is_grpc()
                    && !it.channel.identity.application.is_empty()
        };
        let configs: Vec<_> = all.iter().filter(is_config).collect();
        let mut rated = Vec::new();
        let mut rivals = BTreeMap::<_, usize>::new();
        for naming in all.iter().filter(|it| it.is_primary && it.configs.is_empty()) {
            for config in around(&configs, |it| it.index < naming.index) {
                let Some(rating) = naming.rate(config) else { continue };
                *rivals.entry((naming.index, rating.0)).or_default() += 1;
                rated.push((rating, naming, *config));
            }
        }
        rated.sort_by_key(|(rating, ..)| *rating);
        let mut partners = BTreeMap::new();
        let mut replicas = BTreeMap::<_, [Vec<_>; 2]>::new();
        for &((doubts, _), naming, config) in &rated {
            if self.parents.contains_key(&naming.index) || partners.contains_key(&config.index) {
                continue;
            }
            self.link(naming, config);
            partners.insert(config.index, naming);
            let has_crashed_alone =
                naming.closed_ms != OPEN && config.closed_ms == OPEN && !naming.is_instance();
            let has_rival = rivals.get(&(naming.index, doubts)) > Some(&1);
            if (has_rival || has_crashed_alone) && !naming.shares_name(config) {
                self.ambiguous.insert(config.index);
            }
            if naming.closed_ms.min(config.closed_ms) == OPEN
                && naming.opening_gap(config) <= TRANSITION_MS
            {
                let program = (&config.channel.identity, &config.configs, naming.service);
                let [namings, configs] = replicas.entry(program).or_default();
                namings.push(naming.index);
                configs.push(config.index);
            }
        }
        // Identical processes register in the order in which they started.
        for [mut namings, mut configs] in replicas.into_values() {
            namings.sort_unstable();
            configs.sort_unstable();
            self.parents.extend(namings.into_iter().zip(configs));
        }
        // A naming connection can reconnect on its own.
        for (_, naming, config) in rated {
            let is_reconnect = partners.get(&config.index).is_some_and(|it| {
                it.service == naming.service
                    && it.closed_ms.min(naming.closed_ms).saturating_add(TOGETHER_MS)
                        < config.closed_ms
            });
            if is_reconnect && !self.parents.contains_key(&naming.index) {
                self.link(naming, config);
            }
        }
    }

    fn attach(&mut self, all: &[ChannelTraits<'_>]) {
        let paired = all.iter().filter_map(|it| Some([it.index, *self.parents.get(&it.index)?]));
        let paired: BTreeSet<_> = paired.flatten().collect();
        for channel in all.iter().filter(|it| it.service.is_none() && !paired.contains(&it.index)) {
            let near = || around(all, |it| it.index < channel.index);
            let is_grpc = channel.channel.kind.is_grpc();
            let hosts = near().filter(|host| {
                let is_host = if channel.is_primary {
                    // A library such as Sentinel opens a connection of its own.
                    host.service.is_some() && channel.opening_gap(host) <= TRANSITION_MS
                } else {
                    host.is_primary
                        || host.index < channel.index && (channel.is_idle() || !host.is_idle())
                };
                is_host
                    && (!is_grpc || channel.closing_gap(host) <= TRANSITION_MS)
                    && channel.is_compatible(host)
            });
            let mut hosts: Vec<_> = hosts.collect();
            // The channel must fit the whole process, which has one connection for each config.
            let conflicts = near().filter(|it| {
                let is_twin = (is_grpc || channel.is_primary)
                    && it.channel.kind != ChannelKind::HttpRequests
                    && !it.configs.is_disjoint(&channel.configs);
                is_twin || !channel.shares_identity(it)
            });
            if !hosts.is_empty() {
                let conflicts: BTreeSet<_> = conflicts.map(|it| self.root(it.index)).collect();
                hosts.retain(|it| !conflicts.contains(&self.root(it.index)));
            }
            let services: BTreeSet<_> = hosts.iter().filter_map(|it| it.service).collect();
            if services.len() > 1 {
                hosts.retain(|it| {
                    !channel.is_primary && !it.is_instance() || channel.shares_name(it)
                });
            }
            let closest = hosts.into_iter().min_by_key(|it| {
                (
                    !channel.shares_name(it),
                    channel.closing_gap(it) > TOGETHER_MS && is_grpc,
                    !it.is_primary,
                    it.closed_ms != OPEN,
                    channel.opening_gap(it),
                )
            });
            if let Some(host) = closest {
                self.link(channel, host);
            }
        }
    }

    /// Returns the persistent instances of each process. They have no client and outlive it, so they
    /// need a matching name, or an address with one user and one service.
    fn share(
        &self,
        all: &[ChannelTraits<'_>],
        instances: &[ChannelTraits<'_>],
    ) -> BTreeMap<usize, Vec<ReportedChannel>> {
        let users: BTreeSet<_> =
            all.iter().filter(|it| !it.is_idle()).map(|it| &it.channel.identity.user).collect();
        let registrants: BTreeSet<_> =
            all.iter().filter(|it| it.service.is_some()).map(|it| self.root(it.index)).collect();
        let mut shared = BTreeMap::new();
        for channel in all.iter().filter(|it| !registrants.contains(&self.root(it.index))) {
            let mut own: Vec<_> = instances
                .iter()
                .filter(|it| !it.namespaces.is_disjoint(&channel.namespaces))
                .collect();
            let is_sole = users.len() == 1
                && own
                    .iter()
                    .all(|it| own.first().is_some_and(|first| first.service == it.service));
            own.retain(|it| is_sole || it.shares_name(channel));
            // A connection that has only read can be a job or a failed start.
            let has_started = !channel.channel.kind.is_grpc()
                || channel.configs.is_empty()
                || channel.channel.allowed().any(|it| it.1.has_listened());
            if has_started && !own.is_empty() {
                shared.insert(
                    self.root(channel.index),
                    own.iter().map(|it| it.channel.clone()).collect(),
                );
            }
        }
        shared
    }
}

#[cfg(test)]
mod tests;
