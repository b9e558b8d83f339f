//! Finds the added keys that may take precedence over a value of the target. The server does not
//! know the active profiles, so it assumes that any two documents can apply together.

use std::collections::HashSet;

use crate::document::format::DocumentFormat;
use crate::document::keys::KeyedText;
use crate::document::profiles::ProfileKey;

/// The target's values that an added key could override, by [`DocumentFormat::bound_name`].
pub(super) struct OverridableNames {
    format: DocumentFormat,
    by_default: HashSet<String>,
    by_profile: HashSet<String>,
}

impl OverridableNames {
    pub(super) fn new(source: &KeyedText, target: &KeyedText) -> Self {
        let (mut by_default, mut by_profile) = (HashSet::new(), HashSet::new());
        let last_default = target.profiles.iter().rposition(String::is_empty);
        for (key, value) in &target.values {
            let name = target.format.bound_name(&key.path);
            let (is_default, shared) = (key.profile.is_empty(), source.values.get(key));
            // A default overrides another spelling of itself, and the profiles above its document.
            let is_above = last_default.is_some_and(|it| value.document < it);
            if is_default && shared.is_none() || !is_default && is_above {
                by_default.insert(name.clone());
            }
            // A default that both sides share is not the target's own value.
            if !is_default || shared != Some(value) {
                by_profile.insert(name);
            }
        }
        Self { format: target.format, by_default, by_profile }
    }

    /// Returns whether adding `key` may override a value.
    pub(super) fn is_affected_by(&self, key: &ProfileKey) -> bool {
        let names = if key.profile.is_empty() { &self.by_default } else { &self.by_profile };
        names.contains(&self.format.bound_name(&key.path))
    }
}
