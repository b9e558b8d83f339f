//! Chooses and reads the backups of `config restore --from`.

use anyhow::{Context as _, Result, ensure};
use quorate::api::native_types::backup::BackupRow;
use quorate::api::native_types::cluster::HexId;
use quorate::domain::config::restore::past_state::RestoreTarget;
use quorate_core::store::{State, snapshot};

use super::args::ConfigRestoreArgs;
use crate::cli::operations::backup::source::{self, BackupChoice, FetchedBackup, NoBackupChosen};
use crate::terminal::output::print_error;

/// The contents of a backup.
pub(super) struct LoadedBackup {
    pub(super) name: String,
    pub(super) state: State,
    /// Whether the backup is known to come from the server's cluster.
    pub(super) is_own: bool,
}

/// The backups that `--from` offers for the target.
pub(super) enum BackupCandidates {
    File(Box<LoadedBackup>),
    /// The URLs of the scheduled backups on both sides of the target. At least one exists.
    Scheduled {
        earlier: Option<String>,
        later: Option<String>,
    },
}

/// Reads backups for a restore into one cluster.
pub(super) struct BackupReader<'a> {
    pub(super) args: &'a ConfigRestoreArgs,
    /// The server's cluster.
    pub(super) cluster: HexId,
}

impl BackupReader<'_> {
    pub(super) async fn find(&self, from: &str) -> Result<BackupCandidates> {
        let target = match source::fetch(from, BackupChoice::Named, &self.args.storage).await {
            // This command has neither --latest nor --before.
            Err(error) if error.is::<NoBackupChosen>() => self.args.to.with_context(|| {
                format!(
                    "{from} is not a backup file: to choose one of the scheduled backups in it, add --to"
                )
            })?,
            fetched => return Ok(BackupCandidates::File(Box::new(self.read(&fetched?)?))),
        };
        let is_later = |backup: &&BackupRow| match target {
            RestoreTarget::Time(time) => backup.time > time.0,
            RestoreTarget::Revision(revision) => backup.revision >= revision.0,
        };
        let newest_first = self.scheduled(from).await?;
        Ok(BackupCandidates::Scheduled {
            earlier: newest_first.iter().find(|it| !is_later(it)).map(|it| it.url.clone()),
            later: newest_first.iter().rfind(is_later).map(|it| it.url.clone()),
        })
    }

    /// Lists the backups of the only cluster at a destination, or else of the server's cluster.
    async fn scheduled(&self, from: &str) -> Result<Vec<BackupRow>> {
        let mut clusters = source::list(from, &self.args.storage).await?;
        let own = self.cluster.to_string();
        if clusters.len() > 1 && clusters.iter().any(|it| it.cluster_id.as_ref() == Some(&own)) {
            print_error(&format!(
                "using the backups of the server's cluster, {own}; select another with --cluster-id"
            ));
            clusters.retain(|it| it.cluster_id.as_ref() == Some(&own));
        }
        Ok(source::only_cluster(from, &clusters)?.to_vec())
    }

    pub(super) async fn load(&self, url: &str) -> Result<LoadedBackup> {
        self.read(&source::fetch(url, BackupChoice::Named, &self.args.storage).await?)
    }

    fn read(&self, backup: &FetchedBackup) -> Result<LoadedBackup> {
        let (state, info) = snapshot::read_with_keys(backup.path(), &self.args.key_file.load()?)
            .map_err(quorate_raft::admin::restore::RestoreError::from)?;
        let name = backup.name().to_owned();
        let origin = HexId(info.header.cluster_id);
        let own = self.cluster;
        let named = self.args.storage.cluster_id.as_deref();
        ensure!(
            own == origin || named.is_some_and(|id| id.eq_ignore_ascii_case(&origin.to_string())),
            "{name} is from another cluster: {origin}, but the server is in cluster {own}. Nothing \
             was changed. To use it, as after a disaster recovery, pass --cluster-id {origin}"
        );
        print_error(&format!("reading {name}, which ends at revision {}", state.header().revision));
        Ok(LoadedBackup { name, state, is_own: own == origin })
    }
}
