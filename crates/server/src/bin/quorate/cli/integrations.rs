//! `quorate endpoint` and `quorate webhook`, and the dispatch of `quorate watch`.

pub(super) mod args;
mod watch;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context as _, Result, bail, ensure};
use hyper::Method;
use quorate::codec::shell;
use quorate::domain::safe_changes::integrations::delivery::TestDelivery;
use quorate::domain::safe_changes::integrations::endpoint::{EndpointRequest, EndpointSummary};
use quorate::domain::safe_changes::integrations::webhook::{WebhookRequest, WebhookSummary};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use self::args::{
    EndpointCommand, EventFilterFlags, ExtraHeaderFlags, NameArg, WatchArgs, WebhookCommand,
};
use super::args::Nested;
use super::connection_args::ClientFlags;
use crate::client::response::{Received, parse_response};
use crate::client::{ApiClient, ConnectOptions, OutgoingRequest};
use crate::terminal::exit_code::{CommandOutput, run_command};
use crate::terminal::output::{
    escape_control_chars, plain_text, pretty_json, print_error, row, table, yes_or_no,
};
use crate::terminal::text_file;

const ENDPOINTS: &str = "/quorate/v1/endpoints";
const WEBHOOKS: &str = "/quorate/v1/webhooks";

/// A parsed command.
#[derive(Debug)]
pub(super) enum IntegrationCommand {
    Endpoint(EndpointCommand),
    Webhook(WebhookCommand),
    Watch(WatchArgs),
}

impl From<Nested<EndpointCommand>> for IntegrationCommand {
    fn from(args: Nested<EndpointCommand>) -> Self {
        Self::Endpoint(args.command)
    }
}

impl From<Nested<WebhookCommand>> for IntegrationCommand {
    fn from(args: Nested<WebhookCommand>) -> Self {
        Self::Webhook(args.command)
    }
}

impl From<WatchArgs> for IntegrationCommand {
    fn from(args: WatchArgs) -> Self {
        Self::Watch(args)
    }
}

/// A command with its connection and output options.
#[derive(Debug)]
pub(crate) struct IntegrationTask {
    connect_options: ConnectOptions,
    is_json: bool,
    command: IntegrationCommand,
}

#[derive(Deserialize)]
struct EndpointList {
    endpoints: Vec<Received<EndpointSummary>>,
}

#[derive(Deserialize)]
struct WebhookList {
    webhooks: Vec<Received<WebhookSummary>>,
}

impl IntegrationTask {
    pub(super) fn new(command: impl Into<IntegrationCommand>, flags: &ClientFlags<'_>) -> Self {
        let command = command.into();
        Self { connect_options: flags.connect_options(), is_json: flags.is_json, command }
    }

    /// Runs the command and prints the result.
    pub(crate) fn run(self) -> ExitCode {
        run_command(self.perform())
    }

    async fn perform(self) -> Result<CommandOutput> {
        let (server, is_json) = (ApiClient::open(&self.connect_options)?, self.is_json);
        let client = IntegrationClient { server, is_json };
        match self.command {
            IntegrationCommand::Endpoint(command) => client.endpoint(command).await.map(Into::into),
            IntegrationCommand::Webhook(command) => client.webhook(command).await,
            IntegrationCommand::Watch(args) => {
                watch::run(&client.server, args, is_json).await.map(|()| String::new().into())
            }
        }
    }
}

struct IntegrationClient {
    server: ApiClient,
    is_json: bool,
}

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

impl IntegrationClient {
    fn format(&self, result: &impl Serialize, message: &str) -> String {
        if self.is_json { pretty_json(result) } else { escape_control_chars(message) }
    }

    async fn put<T: DeserializeOwned>(&self, path: &str, body: &impl Serialize) -> Result<T> {
        let (content_type, body) = ("application/json", serde_json::to_vec(body)?.into());
        let request =
            OutgoingRequest { method: Method::PUT, path, content_type, body, headers: &[] };
        Ok(parse_response(&self.server.send(&request).await?)?)
    }

    async fn delete(&self, collection: &str, kind: &str, name: &str) -> Result<String> {
        let response = self.server.delete(&format!("{collection}/{name}")).await?;
        Ok(self.format(&parse_response::<Value>(&response)?, &format!("deleted {kind} {name}\n")))
    }

    async fn endpoint(&self, command: EndpointCommand) -> Result<String> {
        match command {
            EndpointCommand::List => {
                let EndpointList { endpoints } = self.server.get_json(ENDPOINTS).await?;
                Ok(self.format(&endpoints, &endpoint_table(&endpoints)))
            }
            EndpointCommand::Set {
                name,
                url,
                namespaces,
                authorization_file,
                keep_authorization,
                headers,
            } => {
                let authorization = read_secret(authorization_file)?;
                let (keep_headers, headers) = (headers.keep_headers, read_headers(headers)?);
                let request = EndpointRequest {
                    url,
                    namespaces,
                    authorization,
                    keep_authorization,
                    headers,
                    keep_headers,
                };
                let result: Value = self.put(&format!("{ENDPOINTS}/{name}"), &request).await?;
                Ok(self.format(&result, &format!("saved endpoint {name}\n")))
            }
            EndpointCommand::Delete(NameArg { name }) => {
                self.delete(ENDPOINTS, "endpoint", &name).await
            }
        }
    }

    async fn webhook(&self, command: WebhookCommand) -> Result<CommandOutput> {
        let text = match command {
            WebhookCommand::List => {
                let WebhookList { webhooks } = self.server.get_json(WEBHOOKS).await?;
                self.format(&webhooks, &webhook_table(&webhooks))
            }
            WebhookCommand::Set {
                webhook: NameArg { name },
                endpoint,
                url,
                format,
                filter,
                secret,
            } => {
                let EventFilterFlags { types, namespace, group, data_id } = filter;
                let secret = read_secret(secret.secret_file)?;
                let endpoint = endpoint.unwrap_or_else(|| name.clone());
                let request =
                    WebhookRequest { endpoint, types, namespace, group, data_id, format, secret };
                let saved = match url {
                    Some(url) => self.save_with_endpoint(&name, url, &request).await?,
                    None => self.put(&format!("{WEBHOOKS}/{name}"), &request).await?,
                };
                self.describe(&saved, "saved")
            }
            WebhookCommand::Test(NameArg { name }) => return self.test(&name).await,
            WebhookCommand::Rotate { webhook, secret } => {
                let body = json!({"secret": read_secret(secret.secret_file)?});
                self.describe(&self.act(&webhook, "rotate", &body).await?, "rotated the secret of")
            }
            WebhookCommand::Resume(webhook) => {
                self.describe(&self.act(&webhook, "resume", &json!({})).await?, "resumed")
            }
            WebhookCommand::Skip { webhook, all } => {
                let result = self.act(&webhook, "skip", &json!({"all": all})).await?;
                self.describe(&result, &format!("skipped through event {} of", result.cursor))
            }
            WebhookCommand::Delete(NameArg { name }) => {
                self.delete(WEBHOOKS, "webhook", &name).await?
            }
        };
        Ok(text.into())
    }

    /// Saves a webhook with a new endpoint of the same name. An existing endpoint is never replaced,
    /// because gates and other webhooks may use it.
    async fn save_with_endpoint(
        &self,
        name: &str,
        url: String,
        webhook: &WebhookRequest,
    ) -> Result<Received<WebhookSummary>> {
        let EndpointList { endpoints } = self.server.get_json(ENDPOINTS).await?;
        if let Some(existing) = endpoints.iter().find(|it| it.name == name) {
            bail!(
                "endpoint {name} already exists: pass `--endpoint {name}` instead of --url. To change \
                 its URL, run `quorate endpoint set {name} URL --namespaces {}`",
                shell::quote(&existing.namespaces)
            );
        }
        let namespaces = webhook.namespace.clone().unwrap_or_else(|| "*".to_owned());
        let endpoint = EndpointRequest { url, namespaces, ..EndpointRequest::default() };
        self.put::<Value>(&format!("{ENDPOINTS}/{name}"), &endpoint).await?;
        let saved = self.put(&format!("{WEBHOOKS}/{name}"), webhook).await;
        // If the webhook was saved despite the error, the server refuses to delete its endpoint.
        if saved.is_ok() || self.delete(ENDPOINTS, "endpoint", name).await.is_err() {
            print_error(&format!(
                "created endpoint {name} for the namespaces {}",
                endpoint.namespaces
            ));
        }
        saved
    }

    async fn act(
        &self,
        webhook: &NameArg,
        action: &str,
        body: &Value,
    ) -> Result<Received<WebhookSummary>> {
        self.server.post_json(&format!("{WEBHOOKS}/{}/{action}", webhook.name), body).await
    }

    /// Formats the result of a change, with the signing secret if the server generated one.
    fn describe(&self, webhook: &Received<WebhookSummary>, verb: &str) -> String {
        let secret = webhook.secret.as_ref();
        let secret = secret.map(|it| format!("signing secret (shown only once): {it}\n"));
        let message = format!("{verb} webhook {}\n{}", webhook.name, secret.unwrap_or_default());
        self.format(webhook, &message)
    }

    async fn test(&self, name: &str) -> Result<CommandOutput> {
        let path = format!("{WEBHOOKS}/{name}/test");
        let result: Received<TestDelivery> = self.server.post_json(&path, &json!({})).await?;
        let message = match &result.error {
            Some(error) => format!("test of webhook {name} failed: {error}\n"),
            None => format!("webhook {name} accepted the test event\n"),
        };
        Ok(CommandOutput { text: self.format(&result, &message), is_success: result.is_delivered })
    }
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
