//! `quorate endpoint` and `quorate webhook`. [`watch`] prints the events that webhooks deliver.

pub(in crate::cli) mod args;
mod watch;

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use hyper::Method;
use quorate::api::native_types::integrations::{EndpointList, WebhookList};
use quorate::codec::shell;
use quorate::domain::integrations::delivery::TestDelivery;
use quorate::domain::integrations::endpoint::{EndpointRequest, EndpointSummary};
use quorate::domain::integrations::webhook_api::{WebhookRequest, WebhookSummary};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use self::args::{EndpointCommand, EventFilterFlags, ExtraHeaderFlags, NameArg, WebhookCommand};
use crate::cli::context::CommandContext;
use crate::cli::context::api_command::ApiCommand;
use crate::client::OutgoingRequest;
use crate::client::response::{Received, error_status, parse_response};
use crate::terminal::exit_code::CommandOutput;
use crate::terminal::output::{
    escape_control_chars, plain_text, pretty_json, print_error, row, table, yes_or_no,
};
use crate::terminal::text_file;

const ENDPOINTS: &str = "/quorate/v1/endpoints";
const WEBHOOKS: &str = "/quorate/v1/webhooks";

fn read_secret(file: Option<PathBuf>) -> Result<Option<String>> {
    file.map(|file| Ok(text_file::read_unicode(&file)?.trim().to_owned())).transpose()
}

/// Reads the `Name: value` lines of the flags and the file. No error quotes one, as it may be secret.
fn read_headers(flags: ExtraHeaderFlags) -> Result<BTreeMap<String, String>> {
    let file = read_secret(flags.headers_file)?;
    ensure!(file.as_deref() != Some(""), "--headers-file contains no header");
    let lines = file.iter().flat_map(|text| text.lines()).filter(|line| !line.trim().is_empty());
    let mut headers = BTreeMap::new();
    for line in flags.header.iter().map(String::as_str).chain(lines) {
        let (name, value) = line.split_once(':').context("invalid header: expected Name: value")?;
        let is_new = headers.insert(name.trim().to_owned(), value.trim().to_owned()).is_none();
        ensure!(is_new, "invalid header: a name is repeated");
    }
    Ok(headers)
}

fn format_escaped(ctx: &CommandContext, result: &impl Serialize, message: &str) -> String {
    if ctx.is_json { pretty_json(result) } else { escape_control_chars(message) }
}

async fn put<T: DeserializeOwned>(
    ctx: &CommandContext,
    path: &str,
    body: &impl Serialize,
) -> Result<T> {
    let content_type = "application/json";
    let body = serde_json::to_vec(body)?.into();
    let request = OutgoingRequest { method: Method::PUT, path, content_type, body, headers: &[] };
    Ok(parse_response(&ctx.server.send(&request).await?)?)
}

async fn delete(ctx: &CommandContext, collection: &str, kind: &str, name: &str) -> Result<String> {
    let response = ctx.server.delete(&format!("{collection}/{name}")).await?;
    Ok(format_escaped(
        ctx,
        &parse_response::<Value>(&response)?,
        &format!("deleted {kind} {name}\n"),
    ))
}

async fn find_endpoint(ctx: &CommandContext, name: &str) -> Result<Option<EndpointSummary>> {
    let EndpointList::<Received<EndpointSummary>> { endpoints } =
        ctx.server.get_json(ENDPOINTS).await?;
    Ok(endpoints.into_iter().map(Received::into_inner).find(|it| it.name == name))
}

/// Fails if `request` would remove a stored header, whose value cannot be read back.
async fn check_headers_kept(
    ctx: &CommandContext,
    name: &str,
    request: &EndpointRequest,
) -> Result<()> {
    let stored = match find_endpoint(ctx, name).await {
        // Saving an endpoint needs only the write permission.
        Err(error) if error_status(&error) == Some(403) => None,
        stored => stored?,
    };
    let Some(stored) = stored.filter(|it| !it.is_secret_unreadable) else { return Ok(()) };
    let mut lost = stored.header_names;
    lost.retain(|header| {
        !request.keep_headers && !request.headers.keys().any(|it| it.eq_ignore_ascii_case(header))
    });
    let mut flags = Vec::new();
    // This flag cannot be combined with supplied headers.
    if !lost.is_empty() && request.headers.is_empty() {
        flags.push("--keep-headers");
    }
    if stored.has_authorization && !request.keep_authorization && request.authorization.is_none() {
        lost.push("authorization".to_owned());
        flags.push("--keep-authorization");
    }
    let keep = if flags.is_empty() {
        String::new()
    } else {
        format!(" pass {} if the URL is unchanged,", flags.join(" "))
    };
    ensure!(
        lost.is_empty(),
        "endpoint {name} would lose its stored headers ({}): supply them again,{keep} or pass \
         --force to remove them",
        lost.join(", ")
    );
    Ok(())
}

/// Names the flag if the server rejects its field. Only the server can compare a masked URL.
fn explain_changed_url(name: &str, error: anyhow::Error) -> anyhow::Error {
    let text = error.to_string();
    let flags = [("keepAuthorization", "--keep-authorization"), ("keepHeaders", "--keep-headers")];
    let rejected = flags.into_iter().find(|(field, _)| text.contains(&format!("invalid {field}:")));
    let Some((_, flag)) = rejected else { return error };
    anyhow!(
        "cannot use {flag}, because the URL of endpoint {name} would change: supply the headers \
         again, or pass --force to remove them"
    )
}

impl ApiCommand for EndpointCommand {
    type Output = String;

    async fn perform(self, ctx: &CommandContext) -> Result<String> {
        match self {
            Self::List => {
                let EndpointList::<Received<EndpointSummary>> { endpoints } =
                    ctx.server.get_json(ENDPOINTS).await?;
                Ok(format_escaped(ctx, &endpoints, &endpoint_table(&endpoints)))
            }
            Self::Set {
                name,
                url,
                namespaces,
                authorization_file,
                keep_authorization,
                headers,
                force,
            } => {
                let authorization = read_secret(authorization_file)?;
                let keep_headers = headers.keep_headers;
                let headers = read_headers(headers)?;
                let request = EndpointRequest {
                    url,
                    namespaces,
                    authorization,
                    keep_authorization,
                    headers,
                    keep_headers,
                };
                if !force {
                    check_headers_kept(ctx, &name, &request).await?;
                }
                let result = put::<Value>(ctx, &format!("{ENDPOINTS}/{name}"), &request).await;
                let result = result.map_err(|error| explain_changed_url(&name, error))?;
                Ok(format_escaped(ctx, &result, &format!("saved endpoint {name}\n")))
            }
            Self::Delete(NameArg { name }) => delete(ctx, ENDPOINTS, "endpoint", &name).await,
        }
    }
}

impl ApiCommand for WebhookCommand {
    type Output = CommandOutput;

    async fn perform(self, ctx: &CommandContext) -> Result<CommandOutput> {
        let text = match self {
            Self::List => {
                let WebhookList::<Received<WebhookSummary>> { webhooks } =
                    ctx.server.get_json(WEBHOOKS).await?;
                format_escaped(ctx, &webhooks, &webhook_table(&webhooks))
            }
            Self::Set { webhook: NameArg { name }, endpoint, url, format, filter, secret } => {
                let EventFilterFlags { types, namespace, group, data_id } = filter;
                let secret = read_secret(secret.secret_file)?;
                let endpoint = endpoint.unwrap_or_else(|| name.clone());
                let request =
                    WebhookRequest { endpoint, types, namespace, group, data_id, format, secret };
                let saved = match url {
                    Some(url) => save_with_endpoint(ctx, &name, url, &request).await?,
                    None => put(ctx, &format!("{WEBHOOKS}/{name}"), &request).await?,
                };
                describe(ctx, &saved, "saved")
            }
            Self::Test(NameArg { name }) => return test(ctx, &name).await,
            Self::Rotate { webhook, secret } => {
                let body = json!({"secret": read_secret(secret.secret_file)?});
                describe(ctx, &act(ctx, &webhook, "rotate", &body).await?, "rotated the secret of")
            }
            Self::Resume(webhook) => {
                describe(ctx, &act(ctx, &webhook, "resume", &json!({})).await?, "resumed")
            }
            Self::Skip { webhook, all } => {
                let result = act(ctx, &webhook, "skip", &json!({"all": all})).await?;
                describe(ctx, &result, &format!("skipped through event {} of", result.cursor))
            }
            Self::Delete(NameArg { name }) => delete(ctx, WEBHOOKS, "webhook", &name).await?,
        };
        Ok(text.into())
    }
}

/// Saves a webhook with a new endpoint of the same name. An existing endpoint is never replaced,
/// because gates and other webhooks may use it.
async fn save_with_endpoint(
    ctx: &CommandContext,
    name: &str,
    url: String,
    webhook: &WebhookRequest,
) -> Result<Received<WebhookSummary>> {
    if let Some(existing) = find_endpoint(ctx, name).await? {
        bail!(
            "endpoint {name} already exists: pass `--endpoint {word}` instead of --url. To change \
             its URL, run `quorate endpoint set {word} URL --namespaces {}`",
            shell::quote(&existing.namespaces),
            word = shell::quote(&existing.name)
        );
    }
    let namespaces = webhook.namespace.clone().unwrap_or_else(|| "*".to_owned());
    let endpoint = EndpointRequest { url, namespaces, ..EndpointRequest::default() };
    put::<Value>(ctx, &format!("{ENDPOINTS}/{name}"), &endpoint).await?;
    let saved = put(ctx, &format!("{WEBHOOKS}/{name}"), webhook).await;
    // If the webhook was saved despite the error, the server refuses to delete its endpoint.
    if saved.is_ok() || delete(ctx, ENDPOINTS, "endpoint", name).await.is_err() {
        print_error(&format!("created endpoint {name} for the namespaces {}", endpoint.namespaces));
    }
    saved
}

async fn act(
    ctx: &CommandContext,
    webhook: &NameArg,
    action: &str,
    body: &Value,
) -> Result<Received<WebhookSummary>> {
    ctx.server.post_json(&format!("{WEBHOOKS}/{}/{action}", webhook.name), body).await
}

/// Formats the result of a change, with the signing secret if the server generated one.
fn describe(ctx: &CommandContext, webhook: &Received<WebhookSummary>, verb: &str) -> String {
    let secret = webhook.secret.as_ref();
    let secret = secret.map(|it| format!("signing secret (shown only once): {it}\n"));
    let message = format!("{verb} webhook {}\n{}", webhook.name, secret.unwrap_or_default());
    format_escaped(ctx, webhook, &message)
}

async fn test(ctx: &CommandContext, name: &str) -> Result<CommandOutput> {
    let path = format!("{WEBHOOKS}/{name}/test");
    let result: Received<TestDelivery> = ctx.server.post_json(&path, &json!({})).await?;
    let message = match &result.error {
        Some(error) => format!("test of webhook {name} failed: {error}\n"),
        None => format!("webhook {name} accepted the test event\n"),
    };
    Ok(CommandOutput {
        text: format_escaped(ctx, &result, &message),
        is_success: result.is_delivered,
    })
}

fn endpoint_table(endpoints: &[Received<EndpointSummary>]) -> String {
    let mut rows = vec![row(["NAME", "URL", "NAMESPACES", "AUTHORIZATION", "HEADERS"])];
    rows.extend(endpoints.iter().map(|it| {
        let authorization = if it.is_secret_unreadable {
            "cannot decrypt"
        } else {
            yes_or_no(it.has_authorization)
        };
        let headers = it.header_names.join(",");
        let headers = if headers.is_empty() { "-" } else { headers.as_str() };
        row([it.name.as_str(), it.url.as_str(), it.namespaces.as_str(), authorization, headers])
    }));
    table(&rows)
}

fn webhook_table(webhooks: &[Received<WebhookSummary>]) -> String {
    let mut rows =
        vec![row(["NAME", "ENDPOINT", "TYPES", "CONFIGS", "STATE", "LAG", "FORMAT", "LAST ERROR"])];
    rows.extend(webhooks.iter().map(|it| {
        let filter = &it.filter;
        let unreadable = it.is_secret_unreadable.then_some("cannot decrypt the signing secret");
        row([
            it.name.clone(),
            it.endpoint.clone(),
            if filter.types.is_empty() { "*".to_owned() } else { filter.types.join(",") },
            format!("{}/{}/{}", filter.namespace, filter.group, filter.data_id),
            plain_text(&it.state),
            format!("{}s", it.lag_seconds),
            plain_text(&it.format),
            plain_text(&it.last_error.as_deref().or(unreadable)),
        ])
    }));
    table(&rows)
}
