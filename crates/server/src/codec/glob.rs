//! Glob patterns in which `*` matches any characters.

/// Returns whether a pattern matches a string. Each literal piece is searched once, left to right,
/// so matching never backtracks.
pub(crate) fn matches(pattern: &str, text: &str) -> bool {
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

#[cfg(test)]
mod tests {
    use super::*;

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
