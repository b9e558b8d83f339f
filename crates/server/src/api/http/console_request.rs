//! Recognizes the console's API requests by their `Quorate-Console` header.
//!
//! The header protects against cross-site request forgery: a page of another origin can send it only
//! after a CORS preflight, which this server never grants.

use hyper::header::{HOST, HeaderMap, HeaderName, ORIGIN};

use super::client_address::header;
use crate::codec::form::{Form, FormParams};

pub(super) static CONSOLE: HeaderName = HeaderName::from_static("quorate-console");
static FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

const MAX_PREFIX_BYTES: usize = 512;

/// The content of the `Quorate-Console` header.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ConsoleRequest {
    /// The part of the page's URL path before `/console/`, as the browser sees it.
    pub(super) prefix: String,
    /// The logged-in user that the page displays. Empty if there is none.
    pub(super) user: String,
}

impl ConsoleRequest {
    /// Parses the `Quorate-Console` header. Returns `None` if it is missing or malformed, or if the
    /// request comes from another origin.
    #[inline]
    pub(super) fn read(headers: &HeaderMap) -> Option<Self> {
        let params = FormParams::parse(header(headers, &CONSOLE)?, Form::None).ok()?;
        let prefix = params.first("prefix").ok()??.into_owned();
        let user = params.first("user").ok()?.unwrap_or_default().into_owned();
        (is_valid_prefix(&prefix) && is_same_origin(headers)).then_some(Self { prefix, user })
    }
}

/// Returns whether a prefix can be used in a cookie's `Path` and in a URL.
fn is_valid_prefix(prefix: &str) -> bool {
    (prefix.is_empty() || prefix.starts_with('/'))
        && prefix.len() <= MAX_PREFIX_BYTES
        && prefix.bytes().all(|byte| byte.is_ascii_graphic() && !b";?#\\".contains(&byte))
}

/// Returns false if `Sec-Fetch-Site` or `Origin` shows that a page of another origin sent the
/// request. Another port of the same host is another origin.
fn is_same_origin(headers: &HeaderMap) -> bool {
    if let Some(site) = headers.get(&FETCH_SITE) {
        return site == "same-origin";
    }
    // Browsers omit `Sec-Fetch-Site` over plain HTTP, except on localhost, so fall back to
    // comparing `Origin` with `Host`.
    let host = header(headers, &HOST).unwrap_or_default();
    headers.get_all(ORIGIN).iter().all(|origin| {
        let authority = origin.to_str().ok().and_then(|origin| origin.split_once("://"));
        authority.is_some_and(|(_, authority)| authority.eq_ignore_ascii_case(host))
    })
}
