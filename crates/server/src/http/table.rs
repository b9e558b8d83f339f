//! The route table, the only place that defines paths. Its rows determine routing, the `Allow`
//! header, required permissions, request metrics, the settings that disable routes, and
//! docs/routes.md.

mod configs;
mod naming;
mod other;
mod row;

use std::collections::HashMap;
use std::sync::LazyLock;

use hyper::Method;
use hyper::http::request::Parts;

pub(super) use self::row::Row;
use self::row::{Generation, PathRoot};
use super::body;
use super::context::USUAL;
use super::route::Route;
use crate::text::pairs::{Form, Pairs};

fn rows() -> impl Iterator<Item = &'static Row> {
    [other::TABLE, configs::TABLE, naming::TABLE].into_iter().flatten()
}

/// The rows of one path.
#[derive(Debug, Default)]
struct PathRows {
    /// The rows without a selector, one per method.
    plain: Vec<&'static Row>,
    with_selector: Vec<&'static Row>,
}

/// The rows whose paths have no placeholders, by path.
static PATHS: LazyLock<HashMap<String, PathRows>> = LazyLock::new(|| {
    let mut paths: HashMap<String, PathRows> = HashMap::new();
    for row in rows().filter(|row| !row.path.contains('{')) {
        let below = (row.place != PathRoot::Root).then(|| format!("{USUAL}{}", row.path));
        let root = (row.place != PathRoot::Context).then(|| row.path.to_owned());
        for path in below.into_iter().chain(root) {
            let PathRows { plain, with_selector } = paths.entry(path).or_default();
            if row.selector.is_some() { with_selector } else { plain }.push(row);
        }
    }
    paths
});

/// The rows whose paths have placeholders. Each such path has one method.
static NAMED: LazyLock<Vec<&Row>> =
    LazyLock::new(|| rows().filter(|row| row.path.contains('{')).collect());

/// Finds the row for a method, path and query. `HEAD` is treated as `GET`.
pub(super) fn find(method: &Method, path: &str, query: Option<&str>) -> &'static Row {
    let path = trimmed(path);
    let method = if *method == Method::HEAD { &Method::GET } else { method };
    let Some(rows) = PATHS.get(path) else { return with_names(method, path) };
    let is_naming_of_v1 =
        |row: &&Row| row.generation == Generation::V1 && matches!(row.route, Route::Naming(_));
    let plain = match rows.plain.iter().find(|row| row.method == *method) {
        Some(row) => row,
        None if rows.plain.iter().all(is_naming_of_v1) => return &naming::UNKNOWN[0],
        None => return &other::WRONG_METHOD[0],
    };
    let query = query.filter(|query| !rows.with_selector.is_empty() && may_select(query));
    query.and_then(|query| rows.selected(method, query, Form::None)).unwrap_or(plain)
}

/// Returns the row that the form in a body selects instead of the plain row.
///
/// The caller was authorized for the plain row, so both rows must need the same permission.
/// URL-encoded `POST` forms are not parsed here, because they carry config content, which may be
/// large.
pub(super) fn find_by_form(head: &Parts, bytes: &[u8]) -> Option<&'static Row> {
    let form = body::form(&head.headers, bytes);
    let is_looked_at = match form {
        Form::None => false,
        Form::UrlEncoded(_) => head.method == Method::DELETE,
        Form::Multipart { .. } => true,
    };
    let rows = is_looked_at.then(|| PATHS.get(trimmed(head.uri.path())))??;
    rows.selected(&head.method, head.uri.query().unwrap_or_default(), form)
}

/// Returns the methods of a path, for the `Allow` header.
pub(super) fn methods(path: &str) -> String {
    let path = trimmed(path);
    let rows =
        PATHS.get(path).map_or_else(|| named(path).into_iter().collect(), |it| it.plain.clone());
    rows.iter().map(|row| row.method.as_str()).collect::<Vec<_>>().join(", ")
}

/// Removes one trailing slash.
fn trimmed(path: &str) -> &str {
    path.strip_suffix('/').unwrap_or(path)
}

impl PathRows {
    fn selected(&self, method: &Method, query: &str, form: Form<'_>) -> Option<&'static Row> {
        let pairs = Pairs::parse(query, form).ok()?;
        let mut rows = self.with_selector.iter().copied().filter(|row| row.method == *method);
        rows.find(|row| row.selector.is_some_and(|(name, value)| pairs.is(name, value)))
    }
}

/// Returns whether a query may contain a selector. Most requests have none, and this check costs
/// them a single scan.
fn may_select(query: &str) -> bool {
    query.as_bytes().split(|byte| *byte == b'&').any(|part| {
        part.starts_with(b"search=")
            || [&b"=true"[..], b"=all", b"=ids"].into_iter().any(|value| part.ends_with(value))
    })
}

/// Finds a row whose path has placeholders, or else the row for unknown paths.
fn with_names(method: &Method, path: &str) -> &'static Row {
    match named(path) {
        Some(row) if row.method == *method => row,
        Some(_) => &other::WRONG_METHOD[0],
        None if path.starts_with("/nacos/v1/ns") => &naming::UNKNOWN[0],
        None => &other::UNKNOWN[0],
    }
}

fn named(path: &str) -> Option<&'static Row> {
    let below = path.strip_prefix(USUAL);
    NAMED.iter().copied().find(|row| {
        let path = if row.place == PathRoot::Root { Some(path) } else { below };
        path.is_some_and(|path| fits(row.path, path))
    })
}

/// Returns whether a path matches a pattern. `{name}` matches one segment, and `{*name}` the rest
/// of the path.
fn fits(pattern: &str, path: &str) -> bool {
    let Some((part, more)) = pattern.split_once('/') else {
        return if pattern.starts_with("{*") { !path.is_empty() } else { is_part(pattern, path) };
    };
    path.split_once('/').is_some_and(|(first, rest)| is_part(part, first) && fits(more, rest))
}

fn is_part(pattern: &str, part: &str) -> bool {
    if pattern.starts_with('{') { !part.is_empty() && !part.contains('/') } else { pattern == part }
}

#[cfg(test)]
mod tests;
