//! `quorate mcp`: lists, publishes, compares and deletes the versions of MCP servers.

pub(in crate::cli) mod args;
mod diff;
mod masked;
mod publish;
mod view;

use std::process::ExitCode;

use anyhow::Result;
use quorate::api::native_types::mcp::{McpUpdateAction, McpUpdateRequest, McpUpdateResult};
use quorate::codec::form::encoded;
use serde_json::json;

use self::args::{McpArgs, McpCommand, McpListArgs, McpSwitchArgs, McpVersionArgs};
use self::view::{McpDetailView, McpListRow};
use super::registry::{
    check_successor, confirm_deletion, format_request, list_pages, namespace, registry_data,
    requested_rollout,
};
use crate::cli::args::connection::ClientFlags;
use crate::cli::args::data::parameter;
use crate::cli::context::api_command::{self, ApiCommand, CommandScope};
use crate::cli::context::paging::RowList;
use crate::cli::context::{CommandContext, seen_namespaces};
use crate::client::response::{Received, error_status, parse_response};
use crate::terminal::exit_code::{CommandOutput, EXIT_COMPARISON_ERROR, EXIT_FAILURE};
use crate::terminal::output::{escape_control_chars, truncation_note};

const NACOS_PATH: &str = "/v3/console/ai/mcp";

impl McpArgs {
    pub(in crate::cli) fn run(self, flags: &ClientFlags<'_>) -> ExitCode {
        let namespace = self.namespace.resolve(flags);
        let scope = CommandScope { namespace, group: None, is_revealed: self.reveal };
        api_command::run_in(scope, self.command, flags)
    }
}

impl ApiCommand for McpCommand {
    type Output = CommandOutput;

    async fn perform(self, ctx: &CommandContext) -> Result<CommandOutput> {
        let text = match self {
            Self::List(McpListArgs { text, limit }) => {
                let namespace = encoded(namespace(ctx));
                let name = parameter("mcpName", text);
                let path = format!("{NACOS_PATH}/list?namespaceId={namespace}&search=blur&{name}");
                let RowList { rows, is_truncated } =
                    list_pages::<McpListRow>(ctx, &path, limit.rows).await?;
                ctx.format_rows(&rows, |rows| view::servers(rows) + truncation_note(is_truncated))
            }
            Self::Get(server) => {
                let detail = masked::apply(ctx, detail(ctx, server).await?).await?;
                ctx.format_result(&detail, view::server(&detail))
            }
            Self::Versions { name } => {
                let detail = detail(ctx, McpVersionArgs { name, version: None }).await?;
                ctx.format_rows(&detail.all_versions, view::versions)
            }
            Self::Tools(server) => {
                let detail = masked::apply(ctx, detail(ctx, server).await?).await?;
                let tools = detail.into_inner().tool_spec;
                let text = view::tools(tools.as_deref());
                ctx.format_result(&tools.map_or_else(|| json!({"tools": []}), |it| json!(it)), text)
            }
            Self::Publish(args) => publish::run(ctx, args).await?,
            Self::SetLatest { name, version, write } => {
                let server = McpVersionArgs { name, version: Some(version) };
                let args = McpSwitchArgs { server, tool: None, write };
                update(ctx, args, McpUpdateAction::SetLatest).await?
            }
            Self::Enable(args) => update(ctx, args, McpUpdateAction::Enable).await?,
            Self::Disable(args) => update(ctx, args, McpUpdateAction::Disable).await?,
            Self::Delete { name, version, yes, write } => {
                let subject = match &version {
                    Some(version) => format!("version {version} of MCP server {name}"),
                    None => format!("MCP server {name} and all its versions"),
                };
                if let Some(version) = &version {
                    check_deletion(ctx, &name, version).await?;
                }
                confirm_deletion(&subject, yes)?;
                let result = json!({"namespace": namespace(ctx), "name": name, "version": version});
                let path = server_path(ctx, McpVersionArgs { name, version });
                let response = ctx.server.delete(&(path + &write.parameters())).await?;
                if let Some(id) = requested_rollout(&response)? {
                    return Ok(format_request(ctx, result, id, &format!("delete {subject}")).into());
                }
                ctx.format_result(&result, escape_control_chars(&format!("deleted {subject}\n")))
            }
            Self::Diff(args) => return diff::run(ctx, args).await,
        };
        Ok(text.into())
    }

    fn reads_input(&self) -> bool {
        matches!(self, Self::Publish(args) if args.stdin_count() > 0)
    }

    /// `mcp diff` follows `diff`, which reserves exit code 1 for a difference.
    fn error_code(&self) -> u8 {
        if matches!(self, Self::Diff(_)) { EXIT_COMPARISON_ERROR } else { EXIT_FAILURE }
    }
}

/// Returns the path and the query for a server, ending in `&`.
fn server_path(ctx: &CommandContext, McpVersionArgs { name, version }: McpVersionArgs) -> String {
    seen_namespaces::note(namespace(ctx));
    let namespace = encoded(namespace(ctx));
    let name = encoded(&name);
    format!("{NACOS_PATH}?namespaceId={namespace}&mcpName={name}&{}", parameter("version", version))
}

async fn detail(ctx: &CommandContext, server: McpVersionArgs) -> Result<Received<McpDetailView>> {
    registry_data(&ctx.server.get(&(server_path(ctx, server) + "withHealth=true")).await?)
}

/// Fails if the deletion of `version` would promote another that the user has not chosen.
async fn check_deletion(ctx: &CommandContext, name: &str, version: &str) -> Result<()> {
    let server = McpVersionArgs { name: name.to_owned(), version: Some(version.to_owned()) };
    let response = ctx.server.get(&(server_path(ctx, server) + "consistency=linearizable")).await?;
    let detail: McpDetailView = match registry_data(&response) {
        // Deleting needs only the write permission, and is the remedy for a version whose documents
        // are missing or malformed.
        Err(error) if matches!(error_status(&error), Some(403 | 404 | 500)) => return Ok(()),
        detail => detail?,
    };
    if detail.all_versions.iter().any(|it| it.is_latest && it.version == version) {
        let versions: Vec<_> = detail.all_versions.iter().map(|it| it.version.as_str()).collect();
        check_successor(version, &versions, "quorate mcp set-latest")?;
    }
    Ok(())
}

async fn update(
    ctx: &CommandContext,
    McpSwitchArgs { server, tool, write }: McpSwitchArgs,
    action: McpUpdateAction,
) -> Result<String> {
    seen_namespaces::note(namespace(ctx));
    let McpVersionArgs { name, version } = server;
    let namespace = namespace(ctx).to_owned();
    let request = McpUpdateRequest {
        namespace,
        name,
        version,
        action,
        tool,
        request_approval: write.request_approval,
        note: write.note,
        emergency: write.emergency,
    };
    let response = ctx.server.post("/quorate/v1/mcp/update", &request).await?;
    let result: Received<McpUpdateResult> = parse_response(&response)?;
    let tool = request.tool.map(|tool| format!("tool {tool} in ")).unwrap_or_default();
    let subject = format!("{tool}version {} of MCP server {}", result.version, request.name);
    if let Some(id) = result.rollout {
        let action = match action {
            McpUpdateAction::SetLatest => format!("make {subject} the latest"),
            McpUpdateAction::Enable => format!("enable {subject}"),
            McpUpdateAction::Disable => format!("disable {subject}"),
        };
        return Ok(format_request(ctx, json!(result), id, &action));
    }
    let message = match action {
        McpUpdateAction::SetLatest => format!("{subject} is now the latest\n"),
        McpUpdateAction::Enable => format!("enabled {subject}\n"),
        McpUpdateAction::Disable => format!("disabled {subject}\n"),
    };
    Ok(ctx.format_result(&result, escape_control_chars(&message)))
}
