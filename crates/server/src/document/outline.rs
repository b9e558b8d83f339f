//! Locates the keys and values in a config's text.

use std::ops::Range;

use super::text::{LINE_BREAKS, after_blanks, before_blanks, line_end, slice};
use super::tree::{EntryShape, NodeIndex, SourceNode, SourceTree};

/// The position of a key and its value, or of a document.
#[derive(Default)]
pub(super) struct OutlineEntry {
    pub(super) path: String,
    pub(super) shape: EntryShape,
    /// From the start of the key to the end of the value.
    pub(super) span: Range<usize>,
    /// The value, without its anchor and its `body`.
    pub(super) value: Range<usize>,
    /// The lines of a YAML value below its key, from the line break before them.
    pub(super) body: Option<Range<usize>>,
    /// As in [`super::tree::NodeLayout`].
    pub(super) has_references: bool,
    pub(super) is_open_ended: bool,
    pub(super) children: Vec<Self>,
}

impl OutlineEntry {
    pub(super) fn new(path: String, shape: EntryShape, span: Range<usize>) -> Self {
        Self { path, shape, value: span.clone(), span, ..Self::default() }
    }

    pub(super) const fn is_mapping(&self) -> bool {
        matches!(self.shape, EntryShape::Lines | EntryShape::Braces)
    }
}

/// Returns the documents that are not empty. It recurses, so the nesting must have been checked.
pub(super) fn read(tree: &SourceTree<'_>, code: &str) -> Option<Vec<OutlineEntry>> {
    let roots = tree.documents.iter().filter(|it| tree.scalar(**it).is_none());
    roots.map(|it| entry(tree, code, *it, String::new())).collect()
}

fn entry(
    tree: &SourceTree<'_>,
    code: &str,
    index: NodeIndex,
    path: String,
) -> Option<OutlineEntry> {
    let (node, layout) = tree.nodes.get(index)?;
    let mut own = OutlineEntry {
        has_references: layout.has_references,
        is_open_ended: layout.is_open_ended,
        ..OutlineEntry::new(path, layout.shape, layout.span.clone())
    };
    let (SourceNode::Mapping(members), true) = (node, own.is_mapping()) else { return Some(own) };
    for &[key, value] in members.as_chunks().0 {
        let path = tree.format.child_path(&own.path, &tree.scalar(key)?.value);
        let key = &tree.nodes.get(key)?.1.span;
        let mut child = entry(tree, code, value, path)?;
        let start = after_blanks(code, key.end);
        let end = child.span.end;
        let is_below = slice(code, key.end..child.span.start).contains(LINE_BREAKS);
        if child.shape != EntryShape::Braces {
            child.body = (is_below && own.shape == EntryShape::Lines)
                .then(|| line_end(code, key.end)..line_end(code, end));
            let end = child.body.as_ref().map_or(end, |it| before_blanks(code, it.start));
            child.value = start.min(end)..end;
        }
        own.children.push(OutlineEntry { span: key.start..end, ..child });
    }
    Some(own)
}
