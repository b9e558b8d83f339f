//! The nodes and extra names of a cluster, and the settings that follow from them.

use std::collections::BTreeSet;
use std::fmt;
use std::net::Ipv6Addr;
use std::ops::RangeInclusive;
use std::path::{self, Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use quorate::settings::endpoint::Endpoint;
use rustls::pki_types::ServerName;
use serde::Deserialize;

use crate::cli::operations::secret_files::{self, CLUSTER_SECRET, FIRST_PASSWORD};

/// The file that records the layout. The secrets and the CA are final once it exists.
pub(super) const LAYOUT_FILE: &str = "init.toml";
pub(super) const SETTINGS_FILE: &str = "quorate.toml";
/// The directory in which the package's systemd unit expects the settings.
pub(super) const INSTALL_DIRECTORY: &str = "/etc/quorate";
const INSTALLED_DATA_DIRECTORY: &str = "/var/lib/quorate";

const DEFAULT_PORT: u16 = 8848;
/// The distance from the HTTP port down to the peer port, and up to the gRPC port.
const PORT_OFFSET: u16 = 1000;
/// The HTTP ports for which an unprivileged node can bind all three ports.
const HTTP_PORTS: RangeInclusive<u16> = 1024 + PORT_OFFSET..=u16::MAX - PORT_OFFSET;
/// The name with which a certificate identifies a peer, if `peer_ca_file` trusts its CA.
const PEER_NAME: &str = "quorate-peer";

/// The host and HTTP port of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct NodeAddress(Endpoint);

impl NodeAddress {
    /// Parses `HOST[:PORT]` values.
    ///
    /// # Errors
    /// A value is invalid, or names the same node as another.
    pub(super) fn parse_all(texts: &[String]) -> Result<Vec<Self>> {
        let mut nodes = Vec::new();
        for text in texts {
            let node = Self::parse(text).context("invalid node")?;
            ensure!(!nodes.contains(&node), "the node {node} is listed twice");
            nodes.push(node);
        }
        Ok(nodes)
    }

    fn parse(text: &str) -> Result<Self> {
        let endpoint = parse_endpoint(text)?;
        let port = endpoint.port();
        ensure!(
            port != DEFAULT_PORT - PORT_OFFSET,
            "{text:?} has the default peer port; omit the port, or give the HTTP port"
        );
        ensure!(
            HTTP_PORTS.contains(&port),
            "{text:?} needs an HTTP port from {} to {}, because the peer port is {PORT_OFFSET} \
             lower and the gRPC port {PORT_OFFSET} higher",
            HTTP_PORTS.start(),
            HTTP_PORTS.end()
        );
        // `localhost` has two addresses, and a node listens on only one.
        if endpoint.host() == "localhost" {
            return Ok(Self(Endpoint::parse_advertised("127.0.0.1", port)?));
        }
        Ok(Self(endpoint))
    }

    pub(super) fn host(&self) -> &str {
        self.0.host()
    }

    /// Returns whether the node can only run on this machine, and so runs from its directory.
    pub(super) fn is_local(&self) -> bool {
        self.0.is_loopback()
    }

    pub(super) fn url(&self) -> String {
        format!("https://{}", self.0)
    }

    /// Returns the name of the node's directory. It has no colon, which `scp` would misread.
    pub(super) fn directory_name(&self) -> String {
        let host = self.host().replace(':', "_");
        if self.0.port() == DEFAULT_PORT { host } else { format!("{host}_{}", self.0.port()) }
    }

    fn peer(&self) -> Endpoint {
        self.0.with_port(self.0.port() - PORT_OFFSET)
    }

    fn ports(&self) -> [u16; 3] {
        let http = self.0.port();
        [http - PORT_OFFSET, http, http + PORT_OFFSET]
    }

    fn http_listen(&self) -> String {
        if self.is_local() {
            return self.0.to_string();
        }
        let wildcard = if self.host().contains(':') { "[::]" } else { "0.0.0.0" };
        format!("{wildcard}:{}", self.0.port())
    }

    fn check_compatible(&self, other: &Self) -> Result<()> {
        ensure!(
            self.is_local() == other.is_local(),
            "{self} and {other} cannot reach each other, because only one has a loopback address"
        );
        ensure!(self != other, "the node {self} is listed twice");
        if self.host() == other.host() {
            ensure!(
                self.is_local(),
                "{self} and {other} are on the same host, which can install only one node; to try \
                 several nodes on one machine, name them localhost:PORT"
            );
            if let Some(port) = self.ports().into_iter().find(|it| other.ports().contains(it)) {
                bail!(
                    "{self} and {other} both need port {port}, because a node also uses the ports \
                     {PORT_OFFSET} below and above its HTTP port"
                );
            }
        }
        let name = self.directory_name();
        ensure!(
            name != other.directory_name(),
            "{self} and {other} need the same directory {name}"
        );
        Ok(())
    }
}

impl fmt::Display for NodeAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.port() == DEFAULT_PORT {
            f.write_str(self.host())
        } else {
            write!(f, "{}", self.0)
        }
    }
}

/// Parses `HOST[:PORT]` with a host that a certificate can name. IPv6 needs no brackets.
fn parse_endpoint(text: &str) -> Result<Endpoint> {
    ensure!(
        !text.contains('/') || text.contains("://"),
        "{text:?} is a path, not a host name; to choose the directory, pass --dir"
    );
    let endpoint = match text.trim().parse::<Ipv6Addr>() {
        Ok(address) => Endpoint::parse_advertised(&format!("[{address}]"), DEFAULT_PORT)?,
        Err(_) => Endpoint::parse_advertised(text, DEFAULT_PORT)?,
    };
    let host = endpoint.host();
    ensure!(ServerName::try_from(host).is_ok(), "{text:?} is not a valid name for a certificate");
    ensure!(host != PEER_NAME, "{text:?} is reserved for the certificates of the peer port");
    Ok(endpoint)
}

/// Normalizes a host name, a wildcard name or an IP address. A certificate names no port.
///
/// # Errors
/// A certificate cannot have this name.
pub(super) fn certificate_name(text: &str) -> Result<String> {
    let domain = text.trim().strip_prefix("*.");
    let endpoint = parse_endpoint(domain.unwrap_or(text)).context("invalid name")?;
    let host = endpoint.host();
    if domain.is_none() {
        return Ok(host.to_owned());
    }
    ensure!(
        host.contains('.') && matches!(ServerName::try_from(host), Ok(ServerName::DnsName(_))),
        "invalid name: {text:?} needs a domain after the wildcard, such as *.example.com"
    );
    Ok(format!("*.{host}"))
}

/// The content of [`LAYOUT_FILE`].
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct StoredLayout {
    nodes: Vec<String>,
    #[serde(default)]
    added: Vec<String>,
    #[serde(default)]
    names: Vec<String>,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct ClusterLayout {
    /// The nodes that bootstrap the cluster.
    pub(super) nodes: Vec<NodeAddress>,
    /// The nodes that join it later.
    pub(super) added: Vec<NodeAddress>,
    /// Additional names in every node's certificate.
    pub(super) names: BTreeSet<String>,
}

impl ClusterLayout {
    /// Reads the layout of an earlier run, if there was one.
    ///
    /// # Errors
    /// The file is unreadable or invalid.
    pub(super) fn read(directory: &Path) -> Result<Option<Self>> {
        let path = directory.join(LAYOUT_FILE);
        let layout = secret_files::read(&path)?.map(|bytes| Self::parse(&bytes));
        layout.transpose().with_context(|| format!("cannot use {}", path.display()))
    }

    fn parse(bytes: &[u8]) -> Result<Self> {
        let stored: StoredLayout = toml::from_str(std::str::from_utf8(bytes)?)?;
        Ok(Self {
            nodes: NodeAddress::parse_all(&stored.nodes)?,
            added: NodeAddress::parse_all(&stored.added)?,
            names: stored.names.iter().map(|it| certificate_name(it)).collect::<Result<_>>()?,
        })
    }

    pub(super) fn to_toml(&self) -> String {
        format!(
            "# The input of `quorate init`. Delete a node or a name here when you no longer use it.\n\
             nodes = {}\nadded = {}\nnames = {}\n",
            toml_list(&self.nodes),
            toml_list(&self.added),
            toml_list(&self.names),
        )
    }

    pub(super) fn all_nodes(&self) -> impl Iterator<Item = &NodeAddress> {
        self.nodes.iter().chain(&self.added)
    }

    pub(super) fn contains(&self, node: &NodeAddress) -> bool {
        self.all_nodes().any(|it| it == node)
    }

    /// Adds a node that joins the running cluster, unless an earlier run has added it.
    ///
    /// # Errors
    /// The node is an initial node.
    pub(super) fn add(&mut self, node: &NodeAddress) -> Result<()> {
        ensure!(!self.nodes.contains(node), "cannot add {node}: it is one of the initial nodes");
        if !self.added.contains(node) {
            self.added.push(node.clone());
        }
        Ok(())
    }

    /// Checks that the nodes can form one cluster.
    ///
    /// # Errors
    /// Two nodes need the same port or directory, or cannot reach each other.
    pub(super) fn check(&self) -> Result<()> {
        for (position, node) in self.all_nodes().enumerate() {
            for earlier in self.all_nodes().take(position) {
                earlier.check_compatible(node)?;
            }
        }
        Ok(())
    }

    /// Returns the names in a node's certificate.
    pub(super) fn certificate_names(&self, node: &NodeAddress) -> BTreeSet<String> {
        let own = [node.host(), "localhost", "127.0.0.1"].map(str::to_owned);
        self.names.iter().cloned().chain(own).collect()
    }

    /// Returns a node's settings file. `directory` is the node's directory on this machine.
    ///
    /// # Errors
    /// A local node's directory has no absolute path in UTF-8.
    pub(super) fn settings(&self, node: &NodeAddress, directory: &Path) -> Result<String> {
        let mut files = PathBuf::from(INSTALL_DIRECTORY);
        let mut data = PathBuf::from(INSTALLED_DATA_DIRECTORY);
        if node.is_local() {
            files = path::absolute(directory)?;
            data = files.join("data");
        }
        ensure!(files.to_str().is_some(), "the path {} is not UTF-8", files.display());
        let file = |name: &str| files.join(name).display().to_string();
        let joins = self.added.contains(node);
        // The cluster bootstraps only if all initial nodes have the same list.
        let members = self.all_nodes().filter(|it| joins || self.nodes.contains(it));
        let peers: Vec<_> = members.map(|it| it.peer().to_string()).collect();
        let strings = [
            ("data_dir", data.display().to_string()),
            ("http_listen", node.http_listen()),
            ("advertise", node.peer().to_string()),
            ("peers", peers.join(",")),
            ("cluster_secret_file", file(CLUSTER_SECRET)),
            ("tls", "required".to_owned()),
            ("tls_certificate_file", file("server.pem")),
            ("tls_key_file", file("server.key")),
            ("auth", "enforce".to_owned()),
        ];
        let line = |(key, value): (&str, String)| format!("{key} = {}\n", toml::Value::from(value));
        let mut text =
            format!("# Settings of {node}. `quorate serve --help` lists all settings.\n");
        text.extend(strings.map(line));
        if joins {
            text.push_str("join_only = true\n");
        } else {
            text.push_str(&line(("first_password_file", file(FIRST_PASSWORD))));
        }
        Ok(text)
    }
}

fn toml_list(items: impl IntoIterator<Item = impl fmt::Display>) -> toml::Value {
    toml::Value::Array(items.into_iter().map(|it| toml::Value::String(it.to_string())).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn layout(line: &str) -> Result<ClusterLayout> {
        let texts: Vec<_> = line.split(' ').map(str::to_owned).collect();
        let nodes = NodeAddress::parse_all(&texts)?;
        let layout = ClusterLayout { nodes, ..ClusterLayout::default() };
        layout.check()?;
        Ok(layout)
    }

    #[test]
    fn nodes_are_normalized_and_survive_the_layout_file() {
        for (text, directory, listen, peer) in [
            (
                "Node-1.Example.COM.",
                "node-1.example.com",
                "0.0.0.0:8848",
                "node-1.example.com:7848",
            ),
            ("192.0.2.1:8848", "192.0.2.1", "0.0.0.0:8848", "192.0.2.1:7848"),
            ("a:18848", "a_18848", "0.0.0.0:18848", "a:17848"),
            ("2001:DB8:0::1", "2001_db8__1", "[::]:8848", "[2001:db8::1]:7848"),
            ("[::1]:8858", "__1_8858", "[::1]:8858", "[::1]:7858"),
            ("localhost", "127.0.0.1", "127.0.0.1:8848", "127.0.0.1:7848"),
        ] {
            let layout = layout(text).unwrap();
            let node = &layout.nodes[0];
            let found = [node.directory_name(), node.http_listen(), node.peer().to_string()];
            assert_eq!(found, [directory, listen, peer]);
            assert_eq!(ClusterLayout::parse(layout.to_toml().as_bytes()).unwrap(), layout);
        }
    }

    #[test]
    fn invalid_nodes_are_rejected_with_the_cause() {
        for (line, cause) in [
            ("a A:8848", "a is listed twice"),
            ("localhost 127.0.0.1", "listed twice"),
            ("../a", "is a path"),
            ("..", "not a valid IP address or host name"),
            ("https://a:8848/", "is a URL; use a:8848"),
            ("a:7848", "default peer port"),
            ("a:443", "from 2024 to 64535"),
            ("a:65000", "from 2024 to 64535"),
            ("0.0.0.0", "wildcard"),
            ("-a", "not a valid name for a certificate"),
            ("quorate-peer", "reserved"),
            ("a localhost", "only one has a loopback address"),
            ("a a:8858", "same host"),
            ("localhost localhost:10848", "both need port 9848"),
            ("a:8858 a_8858", "same directory"),
        ] {
            let error = format!("{:#}", layout(line).unwrap_err());
            assert!(error.contains(cause), "{line}: {error}");
        }
        layout("localhost localhost:8849 127.0.0.2").unwrap();
    }

    #[test]
    fn certificate_names_drop_ports_and_allow_wildcards() {
        for (text, name) in [("LB:443", "lb"), ("*.A.svc", "*.a.svc"), ("[::1]", "::1")] {
            assert_eq!(certificate_name(text).unwrap(), name);
        }
        for text in ["", "*", "*.com", "*.192.0.2.1", "a.*.com", "Quorate-Peer"] {
            assert!(certificate_name(text).is_err(), "{text}");
        }
    }
}
