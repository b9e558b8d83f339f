//! Applies `INSERT`, `REPLACE`, `UPDATE`, `DELETE` and `COPY` to a Nacos table.
//!
//! Each function expects the statement's cursor to be just after the table name.

use super::error::Cause;
use super::expression::{Expression, Scope};
use super::lexer::{Lexer, Token};
use super::literal::{self, Escapes};
use super::statement::Statement;
use super::table::{MAX_COLUMNS, RowId, StoredRow, Table, agree};
use super::value::{SqlValue, SqlValues};

/// The behavior of an insert on a duplicate key.
pub(super) enum OnConflict {
    /// Stores both rows. When the results are merged later, duplicates that differ are reported.
    KeepBoth,
    Ignore,
    Replace,
    Update(Vec<Assignment>),
}

pub(super) struct Assignment {
    column: String,
    value: Expression,
}

fn no_such_column(name: &str) -> Cause {
    Cause::Inexact(format!("the table has no column {name:?}"))
}

fn expression(
    table: &Table,
    statement: &mut Statement<'_>,
    variables: &SqlValues,
) -> Result<Expression, Cause> {
    let start = *statement;
    let parsed = Expression::parse(statement, variables)?;
    match parsed.missing_column(&|name| table.has_column(name)) {
        // MySQL would read this quoted name as a string. Report a syntax error, which indicates
        // that the dialect may be wrong.
        Some(_) if matches!(start.token, Token::Name(_)) => Err(start.expected("a column name")),
        Some(name) => Err(no_such_column(name)),
        None => Ok(parsed),
    }
}

fn assignments(
    table: &Table,
    statement: &mut Statement<'_>,
    variables: &SqlValues,
) -> Result<Vec<Assignment>, Cause> {
    statement.list(|statement| {
        let column = statement.qualified_name()?.name;
        if !table.has_column(&column) {
            return Err(no_such_column(&column));
        }
        statement.expect_symbols("=")?;
        Ok(Assignment { column, value: expression(table, statement, variables)? })
    })
}

/// Returns the listed columns, or else all columns of the table.
fn target_columns(table: &mut Table, listed: Option<Vec<String>>) -> Result<Vec<String>, Cause> {
    let names = match (listed, &table.columns) {
        (Some(names), _) => names,
        (None, Some(columns)) => columns.iter().map(|column| column.name.clone()).collect(),
        (None, None) => {
            let reason = "the file has neither a column list nor a CREATE TABLE statement for it \
                          (run mysqldump with --complete-insert, or without --no-create-info)";
            return Err(Cause::Inexact(reason.to_owned()));
        }
    };
    if names.len() > MAX_COLUMNS {
        return Err(Cause::unsupported(&format!("a list of more than {MAX_COLUMNS} columns")));
    }
    if table.columns.is_none() {
        table.classify(&names);
    } else if let Some(name) = names.iter().find(|name| !table.has_column(name)) {
        return Err(no_such_column(name));
    }
    match names.iter().find(|name| names.iter().filter(|other| other == name).count() > 1) {
        Some(name) => Err(Cause::Inexact(format!("column {name:?} is listed twice"))),
        None => Ok(names),
    }
}

/// Builds a row. A value of `None` stands for the keyword `DEFAULT`.
fn new_row(
    table: &Table,
    columns: &[String],
    values: Vec<Option<SqlValue>>,
    line: usize,
) -> Result<StoredRow, Cause> {
    if values.len() != columns.len() {
        let found = values.len();
        let expected = columns.len();
        return Err(Cause::Syntax(format!(
            "the row on line {line} has {found} values for {expected} columns"
        )));
    }
    let mut given = table.default_row();
    given.extend(columns.iter().zip(values).filter_map(|(name, it)| Some((name.clone(), it?))));
    let mut row = StoredRow { line, values: SqlValues::new() };
    for (column, value) in given {
        table
            .assign(&mut row.values, &column, value)
            .map_err(|cause| Cause::Inexact(format!("in the row on line {line}, {cause}")))?;
    }
    Ok(row)
}

fn inserted_value(
    statement: &mut Statement<'_>,
    variables: &SqlValues,
) -> Result<Option<SqlValue>, Cause> {
    if statement.accept("default") {
        return Ok(None);
    }
    if matches!(statement.token, Token::Name(_)) {
        return Err(statement.expected("a value"));
    }
    Ok(Some(Expression::parse(statement, variables)?.into_value(statement.mode().is_mysql)))
}

fn inserted_rows(
    table: &mut Table,
    statement: &mut Statement<'_>,
    variables: &SqlValues,
) -> Result<Vec<StoredRow>, Cause> {
    let line = statement.line;
    if statement.accept("set") {
        let pairs = statement.list(|statement| {
            let column = statement.qualified_name()?.name;
            statement.expect_symbols("=")?;
            Ok((column, inserted_value(statement, variables)?))
        })?;
        let (columns, values) = pairs.into_iter().unzip();
        let columns = target_columns(table, Some(columns))?;
        return Ok(vec![new_row(table, &columns, values, line)?]);
    }
    let listed = statement.column_list()?;
    if statement.token.is_any(&["select", "with", "table"]) {
        return Err(Cause::unsupported("INSERT ... SELECT"));
    }
    let columns = target_columns(table, listed)?;
    statement.accept("overriding system value");
    if !statement.accept("value") {
        statement.expect("values")?;
    }
    statement.list(|statement| {
        let line = statement.line;
        statement.expect_symbols("(")?;
        let values = statement.list(|statement| inserted_value(statement, variables))?;
        statement.expect_symbols(")")?;
        new_row(table, &columns, values, line)
    })
}

pub(super) fn insert(
    table: &mut Table,
    statement: &mut Statement<'_>,
    variables: &SqlValues,
    mut action: OnConflict,
) -> Result<(), Cause> {
    let rows = inserted_rows(table, statement, variables)?;
    let mut conflict_target = Vec::new();
    if statement.accept("on duplicate key update") {
        action = OnConflict::Update(assignments(table, statement, variables)?);
    } else if statement.accept("on conflict") {
        conflict_target = statement.column_list()?.unwrap_or_default();
        action = if statement.accept("do nothing") {
            OnConflict::Ignore
        } else {
            statement.expect("do update set")?;
            OnConflict::Update(assignments(table, statement, variables)?)
        };
    }
    statement.expect_end()?;
    let is_mysql = statement.mode().is_mysql;
    for row in rows {
        let conflicts = if matches!(action, OnConflict::KeepBoth) {
            Vec::new()
        } else {
            table.conflicts(&row.values, is_mysql)?
        };
        let mut existing = conflicts.iter().filter_map(|id| table.get(*id));
        if !conflicts.is_empty() && !existing.any(|old| agree(old, &row.values, &conflict_target)) {
            let reason = "the row violates a key that the ON CONFLICT clause does not name";
            return Err(Cause::Inexact(reason.to_owned()));
        }
        match (&action, conflicts.as_slice()) {
            (_, []) | (OnConflict::KeepBoth | OnConflict::Replace, _) => {
                for id in conflicts {
                    table.remove(id);
                }
                table.push(row);
            }
            (OnConflict::Ignore, _) => {}
            (OnConflict::Update(assignments), [id]) => {
                let scope = Scope { row: None, proposed: Some(&row.values), is_mysql };
                update_row(table, *id, assignments, scope, row.line)?;
            }
            (OnConflict::Update(_), _) => {
                return Err(Cause::unsupported("an upsert that conflicts with several rows"));
            }
        }
    }
    Ok(())
}

fn update_row(
    table: &mut Table,
    id: RowId,
    assignments: &[Assignment],
    scope: Scope<'_>,
    line: usize,
) -> Result<(), Cause> {
    let Some(old) = table.remove(id) else { return Ok(()) };
    let mut values = old.values.clone();
    for Assignment { column, value } in assignments {
        // In MySQL, an assignment sees the results of those before it.
        let row = Some(if scope.is_mysql { &values } else { &old.values });
        let value = value.evaluate(Scope { row, ..scope }).into_owned();
        table.assign(&mut values, column, value)?;
    }
    table.put(id, StoredRow { line, values });
    Ok(())
}

/// Parses an optional `WHERE` clause at the end of a statement and returns the matching rows.
fn matching_rows(
    table: &Table,
    statement: &mut Statement<'_>,
    variables: &SqlValues,
) -> Result<Vec<RowId>, Cause> {
    let filter = if statement.accept("where") {
        expression(table, statement, variables)?
    } else {
        Expression::Constant(SqlValue::from_bool(true))
    };
    statement.expect_end()?;
    table.select(&filter, statement.mode().is_mysql)
}

pub(super) fn update(
    table: &mut Table,
    statement: &mut Statement<'_>,
    variables: &SqlValues,
) -> Result<(), Cause> {
    let line = statement.line;
    statement.expect("set")?;
    let assignments = assignments(table, statement, variables)?;
    let ids = matching_rows(table, statement, variables)?;
    if ids.is_empty() && table.columns.is_none() {
        return Err(Cause::Inexact("it changes rows that are not in this file".to_owned()));
    }
    table.note_modification(line);
    let scope = Scope { is_mysql: statement.mode().is_mysql, ..Scope::default() };
    ids.into_iter().try_for_each(|id| update_row(table, id, &assignments, scope, line))
}

pub(super) fn delete(
    table: &mut Table,
    statement: &mut Statement<'_>,
    variables: &SqlValues,
) -> Result<(), Cause> {
    table.note_modification(statement.line);
    for id in matching_rows(table, statement, variables)? {
        table.remove(id);
    }
    Ok(())
}

/// Applies `COPY … FROM stdin` in text format. `data` is positioned at the first row, which follows
/// the statement.
pub(super) fn copy(
    table: &mut Table,
    statement: &mut Statement<'_>,
    mut data: Lexer<'_>,
) -> Result<(), Cause> {
    let listed = statement.column_list()?;
    if statement.accept("to") {
        return Ok(());
    }
    if !statement.accept("from stdin") || !statement.is_finished() {
        return Err(Cause::unsupported("COPY from a file or with options"));
    }
    let columns = target_columns(table, listed)?;
    loop {
        let line = data.line;
        let text = data.take_line();
        if text == b"\\." || text.is_empty() && data.rest.is_empty() {
            return Ok(());
        }
        let field = |raw: &[u8]| match raw {
            b"\\N" => Some(SqlValue::Null),
            _ => Some(SqlValue::from_bytes(literal::decode(raw, None, Escapes::Copy))),
        };
        let values = text.split(|byte| *byte == b'\t').take(MAX_COLUMNS + 1).map(field).collect();
        table.push(new_row(table, &columns, values, line)?);
    }
}
