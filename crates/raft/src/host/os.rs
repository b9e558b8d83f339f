//! Everything in this crate that differs between Linux and macOS.
//!
//! Flushing needs no variant. On macOS, fsync(2) leaves data in the drive's cache, but
//! `File::sync_all` and `File::sync_data` use `F_FULLFSYNC` instead.

/// Returns the first half of the UUID that the kernel chose at boot.
#[cfg(target_os = "linux")]
pub(super) fn boot_id() -> Option<u64> {
    let uuid = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    u64::from_str_radix(uuid.replace('-', "").get(..16)?, 16).ok()
}

/// Reports no boot ID, so log repair always assumes that the machine has restarted.
#[cfg(not(target_os = "linux"))]
pub(super) fn boot_id() -> Option<u64> {
    None
}

/// Allocates blocks that read as zeros, and returns whether that succeeded.
#[cfg(target_os = "linux")]
pub(super) fn reserve(file: &std::fs::File, bytes: u64) -> bool {
    rustix::fs::fallocate(file, rustix::fs::FallocateFlags::empty(), 0, bytes).is_ok()
}

/// Reserves nothing, so the caller writes the zeros.
#[cfg(not(target_os = "linux"))]
pub(super) fn reserve(_: &std::fs::File, _: u64) -> bool {
    false
}
