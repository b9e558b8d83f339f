//! The interface between a simulated process and its Nacos SDK.

use std::fmt::Debug;

use quorate_core::content::Md5;

use super::items::{self, HeldConfig, Item, OLD};
use super::nodes::SimulatedNodes;
use super::scenario::{FleetScenario, SdkUsage};
use crate::domain::clients::client_identity::ClientIdentity;

/// Time between two consecutive requests of a process.
const REQUEST_MS: u64 = 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ProcessStage {
    Starting,
    Ready,
    /// It has deregistered, and is still connected.
    Draining,
}

/// The SDK of one process, which turns the process's actions into requests.
pub(super) trait SimulatedSdk: Debug {
    /// Returns whether a change would reach the process now.
    fn is_listening(&self, nodes: &SimulatedNodes) -> bool;
    /// Reads the changed config after a notification.
    fn read(&mut self, md5: Md5, nodes: &mut SimulatedNodes);
    /// Sends the requests that are due in this second.
    fn run(&mut self, stage: ProcessStage, nodes: &mut SimulatedNodes);
    /// Moves each connection to another node with a probability of one third.
    fn rebalance(&mut self, nodes: &mut SimulatedNodes);
    fn deregister(&mut self, nodes: &mut SimulatedNodes);
    /// Closes all sockets, as the kernel does.
    fn exit(self: Box<Self>, nodes: &mut SimulatedNodes);
}

/// The settings and the contents of one process.
#[derive(Debug)]
pub(super) struct SimulatedProcess {
    pub(super) address: String,
    pub(super) port: u16,
    /// The application name that it has set, or an empty string.
    name: String,
    /// The config that the rollout changes, and then any other.
    pub(super) configs: Vec<HeldConfig>,
    /// The service that it registers.
    pub(super) service: Option<Item>,
    pub(super) usage: SdkUsage,
    listens_early: bool,
    last_request_ms: u64,
}

impl SimulatedProcess {
    /// Creates a process of the service `index` that starts on the content `md5`.
    pub(super) fn new(
        scenario: &FleetScenario,
        index: usize,
        address: &str,
        port: u16,
        md5: Md5,
    ) -> Self {
        let profile = &scenario.services[index];
        let usage = scenario.sdk_usages[index];
        let service = items::service(index);
        let mut configs = vec![HeldConfig { item: items::changed_config(profile.config), md5 }];
        if usage.has_own_config {
            configs.push(HeldConfig { item: items::own_config(index), md5: *OLD });
        }
        Self {
            address: address.to_owned(),
            port,
            name: if profile.is_named { service.name.name.clone() } else { String::new() },
            configs,
            service: profile.registers.then_some(service),
            usage,
            listens_early: profile.listens_early,
            last_request_ms: 0,
        }
    }

    /// Returns the identity that it sends with an SDK version. All processes have the same user.
    pub(super) fn identity(&self, sdk: &str) -> ClientIdentity {
        ClientIdentity::new(&self.address, &self.name, "shop", sdk)
    }

    pub(super) fn listens(&self, stage: ProcessStage) -> bool {
        self.listens_early || stage != ProcessStage::Starting
    }

    /// Returns the time of its next request. The first one in each second is at a random time.
    pub(super) fn next_request_ms(&mut self, nodes: &mut SimulatedNodes) -> u64 {
        let second_ms = nodes.now * 1000;
        self.last_request_ms = if self.last_request_ms < second_ms {
            second_ms + nodes.random.within(0..900)
        } else {
            (self.last_request_ms + REQUEST_MS).min(second_ms + 999)
        };
        self.last_request_ms
    }
}
