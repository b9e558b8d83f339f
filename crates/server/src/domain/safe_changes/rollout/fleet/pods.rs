//! The simulated pods and their platform. All times are in seconds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_core::model::gray::RolloutRule;
use quorate_core::naming::ServiceKey;
use quorate_core::naming::registry::node_records::SetId;

use super::super::gates::sample::{ClientSample, InstanceCounts, ListenersAt, NodeSample};
use super::scenario::{BackgroundEvent, FleetChange, FleetRandom, FleetScenario, RestartPolicy};
use crate::domain::applications::application::RegisteredInstance;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PodPhase {
    /// The process is not running until this time.
    Waiting(u64),
    /// It has read the config, and listens from this time.
    Starting(u64),
    Running,
    /// It has deregistered, and disconnects at this time.
    Stopping(u64),
    Gone,
}

#[derive(Debug)]
struct SimulatedPod {
    service: usize,
    address: String,
    phase: PodPhase,
    /// Whether a deployment has yet to replace the pod.
    is_old: bool,
    node: u64,
    connected_ms: u64,
    /// The time from which the pod is connected again.
    online_at: u64,
    /// The time at which the process received the new content.
    updated_at: Option<u64>,
    exits: u32,
}

/// The pods, the Quorate nodes, and the harm that the change has done.
#[derive(Debug)]
pub(super) struct SimulatedFleet {
    pub(super) scenario: FleetScenario,
    pub(super) random: FleetRandom,
    pub(super) now: u64,
    pods: Vec<SimulatedPod>,
    desired: Vec<usize>,
    addresses: usize,
    /// The epoch of each node, and the time until which it is down.
    nodes: BTreeMap<u64, (u64, u64)>,
    /// The config, address and connection time of each failed start of a gRPC client.
    failed_starts: Vec<(usize, String, u64)>,
    /// The time at which a client that the change harms first received it.
    pub(super) harmed_at: Option<u64>,
    /// The time at which a gRPC client failed to start for the second time at one address.
    pub(super) visible_at: Option<u64>,
    pub(super) exits: usize,
}

impl SimulatedFleet {
    pub(super) fn new(scenario: FleetScenario, random: FleetRandom, now: u64) -> Self {
        let mut fleet = Self {
            desired: scenario.services.iter().map(|it| it.pods).collect(),
            scenario,
            random,
            now,
            pods: Vec::new(),
            addresses: 0,
            nodes: (1..=3).map(|node| (node, (1, 0))).collect(),
            failed_starts: Vec::new(),
            harmed_at: None,
            visible_at: None,
            exits: 0,
        };
        for (service, pods) in fleet.desired.clone().into_iter().enumerate() {
            (0..pods).for_each(|_| fleet.create(service, PodPhase::Running));
        }
        fleet
    }

    fn new_address(&mut self) -> String {
        self.addresses += 1;
        let hosts = self.scenario.hosts;
        let number = if hosts > 0 { self.random.index(0..hosts) } else { self.addresses };
        format!("10.0.{}.{}", number / 250, number % 250)
    }

    fn live_node(&mut self) -> u64 {
        let live: Vec<_> = self.nodes.iter().filter(|(_, it)| it.1 <= self.now).collect();
        *live[self.random.index(0..live.len())].0
    }

    fn create(&mut self, service: usize, phase: PodPhase) {
        let (address, node) = (self.new_address(), self.live_node());
        let connected_ms = self.random.within(0..1_000_000);
        self.pods.push(SimulatedPod {
            service,
            address,
            phase,
            is_old: false,
            node,
            connected_ms,
            online_at: 0,
            updated_at: None,
            exits: 0,
        });
    }

    /// Returns the indexes of a service's pods that are not being deleted, oldest first.
    fn pods_of(&self, service: usize) -> Vec<usize> {
        let is_live = |index: &usize| {
            let pod = &self.pods[*index];
            pod.service == service && !matches!(pod.phase, PodPhase::Stopping(_) | PodPhase::Gone)
        };
        (0..self.pods.len()).filter(is_live).collect()
    }

    fn delete(&mut self, index: usize) {
        let pod = &mut self.pods[index];
        let at = self.now + self.scenario.services[pod.service].shutdown;
        pod.phase =
            if pod.phase == PodPhase::Running { PodPhase::Stopping(at) } else { PodPhase::Gone };
    }

    fn reconnect(&mut self, index: usize, delay: u64) {
        let (node, at, millis) = (self.live_node(), self.now + delay, self.random.within(0..1000));
        let pod = &mut self.pods[index];
        (pod.node, pod.online_at, pod.connected_ms) = (node, at, at * 1000 + millis);
    }

    fn apply(&mut self, event: BackgroundEvent) {
        match event {
            BackgroundEvent::Deploy(service) => {
                self.pods_of(service).into_iter().for_each(|index| self.pods[index].is_old = true);
            }
            BackgroundEvent::Scale(service, percent) => {
                self.desired[service] = (self.desired[service] * percent).div_ceil(100);
            }
            BackgroundEvent::Evict(service) => {
                let pods = self.pods_of(service);
                if !pods.is_empty() {
                    let index = pods[self.random.index(0..pods.len())];
                    self.delete(index);
                }
            }
            BackgroundEvent::RestartNode(node, seconds) => {
                self.nodes.insert(node, (2, self.now + seconds));
                for index in 0..self.pods.len() {
                    let delay = self.random.within(1..12);
                    if self.pods[index].node == node {
                        self.reconnect(index, delay);
                    }
                }
            }
            BackgroundEvent::Rebalance => {
                for index in 0..self.pods.len() {
                    let delay = self.random.within(0..3);
                    if self.random.percent(33) {
                        self.reconnect(index, delay);
                    }
                }
            }
        }
    }

    /// Creates and deletes pods, like the Deployment controller of Kubernetes.
    fn reconcile(&mut self, service: usize) {
        let (pods, desired) = (self.pods_of(service), self.desired[service]);
        let (mut old, new): (Vec<_>, Vec<_>) = pods.iter().partition(|it| self.pods[**it].is_old);
        let surge = if old.is_empty() { 0 } else { desired.div_ceil(4) };
        let missing = (desired + surge).saturating_sub(pods.len());
        for _ in 0..missing.min(desired.saturating_sub(new.len())) {
            let at = self.now + self.random.within(2..20);
            self.create(service, PodPhase::Waiting(at));
        }
        new.into_iter().skip(desired).for_each(|index| self.delete(index));
        let ready = self.pods_of(service);
        let ready = ready.iter().filter(|it| self.pods[**it].phase == PodPhase::Running).count();
        for _ in 0..ready.saturating_sub(desired - desired / 4).min(old.len()) {
            let index = old.swap_remove(self.random.index(0..old.len()));
            self.delete(index);
        }
    }

    fn exit(&mut self, index: usize) {
        self.exits += 1;
        let is_replaced = self.scenario.restart == RestartPolicy::AtNewAddress;
        let address = is_replaced.then(|| self.new_address());
        let pod = &mut self.pods[index];
        let backoff = if pod.exits == 0 { 1 } else { (5 << pod.exits.min(6)).min(300) };
        (pod.exits, pod.updated_at) = (pod.exits + 1, None);
        pod.phase = PodPhase::Waiting(match self.scenario.restart {
            RestartPolicy::Never => u64::MAX,
            RestartPolicy::InPlace => self.now + backoff,
            RestartPolicy::AtNewAddress => self.now + 10,
        });
        pod.address = address.unwrap_or_else(|| pod.address.clone());
    }

    fn fail_start(&mut self, index: usize) {
        let pod = &self.pods[index];
        let service = &self.scenario.services[pod.service];
        if service.is_grpc {
            if self.failed_starts.iter().any(|it| it.1 == pod.address) {
                self.visible_at.get_or_insert(self.now);
            }
            self.failed_starts.push((service.config, pod.address.clone(), pod.connected_ms));
        }
        self.exit(index);
    }

    fn run_pod(&mut self, index: usize, rule: &RolloutRule) {
        let (now, change, pod) = (self.now, self.scenario.change, &mut self.pods[index]);
        let is_harmed = self.scenario.harms(pod.service);
        let is_listening = matches!(pod.phase, PodPhase::Running | PodPhase::Stopping(_));
        let reads = is_listening && pod.online_at <= now || pod.phase == PodPhase::Waiting(now);
        if reads && pod.updated_at.is_none() && rule.selects_address(&pod.address) {
            pod.updated_at = Some(now);
            self.harmed_at = self.harmed_at.or(is_harmed.then_some(now));
        }
        let harmed_at = pod.updated_at.filter(|_| is_harmed);
        let is_fatal = harmed_at.is_some_and(|at| now >= at + self.scenario.lifetime);
        let phase = pod.phase;
        match phase {
            PodPhase::Waiting(at) if at <= now => {
                pod.phase = PodPhase::Starting(now + self.scenario.services[pod.service].startup);
                self.reconnect(index, 0);
            }
            PodPhase::Starting(at)
                if is_fatal
                    || at <= now && harmed_at.is_some() && change != FleetChange::CrashLoop =>
            {
                self.fail_start(index);
            }
            PodPhase::Starting(at) if at <= now => pod.phase = PodPhase::Running,
            PodPhase::Running if is_fatal && change != FleetChange::StartupFailure => {
                self.exit(index)
            }
            PodPhase::Stopping(at) if at <= now => pod.phase = PodPhase::Gone,
            PodPhase::Waiting(_)
            | PodPhase::Starting(_)
            | PodPhase::Running
            | PodPhase::Stopping(_)
            | PodPhase::Gone => {}
        }
    }

    /// Advances by a second, during which the clients that `rule` selects receive the change.
    pub(super) fn tick(&mut self, rule: &RolloutRule) {
        self.now += 1;
        for (at, event) in self.scenario.background.clone() {
            if at == self.now {
                self.apply(event);
            }
        }
        if self.now.is_multiple_of(2) {
            (0..self.desired.len()).for_each(|service| self.reconcile(service));
        }
        (0..self.pods.len()).for_each(|index| self.run_pod(index, rule));
        self.pods.retain(|pod| pod.phase != PodPhase::Gone);
    }

    /// Returns whether the first leader has stopped within the last `seconds`.
    pub(super) fn has_lost_leader(&self, seconds: u64) -> bool {
        self.scenario.background.iter().any(|(at, event)| {
            matches!(event, BackgroundEvent::RestartNode(1, _))
                && (*at..at + seconds).contains(&self.now)
        })
    }

    /// Returns the sample that the leader takes now.
    pub(super) fn sample(&mut self) -> ClientSample {
        let (now, services) = (self.now, &self.scenario.services);
        let live = self.nodes.iter().filter(|(_, (_, until))| *until <= now);
        let processes: BTreeSet<_> =
            live.map(|(&node, &(epoch, _))| SetId { node, epoch }).collect();
        let mut instances =
            InstanceCounts { processes: processes.clone(), ..InstanceCounts::default() };
        let keys =
            (0..services.len()).map(|it| ServiceKey::new("prod", "G", &format!("s{it}")).unwrap());
        let keys: Vec<_> = keys.collect();
        let configs = services.iter().map(|it| it.config + 1).max().unwrap();
        let mut responses: Vec<_> = (0..configs).map(|_| NodeSample::default()).collect();
        for pod in &self.pods {
            let service = &services[pod.service];
            if pod.phase == PodPhase::Running && service.registers {
                let (service, ip) = (keys[pod.service].clone(), pod.address.clone());
                instances.insert(&pod.address, RegisteredInstance { service, ip, port: 80 });
            }
            let is_between_polls = !service.is_grpc && self.random.within(0..200) == 0;
            let is_listening = matches!(pod.phase, PodPhase::Running | PodPhase::Stopping(_));
            if is_listening && pod.online_at <= now && !is_between_polls {
                let name = service.is_named.then(|| (format!("s{}", pod.service), 1));
                let listeners = responses[service.config].listeners.entry(pod.address.clone());
                listeners.or_default().add(ListenersAt {
                    all: 1,
                    outdated: usize::from(pod.updated_at.is_none()),
                    labeled_outdated: None,
                    connected_ms: service.is_grpc.then_some(pod.connected_ms),
                    names: name.into_iter().collect(),
                });
            }
        }
        for (config, address, at) in self.failed_starts.iter().filter(|it| it.2 / 1000 + 300 > now)
        {
            responses[*config].failed_starts.entry(address.clone()).or_default().push(*at);
        }
        let mut sample = ClientSample::new("prod", now * 1000, Arc::new(instances));
        for (config, all) in responses.into_iter().enumerate() {
            // The leader merges the responses, so one of them can have all clients.
            let others =
                processes.iter().map(|&process| NodeSample { process, ..NodeSample::default() });
            sample.add_config(&format!("c{config}"), false, others.chain([all]).collect());
        }
        sample
    }
}
