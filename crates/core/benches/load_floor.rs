//! Measures a lower bound for restarting three nodes on one machine: three processes that only open
//! sled and keep its rows in memory. They decode, verify and index nothing, have no history and no
//! Raft log, and hold no election.
//!
//! `cargo bench -p quorate-core --bench load_floor` prints the time until all three have finished,
//! for 100,000 and 1,000,000 rows. Compare it with the `restart` scenario of the server's benchmark.
#![expect(clippy::print_stdout, reason = "a benchmark prints its results")]

use std::error::Error;
use std::hint::black_box;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use quorate_core::store::disk::DiskOptions;
use tokio::time::Instant;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

const SIZES: [usize; 2] = [100_000, 1_000_000];
/// The size of the row of a config with 1 KiB of content.
const ROW_BYTES: usize = 1130;
/// The number of such rows that a node writes at once during a bulk load.
const BATCH_ROWS: usize = 5000;
const NODES: usize = 3;
const ROUNDS: usize = 3;

fn main() -> Result<()> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    match arguments.as_slice() {
        [mode, dir, rows] if mode == "load" => load(Path::new(dir), rows.parse()?),
        [.., last] if last == "--bench" => SIZES.into_iter().try_for_each(measure),
        // `cargo test --all-targets` also runs this binary, without `--bench`.
        _ => Ok(()),
    }
}

fn open(dir: &Path) -> Result<sled::Db> {
    Ok(sled::Config::new().path(dir).cache_capacity(DiskOptions::default().cache_bytes).open()?)
}

fn fill(dir: &Path, rows: usize) -> Result<()> {
    let db = open(dir)?;
    for first in (0..rows).step_by(BATCH_ROWS) {
        let mut batch = sled::Batch::default();
        for number in first..rows.min(first + BATCH_ROWS) {
            let key = format!("cpublic\u{2}BENCH\u{2}bench-{number:08}");
            batch.insert(key.as_bytes(), vec![b'v'; ROW_BYTES]);
        }
        db.apply_batch(batch)?;
    }
    db.flush()?;
    Ok(())
}

/// The child process. It prints a line when it has all rows, and exits without freeing them.
fn load(dir: &Path, expected: usize) -> Result<()> {
    let db = open(dir)?;
    let rows = db.iter().collect::<sled::Result<Vec<_>>>()?;
    if black_box(&rows).len() != expected {
        return Err(format!("found {} of {expected} rows", rows.len()).into());
    }
    println!();
    std::mem::forget((rows, db));
    Ok(())
}

fn measure(rows: usize) -> Result<()> {
    let root = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
    let dirs: Vec<_> = (0..NODES).map(|node| root.path().join(node.to_string())).collect();
    dirs.iter().try_for_each(|dir| fill(dir, rows))?;
    // As in the `restart` scenario, sled must recover the bulk load only in the first round.
    let rounds = (0..ROUNDS).map(|_| load_all(&dirs, rows)).collect::<Result<Vec<_>>>()?;
    println!("{rows} rows, seconds by round: {rounds:.2?}");
    Ok(())
}

/// Returns the seconds until one process per directory has loaded it.
fn load_all(dirs: &[PathBuf], rows: usize) -> Result<f64> {
    let (program, started) = (std::env::current_exe()?, Instant::now());
    let spawn = |dir| {
        let mut command = Command::new(&program);
        command.arg("load").arg(dir).arg(rows.to_string()).stdout(Stdio::piped()).spawn()
    };
    let mut children = dirs.iter().map(spawn).collect::<std::io::Result<Vec<_>>>()?;
    for output in children.iter_mut().filter_map(|child| child.stdout.as_mut()) {
        output.read_exact(&mut [0])?;
    }
    let seconds = started.elapsed().as_secs_f64();
    for mut child in children {
        child.wait()?;
    }
    Ok(seconds)
}
