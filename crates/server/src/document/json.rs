//! Reads JSON. Spring Cloud Alibaba allows `//` and `/* */` comments, so the reader does too. The
//! syntax check does not, because most other parsers fail on them.

use std::ops::Range;

use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Deserializer, Value};

use super::error::{SyntaxError, UnreadableContent, malformed, too_large};
use super::pitfall::Pitfall;
use super::reading::ContentReading;
use super::text::{BOM, blank, line_end, slice};
use super::tree::{EntryShape, NodeLayout, SourceNode, SourceScalar};
use super::value;
use crate::codec::bounded_json;

/// Jackson's default `maxNestingDepth`.
const MAX_DEPTH: usize = 1000;

/// Iterates over the brackets, scalars and comments, up to the first invalid one.
fn tokens(text: &str) -> impl Iterator<Item = Range<usize>> {
    let mut end = 0;
    std::iter::from_fn(move || {
        let is_token = |it| it > b' ' && it != b',' && it != b':';
        let start = end + slice(text, end..).bytes().position(is_token)?;
        let rest = slice(text, start..);
        let length = match rest.as_bytes() {
            [b'{' | b'[' | b'}' | b']', ..] => 1,
            [b'/', b'/', ..] => line_end(rest, 0),
            [b'/', b'*', ..] => slice(rest, 2..).find("*/")? + "/**/".len(),
            [b'"', ..] => {
                let mut strings = Deserializer::from_str(rest).into_iter::<IgnoredAny>();
                strings.next()?.ok().map(|_| strings.byte_offset())?
            }
            _ => rest.bytes().take_while(|it| is_token(*it) && !b"/]}".contains(it)).count(),
        };
        end = start + length;
        (length > 0).then_some(start..end)
    })
}

fn comments(text: &str) -> impl Iterator<Item = Range<usize>> {
    tokens(text).filter(|it| slice(text, it.start..).starts_with('/'))
}

/// Parses standard JSON. The error names a comment or a byte order mark if nothing else is wrong.
pub(super) fn parse<T: DeserializeOwned>(text: &str) -> Result<T, SyntaxError> {
    serde_json::from_str(text).map_err(|error| {
        let body = text.trim_start_matches(BOM);
        let code = blank(body, comments(body));
        let (reason, at) = match (serde_json::from_str::<IgnoredAny>(&code), comments(body).next())
        {
            (Err(other), _) => describe(&other, &code),
            (Ok(_), Some(comment)) => ("standard JSON allows no comment".to_owned(), comment.start),
            (Ok(_), None) if body == text => describe(&error, text),
            (Ok(_), None) => ("content starts with a byte order mark".to_owned(), 0),
        };
        SyntaxError::new(format!("invalid JSON: {reason}"), body, at)
    })
}

/// Returns an error's message and byte offset.
fn describe(error: &serde_json::Error, text: &str) -> (String, usize) {
    // `serde_json` counts columns in bytes and treats only `\n` as a line ending.
    let lines = text.split_inclusive('\n').take(error.line().saturating_sub(1));
    let at = lines.map(str::len).sum::<usize>() + error.column().saturating_sub(1);
    if slice(text, at..).starts_with("/*") {
        return ("the comment has no closing */".to_owned(), at);
    }
    let position = format!(" at line {} column {}", error.line(), error.column());
    (bounded_json::describe(error).replace(&position, ""), at)
}

pub(super) fn value(text: &str, memory: usize) -> Result<Value, SyntaxError> {
    bounded_json::tree_bytes(text.as_bytes(), memory)
        .map_err(|limit| SyntaxError::over_limit("JSON", limit))?;
    parse(text)
}

pub(super) fn read<'a>(
    text: &'a str,
    out: &mut ContentReading<'a>,
) -> Result<(), UnreadableContent> {
    if let Some(tree) = &mut out.tree {
        tree.comments.extend(comments(text));
        let code = blank(text, tree.comments.iter().cloned());
        bounded_json::tree_bytes(code.as_bytes(), out.memory).map_err(too_large)?;
        serde_json::from_str::<IgnoredAny>(&code).map_err(malformed)?;
    }
    // The syntax is valid, so brackets and scalars determine the structure.
    let mut tokens = tokens(text).filter(|it| !slice(text, it.start..).starts_with('/')).peekable();
    let mut result = Ok(());
    while let Some(mut span) = tokens.next() {
        let at = span.start;
        let token = slice(text, span.clone());
        match token {
            "{" | "[" if out.depth() == MAX_DEPTH => {
                out.findings.add(at, Pitfall::TooDeep);
                return Err(UnreadableContent::TooLarge);
            }
            "{" => {
                out.add(SourceNode::Mapping(Vec::new()), NodeLayout::new(EntryShape::Braces, span))?
            }
            "[" => out.add(SourceNode::List(Vec::new()), span)?,
            "}" | "]" => _ = out.close(span.end),
            _ if token.starts_with('"') => {
                out.findings.add(at, value::escaped_text(token.trim_matches('"')));
                let string = serde_json::from_str(token).unwrap_or_else(|_| {
                    out.findings.add(at, Pitfall::Escape);
                    result = Err(UnreadableContent::Malformed);
                    token.to_owned()
                });
                if let Some(next) = tokens.peek().filter(|_| out.expects_key()) {
                    span.end = next.start;
                }
                out.add(
                    SourceNode::Scalar(SourceScalar::quoted(string.into(), Some(token))),
                    span,
                )?;
            }
            _ => {
                out.findings.add(at, value::float(token));
                out.add(SourceNode::Scalar(SourceScalar::plain(token)), span)?;
            }
        }
    }
    result
}
