//! Finds the secrets that must not be committed to a repository: literal ones that are not ciphertext.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use regex::Regex;

use super::disclosure::{Disclosure, disclosures, in_text};
use super::{ConfigMasking, ContentVersion};

/// A secret, and its place in the content.
struct PlaintextSecret {
    /// A key or a line, as a masked view shows it. Empty if the place is unknown.
    place: String,
    value: String,
}

impl ConfigMasking {
    /// Returns whether content has a literal secret that is not ciphertext. Runs the parser on the
    /// calling thread.
    pub fn finds_plaintext_secret(&self, data_id: &str, version: &ContentVersion) -> bool {
        let version = without_ciphertext(version);
        version.content.trim_ascii() != CIPHERTEXT.as_bytes()
            && self.finds_literal_secret(data_id, &version)
    }

    /// Returns the place of each plaintext secret in `new` that `old` does not have. A place is a key
    /// or a line, or empty if it is unknown. Runs the parser on the calling thread.
    pub(crate) fn added_secrets(
        &self,
        data_id: &str,
        old: Option<&ContentVersion>,
        new: &ContentVersion,
    ) -> Vec<String> {
        let found = self.plaintext_secrets(data_id, new);
        let old = old.filter(|_| !found.is_empty()).into_iter();
        let known = old.flat_map(|old| self.plaintext_secrets(data_id, old));
        let known: BTreeSet<_> = known.map(|it| it.value).collect();
        found.into_iter().filter(|it| !known.contains(&it.value)).map(|it| it.place).collect()
    }

    fn plaintext_secrets(&self, data_id: &str, version: &ContentVersion) -> Vec<PlaintextSecret> {
        let secret = |place: String, value: &str| PlaintextSecret {
            place,
            value: value.trim().replace("\r\n", "\n"),
        };
        let Self::Values(rules) = self else {
            let is_secret = self.finds_plaintext_secret(data_id, version);
            return Vec::from_iter(is_secret.then(|| secret(String::new(), &version.text())));
        };
        let mut found = Vec::new();
        for disclosure in disclosures(rules, data_id, &without_ciphertext(version)) {
            match disclosure {
                Disclosure::Value { key, value } => found.push(secret(key, &value)),
                Disclosure::Comment(text) => found.push(secret("a comment".to_owned(), &text)),
                Disclosure::Text(text) => {
                    let count = found.len();
                    let lines = text.lines().zip(1_usize..).filter(|(it, _)| in_text(rules, it));
                    found.extend(lines.map(|(it, number)| secret(format!("line {number}"), it)));
                    // The name and the value can be on different lines.
                    if found.len() == count {
                        found.push(secret(String::new(), &text));
                    }
                }
            }
        }
        found
    }
}

/// A placeholder that refers to no key.
const CIPHERTEXT: &str = "${-}";

/// Replaces the ciphertext of Jasypt, Spring Cloud Config and SOPS with a placeholder.
fn without_ciphertext(version: &ContentVersion) -> ContentVersion {
    static NOTATION: LazyLock<Regex> = LazyLock::new(|| {
        let pattern = concat!(
            r"(?-u)\bENC\([\w+/=\\-]+\)",
            r"|\{cipher\}(?:\{[\w:.-]+\})*[\w+/=\\-]+",
            r"|\bENC\[AES256_GCM,[\w+/=:,]+\]",
        );
        Regex::new(pattern).expect("a valid pattern")
    });
    let text = String::from_utf8_lossy(&version.content);
    let content = NOTATION.replace_all(&text, regex::NoExpand(CIPHERTEXT)).into_owned().into();
    ContentVersion { content, content_type: version.content_type }
}

#[cfg(test)]
mod tests {
    use quorate_core::content::ContentType;

    use super::*;
    use crate::domain::config::masking::view::HiddenReason;

    fn version(text: &str) -> ContentVersion {
        ContentVersion { content: text.to_owned().into(), content_type: ContentType::Text }
    }

    #[test]
    fn ciphertext_is_no_plaintext_secret() {
        for (data_id, text, expected) in [
            ("a.yaml", "password: ENC(G6N718UuyPE5bHyWKyuLQSm02auQPUtm)", false),
            ("a.yaml", "db: {password: ENC(YWJj+/==), port: 80}", false),
            ("a.yaml", "password: ${DB_PASSWORD:ENC(YWJj)}", false),
            ("a.yaml", "password: '{cipher}{key:a}682bc583f464'", false),
            ("a.yaml", "password: ENC[AES256_GCM,data:p6c=,iv:YQ==,tag:Yg==,type:str]", false),
            ("a.properties", "db.password=ENC(YWJj\\=)", false),
            ("a.json", r#"{"password": "ENC(YWJj)"}"#, false),
            ("store.db.password", "ENC(YWJj)", false),
            ("a.yaml", "password: ENC(YWJj)\njasypt.encryptor.password: hunter2", true),
            ("a.yaml", "password: hunter2ENC(YWJj)", true),
            ("a.yaml", "password: ENC(YWJj)hunter2", true),
            ("a.yaml", "password: ENC(YWJj) # password: hunter2", true),
        ] {
            let masking = ConfigMasking::built_in();
            assert_eq!(masking.finds_plaintext_secret(data_id, &version(text)), expected, "{text}");
            let added = masking.added_secrets(data_id, None, &version(text));
            assert_eq!(!added.is_empty(), expected, "{text}");
        }
        let hidden = ConfigMasking::Hidden(HiddenReason::Rule);
        assert!(hidden.finds_plaintext_secret("a", &version("anything")));
        assert!(!hidden.finds_plaintext_secret("a", &version("ENC(YWJj)\n")));
    }

    #[test]
    fn only_secret_that_old_version_lacks_is_added() {
        let cases: [(&str, &str, &str, &[&str]); 8] = [
            ("a.yaml", "password: one", "port: 80\npassword: one", &[]),
            ("a.yaml", "password: one", "db: {password: 'one'}", &[]),
            ("a.yaml", "password: one", "password: two", &["password"]),
            ("a.yaml", "user: root", "user: root\ndb.password: root", &["db.password"]),
            ("a.yaml", "url: mysql://u:one@a/shop", "url: mysql://u:one@b/shop", &[]),
            ("a.yaml", "url: mysql://u:one@a/shop", "url: mysql://u:two@a/shop", &["url"]),
            ("a.yaml", "a: 1", "a: 1 # password: one", &["a comment"]),
            ("notes", "password=one\n", "hello\npassword=one\r\npassword=two\n", &["line 3"]),
        ];
        for (data_id, old, new, expected) in cases {
            let masking = ConfigMasking::built_in();
            let added = masking.added_secrets(data_id, Some(&version(old)), &version(new));
            assert_eq!(added, expected, "{new}");
        }
    }
}
