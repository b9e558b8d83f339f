//! Parsers for the settings that have a syntax of their own, and for the durations in CLI flags.

use std::path::{Path, PathBuf};
use std::time::Duration;

use super::endpoint::{Endpoint, EndpointError, EndpointProblem};
use super::error::{SettingPathError, ValueError};
use super::units;
use crate::auth::records::AuthMode;

/// Parses the timeout of `quorate health`.
///
/// # Errors
/// The value is malformed or out of range.
pub fn probe_timeout(text: &str) -> Result<Duration, ValueError> {
    units::duration(text, &(Duration::from_millis(1)..=Duration::from_hours(1)))
}

/// Parses a duration given to a CLI command.
///
/// # Errors
/// The value is malformed or out of range.
pub fn duration(text: &str) -> Result<Duration, ValueError> {
    units::duration(text, &(Duration::from_secs(1)..=Duration::from_hours(366 * 24)))
}

/// Value of the `join_only` setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum JoinOnly {
    No,
    Yes,
    /// Join only if this node's address is not listed in `peers`.
    Unlisted,
}

pub(super) fn join_only(text: &str) -> Result<JoinOnly, ValueError> {
    if text.trim() == "unlisted" {
        return Ok(JoinOnly::Unlisted);
    }
    let enabled = units::parse_bool(text)
        .map_err(|_| ValueError::unexpected(text, "true, false or unlisted"))?;
    Ok(if enabled { JoinOnly::Yes } else { JoinOnly::No })
}

/// Parses the `auth` setting. A blank value selects the default.
pub(super) fn auth_mode(text: &str) -> Result<Option<AuthMode>, ValueError> {
    match text.trim().to_ascii_lowercase().as_str() {
        "" => Ok(None),
        "off" => Ok(Some(AuthMode::Off)),
        "observe" => Ok(Some(AuthMode::Observe)),
        "enforce" => Ok(Some(AuthMode::Enforce)),
        _ => Err(ValueError::unexpected(text, "enforce, observe or off")),
    }
}

/// Parses a size from 1 MiB to 1 TiB, or `auto` as `None`.
pub(super) fn data_quota(text: &str) -> Result<Option<u64>, ValueError> {
    (text != "auto").then(|| units::size_bytes(text, &(1 << 20..=1 << 40))).transpose()
}

/// Checks the path of a password file. The file is read on demand and need not exist yet.
pub(super) fn password_file(text: &str) -> Result<PathBuf, SettingPathError> {
    let path = Path::new(text);
    if path.is_dir() {
        Err(SettingPathError::NotFile(text.to_owned()))
    } else {
        Ok(path.to_owned())
    }
}

pub(super) fn data_directory(text: &str) -> Result<PathBuf, SettingPathError> {
    if text.is_empty() {
        return Err(SettingPathError::EmptyPath);
    }
    let path = Path::new(text);
    if path.exists() && !path.is_dir() {
        return Err(SettingPathError::NotDirectory(text.to_owned()));
    }
    let is_unexpanded = text.starts_with(['~', '"', '\'']) || text.ends_with(['"', '\'']);
    if is_unexpanded && !path.read_dir().is_ok_and(|mut entries| entries.next().is_some()) {
        return Err(SettingPathError::Unexpanded(text.to_owned()));
    }
    Ok(path.to_owned())
}

pub(super) fn peer_list(text: &str) -> Result<Vec<Endpoint>, ValueError> {
    let mut peers = Vec::new();
    let mut errors = Vec::new();
    for part in units::list(text) {
        match Endpoint::parse(part) {
            Err(reason) => errors.push(reason),
            Ok(peer) if peer.port() == 0 || peer.is_unspecified() => {
                errors.push(EndpointProblem::Unreachable.in_text(part));
            }
            Ok(peer) if peers.contains(&peer) => {
                errors.push(EndpointProblem::Duplicate.in_text(part))
            }
            Ok(peer) => peers.push(peer),
        }
    }
    if errors.is_empty() { Ok(peers) } else { Err(ValueError::Peers(errors)) }
}

/// Parses a context path, with or without leading and trailing slashes.
pub(super) fn context_path(text: &str) -> Result<String, ValueError> {
    let names = text.trim().trim_matches('/');
    let is_plain =
        |character: char| character.is_ascii_alphanumeric() || "-_.~/".contains(character);
    if !names.chars().all(is_plain) || names.contains("//") {
        return Err(ValueError::unexpected(
            text,
            "a path of letters, digits and - _ . ~ /, such as /nacos",
        ));
    }
    if names.split('/').next() == Some("console") {
        return Err(ValueError::ReservedPath(text.to_owned()));
    }
    Ok(if names.is_empty() { String::new() } else { format!("/{names}") })
}

/// Parses a listen address, or `none`.
pub(super) fn optional_address(text: &str) -> Result<Option<Endpoint>, EndpointError> {
    if text == "none" { Ok(None) } else { Endpoint::parse(text).map(Some) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peers_are_separated_by_commas_or_whitespace() {
        assert_eq!(peer_list("a:1 [::1]:1, c:1\nd:1\n").unwrap().len(), 4);
    }

    #[test]
    fn data_directory_rejects_shell_syntax_unless_it_has_data() {
        let home = tempfile::tempdir().unwrap();
        let quoted = format!("{}/data\"", home.path().display());
        std::fs::create_dir(&quoted).unwrap();
        for text in ["~", "~/x", "\"/x\"", "'x'", &quoted] {
            assert!(matches!(data_directory(text), Err(SettingPathError::Unexpanded(_))), "{text}");
        }
        std::fs::write(format!("{quoted}/node.json"), "").unwrap();
        for text in ["./~", "x~", "o'neil/x", &quoted] {
            data_directory(text).expect(text);
        }
    }
}
