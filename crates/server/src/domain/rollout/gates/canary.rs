//! Chooses the clients of an application that join the cohort.

use std::collections::BTreeMap;

use quorate_core::model::gray::bucket;

use super::sample::ClientSample;
use crate::domain::clients::config_client::ConfigClient;

/// The number of sample intervals for which a start or a stop is recent.
pub(super) const RECENT: u64 = 24;

/// Returns the addresses with which rollout `id` adds at least `missing` of the candidates to the
/// cohort, or all of them if there are too few.
pub(crate) fn choose<'a>(
    id: u64,
    sample: &ClientSample,
    candidates: impl Iterator<Item = &'a ConfigClient>,
    mut missing: usize,
) -> Vec<&'a str> {
    let mut addresses = BTreeMap::<&str, Vec<&ConfigClient>>::new();
    for client in candidates {
        addresses.entry(&client.identity.address).or_default().push(client);
    }
    // A rule stores its addresses in one line, separated by commas.
    addresses.retain(|address, _| !address.is_empty() && !address.contains([',', '\n']));
    let mut addresses = Vec::from_iter(addresses);
    addresses.sort_by_cached_key(|(address, clients)| {
        // A rolling deployment stops old pods, not new ones.
        let is_old = clients.iter().all(|it| it.connected_ms < Some(sample.ago(RECENT)));
        (
            clients.iter().all(|it| it.instances.is_empty()),
            clients.len(),
            is_old,
            bucket(id, address),
        )
    });
    let needed = addresses.into_iter().take_while(|(_, clients)| {
        let is_needed = missing > 0;
        missing = missing.saturating_sub(clients.len());
        is_needed
    });
    needed.map(|(address, _)| address).collect()
}
