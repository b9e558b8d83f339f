//! The command line. This file parses it into an [`Invocation`].
//!
//! A command's module executes it, and its `args` submodule defines and parses its arguments.
//!
//! - Data: [`config`], [`service`] and [`namespace`], which [`data_command`] dispatches. They share
//!   [`data_args`], [`command_context`], [`watch`], [`resource_name`], [`seen_namespaces`] and
//!   [`namespace_check`].
//! - Administration: [`cluster`], [`backup`], [`health`], [`access`], [`audit`] and [`session`].
//! - Migration: [`migrate`], which reads Nacos through [`nacos_client`] or [`mysql_dump`].
//! - [`serve`]: the flags of `quorate serve`. [`crate::settings`] validates them later, so that all
//!   invalid values are reported together.
//! - Shared: [`client`] calls a node, [`output`] prints results, [`outcome`] sets the exit code,
//!   [`prompt`] reads passwords, [`args`] has common arguments, and [`shortcuts`] rewrites the
//!   arguments before parsing.
#![expect(
    clippy::indexing_slicing,
    reason = "indexing a JSON value returns null for a missing key"
)]

pub(crate) mod access;
mod args;
mod audit;
pub(crate) mod backup;
pub(crate) mod client;
mod cluster;
mod command_context;
mod config;
mod data_args;
pub(crate) mod data_command;
mod health;
pub(crate) mod migrate;
mod mysql_dump;
mod nacos_client;
mod namespace;
mod namespace_check;
mod outcome;
pub(crate) mod output;
mod prompt;
#[cfg(test)]
mod reference;
mod resource_name;
mod seen_namespaces;
mod serve;
mod service;
pub(crate) mod session;
mod shortcuts;
mod watch;

use std::ffi::OsString;

use clap::error::ErrorKind;
use clap::{ArgMatches, Command};
use clap_complete::Shell;

use self::access::AccessTask;
use self::backup::FileTask;
use self::cluster::ClusterCommand;
use self::data_command::DataTask;
use self::health::HealthCheck;
use self::migrate::MigrateTask;
use self::session::SessionTask;
use crate::settings::schema::{self, RawSettings, Setting};

/// A parsed command line.
#[derive(Debug)]
pub(crate) enum Invocation {
    /// Run a node.
    Serve(RawSettings),
    /// Check whether a node is ready.
    Health(HealthCheck),
    /// Inspect the cluster or change its membership.
    Cluster(ClusterCommand),
    /// Manage access control or read the audit log.
    Access(AccessTask),
    /// Manage configurations, services and namespaces.
    Data(DataTask),
    /// Migrate from a Nacos cluster.
    Migrate(MigrateTask),
    /// Back up, restore or verify data.
    Files(FileTask),
    /// Log in or out, or show the current user or the version.
    Session(SessionTask),
    /// Print a shell completion script.
    Complete(Shell),
}

/// Parses the process's arguments and environment. Prints a message and exits for `--help`,
/// `--version` and invalid arguments.
pub(crate) fn invocation() -> Invocation {
    read(std::env::args_os(), variable).unwrap_or_else(|error| error.exit())
}

/// Reads an environment variable. Invalid UTF-8 is replaced, so that the value is rejected later rather
/// than treated as unset.
fn variable(name: &str) -> Option<String> {
    std::env::var_os(name).map(|value| value.to_string_lossy().into_owned())
}

fn read(
    arguments: impl IntoIterator<Item = OsString>,
    environment: impl Fn(&str) -> Option<String>,
) -> Result<Invocation, clap::Error> {
    let matches = output::args::parse(command(), &shortcuts::expand(arguments))?;
    // clap has checked that there is a subcommand.
    let Some((name, flags)) = matches.subcommand() else {
        return Err(command().error(ErrorKind::MissingSubcommand, "see `quorate --help`"));
    };
    Ok(match name {
        "serve" => Invocation::Serve(collect_settings(flags, environment)),
        "restore" | "check" => Invocation::Files(backup::args::task(name, flags, environment)),
        "completion" => Invocation::Complete(*flags.get_one("shell").unwrap_or(&Shell::Bash)),
        // A probe must not depend on the default profile.
        "health" if !flags.contains_id("profile") => {
            Invocation::Health(health::args::task(flags, environment))
        }
        _ => {
            let profile =
                client::profile::load_selected(flags.get_one::<String>("profile"), &environment);
            let mut profile = profile.map_err(|error| command().error(ErrorKind::Io, error))?;
            client::profile::drop_inapplicable_credentials(&mut profile, flags, &environment);
            remote(name, flags, |name| client::profile::variable(&profile, &environment, name))
        }
    })
}

/// Parses a command that contacts a server.
fn remote(
    name: &str,
    flags: &ArgMatches,
    environment: impl Fn(&str) -> Option<String>,
) -> Invocation {
    match name {
        "backup" => Invocation::Files(backup::args::task(name, flags, environment)),
        "health" => Invocation::Health(health::args::task(flags, environment)),
        "cluster" | "status" => {
            Invocation::Cluster(cluster::args::administration(flags, environment))
        }
        "login" | "logout" | "whoami" | "version" => {
            Invocation::Session(session::args::task(name, flags, environment))
        }
        "auth" | "user" | "role" | "token" | "issuer" => {
            Invocation::Access(access::args::task(name, flags, environment))
        }
        "audit" => Invocation::Access(audit::args::task(flags, environment)),
        "access" => Invocation::Access(access::import::args::task(flags, environment)),
        "migrate" => Invocation::Migrate(migrate::args::task(flags, environment)),
        _ => Invocation::Data(data_command::args::task(name, flags, environment)),
    }
}

/// Returns the completion script for a shell.
pub(crate) fn completion(shell: Shell) -> Vec<u8> {
    let mut text = Vec::new();
    clap_complete::generate(shell, &mut command(), "quorate", &mut text);
    text
}

fn collect_settings(
    flags: &ArgMatches,
    environment: impl Fn(&str) -> Option<String>,
) -> RawSettings {
    let file = schema::file_path(flags.get_one::<String>("config").cloned(), &environment);
    let flag = |setting: &Setting| flags.get_one::<String>(setting.key).cloned();
    RawSettings::collect(flag, &environment, file.as_deref())
}

fn command() -> Command {
    let root = Command::new("quorate")
        .version(env!("CARGO_PKG_VERSION"))
        .about("Nacos-compatible configuration and service discovery server")
        .after_help(
            "Run `quorate COMMAND --help` for the options of a command. Connection options such as \
             --server, and -o json, can come before or after the command.\n\
             `snapshot save` and `snapshot restore` are accepted for `backup` and `restore`, and \
             `gray` for `config gray`.",
        )
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommand(serve::command())
        .subcommands(data_command::args::commands())
        .subcommand(health::args::command())
        .subcommands(cluster::args::commands())
        .subcommands(backup::args::commands())
        .subcommands(access::args::commands())
        .subcommand(audit::args::command())
        .subcommand(migrate::args::command())
        .subcommand(access::import::args::command())
        .subcommands(session::args::commands());
    output::args::with_output_flag(root)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::settings::Settings;

    fn parse(words: &[&str], environment: &[(&str, &str)]) -> Result<Invocation, clap::Error> {
        let words = std::iter::once("quorate").chain(words.iter().copied()).map(OsString::from);
        read(words, |name| {
            let found = environment.iter().find(|(key, _)| *key == name);
            found.map(|(_, value)| (*value).to_owned())
        })
    }

    use crate::settings::schema::default_value;

    fn serve(words: &[&str], environment: &[(&str, &str)]) -> Settings {
        let invocation = parse(&[&["serve"], words].concat(), environment).expect("known flags");
        let Invocation::Serve(settings) = invocation else { panic!("{invocation:?}") };
        Settings::from_raw(settings).expect("valid settings")
    }

    #[test]
    fn flag_wins_over_environment_over_file() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("quorate.toml");
        std::fs::write(&file, "data_dir = \"f\"\nheartbeat = \"31ms\"\nlog = \"warn\"\n").unwrap();
        let file = file.to_str().unwrap();
        let environment =
            [("QUORATE_CONFIG", file), ("QUORATE_DATA_DIR", "e"), ("QUORATE_LOG", "error")];
        let config = serve(&["--data-dir", "c"], &environment);
        assert_eq!(config.data_dir.to_str(), Some("c"));
        assert_eq!(config.log, "error");
        assert_eq!(config.raft.heartbeat, Duration::from_millis(31));
        // --config wins over QUORATE_CONFIG; an empty variable counts as unset.
        let environment = [("QUORATE_CONFIG", "/nowhere"), ("QUORATE_LOG", "")];
        assert_eq!(serve(&["--config", file], &environment).log, "warn");
        assert_eq!(
            serve(&[], &[("QUORATE_CONFIG", ""), ("QUORATE_PEER", "?")]).log,
            default_value("log")
        );
    }

    /// The image's default command must be reachable through published ports, unless a setting overrides it.
    #[test]
    fn image_default_command_listens_on_all_interfaces() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/Dockerfile");
        let text = std::fs::read_to_string(path).unwrap();
        let command = text.lines().find_map(|line| line.strip_prefix("CMD ")).unwrap();
        let words: Vec<&str> = serde_json::from_str(command).unwrap();
        let (first, rest) = words.split_first().unwrap();
        assert_eq!(*first, "serve");
        let listens = |environment: &[(&str, &str)]| {
            let config = serve(rest, environment);
            [config.http_listen, config.grpc_listen, config.peer_listen].map(|it| it.to_string())
        };
        assert_eq!(listens(&[]), ["0.0.0.0:8848", "0.0.0.0:9848", "127.0.0.1:7848"]);
        assert_eq!(
            listens(&[("QUORATE_HTTP_LISTEN", "127.0.0.1:9000")]),
            ["127.0.0.1:9000", "127.0.0.1:10000", "127.0.0.1:8000"]
        );
    }

    #[test]
    fn boolean_flag_needs_no_value() {
        let peers = ["--peers", "127.0.0.1:7848,b:7848"];
        for (words, expected) in [
            (vec!["--join-only"], true),
            (vec!["--join-only=true"], true),
            (vec!["--join-only=false"], false),
            (vec![], false),
        ] {
            let words = [&words[..], &peers].concat();
            assert_eq!(serve(&words, &[]).join_only, expected, "{words:?}");
        }
        assert!(serve(&peers, &[("QUORATE_JOIN_ONLY", "1")]).join_only);
    }

    #[test]
    fn health_prefers_own_node_to_server_variable() {
        let health = |words: &[&str], environment: &[(&str, &str)]| {
            let invocation = parse(&[&["health"], words].concat(), environment).unwrap();
            let Invocation::Health(check) = invocation else { panic!("{invocation:?}") };
            check
        };
        let check = health(&["--http", "127.0.0.1:1", "--timeout", "300ms"], &[]);
        assert_eq!(check.server.as_deref(), Some("127.0.0.1:1"));
        assert_eq!(check.timeout, Duration::from_millis(300));
        assert_eq!(health(&[], &[]).connect_options.data_dir.to_str(), Some("./quorate-data"));
        let both = [("QUORATE_DATA_DIR", "e"), ("QUORATE_SERVER", "s")];
        assert_eq!(health(&[], &both).connect_options.data_dir.to_str(), Some("e"));
        assert_eq!(
            health(&["--data-dir", "d"], &both).connect_options.data_dir.to_str(),
            Some("d")
        );
        assert_eq!(health(&[], &both).server, None);
        assert_eq!(health(&[], &both[1..]).server.as_deref(), Some("s"));
        assert_eq!(health(&["--server", "f"], &both).server.as_deref(), Some("f"));
    }

    #[test]
    fn output_flag_sets_json_in_any_position() {
        for (line, expected) in [
            ("-o json config ls", true),
            ("config -o json ls", true),
            ("config ls --output=json", true),
            ("config ls --json -o json", true),
            ("config --json ls", true),
            ("config ls -o table", false),
            ("config ls", false),
        ] {
            let words: Vec<_> = line.split(' ').chain(["--server", "127.0.0.1:1"]).collect();
            let Invocation::Data(task) = parse(&words, &[]).unwrap() else { panic!("{line}") };
            assert_eq!(task.is_json, expected, "{line}");
        }
    }

    #[test]
    fn invalid_arguments_are_rejected() {
        for (words, expected) in [
            (vec![], ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand),
            (vec!["--help"], ErrorKind::DisplayHelp),
            (vec!["--version"], ErrorKind::DisplayVersion),
            (vec!["server"], ErrorKind::InvalidSubcommand),
            (vec!["serve", "--port", "1"], ErrorKind::UnknownArgument),
            (vec!["serve", "--peers"], ErrorKind::InvalidValue),
            (vec!["status", "--json", "-o", "table"], ErrorKind::ArgumentConflict),
            (vec!["status", "-o", "yaml"], ErrorKind::InvalidValue),
            (vec!["status", "--server", ""], ErrorKind::InvalidValue),
            (vec!["backup", "list"], ErrorKind::ValueValidation),
            (vec!["backup", "restore"], ErrorKind::MissingRequiredArgument),
            (vec!["role", "add", "r", "dev:*:*"], ErrorKind::MissingRequiredArgument),
            (vec!["health", "--timeout", "soon"], ErrorKind::ValueValidation),
        ] {
            let error = parse(&words, &[]).expect_err("should be refused");
            assert_eq!(error.kind(), expected, "{words:?}: {error}");
        }
    }

    #[test]
    fn command_definitions_are_consistent() {
        command().debug_assert();
    }
}
