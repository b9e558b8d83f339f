//! Applies `CREATE TABLE` and `ALTER TABLE` to a Nacos table.
//!
//! Each function expects the statement's cursor to be just after the table name.

use super::error::Cause;
use super::expression::Expression;
use super::schema::IMPORTED_COLUMNS;
use super::statement::Statement;
use super::table::{Column, MAX_COLUMNS, Table};
use super::value::{NOT_EVALUATED, SqlValue};

/// Keywords that start an index or a constraint rather than a column.
const CONSTRAINTS: [&str; 10] = [
    "check",
    "cluster",
    "constraint",
    "foreign",
    "fulltext",
    "index",
    "key",
    "primary",
    "spatial",
    "unique",
];

/// `ALTER TABLE` actions that change neither columns nor rows.
const NEUTRAL_ACTIONS: [&str; 20] = [
    "algorithm",
    "auto_increment",
    "character set",
    "charset",
    "cluster on",
    "collate",
    "comment",
    "convert to character set utf8mb4",
    "default",
    "disable",
    "drop constraint",
    "drop foreign key",
    "drop index",
    "drop key",
    "drop primary key",
    "enable",
    "engine",
    "owner to",
    "replica identity",
    "row_format",
];

enum Position {
    Unchanged,
    First,
    After(String),
}

fn column_definition(statement: &mut Statement<'_>) -> Result<(Column, Position), Cause> {
    let mut column = Column { name: statement.identifier()?, default: SqlValue::Null };
    let mut position = Position::Unchanged;
    while !statement.is_at_item_end() {
        if statement.accept("by default") || statement.accept("as") {
            // The database computes the value of an identity column or a generated column, so it is
            // unknown.
            column.default = NOT_EVALUATED;
        } else if statement.accept("default") {
            let parsed = Expression::parse_operand(statement);
            column.default = parsed.map_or(NOT_EVALUATED, |it| it.into_value(false));
        } else if statement.accept("first") {
            position = Position::First;
        } else if statement.accept("after") {
            position = Position::After(statement.identifier()?);
        } else {
            statement.skip_group();
        }
    }
    Ok((column, position))
}

fn check_width(columns: &[Column]) -> Result<(), Cause> {
    if columns.len() > MAX_COLUMNS {
        return Err(Cause::unsupported(&format!("a table with more than {MAX_COLUMNS} columns")));
    }
    Ok(())
}

pub(super) fn create(table: &mut Table, statement: &mut Statement<'_>) -> Result<(), Cause> {
    if table.has_data() {
        return Err(Cause::Inexact("the table already exists and has rows".to_owned()));
    }
    let copied = || Cause::unsupported("creating a table from another table");
    if !statement.accept_symbols("(") || statement.token.is_any(&["like", "select"]) {
        return Err(copied());
    }
    let items = statement.list(|statement| {
        if statement.token.is_any(&CONSTRAINTS) || statement.token.is("not") {
            statement.skip_item();
            return Ok(None);
        }
        // Allow an empty item, because hand-edited files have trailing commas.
        (!statement.is_at_item_end()).then(|| column_definition(statement)).transpose()
    })?;
    statement.expect_symbols(")")?;
    let columns: Vec<_> = items.into_iter().flatten().map(|(column, _)| column).collect();
    table.classify(&columns.iter().map(|column| column.name.clone()).collect::<Vec<_>>());
    check_width(&columns)?;
    table.columns = Some(columns);
    if statement.seek("select") { Err(copied()) } else { Ok(()) }
}

pub(super) fn alter(table: &mut Table, statement: &mut Statement<'_>) -> Result<(), Cause> {
    statement.list(|statement| {
        alter_action(table, statement)?;
        statement.skip_item();
        Ok(())
    })?;
    statement.expect_end()
}

fn alter_action(table: &mut Table, statement: &mut Statement<'_>) -> Result<(), Cause> {
    if NEUTRAL_ACTIONS.iter().any(|action| statement.accept(action)) {
        return Ok(());
    }
    let is_added = statement.accept("add");
    if is_added && statement.token.is_any(&CONSTRAINTS) {
        return Ok(());
    }
    if is_added || statement.accept("modify") {
        statement.accept("column");
        statement.accept("if not exists");
        let (column, position) = column_definition(statement)?;
        if is_added {
            // Ignore an attempt to add an existing column, because Nacos's own `derby-schema.sql`
            // does that.
            if table.has_column(&column.name) {
                return Ok(());
            }
            table.fill(&column)?;
        }
        return table
            .columns
            .as_mut()
            .map_or(Ok(()), |columns| insert_column(columns, column, position));
    }
    if statement.accept("alter") {
        statement.accept("column");
        // Ignore ALTER COLUMN on a column that is not imported. `pg_dump` uses it to attach
        // sequences to ID columns.
        if !IMPORTED_COLUMNS.contains(&statement.identifier()?.as_str()) {
            return Ok(());
        }
    }
    Err(Cause::unsupported("renaming, dropping or converting columns or tables"))
}

/// Adds a column to the list, or replaces the column of the same name.
fn insert_column(
    columns: &mut Vec<Column>,
    column: Column,
    position: Position,
) -> Result<(), Cause> {
    let old = columns.iter().position(|it| it.name == column.name);
    columns.retain(|it| it.name != column.name);
    let index = match position {
        Position::Unchanged => old.unwrap_or(columns.len()),
        Position::First => 0,
        Position::After(name) => {
            let index = columns.iter().position(|it| it.name == name);
            1 + index.ok_or_else(|| Cause::Inexact(format!("the table has no column {name:?}")))?
        }
    };
    columns.insert(index, column);
    check_width(columns)
}
