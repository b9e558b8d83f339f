//! Combines the tables of several files, and checks their rows for duplicates and damage.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{bail, ensure};
use quorate::codec::sql::schema::{Dump, IMPORTED_COLUMNS, NacosTable, SqlRow};

use crate::migration::inventory::MigrationScope;

/// The rows of all files so far.
#[derive(Default)]
pub(super) struct Merged<'a> {
    pub(super) tables: BTreeMap<&'static NacosTable, MergedTable<'a>>,
    pub(super) skipped: BTreeSet<String>,
    pub(super) warnings: Vec<String>,
    /// The evidence that the files differ from the database that they were exported from.
    pub(super) damage: Vec<String>,
}

/// The likely reason why the `md5` column of a row does not match its content.
#[derive(Clone, Copy)]
enum MismatchCause {
    /// The export corrupted the content.
    Damage(&'static str),
    /// The content is probably as its author intended.
    Harmless(&'static str),
}

#[derive(Default)]
pub(super) struct MergedTable<'a> {
    pub(super) rows: Vec<(&'a Path, SqlRow)>,
    /// The position of each row in `rows`, by the values of its key columns.
    index: BTreeMap<Vec<String>, usize>,
}

impl<'a> Merged<'a> {
    pub(super) fn add(&mut self, path: &'a Path, dump: Dump) -> anyhow::Result<()> {
        let file = path.display();
        self.warnings.extend(dump.warnings.iter().map(|warning| format!("{file}: {warning}")));
        for (kind, data) in dump.tables {
            let table = self.tables.entry(kind).or_default();
            if let (Some(line), Some((earlier, _))) = (data.modified_at, table.rows.first()) {
                bail!(
                    "line {line}: the statement may change rows of table {} from {}. Concatenate \
                     the files in the order in which they run",
                    kind.name,
                    earlier.display()
                );
            }
            for row in data.rows {
                table.insert(kind, path, row)?;
            }
        }
        Ok(())
    }

    /// Compares the content of each row that `selection` imports with its `md5` column.
    pub(super) fn check_digests(&mut self, selection: &MigrationScope) {
        for (kind, table) in &self.tables {
            if kind.name == "his_config_info" && selection.versions == 0 {
                continue;
            }
            for (path, row) in &table.rows {
                let is_selected = selection.includes(value(row, "tenant_id"));
                if !is_selected || row.md5_matches() != Some(false) {
                    continue;
                }
                let (list, cause) = match mismatch_cause(row) {
                    MismatchCause::Damage(cause) => (&mut self.damage, cause),
                    MismatchCause::Harmless(cause) => (&mut self.warnings, cause),
                };
                list.push(format!(
                    "{}: line {}: {}: the md5 column does not match the content; {cause}",
                    path.display(),
                    row.line,
                    describe(kind, row)
                ));
            }
        }
    }
}

impl<'a> MergedTable<'a> {
    /// Adds a row, unless an equal one exists. Fails if a different row has the same key.
    fn insert(&mut self, kind: &NacosTable, path: &'a Path, row: SqlRow) -> anyhow::Result<()> {
        let is_required = |it: &&str| kind.key.contains(it) || kind.signature.contains(it);
        let mut required =
            ["data_id", "group_id", "content", "username"].into_iter().filter(is_required);
        if let Some(column) = required.find(|column| !row.values.contains_key(*column)) {
            bail!("line {}: the row of table {} has no {column}", row.line, kind.name);
        }
        // Leave `kp` out of the key. Nacos writes a constant to that column of the namespace table,
        // so rows that differ only in it are the same namespace.
        let columns = kind.key.iter().filter(|column| **column != "kp");
        let mut key: Vec<_> = columns.map(|column| value(&row, column).to_owned()).collect();
        if kind.key.contains(&"gray_name") && row.get("gray_name").is_empty() {
            key.push(row.get("gray_rule").to_owned());
        }
        if let Some((other_path, other)) = self.index.get(&key).and_then(|at| self.rows.get(*at)) {
            let differs = |column: &&str| value(&row, column) != value(other, column);
            let different: Vec<_> = IMPORTED_COLUMNS.into_iter().filter(differs).collect();
            ensure!(
                different.is_empty(),
                "line {}: {} is also defined in {}, line {}, with a different {}. Remove one of \
                 the rows",
                row.line,
                describe(kind, &row),
                other_path.display(),
                other.line,
                different.join(", ")
            );
            return Ok(());
        }
        if !key.is_empty() {
            self.index.insert(key, self.rows.len());
        }
        self.rows.push((path, row));
        Ok(())
    }
}

/// Returns a value for comparison. Nacos stores the default namespace as "" or "public".
fn value<'a>(row: &'a SqlRow, column: &str) -> &'a str {
    match row.get(column) {
        "" if column == "tenant_id" => "public",
        value => value,
    }
}

fn describe(kind: &NacosTable, row: &SqlRow) -> String {
    let key = if kind.key.is_empty() { &["tenant_id", "group_id", "data_id"] } else { kind.key };
    let parts: Vec<_> = key.iter().filter(|it| **it != "kp").map(|it| value(row, it)).collect();
    format!("{} row {:?}", kind.name, parts.join("/"))
}

fn mismatch_cause(row: &SqlRow) -> MismatchCause {
    let content = row.get("content");
    let with_lf = content.replace("\r\n", "\n");
    if row.is_digest_of(&with_lf) || row.is_digest_of(&with_lf.replace('\n', "\r\n")) {
        MismatchCause::Harmless("its line endings were converted, probably by Git or an editor")
    } else if is_double_encoded(content) {
        MismatchCause::Damage("its UTF-8 text was probably decoded as Latin-1")
    } else if content.is_ascii() && content.contains("??") || content.contains('\u{fffd}') {
        MismatchCause::Damage("non-ASCII characters were probably lost")
    } else if !row.get("encrypted_data_key").is_empty() {
        MismatchCause::Harmless(
            "the content is encrypted, and the md5 may be that of the plaintext",
        )
    } else {
        MismatchCause::Harmless("the content was probably edited without updating the md5")
    }
}

/// Returns whether the text is UTF-8 that was decoded as MySQL's `latin1`, which is Windows-1252.
fn is_double_encoded(text: &str) -> bool {
    let (bytes, _, is_lossy) = encoding_rs::WINDOWS_1252.encode(text);
    !text.is_ascii() && !is_lossy && str::from_utf8(&bytes).is_ok()
}
