//! The table of routes: the one place where a path stands. Routing, the `Allow` header and the list in
//! docs/routes.md come from it.

mod configs;
mod naming;
mod other;

use std::collections::HashMap;
use std::sync::LazyLock;

use hyper::Method;

use super::context::USUAL;
use super::envelope::Dialect;
use super::naming::{Class, NamingOperation, NamingRoute};
use super::route::Route;

/// One method of a path.
#[derive(Debug)]
pub(super) struct Row {
    pub(super) method: Method,
    pub(super) place: PathRoot,
    pub(super) path: &'static str,
    pub(super) route: Route,
}

/// Where a path begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PathRoot {
    /// Below the context path.
    Context,
    /// There and below the root: the console has a port of its own in the reference, and probes need not
    /// know the context.
    Both,
    /// This server's own.
    Root,
}

/// All routes whose paths have no names in them.
pub(super) fn rows() -> impl Iterator<Item = &'static Row> {
    [other::ROWS, configs::ROWS, naming::ROWS].into_iter().flatten()
}

macro_rules! named {
    ($($place:ident $path:literal $route:expr;)*) => {
        &[$(Row { method: Method::GET, place: PathRoot::$place, path: $path, route: $route }),*]
    };
}

/// Those whose paths have names in them.
const NAMED: &[Row] = named! {
    Context "/prometheus/namespaceId/{namespace}" Route::Targets;
    Context "/prometheus/namespaceId/{namespace}/service/{service}" Route::Targets;
    Context "/v2/ns/instance/statuses/{*key}" Route::Naming(STATUSES);
    Root "/console/{*view}" Route::Console;
};

const STATUSES: NamingRoute =
    NamingRoute { dialect: Dialect::V2, what: NamingOperation::Statuses, class: Class::Admin("") };

/// What the methods of a path ask, and their names.
#[derive(Debug, Default)]
struct Methods {
    routes: Vec<(&'static Method, Route)>,
    names: String,
}

static PATHS: LazyLock<HashMap<String, Methods>> = LazyLock::new(|| {
    let mut paths: HashMap<String, Methods> = HashMap::new();
    for Row { method, place, path, route } in rows() {
        let below = (*place != PathRoot::Root).then(|| format!("{USUAL}{path}"));
        let root = (*place != PathRoot::Context).then(|| (*path).to_owned());
        for path in below.into_iter().chain(root) {
            let methods = paths.entry(path).or_default();
            if !methods.names.is_empty() {
                methods.names.push_str(", ");
            }
            methods.names.push_str(method.as_str());
            methods.routes.push((method, *route));
        }
    }
    paths
});

/// Finds what a request asks. `HEAD` is `GET`, and one slash at the end does not count.
pub(super) fn find(method: &Method, path: &str) -> Route {
    let path = path.strip_suffix('/').unwrap_or(path);
    let method = if *method == Method::HEAD { &Method::GET } else { method };
    let Some(Methods { routes, names }) = PATHS.get(path) else { return with_names(method, path) };
    let found = routes.iter().find(|(known, _)| *known == method).map(|(_, route)| *route);
    let is_of_v1 = |(_, route): &(&Method, Route)| {
        matches!(route, Route::Naming(NamingRoute { dialect: Dialect::V1, .. }))
    };
    match found {
        Some(route) => route,
        None if routes.iter().all(is_of_v1) => unknown_of_v1(),
        None => Route::WrongMethod(names),
    }
}

/// What nobody knows below naming's paths of v1 is answered in its way.
const fn unknown_of_v1() -> Route {
    let (dialect, what, class) = (Dialect::V1, NamingOperation::Unknown, Class::Lasting);
    Route::Naming(NamingRoute { dialect, what, class })
}

/// Those with a name in their path, and what is below a path nobody knows.
fn with_names(method: &Method, path: &str) -> Route {
    let below = path.strip_prefix(USUAL);
    let is_it = |row: &&Row| {
        let path = if row.place == PathRoot::Root { Some(path) } else { below };
        path.is_some_and(|path| fits(row.path, path))
    };
    match NAMED.iter().find(is_it) {
        Some(row) if row.method == *method => row.route,
        Some(_) => Route::WrongMethod("GET"),
        None if path.starts_with("/nacos/v1/ns") => unknown_of_v1(),
        None => Route::Unknown,
    }
}

/// Whether a path is one of a pattern: `{name}` is one part of it, and `{*name}` all that is left.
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
mod tests {
    use super::*;
    use crate::http::manage::{ConfigOperation, ConfigRoute};
    use crate::http::needs;
    use crate::http::probe::ProbeForm;

    /// A row for each path: its methods, what they do, and the setting that switches them off.
    fn listed() -> String {
        let mut text = String::from(HEAD);
        let mut all: Vec<&Row> = rows().chain(NAMED).collect();
        all.sort_by_key(|row| row.path);
        for row in all {
            let place = match row.place {
                PathRoot::Context => "",
                PathRoot::Both => " ¹",
                PathRoot::Root => " ²",
            };
            let switch = row.route.switch().map_or("", |(by, _)| by.key());
            let need = needs::tests::shown(needs::of(row.route));
            let path = if row.path.is_empty() { "/" } else { row.path };
            text.push_str(&format!("| {} | `{path}`{place} | {need} | {switch} |\n", row.method));
        }
        text
    }

    const HEAD: &str = "\
# Routes

What is answered over HTTP, made from the table of routes. `write` and `administer` change something, and \
are refused to pages of other sites; `own` changes what is of whoever asks; `rows` is a list of keys; `open` answers are the same for everybody. A \
route with a setting is answered 410 when that is `false`. Paths are below the context path (`/nacos`).

¹ below the root as well; ² below the root alone.

| method | path | does | setting |
|---|---|---|---|
";

    #[test]
    fn the_list_of_routes_is_that_of_the_table() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/routes.md");
        let listed = listed();
        if std::env::var_os("QUORATE_WRITE_ROUTES").is_some() {
            std::fs::write(path, &listed).unwrap();
        }
        let is_same = std::fs::read_to_string(path).is_ok_and(|written| written == listed);
        assert!(
            is_same,
            "write it anew: QUORATE_WRITE_ROUTES=1 cargo test -p quorate-server list_of_routes"
        );
    }

    #[test]
    fn what_pages_look_at_is_described() {
        let text = include_str!("../../../../docs/openapi.json");
        let described: serde_json::Value = serde_json::from_str(text).unwrap();
        for row in rows().filter(|row| matches!(row.route, Route::View(_) | Route::Events)) {
            let method = row.method.as_str().to_lowercase();
            assert!(
                described["paths"][row.path][&method].is_object(),
                "{} {}",
                row.method,
                row.path
            );
        }
    }

    #[test]
    fn paths_and_methods() {
        for (method, path, route) in [
            (Method::GET, "/nacos/v1/cs/configs", Route::Get),
            (Method::HEAD, "/nacos/v1/cs/configs", Route::Get),
            (Method::POST, "/nacos/v1/cs/configs/", Route::Publish),
            (Method::DELETE, "/nacos/v1/cs/configs", Route::Remove),
            (Method::PUT, "/nacos/v1/cs/configs", Route::WrongMethod("GET, POST, DELETE")),
            (Method::POST, "/nacos/v1/cs/configs/listener", Route::Listen),
            (
                Method::GET,
                "/nacos/v1/cs/configs/listener",
                Route::Manage(ConfigRoute {
                    dialect: Dialect::V1,
                    what: ConfigOperation::ListenersOfKey,
                }),
            ),
            (Method::GET, "/nacos/v1/ns/raft/state", Route::RaftState),
            (Method::GET, "/v1/ns/raft/datum", Route::RaftDatum),
            (Method::POST, "/v1/ns/raft/datum", Route::WrongMethod("GET")),
            (Method::GET, "/metrics", Route::Metrics),
            (Method::GET, "/nacos/v1/console/health/readiness", Route::Readiness(ProbeForm::Text)),
            (Method::GET, "/v3/console/health/readiness", Route::Readiness(ProbeForm::Console)),
            (Method::POST, "/nacos/v1/auth/users/login", Route::Login),
            (Method::GET, "/nacos/v1/auth/login", Route::WrongMethod("POST")),
            (Method::GET, "/nacos/prometheus/namespaceId/a/service/b", Route::Targets),
            (Method::POST, "/nacos/prometheus", Route::WrongMethod("GET")),
            (Method::GET, "/nacos/prometheus/namespaceId", Route::Unknown),
            (Method::GET, "/quorate/v1/locks/renew", Route::WrongMethod("POST")),
            (Method::GET, "/console/", Route::Console),
            (Method::GET, "/console/config/app.yaml", Route::Console),
            (Method::POST, "/console/config", Route::WrongMethod("GET")),
            (Method::GET, "/consoles", Route::Unknown),
            (Method::GET, "/nacos/v2/ns/instance/statuses/a", Route::Naming(STATUSES)),
            (Method::GET, "/nacos/v2/ns/instance/statuses", Route::Unknown),
            (Method::GET, "/nacos/prometheus/namespaceId/a/b", Route::Unknown),
            (Method::GET, "/nacos/metrics", Route::Unknown),
            (Method::GET, "/nacos/v1/cs/configs//", Route::Unknown),
            (Method::GET, "/", Route::Unknown),
        ] {
            assert_eq!(find(&method, path), route, "{method} {path}");
        }
    }
}
