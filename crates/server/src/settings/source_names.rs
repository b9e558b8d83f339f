//! Names each setting as the user set it: as a flag, an environment variable or a file key.

use super::schema::flag_name;

/// Source names of the settings that were set.
#[derive(Debug, Clone, Default)]
pub(crate) struct SettingNames(Vec<(&'static str, String)>);

impl SettingNames {
    pub(super) fn add(&mut self, key: &'static str, name: String) {
        self.0.push((key, name));
    }

    /// Returns whether the user set this setting.
    pub(crate) fn has(&self, key: &str) -> bool {
        self.0.iter().any(|(named, _)| *named == key)
    }

    /// Returns the name under which the setting was set, or its flag if it was not set.
    pub(crate) fn get(&self, key: &str) -> String {
        let source = self.0.iter().find(|(named, _)| *named == key);
        source.map_or_else(|| flag_name(key), |(_, name)| name.clone())
    }
}
