//! Tests of the route table's invariants and lookup, and the generator of docs/reference/routes.md.

use hyper::Request;
use hyper::header::CONTENT_TYPE;

use super::*;
use crate::api::http::health::ProbeFormat;
use crate::api::http::nacos::admin::{ConfigOperation, ConfigRoute};
use crate::api::http::nacos::envelope::ApiVersion;
use crate::api::http::nacos::naming::{NamingOperation, NamingRoute};
use crate::auth::{Action, RequiredAccess};

const CONFIGS: &str = "/nacos/v1/cs/configs";
const STATUSES: NamingRoute =
    NamingRoute { version: ApiVersion::V2, operation: NamingOperation::Statuses, writes: false };

const PAGE_HEADER: &str = "\
# HTTP routes

This page lists every HTTP route. It is generated from the route table.

Paths are relative to the context path (`/nacos` by default). A path marked ¹ is also served without the context path,
and a path marked ² only without it. A query parameter in a path selects a different route than the path alone.

The Access column shows what the caller needs when [access control](../security/rbac.md) is enforced:

| Access | Requirement |
|---|---|
| `open` | None |
| `known` | Any authenticated user |
| `own` | Any authenticated user, for changes to that user's own account; an administrator, for other accounts |
| `rows` | Read permission on at least one resource. The response lists only what the caller can read. |
| `masked-rows` | Like `rows`, but [masked read](../security/secret-masking.md) permission also lists a config |
| `masked` | Read or masked read permission on the config in the request |
| `read`, `write`, `administer` | That permission on the config, service, lock, MCP server, agent or namespace in the request |
| `review` | [Review permission](rollouts.md#reviewers) on everything that the rollout changes |
| `AREA read`, `AREA write` | That permission on `cluster/AREA`. The `access` area is for administrators only. |

A denied request receives 403. Its `Quorate-Denied` response header names the caller and the missing permission, in
one percent-encoded sentence. Routes that make changes also reject cross-site browser requests.

Error responses have a stable [error code](error-codes.md). The console's pages, and its requests to
`/quorate/v1` and `/v3`, are also served [below a path prefix](../deployment/load-balancers.md#serve-the-console-under-a-path-prefix).

If a route has a setting and that setting is `false`, the route returns 410, or 404 for `ai_registry`. The last column
is the value of the `operation` label of `quorate_requests_total`.

| Method | Path | Access | Setting | API | Metric label |
|---|---|---|---|---|---|
";

fn render_routes() -> String {
    let mut text = String::from(PAGE_HEADER);
    let mut all: Vec<&RouteSpec> = routes().collect();
    all.sort_by_key(|route_spec| route_spec.path);
    for RouteSpec {
        method,
        place: location,
        path,
        selector,
        generation,
        route: _,
        required_access: required,
        counted,
        switch,
    } in all
    {
        let location = match location {
            PathRoot::Context => "",
            PathRoot::Both => " ¹",
            PathRoot::Root => " ²",
        };
        let path = if path.is_empty() { "/" } else { path };
        let query = selector.map(|(name, value)| format!("?{name}={value}")).unwrap_or_default();
        let switch =
            if required.is_ai() { "ai_registry" } else { switch.map_or("", |(by, _)| by.key()) };
        let required = access_label(*required);
        let (generation, _) = name_and_paths(*generation);
        text.push_str(&format!(
            "| {method} | `{path}{query}`{location} | {required} | {switch} | {generation} | {counted:?} |\n"
        ));
    }
    text
}

fn access_label(required: RequiredAccess) -> String {
    let action = Action::as_str;
    match required {
        RequiredAccess::Public => "open".to_owned(),
        RequiredAccess::Authenticated(Action::Read) => "known".to_owned(),
        RequiredAccess::Authenticated(_) => "own".to_owned(),
        RequiredAccess::List | RequiredAccess::AiList => "rows".to_owned(),
        RequiredAccess::MaskedList => "masked-rows".to_owned(),
        RequiredAccess::Keys(Action::MaskedRead) => "masked".to_owned(),
        RequiredAccess::Keys(of_key) | RequiredAccess::Ai(of_key) => action(of_key).to_owned(),
        RequiredAccess::Area(area, of_area) => format!("{} {}", area.name(), action(of_area)),
    }
}

/// Returns an API's name in docs/reference/routes.md and its path prefixes.
fn name_and_paths(generation: ApiFamily) -> (&'static str, &'static [&'static str]) {
    match generation {
        ApiFamily::V1 => ("v1", &["/v1/"]),
        ApiFamily::V2 => ("v2", &["/v2/"]),
        ApiFamily::V3Client => ("v3 client", &["/v3/client/"]),
        ApiFamily::V3Admin => ("v3 admin", &["/v3/admin/", "/v3/auth/"]),
        ApiFamily::V3Console => ("v3 console", &["/v3/console/"]),
        ApiFamily::Bare => ("", &["/actuator/", "/index.html", "/prometheus", "/serverlist"]),
        ApiFamily::Native => ("Quorate", &["/quorate/", "/console", "/metrics"]),
    }
}

/// Compares a committed file with its generated content. `QUORATE_WRITE_ROUTES` writes it first.
pub(super) fn assert_generated(file: &str, content: &str) {
    let path = format!("{}/../../{file}", env!("CARGO_MANIFEST_DIR"));
    let is_current = || std::fs::read_to_string(&path).is_ok_and(|written| written == content);
    // The server includes docs/openapi.json, so an unnecessary write would make Cargo rebuild it.
    if std::env::var_os("QUORATE_WRITE_ROUTES").is_some() && !is_current() {
        std::fs::write(&path, content).unwrap();
    }
    assert!(
        is_current(),
        "{file} is outdated; run QUORATE_WRITE_ROUTES=1 cargo test --workspace --lib routes::"
    );
}

#[test]
fn list_of_routes_is_current() {
    assert_generated("docs/reference/routes.md", &render_routes());
}

#[test]
fn find_matches_path_and_method() {
    for (method, path, route) in [
        (Method::GET, "/nacos/v1/cs/configs", HandlerId::Get),
        (Method::HEAD, "/nacos/v1/cs/configs", HandlerId::Get),
        (Method::POST, "/nacos/v1/cs/configs/", HandlerId::Publish),
        (Method::DELETE, "/nacos/v1/cs/configs", HandlerId::Remove),
        (Method::PUT, "/nacos/v1/cs/configs", HandlerId::WrongMethod),
        (Method::POST, "/nacos/v1/cs/configs/listener", HandlerId::Listen),
        (
            Method::GET,
            "/nacos/v1/cs/configs/listener",
            HandlerId::ConfigAdmin(ConfigRoute {
                version: ApiVersion::V1,
                operation: ConfigOperation::ListenersOfKey,
                writes: false,
            }),
        ),
        (Method::GET, "/nacos/v1/ns/raft/state", HandlerId::RaftState),
        (Method::GET, "/v1/ns/raft/datum", HandlerId::RaftDatum),
        (Method::POST, "/v1/ns/raft/datum", HandlerId::WrongMethod),
        (Method::GET, "/metrics", HandlerId::Metrics),
        (
            Method::GET,
            "/nacos/v1/console/health/readiness",
            HandlerId::Readiness(ProbeFormat::Text),
        ),
        (Method::GET, "/v3/console/health/readiness", HandlerId::Readiness(ProbeFormat::Console)),
        (Method::POST, "/nacos/v1/auth/users/login", HandlerId::Login),
        (Method::GET, "/nacos/v1/auth/login", HandlerId::WrongMethod),
        (Method::GET, "/nacos/prometheus/namespaceId/a/service/b", HandlerId::Targets),
        (Method::POST, "/nacos/prometheus", HandlerId::WrongMethod),
        (Method::GET, "/nacos/prometheus/namespaceId", HandlerId::Unknown),
        (Method::GET, "/quorate/v1/locks/renew", HandlerId::WrongMethod),
        (Method::GET, "/console/", HandlerId::Console),
        (Method::GET, "/console/config/app.yaml", HandlerId::Console),
        (Method::POST, "/console/config", HandlerId::WrongMethod),
        (Method::GET, "/consoles", HandlerId::Unknown),
        (Method::GET, "/nacos/v2/ns/instance/statuses/a", HandlerId::Naming(STATUSES)),
        (Method::GET, "/nacos/v2/ns/instance/statuses", HandlerId::Unknown),
        (Method::GET, "/nacos/prometheus/namespaceId/a/b", HandlerId::Unknown),
        (Method::GET, "/nacos/metrics", HandlerId::Unknown),
        (Method::GET, "/nacos/v1/cs/configs//", HandlerId::Unknown),
        (Method::GET, "/", HandlerId::Unknown),
    ] {
        assert_eq!(find(&method, path, None).route, route, "{method} {path}");
    }
}

#[test]
fn methods_lists_allowed_methods() {
    for (path, expected) in [
        ("/nacos/v1/cs/configs/", "GET, POST, DELETE"),
        ("/v1/ns/raft/datum", "GET"),
        ("/nacos/v1/auth/login", "POST"),
        ("/console/config", "GET"),
        ("/quorate/v1/webhooks/chat", "GET, PUT, DELETE"),
    ] {
        assert_eq!(methods(path), expected, "{path}");
    }
}

/// Lookup finds every row of the route table: no row hides another, and [`may_select`] accepts
/// every selector parameter.
#[test]
fn every_route_is_reachable() {
    for route_spec in routes() {
        let context = if route_spec.place == PathRoot::Root { "" } else { DEFAULT_CONTEXT_PATH };
        let query = route_spec.selector.map(|(name, value)| format!("a=b&{name}={value}&c=d"));
        let found =
            find(&route_spec.method, &format!("{context}{}", route_spec.path), query.as_deref());
        assert_eq!(format!("{found:?}"), format!("{route_spec:?}"));
    }
}

#[test]
fn route_family_matches_path_prefix() {
    for route_spec in routes().filter(|route_spec| !route_spec.path.is_empty()) {
        let (_, paths) = name_and_paths(route_spec.generation);
        assert!(paths.iter().any(|path| route_spec.path.starts_with(path)), "{route_spec:?}");
    }
}

/// If the paths of one operation required different permissions, a caller could bypass the check by
/// using another API version.
#[test]
fn operation_requires_same_access_on_all_paths() {
    let mut needs = HashMap::new();
    for route_spec in routes() {
        let operation = if let HandlerId::ConfigAdmin(it) = route_spec.route {
            format!("config {:?}", it.operation)
        } else if let HandlerId::Naming(it) = route_spec.route {
            format!("naming {:?}", it.operation)
        } else if let HandlerId::Users(it) = route_spec.route {
            format!("users {:?}", it.operation)
        } else {
            format!("{:?}", route_spec.route)
        };
        assert_eq!(
            *needs.entry(operation).or_insert(route_spec.required_access),
            route_spec.required_access,
            "{route_spec:?}"
        );
    }
}

/// The body is read after authorization, so a route that it selects must not require a different
/// permission. Only the bodies of v1 publish and remove select a route.
#[test]
fn body_selected_route_requires_same_access_as_default() {
    let selected = routes()
        .filter(|route_spec| route_spec.selector.is_some() && route_spec.method != Method::GET);
    let selected: Vec<_> = selected.collect();
    assert!(!selected.is_empty());
    for route_spec in selected {
        let plain =
            find(&route_spec.method, &format!("{DEFAULT_CONTEXT_PATH}{}", route_spec.path), None);
        assert!(matches!(plain.route, HandlerId::Publish | HandlerId::Remove), "{route_spec:?}");
        assert!(matches!(route_spec.route, HandlerId::ConfigAdmin(_)), "{route_spec:?}");
        assert_eq!(route_spec.required_access, plain.required_access, "{route_spec:?}");
    }
}

fn operation(route_spec: &RouteSpec) -> Option<ConfigOperation> {
    if let HandlerId::ConfigAdmin(asked) = route_spec.route { Some(asked.operation) } else { None }
}

#[test]
fn query_selects_route() {
    for (method, query, expected) in [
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
        assert_eq!(operation(find(&method, CONFIGS, Some(query))), expected, "{method} {query}");
    }
}

#[test]
fn form_selects_route() {
    let encoded = "application/x-www-form-urlencoded";
    let part = "--b\r\nContent-Disposition: form-data; name=\"import\"\r\n\r\ntrue\r\n--b--\r\n";
    for (method, kind, body, expected) in [
        (Method::DELETE, encoded, "delType=ids", Some(ConfigOperation::RemoveMany)),
        (Method::DELETE, "text/plain", "delType=ids", None),
        (Method::POST, encoded, "import=true", None),
        (Method::POST, "multipart/form-data; boundary=b", part, Some(ConfigOperation::Import)),
    ] {
        let request = Request::builder().method(method).uri(CONFIGS).header(CONTENT_TYPE, kind);
        let (parts, ()) = request.body(()).unwrap().into_parts();
        assert_eq!(
            find_by_form(&parts, body.as_bytes()).and_then(operation),
            expected,
            "{kind} {body}"
        );
    }
}

#[test]
fn writes_and_operator_routes_bypass_response_budget() {
    for (method, path, expected) in [
        (Method::GET, "/nacos/v3/client/cs/config", true),
        (Method::GET, "/quorate/v1/search", true),
        (Method::GET, "/quorate/v1/cluster", true),
        (Method::GET, "/console", false),
        (Method::GET, "/metrics", false),
        (Method::GET, "/quorate/v1/backup", false),
        (Method::POST, CONFIGS, false),
        (Method::POST, "/quorate/v1/services/instances", false),
    ] {
        assert_eq!(find(&method, path, None).needs_budget(), expected, "{method} {path}");
    }
}
