//! Decodes and parses the TOML settings file, and suggests a correction for each invalid line.
//!
//! Keys and values are validated elsewhere.

use std::collections::BTreeMap;
use std::path::Path;

use toml::de::DeTable;
use toml::{Table, Value};

use crate::codec::line_column::line_and_column;
use crate::codec::text_encoding::text;
use crate::document::toml::cost::{MAX_DEPTH, excess_depth_at};

/// Result of parsing a settings file.
#[derive(Debug, Default)]
pub(super) struct FileSettings {
    /// Keys and values of the valid lines.
    pub(super) table: Table,
    /// One error for each invalid line.
    pub(super) errors: Vec<String>,
    /// Keys that the invalid lines may contain.
    pub(super) unparsed: UnparsedKeys,
}

/// Keys that may be set in parts of the file that could not be parsed.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) enum UnparsedKeys {
    /// The unparsed parts may set only these keys. The list is empty for a valid file.
    Keys(Vec<String>),
    /// The file may set any key, because all of it is unreadable.
    #[default]
    All,
}

impl UnparsedKeys {
    /// Returns whether an unparsed part of the file may set this key.
    pub(super) fn may_contain(&self, key: &str) -> bool {
        match self {
            Self::Keys(keys) => keys.iter().any(|known| known == key),
            Self::All => true,
        }
    }
}

/// Reads and parses a settings file. Errors include its path.
pub(super) fn read(path: &Path) -> FileSettings {
    let shown = path.display();
    let failed = |error| FileSettings { errors: vec![error], ..FileSettings::default() };
    let bytes = match std::fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) => return failed(format!("--config: cannot read {shown}: {error}")),
    };
    text(path, &bytes)
        .map_or_else(|error| failed(error.to_string()), |text| parse(&text, &shown.to_string()))
}

/// Reports every invalid line, and parses the remaining lines.
fn parse(text: &str, shown: &str) -> FileSettings {
    if let Some(at) = excess_depth_at(text) {
        let (line, _) = line_and_column(text, at);
        let error = format!("{shown}, line {line}: nesting exceeds {MAX_DEPTH} levels");
        return FileSettings { errors: vec![error], ..FileSettings::default() };
    }
    let (_, syntax_errors) = DeTable::parse_recoverable(text);
    let mut invalid_lines = BTreeMap::new();
    let mut errors = Vec::new();
    for error in syntax_errors {
        let start = error.span().map_or(text.len(), |span| span.start);
        let before = text.as_bytes().iter().take(start);
        let index = before.filter(|byte| **byte == b'\n').count();
        let line = text.lines().nth(index).unwrap_or_default();
        if invalid_lines.insert(index, key_of(line)).is_none() {
            let suggestion =
                suggestion(line).unwrap_or_else(|| format!("{}: {}", line.trim(), error.message()));
            errors.push(format!("{shown}, line {}: {suggestion}", index + 1));
        }
    }
    let readable = |(index, line)| if invalid_lines.contains_key(&index) { "" } else { line };
    let rest: Vec<&str> = text.lines().enumerate().map(readable).collect();
    match rest.join("\n").parse() {
        Ok(table) => {
            let keys = invalid_lines.into_values().flatten().collect();
            FileSettings { table, errors, unparsed: UnparsedKeys::Keys(keys) }
        }
        Err(_) => FileSettings { errors, ..FileSettings::default() },
    }
}

/// Returns the key before `=`, or before `:` for a line in YAML style.
fn key_of(line: &str) -> Option<String> {
    let (key, _) = line.split_once(['=', ':'])?;
    Some(key.trim().to_owned())
}

/// Returns a corrected version of an invalid line, if the intent is clear.
fn suggestion(line: &str) -> Option<String> {
    const QUOTES: &[char] = &['"', '\'', '“', '”', '„', '‟', '«', '»', '‘', '’', '`'];
    let key = key_of(line).filter(|key| !key.is_empty())?;
    let (_, value) = line.split_once(['=', ':'])?;
    let value = value.split(" #").next().unwrap_or_default().trim();
    let bare = |text: &str| Value::from(text.trim().trim_matches(QUOTES));
    let list = value.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    let lower = value.to_ascii_lowercase();
    let (hint, corrected) = if value.is_empty() {
        return None;
    } else if lower == "true" || lower == "false" {
        ("use", lower)
    } else if let Some(items) = list {
        let items: Vec<Value> = items.split(',').map(bare).collect();
        ("put each item in quotes", Value::Array(items).to_string())
    } else if value.parse::<Value>().is_ok() {
        // Mention non-ASCII spaces in the hint, because they look correct. Text copied from a web
        // page can contain them.
        let is_odd = |character: char| character.is_whitespace() && !character.is_ascii();
        (if line.contains(is_odd) { "use ordinary spaces" } else { "use" }, value.to_owned())
    } else if value.starts_with(QUOTES) {
        ("use straight quotes", bare(value).to_string())
    } else {
        ("put the value in quotes", bare(value).to_string())
    };
    let corrected = format!("{key} = {corrected}");
    // Suggest the line only if it differs and parses, because the error may have another cause.
    (corrected != line.trim() && corrected.parse::<Table>().is_ok())
        .then(|| format!("{hint}: {corrected}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_bytes(bytes: &[u8]) -> FileSettings {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), bytes).unwrap();
        let mut written = read(file.path());
        let shown = file.path().display().to_string();
        for error in &mut written.errors {
            *error = error.replace(&shown, "FILE");
        }
        written
    }

    #[test]
    fn read_accepts_editor_encodings_and_line_endings() {
        let text = "# Größe\r\nlog = \"info\"\r\npeers = [\"a:1\",\r\n\"b:1\"]\r\n";
        let units = |mark: &[u8], bytes: fn(u16) -> [u8; 2]| {
            let units = text.encode_utf16().flat_map(bytes);
            mark.iter().copied().chain(units).collect::<Vec<u8>>()
        };
        let forms = [
            text.as_bytes().to_vec(),
            text.replace('\r', "").into_bytes(),
            text.trim_end().as_bytes().to_vec(),
            [b"\xEF\xBB\xBF", text.as_bytes()].concat(),
            units(b"\xFF\xFE", u16::to_le_bytes),
            units(b"\xFE\xFF", u16::to_be_bytes),
        ];
        let expected: Table = "log = \"info\"\npeers = [\"a:1\", \"b:1\"]".parse().unwrap();
        for form in forms {
            let written = read_bytes(&form);
            assert_eq!((written.table, written.errors), (expected.clone(), vec![]), "{form:?}");
            assert_eq!(written.unparsed, UnparsedKeys::Keys(vec![]));
        }
    }

    #[test]
    fn read_rejects_other_encodings() {
        let unmarked: Vec<u8> = "log = 1".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for (bytes, line, encoding) in [
            (b"log = \"info\"\n# Gr\xF6\xDFe\n".to_vec(), 2, "UTF-8"),
            (unmarked, 1, "UTF-8"),
            (b"\xFF\xFE1".to_vec(), 1, "UTF-16LE"),
            (b"\xFE\xFF\xD8\x00".to_vec(), 1, "UTF-16BE"),
        ] {
            let written = read_bytes(&bytes);
            let expected =
                format!("FILE: line {line} is not valid {encoding} text: save the file as UTF-8");
            assert_eq!(written.errors, [expected]);
            assert_eq!(written.unparsed, UnparsedKeys::All);
        }
    }

    #[track_caller]
    fn assert_suggestion(line: &str, expected: &str) {
        let written = read_bytes(
            format!("log_format = \"json\"\n{line}\nraft_heartbeat = \"1s\"\n").as_bytes(),
        );
        assert_eq!(written.errors, [format!("FILE, line 2: {expected}")], "{line}");
        // The surrounding lines are still parsed.
        assert_eq!(written.table.len(), 2, "{line}: {:?}", written.table);
    }

    #[test]
    fn invalid_line_gets_suggested_correction() {
        assert_suggestion("log = info", "put the value in quotes: log = \"info\"");
        assert_suggestion(
            "  log=info,openraft=error # all",
            "put the value in quotes: log = \"info,openraft=error\"",
        );
        assert_suggestion(
            "http_listen = 0.0.0.0:8848",
            "put the value in quotes: http_listen = \"0.0.0.0:8848\"",
        );
        assert_suggestion(
            "http_listen = [::]:8848",
            "put the value in quotes: http_listen = \"[::]:8848\"",
        );
        assert_suggestion(
            "data_dir = /var/lib/quorate",
            "put the value in quotes: data_dir = \"/var/lib/quorate\"",
        );
        assert_suggestion(
            "raft_election_min = 400ms",
            "put the value in quotes: raft_election_min = \"400ms\"",
        );
        assert_suggestion(
            "raft_segment_bytes = 64MiB",
            "put the value in quotes: raft_segment_bytes = \"64MiB\"",
        );
        assert_suggestion(
            "peers = a:7848,b:7848",
            "put the value in quotes: peers = \"a:7848,b:7848\"",
        );
        assert_suggestion(
            "peers = [a:7848, 'b:7848']",
            "put each item in quotes: peers = [\"a:7848\", \"b:7848\"]",
        );
        assert_suggestion("log = “info”", "use straight quotes: log = \"info\"");
        assert_suggestion("log = \"info", "use straight quotes: log = \"info\"");
        assert_suggestion("log: info", "put the value in quotes: log = \"info\"");
        assert_suggestion("max_held_polls: 7", "use: max_held_polls = 7");
        assert_suggestion("log\u{a0}= \"info\"", "use ordinary spaces: log = \"info\"");
        assert_suggestion("join_only = True", "use: join_only = true");
        assert_suggestion("log =", "log =: string values must be quoted, expected literal string");
        assert_suggestion("log", "log: key with no value, expected `=`");
    }

    #[test]
    fn read_rejects_nesting_that_could_overflow_the_stack() {
        let nested = |count| {
            let open = format!("{{{}a=", "a.".repeat(78)).repeat(count);
            read_bytes(format!("\na={open}1{}", "}".repeat(count)).as_bytes()).errors
        };
        assert_eq!(nested(3), [""; 0]);
        assert_eq!(nested(50), ["FILE, line 2: nesting exceeds 256 levels"]);
    }

    #[test]
    fn all_invalid_lines_are_reported_with_unparsed_keys() {
        let written = read_bytes(b"log = info\nlog_format = \"json\"\ndata_dir = /data\n");
        assert_eq!(
            written.errors,
            [
                "FILE, line 1: put the value in quotes: log = \"info\"",
                "FILE, line 3: put the value in quotes: data_dir = \"/data\"",
            ]
        );
        assert_eq!(written.table.len(), 1);
        let unparsed =
            ["log", "log_format", "data_dir"].map(|key| written.unparsed.may_contain(key));
        assert_eq!(unparsed, [true, false, true]);
    }
}
