//! Formats the output of `quorate cluster status` and `quorate cluster check`.

use quorate::api::native_types::cluster::{ClusterCheck, ClusterStatus, MemberBody};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::terminal::output::{or_dash, plain_text, row, table, yes_or_no};

/// The fields of the contacted node's own status that `--json` prints in addition to the leader's.
/// Their values are copied unchanged.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct ContactedNode {
    node_id: Value,
    peer: Value,
    release: Value,
    is_ready: Value,
    waits_for: Value,
    problems: Value,
}

/// Formats the cluster's `status`, which the leader or the `contacted` node reported.
pub(super) fn format_status(status: &ClusterStatus, contacted: &ClusterStatus) -> String {
    let mut fields = vec![
        ("cluster", plain_text(&status.cluster_id)),
        ("node", format!("{} at {}", contacted.node_id, or_dash(&contacted.peer))),
        ("leader", plain_text(&status.leader)),
        ("term", status.term.to_string()),
        ("applied", plain_text(&status.applied_index)),
        ("revision", status.revision.to_string()),
        ("snapshot", plain_text(&status.snapshot_index)),
        ("configs", status.configs.to_string()),
        ("feature level", status.feature_level.to_string()),
    ];
    if !status.feature_level_held_by.is_empty() {
        fields.push(("level held by", status.feature_level_held_by.join(", ")));
        if let Some(level) = status.pending_feature_level {
            let advice = "run `quorate cluster finish-upgrade`, or roll back";
            fields.push(("upgrade", format!("feature level {level} is pending: {advice}")));
        }
    }
    if !contacted.waits_for.is_empty() {
        fields.push(("waiting for", contacted.waits_for.join(", ")));
    }
    let mut out: String =
        fields.iter().map(|(name, value)| format!("{name:13} {value}\n")).collect();
    let other_alarms = contacted.problems.iter().filter(|it| !status.problems.contains(it));
    out.extend(status.problems.iter().chain(other_alarms).map(|it| format!("PROBLEM: {it}\n")));
    if !status.members.is_empty() {
        let mut rows =
            vec![row(["id", "peer", "http", "role", "reachable", "log", "lag", "rtt", "version"])];
        rows.extend(status.members.iter().map(|member| member_row(member, status.last_index)));
        out.push('\n');
        out.push_str(&table(&rows));
    }
    for member in &status.members {
        if let Some(reason) = &member.waits {
            out.push_str(&format!("learner {}: {reason}\n", member.id));
        }
    }
    out
}

fn member_row(member: &MemberBody, last_index: Option<u64>) -> Vec<String> {
    let lag = last_index.zip(member.matching_index).map(|(last, log)| last.saturating_sub(log));
    vec![
        member.id.to_string(),
        member.peer.clone(),
        member.http.clone(),
        member.role.clone(),
        yes_or_no(member.is_reachable).to_owned(),
        plain_text(&member.matching_index),
        plain_text(&lag),
        member.round_trip_ms.map_or("-".to_owned(), |ms| format!("{ms:.1} ms")),
        plain_text(&member.release),
    ]
}

pub(super) fn format_check(check: &ClusterCheck) -> String {
    let mut rows = vec![row(["id", "peer", "state hash"])];
    rows.extend(check.members.iter().map(|member| {
        let hash = member.state_hash.as_ref().or(member.problem.as_ref());
        row([member.id.to_string(), member.peer.clone(), plain_text(&hash)])
    }));
    let mut out = format!("revision {}\n\n{}", check.revision, table(&rows));
    out.extend(check.problems.iter().map(|problem| format!("PROBLEM: {problem}\n")));
    if check.healthy {
        out.push_str("healthy: all members responded and their state hashes match\n");
    }
    out
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn status(json: Value) -> ClusterStatus {
        serde_json::from_value(json).unwrap()
    }

    #[test]
    fn status_shows_lag_and_learner_state() {
        let leader = status(json!({"lastIndex": 9, "members": [
            {"id": "a", "peer": "p:1", "role": "learner", "isReachable": true,
             "matchingIndex": 7, "waits": "becomes a voter after catching up"},
        ]}));
        let text = format_status(&leader, &leader);
        assert!(text.contains("learner  yes        7    2"), "{text}");
        assert!(text.contains("learner 000000000000000a: becomes a voter after"), "{text}");
    }

    #[test]
    fn status_shows_contacted_node_and_alarms() {
        let leader = status(json!({"nodeId": "1", "problems": ["no majority"]}));
        let contacted = status(json!({"nodeId": "2", "peer": "b:1", "waitsFor": ["a:1", "c:1"],
            "problems": ["no majority", "another secret"]}));
        let text = format_status(&leader, &contacted);
        assert!(text.contains("\nnode          0000000000000002 at b:1\n"), "{text}");
        assert!(text.contains("\nwaiting for   a:1, c:1\n"), "{text}");
        assert_eq!(text.matches("PROBLEM: no majority\n").count(), 1, "{text}");
        assert!(text.ends_with("PROBLEM: another secret\n"), "{text}");
    }
}
