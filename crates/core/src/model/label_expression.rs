//! Label expressions, which select gRPC clients by their connection labels.
//!
//! The syntax is that of Nacos's `tagv2` gray rules (`MultiTagMatchGrayRule`). For example,
//! `zone=a,b&&canary=yes||AppName=orders` selects the canaries in zone `a` or `b`, and all clients
//! of the application `orders`. `&&` binds more tightly than `||`, and there are no parentheses.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::client_labels::ClientLabels;

/// Maximum length of a label expression.
pub const MAX_EXPRESSION_BYTES: usize = 1024;

/// The reason a label expression is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LabelExpressionError {
    /// The expression has this many bytes, which exceeds the limit.
    #[error("label expression has {0} bytes; the maximum is {MAX_EXPRESSION_BYTES}")]
    TooLong(usize),
    /// This condition lacks its name, its `=` or a value.
    #[error(
        "label condition {0:?} is incomplete; write NAME=VALUE, as in zone=a,b&&canary=yes||AppName=orders"
    )]
    Incomplete(String),
    /// A name or value contains a character that the syntax does not allow.
    #[error(
        "label condition {condition:?} contains {character:?}; use letters, digits and -_:. in names and values, and join conditions with && or ||"
    )]
    Character {
        /// The invalid condition.
        condition: String,
        /// Its first invalid character.
        character: char,
    },
    /// This name appears twice among conditions joined by `&&`.
    #[error(
        "label {0:?} appears twice in conditions joined by &&; write {0}=a,b to accept either value"
    )]
    Repeated(String),
}

/// A valid label expression, without whitespace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct LabelExpression(Box<str>);

impl LabelExpression {
    /// Parses an expression. Whitespace around names and values is ignored.
    ///
    /// # Errors
    /// Returns the first violation of the syntax or of the length limit.
    pub fn parse(text: &str) -> Result<Self, LabelExpressionError> {
        if text.len() > MAX_EXPRESSION_BYTES {
            return Err(LabelExpressionError::TooLong(text.len()));
        }
        for alternative in text.split("||") {
            let mut names = Vec::new();
            for condition in alternative.split("&&") {
                let name = check_condition(condition.trim_ascii())?;
                if names.contains(&name) {
                    return Err(LabelExpressionError::Repeated(name.to_owned()));
                }
                names.push(name);
            }
        }
        Ok(Self(text.split_ascii_whitespace().collect()))
    }

    /// Returns the expression without whitespace.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns whether the expression selects a client. It never selects an HTTP client.
    #[must_use]
    pub fn matches(&self, client: &ClientLabels) -> bool {
        let holds = |condition: &str| {
            condition.split_once('=').is_some_and(|(name, values)| {
                let actual = client.connection_label(name);
                actual.is_some_and(|actual| match name {
                    "ClientIp" => crate::ip::is_listed(values, actual),
                    _ => values.split(',').any(|value| value == actual),
                })
            })
        };
        self.0.split("||").any(|alternative| alternative.split("&&").all(holds))
    }
}

/// Validates one `name=value,value` condition and returns its name.
fn check_condition(condition: &str) -> Result<&str, LabelExpressionError> {
    let incomplete = || LabelExpressionError::Incomplete(condition.to_owned());
    let (name, values) = condition.split_once('=').ok_or_else(incomplete)?;
    let is_allowed = |it: &char| it.is_ascii_alphanumeric() || "-_:.".contains(*it);
    for word in std::iter::once(name).chain(values.split(',')).map(str::trim_ascii) {
        if word.is_empty() {
            return Err(incomplete());
        }
        if let Some(character) = word.chars().find(|it| !is_allowed(it)) {
            let condition = condition.to_owned();
            return Err(LabelExpressionError::Character { condition, character });
        }
    }
    Ok(name.trim_ascii())
}

impl fmt::Display for LabelExpression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl FromStr for LabelExpression {
    type Err = LabelExpressionError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::parse(text)
    }
}

impl TryFrom<String> for LabelExpression {
    type Error = LabelExpressionError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        Self::parse(&text)
    }
}

impl From<LabelExpression> for String {
    fn from(expression: LabelExpression) -> Self {
        expression.0.into()
    }
}

/// Fuzzing entry point. Checks that a valid expression parses to itself, selects a gRPC client that
/// has the labels of its first alternative, and selects no HTTP client.
#[doc(hidden)]
pub fn fuzz_expression(bytes: &[u8]) {
    let Ok(expression) = LabelExpression::parse(&String::from_utf8_lossy(bytes)) else { return };
    assert_eq!(LabelExpression::parse(expression.as_str()).as_ref(), Ok(&expression));
    let first = expression.as_str().split("||").next().unwrap_or_default();
    let mut sent = Vec::new();
    for (name, values) in first.split("&&").filter_map(|condition| condition.split_once('=')) {
        if ["AppName", "ClientVersion", "ClientIp"].contains(&name) {
            return;
        }
        sent.push((format!("app_{name}"), values.split(',').next().unwrap_or_default().to_owned()));
    }
    let http = ClientLabels::new("127.0.0.1", "");
    assert!(!expression.matches(&http), "{expression} selects an HTTP client");
    assert!(expression.matches(&http.with_connection("", &sent)), "{expression} misses {sent:?}");
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    fn client<'a>(labels: impl IntoIterator<Item = (&'a str, &'a str)>) -> ClientLabels {
        let sent = labels.into_iter().map(|(name, value)| (format!("app_{name}"), value.into()));
        let sent: Vec<(String, String)> = sent.collect();
        ClientLabels::new("10.0.0.1", "").with_app("shop").with_connection("Go:v2", &sent)
    }

    #[test]
    fn expression_binds_and_more_tightly_than_or() {
        let expression = LabelExpression::parse(" zone = a, b && canary=yes || tier=web ").unwrap();
        assert_eq!(expression.as_str(), "zone=a,b&&canary=yes||tier=web");
        assert!(expression.matches(&client([("zone", "b"), ("canary", "yes")])));
        assert!(expression.matches(&client([("tier", "web")])));
        assert!(!expression.matches(&client([("zone", "a")])));
        assert!(!expression.matches(&client([("zone", "a,b"), ("canary", "yes")])));
        assert!(!expression.matches(&client([("zone", "A"), ("canary", "yes")])));
    }

    #[test]
    fn expression_ignores_app_name_of_http_client() {
        let expression = LabelExpression::parse("AppName=shop").unwrap();
        assert!(expression.matches(&client([])));
        assert!(!expression.matches(&ClientLabels::new("10.0.0.1", "").with_app("shop")));
    }

    #[test]
    fn parse_names_the_invalid_part() {
        let long = format!("a={}", "b".repeat(MAX_EXPRESSION_BYTES - 1));
        for (text, expected) in [
            ("", "\"\" is incomplete"),
            ("zone", "\"zone\" is incomplete"),
            ("zone=a,", "\"zone=a,\" is incomplete"),
            ("=a", "\"=a\" is incomplete"),
            ("zone=a||", "\"\" is incomplete"),
            ("zone=a&b=c", "contains '&'"),
            ("zone!=a", "contains '!'"),
            ("zone==a", "contains '='"),
            ("(zone=a)", "contains '('"),
            ("zone=a b", "contains ' '"),
            ("zone=测", "contains '测'"),
            ("zone=a&& zone=b", "\"zone\" appears twice"),
            (long.as_str(), "has 1025 bytes"),
        ] {
            let error = LabelExpression::parse(text).unwrap_err().to_string();
            assert!(error.contains(expected), "{text}: {error}");
        }
        assert!(LabelExpression::parse("zone=a||zone=b").is_ok());
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn parse_survives_arbitrary_text(text in "([ab ]{1,2}[=&|,\\x00é]{1,2}){0,6}[ab]") {
            fuzz_expression(text.as_bytes());
        }

        #[test]
        fn expression_agrees_with_its_syntax_tree(
            tree in vec(btree_map("[a-c]", vec("[x-z]", 1..3), 1..3), 1..4),
            labels in btree_map("[a-c]", "[x-z]", 0..4),
            space in " ?",
        ) {
            let alternatives = tree.iter().map(|conditions| {
                let conditions = conditions.iter().map(|(name, values)| {
                    format!("{space}{name}{space}={}{space}", values.join(&format!(",{space}")))
                });
                conditions.collect::<Vec<_>>().join("&&")
            });
            let text = alternatives.collect::<Vec<_>>().join("||");
            fuzz_expression(text.as_bytes());
            let expected = tree.iter().any(|conditions| {
                conditions.iter().all(|(name, values)| labels.get(name).is_some_and(|it| values.contains(it)))
            });
            let client = client(labels.iter().map(|(name, value)| (name.as_str(), value.as_str())));
            prop_assert_eq!(LabelExpression::parse(&text).unwrap().matches(&client), expected);
        }
    }
}
