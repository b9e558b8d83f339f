//! Arguments of `quorate cluster`.

use std::time::Duration;

use clap::{Args, Subcommand};
use quorate::settings::probe_timeout;

use crate::cli::operations::backup::args::RecoverArgs;

#[derive(Debug, Clone, Subcommand)]
pub(in crate::cli) enum ClusterCommand {
    #[command(flatten)]
    Online(OnlineClusterCommand),
    /// Make a new cluster from a stopped node's data, after a majority of the voters is lost
    Recover(RecoverArgs),
}

/// A cluster operation. Members are identified by node ID or peer address.
#[derive(Debug, Clone, Subcommand)]
pub(crate) enum OnlineClusterCommand {
    /// Show the cluster's leader, members, replication lag and alarms
    #[command(visible_aliases = ["list", "ls"], aliases = ["get", "show", "members"])]
    Status,
    /// Add a running node and wait until it is a voter
    #[command(visible_alias = "create")]
    Add {
        /// Peer address (port 7848 by default, not the HTTP port) of a node that was started with
        /// an empty data directory and --join-only
        #[arg(value_name = "HOST:PORT")]
        address: String,
        /// Add the node as a learner, which replicates but does not vote
        #[arg(long)]
        learner: bool,
        #[command(flatten)]
        wait: CatchUpFlag,
    },
    /// Remove members permanently; their data directories cannot be reused
    #[command(visible_aliases = ["rm", "delete"])]
    Remove {
        /// Node IDs or peer addresses
        #[arg(value_name = "MEMBER", required = true)]
        members: Vec<String>,
        /// Do not fail if a node is not a member
        #[arg(long)]
        if_present: bool,
    },
    /// Promote a learner and permanently remove a voter in one change
    Replace {
        /// Node ID or peer address of the voter to remove
        #[arg(value_name = "VOTER")]
        old: String,
        /// Node ID or peer address of the learner to promote
        #[arg(value_name = "LEARNER")]
        new: String,
        #[command(flatten)]
        wait: CatchUpFlag,
    },
    /// Transfer leadership to another voter
    #[command(alias = "move-leader")]
    TransferLeader {
        /// Node ID or peer address [default: the most up-to-date voter]
        #[arg(value_name = "VOTER")]
        to: Option<String>,
        /// Transfer only if the contacted node is the leader
        #[arg(long)]
        from_self: bool,
    },
    /// Make the contacted node join another cluster and wait until it is a voter
    Join {
        /// Peer address of a member of that cluster
        #[arg(value_name = "HOST:PORT")]
        address: String,
        /// Move the node's current data to a given-up.* directory in its data directory
        #[arg(long)]
        discard_data: bool,
        #[command(flatten)]
        wait: CatchUpFlag,
    },
    /// Keep the contacted node as its own cluster although its peers belong to other clusters
    Keep,
    /// Raise a held feature level after all members are upgraded; this cannot be undone
    FinishUpgrade,
    /// Take a Raft snapshot on the contacted node; for a backup, use `quorate backup`
    Snapshot,
    /// Compare the state hashes of all members; exit with 1 on a problem
    #[command(alias = "health")]
    Check,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct CatchUpFlag {
    /// Time to wait for the node to catch up, from 1ms to 1h [default: 60s]
    #[arg(long, value_name = "DURATION", value_parser = probe_timeout)]
    #[arg(default_value = "60s", hide_default_value = true)]
    pub(super) timeout: Duration,
}
