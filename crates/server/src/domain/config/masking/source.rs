//! Parses content into a tree whose scalars keep their source text. Nothing is converted to a
//! number, and parser errors are dropped because they can quote the content.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};

use quorate_core::content::ContentType;
use serde::de::IgnoredAny;
use serde_json::Value;
use serde_json::value::RawValue;
use serde_saphyr::granit_parser::{Event, Parser, ScalarStyle, Tag};
use toml::de::{DeTable, DeValue};

use super::names::looks_generated;
use crate::codec::yaml_cost::{self, YamlOutput};
use crate::codec::{bounded_json, properties};
use crate::domain::config::validation::syntax;

/// Maximum size of content that is parsed.
const MAX_CONTENT_BYTES: usize = 1 << 20;
/// Maximum memory for parsing it.
pub(crate) const MAX_PARSE_MEMORY: usize = 96 << 20;
/// Maximum number of nodes. The lines of a larger tree exceed the size of a view.
const MAX_NODES: usize = 1 << 19;

/// The reason content has no tree.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum UnreadableContent {
    Malformed,
    TooLarge,
}

/// The index of a node in its tree. A YAML alias has the index of its anchor.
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

    /// Returns a string, which keeps its quotes unless it means the same without them. One that
    /// spans lines is quoted as in JSON, because its source has indentation and can have a comment.
    fn quoted(value: Cow<'a, str>, source: Option<&'a str>) -> Self {
        let source = source.filter(|it| !it.contains(['\n', '\r']));
        let has_escapes = source.is_some_and(|it| it.contains('\\'));
        let written = if has_escapes || needs_quotes(&value) {
            source.map_or_else(|| Value::from(&*value).to_string().into(), Cow::Borrowed)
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
        || KEYWORDS.split(' ').any(|it| it.eq_ignore_ascii_case(unsigned))
}

pub(crate) enum SourceNode<'a> {
    Scalar(SourceScalar<'a>),
    List(Vec<NodeIndex>),
    /// Keys and values in turn, including repeated keys.
    Mapping(Vec<NodeIndex>),
}

/// The nodes of all documents. They are in one list, so deep nesting needs no recursion.
#[derive(Default)]
pub(crate) struct SourceTree<'a> {
    pub(crate) nodes: Vec<SourceNode<'a>>,
    pub(crate) documents: Vec<NodeIndex>,
    /// The YAML tags of collections.
    pub(crate) tags: HashMap<NodeIndex, SourceScalar<'a>>,
    /// The nodes that, as keys, are probably the rest of a value: `b` in `{password: a,b}`, or a line
    /// of Base64 in properties.
    pub(crate) fragments: HashSet<NodeIndex>,
    /// The collections that the parser has started and not ended.
    open: Vec<NodeIndex>,
}

impl<'a> SourceTree<'a> {
    pub(crate) fn parse(kind: ContentType, content: &'a [u8]) -> Result<Self, UnreadableContent> {
        if content.len() > MAX_CONTENT_BYTES {
            return Err(UnreadableContent::TooLarge);
        }
        let text = std::str::from_utf8(content).map_err(malformed)?;
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        let mut tree = Self::default();
        match kind.as_str() {
            "properties" => tree.read_properties(text)?,
            "yaml" => tree.read_yaml(text)?,
            "json" => tree.read_json(text)?,
            "toml" => tree.read_toml(text)?,
            _ => return Err(UnreadableContent::Malformed),
        }
        Ok(tree)
    }

    /// Adds a node to the open collection. If the node is a collection, it becomes the open one.
    fn add(&mut self, node: SourceNode<'a>) -> Result<NodeIndex, UnreadableContent> {
        let index = self.nodes.len();
        if index == MAX_NODES {
            return Err(UnreadableContent::TooLarge);
        }
        self.attach(index);
        if !matches!(node, SourceNode::Scalar(_)) {
            self.open.push(index);
        }
        self.nodes.push(node);
        Ok(index)
    }

    fn attach(&mut self, index: NodeIndex) {
        match self.open.last().and_then(|parent| self.nodes.get_mut(*parent)) {
            Some(SourceNode::List(members) | SourceNode::Mapping(members)) => members.push(index),
            Some(SourceNode::Scalar(_)) | None => self.documents.push(index),
        }
    }

    fn add_key(&mut self, name: Cow<'a, str>) -> Result<NodeIndex, UnreadableContent> {
        self.add(SourceNode::Scalar(SourceScalar { value: name, written: "".into() }))
    }

    fn read_properties(&mut self, text: &str) -> Result<(), UnreadableContent> {
        for property in properties::parse(text) {
            // Any text parses as properties. A line without `=` or `:` is more likely part of a
            // pasted certificate or password, which would be shown as a name.
            let property = property.ok().filter(|property| property.has_separator);
            let property = property.ok_or(UnreadableContent::Malformed)?;
            if self.open.is_empty() {
                self.add(SourceNode::Mapping(Vec::new()))?;
            }
            let is_base64 = !property.key.contains('.')
                && (property.value == "="
                    || property.value.is_empty() && looks_generated(&property.key));
            let key = self.add_key(property.key.into())?;
            self.fragments.extend(is_base64.then_some(key));
            let (value, written) = (property.value.into(), property.written_value.into());
            self.add(SourceNode::Scalar(SourceScalar { value, written }))?;
        }
        Ok(())
    }

    fn read_json(&mut self, text: &'a str) -> Result<(), UnreadableContent> {
        bounded_json::tree_bytes(text.as_bytes(), MAX_PARSE_MEMORY).map_err(too_large)?;
        serde_json::from_str::<IgnoredAny>(text).map_err(malformed)?;
        // The syntax is valid, so brackets and scalars determine the tree.
        let mut rest = text;
        while let Some(first) = rest.bytes().next() {
            let mut length = 1;
            match first {
                b'{' => _ = self.add(SourceNode::Mapping(Vec::new()))?,
                b'[' => _ = self.add(SourceNode::List(Vec::new()))?,
                b'}' | b']' => _ = self.open.pop(),
                b',' | b':' | b' ' | b'\t' | b'\r' | b'\n' => {}
                _ => {
                    let mut values = serde_json::Deserializer::from_str(rest).into_iter();
                    let source: Option<&RawValue> = values.next().and_then(Result::ok);
                    let source = source.ok_or(UnreadableContent::Malformed)?.get();
                    length = source.len();
                    self.add(SourceNode::Scalar(if first == b'"' {
                        let value: String = serde_json::from_str(source).map_err(malformed)?;
                        SourceScalar::quoted(value.into(), Some(source))
                    } else {
                        SourceScalar::plain(source)
                    }))?;
                }
            }
            rest = rest.get(length..).unwrap_or_default();
        }
        Ok(())
    }

    fn read_yaml(&mut self, text: &'a str) -> Result<(), UnreadableContent> {
        yaml_cost::check(text, YamlOutput::Tree, MAX_PARSE_MEMORY).map_err(too_large)?;
        let mut anchors = HashMap::new();
        for event in Parser::new_from_str(text) {
            let (event, span) = event.map_err(malformed)?;
            if let Event::Scalar(value, style, anchor, tag) = event {
                let scalar = yaml_scalar(value, style, span.slice(text), tag.as_deref());
                let index = self.add(SourceNode::Scalar(scalar))?;
                anchors.insert(anchor, index);
                let rest = span.end.byte_offset().and_then(|end| text.get(end..));
                if rest.is_some_and(|it| it.trim_start().starts_with([',', '}'])) {
                    self.fragments.insert(index);
                }
            } else if let Event::SequenceStart(_, anchor, tag) = event {
                anchors
                    .insert(anchor, self.add_tagged(SourceNode::List(Vec::new()), tag.as_deref())?);
            } else if let Event::MappingStart(_, anchor, tag) = event {
                anchors.insert(
                    anchor,
                    self.add_tagged(SourceNode::Mapping(Vec::new()), tag.as_deref())?,
                );
            } else if let Event::Alias(anchor) = event {
                // An alias inside its own anchor would make a cycle.
                let target = anchors.get(&anchor).filter(|it| !self.open.contains(it));
                self.attach(*target.ok_or(UnreadableContent::Malformed)?);
            } else if matches!(event, Event::SequenceEnd | Event::MappingEnd) {
                self.open.pop();
            }
        }
        Ok(())
    }

    fn add_tagged(
        &mut self,
        node: SourceNode<'a>,
        tag: Option<&Tag>,
    ) -> Result<NodeIndex, UnreadableContent> {
        let index = self.add(node)?;
        if let Some(tag) = tag.map(Tag::original) {
            self.tags
                .insert(index, SourceScalar { value: tag.clone().into(), written: tag.into() });
        }
        Ok(index)
    }

    fn read_toml(&mut self, text: &'a str) -> Result<(), UnreadableContent> {
        if !syntax::is_toml_within_limits(text, MAX_PARSE_MEMORY) {
            return Err(UnreadableContent::TooLarge);
        }
        let table = DeTable::parse(text).map_err(malformed)?.into_inner();
        if table.is_empty() { Ok(()) } else { self.add_toml(text, 0..0, DeValue::Table(table)) }
    }

    fn add_toml(
        &mut self,
        text: &'a str,
        span: std::ops::Range<usize>,
        value: DeValue<'a>,
    ) -> Result<(), UnreadableContent> {
        let source = text.get(span);
        match value {
            DeValue::Table(table) => {
                self.add(SourceNode::Mapping(Vec::new()))?;
                let mut fields: Vec<_> = table.into_iter().collect();
                fields.sort_by_key(|(name, _)| name.span().start);
                for (name, value) in fields {
                    self.add_key(name.into_inner())?;
                    self.add_toml(text, value.span(), value.into_inner())?;
                }
                self.open.pop();
            }
            DeValue::Array(items) => {
                self.add(SourceNode::List(Vec::new()))?;
                for item in items {
                    self.add_toml(text, item.span(), item.into_inner())?;
                }
                self.open.pop();
            }
            DeValue::String(value) => {
                self.add(SourceNode::Scalar(SourceScalar::quoted(value, source)))?;
            }
            DeValue::Integer(_)
            | DeValue::Float(_)
            | DeValue::Boolean(_)
            | DeValue::Datetime(_) => {
                let source = source.ok_or(UnreadableContent::Malformed)?;
                self.add(SourceNode::Scalar(SourceScalar::plain(source)))?;
            }
        }
        Ok(())
    }
}

fn yaml_scalar<'a>(
    value: Cow<'a, str>,
    style: ScalarStyle,
    source: Option<&'a str>,
    tag: Option<&Tag>,
) -> SourceScalar<'a> {
    let mut scalar = match style {
        // The parser reports a missing value as `~`.
        ScalarStyle::Plain if value == "~" && source != Some("~") => SourceScalar::plain(""),
        ScalarStyle::Plain if !value.contains(char::is_control) => {
            SourceScalar { written: value.clone(), value }
        }
        ScalarStyle::SingleQuoted | ScalarStyle::DoubleQuoted => {
            SourceScalar::quoted(value, source)
        }
        ScalarStyle::Plain | ScalarStyle::Literal | ScalarStyle::Folded => {
            SourceScalar::quoted(value, None)
        }
    };
    if let Some(tag) = tag {
        scalar.written = format!("{} {}", tag.original(), scalar.written).into();
    }
    scalar
}

fn malformed<E>(_: E) -> UnreadableContent {
    UnreadableContent::Malformed
}

fn too_large<E>(_: E) -> UnreadableContent {
    UnreadableContent::TooLarge
}
