//! Syntax error messages without the config's values.
//!
//! Parsers quote the text that they reject. That text is often a password with a special character in it, and
//! clients write the errors that they receive to their logs. Positions and key names are kept.

use std::borrow::Cow;

use serde_saphyr::{Error, MessageFormatter, UserMessageFormatter};
use xml::reader::ErrorKind;

/// Prefixes of the XML parser's messages, and their replacements. The first match applies.
const XML_MESSAGES: &[(&str, &str)] = &[
    ("Unexpected end of stream: no root", "no root element"),
    ("Unexpected end of stream", "unexpected end of document"),
    ("Unexpected closing tag", "closing tag does not match the opening tag"),
    ("Unexpected characters outside", "text outside the root element"),
    ("Unexpected entity", "undefined entity; write a literal & as &amp;"),
    ("Undefined entity", "undefined entity; write a literal & as &amp;"),
    ("Unexpected token inside entity", "malformed entity; write a literal & as &amp;"),
    ("Encountered empty entity", "malformed entity; write a literal & as &amp;"),
    ("Invalid numeric entity", "invalid character reference"),
    ("Invalid character", "invalid character"),
    ("Unexpected token inside opening tag", "malformed opening tag"),
    ("Unexpected token inside closing tag", "malformed closing tag"),
    ("Unexpected token inside qualified name", "invalid element or attribute name"),
    ("Qualified name is invalid", "invalid element or attribute name"),
    ("Unexpected token", "unexpected token"),
    ("'<' is not allowed", "'<' is not allowed in an attribute value"),
    ("Attribute '", "duplicate attribute"),
    ("Attribute ", "undeclared namespace prefix"),
    ("Element ", "undeclared namespace prefix"),
    ("Unclosed <![CDATA[", "unclosed CDATA section"),
    ("Invalid processing instruction", "the XML declaration must be at the start of the document"),
    ("Invalid XML version", "invalid XML version"),
    ("Unsupported encoding", "unsupported encoding"),
    ("This document is larger", "document is too large or too complex"),
];

/// Describes an XML error with a fixed message that quotes nothing from the document.
pub(super) fn xml(error: &xml::reader::Error) -> &'static str {
    let ErrorKind::Syntax(message) = error.kind() else {
        let is_truncated = matches!(error.kind(), ErrorKind::UnexpectedEof);
        return if is_truncated { "unexpected end of document" } else { "invalid encoding" };
    };
    let known = XML_MESSAGES.iter().find(|(prefix, _)| message.starts_with(prefix));
    known.map_or("syntax error", |(_, replacement)| replacement)
}

/// Returns a TOML error message that quotes no config value. The TOML parser's own messages are
/// safe. Serde's are replaced, because they quote an integer that does not fit in 64 bits.
pub(super) fn toml(message: &str) -> &str {
    let is_from_serde = message.starts_with("invalid type") || message.starts_with("invalid value");
    if is_from_serde { "value out of range" } else { message }
}

/// A YAML error formatter that keeps only the library's messages that are known to quote no value.
pub(super) struct YamlFormatter;

impl MessageFormatter for YamlFormatter {
    fn format_message<'a>(&self, error: &'a Error) -> Cow<'a, str> {
        let is_safe = matches!(
            error,
            Error::ExternalMessage { .. }
                | Error::Eof { .. }
                | Error::Unexpected { .. }
                | Error::DuplicateMappingKey { .. }
                | Error::UnknownAnchor { .. }
                | Error::MergeValueNotMapOrSeqOfMaps { .. }
                | Error::InvalidScalar { .. }
                | Error::InvalidBinaryBase64 { .. }
                | Error::BinaryNotUtf8 { .. }
                | Error::NullIntoString { .. }
                | Error::FoldedBlockScalarMustIndentContent { .. }
                | Error::IndentationError { .. }
                | Error::ContainerEndMismatch { .. }
                | Error::RecursiveReferencesRequireWeakTypes { .. }
                | Error::Budget { .. }
                | Error::AliasReplayLimitExceeded { .. }
                | Error::AliasExpansionLimitExceeded { .. }
                | Error::AliasReplayStackDepthExceeded { .. }
        );
        if !is_safe {
            return Cow::Borrowed("unsupported value or tag");
        }
        let message = UserMessageFormatter.format_message(error);
        // Replace the YAML scanner's message for an unquoted value that starts with a reserved
        // character. It quotes that character, which is part of the value.
        if message.starts_with("unexpected character") {
            return Cow::Borrowed("unexpected character; quote the value");
        }
        message
    }
}

#[cfg(test)]
mod tests {
    use quorate_core::content::ContentType;
    use quorate_core::key::GroupKey;

    use super::super::{LARGE_MEMORY, ValidationRules};

    const SECRET: &str = "hunter2";

    fn error(rules: &str, kind: &str, content: &str) -> Option<String> {
        let key = GroupKey::parse("", "G", "d").unwrap();
        let rules = ValidationRules::read(rules.as_bytes(), LARGE_MEMORY).unwrap();
        rules
            .check(&key, ContentType::parse_or_text(kind), content.as_bytes(), LARGE_MEMORY)
            .err()
            .map(|error| error.to_string())
    }

    #[test]
    fn schema_error_names_path_without_value() {
        for constraint in [
            r#"{"type": "integer"}"#,
            r#"{"minLength": 20}"#,
            r#"{"pattern": "^x"}"#,
            r#"{"enum": ["a"]}"#,
            r#"{"not": {}}"#,
            r#"{"anyOf": [{"type": "null"}]}"#,
            "false",
        ] {
            let schema = format!(r#"{{"properties": {{"password": {constraint}}}}}"#);
            let rules = format!(r#"{{"schemas": [{{"dataId": "d", "schema": {schema}}}]}}"#);
            let text = error(&rules, "yaml", &format!("password: {SECRET}")).unwrap();
            assert!(text.contains("/password: ") && !text.contains(SECRET), "{text}");
        }
    }

    /// Surrounds a secret with every pair of special characters, and checks that no error quotes
    /// it.
    #[test]
    fn syntax_error_omits_value() {
        let well_formed = r#"{"wellFormed": ["json", "yaml", "toml", "xml", "properties"]}"#;
        let schema = r#"{"schemas": [{"dataId": "d", "schema": true}]}"#;
        let mut affixes: Vec<String> =
            (' '..='~').filter(|it| !it.is_alphanumeric()).map(String::from).collect();
        let longer = [
            "",
            "!!int ",
            "!!float ",
            "!!binary ",
            "!!null ",
            "&#",
            "</",
            "<?",
            "<!",
            "\\u",
            ":a/>",
        ];
        affixes.extend(longer.map(String::from));
        for (rules, kind, template) in [
            (well_formed, "json", "{\"password\": VALUE}"),
            (well_formed, "yaml", "password: VALUE\n"),
            (schema, "yaml", "password: VALUE\n"),
            (well_formed, "toml", "password = VALUE\n"),
            (well_formed, "xml", "<password>VALUE</password>"),
            (well_formed, "xml", "<db password='VALUE'/>"),
            (well_formed, "properties", "password=VALUE"),
        ] {
            let mut rejected = 0;
            for before in &affixes {
                for after in &affixes {
                    let content = template.replace("VALUE", &format!("{before}{SECRET}{after}"));
                    let Some(text) = error(rules, kind, &content) else { continue };
                    assert!(!text.contains(SECRET), "{content}: {text}");
                    rejected += 1;
                }
            }
            assert!(rejected > 0, "{template}");
        }
        let pin = "123456789012345678901234567890";
        let text = error(well_formed, "toml", &format!("pin = {pin}")).unwrap();
        assert_eq!(text, "invalid TOML: value out of range at line 1, column 7");
    }
}
