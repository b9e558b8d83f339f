//! Finds the profile conditions with which Spring Boot does not start, while content is read.

use super::findings::Findings;
use super::format::list_name;
use super::pitfall::Pitfall;
use super::tree::SourceNode;

/// The size of the longest expression that is checked, which bounds its open parentheses.
const MAX_EXPRESSION_BYTES: usize = 4096;

/// The place of a value on the way to a key that limits a document to a profile.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum ConditionPath {
    Root,
    Spring,
    /// `spring.profiles`.
    OldKey,
    Config,
    Activate,
    /// `spring.config.activate.on-profile`: a list, or expressions with commas between them.
    OnProfile,
    /// One item of that list.
    Expression,
    #[default]
    Other,
}

impl ConditionPath {
    /// Returns the place of the value of a key, which may have dots and an index.
    pub(super) fn child(self, key: &str) -> Self {
        if self == Self::Other { self } else { key.split('.').fold(self, Self::segment) }
    }

    fn segment(self, segment: &str) -> Self {
        let list = list_name(segment);
        let letters = list.unwrap_or(segment).bytes().filter(|it| !matches!(it, b'-' | b'_'));
        let is = |name: &str| letters.clone().map(|it| it.to_ascii_lowercase()).eq(name.bytes());
        match (self, list) {
            (Self::Root, None) if is("spring") => Self::Spring,
            (Self::Spring, _) if is("profiles") => Self::OldKey,
            (Self::Spring, None) if is("config") => Self::Config,
            (Self::Config, None) if is("activate") => Self::Activate,
            (Self::Activate, None) if is("onprofile") => Self::OnProfile,
            (Self::Activate, Some(_)) if is("onprofile") => Self::Expression,
            _ => Self::Other,
        }
    }

    /// Returns the place of a list's item.
    pub(super) const fn item(self) -> Self {
        if matches!(self, Self::OnProfile) { Self::Expression } else { Self::Other }
    }

    /// Checks the value at this place. `key_at` and `at` are the offsets of its key and of itself.
    pub(super) fn check(
        self,
        value: &SourceNode<'_>,
        key_at: usize,
        at: usize,
        findings: &mut Findings,
    ) {
        let has_malformed = match (self, value) {
            // One warning is enough, and many would hide those that `strict` rejects.
            (Self::OldKey, SourceNode::Scalar(_) | SourceNode::List(_))
                if !findings.counts.contains_key(&Pitfall::OldProfileKey) =>
            {
                return findings.add(key_at, Pitfall::OldProfileKey);
            }
            (Self::OnProfile, SourceNode::Scalar(it)) => it.value.split(',').any(is_malformed),
            (Self::Expression, SourceNode::Scalar(it)) => is_malformed(&it.value),
            _ => false,
        };
        findings.add(at, has_malformed.then_some(Pitfall::ProfileExpression));
    }
}

/// An expression, or its part inside one pair of parentheses.
#[derive(Default)]
struct ExpressionLevel {
    operator: Option<char>,
    /// Whether it has a profile name, and does not end with `!`.
    is_complete: bool,
}

/// Returns whether Spring Framework 6.2 rejects an expression, because one level has both `&` and
/// `|`, or lacks a name. It tolerates unbalanced parentheses and a trailing `&` or `|`.
fn is_malformed(expression: &str) -> bool {
    // An empty condition is no condition, and the value of a placeholder is unknown.
    if expression.trim().is_empty()
        || expression.contains("${")
        || expression.len() > MAX_EXPRESSION_BYTES
    {
        return false;
    }
    let mut outer = Vec::new();
    let mut level = ExpressionLevel::default();
    for character in expression.chars().filter(|it| !it.is_ascii_whitespace()) {
        match character {
            '(' => outer.push(std::mem::take(&mut level)),
            ')' if !level.is_complete => return true,
            ')' => level = ExpressionLevel { is_complete: true, ..outer.pop().unwrap_or_default() },
            '&' | '|' => {
                if *level.operator.get_or_insert(character) != character {
                    return true;
                }
            }
            _ => level.is_complete = character != '!',
        }
    }
    !level.is_complete
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expression_is_malformed_only_if_spring_rejects_it() {
        for text in ["a & b | c", "!a | b & c", "x & (a | b & c)", "()", "!", "a & !", "&", "a & ("]
        {
            assert!(is_malformed(text), "{text}");
        }
        for text in
            ["", "a", "!a & !b & c", "(a & b) | c", "a & !(b | c)", "(a", "a)", "a &", "${p:a&b|c}"]
        {
            assert!(!is_malformed(text), "{text}");
        }
    }
}
