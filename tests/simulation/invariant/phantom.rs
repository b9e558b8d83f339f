//! No read returns content that was never written, or whose write was reported as failed.

use std::collections::BTreeMap;

use crate::history::{History, Outcome, content, parse_value};

/// Checks all observed content and returns the violations.
pub(crate) fn check(history: &History) -> Vec<String> {
    let mut violations = Vec::new();
    let writes: BTreeMap<_, _> = history
        .operations
        .iter()
        .filter_map(|operation| operation.action.value().map(|value| (value, operation)))
        .collect();
    for ((key, text), observed_at) in &history.observed {
        let write = parse_value(text)
            .filter(|value| content(*value) == *text)
            .and_then(|value| writes.get(&value))
            .filter(|write| write.key == *key && write.invoked < *observed_at);
        let reason = match write.map(|write| write.outcome) {
            None => "was never written",
            Some(Outcome::Rejected) => "was rejected",
            Some(Outcome::Mismatch(_) | Outcome::MismatchAtUnknownRevision) => {
                "failed its compare-and-set"
            }
            Some(_) => continue,
        };
        let text: String = text.chars().take(12).collect();
        violations.push(format!("key{key} had {text:?}, which {reason}"));
    }
    violations
}
