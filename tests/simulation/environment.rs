//! The lasting conditions of a run: the topology, and the speed of disks, links, name servers and
//! clocks. Unlike a fault, none of them may cause an outage.

use std::time::Duration;

use crate::random::Random;

const FAST_SYNC_MILLIS: (u64, u64) = (1, 8);
/// The most that a clock gains or loses, in parts per million. Two clocks then differ by less than
/// the 0.1% that the guarantees assume.
const MAX_DRIFT_PPM: u64 = 400;

#[derive(Debug, Clone)]
pub(crate) struct Environment {
    /// The number of voters. They are the first nodes, and the others are learners.
    pub(crate) voters: usize,
    pub(crate) machines: Vec<Machine>,
    /// The latency that each frame has in addition to that of its link. A call takes three frames.
    pub(crate) link_latency: Duration,
    /// The time that a starting node needs to resolve its peers. It then uses cached addresses.
    pub(crate) lookup_delay: Duration,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Machine {
    pub(crate) sync_millis: (u64, u64),
    pub(crate) drift_ppm: i64,
}

impl Machine {
    fn new(random: &mut Random, sync_millis: (u64, u64)) -> Self {
        let drift_ppm = random.within(0..2 * MAX_DRIFT_PPM).wrapping_sub(MAX_DRIFT_PPM);
        Self { sync_millis, drift_ppm: drift_ppm.cast_signed() }
    }
}

impl Environment {
    /// Returns voters with fast disks on a local network, as the dedicated seeds need.
    pub(crate) fn fast(seed: u64, voters: usize) -> Self {
        let random = &mut Random::new(seed, "environment");
        let machines = (0..voters).map(|_| Machine::new(random, FAST_SYNC_MILLIS)).collect();
        Self { voters, machines, link_latency: Duration::ZERO, lookup_delay: Duration::ZERO }
    }

    pub(crate) fn draw(seed: u64) -> Self {
        let random = &mut Random::new(seed, "environment");
        let voters = *random.pick(&[1, 3, 3, 3, 3, 3, 5, 5]);
        let learners = *random.pick(&[0, 0, 0, 1, 1, 2]);
        let slow = *random.pick(&[(100, 300), (210, 211), (300, 1000), (1000, 1001)]);
        let slow_per_mille = *random.pick(&[0, 0, 0, 500, 1000]);
        let machine = |_| {
            let is_slow = random.per_mille(slow_per_mille);
            Machine::new(random, if is_slow { slow } else { FAST_SYNC_MILLIS })
        };
        Self {
            voters,
            machines: (0..voters + learners).map(machine).collect(),
            link_latency: Duration::from_millis(*random.pick(&[0, 0, 0, 25, 80])),
            lookup_delay: Duration::from_millis(*random.pick(&[0, 0, 300, 3000])),
        }
    }

    /// Returns how much longer than in a fast environment one call and one fsync can take.
    pub(crate) fn step(&self) -> Duration {
        let slowest = self.machines.iter().map(|it| it.sync_millis.1).max().expect("a node");
        Duration::from_millis(slowest - FAST_SYNC_MILLIS.1) + self.link_latency * 3
    }

    /// Extends a time limit for one write, which may wait for another one and for a segment roll.
    pub(crate) fn for_write(&self, limit: Duration) -> Duration {
        limit + self.step() * 8
    }

    /// Extends a time limit for a failover, with room for split votes.
    pub(crate) fn for_failover(&self, limit: Duration) -> Duration {
        limit + self.step() * 30 + self.lookup_delay
    }
}
