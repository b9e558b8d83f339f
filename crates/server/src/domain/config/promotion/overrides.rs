//! Finds the added keys that may take precedence over a value of the target. The server does not
//! know the active profiles, so it assumes that any two documents can apply together.

use std::collections::HashSet;

use crate::document::format::DocumentFormat;
use crate::document::key_path;
use crate::document::keys::KeyedText;
use crate::document::profiles::ProfileKey;

/// The target's values that an added key could override, by each of their [`names`].
pub(super) struct OverridableNames {
    format: DocumentFormat,
    by_default: HashSet<String>,
    by_profile: HashSet<String>,
}

impl OverridableNames {
    pub(super) fn new(source: &KeyedText, target: &KeyedText) -> Self {
        let mut by_default = HashSet::new();
        let mut by_profile = HashSet::new();
        let last_default = target.profiles.iter().rposition(String::is_empty);
        for (key, value) in &target.values {
            let names = names(target.format, &key.path);
            let is_default = key.profile.is_empty();
            let shared = source.values.get(key);
            // A default overrides another spelling of itself, and the profiles above its document.
            let is_above = last_default.is_some_and(|it| value.document < it);
            if is_default && shared.is_none() || !is_default && is_above {
                by_default.extend(names.clone());
            }
            // A default that both sides share is not the target's own value.
            if !is_default || shared != Some(value) {
                by_profile.extend(names);
            }
        }
        Self { format: target.format, by_default, by_profile }
    }

    /// Returns whether adding `key` may override a value.
    pub(super) fn is_affected_by(&self, key: &ProfileKey) -> bool {
        let known = if key.profile.is_empty() { &self.by_default } else { &self.by_profile };
        names(self.format, &key.path).iter().any(|it| known.contains(it))
    }
}

/// Returns the forms in which an application can take another key for this one. Spring binds a key
/// to a property or to an entry of a map, and .NET ignores the case of a JSON key.
fn names(format: DocumentFormat, path: &str) -> [String; 2] {
    let other =
        if format.has_spring_keys() { key_path::map_entry(path) } else { path.to_lowercase() };
    [format.bound_name(path), other]
}
