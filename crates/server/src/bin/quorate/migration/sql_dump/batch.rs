//! Reads the output of `mysql --batch`: a header line, then one tab-separated line per row.

use anyhow::{Context, bail, ensure};
use quorate::codec::sql::schema::{NacosTable, SqlRow, TABLES};

/// Returns the Nacos table whose columns the first line lists.
pub(super) fn identify(bytes: &[u8]) -> Option<&'static NacosTable> {
    let header = bytes.split(|byte| *byte == b'\n').next()?.trim_ascii_end();
    let has = |column: &&str| {
        header.split(|byte| *byte == b'\t').any(|it| it.eq_ignore_ascii_case(column.as_bytes()))
    };
    TABLES.iter().find(|table| table.signature.iter().all(has))
}

/// Returns whether a line of column names is followed by a row.
pub(super) fn has_rows(bytes: &[u8]) -> bool {
    let mut lines = bytes.trim_ascii().split(|byte| *byte == b'\n');
    let header = lines.next().unwrap_or_default().trim_ascii_end();
    let has_only_names = header.iter().all(|it| it.is_ascii_alphanumeric() || b"_\t".contains(it));
    has_only_names && header.contains(&b'\t') && lines.next().is_some()
}

/// Parses a table that must have the `required` columns. An empty table has no line of column
/// names, so it is accepted.
pub(super) fn parse(bytes: &[u8], required: &[&str]) -> anyhow::Result<Vec<SqlRow>> {
    let mut lines = (1..)
        .zip(bytes.split(|byte| *byte == b'\n'))
        .filter(|(_, line)| !matches!(line, [] | [b'\r']));
    let Some((_, header)) = lines.next() else { return Ok(Vec::new()) };
    // `mysql` does not escape carriage returns. A trailing one is therefore data, unless the first
    // line shows that the file has CRLF endings.
    let has_crlf = header.ends_with(b"\r");
    let header = String::from_utf8_lossy(header.trim_ascii_end()).to_ascii_lowercase();
    let columns: Vec<_> = header.split('\t').collect();
    if let Some(missing) = required.iter().find(|column| !columns.contains(column)) {
        bail!(
            "the first line has no column {missing:?}. Export the table with \
             mysql --batch --default-character-set=utf8mb4 -e 'select * from TABLE'"
        );
    }
    let parse_row = |(line, bytes): (usize, &[u8])| {
        let bytes = bytes.strip_suffix(b"\r").filter(|_| has_crlf).unwrap_or(bytes);
        let text = str::from_utf8(bytes).ok().with_context(|| {
            format!("line {line} is not valid UTF-8. Export with --default-character-set=utf8mb4")
        })?;
        let found = text.split('\t').count();
        let expected = columns.len();
        ensure!(
            found == expected,
            "line {line} has {found} values for {expected} columns. Export without --raw"
        );
        // `mysql` prints NULL as the word `NULL`. The `content` column cannot be NULL, so in that
        // column the word is literal text.
        let present = columns
            .iter()
            .zip(text.split('\t'))
            .filter(|(column, value)| *value != "NULL" || **column == "content");
        let values = present.map(|(column, value)| ((*column).to_owned(), unescape(value)));
        Ok(SqlRow { line, values: values.collect() })
    };
    lines.map(parse_row).collect()
}

/// Decodes the four escape sequences that `mysql --batch` writes.
fn unescape(value: &str) -> String {
    let mut characters = value.chars();
    let mut decoded = String::with_capacity(value.len());
    while let Some(character) = characters.next() {
        if character != '\\' {
            decoded.push(character);
            continue;
        }
        match characters.next() {
            Some('n') => decoded.push('\n'),
            Some('t') => decoded.push('\t'),
            Some('0') => decoded.push('\0'),
            Some('\\') | None => decoded.push('\\'),
            Some(other) => decoded.extend(['\\', other]),
        }
    }
    decoded
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parse_decodes_escapes_and_null() {
        let text = b"username\tpassword\r\nada\t$2a$10$x\r\na\\tb\\\\c\\d\tNULL\r\n";
        let rows = parse(text, &["username"]).unwrap();
        assert_eq!((rows[0].get("username"), rows[0].get("password")), ("ada", "$2a$10$x"));
        assert_eq!(rows[1].get("username"), "a\tb\\c\\d");
        assert!(!rows[1].values.contains_key("password"));
        assert!(parse(b"", &["username"]).unwrap().is_empty());
    }

    #[test]
    fn parse_keeps_carriage_return_in_last_column() {
        assert_eq!(parse(b"id\tcontent\n1\ta\r\n", &[]).unwrap()[0].get("content"), "a\r");
    }

    #[test]
    fn parse_names_malformed_line() {
        for (text, expected) in [
            (&b"ada\tx\n"[..], "no column \"username\""),
            (b"username\tpassword\nada\n", "line 2 has 1 values for 2 columns"),
            (b"username\n\xff\n", "line 2 is not valid UTF-8"),
        ] {
            let error = parse(text, &["username"]).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
