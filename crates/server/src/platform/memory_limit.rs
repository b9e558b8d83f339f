//! The memory limit of this process, and the data limits derived from it.

use quorate_raft::node::settings::DataLimits;
use rustix::process::{Resource, getrlimit};

use super::os;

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
/// The ephemeral instances may use this fraction of the memory, without their leftovers.
const INSTANCE_DIVISOR: u64 = 8;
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
pub(crate) fn memory_limit() -> u64 {
    let rlimits = [Resource::As, Resource::Data].map(|resource| getrlimit(resource).current);
    let system = os::memory_limit().unwrap_or(FALLBACK_BYTES);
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
        instance_bytes: memory / INSTANCE_DIVISOR,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_quota_matches_sizing_page() {
        let quota = |mib: u64| data_limits(mib * MIB, None).quota_bytes / MIB;
        assert_eq!([512, 1024, 2048, 4096, 8192].map(quota), [32, 128, 384, 896, 1920]);
    }
}
