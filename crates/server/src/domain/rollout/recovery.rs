//! Probes the clients that a rolled-back change has reached, until they are healthy. The record has
//! the clients and the result, so a new leader continues.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use futures_util::future::join_all;
use quorate_core::store::State;
use quorate_raft::node::Node;
use tokio::time::sleep;

use super::driver::RolloutDriver;
use super::origin;
use super::progress::RolloutState;
use super::record::Rollout;
use super::storage::{self, StoredRollout};
use super::update::DecidedTransition;
use crate::auth::Caller;
use crate::domain::clients::model::clients_of;
use crate::domain::integrations::Integrations;
use crate::domain::integrations::instance_probe::InstanceProbeError;
use crate::domain::policy::strategy::gate_spec::GateSpec;
use crate::domain::policy::strategy::timing::{PASSING_SAMPLES, RolloutTiming};
use crate::domain::rollout::redelivery::{self, RedeliveryOffer};

/// Time after a rollback in which the probes must reach a first result.
const WINDOW_MS: u64 = 10 * 60_000;
/// Maximum numbers of rollouts that are checked at once, and of requests for each.
const MAX_ROLLOUTS: usize = 20;
const MAX_PROBES: usize = 200;

/// The unhealthy addresses in each of the latest samples.
type RecoverySamples = VecDeque<BTreeSet<String>>;

/// Checks the rollbacks while this node is the leader.
pub(super) async fn run(driver: &RolloutDriver, integrations: &Integrations) {
    let mut samples = BTreeMap::<u64, RecoverySamples>::new();
    loop {
        sleep(RolloutTiming::current().interval).await;
        if !driver.is_leading() {
            samples.clear();
            continue;
        }
        let state = driver.node.store().snapshot();
        let since_ms = driver.node.date().0.saturating_sub(WINDOW_MS);
        let mut open = storage::recent_or_unrecovered(&state, since_ms, |_| true);
        open.retain(|StoredRollout { rollout, .. }| {
            rollout.strategy.has_probe()
                && rollout.cause.as_ref().is_some_and(|it| !it.restart_addresses.is_empty())
                && rollout.unrecovered.as_ref().is_none_or(|it| !it.is_empty())
        });
        let checks = open.into_iter().take(MAX_ROLLOUTS).map(|stored| {
            let earlier = samples.remove(&stored.rollout.id).unwrap_or_default();
            check(driver, integrations, &state, stored, earlier)
        });
        samples = join_all(checks).await.into_iter().collect();
    }
}

async fn check(
    driver: &RolloutDriver,
    integrations: &Integrations,
    state: &State,
    stored: StoredRollout,
    mut samples: RecoverySamples,
) -> (u64, RecoverySamples) {
    let rollout = &stored.rollout;
    samples.extend(unhealthy_clients(&driver.node, integrations, rollout).await);
    if samples.len() >= PASSING_SAMPLES as usize {
        // A client joins or leaves the list only when all samples agree.
        let seen: BTreeSet<_> = samples.iter().flatten().cloned().collect();
        let mut listed = Vec::from_iter(seen.clone());
        listed.retain(|address| {
            samples.iter().all(|it| it.contains(address))
                || rollout.unrecovered.as_ref().is_some_and(|it| it.contains(address))
        });
        if listed.is_empty() == seen.is_empty() && rollout.unrecovered.as_ref() != Some(&listed) {
            let decided = DecidedTransition { unrecovered: Some(listed), ..Default::default() };
            driver.commit(state, &stored, Ok(Some(decided))).await;
        }
        samples.pop_front();
    }
    (rollout.id, samples)
}

/// Returns the reached addresses at which a running client fails a probe, or `None` if the clients
/// cannot be checked now.
async fn unhealthy_clients(
    node: &Node,
    integrations: &Integrations,
    rollout: &Rollout,
) -> Option<BTreeSet<String>> {
    // A restored cluster must not probe the clients of the original.
    if node.cluster_id() != Some(rollout.progress.cluster) {
        return rollout.has_unrecovered().then(BTreeSet::new);
    }
    let reached = &rollout.cause.as_ref()?.restart_addresses;
    let configs = clients_of(node, &rollout.updated_keys()).await;
    let mut targets = BTreeSet::new();
    // As in the gate, a client without an instance is not probed beside registered ones.
    let probed = configs.iter().flat_map(|config| {
        let has_services = config.clients.iter().any(|it| it.has_registered);
        config.clients.iter().filter(move |it| it.has_registered == has_services)
    });
    for client in probed {
        let address = &client.identity.address;
        let has_restarted =
            client.connected_ms > rollout.ended && client.content.is_some_and(|it| it.is_initial);
        if client.end.is_some() || has_restarted || !reached.contains(address) {
            continue;
        }
        for gate in &rollout.strategy.gates {
            let GateSpec::Probe { path, port } = gate else { continue };
            let instances = client.instances.iter().map(|it| (&it.ip, port.unwrap_or(it.port)));
            let own = port.filter(|_| client.instances.is_empty()).map(|port| (address, port));
            targets.extend(instances.chain(own).map(|(ip, port)| (address, ip, port, path)));
        }
    }
    let mut probes = Vec::new();
    for (_, ip, port, path) in targets.iter().take(MAX_PROBES) {
        probes.push(integrations.probe_instance(ip, *port, path));
    }
    let outcomes = join_all(probes).await;
    let mut is_complete = !targets.is_empty() || configs.iter().all(|it| it.silent_nodes == 0);
    let mut unhealthy = BTreeSet::new();
    for ((address, ..), outcome) in targets.into_iter().zip(outcomes) {
        match outcome {
            Ok(status) if status.is_success() => {}
            Ok(_) | Err(InstanceProbeError::Request(_)) => unhealthy.extend([address.clone()]),
            Err(_) => is_complete = false,
        }
    }
    (is_complete || !unhealthy.is_empty()).then_some(unhealthy)
}

/// Returns the redelivery that a caller can make after a rollout was rolled back or reverted, if
/// a client listens to its configs.
pub(crate) async fn redelivery(node: &Node, caller: &Caller, id: u64) -> Option<RedeliveryOffer> {
    let state = node.store().snapshot();
    let stored = StoredRollout::find(&state, id)?;
    let rollout = &stored.rollout;
    let undone = if rollout.progress.state == RolloutState::RolledBack {
        stored.phase_revision
    } else {
        origin::revert_revision(&state, &stored)?
    };
    drop(state);
    let offer = redelivery::offer(node, caller, undone).await?;
    let listeners = redelivery::listening_addresses(node, rollout.updated_keys()).await;
    (!listeners.is_empty()).then_some(offer)
}
