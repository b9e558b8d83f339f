//! `quorate watch`: prints the events of `/quorate/v1/watch`, and resumes on any node after the
//! connection ends.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use hyper::StatusCode;
use quorate::api::native_types::config::ConfigName;
use quorate::domain::events::event::FeedEvent;
use quorate::platform::http_client::HttpResponse;
use tokio::time::{sleep, timeout};

use super::args::{EventFilterFlags, WatchArgs};
use crate::cli::args::data::parameter;
use crate::cli::context::CommandContext;
use crate::cli::context::api_command::ApiCommand;
use crate::client::ApiClient;
use crate::client::response::{ErrorDetails, ResponseError, ServerError, error_status};
use crate::terminal::output::{escape_control_chars, print_error, print_result};

const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Maximum time without data. The server sends a heartbeat every 15 seconds.
const IDLE_TIMEOUT: Duration = Duration::from_secs(40);
const MAX_ERROR_BYTES: usize = 64 << 10;

impl ApiCommand for WatchArgs {
    type Output = String;

    async fn perform(self, ctx: &CommandContext) -> Result<String> {
        watch(&ctx.server, self, ctx.is_json).await?;
        Ok(String::new())
    }
}

/// Prints events until standard output is closed or the server rejects the watch.
async fn watch(server: &ApiClient, args: WatchArgs, is_json: bool) -> Result<()> {
    let WatchArgs { mut after, filter } = args;
    let EventFilterFlags { types, namespace, group, data_id } = filter;
    let types = (!types.is_empty()).then(|| types.join(","));
    let filters =
        [("types", types), ("namespace", namespace), ("group", group), ("dataId", data_id)];
    let filters = filters.map(|(name, value)| parameter(name, value)).concat();
    // Each node is tried once at the start. After a first connection, the watch never gives up.
    let mut attempts_left = Some(server.node_count());
    loop {
        let path = format!("/quorate/v1/watch?{filters}{}", parameter("after", after.clone()));
        let error = match connect(server, &path).await {
            Ok(response) => {
                attempts_left = None;
                match print_events(response, &mut after, is_json).await {
                    Ok(OutputClosed(result)) => return result,
                    Err(error) => error,
                }
            }
            Err(error) => error,
        };
        attempts_left = attempts_left.map(|left| left.saturating_sub(1));
        let is_rejected = error_status(&error).is_some_and(|status| status < 500 && status != 429);
        if is_rejected || attempts_left == Some(0) {
            return Err(error);
        }
        print_error(&format!("{error:#}; reconnecting"));
        sleep(RETRY_DELAY).await;
    }
}

async fn connect(server: &ApiClient, path: &str) -> Result<HttpResponse> {
    let response = server.open_stream(path).await?;
    let status = response.status();
    if status == StatusCode::OK {
        let content_type = response.headers().get("content-type");
        if content_type.is_some_and(|it| it.as_bytes().starts_with(b"text/event-stream")) {
            return Ok(response);
        }
        return Err(ResponseError::NotJson { status: status.as_u16() }.into());
    }
    let body = timeout(IDLE_TIMEOUT, response.body(MAX_ERROR_BYTES)).await;
    let body = body.ok().and_then(Result::ok).unwrap_or_default();
    let message = ErrorDetails::parse(&body).into_message();
    let message =
        message.unwrap_or_else(|| status.canonical_reason().unwrap_or_default().to_owned());
    Err(ServerError { status: status.as_u16(), message, ..ServerError::default() }.into())
}

/// The end of standard output, with an error unless its reader has closed it.
struct OutputClosed(Result<()>);

/// Prints the events of one connection, and keeps `after` at the last ID. Fails when the connection
/// ends.
async fn print_events(
    mut response: HttpResponse,
    after: &mut Option<String>,
    is_json: bool,
) -> Result<OutputClosed> {
    let mut parser = EventStreamParser::default();
    loop {
        let chunk = timeout(IDLE_TIMEOUT, response.next_chunk()).await;
        let chunk = chunk.map_err(|_| anyhow!("no heartbeat within {IDLE_TIMEOUT:?}"))??;
        let chunk = chunk.context("the server ended the watch")?;
        for StreamMessage { id, data } in parser.push(&chunk) {
            if let Some(data) = data {
                let text = if is_json { data } else { describe(&serde_json::from_str(&data)?) };
                let is_open = print_result(&format!("{text}\n"));
                if !matches!(is_open, Ok(true)) {
                    return Ok(OutputClosed(is_open.map(drop)));
                }
            }
            if id.is_some() {
                *after = id;
            }
        }
    }
}

/// An event or heartbeat of a stream.
#[derive(Debug, Default, PartialEq, Eq)]
struct StreamMessage {
    id: Option<String>,
    data: Option<String>,
}

/// A parser for the server-sent events that Quorate writes, which have at most one `data` line.
#[derive(Default)]
struct EventStreamParser {
    line: Vec<u8>,
    message: StreamMessage,
}

impl EventStreamParser {
    /// Returns the messages that this chunk completes.
    fn push(&mut self, chunk: &[u8]) -> Vec<StreamMessage> {
        let mut messages = Vec::new();
        for part in chunk.split_inclusive(|byte| *byte == b'\n') {
            self.line.extend_from_slice(part);
            if !part.ends_with(b"\n") {
                break;
            }
            let line = std::mem::take(&mut self.line);
            let line = String::from_utf8_lossy(line.trim_ascii_end());
            if line.is_empty() {
                messages.push(std::mem::take(&mut self.message));
            } else if let Some(id) = line.strip_prefix("id: ") {
                self.message.id = Some(id.to_owned());
            } else if let Some(data) = line.strip_prefix("data: ") {
                self.message.data = Some(data.to_owned());
            }
        }
        messages
    }
}

/// Formats an event as one line.
fn describe(event: &FeedEvent) -> String {
    let name = |key: &ConfigName| format!("{}/{}/{}", key.namespace, key.group, key.data_id);
    let mut parts = vec![event.time.clone(), event.id.clone(), event.kind.clone()];
    parts.extend(event.actor.iter().map(|actor| format!("actor={actor}")));
    parts.extend(event.service.iter().map(|it| format!("service={}", it.full_name())));
    parts.extend(event.rollout.map(|id| format!("rollout={id}")));
    parts.extend(event.step.map(|step| format!("step={step}")));
    parts.extend(event.reason.iter().map(|reason| format!("reason={reason:?}")));
    parts.extend(event.changes.iter().map(|change| {
        let gray = change.gray.as_ref().map(|gray| format!(" (gray release {gray})"));
        format!("{} {}{}", change.operation, name(&change.key), gray.unwrap_or_default())
    }));
    if event.changes.is_empty() {
        parts.extend(event.configs.iter().map(name));
        let namespace = event.namespace.as_ref().filter(|_| event.configs.is_empty());
        parts.extend(namespace.map(|namespace| format!("namespace={namespace}")));
    }
    escape_control_chars(&parts.join("  ")).replace('\n', "\\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parser_yields_only_complete_messages_at_any_chunk_size() {
        let text = ": heartbeat\nid: a:1\n\nid: a:2\ndata: \"测\"\n\nid: a:3\ndata: {";
        let message = |id: &str, data: Option<&str>| StreamMessage {
            id: Some(id.to_owned()),
            data: data.map(str::to_owned),
        };
        for size in 1..=text.len() {
            let mut parser = EventStreamParser::default();
            let messages: Vec<_> =
                text.as_bytes().chunks(size).flat_map(|chunk| parser.push(chunk)).collect();
            assert_eq!(messages, [message("a:1", None), message("a:2", Some("\"测\""))], "{size}");
        }
    }
}
