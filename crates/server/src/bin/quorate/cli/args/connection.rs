//! The connection flags shared by all commands that contact a server.

use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail};
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use quorate::codec::shell;

use super::profile::{self, Profile};
use crate::client::ConnectOptions;
use crate::client::endpoints::{ServerEndpoint, ServerEndpoints, node_address};

/// The heading of the connection flags in `--help`.
pub(in crate::cli) const HEADING: &str = "Connection options";

/// Timeout for testing whether the node of the default data directory is still running.
const LOCAL_CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const DEFAULT_SERVER: &str = "http://127.0.0.1:8848";
const DEFAULT_DATA_DIR: &str = "./quorate-data";

/// Looks up an environment variable.
pub(in crate::cli) type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The connection flags.
#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct ConnectionArgs {
    #[arg(long, short, alias = "endpoints", value_name = "URL", global = true, help_heading = HEADING)]
    #[arg(
        value_parser = NonEmptyStringValueParser::new(),
        help = "URL of any node, with an optional path prefix; separate several with commas [env: \
                QUORATE_SERVER] [default: the node in --data-dir, or http://127.0.0.1:8848]"
    )]
    pub(in crate::cli) server: Option<String>,
    /// Log in as this user; prompts for the password
    #[arg(long, short, value_name = "USER", global = true, help_heading = HEADING)]
    #[arg(conflicts_with = "token_file")]
    pub(in crate::cli) username: Option<String>,
    /// File that contains an API token; you can instead put the token in QUORATE_TOKEN
    /// [env: QUORATE_TOKEN_FILE]
    #[arg(long, value_name = "FILE", global = true, help_heading = HEADING)]
    token_file: Option<String>,
    /// File that contains the cluster secret, which authorizes cluster and backup commands
    /// [env: QUORATE_CLUSTER_SECRET_FILE]
    #[arg(long, value_name = "FILE", global = true, help_heading = HEADING)]
    cluster_secret_file: Option<String>,
    /// Data directory of a node on this host; read access to it grants all permissions
    /// [env: QUORATE_DATA_DIR] [default: ./quorate-data]
    #[arg(long = "data-dir", value_name = "DIR", global = true, help_heading = HEADING)]
    pub(in crate::cli) node_data_dir: Option<String>,
    /// Additional CA certificates (PEM) used to verify the server [env: QUORATE_CA_FILE]
    #[arg(long, value_name = "FILE", global = true, help_heading = HEADING)]
    ca_file: Option<String>,
    /// Client certificate (PEM) for mTLS [env: QUORATE_CERTIFICATE_FILE]
    #[arg(long, value_name = "FILE", global = true, help_heading = HEADING)]
    certificate_file: Option<String>,
    /// Private key (PEM) of the client certificate [env: QUORATE_KEY_FILE]
    /// [default: the certificate file]
    #[arg(long, value_name = "FILE", global = true, help_heading = HEADING)]
    key_file: Option<String>,
    /// Profile in ~/.config/quorate/profiles.toml that supplies defaults for these options
    /// [env: QUORATE_PROFILE] [default: default]
    #[arg(long, value_name = "NAME", global = true, help_heading = HEADING)]
    pub(in crate::cli) profile: Option<String>,
}

impl ConnectionArgs {
    /// Returns true if `--server` or `--profile` was given.
    pub(in crate::cli) const fn names_server(&self) -> bool {
        self.server.is_some() || self.profile.is_some()
    }
}

/// The common flags of a command, with the environment and the profile that supply their defaults.
pub(in crate::cli) struct ClientFlags<'a> {
    pub(in crate::cli) connection: ConnectionArgs,
    pub(in crate::cli) is_json: bool,
    environment: Environment<'a>,
    profile: Profile,
}

impl<'a> ClientFlags<'a> {
    pub(in crate::cli) fn new(
        connection: ConnectionArgs,
        is_json: bool,
        environment: Environment<'a>,
    ) -> Self {
        Self { connection, is_json, environment, profile: Profile::new() }
    }

    /// Loads the selected profile. The profile's credentials are dropped if a server other than the
    /// profile's is selected, or if the cluster secret is passed as a flag.
    pub(in crate::cli) fn with_profile(self) -> Result<Self> {
        let given = &self.connection;
        let mut profile = profile::load_selected(given.profile.as_deref(), self.environment)?;
        let is_other_server = match self.server_override() {
            Some(server) => {
                self.check_named_profile(&profile, &server)?;
                let own = profile.get("server").map(|own| node_urls(own)).unwrap_or_default();
                !node_urls(&server).iter().all(|url| own.contains(url))
            }
            // The flag --data-dir also takes precedence over an inherited profile's server.
            None if given.node_data_dir.is_some() && given.profile.is_none() => {
                profile.remove("server").is_some()
            }
            None => false,
        };
        if is_other_server || given.cluster_secret_file.is_some() {
            profile::drop_credentials(&mut profile);
        }
        Ok(Self { profile, ..self })
    }

    /// Fails if a named profile and `QUORATE_SERVER` select different clusters. The profile cannot
    /// simply win, because other variables, such as `QUORATE_TOKEN`, would be sent to its cluster.
    fn check_named_profile(&self, profile: &Profile, server: &str) -> Result<()> {
        let shown = |text: &str| without_credentials(text.to_owned()).unwrap_or_default();
        if self.connection.server.is_none()
            && let Some(name) = self.profile_name()
            && let Some(own) = profile.get("server").or(profile.get("data_dir"))
            && !own.is_empty()
            && !node_urls(own).iter().any(|url| node_urls(server).contains(url))
        {
            bail!(
                "profile {name:?} selects {}, but QUORATE_SERVER is {}: unset the variable, or pass \
                 --server",
                shown(own),
                shown(server)
            );
        }
        Ok(())
    }

    /// Returns `--server` or `QUORATE_SERVER`, which take precedence over the profile's server.
    fn server_override(&self) -> Option<String> {
        self.connection.server.clone().or_else(|| self.cluster_variable("QUORATE_SERVER"))
    }

    /// Returns `--profile` or `QUORATE_PROFILE`.
    fn profile_name(&self) -> Option<String> {
        self.connection.profile.clone().or_else(|| self.cluster_variable("QUORATE_PROFILE"))
    }

    /// Returns a variable that selects a cluster, unless `--data-dir` selects a node instead.
    fn cluster_variable(&self, name: &str) -> Option<String> {
        let given = &self.connection;
        let is_overridden = given.node_data_dir.is_some() && given.server.is_none();
        (self.environment)(name).filter(|value| !value.is_empty() && !is_overridden)
    }

    /// Returns the flags, each after a space, with which a printed command reaches the same cluster as
    /// the same user. They include the variables that select a cluster, which may have been set for
    /// this command only. They name credential files, but never a credential.
    pub(in crate::cli) fn to_shell_words(&self) -> String {
        let given = &self.connection;
        let server = self.server_override();
        let profile = self.profile_name();
        let flags = [
            ("--server", &server.and_then(without_credentials)),
            ("--username", &given.username),
            ("--token-file", &given.token_file),
            ("--cluster-secret-file", &given.cluster_secret_file),
            ("--data-dir", &given.node_data_dir),
            ("--ca-file", &given.ca_file),
            ("--certificate-file", &given.certificate_file),
            ("--key-file", &given.key_file),
            ("--profile", &profile),
        ];
        let words =
            flags.iter().filter_map(|(flag, value)| Some(shell::option(flag, value.as_ref()?)));
        words.map(|word| format!(" {word}")).collect()
    }

    /// Returns the non-empty value of an environment variable, or else the profile's value for it.
    pub(in crate::cli) fn variable(&self, name: &str) -> Option<String> {
        profile::variable(&self.profile, self.environment, name).filter(|text| !text.is_empty())
    }

    /// Returns true if a flag, a variable or the profile names a data directory.
    pub(in crate::cli) fn names_data_dir(&self) -> bool {
        self.connection.node_data_dir.is_some() || self.variable("QUORATE_DATA_DIR").is_some()
    }

    /// Returns the connection options. The default server is the node in the data directory.
    /// `server` stays empty if `--data-dir` has no node, so that the flag never selects another one.
    pub(in crate::cli) fn connect_options(&self) -> ConnectOptions {
        let mut options = self.explicit_connect_options();
        if options.server.is_empty() {
            // The image sets QUORATE_DATA_DIR, also for a container that runs only the CLI.
            let is_named = self.connection.node_data_dir.is_some()
                || self.names_data_dir() && local_node(&options.data_dir).is_some();
            options.requires_own_node = is_named;
            // The default data directory may belong to a node that stopped long ago, so use its
            // address only if it accepts a connection.
            let is_usable = |address: &SocketAddr| {
                is_named || TcpStream::connect_timeout(address, LOCAL_CONNECT_TIMEOUT).is_ok()
            };
            options.server = match local_node(&options.data_dir).filter(is_usable) {
                Some(address) => format!("http://{address}"),
                None if is_named => String::new(),
                None => DEFAULT_SERVER.to_owned(),
            };
        }
        options
    }

    /// Returns the connection options, and leaves `server` empty if nothing sets it.
    pub(in crate::cli) fn explicit_connect_options(&self) -> ConnectOptions {
        let flags = self.connection.clone();
        let either = |flag: Option<String>, name| flag.or_else(|| self.variable(name));
        let token = self.variable("QUORATE_TOKEN");
        // A profile's token file must not override a token in the environment.
        let token_file = self.variable("QUORATE_TOKEN_FILE").filter(|_| token.is_none());
        let secret_file = either(flags.cluster_secret_file, "QUORATE_CLUSTER_SECRET_FILE");
        let allows_saved_login = flags.node_data_dir.is_none() && secret_file.is_none();
        let data_dir = either(flags.node_data_dir, "QUORATE_DATA_DIR");
        let server = self.server_override().or_else(|| self.profile.get("server").cloned());
        let allows_operator_key = data_dir.is_some()
            || !self.profile.contains_key("server")
            || server.as_deref().is_some_and(lists_default_node);
        ConnectOptions {
            server: server.unwrap_or_default(),
            ca_file: either(flags.ca_file, "QUORATE_CA_FILE").map(Into::into),
            certificate_file: either(flags.certificate_file, "QUORATE_CERTIFICATE_FILE")
                .map(Into::into),
            key_file: either(flags.key_file, "QUORATE_KEY_FILE").map(Into::into),
            secret_file,
            token_file: flags.token_file.or(token_file),
            token,
            username: flags.username,
            data_dir: data_dir.as_deref().unwrap_or(DEFAULT_DATA_DIR).into(),
            logins_file: profile::directory(self.environment).map(|path| path.join("logins.json")),
            allows_saved_login,
            allows_operator_key,
            requires_own_node: false,
        }
    }
}

/// Returns the URLs in a form that is the same for all spellings of a node's address.
fn node_urls(server: &str) -> Vec<String> {
    let nodes = ServerEndpoints::parse(server).map(|it| it.nodes).unwrap_or_default();
    let url = |node: &ServerEndpoint| {
        node.origin() + node.prefix.strip_suffix("/nacos").unwrap_or(node.prefix.as_str())
    };
    nodes.iter().map(url).collect()
}

/// Returns true if `server` lists the node of the default data directory.
fn lists_default_node(server: &str) -> bool {
    local_node(Path::new(DEFAULT_DATA_DIR)).is_some_and(|address| {
        let own = [address.to_string(), format!("localhost:{}", address.port())];
        ServerEndpoints::parse(server)
            .is_ok_and(|it| it.nodes.iter().any(|node| own.contains(&node.address)))
    })
}

/// Removes user information and queries from server URLs. The client ignores both.
fn without_credentials(server: String) -> Option<String> {
    if !server.contains(['@', '?', '#']) {
        return Some(server);
    }
    let nodes = ServerEndpoints::parse(&server).ok()?.nodes;
    Some(nodes.iter().map(ServerEndpoint::url).collect::<Vec<_>>().join(","))
}

/// Returns the HTTP address of the node that last used `data_dir`.
pub(in crate::cli) fn local_node(data_dir: &Path) -> Option<SocketAddr> {
    node_address(data_dir).ok()
}

#[cfg(test)]
mod tests {
    use clap::{Command, FromArgMatches as _};

    use super::*;

    #[test]
    fn data_dir_without_node_selects_no_server() {
        let directory = tempfile::tempdir().unwrap();
        let words = ["quorate", "--data-dir", directory.path().to_str().unwrap()];
        let matches = ConnectionArgs::augment_args(Command::new("quorate")).get_matches_from(words);
        let connection = ConnectionArgs::from_arg_matches(&matches).unwrap();
        let environment = |name: &str| (name == "QUORATE_SERVER").then(|| "other".to_owned());
        assert_eq!(ClientFlags::new(connection, false, &environment).connect_options().server, "");
    }
}
