//! Limits the nesting and the memory of TOML. Each dot in a key can create a table, so a document
//! can take 600 times its size.

use toml_parser::Source;
use toml_parser::lexer::TokenKind;
use toml_parser::parser::{Event, EventKind, RecursionGuard, parse_document};

use crate::codec::bounded_json::ParseLimit;

/// Maximum nesting depth of tables and arrays.
pub(crate) const MAX_DEPTH: usize = 256;
/// The parser keeps all tokens, and an event for each.
const TOKEN_BYTES: usize = 48;
/// The first node of a table's B-tree.
const TABLE_BYTES: usize = 1280;
/// The number of entries that fit in that node.
const NODE_ENTRIES: usize = 11;
/// Any further entry or array element, or the first allocation of an array.
const ENTRY_BYTES: usize = 224;
/// The nesting at which the `toml` crate stops.
pub(super) const MAX_BRACKETS: u32 = 80;

#[derive(Default)]
struct TomlMeter<'a> {
    bytes: usize,
    /// The parts of the current key. Those that it shares with the previous one create no table.
    key: Vec<&'a str>,
    previous_key: Vec<&'a str>,
    previous_header: Vec<&'a str>,
    /// The number of entries that the newest table has room for.
    spare: usize,
}

impl<'a> TomlMeter<'a> {
    fn observe(&mut self, kind: EventKind, text: &'a str) {
        match kind {
            EventKind::SimpleKey => self.key.push(text),
            EventKind::KeyValSep => self.bytes += end_key(&mut self.key, &mut self.previous_key),
            EventKind::StdTableClose | EventKind::ArrayTableClose | EventKind::Newline => {
                // Also at the end of a line, because the parser continues after a syntax error.
                self.bytes += end_key(&mut self.key, &mut self.previous_header);
            }
            EventKind::StdTableOpen | EventKind::ArrayTableOpen | EventKind::InlineTableOpen => {
                self.bytes += TABLE_BYTES + ENTRY_BYTES;
                self.spare = NODE_ENTRIES;
                self.previous_key.clear();
            }
            EventKind::InlineTableClose => {
                self.spare = 0;
                self.previous_key.clear();
            }
            EventKind::ArrayOpen => self.bytes += ENTRY_BYTES * 3 / 2,
            EventKind::Scalar if self.spare > 0 => self.spare -= 1,
            EventKind::Scalar => self.bytes += ENTRY_BYTES,
            EventKind::ArrayClose
            | EventKind::KeySep
            | EventKind::ValueSep
            | EventKind::Whitespace
            | EventKind::Comment
            | EventKind::Error => {}
        }
    }
}

/// Returns the size of the parent tables that a dotted key may create.
fn end_key<'a>(key: &mut Vec<&'a str>, previous: &mut Vec<&'a str>) -> usize {
    let Some((_, parents)) = key.split_last() else { return 0 };
    let shared = parents.iter().zip(&*previous).take_while(|(new, old)| new == old).count();
    let bytes = (parents.len() - shared) * TABLE_BYTES;
    *previous = std::mem::take(key);
    bytes
}

/// Checks that TOML can be parsed within `memory`.
pub(super) fn check(text: &str, memory: usize) -> Result<(), ParseLimit> {
    if text.len() * TABLE_BYTES <= memory {
        return Ok(());
    }
    let tokens: Vec<_> = Source::new(text).lex().take(memory / TOKEN_BYTES + 1).collect();
    let mut meter = TomlMeter { bytes: tokens.len() * TOKEN_BYTES, ..TomlMeter::default() };
    if meter.bytes <= memory {
        let mut observe = |event: Event| {
            let span = event.span();
            meter.observe(event.kind(), text.get(span.start()..span.end()).unwrap_or_default());
        };
        parse_document(&tokens, &mut RecursionGuard::new(&mut observe, MAX_BRACKETS), &mut ());
        meter.observe(EventKind::Newline, "");
    }
    if meter.bytes > memory { Err(ParseLimit::Memory(memory)) } else { Ok(()) }
}

/// Returns the byte offset at which TOML nesting first exceeds [`MAX_DEPTH`]. Deeper nesting risks a
/// stack overflow, because the parser limits brackets and dotted keys separately, but not their
/// combination.
pub(crate) fn excess_depth_at(text: &str) -> Option<usize> {
    // `open` holds, for each open bracket, the depth that it adds: one level, plus one for each dot
    // in its key. `parts` counts the dots in the current key.
    let mut open = Vec::new();
    let mut parts = 0;
    let mut depth = 0;
    for token in Source::new(text).lex() {
        match token.kind() {
            TokenKind::Dot => parts += 1,
            TokenKind::LeftCurlyBracket | TokenKind::LeftSquareBracket => {
                open.push(parts + 1);
                depth += parts + 1;
                parts = 0;
            }
            TokenKind::RightCurlyBracket | TokenKind::RightSquareBracket => {
                depth -= open.pop().unwrap_or_default();
                parts = 0;
            }
            TokenKind::Comma | TokenKind::Newline => parts = 0,
            TokenKind::Equals
            | TokenKind::Whitespace
            | TokenKind::Comment
            | TokenKind::LiteralString
            | TokenKind::BasicString
            | TokenKind::MlLiteralString
            | TokenKind::MlBasicString
            | TokenKind::Atom
            | TokenKind::Eof => {}
        }
        if depth + parts > MAX_DEPTH {
            return Some(token.span().start());
        }
    }
    None
}
