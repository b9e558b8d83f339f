//! Extracts credentials from a request's headers, query or form.

use std::borrow::Cow;

use hyper::Request;
use hyper::header::{AUTHORIZATION, HeaderMap, HeaderName};

use super::caller::header;
use crate::access::Credentials;
use crate::access::signature::SCHEME;
use crate::text::base64;
use crate::text::pairs::{Pairs, decode};

static TOKEN: HeaderName = HeaderName::from_static("accesstoken");
static NAME: HeaderName = HeaderName::from_static("username");
static PASSWORD: HeaderName = HeaderName::from_static("password");

/// Returns the value that follows the given scheme in the `Authorization` header.
#[inline]
fn authorized<'a>(headers: &'a HeaderMap, word: &str) -> Option<&'a str> {
    header(headers, &AUTHORIZATION)?.strip_prefix(word)
}

/// Returns the credentials in the headers and query. A parameter takes precedence over a header of
/// the same name.
#[inline]
pub(super) fn of_head<B>(request: &Request<B>) -> Credentials<'_> {
    let query = request.uri().query().unwrap_or_default();
    of(request.headers(), |name| first_of_query(query, name))
}

/// Returns the first value of a query parameter whose name is not percent-encoded. This runs for
/// every request, so it does not parse the rest of the query.
#[inline]
fn first_of_query<'a>(query: &'a str, name: &str) -> Option<Cow<'a, str>> {
    // Scanning bytes is faster than scanning characters.
    let mut pairs = query.as_bytes().split(|byte| *byte == b'&');
    decode(pairs.find_map(|pair| pair.strip_prefix(name.as_bytes())?.strip_prefix(b"="))?).ok()
}

/// Returns the credentials in the headers and parsed parameters, including the form.
pub(super) fn of_form<'a>(headers: &'a HeaderMap, pairs: &Pairs<'a>) -> Credentials<'a> {
    of(headers, |name| pairs.first(name).ok().flatten())
}

#[inline]
fn of<'a>(headers: &'a HeaderMap, sent: impl Fn(&str) -> Option<Cow<'a, str>>) -> Credentials<'a> {
    let either = |name, known| sent(name).or_else(|| header(headers, known).map(Cow::Borrowed));
    let bearer = authorized(headers, "Bearer ").map(Cow::Borrowed);
    let login = || (either("username", &NAME), either("password", &PASSWORD));
    Credentials::of(bearer, || either("accessToken", &TOKEN), login)
}

/// Returns HTTP Basic credentials, which Prometheus sends. Browsers add them automatically, so they
/// are valid only for reads.
pub(super) fn basic(headers: &HeaderMap) -> Credentials<'static> {
    let text = authorized(headers, "Basic ").and_then(base64::decoded);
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

/// Returns the request signature made with the cluster secret, if present.
pub(super) fn signature(headers: &HeaderMap) -> Option<&str> {
    authorized(headers, SCHEME)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(uri: &str, headers: &[(&str, &str)]) -> String {
        let mut request = Request::get(uri);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        match of_head(&request.body(()).unwrap()) {
            Credentials::None => "-".to_owned(),
            Credentials::Token(token) => token.into_owned(),
            Credentials::Password { name, password } => format!("{name}:{password}"),
        }
    }

    #[test]
    fn the_first_of_several_places_counts() {
        let bearer = ("Authorization", "Bearer b");
        for (uri, headers, want) in [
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
            assert_eq!(found(uri, headers), want, "{uri} {headers:?}");
        }
    }

    #[test]
    fn basic_credentials_are_read() {
        for (value, want) in [
            ("Basic dXNlcjpwYXNzOndvcmQ=", Some(("user", "pass:word"))),
            ("Basic dXNlcg==", None),
            ("Basic ???", None),
            ("Bearer dXNlcjpwYXNz", None),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(AUTHORIZATION, value.parse().unwrap());
            let read = basic(&headers);
            let want = want.map_or(Credentials::None, |(name, password)| Credentials::Password {
                name: name.into(),
                password: password.into(),
            });
            assert_eq!(read, want, "{value}");
        }
    }
}
