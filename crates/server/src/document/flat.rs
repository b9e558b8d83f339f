//! Turns a tree into a list of paths and values, so that every rule applies equally to all formats.

use std::collections::HashMap;

use super::error::UnreadableContent;
use super::tree::{NodeIndex, SourceNode, SourceScalar, SourceTree};

/// Maximum size of all paths and values. Every line repeats its path, so a view can be far larger
/// than its content.
const MAX_VIEW_BYTES: usize = 16 << 20;
/// The bytes that each node and each line counts in addition to its text.
const OVERHEAD_BYTES: usize = 72;
/// Maximum nesting, including that from aliases and merge keys.
const MAX_DEPTH: usize = 256;

static EMPTY_LIST: SourceScalar<'static> = SourceScalar::plain("[]");
static EMPTY_MAPPING: SourceScalar<'static> = SourceScalar::plain("{}");

/// A scalar, an empty collection or the tag of a collection.
pub(crate) struct FlatValue<'a> {
    /// The number of the document.
    pub(crate) document: usize,
    pub(crate) path: String,
    /// The index of the last key of the path in [`FlatContent::keys`].
    pub(crate) key: Option<usize>,
    pub(crate) node: NodeIndex,
    pub(crate) scalar: &'a SourceScalar<'a>,
}

/// A mapping key in a path.
pub(crate) struct FlatKey<'a> {
    /// The index of the previous key of the path.
    pub(crate) parent: Option<usize>,
    /// The offset of the key in the path.
    pub(crate) offset: usize,
    pub(crate) node: NodeIndex,
    pub(crate) name: &'a str,
    pub(crate) value: NodeIndex,
}

struct MappingField<'a> {
    key: NodeIndex,
    name: &'a str,
    value: NodeIndex,
}

#[derive(Default)]
struct MappingFields<'a> {
    fields: Vec<MappingField<'a>>,
    /// The names before the last merge key, with the position of each merged field that can still be
    /// overridden.
    known: HashMap<&'a str, Option<usize>>,
    /// The number of fields that `known` has seen.
    indexed: usize,
}

impl<'a> MappingFields<'a> {
    fn add(&mut self, field: MappingField<'a>) {
        let merged = self.known.get_mut(field.name).and_then(Option::take);
        match merged.and_then(|at| self.fields.get_mut(at)) {
            Some(merged) => *merged = field,
            None => self.fields.push(field),
        }
    }

    fn merge(&mut self, mut fields: Vec<MappingField<'a>>) {
        self.known.extend(self.fields.iter().skip(self.indexed).map(|it| (it.name, None)));
        fields.retain(|it| !self.known.contains_key(it.name));
        self.known
            .extend(fields.iter().zip(self.fields.len()..).map(|(it, at)| (it.name, Some(at))));
        self.fields.extend(fields);
        self.indexed = self.fields.len();
    }
}

/// The values of a tree in source order, with aliases and merge keys expanded.
pub(crate) struct FlatContent<'a> {
    pub(crate) values: Vec<FlatValue<'a>>,
    pub(crate) keys: Vec<FlatKey<'a>>,
    pub(crate) tree: &'a SourceTree<'a>,
    document: usize,
    bytes: usize,
}

impl<'a> FlatContent<'a> {
    pub(crate) fn new(tree: &'a SourceTree<'a>) -> Result<Self, UnreadableContent> {
        let mut flat = Self { values: Vec::new(), keys: Vec::new(), tree, document: 0, bytes: 0 };
        for root in &tree.documents {
            match flat.node(*root, 0)? {
                SourceNode::Scalar(it) if matches!(&*it.written, "" | "~" | "null") => continue,
                // Plain text is valid YAML, but has no property name to match against the rules.
                SourceNode::Scalar(_) | SourceNode::Alias(_) => {
                    return Err(UnreadableContent::Malformed);
                }
                SourceNode::List(_) | SourceNode::Mapping(_) => flat.add("", None, *root, 0)?,
            }
            flat.document += 1;
        }
        Ok(flat)
    }

    /// Returns the offset in the text of the key or list item that the first `len` bytes of a value's
    /// path name. The text starts after any byte order mark.
    pub(crate) fn source_offset(&self, value: &FlatValue<'_>, len: usize) -> Option<usize> {
        let last = value.key.and_then(|it| self.keys.get(it));
        let mut keys = std::iter::successors(last, |it| self.keys.get(it.parent?));
        let key = keys.find(|it| it.offset < len).filter(|it| len <= it.offset + it.name.len());
        Some(self.tree.nodes.get(key.map_or(value.node, |it| it.node))?.1.span.start)
    }

    fn node(
        &self,
        index: NodeIndex,
        depth: usize,
    ) -> Result<&'a SourceNode<'a>, UnreadableContent> {
        self.tree.node(index).filter(|_| depth <= MAX_DEPTH).ok_or(UnreadableContent::TooLarge)
    }

    fn add(
        &mut self,
        path: &str,
        key: Option<usize>,
        node: NodeIndex,
        depth: usize,
    ) -> Result<(), UnreadableContent> {
        let node = self.tree.resolve(node);
        if let Some(tag) = self.tree.tags.get(&node) {
            self.push(path, key, node, tag)?;
        }
        match self.node(node, depth)? {
            SourceNode::Alias(_) => Err(UnreadableContent::Malformed),
            SourceNode::Scalar(scalar) => self.push(path, key, node, scalar),
            SourceNode::List(items) if items.is_empty() => self.push(path, key, node, &EMPTY_LIST),
            SourceNode::List(items) => {
                self.count(path.len())?;
                items.iter().enumerate().try_for_each(|(index, item)| {
                    self.add(&format!("{path}[{index}]"), key, *item, depth + 1)
                })
            }
            SourceNode::Mapping(_) => {
                self.count(path.len())?;
                let fields = self.fields(node, depth)?;
                if fields.is_empty() {
                    return self.push(path, key, node, &EMPTY_MAPPING);
                }
                let dot = if path.is_empty() { "" } else { "." };
                fields.into_iter().try_for_each(|MappingField { key: node, name, value }| {
                    let index = self.keys.len();
                    let offset = path.len() + dot.len();
                    self.keys.push(FlatKey { parent: key, offset, node, name, value });
                    self.add(&[path, dot, name].concat(), Some(index), value, depth + 1)
                })
            }
        }
    }

    /// Returns the fields of a mapping, or of the list after a merge key. As in SnakeYAML, merged
    /// fields take the position of `<<`, and an own field takes that of the merged one that it
    /// overrides. The order decides between `a.b` and `b` inside `a`.
    fn fields(
        &self,
        node: NodeIndex,
        depth: usize,
    ) -> Result<Vec<MappingField<'a>>, UnreadableContent> {
        let mut all = MappingFields::default();
        match self.node(node, depth)? {
            SourceNode::Scalar(_) | SourceNode::Alias(_) => {
                return Err(UnreadableContent::Malformed);
            }
            SourceNode::List(items) => {
                for item in items {
                    all.merge(self.fields(*item, depth + 1)?);
                }
            }
            SourceNode::Mapping(members) => {
                for pair in members.as_chunks().0 {
                    let [key, value] = pair.map(|it| self.tree.resolve(it));
                    let SourceNode::Scalar(name) = self.node(key, depth)? else {
                        return Err(UnreadableContent::Malformed);
                    };
                    if name.is_merge_key() {
                        all.merge(self.fields(value, depth + 1)?);
                    } else {
                        all.add(MappingField { key, name: &name.value, value });
                    }
                }
            }
        }
        Ok(all.fields)
    }

    fn push(
        &mut self,
        path: &str,
        key: Option<usize>,
        node: NodeIndex,
        scalar: &'a SourceScalar<'a>,
    ) -> Result<(), UnreadableContent> {
        self.count(escaped_len(path) + escaped_len(&scalar.written))?;
        let document = self.document;
        let path = path.to_owned();
        self.values.push(FlatValue { document, path, key, node, scalar });
        Ok(())
    }

    const fn count(&mut self, bytes: usize) -> Result<(), UnreadableContent> {
        self.bytes += bytes + OVERHEAD_BYTES;
        if self.bytes > MAX_VIEW_BYTES { Err(UnreadableContent::TooLarge) } else { Ok(()) }
    }
}

/// Returns the size of text with its control characters escaped.
fn escaped_len(text: &str) -> usize {
    if text.bytes().all(|it| (b' '..=b'~').contains(&it)) {
        return text.len();
    }
    let len = |it: char| if it.is_control() { it.escape_default().len() } else { it.len_utf8() };
    text.chars().map(len).sum()
}
