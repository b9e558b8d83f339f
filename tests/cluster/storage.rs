//! Tests of data on disk: crash recovery, corruption, disk faults, backup and restore.

pub(crate) mod backup;
mod backup_destination;
pub(crate) mod corruption;
mod crash_recovery;
mod data_quota;
pub(crate) mod disk_faults;
mod encryption;
mod fd_exhaustion;
mod file_modes;
mod kept_stores;
mod log_repair;
mod lost_files;
mod memory_limit;
#[cfg(target_os = "linux")]
mod preallocation;
pub(crate) mod recover;
mod restore_revision;
mod restore_tokens;
mod s3_backup;
mod s3_options;
pub(crate) mod scheduled_backup;
mod short_log;
pub(crate) mod stopped_node;
mod unreadable;
