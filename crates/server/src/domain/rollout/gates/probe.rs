//! The targets and the verdict of a `probe` gate, which sends a request to each updated instance.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::model::gray::RolloutRule;

use super::baseline::spread;
use super::external::{CountingMode, Measurement};
use super::report::GateCode;
use super::sample::ClientSample;
use super::share::ClientShare;
use crate::domain::rollout::address_phrase::AddressPhrase;

/// Maximum number of updated instances in one measurement, unless there are more applications.
const MAX_TARGETS: usize = 200;
/// The number of an application's other instances that are probed for comparison.
const CONTROL_TARGETS: usize = 3;
/// The share of an application's updated instances that may fail without holding the step.
const TOLERATED_PERCENT: usize = 10;

/// An instance to probe.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ProbeTarget {
    pub(crate) ip: String,
    pub(crate) port: u16,
    application: String,
    is_updated: bool,
}

/// The instances of one measurement.
#[derive(Debug, Default)]
pub(crate) struct ProbePlan {
    pub(crate) targets: BTreeSet<ProbeTarget>,
    /// The number of updated addresses without an instance.
    skipped: usize,
    /// Whether the rollout may start without a target, because no client listens.
    is_optional: bool,
}

/// The outcome of one request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ProbeOutcome {
    Healthy,
    /// The instance returned another status than 2xx, or did not respond. The text says which.
    Unhealthy(String),
    /// The request was not sent. The text says why.
    NotSent(String),
}

/// Returns the instances to probe. With `port`, clients without an instance are probed too, unless
/// other clients of their config register one: they may then be starting or draining.
pub(crate) fn plan(
    sample: &ClientSample,
    rule: &RolloutRule,
    port: Option<u16>,
    mode: CountingMode,
) -> ProbePlan {
    let is_preflight = mode == CountingMode::Preflight;
    let mut skipped = BTreeSet::new();
    let mut sides = Vec::new();
    for config in &sample.configs {
        let mut registered = config.clients.iter().filter(|it| it.has_registered);
        let own_port =
            port.filter(|_| !registered.any(|it| it.end.is_none() || sample.has_lasted(it)));
        for (application, clients) in sample.applications(config) {
            let mut updated = Vec::new();
            let mut control = Vec::new();
            let name = application.describe(&sample.namespace);
            for client in clients {
                let address = &client.identity.address;
                let outdated = config.outdated_at(client, rule);
                let is_updated = outdated.is_some();
                if outdated > Some(0) && !is_preflight || is_preflight && config.is_created {
                    continue;
                }
                let instances = client.instances.iter();
                let mut sockets: Vec<_> =
                    instances.map(|it| (&it.ip, port.unwrap_or(it.port))).collect();
                if sockets.is_empty() {
                    sockets.extend(own_port.map(|port| (address, port)));
                }
                if sockets.is_empty() && is_updated {
                    skipped.insert(address);
                }
                let side = if is_updated { &mut updated } else { &mut control };
                side.extend(sockets.into_iter().map(|(ip, port)| ProbeTarget {
                    ip: ip.clone(),
                    port,
                    application: name.clone(),
                    is_updated,
                }));
            }
            sides.extend((!updated.is_empty()).then_some((updated, control)));
        }
    }
    let each = (MAX_TARGETS / sides.len().max(1)).max(1);
    let targets = sides.into_iter().take(MAX_TARGETS).flat_map(|(updated, control)| {
        spread(updated.into_iter(), each).chain(spread(control.into_iter(), CONTROL_TARGETS))
    });
    let is_optional = is_preflight && sample.cohort(rule).is_empty();
    ProbePlan { targets: targets.collect(), skipped: skipped.len(), is_optional }
}

/// The outcomes for one application.
#[derive(Default)]
struct ApplicationProbes {
    updated: ClientShare,
    control: ClientShare,
    first_failure: Option<String>,
}

/// Interprets the outcomes, which are in the order of the plan's targets.
pub(crate) fn measure(plan: &ProbePlan, outcomes: &[ProbeOutcome]) -> Measurement {
    if plan.targets.is_empty() {
        return if plan.is_optional {
            Measurement::new(GateCode::Ok, "The first step selects no client yet.")
        } else if plan.skipped > 0 {
            let message = "No updated client has registered an instance. Set the gate's port, as in \
                --probe :PORT/PATH.";
            Measurement::new(GateCode::NoData, message)
        } else {
            Measurement::new(GateCode::NoData, "No client has the new content yet.")
        };
    }
    let mut applications = BTreeMap::<&str, ApplicationProbes>::new();
    let mut not_sent = None;
    for (target, outcome) in plan.targets.iter().zip(outcomes) {
        let probes = applications.entry(&target.application).or_default();
        let side = if target.is_updated { &mut probes.updated } else { &mut probes.control };
        side.count(usize::from(matches!(outcome, ProbeOutcome::Unhealthy(_))), 1);
        let describe =
            |text| format!("{}{} {text}.", AddressPhrase::INSTANCE.quote(&target.ip), target.port);
        match outcome {
            ProbeOutcome::Unhealthy(text) if target.is_updated => {
                probes.first_failure.get_or_insert_with(|| describe(text));
            }
            ProbeOutcome::NotSent(text) if target.is_updated => not_sent = Some(describe(text)),
            ProbeOutcome::Healthy | ProbeOutcome::Unhealthy(_) | ProbeOutcome::NotSent(_) => {}
        }
    }
    let failing = applications.iter().filter(|(_, it)| it.updated.exceeds(TOLERATED_PERCENT));
    let is_harmed = |it: &ApplicationProbes| it.updated.is_half() && !it.control.is_half();
    if let Some((name, probes)) = failing.max_by_key(|(_, it)| is_harmed(it)) {
        let ClientShare { affected, of } = probes.updated;
        let control = probes.control;
        let others = match control.of {
            0 => String::new(),
            total => format!(" and {} of {total} other instances", control.affected),
        };
        let example = probes.first_failure.as_deref().unwrap_or_default();
        let message = format!(
            "For {name}: {affected} of {of} instances in the cohort{others} are unhealthy. {example}"
        );
        let code = if is_harmed(probes) { GateCode::BadStatus } else { GateCode::RequestFailed };
        return Measurement::new(code, message);
    }
    if let Some(reason) = not_sent {
        return Measurement::new(GateCode::RequestFailed, reason);
    }
    let mut all = ClientShare::default();
    applications.values().for_each(|it| all.count(it.updated.affected, it.updated.of));
    let skipped = match plan.skipped {
        0 => String::new(),
        count => format!(" {count} clients have no instance and were not probed."),
    };
    let healthy = all.of - all.affected;
    let total = all.of;
    let message = format!("{healthy} of {total} instances in the cohort are healthy.{skipped}");
    Measurement::new(GateCode::Ok, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Measures one application. Upper-case letters are updated instances: healthy, unhealthy or
    /// denied.
    fn code(instances: &str) -> GateCode {
        let target = |(letter, port): (char, u16)| ProbeTarget {
            ip: "127.0.0.1".to_owned(),
            port,
            application: "web".to_owned(),
            is_updated: letter.is_uppercase(),
        };
        let outcome = |letter: char| match letter.to_ascii_lowercase() {
            'h' => ProbeOutcome::Healthy,
            'u' => ProbeOutcome::Unhealthy(String::new()),
            _ => ProbeOutcome::NotSent(String::new()),
        };
        let targets = instances.chars().zip(0..).map(target).collect();
        let plan = ProbePlan { targets, ..ProbePlan::default() };
        measure(&plan, &instances.chars().map(outcome).collect::<Vec<_>>()).code
    }

    #[test]
    fn measurement_is_bad_only_if_the_cohort_alone_is_unhealthy() {
        for (instances, expected) in [
            ("Huu", GateCode::Ok),
            ("UHHHHHHHHH", GateCode::Ok),
            ("U", GateCode::BadStatus),
            ("UHhhu", GateCode::BadStatus),
            ("Uuuh", GateCode::RequestFailed),
            ("UHH", GateCode::RequestFailed),
            ("HD", GateCode::RequestFailed),
            ("", GateCode::NoData),
        ] {
            assert_eq!(code(instances), expected, "{instances}");
        }
    }
}
