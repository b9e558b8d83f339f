//! Extracts credentials from a request's headers, query, form or session cookie.

use std::borrow::Cow;

use hyper::Request;
use hyper::header::{AUTHORIZATION, HeaderMap, HeaderName};

use super::client_address::header;
use crate::api::http::console::request::ConsoleRequest;
use crate::api::http::console::session_cookie::SessionCookie;
use crate::api::state::App;
use crate::auth::Credentials;
use crate::auth::credentials::request_signing::SCHEME;
use crate::codec::base64;
use crate::codec::form::{FormParams, decode};

static TOKEN: HeaderName = HeaderName::from_static("accesstoken");
static NAME: HeaderName = HeaderName::from_static("username");
static PASSWORD: HeaderName = HeaderName::from_static("password");

/// Returns the value that follows the given scheme in the `Authorization` header.
#[inline]
fn authorization<'a>(headers: &'a HeaderMap, scheme: &str) -> Option<&'a str> {
    header(headers, &AUTHORIZATION)?.strip_prefix(scheme)
}

/// Returns the credentials in the headers and query. A parameter takes precedence over a header of
/// the same name.
#[inline]
pub(crate) fn from_headers<B>(request: &Request<B>) -> Credentials<'_> {
    let query = request.uri().query().unwrap_or_default();
    extract(request.headers(), |name| first_query_value(query, name))
}

/// Returns the first value of a query parameter whose name is not percent-encoded. This runs for
/// every request, so it does not parse the rest of the query.
#[inline]
fn first_query_value<'a>(query: &'a str, name: &str) -> Option<Cow<'a, str>> {
    // Scanning bytes is faster than scanning characters.
    let mut params = query.as_bytes().split(|byte| *byte == b'&');
    decode(params.find_map(|pair| pair.strip_prefix(name.as_bytes())?.strip_prefix(b"="))?).ok()
}

/// Returns the credentials in the headers and parsed parameters, including the form.
pub(crate) fn from_form<'a>(headers: &'a HeaderMap, params: &FormParams<'a>) -> Credentials<'a> {
    extract(headers, |name| params.first(name).ok().flatten())
}

#[inline]
fn extract<'a>(
    headers: &'a HeaderMap,
    sent: impl Fn(&str) -> Option<Cow<'a, str>>,
) -> Credentials<'a> {
    let either = |name, known| sent(name).or_else(|| header(headers, known).map(Cow::Borrowed));
    let bearer = authorization(headers, "Bearer ").map(Cow::Borrowed);
    let login = || (either("username", &NAME), either("password", &PASSWORD));
    Credentials::select(bearer, || either("accessToken", &TOKEN), login)
}

/// Returns the token in the session cookie, or `None` unless the request comes from a logged-in console.
#[inline]
pub(crate) fn from_session(app: &App, headers: &HeaderMap) -> Option<Credentials<'static>> {
    let console = ConsoleRequest::read(headers).filter(|console| !console.user.is_empty())?;
    // Browser tabs share the cookie, so another user may have logged in since this tab was loaded.
    // Accept the session only if it belongs to the user that the tab shows.
    let session = SessionCookie::new(app, &console, headers).session();
    let session = session.filter(|session| session.user == console.user);
    // If there is no matching session, use an empty token, which is invalid. Without any token, the
    // request would get the permissions of the anonymous role.
    Some(Credentials::Token(session.map(|session| session.token).unwrap_or_default().into()))
}

/// Returns HTTP Basic credentials, which Prometheus sends. They are accepted only for reads,
/// because a browser adds them automatically, even to a request that another site causes.
pub(crate) fn basic(headers: &HeaderMap) -> Credentials<'static> {
    let text = authorization(headers, "Basic ").and_then(base64::decode);
    let Some(text) = text.and_then(|bytes| String::from_utf8(bytes).ok()) else {
        return Credentials::None;
    };
    match text.split_once(':') {
        Some((name, password)) => Credentials::Password {
            name: name.to_owned().into(),
            password: password.to_owned().into(),
        },
        None => Credentials::None,
    }
}

/// Returns whether the bearer token is this node's operator key.
pub(crate) fn has_operator_key(app: &App, headers: &HeaderMap) -> bool {
    authorization(headers, "Bearer ").is_some_and(|token| app.auth.is_operator(token))
}

/// Returns the request signature made with the cluster secret, if present.
pub(crate) fn signature(headers: &HeaderMap) -> Option<&str> {
    authorization(headers, SCHEME)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(uri: &str, headers: &[(&str, &str)]) -> String {
        let mut request = Request::get(uri);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        match from_headers(&request.body(()).unwrap()) {
            Credentials::None => "-".to_owned(),
            Credentials::Token(token) => token.into_owned(),
            Credentials::Password { name, password } => format!("{name}:{password}"),
        }
    }

    #[test]
    fn credential_sources_have_fixed_precedence() {
        let bearer = ("Authorization", "Bearer b");
        for (uri, headers, expected) in [
            ("/", &[bearer][..], "b"),
            ("/?accessToken=q", &[bearer], "b"),
            ("/?accessToken=q", &[("accessToken", "h")], "q"),
            ("/", &[("AccessToken", "h")], "h"),
            ("/", &[("Authorization", "bearer b")], "-"),
            ("/?username=a%20b&password=c", &[], "a b:c"),
            ("/?username=a", &[("password", "c")], "a:c"),
            ("/?username=a", &[], "-"),
            ("/?accessToken=&username=a&password=c", &[], "a:c"),
            ("/?accessToken=AUTH_DISABLED", &[], "-"),
            ("/", &[("Cookie", "accessToken=x")], "-"),
            ("/?x=accessToken&xaccessToken=y&accessToken=%71%2B&accessToken=z", &[bearer], "b"),
            ("/?x=accessToken&xaccessToken=y&accessToken=%71%2B&accessToken=z", &[], "q+"),
        ] {
            assert_eq!(found(uri, headers), expected, "{uri} {headers:?}");
        }
    }

    #[test]
    fn basic_credentials_are_read() {
        for (value, expected) in [
            ("Basic dXNlcjpwYXNzOndvcmQ=", Some(("user", "pass:word"))),
            ("Basic dXNlcg==", None),
            ("Basic ???", None),
            ("Bearer dXNlcjpwYXNz", None),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(AUTHORIZATION, value.parse().unwrap());
            let read = basic(&headers);
            let expected = expected.map_or(Credentials::None, |(name, password)| {
                Credentials::Password { name: name.into(), password: password.into() }
            });
            assert_eq!(read, expected, "{value}");
        }
    }
}
