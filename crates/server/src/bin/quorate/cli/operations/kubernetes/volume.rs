//! The chart's init container, which restores a backup into a pod's volume or recovers its data.
//!
//! It runs at every start of every pod until the operator removes the `restore` values, so it must
//! do nothing once the new cluster exists. It reads the node's settings from the environment.

use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use clap::Args;
use quorate::daemon::prepare_data_dir::permissions;
use quorate::daemon::startup::peer_probe;
use quorate::settings::Settings;
use quorate::settings::schema::{self, RawSettings};
use quorate_core::encryption::Keys;
use quorate_raft::admin::peer_probe::PeerProbe;
use quorate_raft::admin::recover::cluster_of;

use crate::cli::args::time_arg;
use crate::cli::operations::backup::new_cluster;
use crate::cli::operations::backup::source::{BackupChoice, BackupSource, StorageArgs};

const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// Attempts to reach one peer. After a failure, Kubernetes restarts the container.
const MAX_PROBES: u32 = 300;

#[derive(Debug, Clone, Args)]
pub(crate) struct VolumeRestoreArgs {
    /// URL of a backup, or of a destination whose newest backup is used
    url: String,
    /// Peer addresses of all pods, separated by commas; the first pod restores the backup
    #[arg(long, value_name = "ADDRESSES", value_delimiter = ',', required = true)]
    pods: Vec<String>,
    /// Use the last scheduled backup before this time
    #[arg(long, value_name = "TIME", value_parser = time_arg::unix_ms)]
    before: Option<u64>,
    #[command(flatten)]
    storage: StorageArgs,
}

fn node_settings() -> Result<Settings> {
    permissions::restrict_new_files();
    let variable = |name: &str| std::env::var(name).ok();
    let file = schema::file_path(None, variable);
    Settings::from_raw(RawSettings::collect(|_| None, variable, file.as_deref()))
        .and_then(|settings| settings.check_variable_names().map(|()| settings))
        .map_err(|errors| anyhow!("invalid settings:\n{errors}"))
}

fn keys(settings: &Settings) -> Keys {
    settings.key_file.as_ref().map(|file| file.keyring.keys()).unwrap_or_default()
}

/// Restores the backup if this is the first pod and no pod has data.
pub(super) async fn restore(args: &VolumeRestoreArgs) -> Result<String> {
    let settings = node_settings()?;
    if args.pods.first() != Some(&settings.advertise.to_string()) {
        return Ok("nothing to do: the first pod restores the backup".to_owned());
    }
    if let Some(cluster) = cluster_of(&settings.data_dir)? {
        return Ok(format!("not restored: this volume has the data of cluster {cluster:016x}"));
    }
    let probe = peer_probe(&settings)?;
    for pod in args.pods.iter().skip(1) {
        let Some(cluster) = wait_for_response(&probe, pod).await? else { continue };
        let finding = format!("not restored: {pod} has the data of cluster {cluster:016x}");
        if settings.peers.iter().any(|peer| peer.to_string() == *pod) {
            return Ok(format!("{finding}, which this pod will join"));
        }
        // Starting this node would let the three empty pods bootstrap a cluster.
        bail!("{finding}: recover it with restore.survivor, or delete its volume");
    }
    let newest =
        if args.url.ends_with(".backup") { BackupChoice::Named } else { BackupChoice::Latest };
    let choice = args.before.map_or(newest, BackupChoice::Before);
    let source = BackupSource { from: args.url.clone(), choice, storage: args.storage.clone() };
    Ok(new_cluster::restore(&source, &settings.data_dir, None, keys(&settings)).await?.text)
}

/// Returns the cluster of the pod at a peer address, once the pod responds.
async fn wait_for_response(probe: &PeerProbe, pod: &str) -> Result<Option<u64>> {
    for attempt in 1..MAX_PROBES {
        match probe.cluster_at(pod).await {
            Ok(cluster) => return Ok(cluster),
            Err(error) if attempt == 1 => {
                eprintln!("waiting for a pod that may have data: {error}")
            }
            Err(_) => {}
        }
        tokio::time::sleep(PROBE_INTERVAL).await;
    }
    Ok(probe.cluster_at(pod).await?)
}

/// Recovers this pod's data if it is the survivor and still belongs to the lost cluster.
pub(super) async fn recover(survivor: &str, lost_cluster: &str) -> Result<String> {
    let settings = node_settings()?;
    if settings.advertise.to_string() != survivor {
        return Ok(format!("nothing to do: the survivor is {survivor}"));
    }
    Ok(match cluster_of(&settings.data_dir)?.map(|id| format!("{id:016x}")) {
        Some(id) if id.eq_ignore_ascii_case(lost_cluster) => {
            new_cluster::recover(&settings.data_dir, None, keys(&settings)).await?.text
        }
        Some(id) => {
            format!("not recovered: this volume belongs to cluster {id}, not {lost_cluster}")
        }
        None => "not recovered: this volume has no data".to_owned(),
    })
}
