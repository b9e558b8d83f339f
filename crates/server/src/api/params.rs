//! Request parameter rules, shared by all protocols. Error texts are those of Nacos.
//!
//! Like Nacos, Quorate checks in two stages: the generic parameter check ([`ParamRule`]), and then the
//! validation of each operation. Each protocol wraps the error text in its own response format.

pub mod naming;

use std::sync::atomic::{AtomicBool, Ordering};

use quorate_core::content::{ContentType, MAX_CONTENT_UNITS};
use quorate_core::key::{GroupKey, KeyPart, NamespaceId, is_key_character};
use quorate_core::model::gray::GrayRule;
use quorate_core::model::gray::TAG_PREFIX;

/// The header with which the CLI declares that a dry run is the first step of a real write.
pub const PRECHECK_HEADER: &str = "quorate-precheck";

/// The reason a parameter is invalid, with the text that Nacos uses.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ParamError {
    #[error("Param '{name}' is illegal, the param length should not exceed {limit}.")]
    TooLong { name: &'static str, limit: usize },
    #[error("Param '{name}' is illegal, illegal characters should not appear in the param.")]
    IllegalCharacters { name: &'static str },
    #[error("Param 'port' is illegal, the value should be between 0 and 65535.")]
    InvalidPort,
    #[error("too long tenant, over {}", NamespaceId::MAX_CHARS)]
    NamespaceTooLong,
    #[error("invalid tenant")]
    InvalidNamespace,
    #[error("invalid dataId : {0}")]
    InvalidDataId(String),
    #[error("invalid group : {0}")]
    InvalidGroup(String),
    #[error("content is blank : {0}")]
    BlankContent(String),
    #[error("invalid content, over {MAX_CONTENT_UNITS}")]
    ContentTooLong,
    #[error("invalid tag : {0}")]
    InvalidTag(String),
    #[error("too long tag, over {MAX_TAG_UNITS}")]
    TagTooLong,
    #[error("invalid betaIps entry {0:?}: separate addresses with commas, without ports or ranges")]
    InvalidBetaIp(String),
    /// Wraps another error. If that is about an illegal character, the message also lists the valid
    /// ones.
    #[error("{}", with_valid_characters(.0.to_string()))]
    Explained(Box<Self>),
}

impl ParamError {
    /// Makes the error message list the valid characters. Use it only where the text need not match
    /// Nacos's.
    pub(crate) fn explained(self) -> Self {
        Self::Explained(Box::new(self))
    }
}

/// The `type` of a native request is not a config type. Nacos's routes use `text` instead.
#[derive(Debug, thiserror::Error)]
#[error(
    "unknown config type: `type` must be one of text, properties, xml, json, html, yaml, toml, unset"
)]
pub(crate) struct UnknownConfigType;

pub(crate) fn config_type(name: &str) -> Result<ContentType, UnknownConfigType> {
    ContentType::parse(name).ok_or(UnknownConfigType)
}

/// Like [`config_type`], but an empty name means that the config keeps its type.
pub(crate) fn optional_config_type(name: &str) -> Result<Option<ContentType>, UnknownConfigType> {
    (!name.is_empty()).then(|| config_type(name)).transpose()
}

/// Rejects a beta release with an entry that no client can have as its address. The Java SDK can be
/// configured to report a host name.
pub(crate) fn beta_ips(rule: Option<&GrayRule>) -> Result<(), ParamError> {
    let Some(GrayRule::Beta(list)) = rule else { return Ok(()) };
    let is_host_name = |item: &str| {
        item.contains(char::is_alphabetic)
            && item.chars().all(|it| it.is_alphanumeric() || "-._".contains(it))
    };
    let mut items = list.split(',').map(str::trim).filter(|item| !item.is_empty());
    let invalid = items.find(|item| quorate_core::ip::parse(item).is_none() && !is_host_name(item));
    invalid.map_or(Ok(()), |item| Err(ParamError::InvalidBetaIp(format!("{item:.64}"))))
}

/// Maximum length of a gray release's tag, in UTF-16 units.
const MAX_TAG_UNITS: usize = 16;

/// The validation rule of one parameter: its name in error texts, its maximum length in UTF-16
/// units, and its valid characters.
pub struct ParamRule {
    name: &'static str,
    limit: usize,
    /// The valid characters besides ASCII letters and digits.
    allows: fn(char) -> bool,
    /// Description of the valid characters.
    allowed: &'static str,
}

pub const NAMESPACE: ParamRule = ParamRule {
    name: "namespaceId/tenant",
    limit: 64,
    allows: |c| matches!(c, '_' | '-'),
    allowed: "letters, digits, _ and -",
};
pub(crate) const NAMESPACE_NAME: ParamRule = ParamRule {
    name: "namespaceShowName",
    limit: 256,
    allows: |c| !matches!(c, '@' | '#' | '$' | '%' | '^' | '&' | '*'),
    allowed: "all characters except @ # $ % ^ & *",
};
pub(crate) const DATA_ID: ParamRule =
    ParamRule { name: "dataId", limit: 256, allows: is_plain, allowed: PLAIN };
pub(crate) const GROUP: ParamRule =
    ParamRule { name: "group", limit: 128, allows: is_plain, allowed: PLAIN };
pub(crate) const IP: ParamRule = ParamRule {
    name: "ip",
    limit: 128,
    // Reject control characters, because the address becomes part of a storage key that uses them
    // as separators.
    allows: |c| !c.is_whitespace() && !c.is_control() && !('\u{4e00}'..='\u{9fa5}').contains(&c),
    allowed: "all characters except whitespace, control characters and Chinese characters",
};

const PLAIN: &str = "letters, digits, _ - . and :";

/// Returns the valid characters for an "illegal characters" error. The Nacos text omits them, and
/// must stay unchanged because clients may compare it.
pub(crate) fn allowed(message: &str) -> Option<&'static str> {
    let all =
        [&NAMESPACE, &NAMESPACE_NAME, &DATA_ID, &GROUP, &IP, &naming::SERVICE, &naming::CLUSTER];
    // Nacos has a different text for illegal characters in the ID of a new namespace, so match that
    // too.
    let is_namespace_id =
        message.starts_with("namespaceId [") && message.ends_with("mismatch the pattern");
    all.into_iter()
        .find(|rule| rule.illegal().to_string() == message)
        .or(is_namespace_id.then_some(&NAMESPACE))
        .map(|rule| rule.allowed)
}

/// Appends the valid characters to an "illegal characters" error text. Other texts are unchanged.
pub fn with_valid_characters(message: String) -> String {
    match allowed(&message) {
        Some(PLAIN) if ASCII_NAMES_ONLY.load(Ordering::Relaxed) => format!(
            "{message} Valid characters: {PLAIN} (non-ASCII letters require the setting \
             param_check = false)."
        ),
        Some(allowed) => format!("{message} Valid characters: {allowed}."),
        None => message,
    }
}

/// Whether data IDs and groups must be ASCII, from the `param_check` setting. It is global because
/// it never changes after startup.
static ASCII_NAMES_ONLY: AtomicBool = AtomicBool::new(true);

/// Sets whether data IDs and groups are restricted to ASCII. Call it before handling any request.
pub(crate) fn set_ascii_names_only(enabled: bool) {
    ASCII_NAMES_ONLY.store(enabled, Ordering::Relaxed);
}

fn is_plain(c: char) -> bool {
    is_key_character(c) && (c.is_ascii() || !ASCII_NAMES_ONLY.load(Ordering::Relaxed))
}

impl ParamRule {
    /// Checks a value's length and characters. Blank values pass.
    ///
    /// # Errors
    /// The value breaks the rule.
    pub fn check(&self, value: &str) -> Result<(), ParamError> {
        if value.trim().is_empty() {
            return Ok(());
        }
        let Self { name, limit, allows, allowed: _ } = self;
        if is_longer(value, *limit) {
            return Err(ParamError::TooLong { name, limit: *limit });
        }
        // Reject `.` and `..`, because clients use these values as directory names in their local
        // cache.
        let is_dot_segment = matches!(value, "." | "..");
        let is_valid = value.chars().all(|c| c.is_ascii_alphanumeric() || allows(c));
        if is_valid && !is_dot_segment { Ok(()) } else { Err(self.illegal()) }
    }

    const fn illegal(&self) -> ParamError {
        ParamError::IllegalCharacters { name: self.name }
    }
}

/// Returns whether the text is longer than `limit` UTF-16 units, which is how Java counts. A string
/// has at most one unit per byte, so short strings need no scan.
pub fn is_longer(text: &str, limit: usize) -> bool {
    text.len() > limit && text.encode_utf16().nth(limit).is_some()
}

/// Checks the length and characters of a config's namespace, data ID and group.
pub(crate) fn check_key_parts(tenant: &str, data_id: &str, group: &str) -> Result<(), ParamError> {
    NAMESPACE.check(tenant)?;
    DATA_ID.check(data_id)?;
    GROUP.check(group)
}

/// Validates a config's namespace, data ID and group, starting with the namespace, and builds the
/// key.
pub(crate) fn key(tenant: &str, data_id: &str, group: &str) -> Result<GroupKey, ParamError> {
    GroupKey::parse(tenant, group, data_id.trim()).map_err(|reason| match reason.part() {
        KeyPart::Namespace if tenant.trim().chars().all(is_key_character) => {
            ParamError::NamespaceTooLong
        }
        KeyPart::Namespace => ParamError::InvalidNamespace,
        KeyPart::DataId => ParamError::InvalidDataId(data_id.to_owned()),
        KeyPart::Group => ParamError::InvalidGroup(group.to_owned()),
    })
}

/// Runs `check_key_parts` and then `key`, for a config key that appears in a request body.
pub(crate) fn checked_key(
    tenant: &str,
    data_id: &str,
    group: &str,
) -> Result<GroupKey, ParamError> {
    check_key_parts(tenant, data_id, group).map_err(ParamError::explained)?;
    key(tenant, data_id, group)
}

/// Validates that the content is neither blank nor too large.
pub(crate) fn content(content: &str) -> Result<(), ParamError> {
    if content.trim().is_empty() {
        return Err(ParamError::BlankContent(content.to_owned()));
    }
    if is_longer(content, MAX_CONTENT_UNITS) {
        return Err(ParamError::ContentTooLong);
    }
    Ok(())
}

/// Validates the name of a gray release, which contains its tag.
pub(crate) fn gray_name(name: &str) -> Result<(), ParamError> {
    tag(name.trim_start().strip_prefix(TAG_PREFIX).unwrap_or(name))
}

/// Validates the tag of a gray release.
///
/// # Errors
/// The tag is invalid.
pub fn tag(tag: &str) -> Result<(), ParamError> {
    if !tag.trim().chars().all(is_key_character) {
        return Err(ParamError::InvalidTag(tag.to_owned()));
    }
    if is_longer(tag, MAX_TAG_UNITS) {
        return Err(ParamError::TagTooLong);
    }
    Ok(())
}
