//! Logs and metrics.
//!
//! - [`logging`]: log output and filters.
//! - [`output_queue`]: keeps a stalled or failed output from affecting the node.
//! - [`client_log`]: the optional log of client requests and stored changes.
//! - [`metrics`], [`event_metrics`]: the Prometheus metrics. [`registration`] creates them.

pub(crate) mod client_log;
pub(crate) mod event_metrics;
pub(crate) mod logging;
pub(crate) mod metrics;
mod output_queue;
mod registration;
