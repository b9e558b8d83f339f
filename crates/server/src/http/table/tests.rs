//! Tests of the route table's invariants and lookup, and the generator of docs/routes.md.

use hyper::Request;
use hyper::header::CONTENT_TYPE;

use super::*;
use crate::access::{Action, Need};
use crate::http::envelope::Dialect;
use crate::http::manage::{ConfigOperation, ConfigRoute};
use crate::http::naming::{NamingOperation, NamingRoute};
use crate::http::probe::ProbeForm;

const CONFIGS: &str = "/nacos/v1/cs/configs";
const STATUSES: NamingRoute =
    NamingRoute { dialect: Dialect::V2, operation: NamingOperation::Statuses, writes: false };

const HEAD: &str = "\
# HTTP routes

This page lists every HTTP route. It is generated from the route table.

Paths are relative to the context path (`/nacos` by default). A path marked ¹ is also served without the context path,
and a path marked ² only without it. A query parameter in a path selects a different route than the path alone.

The Access column shows what the caller needs when [access control](security/rbac.md) is enforced:

| Access | Requirement |
|---|---|
| `open` | None |
| `known` | Any authenticated user |
| `own` | Any authenticated user, for changes to that user's own account; an administrator, for other accounts |
| `rows` | Read permission on at least one resource. The response lists only what the caller can read. |
| `read`, `write`, `administer` | That permission on the config, service, lock or namespace in the request |
| `AREA read`, `AREA write` | That permission on `cluster/AREA`. The `access` area is for administrators only. |

A denied request receives 403. Its `Quorate-Denied` response header names the caller and the missing permission, in
one percent-encoded sentence. Routes that make changes also reject cross-site browser requests.

If a route has a setting and that setting is `false`, the route returns 410. The last column is the value of the
`operation` label of `quorate_requests_total`.

| Method | Path | Access | Setting | API | Metric label |
|---|---|---|---|---|---|
";

fn listed() -> String {
    let mut text = String::from(HEAD);
    let mut all: Vec<&Row> = rows().collect();
    all.sort_by_key(|row| row.path);
    for Row { method, place, path, selector, generation, route: _, need, counted, switch } in all {
        let place = match place {
            PathRoot::Context => "",
            PathRoot::Both => " ¹",
            PathRoot::Root => " ²",
        };
        let path = if path.is_empty() { "/" } else { path };
        let query = selector.map(|(name, value)| format!("?{name}={value}")).unwrap_or_default();
        let (need, switch) = (shown(*need), switch.map_or("", |(by, _)| by.key()));
        let (generation, _) = name_and_paths(*generation);
        text.push_str(&format!(
            "| {method} | `{path}{query}`{place} | {need} | {switch} | {generation} | {counted:?} |\n"
        ));
    }
    text
}

fn shown(need: Need) -> String {
    let action = |action| match action {
        Action::Read => "read",
        Action::Write => "write",
        Action::Administer => "administer",
    };
    match need {
        Need::Open => "open".to_owned(),
        Need::Known(Action::Read) => "known".to_owned(),
        Need::Known(_) => "own".to_owned(),
        Need::Rows => "rows".to_owned(),
        Need::Keys(of_key) => action(of_key).to_owned(),
        Need::Area(area, of_area) => format!("{} {}", area.name(), action(of_area)),
    }
}

/// Returns an API's name in docs/routes.md and its path prefixes.
fn name_and_paths(generation: Generation) -> (&'static str, &'static [&'static str]) {
    match generation {
        Generation::V1 => ("v1", &["/v1/"]),
        Generation::V2 => ("v2", &["/v2/"]),
        Generation::V3Client => ("v3 client", &["/v3/client/"]),
        Generation::V3Admin => ("v3 admin", &["/v3/admin/", "/v3/auth/"]),
        Generation::V3Console => ("v3 console", &["/v3/console/"]),
        Generation::Bare => ("", &["/actuator/", "/index.html", "/prometheus", "/serverlist"]),
        Generation::Own => ("Quorate", &["/quorate/", "/console", "/metrics"]),
    }
}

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
        "docs/routes.md is outdated; run QUORATE_WRITE_ROUTES=1 cargo test -p quorate-server \
         list_of_routes"
    );
}

#[test]
fn what_pages_look_at_is_described() {
    let text = include_str!("../../../../../docs/openapi.json");
    let described: serde_json::Value = serde_json::from_str(text).unwrap();
    for row in rows().filter(|row| matches!(row.route, Route::View(_) | Route::Events)) {
        let method = row.method.as_str().to_lowercase();
        assert!(described["paths"][row.path][&method].is_object(), "{} {}", row.method, row.path);
    }
}

#[test]
fn paths_and_methods() {
    for (method, path, route) in [
        (Method::GET, "/nacos/v1/cs/configs", Route::Get),
        (Method::HEAD, "/nacos/v1/cs/configs", Route::Get),
        (Method::POST, "/nacos/v1/cs/configs/", Route::Publish),
        (Method::DELETE, "/nacos/v1/cs/configs", Route::Remove),
        (Method::PUT, "/nacos/v1/cs/configs", Route::WrongMethod),
        (Method::POST, "/nacos/v1/cs/configs/listener", Route::Listen),
        (
            Method::GET,
            "/nacos/v1/cs/configs/listener",
            Route::Manage(ConfigRoute {
                dialect: Dialect::V1,
                operation: ConfigOperation::ListenersOfKey,
                writes: false,
            }),
        ),
        (Method::GET, "/nacos/v1/ns/raft/state", Route::RaftState),
        (Method::GET, "/v1/ns/raft/datum", Route::RaftDatum),
        (Method::POST, "/v1/ns/raft/datum", Route::WrongMethod),
        (Method::GET, "/metrics", Route::Metrics),
        (Method::GET, "/nacos/v1/console/health/readiness", Route::Readiness(ProbeForm::Text)),
        (Method::GET, "/v3/console/health/readiness", Route::Readiness(ProbeForm::Console)),
        (Method::POST, "/nacos/v1/auth/users/login", Route::Login),
        (Method::GET, "/nacos/v1/auth/login", Route::WrongMethod),
        (Method::GET, "/nacos/prometheus/namespaceId/a/service/b", Route::Targets),
        (Method::POST, "/nacos/prometheus", Route::WrongMethod),
        (Method::GET, "/nacos/prometheus/namespaceId", Route::Unknown),
        (Method::GET, "/quorate/v1/locks/renew", Route::WrongMethod),
        (Method::GET, "/console/", Route::Console),
        (Method::GET, "/console/config/app.yaml", Route::Console),
        (Method::POST, "/console/config", Route::WrongMethod),
        (Method::GET, "/consoles", Route::Unknown),
        (Method::GET, "/nacos/v2/ns/instance/statuses/a", Route::Naming(STATUSES)),
        (Method::GET, "/nacos/v2/ns/instance/statuses", Route::Unknown),
        (Method::GET, "/nacos/prometheus/namespaceId/a/b", Route::Unknown),
        (Method::GET, "/nacos/metrics", Route::Unknown),
        (Method::GET, "/nacos/v1/cs/configs//", Route::Unknown),
        (Method::GET, "/", Route::Unknown),
    ] {
        assert_eq!(find(&method, path, None).route, route, "{method} {path}");
    }
}

#[test]
fn a_path_tells_its_methods() {
    for (path, want) in [
        ("/nacos/v1/cs/configs/", "GET, POST, DELETE"),
        ("/v1/ns/raft/datum", "GET"),
        ("/nacos/v1/auth/login", "POST"),
        ("/console/config", "GET"),
    ] {
        assert_eq!(methods(path), want, "{path}");
    }
}

/// No row is shadowed by another, and [`may_select`] accepts every selector.
#[test]
fn each_row_is_found() {
    for row in rows() {
        let context = if row.place == PathRoot::Root { "" } else { USUAL };
        let query = row.selector.map(|(name, value)| format!("a=b&{name}={value}&c=d"));
        let found = find(&row.method, &format!("{context}{}", row.path), query.as_deref());
        assert_eq!(format!("{found:?}"), format!("{row:?}"));
    }
}

#[test]
fn a_row_is_of_the_generation_that_its_path_says() {
    for row in rows().filter(|row| !row.path.is_empty()) {
        let (_, paths) = name_and_paths(row.generation);
        assert!(paths.iter().any(|path| row.path.starts_with(path)), "{row:?}");
    }
}

/// Otherwise one API version could bypass the permissions of another.
#[test]
fn an_operation_needs_the_same_on_each_of_its_paths() {
    let mut needs = HashMap::new();
    for row in rows() {
        let operation = if let Route::Manage(it) = row.route {
            format!("config {:?}", it.operation)
        } else if let Route::Naming(it) = row.route {
            format!("naming {:?}", it.operation)
        } else if let Route::Users(it) = row.route {
            format!("users {:?}", it.operation)
        } else {
            format!("{:?}", row.route)
        };
        assert_eq!(*needs.entry(operation).or_insert(row.need), row.need, "{row:?}");
    }
}

/// The body is read after authorization, and selects a row only for v1 publish and remove.
#[test]
fn what_a_body_selects_needs_what_the_plain_row_does() {
    let selected = rows().filter(|row| row.selector.is_some() && row.method != Method::GET);
    let selected: Vec<_> = selected.collect();
    assert!(!selected.is_empty());
    for row in selected {
        let plain = find(&row.method, &format!("{USUAL}{}", row.path), None);
        assert!(matches!(plain.route, Route::Publish | Route::Remove), "{row:?}");
        assert!(matches!(row.route, Route::Manage(_)), "{row:?}");
        assert_eq!(row.need, plain.need, "{row:?}");
    }
}

fn operation(row: &Row) -> Option<ConfigOperation> {
    if let Route::Manage(asked) = row.route { Some(asked.operation) } else { None }
}

#[test]
fn a_query_selects_a_row() {
    for (method, query, want) in [
        (Method::GET, "dataId=d&group=G", None),
        (Method::GET, "search=blur&dataId=", Some(ConfigOperation::Search)),
        (Method::GET, "search=other", None),
        (Method::HEAD, "show=all", Some(ConfigOperation::Detail)),
        (Method::GET, "beta=true&show=all", Some(ConfigOperation::Detail)),
        (Method::DELETE, "beta=true", Some(ConfigOperation::StopBeta)),
        (Method::DELETE, "beta=false", None),
        (Method::POST, "show=all", None),
        (Method::POST, "clone=true&x=%zz", Some(ConfigOperation::Clone)),
    ] {
        assert_eq!(operation(find(&method, CONFIGS, Some(query))), want, "{method} {query}");
    }
}

#[test]
fn a_form_selects_a_row() {
    let encoded = "application/x-www-form-urlencoded";
    let part = "--b\r\nContent-Disposition: form-data; name=\"import\"\r\n\r\ntrue\r\n--b--\r\n";
    for (method, kind, body, want) in [
        (Method::DELETE, encoded, "delType=ids", Some(ConfigOperation::RemoveMany)),
        (Method::DELETE, "text/plain", "delType=ids", None),
        (Method::POST, encoded, "import=true", None),
        (Method::POST, "multipart/form-data; boundary=b", part, Some(ConfigOperation::Import)),
    ] {
        let request = Request::builder().method(method).uri(CONFIGS).header(CONTENT_TYPE, kind);
        let (head, ()) = request.body(()).unwrap().into_parts();
        assert_eq!(find_by_form(&head, body.as_bytes()).and_then(operation), want, "{kind} {body}");
    }
}

#[test]
fn changes_and_operators_are_answered_without_room() {
    for (method, path, want) in [
        (Method::GET, "/nacos/v3/client/cs/config", true),
        (Method::GET, "/quorate/v1/search", true),
        (Method::GET, "/quorate/v1/cluster", true),
        (Method::GET, "/console", false),
        (Method::GET, "/metrics", false),
        (Method::GET, "/quorate/v1/backup", false),
        (Method::POST, CONFIGS, false),
        (Method::POST, "/quorate/v1/services/instances", false),
    ] {
        assert_eq!(find(&method, path, None).needs_room(), want, "{method} {path}");
    }
}
