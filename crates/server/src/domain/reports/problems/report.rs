//! The response of `GET /quorate/v1/problems`.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use quorate_core::naming::ChangeCause;
use serde::Serialize;

use crate::domain::discovery::suspect_change::SuspectChange;
use crate::domain::integrations::webhook_api::DeliveryCause;
use crate::domain::operation::turns::in_turns;
use crate::domain::reports::clients::{ClientCause, CredentialClients};
use crate::domain::rollout::progress::RolloutState;
use crate::domain::rollout::record::RolloutCause;

/// The limit applies to each code, so that one kind of problem cannot hide the others.
const MAX_PROBLEMS_PER_CODE: usize = 50;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) enum ProblemSeverity {
    /// The cluster or a node is unavailable, or callers get no usable instance.
    Critical,
    Warning,
}

/// A condition that an operator should act on. Its texts are in English.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Problem {
    /// A stable identifier. Later releases can add codes.
    pub(super) code: String,
    pub(super) severity: ProblemSeverity,
    pub(super) summary: String,
    pub(super) cause: String,
    pub(super) next_step: String,
    /// A read-only command that shows the details, quoted for a POSIX shell.
    pub(super) command: Option<String>,
    /// The time of the failure in Unix milliseconds, if it is known.
    pub(super) time: Option<u64>,
    pub(super) subject: ProblemSubject,
}

impl Problem {
    /// Orders by severity, subscribers and then newest first. Alarms lead, because they can cause
    /// the other problems.
    fn impact(&self) -> impl Ord + use<> {
        let is_alarm = matches!(self.subject, ProblemSubject::Cluster { .. });
        let subscribers = if let ProblemSubject::Service { subscribers, .. } = self.subject {
            subscribers
        } else {
            0
        };
        (self.severity, Reverse((is_alarm, subscribers, self.time)))
    }

    pub(super) fn namespace(&self) -> Option<String> {
        use ProblemSubject::{Group, Rollout, Service, Starts};
        if let Starts { change, .. } = &self.subject {
            return Some(change.config.namespace.clone());
        }
        let (Service { namespace, .. } | Rollout { namespace, .. } | Group { namespace, .. }) =
            &self.subject
        else {
            return None;
        };
        Some(namespace.clone())
    }
}

/// The facts of a problem. Later releases can add types.
#[derive(Debug, Serialize)]
#[serde(tag = "type", rename_all = "lowercase", rename_all_fields = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) enum ProblemSubject {
    /// `nodes` are the members that are unreachable, or else those that raised the alarm.
    Cluster {
        nodes: Vec<String>,
    },
    Service {
        namespace: String,
        group: String,
        name: String,
        instances: usize,
        /// The healthy and enabled instances of weight 0.
        zero_weight: usize,
        /// The instances that failed and were not replaced.
        lost: usize,
        subscribers: usize,
        #[cfg_attr(test, schemars(with = "Option<crate::codec::json_schema::CauseSchema>"))]
        cause: Option<ChangeCause>,
        change: Option<Box<SuspectChange>>,
    },
    Starts {
        change: Box<SuspectChange>,
        addresses: Vec<String>,
    },
    Clients(Box<ClientCause>),
    Credential(Box<CredentialClients>),
    Rollout {
        id: u64,
        namespace: String,
        data_id: String,
        cause: Box<RolloutCause>,
        state: RolloutState,
        /// The addresses that still fail the probe.
        unrecovered: Vec<String>,
    },
    /// A group of configs.
    Group {
        namespace: String,
        group: String,
    },
    Backup {
        failures: u32,
    },
    Webhook {
        cause: Option<DeliveryCause>,
        name: String,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) enum ProblemCheck {
    Alarms,
    Services,
    Clients,
    Rollouts,
    Backups,
    Webhooks,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) enum GapReason {
    NoResponse,
    TimedOut,
    Stale,
    Truncated,
    NotPermitted,
    Internal,
}

impl GapReason {
    const fn message(self) -> &'static str {
        match self {
            Self::NoResponse => "a node did not respond, or runs an older release",
            Self::TimedOut => "the check timed out",
            Self::Stale => "this node is not ready or has no leader, so its data may be stale",
            Self::Truncated => "there are too many findings to list",
            Self::NotPermitted => "you do not have permission to read them",
            Self::Internal => "an internal error occurred; see the node's log",
        }
    }
}

/// Checks that may have missed problems for the same reason.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct CheckGap {
    checks: Vec<ProblemCheck>,
    reason: GapReason,
    message: &'static str,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Problems"))]
pub(crate) struct ProblemReport {
    /// Critical problems first; at most 50 per code.
    pub(super) problems: Vec<Problem>,
    /// The number of problems beyond the limit.
    omitted: usize,
    /// The checks that may have missed problems.
    incomplete: Vec<CheckGap>,
    /// The members that did not report their alarms. Empty without r on cluster/members.
    pub(super) unresponsive_nodes: Vec<String>,
    /// Whether the caller's permissions may hide problems.
    pub(super) is_filtered: bool,
    /// Time to wait before polling again with clients. Present if many clients were examined.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) refresh_after_ms: Option<u64>,
}

impl ProblemReport {
    pub(super) fn add_gap(&mut self, reason: GapReason, checks: &[ProblemCheck]) {
        match self.incomplete.iter_mut().find(|gap| gap.reason == reason) {
            Some(gap) => gap.checks.extend(checks),
            None => {
                let checks = checks.to_vec();
                let message = reason.message();
                self.incomplete.push(CheckGap { checks, reason, message });
            }
        }
    }

    /// Sorts by impact. Namespaces share each code's limit equally.
    pub(super) fn sorted_and_limited(mut self) -> Self {
        self.problems.sort_by_key(Problem::impact);
        let ranked = self.problems.into_iter().enumerate().collect();
        let mut ranked: Vec<_> =
            in_turns(ranked, |(_, it): &(_, Problem)| (it.code.clone(), it.namespace())).collect();
        let total = ranked.len();
        let mut counts = BTreeMap::<String, usize>::new();
        ranked.retain(|(_, problem)| {
            let count = counts.entry(problem.code.clone()).or_default();
            *count += 1;
            *count <= MAX_PROBLEMS_PER_CODE
        });
        ranked.sort_by_key(|(rank, _)| *rank);
        self.problems = ranked.into_iter().map(|(_, problem)| problem).collect();
        self.omitted = total - self.problems.len();
        self
    }
}
