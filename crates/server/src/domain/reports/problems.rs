//! The list of problems that Overview and `quorate doctor` show. It is computed for each request
//! without a leader, so it works during an outage, and a problem disappears when its cause does.
//!
//! [`report`] defines the result. The checks are in [`alarms`], [`services`], [`applications`],
//! [`rollouts`], [`policies`] and [`deliveries`].

mod alarms;
mod applications;
mod deliveries;
mod policies;
pub(crate) mod report;
mod rollouts;
mod services;

use std::time::Duration;

use quorate_raft::blocking::spawn_blocking;
use quorate_raft::node::Node;
use tokio::time::timeout;

use self::report::{GapReason, ProblemCheck, ProblemReport};
use crate::auth::{Action, Area, Caller};
use crate::domain::cluster::health::{self, AlarmDetail, Quorum};
use crate::domain::discovery::state::Naming;
use crate::domain::integrations::Integrations;
use crate::domain::reports::clients::{self, ClientFindings};
use crate::platform::clock;

/// Time after which a check is reported as incomplete. The checks run concurrently.
const CHECK_TIMEOUT: Duration = Duration::from_secs(4);

/// The inputs of [`list`].
pub(crate) struct ProblemQuery<'a> {
    pub(crate) node: &'a Node,
    pub(crate) naming: &'a Naming,
    pub(crate) integrations: &'a Integrations,
    pub(crate) viewer: &'a Caller,
    /// Limits all but the cluster's own problems, which affect every namespace.
    pub(crate) namespace: Option<&'a str>,
    /// Whether the viewer's permissions in cluster areas apply. While access control is not
    /// enforced, anyone has them, so the viewer must also be local or an administrator.
    pub(crate) is_trusted: bool,
    /// Whether to diagnose the clients, which is the most expensive check.
    pub(crate) has_clients: bool,
    pub(crate) serves_data: bool,
    pub(crate) has_scheduled_backups: bool,
}

impl ProblemQuery<'_> {
    fn covers(&self, namespace: &str) -> bool {
        self.namespace.is_none_or(|it| it == namespace)
    }
}

/// Runs all checks.
pub(crate) async fn list(query: &ProblemQuery<'_>) -> ProblemReport {
    let ProblemQuery { node, viewer, is_trusted, .. } = *query;
    let (alarms, mut report) = tokio::join!(health::alarms_of_all_nodes(node), check_data(query));
    alarms::add(&mut report, node, &alarms, AlarmDetail::new(viewer, is_trusted));
    report.is_filtered = viewer.is_enforced() && !viewer.is_admin();
    report.sorted_and_limited()
}

/// Runs the checks that read this node's data.
async fn check_data(query: &ProblemQuery<'_>) -> ProblemReport {
    use ProblemCheck::{Backups, Clients, Rollouts, Services, Webhooks};

    let ProblemQuery { node, viewer, .. } = *query;
    let mut report = ProblemReport::default();
    if !query.serves_data || !node.has_instance_lists() || Quorum::new(&node.status()).is_stale {
        report.add_gap(GapReason::Stale, &[Services, Clients, Rollouts, Backups, Webhooks]);
    }
    if !query.serves_data {
        return report;
    }
    let state = node.store().snapshot();
    let owned_viewer = viewer.clone();
    let namespace = query.namespace.map(str::to_owned);
    let check_rollouts = move || {
        let namespace = namespace.as_deref();
        let mut problems = rollouts::check(&state, &owned_viewer, namespace, clock::unix_ms());
        problems.extend(policies::check(&state, &owned_viewer, namespace));
        problems
    };
    let check_clients = async {
        if query.has_clients {
            clients::findings(node, viewer, query.namespace).await
        } else {
            Ok(ClientFindings::default())
        }
    };
    let (services, findings, rollouts) = tokio::join!(
        timeout(CHECK_TIMEOUT, Box::pin(services::check(query))),
        timeout(CHECK_TIMEOUT, Box::pin(check_clients)),
        timeout(CHECK_TIMEOUT, spawn_blocking(check_rollouts))
    );
    match services {
        Ok((problems, gaps)) => {
            report.problems.extend(problems);
            for gap in gaps {
                report.add_gap(gap, &[Services]);
            }
        }
        Err(_) => report.add_gap(GapReason::TimedOut, &[Services]),
    }
    match rollouts {
        Ok(Ok(problems)) => report.problems.extend(problems),
        Ok(Err(_)) => report.add_gap(GapReason::Internal, &[Rollouts]),
        Err(_) => report.add_gap(GapReason::TimedOut, &[Rollouts]),
    }
    report.problems.retain(|it| it.namespace().is_none_or(|it| query.covers(&it)));
    match findings {
        Ok(Ok(findings)) => applications::add_clients(&mut report, findings),
        Ok(Err(_)) => report.add_gap(GapReason::Internal, &[Clients]),
        Err(_) => report.add_gap(GapReason::TimedOut, &[Clients]),
    }
    let may_read = |area| query.is_trusted && viewer.can_in_area(area, Action::Read);
    if !may_read(Area::Backup) {
        report.add_gap(GapReason::NotPermitted, &[Backups]);
    } else if query.has_scheduled_backups {
        report.problems.extend(deliveries::failed_backup(node));
    }
    if may_read(Area::Integrations) {
        let webhooks = query.integrations.webhooks().into_iter();
        report.problems.extend(webhooks.filter_map(deliveries::failed_webhook));
    } else {
        report.add_gap(GapReason::NotPermitted, &[Webhooks]);
    }
    report
}
