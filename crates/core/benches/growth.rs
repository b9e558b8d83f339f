//! What must not grow with the number of configurations: how long the store is locked for a write and
//! for the history's upkeep, what a start reads of the newest snapshot, and how long apply waits while sled
//! is rebuilt.
//!
//! `cargo bench -p quorate-core --bench growth` prints a row for each, with 100 000 and with a million
//! configurations, beside what it costs to look at everything.
#![expect(clippy::print_stdout, reason = "printing figures is what a bench is for")]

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
/// Each time is the median of so many.
const TRIES: u64 = 21;

fn main() -> Result<()> {
    // `cargo test --all-targets` builds this and must not wait for it.
    if std::env::args().next_back().as_deref() != Some("--bench") {
        println!("run by cargo bench");
        return Ok(());
    }
    for configs in SIZES {
        println!("{configs} configurations");
        trimming(&filled(configs, 5)?);
        // Below level 5 there is no history: one that is full makes room for each publish.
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

/// The leader asks each minute whether there is something to trim.
fn trimming(store: &Store) {
    let trim = |versions| TrimHistory { before: LogTime(0), versions, limit: 1000 };
    let look = |versions| time(|| assert!(!store.would_trim(trim(versions)), "one record each"));
    // Another number of versions than before: all configurations are looked at.
    let first = look(10);
    println!("  what to trim: {:?} each minute; all looked at: {first:?}", look(10));
}

/// How long the store is locked for a publish. To free what it replaces counts, too.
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
            assert!(applied.is_some_and(|it| !it.events.is_empty()), "it is published");
            apply.mark(1, revision, Revision(revision));
            Ok(took)
        })
    };
    let (all, drafted) = (publish(false)?, publish(true)?);
    println!("  locked for {bytes} bytes: {drafted:?}; copied under the lock: {all:?}");
    Ok(())
}

/// What a node reads of its newest snapshot before it serves.
fn start(store: &Store) -> Result<()> {
    let home = tempfile::tempdir()?;
    let path = home.path().join("a.snap");
    let bytes = dump::write(&store.freeze(), 1, &path, |_| Ok(()))?.bytes;
    let head = median(|_| Ok(time(|| drop(dump::head(&path)))))?;
    let whole = time(|| drop(dump::verify(&path, |_| Ok(()))));
    println!("  head of a snapshot of {bytes} bytes: {head:?}; all of it: {whole:?}");
    Ok(())
}

/// The longest publish while sled is written anew, at some thousand a second.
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
        "  longest apply while sled is rebuilt: {longest:?}; all of it: {:?}",
        begun.elapsed()
    );
    disk.close().await;
    Ok(())
}
