//! The origin of a request: the client's address and application, and whether the request is local.

use std::borrow::Cow;
use std::net::IpAddr;

use hyper::header::{HOST, HeaderMap, HeaderName, HeaderValue, ORIGIN, USER_AGENT};
use quorate_core::model::gray::ClientLabels;

use super::forwarded::{FORWARDED_FOR, REAL_IP, is_forwarded};
use super::sender::Client;
use crate::api::host_filter::{HostFilter, has_loopback_host, is_loopback_authority};
use crate::api::state::App;
use crate::audit::Actor;
use crate::auth::Caller;
use crate::codec::hex_and_address;
use crate::domain::clients::client_identity::ClientIdentity;
use crate::domain::clients::model::rejected_writes::ConfigWriter;
use crate::platform::fd_limit::is_localhost;

pub(crate) static CONSOLE: HeaderName = HeaderName::from_static("quorate-console");
static FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");
static VIPSERVER_TAG: HeaderName = HeaderName::from_static("vipserver-tag");
static CLIENT_VERSION: HeaderName = HeaderName::from_static("client-version");
static APP_NAME: HeaderName = HeaderName::from_static("client-appname");

/// Maximum length of a reported client address. The address is stored with each write.
const MAX_IP_BYTES: usize = 64;

/// Returns the first value of a header. A request has so few headers that a scan costs less than
/// hashing the name, and every read looks for several that are usually absent.
pub(crate) fn find_header<'a>(
    headers: &'a HeaderMap,
    name: &HeaderName,
) -> Option<&'a HeaderValue> {
    headers.iter().find_map(|(other, value)| (other == name).then_some(value))
}

/// Returns a header as a string, or `None` if it is missing or not visible ASCII.
pub(crate) fn header<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    find_header(headers, name).and_then(|value| value.to_str().ok())
}

/// Returns the client address as Nacos determines it: the first entry of `X-Forwarded-For`, else
/// `X-Real-IP`, else `peer`, the socket's remote address. The client can forge it unless
/// `trusted_proxies` is set.
pub(crate) fn ip(headers: &HeaderMap, peer: IpAddr) -> Cow<'_, str> {
    reported_ip(headers).map_or_else(|| Cow::Owned(hex_and_address::address(peer)), Cow::Borrowed)
}

/// Returns the client address in the request's headers.
pub(crate) fn reported_ip(headers: &HeaderMap) -> Option<&str> {
    let first = |name| {
        let value = header(headers, name)?;
        let first = value.split(',').next().unwrap_or_default().trim();
        (!first.is_empty() && first.len() <= MAX_IP_BYTES).then_some(first)
    };
    first(&FORWARDED_FOR).or_else(|| first(&REAL_IP))
}

/// Returns the client address for audit records and rate limits. The client cannot forge it: it is
/// the socket's remote address, or the one that a trusted proxy reported.
pub(crate) fn verified_address(app: &App, headers: &HeaderMap, peer: IpAddr) -> IpAddr {
    if app.http.trusted_proxies.is_empty() {
        return peer;
    }
    // `forwarded::normalize` has replaced this header with the verified address.
    header(headers, &FORWARDED_FOR).and_then(|text| text.parse().ok()).unwrap_or(peer)
}

/// Returns the client address to store with a config change. While access control is off, this is
/// the address that the client reports, as in Nacos. Otherwise it is the verified address, because
/// the audit log shows it.
pub(crate) fn author_address(client: &Client, headers: &HeaderMap) -> String {
    if client.caller.is_unrestricted() {
        ip(headers, client.peer).into_owned()
    } else {
        client.address.to_canonical().to_string()
    }
}

/// Returns the caller's identity for the audit log.
pub(crate) fn actor(app: &App, client: &Client, headers: &HeaderMap) -> Actor {
    let (user, credential) = client.caller.identity();
    Actor {
        user: user.to_owned(),
        credential: credential.to_owned(),
        address: verified_address(app, headers, client.peer).to_canonical().to_string(),
        client: header(headers, &USER_AGENT).unwrap_or_default().to_owned(),
    }
}

/// Returns whether a request comes directly from a program on this host. A forwarded request is never local,
/// whatever address it reports, and neither is a browser request made by a page of another site.
/// With DNS rebinding, only `Host` reveals such a page.
pub(crate) fn is_local(headers: &HeaderMap, peer: IpAddr) -> bool {
    is_localhost(peer)
        && !is_forwarded(headers)
        && has_loopback_host(headers)
        && !is_from_remote_page(headers)
}

/// Returns whether a browser marks the request as coming from a non-loopback page.
///
/// For loads such as images, browsers send no `Origin`, only `Sec-Fetch-Site` (Fetch Metadata). The
/// value `same-site` is ambiguous. If `Host` is a loopback name, the page belongs to another
/// program on this host. Otherwise the page may come from another host of the same domain, so it
/// counts as remote.
fn is_from_remote_page(headers: &HeaderMap) -> bool {
    let mut origins = headers.get_all(ORIGIN).iter().peekable();
    if origins.peek().is_none() {
        let site = header(headers, &FETCH_SITE);
        return site == Some("cross-site")
            || site == Some("same-site") && !has_loopback_host(headers);
    }
    !origins.all(|value| value.to_str().is_ok_and(is_loopback_authority))
}

/// Returns false if `Sec-Fetch-Site` or `Origin` shows that a page of another origin sent the
/// request. Another port of the same host is another origin.
pub(crate) fn is_same_origin(headers: &HeaderMap) -> bool {
    if let Some(site) = find_header(headers, &FETCH_SITE) {
        return site == "same-origin";
    }
    // Browsers omit `Sec-Fetch-Site` over plain HTTP, except on localhost, so fall back to
    // comparing `Origin` with `Host`. nginx's `$host` drops the port. That is accepted with the
    // console's header, which a page on another port cannot send without a CORS preflight.
    let is_host =
        |it: &str| header(headers, &HOST).is_some_and(|host| it.eq_ignore_ascii_case(host));
    headers.get_all(ORIGIN).iter().all(|origin| {
        let authority = origin.to_str().ok().and_then(|origin| origin.split_once("://"));
        authority.is_some_and(|(_, authority)| {
            let name = authority.rsplit_once(':').map(|(name, _port)| name);
            is_host(authority) || headers.contains_key(&CONSOLE) && name.is_some_and(is_host)
        })
    })
}

/// Returns whether a browser sent the request for a page that this server did not serve. Pages of
/// other programs on localhost do not count as cross-site.
///
/// With DNS rebinding, a remote page can point its own host name at this host and appear
/// same-origin. A direct request from a browser on this host therefore also counts as cross-site
/// unless `hosts` accepts its `Host` header.
pub(crate) fn is_cross_site(hosts: &HostFilter, headers: &HeaderMap, peer: IpAddr) -> bool {
    let site = header(headers, &FETCH_SITE);
    if site != Some("none") && !is_same_origin(headers) {
        return is_from_remote_page(headers);
    }
    let is_browser = site.is_some() || headers.contains_key(ORIGIN);
    is_browser && is_localhost(peer) && !is_forwarded(headers) && !hosts.accepts_headers(headers)
}

/// Returns the labels that select a gray release: the client address, and the requested tag or else
/// the `Vipserver-Tag` header.
pub(crate) fn labels(headers: &HeaderMap, peer: IpAddr, tag: Option<&str>) -> ClientLabels {
    let carried = || header(headers, &VIPSERVER_TAG).unwrap_or_default();
    ClientLabels::new(&ip(headers, peer), tag.unwrap_or_else(carried))
}

/// Returns the application name that the client reports, which need not be ASCII.
pub(crate) fn app(headers: &HeaderMap) -> Option<&str> {
    find_header(headers, &APP_NAME)
        .map(|it| std::str::from_utf8(it.as_bytes()).unwrap_or("(not UTF-8)"))
}

/// Returns the SDK and its version, or the name of another HTTP client.
pub(crate) fn sdk(headers: &HeaderMap) -> &str {
    let version = header(headers, &CLIENT_VERSION).filter(|it| it.starts_with("Nacos"));
    version.or_else(|| header(headers, &USER_AGENT)).unwrap_or_default()
}

pub(crate) fn identity(headers: &HeaderMap, peer: IpAddr, caller: &Caller) -> ClientIdentity {
    let application = app(headers).unwrap_or_default();
    ClientIdentity::new(&ip(headers, peer), application, caller.identity().0, sdk(headers))
}

pub(crate) fn config_writer(client: &Client, headers: &HeaderMap) -> ConfigWriter {
    let identity = identity(headers, client.peer, &client.caller);
    ConfigWriter { client: identity, address: client.address, port: None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forwarding_headers_take_precedence_over_peer() {
        let long = "1".repeat(65);
        for (forwarded, real, expected) in [
            (None, None, "127.0.0.1"),
            (Some(" 10.0.0.1 , 10.0.0.2"), Some("10.0.0.3"), "10.0.0.1"),
            (Some(""), Some("10.0.0.3"), "10.0.0.3"),
            (Some(" ,10.0.0.2"), None, "127.0.0.1"),
            (Some(long.as_str()), None, "127.0.0.1"),
        ] {
            let mut headers = HeaderMap::new();
            for (name, value) in [(&FORWARDED_FOR, forwarded), (&REAL_IP, real)] {
                if let Some(value) = value {
                    headers.insert(name, value.parse().unwrap());
                }
            }
            let peer = IpAddr::from([127, 0, 0, 1]);
            assert_eq!(ip(&headers, peer), expected, "{forwarded:?}");
        }
    }

    #[test]
    fn cross_site_requests_are_detected() {
        let here = IpAddr::from([127, 0, 0, 1]);
        let there = IpAddr::from([10, 0, 0, 1]);
        let hosts = HostFilter::new(vec!["allowed.example".to_owned()]);
        let evil = "http://evil.example";
        let own = "http://q.example:8848";
        // Each expected pair is the result for a browser on this host, then for one on another
        // host.
        for (sent, expected) in [
            (&[("host", "q.example:8848")][..], (false, false)),
            (&[("host", "localhost:8848"), ("origin", evil)], (true, true)),
            (&[("host", "localhost:8848"), ("origin", "null")], (true, true)),
            (&[("host", "localhost:8848"), ("sec-fetch-site", "cross-site")], (true, true)),
            (&[("host", "localhost:8848"), ("origin", "http://localhost:3000")], (false, false)),
            (&[("host", "localhost:8848"), ("origin", "http://localhost:8848")], (false, false)),
            // DNS rebinding: the page's name resolves to this host.
            (&[("host", "evil.example"), ("origin", evil)], (true, false)),
            (&[("host", "evil.example"), ("sec-fetch-site", "same-origin")], (true, false)),
            (&[("host", "q.example:8848"), ("origin", own)], (true, false)),
            (&[("host", "allowed.example"), ("origin", "http://allowed.example")], (false, false)),
            (&[("host", "q.localhost"), ("sec-fetch-site", "same-origin")], (false, false)),
            // A request through a proxy is not subject to the DNS rebinding check of `Host`.
            (
                &[("x-real-ip", "8.8.8.8"), ("origin", own), ("sec-fetch-site", "same-origin")],
                (false, false),
            ),
            (
                &[("host", "q.example"), ("origin", own), ("sec-fetch-site", "same-site")],
                (true, true),
            ),
            // Loading an image or following a link sends `Sec-Fetch-Site` but no `Origin`.
            (&[("host", "q.example"), ("sec-fetch-site", "same-site")], (true, true)),
            (&[("host", "localhost:8848"), ("sec-fetch-site", "same-site")], (false, false)),
            (&[("host", "q.example"), ("sec-fetch-site", "none")], (true, false)),
        ] {
            let mut headers = HeaderMap::new();
            for (name, value) in sent {
                headers.append(HeaderName::from_static(name), value.parse().unwrap());
            }
            let found =
                (is_cross_site(&hosts, &headers, here), is_cross_site(&hosts, &headers, there));
            assert_eq!(found, expected, "{sent:?}");
        }
    }

    #[test]
    fn host_without_port_is_same_origin_only_for_console() {
        for (host, origin, expected) in [
            ("q.example", "http://q.example:8080", true),
            ("[fd00::1]", "http://[fd00::1]:8080", true),
            ("q.example:8848", "http://q.example:8080", false),
            ("q.example:8848", "http://q.example", false),
            ("q.example", "http://q.example.org:8080", false),
            ("q.example", "null", false),
        ] {
            let sent = [(HOST, host.parse().unwrap()), (ORIGIN, origin.parse().unwrap())];
            let mut headers = HeaderMap::from_iter(sent);
            assert!(!is_same_origin(&headers), "{host} {origin}");
            headers.insert(&CONSOLE, HeaderValue::from_static("prefix="));
            assert_eq!(is_same_origin(&headers), expected, "{host} {origin}");
            headers.insert(&FETCH_SITE, HeaderValue::from_static("same-site"));
            assert!(!is_same_origin(&headers), "{host} {origin}");
        }
    }

    #[test]
    fn only_direct_loopback_requests_are_local() {
        let here = IpAddr::from([127, 0, 0, 1]);
        for (sent, expected) in [
            (&[][..], true),
            (&[("host", "localhost:8848")], true),
            (&[("host", "page.example:8848")], false),
            (&[("x-forwarded-for", "127.0.0.1, ::1"), ("x-real-ip", "127.0.0.1")], false),
            (&[("x-real-ip", "::1")], false),
            (&[("x-forwarded-proto", "https")], false),
            (&[("x-forwarded-for", "8.8.8.8")], false),
            (&[("x-forwarded-for", "127.0.0.1, 8.8.8.8")], false),
            (&[("x-forwarded-for", "127.0.0.1"), ("x-forwarded-for", "8.8.8.8")], false),
            (&[("x-forwarded-for", "127.0.0.1"), ("x-real-ip", "8.8.8.8")], false),
            (&[("x-forwarded-for", ", 127.0.0.1")], false),
            (&[("forwarded", "for=127.0.0.1")], false),
            (&[("via", "1.1 proxy")], false),
            (&[("origin", "http://localhost:8848")], true),
            (&[("origin", "http://127.0.0.1")], true),
            (&[("origin", "http://[::1]:8080")], true),
            (&[("origin", "https://example.com")], false),
            (&[("origin", "http://localhost.example.com")], false),
            (&[("origin", "http://localhost@example.com")], false),
            (&[("origin", "null")], false),
            (&[("sec-fetch-site", "cross-site")], false),
            (&[("sec-fetch-site", "cross-site"), ("origin", "http://localhost")], true),
            (&[("sec-fetch-site", "same-origin")], true),
        ] {
            let mut headers = HeaderMap::new();
            for (name, value) in sent {
                headers.append(HeaderName::from_static(name), value.parse().unwrap());
            }
            assert_eq!(is_local(&headers, here), expected, "{sent:?}");
            assert!(!is_local(&headers, IpAddr::from([10, 0, 0, 1])), "{sent:?}");
            assert!(!is_local(&headers, IpAddr::from([127, 0, 0, 6])), "{sent:?}");
        }
    }
}
