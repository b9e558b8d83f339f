//! `quorate kubernetes`: the upgrade hooks of the Helm chart, which run in a Job, and its init
//! container ([`volume`]).
//!
//! The image contains no shell and no kubectl, so [`api`] calls the Kubernetes API directly.

mod api;
mod restart;
mod volume;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use clap::Subcommand;
use quorate::settings::duration;
use serde_json::json;

use self::api::KubernetesApi;
use self::volume::VolumeRestoreArgs;
use super::cluster::remove_members;
use crate::cli::args::connection::ClientFlags;
use crate::client::ApiClient;
use crate::terminal::exit_code::run_command;
use crate::terminal::output::pretty_json;

/// The peer port in the chart and the manifests.
const PEER_PORT: u16 = 7848;

#[derive(Debug, Clone, Subcommand)]
pub(crate) enum KubernetesCommand {
    /// Replace the outdated pods of a StatefulSet one at a time, without losing quorum
    Restart {
        /// Name of the StatefulSet in this pod's namespace
        #[arg(value_name = "STATEFULSET")]
        name: String,
        /// Time limit for replacing all pods
        #[arg(long, value_name = "DURATION", value_parser = duration, default_value = "30m")]
        timeout: Duration,
    },
    /// Remove the members whose pods a lower replica count will delete, and their volume claims
    ScaleDown {
        /// Name of the StatefulSet in this pod's namespace
        #[arg(value_name = "STATEFULSET")]
        name: String,
        /// Number of replicas that remain, at least 3
        #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(3..))]
        replicas: u32,
    },
    /// Restore a backup into the first pod's volume, unless any pod has data
    Restore(Box<VolumeRestoreArgs>),
    /// Make a new cluster from a surviving pod's volume, unless that has been done
    Recover {
        /// Peer address of the surviving pod; other pods do nothing
        #[arg(value_name = "HOST:PORT")]
        survivor: String,
        /// ID of the cluster that lost its quorum
        #[arg(long, value_name = "ID")]
        cluster_id: String,
    },
}

impl KubernetesCommand {
    pub(in crate::cli) fn run(self, flags: &ClientFlags<'_>) -> ExitCode {
        run_command(self.perform(flags))
    }

    async fn perform(&self, flags: &ClientFlags<'_>) -> Result<String> {
        let api = KubernetesApi::in_cluster;
        let done = match self {
            Self::Restart { name, timeout } => {
                let pods = restart::restart(&api()?, name, *timeout).await?;
                format!("all {pods} pods of {name} are up to date")
            }
            Self::ScaleDown { name, replicas } => {
                scale_down(&api()?, name, *replicas, flags).await?
            }
            Self::Restore(args) => volume::restore(args).await?,
            Self::Recover { survivor, cluster_id } => volume::recover(survivor, cluster_id).await?,
        };
        let done = done.trim_end();
        Ok(if flags.is_json { pretty_json(&json!({"done": done})) } else { format!("{done}\n") })
    }
}

/// Removes the members whose pods a lower replica count will delete. It contacts the cluster
/// only if the count decreases, so that an upgrade can still repair a cluster that is down.
async fn scale_down(
    api: &KubernetesApi,
    name: &str,
    replicas: u32,
    flags: &ClientFlags<'_>,
) -> Result<String> {
    let Some(set) = api.stateful_set(name).await? else {
        return Ok(format!("nothing to do: StatefulSet {name} does not exist yet"));
    };
    let peer = |ordinal| format!("{name}-{ordinal}.{}:{PEER_PORT}", set.spec.service_name);
    let members: Vec<_> = (replicas..set.spec.replicas).rev().map(peer).collect();
    if members.is_empty() {
        return Ok(format!("nothing to do: {name} has {} replicas", set.spec.replicas));
    }
    let server = ApiClient::open(&flags.connect_options())?;
    let done = remove_members(&server, &members, true).await?.done.clone();
    // A removed ID can never rejoin, so a later scale-up needs an empty volume. The StatefulSet
    // retains all claims, because it cannot tell this scale-down from one to zero.
    for claim in (replicas..set.spec.replicas).map(|ordinal| format!("data-{name}-{ordinal}")) {
        // The members are already removed, so a failure must not stop the scale-down.
        if let Err(error) = api.delete_claim(&claim).await {
            eprintln!("warning: delete {claim} before you scale up again: {error:#}");
        }
    }
    Ok(done)
}
