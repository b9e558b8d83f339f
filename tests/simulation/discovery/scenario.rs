//! The cluster and the faults of a run with real SDKs.

use std::ops::Range;
use std::time::Duration;

use crate::random::Random;

/// The first seed that simulates real SDKs.
const FIRST_SEED: u64 = 100_000_000_000;
/// The first of those seeds whose faults are random.
pub(crate) const FIRST_RANDOM_SEED: u64 = FIRST_SEED + 1000;
/// The first of those seeds with random routine operations.
pub(crate) const FIRST_ROUTINE_SEED: u64 = FIRST_SEED + 1_000_000;
/// Number of seeds that are reserved for each [`Script`]. They differ in their clients.
const SEEDS_PER_SCRIPT: u64 = 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FaultKind {
    /// The process is killed. Its host refuses connections until it restarts.
    Kill,
    /// The process is paused. Its host accepts connections, which then hang.
    Pause,
    /// No fsync returns.
    StalledDisk,
    /// The node is cut off from the other nodes, but not from the clients.
    Partition,
    /// The node is cut off from the clients too, whose connection attempts get no response.
    Vanish,
    /// Only the clients cannot reach the node. It passes its readiness probe.
    Unreachable,
    /// The process gets SIGTERM, and restarts at the end.
    Terminate,
    /// The voter is removed from the cluster. At the end, a node with an empty disk joins.
    ReplaceMember,
    /// The node asks its gRPC clients to move, as for rebalancing.
    MoveClients,
    /// The node rejects naming requests, as when a rate limit or its capacity is exhausted.
    Reject,
}

/// One fault of one node.
#[derive(Debug, Clone)]
pub(crate) struct Episode {
    pub(crate) kind: FaultKind,
    pub(crate) node: usize,
    /// The time from the end of the warm-up.
    pub(crate) period: Range<Duration>,
}

/// A fixed sequence of faults that an earlier release did not survive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Script {
    PausedNode,
    StalledDisks,
    OldCacheStartsFirst,
    OldCacheReturnsAlone,
    CrashedMajority,
    RepeatedPauses,
    RejectedReconnect,
    DrainedHost,
    MovedClients,
}

const SCRIPTS: [Script; 9] = [
    Script::PausedNode,
    Script::StalledDisks,
    Script::OldCacheStartsFirst,
    Script::OldCacheReturnsAlone,
    Script::CrashedMajority,
    Script::RepeatedPauses,
    Script::RejectedReconnect,
    Script::DrainedHost,
    Script::MovedClients,
];

impl Script {
    /// Returns one of the seeds of this script, as a range.
    pub(crate) const fn seed(self, number: u64) -> Range<u64> {
        let seed = FIRST_SEED + self as u64 * SEEDS_PER_SCRIPT + number;
        seed..seed + 1
    }

    const fn is_routine(self) -> bool {
        matches!(self, Self::RejectedReconnect | Self::DrainedHost | Self::MovedClients)
    }

    fn episodes(self) -> Vec<Episode> {
        use FaultKind::{Kill, MoveClients, Partition, Pause, Reject, StalledDisk, Terminate};
        let episode = |kind, node, seconds: Range<u64>| {
            let period = Duration::from_secs(seconds.start)..Duration::from_secs(seconds.end);
            Episode { kind, node, period }
        };
        match self {
            Self::PausedNode => vec![episode(Pause, 2, 0..60)],
            Self::StalledDisks => vec![
                episode(StalledDisk, 1, 0..90),
                episode(StalledDisk, 2, 0..90),
                episode(Kill, 2, 25..90),
            ],
            Self::OldCacheStartsFirst => {
                vec![episode(Kill, 2, 0..245), episode(Kill, 0, 60..260), episode(Kill, 1, 60..260)]
            }
            Self::OldCacheReturnsAlone => {
                vec![episode(Kill, 2, 0..188), episode(Partition, 2, 187..203)]
            }
            Self::CrashedMajority => vec![episode(Kill, 1, 0..75), episode(Kill, 2, 0..75)],
            Self::RepeatedPauses => {
                (0..5).map(|round| episode(Pause, 2, round * 30..round * 30 + 4)).collect()
            }
            Self::RejectedReconnect => {
                vec![
                    episode(Terminate, 2, 0..5),
                    episode(Reject, 0, 0..5),
                    episode(Reject, 1, 0..5),
                ]
            }
            Self::DrainedHost => vec![episode(Terminate, 2, 0..10)],
            Self::MovedClients => (0..3).map(|node| episode(MoveClients, node, 0..0)).collect(),
        }
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Scenario {
    /// The number of voters, which are the first nodes.
    pub(crate) voters: usize,
    /// Whether the last node is a learner with `ready_without_leader`.
    pub(crate) has_learner: bool,
    pub(crate) held_back_percent: usize,
    /// The multiple of the default Raft timeouts. Longer ones also make a run cheaper.
    pub(crate) raft_timeout_factor: u32,
    /// Whether the providers also deregister over gRPC, stop just after a reconnect and reuse addresses.
    pub(crate) is_routine: bool,
    pub(crate) episodes: Vec<Episode>,
    /// The time at which all dates advance by days. A node that is down then has stopped for days.
    pub(crate) days_pass_at: Option<Duration>,
}

impl Scenario {
    /// Returns `None` if the seed belongs to the other workloads.
    pub(crate) fn for_seed(seed: u64) -> Option<Self> {
        let number = usize::try_from(seed.checked_sub(FIRST_SEED)? / SEEDS_PER_SCRIPT).ok()?;
        let Some(script) = SCRIPTS.get(number) else {
            let draw = if seed >= FIRST_ROUTINE_SEED { Self::draw_routine } else { Self::draw };
            return Some(draw(&mut Random::new(seed, "scenario")));
        };
        Some(Self {
            voters: 3,
            has_learner: false,
            held_back_percent: 100,
            raft_timeout_factor: if script.is_routine() { 3 } else { 1 },
            is_routine: script.is_routine(),
            episodes: script.episodes(),
            days_pass_at: None,
        })
    }

    pub(crate) fn nodes(&self) -> usize {
        self.voters + usize::from(self.has_learner)
    }

    /// Returns the time at which the last fault ends.
    pub(crate) fn end(&self) -> Duration {
        self.episodes.iter().map(|it| it.period.end).max().unwrap_or_default()
    }

    /// Draws two faults. The second begins during the first, around its end or soon after it.
    fn draw(random: &mut Random) -> Self {
        let voters = *random.pick(&[1, 3, 3, 3, 3, 3, 3, 5]);
        let mut scenario = Self {
            voters,
            has_learner: voters == 3 && random.per_mille(200),
            // Mass-removal protection would hide the loss of an instance.
            held_back_percent: *random.pick(&[100, 100, 100, 50]),
            raft_timeout_factor: *random.pick(&[1, 3, 3, 3]),
            is_routine: false,
            episodes: Vec::new(),
            days_pass_at: None,
        };
        scenario.add_fault(Duration::ZERO, random);
        let end = scenario.end();
        let start = match random.below(4) {
            0 => end.saturating_sub(random.millis(0..5000)),
            1 => end + random.millis(0..40_000),
            _ => end * u32::try_from(random.below(100)).expect("a percentage") / 100,
        };
        scenario.add_fault(start, random);
        scenario
    }

    /// Draws two routine operations, one after the other. Rejections or a fault can overlap them.
    fn draw_routine(random: &mut Random) -> Self {
        let mut scenario = Self {
            voters: *random.pick(&[3, 3, 3, 3, 3, 3, 3, 5]),
            has_learner: false,
            held_back_percent: *random.pick(&[100, 100, 100, 50]),
            raft_timeout_factor: *random.pick(&[1, 3, 3, 3]),
            is_routine: true,
            episodes: Vec::new(),
            days_pass_at: None,
        };
        scenario.add_operation(Duration::ZERO, random);
        scenario.add_operation(scenario.end() + random.millis(10_000..40_000), random);
        let start = random.pick(&scenario.episodes).period.start;
        // An operator changes the members only of a healthy cluster.
        let changes_members =
            scenario.episodes.iter().any(|it| it.kind == FaultKind::ReplaceMember);
        match random.below(3) {
            0 => {
                let lengths = random.pick(&[1000..5000, 20_000..70_000]).clone();
                let period = start..start + random.millis(lengths);
                for node in 0..scenario.voters {
                    scenario.add_episode(FaultKind::Reject, node, period.clone());
                }
            }
            1 if !changes_members => scenario.add_fault(start + random.millis(0..5000), random),
            _ => {}
        }
        scenario
    }

    fn add_episode(&mut self, kind: FaultKind, node: usize, period: Range<Duration>) {
        self.episodes.push(Episode { kind, node, period });
    }

    /// Adds a routine operation or a fault of the clients' network. A restart or a move can visit one
    /// node after another.
    fn add_operation(&mut self, mut start: Duration, random: &mut Random) {
        use FaultKind::{MoveClients, ReplaceMember, Terminate, Unreachable};
        let (kind, count, lengths) = match random.below(7) {
            0 => (Terminate, self.voters, 1000..10_000),
            1 => (Terminate, 1, 1000..70_000),
            2 => (ReplaceMember, 1, 15_000..30_000),
            3 => (MoveClients, self.voters, 0..1),
            4 => (MoveClients, 1, 0..1),
            5 => (Unreachable, 1, 2000..15_000),
            _ => (Unreachable, 1, 20_000..70_000),
        };
        let first = random.below(self.voters);
        for node in first..first + count {
            let end = start + random.millis(lengths.clone());
            self.add_episode(kind, node % self.voters, start..end);
            start = end + random.millis(5000..30_000);
        }
    }

    /// Adds a fault of one node, a majority or all. It ends at another time on each node.
    fn add_fault(&mut self, start: Duration, random: &mut Random) {
        use FaultKind::{Kill, Partition, Pause, StalledDisk, Vanish};
        let kinds: &[_] = match self.voters {
            // A single node that clients cannot reach cannot know that.
            1 => &[Kill, Pause, StalledDisk],
            _ => &[Kill, Kill, Kill, Pause, Pause, StalledDisk, StalledDisk, Partition, Vanish],
        };
        let kind = *random.pick(kinds);
        let length = match random.below(6) {
            0 => random.millis(1000..8000),
            1 => random.millis(8000..50_000),
            2 | 3 => Duration::from_secs(60),
            4 => Duration::from_secs(170),
            _ => Duration::from_secs(240),
        };
        if kind == Kill && length > Duration::from_secs(200) {
            self.days_pass_at = Some(start + Duration::from_secs(200));
        }
        let count = *random.pick(&[1, 1, self.voters / 2 + 1, self.nodes()]);
        let among = if count == self.voters / 2 + 1 { self.voters } else { self.nodes() };
        let first = random.below(among);
        let max_delay = *random.pick(&[1, 2000, 25_000]);
        for node in (first..first + count).map(|it| it % among) {
            let end = start + length + random.millis(0..max_delay);
            self.add_episode(kind, node, start..end);
        }
    }
}
