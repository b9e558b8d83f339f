//! Turns the findings about clients into problems.

use super::report::{
    GapReason, Problem, ProblemCheck, ProblemReport, ProblemSeverity, ProblemSubject,
};
use crate::codec::date::iso8601_seconds;
use crate::codec::shell;
use crate::domain::reports::clients::{
    ClientCause, ClientExample, ClientFindings, CredentialClients,
};

pub(super) fn add_clients(report: &mut ProblemReport, found: ClientFindings) {
    if found.silent_nodes > 0 {
        report.add_gap(GapReason::NoResponse, &[ProblemCheck::Clients]);
    }
    if found.is_overloaded {
        report.add_gap(GapReason::TimedOut, &[ProblemCheck::Clients]);
    }
    if found.is_cut {
        report.add_gap(GapReason::Truncated, &[ProblemCheck::Clients]);
    }
    report.refresh_after_ms = found.refresh_after_ms;
    report.problems.extend(found.causes.into_iter().filter_map(client_problem));
    report.problems.extend(found.credentials.into_iter().map(credential_problem));
}

fn summary(clients: usize, examples: &[ClientExample]) -> String {
    let names = examples.iter().map(|client| match client.application.as_str() {
        "" => client.address.clone(),
        application => format!("{application} at {}", client.address),
    });
    let names = names.collect::<Vec<_>>().join(", ");
    match clients {
        1 => format!("Client {names}"),
        count => format!("{count} clients, including {names}"),
    }
}

fn credential_problem(found: CredentialClients) -> Problem {
    let user = &found.credential.user;
    let time = iso8601_seconds(found.credential.expires_ms);
    let (name, replacement) = match &found.credential.token_id {
        Some(id) => (format!("API token {id}"), "a new API token"),
        None => ("The old password".to_owned(), "the new password"),
    };
    Problem {
        code: "client_credential_expiring".to_owned(),
        severity: ProblemSeverity::Warning,
        summary: summary(found.clients, &found.examples),
        cause: format!("{name} of user {user} is still in use, and expires at {time}."),
        next_step: format!("Restart the clients with {replacement} before they lose access."),
        command: Some(format!("quorate client list --user {}", shell::quote(user))),
        time: None,
        subject: ProblemSubject::Credential(Box::new(found)),
    }
}

fn client_problem(cause: ClientCause) -> Option<Problem> {
    let first = cause.examples.first()?;
    let command = format!("quorate client show {}", shell::quote(&first.id));
    Some(Problem {
        code: format!("client_{}", cause.finding.kind()),
        severity: ProblemSeverity::Warning,
        summary: summary(cause.clients, &cause.examples),
        cause: cause.finding.cause(),
        next_step: cause.finding.next_step(),
        command: Some(command),
        time: None,
        subject: ProblemSubject::Clients(Box::new(cause)),
    })
}
