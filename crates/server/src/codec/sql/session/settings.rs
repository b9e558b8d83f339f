//! Client commands and `SET` statements, which change how the rest of a script is read.

use super::super::catalog::Database;
use super::super::error::{Cause, SqlError};
use super::super::expression::{Expression, variable_key};
use super::super::lexer::Token;
use super::super::statement::{Statement, lowercase};
use super::super::value::{NOT_EVALUATED, SqlValue};
use super::SqlSession;

/// Encodings in which the second byte of a character can be a backslash. A script that selects one
/// is rejected, unless the rest of it is valid UTF-8.
const UNSAFE_ENCODINGS: [&str; 5] = ["big5", "cp932", "gb18030", "gbk", "sjis"];

impl<'a> SqlSession<'a> {
    /// Handles a command of the `mysql`, `psql` or SQL*Plus client, which needs no delimiter.
    /// Returns false if `first` does not start one.
    pub(super) fn client_command(&mut self, first: Token<'_>) -> Result<bool, SqlError> {
        let include = || Cause::unsupported("including another file");
        if first.is_any(&["rem", "prompt"]) {
            self.lexer.take_line();
        } else if first.is("source") || matches!(first, Token::Word([b'@', ..])) {
            return Err(self.error(None, include()));
        } else if first.is("delimiter") {
            let delimiter = self.lexer.take_line().trim_ascii();
            if delimiter.is_empty() {
                return Err(self.error(None, Cause::Syntax("the delimiter is missing".to_owned())));
            }
            self.lexer.mode.delimiter = delimiter;
        } else if first.is("use") {
            let line = self.lexer.rest.split(|byte| matches!(byte, b';' | b'\n')).next();
            let line = line.unwrap_or_default();
            let name = lowercase(line.trim_ascii());
            self.catalog.current = self.catalog.database(name.trim_matches(['`', '"', '\'']));
            self.lexer.rest = self.lexer.rest.get(line.len()..).unwrap_or_default();
        } else if first == Token::Symbol(b'\\') {
            let line = lowercase(self.lexer.take_line());
            let (command, argument) = line.split_once(' ').unwrap_or((&line, ""));
            self.verb = format!("\\{command}");
            match command {
                "c" | "connect" => {
                    let connection = argument.trim_matches([' ', '"', ';']).to_owned();
                    self.catalog.current = Database { connection, name: String::new() };
                }
                "echo" | "encoding" | "pset" | "restrict" | "set" | "timing" | "unrestrict" => {}
                _ => return Err(self.error(None, Cause::unsupported("this client command"))),
            }
        } else {
            return Ok(first == Token::Symbol(b'/'));
        }
        Ok(true)
    }

    pub(super) fn check_encoding(
        &self,
        first: Token<'_>,
        mut rest: Statement<'_>,
    ) -> Result<(), SqlError> {
        if first.is("set")
            && (rest.accept("names") || rest.accept("client_encoding") && rest.accept_symbols("="))
            && let Ok(encoding) = rest.identifier()
            && UNSAFE_ENCODINGS.contains(&encoding.as_str())
            && str::from_utf8(self.lexer.rest).is_err()
        {
            return Err(SqlError::Encoding { line: self.line, encoding });
        }
        Ok(())
    }

    pub(super) fn set(&mut self, mut statement: Statement<'a>) -> Result<(), Cause> {
        let is_mysql = self.lexer.mode.is_mysql;
        loop {
            let is_global = statement.token.is_any(&["global", "persist", "persist_only"]);
            statement.skip_any(&["global", "persist", "persist_only", "session", "local"]);
            if let Ok(name) = statement.qualified_name()
                && (statement.accept_symbols("=")
                    || statement.accept_symbols(":=")
                    || statement.accept("to")
                    || name.name == "schema")
                && !is_global
            {
                let key = variable_key(name.qualifier.as_deref(), &name.name);
                let value = match Expression::parse(&mut statement, &self.variables) {
                    Ok(Expression::Column(word)) if key.starts_with("@@") => SqlValue::Text(word),
                    Ok(parsed) if statement.is_at_item_end() => parsed.into_value(is_mysql),
                    Ok(_) | Err(_) => NOT_EVALUATED,
                };
                self.set_variable(key, value)?;
            }
            statement.skip_item();
            if !statement.accept_symbols(",") {
                return Ok(());
            }
        }
    }

    /// Marks the user variables of the current statement as unknown, because it may assign them.
    pub(super) fn forget_variables(&mut self) {
        for word in self.words().filter(|word| word.starts_with(b"@") && !word.starts_with(b"@@")) {
            self.variables.insert(lowercase(word), NOT_EVALUATED);
        }
    }

    fn set_variable(&mut self, key: String, value: SqlValue) -> Result<(), Cause> {
        let text = value.text().map(|text| text.to_ascii_lowercase());
        match (key.as_str(), text) {
            ("@@sql_mode", Some(modes)) => {
                let has = |name: &str| modes.split(',').any(|mode| mode.trim() == name);
                self.lexer.mode.backslash_escapes = !has("no_backslash_escapes");
                self.lexer.mode.ansi_quotes = has("ansi") || has("ansi_quotes");
            }
            ("@@sql_mode", None) => {
                // The value is unknown, as when an excerpt of a dump restores `sql_mode` from a
                // variable that it never set. Ignore that, unless backslash escapes could be
                // affected.
                let text = lowercase(self.text);
                if !self.lexer.mode.backslash_escapes || text.contains("no_backslash_escapes") {
                    return Err(Cause::unsupported("computing sql_mode"));
                }
                return Ok(());
            }
            ("@@standard_conforming_strings", Some(state)) => {
                self.lexer.mode.backslash_escapes = ["off", "false", "no", "0"].contains(&&*state);
            }
            ("@@search_path" | "@@schema", Some(schema)) => {
                self.catalog.current = self.catalog.database(&schema);
            }
            _ => {}
        }
        if !key.starts_with("@@") {
            self.indirect.insert(key.clone(), self.referenced());
        }
        self.variables.insert(key, value);
        Ok(())
    }
}
