//! Finds the patterns of validation, masking and policy rules that match nothing, and so leave the
//! intended configs unprotected. Only a publish checks them, so that stored rules still load.

use quorate_core::key::{NamespaceId, is_key_character};
use quorate_core::model::policy::is_policy_key;
use serde::Deserialize;

use super::query_snapshot::QuerySnapshot;
use crate::auth::Caller;
use crate::codec::excerpt::excerpt;
use crate::codec::glob::matches;
use crate::document::pitfall::Pitfall;

const MAX_PATTERN_CHARS: usize = 256;
/// Maximum number of comparisons of a config with a rule. Beyond it, nothing is reported.
const MAX_COMPARISONS: usize = 1_000_000;

/// The description of what [`is_name_pattern`] accepts.
pub(crate) const NAME_PATTERN: &str =
    "a name of letters, digits and _ - . : in which * matches any characters";

#[derive(Debug, thiserror::Error)]
#[error("{rule} can never match: expected {expected}")]
pub struct InvalidPattern {
    rule: String,
    expected: &'static str,
}

/// Returns whether a pattern can match a group or a data ID, unlike a regular expression or a list.
pub(crate) fn is_name_pattern(text: &str) -> bool {
    (1..=MAX_PATTERN_CHARS).contains(&text.chars().count())
        && text.chars().all(|character| character == '*' || is_key_character(character))
}

/// Checks the patterns for property paths in the list `field`.
pub(crate) fn check_paths(field: &str, patterns: &[String]) -> Result<(), InvalidPattern> {
    let is_invalid = |it: &String| it.contains([',', ';', '，']) || it.trim_matches('.') != it;
    let Some(index) = patterns.iter().position(is_invalid) else { return Ok(()) };
    let expected = "one property path per item, without commas, semicolons or outer dots";
    Err(InvalidPattern { rule: format!("{field}[{index}]"), expected })
}

/// The configs that a rule applies to.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ConfigPattern {
    /// The rule's position in its file, such as `rules[0]`.
    pub(crate) field: String,
    pub(crate) group: String,
    pub(crate) data_id: String,
}

impl ConfigPattern {
    pub(crate) fn describe(&self) -> String {
        let [group, data_id] = [&self.group, &self.data_id].map(excerpt);
        format!("{} (group {group:?}, dataId {data_id:?})", self.field)
    }

    pub(crate) fn check(&self) -> Result<(), InvalidPattern> {
        if is_name_pattern(&self.group) && is_name_pattern(&self.data_id) {
            return Ok(());
        }
        Err(InvalidPattern { rule: self.describe(), expected: NAME_PATTERN })
    }
}

/// Returns a warning for each valid rule that matches no config, usually because of a typo. Blocking.
///
/// Returns none if a config is hidden from the caller, whose patterns could otherwise find its name.
pub(crate) fn unmatched(
    snapshot: &QuerySnapshot,
    caller: &Caller,
    namespace: &NamespaceId,
    mut rules: Vec<ConfigPattern>,
) -> Vec<String> {
    let keys = || {
        let keys = snapshot.state.configs_in(namespace).map(|(key, _)| key);
        keys.filter(|key| !is_policy_key(key))
    };
    rules.retain(|it| it.check().is_ok() && (it.group != "*" || it.data_id != "*"));
    if rules.is_empty() || !keys().all(|key| caller.can_list_masked(key)) {
        return Vec::new();
    }
    let mut comparisons = 0;
    for key in keys() {
        comparisons += rules.len();
        rules.retain(|it| !matches(&it.group, key.group()) || !matches(&it.data_id, key.data_id()));
        if rules.is_empty() || comparisons > MAX_COMPARISONS {
            return Vec::new();
        }
    }
    rules.iter().map(|it| format!("{} {}", it.describe(), Pitfall::UnmatchedRule)).collect()
}
