//! Executes a script statement by statement, as a database client and server would.

mod settings;

use std::collections::{BTreeMap, BTreeSet};

use super::catalog::{Catalog, Database, TableId};
use super::definition;
use super::dialect::SqlDialect;
use super::error::{Cause, SqlError};
use super::lexer::{Lexer, Token, is_word_byte};
use super::modification::{self, OnConflict};
use super::schema::{Dump, NacosTable};
use super::statement::{MODIFIERS, QualifiedName, Statement, lowercase};
use super::table::Table;
use super::value::{SqlValue, SqlValues};

/// Maximum number of Nacos tables in one script, across all of its databases.
const MAX_TABLES: usize = 10_000;
/// Maximum number of warnings about unrecognized statements. A file that is not SQL would cause
/// many.
const MAX_WARNINGS: usize = 100;

/// The first keywords of statements that do not change table data.
const NEUTRAL: [&str; 18] = [
    "analyze",
    "checkpoint",
    "comment",
    "deallocate",
    "desc",
    "describe",
    "flush",
    "grant",
    "lock",
    "optimize",
    "reindex",
    "release",
    "reset",
    "revoke",
    "savepoint",
    "show",
    "unlock",
    "vacuum",
];
/// The first keywords of statements that this reader cannot execute. Such a statement is an error
/// if it refers to a Nacos table, and is skipped otherwise.
const OPAQUE: [&str; 10] =
    ["begin", "call", "declare", "do", "exec", "execute", "load", "merge", "rename", "with"];
const WRITES: [&str; 6] = ["copy", "delete", "insert", "replace", "truncate", "update"];
const ROUTINES: [&str; 6] = ["event", "function", "package", "procedure", "rule", "trigger"];

type Kinds = BTreeSet<&'static NacosTable>;

struct SqlSession<'a> {
    lexer: Lexer<'a>,
    catalog: Catalog,
    variables: SqlValues,
    /// The line number of the current statement. `verb` is its first word, and `text` is its full
    /// text.
    line: usize,
    verb: String,
    text: &'a [u8],
    /// The Nacos tables that each routine, prepared statement or variable refers to.
    indirect: BTreeMap<String, Kinds>,
    /// The Nacos tables that a write to each table may change through a trigger or view.
    triggers: BTreeMap<String, Kinds>,
    /// Whether the statements belong to a `BEGIN … END` block.
    in_block: bool,
    /// The line that started the open transaction.
    transaction: Option<usize>,
    uncommitted: BTreeSet<TableId>,
    warnings: Vec<String>,
}

pub(super) fn execute(script: &[u8], dialect: SqlDialect) -> Result<Dump, SqlError> {
    let mut session = SqlSession {
        lexer: Lexer::new(script, dialect == SqlDialect::MySql),
        catalog: Catalog::default(),
        variables: [("@@sql_mode".to_owned(), SqlValue::Text(String::new()))].into(),
        line: 1,
        verb: String::new(),
        text: &[],
        indirect: BTreeMap::new(),
        triggers: BTreeMap::new(),
        in_block: false,
        transaction: None,
        uncommitted: BTreeSet::new(),
        warnings: Vec::new(),
    };
    while !session.lexer.rest.is_empty() {
        session.step()?;
    }
    if let Some(line) = session.transaction {
        session.line = line;
        session.verb = "begin".to_owned();
        session.fail_uncommitted(&Cause::Inexact("the transaction is never committed".to_owned()));
    }
    session.catalog.finish(session.warnings)
}

/// Returns the table that a statement writes to, or `None` if it is not a write. `verb` is its
/// first keyword, and `statement` is positioned just after that.
fn write_target(verb: Token<'_>, mut statement: Statement<'_>) -> Option<QualifiedName> {
    if verb.is("replace") && !statement.token.is("into")
        || verb.is("drop") && !statement.token.is("table")
    {
        return None;
    }
    statement.skip_any(&MODIFIERS);
    statement.accept("if exists");
    let name = statement.qualified_name().ok()?;
    (!verb.is("update") || statement.token.is("set")).then_some(name)
}

impl<'a> SqlSession<'a> {
    fn step(&mut self) -> Result<(), SqlError> {
        self.lexer.skip_blanks()?;
        let start = self.lexer;
        let first = self.lexer.next()?;
        self.line = start.line;
        self.verb = if let Token::Word(word) = first { lowercase(word) } else { String::new() };
        if first == Token::End || self.client_command(first)? {
            return Ok(());
        }
        let statement = Statement::new(self.lexer);
        let nested = self.scan(first)?;
        self.text = start.rest.get(..start.rest.len() - self.lexer.rest.len()).unwrap_or_default();
        let is_routine = self.verb == "create" && self.create_routine(statement);
        if !is_routine {
            let cause = "it contains another write; check for a missing semicolon";
            for name in nested {
                self.apply(&name, |_, _| Err(Cause::Syntax(cause.to_owned())));
            }
            self.catalog.note_skipped(first, statement, self.lexer);
            self.dispatch(first, statement).map_err(|cause| self.error(None, cause))?;
        }
        if self.catalog.tables.len() > MAX_TABLES {
            let feature = format!("a file with more than {MAX_TABLES} Nacos tables");
            return Err(self.error(None, Cause::unsupported(&feature)));
        }
        if first.is("copy") && statement.tokens().any(|token| token.is("stdin")) {
            while self.lexer.take_line() != b"\\." {
                if self.lexer.rest.is_empty() {
                    return Err(SqlError::Unterminated { line: self.line, what: "COPY data" });
                }
            }
        }
        self.check_encoding(first, statement)
    }

    /// Moves the lexer past the statement. Returns the Nacos tables of writes nested inside it.
    fn scan(&mut self, first: Token<'a>) -> Result<Vec<QualifiedName>, SqlError> {
        let mut previous = first;
        let mut nested = Vec::new();
        loop {
            let token = self.lexer.next()?;
            let is_bracketed = token == Token::Symbol(b'[')
                && previous.is_any(&["from", "insert", "into", "table", "update"]);
            if is_bracketed || first.is("go") {
                return Err(SqlError::SqlServer { line: self.lexer.line });
            }
            if token == Token::End {
                return Ok(nested);
            }
            if (token.is_any(&WRITES) || token.is("drop")) && nested.is_empty() {
                let target = write_target(token, Statement::new(self.lexer));
                nested.extend(target.filter(|name| name.nacos_table().is_some()));
            }
            previous = token;
        }
    }

    /// Executes a statement. Returns only the errors that cannot be attributed to a table.
    fn dispatch(&mut self, first: Token<'_>, mut statement: Statement<'a>) -> Result<(), Cause> {
        let is_mysql = self.lexer.mode.is_mysql;
        let starts_transaction = first.is("start") && statement.token.is("transaction")
            || first.is("begin")
                && (statement.is_finished()
                    || statement.token.is_any(&["work", "transaction", "isolation"]));
        let commits_implicitly = is_mysql
            && (starts_transaction
                || first.is_any(&["alter", "create", "drop", "lock", "truncate"]));
        if commits_implicitly {
            self.commit();
        }
        match self.verb.as_str() {
            "end" if self.in_block => {
                self.in_block = statement.token.is_any(&["case", "if", "loop", "while"]);
            }
            _ if self.in_block => self.reject(self.referenced(), "a BEGIN ... END block"),
            _ if starts_transaction => {
                if self.transaction.is_none() {
                    self.commit();
                }
                self.transaction.get_or_insert(self.line);
            }
            "commit" | "end" => self.commit(),
            "rollback" | "abort" => {
                self.fail_uncommitted(&Cause::unsupported("rolling back a change"));
                self.transaction.take_if(|_| !statement.seek("to"));
            }
            "set" => self.set(statement)?,
            "create" => self.create(statement)?,
            "alter" => self.alter(statement)?,
            "drop" => self.drop(statement)?,
            "prepare" => drop(self.indirect.insert(statement.identifier()?, self.referenced())),
            "select" => {
                if statement.tokens().any(|it| it.is("into") || it == Token::Symbol(b':')) {
                    self.forget_variables();
                }
                self.reject(self.referenced_indirectly(), "calling a stored function");
                if statement.seek("into") {
                    statement.skip_any(&["table"]);
                    let name = statement.qualified_name().ok();
                    self.reject(name.and_then(|it| it.nacos_table()), "SELECT ... INTO");
                }
            }
            _ if first.is_any(&WRITES) => self.write(first, statement)?,
            _ if first.is_any(&NEUTRAL) => {}
            _ => {
                self.in_block = first.is_any(&["begin", "declare"]) && !is_mysql;
                self.forget_variables();
                self.reject(self.referenced(), "this kind of statement");
                if !first.is_any(&OPAQUE) && self.warnings.len() < MAX_WARNINGS {
                    let line = self.line;
                    self.warnings.push(format!("line {line}: skipped an unrecognized statement"));
                }
            }
        }
        Ok(())
    }

    fn write(&mut self, verb: Token<'_>, mut statement: Statement<'a>) -> Result<(), Cause> {
        let is_ignoring = statement.tokens().take(2).any(|token| token.is("ignore"));
        statement.skip_any(&MODIFIERS);
        if verb.is("copy") && statement.token == Token::Symbol(b'(') {
            return Ok(());
        }
        let start = statement;
        let name = statement.qualified_name()?;
        self.reject(
            self.triggers.get(&name.name).cloned().unwrap_or_default(),
            "a write through a trigger or view",
        );
        if name.nacos_table().is_none() && !verb.is("truncate") {
            // The first table is not a Nacos table, but a multi-table statement can also change one
            // that it names later. Reject such a statement.
            if verb.is_any(&["update", "delete"]) || name.name == "all" || name.name == "or" {
                let head = start.tokens().take_while(|token| !token.is_any(&["set", "where"]));
                let named = head.filter_map(|token| match token {
                    Token::Word(name) | Token::Name(name) => NacosTable::named(name),
                    Token::Text { .. } | Token::Symbol(_) | Token::End => None,
                });
                self.reject(named.collect::<Kinds>(), "a statement on several tables");
            }
            return Ok(());
        }
        let mut data = self.lexer;
        match self.verb.as_str() {
            "update" => self.apply(&name, |table, variables| {
                if is_ignoring {
                    return Err(Cause::unsupported("UPDATE IGNORE"));
                }
                modification::update(table, &mut statement, variables)
            }),
            "delete" => {
                self.apply(&name, |table, it| modification::delete(table, &mut statement, it));
            }
            "copy" => {
                data.take_line();
                self.apply(&name, |table, _| modification::copy(table, &mut statement, data));
            }
            "truncate" => {
                statement = start;
                for name in statement.list(Statement::qualified_name)? {
                    self.apply(&name, |table, _| {
                        table.note_modification(start.line);
                        table.clear();
                        Ok(())
                    });
                }
            }
            _ => {
                let action = match (verb.is("replace"), is_ignoring) {
                    (true, _) => OnConflict::Replace,
                    (false, true) => OnConflict::Ignore,
                    (false, false) => OnConflict::KeepBoth,
                };
                self.apply(&name, |table, variables| {
                    modification::insert(table, &mut statement, variables, action)
                });
            }
        }
        Ok(())
    }

    fn create(&mut self, mut statement: Statement<'a>) -> Result<(), Cause> {
        let replaces = statement.accept("or replace");
        let is_temporary = statement.accept("temporary") || statement.accept("temp");
        statement.skip_any(&["unlogged"]);
        if !statement.accept("table") {
            if statement.seek("view")
                && let Ok(view) = statement.qualified_name()
            {
                self.triggers.insert(view.name, self.referenced());
            }
            return Ok(());
        }
        let is_optional = statement.accept("if not exists");
        let name = statement.qualified_name()?;
        if replaces {
            self.drop_table(&name);
        }
        self.apply(&name, |table, _| {
            if is_temporary {
                Err(Cause::unsupported("a temporary table"))
            } else if is_optional && (table.columns.is_some() || table.has_data()) {
                Ok(())
            } else {
                definition::create(table, &mut statement)
            }
        });
        Ok(())
    }

    /// Records the Nacos tables that a routine or trigger refers to. Returns false for any other
    /// `CREATE` statement.
    fn create_routine(&mut self, mut statement: Statement<'a>) -> bool {
        while !statement.token.is_any(&ROUTINES) {
            let token = statement.advance();
            if token == Token::End
                || token.is_any(&["database", "index", "schema", "table", "view"])
            {
                return false;
            }
        }
        let is_trigger = statement.advance().is_any(&["trigger", "rule"]);
        statement.accept("if not exists");
        if is_trigger && statement.seek("on") && statement.token.is_any(&WRITES) {
            statement.seek("to");
        }
        if let Ok(QualifiedName { name, .. }) = statement.qualified_name() {
            let referenced = self.referenced();
            let routines = if is_trigger { &mut self.triggers } else { &mut self.indirect };
            routines.entry(name).or_default().extend(referenced);
        }
        self.in_block = self.lexer.mode.delimiter == b";"
            && statement.seek("begin")
            && !statement.tokens().last().is_some_and(|token| token.is("end"));
        true
    }

    fn alter(&mut self, mut statement: Statement<'a>) -> Result<(), Cause> {
        if statement.accept("table") {
            statement.accept("if exists");
            statement.accept("only");
            let name = statement.qualified_name()?;
            if name.nacos_table().is_some() {
                self.apply(&name, |table, _| definition::alter(table, &mut statement));
            } else if statement.seek("rename") && !statement.token.is("column") {
                statement.skip_any(&["to", "as"]);
                self.reject(statement.qualified_name()?.nacos_table(), "renaming a table");
            }
        } else if statement.token.is("ignore") {
            self.reject(self.referenced(), "ALTER IGNORE");
        }
        Ok(())
    }

    fn drop(&mut self, mut statement: Statement<'a>) -> Result<(), Cause> {
        let object = statement.advance();
        statement.accept("if exists");
        if object.is_any(&["table", "tables"]) {
            for name in statement.list(Statement::qualified_name)? {
                self.drop_table(&name);
            }
        } else if object.is_any(&["database", "schema"]) {
            let name = statement.identifier()?;
            let dropped = self.catalog.database(&name);
            self.catalog
                .tables
                .retain(|id, _| id.database != dropped && id.database.connection != name);
            let mut unnamed =
                self.catalog.tables.iter().filter(|(id, _)| id.database == Database::default());
            if object.is("database") && unnamed.any(|(_, table)| table.has_data()) {
                let reason = "the file does not name the database of the preceding rows";
                return Err(Cause::Inexact(reason.to_owned()));
            }
        }
        Ok(())
    }

    fn drop_table(&mut self, name: &QualifiedName) {
        self.triggers.remove(&name.name);
        let Some(kind) = name.nacos_table() else { return };
        let id = self.catalog.resolve(name.qualifier.as_deref(), kind);
        if self.catalog.tables.remove(&id).is_some() {
            self.uncommitted.insert(id);
        }
    }

    /// Returns the words of the current statement, including those in strings, which may be code.
    fn words(&self) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        self.text.split(|byte| !is_word_byte(*byte) || *byte == b'$').filter(|it| !it.is_empty())
    }

    fn referenced_indirectly(&self) -> Kinds {
        self.words()
            .filter_map(|word| self.indirect.get(&lowercase(word)))
            .flatten()
            .copied()
            .collect()
    }

    fn referenced(&self) -> Kinds {
        self.words().filter_map(NacosTable::named).chain(self.referenced_indirectly()).collect()
    }

    /// Runs `change` if `name` is a Nacos table, and records its failure on that table.
    fn apply(
        &mut self,
        name: &QualifiedName,
        change: impl FnOnce(&mut Table, &SqlValues) -> Result<(), Cause>,
    ) {
        let Some(kind) = name.nacos_table() else { return };
        let id = self.catalog.resolve(name.qualifier.as_deref(), kind);
        let table = self.catalog.table(&id);
        if table.is_unrelated || table.failure.is_some() {
            return;
        }
        if let Err(cause) = change(table, &self.variables) {
            self.fail(&id, cause);
        }
        self.uncommitted.insert(id);
    }

    /// Records that the current statement may change these tables in an unknown way.
    fn reject(&mut self, kinds: impl IntoIterator<Item = &'static NacosTable>, feature: &str) {
        for kind in kinds {
            let current = self.catalog.resolve(None, kind);
            let is_named = |id: &TableId| {
                *id == current || self.words().any(|word| lowercase(word) == id.database.name)
            };
            let known = self.catalog.tables.keys().filter(|id| id.kind == kind && is_named(id));
            let mut ids: Vec<_> = known.cloned().collect();
            if ids.is_empty() && !kind.has_common_name() {
                ids.push(current);
            }
            for id in ids {
                self.fail(&id, Cause::unsupported(feature));
            }
        }
    }

    fn commit(&mut self) {
        self.transaction = None;
        self.uncommitted.clear();
    }

    fn fail_uncommitted(&mut self, cause: &Cause) {
        for id in std::mem::take(&mut self.uncommitted) {
            self.fail(&id, cause.clone());
        }
    }

    fn fail(&mut self, id: &TableId, cause: Cause) {
        let error = self.error(Some(id.kind), cause);
        self.catalog.table(id).failure.get_or_insert(error);
    }

    fn error(&self, table: Option<&NacosTable>, cause: Cause) -> SqlError {
        const MAX_VERB_CHARS: usize = 20;
        let verb: String = self.verb.chars().take(MAX_VERB_CHARS).collect();
        let verb = if verb.starts_with('\\') { verb } else { verb.to_uppercase() };
        let mut statement = if verb.is_empty() { "the statement".to_owned() } else { verb };
        if let Some(table) = table {
            statement.push_str(&format!(" on table {}", table.name));
        }
        SqlError::Statement { line: self.line, statement, cause }
    }
}
