//! The route table, the only place that defines paths. Its rows determine routing, the `Allow`
//! header, required permissions, request metrics, the settings that disable routes,
//! docs/reference/routes.md and docs/openapi.json.

mod agents;
mod audit_actions;
mod client_and_cluster;
mod configs;
pub(super) mod deprecated;
pub(super) mod handler_id;
mod mcp;
mod naming;
mod native;
#[cfg(test)]
mod openapi;
mod route;

use std::collections::HashMap;
use std::sync::LazyLock;

use hyper::Method;
use hyper::http::request::Parts;

use self::handler_id::HandlerId;
use self::route::{ApiFamily, PathRoot};
use super::request::body;
use crate::codec::form::{Form, FormParams};

pub(super) use self::route::RouteSpec;

/// The default context path of Nacos clients. The route table always uses this one.
pub(super) const DEFAULT_CONTEXT_PATH: &str = "/nacos";

fn routes() -> impl Iterator<Item = &'static RouteSpec> {
    [
        client_and_cluster::TABLE,
        configs::TABLE,
        mcp::TABLE,
        agents::TABLE,
        naming::TABLE,
        native::TABLE,
    ]
    .into_iter()
    .flatten()
}

/// The route table's rows that share one path.
#[derive(Debug, Default)]
struct PathRoutes {
    /// The rows that need no selector (a parameter such as `show=all`), one per method.
    plain: Vec<&'static RouteSpec>,
    with_selector: Vec<&'static RouteSpec>,
}

/// The rows whose paths have no placeholders, by path.
static PATHS: LazyLock<HashMap<String, PathRoutes>> = LazyLock::new(|| {
    let mut paths: HashMap<String, PathRoutes> = HashMap::new();
    for route_spec in routes().filter(|route_spec| !route_spec.path.contains('{')) {
        let below = (route_spec.place != PathRoot::Root)
            .then(|| format!("{DEFAULT_CONTEXT_PATH}{}", route_spec.path));
        let root = (route_spec.place != PathRoot::Context).then(|| route_spec.path.to_owned());
        for path in below.into_iter().chain(root) {
            let PathRoutes { plain, with_selector } = paths.entry(path).or_default();
            if route_spec.selector.is_some() { with_selector } else { plain }.push(route_spec);
        }
    }
    paths
});

/// The routes whose paths have placeholders such as `{name}`.
static PARAMETERIZED: LazyLock<Vec<&RouteSpec>> =
    LazyLock::new(|| routes().filter(|route_spec| route_spec.path.contains('{')).collect());

/// Finds the row for a method, path and query. `HEAD` is treated as `GET`.
pub(super) fn find(method: &Method, path: &str, query: Option<&str>) -> &'static RouteSpec {
    let path = trimmed(path);
    let method = if *method == Method::HEAD { &Method::GET } else { method };
    let Some(routes) = PATHS.get(path) else { return find_parameterized(method, path) };
    let is_v1_naming = |route_spec: &&RouteSpec| {
        route_spec.generation == ApiFamily::V1 && matches!(route_spec.route, HandlerId::Naming(_))
    };
    let plain = match routes.plain.iter().find(|route_spec| route_spec.method == *method) {
        Some(route_spec) => route_spec,
        None if routes.plain.iter().all(is_v1_naming) => return &naming::UNKNOWN[0],
        None => return &client_and_cluster::WRONG_METHOD[0],
    };
    let query = query.filter(|query| !routes.with_selector.is_empty() && may_select(query));
    query.and_then(|query| routes.selected(method, query, Form::None)).unwrap_or(plain)
}

/// Returns the row whose selector parameter, such as `show=all`, is in the request's query or form
/// body, if there is one.
///
/// The caller has already been authorized for the row without a selector, so both rows must require
/// the same permission. URL-encoded `POST` forms are not parsed here, because they carry config
/// content, which may be large.
pub(super) fn find_by_form(parts: &Parts, bytes: &[u8]) -> Option<&'static RouteSpec> {
    let form = body::form(&parts.headers, bytes);
    let is_parsed = match form {
        Form::None => false,
        Form::UrlEncoded(_) => parts.method == Method::DELETE,
        Form::Multipart { .. } => true,
    };
    let routes = is_parsed.then(|| PATHS.get(trimmed(parts.uri.path())))??;
    routes.selected(&parts.method, parts.uri.query().unwrap_or_default(), form)
}

/// Returns the methods of a path, for the `Allow` header.
pub(super) fn methods(path: &str) -> String {
    let path = trimmed(path);
    let routes =
        PATHS.get(path).map_or_else(|| match_parameterized(path).collect(), |it| it.plain.clone());
    routes.iter().map(|route_spec| route_spec.method.as_str()).collect::<Vec<_>>().join(", ")
}

/// Removes one trailing slash.
fn trimmed(path: &str) -> &str {
    path.strip_suffix('/').unwrap_or(path)
}

impl PathRoutes {
    fn selected(&self, method: &Method, query: &str, form: Form<'_>) -> Option<&'static RouteSpec> {
        let params = FormParams::parse(query, form).ok()?;
        let mut routes =
            self.with_selector.iter().copied().filter(|route_spec| route_spec.method == *method);
        routes.find(|route_spec| {
            route_spec.selector.is_some_and(|(name, value)| params.is(name, value))
        })
    }
}

/// Returns whether a query string may contain a parameter that selects another route, such as
/// `show=all`. It scans the query once, which spares most requests a full parse.
fn may_select(query: &str) -> bool {
    query.as_bytes().split(|byte| *byte == b'&').any(|part| {
        part.starts_with(b"search=")
            || [&b"=true"[..], b"=all", b"=ids"].into_iter().any(|value| part.ends_with(value))
    })
}

/// Finds a row whose path has placeholders, or else the row for unknown paths.
fn find_parameterized(method: &Method, path: &str) -> &'static RouteSpec {
    match match_parameterized(path).find(|route_spec| route_spec.method == *method) {
        Some(route_spec) => route_spec,
        None if match_parameterized(path).next().is_some() => &client_and_cluster::WRONG_METHOD[0],
        None if path.starts_with("/nacos/v1/ns") => &naming::UNKNOWN[0],
        None => &client_and_cluster::UNKNOWN[0],
    }
}

fn match_parameterized(path: &str) -> impl Iterator<Item = &'static RouteSpec> {
    let below = path.strip_prefix(DEFAULT_CONTEXT_PATH);
    PARAMETERIZED.iter().copied().filter(move |route_spec| {
        let path = if route_spec.place == PathRoot::Root { Some(path) } else { below };
        path.is_some_and(|path| path_matches(route_spec.path, path))
    })
}

/// Returns whether a path matches a pattern. `{name}` matches one segment, and `{*name}` the rest
/// of the path.
fn path_matches(pattern: &str, path: &str) -> bool {
    let Some((part, more)) = pattern.split_once('/') else {
        return if pattern.starts_with("{*") {
            !path.is_empty()
        } else {
            segment_matches(pattern, path)
        };
    };
    path.split_once('/')
        .is_some_and(|(first, rest)| segment_matches(part, first) && path_matches(more, rest))
}

fn segment_matches(pattern: &str, part: &str) -> bool {
    if pattern.starts_with('{') { !part.is_empty() && !part.contains('/') } else { pattern == part }
}

#[cfg(test)]
mod tests;
