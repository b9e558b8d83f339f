//! Detects the dialect of a script from syntax that only one family of databases accepts.

use super::lexer::{Lexer, Token};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SqlDialect {
    /// MySQL and MariaDB: a backslash in a string starts an escape sequence.
    MySql,
    /// PostgreSQL, Oracle, DM and Derby: a backslash is an ordinary character.
    Standard,
}

const MYSQL_WORDS: [&str; 5] =
    ["auto_increment", "foreign_key_checks", "longtext", "sql_mode", "utf8mb4"];
const STANDARD_WORDS: [&str; 8] = [
    "bigserial",
    "client_encoding",
    "identity_insert",
    "pg_catalog",
    "search_path",
    "standard_conforming_strings",
    "to_clob",
    "varchar2",
];

/// Returns the dialect of the first distinctive token outside strings and comments, if any.
pub(super) fn detect(script: &[u8]) -> Option<SqlDialect> {
    let mut lexer = Lexer::new(script, true);
    let mut previous = Token::End;
    while !lexer.rest.is_empty() {
        lexer.skip_blanks().ok()?;
        if lexer.in_executable_comment || lexer.rest.starts_with(b"`") {
            return Some(SqlDialect::MySql);
        }
        if lexer.rest.starts_with(b"::") || lexer.rest.starts_with(b"E'") {
            return Some(SqlDialect::Standard);
        }
        // Stop at a dollar-quoted string or, below, at `\'` in a string. The dialects disagree on
        // where such a string ends, so later tokens are unreliable.
        if lexer.rest.starts_with(b"$") {
            return None;
        }
        let token = lexer.next().ok()?;
        if matches!(token, Token::Text { raw, .. } if raw.windows(2).any(|pair| pair == b"\\'")) {
            return None;
        }
        let follows = |first: &str, second: &str| previous.is(first) && token.is(second);
        if token.is_any(&MYSQL_WORDS)
            || follows("names", "utf8")
            || follows("insert", "ignore")
            || follows("replace", "into")
            || follows("duplicate", "key")
        {
            return Some(SqlDialect::MySql);
        }
        if token.is_any(&STANDARD_WORDS)
            || follows("from", "stdin")
            || follows("on", "conflict")
            || follows("content", "clob")
            || follows("set", "define")
        {
            return Some(SqlDialect::Standard);
        }
        previous = token;
    }
    None
}
