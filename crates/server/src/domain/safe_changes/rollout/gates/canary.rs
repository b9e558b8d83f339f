//! Chooses the clients of an application that join the cohort.

use std::time::Duration;

use quorate_core::model::gray::bucket;

use super::sample::ConfigSample;
use crate::domain::applications::application::Application;

/// The number of sample intervals for which a connection is recent.
const RECENT_INTERVALS: u32 = 24;

/// An address of the control group.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CanaryCandidate<'a> {
    pub(crate) address: &'a str,
    pub(crate) clients: usize,
    pub(crate) is_registered: bool,
    /// Whether the client has started recently, so that a rolling deployment will not stop it.
    pub(crate) is_recent: bool,
}

/// Returns the earliest creation time of a recent connection.
pub(crate) fn recent_since(date: u64, interval: Duration) -> u64 {
    date.saturating_sub(u64::try_from((interval * RECENT_INTERVALS).as_millis()).unwrap_or(date))
}

/// Returns whether a config's clients are being replaced: some connected recently, and others long
/// before. A listener without a service may then be a pod that is starting or shutting down.
pub(crate) fn is_deploying(config: &ConfigSample, date: u64, interval: Duration) -> bool {
    let times = || config.listeners.values().filter_map(|it| it.connected_ms);
    let has_services = config.applications.keys().any(|it| matches!(it, Application::Service(_)));
    times().min().zip(times().max()).is_some_and(|(oldest, newest)| {
        has_services
            && newest >= recent_since(date, interval)
            && oldest < recent_since(newest, interval)
    })
}

/// Returns the addresses with which rollout `id` adds at least `clients` clients to the cohort, or
/// all of them if there are too few.
pub(crate) fn choose(
    id: u64,
    mut candidates: Vec<CanaryCandidate<'_>>,
    clients: usize,
) -> Vec<&str> {
    if clients == 0 {
        return Vec::new();
    }
    // A rule stores its addresses in one line, separated by commas.
    candidates.retain(|it| !it.address.is_empty() && !it.address.contains([',', '\n']));
    candidates.sort_by_cached_key(|it| {
        (!it.is_registered, it.clients, !it.is_recent, bucket(id, it.address))
    });
    let mut missing = clients;
    let is_needed = |it: &&CanaryCandidate<'_>| {
        let is_needed = missing > 0;
        missing = missing.saturating_sub(it.clients);
        is_needed
    };
    candidates.iter().take_while(is_needed).map(|it| it.address).collect()
}
