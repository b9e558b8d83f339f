//! `quorate agent-card`: lists, prints, publishes and deletes the cards of A2A agents.

pub(in crate::cli) mod args;

use std::process::ExitCode;

use anyhow::{Result, ensure};
use quorate::codec::form::encoded;
use quorate::domain::ai::agent::card::AgentCard;
use quorate::domain::ai::agent::index::AgentVersion;
use quorate::domain::operation::registry_document::{
    RegistryDocument, encode_name, encode_version,
};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Map, Value, json};

use self::args::{
    AgentCardArgs, AgentCardCommand, AgentDeleteArgs, AgentListArgs, AgentPublishArgs,
};
use super::masking::{DocumentMasking, note_masked};
use super::registry::{
    check_successor, confirm_deletion, format_request, list_pages, namespace, read_json_object,
    registry_data, requested_rollout,
};
use crate::cli::args::connection::ClientFlags;
use crate::cli::args::data::parameter;
use crate::cli::context::api_command::{self, ApiCommand, CommandScope};
use crate::cli::context::paging::RowList;
use crate::cli::context::{CommandContext, namespace_check, seen_namespaces};
use crate::client::lenient_serde::{from_object, or_default};
use crate::client::response::{Received, error_status};
use crate::terminal::output::{
    escape_control_chars, or_dash, plain_text, pretty_json, print_error, row, table,
    truncation_note, yes_or_no,
};
use crate::terminal::text_file;

const PATH: &str = "/v3/console/ai/a2a";
/// Maximum length of a description in a table.
const MAX_DESCRIPTION_CHARS: usize = 60;

/// A row of the agent list.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct AgentRow {
    name: String,
    #[serde(deserialize_with = "or_default")]
    latest_published_version: String,
    version_details: Vec<IgnoredAny>,
    #[serde(deserialize_with = "or_default")]
    registration_type: String,
    #[serde(deserialize_with = "or_default")]
    skills: Vec<IgnoredAny>,
    #[serde(deserialize_with = "or_default")]
    description: String,
}

/// The fields of a card file that the CLI reads. The server validates the card.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct CardFile {
    #[serde(deserialize_with = "or_default")]
    name: String,
    #[serde(deserialize_with = "or_default")]
    version: String,
    #[serde(deserialize_with = "or_default")]
    registration_type: Option<String>,
    #[serde(deserialize_with = "or_default")]
    url: Option<String>,
}

impl AgentCardArgs {
    pub(in crate::cli) fn run(self, flags: &ClientFlags<'_>) -> ExitCode {
        let namespace = self.namespace.resolve(flags);
        let scope = CommandScope { namespace, group: None, is_revealed: self.reveal };
        api_command::run_in(scope, self.command, flags)
    }
}

impl ApiCommand for AgentCardCommand {
    type Output = String;

    async fn perform(self, ctx: &CommandContext) -> Result<String> {
        match self {
            Self::List(AgentListArgs { text, limit }) => {
                let namespace = encoded(namespace(ctx));
                let name = parameter("agentName", text);
                let path = format!("{PATH}/list?namespaceId={namespace}&search=blur&{name}");
                let RowList { rows, is_truncated } = list_pages(ctx, &path, limit.rows).await?;
                Ok(ctx.format_rows(&rows, |rows| agent_table(rows) + truncation_note(is_truncated)))
            }
            Self::Get { name, version, stored } => {
                let kind = if stored { "registrationType=URL" } else { "" };
                let agent = agent_query(ctx, &name);
                let version = parameter("version", version);
                let response = ctx.server.get(&format!("{PATH}?{agent}{version}{kind}")).await?;
                let card: Map<String, Value> = registry_data(&response)?;
                let version = card.get("version").and_then(Value::as_str).unwrap_or_default();
                let data_id = format!("{}-{}", encode_name(&name), encode_version(version));
                let masking =
                    DocumentMasking::load(ctx, RegistryDocument::AgentCard, data_id).await?;
                let mut card = Value::Object(card);
                if masking.apply(&mut card) {
                    note_masked();
                }
                Ok(ctx.format_result(&card, escape_control_chars(&pretty_json(&card))))
            }
            Self::Versions { name } => {
                Ok(ctx.format_rows(&versions(ctx, &agent_query(ctx, &name)).await?, version_table))
            }
            Self::Publish(args) => publish(ctx, args).await,
            Self::Delete(args) => delete(ctx, args).await,
        }
    }

    fn reads_input(&self) -> bool {
        matches!(self, Self::Publish(args) if text_file::is_stdin(&args.file))
    }
}

/// Returns the query that names an agent, ending in `&`.
fn agent_query(ctx: &CommandContext, name: &str) -> String {
    seen_namespaces::note(namespace(ctx));
    format!("namespaceId={}&agentName={}&", encoded(namespace(ctx)), encoded(name))
}

async fn versions(ctx: &CommandContext, query: &str) -> Result<Vec<Received<AgentVersion>>> {
    registry_data(&ctx.server.get(&format!("{PATH}/version/list?{query}")).await?)
}

async fn publish(ctx: &CommandContext, args: AgentPublishArgs) -> Result<String> {
    let card = Value::Object(read_json_object(&args.file, args.encoding.as_deref())?);
    let CardFile { name, version, registration_type, url } = from_object(&card);
    namespace_check::reject_near_miss(ctx, namespace(ctx)).await?;
    if let Some(url) = url
        && let Ok(parsed) = AgentCard::parse(card.to_string().as_bytes())
        && url != parsed.url()
    {
        print_error(&format!(
            "warning: the card's url {url} is ignored: supportedInterfaces takes precedence, so it \
             becomes {}",
            parsed.url()
        ));
    }
    let form = format!(
        "{}{}{}setAsLatest={}&overwrite={}&agentCard={}",
        agent_query(ctx, &name),
        parameter("registrationType", args.registration_type.or(registration_type)),
        args.write.parameters(),
        args.latest,
        args.overwrite,
        encoded(&card.to_string())
    );
    let mut response = ctx.server.put_form(PATH, form.clone()).await?;
    let mut is_created = response.status == 404;
    if is_created {
        response = ctx.server.post_form(PATH, form.clone()).await?;
    }
    // Another client created the agent between the two requests.
    if is_created && response.status == 409 && !response.is_blocked() {
        let retried = ctx.server.put_form(PATH, form).await?;
        if retried.status != 404 {
            response = retried;
            is_created = false;
        }
    }
    let rollout = requested_rollout(&response)?;
    let effect = if is_created || args.latest {
        " as the latest version"
    } else {
        " without changing which version is the latest (see --latest)"
    };
    let message = format!("published version {version} of agent {name}{effect}\n");
    let result = json!({"namespace": namespace(ctx), "name": name, "version": version});
    if let Some(id) = rollout {
        return Ok(format_request(
            ctx,
            result,
            id,
            &format!("publish version {version} of agent {name}"),
        ));
    }
    Ok(ctx.format_result(&result, escape_control_chars(&message)))
}

async fn delete(ctx: &CommandContext, args: AgentDeleteArgs) -> Result<String> {
    let AgentDeleteArgs { name, version, yes, write } = args;
    let agent = agent_query(ctx, &name);
    // Check that the target exists, because the server also reports success for one that does not.
    match (versions(ctx, &format!("{agent}consistency=linearizable")).await, &version) {
        (Ok(all), Some(version)) => {
            ensure!(
                all.iter().any(|it| it.version == *version),
                "version {version:?} of agent {name:?} not found: see `quorate agent-card versions`"
            );
            if all.iter().any(|it| it.is_latest && it.version == *version) {
                let listed: Vec<_> = all.iter().map(|it| it.version.as_str()).collect();
                check_successor(
                    version,
                    &listed,
                    "quorate agent-card publish --overwrite --latest",
                )?;
            }
        }
        (Ok(_), None) => {}
        // Deleting needs only the write permission.
        (Err(error), _) if error_status(&error) == Some(403) => {}
        (Err(error), _) => return Err(error),
    }
    let subject = match &version {
        Some(version) => format!("version {version} of agent {name}"),
        None => format!("agent {name} and all its versions"),
    };
    confirm_deletion(&subject, yes)?;
    let result = json!({"namespace": namespace(ctx), "name": name, "version": version});
    let path = format!("{PATH}?{agent}{}{}", parameter("version", version), write.parameters());
    if let Some(id) = requested_rollout(&ctx.server.delete(&path).await?)? {
        return Ok(format_request(ctx, result, id, &format!("delete {subject}")));
    }
    Ok(ctx.format_result(&result, escape_control_chars(&format!("deleted {subject}\n"))))
}

fn agent_table(agents: &[Received<AgentRow>]) -> String {
    let mut rows = vec![row(["NAME", "LATEST", "VERSIONS", "TYPE", "SKILLS", "DESCRIPTION"])];
    rows.extend(agents.iter().map(|it| {
        let mut description: String = it.description.chars().take(MAX_DESCRIPTION_CHARS).collect();
        if description.len() < it.description.len() {
            description.push('…');
        }
        row([
            it.name.as_str(),
            or_dash(&it.latest_published_version),
            &it.version_details.len().to_string(),
            or_dash(&it.registration_type),
            &it.skills.len().to_string(),
            or_dash(&description),
        ])
    }));
    table(&rows)
}

fn version_table(versions: &[Received<AgentVersion>]) -> String {
    let mut rows = vec![row(["VERSION", "LATEST", "CREATED", "UPDATED"])];
    rows.extend(versions.iter().map(|it| {
        let created = plain_text(&it.created_at);
        let updated = plain_text(&it.updated_at);
        row([it.version.as_str(), yes_or_no(it.is_latest), &created, &updated])
    }));
    table(&rows)
}
