//! Reads Nacos's database tables from SQL files and from the output of `mysql --batch`.
//!
//! `docs/reference/sql-import.md` lists the supported inputs.

mod batch;
mod file;
mod merge;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use merge::Merged;
use quorate::codec::sql;
use quorate::codec::sql::schema::{Dump, NacosTable, SqlRow, TableData};

use super::inventory::MigrationScope;
use super::nacos_client::ColumnValues;
use crate::terminal::output::print_error;

const NO_TABLES: &str = "no Nacos tables found. Expected SQL with tables such as config_info, or \
                         the output of mysql --batch with its header line";

/// The rows by table name.
pub(super) type Tables = BTreeMap<String, Vec<ColumnValues>>;

/// A file to read.
struct Input {
    path: PathBuf,
    /// Whether the user named the file itself rather than its directory.
    is_explicit: bool,
}

/// Reads the given files and directories. Returns the imported tables, and the names of the others
/// that have rows. Prints warnings to stderr.
///
/// # Errors
/// A file cannot be read exactly, two rows conflict, or there are no Nacos tables. Unless
/// `is_forced`, a truncated file and a damaged row in `selection` are errors too.
pub(super) fn all(
    paths: &[PathBuf],
    selection: &MigrationScope,
    is_forced: bool,
) -> Result<(Tables, BTreeSet<String>)> {
    let inputs = list_inputs(paths)?;
    let mut merged = Merged::default();
    for input in &inputs {
        add_file(&mut merged, input).with_context(|| cannot_import(&input.path))?;
    }
    merged.check_digests(selection);
    if !is_forced && !merged.damage.is_empty() {
        bail!(
            "the dump is damaged:\n  {}\nDump the database again, with \
             --default-character-set=utf8mb4 for MySQL, or pass --force to use the dump as it is",
            merged.damage.join("\n  ")
        );
    }
    for warning in merged.warnings.iter().chain(&merged.damage) {
        print_error(&format!("warning: {warning}"));
    }
    if merged.tables.is_empty() {
        let paths: Vec<_> = paths.iter().map(|path| path.display().to_string()).collect();
        bail!("{}: {NO_TABLES}", paths.join(", "));
    }
    let tables = merged.tables.into_iter().map(|(kind, table)| {
        (kind.name.to_owned(), table.rows.into_iter().map(|(_, row)| row.values).collect())
    });
    Ok((tables.collect(), merged.skipped))
}

/// Reads one table from the output of `mysql --batch`.
///
/// # Errors
/// The file cannot be read, lacks one of `columns`, or has conflicting rows.
pub(crate) fn read(path: &Path, columns: &[&str]) -> Result<Vec<ColumnValues>> {
    let read_rows = || -> anyhow::Result<_> {
        let bytes = file::load(path)?;
        let rows = batch::parse(&bytes, columns)?;
        let Some(kind) = batch::identify(bytes.trim_ascii_start()) else { return Ok(rows) };
        let mut merged = Merged::default();
        merged.add(path, single_table(kind, rows))?;
        Ok(merged.tables.into_values().flat_map(|table| table.rows).map(|(_, row)| row).collect())
    };
    let rows = read_rows().with_context(|| cannot_import(path))?;
    Ok(rows.into_iter().map(|row| row.values).collect())
}

fn cannot_import(path: &Path) -> String {
    format!("cannot import {}", path.display())
}

fn single_table(kind: &'static NacosTable, rows: Vec<SqlRow>) -> Dump {
    Dump { tables: [(kind, TableData { rows, modified_at: None })].into(), ..Dump::default() }
}

fn list_inputs(paths: &[PathBuf]) -> anyhow::Result<Vec<Input>> {
    let mut inputs = Vec::new();
    for path in paths {
        if !path.is_dir() {
            inputs.push(Input { path: path.clone(), is_explicit: true });
            continue;
        }
        let mut files = std::fs::read_dir(path)
            .and_then(|entries| entries.map(|it| Ok(it?.path())).collect::<Result<Vec<_>, _>>())
            .with_context(|| format!("cannot list directory {}", path.display()))?;
        ensure!(
            !path.join("toc.dat").exists(),
            "{} is a pg_dump archive. Convert it to SQL with pg_restore -f nacos.sql ARCHIVE",
            path.display()
        );
        files.sort();
        inputs.extend(files.into_iter().map(|path| Input { path, is_explicit: false }));
    }
    Ok(inputs)
}

fn add_file<'a>(merged: &mut Merged<'a>, input: &'a Input) -> anyhow::Result<()> {
    let bytes = file::load(&input.path)?;
    // `mysql --batch` prints nothing for an empty table.
    if bytes.trim_ascii().is_empty() {
        return Ok(());
    }
    let mut dump = match batch::identify(&bytes) {
        Some(kind) => single_table(kind, batch::parse(&bytes, kind.signature)?),
        None => match sql::read(&bytes) {
            Ok(dump) if !dump.tables.is_empty() => dump,
            // The output of `mysql --batch` does not include the table's name.
            _ if batch::has_rows(&bytes) => {
                Dump { skipped: [format!("in {}", input.path.display())].into(), ..Dump::default() }
            }
            result => result?,
        },
    };
    drop(bytes);
    if let Some(footer) = dump.missing_footer {
        let file = input.path.display();
        merged.damage.push(format!("{file}: does not end with {footer:?}, so it may be truncated"));
    }
    merged.skipped.append(&mut dump.skipped);
    if dump.tables.is_empty() {
        ensure!(!input.is_explicit, NO_TABLES);
        merged.warnings.push(format!("skipped {}: no Nacos tables found", input.path.display()));
        return Ok(());
    }
    merged.add(&input.path, dump)
}
