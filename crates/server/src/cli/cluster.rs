//! `quorate cluster …` on the command line.

use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::Duration;

use clap::{Arg, ArgMatches, Command};

use super::arguments::switch;
use crate::administer::backup::FileTask;
use crate::administer::client::Reach;
use crate::administer::{Administration, Task};
use crate::health::addresses;

/// How long a node of this machine may take to let somebody in.
const LOOK: Duration = Duration::from_secs(1);
const SERVER: &str = "http://127.0.0.1:8848";

pub(super) fn administration(
    flags: &ArgMatches,
    environment: impl Fn(&str) -> Option<String>,
) -> Administration {
    let reach = reach(flags, environment);
    Administration { reach, json: flags.get_flag("json"), task: task(flags) }
}

/// The node to ask, and what proves who asks.
pub(super) fn reach(flags: &ArgMatches, environment: impl Fn(&str) -> Option<String>) -> Reach {
    let variable = |name: &str| environment(name).filter(|text| !text.is_empty());
    let given = |key: &str| flags.get_one::<String>(key).cloned();
    let server = given("server").or_else(|| variable("QUORATE_SERVER"));
    let secret_file =
        given("cluster_secret_file").or_else(|| variable("QUORATE_CLUSTER_SECRET_FILE"));
    let data_dir = given("node_data_dir").or_else(|| variable("QUORATE_DATA_DIR"));
    let data_dir = data_dir.unwrap_or_else(|| "./quorate-data".to_owned());
    // A node has written there where it answers. One that nobody has named may have stopped long ago.
    let is_named = given("node_data_dir").is_some();
    let answers = |at: &SocketAddr| is_named || TcpStream::connect_timeout(at, LOOK).is_ok();
    let node = || {
        let found = addresses(Path::new(&data_dir)).ok()?;
        Some(format!("http://{}", found.first().filter(|at| answers(at))?))
    };
    let server = server.or_else(node);
    let token = variable("QUORATE_TOKEN");
    // One that only a profile names must not hide a token that was set for this call.
    let token_file = variable("QUORATE_TOKEN_FILE").filter(|_| token.is_none());
    let path = |key, name| given(key).or_else(|| variable(name)).map(Into::into);
    Reach {
        server: server.unwrap_or_else(|| SERVER.to_owned()),
        ca_file: path("ca_file", "QUORATE_CA_FILE"),
        certificate_file: path("certificate_file", "QUORATE_CERTIFICATE_FILE"),
        key_file: path("key_file", "QUORATE_KEY_FILE"),
        secret_file,
        token_file: given("token_file").or(token_file),
        token,
        username: given("username"),
        data_dir: data_dir.into(),
    }
}

/// `quorate backup`, `restore` and `check`.
pub(super) fn file_task(
    name: &str,
    flags: &ArgMatches,
    environment: impl Fn(&str) -> Option<String>,
) -> FileTask {
    let path = |key: &str| -> std::path::PathBuf {
        flags.get_one::<String>(key).cloned().unwrap_or_default().into()
    };
    match name {
        "backup" => FileTask::Backup { reach: reach(flags, environment), out: path("out") },
        "restore" => FileTask::Restore {
            from: path("from"),
            data_dir: path("data_dir"),
            bump_revision: flags.get_one("bump_revision").copied(),
        },
        _ => FileTask::Check { data_dir: path("data_dir") },
    }
}

fn task(flags: &ArgMatches) -> Task {
    // clap has checked that one of them is there, with what it needs.
    let (name, flags) = flags.subcommand().unwrap_or(("status", flags));
    let text = |key: &str| flags.get_one::<String>(key).cloned().unwrap_or_default();
    match name {
        "add" => Task::Add {
            address: text("address"),
            learner: flags.get_flag("learner"),
            timeout: flags.get_one("timeout").copied().unwrap_or(Duration::from_secs(60)),
        },
        "remove" => Task::Remove {
            members: flags.get_many("members").into_iter().flatten().cloned().collect(),
            if_present: flags.get_flag("if_present"),
        },
        "replace" => Task::Replace { old: text("old"), new: text("new") },
        "transfer-leader" => Task::TransferLeader {
            to: flags.get_one::<String>("to").cloned(),
            from_self: flags.get_flag("from_self"),
        },
        "join" => Task::Join {
            address: text("address"),
            give_up_data: flags.get_flag("give_up_data"),
            timeout: flags.get_one("timeout").copied().unwrap_or(Duration::from_secs(60)),
        },
        "keep" => Task::Keep,
        "snapshot" => Task::Snapshot,
        "check" => Task::Check,
        _ => Task::Status,
    }
}

fn member(key: &'static str, help: &'static str) -> Arg {
    Arg::new(key).value_name("ID|HOST:PORT").required(true).help(help)
}

pub(super) fn server_flags() -> [Arg; 9] {
    let server =
        Arg::new("server").long("server").value_name("URL").global(true).help(
            "HTTP address of any node, or https:// [env: QUORATE_SERVER] [default: that of the node of --data-dir, else \
             http://127.0.0.1:8848]",
        );
    let ca = Arg::new("ca_file").long("ca-file").value_name("FILE").global(true).help(
        "PEM file with who vouches for the server's certificate, beside those whom browsers trust \
         [env: QUORATE_CA_FILE]",
    );
    let certificate =
        Arg::new("certificate_file").long("certificate-file").value_name("FILE").global(true).help(
            "PEM file with your certificate, for a node that asks clients for one \
         [env: QUORATE_CERTIFICATE_FILE]",
        );
    let key = Arg::new("key_file").long("key-file").value_name("FILE").global(true).help(
        "PEM file with the key of that certificate [env: QUORATE_KEY_FILE] [default: the same file]",
    );
    let secret = Arg::new("cluster_secret_file")
        .long("cluster-secret-file")
        .value_name("FILE")
        .global(true)
        .help(
            "The cluster's secret, for a node of another machine \
             [env: QUORATE_CLUSTER_SECRET_FILE]",
        );
    let token = Arg::new("token_file").long("token-file").value_name("FILE").global(true).help(
        "A token of a user who may, such as quorate token add prints [env: QUORATE_TOKEN, the token]",
    );
    let username = Arg::new("username")
        .long("username")
        .value_name("USER")
        .global(true)
        .conflicts_with("token_file")
        .help("Log in as this user, for this command alone: its password is asked for");
    let data_dir = Arg::new("node_data_dir").long("data-dir").value_name("DIR").global(true).help(
        "The node's data directory, on its machine: who can read it may do anything [env: \
         QUORATE_DATA_DIR] [default: ./quorate-data]",
    );
    let profile = Arg::new("profile").long("profile").value_name("NAME").global(true).help(
        "Table of ~/.config/quorate/profiles.toml that says what no flag and no variable does \
         [env: QUORATE_PROFILE] [default: default]",
    );
    [server, ca, certificate, key, secret, token, username, data_dir, profile]
}

fn file(key: &'static str, flag: &'static str, name: &'static str, help: &'static str) -> Arg {
    Arg::new(key).long(flag).value_name(name).required(true).help(help)
}

pub(super) fn file_commands() -> [Command; 3] {
    [
        Command::new("backup")
            .about("Fetches all that was acknowledged from a running node, and verifies it")
            .args(server_flags())
            .arg(file("out", "out", "FILE", "Where to write it")),
        Command::new("restore")
            .about("Makes a data directory of a backup: one node of a new cluster")
            .arg(file("from", "from", "FILE", "The backup"))
            .arg(file("data_dir", "data-dir", "DIR", "An empty or absent data directory"))
            .arg(
                Arg::new("bump_revision")
                    .long("bump-revision")
                    .value_name("N")
                    .value_parser(clap::value_parser!(u64))
                    .help(
                        "Amount to add to the backup's revision, so that lock fencing tokens never \
                         go backward; 0 keeps the revision [default: raise it to the current time \
                         in microseconds]",
                    ),
            ),
        Command::new("check")
            .about("Looks a data directory over that no node uses; exits 1 when it is damaged")
            .arg(Arg::new("data_dir").value_name("DIR").required(true).help("The data directory")),
    ]
}

pub(super) fn command() -> Command {
    Command::new("cluster")
        .about("Shows and changes the members of a running cluster")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .args(server_flags())
        .arg(switch("json", "json", "JSON instead of a table").global(true))
        .subcommand(Command::new("status").about("Shows the members and how far each is"))
        .subcommand(add())
        .subcommand(
            Command::new("remove")
                .about("Removes members for good: their data directories are of no more use")
                .arg(member("members", "Node ids or peer addresses").num_args(1..))
                .arg(switch("if_present", "if-present", "Who is no member is removed already")),
        )
        .subcommand(
            Command::new("replace")
                .about("Puts a learner in the place of a voter, which goes for good")
                .arg(member("old", "The voter"))
                .arg(member("new", "The learner")),
        )
        .subcommand(
            Command::new("transfer-leader")
                .about("Hands leadership over")
                .arg(
                    member("to", "To this voter [default: the one with the longest log]")
                        .required(false),
                )
                .arg(switch("from_self", "from-self", "Only if the node asked leads")),
        )
        .subcommand(join())
        .subcommand(Command::new("keep").about(
            "Lets the node asked serve with what it has, although its peers are other clusters",
        ))
        .subcommand(Command::new("snapshot").about("Builds a snapshot on the node asked"))
        .subcommand(
            Command::new("check")
                .about("Compares the states of all members at one revision; exits 1 on a problem"),
        )
}

fn add() -> Command {
    Command::new("add")
        .about("Adds a running node that belongs to no cluster, and waits until it votes")
        .arg(
            Arg::new("address").value_name("HOST:PORT").required(true).help(
                "Its peer address; it was started with an empty data directory and --join-only",
            ),
        )
        .arg(switch("learner", "learner", "It is to follow and never to vote"))
        .arg(catching_up())
}

fn join() -> Command {
    Command::new("join")
        .about("Has the node asked join another cluster, and waits until it votes there")
        .arg(
            Arg::new("address")
                .value_name("HOST:PORT")
                .required(true)
                .help("Peer address of a member of that cluster"),
        )
        .arg(switch(
            "give_up_data",
            "give-up-data",
            "What the node has already is set aside in its data directory",
        ))
        .arg(catching_up())
}

fn catching_up() -> Arg {
    Arg::new("timeout")
        .long("timeout")
        .value_name("DURATION")
        .value_parser(crate::config::probe_timeout)
        .help("How long it may take to catch up, 1ms to 1h [default: 60s]")
}
