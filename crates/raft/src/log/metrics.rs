//! Metrics of the Raft log.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;

/// Handles of the log's metrics; clones share them.
#[derive(Debug, Clone)]
pub struct LogMetrics {
    /// Duration of each fsync.
    pub fsync_seconds: Histogram,
    /// Number of fsyncs.
    pub fsyncs: Counter,
    /// Bytes written, including record headers and control records.
    pub appended_bytes: Counter,
    /// Number of log operations, such as appends and votes, in each batch of the writer thread.
    pub batch_operations: Histogram,
    /// Bytes per write.
    pub batch_bytes: Histogram,
    /// Size of all segments, including the preallocated one.
    pub disk_bytes: Gauge,
    /// Bytes waiting in the queue.
    pub queue_bytes: Gauge,
    /// Greater than 0 while disk space or file descriptors are exhausted.
    pub full: Gauge,
}

impl Default for LogMetrics {
    fn default() -> Self {
        Self {
            fsync_seconds: Histogram::new([
                50e-6, 100e-6, 200e-6, 500e-6, 1e-3, 2e-3, 5e-3, 10e-3, 20e-3, 50e-3, 0.1, 0.2,
                0.5, 1.0, 2.0,
            ]),
            fsyncs: Counter::default(),
            appended_bytes: Counter::default(),
            batch_operations: Histogram::new([
                1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0, 1024.0,
            ]),
            batch_bytes: Histogram::new([256.0, 1024.0, 4096.0, 16384.0, 65536.0, 1048576.0]),
            disk_bytes: Gauge::default(),
            queue_bytes: Gauge::default(),
            full: Gauge::default(),
        }
    }
}

impl LogMetrics {
    /// Registers the metrics.
    pub fn register(&self, registry: &mut Registry) {
        let Self {
            fsync_seconds,
            fsyncs,
            appended_bytes,
            batch_operations,
            batch_bytes,
            disk_bytes,
            queue_bytes,
            full,
        } = self.clone();
        registry.register(
            "quorate_log_fsync_seconds",
            "Duration of Raft log fsync calls in seconds",
            fsync_seconds,
        );
        registry.register("quorate_log_fsyncs", "Number of Raft log fsync calls", fsyncs);
        registry.register(
            "quorate_log_appended_bytes",
            "Bytes written to the Raft log",
            appended_bytes,
        );
        registry.register(
            "quorate_log_batch_operations",
            "Operations per Raft log write batch",
            batch_operations,
        );
        registry.register("quorate_log_batch_bytes", "Bytes per Raft log write batch", batch_bytes);
        registry.register(
            "quorate_log_disk_bytes",
            "Total size of the Raft log segments in bytes",
            disk_bytes,
        );
        registry.register(
            "quorate_log_queue_bytes",
            "Bytes queued for writing to the Raft log",
            queue_bytes,
        );
        registry.register(
            "quorate_log_full",
            "Greater than 0 while the Raft log is out of disk space or file descriptors",
            full,
        );
    }
}
