//! Changes the bytes of a document without changing its values.

use super::flat::FlatContent;
use super::format::DocumentFormat;
use super::readers;

/// Returns the content with one more line break at its end, if it parses to the same values.
pub(crate) fn with_final_newline(format: DocumentFormat, content: &[u8]) -> Option<Vec<u8>> {
    let values = |content: &[u8]| -> Option<Vec<_>> {
        let tree = readers::tree(Some(format), content).ok()?;
        let flat = FlatContent::new(&tree).ok()?;
        Some(flat.values.into_iter().map(|it| (it.path, it.scalar.value.to_string())).collect())
    };
    let before = values(content)?;
    // Parsers disagree on whether a block scalar that ends the text has a final line break.
    if !content.ends_with(b"\n") && before.last().is_some_and(|it| it.1.ends_with('\n')) {
        return None;
    }
    let newline = if content.ends_with(b"\r\n") { "\r\n" } else { "\n" };
    Some([content, newline.as_bytes()].concat()).filter(|after| values(after) == Some(before))
}

/// Returns whether `padded` is `content` after one or more calls of `with_final_newline`. Both must
/// have LF line endings.
pub fn is_padded(format: DocumentFormat, content: &str, padded: &str) -> bool {
    let added = padded.strip_prefix(content).unwrap_or_default();
    !added.is_empty()
        && added.bytes().all(|byte| byte == b'\n')
        && with_final_newline(format, content.as_bytes()).is_some()
}

#[cfg(test)]
mod tests {
    use super::DocumentFormat::{Json, Properties, Toml, Yaml};
    use super::*;

    #[test]
    fn newline_is_added_only_if_values_stay_equal() {
        for (format, text, is_added) in [
            (Yaml, "a: 1", true),
            (Yaml, "a: |\n  x\n", true),
            (Properties, "a=1\r\n", true),
            (Json, "[1]", true),
            (Toml, "a = 1", true),
            (Yaml, "a: |+\n  x\n", false),
            (Yaml, "a: |\n  x", false),
            (Yaml, "token", false),
            (Json, "{", false),
        ] {
            assert_eq!(with_final_newline(format, text.as_bytes()).is_some(), is_added, "{text:?}");
        }
    }
}
