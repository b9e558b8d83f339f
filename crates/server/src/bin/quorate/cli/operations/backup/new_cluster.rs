//! `quorate backup restore` and `quorate cluster recover`, which create a single-node cluster.

use std::path::Path;
use std::sync::LazyLock;
use std::time::SystemTime;

use anyhow::{Context as _, Result, bail};
use quorate::codec::date::iso8601;
use quorate::codec::hex_and_address::hex;
use quorate::codec::shell;
use quorate::daemon::prepare_data_dir::permissions;
use quorate::domain::cluster::restored_state::first_command;
use quorate::platform::clock;
use quorate_core::encryption::Keys;
use quorate_core::failpoint;
use quorate_core::store::State;
use quorate_raft::admin::recover::{Survivor, cluster_of};
use quorate_raft::admin::restore::{self, RestoreError, RestoreOptions, Restored, RevisionBump};
use quorate_raft::node::startup::StartError;
use serde_json::{Value, json};

use super::BackupOutput;
use super::checklist::{RestoreOrigin, checklist};
use super::source::BackupSource;
use crate::terminal::output;

/// The Unix time in milliseconds at which tokens are checked for expiry. It is read once, so that the
/// output names exactly the tokens that were removed.
static NOW_MS: LazyLock<u64> = LazyLock::new(|| failpoint::bound("restore-date", clock::unix_ms()));

fn options(bump: Option<u64>, keys: Keys) -> RestoreOptions {
    let bump = bump.map_or_else(|| RevisionBump::ToTime(SystemTime::now()), RevisionBump::By);
    RestoreOptions { bump, keys, first_command: |state| first_command(state, *NOW_MS).map(Some) }
}

/// Creates a data directory from a backup.
pub(in crate::cli) async fn restore(
    from: &BackupSource,
    data_dir: &Path,
    bump: Option<u64>,
    keys: Keys,
) -> Result<BackupOutput> {
    let backup = from.fetch().await?;
    let name = backup.name();
    permissions::restrict_if_empty(data_dir);
    let restored = match restore::restore(backup.path(), data_dir, &options(bump, keys)).await {
        Err(error @ RestoreError::NotEmpty { .. })
            if matches!(cluster_of(data_dir), Ok(Some(_))) =>
        {
            bail!(
                "cannot restore {name}: {error}. Its data may be newer than the backup: check with \
                 `quorate cluster recover --dry-run --data-dir {}`",
                shell::quote(&data_dir.to_string_lossy())
            )
        }
        restored => restored.with_context(|| format!("cannot restore {name}"))?,
    };
    let output = summary("restored", &restored.state, data_dir);
    let output = output.with(&format!("from {name}\n"), json!({"backup": name}));
    Ok(output.with_new_cluster(&restored, data_dir, RestoreOrigin::Backup))
}

/// Describes the data that [`recover`] would keep.
pub(super) fn inspect(data_dir: &Path, keys: &Keys) -> Result<BackupOutput> {
    let output = survivor_summary("would recover", &open(data_dir, keys)?, data_dir);
    let advice =
        "Use the surviving node or the backup of this cluster with the highest revision.\n";
    Ok(output.with(advice, json!({"dryRun": true})))
}

/// Turns the data directory of a stopped node into a new cluster.
pub(in crate::cli) async fn recover(
    data_dir: &Path,
    bump: Option<u64>,
    keys: Keys,
) -> Result<BackupOutput> {
    let survivor = open(data_dir, &keys)?;
    let restored = survivor.recover(&options(bump, keys)).await;
    let restored = restored.with_context(|| format!("cannot recover {}", data_dir.display()))?;
    let set_aside = &survivor.set_aside_dir();
    let output = survivor_summary("recovered", &survivor, data_dir)
        .with("", json!({"oldDataDir": set_aside.display().to_string()}));
    Ok(output.with_new_cluster(&restored, data_dir, RestoreOrigin::Survivor { set_aside }))
}

fn open(data_dir: &Path, keys: &Keys) -> Result<Survivor> {
    let directory = data_dir.display();
    match Survivor::open(data_dir, keys) {
        Err(RestoreError::Directory(StartError::Locked(_))) => {
            bail!("{directory} is in use by a running node: stop it first")
        }
        opened => opened.with_context(|| format!("cannot recover {directory}")),
    }
}

fn summary(verb: &str, state: &State, data_dir: &Path) -> BackupOutput {
    let revision = state.header().revision.0;
    let configs = state.config_count();
    let hash = hex(&state.hash());
    BackupOutput {
        text: format!("{verb} revision {revision}, {configs} configurations, state hash {hash}\n"),
        json: json!({"dataDir": data_dir.display().to_string(), "revision": revision,
            "configs": configs, "stateHash": hash}),
        healthy: true,
    }
}

/// Describes a survivor's data, and prints a warning for any damage to it.
fn survivor_summary(verb: &str, survivor: &Survivor, data_dir: &Path) -> BackupOutput {
    let state = &survivor.data.state;
    let damage = &survivor.data.damage;
    for finding in damage {
        output::print_error(&format!("warning: writes may be missing: {finding}"));
    }
    let cluster = survivor.cluster_id.map(|id| format!("{id:016x}"));
    let name = cluster.as_deref().unwrap_or("(unknown)");
    let time = state.header().time.0;
    summary(verb, state, data_dir).with(
        &format!("from cluster {name}, last write {}\n", iso8601(time)),
        json!({"oldClusterId": cluster, "lastEntryAt": time, "damage": damage}),
    )
}

impl BackupOutput {
    fn with(mut self, text: &str, fields: Value) -> Self {
        self.text.push_str(text);
        if let (Value::Object(all), Value::Object(fields)) = (&mut self.json, fields) {
            all.extend(fields);
        }
        self
    }

    /// Adds the identity of the new cluster and the remaining tasks.
    fn with_new_cluster(self, restored: &Restored, dir: &Path, origin: RestoreOrigin<'_>) -> Self {
        let directory = dir.display();
        let start = restored.raised_revision;
        if restored.is_clock_unusable {
            output::print_error(&format!(
                "warning: the system clock is wrong or behind the backup's revision, so the revision \
                 was raised by {} instead; if this backup was restored before, restore it with a \
                 larger --bump-revision",
                start - restored.revision
            ));
        }
        let [node, cluster] =
            [restored.node_id, restored.cluster_id].map(|id| format!("{id:016x}"));
        let text = format!(
            "{directory} is node {node} of the new cluster {cluster}, which starts at revision {start}\n\
             Start the node as usual, with its settings (such as TLS) and this data directory. Empty \
             nodes that list it in --peers then join it.\n"
        );
        let items = checklist(restored, origin, *NOW_MS);
        let lines: String = items.iter().flat_map(|it| ["- ", &it.message, "\n"]).collect();
        self.with(&text, json!({"nodeId": node, "clusterId": cluster, "startRevision": start}))
            .with_key(restored.active_key.clone().map(|key| key.id))
            .with(&format!("\nStill needs attention:\n{lines}"), json!({"attention": items}))
    }
}
