//! Requests that passed through a reverse proxy: how to recognize them, and which client address to trust.
//!
//! A proxy passes on every header that it does not set itself, so a client can forge those. The
//! client address is therefore read from one configured header only, starting at its right end,
//! where the trusted proxies appended their entries.

use std::net::IpAddr;
use std::sync::Once;

use hyper::header::{FORWARDED, HeaderMap, HeaderName, HeaderValue, VIA};
use hyper::{Request, Version};
use ipnet::IpNet;

use crate::api::state::HttpSettings;
use crate::settings::ProxyHeader;

pub(crate) static FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
pub(crate) static REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");

/// Returns whether a request has any header that proxies add, whatever its value.
pub(crate) fn is_forwarded(headers: &HeaderMap) -> bool {
    headers.keys().any(|name| {
        name == FORWARDED
            || name == VIA
            || name == REAL_IP
            || name.as_str().starts_with("x-forwarded-")
    })
}

/// Adds a `Via` header, so that a request known to have passed through a proxy is not treated as
/// local.
pub(crate) fn mark_forwarded(headers: &mut HeaderMap) {
    headers.append(VIA, HeaderValue::from_static("1.0 unknown"));
}

/// Marks HTTP/1.0 requests as forwarded and, if `trusted_proxies` is set, replaces the forwarding
/// headers with the verified client address. Must run before anything else reads those headers.
pub(crate) fn normalize<B>(request: &mut Request<B>, peer: IpAddr, settings: &HttpSettings) {
    // Treat HTTP/1.0 as a sign of a proxy. With only `proxy_pass` configured, nginx adds no header
    // and rewrites `Host`, so the HTTP version is all that distinguishes its requests from a local
    // client's.
    if request.version() == Version::HTTP_10 {
        mark_forwarded(request.headers_mut());
    }
    if !settings.trusted_proxies.is_empty() {
        resolve(
            request.headers_mut(),
            peer,
            &settings.trusted_proxies,
            settings.client_address_header,
        );
    }
}

/// Replaces `X-Forwarded-For` and `X-Real-IP` with one `X-Forwarded-For` that holds the verified client address.
fn resolve(headers: &mut HeaderMap, peer: IpAddr, proxies: &[IpNet], source: ProxyHeader) {
    if !is_forwarded(headers) {
        return;
    }
    let is_trusted = |ip: IpAddr| proxies.iter().any(|it| it.contains(&ip.to_canonical()));
    let mut client = peer;
    if is_trusted(peer) {
        // Stop at the first malformed entry: those to its left cannot be attributed to a trusted
        // proxy.
        for hop in hops(headers, source).map_while(|hop| hop) {
            client = hop;
            if !is_trusted(client) {
                break;
            }
        }
    }
    headers.remove(&REAL_IP);
    if let Ok(client) = client.to_canonical().to_string().try_into() {
        headers.insert(&FORWARDED_FOR, client);
    }
}

/// Returns the addresses in the configured header, nearest hop first. `None` is a malformed entry.
fn hops(headers: &HeaderMap, source: ProxyHeader) -> impl Iterator<Item = Option<IpAddr>> {
    let name = match source {
        ProxyHeader::Auto
            if !headers.contains_key(&FORWARDED_FOR) && headers.contains_key(&REAL_IP) =>
        {
            warn_about_real_ip();
            REAL_IP.clone()
        }
        ProxyHeader::Auto | ProxyHeader::XForwardedFor => FORWARDED_FOR.clone(),
        ProxyHeader::XRealIp => REAL_IP.clone(),
        ProxyHeader::Forwarded => FORWARDED,
    };
    // Split bytes, not text: invalid bytes from the client must not hide the entry that the proxy appended.
    let lines = headers.get_all(name).into_iter().rev();
    lines.flat_map(|line| split_from_right(line.as_bytes(), b',')).map(move |entry| {
        if source == ProxyHeader::Forwarded { parse_element(entry) } else { parse_address(entry) }
    })
}

fn warn_about_real_ip() {
    static WARNED: Once = Once::new();
    WARNED.call_once(|| {
        tracing::warn!(
            target: "quorate::api::http::forwarded",
            "a trusted proxy sent X-Real-IP without X-Forwarded-For, so its clients can forge their address; \
             set client_address_header to X-Real-IP, or make the proxy set X-Forwarded-For"
        );
    });
}

/// Splits at separators outside double quotes, last part first. An unclosed quote affects only the parts to its
/// left.
fn split_from_right(bytes: &[u8], separator: u8) -> impl Iterator<Item = &[u8]> {
    let mut is_quoted = false;
    bytes.rsplit(move |byte| {
        is_quoted ^= *byte == b'"';
        *byte == separator && !is_quoted
    })
}

/// Parses the `for` parameter of a `Forwarded` element (RFC 7239, section 4).
fn parse_element(element: &[u8]) -> Option<IpAddr> {
    // Reject backslashes: [`split_from_right`] does not handle escaped quotes, and no address or
    // host name needs an escape.
    if element.contains(&b'\\') {
        return None;
    }
    let mut values = split_from_right(element, b';').filter_map(|pair| {
        let (name, value) = pair.trim_ascii().split_at_checked("for=".len())?;
        name.eq_ignore_ascii_case(b"for=").then_some(value)
    });
    let value = values.next().filter(|_| values.next().is_none())?;
    let unquoted = value.strip_prefix(b"\"").and_then(|rest| rest.strip_suffix(b"\""));
    parse_address(unquoted.unwrap_or(value))
}

/// Parses an IP address with optional brackets and port.
fn parse_address(entry: &[u8]) -> Option<IpAddr> {
    quorate_core::ip::parse_with_port(std::str::from_utf8(entry).ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROXY: &str = "10.0.0.1";

    /// Returns the address that is resolved from header lines such as `name: value`.
    fn resolved(peer: &str, source: ProxyHeader, lines: &str) -> String {
        let mut headers = HeaderMap::new();
        for (name, value) in lines.lines().map(|line| line.split_once(": ").unwrap()) {
            let value = HeaderValue::from_bytes(value.as_bytes()).unwrap();
            headers.append(name.parse::<HeaderName>().unwrap(), value);
        }
        resolve(&mut headers, peer.parse().unwrap(), &["10.0.0.0/8".parse().unwrap()], source);
        assert!(is_forwarded(&headers) && !headers.contains_key(&REAL_IP), "{lines}");
        assert_eq!(headers.get_all(&FORWARDED_FOR).iter().count(), 1, "{lines}");
        headers[&FORWARDED_FOR].to_str().unwrap().to_owned()
    }

    #[test]
    fn client_is_last_untrusted_hop() {
        for (lines, expected) in [
            ("x-forwarded-for: 192.0.2.1, 192.0.2.7", "192.0.2.7"),
            ("x-forwarded-for: 192.0.2.7, 10.0.0.2", "192.0.2.7"),
            ("x-forwarded-for: 10.0.0.3, 10.0.0.2", "10.0.0.3"),
            ("x-forwarded-for: 192.0.2.1\nx-forwarded-for: 192.0.2.7", "192.0.2.7"),
            ("x-forwarded-for: 192.0.2.7:1234", "192.0.2.7"),
            ("x-forwarded-for: [2001:db8::1]:1234", "2001:db8::1"),
            ("x-forwarded-for: ::ffff:192.0.2.7", "192.0.2.7"),
            ("x-forwarded-for: é, 192.0.2.7", "192.0.2.7"),
            ("x-forwarded-for: \", 192.0.2.7", "192.0.2.7"),
            ("x-forwarded-for: 192.0.2.1, unknown", PROXY),
            ("x-forwarded-for: 192.0.2.1,", PROXY),
            ("x-forwarded-for: 192.0.2.7\nx-real-ip: ::1", "192.0.2.7"),
            ("x-forwarded-for: unknown\nx-real-ip: 192.0.2.1", PROXY),
            ("x-real-ip: 192.0.2.7", "192.0.2.7"),
            ("forwarded: for=192.0.2.1", PROXY),
        ] {
            assert_eq!(resolved(PROXY, ProxyHeader::Auto, lines), expected, "{lines}");
            assert_eq!(resolved("127.0.0.1", ProxyHeader::Auto, lines), "127.0.0.1", "{lines}");
        }
    }

    #[test]
    fn only_configured_header_is_read() {
        let lines =
            ["x-forwarded-for: 192.0.2.0", "x-real-ip: 192.0.2.1", "forwarded: for=192.0.2.2"];
        let sources = [ProxyHeader::XForwardedFor, ProxyHeader::XRealIp, ProxyHeader::Forwarded];
        for (index, source) in sources.into_iter().enumerate() {
            assert_eq!(resolved(PROXY, source, &lines.join("\n")), format!("192.0.2.{index}"));
            let mut others = lines.to_vec();
            others.remove(index);
            assert_eq!(resolved(PROXY, source, &others.join("\n")), PROXY, "{source:?}");
        }
    }

    #[test]
    fn forwarded_header_is_parsed_from_the_right() {
        for (value, expected) in [
            ("for=192.0.2.1, proto=https; For=192.0.2.7", "192.0.2.7"),
            ("for=\"[2001:db8::1]\", for=10.0.0.2", "2001:db8::1"),
            ("for=\"[2001:db8::1]:80\"", "2001:db8::1"),
            ("for=\"192.0.2.1, for=192.0.2.7", "192.0.2.7"),
            ("for=192.0.2.7;host=\"a,for=192.0.2.1;b\"", "192.0.2.7"),
            ("for=192.0.2.7;host=\"a,for=192.0.2.1;\\\"\"", PROXY),
            ("for=192.0.2.7;for=192.0.2.1", PROXY),
            ("for=192.0.2.1, for=_hidden", PROXY),
            ("for=192.0.2.1, proto=https", PROXY),
        ] {
            let line = format!("forwarded: {value}");
            assert_eq!(resolved(PROXY, ProxyHeader::Forwarded, &line), expected, "{value}");
        }
    }
}
