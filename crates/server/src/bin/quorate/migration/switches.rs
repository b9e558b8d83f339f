//! Compares the naming switches, the cluster-wide runtime settings of service discovery.

use quorate::domain::discovery::switches::Switches;
use serde_json::{Value, json};

use super::nacos_client::NamingSwitches;
use crate::terminal::output::plain_text;

/// The copied switches that every report counts, each with its name in an update request.
const COMMON: [(&str, &str); 8] = [
    ("clientBeatInterval", "clientBeatInterval"),
    ("defaultPushCacheMillis", "pushCacheMillis"),
    ("healthCheckEnabled", "check"),
    ("pushEnabled", "pushEnabled"),
    ("checkTimes", "healthCheckTimes"),
    ("lightBeatEnabled", "lightBeatEnabled"),
    ("defaultInstanceEphemeral", "defaultInstanceEphemeral"),
    ("tcpHealthParams", "tcpHealthParams"),
];

/// A switch that is copied, with its value in Nacos in the form of an update request.
pub(super) struct NamingSwitch<'a> {
    pub(super) name: &'a str,
    pub(super) entry: &'a str,
    pub(super) value: String,
    pub(super) is_same: bool,
    pub(super) is_default_in_quorate: bool,
}

fn common_entry(name: &str) -> Option<&'static str> {
    COMMON.into_iter().find_map(|(common, entry)| (common == name).then_some(entry))
}

/// Returns the entry and the value that set a switch, or `None` if the switch is not copied.
fn update<'a>(name: &'a str, value: &Value) -> Option<(&'a str, String)> {
    let value = plain_text(value);
    if let Some(client) = name.strip_prefix("pushVersionOf") {
        return Some(("pushVersion", format!("{}:{value}", client.to_lowercase())));
    }
    match name {
        "httpHealthParams" | "mysqlHealthParams" | "defaultCacheMillis" => Some((name, value)),
        _ => Some((common_entry(name)?, value)),
    }
}

fn is_default(name: &str, value: &Value) -> bool {
    json!(Switches::default()).get(name).is_some_and(|default| is_equal(value, default))
}

/// Returns the copied switches that are common or were changed in either cluster.
pub(super) fn compare<'a>(
    nacos: &'a NamingSwitches,
    quorate: &NamingSwitches,
) -> Vec<NamingSwitch<'a>> {
    let switches = nacos.iter().filter_map(|(name, source)| {
        let (entry, value) = update(name, source)?;
        let target = quorate.get(name).unwrap_or(&Value::Null);
        let is_same = is_equal(source, target);
        let is_default_in_quorate = is_default(name, target);
        (common_entry(name).is_some() || !is_same || !is_default_in_quorate)
            .then_some(NamingSwitch { name, entry, value, is_same, is_default_in_quorate })
    });
    switches.collect()
}

/// Returns a line for each switch that was changed in Nacos and is not copied.
pub(super) fn omissions(nacos: &NamingSwitches) -> Vec<String> {
    let omitted = nacos
        .iter()
        .filter(|(name, value)| update(name, value).is_none() && !is_default(name, value));
    let lines = omitted.map(|(name, value)| {
        let reason = match name.as_str() {
            "limitedUrlMap" | "overriddenServerStatus" => "would make Quorate reject requests",
            _ => "has no effect in Quorate",
        };
        format!("naming switch {name} = {value}: not copied, because it {reason}")
    });
    lines.collect()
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
