//! Arguments of `quorate cluster` and `quorate status`.

use std::time::Duration;

use clap::{Arg, ArgMatches, Command};

use super::{ClusterAction, ClusterCommand};
use crate::cli::args::{option, switch};
pub(super) use crate::cli::client::args::{connect_options, server_flags};
use crate::cli::output::args::json_flag;

const DEFAULT_CATCH_UP_TIMEOUT: Duration = Duration::from_secs(60);

pub(in crate::cli) fn administration(
    flags: &ArgMatches,
    environment: impl Fn(&str) -> Option<String>,
) -> ClusterCommand {
    let connection = connect_options(flags, environment);
    ClusterCommand {
        connect_options: connection,
        json: flags.get_flag("json"),
        action: task(flags),
    }
}

fn task(flags: &ArgMatches) -> ClusterAction {
    // Only `quorate status` has no subcommand.
    let (name, flags) = flags.subcommand().unwrap_or(("status", flags));
    let text = |key: &str| flags.get_one::<String>(key).cloned().unwrap_or_default();
    let timeout = || flags.get_one("timeout").copied().unwrap_or(DEFAULT_CATCH_UP_TIMEOUT);
    match name {
        "add" => ClusterAction::Add {
            address: text("address"),
            learner: flags.get_flag("learner"),
            timeout: timeout(),
        },
        "remove" => ClusterAction::Remove {
            members: flags.get_many("members").into_iter().flatten().cloned().collect(),
            if_present: flags.get_flag("if_present"),
        },
        "replace" => {
            ClusterAction::Replace { old: text("old"), new: text("new"), timeout: timeout() }
        }
        "transfer-leader" => ClusterAction::TransferLeader {
            to: flags.get_one::<String>("to").cloned(),
            from_self: flags.get_flag("from_self"),
        },
        "join" => ClusterAction::Join {
            address: text("address"),
            give_up_data: flags.get_flag("give_up_data"),
            timeout: timeout(),
        },
        "keep" => ClusterAction::Keep,
        "snapshot" => ClusterAction::Snapshot,
        "check" => ClusterAction::Check,
        _ => ClusterAction::Status,
    }
}

fn argument(key: &'static str, name: &'static str, help: &'static str) -> Arg {
    Arg::new(key).value_name(name).required(true).help(help)
}

fn status() -> Command {
    Command::new("status").about("Show the cluster's leader, members, replication lag and alarms")
}

pub(in crate::cli) fn commands() -> [Command; 2] {
    let remove = Command::new("remove")
        .about("Remove members permanently; their data directories cannot be reused")
        .visible_aliases(["rm", "delete"])
        .arg(argument("members", "MEMBER", "Node IDs or peer addresses").num_args(1..))
        .arg(switch("if_present", "if-present", "Do not fail if a node is not a member"));
    let replace = Command::new("replace")
        .about("Promote a learner and permanently remove a voter in one change")
        .arg(argument("old", "VOTER", "Node ID or peer address of the voter to remove"))
        .arg(argument("new", "LEARNER", "Node ID or peer address of the learner to promote"))
        .arg(catch_up_timeout());
    let transfer = Command::new("transfer-leader")
        .about("Transfer leadership to another voter")
        .alias("move-leader")
        .arg(
            Arg::new("to")
                .value_name("VOTER")
                .help("Node ID or peer address [default: the most up-to-date voter]"),
        )
        .arg(switch("from_self", "from-self", "Transfer only if the contacted node is the leader"));
    let cluster = Command::new("cluster")
        .about("Inspect the cluster and manage its members")
        .visible_alias("member")
        .aliases(["members", "node", "nodes"])
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommand(status().visible_aliases(["list", "ls"]).aliases(["get", "show", "members"]))
        .subcommands([add(), remove, replace, transfer, join()])
        .subcommand(Command::new("keep").about(
            "Keep the contacted node as its own cluster although its peers belong to other clusters",
        ))
        .subcommand(
            Command::new("snapshot")
                .about("Take a Raft snapshot on the contacted node; for a backup, use `quorate backup`"),
        )
        .subcommand(
            Command::new("check")
                .about("Compare the state hashes of all members; exit with 1 on a problem")
                .alias("health"),
        );
    [status(), cluster].map(|command| command.arg(json_flag()).args(server_flags()))
}

fn add() -> Command {
    Command::new("add")
        .about("Add a running node and wait until it is a voter")
        .visible_alias("create")
        .arg(argument(
            "address",
            "HOST:PORT",
            "Peer address (port 7848 by default, not the HTTP port) of a node that was started with \
             an empty data directory and --join-only",
        ))
        .arg(switch("learner", "learner", "Add the node as a learner, which replicates but does not vote"))
        .arg(catch_up_timeout())
}

fn join() -> Command {
    Command::new("join")
        .about("Make the contacted node join another cluster and wait until it is a voter")
        .arg(argument("address", "HOST:PORT", "Peer address of a member of that cluster"))
        .arg(switch(
            "give_up_data",
            "give-up-data",
            "Move the node's current data to a given-up.* directory in its data directory",
        ))
        .arg(catch_up_timeout())
}

fn catch_up_timeout() -> Arg {
    let help = "Time to wait for the node to catch up, from 1ms to 1h [default: 60s]";
    option("timeout", "timeout", "DURATION", help).value_parser(crate::settings::probe_timeout)
}
