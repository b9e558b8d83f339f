//! The configurations that `apply` or `config import` has read, and their validation.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use quorate::api::params::{self, is_longer};
use quorate::domain::config::registry_check::{check_replacement, is_invalid};
use quorate::domain::operation::config_kind::{BulkOperation, ConfigKind};
use quorate_core::content::MAX_CONTENT_UNITS;
use quorate_core::key::{DataId, Group, InvalidKey, NamespaceId};

use super::registry::listed_documents;
use super::unmanaged::UnmanagedConfigs;
use crate::cli::config::name_clashes;
use crate::cli::context::CommandContext;
use crate::client::config_metadata::FileMetadata;
use crate::client::current_config::CurrentConfig;
use crate::client::resource_name::ResourceName;
use crate::terminal::output::print_error;

/// One configuration in the input.
#[derive(Debug)]
pub(in crate::cli) struct InputConfig {
    pub(in crate::cli) content: String,
    pub(in crate::cli) metadata: FileMetadata,
    /// The file or key that it came from, for messages.
    pub(in crate::cli) source: String,
}

/// The kind of an input, which determines what `--prune` may delete.
#[derive(Debug, Default, PartialEq, Eq)]
pub(in crate::cli) enum Layout {
    /// A directory of `NAMESPACE/GROUP/DATA-ID` files.
    #[default]
    Tree,
    /// A directory with the files of one group.
    Flat,
    /// The content of one configuration.
    File,
    /// A Nacos or key-value export. Its contents are exact, so line endings are not converted.
    Export,
}

/// Everything in an input. Each file or key ends up in `configs`, `unmanaged_files`, `ignored`, `empty`
/// or `invalid`.
#[derive(Debug, Default)]
pub(in crate::cli) struct TransferInput {
    pub(in crate::cli) layout: Layout,
    pub(in crate::cli) configs: BTreeMap<ResourceName, InputConfig>,
    /// The namespaces that the input covers, including those with an empty directory.
    pub(in crate::cli) namespaces: BTreeSet<String>,
    /// The groups that the input covers. Empty means all.
    pub(in crate::cli) groups: BTreeSet<String>,
    /// The configurations that the input must neither write nor delete.
    pub(in crate::cli) unmanaged: UnmanagedConfigs,
    /// The unmanaged configurations for which the input has a file or a key nevertheless.
    pub(in crate::cli) unmanaged_files: Vec<ResourceName>,
    /// Relative paths of files that are not configurations.
    pub(in crate::cli) ignored: Vec<String>,
    /// The names of the export's keys that have no value. Other systems allow that, but a
    /// configuration must have content.
    pub(in crate::cli) empty: Vec<ResourceName>,
    /// Entries that cannot be published, each as `source: reason`.
    pub(in crate::cli) invalid: Vec<String>,
    /// Messages for standard error.
    pub(in crate::cli) notes: Vec<String>,
}

impl TransferInput {
    /// Returns an empty input to hold the entries of an export file that is imported into
    /// `namespace`.
    pub(in crate::cli) fn exported(namespace: &str) -> Self {
        Self {
            layout: Layout::Export,
            namespaces: [namespace.to_owned()].into(),
            ..Self::default()
        }
    }

    pub(super) fn covers_group(&self, group: &str) -> bool {
        self.groups.is_empty() || self.groups.contains(group)
    }

    /// Returns whether a name is in the input's namespaces and groups.
    pub(super) fn covers(&self, name: &ResourceName) -> bool {
        self.namespaces.contains(&name.namespace) && self.covers_group(&name.group)
    }

    /// Moves the configurations that an enclosing tree does not manage to `unmanaged_files`.
    pub(super) fn without(mut self, unmanaged: &UnmanagedConfigs) -> Self {
        let matches = self.configs.extract_if(.., |name, _| unmanaged.contains(name));
        self.unmanaged_files.extend(matches.map(|(name, _)| name));
        self
    }

    /// Moves the configurations that cannot be published to `empty` or `invalid`, and drops the
    /// migration state with a warning.
    ///
    /// # Errors
    /// Fails if a name needs validation by the server and the server is unreachable.
    pub(in crate::cli) async fn validate(&mut self, ctx: &CommandContext) -> Result<()> {
        let mut accepts_unicode = None;
        // The registry documents that are acceptable only if the server has them already.
        let mut invalid_documents = Vec::new();
        for (name, config) in std::mem::take(&mut self.configs) {
            if let Some(reason) = ConfigKind::by_name(name.parts()).exclusion(BulkOperation::Copy) {
                print_error(&format!("warning: skipped {name}: {reason}"));
                continue;
            }
            let is_blank = config.content.trim().is_empty();
            if is_blank && self.layout == Layout::Export {
                self.empty.push(name);
                continue;
            }
            let problem = if is_blank {
                Some("the file is empty, but a configuration must have content".to_owned())
            } else if is_longer(&config.content, MAX_CONTENT_UNITS) {
                Some(too_large(config.content.len() as u64))
            } else {
                name_problem(ctx, &name, &mut accepts_unicode).await?
            };
            if let Some(problem) = problem {
                self.invalid.push(format!("{}: {problem}", config.source));
                continue;
            }
            if is_invalid(name.parts(), config.content.as_bytes()) {
                invalid_documents.push(name.clone());
            }
            self.configs.insert(name, config);
        }
        for (name, live) in ctx.read_latest(&invalid_documents).await? {
            let Some(config) = self.configs.get(&name) else { continue };
            if let Some(problem) = document_problem(&name, &live, &config.content) {
                self.invalid.push(format!("{}: {problem}", config.source));
                self.configs.remove(&name);
            }
        }
        self.reject_name_clashes(ctx).await
    }

    /// Treats an MCP server as invalid if it could displace one with the same name and another ID.
    async fn reject_name_clashes(&mut self, ctx: &CommandContext) -> Result<()> {
        let clashes = {
            let writes = self.configs.iter().map(|(name, it)| (name, Some(it.content.as_str())));
            let writes: BTreeMap<_, _> = writes.collect();
            name_clashes::find(ctx, &writes).await?
        };
        for clash in clashes {
            let index = ResourceName::new(&clash.namespace, &clash.group, &clash.data_id);
            let content = self.configs.remove(&index).map(|it| it.content).unwrap_or_default();
            for name in listed_documents(&index, &content) {
                self.configs.remove(&name);
            }
            self.invalid.push(clash.message);
        }
        Ok(())
    }
}

/// Returns the reason why the server would reject an AI registry document, if there is one.
fn document_problem(name: &ResourceName, live: &CurrentConfig, content: &str) -> Option<String> {
    let checked =
        check_replacement(name.parts(), live.content().map(str::as_bytes), content.as_bytes());
    checked.err().map(|reason| format!("invalid AI registry document: {reason}"))
}

/// Describes a content of `bytes` bytes that exceeds the server's limit.
pub(in crate::cli) fn too_large(bytes: u64) -> String {
    format!(
        "the content has {bytes} bytes, but a configuration is limited to {MAX_CONTENT_UNITS} \
         characters (10 MiB of ASCII text)"
    )
}

/// Returns the reason why the server would reject a name, if there is one. `accepts_unicode`
/// caches whether the server allows letters beyond ASCII.
async fn name_problem(
    ctx: &CommandContext,
    name: &ResourceName,
    accepts_unicode: &mut Option<bool>,
) -> Result<Option<String>> {
    let ResourceName { namespace, group, name: data_id } = name;
    let parts = [
        ("namespace", namespace, NamespaceId::parse(namespace).err()),
        ("group", group, Group::parse(group).err()),
        ("data ID", data_id, DataId::parse(data_id).err()),
    ];
    for (part, text, error) in parts {
        let reason = match error {
            None => continue,
            Some(InvalidKey::Blank(_)) => "it must not be empty".to_owned(),
            Some(InvalidKey::Character(_)) => "use only letters, digits and _ - . :".to_owned(),
            Some(InvalidKey::TooLong { limit, .. }) => format!("use at most {limit} characters"),
        };
        return Ok(Some(format!("invalid {part} {text:?}: {reason}")));
    }
    let is_dot_segment = [group, data_id].iter().any(|part| matches!(part.as_str(), "." | ".."));
    let mut is_valid = !is_dot_segment && params::NAMESPACE.check(namespace).is_ok();
    if is_valid && !(group.is_ascii() && data_id.is_ascii()) {
        if accepts_unicode.is_none() {
            // This depends on a setting of the server. A read checks the name as a write does.
            let path = format!("/v3/console/cs/config?{}", name.v3_query("dataId"));
            *accepts_unicode = Some(ctx.server.get(&path).await?.status != 400);
        }
        is_valid = *accepts_unicode == Some(true);
    }
    Ok((!is_valid).then(|| {
        format!(
            "the server rejects the name {name}: use only ASCII letters, digits and _ - . : \
             (in a namespace ID, at most 64 characters and no . or :)"
        )
    }))
}
