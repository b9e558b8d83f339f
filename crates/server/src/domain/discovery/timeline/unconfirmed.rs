//! A node that was paused or isolated cannot tell a client that failed from one that moved to
//! another node. It marks such failures, and a query checks them against the other nodes' view.

use std::collections::HashSet;

use quorate_core::naming::instance::InstanceAddress;
use quorate_core::naming::{ChangeCause, ChangeEffect};

use super::event::{ServiceEvent, ServiceEventKind};

/// Returns whether a client's move to another node can cause the event.
pub(super) const fn may_be_move(event: &ServiceEvent) -> bool {
    event.config.is_some()
        || matches!(
            event.cause,
            Some(ChangeCause::ConnectionClosed | ChangeCause::HeartbeatExpired)
        )
}

fn instance_change(event: &ServiceEvent) -> Option<(InstanceAddress, ChangeEffect)> {
    let ServiceEventKind::Instance(effect) = event.kind else { return None };
    let ip = event.ip.as_deref()?.into();
    let cluster = event.cluster.as_deref()?.into();
    Some((InstanceAddress { ip, port: event.port?, cluster }, effect))
}

/// Removes the unconfirmed failures of instances that had already been removed or that stayed
/// healthy. `events` are oldest first, and `healthy` has the instances that are healthy now.
pub(super) fn remove_refuted(
    events: &mut Vec<ServiceEvent>,
    mut healthy: HashSet<InstanceAddress>,
) {
    let mut removed = HashSet::new();
    events.retain(|event| {
        let Some((address, effect)) = instance_change(event) else { return true };
        if event.is_unconfirmed {
            return !removed.contains(&address);
        }
        if effect == ChangeEffect::Removed {
            removed.insert(address);
        } else {
            removed.remove(&address);
        }
        true
    });
    // Going back in time, `healthy` has the instances that were healthy just after each event.
    let mut precedes_failure = false;
    events.reverse();
    events.retain(|event| {
        let Some((address, effect)) = instance_change(event) else {
            return !event.is_unconfirmed || precedes_failure;
        };
        if event.is_unconfirmed && healthy.contains(&address) {
            return false;
        }
        precedes_failure |= matches!(effect, ChangeEffect::Removed | ChangeEffect::Unhealthy);
        match (effect, event.cause) {
            (ChangeEffect::Registered | ChangeEffect::Healthy, _)
            | (
                ChangeEffect::Removed,
                Some(ChangeCause::HeartbeatExpired | ChangeCause::NodeLost),
            ) => {
                healthy.remove(&address);
            }
            (ChangeEffect::Removed | ChangeEffect::Unhealthy, _) => {
                healthy.insert(address);
            }
            (ChangeEffect::Disabled | ChangeEffect::Enabled | ChangeEffect::Updated, _) => {}
        }
        true
    });
    events.reverse();
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Parses event types. A question mark makes the event unconfirmed.
    fn parse(types: &str) -> Vec<ServiceEvent> {
        let events = types.split(' ').map(|it| {
            json!({"timeMs": 0, "type": it.trim_end_matches('?'), "ip": "a", "port": 1,
                "cluster": "c", "isUnconfirmed": it.ends_with('?')})
        });
        events.map(|it| serde_json::from_value(it).unwrap()).collect()
    }

    #[test]
    fn unconfirmed_failure_stays_unless_refuted() {
        for (recorded, is_healthy, shown) in [
            ("registered config_received? removed?", true, "registered"),
            ("registered unhealthy?", true, "registered"),
            ("removed registered removed?", true, "removed registered"),
            ("removed? removed", false, "removed"),
            ("removed removed?", false, "removed"),
            ("config_received? removed?", false, "config_received? removed?"),
            ("removed? registered", true, "removed? registered"),
            ("removed", true, "removed"),
        ] {
            let address = InstanceAddress { ip: "a".into(), port: 1, cluster: "c".into() };
            let mut events = parse(recorded);
            remove_refuted(&mut events, is_healthy.then_some(address).into_iter().collect());
            assert_eq!(events, parse(shown), "{recorded}");
        }
    }
}
