//! Finds scheduled backups and webhooks that fail. Unlike their alarms, the problems appear at the
//! first failure and include the error.

use quorate_raft::node::Node;

use super::report::{Problem, ProblemSeverity, ProblemSubject};
use crate::codec::shell;
use crate::domain::cluster::backup::status::BackupStatus;
use crate::domain::integrations::webhook_api::{WebhookState, WebhookSummary};

pub(super) fn failed_backup(node: &Node) -> Option<Problem> {
    let status = BackupStatus::read(node);
    let failure = status.last_failure?;
    Some(Problem {
        code: "backup_failing".to_owned(),
        severity: ProblemSeverity::Warning,
        summary: format!("Scheduled backups are failing on {}", failure.node),
        cause: failure.message,
        next_step:
            "Repair the destination or correct backup_url. The leader retries automatically."
                .to_owned(),
        command: Some("quorate backup ls".to_owned()),
        time: Some(failure.time),
        subject: ProblemSubject::Backup { failures: status.consecutive_failures },
    })
}

pub(super) fn failed_webhook(webhook: WebhookSummary) -> Option<Problem> {
    let name = webhook.name;
    let word = shell::quote(&name);
    let (state, next_step) = match webhook.state {
        // The alarm about an unfinished restore covers suspended webhooks.
        WebhookState::Active | WebhookState::Suspended => return None,
        WebhookState::Failing => (
            "failing",
            format!("Repair the receiver, or skip the event with `quorate webhook skip {word}`."),
        ),
        WebhookState::Disabled => {
            ("disabled", format!("Repair the receiver, then run `quorate webhook resume {word}`."))
        }
    };
    Some(Problem {
        code: format!("webhook_{state}"),
        severity: ProblemSeverity::Warning,
        summary: format!("Webhook {name} is {state}"),
        cause: webhook.last_error.unwrap_or_else(|| "The receiver rejected it.".to_owned()),
        next_step,
        command: Some("quorate webhook list".to_owned()),
        time: webhook.failing_since,
        subject: ProblemSubject::Webhook { name, cause: webhook.last_error_cause },
    })
}
