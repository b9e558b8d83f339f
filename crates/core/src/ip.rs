//! Parses and compares the IP addresses of clients, which SDKs and proxies spell differently.

use std::borrow::Cow;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};

/// Parses an address with optional brackets and IPv6 zone. An IPv4-mapped address becomes IPv4.
#[must_use]
pub fn parse(text: &str) -> Option<IpAddr> {
    let text = text.trim();
    let text = text.strip_prefix('[').and_then(|it| it.strip_suffix(']')).unwrap_or(text);
    let v6 = text.split('%').next()?.parse::<Ipv6Addr>();
    v6.map(|ip| ip.to_canonical()).or_else(|_| text.parse()).ok()
}

/// Like [`parse`], but ignores a port.
#[must_use]
pub fn parse_with_port(text: &str) -> Option<IpAddr> {
    parse(text).or_else(|| Some(text.trim().parse::<SocketAddr>().ok()?.ip().to_canonical()))
}

/// Returns the standard spelling of an address. Other text, such as a host name, is unchanged.
#[must_use]
pub fn canonical(text: &str) -> Cow<'_, str> {
    let ip = text.contains([':', '[']).then(|| parse(text)).flatten();
    ip.map_or(Cow::Borrowed(text), |ip| ip.to_string().into())
}

/// Returns whether a comma-separated list has an address, in any spelling.
#[must_use]
pub fn is_listed(list: &str, address: &str) -> bool {
    let ip = parse(address);
    let address = canonical(address);
    let mut items = list.split(',').map(str::trim).filter(|item| !item.is_empty());
    items.any(|item| {
        item == address || ip.is_some() && item.contains([':', '[']) && parse(item) == ip
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_matches_every_spelling_of_its_addresses() {
        let list = "fd00:0:0:0:0:0:0:7, 10.0.0.1,,::ffff:10.0.0.2,web-1,a:b";
        for address in ["fd00::7", "[FD00::0007%eth0]", "::ffff:10.0.0.1", "10.0.0.2", "web-1"] {
            assert!(is_listed(list, address), "{address}");
        }
        for address in ["", "fd00::70", "10.0.0.10", "10.0.0.1%x", "web-2", "c:d"] {
            assert!(!is_listed(list, address), "{address}");
        }
    }
}
