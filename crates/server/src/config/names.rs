//! What each setting is called by whoever wrote it: a flag, a variable or a key of a file.

use super::settings::name_of;

/// The names of all settings that somebody wrote.
#[derive(Debug, Clone, Default)]
pub(crate) struct SettingNames(Vec<(&'static str, String)>);

impl SettingNames {
    pub(super) fn add(&mut self, key: &'static str, name: String) {
        self.0.push((key, name));
    }

    /// Whether somebody wrote it.
    pub(crate) fn has(&self, key: &str) -> bool {
        self.0.iter().any(|(named, _)| *named == key)
    }

    /// Its name; the flag where nobody wrote it.
    pub(crate) fn of(&self, key: &str) -> String {
        let given = self.0.iter().find(|(named, _)| *named == key);
        given.map_or_else(|| name_of(key), |(_, name)| name.clone())
    }
}
