//! Logs and metrics.
//!
//! - [`logging`]: log output and filters. [`legacy_targets`] translates filters of earlier releases.
//! - [`client_log`]: the optional log of client requests and stored changes.
//! - [`metrics`]: the Prometheus metrics.

pub(crate) mod client_log;
mod legacy_targets;
pub(crate) mod logging;
pub(crate) mod metrics;
