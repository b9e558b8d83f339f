//! Decides which host names a request may address, as a defense against DNS rebinding.
//!
//! A web page can make its own name resolve to its visitor's loopback address. Its requests are then
//! same-origin and can have any header, except that `Host` still has the page's name. A name is
//! therefore accepted only if the owner of a website cannot control its address.

use std::collections::HashSet;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::SystemTime;

use hyper::header::{HOST, HeaderMap};
use hyper::{Request, Uri};
use parking_lot::Mutex;

use crate::auth::AuthState;
use crate::codec::excerpt::excerpt;
use crate::platform::fd_limit::is_localhost;

const HOSTS_FILE: &str = "/etc/hosts";
/// The name by which Docker Desktop's containers reach their host's loopback address.
const DOCKER_HOST: &str = "host.docker.internal";

/// The reason that a request's host name was not accepted.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum HostRejection {
    #[error(
        "host {0:?} is not allowed, because this node listens on a loopback address and does not \
         enforce authentication; if the name is yours, such as that of a reverse proxy, add it to \
         the setting allowed_hosts"
    )]
    NotAllowed(String),
    /// The node may turn out to enforce authentication, so the client should retry.
    #[error("the auth mode is not known yet")]
    ModeUnknown,
}

/// The host names that are safe from DNS rebinding.
#[derive(Debug)]
pub(crate) struct HostFilter {
    /// The allowed and advertised names, in lowercase and without a trailing dot.
    configured: Vec<String>,
    hosts_file: HostsFile,
}

impl HostFilter {
    pub(crate) fn new(configured: Vec<String>) -> Self {
        Self { configured, hosts_file: HostsFile::new(HOSTS_FILE.into()) }
    }

    /// Checks a request that `peer` sent to the listener that is bound to `listener`. Forwarding
    /// headers have no effect, because a page can send them.
    ///
    /// # Errors
    /// A web page in a browser on this host may have sent the request.
    pub(crate) fn check<B>(
        &self,
        listener: IpAddr,
        peer: IpAddr,
        request: &Request<B>,
        auth_state: impl FnOnce() -> AuthState,
    ) -> Result<(), HostRejection> {
        if !listener.to_canonical().is_loopback() || !is_localhost(peer) {
            return Ok(());
        }
        // A target in absolute form also names a host (RFC 9112, section 3.2.2).
        let target = request.uri().authority().map(|it| it.as_str().as_bytes());
        let mut hosts = host_headers(request.headers()).chain(target);
        let Some(host) = hosts.find(|host| !self.accepts(host)) else { return Ok(()) };
        match auth_state() {
            AuthState::Enforcing => Ok(()),
            AuthState::Pending => Err(HostRejection::ModeUnknown),
            AuthState::Off | AuthState::Observing => {
                Err(HostRejection::NotAllowed(excerpt(&String::from_utf8_lossy(host)).into_owned()))
            }
        }
    }

    /// Returns whether every `Host` header has an accepted name. Browsers never omit the header.
    pub(crate) fn accepts_headers(&self, headers: &HeaderMap) -> bool {
        host_headers(headers).all(|host| self.accepts(host))
    }

    /// Returns whether `HOST[:PORT]` is accepted.
    fn accepts(&self, authority: &[u8]) -> bool {
        let Ok(authority) = std::str::from_utf8(authority) else { return false };
        let host = match authority.rsplit_once(':') {
            Some((host, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => host,
            Some(_) | None => authority,
        };
        if quorate_core::ip::parse(host).is_some() {
            return true;
        }
        let host = host.to_ascii_lowercase();
        let name = host.strip_suffix('.').unwrap_or(&host);
        !name.contains('.')
            || name.ends_with(".localhost")
            || name == DOCKER_HOST
            || self.configured.iter().any(|it| it == name)
            // With a trailing dot, resolvers can skip the file's entry and query DNS.
            || self.hosts_file.contains(&host)
    }
}

fn host_headers(headers: &HeaderMap) -> impl Iterator<Item = &[u8]> {
    headers.get_all(HOST).into_iter().map(|value| value.as_bytes())
}

/// Returns whether the `Host` header (RFC 9110 §7.2) is `localhost` or a loopback address.
pub(crate) fn has_loopback_host(headers: &HeaderMap) -> bool {
    headers.get_all(HOST).iter().all(|host| host.to_str().is_ok_and(is_loopback_authority))
}

/// Returns whether an origin (RFC 6454 §7) or a `host:port` is `localhost` or a loopback address.
pub(crate) fn is_loopback_authority(authority: &str) -> bool {
    let authority = authority.parse::<Uri>();
    let host = authority.as_ref().ok().and_then(Uri::host).unwrap_or_default();
    host.eq_ignore_ascii_case("localhost")
        || quorate_core::ip::parse(host).is_some_and(|ip| ip.is_loopback())
}

/// The names in a hosts file, which is read again when it has changed.
#[derive(Debug)]
struct HostsFile {
    path: PathBuf,
    cached: Mutex<CachedHosts>,
}

#[derive(Debug, Default)]
struct CachedHosts {
    /// The file's modification time and length, or `None` if it is missing.
    version: Option<(SystemTime, u64)>,
    names: HashSet<String>,
}

impl HostsFile {
    fn new(path: PathBuf) -> Self {
        Self { path, cached: Mutex::default() }
    }

    fn contains(&self, name: &str) -> bool {
        let version = std::fs::metadata(&self.path).and_then(|it| Ok((it.modified()?, it.len())));
        let version = version.ok();
        let mut cached = self.cached.lock();
        if cached.version != version {
            // A failed read is not cached, because the cause can be a lack of file descriptors.
            let Ok(bytes) = std::fs::read(&self.path) else { return false };
            let text = String::from_utf8_lossy(&bytes);
            let entries = text.lines().filter_map(|line| line.split('#').next());
            let names = entries.flat_map(|entry| entry.split_whitespace().skip(1));
            *cached = CachedHosts { version, names: names.map(str::to_ascii_lowercase).collect() };
        }
        cached.names.contains(name)
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, Ipv6Addr};

    use hyper::header::HeaderValue;

    use super::*;

    const HERE: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    fn filter(hosts_file: PathBuf) -> HostFilter {
        let configured = vec!["proxy.example".to_owned()];
        HostFilter { configured, hosts_file: HostsFile::new(hosts_file) }
    }

    #[test]
    fn only_names_that_a_page_cannot_control_are_accepted() {
        let filter = filter(PathBuf::new());
        let accepted = "127.0.0.1 192.0.2.1 [::1] [2001:DB8::1] [::ffff:192.0.2.1] localhost \
            LOCALHOST localhost. nacos nacos_1 a.localhost A.b.LocalHost. host.docker.internal \
            Host.Docker.Internal. proxy.example PROXY.example.";
        let rejected = "page.example PAGE.example page.example. page.example.. localhost.example \
            page.notlocalhost 127.0.0.1.page.example [::1].page.example page.example@localhost \
            localhost:80.page.example a.proxy.example proxy.example.org myproxy.example \
            a.host.docker.internal page.local [page.example] 例子.example";
        for (hosts, expected) in [(accepted, true), (rejected, false)] {
            for host in hosts.split_whitespace() {
                for port in ["", ":", ":8848"] {
                    let authority = format!("{host}{port}");
                    assert_eq!(filter.accepts(authority.as_bytes()), expected, "{authority}");
                }
            }
        }
        assert!(!filter.accepts(b"\xff"));
    }

    #[test]
    fn hosts_file_names_are_accepted_while_they_are_listed() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("hosts");
        let filter = filter(path.clone());
        let accepted = || {
            let names = ["a.example:80", "B.example", "a.example.", "c.example", "d.example"];
            Vec::from_iter(names.into_iter().filter(|name| filter.accepts(name.as_bytes())))
        };
        assert!(accepted().is_empty());
        let text = b"# \xff ::1 c.example\n127.0.0.1\tA.example b.example# d.example\r\n";
        std::fs::write(&path, text).unwrap();
        assert_eq!(accepted(), ["a.example:80", "B.example"]);
        std::fs::write(&path, "::1 c.example").unwrap();
        assert_eq!(accepted(), ["c.example"]);
        std::fs::remove_file(&path).unwrap();
        assert!(accepted().is_empty());
    }

    #[test]
    fn check_applies_only_to_localhost_on_a_loopback_listener_without_enforcement() {
        let filter = filter(PathBuf::new());
        let request = Request::get("/").header(HOST, "page.example").body(()).unwrap();
        let rejected = || Err(HostRejection::NotAllowed("page.example".to_owned()));
        let v6 = IpAddr::V6(Ipv6Addr::LOCALHOST);
        let mapped = IpAddr::V6(Ipv4Addr::LOCALHOST.to_ipv6_mapped());
        for (listener, peer, state, expected) in [
            (HERE, HERE, AuthState::Off, rejected()),
            (v6, v6, AuthState::Observing, rejected()),
            (mapped, mapped, AuthState::Off, rejected()),
            ([127, 0, 1, 1].into(), HERE, AuthState::Off, rejected()),
            (HERE, HERE, AuthState::Pending, Err(HostRejection::ModeUnknown)),
            (HERE, HERE, AuthState::Enforcing, Ok(())),
            (HERE, [127, 0, 0, 6].into(), AuthState::Off, Ok(())),
            (Ipv4Addr::UNSPECIFIED.into(), HERE, AuthState::Off, Ok(())),
        ] {
            let result = filter.check(listener, peer, &request, || state);
            assert_eq!(result, expected, "{listener} {peer} {state:?}");
        }
    }

    #[test]
    fn loopback_hosts_are_recognized() {
        for (host, expected) in [
            ("localhost:8848", true),
            ("LOCALHOST", true),
            ("127.0.0.1:8848", true),
            ("127.9.9.9", true),
            ("[::1]:8848", true),
            ("quorate.example:8848", false),
            ("", false),
        ] {
            let headers = HeaderMap::from_iter([(HOST, HeaderValue::from_static(host))]);
            assert_eq!(has_loopback_host(&headers), expected, "{host}");
        }
        assert!(has_loopback_host(&HeaderMap::new()));
    }
}
