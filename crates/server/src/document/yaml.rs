//! Reads YAML: its nodes, their positions, and the text between its scalars.

pub(super) mod scalar;
pub(super) mod syntax;

use std::borrow::Cow;
use std::ops::Range;

use serde_saphyr::granit_parser::{Event, Parser, ScalarStyle, Span, StructureStyle, Tag};

use super::error::{UnreadableContent, malformed, too_large};
use super::format::is_unprintable;
use super::pitfall::Pitfall;
use super::reading::ContentReading;
use super::text::{after_blanks, line_end, slice};
use super::tree::{EntryShape, NodeLayout, SourceNode, SourceScalar};
use super::value;
use crate::codec::line_column::lines;
use crate::codec::yaml_cost::{YamlMeter, YamlOutput};

/// SnakeYAML's default `nestingDepthLimit`.
const MAX_DEPTH: usize = 50;

struct YamlParent {
    is_flow: bool,
    is_switch: bool,
    /// The number of anchors and aliases before its members.
    references: usize,
}

struct YamlWalk<'a, 'r> {
    text: &'a str,
    out: &'r mut ContentReading<'a>,
    parents: Vec<YamlParent>,
    /// The end of the last scalar, alias, colon or bracket.
    end: usize,
    /// The offsets up to which the text has been searched for pitfalls, and for comments.
    checked: usize,
    searched: usize,
    /// The number of anchors and aliases so far.
    references: usize,
    /// Whether the next value belongs to a key for which [`scalar::is_switch`] holds.
    is_switch: bool,
}

pub(super) fn read<'a>(
    text: &'a str,
    out: &mut ContentReading<'a>,
) -> Result<(), UnreadableContent> {
    // The walk expands no alias, so it can measure what the users of its tree will expand.
    let mut meter = out.tree.is_some().then(|| YamlMeter::new(text, YamlOutput::Tree, out.memory));
    if !text.is_ascii() || text.contains('\u{7f}') {
        for (at, _) in text.match_indices(is_unprintable) {
            out.findings.add(at, Pitfall::InvisibleCharacter);
        }
    }
    let (parents, end, checked, searched, references, is_switch) = Default::default();
    let mut walk = YamlWalk { text, out, parents, end, checked, searched, references, is_switch };
    // SnakeYAML fails on the end of a document that has not started.
    let first = lines(text).find(|(_, it)| it.trim_start().starts_with(|it| it != '#'));
    if let Some((at, _)) = first.filter(|(_, it)| it.split(' ').next() == Some("...")) {
        walk.out.findings.add(at, Pitfall::DocumentStart);
    }
    let mut has_document = false;
    for event in Parser::new_from_str(text) {
        let (event, span) = event.map_err(malformed)?;
        if let Some(meter) = &mut meter {
            meter.observe(&event).map_err(too_large)?;
        }
        let at = span.start.byte_offset().unwrap_or_default();
        if event.is_node() {
            walk.node(event, span)?;
        } else if matches!(event, Event::MappingEnd | Event::SequenceEnd) {
            walk.close(at);
        } else if let Event::DocumentStart(is_explicit, _) = event {
            let is_unmarked = std::mem::replace(&mut has_document, true) && !is_explicit;
            walk.out.findings.add(at, is_unmarked.then_some(Pitfall::DocumentStart));
        }
    }
    if !walk.out.skips_checks {
        walk.check_gap(text.len());
        walk.find_comments(text.len()..text.len());
    }
    Ok(())
}

impl<'a> YamlWalk<'a, '_> {
    fn node(&mut self, event: Event<'a>, span: Span) -> Result<(), UnreadableContent> {
        let range = span.byte_range().unwrap_or_default();
        let anchor = event.anchor_id();
        let at = range.start;
        let is_key = self.out.expects_key();
        if self.parents.len() == MAX_DEPTH + 1 {
            self.out.findings.add(at, Pitfall::TooDeep);
        }
        self.references += usize::from(anchor.is_some() || event.is_alias());
        if let Some(tree) = &mut self.out.tree {
            tree.label_next(
                anchor,
                event.tag().filter(|_| event.scalar().is_none()).map(Tag::original),
            );
        }
        let is_switch = std::mem::take(&mut self.is_switch);
        let (node, mut layout) = if let Event::Scalar(value, style, _, tag) = event {
            let is_checked = !self.out.skips_checks;
            if is_checked && style == ScalarStyle::Plain && tag.is_none() {
                let pitfall = self.plain_pitfall(&value, is_switch);
                self.out.findings.add(at, pitfall);
            }
            self.is_switch = is_checked
                && is_key
                && (self.parents.last().is_some_and(|it| it.is_switch)
                    || scalar::is_switch(&value));
            let (mut scalar, layout) = self.scalar(value, style, range, anchor.is_some());
            if let Some(tag) = tag {
                let tag_at = span.tag_start.and_then(|it| it.byte_offset()).unwrap_or(at);
                self.out.findings.add(tag_at, is_unknown(&tag).then_some(Pitfall::Tag));
                scalar.written = format!("{} {}", tag.original(), scalar.written).into();
            }
            (SourceNode::Scalar(scalar), layout)
        } else if let Event::Alias(id) = event {
            self.end = range.end;
            (SourceNode::Alias(id), NodeLayout { has_references: true, ..range.into() })
        } else {
            // A collection as a key is usually a template, such as `{{name}}`.
            self.out.findings.add(at, is_key.then_some(Pitfall::NeedsQuotes));
            return self.open(&event, range, is_switch);
        };
        if is_key {
            layout.is_bare = slice(self.text, self.end..).trim_start().starts_with([',', '}']);
            self.end = self.skip_colon_and_anchor();
            layout.span.end = self.end;
        }
        self.out.add(node, layout)
    }

    fn open(
        &mut self,
        event: &Event<'_>,
        span: Range<usize>,
        is_switch: bool,
    ) -> Result<(), UnreadableContent> {
        use StructureStyle::Flow;
        let is_flow =
            matches!(event, Event::MappingStart(Flow, ..) | Event::SequenceStart(Flow, ..));
        // A tag gives a mapping another meaning, so that it is one value.
        let is_value = event.tag().is_some() && !self.parents.is_empty();
        self.parents.push(YamlParent { is_flow, is_switch, references: self.references });
        let shape = if is_flow { EntryShape::Braces } else { EntryShape::Lines };
        if matches!(event, Event::SequenceStart(..)) {
            return self.out.add(SourceNode::List(Vec::new()), span);
        }
        let shape = if is_value { EntryShape::Value } else { shape };
        self.out.add(SourceNode::Mapping(Vec::new()), NodeLayout::new(shape, span))
    }

    fn close(&mut self, at: usize) {
        let Some(parent) = self.parents.pop() else { return };
        if parent.is_flow {
            self.end = at + 1;
        }
        if let Some(layout) = self.out.close(self.end) {
            layout.has_references = self.references > parent.references;
        }
    }

    fn scalar(
        &mut self,
        mut value: Cow<'a, str>,
        style: ScalarStyle,
        span: Range<usize>,
        has_anchor: bool,
    ) -> (SourceScalar<'a>, NodeLayout) {
        let text = self.text;
        let source = slice(self.text, span.clone());
        // The parser reports an omitted value as `~`, with the span of a neighboring token.
        if style == ScalarStyle::Plain && (value.is_empty() || value == "~" && source != "~") {
            self.check_omitted(span.start, has_anchor);
            if self.out.key_at().is_none() {
                // An omitted item ends with its dash.
                self.end = self.end.max(slice(text, ..span.start).trim_ascii_end().len());
            }
            // Keys can be added below a key without a value.
            let shape = if self.is_in_flow() { EntryShape::Value } else { EntryShape::Lines };
            return (SourceScalar::plain(""), NodeLayout::new(shape, self.end..self.end));
        }
        if !self.out.skips_checks {
            self.check_source(span.clone(), style, self.out.expects_key());
            if value.contains('#') {
                self.find_comments(span.clone());
            }
        }
        self.end = slice(text, ..span.end).trim_ascii_end().len();
        let mut layout = NodeLayout::from(span.start.min(self.end)..self.end);
        let scalar = match style {
            ScalarStyle::Plain if value.contains(char::is_control) => {
                SourceScalar::quoted(value, None)
            }
            ScalarStyle::Plain => SourceScalar { written: value.clone(), value },
            ScalarStyle::SingleQuoted | ScalarStyle::DoubleQuoted => {
                SourceScalar::quoted(value, Some(source))
            }
            ScalarStyle::Literal | ScalarStyle::Folded => {
                let lacks_break = line_end(text, self.end) == text.len();
                layout.is_open_ended = lacks_break || value.ends_with("\n\n");
                // Our parser adds the missing line break, but SnakeYAML and libyaml do not.
                if lacks_break && value.ends_with('\n') {
                    value.to_mut().pop();
                }
                SourceScalar::quoted(value, None)
            }
        };
        (scalar, layout)
    }

    fn skip_colon_and_anchor(&self) -> usize {
        let colon = after_blanks(self.text, self.end);
        if !slice(self.text, colon..).starts_with(':') {
            return self.end;
        }
        let next = after_blanks(self.text, colon + 1);
        let Some(anchor) = slice(self.text, next..).strip_prefix('&') else { return colon + 1 };
        next + 1 + anchor.find([' ', '\t', '\r', '\n', ',', '}']).unwrap_or(anchor.len())
    }

    /// Reports the comments before a scalar in which `#` starts none.
    fn find_comments(&mut self, scalar: Range<usize>) {
        let start = std::mem::replace(&mut self.searched, scalar.end);
        let comments = lines(slice(self.text, start..scalar.start)).filter_map(|(at, line)| {
            let mut marks = line.match_indices('#').map(|(mark, _)| mark);
            let mark = marks.find(|it| *it == 0 || slice(line, ..*it).ends_with([' ', '\t']))?;
            Some(start + at + mark..start + at + line.len())
        });
        self.out.add_comments(comments);
    }

    fn is_in_flow(&self) -> bool {
        self.parents.last().is_some_and(|it| it.is_flow)
    }

    fn plain_pitfall(&self, text: &str, is_switch: bool) -> Option<Pitfall> {
        let is_reserved = if self.out.expects_key() { scalar::is_null(text) } else { text == "<<" };
        if is_reserved || self.is_in_flow() && (text.contains('?') || text.starts_with(':')) {
            Some(Pitfall::NeedsQuotes)
        } else if scalar::is_old_boolean(text) && !is_switch {
            Some(Pitfall::Boolean)
        } else {
            scalar::number(text).or_else(|| value::literal_quotes(text))
        }
    }

    /// Checks whether the author meant to omit a key or value.
    fn check_omitted(&mut self, at: usize, has_anchor: bool) {
        if self.out.expects_key() {
            return self.out.findings.add(at, Pitfall::NeedsQuotes);
        }
        // A key that is not a scalar does not advance `checked`.
        let Some(key_at) = self.out.key_at().filter(|at| *at < self.checked) else {
            return self.out.findings.add(at, has_anchor.then_some(Pitfall::LostValue));
        };
        let after_key = self.text.get(self.checked..).unwrap_or_default().trim_start();
        let Some(rest) = after_key.strip_prefix(':') else {
            return self
                .out
                .findings
                .add(key_at, self.is_in_flow().then_some(Pitfall::NeedsQuotes));
        };
        let rest = rest.trim_start_matches(' ');
        let comment = rest.strip_prefix('#').and_then(|it| it.split(['\r', '\n']).next());
        let is_word = |it: &str| !it.is_empty() && it.bytes().all(|it| it.is_ascii_graphic());
        if has_anchor || comment.map(str::trim_end).is_some_and(is_word) {
            self.out.findings.add(self.text.len() - rest.len(), Pitfall::LostValue);
        }
    }

    fn check_source(&mut self, range: Range<usize>, style: ScalarStyle, is_key: bool) {
        let at = range.start;
        let source = self.text.get(range.clone()).unwrap_or_default();
        self.check_gap(at);
        self.checked = range.end;
        match style {
            ScalarStyle::Plain => {
                let before = self.text.get(..at).unwrap_or_default().trim_end_matches(' ');
                let starts_line = before.is_empty() || before.ends_with(['\r', '\n']);
                let is_alone = starts_line && !is_key && !self.is_in_flow();
                scalar::check_lines(at, source, is_alone, &mut self.out.findings);
                self.out.findings.add(at, value::text(source));
                // Only an unquoted scalar may have tabs after it.
                let after = self.text.get(range.end..).unwrap_or_default();
                self.checked = self.text.len() - after.trim_start_matches([' ', '\t']).len();
            }
            ScalarStyle::DoubleQuoted => {
                self.out.findings.add(at, value::escaped_text(source.trim_matches('"')));
                for (offset, escaped) in value::escapes(source) {
                    let is_unknown = matches!(escaped, Some('/' | '\t'));
                    self.out.findings.add(at + offset, is_unknown.then_some(Pitfall::Escape));
                }
            }
            ScalarStyle::SingleQuoted => {
                self.out.findings.add(at, value::text(source.trim_matches('\'')));
            }
            ScalarStyle::Literal | ScalarStyle::Folded => {}
        }
    }

    /// Checks the punctuation, anchors and whitespace between the last scalar and `end`.
    fn check_gap(&mut self, end: usize) {
        let gap = self.text.get(self.checked..end).unwrap_or_default();
        if !gap.contains(['\t', '&']) {
            return;
        }
        for (offset, line) in lines(gap) {
            let at = self.checked + offset;
            let code = line.split('#').next().unwrap_or_default();
            if let Some(tab) = code.find('\t') {
                self.out.findings.add(at + tab, Pitfall::Tab);
            }
            if let Some((before, anchor)) = code.split_once('&')
                && let Some(name) = anchor.split([' ', '\t', ',']).next()
                && name.contains(['.', '/', ':', '*', '&'])
            {
                self.out.findings.add(at + before.len(), Pitfall::AnchorName);
            }
        }
    }
}

/// Returns whether Spring Boot has no type for a scalar's tag.
fn is_unknown(tag: &Tag) -> bool {
    const KNOWN: [&str; 8] =
        ["str", "int", "float", "bool", "null", "binary", "timestamp", "merge"];
    !tag.suffix_in_namespace("tag:yaml.org,2002:").is_some_and(|name| KNOWN.contains(&&*name))
}
