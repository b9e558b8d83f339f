//! Remembers whether the user set each setting with a flag, an environment variable or a key in the
//! settings file, so that error messages can use the name that the user wrote.

use super::schema::flag_name;

/// The settings that the user set. Each entry pairs a setting's key, such as `data_dir`, with the
/// name that the user wrote, such as `--data-dir` or `QUORATE_DATA_DIR`.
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

    /// Returns the name for a setting in error messages: the flag, variable or file key that the
    /// user wrote, or the setting's flag if the user did not set it.
    pub(crate) fn get(&self, key: &str) -> String {
        let source = self.0.iter().find(|(named, _)| *named == key);
        source.map_or_else(|| flag_name(key), |(_, name)| name.clone())
    }
}
