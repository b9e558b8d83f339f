//! The memory limit of this process, and the data limits derived from it.

use std::fs;
use std::path::Path;

use quorate_raft::node::settings::DataLimits;
use rustix::process::{Resource, getrlimit};

const MIB: u64 = 1024 * 1024;
/// The limit to assume if the system reports none: that of the Kubernetes manifests.
const FALLBACK_BYTES: u64 = 2048 * MIB;
/// Memory set aside for parsers, request buffers and connections.
const RESERVED_BYTES: u64 = 512 * MIB;
/// Memory per byte of data. A node that installs a snapshot holds two states with their history
/// indexes, and sled's cache. See the measurements in `docs/deployment/sizing.md`.
const PEAK_FACTOR: u64 = 4;
/// The quota is at least this fraction of the memory, even if less than the reserve remains.
const MIN_QUOTA_DIVISOR: u64 = 16;
/// The history index may use this fraction of the memory. With 2 GiB and keys of up to 85 bytes,
/// the history's fixed size limit is reached first.
const HISTORY_DIVISOR: u64 = 12;
/// Resource limits apply to mapped memory, which with jemalloc is about twice the resident memory.
const MAPPED_FACTOR: u64 = 2;

/// Returns and logs this node's data limits.
pub(crate) fn local_data_limits(configured_quota: Option<u64>) -> DataLimits {
    let memory_bytes = memory_limit();
    let limits = data_limits(memory_bytes, configured_quota);
    tracing::info!(memory_bytes, quota_bytes = limits.quota_bytes, "local data quota set");
    limits
}

/// Returns the lowest of the cgroup limits, the resource limits and the physical memory.
fn memory_limit() -> u64 {
    let rlimits = [Resource::As, Resource::Data].map(|resource| getrlimit(resource).current);
    let system = system_limit(Path::new("/")).unwrap_or(FALLBACK_BYTES);
    rlimits.into_iter().flatten().map(|mapped| mapped / MAPPED_FACTOR).fold(system, u64::min)
}

/// Returns the data limits for a memory limit. A configured quota does not affect the history, so
/// that a mistyped value deletes nothing.
fn data_limits(memory: u64, configured_quota: Option<u64>) -> DataLimits {
    let quota =
        (memory.saturating_sub(RESERVED_BYTES) / PEAK_FACTOR).max(memory / MIN_QUOTA_DIVISOR);
    DataLimits {
        quota_bytes: configured_quota.unwrap_or(quota),
        history_index_bytes: memory / HISTORY_DIVISOR,
    }
}

/// Reads the physical memory and the cgroup limits from the file system at `root`.
fn system_limit(root: &Path) -> Option<u64> {
    let read = |path| fs::read_to_string(root.join(path)).unwrap_or_default();
    let physical = read("proc/meminfo").lines().find_map(|line| {
        let kib = line.strip_prefix("MemTotal:")?.strip_suffix("kB")?;
        kib.trim().parse::<u64>().ok()?.checked_mul(1024)
    });
    let cgroups = read("proc/self/cgroup");
    cgroups.lines().filter_map(|line| cgroup_limit(root, line)).chain(physical).min()
}

/// Returns the memory limit for one line of `/proc/self/cgroup`.
fn cgroup_limit(root: &Path, line: &str) -> Option<u64> {
    let (controllers, group) = line.split_once(':')?.1.split_once(":/")?;
    let (mount, file) = if controllers.is_empty() {
        ("sys/fs/cgroup", "memory.max")
    } else if controllers.split(',').any(|name| name == "memory") {
        ("sys/fs/cgroup/memory", "memory.limit_in_bytes")
    } else {
        return None;
    };
    // The limits of the ancestors apply too. In a container without a cgroup namespace, `group` is
    // a path on the host, and the container's own limit is at the mount point.
    let limit = |group: &Path| {
        fs::read_to_string(root.join(mount).join(group).join(file)).ok()?.trim().parse().ok()
    };
    Path::new(group).ancestors().filter_map(limit).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit_with(cgroup: &str, limits: &[(&str, &str)]) -> Option<u64> {
        let root = tempfile::tempdir().unwrap();
        let write = |path: &str, text: &str| {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("{text}\n")).unwrap();
        };
        write("proc/meminfo", "MemTotal:       8 kB\nMemFree:        1 kB");
        write("proc/self/cgroup", cgroup);
        for (path, text) in limits {
            write(&format!("sys/fs/cgroup/{path}"), text);
        }
        system_limit(root.path())
    }

    #[test]
    fn system_limit_is_lowest_of_cgroups_and_physical_memory() {
        assert_eq!(limit_with("0::/", &[("memory.max", "100")]), Some(100));
        assert_eq!(limit_with("0::/", &[("memory.max", "max")]), Some(8192));
        let nested = [("a/memory.max", "200"), ("a/b/memory.max", "300"), ("c/memory.max", "1")];
        assert_eq!(limit_with("0::/a/b", &nested), Some(200));
        let (v1, file) = ("5:cpu:/x\n4:memory:/docker/abc\n0::/", "memory/memory.limit_in_bytes");
        assert_eq!(limit_with(v1, &[(file, "400")]), Some(400));
        assert_eq!(limit_with(v1, &[(file, "9223372036854771712")]), Some(8192));
    }

    #[test]
    fn default_quota_matches_sizing_page() {
        let quota = |mib: u64| data_limits(mib * MIB, None).quota_bytes / MIB;
        assert_eq!([512, 1024, 2048, 4096, 8192].map(quota), [32, 128, 384, 896, 1920]);
    }
}
