//! Changes the sections of an `about.toml`, and keeps its comments and its layout.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use toml_edit::{DocumentMut, Item, Value};
use toml_parser::Source;
use toml_parser::lexer::TokenKind;

use crate::client::config_metadata::{FileMetadata, MetadataFile};

/// The names of the fields in the file, in the order of [`FileMetadata::fields`].
const FIELD_NAMES: [&str; 8] =
    ["type", "description", "tags", "app", "use", "effect", "schema", "encryptedDataKey"];

/// Returns `text` with the given sections. Empty metadata removes a section.
///
/// # Errors
/// The text is invalid.
pub(super) fn with_sections(
    text: &str,
    sections: &BTreeMap<String, FileMetadata>,
) -> Result<String> {
    let mut old: MetadataFile = toml::from_str(text)?;
    // The parser would attach the opening comments to the first section, which may be removed.
    let is_comment = |line: &&str| line.trim().is_empty() || line.trim_start().starts_with('#');
    let header_length: usize =
        text.split_inclusive('\n').take_while(is_comment).map(str::len).sum();
    let (header, body) = text.split_at(header_length);
    let mut document: DocumentMut = body.parse()?;
    for (key, metadata) in sections {
        if *metadata == FileMetadata::default() {
            document.remove(key);
            continue;
        }
        let section = document.entry(key).or_insert_with(toml_edit::table).as_table_like_mut();
        let section = section.with_context(|| format!("{key:?} is not a section"))?;
        let old = old.take(key);
        let values = old.fields().into_iter().zip(metadata.fields());
        for (field, ((_, old), (_, new))) in FIELD_NAMES.into_iter().zip(values) {
            match (new, section.get_mut(field).and_then(Item::as_value_mut)) {
                _ if old == new => {}
                (Some(new), Some(value)) => {
                    let decor = value.decor().clone();
                    *value = Value::from(new);
                    *value.decor_mut() = decor;
                }
                (Some(new), None) => drop(section.insert(field, toml_edit::value(new))),
                (None, _) => drop(section.remove(field)),
            }
        }
    }
    let edited = document.to_string();
    let mut result = header.replace("\r\n", "\n");
    for part in [edited.trim_start_matches('\n'), lost_comments(body, &edited).as_str()] {
        if !result.is_empty() && !result.ends_with('\n') {
            result.push('\n');
        }
        result.push_str(part);
    }
    // A value with line breaks must keep them as they are.
    let parse = |text: &str| toml::from_str::<MetadataFile>(text).ok();
    let with_crlf = text.contains("\r\n").then(|| result.replace('\n', "\r\n"));
    Ok(with_crlf.filter(|it| parse(it) == parse(&result)).unwrap_or(result))
}

/// Returns the comments that were removed with their field or section, one per line.
fn lost_comments(old: &str, new: &str) -> String {
    fn comments(text: &str) -> impl Iterator<Item = &str> {
        let tokens = Source::new(text).lex().filter(|it| it.kind() == TokenKind::Comment);
        tokens.filter_map(move |it| text.get(it.span().start()..it.span().end()))
    }
    let mut kept: BTreeMap<&str, usize> = BTreeMap::new();
    comments(new).for_each(|comment| *kept.entry(comment).or_default() += 1);
    let mut lost = String::new();
    for comment in comments(old) {
        match kept.get_mut(comment) {
            Some(count) if *count > 0 => *count -= 1,
            Some(_) | None => lost.extend([comment, "\n"]),
        }
    }
    lost
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: &str = "# Header\n['a/G/gone']\napp = 'x' # of gone\n\n# Above b\n['a/G/b']\n\
                       tags = ['db', 'eu']\napp = 'old' # the owner\n";

    fn sections() -> BTreeMap<String, FileMetadata> {
        let parse = |text: &str| toml::from_str::<FileMetadata>(text).unwrap();
        BTreeMap::from([
            ("a/G/gone".to_owned(), FileMetadata::default()),
            ("a/G/b".to_owned(), parse("tags = 'db,eu'\napp = 'new'")),
            ("a/G/c".to_owned(), parse("type = 'json'")),
        ])
    }

    #[test]
    fn edit_keeps_comments_and_line_endings() {
        let expected = "# Header\n# Above b\n['a/G/b']\ntags = ['db', 'eu']\n\
                        app = \"new\" # the owner\n\n[\"a/G/c\"]\ntype = \"json\"\n# of gone\n";
        assert_eq!(with_sections(OLD, &sections()).unwrap(), expected);
        let crlf = |text: &str| text.replace('\n', "\r\n");
        assert_eq!(with_sections(&crlf(OLD), &sections()).unwrap(), crlf(expected));
    }

    #[test]
    fn every_field_reads_back() {
        let mut metadata = FileMetadata::default();
        for (index, field) in metadata.fields_mut().into_iter().enumerate() {
            *field = Some(format!("{index} # \"a\"\nb\r\n"));
        }
        let sections = BTreeMap::from([("a/G/b".to_owned(), metadata.clone())]);
        for old in ["", "# Only a comment", "'a/G/b' = { app = 'x' }\r\n", "'a/G/b'.app = 'x'", OLD]
        {
            let text = with_sections(old, &sections).unwrap();
            assert_eq!(toml::from_str::<MetadataFile>(&text).unwrap().take("a/G/b"), metadata);
        }
    }
}
