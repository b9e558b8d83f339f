//! Turns unreachable members and the alarms of all nodes into problems.

use std::collections::BTreeMap;

use quorate_raft::membership::FLOOR_LEVEL;
use quorate_raft::node::status::Status;
use quorate_raft::node::{Node, RECOVERY_ADVICE};
use serde_json::json;

use super::report::{
    GapReason, Problem, ProblemCheck, ProblemReport, ProblemSeverity, ProblemSubject,
};
use crate::domain::cluster::health::{self, AlarmCode, AlarmDetail, NodeAlarms, RaisedAlarm};

const CRITICAL: [AlarmCode; 7] = [
    AlarmCode::QuorumLost,
    AlarmCode::NoLeader,
    AlarmCode::DiskFailing,
    AlarmCode::StoreFailing,
    AlarmCode::LogDamaged,
    AlarmCode::DataDiverged,
    AlarmCode::BootstrapBlocked,
];

/// Adds the alarms to a report that already has the results of the other checks.
pub(super) fn add(
    report: &mut ProblemReport,
    node: &Node,
    responses: &[NodeAlarms],
    detail: AlarmDetail,
) {
    let status = &node.status();
    if let Some((code, nodes)) = health::unreachable_members(status) {
        let mut alarm = unreachable(status, code);
        alarm.condition += &node.describe_connection_errors();
        report.problems.push(problem(&alarm, nodes, detail, status));
    }
    let mut raised_by = BTreeMap::<&RaisedAlarm, Vec<String>>::new();
    for response in responses {
        for alarm in response.iter().filter(|it| !is_covered(it.code, report)) {
            raised_by.entry(alarm).or_default().push(response.address.clone());
        }
    }
    let problems =
        raised_by.into_iter().map(|(alarm, nodes)| problem(alarm, nodes, detail, status));
    report.problems.extend(problems);
    // Without their details, the alarms of several nodes can look the same.
    report.problems.dedup_by(|a, b| a.command.is_none() && a.summary == b.summary);

    let missing = status.members.iter().filter(|it| responses.iter().all(|r| r.node != it.id));
    let missing: Vec<String> = missing.map(|it| it.member.http.clone()).collect();
    if !missing.is_empty() {
        report.add_gap(GapReason::NoResponse, &[ProblemCheck::Alarms]);
    }
    if detail != AlarmDetail::Codes {
        report.unresponsive_nodes = missing;
    }
}

/// Returns whether another check reports the alarm's condition in more detail.
fn is_covered(code: AlarmCode, report: &ProblemReport) -> bool {
    code == AlarmCode::RolloutStalled
        || report.problems.iter().any(|problem| {
            matches!(
                (code, &problem.subject),
                (AlarmCode::BackupOverdue, ProblemSubject::Backup { .. })
                    | (AlarmCode::WebhookFailing, ProblemSubject::Webhook { .. })
            )
        })
}

fn accepts_writes(status: &Status) -> bool {
    status.leader.is_some() && status.feature_level >= FLOOR_LEVEL
}

fn unreachable(status: &Status, code: AlarmCode) -> RaisedAlarm {
    let is_quorum_lost = code == AlarmCode::QuorumLost;
    let can_write = !is_quorum_lost && accepts_writes(status);
    let effect = if can_write { "Writes continue" } else { "Writes fail" };
    let last_resort = if is_quorum_lost { RECOVERY_ADVICE } else { "replace or remove the member" };
    let count = status.members.iter().filter(|member| member.is_missing()).count();
    let local = &status.local_member.http;
    let total = status.members.len();
    RaisedAlarm {
        code,
        condition: format!("{local} cannot reach {count} of the {total} members. {effect}"),
        remedy: format!(
            "Start each missing node or repair the network. If its data is lost, {last_resort}"
        ),
    }
}

fn problem(
    alarm: &RaisedAlarm,
    mut nodes: Vec<String>,
    detail: AlarmDetail,
    status: &Status,
) -> Problem {
    let code = json!(alarm.code).as_str().unwrap_or_default().to_owned();
    let mut summary = format!("Cluster alarm: {}", code.replace('_', " "));
    if detail == AlarmDetail::Codes {
        nodes.clear();
    } else {
        nodes.sort();
        summary.push_str(&format!(" ({})", nodes.join(", ")));
    }
    let (cause, next_step) = if detail == AlarmDetail::AddressesAndMessages {
        (alarm.condition.as_str(), alarm.remedy.as_str())
    } else {
        (
            "You do not have permission to see the details",
            "Ask an administrator to run `quorate doctor`",
        )
    };
    let is_critical = CRITICAL.contains(&alarm.code)
        || alarm.code == AlarmCode::MemberRejected && !accepts_writes(status);
    let is_in_status = alarm.code != AlarmCode::SharedConnection;
    Problem {
        code,
        severity: if is_critical { ProblemSeverity::Critical } else { ProblemSeverity::Warning },
        summary,
        cause: format!("{cause}."),
        next_step: format!("{next_step}."),
        command: (is_in_status && detail != AlarmDetail::Codes)
            .then(|| "quorate cluster status".to_owned()),
        time: None,
        subject: ProblemSubject::Cluster { nodes },
    }
}
