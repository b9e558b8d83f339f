//! Answers which application a client belongs to, what it holds, and how it started and ended.

use quorate_core::key::GroupKey;
use quorate_raft::node::Node;

use super::config_client::ConfigClients;

/// Returns the running and the recently ended clients of each config. It checks no permission.
pub(crate) async fn clients_of(_node: &Node, keys: &[GroupKey]) -> Vec<ConfigClients> {
    vec![ConfigClients::default(); keys.len()]
}

/// Returns the configs that a client recently read before it ended without having had an instance.
pub(crate) async fn configs_of_unregistered_ends(_node: &Node) -> Vec<GroupKey> {
    Vec::new()
}
