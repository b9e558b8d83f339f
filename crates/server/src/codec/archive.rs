//! Reads and writes Nacos's ZIP export format: one `GROUP/DATA-ID` entry per configuration, and a
//! metadata entry. The metadata is either `.meta.yml` (Nacos 1.x; lines with application names) or
//! `.metadata.yml` (YAML). The HTTP import and the CLI share this reader.

mod entries;
#[cfg(test)]
mod tests;
mod yaml_scalar;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io::{Cursor, Write};

use bytes::Bytes;
use quorate_core::content::ContentType;
use serde::Deserialize;
use thiserror::Error;
use zip::write::SimpleFileOptions;
use zip::{CompressionMethod, DateTime, ZipArchive, ZipWriter};

use self::entries::is_system_file;
pub use self::entries::{ArchiveEntry, find_root, is_metadata, is_system_name, unzip};
use super::text_encoding::{self, Nul};
use super::yaml_cost::{self, YamlOutput};
use crate::codec::excerpt::excerpt;

const OLD_METADATA: &str = ".meta.yml";
const METADATA: &str = ".metadata.yml";
/// The prefix of the ZIP entry comment in which Quorate stores a configuration's tags. Comments are
/// used because Nacos rejects tags in the metadata of some formats, but never reads comments.
const TAGS_COMMENT: &str = "quorate-tags:";
/// The line separators of `.meta.yml`.
const OLD_LINE_ENDS: [char; 3] = ['\r', '\n', '|'];

/// Maximum number of configurations in an archive that is read.
pub const MAX_ENTRIES: usize = 20_000;

/// Maximum number of YAML nodes in `.metadata.yml`. A configuration has up to seven fields.
const MAX_NODES: usize = 16 * MAX_ENTRIES;

/// Maximum memory for parsing `.metadata.yml`.
const METADATA_MEMORY: usize = 64 << 20;

/// Maximum decompressed size of an entry, in bytes: 10 Mi UTF-16 code units encoded as UTF-8.
const MAX_ENTRY_BYTES: usize = 30 * 1024 * 1024;

/// The metadata format of an archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// The Nacos 1.x format, `.meta.yml`. If it cannot represent an application name, the writer
    /// falls back to `.metadata.yml`.
    Old,
    /// The YAML format, `.metadata.yml`.
    New {
        /// Whether `.metadata.yml` includes the tags. They are always stored in the ZIP entry
        /// comments too.
        with_tags: bool,
    },
}

/// A configuration in an archive. The reader checks only that the content is UTF-8.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ArchiveItem {
    pub group: String,
    pub data_id: String,
    pub content: Bytes,
    /// The declared content type, or the one that the extension implies.
    pub kind: String,
    pub app: Option<String>,
    pub tags: Option<String>,
    pub description: String,
    pub encrypted_data_key: String,
}

/// An entry that is not imported.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Unrecognized {
    /// A file that the metadata does not list.
    NotInMetadata(String),
    /// A file that the metadata lists but the archive lacks.
    NotInFile(String),
    /// A file whose name is not `GROUP/DATA-ID`.
    Name(String),
    /// A file that an operating system added, such as `.DS_Store`.
    SystemFile(String),
}

impl fmt::Display for Unrecognized {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotInMetadata(name) => write!(f, "{name}: not listed in {METADATA}"),
            Self::NotInFile(name) => write!(f, "{name}: listed in {METADATA}, but missing"),
            Self::Name(name) => write!(f, "{name}: expected an entry named GROUP/DATA-ID"),
            Self::SystemFile(name) => write!(f, "{name}: added by the operating system"),
        }
    }
}

/// The contents of an archive.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Archive {
    pub items: Vec<ArchiveItem>,
    pub unrecognized: Vec<Unrecognized>,
    /// The top-level directory that contains all entries, if there is one.
    pub root: Option<String>,
    /// Whether the content types come from the metadata rather than from extensions.
    pub declares_types: bool,
}

impl Archive {
    /// Explains why reading `bytes` produced no configurations.
    pub fn explain_empty(&self, bytes: &[u8]) -> String {
        match self.unrecognized.first() {
            Some(entry) => format!("the archive contains no configurations ({entry})"),
            None if ZipArchive::new(Cursor::new(bytes)).is_ok() => {
                "the archive is empty".to_owned()
            }
            None if has_signature(bytes) => "the ZIP archive is truncated or corrupt".to_owned(),
            None => "the file is not a ZIP archive".to_owned(),
        }
    }
}

/// Why an archive cannot be read or written.
#[derive(Debug, Error)]
pub enum ArchiveError {
    #[error("the archive's metadata is malformed: {0}")]
    Metadata(String),
    #[error("cannot read the archive: {0}")]
    Unreadable(String),
    #[error("the archive is too large: {0}")]
    TooLarge(String),
    /// Configurations from different namespaces have the same group and data ID.
    #[error("two configurations are named {0}; export one namespace at a time")]
    Twice(String),
    #[error("cannot write the archive: {0}")]
    Write(#[from] zip::result::ZipError),
}

impl ArchiveError {
    fn too_many_entries() -> Self {
        Self::TooLarge(format!("it has more than {MAX_ENTRIES} entries; split it"))
    }
}

/// Returns whether the bytes start like a ZIP archive.
pub fn has_signature(bytes: &[u8]) -> bool {
    bytes.starts_with(b"PK\x03\x04") || bytes.starts_with(b"PK\x05\x06")
}

/// Reads an archive. As in Nacos, bytes that are not a ZIP archive give an empty result. `reserve` is
/// called with the size of each decompressed chunk, and returns whether it may be kept in memory.
///
/// # Errors
/// Returns [`ArchiveError`] if the archive is malformed or too large.
pub fn read(bytes: &[u8], reserve: &mut dyn FnMut(usize) -> bool) -> Result<Archive, ArchiveError> {
    read_files(unzip(bytes, reserve)?)
}

/// Reads the files of an export, from an archive or a directory.
///
/// # Errors
/// The metadata or a configuration is malformed, or there are too many files.
pub fn read_files(files: Vec<ArchiveEntry>) -> Result<Archive, ArchiveError> {
    let root = find_root(&files);
    let (system_files, mut files): (Vec<_>, Vec<_>) = files.into_iter().partition(is_system_file);
    let mut tags = BTreeMap::new();
    for file in &mut files {
        file.name = file.name.split_off(root.as_ref().map_or(0, String::len));
        tags.extend(file.tags.take().map(|tags| (file.name.clone(), tags)));
    }
    let position = |name: &&str| files.iter().position(|entry| entry.name == *name);
    let metadata = [METADATA, OLD_METADATA].iter().find_map(position).map(|at| files.remove(at));
    if files.len() > MAX_ENTRIES {
        return Err(ArchiveError::too_many_entries());
    }
    let ArchiveEntry { name, content, .. } = metadata.unwrap_or_default();
    // In the metadata, a byte order mark selects the encoding. A configuration keeps it, as in Nacos.
    let text = text_encoding::decode(&content, encoding_rs::UTF_8, Nul::Allowed)
        .map_err(|_| ArchiveError::Metadata(format!("{name} is not UTF-8")))?;
    let mut archive =
        if name == METADATA { read_new(files, &text)? } else { read_old(files, &text)? };
    for item in archive.items.iter_mut().filter(|item| item.tags.is_none()) {
        item.tags = tags.remove(&format!("{}/{}", item.group, item.data_id));
    }
    archive
        .unrecognized
        .extend(system_files.into_iter().map(|it| Unrecognized::SystemFile(it.name)));
    Ok(Archive { root, ..archive })
}

fn require_text(name: &str, content: Vec<u8>) -> Result<String, ArchiveError> {
    String::from_utf8(content)
        .map_err(|_| ArchiveError::Unreadable(format!("{name} is not UTF-8; convert it")))
}

/// Reads the files of an archive that has `.meta.yml` or no metadata.
fn read_old(files: Vec<ArchiveEntry>, metadata: &str) -> Result<Archive, ArchiveError> {
    let mut apps = BTreeMap::new();
    for line in metadata.split(OLD_LINE_ENDS).filter(|line| !line.is_empty()) {
        let Some((key, app)) = line.split_once('=').filter(|(_, app)| !app.contains('=')) else {
            let reason = format!("expected KEY=APPLICATION, but found {:?}", excerpt(&line));
            return Err(ArchiveError::Metadata(reason));
        };
        if apps.insert(key, app).is_some_and(|other| other != app) {
            return Err(ArchiveError::Metadata(format!("{key} has two different values")));
        }
        if apps.len() > MAX_NODES {
            return Err(ArchiveError::too_many_entries());
        }
    }
    let mut archive = Archive::default();
    for ArchiveEntry { name, content, .. } in files {
        // Only `.metadata.yml` can show that a file with such a name is a configuration.
        if name.split('/').any(is_system_name) {
            archive.unrecognized.push(Unrecognized::SystemFile(name));
            continue;
        }
        let parts: Vec<&str> = name.split('/').collect();
        let [group, data_id] = parts.as_slice() else {
            archive.unrecognized.push(Unrecognized::Name(name));
            continue;
        };
        archive.items.push(ArchiveItem {
            group: (*group).to_owned(),
            data_id: (*data_id).to_owned(),
            content: require_text(&name, content)?.into(),
            kind: ContentType::from_extension(data_id).as_str().to_owned(),
            app: apps.remove(old_key(group, data_id).as_str()).map(str::to_owned),
            ..ArchiveItem::default()
        });
    }
    Ok(archive)
}

/// Returns the key of a configuration in `.meta.yml`.
fn old_key(group: &str, data_id: &str) -> String {
    let data_id = match data_id.rsplit_once('.') {
        Some((stem, extension)) => format!("{stem}~{extension}"),
        None => data_id.to_owned(),
    };
    format!("{group}.{data_id}.app")
}

/// One configuration in `.metadata.yml`.
#[derive(PartialEq, Deserialize)]
#[serde(rename_all = "camelCase")]
struct MetadataRow {
    data_id: Option<String>,
    group: Option<String>,
    r#type: Option<String>,
    app_name: Option<String>,
    config_tags: Option<String>,
    desc: Option<String>,
    encrypted_data_key: Option<String>,
}

/// Reads the files of an archive that has `.metadata.yml`.
fn read_new(files: Vec<ArchiveEntry>, metadata: &str) -> Result<Archive, ArchiveError> {
    yaml_cost::check(metadata, YamlOutput::Tree, METADATA_MEMORY)
        .map_err(|limit| ArchiveError::Metadata(limit.to_string()))?;
    let options = serde_saphyr::options! {
        budget: serde_saphyr::budget! {
            max_nodes: MAX_NODES,
            max_events: 2 * MAX_NODES,
            // The items outlive this call, so aliases may add little to the reserved memory.
            max_total_scalar_bytes: 4 * metadata.len() + (64 << 10),
        },
    };
    let budget = options.budget.clone().unwrap_or_default();
    let describe = |error: serde_saphyr::Error| {
        super::yaml_limits::exceeded_limit(&error, &budget)
            .unwrap_or_else(|| error.without_snippet().to_string())
    };
    // As in Nacos, the top-level key can have any name.
    let document: BTreeMap<String, Vec<MetadataRow>> =
        serde_saphyr::from_str_with_options(metadata, options)
            .map_err(|error| ArchiveError::Metadata(describe(error)))?;
    let rows = document.into_values().next().filter(|rows| !rows.is_empty());
    let rows =
        rows.ok_or_else(|| ArchiveError::Metadata("it lists no configurations".to_owned()))?;
    let mut contents: BTreeMap<_, _> = files.into_iter().map(|it| (it.name, it.content)).collect();
    let mut seen = BTreeMap::new();
    let mut archive = Archive { declares_types: true, ..Archive::default() };
    for (number, row) in (1..).zip(&rows) {
        let non_blank = |text: &Option<String>| text.clone().filter(|text| !text.trim().is_empty());
        let required = |field: &str, text| {
            non_blank(text)
                .ok_or_else(|| ArchiveError::Metadata(format!("item {number} has no {field}")))
        };
        let data_id = required("dataId", &row.data_id)?;
        let group = required("group", &row.group)?;
        let kind = required("type", &row.r#type)?;
        let name = format!("{group}/{data_id}");
        match seen.insert(name.clone(), row) {
            None => {}
            Some(first) if first == row => continue,
            Some(_) => {
                let reason = format!("{name} is listed twice with different values");
                return Err(ArchiveError::Metadata(reason));
            }
        }
        let Some(content) = contents.remove(&name) else {
            archive.unrecognized.push(Unrecognized::NotInFile(name));
            continue;
        };
        archive.items.push(ArchiveItem {
            group,
            data_id,
            content: require_text(&name, content)?.into(),
            kind,
            app: row.app_name.clone(),
            tags: non_blank(&row.config_tags),
            description: non_blank(&row.desc).unwrap_or_default(),
            encrypted_data_key: non_blank(&row.encrypted_data_key).unwrap_or_default(),
        });
    }
    archive.unrecognized.extend(contents.into_keys().map(Unrecognized::NotInMetadata));
    Ok(archive)
}

/// Writes an archive, with the metadata last. To cancel, the caller ends the iterator early.
///
/// # Errors
/// Returns [`ArchiveError::Twice`] if two items have the same name, or [`ArchiveError::Write`].
pub fn write(
    items: impl IntoIterator<Item = ArchiveItem>,
    format: Format,
    modified: DateTime,
) -> Result<Vec<u8>, ArchiveError> {
    let mut zip = ZipWriter::new_stream(Vec::new());
    let options = SimpleFileOptions::default()
        .compression_method(CompressionMethod::Deflated)
        .last_modified_time(modified);
    let mut put = |name: &str, content: &[u8], tags: Option<&str>| -> Result<(), ArchiveError> {
        let mut options = options.into_full_options();
        if let Some(tags) = tags.filter(|tags| !tags.trim().is_empty()) {
            options = options.with_file_comment(format!("{TAGS_COMMENT}{tags}"));
        }
        zip.start_file(name, options)?;
        zip.write_all(content).map_err(zip::result::ZipError::from)?;
        Ok(())
    };
    let mut names = BTreeSet::new();
    let mut old_keys = BTreeSet::new();
    let with_tags = format == Format::New { with_tags: true };
    let mut lines = (format == Format::Old).then(String::new);
    let mut metadata = String::new();
    for item in items {
        let name = format!("{}/{}", item.group, item.data_id);
        if let Some(twice) = names.replace(name.clone()) {
            return Err(ArchiveError::Twice(twice));
        }
        put(&name, &item.content, item.tags.as_deref())?;
        // Two configurations can have the same key in `.meta.yml`, such as group `a.b` with data ID
        // `c.d` and group `a` with `b.c.d`. In that case, write `.metadata.yml` instead.
        let is_unique = old_keys.insert(old_key(&item.group, &item.data_id));
        lines = lines.filter(|_| is_unique).and_then(|lines| Some(lines + &old_line(&item)?));
        let tags = item.tags.filter(|_| with_tags);
        append_metadata(&ArchiveItem { tags, ..item }, &mut metadata);
    }
    match lines {
        Some(lines) if lines.is_empty() => {}
        Some(lines) => put(OLD_METADATA, lines.as_bytes(), None)?,
        None if metadata.is_empty() => put(METADATA, b"metadata: []\n", None)?,
        None => put(METADATA, format!("metadata:\n{metadata}").as_bytes(), None)?,
    }
    Ok(zip.finish()?.into_inner())
}

/// Returns the `.meta.yml` line of an item, or `None` if the application name would need quoting.
fn old_line(item: &ArchiveItem) -> Option<String> {
    let Some(app) = item.app.as_deref().filter(|app| !app.trim().is_empty()) else {
        return Some(String::new());
    };
    let name = old_key(&item.group, &item.data_id);
    (!app.contains(OLD_LINE_ENDS) && !app.contains('=')).then(|| format!("{name}={app}\r\n"))
}

/// Appends the `.metadata.yml` element of an item.
fn append_metadata(item: &ArchiveItem, into: &mut String) {
    let ArchiveItem {
        group,
        data_id,
        content: _,
        kind,
        app,
        tags,
        description,
        encrypted_data_key,
    } = item;
    let app = app.as_deref().unwrap_or_default();
    let tags = tags.as_deref().unwrap_or_default();
    // Like Nacos, sort the fields by name and omit empty ones, except for the application.
    let fields = [
        ("configTags", tags),
        ("dataId", data_id),
        ("desc", description),
        ("encryptedDataKey", encrypted_data_key),
        ("group", group),
        ("type", kind),
    ];
    into.extend(["- appName: ", yaml_scalar::to_yaml(app).as_ref(), "\n"]);
    for (name, value) in fields.into_iter().filter(|(_, value)| !value.is_empty()) {
        into.extend(["  ", name, ": ", yaml_scalar::to_yaml(value).as_ref(), "\n"]);
    }
}

/// Entry point of the fuzz target `archive`. Reading any bytes as an archive or as metadata never
/// panics and stays within the memory limit.
pub fn fuzz(bytes: &[u8]) {
    const LIMIT: usize = 1 << 20;
    let mut reserved_bytes = 0;
    let mut reserve = |more: usize| {
        reserved_bytes += more;
        reserved_bytes <= LIMIT
    };
    if let Ok(archive) = read(bytes, &mut reserve) {
        let bytes: usize = archive.items.iter().map(|item| item.content.len()).sum();
        assert!(bytes <= LIMIT, "the reader exceeded its memory limit");
    }
    if let Ok(text) = std::str::from_utf8(bytes) {
        drop(read_new(
            vec![ArchiveEntry { name: "G/a".to_owned(), ..ArchiveEntry::default() }],
            text,
        ));
        drop(read_old(Vec::new(), text));
    }
}
