//! Starts and stops the providers of a run: every SDK with a list of nodes, and behind a Service.

use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::checker::Checker;
use super::client_network::{Address, ClientNetwork};
use super::grpc_client::GrpcClient;
use super::heartbeat_client::HeartbeatClient;
use super::provider::{ClientEvent, EventLog, Provider, Sdk};
use super::scenario::Scenario;
use crate::random::Random;

/// The SDKs of the providers. Heartbeats depend most on chance, so they have more.
const SDKS: [Sdk; 6] = [Sdk::Java1, Sdk::Java1, Sdk::Java1, Sdk::Java2, Sdk::Go, Sdk::Python];
/// The time that an application spends on its deregistration before it exits anyway.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Fleet {
    network: Arc<ClientNetwork>,
    events: EventLog,
    checker: Arc<Mutex<Checker>>,
    /// The times at which a fault begins.
    fault_starts: Vec<Instant>,
    /// The time after which no provider exits.
    end: Instant,
    last_port: AtomicU16,
    /// See [`Scenario::is_routine`].
    is_routine: bool,
}

impl Fleet {
    /// Starts the providers of a scenario whose faults count from `start`.
    pub(super) fn start(
        network: &Arc<ClientNetwork>,
        events: EventLog,
        checker: &Arc<Mutex<Checker>>,
        scenario: &Scenario,
        start: Instant,
    ) {
        let fleet = Arc::new(Self {
            network: Arc::clone(network),
            events,
            checker: Arc::clone(checker),
            fault_starts: scenario.episodes.iter().map(|it| start + it.period.start).collect(),
            end: start + scenario.end() + Duration::from_secs(20),
            last_port: AtomicU16::new(0),
            is_routine: scenario.is_routine,
        });
        let nodes = |count| (0..count).map(Address::Node).collect::<Vec<_>>();
        let mut server_lists = vec![nodes(scenario.voters), vec![Address::Service]];
        server_lists.extend(scenario.has_learner.then(|| nodes(scenario.nodes())));
        let mut slot = 0;
        for servers in server_lists {
            for (sdk, is_replaced) in SDKS.into_iter().flat_map(|it| [(it, false), (it, true)]) {
                slot += 1;
                let random = network.world.random(&format!("slot {slot}"));
                let run = Arc::clone(&fleet).run_slot(sdk, servers.clone(), is_replaced, random);
                drop(network.world.spawn(run));
            }
        }
    }

    /// Runs one provider after another.
    async fn run_slot(
        self: Arc<Self>,
        sdk: Sdk,
        servers: Vec<Address>,
        is_replaced: bool,
        mut random: Random,
    ) {
        let mut reused_port = None;
        loop {
            // Python registers again every 30 s from its start, so the starts cover that interval.
            let delays = if reused_port.is_some() { 100..10_000 } else { 0..30_000 };
            sleep(random.millis(delays)).await;
            let port =
                reused_port.unwrap_or_else(|| self.last_port.fetch_add(1, Ordering::Relaxed) + 1);
            let provider = Provider {
                port,
                sdk,
                servers: servers.clone(),
                network: Arc::clone(&self.network),
                events: Arc::clone(&self.events),
            };
            self.checker.lock().add(&provider);
            let exit = self.draw_exit(&mut random).filter(|_| is_replaced);
            let exit = exit.unwrap_or(self.end + Duration::from_secs(3600));
            let client_random = self.network.world.random(&format!("client {}", provider.port));
            // A deregistration that is still on its way would remove the next process's instance.
            let mut is_address_free = true;
            if sdk == Sdk::Java1 {
                let mut client = HeartbeatClient::new(provider.clone(), client_random);
                drop(timeout_at(exit, client.run()).await);
                provider.record(ClientEvent::Exited);
                if random.per_mille(300) {
                    is_address_free = timeout(SHUTDOWN_TIMEOUT, client.deregister()).await.is_ok();
                }
            } else {
                let client = GrpcClient::new(provider.clone(), client_random);
                let is_drained = self.is_routine && is_replaced && random.per_mille(500);
                if is_drained {
                    Self::run_until_reconnect(&client, random.millis(0..1000)).await;
                } else {
                    drop(timeout_at(exit, client.run()).await);
                }
                if self.is_routine && random.per_mille(700) {
                    provider.record(ClientEvent::Stopping);
                    drop(timeout(SHUTDOWN_TIMEOUT, client.deregister()).await);
                }
                provider.record(ClientEvent::Exited);
                client.exit();
            }
            reused_port =
                (self.is_routine && is_address_free && random.per_mille(400)).then_some(port);
        }
    }

    /// Runs a client until `delay` after its first reconnect. Draining a host stops a node and the
    /// applications together.
    async fn run_until_reconnect(client: &GrpcClient, delay: Duration) {
        let stop = async {
            client.reconnected().await;
            sleep(delay).await;
        };
        tokio::select! {
            biased;
            () = stop => {}
            () = client.run() => {}
        }
    }

    /// Returns the time at which a provider that starts now exits: often just after a fault begins.
    fn draw_exit(&self, random: &mut Random) -> Option<Instant> {
        let now = Instant::now();
        let next_fault = self.fault_starts.iter().filter(|it| **it > now).min();
        let exit = match next_fault.filter(|_| random.per_mille(500)) {
            Some(fault) => *fault + random.millis(0..4000),
            None => now + random.millis(10_000..120_000),
        };
        (exit < self.end).then_some(exit)
    }
}
