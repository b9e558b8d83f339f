//! The applications that use the cluster: who they are, what they read, and their problems.
//!
//! - [`model`]: the processes behind all connections and requests. Every feature uses it.
//! - [`application`], [`client_identity`], [`config_client`], [`item`], [`finding`]: its terms.
//! - [`sdk`], [`frameworks`], [`spelling`]: the names that clients send.
//! - [`clients`]: the list of clients, and their problems.
//! - [`known_clients`]: the running clients of one config.
//! - [`usage`]: the readers of configs and the callers of services.
//! - [`reach`], [`received_keys`]: the applications that a change does not reach, and their keys.
//!   Both read the [`held_version`] of each config.

pub(crate) mod application;
pub mod client_identity;
pub mod clients;
pub mod config_client;
mod finding;
pub(crate) mod frameworks;
mod held_version;
pub(crate) mod item;
pub mod known_clients;
pub(crate) mod model;
pub mod reach;
pub mod received_keys;
pub(crate) mod runs;
mod sdk;
mod spelling;
pub mod usage;
