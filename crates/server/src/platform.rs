//! Access to the operating system and the network.
//!
//! - [`tls`]: certificates, keys and their verification.
//! - [`http_client`], [`address_filter`]: outbound HTTP requests, and the addresses they may reach.
//! - [`backup_storage`]: directories and S3 buckets for scheduled backups.
//! - [`key_file`]: the keys for encryption at rest.
//! - [`blocking`], [`work_queue`]: CPU-heavy work outside the request threads.
//! - [`clock`], [`cpu_stats`]: wall-clock time and CPU usage.
//! - [`fd_limit`], [`memory_budget`]: limits on file descriptors and buffered bytes.
//! - [`memory_limit`]: the memory limit, and the default data quota.
//! - [`fair_queue`], [`request_tenant`]: the turns that namespaces and users take in queues.
//! - [`recent_map`]: a map with a size limit.
//! - [`os`]: the calls that differ between Linux and macOS.

pub(crate) mod address_filter;
pub mod backup_storage;
pub(crate) mod blocking;
pub mod clock;
pub(crate) mod cpu_stats;
pub(crate) mod cpu_timer;
pub(crate) mod fair_queue;
pub(crate) mod fd_limit;
pub mod http_client;
pub mod key_file;
pub(crate) mod memory_budget;
pub(crate) mod memory_limit;
pub mod os;
pub(crate) mod recent_map;
pub(crate) mod request_tenant;
pub mod tls;
pub(crate) mod work_queue;
