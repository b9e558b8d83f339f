//! The simulated pods and their platform. All times are in seconds.

use std::collections::BTreeMap;

use quorate_core::model::gray::RolloutRule;

use super::scenario::{
    BackgroundEvent, FleetChange, FleetRandom, FleetScenario, RestartPolicy, ServiceProfile,
};
use crate::domain::applications::config_client::{ClientEnd, EndKind};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PodPhase {
    /// The process is not running until this time.
    Waiting(u64),
    /// It has read the config, and is ready at this time.
    Starting(u64),
    Running,
    /// It has deregistered, and disconnects at this time.
    Stopping(u64),
    Gone,
}

#[derive(Debug, Clone)]
pub(super) struct SimulatedPod {
    pub(super) service: usize,
    pub(super) address: String,
    pub(super) phase: PodPhase,
    /// Whether a deployment has yet to replace the pod.
    is_old: bool,
    /// Whether the current rule selects its address, once that is known.
    is_selected: Option<bool>,
    node: u64,
    /// The time from which the pod is connected, which is ahead while it reconnects.
    pub(super) connected_ms: u64,
    pub(super) started_at: u64,
    /// The time at which the process received the new content.
    pub(super) updated_at: Option<u64>,
    /// The percentage of the scenario's lifetime, or of the job's length, that the process lasts.
    stamina: u64,
    exits: u32,
    was_harmed: bool,
    pub(super) end: Option<ClientEnd>,
}

/// The pods, the Quorate nodes, and the harm that the change has done.
#[derive(Debug)]
pub(super) struct SimulatedFleet {
    pub(super) scenario: FleetScenario,
    pub(super) random: FleetRandom,
    pub(super) now: u64,
    pub(super) pods: Vec<SimulatedPod>,
    pub(super) desired: Vec<usize>,
    addresses: usize,
    /// The epoch of each node, and the time until which it is down.
    pub(super) nodes: BTreeMap<u64, (u64, u64)>,
    /// The ended connections that the nodes remember.
    pub(super) ended: Vec<SimulatedPod>,
    /// The time and service of each registration (`None`) and removal of an instance.
    pub(super) turnover: Vec<(u64, usize, Option<EndKind>)>,
    /// The time at which a client that the change harms first received it.
    pub(super) harmed_at: Option<u64>,
    /// The time at which a gRPC client failed to start for the second time, or had hung for a minute.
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
            ended: Vec::new(),
            turnover: Vec::new(),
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
            was_harmed: false,
            is_selected: None,
            node,
            connected_ms,
            started_at: 0,
            stamina: self.random.within(90..111),
            end: None,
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

    /// Ends a pod's connection. A pod without an instance ends as `NeverRegistered` unless it moves.
    fn end(&mut self, index: usize, kind: EndKind) {
        let pod = &self.pods[index];
        let is_registered =
            pod.phase == PodPhase::Running && self.scenario.services[pod.service].registers;
        let kind =
            if is_registered || kind == EndKind::Moved { kind } else { EndKind::NeverRegistered };
        let time_ms = self.now * 1000 + 999;
        if is_registered && kind != EndKind::Moved {
            self.turnover.push((time_ms, pod.service, Some(kind)));
        }
        if matches!(pod.phase, PodPhase::Starting(_) | PodPhase::Running)
            && pod.connected_ms <= time_ms
        {
            self.ended.push(SimulatedPod { end: Some(ClientEnd { kind, time_ms }), ..pod.clone() });
        }
    }

    fn delete(&mut self, index: usize) {
        let service = self.scenario.services[self.pods[index].service].clone();
        self.end(
            index,
            if service.deregisters { EndKind::Deregistered } else { EndKind::ConnectionLost },
        );
        let pod = &mut self.pods[index];
        let drains = pod.phase == PodPhase::Running && service.registers && service.deregisters;
        pod.phase =
            if drains { PodPhase::Stopping(self.now + service.shutdown) } else { PodPhase::Gone };
    }

    fn reconnect(&mut self, index: usize, delay: u64) {
        let (node, at, millis) = (self.live_node(), self.now + delay, self.random.within(0..999));
        (self.pods[index].node, self.pods[index].connected_ms) = (node, at * 1000 + millis);
    }

    fn apply(&mut self, event: BackgroundEvent) {
        match event {
            BackgroundEvent::Deploy(service) => {
                self.pods_of(service).into_iter().for_each(|index| self.pods[index].is_old = true);
            }
            BackgroundEvent::Scale(service, percent) => {
                self.desired[service] =
                    (self.scenario.services[service].pods * percent).div_ceil(100);
            }
            BackgroundEvent::Evict(service) => {
                let pods = self.pods_of(service);
                if !pods.is_empty() {
                    let index = pods[self.random.index(0..pods.len())];
                    self.delete(index);
                }
            }
            BackgroundEvent::Crash(service) => {
                if let Some(&index) = self.pods_of(service).first() {
                    self.exit(index, EndKind::ConnectionLost, RestartPolicy::InPlace);
                }
            }
            BackgroundEvent::RestartNode(node, seconds) => {
                self.ended.retain(|pod| pod.node != node);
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
                    if self.random.percent(33)
                        && self.scenario.services[self.pods[index].service].is_grpc
                    {
                        self.end(index, EndKind::Moved);
                        self.reconnect(index, delay);
                    }
                }
            }
        }
    }

    /// Creates and deletes pods, like the Deployment controller of Kubernetes.
    fn reconcile(&mut self, service: usize) {
        if let Some(job) = self.scenario.services[service].job {
            if self.now >= job.first && (self.now - job.first) % job.period < 2 {
                self.create(service, PodPhase::Waiting(self.now));
                if job.has_fixed_address {
                    "10.1.0.1".clone_into(&mut self.pods.last_mut().unwrap().address);
                }
            }
            return;
        }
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

    fn exit(&mut self, index: usize, kind: EndKind, restart: RestartPolicy) {
        self.end(index, kind);
        self.exits += 1;
        let is_replaced = restart == RestartPolicy::AtNewAddress;
        let address = is_replaced.then(|| self.new_address());
        let pod = &mut self.pods[index];
        let backoff = if pod.exits == 0 { 1 } else { (5 << pod.exits.min(6)).min(300) };
        (pod.exits, pod.updated_at, pod.is_selected) = (pod.exits + 1, None, None);
        pod.phase = PodPhase::Waiting(match restart {
            RestartPolicy::Never => u64::MAX,
            RestartPolicy::InPlace => self.now + backoff,
            RestartPolicy::AtNewAddress => self.now + 10,
        });
        pod.address = address.unwrap_or_else(|| pod.address.clone());
    }

    /// Returns whether the change stops a pod now.
    fn is_fatal(&self, pod: &SimulatedPod) -> bool {
        let Some(at) = pod.updated_at.filter(|_| self.scenario.harms(pod.service)) else {
            return false;
        };
        let is_due = self.now >= at + self.scenario.lifetime * pod.stamina / 100;
        let is_last_of_start = pod.phase == PodPhase::Starting(self.now);
        match self.scenario.change {
            FleetChange::Exit | FleetChange::ExitOfOneService => is_due || is_last_of_start,
            FleetChange::CrashLoop | FleetChange::SlowCrash | FleetChange::CleanShutdown => is_due,
            FleetChange::CrashOnRefresh => is_due && at > pod.started_at,
            FleetChange::StartupFailure => at == pod.started_at && (is_due || is_last_of_start),
            FleetChange::Harmless
            | FleetChange::FlappingMetric
            | FleetChange::StartupHang
            | FleetChange::Unhealthy => false,
        }
    }

    fn run_pod(&mut self, index: usize, rule: &RolloutRule) {
        let (now, change) = (self.now, self.scenario.change);
        let service = self.scenario.services[self.pods[index].service].clone();
        if self.pods[index].phase == PodPhase::Waiting(now) {
            self.reconnect(index, 0);
            let pod = &mut self.pods[index];
            (pod.phase, pod.started_at) = (PodPhase::Starting(now + service.startup), now);
            pod.stamina = self.random.within(90..111);
        }
        let pod = &mut self.pods[index];
        let (is_harmed, phase) = (self.scenario.harms(pod.service), pod.phase);
        let is_alive = matches!(phase, PodPhase::Starting(_) | PodPhase::Running);
        let reads =
            pod.listens(&service) && pod.connected_ms / 1000 <= now || pod.started_at == now;
        if reads
            && pod.updated_at.is_none()
            && *pod.is_selected.get_or_insert_with(|| rule.selects_address(&pod.address))
        {
            pod.updated_at = Some(now);
            self.harmed_at =
                self.harmed_at.or((is_harmed && phase == PodPhase::Running).then_some(now));
        }
        let pod = &self.pods[index];
        let starts_on_it = is_harmed && pod.updated_at == Some(pod.started_at);
        let hangs = starts_on_it && change == FleetChange::StartupHang;
        let is_fatal = is_alive && self.is_fatal(pod);
        if service.is_grpc && (is_fatal && pod.was_harmed || hangs && now > pod.started_at + 60) {
            self.visible_at.get_or_insert(now);
        }
        if let Some(job) = service.job
            && is_alive
            && (is_fatal
                || now >= pod.started_at + service.startup + job.length * pod.stamina / 100)
        {
            self.delete(index);
        } else if is_fatal {
            self.pods[index].was_harmed = true;
            let is_clean = change == FleetChange::CleanShutdown;
            self.exit(
                index,
                if is_clean { EndKind::Deregistered } else { EndKind::ConnectionLost },
                self.scenario.restart,
            );
        } else if phase == PodPhase::Starting(now) && !hangs {
            self.turnover.extend(service.registers.then_some((now * 1000, pod.service, None)));
            self.pods[index].phase = PodPhase::Running;
        } else if matches!(phase, PodPhase::Stopping(at) if at <= now) {
            self.pods[index].phase = PodPhase::Gone;
        }
    }

    /// Makes the pods consult the rule again.
    pub(super) fn change_rule(&mut self) {
        self.pods.iter_mut().for_each(|pod| pod.is_selected = None);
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
}

impl SimulatedPod {
    pub(super) const fn listens(&self, service: &ServiceProfile) -> bool {
        match self.phase {
            PodPhase::Running | PodPhase::Stopping(_) => true,
            PodPhase::Starting(_) => service.listens_early,
            PodPhase::Waiting(_) | PodPhase::Gone => false,
        }
    }
}
