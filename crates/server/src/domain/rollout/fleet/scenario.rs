//! The seeded choice of a fleet, the events in its background, and the change that it receives.

use std::ops::Range;

/// A `SplitMix64` generator.
#[derive(Debug, Clone)]
pub(super) struct FleetRandom(pub(super) u64);

impl FleetRandom {
    pub(super) const fn within(&mut self, range: Range<u64>) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let value = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        range.start + (value ^ (value >> 31)) % (range.end - range.start)
    }

    pub(super) fn index(&mut self, range: Range<usize>) -> usize {
        usize::try_from(self.within(range.start as u64..range.end as u64)).unwrap()
    }

    pub(super) const fn percent(&mut self, percent: u64) -> bool {
        self.within(0..100) < percent
    }
}

/// The time at which the rollout starts, in seconds.
pub(super) const START: u64 = 3600;
/// The time at which the simulation starts. The nodes know of no earlier end of a client.
pub(super) const OBSERVED_SINCE: u64 = START - 600;

/// The effect of the change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum FleetChange {
    Harmless,
    /// Every client exits within 5 seconds, and also cannot start.
    Exit,
    /// The same for one of several services.
    ExitOfOneService,
    /// The clients of one service exit 5 to 60 seconds after they receive the change or start.
    CrashLoop,
    /// The same after 61 to 270 seconds.
    SlowCrash,
    /// The clients of one service exit when they receive the change, but can start on it.
    CrashOnRefresh,
    /// The clients of one service shut down cleanly 0 to 120 seconds after they get the change.
    CleanShutdown,
    /// The clients of one service keep running, but cannot start.
    StartupFailure,
    /// The same, but a new pod listens and never registers.
    StartupHang,
    /// The clients of one service keep running, and fail their probes.
    Unhealthy,
    /// A metric is bad for 60 of every 90 seconds.
    FlappingMetric,
}

/// The platform's reaction when a process exits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RestartPolicy {
    Never,
    /// At the same address, with the back-off of Kubernetes.
    InPlace,
    AtNewAddress,
}

/// An event that has nothing to do with the change.
#[derive(Debug, Clone, Copy)]
pub(super) enum BackgroundEvent {
    /// A rolling deployment of a service, with 25% surge and 25% unavailable.
    Deploy(usize),
    /// A service is scaled to a percentage of its original size.
    Scale(usize, usize),
    Evict(usize),
    /// A pod crashes once and restarts in place.
    Crash(usize),
    /// A Quorate node is down for some seconds. Node 1 is the leader.
    RestartNode(u64, u64),
    /// A third of the gRPC connections move.
    Rebalance,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct JobSchedule {
    pub(super) first: u64,
    pub(super) period: u64,
    /// The seconds from being ready to the end. With 0, the job never becomes ready.
    pub(super) length: u64,
    pub(super) has_fixed_address: bool,
}

#[derive(Debug, Clone)]
pub(super) struct ServiceProfile {
    pub(super) pods: usize,
    pub(super) config: usize,
    pub(super) is_grpc: bool,
    pub(super) is_named: bool,
    pub(super) registers: bool,
    /// Whether a pod that is deleted removes its instance first.
    pub(super) deregisters: bool,
    /// Whether a pod listens from its start on, or only once it is ready.
    pub(super) listens_early: bool,
    /// Set if the pods are the runs of a job.
    pub(super) job: Option<JobSchedule>,
    /// The least number of seconds from reading the config to being ready.
    pub(super) startup: u64,
    /// The seconds from deregistering to disconnecting.
    pub(super) shutdown: u64,
}

/// The moment at which a gRPC process opens its naming connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NamingStart {
    BeforeConfigs,
    AfterConfigs,
    WhenReady,
}

/// The way in which the processes of a service use their SDK.
#[derive(Debug, Clone, Copy)]
pub(super) struct SdkUsage {
    pub(super) naming_start: NamingStart,
    /// Whether they also listen to a config that is named after the service.
    pub(super) has_own_config: bool,
    /// Whether they subscribe to another service over gRPC.
    pub(super) subscribes: bool,
    /// Whether they close the naming connection as soon as they have deregistered.
    pub(super) closes_naming_early: bool,
}

#[derive(Debug, Clone)]
pub(super) struct FleetScenario {
    pub(super) services: Vec<ServiceProfile>,
    /// One for each service.
    pub(super) sdk_usages: Vec<SdkUsage>,
    /// The number of addresses that all pods share, or 0 if each has its own.
    pub(super) hosts: usize,
    /// The events and their times.
    pub(super) background: Vec<(u64, BackgroundEvent)>,
    pub(super) change: FleetChange,
    /// The service that the change harms, unless it harms all.
    pub(super) victim: usize,
    /// The seconds from receiving a harmful change to the exit.
    pub(super) lifetime: u64,
    pub(super) restart: RestartPolicy,
    pub(super) has_metric_gate: bool,
    pub(super) has_probe_gate: bool,
}

impl FleetScenario {
    pub(super) fn new(random: &mut FleetRandom) -> Self {
        let change = match random.within(0..20) {
            0 => FleetChange::Exit,
            1 => FleetChange::ExitOfOneService,
            2 => FleetChange::CrashLoop,
            3 => FleetChange::StartupFailure,
            4 => FleetChange::FlappingMetric,
            5 => FleetChange::SlowCrash,
            6 => FleetChange::CrashOnRefresh,
            7 => FleetChange::CleanShutdown,
            8 => FleetChange::StartupHang,
            9 => FleetChange::Unhealthy,
            _ => FleetChange::Harmless,
        };
        let count = random.index(1 + usize::from(change == FleetChange::ExitOfOneService)..5);
        let is_config_shared = random.percent(50);
        let service = |index| {
            let sizes = [1..2, 2..4, 2..4, 4..10, 4..10, 10..40, 10..40, 40..201];
            let size = sizes[random.index(0..8)].clone();
            let is_named = random.percent(20);
            ServiceProfile {
                pods: random.index(size),
                config: if is_config_shared { 0 } else { index },
                is_grpc: random.percent(80),
                is_named,
                // Two services without a name and an instance would be one application.
                registers: random.percent(80) || index > 0 && !is_named,
                deregisters: random.percent(70),
                listens_early: random.percent(30),
                job: None,
                startup: random.within(3..45),
                shutdown: random.within(0..15),
            }
        };
        let mut services: Vec<_> = (0..count).map(service).collect();
        let victim = random.index(0..count);
        let mut background = background(random, count);
        if matches!(change, FleetChange::StartupFailure | FleetChange::StartupHang) {
            background
                .push((random.within(START + 450..START + 900), BackgroundEvent::Deploy(victim)));
        }
        // Neither change can be seen in a client without an instance.
        services[victim].registers |=
            matches!(change, FleetChange::StartupHang | FleetChange::Unhealthy);
        services[victim].listens_early |= change == FleetChange::StartupHang;
        if random.percent(25) {
            services.push(job(random));
        }
        let restart = match random.within(0..5) {
            0 if change != FleetChange::CrashOnRefresh => RestartPolicy::Never,
            1 => RestartPolicy::AtNewAddress,
            _ => RestartPolicy::InPlace,
        };
        Self {
            hosts: if random.percent(10) { random.index(3..13) } else { 0 },
            background,
            change,
            victim,
            lifetime: random.within(if change == FleetChange::CrashLoop {
                5..61
            } else if change == FleetChange::SlowCrash {
                61..271
            } else if change == FleetChange::CleanShutdown {
                0..121
            } else {
                0..6
            }),
            has_probe_gate: change == FleetChange::Unhealthy || random.percent(30),
            restart,
            has_metric_gate: change == FleetChange::FlappingMetric || random.percent(30),
            sdk_usages: services.iter().map(|_| sdk_usage(random)).collect(),
            services,
        }
    }

    /// Returns whether the harm leaves the same facts as a healthy fleet: an HTTP client is back before
    /// it counts as stopped, or a pod that never registers looks like one of the config's workers.
    pub(super) fn is_harm_invisible(&self) -> bool {
        let victim = &self.services[self.victim];
        let is_twin = |it: &ServiceProfile| {
            it.config == victim.config
                && it.job.is_none()
                && !it.registers
                && !it.is_named
                && !victim.is_named
        };
        self.change == FleetChange::CrashOnRefresh
            && !victim.is_grpc
            && (victim.startup < 15 || victim.listens_early && !victim.registers)
            || self.change == FleetChange::StartupHang && self.services.iter().any(is_twin)
    }

    /// Returns whether the change harms a service's clients.
    pub(super) fn harms(&self, service: usize) -> bool {
        !matches!(self.change, FleetChange::Harmless | FleetChange::FlappingMetric)
            && (self.change == FleetChange::Exit || service == self.victim)
    }
}

fn sdk_usage(random: &mut FleetRandom) -> SdkUsage {
    SdkUsage {
        naming_start: match random.within(0..4) {
            0 => NamingStart::BeforeConfigs,
            1 => NamingStart::AfterConfigs,
            _ => NamingStart::WhenReady,
        },
        has_own_config: random.percent(50),
        subscribes: random.percent(50),
        closes_naming_early: random.percent(50),
    }
}

/// Chooses a job that uses the first config. Four in five are periodic.
fn job(random: &mut FleetRandom) -> ServiceProfile {
    let (first, period) = if random.percent(80) {
        (random.within(OBSERVED_SINCE + 1..START), random.within(60..301))
    } else {
        (random.within(START - 60..START + 900), u64::MAX)
    };
    let length = if random.percent(30) { 0 } else { random.within(5..50) };
    ServiceProfile {
        pods: 0,
        config: 0,
        is_grpc: random.percent(80),
        is_named: random.percent(20),
        registers: random.percent(20),
        deregisters: true,
        listens_early: false,
        job: Some(JobSchedule { first, period, length, has_fixed_address: random.percent(30) }),
        startup: random.within(1..6),
        shutdown: 0,
    }
}

/// Chooses events from a minute before the start to the planned end of the rollout.
fn background(random: &mut FleetRandom, services: usize) -> Vec<(u64, BackgroundEvent)> {
    let mut events = Vec::new();
    if random.percent(30) {
        events.push(BackgroundEvent::Deploy(random.index(0..services)));
    }
    if random.percent(20) {
        let percent = if random.percent(50) { 120..201 } else { 50..91 };
        events.push(BackgroundEvent::Scale(random.index(0..services), random.index(percent)));
    }
    for _ in 0..if random.percent(30) { random.within(1..4) } else { 0 } {
        events.push(BackgroundEvent::Evict(random.index(0..services)));
    }
    if random.percent(15) {
        events.push(BackgroundEvent::RestartNode(random.within(1..4), random.within(3..90)));
    }
    if random.percent(15) {
        events.push(BackgroundEvent::Rebalance);
    }
    if random.percent(10) {
        events.push(BackgroundEvent::Crash(random.index(0..services)));
    }
    let mut events: Vec<_> =
        events.into_iter().map(|event| (random.within(START - 60..START + 900), event)).collect();
    if random.percent(10) {
        let service = random.index(0..services);
        let at = random.within(START..START + 900);
        events.push((at, BackgroundEvent::Scale(service, random.index(120..201))));
        events.push((at + random.within(100..300), BackgroundEvent::Scale(service, 100)));
    }
    events
}
