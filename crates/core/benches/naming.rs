//! Measures the cleanup of an unreachable node's instances while mass-removal protection retains
//! them, and how long a concurrent registration waits.
//!
//! Run with `cargo bench -p quorate-core --bench naming`.
#![expect(clippy::print_stdout, reason = "a benchmark prints its results")]

use std::error::Error;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate_core::naming::registry::orphans::OrphanPolicy;
use quorate_core::naming::registry::silence::NoFaults;
use quorate_core::naming::{ClientId, Instance, Registry, ServiceKey};
use quorate_core::time::WallClock;
use tokio::time::Instant;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

const PER_SERVICE: u32 = 10;
const SWEEPS: u32 = 10;
const ORPHAN_POLICY: OrphanPolicy = OrphanPolicy {
    grace: Duration::from_secs(45),
    protect_percent: 50,
    max_retention: Duration::from_secs(180),
};

fn main() -> Result<()> {
    // `cargo test --all-targets` also runs this binary, without `--bench`. Measure nothing then.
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
    let client = ClientId::for_connection(&format!("connection-{number}"));
    registry.register(&service, &client, [instance].into(), now);
    Ok(())
}

/// Runs `work` while another thread registers instances of other services. Returns the duration of
/// `work` and of the slowest registration.
fn time_with_registrations(
    registry: &Registry,
    work: impl FnOnce(),
) -> Result<(Duration, Duration)> {
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let registrations = scope.spawn(|| {
            let mut longest = Duration::ZERO;
            for number in 15_000_000.. {
                let started = Instant::now();
                register(registry, number, started).map_err(|error| error.to_string())?;
                longest = longest.max(started.elapsed());
                if is_done.load(Ordering::Relaxed) {
                    break;
                }
                // Use a realistic rate: the goal is to measure one caller's wait, not a saturated
                // lock.
                std::thread::sleep(Duration::from_micros(100));
            }
            Ok::<_, String>(longest)
        });
        let started = Instant::now();
        work();
        let elapsed = started.elapsed();
        is_done.store(true, Ordering::Relaxed);
        let longest = registrations.join().map_err(|_| "a registration panicked")??;
        Ok((elapsed, longest))
    })
}

fn measure(count: u32) -> Result<()> {
    let (failed, survivor) = (registry(1), registry(2));
    let now = Instant::now();
    for number in 0..count {
        register(&failed, number, now)?;
    }
    let mut since = Some(0);
    while let Some(delta) = since.and_then(|since| failed.delta_since(failed.local_set(), since)) {
        since = delta.upto();
        survivor.apply_delta(delta, now);
    }
    let at = |seconds| now + Duration::from_secs(seconds);
    println!("{count} instances of a node, {PER_SERVICE} a service:");
    let print = |label: &str, (elapsed, longest): (Duration, Duration)| {
        println!("  {label:<32} {elapsed:>10.1?}, a registration waits {longest:>10.1?} at most");
    };
    // Baseline: without a sweep, a registration is delayed only by the OS scheduler.
    print(
        "nothing (baseline)",
        time_with_registrations(&survivor, || std::thread::sleep(Duration::from_millis(200)))?,
    );
    print(
        "the node becomes unreachable",
        time_with_registrations(&survivor, || survivor.mark_unreachable(1, now))?,
    );
    let retained = usize::try_from(count)?;
    let sweep = |seconds| {
        assert_eq!(survivor.sweep_orphans(at(seconds), &ORPHAN_POLICY, &NoFaults), retained)
    };
    print("first sweep", time_with_registrations(&survivor, || sweep(45))?);
    let (elapsed, longest) = time_with_registrations(&survivor, || {
        (0..SWEEPS).for_each(|more| sweep(46 + u64::from(more)))
    })?;
    print("each later sweep", (elapsed / SWEEPS, longest));
    print(
        "removal of the instances",
        time_with_registrations(&survivor, || {
            assert_eq!(survivor.sweep_orphans(at(180), &ORPHAN_POLICY, &NoFaults), 0)
        })?,
    );
    Ok(())
}
