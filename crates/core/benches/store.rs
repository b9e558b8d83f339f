//! Measures the store: apply, the on-disk store, the snapshot file, and memory per config after a
//! restart.
//!
//! Run with `cargo bench -p quorate-core --bench store`. Memory is the RSS growth of a child
//! process that loads the directory written by its parent.
#![expect(clippy::print_stdout, reason = "a benchmark prints its results")]

#[path = "sample/publish.rs"]
mod sample;

use std::error::Error;
use std::path::Path;
use std::process::Command as Process;
use std::sync::Arc;

use bytes::Bytes;
use quorate_core::store::disk::{Batch, DiskOptions, DiskStore, LoadResult};
use quorate_core::store::{State, Store, snapshot};
use quorate_core::time::Revision;
use tokio::runtime::Builder;
use tokio::time::Instant;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

const CONFIGS: u64 = 100_000;
const CONTENT_BYTES: usize = 100;
/// Number of log entries applied per acquisition of the store's write lock.
const ENTRIES_PER_LOCK: u64 = 64;

fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match args.as_slice() {
        ["load", dir] => load(Path::new(dir)),
        // Measure only with `--bench`, because `cargo test --all-targets` also runs this binary.
        [.., "--bench"] => measure(),
        _ => {
            println!("run by cargo bench");
            Ok(())
        }
    }
}

/// Applies `CONFIGS` publishes starting at index `first`, out of key order, and submits them to
/// `disk` if given.
async fn apply(store: &Store, first: u64, disk: Option<&DiskStore>) -> Result<()> {
    let proposals = (first..first + CONFIGS)
        .map(|index| {
            let proposal = sample::publish(index, index * 7919 % CONFIGS, CONTENT_BYTES);
            proposal.map(|proposal| (index, proposal))
        })
        .collect::<Result<Vec<_>>>()?;
    let started = Instant::now();
    for group in proposals.chunks(usize::try_from(ENTRIES_PER_LOCK)?) {
        let mut batch = Batch { changes: Vec::new(), header: Bytes::new() };
        let mut apply = store.apply();
        for (index, proposal) in group {
            let applied = apply.proposal(Revision(index + 1), proposal);
            apply.set_applied(1, *index, Revision(index + 1));
            batch.changes.extend(applied.changes);
        }
        batch.changes.extend(apply.origin_changes());
        batch.header = apply.header_record();
        drop(apply);
        if let Some(disk) = disk {
            disk.submit(batch).await;
        }
    }
    let applied = started.elapsed();
    let Some(disk) = disk else {
        println!("apply: {}", rate(applied.as_secs_f64()));
        return Ok(());
    };
    disk.sync().await?;
    let written = started.elapsed();
    println!(
        "apply with the on-disk store: {}, written after {:.2} s",
        rate(applied.as_secs_f64()),
        written.as_secs_f64()
    );
    Ok(())
}

#[expect(clippy::cast_precision_loss, reason = "a count of 100 000")]
fn rate(seconds: f64) -> String {
    format!("{:.0}/s ({seconds:.3} s)", CONFIGS as f64 / seconds)
}

fn measure() -> Result<()> {
    let temp_dir = tempfile::tempdir()?;
    let dir = temp_dir.path().join("sled");
    let options = DiskOptions::default();
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let state = runtime.block_on(async {
        apply(&Store::default(), 0, None).await?;
        let store = Arc::new(Store::default());
        let disk = DiskStore::open(&dir, &options, &State::default())?;
        for pass in 0..3 {
            apply(&store, pass * CONFIGS, Some(&disk)).await?;
        }
        let started = Instant::now();
        disk.rebuild(&store).await;
        disk.sync().await?;
        println!("rebuild: {:.2} s", started.elapsed().as_secs_f64());
        apply(&store, 3 * CONFIGS, Some(&disk)).await?;
        disk.close().await;
        Ok::<_, Box<dyn Error>>(store.snapshot())
    })?;
    snapshot(&state, temp_dir.path())?;
    let size = std::fs::metadata(dir.join("db"))?.len();
    println!("sled's log: {} bytes per configuration", size / CONFIGS);
    let status = Process::new(std::env::current_exe()?).arg("load").arg(&dir).status()?;
    if status.success() { Ok(()) } else { Err("loading failed".into()) }
}

fn snapshot(state: &State, temp_dir: &Path) -> Result<()> {
    let path = temp_dir.join("a.snap");
    let started = Instant::now();
    let info = snapshot::write(state, 1, &path, |_| Ok(()))?;
    let written = started.elapsed().as_secs_f64();
    let (read, _) = snapshot::read(&path)?;
    let done = started.elapsed().as_secs_f64();
    println!(
        "snapshot of {} bytes: written in {written:.2} s, read in {:.2} s",
        info.bytes,
        done - written
    );
    if read.hash() == state.hash() {
        Ok(())
    } else {
        Err("the snapshot's state hash differs".into())
    }
}

fn load(dir: &Path) -> Result<()> {
    let before = rss_bytes()?;
    let started = Instant::now();
    let LoadResult::Valid(state) = DiskStore::load(dir, &DiskOptions::default()) else {
        return Err("unusable".into());
    };
    let seconds = started.elapsed().as_secs_f64();
    let loaded = rss_bytes()?;
    let disk = DiskStore::open(dir, &DiskOptions::default(), &state)?;
    Builder::new_current_thread().enable_all().build()?.block_on(disk.sync())?;
    let opened = rss_bytes()?;
    let key_bytes = sample::key(0)?.as_str().len() as u64;
    let data = key_bytes + CONTENT_BYTES as u64;
    let per = |to: u64| ((to - before) / CONFIGS).saturating_sub(data);
    println!(
        "load: {seconds:.2} s; over {data} bytes of key and content: {} bytes per configuration, \
         {} with sled open again",
        per(loaded),
        per(opened)
    );
    drop(disk);
    drop(state);
    Ok(())
}

/// Returns the RSS of this process in bytes.
fn rss_bytes() -> Result<u64> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let line = status.lines().find(|line| line.starts_with("VmRSS:")).ok_or("no VmRSS")?;
    let kibibytes: u64 = line.split_whitespace().nth(1).ok_or("no number")?.parse()?;
    Ok(kibibytes * 1024)
}
