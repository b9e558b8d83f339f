//! Recognizes the console's API requests by their `Quorate-Console` header.
//!
//! The header protects against cross-site request forgery: a page of another origin can send it only
//! after a CORS preflight, which this server never grants.

use hyper::header::HeaderMap;

use crate::api::http::request::client_address::{header, is_same_origin};
use crate::codec::form::{Form, FormParams};

pub(crate) use crate::api::http::request::client_address::CONSOLE;

const MAX_PREFIX_BYTES: usize = 512;

/// The content of the `Quorate-Console` header.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ConsoleRequest {
    /// The part of the page's URL path before `/console/`, as the browser sees it.
    pub(crate) prefix: String,
    /// The logged-in user that the page displays. Empty if there is none.
    pub(crate) user: String,
}

impl ConsoleRequest {
    /// Parses the `Quorate-Console` header. Returns `None` if it is missing or malformed, or if the
    /// request comes from another origin.
    #[inline]
    pub(crate) fn read(headers: &HeaderMap) -> Option<Self> {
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
