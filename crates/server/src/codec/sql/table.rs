//! An in-memory Nacos table with the unique keys of Nacos's schema.

use std::collections::{BTreeMap, BTreeSet};

use super::error::{Cause, SqlError};
use super::expression::{Expression, Scope};
use super::schema::{IMPORTED_COLUMNS, NacosTable, OTHER_COLUMNS, SqlRow, TableData};
use super::value::{GENERATED, SqlValue, SqlValues, fold};

/// Limit for the columns of one table. Nacos's widest table has 17.
pub(super) const MAX_COLUMNS: usize = 128;

#[derive(Debug, Clone)]
pub(super) struct Column {
    pub(super) name: String,
    pub(super) default: SqlValue,
}

#[derive(Debug)]
pub(super) struct StoredRow {
    pub(super) line: usize,
    /// The values by column name. NULL values are absent.
    pub(super) values: SqlValues,
}

/// The position of a row in insertion order.
pub(super) type RowId = usize;

#[derive(Debug)]
pub(super) struct Table {
    pub(super) kind: &'static NacosTable,
    /// The column definitions, or `None` if the script does not create the table.
    pub(super) columns: Option<Vec<Column>>,
    /// Set if the columns show that the table belongs to another application.
    pub(super) is_unrelated: bool,
    /// The first statement that could not be applied. It is reported only if the table is imported.
    pub(super) failure: Option<SqlError>,
    pub(super) modified_at: Option<usize>,
    rows: BTreeMap<RowId, StoredRow>,
    next_id: RowId,
    index: BTreeSet<(IndexKey, RowId)>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum IndexKey {
    /// The auto-increment primary key, or `None` if the database generates its value.
    Serial(Option<i64>),
    /// The values of [`NacosTable::key`], in lowercase and without trailing spaces, as MySQL
    /// compares them.
    Unique(Vec<String>),
}

impl Table {
    pub(super) fn new(kind: &'static NacosTable) -> Self {
        Self {
            kind,
            columns: None,
            is_unrelated: false,
            failure: None,
            modified_at: None,
            rows: BTreeMap::new(),
            next_id: 0,
            index: BTreeSet::new(),
        }
    }

    /// Returns whether the table has rows, or might have if a failed statement had been applied.
    pub(super) fn has_data(&self) -> bool {
        !self.is_unrelated && (!self.rows.is_empty() || self.failure.is_some())
    }

    /// Returns whether the table has a column. If the script does not create the table, the columns
    /// of Nacos's schema are assumed.
    pub(super) fn has_column(&self, name: &str) -> bool {
        match &self.columns {
            Some(columns) => columns.iter().any(|column| column.name == name),
            None => IMPORTED_COLUMNS.contains(&name) || OTHER_COLUMNS.contains(&name),
        }
    }

    /// Marks a table such as `users` as unrelated if it lacks the columns of Nacos's table.
    pub(super) fn classify(&mut self, columns: &[String]) {
        let is_nacos = self.kind.signature.iter().all(|it| columns.iter().any(|name| name == it));
        self.is_unrelated = self.kind.has_common_name() && !is_nacos && self.rows.is_empty();
    }

    /// Records that a statement changes or deletes existing rows.
    pub(super) fn note_modification(&mut self, line: usize) {
        if self.columns.is_none() {
            self.modified_at.get_or_insert(line);
        }
    }

    /// Returns a row in which every column has its default value.
    pub(super) fn default_row(&self) -> SqlValues {
        let mut values: SqlValues = match &self.columns {
            Some(columns) => {
                let defined = columns.iter().filter(|column| column.default != SqlValue::Null);
                defined.map(|column| (column.name.clone(), column.default.clone())).collect()
            }
            None if self.kind.has_common_name() => SqlValues::new(),
            None => [("tenant_id".to_owned(), SqlValue::Text(String::new()))].into(),
        };
        values.extend(self.kind.serial.map(|name| (name.to_owned(), GENERATED)));
        values
    }

    /// Sets one column of a row that is about to be stored.
    pub(super) fn assign(
        &self,
        row: &mut SqlValues,
        column: &str,
        value: SqlValue,
    ) -> Result<(), Cause> {
        if let SqlValue::Unknown(reason) = value
            && IMPORTED_COLUMNS.contains(&column)
        {
            return Err(Cause::Inexact(format!("the value of column {column} {reason}")));
        }
        let value = if self.kind.serial == Some(column) {
            // NULL makes the database generate an ID. Whether 0 does too depends on `sql_mode`, so
            // the ID is unknown in both cases.
            value.integer().filter(|id| *id != 0).map_or(GENERATED, SqlValue::Integer)
        } else {
            value
        };
        if value == SqlValue::Null {
            row.remove(column);
        } else {
            row.insert(column.to_owned(), value);
        }
        Ok(())
    }

    fn index_keys(&self, values: &SqlValues) -> impl Iterator<Item = IndexKey> + use<> {
        let serial = self
            .kind
            .serial
            .map(|name| IndexKey::Serial(values.get(name).and_then(SqlValue::integer)));
        let folded = |name: &&str| fold(&text(values, name));
        let unique = IndexKey::Unique(self.kind.key.iter().map(folded).collect());
        serial.into_iter().chain((!self.kind.key.is_empty()).then_some(unique))
    }

    fn indexed(&self, key: &IndexKey) -> impl Iterator<Item = RowId> {
        self.index.range((key.clone(), 0)..=(key.clone(), RowId::MAX)).map(|(_, id)| *id)
    }

    /// Returns the rows that share the primary key or the unique key with a new row.
    pub(super) fn conflicts(&self, new: &SqlValues, is_mysql: bool) -> Result<Vec<RowId>, Cause> {
        let inexact = |reason: &str| Cause::Inexact(format!("a conflict depends on {reason}"));
        let mut found = BTreeSet::new();
        for key in self.index_keys(new) {
            match key {
                IndexKey::Serial(None) => {}
                IndexKey::Serial(Some(_)) => {
                    if self.indexed(&IndexKey::Serial(None)).next().is_some() {
                        return Err(inexact("IDs that the database generates"));
                    }
                    found.extend(self.indexed(&key));
                }
                IndexKey::Unique(_) => {
                    for id in self.indexed(&key) {
                        if self.get(id).is_some_and(|old| agree(old, new, self.kind.key)) {
                            found.insert(id);
                        } else if is_mysql {
                            return Err(inexact("the collation"));
                        }
                    }
                }
            }
        }
        Ok(found.into_iter().collect())
    }

    /// Returns the rows that satisfy a `WHERE` condition.
    pub(super) fn select(&self, filter: &Expression, is_mysql: bool) -> Result<Vec<RowId>, Cause> {
        let mut found = Vec::new();
        for (id, row) in &self.rows {
            let scope = Scope { row: Some(&row.values), proposed: None, is_mysql };
            match filter.evaluate(scope).truth() {
                SqlValue::Unknown(reason) => {
                    return Err(Cause::Inexact(format!("the WHERE condition {reason}")));
                }
                SqlValue::Integer(0) | SqlValue::Null => {}
                SqlValue::Integer(_) | SqlValue::Text(_) => found.push(*id),
            }
        }
        Ok(found)
    }

    pub(super) fn get(&self, id: RowId) -> Option<&SqlValues> {
        self.rows.get(&id).map(|row| &row.values)
    }

    pub(super) fn push(&mut self, row: StoredRow) {
        self.put(self.next_id, row);
        self.next_id += 1;
    }

    pub(super) fn put(&mut self, id: RowId, row: StoredRow) {
        self.index.extend(self.index_keys(&row.values).map(|key| (key, id)));
        self.rows.insert(id, row);
    }

    pub(super) fn remove(&mut self, id: RowId) -> Option<StoredRow> {
        let row = self.rows.remove(&id)?;
        for key in self.index_keys(&row.values) {
            self.index.remove(&(key, id));
        }
        Some(row)
    }

    pub(super) fn clear(&mut self) {
        self.rows.clear();
        self.index.clear();
    }

    /// Gives all existing rows the default value of a new column.
    pub(super) fn fill(&mut self, column: &Column) -> Result<(), Cause> {
        for id in self.rows.keys().copied().collect::<Vec<_>>() {
            let Some(mut row) = self.remove(id) else { continue };
            self.assign(&mut row.values, &column.name, column.default.clone())?;
            self.put(id, row);
        }
        Ok(())
    }

    /// Returns the final rows, without the values that are unknown.
    pub(super) fn finish(self) -> Result<TableData, SqlError> {
        if let Some(failure) = self.failure {
            return Err(failure);
        }
        let mut last_nid = 0_i64;
        let convert = |mut row: StoredRow| {
            // History rows are ordered by their ID column, `nid`. Give a row without a known ID the
            // next higher one, so that it sorts after the earlier rows.
            if let Some(nid) = row.values.get_mut("nid") {
                let number = nid.integer().unwrap_or(last_nid.saturating_add(1));
                *nid = SqlValue::Integer(number);
                last_nid = last_nid.max(number);
            }
            let known = row.values.into_iter().filter_map(|(name, value)| match value {
                SqlValue::Text(text) => Some((name, text)),
                SqlValue::Integer(number) => Some((name, number.to_string())),
                SqlValue::Null | SqlValue::Unknown(_) => None,
            });
            SqlRow { line: row.line, values: known.collect() }
        };
        let rows = self.rows.into_values().map(convert).collect();
        Ok(TableData { rows, modified_at: self.modified_at })
    }
}

fn text(values: &SqlValues, column: &str) -> String {
    values.get(column).and_then(SqlValue::text).unwrap_or_default().into_owned()
}

/// Returns whether two rows have the same values in the given columns.
pub(super) fn agree(left: &SqlValues, right: &SqlValues, columns: &[impl AsRef<str>]) -> bool {
    columns.iter().all(|column| text(left, column.as_ref()) == text(right, column.as_ref()))
}
