//! Copies the naming switches that Quorate supports.
#![expect(
    clippy::indexing_slicing,
    reason = "indexing a JSON value returns null for a missing key"
)]

use anyhow::Result;
use serde_json::{Value, json};

use super::Copier;
use crate::cli::migrate::report::Tally;
use crate::cli::output::text;
use crate::domain::naming::switches::Switches;

/// The name of each switch in responses, and its name in updates.
const SWITCHES: [(&str, &str); 8] = [
    ("clientBeatInterval", "clientBeatInterval"),
    ("defaultPushCacheMillis", "pushCacheMillis"),
    ("healthCheckEnabled", "check"),
    ("pushEnabled", "pushEnabled"),
    ("checkTimes", "healthCheckTimes"),
    ("lightBeatEnabled", "lightBeatEnabled"),
    ("defaultInstanceEphemeral", "defaultInstanceEphemeral"),
    ("tcpHealthParams", "tcpHealthParams"),
];

impl Copier<'_> {
    pub(super) async fn switches(&self, source: &Value) -> Result<Tally> {
        let mut tally = Tally::default();
        if source.is_null() {
            return Ok(tally);
        }
        let (target, defaults) = (self.quorate.switches().await?, json!(Switches::default()));
        for (name, entry) in SWITCHES.into_iter().filter(|(name, _)| !source[*name].is_null()) {
            tally.found += 1;
            if is_equal(&source[name], &target[name]) {
                tally.same += 1;
            } else if !is_equal(&target[name], &defaults[name]) && !self.replaces {
                tally.different.push(name.to_owned());
            } else if self.is_dry_run {
                tally.add_copied(name.to_owned());
            } else {
                let result = self.quorate.set_switch(entry, &text(&source[name])).await;
                tally.add_result(name.to_owned(), &result);
            }
        }
        Ok(tally)
    }
}

/// Compares JSON values. Numbers are equal within the precision of `f32`, and `1.0` equals `1`.
fn is_equal(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Object(one), Value::Object(other)) => {
            one.len() == other.len()
                && one.iter().all(|(key, it)| other.get(key).is_some_and(|that| is_equal(it, that)))
        }
        _ => match (one.as_f64(), other.as_f64()) {
            (Some(one), Some(other)) => (one - other).abs() < 1e-6,
            _ => one == other,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_equal_in_any_notation() {
        for (one, other, expected) in [
            (json!(1), json!(1.0), true),
            (json!({"factor": 0.85}), json!({"factor": f64::from(0.85_f32)}), true),
            (json!({"max": 1}), json!({"max": 2}), false),
            (json!(true), json!(false), false),
            (json!(null), json!(1), false),
        ] {
            assert_eq!(is_equal(&one, &other), expected, "{one} {other}");
        }
    }
}
