//! Reads the Nacos tables from a SQL script or dump.
//!
//! The reader executes the statements that change a Nacos table and skips all others. If it cannot
//! determine the exact effect of a statement on a Nacos table, it fails and names the statement.
//!
//! The lexer is our own because `sqlparser` decodes `\a` and `\f` differently from MySQL, requires
//! the whole input to be UTF-8, and cannot follow `DELIMITER` or a change of the escaping mode.

mod catalog;
mod definition;
mod dialect;
mod error;
mod expression;
mod lexer;
mod literal;
mod modification;
pub mod schema;
mod session;
mod statement;
mod table;
#[cfg(test)]
mod tests;
mod value;

use std::collections::BTreeSet;

use dialect::SqlDialect;
pub(crate) use error::SqlError;
use schema::{Dump, SqlRow};

/// Executes a script and returns the final rows of its Nacos tables.
///
/// # Errors
/// The script is malformed, or its effect on a Nacos table cannot be determined.
pub fn read(script: &[u8]) -> Result<Dump, SqlError> {
    let mut dump = match dialect::detect(script) {
        Some(dialect) => session::execute(script, dialect)?,
        None => read_in_both_dialects(script)?,
    };
    dump.missing_footer = missing_footer(script);
    Ok(dump)
}

/// Reads a script whose dialect cannot be detected, by executing it in both. If the results differ,
/// one is chosen only if the other dialect has a syntax error, or if the `md5` column confirms more
/// of its rows. Otherwise the script is rejected as ambiguous.
fn read_in_both_dialects(script: &[u8]) -> Result<Dump, SqlError> {
    let mysql = session::execute(script, SqlDialect::MySql);
    let standard = session::execute(script, SqlDialect::Standard);
    let (mysql, standard) = match (mysql, standard) {
        (Ok(mysql), Ok(standard)) => (mysql, standard),
        (Ok(dump), Err(error)) | (Err(error), Ok(dump)) => {
            let has_tables = !dump.tables.is_empty();
            return if error.is_syntax() && has_tables { Ok(dump) } else { Err(error) };
        }
        (Err(mysql), Err(standard)) => {
            return Err(if mysql.is_syntax() && !standard.is_syntax() { standard } else { mysql });
        }
    };
    let different = rows(&mysql).zip(rows(&standard)).find(|(a, b)| a != b).map(|(row, _)| row);
    let extra = || {
        let shared = rows(&mysql).count().min(rows(&standard).count());
        rows(&mysql).nth(shared).or_else(|| rows(&standard).nth(shared))
    };
    let Some(line) = different.or_else(extra).map(|row| row.line) else { return Ok(mysql) };
    let verified = |dump: &Dump| -> BTreeSet<String> {
        let matching = rows(dump).filter(|row| row.md5_matches() == Some(true));
        matching.map(|row| row.get("md5").to_owned()).collect()
    };
    let as_mysql = verified(&mysql);
    let as_standard = verified(&standard);
    match (as_mysql.is_subset(&as_standard), as_standard.is_subset(&as_mysql)) {
        (false, true) => Ok(mysql),
        (true, false) => Ok(standard),
        (true, true) | (false, false) => Err(SqlError::AmbiguousDialect { line }),
    }
}

fn rows(dump: &Dump) -> impl Iterator<Item = &SqlRow> {
    dump.tables.values().flat_map(|table| &table.rows)
}

/// Detects a truncated dump. If the first lines identify the dump tool, returns the closing comment
/// that this tool writes, unless the script contains it.
fn missing_footer(script: &[u8]) -> Option<&'static str> {
    const HEADER_LINES: usize = 5;
    let lines = || script.split(|byte| *byte == b'\n');
    let formats = [
        ("-- MySQL dump", "-- Dump completed"),
        ("-- MariaDB dump", "-- Dump completed"),
        // A cluster's dump contains those of its databases, so it comes first.
        ("-- PostgreSQL database cluster dump", "-- PostgreSQL database cluster dump complete"),
        ("-- PostgreSQL database dump", "-- PostgreSQL database dump complete"),
    ];
    let (_, footer) = formats.into_iter().find(|(header, _)| {
        lines().take(HEADER_LINES).any(|line| line.starts_with(header.as_bytes()))
    })?;
    (!lines().rev().any(|line| line.starts_with(footer.as_bytes()))).then_some(footer)
}

/// Entry point of the fuzz target `sql_dump`: no input may cause a panic.
pub fn fuzz(bytes: &[u8]) {
    drop(read(bytes));
}
