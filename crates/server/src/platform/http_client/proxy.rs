//! Proxy selection from `HTTPS_PROXY` and `NO_PROXY`. Plain HTTP never uses a proxy, because the proxy
//! could read the passwords and tokens in it.
//!
//! The other rules follow Go's `http.ProxyFromEnvironment`, which operators know from Kubernetes. The
//! selection built into reqwest differs: it sends loopback requests to the proxy, ignores a malformed
//! proxy URL, and supports neither ports nor `*` for IP addresses in `NO_PROXY`.

use std::net::{IpAddr, SocketAddr};

use ipnet::IpNet;
use reqwest::Url;

use super::error::HttpError;

/// The proxies to use. The default value connects directly to every host.
#[derive(Default)]
pub struct ProxySettings {
    https: Option<Result<Url, HttpError>>,
    exclusions: Vec<ProxyExclusion>,
}

/// One entry of `NO_PROXY`.
struct ProxyExclusion {
    hosts: ExcludedHosts,
    /// `None` matches every port.
    port: Option<u16>,
}

enum ExcludedHosts {
    All,
    Network(IpNet),
    /// A domain and its subdomains.
    Domain(String),
}

impl ProxySettings {
    /// Reads the proxy variables of this process.
    pub fn from_env() -> Self {
        Self::from_variables(|name| Some(std::env::var_os(name)?.to_string_lossy().into_owned()))
    }

    /// Reads the proxy variables through `lookup`. An uppercase name takes precedence over its
    /// lowercase form, and an empty variable is treated as unset.
    pub(super) fn from_variables(lookup: impl Fn(&str) -> Option<String>) -> Self {
        let first = |names: [&'static str; 2]| {
            let mut set = names.into_iter().filter_map(|name| Some((name, lookup(name)?)));
            set.find(|(_, value)| !value.trim().is_empty())
        };
        let proxy = |names| {
            let (name, value) = first(names)?;
            Some(parse_proxy(value.trim()).ok_or(HttpError::InvalidProxy(name)))
        };
        let (_, excluded) = first(["NO_PROXY", "no_proxy"]).unwrap_or_default();
        let excluded = excluded.split([',', ' ']).filter(|entry| !entry.is_empty());
        Self {
            https: proxy(["HTTPS_PROXY", "https_proxy"]),
            exclusions: excluded.map(ProxyExclusion::parse).collect(),
        }
    }

    /// Returns the proxy for `url`, or `None` to connect directly.
    ///
    /// # Errors
    /// [`HttpError::InvalidProxy`] if the request should use a proxy whose URL is invalid. It is
    /// not sent directly instead.
    pub(super) fn select(&self, url: &Url) -> Result<Option<&Url>, HttpError> {
        // Treat 0.0.0.0 as local too. Connecting to it reaches the connecting host, so a proxy
        // would reach itself instead of this host.
        let is_local = is_loopback(url) || ip_address(url).is_some_and(|ip| ip.is_unspecified());
        if is_local || self.exclusions.iter().any(|exclusion| exclusion.matches(url)) {
            return Ok(None);
        }
        let proxy = self.https.as_ref().filter(|_| url.scheme() == "https");
        proxy.map(|proxy| proxy.as_ref().map_err(Clone::clone)).transpose()
    }
}

impl ProxyExclusion {
    fn parse(entry: &str) -> Self {
        let network = |network, port| Self { hosts: ExcludedHosts::Network(network), port };
        if let Ok(address) = entry.parse::<SocketAddr>() {
            return network(address.ip().into(), Some(address.port()));
        }
        if let Ok(ip) = entry.trim_matches(['[', ']']).parse::<IpAddr>() {
            return network(ip.into(), None);
        }
        if let Ok(cidr) = entry.parse() {
            return network(cidr, None);
        }
        let with_port =
            entry.rsplit_once(':').and_then(|(host, port)| Some((host, Some(port.parse().ok()?))));
        let (host, port) = with_port.unwrap_or((entry, None));
        let hosts = if host == "*" {
            ExcludedHosts::All
        } else {
            let domain = host.trim_start_matches('*').trim_matches('.');
            ExcludedHosts::Domain(domain.to_ascii_lowercase())
        };
        Self { hosts, port }
    }

    fn matches(&self, url: &Url) -> bool {
        let is_host = match &self.hosts {
            ExcludedHosts::All => true,
            ExcludedHosts::Network(network) => {
                ip_address(url).is_some_and(|ip| network.contains(&ip))
            }
            ExcludedHosts::Domain(domain) => url
                .domain()
                .and_then(|host| host.trim_end_matches('.').strip_suffix(domain.as_str()))
                .is_some_and(|prefix| prefix.is_empty() || prefix.ends_with('.')),
        };
        is_host && self.port.is_none_or(|port| Some(port) == url.port_or_known_default())
    }
}

/// Returns true if the host of `url` is `localhost` or a loopback address.
pub(crate) fn is_loopback(url: &Url) -> bool {
    url.domain() == Some("localhost") || ip_address(url).is_some_and(|ip| ip.is_loopback())
}

fn ip_address(url: &Url) -> Option<IpAddr> {
    let ip: IpAddr = url.host_str()?.trim_matches(['[', ']']).parse().ok()?;
    Some(ip.to_canonical())
}

/// Parses a proxy URL. The scheme defaults to `http`.
fn parse_proxy(value: &str) -> Option<Url> {
    let scheme = if value.contains("://") { "" } else { "http://" };
    let url = Url::parse(&format!("{scheme}{value}")).ok()?;
    // Reject a URL that is not also a valid `Uri`, because reqwest would then connect directly.
    let is_usable = url.as_str().parse::<hyper::Uri>().is_ok();
    (is_usable && matches!(url.scheme(), "http" | "https")).then_some(url)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn select(variables: &[(&str, &str)], url: &str) -> Result<Option<String>, HttpError> {
        let settings = ProxySettings::from_variables(|name| {
            variables.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
        });
        Ok(settings.select(&url.parse().unwrap())?.map(ToString::to_string))
    }

    #[test]
    fn select_uses_proxy_only_for_https() {
        let variables = [
            ("HTTPS_PROXY", "https://upper.test"),
            ("https_proxy", "http://lower.test"),
            ("http_proxy", "plain.test:3128"),
        ];
        let proxy = |url| select(&variables, url).unwrap().unwrap();
        assert_eq!(proxy("https://a.test"), "https://upper.test/");
        assert_eq!(select(&variables, "http://a.test"), Ok(None));
    }

    #[test]
    fn select_bypasses_proxy_for_local_hosts() {
        let variables = [("HTTP_PROXY", "proxy.test"), ("HTTPS_PROXY", "proxy.test")];
        for host in
            ["localhost", "LOCALHOST", "127.8.9.1", "[::1]", "[::ffff:127.0.0.1]", "0.0.0.0"]
        {
            for scheme in ["http", "https"] {
                assert_eq!(select(&variables, &format!("{scheme}://{host}:1")), Ok(None), "{host}");
            }
        }
        assert!(select(&variables, "https://localhost.test").unwrap().is_some());
    }

    #[test]
    fn select_honors_no_proxy() {
        for (no_proxy, host, is_direct) in [
            ("*", "a.test", true),
            ("*", "192.0.2.1", true),
            ("b.test, A.test", "a.test", true),
            ("a.test", "x.a.test", true),
            ("a.test", "xa.test", false),
            (".svc", "kubernetes.default.svc", true),
            ("*.a.test", "x.a.test", true),
            ("a.test:443", "a.test", true),
            ("a.test:443", "a.test:8443", false),
            ("192.0.2.0/24", "192.0.2.7", true),
            ("192.0.2.0/24", "198.51.100.7", false),
            ("192.0.2.7:8848", "192.0.2.7:8848", true),
            ("192.0.2.7:8848", "192.0.2.7", false),
            ("2.7", "192.0.2.7", false),
            ("2001:db8::1", "[2001:db8::1]", true),
            (",", "a.test", false),
        ] {
            let variables = [("HTTPS_PROXY", "proxy.test"), ("no_proxy", no_proxy)];
            let selected = select(&variables, &format!("https://{host}")).unwrap();
            assert_eq!(selected.is_none(), is_direct, "{no_proxy} {host}");
        }
    }

    #[test]
    fn select_rejects_invalid_proxy_only_when_it_applies() {
        for value in ["socks5://proxy.test", "http://", "proxy.test:port"] {
            let variables = [("https_proxy", value), ("NO_PROXY", "b.test")];
            let invalid = Err(HttpError::InvalidProxy("https_proxy"));
            assert_eq!(select(&variables, "https://a.test"), invalid, "{value}");
            assert_eq!(select(&variables, "https://b.test"), Ok(None));
        }
    }
}
