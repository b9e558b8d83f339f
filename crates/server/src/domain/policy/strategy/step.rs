//! The steps of a strategy, and the clients that each selects.

use quorate_core::model::gray::{RolloutRule, bucket};
use quorate_core::model::label_expression::LabelExpression;
use serde::{Deserialize, Serialize};

/// The clients that a step adds to the cohort.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum StepSelector {
    /// The clients at these IP addresses.
    Addresses(Vec<String>),
    /// The gRPC clients whose connection labels match.
    Labels(#[cfg_attr(test, schemars(with = "String", length(max = 1024)))] LabelExpression),
    /// This many clients of each application.
    Count(#[cfg_attr(test, schemars(range(min = 1)))] u32),
    /// This percentage of each application's clients, rounded up.
    Percent(#[cfg_attr(test, schemars(range(min = 1, max = 100)))] u8),
}

/// One step of a staged rollout. It has one of `addresses`, `labels`, `count` and `percent`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(transform = crate::codec::json_schema::merge_variants))]
pub struct RolloutStep {
    #[serde(flatten)]
    pub selector: StepSelector,
    /// The minimum time between the delivery to the cohort and the end of the step.
    pub bake_ms: u64,
    /// Whether the rollout pauses on entering the step, until a person resumes it.
    pub manual: bool,
}

/// The action to take when gates cannot decide for too long.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum OnUnknown {
    #[default]
    Pause,
    Rollback,
}

impl StepSelector {
    /// Returns the number of clients that the step selects among `total`. Returns `None` if it
    /// selects particular clients, or all.
    pub(crate) fn share_of(&self, total: usize) -> Option<usize> {
        match self {
            Self::Addresses(_) | Self::Labels(_) | Self::Percent(100..) => None,
            Self::Percent(percent) => Some((usize::from(*percent) * total).div_ceil(100)),
            Self::Count(count) => Some(usize::try_from(*count).unwrap_or(total).min(total)),
        }
    }

    /// Returns the bucket threshold with which rollout `id` reaches this step's share of the
    /// distinct listener `addresses`. It is never below `previous`.
    ///
    /// The threshold is a rank among the actual clients, so 10% of 5 clients is exactly one. A
    /// fixed tenth of the hash range would usually select none.
    pub fn threshold<'a>(
        &self,
        id: u64,
        previous: Option<u64>,
        addresses: impl Iterator<Item = &'a str>,
    ) -> Option<u64> {
        if matches!(self, Self::Percent(100..)) {
            return Some(u64::MAX);
        }
        let mut buckets: Vec<u64> = addresses.map(|address| bucket(id, address)).collect();
        let rank = self.share_of(buckets.len()).unwrap_or_default();
        buckets.sort_unstable();
        buckets.truncate(rank);
        previous.max(buckets.last().copied())
    }
}

/// Returns the rule that selects the cohort of rollout `id` once it has entered `entered` of its
/// `steps`. It is the union of those steps and of the `selected` addresses, so the cohort only grows.
pub(crate) fn cohort_rule(
    id: u64,
    steps: &[RolloutStep],
    entered: usize,
    threshold: Option<u64>,
    selected: &[String],
) -> RolloutRule {
    let mut addresses = selected.to_vec();
    let mut labels = Vec::new();
    for step in steps.iter().take(entered) {
        match &step.selector {
            StepSelector::Addresses(listed) => addresses.extend_from_slice(listed),
            StepSelector::Labels(expression) => labels.push(expression.clone()),
            StepSelector::Count(_) | StepSelector::Percent(_) => {}
        }
    }
    RolloutRule::new(id, threshold, addresses, labels)
}
