//! Arguments of `quorate config promote` and `config copy`.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::{ArgGroup, Args};
use quorate::codec::shell;
use quorate::domain::config::promotion::plan::KeySelection;

use crate::cli::args::data::NoteFlag;
use crate::cli::context::{CommandContext, seen_namespaces};
use crate::cli::safe_changes::rollout::args::RolloutFlags;
use crate::client::resource_name::ResourceName;

/// The namespaces of a source and a target.
#[derive(Debug, Clone, Args)]
pub(crate) struct NamespacePair {
    /// ID of the source namespace [default: the namespace of NAME]
    #[arg(long, value_name = "NAMESPACE", requires = "to")]
    pub(in crate::cli) from: Option<String>,
    /// ID of the target namespace
    #[arg(long, value_name = "NAMESPACE")]
    pub(in crate::cli) to: Option<String>,
}

impl NamespacePair {
    /// Returns the source and the target, which by default has the source's group and data ID.
    pub(in crate::cli) fn resolve(
        &self,
        ctx: &CommandContext,
        name: &str,
        other: Option<&str>,
    ) -> Result<[ResourceName; 2]> {
        let parse = |text: &str, namespace: Option<&str>| -> Result<ResourceName> {
            let Some(namespace) = namespace else { return ctx.name(text) };
            seen_namespaces::note(namespace);
            let name = ResourceName::parse(&ctx.with_group(text), namespace)?;
            ensure!(name.namespace == namespace, "{name} is not in namespace {namespace:?}");
            Ok(name)
        };
        let source = parse(name, self.from.as_deref())?;
        let same = format!("{}/{}", source.group, source.name);
        let target = parse(other.unwrap_or(&same), self.to.as_deref())?;
        ensure!(source != target, "the source and the target are both {source}");
        Ok([source, target])
    }
}

/// The arguments that `promote` and `copy` share.
#[derive(Debug, Clone, Args)]
#[command(group = ArgGroup::new("destination").args(["to", "target"]).multiple(true).required(true))]
pub(in crate::cli) struct SourceTargetArgs {
    /// Source configuration, as [[NAMESPACE/]GROUP/]DATA-ID
    pub(super) name: String,
    /// Target configuration [default: NAME in the namespace of --to]
    pub(super) target: Option<String>,
    #[command(flatten)]
    pub(super) namespaces: NamespacePair,
    #[command(flatten)]
    pub(super) rollout: RolloutFlags,
    /// Show the changes without publishing
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Publish even if the result or its name has a mistake, such as a syntax error
    #[arg(long)]
    pub(super) force: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    pub(super) yes: bool,
    #[command(flatten)]
    pub(in crate::cli) note: NoteFlag,
}

#[derive(Debug, Clone, Args)]
#[command(after_help = "Choose the keys with --key or --all. Without either, the command lists \
    the keys that differ, and fails. Asks for confirmation \
    if standard input is a terminal. To promote a gray release, use `config gray promote`.")]
pub(crate) struct PromoteKeysArgs {
    #[command(flatten)]
    pub(in crate::cli) common: SourceTargetArgs,
    /// Promote only this key, even if it is secret or removed; repeatable. A parent key or a pattern
    /// with * selects the added and changed keys that it covers
    #[arg(long = "key", value_name = "KEY", aliases = ["keys", "only"])]
    keys: Vec<String>,
    /// Promote all added and changed keys, except secrets
    #[arg(long)]
    all: bool,
    /// Leave out this key, parent key or pattern in every profile and spelling, or as KEY@PROFILE in
    /// one profile; repeatable
    #[arg(long, value_name = "KEY")]
    exclude: Vec<String>,
    /// Select secrets like other keys
    #[arg(long)]
    include_secrets: bool,
    /// Also remove the keys that only the target has
    #[arg(long)]
    prune: bool,
    /// Write the result, including the target's secrets, to this file instead of publishing it; - is
    /// standard output
    #[arg(long, value_name = "FILE", conflicts_with_all = ["dry_run", "RolloutFlags"])]
    pub(super) output_file: Option<PathBuf>,
}

impl PromoteKeysArgs {
    /// Returns the flags that select keys, for a suggested command.
    pub(super) fn selection_flags(&self) -> String {
        let keys = self.keys.iter().map(|it| format!(" {}", shell::option("--key", it)));
        let excluded = self.exclude.iter().map(|it| format!(" {}", shell::option("--exclude", it)));
        let switches = [
            (self.all, " --all"),
            (self.include_secrets, " --include-secrets"),
            (self.prune, " --prune"),
        ];
        let switches = switches.into_iter().filter(|it| it.0).map(|it| it.1.to_owned());
        keys.chain(excluded).chain(switches).collect()
    }

    pub(super) const fn has_selection(&self) -> bool {
        self.all || !self.keys.is_empty()
    }

    pub(super) fn selection(&self) -> KeySelection {
        let keys: Vec<_> =
            self.keys.iter().cloned().chain(self.all.then(|| "*".to_owned())).collect();
        KeySelection {
            keys: Some(keys),
            exclude: self.exclude.clone(),
            include_secrets: self.include_secrets,
            prune: self.prune,
        }
    }
}

#[derive(Debug, Clone, Args)]
pub(crate) struct CopyConfigArgs {
    #[command(flatten)]
    pub(in crate::cli) common: SourceTargetArgs,
    /// Replace an existing target, including its secrets
    #[arg(long)]
    pub(super) overwrite: bool,
}
