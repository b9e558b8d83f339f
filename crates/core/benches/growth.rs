//! Measures costs that must not grow with the number of configs: store lock time for a write and
//! for history trimming, the snapshot read at startup, and apply stalls during a sled rebuild.
//!
//! `cargo bench -p quorate-core --bench growth` prints each cost for 100,000 and 1,000,000 configs,
//! next to the cost of the unoptimized operation.
#![expect(clippy::print_stdout, reason = "a benchmark prints its results")]

#[path = "sample/publish.rs"]
mod sample;

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::command::{Command, Proposal, ProposalId, TrimHistory};
use quorate_core::store::disk::{Batch, DiskOptions, DiskStore};
use quorate_core::store::{State, Store, snapshot};
use quorate_core::time::{LogTime, Revision, Timestamp};
use tokio::time::Instant;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

const SIZES: [u64; 2] = [100_000, 1_000_000];
/// Samples per measurement. The median is reported.
const SAMPLES: u64 = 21;

fn main() -> Result<()> {
    // `cargo test --all-targets` also runs this binary, without `--bench`. Measure nothing then.
    if std::env::args().next_back().as_deref() != Some("--bench") {
        println!("run by cargo bench");
        return Ok(());
    }
    for configs in SIZES {
        println!("{configs} configurations");
        bench_trim_check(&filled_store(configs, 5)?);
        // A low feature level keeps the history out of the measurement: a full history evicts an
        // entry on each publish.
        let store = filled_store(configs, 4)?;
        for bytes in [100, 100_000] {
            bench_lock_time(&store, configs, bytes)?;
        }
        bench_snapshot_header(&store)?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
        runtime.block_on(bench_rebuild(&Arc::new(store), configs))?;
    }
    Ok(())
}

fn proposal_at(index: u64, command: Command) -> Proposal {
    Proposal { id: ProposalId::default(), time: Timestamp::at(index), command }
}

fn filled_store(configs: u64, level: u32) -> Result<Store> {
    let store = Store::default();
    let mut apply = store.apply();
    apply.proposal(Revision(1), &proposal_at(0, Command::RaiseLevel { level }));
    for number in 0..configs {
        let publish = sample::publish(number, number, 100)?;
        apply.proposal(Revision(number + 2), &publish);
        apply.set_applied(1, number + 1, Revision(number + 2));
    }
    drop(apply);
    Ok(store)
}

fn median(mut run: impl FnMut(u64) -> Result<Duration>) -> Result<Duration> {
    let mut times = (0..SAMPLES).map(&mut run).collect::<Result<Vec<_>>>()?;
    times.sort_unstable();
    Ok(times.swap_remove(times.len() / 2))
}

fn time(run: impl FnOnce()) -> Duration {
    let started = Instant::now();
    run();
    started.elapsed()
}

/// Measures the leader's once-a-minute check for history to trim.
fn bench_trim_check(store: &Store) {
    let trim = |versions| TrimHistory { before: LogTime(0), versions, limit: 1000 };
    let check = |versions| time(|| assert!(!store.would_trim(trim(versions)), "one record each"));
    // The first check with a new version limit scans all configs.
    let first = check(10);
    println!("  trim check: {:?} each minute; full scan: {first:?}", check(10));
}

/// Measures how long a publish holds the store lock, including freeing the replaced config.
fn bench_lock_time(store: &Store, configs: u64, bytes: usize) -> Result<()> {
    let publish = |is_prepared: bool| {
        median(|number| {
            let revision = store.revision().0 + 1;
            let proposal = sample::publish(revision, number * 7919 % configs, bytes)?;
            let mut applied = None;
            let prepared = is_prepared.then(|| store.prepare(proposal.clone()));
            let mut apply = store.apply();
            let elapsed = time(|| {
                applied = Some(match prepared {
                    Some(prepared) => apply.prepared_proposal(Revision(revision), prepared),
                    None => apply.proposal(Revision(revision), &proposal),
                });
            });
            assert!(
                applied.is_some_and(|it| !it.events.is_empty()),
                "the publish must emit an event"
            );
            apply.set_applied(1, revision, Revision(revision));
            Ok(elapsed)
        })
    };
    let (all, prepared) = (publish(false)?, publish(true)?);
    println!("  locked for {bytes} bytes: {prepared:?}; copied under the lock: {all:?}");
    Ok(())
}

/// Measures the read of the newest snapshot that a node performs before it serves requests.
fn bench_snapshot_header(store: &Store) -> Result<()> {
    let temp_dir = tempfile::tempdir()?;
    let path = temp_dir.path().join("a.snap");
    let bytes = snapshot::write(&store.snapshot(), 1, &path, |_| Ok(()))?.bytes;
    let header = median(|_| Ok(time(|| drop(snapshot::read_header(&path)))))?;
    let full_read = time(|| drop(snapshot::verify(&path, |_| Ok(()))));
    println!("  header of a snapshot of {bytes} bytes: {header:?}; entire file: {full_read:?}");
    Ok(())
}

/// Measures the slowest publish during a sled rebuild, at a few thousand publishes per second.
async fn bench_rebuild(store: &Arc<Store>, configs: u64) -> Result<()> {
    let temp_dir = tempfile::tempdir()?;
    let disk =
        DiskStore::open(&temp_dir.path().join("sled"), &DiskOptions::default(), &State::default())?;
    let (started, mut longest) = (Instant::now(), Duration::ZERO);
    let mut pace = tokio::time::interval(Duration::from_micros(250));
    disk.rebuild(store).await;
    while disk.written_index().is_none() && !disk.is_suspended() {
        pace.tick().await;
        let revision = store.revision().0 + 1;
        let proposal = sample::publish(revision, revision * 7919 % configs, 100)?;
        let submitted_at = Instant::now();
        let batch = {
            let mut apply = store.apply();
            let mut changes = apply.proposal(Revision(revision), &proposal).changes;
            apply.set_applied(1, revision, Revision(revision));
            changes.extend(apply.origin_changes());
            Batch { changes, header: apply.header_record() }
        };
        disk.submit(batch).await;
        longest = longest.max(submitted_at.elapsed());
    }
    disk.sync().await?;
    println!(
        "  slowest apply during a sled rebuild: {longest:?}; entire rebuild: {:?}",
        started.elapsed()
    );
    disk.close().await;
    Ok(())
}
