//! Glob patterns in which `*` matches any characters. Permissions, claim mappings, searches and fuzzy
//! watches all use this matcher.

/// Returns whether a pattern matches a string. Each literal piece is searched once, left to right,
/// so matching never backtracks.
pub fn matches(pattern: &str, text: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else { return pattern == text };
    let Some(mut rest_of_text) = text.strip_prefix(first) else { return false };
    let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));
    for piece in middle.split('*').filter(|piece| !piece.is_empty()) {
        match rest_of_text.find(piece) {
            Some(at) => rest_of_text = rest_of_text.get(at + piece.len()..).unwrap_or_default(),
            None => return false,
        }
    }
    rest_of_text.ends_with(last)
}

/// Returns whether some string matches both patterns.
pub(crate) fn overlap(one: &str, other: &str) -> bool {
    fn ends(pattern: &str) -> Option<(&str, &str)> {
        Some((pattern.split_once('*')?.0, pattern.rsplit_once('*')?.1))
    }
    let (Some((start, end)), Some((other_start, other_end))) = (ends(one), ends(other)) else {
        return matches(one, other) || matches(other, one);
    };
    // Each pattern's wildcard can match the middle of the other pattern.
    (start.starts_with(other_start) || other_start.starts_with(start))
        && (end.ends_with(other_end) || other_end.ends_with(end))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::{RngAlgorithm, TestRng, TestRunner};
    use regex::Regex;

    use super::*;

    #[test]
    fn matching_agrees_with_regex() {
        let config = ProptestConfig { cases: 500, failure_persistence: None, ..Default::default() };
        let rng = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
        // A small alphabet makes matches and overlapping pieces frequent.
        let inputs = ("[aa测.**]{0,6}", prop::collection::vec("[a测.*\n]{0,6}", 50));
        let result = TestRunner::new_with_rng(config, rng).run(&inputs, |(pattern, texts)| {
            let pieces: Vec<_> = pattern.split('*').map(regex::escape).collect();
            let regex = Regex::new(&format!("(?s)^{}$", pieces.join(".*"))).unwrap();
            for text in texts {
                prop_assert_eq!(matches(&pattern, &text), regex.is_match(&text), "{:?}", text);
            }
            Ok(())
        });
        result.unwrap();
    }

    #[test]
    fn patterns_overlap_if_one_string_matches_both() {
        for (one, other, expected) in [
            ("a", "a", true),
            ("a", "b", false),
            ("a*", "ab", true),
            ("a*a", "a", false),
            ("app-*", "*.yml", true),
            ("a*x*", "ab*y*", true),
            ("a*", "b*", false),
            ("*.json", "*.yml", false),
        ] {
            assert_eq!([overlap(one, other), overlap(other, one)], [expected; 2], "{one} {other}");
        }
    }

    /// A backtracking matcher would not finish on this input.
    #[test]
    fn matching_finishes_with_many_wildcards() {
        let pattern = "*a".repeat(10_000) + "*b";
        let text = "a".repeat(1_000_000);
        assert!(!matches(&pattern, &text));
        assert!(matches(&pattern, &(text + "b")));
    }

    #[test]
    fn wildcard_matches_any_characters() {
        for (pattern, text, expected) in [
            ("abc", "abc", true),
            ("abc", "abcd", false),
            ("a*", "abc", true),
            ("*c", "abc", true),
            ("*b*", "abc", true),
            ("a*c", "ac", true),
            ("a*a", "a", false),
            ("*ab*bc*", "abbc", true),
            ("*ab*bc*", "abc", false),
            ("*", "", true),
            ("**", "x", true),
            ("%", "x", false),
            ("*测*", "a测b", true),
        ] {
            assert_eq!(matches(pattern, text), expected, "{pattern} {text}");
        }
    }
}
