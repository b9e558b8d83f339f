//! A process with its channels: its name, its services, the content that it holds, and its end.

use std::collections::BTreeSet;
use std::ops::Deref;
use std::sync::Arc;

use quorate_core::content::Md5;
use quorate_core::naming::ServiceKey;

use super::activity::POLL_GAP_MS;
use super::report::{ChannelKind, ClientChannel, ItemUse, ReportedItem, short_hash};
use crate::auth::{Action, Caller};
use crate::domain::clients::application::Application;
use crate::domain::clients::client_identity::{ClientIdentity, NameSource};
use crate::domain::clients::config_client::{ClientEnd, ConfigClient, EndKind, HeldContent};
use crate::domain::clients::frameworks::is_dubbo;
use crate::domain::clients::item::{ClientItemKind, ItemName, ItemRelation, ItemStatus};
use crate::domain::clients::sdk;

/// A channel from any node's report.
#[derive(Debug, Clone, Default)]
pub(crate) struct ReportedChannel {
    pub(crate) channel: ClientChannel,
    pub(crate) node: Arc<str>,
    pub(crate) uses: Arc<[(Arc<ReportedItem>, ItemUse)]>,
    /// Whether a later connection has resumed its listeners.
    pub(crate) is_replaced: bool,
}

impl Deref for ReportedChannel {
    type Target = ClientChannel;

    fn deref(&self) -> &ClientChannel {
        &self.channel
    }
}

impl ReportedChannel {
    /// Iterates over the uses that were not denied, each with the time of its first read.
    pub(crate) fn allowed(&self) -> impl Iterator<Item = (&ItemName, &ItemUse, Option<u64>)> {
        let since = |at: usize| self.since_ms.get(at).copied().filter(|ms| *ms > 0);
        let all = self.uses.iter().enumerate().map(move |(at, it)| (&it.0.name, &it.1, since(at)));
        all.filter(|(_, used, _)| used.status != ItemStatus::Denied)
    }

    pub(crate) fn has_configs(&self) -> bool {
        self.allowed().any(|(item, ..)| item.kind == ClientItemKind::Config)
    }

    /// Iterates over the services that it registers or has registered.
    pub(crate) fn services(&self) -> impl Iterator<Item = &ItemName> {
        self.allowed().filter(|it| it.1.relation == ItemRelation::Registers).map(|it| it.0)
    }
}

/// One run of a program.
#[derive(Debug, Default)]
pub(crate) struct ClientProcess {
    pub(crate) identity: ClientIdentity,
    pub(crate) channels: Vec<ReportedChannel>,
    /// Whether its config connection could as well be that of a neighbor.
    pub(crate) is_ambiguous: bool,
}

impl ClientProcess {
    pub(super) fn new(mut channels: Vec<ReportedChannel>, is_ambiguous: bool) -> Self {
        channels
            .sort_by_key(|it| (it.kind == ChannelKind::Heartbeats, !sdk::is_sdk(&it.identity.sdk)));
        let first = |attribute: fn(&ClientIdentity) -> &String| {
            let mut all = channels.iter().map(|it| attribute(&it.identity));
            all.find(|it| !it.is_empty()).cloned().unwrap_or_default()
        };
        let identity = ClientIdentity {
            address: quorate_core::ip::canonical(&first(|it| &it.address)).into_owned(),
            application: first(|it| &it.application),
            user: first(|it| &it.user),
            sdk: first(|it| &it.sdk),
        };
        Self { identity, channels, is_ambiguous }
    }

    /// Returns the services that it registers or has registered. The first one names it.
    pub(crate) fn services(&self) -> Vec<ServiceKey> {
        let all = self.channels.iter().flat_map(ReportedChannel::services);
        let sorted: BTreeSet<_> = all.map(|it| (it.name.contains(':'), &it.name, it)).collect();
        sorted.into_iter().filter_map(|(.., it)| it.service_key()).collect()
    }

    pub(crate) fn name(&self, viewer: &Caller) -> (&str, NameSource) {
        let all = self.channels.iter().flat_map(ReportedChannel::services);
        self.identity.name(all.filter(|it| viewer.can(*it, Action::Read)).map(|it| &*it.name))
    }

    /// Returns the ID that all runs of its application at its address share.
    pub(crate) fn client_id(&self) -> String {
        let ClientIdentity { address, application, user, sdk } = &self.identity;
        let label = if !application.is_empty() {
            String::new()
        } else if let Some(service) = self.services().first() {
            service.as_str().to_owned()
        } else {
            let connections = self.channels.iter().filter(|it| it.kind.is_grpc());
            let watched =
                connections.flat_map(ReportedChannel::allowed).filter(|(item, used, _)| {
                    !is_dubbo(item) && (used.relation != ItemRelation::Reads || used.has_listened())
                });
            let names: BTreeSet<_> = watched.map(|it| it.0.to_string()).collect();
            names.into_iter().collect()
        };
        short_hash(address) + &short_hash(&[&**application, user, sdk, &label].join("\0"))
    }

    pub(crate) fn started_ms(&self) -> Option<u64> {
        self.channels.iter().map(|it| it.opened_ms).filter(|ms| *ms > 0).min()
    }

    /// Returns the end of its last connection, or else that of its instances.
    pub(crate) fn end(&self) -> Option<ClientEnd> {
        let all = self.channels.iter().filter(|it| !it.is_persistent);
        self.end_of(all.max_by_key(|it| (it.is_open(), it.closed_ms))?)
    }

    /// Returns the time at which a revoked credential closed its last connection, unless it has
    /// authenticated again since. The process usually keeps running.
    pub(crate) fn revoked_ms(&self) -> Option<u64> {
        let revoked = self.channels.iter().filter(|it| it.is_revoked);
        let revoked_ms = revoked.filter_map(|it| it.closed_ms).max()?;
        let mut later = self.channels.iter().filter(|it| it.opened_ms >= revoked_ms);
        later.all(|it| it.identity.user.is_empty()).then_some(revoked_ms)
    }

    fn end_of(&self, channel: &ReportedChannel) -> Option<ClientEnd> {
        let registrants = self.channels.iter().filter(|it| it.services().next().is_some());
        let last =
            registrants.max_by_key(|it| it.deregistered_ms.or(it.closed_ms).unwrap_or(u64::MAX));
        let deregistered = last.and_then(|it| it.deregistered_ms);
        let is_moved = last.is_some_and(|it| it.is_moved);
        let (kind, time_ms) = match (deregistered, channel.closed_ms) {
            (Some(at), Some(closed)) if at <= closed => (EndKind::Deregistered, at),
            (_, Some(closed)) if channel.is_revoked => (EndKind::Revoked, closed),
            (_, Some(closed)) if channel.is_moved => (EndKind::Moved, closed),
            (_, Some(closed)) if channel.is_replaced => (EndKind::Replaced, closed),
            (Some(at), _) => (EndKind::Deregistered, at),
            (None, _) if last.is_some_and(|it| it.is_revoked) => {
                (EndKind::Revoked, last?.closed_ms?)
            }
            (None, Some(closed)) if is_moved => (EndKind::Moved, closed),
            (None, Some(closed)) if last.is_some() => (EndKind::ConnectionLost, closed),
            (None, Some(closed)) => (EndKind::NeverRegistered, closed),
            (None, None) => (EndKind::ConnectionLost, last?.closed_ms.filter(|_| !is_moved)?),
        };
        Some(ClientEnd { kind, time_ms })
    }

    /// Returns whether it listens to a config. An HTTP client counts for `POLL_GAP_MS` after its last
    /// long poll began, because the node holds no poll while the client fetches a change or polls again.
    pub(super) fn listens_to(&self, config: &ItemName, now_ms: u64) -> bool {
        let has_polled_recently = |channel: &ReportedChannel| {
            channel.kind == ChannelKind::HttpRequests
                && now_ms < channel.last_ms + POLL_GAP_MS
                && channel.allowed().any(|(item, used, _)| item == config && used.has_listened())
        };
        let clients = self.clients_of(config, false);
        clients.iter().any(|it| it.has_listened && it.end.is_none())
            || self.end().is_none() && self.channels.iter().any(has_polled_recently)
    }

    /// Returns a client for each connection or long poll that has used a config.
    pub(crate) fn clients_of(&self, config: &ItemName, uses_names: bool) -> Vec<ConfigClient> {
        let users = self.channels.iter().filter_map(|channel| {
            let (_, used, since_ms) = channel.allowed().find(|it| it.0 == config)?;
            Some((channel, used, since_ms))
        });
        let (mut users, requests): (Vec<_>, Vec<_>) =
            users.partition(|(it, ..)| it.is_open() || it.closed_ms.is_some());
        // Only the end of its instance shows that an HTTP client is not just between two polls.
        if users.is_empty() && requests.iter().any(|it| it.1.has_listened()) && self.end().is_some()
        {
            users.extend(requests.iter().max_by_key(|it| it.2.unwrap_or(it.0.last_ms)));
        }
        let describe = |(channel, used, since_ms): (&ReportedChannel, &ItemUse, Option<u64>)| {
            let services = self.services();
            let name = &self.identity.application;
            let application =
                match services.iter().min_by_key(|it| it.namespace() != config.namespace) {
                    _ if uses_names && !name.is_empty() => Application::Named(name.clone()),
                    Some(service) => Application::Service(service.clone()),
                    None => Application::Unnamed,
                };
            let is_grpc = channel.kind.is_grpc();
            let mut instances = Vec::new();
            for instance in self.channels.iter().flat_map(|it| &it.instances) {
                if channel.is_open() && !instances.contains(instance) {
                    instances.push(instance.clone());
                }
            }
            let reads = requests.iter().filter(|it| !is_grpc && it.1.held.md5 == used.held.md5);
            let since_ms = since_ms.or_else(|| reads.filter_map(|it| it.2).min());
            let is_initial = used.held.is_initial;
            ConfigClient {
                identity: channel.identity.clone(),
                application,
                connection: is_grpc.then_some(channel.id),
                connected_ms: is_grpc.then_some(channel.opened_ms),
                has_listened: !is_grpc || used.has_listened(),
                content: used.held.md5.map(|md5| HeldContent {
                    md5: Md5(md5),
                    since_ms,
                    is_initial,
                }),
                has_registered: !services.is_empty(),
                services,
                instances,
                end: self.end_of(channel),
            }
        };
        users.into_iter().map(describe).collect()
    }
}
