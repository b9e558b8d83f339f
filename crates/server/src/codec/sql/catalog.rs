//! The Nacos tables of all databases in a script, and the choice of the database to import.

use std::collections::{BTreeMap, BTreeSet};

use super::error::SqlError;
use super::lexer::{Lexer, Token};
use super::schema::{Dump, NacosTable};
use super::statement::{MODIFIERS, Statement};
use super::table::Table;

/// A MySQL database or a PostgreSQL schema. Empty names stand for the connection's defaults.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Database {
    /// The argument of psql's `\connect`.
    pub(super) connection: String,
    pub(super) name: String,
}

impl Database {
    fn label(&self) -> String {
        match (self.connection.as_str(), self.name.as_str()) {
            ("", "") => "the default database".to_owned(),
            (name, "") | ("", name) => format!("{name:?}"),
            (connection, name) => format!("{connection:?}.{name:?}"),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TableId {
    pub(super) database: Database,
    pub(super) kind: &'static NacosTable,
}

#[derive(Default)]
pub(super) struct Catalog {
    /// The database of unqualified table names.
    pub(super) current: Database,
    pub(super) tables: BTreeMap<TableId, Table>,
    skipped: BTreeSet<String>,
}

impl Catalog {
    pub(super) fn database(&self, name: &str) -> Database {
        let name = if name == "public" || name == "$user" { "" } else { name };
        Database { connection: self.current.connection.clone(), name: name.to_owned() }
    }

    pub(super) fn resolve(&self, qualifier: Option<&str>, kind: &'static NacosTable) -> TableId {
        let database = qualifier.map_or_else(|| self.current.clone(), |name| self.database(name));
        let id = TableId { database, kind };
        if self.tables.contains_key(&id) {
            return id;
        }
        // A script without USE may call one table both `config_info` and `nacos.config_info`. Reuse
        // the table with the other spelling if there is exactly one.
        let is_default = |it: &Database| it.name.is_empty() && *it == self.current;
        let mut aliases = self.tables.keys().filter(|other| {
            other.kind == kind
                && other.database.connection == id.database.connection
                && (qualifier.is_none() && is_default(&id.database) || is_default(&other.database))
        });
        match (aliases.next(), aliases.next()) {
            (Some(only), None) if !kind.has_common_name() => only.clone(),
            _ => id,
        }
    }

    pub(super) fn table(&mut self, id: &TableId) -> &mut Table {
        self.tables.entry(id.clone()).or_insert_with(|| Table::new(id.kind))
    }

    /// Records the table to which a statement adds rows, unless it is imported. `statement` follows
    /// `verb`, and `rest` follows the statement.
    pub(super) fn note_skipped(
        &mut self,
        verb: Token<'_>,
        mut statement: Statement<'_>,
        mut rest: Lexer<'_>,
    ) {
        if verb.is("copy") {
            // `pg_dump` also writes a `COPY` for an empty table.
            rest.take_line();
            if rest.take_line() == b"\\." || !statement.tokens().any(|it| it.is("from")) {
                return;
            }
        } else if !verb.is_any(&["insert", "load", "merge", "replace"]) {
            return;
        } else if statement.tokens().any(|it| it.is("into")) {
            statement.seek("into");
        }
        statement.skip_any(&MODIFIERS);
        if let Ok(table) = statement.qualified_name()
            && table.nacos_table().is_none()
        {
            let database = table.qualifier.as_deref().unwrap_or(&self.current.name);
            let separator = if database.is_empty() { "" } else { "." };
            self.skipped.insert(format!("{database}{separator}{}", table.name));
        }
    }

    /// Returns the tables of the only database that holds Nacos data.
    pub(super) fn finish(self, mut warnings: Vec<String>) -> Result<Dump, SqlError> {
        let databases = |filter: fn(&Table) -> bool| -> BTreeSet<Database> {
            let matching = self.tables.iter().filter(|(_, it)| !it.is_unrelated && filter(it));
            matching.map(|(id, _)| id.database.clone()).collect()
        };
        // A `users` table alone identifies Nacos only if no database has a more specific table.
        let specific = databases(|table| !table.kind.has_common_name());
        let mut candidates = databases(|table| !table.kind.has_common_name() && table.has_data());
        if candidates.is_empty() {
            candidates = databases(Table::has_data);
            candidates.retain(|database| specific.is_empty() || specific.contains(database));
        }
        if candidates.len() > 1 {
            return Err(SqlError::SeveralDatabases(
                candidates.iter().map(Database::label).collect(),
            ));
        }
        let chosen = candidates.into_iter().chain(specific).chain(databases(|_| true)).next();
        let mut tables = BTreeMap::new();
        for (id, table) in self.tables {
            let skipped = format!("skipped table {} in {}", id.kind.name, id.database.label());
            if Some(&id.database) != chosen.as_ref() {
                if table.has_data() {
                    warnings.push(format!("{skipped}: the Nacos tables are in another database"));
                }
            } else if table.is_unrelated {
                let columns = id.kind.signature.join(", ");
                warnings.push(format!("{skipped}: the Nacos table has the columns {columns}"));
            } else {
                tables.insert(id.kind, table.finish()?);
            }
        }
        Ok(Dump { tables, skipped: self.skipped, warnings, missing_footer: None })
    }
}
