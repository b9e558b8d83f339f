//! Rewrites request paths from the configured context path to `/nacos`, which the route table uses.
//! The context path is the prefix of all Nacos routes, and clients must be configured with the same
//! value.

use std::borrow::Cow;

use http_body_util::Full;
use hyper::http::uri::PathAndQuery;
use hyper::{Method, Request, Uri};

use crate::api::http::console::request::CONSOLE;
use crate::api::http::console::{self, path_prefix};
use crate::api::http::request::client_address::find_header;
use crate::api::http::request::forwarded;
use crate::api::http::response::{ErrorPageMark, Response, body_bytes};
use crate::api::http::routes::handler_id::HandlerId;
use crate::api::http::routes::{self, DEFAULT_CONTEXT_PATH};

/// Maps a path below `context` to the same path below [`DEFAULT_CONTEXT_PATH`]. Returns `None` if the path stays
/// unchanged.
fn canonical_path(context: &str, path: &str) -> Option<String> {
    // Quorate's own routes ignore the context path. So does `/nacos/serverlist`, which several SDKs
    // hard-code.
    let own = ["/quorate", "/metrics", console::PATH, "/nacos/serverlist"];
    if own.iter().any(|own| path.strip_prefix(own).is_some_and(is_rest)) {
        return None;
    }
    match path.strip_prefix(context).filter(|rest| is_rest(rest)) {
        Some(rest) => Some(format!("{DEFAULT_CONTEXT_PATH}{rest}")),
        // The path starts with `/nacos`, but another context path is configured. Prepend `/-` so
        // that it matches no route.
        None if path.strip_prefix(DEFAULT_CONTEXT_PATH).is_some_and(is_rest) => {
            Some(format!("/-{path}"))
        }
        None => None,
    }
}

fn is_rest(rest: &str) -> bool {
    rest.is_empty() || rest.starts_with('/')
}

/// Returns the path as it appears in the route table.
pub(super) fn inner<'a>(context: &str, path: &'a str) -> Cow<'a, str> {
    let canonical =
        if context == DEFAULT_CONTEXT_PATH { None } else { canonical_path(context, path) };
    canonical.map_or(Cow::Borrowed(path), Cow::Owned)
}

/// Returns whether the request's path may differ from the form that the route table uses.
#[inline]
pub(super) fn needs_rewrite<B>(context: &str, request: &Request<B>) -> bool {
    context != DEFAULT_CONTEXT_PATH || find_header(request.headers(), &CONSOLE).is_some()
}

/// Rewrites the request's path to the form that the route table uses.
pub(super) fn rewrite_request<B>(context: &str, request: &mut Request<B>) {
    let path = request.uri().path();
    let is_console = find_header(request.headers(), &CONSOLE).is_some();
    let from_console = if is_console { path_prefix::api_path(context, path) } else { None };
    let is_proxied = from_console
        .as_deref()
        .is_some_and(|route| path_prefix::has_proxy_prefix(context, path, route));
    let Some(path) = from_console.or_else(|| canonical_path(context, path)) else { return };
    // The prefix shows that the request passed through a proxy, which may run on this host and add
    // no header. Mark the request as forwarded, so that it cannot reach the routes that accept only
    // local requests.
    if is_proxied {
        forwarded::mark_forwarded(request.headers_mut());
    }
    let text = match request.uri().query() {
        Some(query) => format!("{path}?{query}"),
        None => path,
    };
    let mut parts = request.uri().clone().into_parts();
    parts.path_and_query = PathAndQuery::try_from(text).ok();
    if let Ok(uri) = Uri::from_parts(parts) {
        *request.uri_mut() = uri;
    }
}

/// Replaces the rewritten path in an error page with the path that the client requested.
pub(super) fn restore_path(response: Response, inner: &str, requested: &str) -> Response {
    if response.extensions().get::<ErrorPageMark>().is_none() {
        return response;
    }
    // Match the paths as they appear in the error page: JSON-escaped, and without the leading
    // slash, which some messages omit.
    let written = |path: &str| {
        let text = serde_json::to_string(path.trim_start_matches('/')).unwrap_or_default();
        text.trim_matches('"').to_owned()
    };
    let inner = written(inner);
    let requested = written(requested);
    response.map(|body| {
        let page = String::from_utf8_lossy(&body_bytes(body)).replace(&inner, &requested);
        Full::new(page.into())
    })
}

/// Returns a hint for a 404 that is caused by a wrong context path or a double slash, or else an
/// empty string.
pub(super) fn hint(context: &str, method: &Method, path: &str) -> String {
    let path = path.strip_prefix("/-").unwrap_or(path);
    let inner = path.find("/v").and_then(|at| path.get(at..)).unwrap_or_default();
    let is_known = routes::find(method, &format!("{DEFAULT_CONTEXT_PATH}{inner}"), None).route
        != HandlerId::Unknown;
    let context = if context.is_empty() { "/" } else { context };
    if path.contains("//") {
        return " The path contains a double slash; remove one.".to_owned();
    }
    if inner.is_empty() || !is_known {
        return String::new();
    }
    format!(
        " This server's context path is {context}: configure the client to use it, or change the \
         server's context_path setting."
    )
}

#[cfg(test)]
mod tests {
    use hyper::StatusCode;

    use super::*;
    use crate::api::http::response::tests::response_parts;
    use crate::api::http::response::{TEXT, error_page, respond};

    #[test]
    fn routes_follow_context_path() {
        for (context, path, expected) in [
            ("/a", "/a/v1/cs/configs", Some("/nacos/v1/cs/configs")),
            ("/a", "/a", Some("/nacos")),
            ("/a", "/ab/v1/cs/configs", None),
            ("/a", "/nacos/v1/cs/configs", Some("/-/nacos/v1/cs/configs")),
            ("/a", "/a/serverlist", Some("/nacos/serverlist")),
            ("/a", "/nacos/serverlist", None),
            ("/a", "/v3/console/ns/service", None),
            ("", "/v1/cs/configs", Some("/nacos/v1/cs/configs")),
            ("", "/quorate/v1/cluster", None),
            ("", "/metrics", None),
            ("", "/console/config", None),
            ("", "/", Some("/nacos/")),
        ] {
            assert_eq!(canonical_path(context, path).as_deref(), expected, "{context} {path}");
        }
    }

    #[test]
    fn error_page_names_requested_path() {
        for (inner, requested, message) in [
            (
                "/-/nacos/v1/cs/configs",
                "/nacos/v1/cs/configs",
                "No static resource -/nacos/v1/cs/configs.",
            ),
            (
                "/nacos/v1/cs/configs",
                "/a/v1/cs/configs",
                "Required parameter 'dataId' is not present.",
            ),
            ("/nacos/v1/ns/x", "/v1/ns/x", "no such api:GET:/nacos/v1/ns/x"),
        ] {
            let page = error_page(StatusCode::NOT_FOUND, message, inner);
            let text = response_parts(restore_path(page, inner, requested)).2;
            let page: serde_json::Value = serde_json::from_str(&text).unwrap();
            assert_eq!(page["path"], requested);
            assert!(!text.contains(inner) && !text.contains("/-"), "{text}");
        }
        let content = respond(StatusCode::OK, &TEXT, "/nacos/x");
        assert_eq!(
            response_parts(restore_path(content, "/nacos/x", "/a/x")).2,
            "/nacos/x",
            "no page"
        );
    }

    #[test]
    fn wrong_context_path_gets_hint() {
        let hint = |context, path| hint(context, &Method::GET, path);
        assert!(hint("/nacos", "/other/v1/cs/configs").contains("context path is /nacos:"));
        assert!(hint("/nacos", "/v1/cs/configs").contains("context path is /nacos:"));
        assert!(hint("", "/-/nacos/v1/cs/configs").contains("context path is /:"));
        assert!(hint("/nacos", "/nacos//v1/cs/configs").contains("double slash"));
        assert_eq!(hint("/nacos", "/nacos/v1/cs/other"), "");
        assert_eq!(hint("/nacos", "/favicon.ico"), "");
    }
}
