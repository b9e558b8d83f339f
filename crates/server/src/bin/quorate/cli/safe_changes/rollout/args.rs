//! Arguments of `quorate rollout`, and the flags that turn a change into a rollout.

use std::time::Duration;

use clap::{Args, Subcommand};
use quorate::settings::duration;

use super::probe::ProbeArgument;
use crate::cli::args::data::LimitFlag;
use crate::cli::args::time_arg;

#[derive(Debug, Clone, Subcommand)]
pub(crate) enum RolloutCommand {
    /// List rollouts, newest first
    #[command(visible_alias = "ls")]
    List(RolloutListArgs),
    /// Show the progress, gates, timeline and diff of a rollout
    #[command(visible_alias = "get")]
    Show {
        /// Rollout ID
        id: u64,
        /// Show secrets in the diff; this is audited
        #[arg(long)]
        reveal: bool,
    },
    /// Show one rollout, or list all of them
    Status {
        /// Rollout ID [default: all]
        #[arg(conflicts_with_all = ["state", "rows"])]
        id: Option<u64>,
        #[command(flatten)]
        list: RolloutListArgs,
    },
    /// Follow a rollout until it ends; exit with 1 unless it completes
    Wait {
        /// Rollout ID
        id: u64,
        /// Stop waiting after this time, such as 30m; the rollout continues [default: no limit]
        #[arg(long, value_name = "DURATION", value_parser = duration)]
        timeout: Option<Duration>,
    },
    /// Approve another user's pending rollout
    Approve {
        #[command(flatten)]
        target: RolloutTarget,
        /// Publish without steps if no client listens to the configurations at the start
        #[arg(long)]
        skip_steps: bool,
    },
    /// Reject another user's pending rollout
    Reject(RolloutTarget),
    /// Keep a rollout at its current step; a failing gate still rolls it back
    Pause(RolloutTarget),
    /// Continue a paused rollout, and restart the bake time of its step
    Resume(RolloutTarget),
    /// Cancel a pending rollout, or roll back one that has started
    #[command(alias = "cancel")]
    Abort(RolloutTarget),
    /// Skip the remaining steps and publish to all clients
    Promote(RolloutTarget),
}

#[derive(Debug, Clone, Args)]
pub(crate) struct RolloutListArgs {
    /// States to list, separated by commas; open means pending, running and paused [default: all]
    #[arg(long)]
    pub(super) state: Option<String>,
    #[command(flatten)]
    pub(super) limit: LimitFlag,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct RolloutTarget {
    /// Rollout ID
    pub(super) id: u64,
    /// Reason for the action, shown in the rollout's timeline; one line of up to 256 characters
    #[arg(long, value_name = "TEXT", alias = "reason")]
    pub(super) note: Option<String>,
}

pub(in crate::cli) const REQUEST_APPROVAL_HELP: &str = "Request approval for the change, as a rollout with the least that the namespace's policy accepts";

/// The only rollout flag of the commands whose changes cannot be scheduled or given a strategy.
#[derive(Debug, Clone, Args)]
pub(crate) struct ApprovalFlag {
    #[arg(long, help = REQUEST_APPROVAL_HELP, conflicts_with = "emergency")]
    request_approval: bool,
}

impl From<&ApprovalFlag> for RolloutFlags {
    fn from(flag: &ApprovalFlag) -> Self {
        Self { request_approval: flag.request_approval, ..Self::default() }
    }
}

/// The flags of the commands whose changes can be approved, scheduled or staged.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct RolloutFlags {
    #[arg(long, help = REQUEST_APPROVAL_HELP, conflicts_with = "emergency")]
    pub(in crate::cli) request_approval: bool,
    /// Make the change through a rollout. STRATEGY is a name, a .json file, or none for no steps
    /// [default: the one that the policy requires, or standard]
    #[arg(long, value_name = "STRATEGY", num_args = 0..=1, conflicts_with = "emergency")]
    #[arg(default_missing_value = "default")]
    pub(in crate::cli) rollout: Option<String>,
    /// Roll out in steps, and roll back if an updated instance fails at this health path, such as
    /// /actuator/health or :8081/actuator/health. Adds a gate to standard or to a strategy file
    #[arg(long, value_name = "PATH", value_parser = ProbeArgument::parse)]
    #[arg(conflicts_with = "emergency")]
    pub(in crate::cli) probe: Option<ProbeArgument>,
    /// Schedule the change for this time, such as "2027-02-05 02:00 +08:00"
    #[arg(long, value_name = "TIME", value_parser = time_arg::unix_ms, conflicts_with = "emergency")]
    pub(in crate::cli) at: Option<u64>,
    /// Wait until the rollout ends, and exit with 1 unless it completes. Without a rollout, wait up
    /// to 5 seconds for listeners to receive the change
    #[arg(long)]
    pub(in crate::cli) wait: bool,
    /// Abort the pending, running and paused rollouts that have other changes to these
    /// configurations
    #[arg(long)]
    pub(in crate::cli) abort_rollouts: bool,
}

impl RolloutFlags {
    /// Returns whether the change goes through a rollout.
    pub(in crate::cli) const fn is_requested(&self) -> bool {
        self.request_approval || self.rollout.is_some() || self.probe.is_some() || self.at.is_some()
    }
}
