//! Content as a tree whose scalars keep their text and position. Nothing is converted to a number.

use std::borrow::Cow;
use std::collections::HashMap;
use std::ops::Range;

use super::error::UnreadableContent;
use super::findings::PitfallCounts;
use super::format::{DocumentFormat, quote};

/// Maximum number of nodes. The lines of a larger tree exceed the size of a view.
const MAX_NODES: usize = 1 << 19;

/// The index of a node in its tree.
pub(crate) type NodeIndex = usize;

pub(crate) struct SourceScalar<'a> {
    /// The text without quotes and escape sequences, in which secrets are recognized.
    pub(crate) value: Cow<'a, str>,
    /// The text that a view shows.
    pub(crate) written: Cow<'a, str>,
}

impl<'a> SourceScalar<'a> {
    pub(crate) const fn plain(text: &'a str) -> Self {
        Self { value: Cow::Borrowed(text), written: Cow::Borrowed(text) }
    }

    /// Returns a key of a format that has no merge keys.
    pub(super) fn name(value: impl Into<Cow<'a, str>>) -> Self {
        Self { value: value.into(), written: "".into() }
    }

    pub(super) fn is_merge_key(&self) -> bool {
        matches!(&*self.written, "<<" | "!!merge <<")
    }

    /// Returns a string, which keeps its quotes unless it means the same without them. One that
    /// spans lines is quoted as in JSON, because its source has indentation and can have a comment.
    pub(super) fn quoted(value: Cow<'a, str>, source: Option<&'a str>) -> Self {
        let source = source.filter(|it| !it.contains(['\n', '\r']));
        let has_escapes = source.is_some_and(|it| it.contains('\\'));
        let written = if has_escapes || needs_quotes(&value) {
            source.map_or_else(|| quote(&value).into(), Cow::Borrowed)
        } else {
            value.clone()
        };
        Self { value, written }
    }
}

/// Returns whether a string without quotes could be mistaken for another type or another string.
pub(crate) fn needs_quotes(text: &str) -> bool {
    const KEYWORDS: &str = "true false null ~ yes no on off y n inf nan .inf .nan << [] {}";
    let unsigned = text.trim_start_matches(['+', '-']);
    let is_number_or_date = unsigned.starts_with(|it: char| it.is_ascii_digit() || it == '.')
        && unsigned.matches('.').count() < 2
        && unsigned.chars().all(|it| it.is_ascii_hexdigit() || "._+-: xoTtZz".contains(it));
    is_number_or_date
        || text.is_empty()
        || text.trim() != text
        || text.starts_with(['"', '\'', '!'])
        || text.contains(char::is_control)
        || unsigned.len() <= "false".len()
            && KEYWORDS.split(' ').any(|it| it.eq_ignore_ascii_case(unsigned))
}

pub(super) enum SourceNode<'a> {
    Scalar(SourceScalar<'a>),
    List(Vec<NodeIndex>),
    /// Keys and values in turn, including repeated keys.
    Mapping(Vec<NodeIndex>),
    /// A YAML alias, with the ID of its anchor.
    Alias(usize),
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum EntryShape {
    /// A scalar or a list, which can be replaced without its key.
    #[default]
    Value,
    /// Lines that are copied with their key: an indexed property, or a TOML `[[table]]`.
    Statement,
    /// A mapping with one key per line.
    Lines,
    /// A mapping in braces.
    Braces,
}

/// The way in which a node is written.
#[derive(Default)]
pub(super) struct NodeLayout {
    /// The span of a key includes its separator, and the anchor of its value.
    pub(super) span: Range<usize>,
    pub(super) shape: EntryShape,
    /// Whether the node contains a YAML anchor or alias, and so is valid only in this text.
    pub(super) has_references: bool,
    /// Whether the node ends with a block scalar or a backslash that would absorb a following line.
    pub(super) is_open_ended: bool,
    /// Whether the node is a key without a separator, such as `b` in `{password: a,b}`.
    pub(super) is_bare: bool,
}

impl NodeLayout {
    pub(super) fn new(shape: EntryShape, span: Range<usize>) -> Self {
        Self { shape, span, ..Self::default() }
    }
}

impl From<Range<usize>> for NodeLayout {
    fn from(span: Range<usize>) -> Self {
        Self::new(EntryShape::Value, span)
    }
}

/// The nodes of all documents. They are in one list, so deep nesting needs no recursion.
pub(crate) struct SourceTree<'a> {
    pub(crate) format: DocumentFormat,
    pub(super) nodes: Vec<(SourceNode<'a>, NodeLayout)>,
    pub(super) documents: Vec<NodeIndex>,
    /// The YAML tags of collections.
    pub(super) tags: HashMap<NodeIndex, SourceScalar<'a>>,
    pub(crate) comments: Vec<Range<usize>>,
    pub(crate) pitfalls: PitfallCounts,
    anchors: HashMap<usize, NodeIndex>,
    /// The collections that the reader has started and not ended.
    open: Vec<NodeIndex>,
}

impl<'a> SourceTree<'a> {
    pub(super) fn new(format: DocumentFormat) -> Self {
        let (nodes, documents, tags, comments, pitfalls, anchors, open) = Default::default();
        Self { format, nodes, documents, tags, comments, pitfalls, anchors, open }
    }

    /// Returns the index of the node that an alias stands for, or else `index`.
    pub(super) fn resolve(&self, index: NodeIndex) -> NodeIndex {
        let Some((SourceNode::Alias(id), _)) = self.nodes.get(index) else { return index };
        self.anchors.get(id).copied().unwrap_or(index)
    }

    pub(super) fn node(&self, index: NodeIndex) -> Option<&SourceNode<'a>> {
        self.nodes.get(self.resolve(index)).map(|(node, _)| node)
    }

    pub(crate) fn scalar(&self, index: NodeIndex) -> Option<&SourceScalar<'a>> {
        if let SourceNode::Scalar(scalar) = self.node(index)? { Some(scalar) } else { None }
    }

    /// Returns whether a key has no separator, so that it is probably the rest of a value.
    pub(crate) fn is_bare(&self, key: NodeIndex) -> bool {
        self.nodes.get(key).is_some_and(|(_, it)| it.is_bare)
    }

    /// Returns whether a line of arbitrary text, such as a pasted password, was read as a key.
    pub(crate) fn has_bare_line(&self) -> bool {
        self.format.accepts_any_line() && self.nodes.iter().any(|(_, it)| it.is_bare)
    }

    /// Adds a node to the open collection. If the node is a collection, it becomes the open one.
    pub(super) fn add(
        &mut self,
        node: SourceNode<'a>,
        layout: NodeLayout,
    ) -> Result<(), UnreadableContent> {
        let index = self.nodes.len();
        if index == MAX_NODES {
            return Err(UnreadableContent::TooLarge);
        }
        match self.open.last().and_then(|parent| self.nodes.get_mut(*parent)) {
            Some((SourceNode::List(all) | SourceNode::Mapping(all), _)) => all.push(index),
            Some(_) | None => self.documents.push(index),
        }
        match &node {
            SourceNode::List(_) | SourceNode::Mapping(_) => self.open.push(index),
            // An alias inside its own anchor would make a cycle.
            SourceNode::Alias(id)
                if self.anchors.get(id).is_none_or(|it| self.open.contains(it)) =>
            {
                return Err(UnreadableContent::Malformed);
            }
            SourceNode::Alias(_) | SourceNode::Scalar(_) => {}
        }
        self.nodes.push((node, layout));
        Ok(())
    }

    /// Gives the next node a YAML anchor, and a tag if it is a collection.
    pub(super) fn label_next(&mut self, anchor: Option<usize>, tag: Option<String>) {
        let index = self.nodes.len();
        self.anchors.extend(anchor.map(|id| (id, index)));
        let tag = tag.map(|it| SourceScalar { value: it.clone().into(), written: it.into() });
        self.tags.extend(tag.map(|it| (index, it)));
    }

    /// Ends the open collection at a byte offset, and returns its layout.
    pub(super) fn close(&mut self, end: usize) -> Option<&mut NodeLayout> {
        let is_open_ended = self.nodes.last()?.1.is_open_ended;
        let (_, layout) = self.nodes.get_mut(self.open.pop()?)?;
        layout.span = layout.span.start.min(end)..end;
        layout.is_open_ended = is_open_ended;
        Some(layout)
    }
}
