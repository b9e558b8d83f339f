//! Parameters of a run, derived from the seed: numbers of nodes and clients, duration, and the
//! kinds and frequency of faults.

use std::ops::Range;
use std::time::Duration;

use quorate_core::encryption::KeyId;

use crate::discovery::scenario::Scenario;
use crate::environment::Environment;
use crate::random::Random;

/// A kind of injected fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The nodes are split into two groups that cannot communicate.
    Partition,
    /// One node's inbound or outbound traffic is blocked.
    OneWay,
    /// Links become slow.
    Slow,
    /// Links lose packets.
    Lossy,
    /// Unary calls and forwarded proposals are duplicated.
    Doubled,
    /// All connections between two nodes are reset.
    Reset,
    /// A node is killed and started again.
    Crash,
    /// Several or all nodes are killed at once.
    PowerLoss,
    /// A node is killed during an unsynced rename, and loses power soon after it restarts.
    HalfNamed,
    /// The leader is killed, and the first node to vote loses power right after responding.
    VoterCrash,
    /// A node is shut down gracefully and restarted.
    Stop,
    /// A node's process is paused and resumed.
    Pause,
    /// A node's wall clock jumps.
    ClockJump,
    /// All writes to a node's disk fail.
    DiskFull,
    /// Preallocating files on a node's disk fails.
    DiskNearlyFull,
    /// A node's sync returns EIO, which stops the node.
    SyncFails,
    /// A node's syncs are slow.
    SlowDisk,
    /// A bit in a stopped node's log is flipped. The node must repair itself.
    BitFlip,
    /// The leader's disk is full. It must transfer leadership.
    FullLeader,
    /// An isolated leader keeps appending, then installs a conflicting snapshot from the new leader
    /// and loses power.
    Overruled,
    /// A disk is lost, and the new node at that address replaces the old member.
    LostDisk,
    /// An operator transfers leadership.
    Transfer,
    /// One node is paused while the others restart after an outage, and then resumes.
    PausedOutage,
    /// Of five voters, one is down and the leader reaches only one follower.
    PartialPartition,
    /// A node loses acknowledged entries, and restarts with only the nodes that lack them.
    LostEntries,
    /// The leader restarts from an older copy of its disk, together with the nodes that lag as much.
    OutdatedLeader,
    /// The link between two followers is broken for minutes.
    BrokenLink,
    /// One node receives no updates for minutes.
    StaleNode,
    /// No node reaches another for minutes.
    NoQuorum,
    /// A node restarts after a crash loop: once over slow links, and once with an unreachable peer.
    SlowStart,
}

/// Faults that random seeds choose from.
const RANDOM_FAULTS: [Fault; 18] = [
    Fault::Partition,
    Fault::OneWay,
    Fault::Slow,
    Fault::Lossy,
    Fault::Doubled,
    Fault::Reset,
    Fault::Crash,
    Fault::PowerLoss,
    Fault::HalfNamed,
    Fault::VoterCrash,
    Fault::Stop,
    Fault::Pause,
    Fault::ClockJump,
    Fault::DiskFull,
    Fault::DiskNearlyFull,
    Fault::SyncFails,
    Fault::SlowDisk,
    Fault::BitFlip,
];

/// The first seed whose run includes the churn workload, which registers and deregisters many
/// instances at once.
pub(crate) const FIRST_CHURN_SEED: u64 = 1 << 32;
/// The first seed whose run includes the rollout workload.
pub(crate) const FIRST_ROLLOUT_SEED: u64 = 7 << 33;
/// Seed ranges that are reserved for specific faults. Each entry is the first seed of a range and
/// the only faults that its runs inject.
const DEDICATED_SEEDS: [(u64, &[Fault]); 13] = [
    (1 << 33, &[Fault::HalfNamed]),
    (2 << 33, &[Fault::FullLeader]),
    (3 << 33, &[Fault::Overruled]),
    (
        4 << 33,
        &[Fault::LostDisk, Fault::Transfer, Fault::Crash, Fault::PowerLoss, Fault::Partition],
    ),
    (5 << 33, &[Fault::PausedOutage]),
    (6 << 33, &[Fault::PartialPartition]),
    (52_000_000_000, &[Fault::LostEntries]),
    (53_000_000_000, &[Fault::BrokenLink]),
    (54_000_000_000, &[Fault::StaleNode]),
    (55_000_000_000, &[Fault::NoQuorum]),
    (56_000_000_000, &[Fault::OutdatedLeader]),
    (57_000_000_000, &[Fault::SlowStart]),
    (
        FIRST_ROLLOUT_SEED,
        &[
            Fault::ClockJump,
            Fault::Partition,
            Fault::Crash,
            Fault::PowerLoss,
            Fault::Pause,
            Fault::Doubled,
        ],
    ),
];

/// The bit of a seed that turns on encryption at rest and key rotation.
const ENCRYPTED_SEED: u64 = 1 << 62;

/// Number of keys in the key file of a run with encryption.
pub(crate) const ENCRYPTION_KEYS: u8 = 3;

pub(crate) fn key_id(number: u8) -> KeyId {
    format!("k{number}").parse().expect("a valid key ID")
}

/// Returns the seeds that have the same plans as `seeds`, but with encryption at rest.
pub(crate) const fn encrypted(seeds: Range<u64>) -> Range<u64> {
    seeds.start + ENCRYPTED_SEED..seeds.end + ENCRYPTED_SEED
}

/// Returns the dedicated seeds for a fault.
pub(crate) fn dedicated_seeds(fault: Fault) -> Range<u64> {
    let dedicated = DEDICATED_SEEDS.iter().find(|(_, faults)| faults.first() == Some(&fault));
    let (first, _) = dedicated.expect("a fault with dedicated seeds");
    first + 1..first + 4
}

#[derive(Debug, Clone)]
pub(crate) struct Plan {
    pub(crate) is_encrypted: bool,
    pub(crate) environment: Environment,
    /// Whether one of the outages in `nemesis::outages` follows the safety phase.
    pub(crate) has_outage: bool,
    /// Whether the rollout workload runs. It needs at least two nodes and fast disks.
    pub(crate) has_rollouts: bool,
    /// The faults of a run that simulates real SDKs instead of the other workloads.
    pub(crate) discovery: Option<Scenario>,
    pub(crate) keys: usize,
    pub(crate) writers: usize,
    pub(crate) readers: usize,
    pub(crate) listeners: usize,
    /// Number of instances in the churn workload.
    pub(crate) churn_instances: u16,
    /// Length of the safety phase, during which clients run and faults are injected.
    pub(crate) safety_phase: Duration,
    /// Faults to choose from. A repeated entry is more likely.
    pub(crate) faults: Vec<Fault>,
    /// Minimum and maximum interval between faults, in milliseconds.
    pub(crate) fault_interval_millis: (u64, u64),
    /// Minimum and maximum interval between a client's operations, in milliseconds.
    pub(crate) think_millis: (u64, u64),
}

impl Plan {
    pub(crate) fn new(seed: u64) -> Self {
        let (is_encrypted, seed) = (seed & ENCRYPTED_SEED != 0, seed & !ENCRYPTED_SEED);
        let random = &mut Random::new(seed, "plan");
        // Pick only a few kinds per run, so that different seeds cover different combinations.
        let kinds = random.within(2..7);
        let mut faults: Vec<Fault> = (0..kinds).map(|_| *random.pick(&RANDOM_FAULTS)).collect();
        faults.push(*random.pick(&[Fault::Crash, Fault::Partition, Fault::PowerLoss]));
        let dedicated = DEDICATED_SEEDS.iter().rev().find(|(first, _)| seed >= *first);
        if let Some((_, dedicated)) = dedicated {
            faults = dedicated.to_vec();
        }
        let min_interval = random.within(100..1500);
        let needs_five = faults.contains(&Fault::PartialPartition);
        let voters = if random.per_mille(250) || needs_five { 5 } else { 3 };
        let is_random = seed < FIRST_CHURN_SEED;
        let discovery = Scenario::for_seed(seed);
        let environment = match &discovery {
            Some(it) => Environment { voters: it.voters, ..Environment::fast(seed, it.nodes()) },
            None if is_random => Environment::draw(seed),
            None => Environment::fast(seed, voters),
        };
        // A single voter cannot repair its log.
        faults.retain(|fault| *fault != Fault::BitFlip || environment.voters > 1);
        Self {
            is_encrypted,
            has_outage: is_random,
            has_rollouts: seed >= FIRST_ROLLOUT_SEED,
            discovery,
            keys: random.count(3..7),
            writers: random.count(3..6),
            readers: random.count(2..5),
            listeners: random.count(4..9),
            churn_instances: if dedicated.is_none() && seed >= FIRST_CHURN_SEED {
                10_000
            } else {
                0
            },
            safety_phase: random.millis(7_000..18_000) + environment.step() * 15,
            environment,
            faults,
            fault_interval_millis: (min_interval, min_interval + random.within(300..3000)),
            think_millis: (5, random.within(60..250)),
        }
    }
}
