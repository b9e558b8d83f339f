//! A person's own settings of the command line: which server, and what proves who asks.
//!
//! The file is `$QUORATE_PROFILES`, else `quorate/profiles.toml` in the folder for settings of the system. Each
//! table in it is a profile; its keys are those of the variables without `QUORATE_`, in small letters.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::ArgMatches;

/// Profile that counts when none is chosen.
const DEFAULT: &str = "default";
/// What a profile may say.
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

type Profile = BTreeMap<String, String>;

/// The chosen profile, as answers to questions for variables. Without a file there is none.
///
/// # Errors
/// The file cannot be read, or has no such profile.
pub(super) fn chosen(
    name: Option<&String>,
    environment: impl Fn(&str) -> Option<String>,
) -> Result<Profile, String> {
    let variable = |name: &str| environment(name).filter(|text| !text.is_empty());
    let folder = || {
        let settings = variable("XDG_CONFIG_HOME").map(PathBuf::from);
        settings.or_else(|| Some(PathBuf::from(variable("HOME")?).join(".config")))
    };
    let file = variable("QUORATE_PROFILES").map(PathBuf::from);
    let file = file.or_else(|| Some(folder()?.join("quorate/profiles.toml")));
    let chosen = name.cloned().or_else(|| variable("QUORATE_PROFILE"));
    let read = file.as_ref().map(std::fs::read);
    let shown = file.unwrap_or_default();
    let text = match read {
        Some(Ok(bytes)) => crate::config::file::text(&shown, bytes)?,
        Some(Err(error)) if error.kind() != std::io::ErrorKind::NotFound => {
            return Err(format!("{}: {error}", shown.display()));
        }
        Some(Err(_)) | None => String::new(),
    };
    let mut profiles: BTreeMap<String, Profile> =
        toml::from_str(&text).map_err(|error| format!("{}: {error}", shown.display()))?;
    let Some(profile) = profiles.remove(chosen.as_deref().unwrap_or(DEFAULT)) else {
        return match chosen {
            None => Ok(Profile::new()),
            Some(name) => Err(format!("{}: there is no profile {name}", shown.display())),
        };
    };
    match profile.keys().find(|key| !KEYS.contains(&key.as_str())) {
        Some(key) => {
            Err(format!("{}: {key} is not known, but {}", shown.display(), KEYS.join(", ")))
        }
        None => Ok(profile),
    }
}

/// What proves who asks is shown to the profile's own server alone, and only where no other proof is given.
pub(super) fn bound(
    profile: &mut Profile,
    flags: &ArgMatches,
    environment: impl Fn(&str) -> Option<String>,
) {
    let given = |key: &str| flags.try_get_one::<String>(key).ok().flatten().cloned();
    let variable = |name: &str| environment(name).filter(|text| !text.is_empty());
    let server = given("server").or_else(|| variable("QUORATE_SERVER"));
    let is_elsewhere = server.is_some_and(|server| profile.get("server") != Some(&server));
    if is_elsewhere || given("cluster_secret_file").is_some() {
        for key in ["token", "token_file", "cluster_secret_file", "data_dir"] {
            profile.remove(key);
        }
    }
}

/// What a variable says, or else the profile.
pub(super) fn variable(
    profile: &Profile,
    environment: impl Fn(&str) -> Option<String>,
    name: &str,
) -> Option<String> {
    let key = || name.strip_prefix("QUORATE_").map(str::to_ascii_lowercase);
    let said = environment(name).filter(|text| !text.is_empty());
    said.or_else(|| profile.get(&key()?).cloned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_profile_says_what_no_variable_does() {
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
            let profile = chosen(name.map(str::to_owned).as_ref(), with(more))?;
            Ok::<_, String>(variable(&profile, with(more), "QUORATE_SERVER").unwrap_or_default())
        };
        assert_eq!(server(None, &[]).as_deref(), Ok("http://a:1"));
        assert_eq!(server(Some("prod"), &[]).as_deref(), Ok("https://b:2"));
        assert_eq!(server(None, &[("QUORATE_PROFILE", "prod")]).as_deref(), Ok("https://b:2"));
        assert_eq!(server(None, &[("QUORATE_SERVER", "c")]).as_deref(), Ok("c"));
        assert!(server(Some("other"), &[]).unwrap_err().contains("there is no profile other"));
        assert!(server(Some("bad"), &[]).unwrap_err().contains("port is not known"));
        assert_eq!(server(None, &[("QUORATE_PROFILES", "/nowhere")]).as_deref(), Ok(""));
    }
}
