//! The configs to which a policy's freezes apply.

use serde::Serialize;

use super::document::PolicyRule;
use crate::codec::glob::overlap;

/// The configs that a freeze blocks.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct FreezeScope {
    /// A config is frozen if it is in any of these sets.
    frozen: Vec<FrozenConfigs>,
    /// Whether Dubbo can still publish its mappings and metadata.
    exempts_dubbo: bool,
}

/// The configs that match a rule with freezes, and no earlier rule without them.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct FrozenConfigs {
    matching: NamePatterns,
    except: Vec<NamePatterns>,
}

/// The patterns of a rule, in which * matches any characters.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct NamePatterns {
    group: String,
    data_id: String,
}

impl NamePatterns {
    fn new(rule: &PolicyRule) -> Self {
        Self { group: rule.group.clone(), data_id: rule.data_id.clone() }
    }
}

impl FreezeScope {
    /// Returns the scope of a policy's rules, which must be in the policy's order.
    pub(super) fn new(rules: &[PolicyRule], exempts_dubbo: bool) -> Self {
        let mut frozen = Vec::new();
        let mut earlier: Vec<&PolicyRule> = Vec::new();
        for rule in rules {
            if earlier.iter().any(|it| it.covers(rule)) {
                continue;
            }
            if rule.freeze {
                let open = earlier.iter().copied().filter(|it| {
                    !it.freeze
                        && overlap(&it.group, &rule.group)
                        && overlap(&it.data_id, &rule.data_id)
                });
                let except = open.map(NamePatterns::new).collect();
                frozen.push(FrozenConfigs { matching: NamePatterns::new(rule), except });
            }
            earlier.push(rule);
        }
        Self { frozen, exempts_dubbo }
    }
}
