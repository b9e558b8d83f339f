//! The applications that use the cluster: who they are, what they read, and their problems.
//!
//! - [`application`], [`client_identity`]: the grouping of listeners, and the names of clients.
//! - [`clients`]: the list of clients, and their problems.
//! - [`usage`]: the readers of configs and the callers of services.

pub(crate) mod application;
pub mod client_identity;
pub mod clients;
pub mod config_client;
pub(crate) mod model;
pub(crate) mod runs;
pub mod usage;
