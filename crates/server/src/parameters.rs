//! The rules of parameters, in the reference's words and whatever the dialect: the check in front of
//! the operations (layer A), and what the operations check themselves (layer B).
//! Each refusal is the text that a dialect puts into its own form.

pub(crate) mod naming;

use quorate_core::content::MAX_CONTENT_UNITS;
use quorate_core::key::{GroupKey, KeyPart, NamespaceId, is_key_character};
use quorate_core::kind::gray::TAG_PREFIX;

/// A parameter of layer A: its name in the refusal, its limit in UTF-16 units, what it may hold.
pub(crate) struct Rule {
    name: &'static str,
    limit: usize,
    allows: fn(char) -> bool,
    /// What that is, in words.
    allowed: &'static str,
}

pub(crate) const NAMESPACE: Rule = Rule {
    name: "namespaceId/tenant",
    limit: 64,
    allows: |c| c.is_ascii_alphanumeric() || matches!(c, '_' | '-'),
    allowed: "letters, digits, _ and -",
};
pub(crate) const NAMESPACE_NAME: Rule = Rule {
    name: "namespaceShowName",
    limit: 256,
    allows: |c| !matches!(c, '@' | '#' | '$' | '%' | '^' | '&' | '*'),
    allowed: "all but @ # $ % ^ & *",
};
pub(crate) const DATA_ID: Rule =
    Rule { name: "dataId", limit: 256, allows: is_plain, allowed: PLAIN };
pub(crate) const GROUP: Rule = Rule { name: "group", limit: 128, allows: is_plain, allowed: PLAIN };
pub(crate) const IP: Rule = Rule {
    name: "ip",
    limit: 128,
    // The address is part of a storage key, in which control characters are separators.
    allows: |c| !c.is_whitespace() && !c.is_control() && !('\u{4e00}'..='\u{9fa5}').contains(&c),
    allowed: "all characters except whitespace, control characters and Chinese characters",
};

const PLAIN: &str = "letters, digits, _ - . and :";

/// What may stand where a rule has refused a letter, in words: the reference's text does not say it, and
/// clients may compare that.
pub(crate) fn allowed(refusal: &str) -> Option<&'static str> {
    let all =
        [&NAMESPACE, &NAMESPACE_NAME, &DATA_ID, &GROUP, &IP, &naming::SERVICE, &naming::CLUSTER];
    // The reference's words for an id of a new namespace.
    let is_of_id =
        refusal.starts_with("namespaceId [") && refusal.ends_with("mismatch the pattern");
    let all = all.into_iter();
    all.into_iter()
        .find(|rule| rule.illegal() == refusal)
        .or(is_of_id.then_some(&NAMESPACE))
        .map(|rule| rule.allowed)
}

/// A refusal that says what may stand there, for whom no text is fixed.
pub(crate) fn explained(refusal: String) -> String {
    match allowed(&refusal) {
        Some(allowed) => format!("{refusal} Allowed are {allowed}."),
        None => refusal,
    }
}

const fn is_plain(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.' | ':')
}

impl Rule {
    /// Blank values pass.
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
        // Clients keep copies in folders of these names.
        let is_folder = matches!(value, "." | "..");
        if !is_folder && value.chars().all(allows) { Ok(()) } else { Err(self.illegal()) }
    }

    /// What is said of a character that may not be there.
    fn illegal(&self) -> String {
        let name = self.name;
        format!("Param '{name}' is illegal, illegal characters should not appear in the param.")
    }
}

/// Lengths are counted as the reference's language does: in UTF-16 units, of which a text has at
/// most one for each byte.
pub(crate) fn is_longer(text: &str, limit: usize) -> bool {
    text.len() > limit && text.encode_utf16().nth(limit).is_some()
}

/// Layer A of the parts of one key.
pub(crate) fn parts(tenant: &str, data_id: &str, group: &str) -> Result<(), String> {
    NAMESPACE.check(tenant)?;
    DATA_ID.check(data_id)?;
    GROUP.check(group)
}

/// Layer B: the three parts of a key, the namespace first.
pub(crate) fn key(tenant: &str, data_id: &str, group: &str) -> Result<GroupKey, String> {
    GroupKey::parse(tenant, group, data_id.trim()).map_err(|why| match why.part() {
        KeyPart::Namespace if tenant.trim().chars().all(is_key_character) => {
            format!("too long tenant, over {}", NamespaceId::MAX_CHARS)
        }
        KeyPart::Namespace => "invalid tenant".to_owned(),
        KeyPart::DataId => format!("invalid dataId : {data_id}"),
        KeyPart::Group => format!("invalid group : {group}"),
    })
}

/// Both layers: the key of a configuration that is named within a request.
pub(crate) fn named(tenant: &str, data_id: &str, group: &str) -> Result<GroupKey, String> {
    parts(tenant, data_id, group).map_err(explained)?;
    key(tenant, data_id, group)
}

/// Layer B: a content is there and not too large.
pub(crate) fn content(content: &str) -> Result<(), String> {
    if content.trim().is_empty() {
        return Err(format!("content is blank : {content}"));
    }
    if is_longer(content, MAX_CONTENT_UNITS) {
        return Err(format!("invalid content, over {MAX_CONTENT_UNITS}"));
    }
    Ok(())
}

/// Layer B: the name of a release, by which it is ended. It has the tag in it.
pub(crate) fn release(name: &str) -> Result<(), String> {
    tag(name.trim_start().strip_prefix(TAG_PREFIX).unwrap_or(name))
}

/// Layer B: the tag of a release that is not blank.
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
