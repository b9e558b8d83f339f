//! `HOST:PORT` values in settings. The host is an IPv4 address, an `[IPv6]` address or a name.
//!
//! Names are not resolved here, only when a socket is bound or connected.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// A host and a port. The host is normalized (lower case, shortest address form), so that different
/// spellings compare equal.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Endpoint {
    host: String,
    port: u16,
}

impl Endpoint {
    /// Returns `127.0.0.1:port`.
    pub(crate) fn loopback(port: u16) -> Self {
        Self { host: Ipv4Addr::LOCALHOST.to_string(), port }
    }

    /// Returns `0.0.0.0:port`.
    pub(crate) fn wildcard(port: u16) -> Self {
        Self { host: Ipv4Addr::UNSPECIFIED.to_string(), port }
    }

    /// Parses `HOST:PORT`. Port 0 selects any free port.
    ///
    /// # Errors
    /// Returns a message that describes the invalid part.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        match Self::parse_optional_port(text)? {
            (host, Some(port)) => Ok(Self { host, port }),
            (_, None) => Err(format!(
                "{text:?} has no port; expected HOST:PORT, such as 127.0.0.1:8848, [::1]:8848 or \
                 node-1:8848"
            )),
        }
    }

    /// Parses an advertised `HOST[:PORT]`, which cannot have port 0 or a wildcard address. The port
    /// defaults to `default_port`.
    ///
    /// # Errors
    /// Returns a message that describes the invalid part.
    pub(crate) fn parse_advertised(text: &str, default_port: u16) -> Result<Self, String> {
        let (host, port) = Self::parse_optional_port(text)?;
        if port == Some(0) {
            return Err(format!("{text:?}: port 0 cannot be advertised; expected 1 to 65535"));
        }
        let endpoint = Self { host, port: port.unwrap_or(default_port) };
        if endpoint.is_unspecified() {
            return Err(format!("{text:?}: a wildcard address cannot be advertised"));
        }
        Ok(endpoint)
    }

    fn parse_optional_port(text: &str) -> Result<(String, Option<u16>), String> {
        let trimmed = text.trim();
        if let Some((_, rest)) = trimmed.split_once("://") {
            return Err(format!("{text:?} is a URL; use {}", rest.trim_end_matches('/')));
        }
        if trimmed.bytes().all(|byte| byte.is_ascii_digit()) && !trimmed.is_empty() {
            return Err(format!(
                "{text:?} has no host; expected HOST:PORT, such as 127.0.0.1:{trimmed}"
            ));
        }
        let (host, port) = if let Some(rest) = trimmed.strip_prefix('[') {
            let (inside, after) =
                rest.split_once(']').ok_or_else(|| format!("{text:?} is missing the closing ]"))?;
            let address: Ipv6Addr = inside
                .parse()
                .map_err(|_| format!("{text:?} has an invalid IPv6 address in the brackets"))?;
            match after.strip_prefix(':') {
                Some(port) => (address.to_string(), Some(port)),
                None if after.is_empty() => (address.to_string(), None),
                None => {
                    return Err(format!("{text:?} has {after:?} after ]; expected [IPv6]:PORT"));
                }
            }
        } else {
            if trimmed.parse::<Ipv6Addr>().is_ok() || trimmed.matches(':').count() > 1 {
                return Err(format!(
                    "{text:?}: put an IPv6 address in brackets, such as [::1]:8848"
                ));
            }
            match trimmed.split_once(':') {
                Some((host, port)) => (host_name(text, host)?, Some(port)),
                None => (host_name(text, trimmed)?, None),
            }
        };
        match port {
            Some(port) => Ok((host, Some(port_number(text, port)?))),
            None => Ok((host, None)),
        }
    }

    /// Returns the port, which is 0 if the listener may take any free port.
    pub(crate) const fn port(&self) -> u16 {
        self.port
    }

    /// Returns the same host with another port.
    pub(crate) fn with_port(&self, port: u16) -> Self {
        Self { host: self.host.clone(), port }
    }

    /// Replaces port 0 with the port that the listener was bound to.
    pub(crate) fn or_bound(&self, bound: u16) -> Self {
        if self.port == 0 { self.with_port(bound) } else { self.clone() }
    }

    /// Returns whether the host is loopback. No name other than `localhost` qualifies, because its
    /// DNS record can change.
    pub(crate) fn is_loopback(&self) -> bool {
        match self.address() {
            Some(address) => address.is_loopback(),
            None => self.host == "localhost",
        }
    }

    /// Returns whether the host is a wildcard address (`0.0.0.0` or `[::]`).
    pub(crate) fn is_unspecified(&self) -> bool {
        self.address().is_some_and(|address| address.is_unspecified())
    }

    /// Returns whether the endpoints cannot both be bound: their hosts overlap and their nonzero
    /// ports are equal.
    pub(crate) fn collides_with(&self, other: &Self) -> bool {
        self.port != 0
            && self.port == other.port
            && (self.host == other.host || self.is_unspecified() || other.is_unspecified())
    }

    fn address(&self) -> Option<IpAddr> {
        self.host.parse().ok()
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

fn port_number(text: &str, port: &str) -> Result<u16, String> {
    // `u16::from_str` accepts a leading `+`, which other tools reject in a port.
    port.parse()
        .ok()
        .filter(|_| port.bytes().all(|byte| byte.is_ascii_digit()))
        .ok_or_else(|| format!("{text:?} has the invalid port {port:?}; expected 0 to 65535"))
}

fn host_name(text: &str, host: &str) -> Result<String, String> {
    if host.is_empty() {
        return Err(format!("{text:?} has no host; expected HOST:PORT"));
    }
    if let Ok(address) = host.parse::<Ipv4Addr>() {
        return Ok(address.to_string());
    }
    let label_fits = |label: &str| {
        (1..=63).contains(&label.len())
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    let name = host.strip_suffix('.').unwrap_or(host);
    let numeric = name.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    if name.len() > 253 || numeric || !name.split('.').all(label_fits) {
        return Err(format!("{text:?}: {host:?} is not a valid IP address or host name"));
    }
    Ok(name.to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, expected: Result<&str, &str>) {
        let parsed = Endpoint::parse(text).map(|endpoint| endpoint.to_string());
        assert_eq!(parsed.as_deref().map_err(String::as_str), expected, "{text}");
    }

    #[test]
    fn parse_accepts_addresses_and_names() {
        check("127.0.0.1:8848", Ok("127.0.0.1:8848"));
        check(" 127.0.0.1:0 ", Ok("127.0.0.1:0"));
        check("[::1]:7848", Ok("[::1]:7848"));
        check("[0:0:0:0:0:0:0:1]:7848", Ok("[::1]:7848"));
        check("Node-1.Quorate.svc.:7848", Ok("node-1.quorate.svc:7848"));
        check("node_1:65535", Ok("node_1:65535"));
    }

    #[test]
    fn parse_rejects_invalid_addresses() {
        check("", Err("\"\" has no host; expected HOST:PORT"));
        check(":8848", Err("\":8848\" has no host; expected HOST:PORT"));
        check(
            "localhost",
            Err("\"localhost\" has no port; expected HOST:PORT, such as 127.0.0.1:8848, \
                 [::1]:8848 or node-1:8848"),
        );
        check("a:65536", Err("\"a:65536\" has the invalid port \"65536\"; expected 0 to 65535"));
        check("a:+1", Err("\"a:+1\" has the invalid port \"+1\"; expected 0 to 65535"));
        check("a:", Err("\"a:\" has the invalid port \"\"; expected 0 to 65535"));
        check("::1:7848", Err("\"::1:7848\": put an IPv6 address in brackets, such as [::1]:8848"));
        check("[::1:7848", Err("\"[::1:7848\" is missing the closing ]"));
        check("[::1]7848", Err("\"[::1]7848\" has \"7848\" after ]; expected [IPv6]:PORT"));
        check("[a]:7848", Err("\"[a]:7848\" has an invalid IPv6 address in the brackets"));
        check(
            "256.0.0.1:1",
            Err("\"256.0.0.1:1\": \"256.0.0.1\" is not a valid IP address or host name"),
        );
        check(
            "http//a:1",
            Err("\"http//a:1\": \"http//a\" is not a valid IP address or host name"),
        );
        check("a..b:1", Err("\"a..b:1\": \"a..b\" is not a valid IP address or host name"));
    }

    #[test]
    fn advertised_address_needs_specific_host_and_port() {
        let advertised =
            |text| Endpoint::parse_advertised(text, 7848).map(|location| location.to_string());
        assert_eq!(advertised("node-1").as_deref(), Ok("node-1:7848"));
        assert_eq!(advertised("[fe80::1]").as_deref(), Ok("[fe80::1]:7848"));
        assert_eq!(advertised("node-1:1").as_deref(), Ok("node-1:1"));
        assert!(advertised("node-1:0").unwrap_err().contains("port 0"));
        assert!(advertised("[::]:7848").unwrap_err().contains("wildcard"));
    }

    #[test]
    fn endpoint_detects_loopback_and_collisions() {
        let at = |text| Endpoint::parse(text).expect("a valid endpoint");
        for inside in ["127.0.0.1:1", "127.3.2.1:1", "[::1]:1", "localhost:1", "LOCALHOST:1"] {
            assert!(at(inside).is_loopback(), "{inside}");
        }
        for outside in ["0.0.0.0:1", "[::]:1", "10.0.0.1:1", "node-1:1"] {
            assert!(!at(outside).is_loopback(), "{outside}");
        }
        assert!(at("0.0.0.0:1").collides_with(&at("127.0.0.1:1")));
        assert!(!at("0.0.0.0:0").collides_with(&at("127.0.0.1:0")));
        assert!(!at("127.0.0.1:1").collides_with(&at("127.0.0.2:1")));
        assert_eq!(at("a:0").or_bound(9), at("a:9"));
        assert_eq!(at("a:1").or_bound(9), at("a:1"));
    }
}
