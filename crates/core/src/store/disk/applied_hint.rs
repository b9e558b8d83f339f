//! A file that repeats the store's last log index, because reading it from sled changes sled's files.
//! It is only a hint: it can be missing, and outdated after a power loss.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;

const FILE: &str = "applied";

/// Records the index in the store's directory, without an fsync.
pub(super) fn write(dir: &Path, index: u64) {
    // Overwrite in place, because ext4 flushes a file that is truncated and rewritten.
    let file = File::options().write(true).create(true).truncate(false).open(dir.join(FILE));
    if let Err(error) = file.and_then(|mut file| file.write_all(&index.to_le_bytes())) {
        tracing::debug!(%error, "failed to record the on-disk store's log index");
    }
}

pub(super) fn read(dir: &Path) -> Option<u64> {
    let bytes = fs::read(dir.join(FILE)).ok()?;
    Some(u64::from_le_bytes(bytes.try_into().ok()?))
}
