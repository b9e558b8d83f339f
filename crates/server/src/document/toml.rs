//! Reads TOML. Its syntax already excludes duplicate keys and implicit types.

pub(crate) mod cost;
pub(super) mod outline;

use std::ops::Range;

use serde_json::Value;
use toml::de::{DeTable, DeValue};
use toml_parser::Source;
use toml_parser::lexer::TokenKind;

use super::error::{SyntaxError, UnreadableContent, malformed, too_large};
use super::reading::ContentReading;
use super::text::slice;
use super::tree::{SourceNode, SourceScalar};
use super::value;

fn check_cost(text: &str, memory: usize) -> Result<(), SyntaxError> {
    if let Some(at) = cost::excess_depth_at(text) {
        let reason = format!("TOML nesting exceeds {} levels", cost::MAX_DEPTH);
        return Err(SyntaxError::new(reason, text, at));
    }
    cost::check(text, memory).map_err(|limit| SyntaxError::over_limit("TOML", limit))
}

pub(super) fn parse(text: &str, memory: usize) -> Result<toml::Table, SyntaxError> {
    check_cost(text, memory)?;
    text.parse().map_err(|error: toml::de::Error| {
        // The parser's own messages are safe. Serde's quote an integer that exceeds 64 bits.
        let message = error.message();
        let is_serde = message.starts_with("invalid type") || message.starts_with("invalid value");
        let reason = if is_serde {
            "value out of range"
        } else if message.contains("recursion") {
            &format!("brackets or a dotted key exceed the limit of {} levels", cost::MAX_BRACKETS)
        } else {
            message
        };
        let at = error.span().map_or(text.len(), |span| span.start);
        SyntaxError::new(format!("invalid TOML: {reason}"), text, at)
    })
}

/// Converts a TOML value, and frees it along the way so that the two trees never coexist.
pub(super) fn to_json(value: toml::Value) -> Result<Value, SyntaxError> {
    if let toml::Value::Table(table) = value {
        table.into_iter().map(|(name, value)| Ok((name, to_json(value)?))).collect()
    } else if let toml::Value::Array(items) = value {
        items.into_iter().map(to_json).collect()
    } else {
        serde_json::to_value(value).map_err(SyntaxError::whole)
    }
}

pub(super) fn read<'a>(
    text: &'a str,
    out: &mut ContentReading<'a>,
) -> Result<(), UnreadableContent> {
    check_cost(text, out.memory).map_err(too_large)?;
    out.findings.ignore_duplicates();
    let comments = Source::new(text).lex().filter(|it| it.kind() == TokenKind::Comment);
    out.add_comments(comments.map(|it| it.span().start()..it.span().end()));
    let table = DeTable::parse(text).map_err(malformed)?.into_inner();
    if table.is_empty() { Ok(()) } else { add(text, 0..0, DeValue::Table(table), out) }
}

fn add<'a>(
    text: &'a str,
    span: Range<usize>,
    item: DeValue<'a>,
    out: &mut ContentReading<'a>,
) -> Result<(), UnreadableContent> {
    let Range { start, end } = span.clone();
    let source = slice(text, span.clone());
    if let DeValue::Table(table) = item {
        out.add(SourceNode::Mapping(Vec::new()), span)?;
        let mut fields: Vec<_> = table.into_iter().collect();
        fields.sort_by_key(|(name, _)| name.span().start);
        for (name, item) in fields {
            let key = name.span();
            out.findings.add(key.start, value::text(name.get_ref()));
            out.add(SourceNode::Scalar(SourceScalar::name(name.into_inner())), key)?;
            add(text, item.span(), item.into_inner(), out)?;
        }
        out.close(end);
    } else if let DeValue::Array(items) = item {
        out.add(SourceNode::List(Vec::new()), span)?;
        items.into_iter().try_for_each(|it| add(text, it.span(), it.into_inner(), out))?;
        out.close(end);
    } else if let DeValue::String(string) = item {
        let escaped = source.starts_with('"').then(|| source.trim_matches('"'));
        out.findings.add(start, escaped.map_or_else(|| value::text(&string), value::escaped_text));
        out.add(SourceNode::Scalar(SourceScalar::quoted(string, Some(source))), span)?;
    } else {
        out.findings.add(start, item.as_float().and_then(|it| value::float(it.as_str())));
        out.add(SourceNode::Scalar(SourceScalar::plain(source)), span)?;
    }
    Ok(())
}
