//! Tests of the node that serves a client: during faults, after a restart, and after rebalancing.

mod application;
mod instance_transfer;
mod listener_order;
mod listener_repair;
mod outage_grace;
mod peer_links;
mod rebalance;
mod replaced_connection;
mod restart;
mod silent_clients;
mod slow_follower;
mod stale_node;
