//! Reads S3 credentials from a file in one of the formats that other tools write: an INI file with
//! profiles (AWS CLI, rclone, s3cmd), environment variable assignments, or the AWS CLI's JSON.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use rusty_s3::Credentials;
use serde_json::Value;

use crate::codec::text_encoding::{self, TextFileError};

const DEFAULT_PROFILE: &str = "default";

/// An unusable credentials file.
#[derive(Debug, thiserror::Error)]
pub(super) enum S3CredentialsError {
    #[error("credentials file {0}")]
    Read(TextFileError),
    #[error("credentials file {} {problem}", .path.display())]
    Invalid { path: PathBuf, problem: CredentialsProblem },
}

/// A problem with the content of a credentials file. The messages never quote that content.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum CredentialsProblem {
    #[error("is malformed at line {0}: expected NAME=VALUE or [PROFILE]")]
    Line(usize),
    #[error("is not valid JSON at line {0}")]
    Json(usize),
    #[error("has no profile {0:?}")]
    NoProfile(String),
    #[error("has several profiles, and none is named default; select one")]
    SeveralProfiles,
    #[error("has no {0}")]
    Missing(&'static str),
}

/// The values of one profile. Names are lowercase, without underscores or the prefix `aws`.
type ProfileValues = BTreeMap<String, String>;

/// Reads the credentials of `profile`, or else of the default or only profile. Blocks.
pub(super) fn read(path: &Path, profile: Option<&str>) -> Result<Credentials, S3CredentialsError> {
    let text = text_encoding::read_secret_file(path).map_err(S3CredentialsError::Read)?;
    parse(&text, profile)
        .map_err(|problem| S3CredentialsError::Invalid { path: path.to_owned(), problem })
}

fn parse(text: &str, profile: Option<&str>) -> Result<Credentials, CredentialsProblem> {
    let mut profiles = if text.trim_start().starts_with('{') {
        BTreeMap::from([(DEFAULT_PROFILE.to_owned(), parse_json(text)?)])
    } else {
        parse_lines(text)?
    };
    let values = match (profile, profiles.remove(profile.unwrap_or(DEFAULT_PROFILE))) {
        (_, Some(values)) => values,
        (Some(name), None) => return Err(CredentialsProblem::NoProfile(name.to_owned())),
        (None, None) if profiles.len() > 1 => return Err(CredentialsProblem::SeveralProfiles),
        (None, None) => profiles.into_values().next().unwrap_or_default(),
    };
    let first = |names: [&str; 2]| {
        names.into_iter().filter_map(|name| values.get(name)).find(|value| !value.is_empty())
    };
    let key = first(["accesskeyid", "accesskey"]);
    let key = key.ok_or(CredentialsProblem::Missing("aws_access_key_id"))?;
    let secret = first(["secretaccesskey", "secretkey"]);
    let secret = secret.ok_or(CredentialsProblem::Missing("aws_secret_access_key"))?;
    Ok(match first(["sessiontoken", "securitytoken"]) {
        Some(token) => Credentials::new_with_token(key, secret, token),
        None => Credentials::new(key, secret),
    })
}

fn normalize(name: &str) -> String {
    let name = name.trim().to_ascii_lowercase().replace('_', "");
    name.strip_prefix("aws").unwrap_or(&name).to_owned()
}

/// Parses the output of `aws configure export-credentials`, `aws sts assume-role` or `aws iam
/// create-access-key`.
fn parse_json(text: &str) -> Result<ProfileValues, CredentialsProblem> {
    let root: Value =
        serde_json::from_str(text).map_err(|error| CredentialsProblem::Json(error.line()))?;
    let nested = ["Credentials", "AccessKey"].into_iter().find_map(|it| root.get(it)?.as_object());
    let fields = nested.or(root.as_object()).into_iter().flatten();
    let strings = fields.filter_map(|(name, it)| Some((normalize(name), it.as_str()?.to_owned())));
    Ok(strings.collect())
}

/// Parses INI or shell syntax. Assignments before the first section belong to the default profile.
fn parse_lines(text: &str) -> Result<BTreeMap<String, ProfileValues>, CredentialsProblem> {
    let mut profiles = BTreeMap::<String, ProfileValues>::new();
    let mut profile = DEFAULT_PROFILE;
    for (number, line) in (1..).zip(text.lines().map(str::trim)) {
        if line.is_empty() || line.starts_with(['#', ';']) {
            continue;
        }
        if let Some((name, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            // `~/.aws/config` writes `[profile NAME]`.
            profile = name.trim().strip_prefix("profile ").unwrap_or(name).trim();
            continue;
        }
        let assignment = line.strip_prefix("export ").unwrap_or(line);
        let (name, value) = assignment.split_once('=').ok_or(CredentialsProblem::Line(number))?;
        let value = unquote(value.trim()).ok_or(CredentialsProblem::Line(number))?;
        profiles.entry(profile.to_owned()).or_default().insert(normalize(name), value.to_owned());
    }
    Ok(profiles)
}

/// Removes the quotes around a value and a comment after it. Returns `None` for an unclosed quote.
fn unquote(value: &str) -> Option<&str> {
    for quote in ['"', '\''] {
        if let Some(rest) = value.strip_prefix(quote) {
            return Some(rest.split_once(quote)?.0);
        }
    }
    let comment = [" #", " ;", "\t#"].into_iter().filter_map(|start| value.find(start)).min();
    Some(value.get(..comment.unwrap_or(value.len()))?.trim_end())
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROFILES: &str = "[a]\naws_access_key_id=x\naws_secret_access_key=y\n\n\
        [profile b]\nregion = eu\ns3 =\n  use_accelerate_endpoint = false\n\
        aws_access_key_id=KEY\naws_secret_access_key=s/e+c#=\n";

    #[test]
    fn credentials_parse_in_common_formats() {
        for (text, profile, token) in [
            (
                "[default]\r\naws_access_key_id = KEY\r\naws_secret_access_key = s/e+c#=\r\n",
                None,
                None,
            ),
            (
                "; rclone\n[minio]\ntype = s3\naccess_key_id = KEY\nsecret_access_key = s/e+c#=",
                None,
                None,
            ),
            (
                "[default]\naccess_key = KEY # s3cmd\nsecret_key = s/e+c#=\n[b]\naccess_key=x",
                None,
                None,
            ),
            (
                "AWS_ACCESS_KEY_ID=KEY\nAWS_SECRET_ACCESS_KEY=s/e+c#=\nAWS_SESSION_TOKEN=",
                None,
                None,
            ),
            (
                "#!/bin/sh\nexport AWS_ACCESS_KEY_ID=\"KEY\"\nexport AWS_SECRET_ACCESS_KEY='s/e+c#=' # x\n\
                 export AWS_SESSION_TOKEN=t==",
                None,
                Some("t=="),
            ),
            (r#"{"Version": 1, "AccessKeyId": "KEY", "SecretAccessKey": "s/e+c#="}"#, None, None),
            (
                r#"{"Credentials": {"AccessKeyId": "KEY", "SecretAccessKey": "s/e+c#=", "SessionToken": "t"}}"#,
                None,
                Some("t"),
            ),
            (PROFILES, Some("b"), None),
        ] {
            let parsed = parse(text, profile).unwrap();
            assert_eq!((parsed.key(), parsed.secret(), parsed.token()), ("KEY", "s/e+c#=", token));
        }
    }

    #[test]
    fn credentials_problem_names_line_or_missing_part() {
        for (text, profile, problem) in [
            ("KEY:secret", None, CredentialsProblem::Line(1)),
            ("\nAWS_ACCESS_KEY_ID=\"KEY", None, CredentialsProblem::Line(2)),
            ("{\n\"AccessKeyId\": secret}", None, CredentialsProblem::Json(2)),
            ("", None, CredentialsProblem::Missing("aws_access_key_id")),
            ("AWS_ACCESS_KEY_ID=KEY", None, CredentialsProblem::Missing("aws_secret_access_key")),
            (PROFILES, None, CredentialsProblem::SeveralProfiles),
            (PROFILES, Some("c"), CredentialsProblem::NoProfile("c".to_owned())),
        ] {
            assert_eq!(parse(text, profile).err(), Some(problem), "{text}");
        }
    }
}
