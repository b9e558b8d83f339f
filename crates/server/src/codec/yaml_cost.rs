//! Computes the memory that deserializing YAML needs, without expanding any alias.

use std::collections::HashMap;

use serde_saphyr::granit_parser::{Event, Parser, Tag};

use super::bounded_json::{JsonContainer, ParseLimit, RAW_VALUE_KEY, STRING_BYTES};

/// The memory for each value that the deserializer copies for an anchor, a merge or a complex key.
const COPY_BYTES: usize = 400;
/// Aliases may add this many values, plus [`ALIAS_VALUES_PER_BYTE`], up to [`MAX_ALIAS_VALUES`].
const MIN_ALIAS_VALUES: usize = 50_000;
const ALIAS_VALUES_PER_BYTE: usize = 16;
const MAX_ALIAS_VALUES: usize = 1_000_000;
/// [`RAW_VALUE_KEY`] as a `!!binary` scalar.
const RAW_VALUE_BASE64: &str = "JHNlcmRlX2pzb246OnByaXZhdGU6OlJhd1ZhbHVl";

/// The result that the deserializer builds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum YamlOutput {
    Nothing,
    Tree,
}

/// The cost of a value and everything in it, which each alias of it pays again.
#[derive(Clone, Copy, Default)]
struct YamlCost {
    values: usize,
    text: usize,
    /// The size of the tree's containers and strings.
    tree: usize,
    /// The size of the copies for merges and complex keys.
    copies: usize,
}

impl YamlCost {
    const fn add(&mut self, other: Self) {
        self.values += other.values;
        self.text += other.text;
        self.tree += other.tree;
        self.copies += other.copies;
    }

    const fn copy_bytes(self) -> usize {
        self.values * COPY_BYTES + self.text
    }
}

/// The role of the next value in a collection.
#[derive(Clone, Copy, PartialEq, Eq)]
enum YamlRole {
    Item,
    Key,
    Value,
    Merged,
}

struct OpenCollection {
    /// The ID of the collection's anchor, or 0.
    anchor: usize,
    container: JsonContainer,
    next: YamlRole,
    cost: YamlCost,
}

/// Adds up the cost of a parser's events.
pub(crate) struct YamlMeter {
    memory: usize,
    max_aliased: usize,
    output: YamlOutput,
    open: Vec<OpenCollection>,
    anchors: HashMap<usize, YamlCost>,
    values: usize,
    alias_values: usize,
    bytes: usize,
}

impl YamlMeter {
    pub(crate) fn new(text: &str, output: YamlOutput, memory: usize) -> Self {
        Self {
            memory,
            max_aliased: (MIN_ALIAS_VALUES + ALIAS_VALUES_PER_BYTE * text.len())
                .min(MAX_ALIAS_VALUES),
            output,
            open: Vec::new(),
            anchors: HashMap::new(),
            values: 0,
            alias_values: 0,
            bytes: 0,
        }
    }

    const fn check_limits(&self) -> Result<(), ParseLimit> {
        if self.alias_values > self.max_aliased {
            return Err(ParseLimit::Aliases(self.max_aliased));
        }
        if self.bytes > self.memory {
            return Err(ParseLimit::Memory(self.memory));
        }
        Ok(())
    }

    /// Counts a scalar, an alias or the start of a collection.
    fn count(&mut self, cost: YamlCost) {
        self.values += cost.values;
        self.bytes += cost.copies + if self.output == YamlOutput::Tree { cost.tree } else { 0 };
    }

    fn start(
        &mut self,
        anchor: usize,
        tag: Option<&Tag>,
        container: JsonContainer,
        next: YamlRole,
    ) {
        let cost = YamlCost { values: 1, text: tag_bytes(tag), ..YamlCost::default() };
        self.count(cost);
        self.open.push(OpenCollection { anchor, container, next, cost });
    }

    fn end(&mut self) {
        let Some(OpenCollection { anchor, container, next, cost }) = self.open.pop() else {
            return;
        };
        if next != YamlRole::Item {
            self.bytes -= container.bytes();
        }
        self.complete(anchor, cost, YamlRole::Value);
    }

    /// Adds a value to its parent. If it is a key, `follower` is the role of its value.
    fn complete(&mut self, anchor: usize, cost: YamlCost, follower: YamlRole) {
        if anchor != 0 {
            self.bytes += cost.copy_bytes();
            self.anchors.insert(anchor, cost);
        }
        let Some(parent) = self.open.last_mut() else { return };
        let mut added = YamlCost::default();
        if matches!(parent.next, YamlRole::Key | YamlRole::Merged) && cost.values > 1 {
            added.copies = cost.copy_bytes();
        }
        match parent.next {
            YamlRole::Item => added.tree = parent.container.grow(),
            YamlRole::Key => {
                added.tree = parent.container.grow();
                // To find duplicates, the deserializer keeps the keys until the mapping ends.
                self.bytes +=
                    added.tree + if self.output == YamlOutput::Tree { 0 } else { cost.text };
                parent.next = follower;
            }
            YamlRole::Value | YamlRole::Merged => parent.next = YamlRole::Key,
        }
        parent.cost.add(cost);
        parent.cost.add(added);
        self.count(added);
    }

    /// # Errors
    /// The events so far exceed a limit.
    pub(crate) fn observe(&mut self, event: &Event<'_>) -> Result<(), ParseLimit> {
        if let Event::Scalar(scalar, _, anchor, tag) = event {
            let is_encoded = || scalar.split_whitespace().collect::<String>() == RAW_VALUE_BASE64;
            if scalar == RAW_VALUE_KEY || tag.is_some() && is_encoded() {
                return Err(ParseLimit::ReservedKey);
            }
            let text = scalar.len() + tag_bytes(tag.as_deref());
            let cost = YamlCost { values: 1, text, tree: text + STRING_BYTES, copies: 0 };
            let is_merge = scalar == "<<" || tag.is_some();
            self.count(cost);
            self.complete(*anchor, cost, if is_merge { YamlRole::Merged } else { YamlRole::Value });
        } else if let Event::Alias(anchor) = event {
            let cost = self.anchors.get(anchor).copied().unwrap_or_default();
            self.alias_values += cost.values;
            self.count(cost);
            // The alias may stand for a merge key.
            self.complete(0, cost, YamlRole::Merged);
        } else if let Event::SequenceStart(_, anchor, tag) = event {
            self.start(*anchor, tag.as_deref(), JsonContainer::Array(0), YamlRole::Item);
        } else if let Event::MappingStart(_, anchor, tag) = event {
            self.start(*anchor, tag.as_deref(), JsonContainer::Object(0), YamlRole::Key);
        } else if matches!(event, Event::SequenceEnd | Event::MappingEnd) {
            self.end();
        }
        self.check_limits()
    }
}

/// Returns the size of a tag, which is copied with its value.
fn tag_bytes(tag: Option<&Tag>) -> usize {
    tag.map_or(0, |tag| tag.to_string().len() + tag.original_handle().len())
}

/// Checks that YAML can be deserialized within `memory`, up to its first syntax error. Returns the
/// number of values, including those that aliases add.
///
/// # Errors
/// [`ParseLimit`].
pub(crate) fn check(text: &str, output: YamlOutput, memory: usize) -> Result<usize, ParseLimit> {
    let mut meter = YamlMeter::new(text, output, memory);
    let parser = Parser::new_from_str(text.strip_prefix('\u{feff}').unwrap_or(text));
    for (event, _) in parser.map_while(Result::ok) {
        meter.observe(&event)?;
    }
    // Copies are made before a syntax error is reached, so unfinished collections count.
    while !meter.open.is_empty() {
        meter.end();
        meter.check_limits()?;
    }
    Ok(meter.values)
}
