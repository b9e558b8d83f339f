//! Receives the nodes that a format's reader finds. Unless it builds a tree, it keeps only the open
//! collections and a hash of each key.

use std::collections::HashSet;
use std::ops::Range;

use super::error::UnreadableContent;
use super::findings::{Findings, path_hash};
use super::profile_check::ConditionPath;
use super::tree::{NodeLayout, SourceNode, SourceTree};

/// The place of a value.
#[derive(Clone, Copy)]
struct ValueSlot {
    /// The hash of the path. The key `a.b` has the same path as `b` inside `a`.
    path: u64,
    /// The offset of the document, list item or merge key within which paths must be unique.
    scope: usize,
    /// The offset of the value's key. A list item or a document has none.
    key_at: Option<usize>,
    condition: ConditionPath,
}

struct OpenParent {
    slot: ValueSlot,
    /// The number of a list's items so far. A mapping has none.
    items: Option<usize>,
    /// The slot that the last key opened, until its value arrives.
    pending: Option<ValueSlot>,
}

#[derive(Default)]
pub(super) struct ContentReading<'a> {
    /// The memory that the reader may use.
    pub(super) memory: usize,
    pub(super) findings: Findings,
    /// Whether the caller needs neither the findings nor the comments.
    pub(super) skips_checks: bool,
    /// The place of each document, if its profile condition is to be checked.
    pub(super) root: ConditionPath,
    pub(super) tree: Option<SourceTree<'a>>,
    /// The paths of all scalar values, if the caller needs them.
    pub(super) paths: Option<HashSet<u64>>,
    parents: Vec<OpenParent>,
}

impl<'a> ContentReading<'a> {
    pub(super) fn new(memory: usize) -> Self {
        Self { memory, findings: Findings::new(memory), ..Self::default() }
    }

    pub(super) const fn depth(&self) -> usize {
        self.parents.len()
    }

    pub(super) fn expects_key(&self) -> bool {
        self.parents.last().is_some_and(|it| it.items.is_none() && it.pending.is_none())
    }

    /// Returns the offset of the key whose value comes next.
    pub(super) fn key_at(&self) -> Option<usize> {
        self.parents.last()?.pending?.key_at
    }

    /// Adds a key or a value. A collection receives the following nodes until [`Self::close`].
    pub(super) fn add(
        &mut self,
        node: SourceNode<'a>,
        layout: impl Into<NodeLayout>,
    ) -> Result<(), UnreadableContent> {
        let layout: NodeLayout = layout.into();
        let is_key = self.expects_key();
        let slot = self.next_slot(&node, layout.span.start);
        if let (Some(at), SourceNode::Scalar(_) | SourceNode::List(_)) = (slot.key_at, &node)
            && !self.skips_checks
        {
            self.findings.define(at, (slot.scope, slot.path));
        }
        let at = layout.span.start;
        slot.condition.check(&node, slot.key_at.unwrap_or(at), at, &mut self.findings);
        if let SourceNode::List(_) | SourceNode::Mapping(_) = node {
            let items = matches!(node, SourceNode::List(_)).then_some(0);
            self.parents.push(OpenParent { slot, items, pending: None });
        } else if let Some(paths) = self.paths.as_mut().filter(|_| !is_key && slot.path != 0) {
            paths.insert(slot.path);
        }
        self.tree.as_mut().map_or(Ok(()), |tree| tree.add(node, layout))
    }

    fn next_slot(&mut self, node: &SourceNode<'_>, at: usize) -> ValueSlot {
        let own = ValueSlot { path: 0, scope: at, key_at: None, condition: ConditionPath::Other };
        let Some(OpenParent { slot, items, pending }) = self.parents.last_mut() else {
            return ValueSlot { condition: self.root, ..own };
        };
        if let Some(items) = items {
            *items += 1;
            let condition = slot.condition.item();
            return ValueSlot { path: path_hash((slot.path, *items)), condition, ..own };
        }
        if let Some(value) = pending.take() {
            return value;
        }
        let value =
            pending.insert(ValueSlot { path: slot.path, scope: !at, key_at: Some(at), ..own });
        if let SourceNode::Scalar(name) = node
            && !name.is_merge_key()
            && !self.skips_checks
        {
            value.path = name.value.split('.').fold(slot.path, |path, it| path_hash((path, it)));
            value.scope = slot.scope;
            value.condition = slot.condition.child(&name.value);
            // Within one mapping, a repeated key is a duplicate even if its values are mappings.
            self.findings.define(at, (slot.scope, slot.key_at, value.path));
        }
        own
    }

    /// Ends the open collection at a byte offset. Returns its layout, if there is a tree.
    pub(super) fn close(&mut self, end: usize) -> Option<&mut NodeLayout> {
        self.parents.pop();
        self.tree.as_mut()?.close(end)
    }

    pub(super) fn add_comments(&mut self, spans: impl Iterator<Item = Range<usize>>) {
        if let Some(tree) = &mut self.tree {
            tree.comments.extend(spans);
        }
    }
}
