//! The three simulated Quorate nodes: which are running, and what they know about each address.

use std::collections::BTreeMap;

use quorate_core::naming::registry::node_records::SetId;

use super::channels::AddressChannels;
use super::scenario::FleetRandom;
use super::survey::AddressSurvey;

#[derive(Debug, Clone, Copy)]
struct SimulatedNode {
    /// Its ID and its epoch, which a restart increases.
    run: SetId,
    down_until: u64,
}

#[derive(Debug, Default)]
struct KnownAddress {
    channels: AddressChannels,
    /// The latest survey, unless a request has arrived since. Most addresses rarely change, and
    /// joining all of them for every sample would take most of the simulation's time.
    survey: Option<AddressSurvey>,
}

#[derive(Debug)]
pub(super) struct SimulatedNodes {
    /// The time in seconds.
    pub(super) now: u64,
    /// Chooses the nodes, IDs and delays of the clients' requests.
    pub(super) random: FleetRandom,
    nodes: [SimulatedNode; 3],
    addresses: BTreeMap<String, KnownAddress>,
}

impl SimulatedNodes {
    pub(super) fn new(random: FleetRandom) -> Self {
        let node = |node| SimulatedNode { run: SetId { node, epoch: 1 }, down_until: 0 };
        Self { now: 0, random, nodes: [1, 2, 3].map(node), addresses: BTreeMap::new() }
    }

    pub(super) fn running(&self) -> impl Iterator<Item = SetId> {
        self.nodes.iter().filter(|it| it.down_until <= self.now).map(|it| it.run)
    }

    /// Returns whether a node has not stopped since a client chose it.
    pub(super) fn is_running(&self, run: SetId) -> bool {
        self.nodes.iter().any(|it| it.run == run)
    }

    /// Chooses one of the running nodes.
    pub(super) fn choose(&mut self) -> SetId {
        let running: Vec<_> = self.running().collect();
        running[self.random.index(0..running.len())]
    }

    /// Returns the latest time at which a node comes back, or 0 if none has restarted.
    pub(super) fn restarted_at(&self) -> u64 {
        self.nodes.iter().map(|it| it.down_until).fold(0, u64::max)
    }

    /// Kills a node, which loses its records and is down for some seconds.
    pub(super) fn restart(&mut self, id: u64, seconds: u64) {
        let node = self.nodes.iter_mut().find(|it| it.run.node == id).unwrap();
        node.run.epoch += 1;
        node.down_until = self.now + seconds;
        for known in self.addresses.values_mut() {
            known.channels.forget(id);
            known.survey = None;
        }
    }

    /// Returns the channels at an address, to record a request.
    pub(super) fn at(&mut self, address: &str) -> &mut AddressChannels {
        let known = self.addresses.entry(address.to_owned()).or_default();
        known.survey = None;
        &mut known.channels
    }

    /// Returns the survey of each address.
    pub(super) fn survey(&mut self, now_ms: u64) -> Vec<(&String, &AddressSurvey)> {
        let mut all = Vec::new();
        for (address, KnownAddress { channels, survey }) in &mut self.addresses {
            survey.take_if(|it| it.expires_ms <= now_ms);
            all.push((
                address,
                &*survey.get_or_insert_with(|| AddressSurvey::new(channels, now_ms)),
            ));
        }
        all
    }
}
