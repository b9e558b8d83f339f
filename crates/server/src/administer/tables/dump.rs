//! SQL as `mysqldump` writes it → the rows of its tables. Only what makes and fills tables is read.

use std::collections::BTreeMap;

/// The rows of each table: values by the names of their columns. What is NULL is not there.
pub(super) type Tables = BTreeMap<String, Vec<BTreeMap<String, String>>>;

/// The smallest parts of the language.
#[derive(Debug, Clone, PartialEq)]
enum Token {
    /// A keyword, a number, or a name without quotes.
    Word(String),
    /// A name in backquotes.
    Name(String),
    Text(String),
    Sign(char),
}

/// What is left of a text.
struct DumpReader<'a> {
    rest: &'a str,
    /// Given back, to be read again.
    next: Option<Token>,
}

type DumpResult<T> = Result<T, String>;

impl DumpReader<'_> {
    fn token(&mut self) -> DumpResult<Option<Token>> {
        if let Some(token) = self.next.take() {
            return Ok(Some(token));
        }
        loop {
            self.rest = self.rest.trim_start();
            let mut letters = self.rest.chars();
            let Some(first) = letters.next() else { return Ok(None) };
            let after = letters.as_str();
            let dashes = self.rest.strip_prefix("--");
            let is_remark = first == '#'
                || dashes.is_some_and(|it| it.is_empty() || it.starts_with(char::is_whitespace));
            if is_remark {
                self.rest = self.rest.split_once('\n').map_or("", |(_, rest)| rest);
            } else if let Some(remark) = self.rest.strip_prefix("/*") {
                let (_, rest) = remark.split_once("*/").ok_or("it ends within a comment")?;
                self.rest = rest;
            } else if first == '\'' || first == '"' || first == '`' {
                self.rest = after;
                let text = self.quoted(first)?;
                return Ok(Some(if first == '`' { Token::Name(text) } else { Token::Text(text) }));
            } else if is_of_word(first) {
                let end = self.rest.find(|it: char| !is_of_word(it)).unwrap_or(self.rest.len());
                let (word, rest) = self.rest.split_at_checked(end).unwrap_or((self.rest, ""));
                self.rest = rest;
                // Says how the text behind it is written: as this file is.
                if word.starts_with('_') && rest.trim_start().starts_with('\'') {
                    continue;
                }
                return Ok(Some(Token::Word(word.to_owned())));
            } else {
                self.rest = after;
                return Ok(Some(Token::Sign(first)));
            }
        }
    }

    /// What is between quotes, the first of which was read.
    fn quoted(&mut self, quote: char) -> DumpResult<String> {
        let mut text = String::new();
        loop {
            let is_end = |it: char| it == quote || (it == '\\' && quote != '`');
            let at = self.rest.find(is_end).ok_or("it ends within a text")?;
            let (plain, rest) = self.rest.split_at_checked(at).unwrap_or_default();
            text.push_str(plain);
            let mut letters = rest.chars();
            if letters.next() == Some('\\') {
                let letter = letters.next().ok_or("it ends within a text")?;
                text.push(match letter {
                    'n' => '\n',
                    't' => '\t',
                    'r' => '\r',
                    '0' => '\0',
                    'b' => '\u{8}',
                    'Z' => '\u{1a}',
                    other => other,
                });
                self.rest = letters.as_str();
                continue;
            }
            self.rest = letters.as_str();
            // Two quotes stand for one.
            match self.rest.strip_prefix(quote) {
                Some(rest) => {
                    text.push(quote);
                    self.rest = rest;
                }
                None => return Ok(text),
            }
        }
    }

    fn expect(&mut self, sign: char) -> DumpResult<()> {
        match self.token()? {
            Some(Token::Sign(found)) if found == sign => Ok(()),
            other => Err(format!("{} stands where {sign} should", shown(other.as_ref()))),
        }
    }

    /// Whether the next one is this sign, which is then read.
    fn takes(&mut self, sign: char) -> DumpResult<bool> {
        let token = self.token()?;
        let is_it = token == Some(Token::Sign(sign));
        if !is_it {
            self.next = token;
        }
        Ok(is_it)
    }

    fn takes_word(&mut self, word: &str) -> DumpResult<bool> {
        let token = self.token()?;
        let is_it = matches!(&token, Some(Token::Word(it)) if it.eq_ignore_ascii_case(word));
        if !is_it {
            self.next = token;
        }
        Ok(is_it)
    }

    /// The name of a table or column, without that of its database.
    fn name(&mut self) -> DumpResult<String> {
        loop {
            let name = match self.token()? {
                Some(Token::Word(name) | Token::Name(name)) => name.to_ascii_lowercase(),
                other => {
                    return Err(format!("{} stands where a name should", shown(other.as_ref())));
                }
            };
            // A word has its point in it.
            if !self.takes_word(".")? {
                return Ok(name.rsplit_once('.').map_or(name.clone(), |(_, last)| last.to_owned()));
            }
        }
    }

    /// Passes over the rest of a statement.
    fn skip(&mut self) -> DumpResult<()> {
        while !matches!(self.token()?, None | Some(Token::Sign(';'))) {}
        Ok(())
    }

    /// A value; `None`: NULL.
    fn value(&mut self) -> DumpResult<Option<String>> {
        match self.token()? {
            Some(Token::Text(text)) => Ok(Some(text)),
            Some(Token::Word(word)) if word.eq_ignore_ascii_case("null") => Ok(None),
            Some(Token::Word(word)) => match word.strip_prefix("0x") {
                Some(digits) => bytes(digits).map(Some),
                None => Ok(Some(word)),
            },
            other => Err(format!("{} stands where a value should", shown(other.as_ref()))),
        }
    }
}

fn is_of_word(letter: char) -> bool {
    letter.is_alphanumeric() || matches!(letter, '_' | '$' | '@' | '.' | '-' | '+')
}

fn shown(token: Option<&Token>) -> String {
    match token {
        None => "the end".to_owned(),
        Some(Token::Word(text) | Token::Name(text) | Token::Text(text)) => {
            let begin: String = text.chars().take(20).collect();
            format!("{begin:?}")
        }
        Some(Token::Sign(sign)) => sign.to_string(),
    }
}

/// A text that is written as hexadecimal digits.
fn bytes(digits: &str) -> DumpResult<String> {
    let digit = |letter: u8| char::from(letter).to_digit(16).and_then(|it| u8::try_from(it).ok());
    let pairs = digits.as_bytes().as_chunks::<2>().0.iter();
    let bytes: Option<Vec<u8>> =
        pairs.map(|[high, low]| Some(digit(*high)? << 4 | digit(*low)?)).collect();
    bytes.and_then(|it| String::from_utf8(it).ok()).ok_or_else(|| "0x…: this is no text".to_owned())
}

/// Reads all tables.
///
/// # Errors
/// What is wrong, and in which line.
pub(super) fn read(text: &str) -> Result<Tables, String> {
    let mut reader = DumpReader { rest: text, next: None };
    let mut columns = BTreeMap::new();
    let mut tables = Tables::new();
    read_into(&mut reader, &mut columns, &mut tables).map_err(|why| {
        let read = text.len().saturating_sub(reader.rest.len());
        let line = 1 + text.bytes().take(read).filter(|byte| *byte == b'\n').count();
        format!("line {line}: {why}")
    })?;
    Ok(tables)
}

fn read_into(
    reader: &mut DumpReader<'_>,
    columns: &mut BTreeMap<String, Vec<String>>,
    tables: &mut Tables,
) -> DumpResult<()> {
    while let Some(token) = reader.token()? {
        let verb = match &token {
            Token::Sign(';') => continue,
            Token::Word(word) => word.to_ascii_lowercase(),
            Token::Sign(_) | Token::Name(_) | Token::Text(_) => String::new(),
        };
        match &*verb {
            "create" if reader.takes_word("table")? => {
                for word in ["if", "not", "exists"] {
                    reader.takes_word(word)?;
                }
                let table = reader.name()?;
                let names = definition(reader)?;
                tables.entry(table.clone()).or_default();
                columns.insert(table, names);
            }
            "insert" | "replace" => {
                for word in ["ignore", "into"] {
                    reader.takes_word(word)?;
                }
                let table = reader.name()?;
                let known = columns.get(&table).cloned().unwrap_or_default();
                let rows = tables.entry(table.clone()).or_default();
                fill(reader, known, rows).map_err(|why| format!("table {table}: {why}"))?;
            }
            _ => {}
        }
        reader.skip()?;
    }
    Ok(())
}

/// The columns of a table that is made.
fn definition(reader: &mut DumpReader<'_>) -> DumpResult<Vec<String>> {
    const NO_COLUMNS: [&str; 9] = [
        "primary",
        "key",
        "unique",
        "constraint",
        "fulltext",
        "spatial",
        "index",
        "foreign",
        "check",
    ];
    reader.expect('(')?;
    let (mut names, mut depth, mut begins) = (Vec::new(), 1, true);
    while depth > 0 {
        let token = reader.token()?.ok_or("it ends within a table")?;
        match token {
            Token::Name(name) if begins => names.push(name.to_ascii_lowercase()),
            Token::Word(word) if begins => {
                let word = word.to_ascii_lowercase();
                if !NO_COLUMNS.contains(&&*word) {
                    names.push(word);
                }
            }
            Token::Sign('(') => depth += 1,
            Token::Sign(')') => depth -= 1,
            Token::Sign(',') if depth == 1 => {
                begins = true;
                continue;
            }
            Token::Word(_) | Token::Name(_) | Token::Text(_) | Token::Sign(_) => {}
        }
        begins = false;
    }
    Ok(names)
}

/// The rows of one `INSERT`, up to its end.
fn fill(
    reader: &mut DumpReader<'_>,
    mut names: Vec<String>,
    rows: &mut Vec<BTreeMap<String, String>>,
) -> DumpResult<()> {
    if reader.takes('(')? {
        names.clear();
        loop {
            names.push(reader.name()?);
            if !reader.takes(',')? {
                break;
            }
        }
        reader.expect(')')?;
    }
    if names.is_empty() {
        return Err("its columns are not known: leave out --no-create-info".to_owned());
    }
    if !reader.takes_word("values")? {
        return Err("it is not filled with VALUES".to_owned());
    }
    loop {
        reader.expect('(')?;
        let mut row = BTreeMap::new();
        for (at, name) in names.iter().enumerate() {
            if at > 0 {
                reader.expect(',')?;
            }
            if let Some(value) = reader.value()? {
                row.insert(name.clone(), value);
            }
        }
        reader.expect(')')?;
        rows.push(row);
        if !reader.takes(',')? {
            return Ok(());
        }
    }
}

/// Entry point of the fuzz target `dump`: whatever the bytes, reading ends without a panic.
#[cfg_attr(not(test), expect(dead_code, reason = "called by tests/fuzz, which includes this file"))]
pub(crate) fn fuzz(bytes: &[u8]) {
    if let Ok(text) = std::str::from_utf8(bytes) {
        drop(read(text));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DUMP: &str = r#"--
-- MySQL dump 10.19  Distrib 10.11.6-MariaDB
/*!40101 SET NAMES utf8mb4 */;
DROP TABLE IF EXISTS `config_info`;
CREATE TABLE `config_info` (
  `id` bigint(20) NOT NULL AUTO_INCREMENT COMMENT 'id, or (what)',
  `data_id` varchar(255) NOT NULL,
  `content` longtext,
  `c_desc` varchar(256) DEFAULT NULL,
  PRIMARY KEY (`id`),
  UNIQUE KEY `uk` (`data_id`,`c_desc`)
) ENGINE=InnoDB AUTO_INCREMENT=3 DEFAULT CHARSET=utf8mb3;
LOCK TABLES `config_info` WRITE;
/*!40000 ALTER TABLE `config_info` DISABLE KEYS */;
INSERT INTO `config_info` VALUES (1,'a.yaml','it''s: \"1\"\n-- no remark;\\',NULL),(2,'b','测(',_binary 'x');
UNLOCK TABLES;
insert into `nacos`.`roles` (username, role) values ("ada", 'R'), (0x616461, "S");
"#;

    #[test]
    fn tables_are_read_as_they_are_dumped() {
        let tables = read(DUMP).unwrap();
        let value =
            |table: &str, row: usize, name: &str| tables[table][row].get(name).map(String::as_str);
        let content = "it's: \"1\"\n-- no remark;\\";
        assert_eq!(value("config_info", 0, "content"), Some(content));
        assert_eq!(value("config_info", 0, "c_desc"), None);
        assert_eq!(value("config_info", 1, "content"), Some("测("));
        assert_eq!(value("config_info", 1, "c_desc"), Some("x"));
        assert_eq!(value("roles", 1, "username"), Some("ada"));
        assert_eq!((tables["config_info"].len(), tables["roles"].len()), (2, 2));
    }

    #[test]
    fn what_is_wrong_is_told_with_its_line() {
        for (text, why) in [
            ("insert into t values (1);", "line 1: table t: its columns are not known"),
            (
                "create table t (a int);\ninsert into t values ('x",
                "line 2: table t: it ends within",
            ),
            (
                "create table t (a int);\n\ninsert into t values (1, 2);",
                "line 3: table t: , stands",
            ),
            ("/* x", "line 1: it ends within a comment"),
        ] {
            fuzz(text.as_bytes());
            let told = read(text).unwrap_err();
            assert!(told.starts_with(why), "{text}: {told}");
        }
    }
}
