//! Arguments shared by `quorate config`, `service`, `namespace` and `apply`.

use clap::Args;
use quorate::codec::form::encoded;

use super::connection::ClientFlags;
use super::output::OUTPUT_ORDER;
use crate::cli::context::CommandContext;

/// The global `--namespace` flag.
#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct NamespaceFlag {
    /// Namespace ID [env: QUORATE_NAMESPACE] [default: public; lists show all namespaces]
    #[arg(long, short, value_name = "ID", global = true, display_order = OUTPUT_ORDER - 1)]
    namespace: Option<String>,
}

impl NamespaceFlag {
    /// Returns the namespace from the flag, the environment or the profile.
    pub(in crate::cli) fn resolve(self, flags: &ClientFlags<'_>) -> SelectedNamespace {
        let is_inherited = self.namespace.is_none();
        let id = self.namespace.or_else(|| flags.variable("QUORATE_NAMESPACE"));
        SelectedNamespace { id: id.filter(|id| !id.is_empty()), is_inherited }
    }
}

/// The namespace of a command, and its source.
#[derive(Default)]
pub(in crate::cli) struct SelectedNamespace {
    pub(in crate::cli) id: Option<String>,
    /// Whether the ID comes from the environment or the profile instead of the flag.
    pub(in crate::cli) is_inherited: bool,
}

/// The global `--group` flag.
#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct GroupFlag {
    /// Group [default: DEFAULT_GROUP; lists show all groups]
    #[arg(long, short, value_name = "NAME", value_parser = parse_group)]
    #[arg(global = true, display_order = OUTPUT_ORDER + 1)]
    pub(in crate::cli) group: Option<String>,
}

pub(in crate::cli) fn parse_group(group: &str) -> Result<String, &'static str> {
    if group.contains('/') { Err("a group cannot contain \"/\"") } else { Ok(group.to_owned()) }
}

#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct LimitFlag {
    /// Maximum number of rows [default: 1000]
    #[arg(long = "limit", value_name = "ROWS", default_value_t = 1000, hide_default_value = true)]
    pub(in crate::cli) rows: usize,
}

/// The flags of the commands that publish or delete configurations.
#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct NoteFlag {
    /// Reason for the change, shown in the history; one line of up to 256 characters
    #[arg(long, value_name = "TEXT")]
    note: Option<String>,
    /// Bypass the namespace's policy for this reason; needs the administer permission, and is audited
    #[arg(long, value_name = "REASON")]
    pub(in crate::cli) emergency: Option<String>,
}

impl NoteFlag {
    /// Returns the note, unless it is absent or blank.
    pub(in crate::cli) fn text(&self) -> Option<String> {
        self.note.clone().filter(|note| !note.trim().is_empty())
    }
}

/// The flag of the commands that call a Nacos route which exists only below the context path.
#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct ContextPathFlag {
    /// The server's context_path setting [env: QUORATE_CONTEXT_PATH] [default: /nacos]
    #[arg(long, value_name = "PATH")]
    context_path: Option<String>,
}

impl ContextPathFlag {
    /// Returns the context path with a leading slash and no trailing slash, or "" for the root.
    pub(in crate::cli) fn resolve(&self, ctx: &CommandContext) -> String {
        let path = self.context_path.as_deref().or(ctx.context_path.as_deref());
        let segments = path.unwrap_or("/nacos").split('/').filter(|it| !it.is_empty());
        segments.map(|segment| format!("/{}", encoded(segment))).collect()
    }
}

/// Returns a query parameter that ends in `&`, or "" if there is no value.
pub(in crate::cli) fn parameter(name: &str, value: Option<String>) -> String {
    value.map(|value| format!("{name}={}&", encoded(&value))).unwrap_or_default()
}

/// Splits `KEY=VALUE` or `KEY = VALUE`. In `KEY= VALUE`, the space belongs to the value.
pub(in crate::cli) fn split_assignment(text: &str) -> Option<(&str, &str)> {
    let (key, value) = text.split_once('=')?;
    let is_spaced = key.ends_with(char::is_whitespace);
    Some((key.trim(), if is_spaced { value.trim_start() } else { value }))
}
