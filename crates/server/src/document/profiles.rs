//! Spring profiles: the conditions under which a document applies.

use std::collections::BTreeSet;
use std::fmt;

use super::format::DocumentFormat;

/// The keys that limit a document to a profile or platform, by [`DocumentFormat::bound_name`].
const ACTIVATION_KEYS: [&str; 3] = [
    "spring.config.activate.onprofile",
    "spring.config.activate.oncloudplatform",
    "spring.profiles",
];

/// The identity of a key in any version of a config.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ProfileKey {
    /// The condition that activates the key's document, or "".
    pub(crate) profile: String,
    pub(crate) path: String,
}

impl ProfileKey {
    pub(crate) fn with_path(&self, path: &str) -> Self {
        Self { profile: self.profile.clone(), path: path.to_owned() }
    }

    pub(crate) fn is_activation(&self) -> bool {
        is_activation(&self.path)
    }
}

impl fmt::Display for ProfileKey {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mark = if self.profile.is_empty() { "" } else { "@" };
        write!(out, "{}{mark}{}", self.path, self.profile)
    }
}

pub(crate) fn is_activation(path: &str) -> bool {
    path.get(.."spring".len()).is_some_and(|it| it.eq_ignore_ascii_case("spring"))
        && ACTIVATION_KEYS.contains(&&*DocumentFormat::Yaml.bound_name(path))
}

/// Returns the profiles or expressions as one condition, which is equal for any order.
pub(super) fn join<'a>(names: impl Iterator<Item = &'a str>) -> String {
    let names: BTreeSet<_> = names.map(str::trim).filter(|it| !it.is_empty()).collect();
    Vec::from_iter(names).join(",")
}

/// Returns whether two results of [`join`] differ at most in spaces.
pub(crate) fn is_same(condition: &str, other: &str) -> bool {
    let [condition, other] = [condition, other].map(|it| it.bytes().filter(|it| *it != b' '));
    condition.eq(other)
}

/// Iterates over the profiles in a condition.
pub(crate) fn names(condition: &str) -> impl Iterator<Item = &str> {
    condition.split(|it| " ,|&!()[]'\"".contains(it)).filter(|it| !it.is_empty())
}

/// Returns whether two conditions have a profile in common.
pub(crate) fn mentions(condition: &str, other: &str) -> bool {
    let other: BTreeSet<_> = names(other).collect();
    names(condition).any(|it| other.contains(it))
}

/// Evaluates an expression such as `prod & !(eu | us)` for the comma-separated `active` profiles.
/// The limit on the length of a profile bounds the recursion.
pub(crate) fn matches(expression: &str, active: &str) -> bool {
    let expression = expression.trim();
    for operator in [',', '|', '&'] {
        let mut depth = 0;
        let operands = expression.split_once(|it| {
            depth += i32::from(it == '(') - i32::from(it == ')');
            depth == 0 && it == operator
        });
        if let Some((left, right)) = operands {
            let [left, right] = [left, right].map(|it| matches(it, active));
            return if operator == '&' { left && right } else { left || right };
        }
    }
    if let Some(negated) = expression.strip_prefix('!') {
        return !matches(negated, active);
    }
    match expression.strip_prefix('(').and_then(|it| it.strip_suffix(')')) {
        Some(inner) => matches(inner, active),
        None if active.is_empty() => expression == "default",
        None => active.split(',').any(|it| it.trim() == expression),
    }
}
