//! Tables of a database as files: SQL of `mysqldump`, or what `mysql --batch` writes, which is the names of the
//! columns and then a line for each row, with tabs between the values.

mod dump;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::nacos::ColumnValues;
use crate::config::file::decoded;

/// The tables of Nacos that are read, by columns that no other one has.
const TABLES: [(&str, &[&str]); 10] = [
    ("his_config_info", &["op_type", "data_id"]),
    ("config_info_beta", &["beta_ips", "content"]),
    ("config_info_gray", &["gray_rule", "content"]),
    ("config_info_tag", &["tag_id", "content"]),
    ("config_tags_relation", &["tag_name", "data_id"]),
    ("config_info", &["data_id", "group_id", "content", "c_desc"]),
    ("tenant_info", &["tenant_id", "tenant_name"]),
    ("users", &["username", "password"]),
    ("permissions", &["role", "resource", "action"]),
    ("roles", &["username", "role"]),
];

/// Reads all tables of some files, or of the files of folders: their rows by their names.
///
/// # Errors
/// Why not, as a sentence.
pub(super) fn all(paths: &[PathBuf]) -> Result<BTreeMap<String, Vec<ColumnValues>>, String> {
    let mut files = Vec::new();
    for path in paths {
        let wrong = |error: std::io::Error| format!("{}: {error}", path.display());
        if path.is_dir() {
            for entry in std::fs::read_dir(path).map_err(wrong)? {
                files.push(entry.map_err(wrong)?.path());
            }
        } else {
            files.push(path.clone());
        }
    }
    files.sort();
    let mut tables: BTreeMap<String, Vec<ColumnValues>> = BTreeMap::new();
    for file in files {
        let shown = file.display();
        let bytes = std::fs::read(&file).map_err(|error| format!("{shown}: {error}"))?;
        let text = decoded(bytes).map_err(|place| format!("{shown}{place} is not UTF-8"))?;
        let read = read_any(&text).map_err(|why| format!("{shown}: {why}"))?;
        for (name, rows) in read {
            tables.entry(name).or_default().extend(rows);
        }
    }
    if tables.keys().any(|name| TABLES.iter().any(|(known, _)| known == name)) {
        return Ok(tables);
    }
    Err("there is no table of Nacos in these files".to_owned())
}

fn read_any(text: &str) -> Result<BTreeMap<String, Vec<ColumnValues>>, String> {
    let begins = |line: &str, word: &str| {
        line.get(..word.len()).is_some_and(|it| it.eq_ignore_ascii_case(word))
    };
    let is_sql = |line: &str| begins(line, "insert into") || begins(line, "create table");
    if text.lines().any(is_sql) {
        return dump::read(text);
    }
    let head = text.lines().next().unwrap_or_default().to_ascii_lowercase();
    let names: Vec<_> = head.split('\t').collect();
    let is_it = |(_, columns): &&(&str, &[&str])| columns.iter().all(|it| names.contains(it));
    match TABLES.iter().find(is_it) {
        Some((name, columns)) => Ok([((*name).to_owned(), parsed(text, columns)?)].into()),
        None if head.is_empty() => Ok(BTreeMap::new()),
        None => Err("is neither SQL of mysqldump nor a table of Nacos with its columns in the first line, as mysql --batch writes it".to_owned()),
    }
}

/// Reads a table that has these columns.
///
/// # Errors
/// Why not, as a sentence.
pub(super) fn read(path: &Path, columns: &[&str]) -> Result<Vec<ColumnValues>, String> {
    let shown = path.display();
    let bytes = std::fs::read(path).map_err(|error| format!("{shown}: {error}"))?;
    let text = decoded(bytes).map_err(|place| format!("{shown}{place} is not UTF-8"))?;
    parsed(&text, columns).map_err(|why| format!("{shown} {why}"))
}

fn parsed(text: &str, columns: &[&str]) -> Result<Vec<ColumnValues>, String> {
    let mut lines = text.lines().filter(|line| !line.is_empty());
    // An empty table has no line at all.
    let Some(head) = lines.next() else { return Ok(Vec::new()) };
    let names: Vec<_> = head.split('\t').map(str::to_ascii_lowercase).collect();
    if let Some(absent) = columns.iter().find(|column| !names.iter().any(|name| name == *column)) {
        return Err(format!(
            "has no column {absent} in its first line: write it with mysql --batch -e 'select * from TABLE'"
        ));
    }
    let row = |(number, line): (usize, &str)| {
        let values: Vec<_> = line.split('\t').collect();
        if values.len() != names.len() {
            return Err(format!(
                "has {} values in row {number}, not {}",
                values.len(),
                names.len()
            ));
        }
        // A content is always there, and may be this word.
        let is_there = |(name, value): &(&String, &str)| *value != "NULL" || *name == "content";
        let columns = names.iter().zip(values).filter(is_there);
        Ok(columns.map(|(name, value)| (name.clone(), plain(value))).collect())
    };
    (1..).zip(lines).map(row).collect()
}

/// A value without the signs that keep it on its line.
fn plain(value: &str) -> String {
    let mut letters = value.chars();
    let mut plain = String::new();
    while let Some(letter) = letters.next() {
        plain.push(match letter {
            '\\' => match letters.next() {
                Some('n') => '\n',
                Some('t') => '\t',
                Some('0') => '\0',
                Some(other) => other,
                None => '\\',
            },
            letter => letter,
        });
    }
    plain
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_read_as_mysql_writes_them() {
        let text = "username\tpassword\tenabled\r\nada\t$2a$10$x\t1\r\na\\tb\\\\c\tNULL\t0\r\n";
        let rows = parsed(text, &["username"]).unwrap();
        let value = |row: usize, name| rows[row].get(name).map(String::as_str);
        assert_eq!((value(0, "username"), value(0, "password")), (Some("ada"), Some("$2a$10$x")));
        assert_eq!((value(1, "username"), value(1, "password")), (Some("a\tb\\c"), None));
        assert_eq!(value(1, "enabled"), Some("0"));
        assert_eq!(parsed("", &["username"]), Ok(Vec::new()));
        let tables = read_any("tenant_id\ttenant_name\nd\tDev\n").unwrap();
        assert_eq!(tables["tenant_info"].len(), 1);
        let tables = read_any("CREATE TABLE roles (role int);\n").unwrap();
        assert!(tables["roles"].is_empty());
        assert!(read_any("[a]\n").unwrap_err().contains("mysql --batch"));
        for (text, why) in [
            ("ada\t$2a$10$x\t1\n", "no column username"),
            ("username\tpassword\nada\n", "1 values in row 1, not 2"),
        ] {
            assert!(parsed(text, &["username"]).unwrap_err().contains(why), "{text}");
        }
    }
}
