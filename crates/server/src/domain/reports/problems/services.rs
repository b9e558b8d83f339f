//! Finds the services that are down or degraded, and the applications that fail to start.

use std::collections::BTreeSet;

use quorate_core::capacity::Tenant;
use quorate_core::key::GroupKey;
use quorate_core::naming::{ChangeCause, Instance, ServiceKey};
use quorate_raft::node::Node;

use super::ProblemQuery;
use super::report::{GapReason, Problem, ProblemSeverity, ProblemSubject};
use crate::auth::{Action, Caller};
use crate::codec::shell;
use crate::domain::discovery::activity::{self, ServiceActivity};
use crate::domain::discovery::failed_starts::{self, FailingProgram};
use crate::domain::discovery::outages::{self, OutageCounts};
use crate::domain::discovery::services;
use crate::domain::discovery::serving::ServingScan;
use crate::domain::discovery::suspect_change::SuspectChange;
use crate::domain::discovery::verdict::{ServiceFacts, ServiceVerdict, Turnover};
use crate::domain::service_records;
use crate::platform::blocking;

/// Returns the problems that the viewer may see, and the reasons why some may be missing.
pub(super) async fn check(query: &ProblemQuery<'_>) -> (Vec<Problem>, Vec<GapReason>) {
    let ProblemQuery { node, naming, viewer, namespace, .. } = *query;
    let is_listed = |key: &ServiceKey| query.covers(key.namespace()) && viewer.can_list(key);
    let tracked = outages::tracked_services(naming);
    let counts = OutageCounts::new(&tracked);
    let down: Vec<_> = tracked.into_iter().filter(is_listed).collect();
    let is_cut = down.iter().any(|it| !counts.has_room(&Tenant::namespace(it.namespace()), 0));
    let owned_node = node.clone();
    let owned_viewer = viewer.clone();
    let namespace = namespace.map(str::to_owned);
    // Each query can wait for a silent node, so they run together.
    let find_unhealthy = async {
        let scan = move || scan_services(&owned_node, &owned_viewer, namespace.as_deref());
        let ScannedServices { mut ailing, mut namespaces } = blocking::run(scan).await;
        ailing.retain(is_listed);
        ailing.extend_from_slice(&down);
        namespaces.extend(down.iter().map(|key| key.namespace().to_owned()));
        tokio::join!(activity::gather(node, ailing), activity::turnover(node, namespaces))
    };
    let may_read = |key: &GroupKey| viewer.can(key, Action::Read);
    let find_starts = failed_starts::find(naming, |key| query.covers(key.namespace()));
    let (((mut activities, silent_nodes), mut turnover), failing) =
        tokio::join!(find_unhealthy, find_starts);
    let gaps = [
        (silent_nodes > 0 || failing.as_ref().is_none_or(|it| it.is_partial))
            .then_some(GapReason::NoResponse),
        is_cut.then_some(GapReason::Truncated),
    ];
    turnover.retain(|key, _| is_listed(key));
    let shrunk = turnover
        .iter()
        .filter(|(key, all)| {
            !activities.contains_key(*key) && all.iter().any(|it| it.1 == Turnover::Failed)
        })
        .map(|(key, _)| key.clone())
        .collect();
    activities.extend(activity::gather(node, shrunk).await.0);
    for key in down {
        activities.entry(key).or_default();
    }
    let state = node.store().snapshot();
    let failing = failing.map(|it| it.programs).unwrap_or_default();
    let received = |activity: &ServiceActivity| {
        let receipt = activity.preceding_receipt()?;
        let name = receipt.config.as_ref()?;
        let key = GroupKey::parse(&name.namespace, &name.group, &name.data_id).ok();
        SuspectChange::received(&state, &key.filter(may_read)?, receipt.revision, receipt.time_ms)
    };
    let problems = activities.iter().filter_map(|(key, activity)| {
        let service = service_records::snapshot(node, key);
        let outage = outages::find(naming, key);
        if outage.is_none() && !service.instances.iter().any(Instance::is_serving) {
            return None;
        }
        let starts = failing.iter().find(|it| it.provides(key));
        let mut facts = activity.facts(&service, outage);
        facts.turnover = turnover.get(key).map_or(&[], Vec::as_slice);
        facts.has_failed_starts = starts.is_some();
        if let Some(outage) = outage.filter(|_| silent_nodes > 0) {
            facts.callers = facts.callers.max(outage.subscribers);
        }
        let change = starts.filter(|it| may_read(&it.key)).map(|it| it.change.clone());
        let problem = service_problem(key, &facts, change.or_else(|| received(activity)))?;
        Some(Problem { time: outage.map(|it| it.since_ms), ..problem })
    });
    let starts = failing.iter().filter(|it| may_read(&it.key)).map(start_problem);
    (problems.chain(starts).collect(), gaps.into_iter().flatten().collect())
}

/// The result of [`scan_services`].
#[derive(Default)]
struct ScannedServices {
    /// The services that have both unhealthy and serving instances.
    ailing: Vec<ServiceKey>,
    /// The namespaces of all scanned services.
    namespaces: BTreeSet<String>,
}

/// Scans the services that the viewer may read. Blocking.
fn scan_services(node: &Node, viewer: &Caller, namespace: Option<&str>) -> ScannedServices {
    let scan = ServingScan::new(node);
    let is_ailing =
        |all: &[Instance]| all.iter().any(|it| !it.healthy) && all.iter().any(Instance::is_serving);
    let mut scanned = ScannedServices::default();
    let all = services::candidates(node, viewer, namespace).into_iter();
    for key in all.filter(|key| viewer.can(key, Action::Read)) {
        if !scanned.namespaces.contains(key.namespace()) {
            scanned.namespaces.insert(key.namespace().to_owned());
        }
        if scan.all_serving(&key).is_none()
            && is_ailing(&service_records::snapshot(node, &key).instances)
        {
            scanned.ailing.push(key);
        }
    }
    scanned
}

fn service_problem(
    key: &ServiceKey,
    facts: &ServiceFacts<'_>,
    change: Option<SuspectChange>,
) -> Option<Problem> {
    const RESTART: &str =
        "Check the application's log and start it again. If the service is retired, delete it.";
    const RESTORE: &str =
        "Give the application a valid credential, or restore its user's permission.";
    let verdict = facts.verdict()?;
    let cause = facts.last_cause;
    let subscribers = facts.callers;
    let [namespace, group, name] = [key.namespace(), key.group(), key.name()].map(str::to_owned);
    let path = format!("{namespace}/{group}/{name}");
    let zero_weight =
        facts.instances.iter().filter(|it| it.healthy && it.enabled && !it.is_serving()).count();
    let (code, condition, lost, instances) = match verdict {
        ServiceVerdict::Degraded { lost, remaining } => {
            ("service_degraded", "has lost most of its instances", lost, remaining)
        }
        ServiceVerdict::Unavailable | ServiceVerdict::Down => {
            ("service_down", "is down", 0, facts.instances.len())
        }
    };
    let loss = format!("{lost} of {} instances failed and were not replaced", lost + instances);
    let (state, next_step) = match (instances, cause) {
        (_, Some(ChangeCause::PermissionRevoked)) if lost > 0 => (&*loss, RESTORE),
        _ if lost > 0 => (&*loss, "Check the application's log, and replace the instances."),
        (0, Some(ChangeCause::PermissionRevoked)) => ("No instance is left", RESTORE),
        (0, Some(_)) => ("No instance is left", RESTART),
        (0, None) => ("No instance is registered", RESTART),
        _ if zero_weight > 0 => {
            ("Every healthy and enabled instance has weight 0", "Set a weight above 0.")
        }
        _ => ("No instance is healthy and enabled", "Repair or enable an instance."),
    };
    let is_revoked = cause == Some(ChangeCause::PermissionRevoked);
    let last_change =
        cause.filter(|_| lost == 0 || is_revoked).map(|it| format!(" ({it})")).unwrap_or_default();
    let suspect = change.as_ref().map(|it| format!(" {}", it.cause())).unwrap_or_default();
    let subcommand = if instances == 0 || lost > 0 { "events" } else { "get" };
    let is_critical = verdict == ServiceVerdict::Unavailable;
    let is_failure = facts.has_failed_starts || cause != Some(ChangeCause::Deregistered);
    let undo = change.as_ref().filter(|_| is_failure).and_then(SuspectChange::next_step);
    Some(Problem {
        code: code.to_owned(),
        severity: if is_critical { ProblemSeverity::Critical } else { ProblemSeverity::Warning },
        summary: format!("Service {path} {condition}"),
        cause: format!("{state}{last_change}. Subscribers: {subscribers}.{suspect}"),
        next_step: undo.unwrap_or_else(|| next_step.to_owned()),
        command: Some(format!("quorate service {subcommand} {}", shell::quote(&path))),
        time: None,
        subject: ProblemSubject::Service {
            namespace,
            group,
            name,
            instances,
            zero_weight,
            lost,
            subscribers,
            cause,
            change: change.map(Box::new),
        },
    })
}

fn start_problem(failing: &FailingProgram) -> Problem {
    let path = failing.key.parts().join("/");
    let change = Box::new(failing.change.clone());
    let addresses = Vec::from_iter(failing.addresses.clone());
    Problem {
        code: "start_failing".to_owned(),
        severity: ProblemSeverity::Warning,
        summary: format!("Clients fail to start since {path} changed"),
        cause: format!(
            "{} None has succeeded. Addresses: {}.",
            change.cause(),
            addresses.join(", ")
        ),
        next_step: change.next_step().unwrap_or_default(),
        command: Some(format!("quorate config diff {}", shell::quote(&path))),
        time: Some(failing.since_ms),
        subject: ProblemSubject::Starts { change, addresses },
    }
}
