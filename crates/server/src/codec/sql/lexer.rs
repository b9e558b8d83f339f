//! Splits SQL into tokens. Works on bytes, because unrelated tables may hold binary data.

use super::error::SqlError;
use super::literal::Escapes;

/// Lexical rules, which statements such as `SET sql_mode` change in the middle of a script.
#[derive(Debug, Clone, Copy)]
pub(super) struct LexerMode<'a> {
    pub(super) is_mysql: bool,
    pub(super) backslash_escapes: bool,
    /// Whether double quotes enclose identifiers rather than strings.
    pub(super) ansi_quotes: bool,
    /// The statement delimiter, such as `;`. It is never empty.
    pub(super) delimiter: &'a [u8],
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Token<'a> {
    /// A keyword, number, variable or unquoted identifier.
    Word(&'a [u8]),
    /// A quoted identifier.
    Name(&'a [u8]),
    /// A string literal, not yet decoded. Dollar-quoted strings have no `quote`.
    Text {
        raw: &'a [u8],
        quote: Option<u8>,
        escapes: Escapes,
    },
    Symbol(u8),
    /// The statement delimiter or the end of the script.
    End,
}

impl Token<'_> {
    pub(super) fn is(&self, keyword: &str) -> bool {
        matches!(self, Self::Word(word) if word.eq_ignore_ascii_case(keyword.as_bytes()))
    }

    pub(super) fn is_any(&self, keywords: &[&str]) -> bool {
        keywords.iter().any(|keyword| self.is(keyword))
    }
}

/// A position in a script. Copy it to look ahead.
#[derive(Debug, Clone, Copy)]
pub(super) struct Lexer<'a> {
    pub(super) rest: &'a [u8],
    pub(super) line: usize,
    pub(super) mode: LexerMode<'a>,
    /// Whether the position is inside `/*! … */`, whose content MySQL executes.
    pub(super) in_executable_comment: bool,
}

pub(super) fn is_word_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$' | b'@' | 0x80..)
}

fn find(haystack: &[u8], needle: &[u8]) -> Option<usize> {
    haystack.windows(needle.len()).position(|window| window == needle)
}

impl<'a> Lexer<'a> {
    pub(super) fn new(script: &'a [u8], is_mysql: bool) -> Self {
        let mode = LexerMode {
            is_mysql,
            backslash_escapes: is_mysql,
            ansi_quotes: !is_mysql,
            delimiter: b";",
        };
        Self { rest: script, line: 1, mode, in_executable_comment: false }
    }

    fn take(&mut self, length: usize) -> &'a [u8] {
        let (taken, rest) = self.rest.split_at_checked(length).unwrap_or((self.rest, &[]));
        self.rest = rest;
        self.line += taken.iter().filter(|byte| **byte == b'\n').count();
        taken
    }

    /// Consumes the rest of the current line and returns it without the line ending.
    pub(super) fn take_line(&mut self) -> &'a [u8] {
        let line = self.take(self.rest.iter().take_while(|byte| **byte != b'\n').count());
        self.take(1);
        line.strip_suffix(b"\r").unwrap_or(line)
    }

    fn unterminated(&self, what: &'static str) -> SqlError {
        SqlError::Unterminated { line: self.line, what }
    }

    /// Skips white space and comments.
    pub(super) fn skip_blanks(&mut self) -> Result<(), SqlError> {
        loop {
            let is_mysql = self.mode.is_mysql;
            let length = match self.rest {
                [byte, ..] if byte.is_ascii_whitespace() => 1,
                // Skip a byte order mark anywhere, because concatenated files have them in the
                // middle.
                [0xef, 0xbb, 0xbf, ..] => 3,
                [b'-', b'-', b'0'..=b'9', ..] if is_mysql => return Ok(()),
                [b'-', b'-', ..] => self.line_comment_length(),
                [b'#', ..] if is_mysql => self.line_comment_length(),
                [b'*', b'/', ..] if self.in_executable_comment => {
                    self.in_executable_comment = false;
                    2
                }
                // MySQL executes the content of `/*! … */`. Treat it as a plain comment only if its
                // version is 999999, which marks a command for the MariaDB client.
                [b'/', b'*', b'!', tail @ ..] | [b'/', b'*', b'M', b'!', tail @ ..]
                    if is_mysql && !tail.starts_with(b"999999") =>
                {
                    self.in_executable_comment = true;
                    let version = tail.iter().take_while(|byte| byte.is_ascii_digit()).count();
                    self.rest.len() - tail.len() + version
                }
                [b'/', b'*', tail @ ..] => self.block_comment_length(tail)?,
                _ => return Ok(()),
            };
            self.take(length);
        }
    }

    fn line_comment_length(&self) -> usize {
        self.rest.iter().take_while(|byte| !matches!(byte, b'\n' | b'\r')).count()
    }

    /// Returns the length of a block comment. Such comments nest in standard SQL, but not in MySQL.
    fn block_comment_length(&self, mut tail: &[u8]) -> Result<usize, SqlError> {
        let mut depth = 1_usize;
        while depth > 0 {
            (depth, tail) = match tail {
                [b'*', b'/', tail @ ..] => (depth - 1, tail),
                [b'/', b'*', tail @ ..] if !self.mode.is_mysql => (depth + 1, tail),
                [_, tail @ ..] => (depth, tail),
                [] => return Err(self.unterminated("comment")),
            };
        }
        Ok(self.rest.len() - tail.len())
    }

    pub(super) fn next(&mut self) -> Result<Token<'a>, SqlError> {
        self.skip_blanks()?;
        let LexerMode { is_mysql, backslash_escapes, ansi_quotes, delimiter } = self.mode;
        if self.rest.starts_with(delimiter) {
            self.take(delimiter.len());
            return Ok(Token::End);
        }
        match self.rest {
            [] => Ok(Token::End),
            [b'`', ..] => self.quoted(b'`', Escapes::None).map(Token::Name),
            [b'"', ..] if ansi_quotes => self.quoted(b'"', Escapes::None).map(Token::Name),
            [quote @ (b'\'' | b'"'), ..] => match (backslash_escapes, is_mysql) {
                (false, _) => self.text(*quote, Escapes::None),
                (true, true) => self.text(*quote, Escapes::MySql),
                (true, false) => self.text(*quote, Escapes::Postgres),
            },
            [b'e' | b'E', b'\'', ..] if !is_mysql => {
                self.take(1);
                self.text(b'\'', Escapes::Postgres)
            }
            [b'$', tail @ ..] if !is_mysql => self.dollar_quoted(tail),
            [byte, ..] if is_word_byte(*byte) => {
                let mut tail = self.rest;
                while tail.first().is_some_and(|it| is_word_byte(*it))
                    && !tail.starts_with(delimiter)
                {
                    tail.split_off_first();
                }
                Ok(Token::Word(self.take(self.rest.len() - tail.len())))
            }
            [byte, ..] => {
                self.take(1);
                Ok(Token::Symbol(*byte))
            }
        }
    }

    fn text(&mut self, quote: u8, escapes: Escapes) -> Result<Token<'a>, SqlError> {
        Ok(Token::Text { raw: self.quoted(quote, escapes)?, quote: Some(quote), escapes })
    }

    /// Consumes quoted text and returns the bytes between the quotes.
    fn quoted(&mut self, quote: u8, escapes: Escapes) -> Result<&'a [u8], SqlError> {
        let mut tail = self.rest.get(1..).unwrap_or_default();
        loop {
            tail = match tail {
                [b'\\', _, tail @ ..] if escapes != Escapes::None => tail,
                [first, second, tail @ ..] if *first == quote && *second == quote => tail,
                [first, ..] if *first == quote => break,
                [_, tail @ ..] => tail,
                [] => return Err(self.unterminated("string or quoted name")),
            };
        }
        self.take(1);
        let raw = self.take(self.rest.len() - tail.len());
        self.take(1);
        Ok(raw)
    }

    /// Consumes PostgreSQL's `$tag$…$tag$`, or a single `$` that does not start such a string.
    fn dollar_quoted(&mut self, tail: &[u8]) -> Result<Token<'a>, SqlError> {
        let length = tail.iter().take_while(|byte| is_word_byte(**byte) && **byte != b'$').count();
        if tail.get(length) != Some(&b'$') {
            self.take(1);
            return Ok(Token::Symbol(b'$'));
        }
        let tag = self.take(length + 2);
        let end = find(self.rest, tag).ok_or_else(|| self.unterminated("dollar-quoted string"))?;
        let raw = self.take(end);
        self.take(tag.len());
        Ok(Token::Text { raw, quote: None, escapes: Escapes::None })
    }
}
