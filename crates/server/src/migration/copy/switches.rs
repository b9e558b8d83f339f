//! Copies the naming switches that Quorate supports.

use anyhow::Result;
use serde_json::{Value, json};

use super::Copier;
use crate::client::lenient_serde::from_object;
use crate::domain::naming::switches::Switches;
use crate::migration::nacos_client::NamingSwitches;
use crate::migration::report::Tally;
use crate::terminal::output::plain_text;

/// One of Nacos's naming switches, the runtime settings of service discovery.
struct NamingSwitch<'a> {
    /// The switch's field name when the switches are read.
    name: &'static str,
    /// The switch's name in an update request, which can differ from `name`.
    entry: &'static str,
    value: &'a Value,
}

fn list(switches: &NamingSwitches) -> [NamingSwitch<'_>; 8] {
    [
        ("clientBeatInterval", "clientBeatInterval", &switches.client_beat_interval),
        ("defaultPushCacheMillis", "pushCacheMillis", &switches.default_push_cache_millis),
        ("healthCheckEnabled", "check", &switches.health_check_enabled),
        ("pushEnabled", "pushEnabled", &switches.push_enabled),
        ("checkTimes", "healthCheckTimes", &switches.check_times),
        ("lightBeatEnabled", "lightBeatEnabled", &switches.light_beat_enabled),
        (
            "defaultInstanceEphemeral",
            "defaultInstanceEphemeral",
            &switches.default_instance_ephemeral,
        ),
        ("tcpHealthParams", "tcpHealthParams", &switches.tcp_health_params),
    ]
    .map(|(name, entry, value)| NamingSwitch { name, entry, value })
}

impl Copier<'_> {
    pub(super) async fn switches(&self, source: &NamingSwitches) -> Result<Tally> {
        let mut tally = Tally::default();
        if list(source).iter().all(|switch| switch.value.is_null()) {
            return Ok(tally);
        }
        let target = self.quorate.switches().await?;
        let defaults: NamingSwitches = from_object(&json!(Switches::default()));
        let switches = list(source).into_iter().zip(list(&target)).zip(list(&defaults));
        for ((NamingSwitch { name, entry, value }, target), default) in switches {
            if value.is_null() {
                continue;
            }
            tally.found += 1;
            if is_equal(value, target.value) {
                tally.same += 1;
            } else if !is_equal(target.value, default.value) && !self.replaces {
                tally.different.push(name.to_owned());
            } else if self.is_dry_run {
                tally.add_copied(name.to_owned());
            } else {
                let result = self.quorate.set_switch(entry, &plain_text(value)).await;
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
