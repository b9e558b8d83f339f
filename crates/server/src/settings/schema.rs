//! Collects the raw values of the settings from flags, environment variables and the file.
//!
//! [`SETTINGS`] defines the settings, and the parent module validates their values.

pub(crate) mod catalog;
#[cfg(test)]
mod generated_docs;
mod spelling;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

pub use self::catalog::{SETTINGS, Setting};
use super::file::{self, FileSettings, UnparsedKeys};

/// Removed keys, each with its replacement. Their variables are errors, because a node that ignored
/// one would run with a default that the operator did not choose.
const REMOVED: [(&str, &str); 7] = [
    ("heartbeat", "raft_heartbeat"),
    ("election_min", "raft_election_min"),
    ("election_max", "raft_election_max"),
    ("log_keep_bytes", "raft_log_keep_bytes"),
    ("segment_bytes", "raft_segment_bytes"),
    ("issuer_ask_every", "issuer_revalidate_interval"),
    ("ldap_ask_every", "ldap_revalidate_interval"),
];

impl Setting {
    /// Returns the first sentence of the description, without its period.
    pub fn summary(&self) -> &'static str {
        self.help.split(". ").next().unwrap_or_default().trim_end_matches('.')
    }

    /// Returns the description in lines of at most `width` characters. A longer word is not split.
    pub fn help_lines(&self, width: usize) -> Vec<String> {
        let mut lines: Vec<String> = Vec::new();
        for word in self.help.split(' ') {
            match lines.last_mut() {
                Some(line) if line.len() + word.len() < width => line.extend([" ", word]),
                Some(_) | None => lines.push(word.to_owned()),
            }
        }
        lines
    }

    fn find(key: &str) -> Option<&'static Self> {
        SETTINGS.iter().find(|setting| setting.key == key)
    }

    /// Returns the setting that the user probably meant by an unknown key.
    fn suggest(written: &str) -> Option<&'static Self> {
        match REMOVED.iter().find(|(removed, _)| removed.eq_ignore_ascii_case(written)) {
            Some((_, replacement)) => Self::find(replacement),
            None => spelling::closest(written),
        }
    }
}

fn env_name(key: &str) -> String {
    format!("QUORATE_{}", key.to_ascii_uppercase())
}

/// The variables with which the CLI selects its server, credentials and data, without `QUORATE_`.
const CLI_VARIABLES: [&str; 13] = [
    "SERVER",
    "PROFILE",
    "PROFILES",
    "NAMESPACE",
    "TOKEN",
    "TOKEN_FILE",
    "CA_FILE",
    "CERTIFICATE_FILE",
    "KEY_FILE",
    "CLUSTER_SECRET_FILE",
    "CONTEXT_PATH",
    "DATA_DIR",
    "ENCRYPTION_KEY_FILE",
];
/// The other variables that are not settings, without `QUORATE_`.
const OTHER_VARIABLES: [&str; 3] = ["CONFIG", "CRASH_AT", "TEST_BOUNDS"];

/// Returns the names and values of this process's environment variables.
pub(crate) fn process_variables() -> impl Iterator<Item = (String, String)> {
    let text = |text: OsString| text.to_string_lossy().into_owned();
    std::env::vars_os().map(move |(name, value)| (text(name), text(value)))
}

fn is_unknown_variable(name: &str, value: &str) -> bool {
    let Some(key) = name.strip_prefix(&env_name("")) else { return false };
    !CLI_VARIABLES.contains(&key)
        && !OTHER_VARIABLES.contains(&key)
        && SETTINGS.iter().all(|it| it.env != name)
        && !is_kubernetes_variable(name, value)
}

/// Returns the setting whose variable `name` misspells. An empty variable sets nothing, and a name
/// that is not close to any setting may belong to another release.
pub(super) fn misspelled_setting(name: &str, value: &str) -> Option<&'static Setting> {
    if value.is_empty() || !is_unknown_variable(name, value) {
        return None;
    }
    let written = name.strip_prefix(&env_name(""))?;
    spelling::closest(written).or_else(|| spelling::with_other_ending(written))
}

/// Returns the error message for the variable `name`, which was meant to be `intended`.
pub(super) fn misspelling_message(name: &str, intended: &str) -> String {
    if intended.strip_suffix("_FILE") == Some(name) {
        // The value may be the secret itself, which an error about a missing file would print.
        return format!("{name}: unknown variable; set {intended} to the path of a file instead");
    }
    format!("{name}: unknown variable; rename it to {intended}, or remove it")
}

/// Returns an error message if a variable of this process misspells one of the CLI's variables,
/// unless both have the same value.
pub fn misspelled_cli_variable() -> Option<String> {
    process_variables().find_map(|(name, value)| {
        if value.is_empty() || !is_unknown_variable(&name, &value) {
            return None;
        }
        let written = name.strip_prefix(&env_name(""))?;
        let intended = env_name(spelling::closest_of(written, &CLI_VARIABLES)?);
        let is_copied = std::env::var(&intended).is_ok_and(|it| it == value);
        (!is_copied).then(|| misspelling_message(&name, &intended))
    })
}

/// Returns the unknown `QUORATE_` variables, each with the most similar setting's variable.
pub(crate) fn unknown_variables(
    variables: impl Iterator<Item = (String, String)>,
) -> Vec<(String, Option<&'static str>)> {
    variables
        .filter(|(name, value)| is_unknown_variable(name, value))
        .map(|(name, _)| {
            let suggestion = listen_setting_for_port(&name)
                .or_else(|| Setting::suggest(name.strip_prefix(&env_name(""))?))
                .or_else(|| setting_with_common_prefix(&name));
            (name, suggestion.map(|it| it.env))
        })
        .collect()
}

/// Returns whether Kubernetes injected the variable for a Service. Unlike a user's `_PORT` variable,
/// such a variable has a URL as its value.
pub(crate) fn is_kubernetes_variable(name: &str, value: &str) -> bool {
    name.ends_with("_PORT") && value.contains("://")
        || ["_PORT_", "_SERVICE_"].iter().any(|part| name.contains(part))
}

/// Maps a variable such as `QUORATE_GRPC_PORT` to the matching listen address setting.
fn listen_setting_for_port(name: &str) -> Option<&'static Setting> {
    let listener = name.strip_suffix("PORT")?.strip_prefix(&env_name(""))?;
    let listener = if listener.is_empty() { "HTTP_" } else { listener };
    let suggestion = env_name(&format!("{listener}LISTEN"));
    SETTINGS.iter().find(|setting| setting.env == suggestion)
}

/// Suggests a setting for the unknown variable `name`. Ignoring `QUORATE_`, the setting's variable
/// and `name` must share a prefix that covers at least three quarters of the shorter one.
fn setting_with_common_prefix(name: &str) -> Option<&'static Setting> {
    let prefix = env_name("").len();
    let alike = |it: &&Setting| {
        let same = name.bytes().zip(it.env.bytes()).skip(prefix).take_while(|(a, b)| a == b);
        (same.count(), name.len().min(it.env.len()) - prefix)
    };
    let likely = SETTINGS.iter().filter(|it| {
        let (same, shorter) = alike(it);
        same >= 3 && same * 4 >= shorter * 3
    });
    likely.max_by_key(|it| alike(it).0)
}

/// Returns the default value of a setting as text.
pub fn default_value(key: &str) -> &'static str {
    Setting::find(key).map_or("", |setting| setting.default)
}

/// Source of a setting's value.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Source {
    Flag,
    Environment,
    File(String),
}

#[derive(Debug, Clone)]
struct RawValue {
    text: String,
    source: Source,
}

/// Raw values by key. Flags override environment variables, which override the file.
#[derive(Debug, Default)]
pub struct RawSettings {
    values: BTreeMap<&'static str, RawValue>,
    errors: Vec<String>,
    /// Keys that may be set in unparsed parts of the file.
    unparsed: Option<UnparsedKeys>,
    /// Keys that the user tried to set with a removed variable.
    misnamed: Vec<&'static str>,
}

impl RawSettings {
    /// Collects values from the three sources. An empty environment variable counts as unset.
    /// The variables of removed settings are errors.
    pub fn collect(
        flags: impl Fn(&Setting) -> Option<String>,
        environment: impl Fn(&str) -> Option<String>,
        file: Option<&Path>,
    ) -> Self {
        let variable = |name: &str| environment(name).filter(|text| !text.is_empty());
        let mut settings = Self::default();
        if let Some(path) = file {
            settings.read_file(path);
        }
        for setting in SETTINGS {
            if let Some(text) = variable(setting.env) {
                settings.values.insert(setting.key, RawValue { text, source: Source::Environment });
            }
            if let Some(text) = flags(setting) {
                settings.values.insert(setting.key, RawValue { text, source: Source::Flag });
            }
        }
        for (removed, key) in REMOVED {
            let name = env_name(removed);
            if variable(&name).is_some() {
                let replacement = env_name(key);
                let error =
                    format!("{name}: this variable was removed; rename it to {replacement}");
                settings.errors.push(error);
                settings.misnamed.push(key);
            }
        }
        settings
    }

    fn read_file(&mut self, path: &Path) {
        let shown = path.display();
        let FileSettings { table, errors, unparsed } = file::read(path);
        self.errors.extend(errors);
        self.unparsed = Some(unparsed);
        for (key, value) in table {
            let Some(setting) = Setting::find(&key) else {
                let advice = if value.is_table() {
                    format!("sections are not supported; remove the line [{key}]")
                } else {
                    let near = Setting::suggest(&key);
                    let advice = near.map(|near| format!("; did you mean {}?", near.key));
                    format!("unknown setting{}", advice.unwrap_or_default())
                };
                self.errors.push(format!("{key} in {shown}: {advice}"));
                continue;
            };
            let source = Source::File(shown.to_string());
            match toml_to_string(value) {
                Some(text) => {
                    self.values.insert(setting.key, RawValue { text, source });
                }
                None => self.errors.push(format!(
                    "{key} in {shown}: expected a string, an integer, a boolean or a list of \
                     strings"
                )),
            }
        }
    }

    /// Removes and returns the value of `key`, as (name, value). The name is the flag, environment
    /// variable or file key with which the user set it.
    pub(crate) fn take(&mut self, key: &'static str) -> Option<(String, String)> {
        let RawValue { text, source } = self.values.remove(key)?;
        Some((source_name(key, &source), text))
    }

    /// Removes and returns the errors from reading the sources.
    pub(crate) fn take_errors(&mut self) -> Vec<String> {
        std::mem::take(&mut self.errors)
    }

    /// Returns the keys that are unset, but that the user may have tried to set: in unparsed parts of
    /// the file, or with a removed variable.
    pub(crate) fn unreadable(&self) -> impl Iterator<Item = &'static str> {
        let is_unparsed = |key| self.unparsed.as_ref().is_some_and(|it| it.may_contain(key));
        let unset = SETTINGS.iter().map(|it| it.key).filter(|key| !self.values.contains_key(key));
        unset.filter(move |key| is_unparsed(key) || self.misnamed.contains(key))
    }

    /// Returns the keys whose values [`Self::take`] has not removed.
    #[cfg(test)]
    pub(crate) fn remaining(&self) -> Vec<&'static str> {
        self.values.keys().copied().collect()
    }
}

/// Returns the flag of a setting.
pub(crate) fn flag_name(key: &str) -> String {
    source_name(key, &Source::Flag)
}

fn source_name(key: &str, source: &Source) -> String {
    match source {
        Source::Flag => format!("--{}", key.replace('_', "-")),
        Source::Environment => env_name(key),
        Source::File(path) => format!("{key} in {path}"),
    }
}

fn toml_to_string(value: toml::Value) -> Option<String> {
    use toml::Value;
    match value {
        Value::String(text) => Some(text),
        Value::Integer(number) => Some(number.to_string()),
        Value::Boolean(flag) => Some(flag.to_string()),
        Value::Array(items) => {
            let texts: Option<Vec<_>> =
                items.iter().map(|item| item.as_str().map(str::to_owned)).collect();
            Some(texts?.join(","))
        }
        Value::Float(_) | Value::Datetime(_) | Value::Table(_) => None,
    }
}

/// Returns the path of the settings file: `--config`, or else `QUORATE_CONFIG`.
pub fn file_path(
    flag: Option<String>,
    environment: impl Fn(&str) -> Option<String>,
) -> Option<PathBuf> {
    flag.or_else(|| environment("QUORATE_CONFIG").filter(|text| !text.is_empty()))
        .map(PathBuf::from)
}
