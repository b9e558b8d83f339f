//! A valid policy: its rules, named strategies and freezes.

use std::collections::BTreeMap;

use quorate_core::key::GroupKey;
use serde::Serialize;

use super::freeze::{Freeze, FreezeWindow};
use crate::codec::glob::matches;
use crate::domain::operation::rule_patterns::ConfigPattern;
use crate::domain::policy::strategy::Strategy;
use crate::domain::policy::strategy::gate_spec::GateSpec;

/// The content of a namespace's `QUORATE/policy.json`.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct PolicyDocument {
    pub(crate) rules: Vec<PolicyRule>,
    /// The policy's strategies, and the built-in one unless the policy redefines it.
    pub(crate) strategies: BTreeMap<String, Strategy>,
    pub(crate) freezes: Vec<Freeze>,
    /// The field `exemptDubbo`, if the policy has it.
    pub(crate) exempt_dubbo: Option<bool>,
}

/// The protection of the configs that match two patterns.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct PolicyRule {
    pub(crate) group: String,
    pub(crate) data_id: String,
    pub(crate) approvals: u32,
    /// The name of the strategy with which updates must be rolled out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) strategy: Option<String>,
    /// Whether the policy's freezes apply.
    pub(crate) freeze: bool,
}

impl PolicyRule {
    pub(super) fn matches(&self, key: &GroupKey) -> bool {
        let [_, group, data_id] = key.parts();
        matches(&self.group, group) && matches(&self.data_id, data_id)
    }

    /// Returns the patterns of the rule, which has this index in its policy.
    fn pattern(&self, index: usize) -> ConfigPattern {
        let group = self.group.clone();
        let data_id = self.data_id.clone();
        ConfigPattern { field: format!("rules[{index}]"), group, data_id }
    }

    /// Returns whether this rule matches every config that `other` matches. Matching the other
    /// pattern as text is sufficient, because only a `*` can match its `*`.
    pub(super) fn covers(&self, other: &Self) -> bool {
        matches(&self.group, &other.group) && matches(&self.data_id, &other.data_id)
    }

    /// Returns whether this rule demands anything that `other` does not.
    fn demands_more_than(&self, other: &Self) -> bool {
        self.approvals > other.approvals
            || self.strategy.is_some() && self.strategy != other.strategy
            || self.freeze && !other.freeze
    }
}

/// A part of a policy that is valid, but has no effect.
#[derive(Debug)]
pub(crate) struct IneffectivePart<'a> {
    pub(crate) text: String,
    /// The protection that the policy states but does not give.
    pub(crate) missing: Vec<MissingProtection<'a>>,
}

/// A protection without its position, so that two versions of a policy can be compared.
#[derive(Debug, PartialEq)]
pub(crate) enum MissingProtection<'a> {
    Rule(&'a PolicyRule),
    Freeze(FreezeWindow),
    Gate(&'a GateSpec),
}

impl PolicyDocument {
    /// Returns the first rule that matches a key, and its index.
    pub(crate) fn rule_for(&self, key: &GroupKey) -> Option<(usize, &PolicyRule)> {
        self.rules.iter().enumerate().find(|(_, rule)| rule.matches(key))
    }

    /// Returns whether no rule applies to Dubbo's own writes.
    pub(crate) fn exempts_dubbo(&self) -> bool {
        self.exempt_dubbo == Some(true)
    }

    /// Returns the patterns of the rules that are not exemptions.
    pub(crate) fn protected(&self) -> Vec<ConfigPattern> {
        let rules = self.rules.iter().enumerate();
        let rules = rules.filter(|(_, it)| it.approvals > 0 || it.strategy.is_some() || it.freeze);
        rules.map(|(index, rule)| rule.pattern(index)).collect()
    }

    /// Returns the number of approvals that a change of the policy itself needs.
    pub(crate) fn max_approvals(&self) -> u32 {
        self.rules.iter().map(|rule| rule.approvals).max().unwrap_or_default()
    }

    /// Returns whether a freeze applies to any config.
    pub(crate) fn has_freezable_rule(&self) -> bool {
        self.rules.iter().any(|rule| rule.freeze)
    }

    /// Describes the configs to which freezes do not apply.
    pub(crate) fn freeze_exemptions(&self) -> Vec<String> {
        let mut exemptions = Vec::new();
        for (index, rule) in self.rules.iter().enumerate() {
            if !rule.freeze && !self.rules.iter().take(index).any(|earlier| earlier.covers(rule)) {
                exemptions.push(rule.pattern(index).describe());
            }
        }
        if !self.rules.iter().any(|rule| rule.group == "*" && rule.data_id == "*") {
            exemptions.push("configs that match no rule".to_owned());
        }
        if self.exempts_dubbo() {
            exemptions.push("the mappings and metadata that Dubbo publishes".to_owned());
        }
        exemptions
    }

    /// Returns whether `next` differs only by added freezes and by dropped freezes that are over.
    pub(crate) fn is_only_extended_by(&self, next: &Self, now_ms: u64) -> bool {
        let is_kept = |it: &Freeze| it.window.is_over(now_ms) || next.freezes.contains(it);
        self.rules == next.rules
            && self.strategies == next.strategies
            && self.exempts_dubbo() == next.exempts_dubbo()
            && self.freezes.iter().all(is_kept)
    }

    /// Returns the parts of the policy that are valid but have no effect.
    pub(crate) fn ineffective_parts(&self, now_ms: u64) -> Vec<IneffectivePart<'_>> {
        let mut parts = Vec::new();
        if self.rules.is_empty() {
            let text = "the policy has no rules, so it protects no config".to_owned();
            parts.push(IneffectivePart { text, missing: Vec::new() });
        }
        for (index, rule) in self.rules.iter().enumerate() {
            let first = self.rules.iter().take(index).enumerate().find(|(_, it)| it.covers(rule));
            let Some((earlier, applied)) = first else { continue };
            let text = format!(
                "rules[{index}] never applies, because rules[{earlier}] matches the same configs \
                 first"
            );
            let missing = rule.demands_more_than(applied).then_some(MissingProtection::Rule(rule));
            parts.push(IneffectivePart { text, missing: Vec::from_iter(missing) });
        }
        if !self.freezes.is_empty() && !self.has_freezable_rule() {
            let text =
                "the freezes have no effect, because no rule has \"freeze\": true".to_owned();
            let windows = self.freezes.iter().map(|it| it.window).filter(|it| !it.is_over(now_ms));
            let missing = windows.map(MissingProtection::Freeze).collect();
            parts.push(IneffectivePart { text, missing });
        }
        for (name, strategy) in &self.strategies {
            parts.extend(strategy.mistyped_gates().map(|(gate, error)| IneffectivePart {
                text: format!("strategies.{name}.{error}"),
                missing: vec![MissingProtection::Gate(gate)],
            }));
        }
        parts
    }
}
