//! `quorate encryption`: generates keys, and enables, rotates and inspects encryption at rest.

pub(in crate::cli) mod args;

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use quorate::api::native_types::encryption::{EncryptionStatus, KeyRotated, RotateKey};
use quorate::codec::date::iso8601;
use quorate::codec::hex_and_address::hex;
use quorate::platform::clock;
use quorate::platform::key_file::{MAX_KEYS, format_key, read_keys};
use quorate_core::encryption::KeyId;
use serde_json::json;
use tokio::time::{Instant, sleep};

use self::args::EncryptionCommand;
use crate::cli::args::connection::ClientFlags;
use crate::cli::context::CommandContext;
use crate::client::ApiClient;
use crate::client::response::Received;
use crate::terminal::destination::Destination;
use crate::terminal::exit_code::run_command;
use crate::terminal::output;

const ROUTE: &str = "/quorate/v1/encryption";
const POLL_INTERVAL: Duration = Duration::from_millis(500);

impl EncryptionCommand {
    pub(in crate::cli) fn run(self, flags: &ClientFlags<'_>) -> ExitCode {
        run_command(self.perform(flags))
    }

    async fn perform(self, flags: &ClientFlags<'_>) -> Result<String> {
        match self {
            Self::Keygen { id, out } => keygen(id, out.as_deref(), flags.is_json),
            Self::Status => {
                let ctx = CommandContext::open(flags)?;
                let status: Received<EncryptionStatus> = ctx.server.get_json(ROUTE).await?;
                Ok(ctx.format_result(&status, describe(&status)))
            }
            Self::Rotate { id, wait, timeout } => {
                rotate(&CommandContext::open(flags)?, &id, wait.then_some(timeout)).await
            }
        }
    }
}

/// Activates a key. With a `timeout`, also waits until every node has rewritten its files.
async fn rotate(ctx: &CommandContext, id: &KeyId, timeout: Option<Duration>) -> Result<String> {
    let request = RotateKey { key_id: id.clone() };
    let rotated: KeyRotated = ctx.server.post_json(&format!("{ROUTE}/rotate"), &request).await?;
    let (progress, leftovers) = if let Some(timeout) = timeout {
        let status = wait_until_complete(&ctx.server, id, timeout).await?;
        let leftovers = output::escape_control_chars(&describe_leftovers(&status));
        ("Every node has rewritten its files", leftovers)
    } else {
        ("The nodes now rewrite their files, one at a time", String::new())
    };
    let text = format!(
        "Key {id} is active. {progress}.\n{leftovers}\
         Remove an old key only when `quorate encryption status` shows that nothing needs it.\n"
    );
    Ok(ctx.format_result(&rotated, text))
}

fn keygen(id: Option<KeyId>, out: Option<&Path>, is_json: bool) -> Result<String> {
    let id = id.map_or_else(default_id, Ok)?;
    let line = format_key(&id, &random()?);
    let out = match out {
        Some(path) if Destination::of(path)? == Destination::StandardOutput => None,
        file => file,
    };
    let (text, json) = match out {
        Some(path) => {
            let file = path.display().to_string();
            append(path, &id, &line).with_context(|| format!("cannot add a key to {file}"))?;
            (format!("added key {id} to {file}\n"), json!({"id": id, "file": file}))
        }
        None => (line.clone(), json!({"id": id, "line": line.trim_end()})),
    };
    output::print_error(
        "warning: losing the key file loses the data and all backups that use its keys; keep a \
         copy apart from the nodes and the backups",
    );
    Ok(if is_json { output::pretty_json(&json) } else { text })
}

fn random<const N: usize>() -> Result<[u8; N]> {
    let mut bytes = [0; N];
    aws_lc_rs::rand::fill(&mut bytes).map_err(|_| anyhow!("cannot generate random bytes"))?;
    Ok(bytes)
}

fn default_id() -> Result<KeyId> {
    let date: String =
        iso8601(clock::unix_ms()).chars().filter(char::is_ascii_digit).take(8).collect();
    Ok(format!("{date}-{}", hex(&random::<2>()?)).parse()?)
}

/// Durably appends a key's line to a key file, unless that would make the file invalid.
fn append(path: &Path, id: &KeyId, line: &str) -> Result<()> {
    let mut text = line.to_owned();
    if path.metadata().is_ok_and(|metadata| metadata.len() > 0) {
        let keys = read_keys(path)?;
        if keys.iter().any(|key| key.fingerprint().id == *id) {
            bail!("it already has a key with the ID \"{id}\": choose another ID");
        }
        if keys.len() >= MAX_KEYS {
            bail!("it already has {MAX_KEYS} keys: remove those that nothing needs");
        }
        let existing = std::fs::read_to_string(path).context("save the file as UTF-8 first")?;
        if !existing.ends_with('\n') {
            text.insert(0, '\n');
        }
    }
    let mut file = File::options().append(true).create(true).mode(0o600).open(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    Ok(File::open(parent.unwrap_or(Path::new(".")))?.sync_all()?)
}

async fn wait_until_complete(
    server: &ApiClient,
    id: &KeyId,
    timeout: Duration,
) -> Result<EncryptionStatus> {
    let deadline = Instant::now() + timeout;
    loop {
        let status: EncryptionStatus = server
            .get_json(ROUTE)
            .await
            .with_context(|| format!("key {id} is active, but the nodes' progress is unknown"))?;
        if status.is_complete && status.active_key.as_deref() == Some(id.as_str()) {
            return Ok(status);
        }
        if Instant::now() >= deadline {
            bail!(
                "key {id} was activated, but not every node has rewritten its files after \
                 {timeout:?}; they continue in the background\n{}",
                describe(&status)
            );
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Formats key IDs, followed by "plaintext" if some data is not encrypted.
fn key_list(keys: &[String], has_plaintext: bool) -> String {
    let names = keys.iter().map(String::as_str).chain(has_plaintext.then_some("(plaintext)"));
    output::or_dash(&names.collect::<Vec<_>>().join(", ")).to_owned()
}

fn describe_leftovers(status: &EncryptionStatus) -> String {
    let mut notes = String::new();
    for node in &status.nodes {
        for leftover in &node.leftovers {
            let keys = key_list(&leftover.keys, leftover.has_plaintext);
            notes.push_str(&format!(
                "{}: {} is never rewritten, and uses {keys}; delete it when you no longer need it\n",
                node.address, leftover.path
            ));
        }
    }
    notes
}

fn describe(status: &EncryptionStatus) -> String {
    let mut text = match (&status.active_key, status.is_complete) {
        (None, _) => "Encryption at rest is off.\n".to_owned(),
        (Some(key), true) => format!("Active key: {key}. All files of all nodes use it.\n"),
        (Some(key), false) => {
            format!("Active key: {key}. Not all nodes are known to use it yet.\n")
        }
    };
    let mut rows =
        vec![output::row(["NODE", "ADDRESS", "STATE", "KEY FILE", "FILES USE", "PENDING FILES"])];
    let mut notes = String::new();
    for node in &status.nodes {
        rows.push(output::row([
            node.id.clone(),
            node.address.clone(),
            output::plain_text(&node.state),
            key_list(&node.available_keys, false),
            key_list(&node.needed_keys, node.plaintext_files > 0),
            node.pending_files.to_string(),
        ]));
        notes.extend(node.error.iter().map(|error| format!("{}: {error}\n", node.address)));
    }
    notes.push_str(&describe_leftovers(status));
    if !status.backup_keys.is_empty() || status.has_plaintext_backups {
        let keys = key_list(&status.backup_keys, status.has_plaintext_backups);
        notes.push_str(&format!("Scheduled backups use: {keys}\n"));
    }
    let unused = unused_keys(status);
    if !unused.is_empty() {
        let keys = key_list(&unused, false);
        notes.push_str(&format!(
            "No node or scheduled backup needs: {keys}. Other backups may: those that you saved \
             yourself, those at an earlier backup_url, and those from before a restore.\n"
        ));
    }
    text.push_str(&format!("\n{}", output::table(&rows)));
    if !notes.is_empty() {
        text.push_str(&format!("\n{notes}"));
    }
    output::escape_control_chars(&text)
}

/// Returns the keys that are in a key file and that nothing needs. Empty while that is unknown.
fn unused_keys(status: &EncryptionStatus) -> Vec<String> {
    if !status.is_complete {
        return Vec::new();
    }
    let mut needed: BTreeSet<_> = status.active_key.iter().chain(&status.backup_keys).collect();
    for node in &status.nodes {
        needed.extend(node.leftovers.iter().flat_map(|leftover| &leftover.keys));
    }
    let available: BTreeSet<_> = status.nodes.iter().flat_map(|it| &it.available_keys).collect();
    available.difference(&needed).map(|key| (*key).clone()).collect()
}
