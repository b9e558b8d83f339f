//! The reasons why the value of one setting is invalid. The reader adds the setting's name.

use std::io;

use super::endpoint::EndpointError;
use crate::auth::TokenKeyError;
use crate::codec::text_encoding::TextFileError;

/// A malformed or out-of-range value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ValueError {
    #[error("{text:?}: expected {expected}")]
    Unexpected { text: String, expected: &'static str },
    #[error("{text:?}: expected a size from {min} to {max}, such as 512KiB or 64MiB")]
    Size { text: String, min: String, max: String },
    #[error("{text:?}: expected a duration from {min} to {max}, with units (ms, s, m, h or d)")]
    Duration { text: String, min: String, max: String },
    #[error("{text:?}: expected an integer from {min} to {max}")]
    Count { text: String, min: usize, max: usize },
    #[error("{0:?}: use ldaps://HOST[:PORT], or ldap:// for StartTLS")]
    LdapUrl(String),
    #[error("{0:?} is not supported: use auto, X-Forwarded-For, X-Real-IP or Forwarded")]
    ProxyHeader(String),
    #[error("{0:?}: this path is reserved for the web console")]
    ReservedPath(String),
    /// The errors of all invalid entries in a list of peers.
    #[error("{}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))]
    Peers(Vec<EndpointError>),
}

impl ValueError {
    pub(super) fn unexpected(text: &str, expected: &'static str) -> Self {
        Self::Unexpected { text: text.to_owned(), expected }
    }
}

/// A problem with the file or directory that a setting names.
#[derive(Debug, thiserror::Error)]
pub enum SettingPathError {
    #[error("the path is empty")]
    EmptyPath,
    #[error("{path}: {cause}")]
    Io { path: String, cause: io::Error },
    #[error("{0} is not a file")]
    NotFile(String),
    #[error("{0:?} exists and is not a directory")]
    NotDirectory(String),
    #[error("{0}: only a shell expands ~ and removes quotes; use the full path, without quotes")]
    Unexpanded(String),
    #[error(transparent)]
    Text(#[from] TextFileError),
    #[error("{0} is empty")]
    EmptyFile(String),
    #[error("{path} has {found} bytes; at least {min} are required")]
    ShortSecret { path: String, found: usize, min: usize },
    #[error("{path} {cause}")]
    TokenKey { path: String, cause: TokenKeyError },
}

impl SettingPathError {
    pub(super) fn io(path: &str, cause: io::Error) -> Self {
        Self::Io { path: path.to_owned(), cause }
    }
}
