//! Host load, memory and CPU usage from Linux's proc(5). Unavailable values are -1, as in Nacos.

use parking_lot::Mutex;

use super::os::read_proc;

const UNKNOWN: f64 = -1.0;

/// Returns the one-minute load average.
pub(crate) fn load() -> f64 {
    let text = read_proc("loadavg");
    text.split(' ').next().and_then(|load| load.parse().ok()).unwrap_or(UNKNOWN)
}

/// Returns the fraction of memory in use, from 0 to 1.
pub(crate) fn memory() -> f64 {
    parse_meminfo(&read_proc("meminfo")).unwrap_or(UNKNOWN)
}

fn parse_meminfo(text: &str) -> Option<f64> {
    let kilobytes = |name: &str| -> Option<f64> {
        let line = text.lines().find_map(|line| line.strip_prefix(name))?;
        line.split_whitespace().next()?.parse().ok()
    };
    Some(1.0 - kilobytes("MemAvailable:")? / kilobytes("MemTotal:")?)
}

/// CPU utilization between the last two samples, from 0 to 1.
#[derive(Debug)]
pub(crate) struct CpuUsage(Mutex<(Ticks, f64)>);

/// CPU time since boot.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
struct Ticks {
    all: f64,
    idle: f64,
}

impl Default for CpuUsage {
    fn default() -> Self {
        Self(Mutex::new((Ticks::default(), UNKNOWN)))
    }
}

impl CpuUsage {
    /// Takes a sample. Call it about once a second.
    pub(crate) fn sample(&self) {
        let Some(now) = parse_ticks(&read_proc("stat")) else {
            return;
        };
        let mut last = self.0.lock();
        let all = now.all - last.0.all;
        let idle = now.idle - last.0.idle;
        if all > 0.0 {
            *last = (now, 1.0 - idle / all);
        }
    }

    pub(crate) fn utilization(&self) -> f64 {
        self.0.lock().1
    }
}

fn parse_ticks(text: &str) -> Option<Ticks> {
    let line = text.lines().next()?.strip_prefix("cpu ")?;
    let ticks: Vec<f64> = line.split_whitespace().map_while(|it| it.parse().ok()).collect();
    // Idle time is `idle` plus `iowait`. The trailing guest fields are already included in `user`.
    let idle = ticks.get(3)? + ticks.get(4)?;
    Some(Ticks { all: ticks.iter().take(8).sum(), idle })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proc_files_are_parsed() {
        let text = "MemTotal:       1000 kB\nMemFree: 1 kB\nMemAvailable:    250 kB\n";
        assert_eq!(parse_meminfo(text), Some(0.75));
        assert_eq!(parse_meminfo("MemTotal: 5 kB"), None);
        let ticks = parse_ticks("cpu  10 0 10 70 10 0 0 0 5 0\ncpu0 1 2 3\n");
        assert_eq!(ticks, Some(Ticks { all: 100.0, idle: 80.0 }));
        assert_eq!(parse_ticks("cpu0 1 2 3"), None);
    }

    #[test]
    fn utilization_is_between_zero_and_one() {
        let cpu = CpuUsage::default();
        assert!(cpu.utilization() < 0.0);
        cpu.sample();
        for utilization in [cpu.utilization(), memory()] {
            assert!((0.0..=1.0).contains(&utilization), "{utilization}");
        }
    }
}
