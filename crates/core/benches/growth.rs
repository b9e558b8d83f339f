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
use quorate_core::store::disk::{Batch, Disk, DiskOptions};
use quorate_core::store::{State, Store, dump};
use quorate_core::time::{LogTime, Revision, Stamp};
use tokio::time::Instant;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

const SIZES: [u64; 2] = [100_000, 1_000_000];
/// Samples per measurement. The median is reported.
const TRIES: u64 = 21;

fn main() -> Result<()> {
    // `cargo test --all-targets` also runs this binary, so return at once.
    if std::env::args().next_back().as_deref() != Some("--bench") {
        println!("run by cargo bench");
        return Ok(());
    }
    for configs in SIZES {
        println!("{configs} configurations");
        trimming(&filled(configs, 5)?);
        // A low feature level keeps the history out of the measurement: a full history evicts an
        // entry on each publish.
        let store = filled(configs, 4)?;
        for bytes in [100, 100_000] {
            locked(&store, configs, bytes)?;
        }
        start(&store)?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
        runtime.block_on(rebuilding(&Arc::new(store), configs))?;
    }
    Ok(())
}

fn decide(index: u64, command: Command) -> Proposal {
    Proposal { id: ProposalId::default(), time: Stamp::at(index), command }
}

fn filled(configs: u64, level: u32) -> Result<Store> {
    let store = Store::default();
    let mut apply = store.apply();
    apply.proposal(Revision(1), &decide(0, Command::Raise { level }));
    for number in 0..configs {
        let publish = sample::publish(number, number, 100)?;
        apply.proposal(Revision(number + 2), &publish);
        apply.mark(1, number + 1, Revision(number + 2));
    }
    drop(apply);
    Ok(store)
}

fn median(mut run: impl FnMut(u64) -> Result<Duration>) -> Result<Duration> {
    let mut times = (0..TRIES).map(&mut run).collect::<Result<Vec<_>>>()?;
    times.sort_unstable();
    Ok(times.swap_remove(times.len() / 2))
}

fn time(run: impl FnOnce()) -> Duration {
    let begun = Instant::now();
    run();
    begun.elapsed()
}

/// Measures the leader's once-a-minute check for history to trim.
fn trimming(store: &Store) {
    let trim = |versions| TrimHistory { before: LogTime(0), versions, limit: 1000 };
    let look = |versions| time(|| assert!(!store.would_trim(trim(versions)), "one record each"));
    // The first check with a new version limit scans all configs.
    let first = look(10);
    println!("  trim check: {:?} each minute; full scan: {first:?}", look(10));
}

/// Measures how long a publish holds the store lock, including freeing the replaced config.
fn locked(store: &Store, configs: u64, bytes: usize) -> Result<()> {
    let publish = |is_drafted: bool| {
        median(|number| {
            let revision = store.revision().0 + 1;
            let proposal = sample::publish(revision, number * 7919 % configs, bytes)?;
            let mut applied = None;
            let drafted = is_drafted.then(|| store.draft(proposal.clone()));
            let mut apply = store.apply();
            let took = time(|| {
                applied = Some(match drafted {
                    Some(drafted) => apply.drafted(Revision(revision), drafted),
                    None => apply.proposal(Revision(revision), &proposal),
                });
            });
            assert!(
                applied.is_some_and(|it| !it.events.is_empty()),
                "the publish must emit an event"
            );
            apply.mark(1, revision, Revision(revision));
            Ok(took)
        })
    };
    let (all, drafted) = (publish(false)?, publish(true)?);
    println!("  locked for {bytes} bytes: {drafted:?}; copied under the lock: {all:?}");
    Ok(())
}

/// Measures the read of the newest snapshot that a node performs before it serves requests.
fn start(store: &Store) -> Result<()> {
    let home = tempfile::tempdir()?;
    let path = home.path().join("a.snap");
    let bytes = dump::write(&store.freeze(), 1, &path, |_| Ok(()))?.bytes;
    let head = median(|_| Ok(time(|| drop(dump::head(&path)))))?;
    let whole = time(|| drop(dump::verify(&path, |_| Ok(()))));
    println!("  header of a snapshot of {bytes} bytes: {head:?}; entire file: {whole:?}");
    Ok(())
}

/// Measures the slowest publish during a sled rebuild, at a few thousand publishes per second.
async fn rebuilding(store: &Arc<Store>, configs: u64) -> Result<()> {
    let home = tempfile::tempdir()?;
    let disk = Disk::open(&home.path().join("sled"), &DiskOptions::default(), &State::default())?;
    let (begun, mut longest) = (Instant::now(), Duration::ZERO);
    let mut pace = tokio::time::interval(Duration::from_micros(250));
    disk.rebuild(store).await;
    while disk.written().is_none() && !disk.is_suspended() {
        pace.tick().await;
        let revision = store.revision().0 + 1;
        let proposal = sample::publish(revision, revision * 7919 % configs, 100)?;
        let asked = Instant::now();
        let batch = {
            let mut apply = store.apply();
            let mut changes = apply.proposal(Revision(revision), &proposal).changes;
            apply.mark(1, revision, Revision(revision));
            changes.extend(apply.origin_changes());
            Batch { changes, header: apply.header_record() }
        };
        disk.submit(batch).await;
        longest = longest.max(asked.elapsed());
    }
    disk.sync().await?;
    println!(
        "  slowest apply during a sled rebuild: {longest:?}; entire rebuild: {:?}",
        begun.elapsed()
    );
    disk.close().await;
    Ok(())
}
