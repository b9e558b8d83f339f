//! Measures the cleanup of an unreachable node's instances while mass-removal protection retains
//! them, and how long a concurrent registration waits.
//!
//! Run with `cargo bench -p quorate-core --bench naming`.
#![expect(clippy::print_stdout, reason = "a benchmark prints its results")]

use std::error::Error;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate_core::naming::registry::silent::Patience;
use quorate_core::naming::{ClientId, Instance, Registry, ServiceKey};
use quorate_core::time::WallClock;
use tokio::time::Instant;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

const PER_SERVICE: u32 = 10;
const LOOKS: u32 = 10;
const PATIENCE: Patience = Patience {
    grace: Duration::from_secs(45),
    held_back_percent: 50,
    longest: Duration::from_secs(180),
};

fn main() -> Result<()> {
    // `cargo test --all-targets` also runs this binary, so return at once.
    if !std::env::args().any(|argument| argument == "--bench") {
        println!("run by cargo bench");
        return Ok(());
    }
    [100_000, 1_000_000].into_iter().try_for_each(measure)
}

fn registry(node: u64) -> Registry {
    Registry::new(node, 1, WallClock::new(|| 1))
}

fn register(registry: &Registry, number: u32, now: Instant) -> Result<()> {
    let service = ServiceKey::new("public", "G", &format!("service-{}", number / PER_SERVICE))?;
    let [_, a, b, c] = number.to_be_bytes();
    let instance = Instance {
        ip: format!("10.{a}.{b}.{c}").into(),
        port: 80,
        cluster: None,
        weight: 1.0,
        enabled: true,
        healthy: true,
        metadata: Default::default(),
        id: Default::default(),
    };
    let client = ClientId::of_connection(&format!("connection-{number}"));
    registry.register(&service, &client, [instance].into(), now);
    Ok(())
}

/// Runs `work` while another thread registers instances of other services. Returns the duration of
/// `work` and of the slowest registration.
fn beside(registry: &Registry, work: impl FnOnce()) -> Result<(Duration, Duration)> {
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let registrations = scope.spawn(|| {
            let mut longest = Duration::ZERO;
            for number in 15_000_000.. {
                let begun = Instant::now();
                register(registry, number, begun).map_err(|error| error.to_string())?;
                longest = longest.max(begun.elapsed());
                if is_done.load(Ordering::Relaxed) {
                    break;
                }
                // Use a realistic rate: the goal is to measure one caller's wait, not a saturated
                // lock.
                std::thread::sleep(Duration::from_micros(100));
            }
            Ok::<_, String>(longest)
        });
        let begun = Instant::now();
        work();
        let took = begun.elapsed();
        is_done.store(true, Ordering::Relaxed);
        let longest = registrations.join().map_err(|_| "a registration panicked")??;
        Ok((took, longest))
    })
}

fn measure(count: u32) -> Result<()> {
    let (lost, left) = (registry(1), registry(2));
    let now = Instant::now();
    for number in 0..count {
        register(&lost, number, now)?;
    }
    let mut since = Some(0);
    while let Some(part) = since.and_then(|since| lost.part_of(lost.me(), since)) {
        since = part.upto();
        left.take(part, now);
    }
    let at = |seconds| now + Duration::from_secs(seconds);
    println!("{count} instances of a node, {PER_SERVICE} a service:");
    let print = |what: &str, (took, longest): (Duration, Duration)| {
        println!("  {what:<32} {took:>10.1?}, a registration waits {longest:>10.1?} at most");
    };
    // With no other work, the wait is only scheduler noise.
    print("nothing (baseline)", beside(&left, || std::thread::sleep(Duration::from_millis(200)))?);
    print("the node becomes unreachable", beside(&left, || left.fell_silent(1, now))?);
    let held_back = usize::try_from(count)?;
    let look = |seconds| assert_eq!(left.tend_silent(at(seconds), &PATIENCE), held_back);
    print("first sweep", beside(&left, || look(45))?);
    let (took, longest) = beside(&left, || (0..LOOKS).for_each(|more| look(46 + u64::from(more))))?;
    print("each later sweep", (took / LOOKS, longest));
    print(
        "removal of the instances",
        beside(&left, || assert_eq!(left.tend_silent(at(180), &PATIENCE), 0))?,
    );
    Ok(())
}
