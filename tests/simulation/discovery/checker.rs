//! Checks the instance lists of all nodes against the guarantees, for every provider of a run.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::client_network::ClientNetwork;
use super::facts::Facts;
use super::provider::{ClientEvent, EventLog, Provider};
use super::stays_gone::StaysGone;
use super::stays_listed::StaysListed;
use crate::trace::trace;

/// The time after an outage or a partition in which returning clients extend the grace period.
const RETURN_PERIOD: Duration = Duration::from_secs(180);

struct CheckedProvider {
    description: String,
    /// `None` after the provider has exited.
    stays_listed: Option<StaysListed>,
    stays_gone: StaysGone,
    has_registered: bool,
}

pub(super) struct Checker {
    network: Arc<ClientNetwork>,
    events: EventLog,
    held_back_percent: usize,
    facts: Facts,
    providers: BTreeMap<u16, CheckedProvider>,
    /// The last time at which there was an outage or a partition.
    last_separation: Option<Instant>,
    last_return: Option<Instant>,
}

impl Checker {
    pub(super) fn new(
        network: Arc<ClientNetwork>,
        events: EventLog,
        held_back_percent: usize,
    ) -> Self {
        Self {
            facts: Facts::new(network.world.nodes()),
            network,
            events,
            held_back_percent,
            providers: BTreeMap::new(),
            last_separation: None,
            last_return: None,
        }
    }

    /// Adds a provider that starts, possibly at the address of one that has exited.
    pub(super) fn add(&mut self, provider: &Provider) {
        let Provider { port, sdk, servers, .. } = provider;
        if self.providers.contains_key(port) {
            self.check();
        }
        let predecessor = self.providers.remove(port).map(|it| it.stays_gone.for_successor());
        let provider = CheckedProvider {
            description: format!("i{port} ({sdk:?} with {servers:?})"),
            stays_listed: Some(StaysListed::new(provider, self.facts.nodes.len())),
            stays_gone: predecessor.unwrap_or_else(|| StaysGone::new(*sdk, self.held_back_percent)),
            has_registered: false,
        };
        trace!(self.network.world, "{} starts", provider.description);
        self.providers.insert(*port, provider);
    }

    /// Checks the lists that subscribers can receive at this moment.
    pub(super) fn check(&mut self) {
        let facts = self.facts.next(&self.network);
        self.trace_changes(&facts);
        if facts.is_outage || facts.nodes.iter().any(|it| it.is_cut_off) {
            self.last_separation = Some(facts.time);
        }
        self.record_events(&facts);
        for (port, provider) in &mut self.providers {
            provider.stays_gone.advance(&self.facts, &facts, self.last_return);
            let listed =
                provider.stays_listed.as_mut().map_or(Ok(None), |it| it.check(*port, &facts));
            match provider.stays_gone.check(*port, &facts).and(listed) {
                Ok(None) => {}
                Ok(Some(exception)) => {
                    trace!(self.network.world, "i{port} is lost, with the exception {exception:?}");
                    *self
                        .network
                        .world
                        .exceptions
                        .lock()
                        .entry(format!("{exception:?}"))
                        .or_default() += 1;
                }
                Err(violation) => {
                    self.network
                        .world
                        .report_violation(format!("{} {violation}", provider.description));
                }
            }
        }
        self.facts = facts;
    }

    fn record_events(&mut self, facts: &Facts) {
        let is_recovering = self.last_separation.is_some_and(|it| it.elapsed() < RETURN_PERIOD);
        for (port, events) in std::mem::take(&mut *self.events.lock()) {
            let provider = self.providers.get_mut(&port).expect("a provider that was added");
            for (time, event) in events {
                if matches!(event, ClientEvent::Registered { .. })
                    && std::mem::replace(&mut provider.has_registered, true)
                    && is_recovering
                {
                    self.last_return = self.last_return.max(Some(time));
                }
                provider.stays_gone.record(time, event, facts);
                let has_stopped = matches!(event, ClientEvent::Stopping | ClientEvent::Exited);
                provider.stays_listed.take_if(|_| has_stopped);
                provider.stays_listed.iter_mut().for_each(|it| it.record(time, event, facts));
            }
        }
    }

    fn trace_changes(&self, facts: &Facts) {
        let world = &self.network.world;
        for (index, (before, node)) in self.facts.nodes.iter().zip(&facts.nodes).enumerate() {
            if (before.is_ready, before.is_stale) != (node.is_ready, node.is_stale) {
                trace!(world, "n{index} is ready: {}, stale: {}", node.is_ready, node.is_stale);
            }
            let Some(list) = node.list.as_ref().filter(|_| before.list != node.list) else {
                continue;
            };
            let entry = |(port, is_healthy): (&u16, &bool)| match is_healthy {
                true => format!(" {port}"),
                false => format!(" ({port})"),
            };
            trace!(world, "n{index} lists{}", list.iter().map(entry).collect::<String>());
        }
    }

    /// Returns whether every node lists exactly the running providers, all of them as healthy.
    pub(super) fn has_converged(&self) -> bool {
        let running = self.providers.iter().filter(|(_, it)| it.stays_listed.is_some());
        let expected: BTreeMap<_, _> = running.map(|(port, _)| (*port, true)).collect();
        self.facts.nodes.iter().all(|it| it.is_ready && it.list.as_ref() == Some(&expected))
    }
}
