//! `quorate backup` and `check`: backup files and the data directories of stopped nodes.
//!
//! [`download`] receives a backup from a node.
//! [`scheduled`] has the commands for scheduled backups, and [`source`] finds a backup by its URL.
//! [`new_cluster`] restores a backup or recovers a surviving node, and ends with a [`checklist`].

pub(in crate::cli) mod args;
mod checklist;
mod download;
pub(in crate::cli) mod new_cluster;
mod scheduled;
pub(in crate::cli) mod source;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, Result, anyhow, bail};
use clap::error::ErrorKind;
use quorate::api::native_types::cluster::{BackupInfo, BackupStaleness};
use quorate::codec::date::iso8601;
use quorate::codec::hex_and_address::hex;
use quorate::daemon::prepare_data_dir::permissions;
use quorate_core::encryption::{DecryptFailure, EncryptionError, KeyId, Keys};
use quorate_core::store::snapshot::{self, SnapshotFileError, SnapshotFileHeader};
use quorate_raft::admin::restore::RestoreError;
use serde_json::{Value, json};

use self::args::{BackupArgs, BackupCommand, CheckArgs, RecoverArgs, RestoreArgs};
use self::download::BackupDownload;
use self::source::{BackupChoice, BackupSource};
use crate::cli::args::connection::ClientFlags;
use crate::client::{ApiClient, ConnectOptions};
use crate::terminal::destination::{BinaryStream, Destination, PendingFile, cannot_write, name_of};
use crate::terminal::exit_code::{CommandOutput, run_command};
use crate::terminal::output;

/// The result of a command in both output formats.
pub(in crate::cli) struct BackupOutput {
    pub(in crate::cli) text: String,
    json: Value,
    healthy: bool,
}

impl BackupOutput {
    /// Summarizes a backup of which only the checksums were verified. `advice` says how to verify more.
    fn of_checksums(path: &Path, header: &SnapshotFileHeader, size: u64, advice: &str) -> Self {
        let revision = header.revision.0;
        let configs = header.config_count;
        let mut json = json!({"file": path.display().to_string(), "revision": revision,
            "configs": configs, "sizeBytes": size, "stateHash": null});
        let mut encryption = String::new();
        if let (Some(key), Value::Object(fields)) = (&header.key, &mut json) {
            encryption = format!(", encrypted with key {}", key.id);
            fields.insert("keyId".to_owned(), json!(key.id));
        }
        let text = format!(
            "{}: revision {revision}, {configs} configurations, {size} bytes{encryption}\nOnly the \
             checksums were verified. To verify the contents, {advice}.\n",
            name_of(path)
        );
        Self { text, json, healthy: true }
    }

    fn render(self, is_json: bool) -> CommandOutput {
        let Self { text, json, healthy } = self;
        let text =
            if is_json { format!("{json:#}\n") } else { output::escape_control_chars(&text) };
        CommandOutput { text, is_success: healthy }
    }

    /// Adds the key of an encrypted backup.
    fn with_key(mut self, key: Option<KeyId>) -> Self {
        if let (Some(key), Value::Object(fields)) = (key, &mut self.json) {
            self.text.push_str(&format!(
                "Encrypted with key {key}: a node with this data needs it in its encryption_key_file.\n"
            ));
            fields.insert("keyId".to_owned(), json!(key));
        }
        self
    }

    fn with_staleness(mut self, stale: Option<&BackupStaleness>) -> Self {
        let Some(stale) = stale else { return self };
        let never = || "none since the node started".to_owned();
        let contact = stale.last_leader_contact_at.map_or_else(never, iso8601);
        let entry = iso8601(stale.last_entry_at);
        self.text.push_str(&format!("last leader contact: {contact}; last log entry: {entry}\n"));
        if let Value::Object(fields) = &mut self.json {
            fields.insert("stale".to_owned(), json!(stale));
        }
        self
    }
}

/// Runs a command that reads or writes a backup or a data directory. Only their owner can read the
/// files that it creates.
fn run_on_files(command: impl Future<Output = Result<impl Into<CommandOutput>>>) -> ExitCode {
    permissions::restrict_new_files();
    run_command(command)
}

impl BackupArgs {
    /// # Errors
    /// A usage error that clap cannot detect.
    pub(in crate::cli) fn run(self, flags: &ClientFlags<'_>) -> Result<ExitCode, clap::Error> {
        let Self { command, file, file_flag, stale, key_file } = self;
        let out = file.or(file_flag);
        if command.is_some() && (out.is_some() || stale) {
            let message = "FILE, --out and --stale cannot be used with a subcommand";
            return Err(clap::Error::raw(ErrorKind::ArgumentConflict, message));
        }
        Ok(match command {
            None => run_on_files(async {
                let out = PathBuf::from(out.unwrap_or_default());
                let route =
                    if stale { "/quorate/v1/backup?stale=true" } else { "/quorate/v1/backup" };
                backup(flags, &out, route, &key_file.load()?).await
            }),
            Some(BackupCommand::Ls { url: None, .. }) => run_on_files(scheduled::report(flags)),
            Some(BackupCommand::Ls { url: Some(url), storage }) => {
                run_on_files(scheduled::list(&url, &storage, flags))
            }
            Some(BackupCommand::Now { timeout }) => run_on_files(scheduled::now(timeout, flags)),
            Some(BackupCommand::Restore(args)) => args.run()?,
            Some(BackupCommand::Verify { url, source }) => {
                // Like `quorate check`, this command also accepts a data directory.
                let Some(from) = url.or_else(|| flags.connection.node_data_dir.clone()) else {
                    let message = "`quorate backup verify` requires the path or URL of a backup";
                    return Err(clap::Error::raw(ErrorKind::MissingRequiredArgument, message));
                };
                run_on_files(async {
                    let verified = verify(&source.at(from), &key_file.load()?).await?;
                    Ok(verified.render(flags.is_json))
                })
            }
        })
    }
}

impl RestoreArgs {
    /// # Errors
    /// The output flags contradict each other.
    pub(in crate::cli) fn run(self) -> Result<ExitCode, clap::Error> {
        let is_json = self.output.is_json()?;
        Ok(run_on_files(async {
            let keys = self.key_file.load()?;
            let data_dir = Path::new(&self.data_dir);
            let restored =
                new_cluster::restore(&self.backup(), data_dir, self.bump_revision, keys).await?;
            Ok(restored.render(is_json))
        }))
    }
}

impl RecoverArgs {
    /// # Errors
    /// `--data-dir` is missing.
    pub(in crate::cli) fn run(self, flags: &ClientFlags<'_>) -> Result<ExitCode, clap::Error> {
        // A default directory or a variable must not select the node to rewrite.
        let Some(data_dir) = flags.connection.node_data_dir.as_deref().map(Path::new) else {
            let message = "`quorate cluster recover` requires the --data-dir of a stopped node";
            return Err(clap::Error::raw(ErrorKind::MissingRequiredArgument, message));
        };
        Ok(run_on_files(async {
            let keys = self.key_file.load()?;
            let output = if self.dry_run {
                new_cluster::inspect(data_dir, &keys)?
            } else {
                new_cluster::recover(data_dir, self.bump_revision, keys).await?
            };
            Ok(output.render(flags.is_json))
        }))
    }
}

impl CheckArgs {
    /// # Errors
    /// The output flags contradict each other.
    pub(in crate::cli) fn run(self) -> Result<ExitCode, clap::Error> {
        let is_json = self.output.is_json()?;
        let path = PathBuf::from(self.file.or(self.file_flag).unwrap_or_default());
        Ok(run_on_files(async {
            let keys = self.key_file.load()?;
            let output = if path.is_file() {
                check_backup(&path, &path, &keys)?
            } else {
                check(&path, &keys)?
            };
            Ok(output.render(is_json))
        }))
    }
}

/// Downloads a backup to `out`. A file is replaced only after the backup is verified.
async fn backup(
    flags: &ClientFlags<'_>,
    out: &Path,
    route: &str,
    keys: &Keys,
) -> Result<CommandOutput> {
    let destination = Destination::of(out)?;
    let target = match destination {
        Destination::Directory => {
            bail!("{} is a directory: give the name of a backup file", out.display())
        }
        Destination::StandardOutput | Destination::Stream => {
            let stream = BinaryStream::open(out, &destination)?;
            let summary = stream_backup(&flags.connect_options(), stream, out, route).await?;
            output::print_summary(&summary.render(flags.is_json).text);
            return Ok(String::new().into());
        }
        Destination::File(target) => target,
    };
    let server = ApiClient::open(&flags.connect_options())?;
    let info: BackupInfo = server.post_json(route, &()).await?;
    let mut file = PendingFile::create(target).with_context(|| cannot_write(out))?;
    let mut download = BackupDownload::new(&server, &info);
    while let Some(chunk) = download.next_chunk().await? {
        file.write(&chunk).with_context(|| cannot_write(out))?;
    }
    let summary = check_backup(file.path(), out, keys)?;
    file.commit().with_context(|| cannot_write(out))?;
    Ok(summary.with_staleness(info.stale.as_ref()).render(flags.is_json))
}

async fn stream_backup(
    connect_options: &ConnectOptions,
    stream: BinaryStream,
    out: &Path,
    route: &str,
) -> Result<BackupOutput> {
    let server = ApiClient::open(connect_options)?;
    let info: BackupInfo = server.post_json(route, &()).await?;
    let header = BackupDownload::new(&server, &info).stream_to(stream, out).await?;
    let advice = "run `quorate backup verify` on the saved file";
    let summary = BackupOutput::of_checksums(out, &header, info.size_bytes, advice);
    Ok(summary.with_staleness(info.stale.as_ref()))
}

async fn verify(source: &BackupSource, keys: &Keys) -> Result<BackupOutput> {
    let path = Path::new(&source.from);
    // A directory without scheduled backups is a data directory.
    if source.choice == BackupChoice::Named
        && path.is_dir()
        && source::list(&source.from, &source.storage).await?.is_empty()
    {
        return check(path, keys);
    }
    let backup = source.fetch().await?;
    // Verification would read the parts next to the file, which a copy of it does not have.
    if snapshot::stored_extents(backup.path()).is_ok_and(|extents| extents.len() > 1) {
        bail!(
            "{} is a node's snapshot, not a backup: its history is in other files. Save a backup \
             with `quorate backup FILE`, or verify the data directory with `quorate check`",
            backup.name()
        );
    }
    verify_backup(backup.path(), Path::new(backup.name()), keys)
}

/// Verifies a backup like [`verify_backup`]. If its key is not in `keys`, verifies only its checksums.
fn check_backup(file: &Path, name: &Path, keys: &Keys) -> Result<BackupOutput> {
    let error = match verify_backup(file, name, keys) {
        Ok(output) => return Ok(output),
        Err(error) => error,
    };
    let Some(RestoreError::Backup(SnapshotFileError::Encryption(EncryptionError {
        failure: DecryptFailure::MissingKey(_),
        ..
    }))) = error.downcast_ref()
    else {
        return Err(error);
    };
    let context = || format!("backup {} failed verification", name.display());
    let header = snapshot::verify_checksums(file).with_context(context)?;
    let size = file.metadata().with_context(context)?.len();
    Ok(BackupOutput::of_checksums(name, &header, size, "pass the key with --encryption-key-file"))
}

/// Verifies the backup in `file` and returns a summary. `name` is the path to show, which differs
/// from `file` while a download has its temporary name.
fn verify_backup(file: &Path, name: &Path, keys: &Keys) -> Result<BackupOutput> {
    let name = name.display().to_string();
    let context = || format!("backup {name} failed verification");
    let state = quorate_raft::admin::restore::read(file, keys).with_context(context)?;
    let size = file.metadata().with_context(context)?.len();
    let revision = state.header().revision.0;
    let configs = state.config_count();
    let hash = hex(&state.hash());
    let output = BackupOutput {
        text: format!(
            "{name}: revision {revision}, {configs} configurations, {size} bytes, state hash {hash}\n"
        ),
        json: json!({"file": name, "revision": revision, "configs": configs, "sizeBytes": size,
            "stateHash": hash}),
        healthy: true,
    };
    Ok(output.with_key(state.active_key().map(|key| key.id)))
}

fn check(data_dir: &Path, keys: &Keys) -> Result<BackupOutput> {
    let findings = quorate_raft::admin::verify_data_dir::verify(data_dir, keys)
        .map_err(|error| anyhow!("{error}"))?;
    let mut text = String::new();
    for (label, lines) in [
        ("ok", &findings.intact),
        ("repairable", &findings.repairable),
        ("unchecked", &findings.unchecked),
        ("ERROR", &findings.errors),
    ] {
        for line in lines {
            text.push_str(&format!("{label:10}  {line}\n"));
        }
    }
    let healthy = findings.errors.is_empty();
    let mut json = json!({"healthy": healthy, "ok": findings.intact, "repairable": findings.repairable,
        "errors": findings.errors});
    if let Some(fields) = json.as_object_mut().filter(|_| !findings.unchecked.is_empty()) {
        fields.insert("unchecked".to_owned(), json!(findings.unchecked));
    }
    Ok(BackupOutput { text, json, healthy })
}
