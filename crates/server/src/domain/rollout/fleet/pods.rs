//! The simulated pods and their platform. All times are in seconds.

use quorate_core::model::gray::RolloutRule;

use super::grpc_sdk::GrpcSdk;
use super::http_sdk::HttpSdk;
use super::items::{NEW, OLD};
use super::nodes::SimulatedNodes;
use super::scenario::{BackgroundEvent, FleetChange, FleetRandom, FleetScenario, RestartPolicy};
use super::sdk::{ProcessStage, SimulatedProcess, SimulatedSdk};
use crate::domain::clients::config_client::EndKind;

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

#[derive(Debug)]
pub(super) struct SimulatedPod {
    pub(super) service: usize,
    pub(super) address: String,
    port: u16,
    pub(super) phase: PodPhase,
    /// Whether a deployment has yet to replace the pod.
    is_old: bool,
    /// Whether the current rule selects its address, once that is known.
    is_selected: Option<bool>,
    /// The SDK of its process, while that runs.
    sdk: Option<Box<dyn SimulatedSdk>>,
    started_at: u64,
    /// The time at which the process received the new content.
    pub(super) updated_at: Option<u64>,
    /// The percentage of the scenario's lifetime, or of the job's length, that the process lasts.
    stamina: u64,
    exits: u32,
    was_harmed: bool,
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
    /// The port of the latest pod, if the pods share addresses.
    port: u16,
    pub(super) nodes: SimulatedNodes,
    /// The time and service of each registration (`None`) and removal of an instance.
    pub(super) turnover: Vec<(u64, usize, Option<EndKind>)>,
    /// The time at which a client that the change harms first received it.
    pub(super) harmed_at: Option<u64>,
    /// The time at which a gRPC client failed to start for the second time, or had hung for a minute.
    pub(super) visible_at: Option<u64>,
    pub(super) exits: usize,
}

impl SimulatedFleet {
    pub(super) fn new(scenario: FleetScenario, mut random: FleetRandom, now: u64) -> Self {
        let mut fleet = Self {
            desired: scenario.services.iter().map(|it| it.pods).collect(),
            scenario,
            nodes: SimulatedNodes::new(FleetRandom(random.within(0..u64::MAX))),
            random,
            now,
            pods: Vec::new(),
            addresses: 0,
            port: 20_000,
            turnover: Vec::new(),
            harmed_at: None,
            visible_at: None,
            exits: 0,
        };
        for (service, pods) in fleet.desired.clone().into_iter().enumerate() {
            (0..pods).for_each(|_| fleet.create(service, PodPhase::Running));
        }
        (0..fleet.pods.len()).for_each(|index| fleet.run_since_deployment(index));
        fleet.nodes.now = now;
        fleet
    }

    /// Sends the requests of a pod that was deployed before the simulation starts.
    fn run_since_deployment(&mut self, index: usize) {
        let started_at = self.random.within(1..1000);
        let ready_at = started_at + self.startup(self.pods[index].service);
        self.nodes.now = started_at;
        let mut sdk = self.start_process(index);
        sdk.run(ProcessStage::Starting, &mut self.nodes);
        // The step is short enough to keep a series of long polls going.
        for now in (ready_at..self.now).step_by(10) {
            self.nodes.now = now;
            sdk.run(ProcessStage::Ready, &mut self.nodes);
        }
        self.pods[index].sdk = Some(sdk);
    }

    /// Chooses the seconds that a start takes. They vary, so that the replicas on a host do not
    /// always register in the order in which they started.
    fn startup(&mut self, service: usize) -> u64 {
        let profile = &self.scenario.services[service];
        let percent = if profile.job.is_some() { 100 } else { self.random.within(100..121) };
        profile.startup * percent / 100
    }

    fn start_process(&mut self, index: usize) -> Box<dyn SimulatedSdk> {
        let pod = &self.pods[index];
        let md5 = if pod.updated_at.is_some() { *NEW } else { *OLD };
        let process =
            SimulatedProcess::new(&self.scenario, pod.service, &pod.address, pod.port, md5);
        if self.scenario.services[pod.service].is_grpc {
            Box::new(GrpcSdk::start(process, &mut self.nodes))
        } else {
            Box::new(HttpSdk::start(process, &mut self.nodes))
        }
    }

    fn new_address(&mut self) -> String {
        self.addresses += 1;
        let hosts = self.scenario.hosts;
        let number = if hosts > 0 { self.random.index(0..hosts) } else { self.addresses };
        format!("10.0.{}.{}", number / 250, number % 250)
    }

    fn create(&mut self, service: usize, phase: PodPhase) {
        let address = self.new_address();
        self.port += u16::from(self.scenario.hosts > 0);
        self.pods.push(SimulatedPod {
            service,
            address,
            port: self.port,
            phase,
            is_old: false,
            was_harmed: false,
            is_selected: None,
            sdk: None,
            started_at: 0,
            stamina: self.random.within(90..111),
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

    /// Ends a pod's instance, if it has one. Returns whether the pod has deregistered it.
    fn end_instance(&mut self, index: usize, kind: EndKind) -> bool {
        let pod = &mut self.pods[index];
        if pod.phase != PodPhase::Running || !self.scenario.services[pod.service].registers {
            return false;
        }
        self.turnover.push((self.now * 1000 + 999, pod.service, Some(kind)));
        let deregisters = kind == EndKind::Deregistered;
        if let Some(sdk) = pod.sdk.as_mut().filter(|_| deregisters) {
            sdk.deregister(&mut self.nodes);
        }
        deregisters
    }

    /// Ends a pod's process, if it has one.
    fn end_process(&mut self, index: usize, next: PodPhase) {
        let pod = &mut self.pods[index];
        pod.phase = next;
        if let Some(sdk) = pod.sdk.take() {
            sdk.exit(&mut self.nodes);
        }
    }

    fn delete(&mut self, index: usize) {
        let service = &self.scenario.services[self.pods[index].service];
        let drained_at = self.now + service.shutdown;
        let kind =
            if service.deregisters { EndKind::Deregistered } else { EndKind::ConnectionLost };
        if self.end_instance(index, kind) {
            self.pods[index].phase = PodPhase::Stopping(drained_at);
        } else {
            self.end_process(index, PodPhase::Gone);
        }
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
            BackgroundEvent::RestartNode(node, seconds) => self.nodes.restart(node, seconds),
            BackgroundEvent::Rebalance => {
                let sdks = self.pods.iter_mut().filter_map(|pod| pod.sdk.as_mut());
                sdks.for_each(|sdk| sdk.rebalance(&mut self.nodes));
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
        let pods = self.pods_of(service);
        let desired = self.desired[service];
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
        self.end_instance(index, kind);
        self.exits += 1;
        let is_replaced = restart == RestartPolicy::AtNewAddress;
        let address = is_replaced.then(|| self.new_address());
        let pod = &mut self.pods[index];
        let backoff = if pod.exits == 0 { 1 } else { (5 << pod.exits.min(6)).min(300) };
        pod.exits += 1;
        pod.updated_at = None;
        pod.is_selected = None;
        pod.address = address.unwrap_or_else(|| pod.address.clone());
        let restart_at = match restart {
            RestartPolicy::Never => u64::MAX,
            RestartPolicy::InPlace => self.now + backoff,
            RestartPolicy::AtNewAddress => self.now + 10,
        };
        self.end_process(index, PodPhase::Waiting(restart_at));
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

    /// Starts a pod's process when it is due, and delivers the change if `rule` selects the pod.
    fn start_and_deliver(&mut self, index: usize, rule: &RolloutRule) {
        let now = self.now;
        let is_starting = self.pods[index].phase == PodPhase::Waiting(now);
        let pod = &mut self.pods[index];
        if pod.updated_at.is_none()
            && (is_starting || pod.sdk.as_ref().is_some_and(|it| it.is_listening(&self.nodes)))
            && *pod.is_selected.get_or_insert_with(|| rule.selects_address(&pod.address))
        {
            pod.updated_at = Some(now);
            if let Some(sdk) = &mut pod.sdk {
                sdk.read(*NEW, &mut self.nodes);
            }
            if self.scenario.harms(pod.service) && pod.phase == PodPhase::Running {
                self.harmed_at.get_or_insert(now);
            }
        }
        if is_starting {
            let ready_at = now + self.startup(self.pods[index].service);
            let sdk = self.start_process(index);
            let pod = &mut self.pods[index];
            pod.sdk = Some(sdk);
            pod.phase = PodPhase::Starting(ready_at);
            pod.started_at = now;
            pod.stamina = self.random.within(90..111);
        }
    }

    fn run_pod(&mut self, index: usize, rule: &RolloutRule) {
        self.start_and_deliver(index, rule);
        let now = self.now;
        let change = self.scenario.change;
        let pod = &self.pods[index];
        let phase = pod.phase;
        let service = self.scenario.services[pod.service].clone();
        let is_harmed = self.scenario.harms(pod.service);
        let is_alive = matches!(phase, PodPhase::Starting(_) | PodPhase::Running);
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
            self.end_process(index, PodPhase::Gone);
        }
        self.pods[index].run_sdk(&mut self.nodes);
    }

    /// Makes the pods consult the rule again.
    pub(super) fn change_rule(&mut self) {
        self.pods.iter_mut().for_each(|pod| pod.is_selected = None);
    }

    /// Advances by a second, during which the clients that `rule` selects receive the change.
    pub(super) fn tick(&mut self, rule: &RolloutRule) {
        self.now += 1;
        self.nodes.now = self.now;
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
    fn run_sdk(&mut self, nodes: &mut SimulatedNodes) {
        let stage = match self.phase {
            PodPhase::Starting(_) => ProcessStage::Starting,
            PodPhase::Running => ProcessStage::Ready,
            PodPhase::Stopping(_) => ProcessStage::Draining,
            PodPhase::Waiting(_) | PodPhase::Gone => return,
        };
        if let Some(sdk) = &mut self.sdk {
            sdk.run(stage, nodes);
        }
    }
}
