//! The requests of the Java SDK 2.x, which has one connection for configs and one for naming. Each
//! chooses its node, and reconnects, on its own.

use std::ops::Range;

use quorate_core::content::Md5;
use quorate_core::naming::registry::node_records::SetId;

use super::items;
use super::nodes::SimulatedNodes;
use super::record::{ChannelRecord, SimulatedRequest};
use super::scenario::NamingStart;
use super::sdk::{ProcessStage, SimulatedProcess, SimulatedSdk};

const VERSION: &str = "Nacos-Java-Client:v2.5.1";
/// The seconds from the loss of a node to the next connection.
const RECONNECT_SECONDS: Range<u64> = 1..12;
/// The seconds until the SDK registers again on a new connection. It checks every 3 seconds.
const REDO_SECONDS: Range<u64> = 0..4;

#[derive(Debug, Clone, Copy)]
struct Socket {
    id: u64,
    node: SetId,
}

#[derive(Debug, Clone, Copy)]
enum SdkConnection {
    /// The process has not opened it, or has closed it.
    Unused,
    /// Its node has stopped, and the SDK reconnects at this time.
    Lost(u64),
    /// It has no listeners or instances yet.
    Idle(Socket),
    Active(Socket),
}

impl SdkConnection {
    fn open(process: &mut SimulatedProcess, nodes: &mut SimulatedNodes) -> Self {
        let socket = Socket { id: nodes.random.within(1..u64::MAX), node: nodes.choose() };
        let identity = &process.identity(VERSION);
        let time_ms = process.next_request_ms(nodes);
        let request = SimulatedRequest { node: socket.node.node, identity, time_ms };
        nodes.at(&process.address).connect(socket.id, request);
        Self::Idle(socket)
    }

    const fn socket(self) -> Option<Socket> {
        match self {
            Self::Idle(socket) | Self::Active(socket) => Some(socket),
            Self::Unused | Self::Lost(_) => None,
        }
    }

    /// Returns the node's record of the connection, if it is open.
    fn record<'a>(
        self,
        process: &SimulatedProcess,
        nodes: &'a mut SimulatedNodes,
    ) -> Option<&'a mut ChannelRecord> {
        let socket = self.socket()?;
        nodes.at(&process.address).connection(socket.id)
    }

    fn close(&mut self, process: &mut SimulatedProcess, nodes: &mut SimulatedNodes) {
        if let Some(socket) = self.socket() {
            let time_ms = process.next_request_ms(nodes);
            nodes.at(&process.address).disconnect(socket.id, time_ms);
        }
        *self = Self::Unused;
    }

    /// Replaces the connection if its node has stopped. Returns whether it has opened another.
    fn repair(&mut self, process: &mut SimulatedProcess, nodes: &mut SimulatedNodes) -> bool {
        if self.socket().is_some_and(|it| !nodes.is_running(it.node)) {
            *self = Self::Lost(nodes.now + nodes.random.within(RECONNECT_SECONDS));
        }
        let is_due = matches!(*self, Self::Lost(at) if at <= nodes.now);
        if is_due {
            *self = Self::open(process, nodes);
        }
        is_due
    }

    /// Follows a `ConnectResetRequest`: the SDK opens another connection, and then closes this one.
    fn switch(&mut self, process: &mut SimulatedProcess, nodes: &mut SimulatedNodes) {
        let Some(record) = self.record(process, nodes) else { return };
        record.channel.is_moved = true;
        let next = Self::open(process, nodes);
        self.close(process, nodes);
        *self = next;
    }
}

#[derive(Debug)]
pub(super) struct GrpcSdk {
    process: SimulatedProcess,
    config: SdkConnection,
    naming: SdkConnection,
    /// The time before which it does not register on a new connection.
    redo_at: u64,
}

impl GrpcSdk {
    /// Connects, and reads the process's configs.
    pub(super) fn start(mut process: SimulatedProcess, nodes: &mut SimulatedNodes) -> Self {
        let naming_start = uses_naming(&process).then_some(process.usage.naming_start);
        let mut naming = SdkConnection::Unused;
        if naming_start == Some(NamingStart::BeforeConfigs) {
            naming = SdkConnection::open(&mut process, nodes);
        }
        let config = SdkConnection::open(&mut process, nodes);
        let time_ms = process.next_request_ms(nodes);
        let record = config.record(&process, nodes).unwrap();
        process.configs.iter().for_each(|it| record.read(it, time_ms));
        if naming_start == Some(NamingStart::AfterConfigs) {
            naming = SdkConnection::open(&mut process, nodes);
        }
        Self { process, config, naming, redo_at: 0 }
    }

    /// Subscribes and registers on the naming connection, unless it has done so already.
    fn register(&mut self, nodes: &mut SimulatedNodes) {
        let process = &mut self.process;
        if matches!(self.naming, SdkConnection::Unused) {
            self.naming = SdkConnection::open(process, nodes);
        }
        let SdkConnection::Idle(socket) = self.naming else { return };
        let record = self.naming.record(process, nodes).unwrap();
        if process.usage.subscribes {
            record.subscribe(&items::called_service());
        }
        if let Some(service) = &process.service {
            record.register(service, process.port);
        }
        self.naming = SdkConnection::Active(socket);
    }
}

const fn uses_naming(process: &SimulatedProcess) -> bool {
    process.service.is_some() || process.usage.subscribes
}

impl SimulatedSdk for GrpcSdk {
    fn is_listening(&self, nodes: &SimulatedNodes) -> bool {
        matches!(self.config, SdkConnection::Active(socket) if nodes.is_running(socket.node))
    }

    fn read(&mut self, md5: Md5, nodes: &mut SimulatedNodes) {
        let process = &mut self.process;
        process.configs[0].md5 = md5;
        let time_ms = process.next_request_ms(nodes);
        self.config.record(process, nodes).unwrap().read(&process.configs[0], time_ms);
    }

    fn run(&mut self, stage: ProcessStage, nodes: &mut SimulatedNodes) {
        let process = &mut self.process;
        self.config.repair(process, nodes);
        if self.naming.repair(process, nodes) {
            self.redo_at = nodes.now + nodes.random.within(REDO_SECONDS);
        }
        if let SdkConnection::Idle(socket) = self.config
            && process.listens(stage)
        {
            self.config.record(process, nodes).unwrap().listen(&process.configs);
            self.config = SdkConnection::Active(socket);
        }
        if stage == ProcessStage::Ready && uses_naming(process) && self.redo_at <= nodes.now {
            self.register(nodes);
        }
    }

    fn rebalance(&mut self, nodes: &mut SimulatedNodes) {
        if nodes.random.percent(33) {
            self.config.switch(&mut self.process, nodes);
        }
        if nodes.random.percent(33) {
            self.naming.switch(&mut self.process, nodes);
            self.redo_at = nodes.now + nodes.random.within(REDO_SECONDS);
        }
    }

    fn deregister(&mut self, nodes: &mut SimulatedNodes) {
        let process = &mut self.process;
        let time_ms = process.next_request_ms(nodes);
        if matches!(self.naming, SdkConnection::Active(_))
            && let Some(service) = &process.service
            && let Some(record) = self.naming.record(process, nodes)
        {
            record.deregister(service, time_ms);
        }
        if process.usage.closes_naming_early {
            self.naming.close(process, nodes);
        }
    }

    fn exit(mut self: Box<Self>, nodes: &mut SimulatedNodes) {
        let mut connections = [self.config, self.naming];
        connections.rotate_left(nodes.random.index(0..2));
        for connection in &mut connections {
            connection.close(&mut self.process, nodes);
        }
    }
}
