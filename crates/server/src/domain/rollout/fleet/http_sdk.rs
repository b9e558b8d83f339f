//! The requests of the Java SDK 1.x. It reads and polls configs on one node until that fails, and
//! sends each naming request to a random node.

use std::ops::Range;

use quorate_core::content::Md5;
use quorate_core::naming::registry::node_records::SetId;

use super::nodes::SimulatedNodes;
use super::record::SimulatedRequest;
use super::sdk::{ProcessStage, SimulatedProcess, SimulatedSdk};
use crate::domain::clients::client_identity::ClientIdentity;

/// Config requests have the JDK's `User-Agent` and the application name.
const CONFIG_AGENT: &str = "Java/17";
/// Naming requests have the SDK's version, and no `Client-AppName` header.
const NAMING_AGENT: &str = "Nacos-Java-Client:v1.4.8";
/// The seconds for which a node holds a long poll.
const POLL_SECONDS: Range<u64> = 29..31;
/// The percentage of polls that the next one follows only in the next second. It makes a client
/// absent from one sample in 200.
const LATE_POLL_PERCENT: u64 = 15;
/// The seconds from the loss of a node to the next poll.
const RETRY_SECONDS: Range<u64> = 1..12;
/// The seconds from the loss of a node to the next heartbeat.
const HEARTBEAT_SECONDS: Range<u64> = 1..6;
/// The time from an exit to the expiry of the instance, 15 seconds after its last heartbeat.
const EXPIRY_MS: Range<u64> = 10_000..15_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Registration {
    None,
    OwnedBy(SetId),
    /// Its owner has stopped, and another node receives a heartbeat at this time.
    Orphaned(u64),
}

#[derive(Debug)]
pub(super) struct HttpSdk {
    process: SimulatedProcess,
    config_node: SetId,
    /// The socket of the long poll that a node holds.
    poll: Option<u64>,
    has_polled: bool,
    next_poll_at: u64,
    registration: Registration,
}

impl HttpSdk {
    /// Reads the process's configs.
    pub(super) fn start(process: SimulatedProcess, nodes: &mut SimulatedNodes) -> Self {
        let mut sdk = Self {
            process,
            config_node: nodes.choose(),
            poll: None,
            has_polled: false,
            next_poll_at: 0,
            registration: Registration::None,
        };
        (0..sdk.process.configs.len()).for_each(|index| sdk.read_config(index, nodes));
        sdk
    }

    fn request<'a>(
        &mut self,
        node: SetId,
        identity: &'a ClientIdentity,
        nodes: &mut SimulatedNodes,
    ) -> SimulatedRequest<'a> {
        SimulatedRequest { node: node.node, identity, time_ms: self.process.next_request_ms(nodes) }
    }

    fn naming_identity(&self) -> ClientIdentity {
        ClientIdentity { application: String::new(), ..self.process.identity(NAMING_AGENT) }
    }

    fn read_config(&mut self, index: usize, nodes: &mut SimulatedNodes) {
        let identity = self.process.identity(CONFIG_AGENT);
        let request = self.request(self.config_node, &identity, nodes);
        nodes.at(&identity.address).read_over_http(&self.process.configs[index], request);
    }

    fn end_poll(&mut self, nodes: &mut SimulatedNodes) {
        if let Some(socket) = self.poll.take() {
            nodes.at(&self.process.address).end_poll(socket);
        }
    }

    fn keep_polling(&mut self, nodes: &mut SimulatedNodes) {
        if !nodes.is_running(self.config_node) {
            self.end_poll(nodes);
            self.config_node = nodes.choose();
            self.has_polled = false;
            self.next_poll_at = nodes.now + nodes.random.within(RETRY_SECONDS);
        }
        if nodes.now < self.next_poll_at {
            return;
        }
        let is_late = self.poll.is_some() && nodes.random.percent(LATE_POLL_PERCENT);
        self.end_poll(nodes);
        if is_late {
            return;
        }
        let socket = nodes.random.within(0..u64::MAX);
        let identity = self.process.identity(CONFIG_AGENT);
        let request = self.request(self.config_node, &identity, nodes);
        nodes.at(&identity.address).poll(socket, &self.process.configs, request);
        self.poll = Some(socket);
        self.has_polled = true;
        self.next_poll_at = nodes.now + nodes.random.within(POLL_SECONDS);
    }

    fn keep_registered(&mut self, nodes: &mut SimulatedNodes) {
        let is_due = match self.registration {
            Registration::None => self.process.service.is_some(),
            Registration::Orphaned(at) => at <= nodes.now,
            Registration::OwnedBy(owner) => {
                if !nodes.is_running(owner) {
                    let at = nodes.now + nodes.random.within(HEARTBEAT_SECONDS);
                    self.registration = Registration::Orphaned(at);
                }
                false
            }
        };
        if !is_due {
            return;
        }
        let owner = nodes.choose();
        let identity = self.naming_identity();
        let request = self.request(owner, &identity, nodes);
        let service = self.process.service.as_ref().unwrap();
        let channels = nodes.at(&identity.address);
        if self.registration == Registration::None {
            channels.register(service, self.process.port, request);
        } else {
            channels.adopt(service, self.process.port, request);
        }
        self.registration = Registration::OwnedBy(owner);
    }

    /// Stops the heartbeats, and returns whether the process had an instance.
    fn stop_heartbeats(&mut self) -> bool {
        std::mem::replace(&mut self.registration, Registration::None) != Registration::None
    }
}

impl SimulatedSdk for HttpSdk {
    fn is_listening(&self, nodes: &SimulatedNodes) -> bool {
        self.has_polled && nodes.is_running(self.config_node)
    }

    fn read(&mut self, md5: Md5, nodes: &mut SimulatedNodes) {
        self.end_poll(nodes);
        self.next_poll_at = nodes.now;
        self.process.configs[0].md5 = md5;
        self.read_config(0, nodes);
    }

    fn run(&mut self, stage: ProcessStage, nodes: &mut SimulatedNodes) {
        if self.process.listens(stage) {
            self.keep_polling(nodes);
        }
        if stage == ProcessStage::Ready {
            self.keep_registered(nodes);
        }
    }

    fn rebalance(&mut self, _nodes: &mut SimulatedNodes) {
        // It has no connections.
    }

    fn deregister(&mut self, nodes: &mut SimulatedNodes) {
        if self.stop_heartbeats() {
            let identity = self.naming_identity();
            let request = self.request(nodes.choose(), &identity, nodes);
            let service = self.process.service.as_ref().unwrap();
            nodes.at(&identity.address).deregister(service, self.process.port, request);
        }
    }

    fn exit(mut self: Box<Self>, nodes: &mut SimulatedNodes) {
        self.end_poll(nodes);
        if self.stop_heartbeats() {
            let time_ms = self.process.next_request_ms(nodes) + nodes.random.within(EXPIRY_MS);
            let service = self.process.service.as_ref().unwrap();
            nodes.at(&self.process.address).expire(service, self.process.port, time_ms);
        }
    }
}
