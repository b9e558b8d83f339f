//! Finds a backup by its path or URL, or chooses one of the scheduled backups at a destination.

use std::fs::{self, File};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, anyhow, bail};
use clap::Args;
use quorate::api::native_types::backup::BackupRow;
use quorate::auth::credentials::tokens::random_string;
use quorate::codec::date;
use quorate::platform::backup_storage::location::StorageLocation;
use quorate::platform::backup_storage::name::is_cluster_directory;
use quorate::platform::backup_storage::s3_options::{
    S3Options, WebIdentity, parse_endpoint, parse_identifier, parse_name,
};
use quorate::platform::backup_storage::{BackupStorage, STALL_TIMEOUT, download_object};
use quorate::platform::os::memory_file;

use crate::terminal::output;

const HEADING: &str = "Backup storage options";

/// The flags for reading backups from a destination.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct StorageArgs {
    /// Cluster whose backups to use, if the destination has backups of several clusters
    #[arg(long, value_name = "ID", help_heading = HEADING)]
    pub(in crate::cli) cluster_id: Option<String>,
    /// URL of the S3 service [env: QUORATE_BACKUP_S3_ENDPOINT]
    #[arg(long, alias = "backup-s3-endpoint", value_name = "URL", help_heading = HEADING)]
    s3_endpoint: Option<String>,
    /// File with the S3 access key and secret key [env: QUORATE_BACKUP_S3_CREDENTIALS_FILE]
    #[arg(long, alias = "backup-s3-credentials-file", value_name = "FILE", help_heading = HEADING)]
    s3_credentials_file: Option<String>,
    /// File with an OIDC token, used instead of a credentials file
    /// [env: QUORATE_BACKUP_S3_WEB_IDENTITY_TOKEN_FILE]
    #[arg(long, alias = "backup-s3-web-identity-token-file", value_name = "FILE")]
    #[arg(conflicts_with = "s3_credentials_file", help_heading = HEADING)]
    s3_web_identity_token_file: Option<String>,
    /// Role to assume with the token [env: QUORATE_BACKUP_S3_ROLE_ARN]
    #[arg(long, alias = "backup-s3-role-arn", value_name = "ARN", help_heading = HEADING)]
    s3_role_arn: Option<String>,
    /// URL of the STS service that receives the token [env: QUORATE_BACKUP_S3_STS_ENDPOINT]
    #[arg(long, alias = "backup-s3-sts-endpoint", value_name = "URL", help_heading = HEADING)]
    s3_sts_endpoint: Option<String>,
    /// Profile in the credentials file [env: QUORATE_BACKUP_S3_PROFILE] [default: default]
    #[arg(long, alias = "backup-s3-profile", value_name = "NAME", help_heading = HEADING)]
    s3_profile: Option<String>,
    /// Region of the bucket [env: QUORATE_BACKUP_S3_REGION] [default: from an AWS, OSS or COS
    /// endpoint, or us-east-1]
    #[arg(long, alias = "backup-s3-region", value_name = "REGION", help_heading = HEADING)]
    s3_region: Option<String>,
    /// Put the bucket in the URL's path instead of its host name
    /// [env: QUORATE_BACKUP_S3_PATH_STYLE] [default: true, except for Alibaba OSS and Tencent COS]
    #[arg(long, alias = "backup-s3-path-style", value_name = "BOOL", help_heading = HEADING)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    s3_path_style: Option<String>,
    /// Additional CA certificates (PEM) used to verify the S3 service
    /// [env: QUORATE_BACKUP_S3_CA_FILE]
    #[arg(long, alias = "backup-s3-ca-file", value_name = "FILE", help_heading = HEADING)]
    s3_ca_file: Option<String>,
}

impl StorageArgs {
    /// Returns the options for `location`. Only S3 needs any.
    fn options(&self, location: &StorageLocation) -> Result<S3Options> {
        if matches!(location, StorageLocation::Directory(_)) {
            return Ok(S3Options::default());
        }
        let value = |flag: &Option<String>, name: &str| {
            let variable = || std::env::var(format!("QUORATE_BACKUP_S3_{name}")).ok();
            flag.clone().or_else(variable).filter(|text| !text.is_empty())
        };
        let name = |text: Option<String>| text.as_deref().map(parse_name).transpose();
        let endpoint = value(&self.s3_endpoint, "ENDPOINT").context(
            "an s3:// URL requires --s3-endpoint, such as https://s3.REGION.amazonaws.com",
        )?;
        let credentials_file = value(&self.s3_credentials_file, "CREDENTIALS_FILE")
            .filter(|_| self.s3_web_identity_token_file.is_none());
        let web_identity = || -> Result<_> {
            let token = value(&self.s3_web_identity_token_file, "WEB_IDENTITY_TOKEN_FILE")
                .context(
                    "an s3:// URL requires --s3-credentials-file or --s3-web-identity-token-file",
                )?;
            let (role, sts) = value(&self.s3_role_arn, "ROLE_ARN")
                .zip(value(&self.s3_sts_endpoint, "STS_ENDPOINT"))
                .context("a web identity token requires --s3-role-arn and --s3-sts-endpoint")?;
            Ok(WebIdentity {
                token_file: token.into(),
                role_arn: parse_identifier(&role).context("invalid --s3-role-arn")?,
                sts_endpoint: parse_endpoint(&sts).context("invalid --s3-sts-endpoint")?,
            })
        };
        let is_path_style = match value(&self.s3_path_style, "PATH_STYLE").as_deref() {
            None => None,
            Some("true" | "1") => Some(true),
            Some("false" | "0") => Some(false),
            Some(other) => bail!("invalid --s3-path-style {other:?}: expected true or false"),
        };
        Ok(S3Options {
            endpoint: Some(parse_endpoint(&endpoint).context("invalid --s3-endpoint")?),
            region: name(value(&self.s3_region, "REGION")).context("invalid --s3-region")?,
            is_path_style,
            ca_file: value(&self.s3_ca_file, "CA_FILE").map(PathBuf::from),
            web_identity: credentials_file.is_none().then(web_identity).transpose()?,
            credentials_file: credentials_file.map(PathBuf::from),
            profile: name(value(&self.s3_profile, "PROFILE")).context("invalid --s3-profile")?,
            ..S3Options::default()
        })
    }
}

/// The rule for choosing a backup at a destination. Times are Unix times in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BackupChoice {
    /// No rule: the path or URL must name one backup.
    Named,
    Latest,
    /// The last backup that contains no write after this time.
    Before(u64),
}

/// The backup that a command reads: the arguments of [`fetch`].
#[derive(Debug, Clone)]
pub(crate) struct BackupSource {
    pub(in crate::cli) from: String,
    pub(in crate::cli) choice: BackupChoice,
    pub(in crate::cli) storage: StorageArgs,
}

impl BackupSource {
    pub(super) async fn fetch(&self) -> Result<FetchedBackup> {
        fetch(&self.from, self.choice, &self.storage).await
    }
}

/// A backup in a local file. A downloaded file is deleted on drop.
pub(in crate::cli) struct FetchedBackup {
    path: PathBuf,
    name: String,
    is_temporary: bool,
    /// The in-memory file to which `path` refers, if any.
    _memory: Option<File>,
}

impl FetchedBackup {
    pub(in crate::cli) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the path or URL to show to the user.
    pub(in crate::cli) fn name(&self) -> &str {
        &self.name
    }
}

impl Drop for FetchedBackup {
    fn drop(&mut self) {
        if self.is_temporary
            && let Err(error) = fs::remove_file(&self.path)
        {
            output::print_error(&format!(
                "warning: cannot delete {}: {error}",
                self.path.display()
            ));
        }
    }
}

fn is_url(text: &str) -> bool {
    text.split_once("://")
        .is_some_and(|(scheme, _)| scheme.bytes().all(|it| it.is_ascii_alphanumeric()))
}

fn locate(from: &str) -> Result<StorageLocation> {
    if is_url(from) {
        return StorageLocation::parse(from).context("invalid backup URL");
    }
    let path = std::path::absolute(from).with_context(|| format!("invalid path {from:?}"))?;
    Ok(StorageLocation::Directory(path))
}

/// A destination that was given without a rule for choosing one of its backups.
#[derive(Debug, thiserror::Error)]
#[error(
    "{0} is not a backup file: to choose one of the scheduled backups in it, add --latest or \
     --before TIME"
)]
pub(in crate::cli) struct NoBackupChosen(String);

/// Returns the backup that `from` names or, if it names a destination, the one that `choice` selects.
pub(in crate::cli) async fn fetch(
    from: &str,
    choice: BackupChoice,
    storage: &StorageArgs,
) -> Result<FetchedBackup> {
    let location = locate(from)?;
    let is_one_backup = match &location {
        StorageLocation::Directory(path) if choice == BackupChoice::Named => !path.is_dir(),
        StorageLocation::Directory(path) => path.is_file(),
        StorageLocation::S3 { prefix, .. } => prefix.ends_with(".backup") && !from.ends_with('/'),
    };
    let name = match (is_one_backup, choice) {
        (true, BackupChoice::Latest | BackupChoice::Before(_)) => {
            bail!("{from} is a single backup: remove --latest or --before")
        }
        (true, _) => from.to_owned(),
        (false, BackupChoice::Named) => bail!(NoBackupChosen(from.to_owned())),
        (false, _) => choose(from, &list(from, storage).await?, choice)?,
    };
    let location = locate(&name)?;
    let options = storage.options(&location)?;
    match location {
        StorageLocation::Directory(path) => {
            let path = if is_url(&name) { path } else { PathBuf::from(&name) };
            Ok(FetchedBackup { path, name, is_temporary: false, _memory: None })
        }
        StorageLocation::S3 { bucket, prefix } => {
            let path = std::env::temp_dir().join(format!("quorate-{}.backup", random_string(16)?));
            let created = File::options().write(true).create_new(true).mode(0o600).open(&path);
            // The container image has no temporary directory.
            if created.is_err()
                && let Some((path, file)) = memory_file()
            {
                download_object(&bucket, &prefix, &options, &file).await?;
                return Ok(FetchedBackup { path, name, is_temporary: false, _memory: Some(file) });
            }
            let file = created.with_context(|| {
                format!("cannot create {} (set TMPDIR to a writable directory)", path.display())
            })?;
            let fetched = FetchedBackup { path, name, is_temporary: true, _memory: None };
            download_object(&bucket, &prefix, &options, &file).await?;
            Ok(fetched)
        }
    }
}

/// The scheduled backups of one cluster, newest first.
pub(in crate::cli) struct ClusterBackups {
    /// `None` for backups that are directly at the given location.
    pub(in crate::cli) cluster_id: Option<String>,
    pub(super) backups: Vec<BackupRow>,
}

/// Lists the scheduled backups at a destination, or in one cluster's directory. Omits clusters
/// without backups.
pub(in crate::cli) async fn list(from: &str, args: &StorageArgs) -> Result<Vec<ClusterBackups>> {
    let location = locate(from)?;
    let storage = BackupStorage::open(&location, &args.options(&location)?, STALL_TIMEOUT).await?;
    let root = storage.list("").await?;
    let mut keys: Vec<_> = root.directories.iter().filter(|it| is_cluster_directory(it)).collect();
    keys.sort();
    let mut listings = Vec::new();
    for key in keys {
        if args.cluster_id.as_ref().is_none_or(|id| id.eq_ignore_ascii_case(key)) {
            listings.push((Some(key.clone()), storage.list(key).await?));
        }
    }
    let is_own_directory = |id: &String| location.url("").ends_with(&format!("/{id}"));
    if args.cluster_id.as_ref().is_none_or(is_own_directory) {
        listings.push((None, root));
    }
    let clusters = listings.into_iter().map(|(cluster_id, listing)| {
        let directory = location.join(cluster_id.as_deref().unwrap_or_default());
        let backups = listing.backups().into_iter().map(|it| BackupRow::new(&directory, it));
        ClusterBackups { backups: backups.collect(), cluster_id }
    });
    Ok(clusters.filter(|cluster| !cluster.backups.is_empty()).collect())
}

fn time(backup: Option<&BackupRow>) -> String {
    date::iso8601(backup.map_or(0, |it| it.time))
}

/// Returns the backups at a destination, which must belong to one cluster.
pub(in crate::cli) fn only_cluster<'a>(
    from: &str,
    clusters: &'a [ClusterBackups],
) -> Result<&'a [BackupRow]> {
    match clusters {
        [] => bail!("{from} has no scheduled backups: check the URL and any --cluster-id"),
        [cluster] => Ok(&cluster.backups),
        several => {
            let lines = several.iter().map(|ClusterBackups { cluster_id, backups }| {
                let id = cluster_id.as_deref().unwrap_or("(outside a cluster's directory)");
                let newest = time(backups.first());
                let count = backups.len();
                let (revision, size) =
                    backups.first().map_or((0, 0), |it| (it.revision, it.size_bytes));
                format!(
                    "\n  {id}, newest backup {newest}, revision {revision}, {size} bytes, \
                     {count} in total"
                )
            });
            let lines: String = lines.collect();
            bail!(
                "{from} has backups of several clusters: select one with --cluster-id{lines}\n\
                 A cluster that was started empty by accident has a low revision and small backups."
            )
        }
    }
}

/// Returns the URL of the backup that `choice` selects.
fn choose(from: &str, clusters: &[ClusterBackups], choice: BackupChoice) -> Result<String> {
    let backups = only_cluster(from, clusters)?;
    let chosen = match choice {
        BackupChoice::Named | BackupChoice::Latest => backups.first(),
        BackupChoice::Before(limit) => backups.iter().find(|it| it.time <= limit),
    };
    let chosen = chosen.ok_or_else(|| {
        let oldest = time(backups.last());
        let newest = time(backups.first());
        anyhow!(
            "{from} has no backup for that point in time: its backups span {oldest} to {newest}"
        )
    })?;
    if choice == BackupChoice::Latest
        && let Some(other) = backups.iter().find(|it| it.revision > chosen.revision)
    {
        output::print_error(&format!(
            "warning: {} is older but has a higher revision; a clock was wrong, or the cluster's \
             disks were rolled back",
            other.url
        ));
    }
    Ok(chosen.url.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(id: &str) -> ClusterBackups {
        let row = |number: u64| BackupRow {
            url: number.to_string(),
            time: number * 1000,
            revision: number * 10,
            ..BackupRow::default()
        };
        ClusterBackups { cluster_id: Some(id.to_owned()), backups: [3, 2, 1].map(row).to_vec() }
    }

    #[test]
    fn choose_selects_by_time() {
        for (choice, expected) in [
            (BackupChoice::Latest, Some("3")),
            (BackupChoice::Before(2999), Some("2")),
            (BackupChoice::Before(2000), Some("2")),
            (BackupChoice::Before(999), None),
        ] {
            let chosen = choose("x", &[cluster("a")], choice).ok();
            assert_eq!(chosen.as_deref(), expected, "{choice:?}");
        }
    }

    #[test]
    fn choose_rejects_several_clusters() {
        let error = choose("x", &[cluster("aa"), cluster("bb")], BackupChoice::Latest).unwrap_err();
        assert!(error.to_string().contains("--cluster-id\n  aa, newest"), "{error}");
    }
}
