//! Describes how one service differs between the clusters.

use std::collections::BTreeSet;

use crate::migration::nacos_client::{Instance, NacosService};
use crate::migration::services::{ServiceComparison, compare};
use crate::migration::source_and_target::PerSide;

/// Maximum number of addresses in one message.
const MAX_LISTED_ADDRESSES: usize = 5;

/// The comparison of one service. Only differences fail the verification.
pub(super) struct ServiceFindings {
    pub(super) differences: Vec<String>,
    pub(super) warning: Option<String>,
}

/// Compares a service. `has_consumers` tells whether a client of Nacos subscribes to it.
pub(super) fn check_service(
    service: PerSide<Option<&NacosService>>,
    has_consumers: bool,
) -> ServiceFindings {
    let has_settings = service.quorate.is_some_and(NacosService::has_settings);
    let source = service.nacos.filter(|it| {
        it.needs_copy() || (has_settings && it.instances.iter().any(Instance::is_native))
    });
    let stored = source.and_then(|source| match compare(source, service.quorate) {
        ServiceComparison::Same => None,
        ServiceComparison::Absent => Some("not copied to Quorate"),
        ServiceComparison::Different => Some("settings or persistent instances differ"),
    });
    let enabled = service.map(|service| addresses(*service, |it| it.is_enabled));
    // Nacos rejects some mirrors, and only its consumers need them.
    let optional = addresses(service.quorate, |it| it.is_native() && !has_consumers);
    let only_in_quorate = &enabled.quorate - &enabled.nacos;
    let differences = [
        stored.map(str::to_owned),
        describe("missing or disabled in Quorate", &(&enabled.nacos - &enabled.quorate)),
        describe("missing or disabled in Nacos", &(&only_in_quorate - &optional)),
    ];
    ServiceFindings {
        differences: differences.into_iter().flatten().collect(),
        warning: describe(
            "not mirrored to Nacos, where it has no subscribers",
            &(&only_in_quorate & &optional),
        ),
    }
}

fn describe(problem: &str, addresses: &BTreeSet<String>) -> Option<String> {
    let listed: Vec<_> = addresses.iter().take(MAX_LISTED_ADDRESSES).map(String::as_str).collect();
    let rest = addresses.len() - listed.len();
    let more = if rest > 0 { format!(" and {rest} more") } else { String::new() };
    (!listed.is_empty()).then(|| format!("{problem}: {}{more}", listed.join(", ")))
}

pub(super) fn addresses(
    service: Option<&NacosService>,
    filter: impl Fn(&Instance) -> bool,
) -> BTreeSet<String> {
    let instances = service.into_iter().flat_map(|service| &service.instances);
    instances.filter(|it| filter(it)).map(|it| format!("{}:{}", it.ip, it.port)).collect()
}
