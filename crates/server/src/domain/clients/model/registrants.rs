//! The channels of the instances that are registered over HTTP.

use std::borrow::Cow;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_core::ip;
use quorate_core::naming::{ChangeCause, ClientId, Instance, ServiceKey};
use quorate_raft::node::Node;

use super::facts::{ChannelFacts, FactSelector, FactStore, credential_id, registrant_id};
use super::report::{ChannelKind, ClientChannel};
use crate::auth::Caller;
use crate::auth::records::is_credential_valid;
use crate::domain::clients::client_identity::ClientIdentity;
use crate::domain::clients::sdk;
use crate::platform::clock;

/// The senders and the ends of the instances that are registered over HTTP.
#[derive(Debug, Default)]
pub(crate) struct HttpRegistrants {
    recorded: FactStore<16>,
    /// The owned instances without a record, at a change number of the registry. Only a scan of the
    /// whole registry finds them. They exist after a takeover or an eviction.
    unrecorded: Mutex<(u64, Arc<[OwnedInstance]>)>,
}

/// Returns the channel of an instance whose sender is unknown.
fn instance_channel(id: u64, service: &ServiceKey, ip: &str) -> ChannelFacts {
    let channel =
        ClientChannel::new(ChannelKind::Heartbeats, ClientIdentity::new(ip, "", "", ""), 0);
    let channel = ClientChannel { id, omits_name: true, ..channel };
    ChannelFacts { channel, registered: vec![service.clone()], ..ChannelFacts::default() }
}

impl HttpRegistrants {
    /// Records a registration, a deregistration, or that heartbeats have expired, been denied or resumed.
    pub(crate) fn record(
        &self,
        service: &ServiceKey,
        (ip, port): (&str, u16),
        cause: ChangeCause,
        sender: Option<(ClientIdentity, &Caller)>,
    ) {
        let id = registrant_id(&ClientId::for_address(ip, port), service);
        let now_ms = clock::unix_ms();
        let earlier = self.recorded.get(id).filter(|_| cause != ChangeCause::ClientRequest);
        let mut facts =
            earlier.map_or_else(|| instance_channel(id, service, ip), Arc::unwrap_or_clone);
        let channel = &mut facts.channel;
        if let Some((mut sender, caller)) =
            sender.filter(|(it, _)| channel.opened_ms == 0 && !sdk::is_operator_tool(&it.sdk))
        {
            channel.source =
                Some(std::mem::replace(&mut sender.address, channel.identity.address.clone()));
            channel.identity = sender;
            channel.credential = Some(credential_id(caller.identity().1));
            facts.credential = caller.local_credential().map(Box::from);
        }
        channel.last_ms = now_ms;
        channel.is_revoked = cause == ChangeCause::PermissionRevoked;
        channel.is_moved = channel.is_revoked;
        if cause == ChangeCause::ClientRequest {
            channel.opened_ms = now_ms;
        } else {
            channel.closed_ms = channel
                .closed_ms
                .or(Some(now_ms))
                .filter(|_| cause != ChangeCause::HeartbeatResumed);
        }
        if cause == ChangeCause::Deregistered {
            facts.history.deregister(service);
        }
        self.recorded.insert(id, facts);
    }

    /// Returns whether the credential that registered an instance is no longer valid, so that its
    /// heartbeats are denied.
    pub(crate) fn is_revoked(
        &self,
        node: &Node,
        service: &ServiceKey,
        (ip, port): (&str, u16),
    ) -> bool {
        let facts = self.recorded.get(registrant_id(&ClientId::for_address(ip, port), service));
        let Some(ChannelFacts { channel, credential: Some(id), .. }) = facts.as_deref() else {
            return false;
        };
        let user = &channel.identity.user;
        !node.store().with_state(|state| is_credential_valid(state, user, id, clock::unix_ms()))
    }

    pub(super) fn get(&self, id: u64) -> Option<Arc<ChannelFacts>> {
        self.recorded.get(id)
    }

    /// Returns the instances that this node owns, and those whose end it has seen.
    pub(super) fn channels(&self, node: &Node, now_ms: u64) -> impl Iterator<Item = ChannelFacts> {
        merge(self.recorded.all(now_ms), owned_instances(node), now_ms)
    }

    /// Returns the selected records, including those of instances that have moved to another node.
    pub(super) fn select(&self, now_ms: u64, select: FactSelector<'_>) -> Vec<Arc<ChannelFacts>> {
        self.recorded.select(now_ms, select).into_iter().map(|(_, it)| it).collect()
    }

    fn unrecorded(&self, node: &Node) -> Arc<[OwnedInstance]> {
        let change = node.naming().change();
        let mut known = self.unrecorded.lock();
        if known.0 != change {
            let owned = owned_instances(node).into_iter();
            *known = (change, owned.filter(|it| !self.has_record(it)).collect());
        }
        Arc::clone(&known.1)
    }

    fn has_record(&self, owned: &OwnedInstance) -> bool {
        self.recorded.get(registrant_id(&owned.client, &owned.service)).is_some()
    }

    /// Returns the addresses of the selected services' owned instances that have no record.
    pub(super) fn unrecorded_addresses(
        &self,
        node: &Node,
        select: impl Fn(&ServiceKey) -> bool,
    ) -> Vec<String> {
        let all = self.unrecorded(node);
        let selected = all.iter().filter(|it| select(&it.service));
        selected.filter_map(|it| Some(it.address()?.into_owned())).collect()
    }

    /// Returns the owned instances at these addresses that [`Self::channels_at`] omits.
    pub(super) fn unrecorded_at(
        &self,
        node: &Node,
        addresses: &BTreeSet<String>,
        now_ms: u64,
    ) -> impl Iterator<Item = ChannelFacts> + use<> {
        let all = self.unrecorded(node);
        let found = all.iter().filter(|owned| {
            owned.address().is_some_and(|it| addresses.contains(&*it)) && !self.has_record(owned)
        });
        merge(Vec::new(), found.cloned().collect(), now_ms)
    }

    /// Like [`Self::channels`], for the recorded instances and senders at these addresses.
    pub(super) fn channels_at(
        &self,
        node: &Node,
        addresses: &BTreeSet<String>,
        now_ms: u64,
    ) -> impl Iterator<Item = ChannelFacts> + use<> {
        let registry = node.naming();
        let recorded = self.recorded.at(addresses, now_ms);
        let ids: HashSet<_> = recorded.iter().map(|(id, _)| *id).collect();
        let services: BTreeSet<_> = recorded.iter().flat_map(|(_, it)| &it.registered).collect();
        let mut owned = Vec::new();
        for service in services {
            for (client, instances) in registry.publishers(service) {
                if ids.contains(&registrant_id(&client, service))
                    && registry.owner_set(service, &client) == Some(registry.local_set())
                {
                    owned.push(OwnedInstance { client, service: service.clone(), instances });
                }
            }
        }
        merge(recorded, owned, now_ms)
    }
}

/// The registry's record of an HTTP instance that this node owns.
#[derive(Debug, Clone)]
struct OwnedInstance {
    client: ClientId,
    service: ServiceKey,
    instances: Arc<[Instance]>,
}

impl OwnedInstance {
    fn address(&self) -> Option<Cow<'_, str>> {
        Some(ip::canonical(&self.instances.first()?.ip))
    }
}

fn owned_instances(node: &Node) -> Vec<OwnedInstance> {
    let local_set = node.naming().local_set();
    let is_owned = |client: &ClientId, set| set == local_set && client.uses_heartbeats();
    let owned = node.naming().published_by(is_owned).into_iter();
    owned
        .map(|(client, _, service, instances)| OwnedInstance { client, service, instances })
        .collect()
}

/// Returns the channels of the owned instances, and the other recorded channels that have ended.
fn merge(
    recorded: Vec<(u64, Arc<ChannelFacts>)>,
    owned: Vec<OwnedInstance>,
    now_ms: u64,
) -> impl Iterator<Item = ChannelFacts> {
    let mut recorded: HashMap<_, _> = recorded.into_iter().collect();
    let mut all = Vec::new();
    for OwnedInstance { client, service, instances } in owned {
        let Some(instance) = instances.first() else { continue };
        let id = registrant_id(&client, &service);
        let known = recorded.remove(&id).map(Arc::unwrap_or_clone);
        let mut facts = known.unwrap_or_else(|| instance_channel(id, &service, &instance.ip));
        if instance.healthy {
            facts.channel.closed_ms = None;
            facts.channel.last_ms = now_ms;
            facts.history.deregistered.clear();
        }
        all.push(facts);
    }
    let ended = recorded.into_values().filter(|it| it.channel.closed_ms.is_some());
    all.into_iter().chain(ended.map(Arc::unwrap_or_clone))
}
