//! Prints the result tables and a description of the machine.

use std::process::Command;

use crate::cluster::Kind;
use crate::measure::Stats;
use crate::options::Options;
use crate::{etcd, rnacos};

/// A plain table with columns as wide as their widest cell.
pub(crate) struct Table {
    rows: Vec<Vec<String>>,
}

impl Table {
    pub(crate) fn new(header: &[&str]) -> Self {
        Self { rows: vec![header.iter().map(|cell| (*cell).to_owned()).collect()] }
    }

    pub(crate) fn row(&mut self, cells: Vec<String>) {
        self.rows.push(cells);
    }

    /// Returns whether the table has only its header.
    pub(crate) const fn is_empty(&self) -> bool {
        self.rows.len() == 1
    }

    pub(crate) fn print(&self, title: &str) {
        println!("\n{title}");
        let columns = self.rows.iter().map(Vec::len).max().unwrap_or(0);
        let widths: Vec<usize> = (0..columns)
            .map(|column| {
                let cells = self.rows.iter().filter_map(|row| row.get(column));
                cells.map(|cell| cell.chars().count()).max().unwrap_or(0)
            })
            .collect();
        for row in &self.rows {
            let mut line = String::new();
            for (index, (cell, width)) in row.iter().zip(&widths).enumerate() {
                // The first column is text, the others are mostly numbers.
                if index == 0 {
                    line.push_str(&format!("{cell:<width$}"));
                } else {
                    line.push_str(&format!("  {cell:>width$}"));
                }
            }
            println!("{}", line.trim_end());
        }
    }
}

/// Column headers for the rows from [`load_row`].
pub(crate) const LOAD_HEADER: [&str; 11] = [
    "load",
    "system",
    "ops/s",
    "p50 ms",
    "p99 ms",
    "max ms",
    "CPU s/1000",
    "fsync/1000",
    "RSS MiB",
    "errors",
    "quorate vs this",
];

/// Returns one system's row. `comparison` compares Quorate with it, and is empty in Quorate's own
/// row.
pub(crate) fn load_row(load: &str, kind: Kind, stats: &Stats, comparison: String) -> Vec<String> {
    vec![
        load.to_owned(),
        kind.name().to_owned(),
        format!("{:.0}", stats.rate),
        format!("{:.2}", stats.p50_ms),
        format!("{:.2}", stats.p99_ms),
        format!("{:.1}", stats.max_ms),
        format!("{:.4}", stats.cpu_per_1000),
        stats.fsyncs_per_1000.map_or_else(|| "-".to_owned(), |count| format!("{count:.1}")),
        format!("{:.1}", stats.rss_mib),
        format!("{:.0}", stats.errors),
        comparison,
    ]
}

/// Formats a ratio where higher is better, and whether it meets its target.
pub(crate) fn ratio(ratio: f64, floor: Option<f64>) -> String {
    match floor {
        Some(floor) if ratio >= floor => format!("{ratio:.2}x (floor {floor} met)"),
        Some(floor) => format!("{ratio:.2}x (floor {floor} MISSED)"),
        None => format!("{ratio:.2}x"),
    }
}

/// Formats a value where lower is better, and whether it meets its target.
pub(crate) fn at_most(value: f64, digits: usize, ceiling: Option<f64>) -> String {
    match ceiling {
        Some(ceiling) if value <= ceiling => format!("{value:.digits$} (at most {ceiling}: met)"),
        Some(ceiling) => format!("{value:.digits$} (at most {ceiling}: MISSED)"),
        None => format!("{value:.digits$}"),
    }
}

/// Reports that a system is skipped, and why.
pub(crate) fn skip(kind: Kind, error: &anyhow::Error) {
    println!("SKIP {}: {error:#}", kind.name());
}

/// Reports that a system did not complete a workload, and why.
pub(crate) fn failure(kind: Kind, error: &anyhow::Error) {
    println!("FAILED {}: {error:#}", kind.name());
}

/// Prints a progress line with the time of day in UTC, for matching it with a profile or a log.
pub(crate) fn timed_progress(message: &str) {
    let seconds = std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
    let time = format!("{:02}:{:02}:{:02}", seconds / 3600 % 24, seconds / 60 % 60, seconds % 60);
    progress(&format!("{time} {message}"));
}

/// Prints a progress line.
pub(crate) fn progress(message: &str) {
    println!("... {message}");
}

/// Prints a description of the machine and the version of each system.
pub(crate) fn print_environment(options: &Options, open_files: usize) {
    let cores = std::thread::available_parallelism().map_or(0, usize::from);
    let kernel = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    println!("{cores} cores, Linux {}, {open_files} open files", kernel.trim());
    println!(
        "{} rounds of {:?} after {:?}, {} load threads on the same cores as the servers",
        options.rounds,
        options.window(),
        options.warm_up(),
        options.threads
    );
    let rnacos = rnacos::program().ok();
    let programs = [
        (Kind::Quorate, Some(options.quorate_binary(Kind::Quorate))),
        (Kind::Baseline, Some(options.quorate_binary(Kind::Baseline))),
        (Kind::Etcd, Some(etcd::program())),
        (Kind::Rnacos, rnacos),
    ];
    for (kind, program) in programs {
        let Some(program) = program.filter(|_| options.includes_system(kind)) else { continue };
        let output = Command::new(&program).arg("--version").output();
        let text = output.map(|output| String::from_utf8_lossy(&output.stdout).into_owned());
        let text = text.unwrap_or_else(|error| error.to_string());
        let version = text.lines().next().unwrap_or("no version");
        println!("{}: {version} ({})", kind.name(), program.to_string_lossy());
    }
}
