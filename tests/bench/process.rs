//! Starts and stops server processes and reads their resource usage.
//!
//! Linux only, because the usage comes from `/proc`.

use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use rustix::process::{Pid, Resource, Rlimit, Signal};

/// The command for starting a server. It can be reused to restart on the same data.
#[derive(Clone)]
pub(crate) struct Launch {
    pub(crate) program: OsString,
    pub(crate) arguments: Vec<OsString>,
    pub(crate) environment: Vec<(&'static str, String)>,
    /// File that receives the server's stdout and stderr.
    pub(crate) log: PathBuf,
}

impl Launch {
    /// Wraps the command in `taskset` to pin it to these CPUs.
    pub(crate) fn pinned_to(self, cpus: &str) -> Self {
        let before = ["-c".into(), cpus.into(), self.program];
        let arguments = before.into_iter().chain(self.arguments).collect();
        Self { program: "taskset".into(), arguments, ..self }
    }

    fn log_file(&self) -> anyhow::Result<File> {
        let mut open_options = OpenOptions::new();
        open_options.create(true).append(true).open(&self.log).context("log file of a server")
    }
}

/// A running server; it is killed when dropped.
pub(crate) struct Server {
    child: Child,
    /// Time just before the process was spawned.
    pub(crate) started: Instant,
}

impl Server {
    /// Starts the server without waiting for readiness.
    pub(crate) fn spawn(launch: &Launch) -> anyhow::Result<Self> {
        let log = launch.log_file()?;
        let mut command = Command::new(&launch.program);
        command
            .args(&launch.arguments)
            .envs(launch.environment.iter().map(|(name, value)| (name, value)))
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        let started = Instant::now();
        let child = command
            .spawn()
            .with_context(|| format!("starting {}", launch.program.to_string_lossy()))?;
        Ok(Self { child, started })
    }

    /// Returns the exit status if the server has exited.
    pub(crate) fn exit_status(&mut self) -> anyhow::Result<Option<ExitStatus>> {
        Ok(self.child.try_wait()?)
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Returns the CPU time that the server has used.
    pub(crate) fn cpu(&self) -> anyhow::Result<Duration> {
        cpu_time(self.pid())
    }

    /// Returns the server's resident memory, in bytes.
    pub(crate) fn rss(&self) -> anyhow::Result<u64> {
        resident_bytes(self.pid())
    }

    /// Sends SIGKILL without waiting for the server to exit.
    pub(crate) fn send_kill(&mut self) -> anyhow::Result<()> {
        Ok(self.child.kill()?)
    }

    /// Kills the server with SIGKILL.
    pub(crate) fn kill(mut self) -> anyhow::Result<()> {
        self.child.kill()?;
        self.child.wait()?;
        Ok(())
    }

    /// Sends SIGTERM and waits for the server to exit.
    pub(crate) fn terminate(mut self) -> anyhow::Result<()> {
        let pid = Pid::from_child(&self.child);
        rustix::process::kill_process(pid, Signal::TERM)?;
        let deadline = Instant::now() + Duration::from_secs(20);
        while Instant::now() < deadline {
            if self.exit_status()?.is_some() {
                return Ok(());
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        bail!("the server did not exit within 20 s of SIGTERM")
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // Both calls fail only if the process was already reaped.
        if self.child.kill().is_ok() {
            drop(self.child.wait());
        }
    }
}

/// Returns the user and system time of all threads of a process, in steps of one clock tick.
pub(crate) fn cpu_time(pid: u32) -> anyhow::Result<Duration> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    // The command name may contain spaces, so parse the fields after its closing parenthesis.
    let (_, fields) = stat.rsplit_once(')').context("malformed stat")?;
    let mut ticks = 0;
    for field in fields.split_whitespace().skip(11).take(2) {
        ticks += field.parse::<u64>()?;
    }
    let nanos_per_tick = 1_000_000_000 / rustix::param::clock_ticks_per_second().max(1);
    Ok(Duration::from_nanos(ticks * nanos_per_tick))
}

/// Returns the ID and the exact CPU time of each running thread of a process.
pub(crate) fn thread_cpu_times(pid: u32) -> anyhow::Result<Vec<(u32, Duration)>> {
    let mut times = Vec::new();
    for entry in fs::read_dir(format!("/proc/{pid}/task"))? {
        let entry = entry?;
        // The thread may have exited since it was listed.
        let Ok(stat) = fs::read_to_string(entry.path().join("schedstat")) else { continue };
        let nanos = stat.split(' ').next().context("malformed schedstat")?.parse()?;
        times.push((entry.file_name().to_string_lossy().parse()?, Duration::from_nanos(nanos)));
    }
    ensure!(!times.is_empty(), "the kernel provides no schedstat");
    Ok(times)
}

/// Returns the resident memory of a process, in bytes.
pub(crate) fn resident_bytes(pid: u32) -> anyhow::Result<u64> {
    Ok(memory(pid)?.resident_bytes)
}

/// The resident memory of a process, and its two main parts.
#[derive(Clone, Copy)]
pub(crate) struct Memory {
    pub(crate) resident_bytes: u64,
    /// The heap and the stacks.
    pub(crate) anonymous_bytes: u64,
    /// Pages of the binary and of other mapped files, which the kernel can reclaim.
    pub(crate) file_bytes: u64,
}

pub(crate) fn memory(pid: u32) -> anyhow::Result<Memory> {
    let status = read_status(pid)?;
    Ok(Memory {
        resident_bytes: status_bytes(&status, "VmRSS:")?,
        anonymous_bytes: status_bytes(&status, "RssAnon:")?,
        file_bytes: status_bytes(&status, "RssFile:")?,
    })
}

/// Returns the highest resident memory that a process has had, in bytes.
pub(crate) fn peak_bytes(pid: u32) -> anyhow::Result<u64> {
    status_bytes(&read_status(pid)?, "VmHWM:")
}

/// Returns the bytes that a process has sent to the storage layer.
pub(crate) fn written_bytes(pid: u32) -> anyhow::Result<u64> {
    let io = fs::read_to_string(format!("/proc/{pid}/io"))?;
    let bytes = io.lines().find_map(|line| line.strip_prefix("write_bytes: "));
    Ok(bytes.context("the kernel counts no I/O")?.parse()?)
}

fn read_status(pid: u32) -> anyhow::Result<String> {
    Ok(fs::read_to_string(format!("/proc/{pid}/status"))?)
}

fn status_bytes(status: &str, field: &str) -> anyhow::Result<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix(field));
    let kib = line.and_then(|rest| rest.split_whitespace().next()).context("the process exited")?;
    Ok(kib.parse::<u64>()? * 1024)
}

/// Splits the CPUs into two ranges in `taskset` syntax.
pub(crate) fn split_cpus() -> anyhow::Result<[String; 2]> {
    let count = std::thread::available_parallelism()?.get();
    ensure!(count > 1, "--apart requires at least two CPUs");
    let half = count / 2;
    Ok([format!("0-{}", half - 1), format!("{half}-{}", count - 1)])
}

/// Pins this process and its future threads to these CPUs.
pub(crate) fn pin_to_cpus(cpus: &str) -> anyhow::Result<()> {
    let me = std::process::id().to_string();
    let done = Command::new("taskset").args(["-c", "-p", cpus, &me]).output()?;
    ensure!(done.status.success(), "taskset: {}", String::from_utf8_lossy(&done.stderr));
    Ok(())
}

/// Fails if the load generator cannot open `total` connections, with `per_node` of them to one
/// address.
pub(crate) fn check_connection_limits(
    total: usize,
    per_node: usize,
    open_files: usize,
) -> anyhow::Result<()> {
    /// Open files that the servers and the load generator need for other purposes.
    const RESERVED_FILES: usize = 1000;
    ensure!(
        total + RESERVED_FILES <= open_files,
        "{total} connections exceed the limit of {open_files} open files; raise `ulimit -Hn` or use fewer clients"
    );
    let range = fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range")?;
    let (first, last) =
        range.trim().split_once(char::is_whitespace).context("malformed port range")?;
    let ports = last.trim().parse::<usize>()?.saturating_sub(first.parse()?);
    ensure!(
        per_node <= ports,
        "{per_node} connections to one node exceed the {ports} ephemeral ports; widen net.ipv4.ip_local_port_range or use fewer clients"
    );
    Ok(())
}

/// Raises the soft open-file limit to the hard limit, for this process and its children.
pub(crate) fn raise_open_files() -> anyhow::Result<usize> {
    let limit = rustix::process::getrlimit(Resource::Nofile);
    let raised = Rlimit { current: limit.maximum, maximum: limit.maximum };
    rustix::process::setrlimit(Resource::Nofile, raised).context("raising the open-file limit")?;
    Ok(limit.maximum.map_or(1 << 20, |max| usize::try_from(max).unwrap_or(usize::MAX)))
}
