//! Decides whether a copy of a config would disclose a secret. A view also masks a reference such as
//! `${db.password}`, which discloses nothing.

use std::sync::LazyLock;

use regex::Regex;

use super::detection::{Concealment, KnownStructure, detect};
use super::embedded::has_secret;
use super::rules::SecretRules;
use super::{ConfigMasking, ContentVersion};
use crate::document::error::UnreadableContent;
use crate::document::flat::{FlatContent, FlatValue};
use crate::document::format::DocumentFormat;
use crate::document::readers;

/// A value that no name makes secret.
const HARMLESS: &str = "false";

/// One or more placeholders whose default is missing or empty.
const REFERENCES: &str = r"(?:\$\{[^{}:]+:?\})+";

impl ConfigMasking {
    /// Returns whether content has a secret other than a placeholder without a default. Runs the
    /// parser on the calling thread.
    pub fn finds_literal_secret(&self, data_id: &str, version: &ContentVersion) -> bool {
        let Self::Values(rules) = self else { return true };
        in_values(rules, data_id, version)
            .unwrap_or_else(|_| has_secret(rules, &without_references(&version.text())))
    }
}

fn in_values(
    rules: &SecretRules,
    data_id: &str,
    version: &ContentVersion,
) -> Result<bool, UnreadableContent> {
    // Dubbo and Sentinel publish JSON without a type or an extension.
    let format = DocumentFormat::of(data_id, version.content_type).or_else(|| {
        matches!(version.content.trim_ascii_start(), [b'{' | b'[', ..])
            .then_some(DocumentFormat::Json)
    });
    let tree = readers::tree(format, &version.content)?;
    let flat = FlatContent::new(&tree)?;
    let found = detect(rules, KnownStructure::of(data_id), &flat)?;
    let mut values = flat.values.iter().zip(found);
    Ok(values.any(|(value, it)| !matches!(it, Concealment::Nothing) && is_literal(rules, value)))
}

/// Returns whether a masked value is still secret without its references.
fn is_literal(rules: &SecretRules, value: &FlatValue<'_>) -> bool {
    let text = value.scalar.value.trim();
    if text.is_empty() || matches!(&*value.scalar.written, "null" | "~" | "[]" | "{}") {
        return false;
    }
    let rest = without_references(text);
    rest == text
        || rest != HARMLESS && (has_secret(rules, &rest) || rules.is_secret(&value.path, &rest))
}

/// Replaces each reference, with the notation that marks it as a credential.
fn without_references(text: &str) -> String {
    static USER_INFO: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(&format!(r"(?:[\w.-]|{REFERENCES})*[:/]{REFERENCES}@")).expect("a valid pattern")
    });
    static VALUE: LazyLock<Regex> = LazyLock::new(|| {
        // The closing tag of an XML element would look like another assignment to its name.
        let pattern = format!(r"(?:(?i:bearer) +)?{REFERENCES}(?:</[\w.:-]+>)?");
        Regex::new(&pattern).expect("a valid pattern")
    });
    let text = USER_INFO.replace_all(text, "");
    VALUE.replace_all(&text, HARMLESS).into_owned()
}

#[cfg(test)]
mod tests {
    use quorate_core::content::ContentType;

    use super::*;

    #[test]
    fn placeholder_is_secret_only_with_default() {
        for (data_id, text, expected) in [
            ("a.yaml", "password: hunter2", true),
            ("a.yaml", "password: ${DB_PASSWORD:hunter2}", true),
            ("a.yaml", "password: hunter${SUFFIX}", true),
            ("a.yaml", "password: ${db.word}\ndb.word: hunter2", true),
            ("a.yaml", "url: mysql://${DB_USER}:hunter2@db/shop", true),
            ("a.properties", "url=jdbc:mysql://${HOST}/shop?password=hunter2", true),
            ("a.xml", "<db><password>hunter2</password></db>", true),
            ("a.yaml", "pool: 8", false),
            ("a.yaml", "password: ''\ntoken:\n", false),
            ("a.yaml", "password: ${db.password}", false),
            ("a.yaml", "password: ${DB_PASSWORD:}", false),
            ("a.yaml", "password: ${DB_PASSWORD:${db.password}}", false),
            ("a.yaml", "url: mysql://${DB_USER}:${DB_PASSWORD}@db/shop", false),
            ("a.yaml", "dsn: shop:${DB_PASSWORD}@tcp(db:3306)/shop", false),
            ("a.json", r#"{"authorization": "Bearer ${TOKEN}"}"#, false),
            ("a.properties", "url=jdbc:mysql://db/shop?password=${db.password}&ssl=1", false),
            ("a.xml", "<db><password>${db.password}</password></db>", false),
            ("notes", "hello", false),
            ("rules", r#"{"db": {"password": "hunter2"}}"#, true),
            ("rules", "[db]\npassword = hunter2", true),
        ] {
            let version = ContentVersion { content: text.into(), content_type: ContentType::Text };
            let found = ConfigMasking::built_in().finds_literal_secret(data_id, &version);
            assert_eq!(found, expected, "{text}");
        }
    }
}
