//! The process of `quorate serve`.
//!
//! - [`startup`]: builds the node and its servers, and shuts them down.
//! - [`prepare_data_dir`], [`bind`]: prepare the data directory and the listening sockets.
//! - [`auth_bootstrap`]: creates the first administrator of a new cluster.
//! - [`nacos_container`]: warns about the variables and the volume of a Nacos container.
//! - [`background_tasks`]: starts the maintenance and notification tasks.
//! - [`peer_query_handler`]: responds to queries from other nodes.
//! - [`sd_notify`]: reports readiness to systemd.
//! - [`shutdown_signals`]: waits for SIGTERM and SIGINT.

mod auth_bootstrap;
mod background_tasks;
mod bind;
mod file_reload;
mod nacos_container;
mod peer_query_handler;
pub(crate) mod prepare_data_dir;
mod sd_notify;
mod shutdown_signals;
pub(crate) mod startup;
