//! Values of the settings that describe networks and reverse proxies.

use std::net::IpAddr;

use ipnet::IpNet;

use super::endpoint::host_name;
use super::error::ValueError;

/// The header in which trusted proxies report the client address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProxyHeader {
    /// `X-Forwarded-For`, or `X-Real-IP` if the request has no `X-Forwarded-For`.
    Auto,
    XForwardedFor,
    XRealIp,
    /// The `for` parameter of the `Forwarded` header (RFC 7239).
    Forwarded,
}

impl ProxyHeader {
    pub(super) fn parse(text: &str) -> Result<Self, ValueError> {
        match text.to_ascii_lowercase().as_str() {
            "auto" => Ok(Self::Auto),
            "x-forwarded-for" => Ok(Self::XForwardedFor),
            "x-real-ip" => Ok(Self::XRealIp),
            "forwarded" => Ok(Self::Forwarded),
            _ => Err(ValueError::ProxyHeader(text.to_owned())),
        }
    }
}

/// Parses a comma-separated list of networks and addresses, or `none`.
pub(super) fn networks(text: &str) -> Result<Vec<IpNet>, ValueError> {
    let parts = super::units::list(text).filter(|part| *part != "none");
    let network = |part: &str| {
        let address = part.parse::<IpAddr>().map(IpNet::from);
        address.or_else(|_| part.parse()).map_err(|_| {
            ValueError::unexpected(part, "an IP address or a CIDR network, such as 10.0.0.0/8")
        })
    };
    parts.map(network).collect()
}

/// Parses a comma-separated list of host names, or `none`.
pub(super) fn host_names(text: &str) -> Result<Vec<String>, ValueError> {
    let parts = super::units::list(text).filter(|part| *part != "none");
    let name = |part: &str| {
        host_name(part).map_err(|_| {
            let expected =
                "a host name without a scheme, port or wildcard, such as nacos.example.com";
            ValueError::unexpected(part, expected)
        })
    };
    parts.map(name).collect()
}
