//! Reads a file that another system exported: a Nacos ZIP archive, the keys and values of Apollo,
//! Consul or etcd, or a Java properties file.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use quorate::api::params::is_longer;
use quorate::codec::archive;
use quorate::codec::json_export::{self, ExportSource, JsonEntry, JsonExportError};
use quorate::codec::shell;
use quorate::codec::{base64, properties};

use super::directory::Folder;
use super::input::{InputConfig, TransferInput};
use crate::client::config_metadata::{FileMetadata, content_type_for};
use crate::client::resource_name::{DEFAULT_GROUP, DEFAULT_NAMESPACE, ResourceName};
use crate::terminal::text_file;

/// Maximum size of an export file, in bytes.
pub(super) const MAX_FILE_BYTES: u64 = 128 << 20;
/// Maximum number of entries in a key-value export.
const MAX_KEYS: usize = 200_000;
/// The server's limit for a description, in UTF-16 code units.
const MAX_DESCRIPTION_UNITS: usize = 128;

/// Supplies the parts of a configuration's name that the input does not contain.
#[derive(Debug, Clone, Default)]
pub(crate) struct DefaultNames {
    /// Only keys below this path are imported, with the path removed from their names. Empty
    /// selects all keys.
    pub(crate) prefix: String,
    /// The group for keys without a `/`, and for the files of a flat directory.
    pub(crate) group: Option<String>,
}

impl DefaultNames {
    pub(super) fn group(&self) -> &str {
        self.group.as_deref().unwrap_or(DEFAULT_GROUP)
    }
}

/// The format of an export file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum FileFormat {
    Zip,
    Apollo,
    Consul,
    Etcd,
    Properties,
}

/// An export file and the options for reading it.
pub(super) struct ExportFile<'a> {
    pub(super) path: &'a Path,
    /// `None` detects the format.
    pub(super) format: Option<FileFormat>,
    pub(super) encoding: Option<&'a str>,
    pub(super) namespace: Option<&'a str>,
    pub(super) names: &'a DefaultNames,
}

/// A key of another system and its value.
struct ExportedPair {
    key: String,
    /// The position in the file, such as `line 3`.
    position: String,
    /// `None` if the value does not decode to text.
    value: Option<String>,
    description: Option<String>,
}

impl ExportFile<'_> {
    /// Reads the file. Problems with single entries are collected in [`TransferInput::invalid`].
    ///
    /// # Errors
    /// Fails if the file is unreadable, too large, malformed or not an export.
    pub(super) fn read(&self) -> Result<TransferInput> {
        let input = read_bytes(self.path).and_then(|bytes| self.parse(&bytes));
        input.with_context(|| format!("cannot import {}", self.path.display()))
    }

    fn parse(&self, bytes: &[u8]) -> Result<TransferInput> {
        let is_zip = archive::has_signature(bytes) || has_extension(self.path, "zip");
        if self.format.map_or(is_zip, |format| format == FileFormat::Zip) {
            ensure!(self.names.prefix.is_empty(), "--prefix does not apply to a ZIP archive");
            let Self { path, encoding, namespace, names, .. } = *self;
            return Folder { path, encoding, namespace, group: names.group.as_deref() }
                .read_archive(bytes);
        }
        let text = text_file::decode(bytes, self.encoding)?;
        ensure!(!text.trim().is_empty(), "the file is empty");
        // Check the content before the file extension, because Apollo names its JSON exports
        // *.properties or *.yaml.
        let is_json = text.trim_start().starts_with(['[', '{']) || has_extension(self.path, "json");
        let (description, pairs) = match self.format {
            Some(FileFormat::Apollo) => self.json_pairs(&text, Some(ExportSource::Apollo))?,
            Some(FileFormat::Consul) => self.json_pairs(&text, Some(ExportSource::Consul))?,
            Some(FileFormat::Etcd) => self.json_pairs(&text, Some(ExportSource::Etcd))?,
            None if is_json => self.json_pairs(&text, None)?,
            None | Some(FileFormat::Properties | FileFormat::Zip) => {
                ("Java properties", self.property_pairs(&text)?)
            }
        };
        ensure!(
            pairs.len() <= MAX_KEYS,
            "the file has more than {MAX_KEYS} entries; split it into smaller files"
        );
        let mut input = self.convert(pairs)?;
        if self.format.is_none() {
            let path = self.path.display();
            let note = format!("reading {path} as {description}, one configuration per key");
            input.notes.insert(0, note);
        }
        Ok(input)
    }

    fn file_name(&self) -> String {
        self.path.file_name().unwrap_or_default().to_string_lossy().into_owned()
    }

    fn publish_hint(&self) -> String {
        let name = shell::quote(&self.file_name());
        let path = shell::quote(&self.path.to_string_lossy());
        if has_extension(self.path, "sql") {
            return format!(
                "For a Nacos database dump, run `quorate migrate copy --tables {path}`"
            );
        }
        format!(
            "To store the file as one configuration, run `quorate config publish {name} {path}`"
        )
    }

    fn json_pairs(
        &self,
        text: &str,
        store: Option<ExportSource>,
    ) -> Result<(&'static str, Vec<ExportedPair>)> {
        let (mut store, mut entries) =
            json_export::parse(text, store).map_err(|error| match error {
                JsonExportError::Malformed(_) | JsonExportError::UnknownObject
                    if store.is_none() =>
                {
                    anyhow!("{error}. {}", self.publish_hint())
                }
                JsonExportError::Malformed(_)
                | JsonExportError::UnknownObject
                | JsonExportError::Ambiguous
                | JsonExportError::Truncated => error.into(),
            })?;
        if self.format.is_none() && store == ExportSource::Apollo && looks_encoded(&entries) {
            // A hand-written Consul file without `flags` is detected as Apollo. Read it as Consul
            // if every key is a path, which Apollo's keys are not.
            ensure!(
                entries.iter().all(|entry| entry.key.contains('/')),
                "cannot detect the format, because every value is also valid Base64; pass --format \
                 consul to decode the values, or --format apollo to keep them"
            );
            store = ExportSource::Consul;
        }
        if let (ExportSource::Apollo, [entry]) = (store, entries.as_mut_slice())
            && entry.key == "content"
            && let Some(name) = apollo_file_namespace(&self.file_name())
        {
            name.clone_into(&mut entry.key);
        }
        let mut pairs = Vec::new();
        for (number, entry) in (1..).zip(entries) {
            let value = entry.value.unwrap_or_default();
            let key = match store {
                ExportSource::Apollo | ExportSource::Consul => entry.key,
                ExportSource::Etcd => base64_text(&entry.key).with_context(|| {
                    format!("the key of entry {number} is not Base64-encoded UTF-8 text")
                })?,
            };
            // Skip entries that hold no data: Apollo's comment lines and blank lines, which have no
            // key, and the directories of Consul and etcd, whose keys end in a slash.
            if value.is_empty() && (key.is_empty() || key.ends_with('/')) {
                continue;
            }
            pairs.push(ExportedPair {
                key,
                position: format!("entry {number}"),
                value: if store == ExportSource::Apollo {
                    Some(value)
                } else {
                    base64_text(&value)
                },
                description: entry.comment.filter(|comment| !comment.trim().is_empty()),
            });
        }
        let description = match store {
            ExportSource::Apollo => "an Apollo export",
            ExportSource::Consul => "a Consul export",
            ExportSource::Etcd => "an etcd export",
        };
        Ok((description, pairs))
    }

    /// Parses the text as Java properties. Almost any text is valid in that format, so unless
    /// `--format` or the extension selects it, only plain `key=value` lines are accepted.
    fn property_pairs(&self, text: &str) -> Result<Vec<ExportedPair>> {
        let is_declared = self.format.is_some() || has_extension(self.path, "properties");
        let file_type = content_type_for(&self.file_name());
        ensure!(
            is_declared || file_type == "text",
            "this {} file is not a supported export. {}",
            file_type.to_uppercase(),
            self.publish_hint()
        );
        let mut pairs = Vec::new();
        for property in properties::parse(text).take(MAX_KEYS + 1) {
            let property = property?;
            // Quotes and trailing comments are part of the value in a properties file, but not in
            // .env and .ini files. Reject them unless the format is declared.
            let is_ambiguous =
                property.value.starts_with(['"', '\'']) || property.value.contains(" #");
            ensure!(
                is_declared || property.is_plain && !is_ambiguous,
                "cannot detect the format: line {} is not a key=value line without backslashes, \
                 quotes or comments. {}. To read it as Java properties, pass --format properties. \
                 To export from etcd, use `etcdctl get -w json`",
                property.line,
                self.publish_hint()
            );
            pairs.push(ExportedPair {
                key: property.key,
                position: format!("line {}", property.line),
                value: Some(property.value),
                description: None,
            });
        }
        Ok(pairs)
    }

    /// Returns the name for a key, or `None` if the key is outside the prefix. The part before the
    /// first slash is the group. Later slashes become dots, because data IDs cannot contain slashes.
    fn name(&self, key: &str) -> Option<ResourceName> {
        let prefix = self.names.prefix.trim_matches('/');
        let rest = key.trim_start_matches('/').strip_prefix(prefix)?;
        if !prefix.is_empty() && !rest.is_empty() && !rest.starts_with('/') {
            return None;
        }
        let rest = rest.trim_start_matches('/');
        let (group, data_id) = rest.split_once('/').unwrap_or((self.names.group(), rest));
        Some(ResourceName::new(
            self.namespace.unwrap_or(DEFAULT_NAMESPACE),
            group,
            &data_id.replace('/', "."),
        ))
    }

    fn convert(&self, pairs: Vec<ExportedPair>) -> Result<TransferInput> {
        let mut input = TransferInput::exported(self.namespace.unwrap_or(DEFAULT_NAMESPACE));
        let mut by_name: BTreeMap<ResourceName, Vec<ExportedPair>> = BTreeMap::new();
        let mut unselected = 0;
        for pair in pairs {
            match self.name(&pair.key) {
                Some(name) => by_name.entry(name).or_default().push(pair),
                None => unselected += 1,
            }
        }
        let prefix = &self.names.prefix;
        match (by_name.is_empty(), unselected) {
            (true, 0) => bail!("the file contains no keys"),
            (true, _) => bail!("no key is below the prefix {prefix:?}; check --prefix"),
            (false, 0) => {}
            (false, _) => {
                input.notes.push(format!("keys outside {prefix:?} ignored: {unselected}"))
            }
        }
        for (name, mut pairs) in by_name {
            pairs.dedup_by(|a, b| a.key == b.key && a.value == b.value);
            match <[ExportedPair; 1]>::try_from(pairs) {
                Ok([pair]) => add(&mut input, name, pair),
                Err(pairs) => input.invalid.push(conflict(&name, &pairs)),
            }
        }
        Ok(input)
    }
}

impl ExportedPair {
    fn source(&self) -> String {
        format!("key {:?} ({})", self.key, self.position)
    }
}

fn add(input: &mut TransferInput, name: ResourceName, pair: ExportedPair) {
    let source = pair.source();
    let Some(content) = pair.value else {
        input.invalid.push(format!("{source}: the value is not Base64-encoded UTF-8 text"));
        return;
    };
    let mut description = pair.description;
    if description.take_if(|text| is_longer(text, MAX_DESCRIPTION_UNITS)).is_some() {
        input.notes.push(format!(
            "{source}: comment not imported, because descriptions are limited to \
             {MAX_DESCRIPTION_UNITS} characters"
        ));
    }
    let metadata = FileMetadata { description, ..FileMetadata::default() };
    input.configs.insert(name, InputConfig { content, metadata, source });
}

/// Returns the error message for several entries of an export that map to the same configuration.
fn conflict(name: &ResourceName, pairs: &[ExportedPair]) -> String {
    const MAX_LISTED: usize = 10;
    let mut sources: Vec<_> = pairs.iter().take(MAX_LISTED).map(ExportedPair::source).collect();
    if pairs.len() > MAX_LISTED {
        sources.push(format!("{} more", pairs.len() - MAX_LISTED));
    }
    let sources = sources.join(", ");
    if pairs.iter().zip(pairs.iter().skip(1)).all(|(a, b)| a.key == b.key) {
        format!("{sources}: the key is repeated with different values; keep only one")
    } else {
        format!("{sources}: these keys map to the same configuration, {name}; rename one")
    }
}

/// For an Apollo namespace that holds a whole file, such as a YAML document, returns the namespace
/// name from the export's file name, `[APP+CLUSTER+]NAMESPACE.EXTENSION`. Apollo stores the text of
/// such a file under the key `content`.
fn apollo_file_namespace(file_name: &str) -> Option<&str> {
    let name = file_name.rsplit('+').next()?;
    let (_, extension) = name.rsplit_once('.')?;
    matches!(extension, "json" | "txt" | "xml" | "yaml" | "yml").then_some(name)
}

/// Decodes Base64. Unlike [`base64::decode`], rejects text with leftover bits, such as a plain word.
fn base64_text(encoded: &str) -> Option<String> {
    let bytes = base64::decode(encoded)?;
    let is_canonical =
        base64::encode(&bytes).trim_end_matches('=') == encoded.trim().trim_end_matches('=');
    String::from_utf8(bytes).ok().filter(|_| is_canonical)
}

pub(super) fn has_extension(path: &Path, extension: &str) -> bool {
    path.extension().is_some_and(|actual| actual.eq_ignore_ascii_case(extension))
}

fn read_bytes(path: &Path) -> Result<Vec<u8>> {
    let limit = format!(
        "the limit is {MAX_FILE_BYTES} bytes ({} MiB); export in smaller parts",
        MAX_FILE_BYTES >> 20
    );
    let file = File::open(path)?;
    let size = file.metadata()?.len();
    ensure!(size <= MAX_FILE_BYTES, "the file has {size} bytes, but {limit}");
    // Limit the read itself, because a pipe has no size to check beforehand.
    let mut bytes = Vec::new();
    let size = file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)?;
    ensure!(size as u64 <= MAX_FILE_BYTES, "the input is too large: {limit}");
    Ok(bytes)
}

/// Returns whether the entries have no Apollo comments and every value is Base64-encoded text.
fn looks_encoded(entries: &[JsonEntry]) -> bool {
    let is_text = |text: String| text.chars().all(|c| !c.is_control() || c.is_ascii_whitespace());
    let values = entries.iter().filter_map(|entry| entry.value.as_deref());
    let mut values = values.filter(|value| !value.is_empty()).peekable();
    entries.iter().all(|entry| entry.comment.is_none())
        && values.peek().is_some()
        && values.all(|value| base64_text(value).is_some_and(is_text))
}
