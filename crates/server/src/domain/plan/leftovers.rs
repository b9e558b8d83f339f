//! Recognizes the text that a tool has left in place of a file's real content, in any format.

use crate::domain::config::masking::view::PLACEHOLDER;
use crate::domain::config::masking::write_check::find_placeholder;

/// The first line of a pointer, from Git LFS's specification.
const LFS_VERSION: &[u8] = b"version https://git-lfs.github.com/spec/";
/// The default length of Git's conflict markers. The attribute `conflict-marker-size` can raise it.
const MARKER_BYTES: usize = 7;

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum Leftover {
    #[error("the content has merge conflict markers; resolve the conflict")]
    ConflictMarkers,
    #[error("the content is a Git LFS pointer instead of the file; run `git lfs pull`")]
    LfsPointer,
    #[error(
        "the content is only a relative path, as Git writes for a symbolic link if core.symlinks is \
         false; check out the link, or copy its target"
    )]
    LinkPath,
    #[error(
        "the content has {PLACEHOLDER}, which stands for a hidden secret; edit the revealed content \
         instead of the masked view"
    )]
    MaskedPlaceholder,
}

impl Leftover {
    pub(super) const fn code(self) -> &'static str {
        match self {
            Self::ConflictMarkers => "conflict_markers",
            Self::LfsPointer => "lfs_pointer",
            Self::LinkPath => "link_path",
            Self::MaskedPlaceholder => "masked_placeholder",
        }
    }

    /// Returns the first leftover and its line. A path or a single marker can be ordinary text, unless the
    /// content `has_format`.
    pub(super) fn find(content: &[u8], has_format: bool) -> Option<(Self, usize)> {
        let content = content.strip_prefix("\u{feff}".as_bytes()).unwrap_or(content);
        if content.starts_with(LFS_VERSION) && lines(content).any(|it| it.starts_with(b"oid ")) {
            return Some((Self::LfsPointer, 1));
        }
        let is_word = || !content.iter().any(|it| it.is_ascii_whitespace() || b"=:".contains(it));
        if has_format && content.starts_with(b"../") && is_word() {
            return Some((Self::LinkPath, 1));
        }
        if let Some(line) = first_marker(content, has_format) {
            return Some((Self::ConflictMarkers, line));
        }
        let before = content.get(..find_placeholder(content)?)?;
        Some((Self::MaskedPlaceholder, lines(before).count()))
    }
}

fn lines(content: &[u8]) -> impl Iterator<Item = &[u8]> {
    content.split(|byte| *byte == b'\n')
}

/// The kinds of conflict markers, in their order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum MarkerKind {
    Ours,
    Separator,
    Theirs,
}

/// Returns the kind and the length of the marker that a line is.
fn marker(line: &[u8]) -> Option<(MarkerKind, usize)> {
    let first = *line.first()?;
    let length = line.iter().take_while(|it| **it == first).count();
    let label = line.trim_ascii_end().get(length..).filter(|_| length >= MARKER_BYTES)?;
    // A longer row without a label is a banner.
    let is_labeled = label.starts_with(b" ") || label.is_empty() && length == MARKER_BYTES;
    match first {
        b'<' if is_labeled => Some((MarkerKind::Ours, length)),
        b'=' if label.is_empty() => Some((MarkerKind::Separator, length)),
        b'>' if is_labeled => Some((MarkerKind::Theirs, length)),
        _ => None,
    }
}

/// Returns the line of the first conflict marker. In plain text it takes two kinds of markers, because
/// one alone can be a banner or the underline of a heading.
fn first_marker(content: &[u8], has_format: bool) -> Option<usize> {
    let markers = (1..).zip(lines(content)).filter_map(|(at, line)| Some((at, marker(line)?)));
    let mut previous: Option<(usize, MarkerKind, usize)> = None;
    for (line, (kind, length)) in markers {
        if let Some((first, earlier, earlier_length)) = previous
            && earlier < kind
            && earlier_length == length
        {
            return Some(first);
        }
        if has_format && kind != MarkerKind::Separator && length == MARKER_BYTES {
            return Some(line);
        }
        previous = Some((line, kind, length));
    }
    None
}

#[cfg(test)]
mod tests {
    use super::Leftover::{ConflictMarkers, LfsPointer, LinkPath, MaskedPlaceholder};
    use super::*;

    #[test]
    fn find_recognizes_leftovers_and_spares_similar_text() {
        let pointer = "version https://git-lfs.github.com/spec/v1\noid sha256:4d7a\nsize 12\n";
        for (content, expected) in [
            ("a=1\n<<<<<<< HEAD\nb=1\n=======\nb=2\n>>>>>>> main\n", Some((ConflictMarkers, 2))),
            ("<<<<<<< HEAD\r\nb=1\r\n=======\r\nb=2\r\n", Some((ConflictMarkers, 1))),
            ("b=1\n=======\nb=2\n>>>>>>> 1a2b3c (subject)\n", Some((ConflictMarkers, 2))),
            ("\u{feff}<<<<<<<\nb=1\n>>>>>>>\n", Some((ConflictMarkers, 1))),
            ("Welcome\n=======\nNotices\n=======\n", None),
            ("b=2\n>>>>>>> feature\n", Some((ConflictMarkers, 2))),
            ("<<<<<<<<<< HEAD\nb=1\n==========\nb=2\n", Some((ConflictMarkers, 1))),
            ("<<<<<<<<<<\n==========\n>>>>>>>>>>\n", None),
            ("help: |\n  <<<<<<< HEAD\n  =======\n  >>>>>>> main\n", None),
            (pointer, Some((LfsPointer, 1))),
            ("# version https://git-lfs.github.com/spec/v1\noid x\n", None),
            ("../../shared/db.yaml", Some((LinkPath, 1))),
            ("../a=b", None),
            ("a: 1\npassword: <quorate:masked>\n", Some((MaskedPlaceholder, 2))),
            ("<a>&lt;quorate:masked&gt;</a>", Some((MaskedPlaceholder, 1))),
            ("mode: quorate:masked\n", None),
        ] {
            assert_eq!(Leftover::find(content.as_bytes(), true), expected, "{content:?}");
        }
        for text in ["../logs", ">>>>>>> started\n<<<<<<< stopped\n"] {
            assert_eq!(Leftover::find(text.as_bytes(), false), None, "{text:?}");
        }
    }
}
