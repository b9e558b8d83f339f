//! Serves the web console, which is built from `crates/server/console` and embedded in the binary.
//! Only these static files are public. The console gets its data from the same routes as any other
//! client.

pub(crate) mod path_prefix;
pub(crate) mod request;
pub(crate) mod session_cookie;

use std::io::Read;
use std::sync::OnceLock;

use bytes::Bytes;
use flate2::read::GzDecoder;
use hyper::StatusCode;
use hyper::header::{
    ACCEPT, ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_SECURITY_POLICY, ETAG,
    HeaderMap, HeaderName, HeaderValue, IF_NONE_MATCH, LOCATION, REFERRER_POLICY, VARY,
};

use super::request::client_address::header;
use super::response::{Response, TEXT, error_page, respond, value};

/// URL path of the console.
pub(super) const PATH: &str = "/console";

/// The response to non-browser clients at the context root, where Nacos had its console before 3.0.
/// Scripts use this route as a liveness check. Browsers are redirected to the console.
const WELCOME: &str =
    "Quorate, a Nacos-compatible server. The console is at /console/ on this port.";

/// A hash of the console's files. It is a segment of their URLs, so browsers can cache them
/// indefinitely.
const ASSET_HASH: &str = env!("CONSOLE_HASH");

/// The ETag of the console's HTML page.
const PAGE_ETAG: &str = concat!("W/\"", env!("CONSOLE_HASH"), "\"");

/// Maximum number of `../` segments in the page's asset URLs, so that a long request path cannot
/// inflate the page. No real console path is nested this deeply.
const MAX_PAGE_DEPTH: usize = 32;

/// The Content Security Policy. It allows only this server's files and forbids creating markup from
/// strings.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
     connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
     require-trusted-types-for 'script'; trusted-types 'none'";

/// An embedded console file.
struct Asset {
    name: &'static str,
    kind: &'static str,
    /// The gzip-compressed content.
    gzipped: &'static [u8],
    /// The uncompressed content. It is created on first use and then shared, so unauthenticated
    /// requests cannot increase memory use.
    plain: OnceLock<Bytes>,
}

impl Asset {
    fn plain(&self) -> Bytes {
        let unpack = || {
            let mut plain = Vec::new();
            let read = GzDecoder::new(self.gzipped).read_to_end(&mut plain);
            read.expect("the build script embeds valid gzip data");
            Bytes::from(plain)
        };
        self.plain.get_or_init(unpack).clone()
    }
}

macro_rules! file {
    ($name:literal, $kind:expr) => {
        Asset {
            name: $name,
            kind: $kind,
            gzipped: include_bytes!(concat!(env!("OUT_DIR"), "/console/", $name)),
            plain: OnceLock::new(),
        }
    };
}

static PAGE: Asset = file!("index.html", "text/html;charset=UTF-8");

const SCRIPT: &str = "text/javascript;charset=UTF-8";

// Defines `SCRIPTS`: `app.js` and the scripts that it loads on first use.
include!(concat!(env!("OUT_DIR"), "/console_scripts.rs"));

static FILES: [Asset; 3] = [
    file!("app.css", "text/css;charset=UTF-8"),
    file!("icon.svg", "image/svg+xml"),
    file!("LICENSES.txt", "text/plain;charset=UTF-8"),
];

/// Handles a `GET` at or below [`PATH`]. Any path that is not a static file returns the console's
/// HTML page, whose script does the routing.
pub(super) fn handle(headers: &HeaderMap, path: &str) -> Response {
    let Some(asset_path) = path.strip_prefix("/console/-/") else { return page(headers, path) };
    let name = asset_path.strip_prefix(ASSET_HASH).and_then(|rest| rest.strip_prefix('/'));
    match name.and_then(|name| SCRIPTS.iter().chain(&FILES).find(|file| file.name == name)) {
        Some(file) => {
            let mut response = respond_with_asset(headers, file);
            let lasting = HeaderValue::from_static("public, max-age=31536000, immutable");
            response.headers_mut().insert(CACHE_CONTROL, lasting);
            response
        }
        // The file is unknown, typically because a page that was loaded from another Quorate
        // release requested it.
        None => error_page(
            StatusCode::NOT_FOUND,
            "file not found in this release of the console; reload the page",
            path,
        ),
    }
}

/// Returns the page with asset URLs that are relative to `path`, because a proxy may have removed a prefix.
fn render_page(path: &str) -> String {
    let assets = match path.matches('/').count().checked_sub(2) {
        Some(depth) => format!("\"./{}-/", "../".repeat(depth.min(MAX_PAGE_DEPTH))),
        None => "\"./console/-/".to_owned(),
    };
    String::from_utf8_lossy(&PAGE.plain()).replace("\"/console/-/", &assets)
}

fn page(headers: &HeaderMap, path: &str) -> Response {
    let known = header(headers, &IF_NONE_MATCH).unwrap_or_default();
    let is_known = known.split(',').any(|tag| tag.trim() == PAGE_ETAG);
    let mut response =
        respond(StatusCode::OK, &HeaderValue::from_static(PAGE.kind), render_page(path));
    if is_known {
        *response.status_mut() = StatusCode::NOT_MODIFIED;
        *response.body_mut() = Bytes::new().into();
    }
    let more = [
        (CACHE_CONTROL, "no-cache"),
        (ETAG, PAGE_ETAG),
        (CONTENT_SECURITY_POLICY, POLICY),
        (REFERRER_POLICY, "no-referrer"),
        (HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
    ];
    for (name, value) in more {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

fn respond_with_asset(headers: &HeaderMap, file: &Asset) -> Response {
    let kind = HeaderValue::from_static(file.kind);
    let mut response = if accepts_gzip(headers) {
        let mut response = respond(StatusCode::OK, &kind, file.gzipped);
        response.headers_mut().insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        response
    } else {
        respond(StatusCode::OK, &kind, file.plain())
    };
    response.headers_mut().insert(VARY, HeaderValue::from_static("accept-encoding"));
    response
}

fn accepts_gzip(headers: &HeaderMap) -> bool {
    let accepted = header(headers, &ACCEPT_ENCODING).unwrap_or_default();
    accepted.split(',').any(|part| {
        let (name, weight) = part.split_once(';').unwrap_or((part, ""));
        let refuses = ["q=0", "q=0.0", "q=0.00", "q=0.000"].contains(&weight.trim());
        name.trim().eq_ignore_ascii_case("gzip") && !refuses
    })
}

/// Returns whether the request accepts HTML, as a browser does when it opens a page.
pub(super) fn is_browser(headers: &HeaderMap) -> bool {
    header(headers, &ACCEPT).is_some_and(|kinds| kinds.contains("text/html"))
}

/// Handles the context root, such as `/nacos/`. Redirects browsers to `console/` below the context
/// path, and returns a short text to other clients. The console's script then navigates to [`PATH`]
/// if the browser can reach that path.
pub(super) fn welcome(headers: &HeaderMap, context: &str, path: &str) -> Response {
    let is_browser = is_browser(headers);
    let mut response =
        respond(if is_browser { StatusCode::FOUND } else { StatusCode::OK }, &TEXT, WELCOME);
    if is_browser {
        // Use a relative `Location`, because a proxy may have removed a path prefix.
        let is_in_directory = path.ends_with('/') || path.ends_with("/index.html");
        let directory = context.rfind('/').and_then(|at| context.get(at..));
        let directory = directory.filter(|_| !is_in_directory).unwrap_or_default();
        response.headers_mut().insert(LOCATION, value(format!(".{directory}/console/?entry")));
    }
    response.headers_mut().insert(VARY, HeaderValue::from_static("accept"));
    response
}

#[cfg(test)]
mod tests {
    use super::super::response::body_bytes;
    use super::*;

    fn get(path: &str, sent: &[(HeaderName, &'static str)]) -> Response {
        let headers =
            sent.iter().map(|(name, value)| (name.clone(), HeaderValue::from_static(value)));
        handle(&headers.collect(), path)
    }

    #[test]
    fn routes_serve_page_and_assets_are_cacheable() {
        let script = format!("/console/-/{ASSET_HASH}/app.js");
        for (path, status, kind, cache) in [
            ("/console", 200, "text/html;charset=UTF-8", "no-cache"),
            ("/console/config", 200, "text/html;charset=UTF-8", "no-cache"),
            ("/console/app.yaml/-/x", 200, "text/html;charset=UTF-8", "no-cache"),
            (&script, 200, "text/javascript;charset=UTF-8", "public, max-age=31536000, immutable"),
            ("/console/-/0123456789abcdef/app.js", 404, "application/json", ""),
            ("/console/-/", 404, "application/json", ""),
        ] {
            let response = get(path, &[]);
            let seen = |name: &HeaderName| header(response.headers(), name).unwrap_or_default();
            let found = (
                response.status().as_u16(),
                seen(&hyper::header::CONTENT_TYPE),
                seen(&CACHE_CONTROL),
            );
            assert_eq!(found, (status, kind, cache), "{path}");
        }
    }

    #[test]
    fn matching_etag_returns_not_modified() {
        for (tag, status) in [(PAGE_ETAG, 304), ("\"a\", W/\"b\"", 200)] {
            assert_eq!(get("/console/", &[(IF_NONE_MATCH, tag)]).status(), status, "{tag}");
        }
    }

    #[test]
    fn decompressed_assets_are_shared() {
        for path in ["app.js", "editor.js"].map(|it| format!("/console/-/{ASSET_HASH}/{it}")) {
            let [one, other] = [(); 2].map(|()| body_bytes(get(&path, &[]).into_body()));
            assert!(!one.is_empty(), "{path}");
            assert_eq!(one.as_ptr(), other.as_ptr(), "{path}");
        }
    }

    #[test]
    fn imported_scripts_are_served() {
        let mut imports = 0;
        for script in &SCRIPTS {
            let source = String::from_utf8_lossy(&script.plain()).replace('`', "\"");
            let paths = source.split("\"./").skip(1).filter_map(|rest| rest.split_once('"'));
            for (stem, _) in paths.filter_map(|(path, _)| path.split_once(".js")) {
                let path = format!("/console/-/{ASSET_HASH}/{stem}.js");
                assert_eq!(get(&path, &[]).status(), 200, "{path} from {}", script.name);
                imports += 1;
            }
        }
        assert!(imports > 0);
    }

    #[test]
    fn gzip_follows_accept_encoding() {
        for (accepted, expected) in
            [("gzip, br", true), ("br;q=1, GZIP;q=0.5", true), ("gzip;q=0", false), ("br", false)]
        {
            let response =
                get(&format!("/console/-/{ASSET_HASH}/app.js"), &[(ACCEPT_ENCODING, accepted)]);
            assert_eq!(response.headers().contains_key(CONTENT_ENCODING), expected, "{accepted}");
        }
    }
}
