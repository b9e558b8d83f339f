//! Line and column positions as editors count them. A line ends with `\n`, `\r\n` or `\r`.

/// Returns each line without its line ending, and its byte offset.
pub(crate) fn lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let lines =
        text.split('\n').flat_map(|line| line.strip_suffix('\r').unwrap_or(line).split('\r'));
    lines.map(|line| (line.as_ptr().addr() - text.as_ptr().addr(), line))
}

/// Counts the line endings in `text`, which must not end between `\r` and `\n`.
pub(crate) fn count_line_endings(text: &[u8]) -> usize {
    let count = text.iter().filter(|b| is_line_ending(b)).count();
    count - text.windows(2).filter(|pair| *pair == b"\r\n").count()
}

/// Returns whether a byte is part of a line ending.
pub(crate) const fn is_line_ending(b: &u8) -> bool {
    matches!(b, b'\r' | b'\n')
}

/// Converts a byte offset to a line and column, both starting at 1. Columns are in UTF-16 code
/// units. An offset past the end is clamped.
pub(crate) fn line_and_column(text: &str, offset: usize) -> (usize, usize) {
    let offset = (0..=offset.min(text.len())).rev().find(|at| text.is_char_boundary(*at));
    let mut head = text.get(..offset.unwrap_or_default()).unwrap_or_default();
    // An offset inside `\r\n` counts as the position before it.
    if text.get(head.len()..).is_some_and(|rest| rest.starts_with('\n')) {
        head = head.strip_suffix('\r').unwrap_or(head);
    }
    let start = head.bytes().rposition(|offset| is_line_ending(&offset)).map_or(0, |at| at + 1);
    let column = head.get(start..).unwrap_or_default().encode_utf16().count() + 1;
    (count_line_endings(head.as_bytes()) + 1, column)
}

/// Converts a zero-based line and character index to a byte offset.
pub(crate) fn byte_offset(text: &str, line: usize, character: usize) -> usize {
    let mut starts =
        std::iter::once(0).chain(text.match_indices(['\r', '\n']).filter_map(|(at, end)| {
            let is_first_of_two = end == "\r" && text.get(at + 1..)?.starts_with('\n');
            (!is_first_of_two).then_some(at + 1)
        }));
    let start = starts.nth(line).unwrap_or(text.len());
    let rest = text.get(start..).unwrap_or_default();
    start + rest.char_indices().nth(character).map_or(rest.len(), |(at, _)| at)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_match_editor_conventions() {
        let text = "a\r\n\u{1f600}b\rc\n\nd";
        for (at, line, column) in [
            (0, 1, 1),
            (1, 1, 2),
            (2, 1, 2),
            (3, 2, 1),
            (5, 2, 1),
            (7, 2, 3),
            (9, 3, 1),
            (11, 4, 1),
            (12, 5, 1),
            (13, 5, 2),
            (99, 5, 2),
        ] {
            assert_eq!(line_and_column(text, at), (line, column), "{at}");
        }
        for (line, character, at) in
            [(0, 0, 0), (1, 1, 7), (2, 0, 9), (4, 0, 12), (4, 9, 13), (9, 0, 13)]
        {
            assert_eq!(byte_offset(text, line, character), at, "{line} {character}");
        }
    }
}
