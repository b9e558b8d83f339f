//! Parser for the JSON exports of Apollo, Consul and etcd. The caller decodes Base64.

use serde::Deserialize;
use serde::de::IgnoredAny;
use thiserror::Error;

/// The system that wrote an export.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExportSource {
    /// An array of items with plain keys and values.
    Apollo,
    /// An array of entries with plain keys and Base64 values.
    Consul,
    /// An object whose `kvs` array has Base64 keys and values.
    Etcd,
}

/// One entry, as the export encodes it. The aliases are the field names of Consul's HTTP API.
#[derive(Debug, Deserialize)]
pub struct JsonEntry {
    #[serde(alias = "Key")]
    pub key: String,
    #[serde(alias = "Value")]
    pub value: Option<String>,
    /// Apollo's description of the item.
    pub comment: Option<String>,
    /// Used only to detect the format: Consul writes this field for every entry, and Apollo never
    /// does.
    #[serde(alias = "Flags")]
    flags: Option<IgnoredAny>,
}

#[derive(Deserialize)]
struct EtcdResponse {
    header: Option<IgnoredAny>,
    /// The keys and values. etcd omits the field if no key matched.
    kvs: Option<Vec<JsonEntry>>,
    /// Whether `etcdctl get --limit` cut off the result.
    #[serde(default)]
    more: bool,
}

/// Why a file is not a usable JSON export.
#[derive(Debug, Error)]
pub enum JsonExportError {
    #[error("not a valid Apollo, Consul or etcd export: {0}")]
    Malformed(#[from] serde_json::Error),
    #[error("not an Apollo, Consul or etcd export: expected an array, or an object with \"kvs\"")]
    UnknownObject,
    #[error(
        "cannot detect the format, because only some entries have Consul's \"flags\" field; \
         pass --format consul or --format apollo"
    )]
    Ambiguous,
    #[error("the etcd export is incomplete (\"more\": true); export again without --limit")]
    Truncated,
}

/// Parses an export. `store` is the system that wrote it, which is detected if it is `None`.
///
/// # Errors
/// Returns [`JsonExportError`] if the text is not a complete export of a known kind.
pub fn parse(
    text: &str,
    store: Option<ExportSource>,
) -> Result<(ExportSource, Vec<JsonEntry>), JsonExportError> {
    if store.map_or(text.trim_start().starts_with('{'), |store| store == ExportSource::Etcd) {
        let EtcdResponse { header, kvs, more } = serde_json::from_str(text)?;
        if header.is_none() && kvs.is_none() {
            return Err(JsonExportError::UnknownObject);
        }
        if more {
            return Err(JsonExportError::Truncated);
        }
        return Ok((ExportSource::Etcd, kvs.unwrap_or_default()));
    }
    let entries: Vec<JsonEntry> = serde_json::from_str(text)?;
    let with_flags = entries.iter().filter(|entry| entry.flags.is_some()).count();
    let store = match store {
        Some(store) => store,
        None if with_flags == 0 => ExportSource::Apollo,
        None if with_flags == entries.len() => ExportSource::Consul,
        None => return Err(JsonExportError::Ambiguous),
    };
    Ok((store, entries))
}

/// Entry point of the fuzz target `json_export`. Parsing never panics, and specifying the detected
/// format gives the same entries.
pub fn fuzz(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    if let Ok((store, entries)) = parse(&text, None) {
        let again = parse(&text, Some(store));
        assert!(again.is_ok_and(|(_, again)| again.len() == entries.len()));
    }
}
