//! Glob patterns in which `*` matches any characters.

/// Returns whether a pattern matches a string. Each literal piece is searched once, left to right,
/// so matching never backtracks.
pub(crate) fn covers(pattern: &str, text: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else { return pattern == text };
    let Some(mut left) = text.strip_prefix(first) else { return false };
    let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));
    for piece in middle.split('*').filter(|piece| !piece.is_empty()) {
        match left.find(piece) {
            Some(at) => left = left.get(at + piece.len()..).unwrap_or_default(),
            None => return false,
        }
    }
    left.ends_with(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stars_stand_for_any_characters() {
        for (pattern, text, want) in [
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
            assert_eq!(covers(pattern, text), want, "{pattern} {text}");
        }
    }
}
