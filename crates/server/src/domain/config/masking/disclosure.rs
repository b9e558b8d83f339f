//! Decides whether a copy of a config would disclose a secret. A view also masks a reference such as
//! `${db.password}`, which discloses nothing.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use quorate_core::content::ContentType;
use regex::Regex;

use super::detection::{Concealment, KnownStructure, detect};
use super::embedded::has_secret;
use super::names::has_secret_segment;
use super::rules::SecretRules;
use super::{ConfigMasking, ContentVersion};
use crate::document::error::UnreadableContent;
use crate::document::flat::{FlatContent, FlatValue};
use crate::document::format::DocumentFormat;
use crate::document::readers;
use crate::document::text::{BOM, slice};

/// A value that no name makes secret.
const HARMLESS: &str = "false";

/// One or more placeholders whose default is missing or empty.
const REFERENCES: &str = r"(?:\$\{[^{}:]+:?\})+";

impl ConfigMasking {
    /// Returns whether content has a secret other than a placeholder without a default: in a value,
    /// in a comment, or as the value of its data ID. Runs the parser on the calling thread.
    pub fn finds_literal_secret(&self, data_id: &str, version: &ContentVersion) -> bool {
        let Self::Values(rules) = self else { return true };
        !disclosures(rules, data_id, version).is_empty()
    }
}

/// A part of a content that has a literal secret.
pub(super) enum Disclosure {
    /// `key` is the part of the path that a masked view shows, and is empty for the whole content.
    Value {
        key: String,
        value: String,
    },
    Comment(String),
    /// Content that no parser has split into keys and values.
    Text(String),
}

pub(super) fn disclosures(
    rules: &SecretRules,
    data_id: &str,
    version: &ContentVersion,
) -> Vec<Disclosure> {
    if is_named_secret(rules, data_id, version.content_type, &version.content) {
        return vec![Disclosure::Value { key: String::new(), value: version.text() }];
    }
    in_document(rules, data_id, version).unwrap_or_else(|_| {
        Vec::from_iter(Some(version.text()).filter(|it| in_text(rules, it)).map(Disclosure::Text))
    })
}

/// Returns whether the data ID is the key of a secret, and the content is its value. Seata stores
/// `store.db.password` that way.
pub(super) fn is_named_secret(
    rules: &SecretRules,
    data_id: &str,
    kind: ContentType,
    content: &[u8],
) -> bool {
    if DocumentFormat::of(data_id, ContentType::Text).is_some() || !has_secret_segment(data_id) {
        return false;
    }
    let text = String::from_utf8_lossy(content);
    let text = text.trim();
    // An application such as `shop-auth` has a document under its own name.
    let is_bracketed =
        matches!(text.as_bytes(), [b'{', .., b'}'] | [b'[', .., b']'] | [b'<', .., b'>']);
    let has_assignment = text.trim_end_matches('=').contains(['=', ':']);
    let may_have_keys = text.contains('\n') || DocumentFormat::named(kind).is_some();
    let is_document = is_bracketed || has_assignment && may_have_keys;
    !text.is_empty() && !is_document && rules.is_secret(data_id, &without_references(text))
}

/// Examines text that no parser has split into keys and values.
pub(super) fn in_text(rules: &SecretRules, text: &str) -> bool {
    // In XML, a closing tag and an empty element would look like assignments to their names.
    static NO_VALUE: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"(?:<[\w.:-]+>\s*)?</[\w.:-]+>").expect("a valid pattern"));
    // In `<entry key="port" value="80"/>` and `<prop key="port">80`, the name is `port`.
    static ENTRY: LazyLock<Regex> = LazyLock::new(|| {
        let pattern = r#"\s(?:key|name)=["']([\w.-]+)["']\s*(?:value=|>\s*([^<\s]))"#;
        Regex::new(pattern).expect("a valid pattern")
    });
    // Maven replaces a value such as `@db.password@`, which makes YAML unparsable.
    static MAVEN_PROPERTY: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"(?mR) @[\w-]+(?:\.[\w-]+)+@ *$").expect("a valid pattern"));
    let text = MAVEN_PROPERTY.replace_all(text, format!(" {HARMLESS}"));
    let text = ENTRY.replace_all(&text, " ${1}=${2}");
    let text = NO_VALUE.replace_all(&text, " ");
    has_secret(rules, without_references(&text).trim_end())
}

fn in_document(
    rules: &SecretRules,
    data_id: &str,
    version: &ContentVersion,
) -> Result<Vec<Disclosure>, UnreadableContent> {
    // Dubbo and Sentinel publish JSON without a type or an extension.
    let format = DocumentFormat::of(data_id, version.content_type).or_else(|| {
        matches!(version.content.trim_ascii_start(), [b'{' | b'[', ..])
            .then_some(DocumentFormat::Json)
    });
    let tree = readers::tree(format, &version.content)?;
    let flat = FlatContent::new(&tree)?;
    let found = detect(rules, KnownStructure::of(data_id), &flat)?;
    let mut disclosures = Vec::new();
    for (value, concealment) in flat.values.iter().zip(found) {
        let (end, secret) = match concealment {
            Concealment::Nothing => continue,
            Concealment::Credentials(url) => (value.path.len(), [url.user_info, url.tail].concat()),
            Concealment::Value(end) | Concealment::Key(end) => {
                (end, value.scalar.value.to_string())
            }
        };
        if is_literal(rules, value) {
            let key = slice(&value.path, ..end).trim_end_matches('.').to_owned();
            disclosures.push(Disclosure::Value { key, value: secret });
        }
    }
    let text = version.text();
    let text = text.trim_start_matches(BOM);
    if tree.format == DocumentFormat::Yaml {
        disclosures.extend(lost_secrets(rules, &flat, text));
    }
    let comments = tree.comments.iter().map(|it| slice(text, it.clone()));
    let comments = comments.filter(|it| in_text(rules, it));
    disclosures.extend(comments.map(|it| Disclosure::Comment(it.to_owned())));
    Ok(disclosures)
}

/// Returns the unquoted secrets that YAML reads as a comment, tag or anchor, and their value as empty.
fn lost_secrets(rules: &SecretRules, flat: &FlatContent<'_>, text: &str) -> Vec<Disclosure> {
    static LOST: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r#"(?mR)([\w.-]+)["']?:[ \t]+([#!&]\S+)[ \t]*(?: #.*)?$"#)
            .expect("a valid pattern")
    });
    let empty = flat.values.iter().filter(|it| it.scalar.value.is_empty());
    let empty: BTreeSet<_> = empty.map(|it| last_segment(&it.path)).collect();
    if empty.is_empty() {
        return Vec::new();
    }
    let lost = LOST.captures_iter(text).filter_map(|found| {
        let (_, [name, value]) = found.extract();
        let is_secret = empty.contains(last_segment(name)) && rules.is_secret(name, value);
        is_secret.then(|| Disclosure::Value { key: name.to_owned(), value: value.to_owned() })
    });
    lost.collect()
}

fn last_segment(path: &str) -> &str {
    path.rsplit('.').next().unwrap_or(path)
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
        Regex::new(&format!(r"(?:(?i:bearer) +)?{REFERENCES}")).expect("a valid pattern")
    });
    let text = USER_INFO.replace_all(text, "");
    VALUE.replace_all(&text, HARMLESS).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(content_type: ContentType, cases: &[(&str, &str, bool)]) {
        for (data_id, text, expected) in cases {
            let version = ContentVersion { content: (*text).to_owned().into(), content_type };
            let found = ConfigMasking::built_in().finds_literal_secret(data_id, &version);
            assert_eq!(found, *expected, "{data_id}: {text}");
        }
    }

    #[test]
    fn placeholder_is_secret_only_with_default() {
        let cases = [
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
            ("a.yaml", "password: @db.password@\r\nport: 80", false),
            ("a.yaml", "password: @dmin@\nport: 80", true),
            ("notes", "hello", false),
            ("rules", r#"{"db": {"password": "hunter2"}}"#, true),
            ("rules", "[db]\npassword = hunter2", true),
        ];
        check(ContentType::Text, &cases);
    }

    #[test]
    fn data_id_is_key_only_of_single_value() {
        let cases = [
            ("store.db.password", "Example-only-1", true),
            ("store.db.password", "a=b:c\n", true),
            ("db.password.0", "nacos", true),
            ("seata.security.secretKey", "{noop}abc", true),
            ("jwt.private-key", "MIIEvQIBADAN\nBgkqhkiG9w==\n", true),
            ("store.db.password", "${DB_PASSWORD}", false),
            ("store.db.password", "\n", false),
            ("store.db.user", "seata", false),
            ("store.publicKey", "MIIEvQIBADAN", false),
            ("security.tokenValidityInMilliseconds", "1800000", false),
            ("password-policy.yaml", "min-length: 8", false),
            ("token-service.properties", "port=80", false),
            ("token-service", "port=80", false),
            ("db-password.yaml", "rotate: daily", false),
            ("shop-auth", "port=80\nhost=a\n", false),
            ("shop-auth", r#"[{"count": 5}]"#, false),
        ];
        check(ContentType::Text, &cases);
        let typed = [("shop-auth", "port=80", false), ("store.db.password", "YWJj=", true)];
        check(ContentType::Properties, &typed);
    }

    #[test]
    fn comment_is_secret_only_with_value() {
        let cases = [
            ("a.yaml", "\u{feff}port: 80 # password: hunter2", true),
            ("a.properties", "#db.password=hunter2\nport=80", true),
            ("a.toml", "# url = 'mysql://app:hunter2@db/shop'\nport = 80", true),
            ("a.json", "{/* \"token\": \"hunter2\" */ \"port\": 80}", true),
            ("a.xml", "<a><!-- password=hunter2 --></a>", true),
            ("a.yaml", "# The password is in the vault.\nport: 80", false),
            ("a.yaml", "# password: ${DB_PASSWORD}\nport: 80", false),
            ("a.properties", "#db.password= \n#db.user=app\nport=80", false),
        ];
        check(ContentType::Text, &cases);
    }

    #[test]
    fn unquoted_secret_is_found_although_yaml_loses_it() {
        let cases = [
            ("a.yaml", "db:\n  password: #Hunter2xyz\n  port: 80\n", true),
            ("a.yaml", "db.password: !Hunter2xyz\r\n", true),
            ("a.yaml", "password: &Hunter2xyz # new\n", true),
            ("a.yaml", "password: # in the vault\n", false),
            ("a.yaml", "color: #ff0000\n", false),
            ("a.yaml", "password: &shared ${DB_PASSWORD}\nnote:\n", false),
        ];
        check(ContentType::Text, &cases);
    }

    #[test]
    fn xml_entry_is_judged_by_its_name() {
        let cases = [
            ("a.xml", r#"<property name="db.password" value="hunter2"/>"#, true),
            ("a.xml", r#"<property name="db.password">hunter2</property>"#, true),
            ("a.xml", r#"<property name="password"><value>hunter2</value></property>"#, true),
            ("a.xml", "<p><name>db.password</name>\n<value>hunter2</value></p>", true),
            ("a.xml", "<db><password><![CDATA[hunter2]]></password></db>", true),
            (
                "a.xml",
                r#"<map><entry key="port" value="80"/><prop key="host">a</prop></map>"#,
                false,
            ),
            ("a.xml", r#"<property name="password" value="${db.password}"/>"#, false),
            ("a.xml", "<db><password></password><token-ttl>30</token-ttl></db>", false),
        ];
        check(ContentType::Text, &cases);
    }
}
