//! Syntax checks by content type, and parsing into JSON values for schema validation. Each
//! function takes the memory that it may use, and rejects costlier content before building a tree.

use quorate_core::content::ContentType;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;
use serde_saphyr::options::NonFiniteFloatPolicy;
use xml::Encoding;
use xml::common::{Position, TextPosition};
use xml::reader::{EventReader, ParserConfig, XmlEvent};

use super::{redaction, toml_cost};
use crate::codec::line_column::{byte_offset, line_and_column};
use crate::codec::yaml_cost::{self, YamlOutput};
use crate::codec::{bounded_json, toml_depth};

/// Maximum nesting depth of XML elements.
const MAX_DEPTH: usize = 256;

/// Maximum length of an XML namespace name. The parser copies it for every element and attribute.
const MAX_NAMESPACE_BYTES: usize = 2048;

/// The byte order mark, which some editors prepend.
const BOM: char = '\u{feff}';

/// Returns whether a content type has a syntax check.
pub(super) fn can_check(kind: ContentType) -> bool {
    matches!(kind.as_str(), "json" | "yaml" | "toml" | "xml" | "properties")
}

/// A syntax error and its position.
#[derive(Debug, thiserror::Error)]
#[error("{text}")]
pub(crate) struct ContentError {
    pub(super) text: String,
    /// The substring of `text` in which the parser states the error's position. The parser may
    /// count lines and columns differently from `position`.
    pub(super) position_text: String,
    /// The line and column as editors show them: starting at 1, with columns in UTF-16 code units.
    pub(super) position: (usize, usize),
    /// Whether the content is too costly to parse, rather than malformed.
    pub(crate) is_over_limit: bool,
}

impl ContentError {
    fn new(text: impl Into<String>, content: &str, byte: usize) -> Self {
        Self {
            text: text.into(),
            position_text: String::new(),
            position: line_and_column(content, byte),
            is_over_limit: false,
        }
    }

    fn over_limit(format: &str, limit: impl std::fmt::Display) -> Self {
        let text = format!("{format} is too complex: {limit}");
        Self { is_over_limit: true, ..Self::new(text, "", 0) }
    }

    fn from_json(error: &serde_json::Error, content: &str) -> Self {
        // `serde_json` counts columns in bytes and treats only `\n` as a line ending.
        let start = content.match_indices('\n').map(|(at, _)| at + 1);
        let start = std::iter::once(0).chain(start).nth(error.line().saturating_sub(1));
        let byte = start.unwrap_or(content.len()) + error.column().saturating_sub(1);
        let position_text = format!(" at line {} column {}", error.line(), error.column());
        Self { position_text, ..Self::new(format!("invalid JSON: {error}"), content, byte) }
    }
}

/// The reason content cannot be converted to JSON values.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConversionError {
    #[error(transparent)]
    Encoding(#[from] std::str::Utf8Error),
    #[error(transparent)]
    Syntax(#[from] ContentError),
    #[error(transparent)]
    Unrepresentable(serde_json::Error),
    #[error("schema validation requires the type json, yaml or toml, not {}", .0.as_str())]
    UnsupportedType(ContentType),
}

impl ConversionError {
    pub(crate) const fn is_over_limit(&self) -> bool {
        matches!(self, Self::Syntax(ContentError { is_over_limit: true, .. }))
    }
}

/// Checks the syntax of content. Types without a check always pass.
///
/// # Errors
/// The first syntax error.
pub(super) fn check(kind: ContentType, content: &[u8], memory: usize) -> Result<(), ContentError> {
    let text = std::str::from_utf8(content).map_err(|error| {
        let head = content.get(..error.valid_up_to()).unwrap_or_default();
        let head = String::from_utf8_lossy(head);
        ContentError::new(error.to_string(), &head, head.len())
    })?;
    read(kind, text, memory).map_err(|cause| match text.strip_prefix(BOM) {
        // Name the byte order mark, because it is invisible and the parser's own message would be
        // confusing.
        Some(rest) if read(kind, rest, memory).is_ok() => {
            let name = kind.as_str().to_uppercase();
            ContentError::new(
                format!("invalid {name}: content starts with a byte order mark"),
                text,
                0,
            )
        }
        _ => cause,
    })
}

/// Returns the line of the first syntax error, if there is one.
pub(crate) fn error_line(kind: ContentType, content: &[u8], memory: usize) -> Option<usize> {
    check(kind, content, memory).err().filter(|it| !it.is_over_limit).map(|it| it.position.0)
}

fn read(kind: ContentType, text: &str, memory: usize) -> Result<(), ContentError> {
    match kind.as_str() {
        "json" => serde_json::from_str::<IgnoredAny>(text)
            .map(drop)
            .map_err(|error| ContentError::from_json(&error, text)),
        "yaml" => yaml::<IgnoredAny>(text, YamlOutput::Nothing, memory).map(drop),
        "toml" => toml(text, memory).map(drop),
        "xml" => xml(text, memory),
        "properties" => properties(text),
        _ => Ok(()),
    }
}

/// Parses content into one JSON value per document.
///
/// # Errors
/// A syntax error, or a content type that cannot be converted to JSON.
pub(crate) fn values(
    kind: ContentType,
    content: &[u8],
    memory: usize,
) -> Result<Vec<Value>, ConversionError> {
    let text = std::str::from_utf8(content)?;
    if text.starts_with(BOM) {
        check(kind, content, memory)?;
    }
    match kind.as_str() {
        "json" => {
            bounded_json::tree_bytes(content, memory)
                .map_err(|limit| ContentError::over_limit("JSON", limit))?;
            let value = serde_json::from_str(text);
            Ok(vec![value.map_err(|error| ContentError::from_json(&error, text))?])
        }
        "yaml" => {
            let mut documents = yaml(text, YamlOutput::Tree, memory)?;
            // The YAML parser omits empty documents. Represent empty content as `null`, so that the
            // schema still checks it.
            if documents.is_empty() {
                documents.push(Value::Null);
            }
            Ok(documents)
        }
        "toml" => Ok(vec![
            toml_to_json(toml(text, memory)?.into()).map_err(ConversionError::Unrepresentable)?,
        ]),
        _ => Err(ConversionError::UnsupportedType(kind)),
    }
}

fn yaml<T: DeserializeOwned>(
    text: &str,
    output: YamlOutput,
    memory: usize,
) -> Result<Vec<T>, ContentError> {
    /// Room for values that only the deserializer counts, such as empty documents.
    const SPARE_VALUES: usize = 2048;
    let values = yaml_cost::check(text, output, memory)
        .map_err(|limit| ContentError::over_limit("YAML", limit))?;
    let options = serde_saphyr::options! {
        budget: serde_saphyr::budget! {
            max_nodes: values + SPARE_VALUES,
            max_events: usize::MAX,
            enforce_alias_anchor_ratio: false,
        },
        non_finite_float_policy: NonFiniteFloatPolicy::PassThrough,
    };
    serde_saphyr::from_multiple_with_options(text, options).map_err(|error| {
        let from_1 = |number: u64| usize::try_from(number).unwrap_or(usize::MAX).saturating_sub(1);
        let at =
            error.location().map(|at| byte_offset(text, from_1(at.line()), from_1(at.column())));
        let position_text =
            error.location().map(|at| format!(" at line {}, column {}", at.line(), at.column()));
        // An error about the whole document has no position, and is reported at the start.
        let message = error.without_snippet().render_with_formatter(&redaction::YamlFormatter);
        let reason = format!("invalid YAML: {message}");
        ContentError {
            position_text: position_text.unwrap_or_default(),
            ..ContentError::new(reason, text, at.unwrap_or_default())
        }
    })
}

fn toml(text: &str, memory: usize) -> Result<toml::Table, ContentError> {
    if let Some(at) = toml_depth::excess_at(text) {
        return Err(ContentError::new(
            format!("TOML nesting exceeds {} levels", toml_depth::MAX_DEPTH),
            text,
            at,
        ));
    }
    toml_cost::check(text, memory).map_err(|limit| ContentError::over_limit("TOML", limit))?;
    text.parse().map_err(|error: toml::de::Error| {
        let at = error.span().map_or(text.len(), |span| span.start);
        let (line, column) = line_and_column(text, at);
        let position_text = format!(" at line {line}, column {column}");
        let reason = format!("invalid TOML: {}{position_text}", redaction::toml(error.message()));
        ContentError { position_text, ..ContentError::new(reason, text, at) }
    })
}

/// Returns whether TOML can be parsed within `memory` and the limit on nesting.
pub(crate) fn is_toml_within_limits(text: &str, memory: usize) -> bool {
    toml_depth::excess_at(text).is_none() && toml_cost::check(text, memory).is_ok()
}

/// Converts a TOML value, and frees it along the way so that the two trees never coexist.
fn toml_to_json(value: toml::Value) -> serde_json::Result<Value> {
    if let toml::Value::Table(table) = value {
        table.into_iter().map(|(name, value)| Ok((name, toml_to_json(value)?))).collect()
    } else if let toml::Value::Array(items) = value {
        items.into_iter().map(toml_to_json).collect()
    } else {
        serde_json::to_value(value)
    }
}

/// Checks XML syntax. Rejects input that is expensive to parse: entity declarations, too many
/// attributes on an element, too many namespaces for the number of elements, and deep nesting.
fn xml(text: &str, memory: usize) -> Result<(), ContentError> {
    const ATTRIBUTES: usize = 1000;
    const NAMESPACES: usize = 100_000_000;
    const STEPS_PER_MIB: usize = 62_500;
    if let Some(at) = text.find("<!ENTITY") {
        let reason = "XML entity declarations (<!ENTITY) are not allowed";
        return Err(ContentError::new(reason, text, at));
    }
    let namespaces = text.matches("xmlns").count();
    if namespaces.saturating_mul(text.matches('<').count()) > NAMESPACES {
        return Err(ContentError::new(
            "XML has too many namespace declarations for its number of elements",
            text,
            0,
        ));
    }
    if has_long_namespace(text) {
        let limit = format_args!("a namespace exceeds the limit of {MAX_NAMESPACE_BYTES} bytes");
        return Err(ContentError::over_limit("XML", limit));
    }
    let (mut steps, max_steps) = (0, (memory >> 20) * STEPS_PER_MIB);
    let mut config = ParserConfig::new();
    config.allow_multiple_root_elements = false;
    config.max_attributes = ATTRIBUTES;
    // The content is already UTF-8, whatever encoding it declares.
    config.override_encoding = Some(Encoding::Utf8);
    config.ignore_invalid_encoding_declarations = true;
    let mut reader = EventReader::new_with_config(text.as_bytes(), config);
    let mut depth = 0;
    let cause = |reason: String, at: TextPosition| {
        let number = |number| usize::try_from(number).unwrap_or(usize::MAX);
        ContentError::new(reason, text, byte_offset(text, number(at.row()), number(at.column())))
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
                    return Err(ContentError::over_limit("XML", limit));
                }
                depth += 1;
            }
            Ok(XmlEvent::EndElement { .. }) => depth -= 1,
            Ok(_) => {}
            Err(error) => {
                let (at, position_text) = (error.position(), format!("{} ", error.position()));
                let reason = format!("invalid XML: {position_text}{}", redaction::xml(&error));
                return Err(ContentError { position_text, ..cause(reason, at) });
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

/// Checks a properties file. The only possible error is a Unicode escape without four hexadecimal
/// digits.
fn properties(text: &str) -> Result<(), ContentError> {
    let mut start = 0;
    for (number, line) in (1..).zip(text.split_inclusive('\n')) {
        start += line.len();
        if line.trim_start().starts_with(['#', '!']) {
            continue;
        }
        let mut rest = line;
        while let Some((_, escaped)) = rest.split_once('\\') {
            let mut after = escaped.chars();
            rest = escaped.get(escaped.chars().next().map_or(0, char::len_utf8)..).unwrap_or("");
            let is_unicode = after.next() == Some('u');
            if is_unicode && after.by_ref().take(4).filter(char::is_ascii_hexdigit).count() < 4 {
                let reason =
                    format!("invalid properties: malformed \\uxxxx escape in line {number}");
                return Err(ContentError::new(reason, text, start - escaped.len() - 1));
            }
        }
    }
    Ok(())
}
