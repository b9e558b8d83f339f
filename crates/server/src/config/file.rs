//! The file of settings, as people save it → its keys and values, or what to change in which line.
//!
//! Not here: which keys there are and what they may hold.

use std::collections::BTreeMap;
use std::path::Path;

use toml::de::DeTable;
use toml::{Table, Value};

/// What a file gave.
#[derive(Debug, Default)]
pub(super) struct FileSettings {
    /// Keys and values of all lines that can be read.
    pub(super) table: Table,
    /// What is wrong with the others, a line each.
    pub(super) mistakes: Vec<String>,
    /// What may stand in them.
    pub(super) unread: Unread,
}

/// The keys that a file may hold without anybody being able to read them.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) enum Unread {
    /// These; none in a good file.
    Keys(Vec<String>),
    /// Any.
    #[default]
    All,
}

impl Unread {
    /// Whether the file may hold this key.
    pub(super) fn may_hold(&self, key: &str) -> bool {
        match self {
            Self::Keys(keys) => keys.iter().any(|known| known == key),
            Self::All => true,
        }
    }
}

/// Reads a file. Mistakes call it by its path.
pub(super) fn read(path: &Path) -> FileSettings {
    let shown = path.display();
    let refused = |mistake| FileSettings { mistakes: vec![mistake], ..FileSettings::default() };
    let bytes = match std::fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) => return refused(format!("--config: {shown} is not readable: {error}")),
    };
    text(path, bytes).map_or_else(refused, |text| parsed(&text, &shown.to_string()))
}

/// The password in a file, without what editors add.
///
/// # Errors
/// What is wrong with the file, and its path.
pub(crate) fn password(path: &Path) -> Result<String, String> {
    let bytes = std::fs::read(path).map_err(|error| format!("{}: {error}", path.display()))?;
    let text = text(path, bytes)?;
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}

/// The text of a file with these bytes.
///
/// # Errors
/// It is none; says what to do.
pub(crate) fn text(path: &Path, bytes: Vec<u8>) -> Result<String, String> {
    decoded(bytes)
        .map_err(|place| format!("{}{place} is not UTF-8: save it as UTF-8", path.display()))
}

/// A file's text. A byte order mark tells UTF-16 apart, which some editors write.
///
/// # Errors
/// Where it is no text, as a part of the sentence "FILE … is not UTF-8".
pub(crate) fn decoded(bytes: Vec<u8>) -> Result<String, String> {
    let utf16 = |rest: &[u8], unit: fn([u8; 2]) -> u16| {
        let (pairs, odd) = rest.as_chunks::<2>();
        let units: Vec<u16> = pairs.iter().map(|pair| unit(*pair)).collect();
        String::from_utf16(&units).ok().filter(|_| odd.is_empty()).ok_or_else(String::new)
    };
    match bytes.as_slice() {
        [0xFF, 0xFE, rest @ ..] => return utf16(rest, u16::from_le_bytes),
        [0xFE, 0xFF, rest @ ..] => return utf16(rest, u16::from_be_bytes),
        _ => {}
    }
    let text = String::from_utf8(bytes).map_err(|error| {
        let valid = error.utf8_error().valid_up_to();
        let before = error.as_bytes().iter().take(valid);
        format!(", line {},", 1 + before.filter(|byte| **byte == b'\n').count())
    })?;
    // UTF-16 without a mark reads as letters with zeros between them.
    if text.contains('\0') {
        return Err(String::new());
    }
    Ok(text.strip_prefix('\u{feff}').map(str::to_owned).unwrap_or(text))
}

/// All wrong lines are told, and the others are read without them.
fn parsed(text: &str, shown: &str) -> FileSettings {
    let (_, errors) = DeTable::parse_recoverable(text);
    let mut wrong = BTreeMap::new();
    let mut mistakes = Vec::new();
    for error in errors {
        let start = error.span().map_or(text.len(), |span| span.start);
        let before = text.as_bytes().iter().take(start);
        let index = before.filter(|byte| **byte == b'\n').count();
        let line = text.lines().nth(index).unwrap_or_default();
        if wrong.insert(index, key_of(line)).is_none() {
            let advice =
                advice(line).unwrap_or_else(|| format!("{}: {}", line.trim(), error.message()));
            mistakes.push(format!("{shown}, line {}: {advice}", index + 1));
        }
    }
    let readable = |(index, line)| if wrong.contains_key(&index) { "" } else { line };
    let rest: Vec<&str> = text.lines().enumerate().map(readable).collect();
    match rest.join("\n").parse() {
        Ok(table) => {
            let keys = wrong.into_values().flatten().collect();
            FileSettings { table, mistakes, unread: Unread::Keys(keys) }
        }
        Err(_) => FileSettings { mistakes, ..FileSettings::default() },
    }
}

/// The key in front of `=`, or of `:` as other formats have it.
fn key_of(line: &str) -> Option<String> {
    let (key, _) = line.split_once(['=', ':'])?;
    Some(key.trim().to_owned())
}

/// What to write in place of a line that is not TOML, if it can be told what was meant.
fn advice(line: &str) -> Option<String> {
    const QUOTES: &[char] = &['"', '\'', '“', '”', '„', '‟', '«', '»', '‘', '’', '`'];
    let key = key_of(line).filter(|key| !key.is_empty())?;
    let (_, value) = line.split_once(['=', ':'])?;
    let value = value.split(" #").next().unwrap_or_default().trim();
    let bare = |text: &str| Value::from(text.trim().trim_matches(QUOTES));
    let list = value.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    let lower = value.to_ascii_lowercase();
    let (what, meant) = if value.is_empty() {
        return None;
    } else if lower == "true" || lower == "false" {
        ("write", lower)
    } else if let Some(items) = list {
        let items: Vec<Value> = items.split(',').map(bare).collect();
        ("put each text in quotes", Value::Array(items).to_string())
    } else if value.parse::<Value>().is_ok() {
        // Copied from a page: it looks right.
        let is_odd = |letter: char| letter.is_whitespace() && !letter.is_ascii();
        (if line.contains(is_odd) { "write ordinary spaces" } else { "write" }, value.to_owned())
    } else if value.starts_with(QUOTES) {
        ("write straight quotes", bare(value).to_string())
    } else {
        ("put it in quotes", bare(value).to_string())
    };
    let meant = format!("{key} = {meant}");
    // What is wrong with the line may be something else.
    (meant != line.trim() && meant.parse::<Table>().is_ok()).then(|| format!("{what}: {meant}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn saved(bytes: &[u8]) -> FileSettings {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), bytes).unwrap();
        let mut written = read(file.path());
        let shown = file.path().display().to_string();
        for mistake in &mut written.mistakes {
            *mistake = mistake.replace(&shown, "FILE");
        }
        written
    }

    #[test]
    fn a_file_is_read_as_editors_save_it() {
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
            let written = saved(&form);
            assert_eq!((written.table, written.mistakes), (expected.clone(), vec![]), "{form:?}");
            assert_eq!(written.unread, Unread::Keys(vec![]));
        }
    }

    #[test]
    fn a_file_in_another_encoding_is_to_be_saved_as_utf_8() {
        let unmarked: Vec<u8> = "log = 1".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for (bytes, place) in [
            (b"log = \"info\"\n# Gr\xF6\xDFe\n".to_vec(), ", line 2,"),
            (unmarked, ""),
            (b"\xFF\xFE1".to_vec(), ""),
            (b"\xFE\xFF\xD8\x00".to_vec(), ""),
        ] {
            let written = saved(&bytes);
            assert_eq!(written.mistakes, [format!("FILE{place} is not UTF-8: save it as UTF-8")]);
            assert_eq!(written.unread, Unread::All);
        }
    }

    #[track_caller]
    fn advised(line: &str, expected: &str) {
        let written =
            saved(format!("log_format = \"json\"\n{line}\nheartbeat = \"1s\"\n").as_bytes());
        assert_eq!(written.mistakes, [format!("FILE, line 2: {expected}")], "{line}");
        // The lines around it count.
        assert_eq!(written.table.len(), 2, "{line}: {:?}", written.table);
    }

    #[test]
    fn a_line_that_is_no_toml_is_told_as_it_should_be() {
        advised("log = info", "put it in quotes: log = \"info\"");
        advised(
            "  log=info,openraft=error # all",
            "put it in quotes: log = \"info,openraft=error\"",
        );
        advised("http_listen = 0.0.0.0:8848", "put it in quotes: http_listen = \"0.0.0.0:8848\"");
        advised("http_listen = [::]:8848", "put it in quotes: http_listen = \"[::]:8848\"");
        advised("data_dir = /var/lib/quorate", "put it in quotes: data_dir = \"/var/lib/quorate\"");
        advised("election_min = 400ms", "put it in quotes: election_min = \"400ms\"");
        advised("segment_bytes = 64MiB", "put it in quotes: segment_bytes = \"64MiB\"");
        advised("peers = a:7848,b:7848", "put it in quotes: peers = \"a:7848,b:7848\"");
        advised(
            "peers = [a:7848, 'b:7848']",
            "put each text in quotes: peers = [\"a:7848\", \"b:7848\"]",
        );
        advised("log = “info”", "write straight quotes: log = \"info\"");
        advised("log = \"info", "write straight quotes: log = \"info\"");
        advised("log: info", "put it in quotes: log = \"info\"");
        advised("max_held_polls: 7", "write: max_held_polls = 7");
        advised("log\u{a0}= \"info\"", "write ordinary spaces: log = \"info\"");
        advised("join_only = True", "write: join_only = true");
        advised("log =", "log =: string values must be quoted, expected literal string");
        advised("log", "log: key with no value, expected `=`");
    }

    #[test]
    fn all_wrong_lines_are_told_and_their_keys_count_as_unread() {
        let written = saved(b"log = info\nlog_format = \"json\"\ndata_dir = /data\n");
        assert_eq!(
            written.mistakes,
            [
                "FILE, line 1: put it in quotes: log = \"info\"",
                "FILE, line 3: put it in quotes: data_dir = \"/data\"",
            ]
        );
        assert_eq!(written.table.len(), 1);
        let unread = ["log", "log_format", "data_dir"].map(|key| written.unread.may_hold(key));
        assert_eq!(unread, [true, false, true]);
    }
}
