//! The outline of TOML. Every table with a header is a child of the document.

use std::collections::HashSet;
use std::iter::Peekable;

use toml_parser::Source;
use toml_parser::lexer::{Token, TokenKind};

use crate::document::format::{DocumentFormat, prefixes};
use crate::document::outline::OutlineEntry;
use crate::document::text::slice;
use crate::document::tree::EntryShape;

struct TomlOutliner<'a, I: Iterator> {
    text: &'a str,
    tokens: Peekable<I>,
    /// The end of the last token that was taken.
    end: usize,
}

pub(in crate::document) fn read(text: &str) -> Option<OutlineEntry> {
    let is_code = |it: &Token| !matches!(it.kind(), TokenKind::Whitespace | TokenKind::Eof);
    let tokens = Source::new(text).lex().filter(is_code).peekable();
    let mut reader = TomlOutliner { text, tokens, end: 0 };
    let mut children = reader.pairs("")?;
    let mut lists = HashSet::new();
    while reader.take("[") {
        let start = reader.end - 1;
        let is_list = reader.take("[");
        let path = reader.path("")?;
        while reader.take("]") {}
        lists.extend(is_list.then(|| path.clone()));
        let header_end = reader.end;
        let pairs = reader.pairs(&path)?;
        let span = start..pairs.last().map_or(header_end, |it| it.span.end);
        children.push(match prefixes(&path).filter(|it| lists.contains(*it)).last() {
            Some(list) => OutlineEntry::new(list.to_owned(), EntryShape::Statement, span),
            None => {
                OutlineEntry { children: pairs, ..OutlineEntry::new(path, EntryShape::Lines, span) }
            }
        });
    }
    let start = if children.is_empty() { text.len() } else { 0 };
    Some(OutlineEntry {
        children,
        ..OutlineEntry::new(String::new(), EntryShape::Lines, start..start)
    })
}

impl<'a, I: Iterator<Item = Token>> TomlOutliner<'a, I> {
    fn peek(&mut self) -> Option<&'a str> {
        let span = self.tokens.peek()?.span();
        Some(slice(self.text, span.start()..span.end()))
    }

    fn advance(&mut self) -> Option<&'a str> {
        let token = self.peek();
        self.end = self.tokens.next()?.span().end();
        token
    }

    fn take(&mut self, token: &str) -> bool {
        self.peek() == Some(token) && self.advance().is_some()
    }

    /// Reads a key, which may be dotted.
    fn path(&mut self, parent: &str) -> Option<String> {
        let decoded: toml::Table = format!("{}=0", self.advance()?).parse().ok()?;
        let path = DocumentFormat::Toml.child_path(parent, decoded.keys().next()?);
        if self.take(".") { self.path(&path) } else { Some(path) }
    }

    /// Reads keys and values up to the next header or the closing brace.
    fn pairs(&mut self, parent: &str) -> Option<Vec<OutlineEntry>> {
        let mut pairs = Vec::new();
        loop {
            while self.take("\n") || self.take("\r\n") || self.take(",") {}
            if matches!(self.peek(), None | Some("[" | "}")) {
                return Some(pairs);
            }
            let start = self.tokens.peek()?.span().start();
            let path = self.path(parent)?;
            self.take("=");
            let value = self.value(path)?;
            pairs.push(OutlineEntry { span: start..self.end, ..value });
        }
    }

    fn value(&mut self, path: String) -> Option<OutlineEntry> {
        let start = self.tokens.peek()?.span().start();
        if self.take("{") {
            let children = self.pairs(&path)?;
            self.take("}");
            let table = OutlineEntry::new(path, EntryShape::Braces, start..self.end);
            return Some(OutlineEntry { children, ..table });
        }
        let mut depth = 0;
        while depth > 0 || !matches!(self.peek(), None | Some("\n" | "\r\n" | "," | "}")) {
            let token = self.advance()?;
            depth += i32::from(token == "[") - i32::from(token == "]");
        }
        Some(OutlineEntry::new(path, EntryShape::Value, start..self.end))
    }
}
