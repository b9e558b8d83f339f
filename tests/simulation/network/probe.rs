//! A node's probe of another node's port.

use std::sync::Arc;
use std::time::Duration;

use quorate_raft::host::PortState;
use tokio::time::sleep;

use super::CONNECT_TIMEOUT;
use crate::world::World;

const ROUND_TRIP: Duration = Duration::from_millis(2);

/// Returns what node `from` finds at an address. Only the runs with real SDKs distinguish stopped
/// and hanging nodes from vanished ones.
pub(crate) async fn run(world: Arc<World>, from: usize, address: String) -> PortState {
    let is_open = |from, to| world.network.link(from, to).blocks == 0;
    let reached = world.index_of(&address).filter(|to| is_open(from, *to) && is_open(*to, from));
    let state = match reached {
        _ if world.plan.discovery.is_none() => return PortState::Unreachable,
        None => PortState::Unreachable,
        Some(to) if !world.is_up(to) => PortState::Refused,
        Some(to) if world.simulated_host(to).is_paused() => PortState::Hanging,
        Some(_) => PortState::Responding,
    };
    let is_prompt = matches!(state, PortState::Refused | PortState::Responding);
    sleep(if is_prompt { ROUND_TRIP } else { CONNECT_TIMEOUT }).await;
    state
}
