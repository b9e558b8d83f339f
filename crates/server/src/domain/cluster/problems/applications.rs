//! Turns the findings about clients into problems.

use super::report::{
    GapReason, Problem, ProblemCheck, ProblemReport, ProblemSeverity, ProblemSubject,
};
use crate::codec::shell;
use crate::domain::applications::clients::{ClientCause, ClientFindings};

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
