//! `quorate backup` and `check`: backup files and the data directories of stopped nodes.
//!
//! [`scheduled`] has the commands for scheduled backups, and [`source`] finds a backup by its URL.
//! [`new_cluster`] restores a backup or recovers a surviving node, and ends with a [`checklist`].

pub(in crate::cli) mod args;
mod checklist;
pub(in crate::cli) mod new_cluster;
mod scheduled;
pub(in crate::cli) mod source;

use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, Result, anyhow, bail};
use clap::error::ErrorKind;
use quorate::api::native_types::cluster::{BackupInfo, BackupStaleness};
use quorate::codec::date::iso8601;
use quorate::codec::hex_and_address::hex;
use quorate::daemon::prepare_data_dir::permissions;
use quorate_core::encryption::{DecryptFailure, EncryptionError, KeyId, Keys};
use quorate_core::store::snapshot::{self, SnapshotFileError};
use quorate_raft::admin::restore::RestoreError;
use serde_json::{Value, json};

use self::args::{BackupArgs, BackupCommand, CheckArgs, RecoverArgs, RestoreArgs};
use self::source::{BackupChoice, BackupSource};
use crate::cli::args::connection::ClientFlags;
use crate::client::response::check_response;
use crate::client::{ApiClient, ConnectOptions};
use crate::terminal::exit_code::{CommandOutput, run_command};
use crate::terminal::output;

/// Number of bytes of the backup to download per request.
const PART_BYTES: u64 = 4 << 20;

/// The result of a command in both output formats.
pub(in crate::cli) struct BackupOutput {
    pub(in crate::cli) text: String,
    json: Value,
    healthy: bool,
}

impl BackupOutput {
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

    fn add_staleness(&mut self, stale: &BackupStaleness) {
        let never = || "none since the node started".to_owned();
        let contact = stale.last_leader_contact_at.map_or_else(never, iso8601);
        let entry = iso8601(stale.last_entry_at);
        self.text.push_str(&format!("last leader contact: {contact}; last log entry: {entry}\n"));
        if let Value::Object(fields) = &mut self.json {
            fields.insert("stale".to_owned(), json!(stale));
        }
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
                let saved =
                    backup(&flags.connect_options(), &out, stale, &key_file.load()?).await?;
                Ok(saved.render(flags.is_json))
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

async fn backup(
    connect_options: &ConnectOptions,
    out: &Path,
    is_stale: bool,
    keys: &Keys,
) -> Result<BackupOutput> {
    if out.is_dir() {
        bail!("{} is a directory: give the name of a backup file", out.display());
    }
    let mut temporary = out.as_os_str().to_owned();
    temporary.push(".part");
    let temporary = PathBuf::from(temporary);
    let result = fetch(connect_options, out, &temporary, is_stale, keys).await;
    if result.is_err() {
        // Remove the partial download. Ignore an error, because the file may not have been created.
        drop(std::fs::remove_file(&temporary));
    }
    result
}

/// Downloads the backup to `temporary`, verifies it and renames it to `out`.
async fn fetch(
    connect_options: &ConnectOptions,
    out: &Path,
    temporary: &Path,
    is_stale: bool,
    keys: &Keys,
) -> Result<BackupOutput> {
    let server = ApiClient::open(connect_options)?;
    let route = if is_stale { "/quorate/v1/backup?stale=true" } else { "/quorate/v1/backup" };
    let BackupInfo { name, size_bytes: size, stale, .. } = server.post_json(route, &()).await?;
    let cannot_write = || format!("cannot write {}", out.display());
    // Remove any file left by an interrupted backup, because reusing it would keep its permissions.
    // If the removal fails, creating the new file reports an error.
    drop(std::fs::remove_file(temporary));
    let mut options = File::options();
    let mut file = options
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(temporary)
        .with_context(cannot_write)?;
    let mut offset = 0;
    while offset < size {
        let path = format!("/quorate/v1/backup?name={name}&offset={offset}&length={PART_BYTES}");
        let part = server.get(&path).await?;
        if part.status != 200 {
            check_response(&part)?;
        }
        if part.body.is_empty() {
            bail!("the download ended after {offset} of {size} bytes: run the backup again");
        }
        file.write_all(&part.body).with_context(cannot_write)?;
        offset += part.body.len() as u64;
    }
    file.sync_all().with_context(cannot_write)?;
    drop(file);
    let mut report = check_backup(temporary, out, keys)?;
    std::fs::rename(temporary, out).with_context(cannot_write)?;
    if let Some(stale) = stale {
        report.add_staleness(&stale);
    }
    Ok(report)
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
    verify_backup(backup.path(), Path::new(backup.name()), keys)
}

/// Verifies a backup like [`verify_backup`]. If its key is not in `keys`, verifies only its checksums.
fn check_backup(file: &Path, name: &Path, keys: &Keys) -> Result<BackupOutput> {
    let error = match verify_backup(file, name, keys) {
        Ok(output) => return Ok(output),
        Err(error) => error,
    };
    let Some(RestoreError::Backup(SnapshotFileError::Encryption(EncryptionError {
        failure: DecryptFailure::MissingKey(key),
        ..
    }))) = error.downcast_ref()
    else {
        return Err(error);
    };
    let name = name.display().to_string();
    let context = || format!("backup {name} failed verification");
    let header = snapshot::verify_checksums(file).with_context(context)?;
    let size = file.metadata().with_context(context)?.len();
    let (revision, configs) = (header.revision.0, header.config_count);
    Ok(BackupOutput {
        text: format!(
            "{name}: revision {revision}, {configs} configurations, {size} bytes, encrypted with \
             key {key}\nOnly the checksums were verified. To verify the contents, pass the key with \
             --encryption-key-file.\n"
        ),
        json: json!({"file": name, "revision": revision, "configs": configs, "sizeBytes": size,
            "stateHash": null, "keyId": key}),
        healthy: true,
    })
}

/// Verifies the backup in `file` and returns a summary. `name` is the path to show, which differs
/// from `file` while a download has its temporary name.
fn verify_backup(file: &Path, name: &Path, keys: &Keys) -> Result<BackupOutput> {
    let name = name.display().to_string();
    let context = || format!("backup {name} failed verification");
    let state = quorate_raft::admin::restore::read(file, keys).with_context(context)?;
    let size = file.metadata().with_context(context)?.len();
    let (revision, configs) = (state.header().revision.0, state.config_count());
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
