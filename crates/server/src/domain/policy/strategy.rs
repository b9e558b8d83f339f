//! A rollout's strategy, and its validation. Every error names the field.
//!
//! [`step`] and [`gate_spec`] are its parts, and [`timing`] sets the shortest bake time.

pub(crate) mod gate_spec;
pub mod step;
pub(crate) mod timing;

use std::net::IpAddr;
use std::time::Duration;

use quorate_core::model::label_expression::LabelExpression;
use quorate_core::time::to_millis;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use self::gate_spec::{GateSpec, InvalidGate, parse_gates};
use self::step::{OnUnknown, RolloutStep, StepSelector};
use crate::settings::units;

/// Name of the built-in strategy.
pub(crate) const STANDARD: &str = "standard";
/// The names with a fixed meaning in a request, which a policy cannot define.
pub(crate) const RESERVED_NAMES: [&str; 2] = ["default", "none"];
pub(crate) const MAX_STEPS: usize = 10;
/// Maximum number of addresses in all steps together.
const MAX_ADDRESSES: usize = 1000;
const MAX_BAKE: Duration = Duration::from_hours(24);
const SELECTORS: [&str; 4] = ["count", "percent", "addresses", "labels"];

/// The steps and gates of a rollout. Without steps, the changes are published to all clients at
/// once.
// The serde form is the stored one; `Strategy::parse` also reads what users write.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Strategy {
    pub steps: Vec<RolloutStep>,
    pub(crate) gates: Vec<GateSpec>,
    pub(crate) on_unknown: OnUnknown,
}

/// A validation error in a strategy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{field}{}{reason}", if .field.is_empty() { "" } else { ": " })]
pub(crate) struct InvalidStrategy {
    /// The path of the field, such as `steps[1].bake`. Empty for the strategy itself.
    pub(crate) field: String,
    pub(crate) reason: String,
}

impl From<InvalidGate> for InvalidStrategy {
    fn from(InvalidGate { field, reason }: InvalidGate) -> Self {
        Self { field, reason }
    }
}

fn invalid(field: impl Into<String>, reason: impl Into<String>) -> InvalidStrategy {
    InvalidStrategy { field: field.into(), reason: reason.into() }
}

impl Strategy {
    /// Returns the built-in strategy: one client, a quarter, then all, for 5 minutes each.
    pub(crate) fn standard() -> Self {
        let step = |selector| RolloutStep { selector, bake_ms: 5 * 60 * 1000, manual: false };
        let selectors =
            [StepSelector::Count(1), StepSelector::Percent(25), StepSelector::Percent(100)];
        Self { steps: selectors.map(step).into(), ..Self::default() }
    }

    pub(crate) const fn is_staged(&self) -> bool {
        !self.steps.is_empty()
    }

    /// Returns whether the strategy has a `probe` gate.
    pub(crate) fn has_probe(&self) -> bool {
        self.gates.iter().any(|gate| matches!(gate, GateSpec::Probe { .. }))
    }

    /// Iterates over the gates whose query has a mistyped placeholder, each with its error.
    pub(crate) fn mistyped_gates(&self) -> impl Iterator<Item = (&GateSpec, InvalidStrategy)> {
        self.gates.iter().enumerate().filter_map(|(index, gate)| {
            Some((gate, invalid(format!("gates[{index}].query"), gate.mistyped_placeholder()?)))
        })
    }

    /// Like [`Self::parse`], for a policy. A policy is stored as written, and a node of release 0.8.0
    /// rejects all writes to the namespace unless each step has a `bake` with one unit.
    pub(crate) fn parse_in_policy(
        value: &Value,
        min_bake: Duration,
    ) -> Result<Self, InvalidStrategy> {
        let strategy = Self::parse(value, min_bake)?;
        for (index, step) in
            strategy.steps.iter().enumerate().filter(|_| value.get("steps").is_some())
        {
            let written = value.pointer(&format!("/steps/{index}/bake")).and_then(Value::as_str);
            if !written.is_some_and(units::has_single_unit) {
                let bake = units::format_duration(Duration::from_millis(step.bake_ms));
                let reason = format!(r#"a policy needs one unit: write "bake": "{bake}""#);
                return Err(invalid(format!("steps[{index}].bake"), reason));
            }
        }
        Ok(strategy)
    }

    /// Parses and validates a strategy in a request.
    ///
    /// # Errors
    /// Returns the first invalid field.
    pub(crate) fn parse(value: &Value, min_bake: Duration) -> Result<Self, InvalidStrategy> {
        let fields = object(value, "", &["steps", "gates", "onUnknown"])?;
        let steps = match fields.get("steps") {
            Some(steps) => parse_steps(steps, min_bake)?,
            None => Self::standard().steps,
        };
        let gates = fields.get("gates").map(parse_gates).transpose()?.unwrap_or_default();
        let on_unknown = match fields.get("onUnknown").map(Value::as_str) {
            None | Some(Some("pause")) => OnUnknown::Pause,
            Some(Some("rollback")) => OnUnknown::Rollback,
            Some(_) => return Err(invalid("onUnknown", r#"must be "pause" or "rollback""#)),
        };
        Ok(Self { steps, gates, on_unknown })
    }
}

/// Returns the fields of the object at `path`, if all of them are `known`.
fn object<'a>(
    value: &'a Value,
    path: &str,
    known: &[&str],
) -> Result<&'a Map<String, Value>, InvalidStrategy> {
    let fields = value.as_object().ok_or_else(|| invalid(path, "must be an object"))?;
    let Some(name) = fields.keys().find(|name| !known.contains(&name.as_str())) else {
        return Ok(fields);
    };
    let field = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
    Err(invalid(field, format!("unknown field; expected {}", known.join(", "))))
}

fn parse_steps(steps: &Value, min_bake: Duration) -> Result<Vec<RolloutStep>, InvalidStrategy> {
    let steps = steps.as_array().filter(|steps| (1..=MAX_STEPS).contains(&steps.len()));
    let steps = steps
        .ok_or_else(|| invalid("steps", format!("must be an array of 1 to {MAX_STEPS} steps")))?;
    let parse = |(index, step)| parse_step(step, &format!("steps[{index}]"), min_bake);
    let steps: Vec<_> = steps.iter().enumerate().map(parse).collect::<Result<_, _>>()?;
    check_sequence(&steps).map(|()| steps)
}

fn parse_step(
    step: &Value,
    path: &str,
    min_bake: Duration,
) -> Result<RolloutStep, InvalidStrategy> {
    let fields =
        object(step, path, &[SELECTORS.as_slice(), &["bake", "bakeMs", "manual"]].concat())?;
    let mut selectors = fields.iter().filter(|(name, _)| SELECTORS.contains(&name.as_str()));
    let (Some((name, operand)), None) = (selectors.next(), selectors.next()) else {
        return Err(invalid(path, format!("must have exactly one of {}", SELECTORS.join(", "))));
    };
    let selector = parse_selector(name, operand, &format!("{path}.{name}"))?;
    let invalid_bake = |reason: String| invalid(format!("{path}.bake"), reason);
    let bake = match (fields.get("bake"), fields.get("bakeMs")) {
        (Some(Value::String(text)), None) => text.clone(),
        (None, Some(Value::Number(ms))) => format!("{ms}ms"),
        _ => return Err(invalid_bake(r#"must be one duration, such as "5m""#.to_owned())),
    };
    let bake = units::duration(&bake, &(min_bake..=MAX_BAKE))
        .map_err(|error| invalid_bake(error.to_string()))?;
    let manual = fields.get("manual").map_or(Some(false), Value::as_bool);
    Ok(RolloutStep {
        selector,
        bake_ms: to_millis(bake),
        manual: manual.ok_or_else(|| invalid(format!("{path}.manual"), "must be true or false"))?,
    })
}

fn parse_selector(
    name: &str,
    operand: &Value,
    path: &str,
) -> Result<StepSelector, InvalidStrategy> {
    let positive = operand.as_u64().filter(|number| *number > 0);
    match name {
        "count" => positive
            .and_then(|count| u32::try_from(count).ok())
            .map(StepSelector::Count)
            .ok_or_else(|| invalid(path, "must be a whole number of at least 1")),
        "percent" => positive
            .and_then(|percent| u8::try_from(percent).ok().filter(|percent| *percent <= 100))
            .map(StepSelector::Percent)
            .ok_or_else(|| invalid(path, "must be a whole number from 1 to 100")),
        "labels" => {
            let text = operand.as_str();
            let text = text.ok_or_else(|| invalid(path, r#"must be a string such as "zone=a""#))?;
            let expression = LabelExpression::parse(text);
            expression.map(StepSelector::Labels).map_err(|error| invalid(path, error.to_string()))
        }
        _ => parse_addresses(operand, path).map(StepSelector::Addresses),
    }
}

fn parse_addresses(operand: &Value, path: &str) -> Result<Vec<String>, InvalidStrategy> {
    let addresses = operand.as_array().filter(|addresses| !addresses.is_empty());
    let addresses =
        addresses.ok_or_else(|| invalid(path, "must be a non-empty array of IP addresses"))?;
    let parse = |(index, address): (usize, &Value)| {
        // A node of release 0.8.0 rejects a stored policy whose addresses have brackets or zones.
        let address = address.as_str().filter(|address| address.parse::<IpAddr>().is_ok());
        let reason = "must be one IP address, without a port or prefix length";
        address.map(str::to_owned).ok_or_else(|| invalid(format!("{path}[{index}]"), reason))
    };
    addresses.iter().enumerate().map(parse).collect()
}

/// Checks that counts and percentages increase, and that the last step reaches all clients.
fn check_sequence(steps: &[RolloutStep]) -> Result<(), InvalidStrategy> {
    let mut count = 0;
    let mut percent = 0;
    let mut addresses = 0;
    for (index, step) in steps.iter().enumerate() {
        let field = |name: &str| format!("steps[{index}].{name}");
        let not_larger = |name: &str, previous: u32| {
            invalid(field(name), format!("must be greater than {previous}, as in an earlier step"))
        };
        match &step.selector {
            StepSelector::Count(next) if *next <= count => return Err(not_larger("count", count)),
            StepSelector::Count(next) => count = *next,
            StepSelector::Percent(next) if *next <= percent => {
                return Err(not_larger("percent", percent.into()));
            }
            StepSelector::Percent(next) => percent = *next,
            StepSelector::Addresses(listed) => addresses += listed.len(),
            StepSelector::Labels(_) => {}
        }
        if addresses > MAX_ADDRESSES {
            let reason = format!("a strategy can list at most {MAX_ADDRESSES} addresses");
            return Err(invalid(field("addresses"), reason));
        }
        if (percent == 100) != (index + 1 == steps.len()) {
            let reason = r#"the last step, and no other, must be "percent": 100"#;
            return Err(invalid(field("percent"), reason));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn parse(value: &Value) -> Result<Strategy, InvalidStrategy> {
        Strategy::parse(value, Duration::from_secs(30))
    }

    #[test]
    fn valid_strategy_round_trips_in_stored_form() {
        let strategy = parse(&json!({"onUnknown": "rollback", "steps": [
            {"addresses": ["10.0.0.1"], "bake": "30s"},
            {"labels": "zone = a", "bake": "1m", "manual": true},
            {"count": 3, "bake": "24h"},
            {"percent": 100, "bake": "5m"},
        ]}));
        let stored = json!({"gates": [], "onUnknown": "rollback", "steps": [
            {"addresses": ["10.0.0.1"], "bakeMs": 30_000, "manual": false},
            {"labels": "zone=a", "bakeMs": 60_000, "manual": true},
            {"count": 3, "bakeMs": 86_400_000, "manual": false},
            {"percent": 100, "bakeMs": 300_000, "manual": false},
        ]});
        assert_eq!(json!(strategy.as_ref().unwrap()), stored);
        assert_eq!(parse(&stored), strategy);
        assert_eq!(serde_json::from_value::<Strategy>(stored).unwrap(), strategy.unwrap());
    }

    #[test]
    fn invalid_strategy_names_the_field() {
        let all = json!({"percent": 100, "bake": "1m"});
        let first = |step: Value| json!({"steps": [step, all]});
        let twice = |step: Value| json!({"steps": [step, step, all]});
        for (strategy, field) in [
            (json!([]), ""),
            (json!({"steps": null}), "steps"),
            (json!({"steps": []}), "steps"),
            (json!({"steps": vec![&all; 11]}), "steps"),
            (json!({"steps": [all], "step": 1}), "step"),
            (json!({"steps": [all], "onUnknown": "go"}), "onUnknown"),
            (json!({"steps": [all], "gates": [{"type": "x"}]}), "gates[0].type"),
            (json!({"steps": [{"percent": 99, "bake": "1m"}]}), "steps[0].percent"),
            (first(all.clone()), "steps[0].percent"),
            (first(json!(1)), "steps[0]"),
            (first(json!({"bake": "1m"})), "steps[0]"),
            (first(json!({"count": 1, "percent": 5, "bake": "1m"})), "steps[0]"),
            (first(json!({"count": 1, "bake": "1m", "pause": true})), "steps[0].pause"),
            (first(json!({"count": 0, "bake": "1m"})), "steps[0].count"),
            (first(json!({"percent": 101, "bake": "1m"})), "steps[0].percent"),
            (first(json!({"percent": 0.5, "bake": "1m"})), "steps[0].percent"),
            (first(json!({"labels": "zone", "bake": "1m"})), "steps[0].labels"),
            (first(json!({"addresses": [], "bake": "1m"})), "steps[0].addresses"),
            (first(json!({"addresses": ["10.0.0.0/8"], "bake": "1m"})), "steps[0].addresses[0]"),
            (first(json!({"count": 1})), "steps[0].bake"),
            (first(json!({"count": 1, "bake": "29s"})), "steps[0].bake"),
            (first(json!({"count": 1, "bake": "25h"})), "steps[0].bake"),
            (first(json!({"count": 1, "bake": "1m", "manual": "yes"})), "steps[0].manual"),
            (twice(json!({"count": 2, "bake": "1m"})), "steps[1].count"),
            (twice(json!({"percent": 2, "bake": "1m"})), "steps[1].percent"),
            (twice(json!({"addresses": vec!["::1"; 501], "bake": "1m"})), "steps[1].addresses"),
        ] {
            assert_eq!(parse(&strategy).unwrap_err().field, field, "{strategy}");
        }
    }

    #[test]
    fn policy_rejects_bake_without_single_unit() {
        for (field, bake) in
            [("bake", json!("1h30m")), ("bake", json!("90 min")), ("bakeMs", json!(5_400_000))]
        {
            let value = json!({"steps": [{"percent": 100, field: bake}]});
            assert_eq!(parse(&value).unwrap().steps[0].bake_ms, 5_400_000);
            let error = Strategy::parse_in_policy(&value, Duration::ZERO).unwrap_err();
            assert!(error.reason.ends_with(r#"write "bake": "90m""#), "{error}");
        }
    }
}
