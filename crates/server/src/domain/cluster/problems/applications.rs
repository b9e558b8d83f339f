//! Turns services that are down and the findings about clients into problems.

use quorate_core::naming::ChangeCause;

use super::report::{
    GapReason, Problem, ProblemCheck, ProblemReport, ProblemSeverity, ProblemSubject,
};
use crate::codec::shell;
use crate::domain::applications::clients::{ClientCause, ClientFindings};
use crate::domain::discovery::outages::{DownService, DownServices};

pub(super) fn add_services(report: &mut ProblemReport, found: &DownServices) {
    if found.silent_nodes > 0 {
        report.add_gap(GapReason::NoResponse, &[ProblemCheck::Services]);
    }
    if found.is_truncated {
        report.add_gap(GapReason::Truncated, &[ProblemCheck::Services]);
    }
    report.problems.extend(found.services.iter().map(service_problem));
}

fn service_problem(service: &DownService) -> Problem {
    let DownService { ref key, since_ms, cause, instances, subscribers } = *service;
    let [namespace, group, name] = [key.namespace(), key.group(), key.name()].map(str::to_owned);
    let path = format!("{namespace}/{group}/{name}");
    let (state, next_step, subcommand) = if instances == 0 {
        let next_step = if cause == Some(ChangeCause::PermissionRevoked) {
            "Restore the permission of the application's user."
        } else {
            "Check the application's log and start it again. If the service is retired, delete it."
        };
        ("No instance is left", next_step, "events")
    } else {
        ("No instance is healthy and enabled", "Repair or enable an instance.", "get")
    };
    let last_change = cause.map(|cause| format!(" ({cause})")).unwrap_or_default();
    Problem {
        code: "service_down".to_owned(),
        severity: ProblemSeverity::Critical,
        summary: format!("Service {path} is down"),
        cause: format!("{state}{last_change}. Subscribers: {subscribers}."),
        next_step: next_step.to_owned(),
        command: Some(format!("quorate service {subcommand} {}", shell::quote(&path))),
        time: Some(since_ms),
        subject: ProblemSubject::Service { namespace, group, name, instances, subscribers, cause },
    }
}

pub(super) fn add_clients(report: &mut ProblemReport, found: ClientFindings) {
    if found.silent_nodes > 0 {
        report.add_gap(GapReason::NoResponse, &[ProblemCheck::Clients]);
    }
    if found.is_cut {
        report.add_gap(GapReason::Truncated, &[ProblemCheck::Clients]);
    }
    report.problems.extend(found.causes.into_iter().filter_map(client_problem));
}

fn client_problem(cause: ClientCause) -> Option<Problem> {
    let first = cause.examples.first()?;
    let names = cause.examples.iter().map(|client| match client.application.as_str() {
        "" => client.address.clone(),
        application => format!("{application} at {}", client.address),
    });
    let names = names.collect::<Vec<_>>().join(", ");
    let summary = match cause.clients {
        1 => format!("Client {names}"),
        count => format!("{count} clients, including {names}"),
    };
    let command = format!("quorate client show {}", shell::quote(&first.id));
    Some(Problem {
        code: format!("client_{}", cause.finding.kind()),
        severity: ProblemSeverity::Warning,
        summary,
        cause: cause.finding.cause(),
        next_step: cause.finding.next_step(),
        command: Some(command),
        time: None,
        subject: ProblemSubject::Clients(Box::new(cause)),
    })
}
