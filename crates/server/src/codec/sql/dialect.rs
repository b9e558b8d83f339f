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
const MYSQL_PHRASES: [&[&str]; 4] =
    [&["duplicate", "key"], &["insert", "ignore"], &["names", "utf8"], &["replace", "into"]];
/// MySQL also accepts `int8` and `serial`, and MariaDB has sequences and `nextval`.
const STANDARD_WORDS: [&str; 12] = [
    "bigserial",
    "bytea",
    "client_encoding",
    "identity_insert",
    "jsonb",
    "pg_catalog",
    "plpgsql",
    "search_path",
    "standard_conforming_strings",
    "timestamptz",
    "to_clob",
    "varchar2",
];
const STANDARD_PHRASES: [&[&str]; 12] = [
    &["always", "as", "identity"],
    &["comment", "on", "column"],
    &["comment", "on", "table"],
    &["content", "clob"],
    &["default", "as", "identity"],
    &["from", "stdin"],
    &["on", "conflict"],
    &["overriding", "system", "value"],
    &["overriding", "user", "value"],
    &["set", "define"],
    &["with", "time", "zone"],
    &["without", "time", "zone"],
];

/// Returns the dialect of the first distinctive token outside strings and comments, if any.
pub(super) fn detect(script: &[u8]) -> Option<SqlDialect> {
    let mut lexer = Lexer::new(script, true);
    let mut recent = [Token::End; 3];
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
        let [_, earlier, previous] = recent;
        recent = [earlier, previous, token];
        let ends = |phrase: &&[&str]| {
            phrase.iter().rev().zip(recent.iter().rev()).all(|(word, token)| token.is(word))
        };
        if token.is_any(&MYSQL_WORDS) || MYSQL_PHRASES.iter().any(ends) {
            return Some(SqlDialect::MySql);
        }
        if token.is_any(&STANDARD_WORDS) || STANDARD_PHRASES.iter().any(ends) {
            return Some(SqlDialect::Standard);
        }
    }
    None
}
