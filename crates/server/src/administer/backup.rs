//! `quorate backup`, `quorate restore` and `quorate check`: the state of a cluster as a file, and
//! data directories that no node uses.

use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::SystemTime;

use quorate_raft::restore::RevisionBump;
use serde_json::Value;

use super::client::{Reach, Remote};
use super::{good, show};
use crate::data_dir::permissions;
use crate::text::digits::hex;

/// Bytes asked for at once.
const PART_BYTES: u64 = 4 << 20;

/// What to do with files.
#[derive(Debug, Clone)]
pub(crate) enum FileTask {
    /// Fetch a backup from a running node.
    Backup { reach: Reach, out: PathBuf },
    /// Make a data directory of a backup.
    Restore { from: PathBuf, data_dir: PathBuf, bump_revision: Option<u64> },
    /// Look a data directory over.
    Check { data_dir: PathBuf },
}

impl FileTask {
    /// Does it, prints what was done, and makes that an exit code.
    pub(crate) fn run(&self) -> ExitCode {
        permissions::restrict_new_files();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let done = runtime.map_err(|error| error.to_string()).and_then(|runtime| match self {
            Self::Backup { reach, out } => {
                runtime.block_on(backup(reach, out)).map(|text| (text, true))
            }
            Self::Restore { from, data_dir, bump_revision } => {
                runtime.block_on(restore(from, data_dir, *bump_revision)).map(|text| (text, true))
            }
            Self::Check { data_dir } => check(data_dir),
        });
        match done {
            Ok((text, healthy)) => {
                show::print(&text);
                if healthy { ExitCode::SUCCESS } else { ExitCode::FAILURE }
            }
            Err(why) => {
                show::complain(&why);
                ExitCode::FAILURE
            }
        }
    }
}

async fn backup(reach: &Reach, out: &Path) -> Result<String, String> {
    let mut beside = out.as_os_str().to_owned();
    beside.push(".part");
    let beside = PathBuf::from(beside);
    let done = fetch(reach, out, &beside).await;
    if done.is_err() {
        // It may not have been begun.
        drop(std::fs::remove_file(&beside));
    }
    done
}

/// Writes it beside its place, and moves it there when it is whole.
async fn fetch(reach: &Reach, out: &Path, beside: &Path) -> Result<String, String> {
    let server = Remote::open(reach)?;
    let begun = good(&server.post("/quorate/v1/backup", &Value::Null).await?)?;
    let name = begun["name"].as_str().unwrap_or_default();
    let size = begun["sizeBytes"].as_u64().unwrap_or_default();
    let said = |error: std::io::Error| format!("{}: {error}", out.display());
    // A file left by an interrupted backup would keep its mode. If it cannot be removed, creating
    // the new one reports that.
    drop(std::fs::remove_file(beside));
    let mut options = File::options();
    let mut file = options.write(true).create_new(true).mode(0o600).open(beside).map_err(said)?;
    let mut offset = 0;
    while offset < size {
        let path = format!("/quorate/v1/backup?name={name}&offset={offset}&length={PART_BYTES}");
        let part = server.get(&path).await?;
        if part.status != 200 {
            good(&part)?;
        }
        if part.body.is_empty() {
            return Err(format!("the backup ends at byte {offset} of {size}"));
        }
        file.write_all(&part.body).map_err(said)?;
        offset += part.body.len() as u64;
    }
    file.sync_all().map_err(said)?;
    drop(file);
    let path = beside.to_owned();
    let state = tokio::task::spawn_blocking(move || quorate_raft::restore::read(&path))
        .await
        .map_err(|error| error.to_string())?
        .map_err(|error| format!("what came does not verify: {error}"))?;
    std::fs::rename(beside, out).map_err(said)?;
    Ok(format!(
        "{}: revision {}, {} configurations, {size} bytes, state hash {}\n",
        out.display(),
        state.header().revision.0,
        state.config_count(),
        hex(&state.hash()),
    ))
}

async fn restore(from: &Path, data_dir: &Path, bump: Option<u64>) -> Result<String, String> {
    permissions::restrict_if_empty(data_dir);
    let bump = bump.map_or_else(|| RevisionBump::ToTime(SystemTime::now()), RevisionBump::By);
    let restored = quorate_raft::restore::restore(from, data_dir, bump).await;
    let restored = restored.map_err(|error| chain(&error))?;
    if restored.is_clock_unusable {
        show::complain(&format!(
            "warning: the system clock is wrong or behind the backup's revision, so the revision \
             was raised by {} instead; if this backup was restored before, restore it with a \
             larger --bump-revision",
            restored.raised_revision - restored.revision
        ));
    }
    Ok(format!(
        "{}: node {:016x} of the new cluster {:016x}, revision {}, {} configurations, state hash \
         {}\nthe new cluster starts at revision {}\nstart it with `quorate serve --data-dir {0}`; \
         empty nodes whose peers name it join it\n",
        data_dir.display(),
        restored.node_id,
        restored.cluster_id,
        restored.revision,
        restored.configs,
        hex(&restored.state_hash),
        restored.raised_revision,
    ))
}

fn check(data_dir: &Path) -> Result<(String, bool), String> {
    let findings = quorate_raft::verify::verify(data_dir).map_err(|error| error.to_string())?;
    let mut text = String::new();
    for (head, lines) in
        [("good ", &findings.good), ("heals", &findings.heals), ("WRONG", &findings.wrong)]
    {
        for line in lines {
            text.push_str(&format!("{head}  {line}\n"));
        }
    }
    Ok((text, findings.wrong.is_empty()))
}

/// An error and what caused it.
fn chain(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(error.source(), |cause| cause.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}
