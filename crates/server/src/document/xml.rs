//! Checks the syntax and the pitfalls of XML, which has no keys.

use xml::Encoding;
use xml::common::{Position as _, TextPosition};
use xml::reader::{ErrorKind, EventReader, ParserConfig, XmlEvent};

use super::error::{SyntaxError, UnreadableContent, malformed};
use super::findings::Findings;
use super::pitfall::Pitfall;
use super::value;
use crate::codec::line_column::byte_offset;

/// Maximum nesting depth of XML elements.
const MAX_DEPTH: usize = 256;

/// Maximum length of an XML namespace name. The parser copies it for every element and attribute.
const MAX_NAMESPACE_BYTES: usize = 2048;

/// Prefixes of the XML parser's messages, and their replacements. The first match applies.
const XML_MESSAGES: &[(&str, &str)] = &[
    ("Unexpected end of stream: no root", "no root element"),
    ("Unexpected end of stream", "unexpected end of document"),
    ("Unexpected closing tag", "closing tag does not match the opening tag"),
    ("Unexpected characters outside", "text outside the root element"),
    ("Unexpected entity", "undefined entity; write a literal & as &amp;"),
    ("Undefined entity", "undefined entity; write a literal & as &amp;"),
    ("Unexpected token inside entity", "malformed entity; write a literal & as &amp;"),
    ("Encountered empty entity", "malformed entity; write a literal & as &amp;"),
    ("Invalid numeric entity", "invalid character reference"),
    ("Invalid character", "invalid character"),
    ("Unexpected token inside opening tag", "malformed opening tag"),
    ("Unexpected token inside closing tag", "malformed closing tag"),
    ("Unexpected token inside qualified name", "invalid element or attribute name"),
    ("Qualified name is invalid", "invalid element or attribute name"),
    ("Unexpected token", "unexpected token"),
    ("'<' is not allowed", "'<' is not allowed in an attribute value"),
    ("Attribute '", "duplicate attribute"),
    ("Attribute ", "undeclared namespace prefix"),
    ("Element ", "undeclared namespace prefix"),
    ("Unclosed <![CDATA[", "unclosed CDATA section"),
    ("Invalid processing instruction", "the XML declaration must be at the start of the document"),
    ("Invalid XML version", "invalid XML version"),
    ("Unsupported encoding", "unsupported encoding"),
    (
        "This document is larger",
        "an element has more than 1,000 attributes, or a name or value is too long",
    ),
];

/// Describes an XML error with a fixed message that quotes nothing from the document.
fn describe(error: &xml::reader::Error) -> &'static str {
    let ErrorKind::Syntax(message) = error.kind() else {
        let is_truncated = matches!(error.kind(), ErrorKind::UnexpectedEof);
        return if is_truncated { "unexpected end of document" } else { "invalid encoding" };
    };
    let known = XML_MESSAGES.iter().find(|(prefix, _)| message.starts_with(prefix));
    known.map_or("syntax error", |(_, replacement)| replacement)
}

fn reader(text: &str) -> EventReader<&[u8]> {
    const MAX_ATTRIBUTES: usize = 1000;
    let mut config = ParserConfig::new();
    config.allow_multiple_root_elements = false;
    config.ignore_comments = false;
    config.max_attributes = MAX_ATTRIBUTES;
    // The content is already UTF-8, whatever encoding it declares.
    config.override_encoding = Some(Encoding::Utf8);
    config.ignore_invalid_encoding_declarations = true;
    EventReader::new_with_config(text.as_bytes(), config)
}

/// Checks XML syntax. Rejects input that is expensive to parse: entity declarations, too many
/// attributes on an element, too many namespaces for the number of elements, and deep nesting.
pub(super) fn check(text: &str, memory: usize) -> Result<(), SyntaxError> {
    const NAMESPACES: usize = 100_000_000;
    const STEPS_PER_MIB: usize = 62_500;
    if let Some(at) = text.find("<!ENTITY") {
        let reason = "XML entity declarations (<!ENTITY) are not allowed";
        return Err(SyntaxError::new(reason, text, at));
    }
    let namespaces = text.matches("xmlns").count();
    if namespaces.saturating_mul(text.matches('<').count()) > NAMESPACES {
        let reason = format!(
            "XML has too many namespace declarations: their number times the number of tags \
             exceeds the limit of {NAMESPACES}"
        );
        return Err(SyntaxError::whole(reason));
    }
    if has_long_namespace(text) {
        let limit = format_args!("a namespace exceeds the limit of {MAX_NAMESPACE_BYTES} bytes");
        return Err(SyntaxError::over_limit("XML", limit));
    }
    let mut steps = 0;
    let max_steps = (memory >> 20) * STEPS_PER_MIB;
    let mut reader = reader(text);
    let mut depth = 0;
    let cause = |reason: String, at: TextPosition| {
        let number = |number| usize::try_from(number).unwrap_or(usize::MAX);
        SyntaxError::new(reason, text, byte_offset(text, number(at.row()), number(at.column())))
    };
    loop {
        match reader.next() {
            Ok(XmlEvent::EndDocument) => return Ok(()),
            Ok(XmlEvent::StartElement { .. }) if depth == MAX_DEPTH => {
                let reason = format!("XML nesting exceeds {MAX_DEPTH} levels");
                return Err(cause(reason, reader.position()));
            }
            Ok(XmlEvent::StartElement { attributes, namespace, .. }) => {
                // For each element, the parser compares all pairs of attributes, and copies the
                // namespaces of every ancestor.
                let copied =
                    namespace.iter().map(|(prefix, uri)| 1 + (prefix.len() + uri.len()) / 256);
                steps += copied.sum::<usize>() * (1 + depth / 16) + attributes.len().pow(2) / 64;
                if steps > max_steps {
                    let limit = format_args!(
                        "its namespaces and attributes exceed the limit of {max_steps} steps"
                    );
                    return Err(SyntaxError::over_limit("XML", limit));
                }
                depth += 1;
            }
            Ok(XmlEvent::EndElement { .. }) => depth -= 1,
            Ok(_) => {}
            Err(error) => {
                return Err(cause(format!("invalid XML: {}", describe(&error)), error.position()));
            }
        }
    }
}

/// Returns whether an `xmlns` attribute has a value longer than [`MAX_NAMESPACE_BYTES`].
fn has_long_namespace(text: &str) -> bool {
    const SPACE: [char; 4] = [' ', '\t', '\r', '\n'];
    let mut rest = text;
    while let Some((before, after)) = rest.split_once('=') {
        rest = after;
        let name = before.trim_end_matches(SPACE).rsplit(SPACE).next().unwrap_or_default();
        if name.contains("xmlns")
            && let [quote @ (b'"' | b'\''), value @ ..] = after.trim_start().as_bytes()
            && value.get(..=MAX_NAMESPACE_BYTES).is_some_and(|start| !start.contains(quote))
        {
            return true;
        }
    }
    false
}

/// Converts the parser's increasing positions to byte offsets in one pass.
struct XmlCursor<'a> {
    rest: std::str::CharIndices<'a>,
    position: (u64, u64),
}

impl XmlCursor<'_> {
    fn advance(&mut self, to: TextPosition) -> usize {
        while self.position < (to.row(), to.column())
            && let Some((_, next)) = self.rest.next()
        {
            let (row, column) = self.position;
            self.position = if next == '\n' { (row + 1, 0) } else { (row, column + 1) };
        }
        self.rest.offset()
    }
}

pub(super) fn read(text: &str, findings: &mut Findings) -> Result<(), UnreadableContent> {
    let mut reader = reader(text);
    let mut cursor = XmlCursor { rest: text.char_indices(), position: (0, 0) };
    let mut parents = Vec::new();
    let mut has_text = false;
    let mut comment_at = None;
    loop {
        let event = reader.next().map_err(malformed)?;
        let at = cursor.advance(reader.position());
        if let XmlEvent::StartDocument { encoding, .. } = &event {
            findings.add(at, declaration_pitfall(text, encoding));
        } else if let XmlEvent::StartElement { name, attributes, .. } = &event {
            for attribute in attributes {
                findings.add(at, value::text(&attribute.value));
                // Java's XML properties and Spring's maps have this form.
                if name.local_name == "entry"
                    && attribute.name.local_name == "key"
                    && let Some(parent) = parents.last()
                {
                    findings.define(at, (parent, &attribute.value));
                }
            }
            parents.push(at);
            has_text = false;
            comment_at = None;
        } else if matches!(event, XmlEvent::EndElement { .. }) {
            parents.pop();
            has_text = false;
            comment_at = None;
        } else if let XmlEvent::Characters(characters) = &event {
            findings.add(at, value::text(characters.trim_ascii()));
            if let Some(at) = comment_at.take() {
                findings.add(at, Pitfall::SplitText);
            }
            has_text = true;
        } else if has_text && matches!(event, XmlEvent::Comment(_)) {
            comment_at = Some(at);
        } else if matches!(event, XmlEvent::EndDocument) {
            return Ok(());
        }
    }
}

fn declaration_pitfall(text: &str, encoding: &str) -> Option<Pitfall> {
    let declaration = text.strip_prefix("<?xml ")?;
    if !matches!(declaration.split(['"', '\'']).nth(1), Some("1.0" | "1.1")) {
        return Some(Pitfall::Declaration);
    }
    let is_readable = encoding_rs::Encoding::for_label(encoding.as_bytes())
        .is_some_and(|it| it == encoding_rs::UTF_8 || it.is_ascii_compatible() && text.is_ascii());
    (!is_readable).then_some(Pitfall::Encoding)
}
