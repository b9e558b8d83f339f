//! Request parameter rules, shared by all protocols. Error texts are those of Nacos.
//!
//! Like Nacos, Quorate checks in two stages: the generic parameter check ([`ParamRule`]), and then the
//! validation of each operation. Each protocol wraps the error text in its own response format.

pub(crate) mod naming;

use std::sync::atomic::{AtomicBool, Ordering};

use quorate_core::content::MAX_CONTENT_UNITS;
use quorate_core::key::{GroupKey, KeyPart, NamespaceId, is_key_character};
use quorate_core::model::gray::TAG_PREFIX;

/// A parameter check: the name in error texts, the limit in UTF-16 units, and the valid characters.
pub(crate) struct ParamRule {
    name: &'static str,
    limit: usize,
    allows: fn(char) -> bool,
    /// Description of the valid characters.
    allowed: &'static str,
}

pub(crate) const NAMESPACE: ParamRule = ParamRule {
    name: "namespaceId/tenant",
    limit: 64,
    allows: |c| c.is_ascii_alphanumeric() || matches!(c, '_' | '-'),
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
    // The address is part of a storage key, in which control characters are separators.
    allows: |c| !c.is_whitespace() && !c.is_control() && !('\u{4e00}'..='\u{9fa5}').contains(&c),
    allowed: "all characters except whitespace, control characters and Chinese characters",
};

const PLAIN: &str = "letters, digits, _ - . and :";

/// Returns the valid characters for an "illegal characters" error. The Nacos text omits them, and
/// must stay unchanged because clients may compare it.
pub(crate) fn allowed(message: &str) -> Option<&'static str> {
    let all =
        [&NAMESPACE, &NAMESPACE_NAME, &DATA_ID, &GROUP, &IP, &naming::SERVICE, &naming::CLUSTER];
    // Nacos uses this text for the ID of a new namespace.
    let is_namespace_id =
        message.starts_with("namespaceId [") && message.ends_with("mismatch the pattern");
    let all = all.into_iter();
    all.into_iter()
        .find(|rule| rule.illegal() == message)
        .or(is_namespace_id.then_some(&NAMESPACE))
        .map(|rule| rule.allowed)
}

/// Appends the valid characters to an error, for responses whose text is not fixed by Nacos.
pub(crate) fn with_valid_characters(message: String) -> String {
    match allowed(&message) {
        Some(PLAIN) if ASCII_NAMES_ONLY.load(Ordering::Relaxed) => format!(
            "{message} Valid characters: {PLAIN} (non-ASCII letters require the setting \
             param_check = false)."
        ),
        Some(allowed) => format!("{message} Valid characters: {allowed}."),
        None => message,
    }
}

/// The `param_check` setting. It is global because it never changes after startup.
static ASCII_NAMES_ONLY: AtomicBool = AtomicBool::new(true);

/// Sets whether data IDs and groups are restricted to ASCII. Call it before handling any request.
pub(crate) fn set_ascii_names_only(enabled: bool) {
    ASCII_NAMES_ONLY.store(enabled, Ordering::Relaxed);
}

fn is_plain(c: char) -> bool {
    is_key_character(c) && (c.is_ascii() || !ASCII_NAMES_ONLY.load(Ordering::Relaxed))
}

impl ParamRule {
    /// Checks a value. Blank values pass.
    pub(crate) fn check(&self, value: &str) -> Result<(), String> {
        if value.trim().is_empty() {
            return Ok(());
        }
        let Self { name, limit, allows, allowed: _ } = self;
        if is_longer(value, *limit) {
            return Err(format!(
                "Param '{name}' is illegal, the param length should not exceed {limit}."
            ));
        }
        // Clients use these names as directory names in their local cache.
        let is_dot_segment = matches!(value, "." | "..");
        if !is_dot_segment && value.chars().all(allows) { Ok(()) } else { Err(self.illegal()) }
    }

    /// Returns the Nacos error text for an invalid character.
    fn illegal(&self) -> String {
        let name = self.name;
        format!("Param '{name}' is illegal, illegal characters should not appear in the param.")
    }
}

/// Returns whether the text is longer than `limit` UTF-16 units, which is how Java counts. A string
/// has at most one unit per byte, so short strings need no scan.
pub(crate) fn is_longer(text: &str, limit: usize) -> bool {
    text.len() > limit && text.encode_utf16().nth(limit).is_some()
}

/// Runs the parameter check on the parts of a key.
pub(crate) fn check_key_parts(tenant: &str, data_id: &str, group: &str) -> Result<(), String> {
    NAMESPACE.check(tenant)?;
    DATA_ID.check(data_id)?;
    GROUP.check(group)
}

/// Validates the parts of a key, starting with the namespace.
pub(crate) fn key(tenant: &str, data_id: &str, group: &str) -> Result<GroupKey, String> {
    GroupKey::parse(tenant, group, data_id.trim()).map_err(|reason| match reason.part() {
        KeyPart::Namespace if tenant.trim().chars().all(is_key_character) => {
            format!("too long tenant, over {}", NamespaceId::MAX_CHARS)
        }
        KeyPart::Namespace => "invalid tenant".to_owned(),
        KeyPart::DataId => format!("invalid dataId : {data_id}"),
        KeyPart::Group => format!("invalid group : {group}"),
    })
}

/// Runs both stages for a key that appears in a request body.
pub(crate) fn checked_key(tenant: &str, data_id: &str, group: &str) -> Result<GroupKey, String> {
    check_key_parts(tenant, data_id, group).map_err(with_valid_characters)?;
    key(tenant, data_id, group)
}

/// Validates that the content is neither blank nor too large.
pub(crate) fn content(content: &str) -> Result<(), String> {
    if content.trim().is_empty() {
        return Err(format!("content is blank : {content}"));
    }
    if is_longer(content, MAX_CONTENT_UNITS) {
        return Err(format!("invalid content, over {MAX_CONTENT_UNITS}"));
    }
    Ok(())
}

/// Validates the name of a gray release, which contains its tag.
pub(crate) fn gray_name(name: &str) -> Result<(), String> {
    tag(name.trim_start().strip_prefix(TAG_PREFIX).unwrap_or(name))
}

/// Validates the tag of a gray release.
pub(crate) fn tag(tag: &str) -> Result<(), String> {
    const LIMIT: usize = 16;
    if !tag.trim().chars().all(is_key_character) {
        return Err(format!("invalid tag : {tag}"));
    }
    if is_longer(tag, LIMIT) {
        return Err(format!("too long tag, over {LIMIT}"));
    }
    Ok(())
}
