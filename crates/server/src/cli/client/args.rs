//! The connection flags shared by all commands that contact a server.

use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use clap::{Arg, ArgMatches};

use super::endpoints::node_addresses;
use super::{ConnectOptions, profile};
use crate::cli::args::option;

/// The heading of the connection flags in `--help`.
pub(in crate::cli) const HEADING: &str = "Connection options";

/// Timeout for testing whether the node of the default data directory is still running.
const LOCAL_CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const DEFAULT_SERVER: &str = "http://127.0.0.1:8848";
const DEFAULT_DATA_DIR: &str = "./quorate-data";

pub(in crate::cli) fn server_flags() -> [Arg; 9] {
    let file = |key, flag, help| option(key, flag, "FILE", help);
    [
        option(
            "server",
            "server",
            "URL",
            "URL of any node, with an optional path prefix; separate several with commas [env: \
             QUORATE_SERVER] [default: the node in --data-dir, or http://127.0.0.1:8848]",
        )
        .short('s')
        .value_parser(NonEmptyStringValueParser::new())
        .alias("endpoints"),
        option("username", "username", "USER", "Log in as this user; prompts for the password")
            .short('u')
            .conflicts_with("token_file"),
        file(
            "token_file",
            "token-file",
            "File that contains an API token; you can instead put the token in QUORATE_TOKEN [env: \
             QUORATE_TOKEN_FILE]",
        ),
        file(
            "cluster_secret_file",
            "cluster-secret-file",
            "File that contains the cluster secret, which authorizes cluster and backup commands \
             [env: QUORATE_CLUSTER_SECRET_FILE]",
        ),
        option(
            "node_data_dir",
            "data-dir",
            "DIR",
            "Data directory of a node on this host; read access to it grants all permissions [env: \
             QUORATE_DATA_DIR] [default: ./quorate-data]",
        ),
        file(
            "ca_file",
            "ca-file",
            "Additional CA certificates (PEM) used to verify the server [env: QUORATE_CA_FILE]",
        ),
        file(
            "certificate_file",
            "certificate-file",
            "Client certificate (PEM) for mTLS [env: QUORATE_CERTIFICATE_FILE]",
        ),
        file(
            "key_file",
            "key-file",
            "Private key (PEM) of the client certificate [env: QUORATE_KEY_FILE] [default: the \
             certificate file]",
        ),
        option(
            "profile",
            "profile",
            "NAME",
            "Profile in ~/.config/quorate/profiles.toml that supplies defaults for these options \
             [env: QUORATE_PROFILE] [default: default]",
        ),
    ]
    .map(|flag| flag.global(true).help_heading(HEADING))
}

/// Reads the connection options from the flags and the environment.
pub(in crate::cli) fn connect_options(
    flags: &ArgMatches,
    environment: impl Fn(&str) -> Option<String>,
) -> ConnectOptions {
    let mut options = explicit_connect_options(flags, environment);
    if options.server.is_empty() {
        // The default data directory may belong to a node that stopped long ago.
        let is_named = flags.contains_id("node_data_dir");
        let is_usable = |address: &SocketAddr| {
            is_named || TcpStream::connect_timeout(address, LOCAL_CONNECT_TIMEOUT).is_ok()
        };
        let node = local_node(&options.data_dir).filter(is_usable);
        options.server =
            node.map_or_else(|| DEFAULT_SERVER.to_owned(), |it| format!("http://{it}"));
    }
    options
}

/// Returns the HTTP address of the node that last used `data_dir`.
pub(in crate::cli) fn local_node(data_dir: &Path) -> Option<SocketAddr> {
    node_addresses(data_dir).ok()?.first().copied()
}

/// Reads the connection options, and leaves `server` empty if nothing sets it.
pub(in crate::cli) fn explicit_connect_options(
    flags: &ArgMatches,
    environment: impl Fn(&str) -> Option<String>,
) -> ConnectOptions {
    let variable = |name: &str| environment(name).filter(|text| !text.is_empty());
    let flag = |key: &str| flags.get_one::<String>(key).cloned();
    let either = |key, name| flag(key).or_else(|| variable(name));
    let token = variable("QUORATE_TOKEN");
    // A profile's token file must not override a token in the environment.
    let token_file = variable("QUORATE_TOKEN_FILE").filter(|_| token.is_none());
    let data_dir = either("node_data_dir", "QUORATE_DATA_DIR");
    ConnectOptions {
        server: either("server", "QUORATE_SERVER").unwrap_or_default(),
        ca_file: either("ca_file", "QUORATE_CA_FILE").map(Into::into),
        certificate_file: either("certificate_file", "QUORATE_CERTIFICATE_FILE").map(Into::into),
        key_file: either("key_file", "QUORATE_KEY_FILE").map(Into::into),
        secret_file: either("cluster_secret_file", "QUORATE_CLUSTER_SECRET_FILE"),
        token_file: flag("token_file").or(token_file),
        token,
        username: flag("username"),
        data_dir: data_dir.as_deref().unwrap_or(DEFAULT_DATA_DIR).into(),
        logins_file: profile::directory(&environment).map(|path| path.join("logins.json")),
        allows_saved_login: flag("node_data_dir").is_none()
            && either("cluster_secret_file", "QUORATE_CLUSTER_SECRET_FILE").is_none(),
    }
}
