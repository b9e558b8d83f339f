//! The schemas of the strategy and the times in a request. The handler reads them field by field, so
//! that each error can name its field, and has no serde types to derive the schemas from.

#![expect(dead_code, reason = "only the schemas of these types are used")]

use schemars::JsonSchema;

use crate::domain::policy::strategy::MAX_STEPS;
use crate::domain::policy::strategy::gate_spec::{GateSpec, MAX_GATES};
use crate::domain::policy::strategy::step::OnUnknown;

// With a list of types instead of alternatives, generated clients hold the number in 32 bits.
#[derive(JsonSchema)]
#[schemars(untagged, inline)]
pub(super) enum RequestedTime {
    Milliseconds(i64),
    Text(String),
}

#[derive(JsonSchema)]
#[schemars(untagged, inline)]
pub(super) enum RequestedStrategy {
    Named(String),
    Inline(StrategyRequest),
}

/// Without steps, the strategy has those of the built-in standard.
#[derive(JsonSchema)]
#[schemars(deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct StrategyRequest {
    /// Each step has one selector. The last step is percent 100.
    #[schemars(default, length(min = 1, max = MAX_STEPS))]
    steps: Vec<NewStep>,
    #[schemars(default, length(max = MAX_GATES))]
    gates: Vec<GateSpec>,
    #[schemars(default)]
    on_unknown: OnUnknown,
}

#[derive(Default, JsonSchema)]
#[schemars(default, deny_unknown_fields, rename_all = "camelCase")]
struct NewStep {
    #[schemars(range(min = 1))]
    count: u32,
    #[schemars(range(min = 1, max = 100))]
    percent: u8,
    /// An empty list beside another selector is ignored, except in a policy.
    addresses: Vec<String>,
    #[schemars(length(max = 1024))]
    labels: String,
    /// A duration from 30s to 24h, such as 5m or 1h30m. A policy allows only one unit.
    bake: String,
    /// Replaces bake, except in a policy. A step needs one of the two.
    bake_ms: u64,
    manual: bool,
}
