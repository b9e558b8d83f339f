//! Tests of consensus: bootstrap, elections, failover, membership, reads, locks and upgrades.

mod bootstrap;
mod cluster_conflict;
pub(crate) mod cluster_secret;
mod damaged_snapshot;
mod divergence;
mod election;
mod endurance;
mod failover;
mod give_up_data;
mod held_upgrade;
mod leader_transfer;
mod leader_transfer_duplicates;
mod lock_expiry;
mod locks;
mod membership;
mod network_latency;
mod node_identity;
mod outages;
mod outdated_copy;
mod peer_certificates;
mod peer_errors;
mod read_consistency;
mod rollback;
mod second_region;
pub(crate) mod snapshot_catch_up;
mod snapshots;
pub(crate) mod upgrade;
