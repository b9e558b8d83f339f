//! The catalog that the MCP Registry API publishes: the enabled MCP servers of the namespaces that
//! an operator has named, in the official `server.json` format. It has no caller to authorize.
//!
//! - [`name`]: the catalog's server names.
//! - [`entry`]: converts one version.
//! - [`input`]: headers, arguments and environment variables, without their secrets.

mod entry;
mod input;
mod name;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Bound;

use quorate_core::key::NamespaceId;
use serde_json::Value;
use serde_json::value::RawValue;

use self::entry::CatalogEntry;
pub use self::entry::invalid_parts;
use super::error::AiError;
use super::mcp::model::{LATEST, McpIndex};
use super::mcp::query;
use super::registry::AiRegistry;
use crate::auth::{AiName, Allowed, Read};
use crate::domain::operation::scan_cancellation::Cancellation;

/// Size at which a page ends, in bytes.
const MAX_PAGE_BYTES: usize = 4 << 20;
/// Maximum number of versions that are read for one page, including those that a filter excludes.
const MAX_READ_VERSIONS: usize = 1000;

/// Why the catalog cannot respond.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CatalogError {
    #[error("server {0:?} not found")]
    NoServer(String),
    #[error("version {version:?} of server {name:?} not found")]
    NoVersion { name: String, version: String },
    #[error("invalid cursor: pass the nextCursor of the previous page, or start again without it")]
    InvalidCursor,
    #[error("a stored document of server {0:?} is malformed; publish the server again")]
    Malformed(String),
}

/// The last version of a page. It is a key rather than an offset, so that a change to other servers
/// neither repeats nor skips an entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct McpCatalogCursor {
    name: String,
    version: String,
}

impl McpCatalogCursor {
    /// Parses `NAME:VERSION`. A catalog name has no colon.
    ///
    /// # Errors
    /// [`CatalogError::InvalidCursor`].
    pub(crate) fn parse(text: &str) -> Result<Self, CatalogError> {
        let parts = text.split_once(':').filter(|(name, _)| name::is_valid(name));
        let (name, version) = parts.ok_or(CatalogError::InvalidCursor)?;
        Ok(Self { name: name.to_owned(), version: version.to_owned() })
    }
}

/// The position, size and filters of a page.
#[derive(Debug)]
pub(crate) struct CatalogQuery {
    pub(crate) cursor: Option<McpCatalogCursor>,
    pub(crate) limit: usize,
    /// A lowercase substring of the name.
    pub(crate) search: String,
    pub(crate) updated_since_ms: Option<i64>,
    /// An exact version, or `latest`.
    pub(crate) version: Option<String>,
    pub(crate) includes_deleted: bool,
}

impl CatalogQuery {
    fn selects(&self, entry: &CatalogEntry) -> bool {
        let updated_ms = i64::try_from(entry.updated_ms).unwrap_or(i64::MAX);
        (self.includes_deleted || !entry.is_deleted)
            && self.updated_since_ms.is_none_or(|since| updated_ms >= since)
    }
}

/// One page of entries.
#[derive(Debug, Default)]
pub(crate) struct McpCatalogPage {
    pub(crate) entries: Vec<Box<RawValue>>,
    /// `None` on the last page.
    pub(crate) next_cursor: Option<String>,
}

/// A server in the catalog.
struct CatalogServer {
    source: Allowed<Read, AiName>,
    /// The other servers with the same catalog name, which are not published.
    shadowed: Vec<AiName>,
}

/// One version of a server in the catalog.
struct CatalogVersion<'a> {
    name: &'a str,
    server: &'a CatalogServer,
    version: String,
}

/// The published servers, by catalog name.
pub(crate) struct McpCatalog<'a> {
    ai: &'a AiRegistry,
    servers: BTreeMap<String, CatalogServer>,
}

impl<'a> McpCatalog<'a> {
    /// Collects the server names of `namespaces`. It reads no document.
    pub(crate) fn new(
        ai: &'a AiRegistry,
        namespaces: impl Iterator<Item = &'a NamespaceId>,
    ) -> Self {
        let mut sources: Vec<AiName> =
            namespaces.flat_map(|namespace| query::names(ai, namespace)).collect();
        // Names without a slash come first, so that `prod/weather` in any namespace cannot displace
        // `weather` in the namespace `prod`. The sort is stable.
        sources.sort_by_key(|source| source.name().contains('/'));
        let mut servers = BTreeMap::<String, CatalogServer>::new();
        for source in sources {
            let name = name::catalog_name(source.namespace().as_str(), source.name());
            if let Some(server) = servers.get_mut(&name) {
                server.shadowed.push(source);
            } else {
                let source = Allowed::unchecked(source);
                servers.insert(name, CatalogServer { source, shadowed: Vec::new() });
            }
        }
        Self { ai, servers }
    }

    /// Lists versions in the byte order of their names and versions.
    pub(crate) fn list(&self, query: &CatalogQuery, cancellation: &Cancellation) -> McpCatalogPage {
        let cursor = query.cursor.as_ref();
        let start = cursor.map_or(Bound::Unbounded, |it| Bound::Included(it.name.as_str()));
        let servers = self.servers.range::<str, _>((start, Bound::Unbounded));
        let servers = servers.filter(|(name, _)| name.to_lowercase().contains(&query.search));
        let versions = cancellation.until_canceled(servers).flat_map(|(name, server)| {
            let index = self.index(name, server).ok();
            let mut versions = index.map(|it| select_versions(&it, query)).unwrap_or_default();
            if let Some(cursor) = cursor.filter(|cursor| cursor.name == *name) {
                versions.retain(|version| *version > cursor.version);
            }
            versions.sort_unstable();
            versions.into_iter().map(move |version| CatalogVersion { name, server, version })
        });
        self.page(versions, query)
    }

    /// Lists the versions of one server, newest first.
    ///
    /// # Errors
    /// [`CatalogError`]. The cursor is invalid if its version has been deleted.
    pub(crate) fn versions(
        &self,
        name: &str,
        query: &CatalogQuery,
    ) -> Result<McpCatalogPage, CatalogError> {
        let server = self.server(name)?;
        let mut versions = select_versions(&self.index(name, server)?, query);
        if let Some(cursor) = &query.cursor {
            let at = versions.iter().position(|it| cursor.name == name && *it == cursor.version);
            versions.truncate(at.ok_or(CatalogError::InvalidCursor)?);
        }
        let versions = versions.into_iter().rev();
        Ok(self.page(versions.map(|version| CatalogVersion { name, server, version }), query))
    }

    /// Returns one version, which may be `latest`.
    ///
    /// # Errors
    /// [`CatalogError`].
    pub(crate) fn get(
        &self,
        name: &str,
        version: &str,
        query: &CatalogQuery,
    ) -> Result<Box<RawValue>, CatalogError> {
        let server = self.server(name)?;
        let index = self.index(name, server)?;
        let missing =
            || CatalogError::NoVersion { name: name.to_owned(), version: version.to_owned() };
        let version = resolve(&index, version).ok_or_else(missing)?.to_owned();
        let entry = self.entry(&CatalogVersion { name, server, version })?;
        entry.filter(|entry| query.selects(entry)).map(|entry| entry.json).ok_or_else(missing)
    }

    fn server(&self, name: &str) -> Result<&CatalogServer, CatalogError> {
        self.servers.get(name).ok_or_else(|| CatalogError::NoServer(name.to_owned()))
    }

    /// Returns the version index of a server. A disabled server is not found.
    fn index(&self, name: &str, server: &CatalogServer) -> Result<McpIndex, CatalogError> {
        let index = existing(name, query::index(self.ai, &server.source))?;
        index
            .filter(|index| index.other.get("enabled") != Some(&Value::Bool(false)))
            .ok_or_else(|| CatalogError::NoServer(name.to_owned()))
    }

    /// Returns `None` if the version is disabled or does not exist.
    fn entry(&self, version: &CatalogVersion<'_>) -> Result<Option<CatalogEntry>, CatalogError> {
        let CatalogVersion { name, server, version } = version;
        let detail = existing(name, query::get(self.ai, &server.source, Some(version.as_str())))?;
        let detail = detail.filter(|it| it.server.get("enabled") != Some(&Value::Bool(false)));
        detail
            .map(|detail| CatalogEntry::new(name, &server.source, &server.shadowed, &detail))
            .transpose()
            .map_err(|_| CatalogError::Malformed((*name).to_owned()))
    }

    /// Fills a page. One malformed version must not make the catalog unreadable, so lists leave it
    /// out. A request for that version reports it.
    fn page<'v>(
        &self,
        versions: impl Iterator<Item = CatalogVersion<'v>>,
        query: &CatalogQuery,
    ) -> McpCatalogPage {
        let mut page = McpCatalogPage::default();
        let mut bytes = 0;
        let mut last = None;
        for (count, version) in versions.enumerate() {
            let entry = self.entry(&version).ok().flatten().filter(|entry| query.selects(entry));
            let is_full = page.entries.len() >= query.limit || bytes >= MAX_PAGE_BYTES;
            if is_full && entry.is_some() || count == MAX_READ_VERSIONS {
                page.next_cursor =
                    last.map(|CatalogVersion { name, version, .. }| format!("{name}:{version}"));
                break;
            }
            if let Some(entry) = entry {
                bytes += entry.json.get().len();
                page.entries.push(entry.json);
            }
            last = Some(version);
        }
        page
    }
}

/// Maps a missing document to `None`, and hides the details of any other error.
fn existing<T>(name: &str, result: Result<T, AiError>) -> Result<Option<T>, CatalogError> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(AiError::NotFound(..)) => Ok(None),
        Err(error) => {
            tracing::debug!(%error, server = name, "cannot read MCP server for the registry API");
            Err(CatalogError::Malformed(name.to_owned()))
        }
    }
}

/// Returns the stored version that `version` stands for, if there is one.
fn resolve<'a>(index: &'a McpIndex, version: &str) -> Option<&'a str> {
    if version == LATEST {
        return index.latest();
    }
    index.versions.iter().map(|it| it.version.as_str()).find(|it| *it == version)
}

/// Returns the versions that pass the query's version filter, oldest first.
fn select_versions(index: &McpIndex, query: &CatalogQuery) -> Vec<String> {
    match &query.version {
        Some(version) => resolve(index, version).map(str::to_owned).into_iter().collect(),
        None => index.versions.iter().map(|it| it.version.clone()).collect(),
    }
}
