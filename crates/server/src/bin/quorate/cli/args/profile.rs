//! CLI profiles: named sets of connection options.
//!
//! The file is `$QUORATE_PROFILES`, or `profiles.toml` in the CLI's configuration directory. Each table
//! is a profile. Its keys are the environment variable names in lowercase, without `QUORATE_`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Context as _, Result, bail};

/// The profile that is used when none is selected.
const DEFAULT_PROFILE: &str = "default";
/// The keys that a profile accepts.
const KEYS: [&str; 9] = [
    "server",
    "ca_file",
    "certificate_file",
    "key_file",
    "cluster_secret_file",
    "token_file",
    "token",
    "data_dir",
    "namespace",
];

pub(in crate::cli) type Profile = BTreeMap<String, String>;

/// Returns the CLI's configuration directory, or `None` if there is no home directory.
pub(in crate::cli) fn directory(environment: impl Fn(&str) -> Option<String>) -> Option<PathBuf> {
    let path = |name: &str| environment(name).filter(|text| !text.is_empty()).map(PathBuf::from);
    let base = path("XDG_CONFIG_HOME").or_else(|| Some(path("HOME")?.join(".config")))?;
    Some(base.join("quorate"))
}

/// Returns the selected profile, or an empty one if none is selected and there is no default.
///
/// # Errors
/// The file cannot be read, is malformed, or does not have the selected profile.
pub(in crate::cli) fn load_selected(
    name: Option<&str>,
    environment: impl Fn(&str) -> Option<String>,
) -> Result<Profile> {
    let variable = |name: &str| environment(name).filter(|text| !text.is_empty());
    let file = variable("QUORATE_PROFILES").map(PathBuf::from);
    let file = file.or_else(|| Some(directory(&environment)?.join("profiles.toml")));
    let selected = name.map(str::to_owned).or_else(|| variable("QUORATE_PROFILE"));
    let read = file.as_ref().map(std::fs::read);
    let path = file.unwrap_or_default();
    let text = match read {
        Some(Ok(bytes)) => quorate::codec::text_encoding::text(&path, &bytes)?,
        Some(Err(error)) if error.kind() != std::io::ErrorKind::NotFound => {
            bail!("cannot read {}: {error}", path.display());
        }
        Some(Err(_)) | None => String::new(),
    };
    let mut profiles: BTreeMap<String, Profile> =
        toml::from_str(&text).with_context(|| path.display().to_string())?;
    let Some(profile) = profiles.remove(selected.as_deref().unwrap_or(DEFAULT_PROFILE)) else {
        return match selected {
            None => Ok(Profile::new()),
            Some(name) => bail!("profile {name:?} not found in {}", path.display()),
        };
    };
    match profile.keys().find(|key| !KEYS.contains(&key.as_str())) {
        Some(key) => {
            bail!("{}: unknown key {key:?}; valid keys are {}", path.display(), KEYS.join(", "))
        }
        None => Ok(profile),
    }
}

/// Removes the profile's credentials.
pub(in crate::cli) fn drop_credentials(profile: &mut Profile) {
    for key in ["token", "token_file", "cluster_secret_file", "data_dir"] {
        profile.remove(key);
    }
}

/// Returns the value of an environment variable, or else the profile's value for it.
pub(in crate::cli) fn variable(
    profile: &Profile,
    environment: impl Fn(&str) -> Option<String>,
    name: &str,
) -> Option<String> {
    let key = || name.strip_prefix("QUORATE_").map(str::to_ascii_lowercase);
    let from_environment = environment(name).filter(|text| !text.is_empty());
    from_environment.or_else(|| profile.get(&key()?).cloned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn profile_supplies_values_that_no_variable_sets() {
        let home = tempfile::tempdir().unwrap();
        let file = home.path().join("quorate/profiles.toml");
        std::fs::create_dir(file.parent().unwrap()).unwrap();
        let text = "[default]\nserver = 'http://a:1'\n[prod]\nserver = 'https://b:2'\nnamespace = 'n'\n[bad]\nport = '1'\n";
        std::fs::write(&file, text).unwrap();
        let folder = home.path().to_str().unwrap().to_owned();
        let with = |more: &'static [(&'static str, &'static str)]| {
            let folder = folder.clone();
            move |name: &str| {
                let own = (name == "XDG_CONFIG_HOME").then(|| folder.clone());
                own.or_else(|| {
                    more.iter().find(|(key, _)| *key == name).map(|(_, it)| (*it).to_owned())
                })
            }
        };
        let server = |name: Option<&str>, more| {
            let profile = load_selected(name, with(more)).map_err(|error| error.to_string())?;
            Ok::<_, String>(variable(&profile, with(more), "QUORATE_SERVER").unwrap_or_default())
        };
        assert_eq!(server(None, &[]).as_deref(), Ok("http://a:1"));
        assert_eq!(server(Some("prod"), &[]).as_deref(), Ok("https://b:2"));
        assert_eq!(server(None, &[("QUORATE_PROFILE", "prod")]).as_deref(), Ok("https://b:2"));
        assert_eq!(server(None, &[("QUORATE_SERVER", "c")]).as_deref(), Ok("c"));
        assert!(server(Some("other"), &[]).unwrap_err().contains("profile \"other\" not found"));
        assert!(server(Some("bad"), &[]).unwrap_err().contains("unknown key \"port\""));
        assert_eq!(server(None, &[("QUORATE_PROFILES", "/nowhere")]).as_deref(), Ok(""));
    }
}
