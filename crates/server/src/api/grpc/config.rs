//! Config requests over gRPC. Each handler parses the fields, calls the domain operation shared by
//! all protocols, and renders the response.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use quorate_core::command::{ConfigMetadata, ExpectedMd5, WriteSource};
use quorate_core::content::{ContentType, Md5};
use quorate_core::key::GroupKey;
use quorate_core::model::gray::{ClientLabels, GrayRule};
use quorate_core::store::ResolvedConfig;
use quorate_core::subscribe::Subscriber as _;
use quorate_core::watch::ClientMd5;
use quorate_raft::node::Node;

use super::connection::Connection;
use super::handler_context::{HandlerOutput, RequestContext};
use super::outbox::{TENANT_ABSENT, TENANT_NAMED};
use super::payload::{GrpcError, JsonObject};
use super::read_source;
use crate::api::params;
use crate::auth::{Allowed, Caller, Read, Resource as _};
use crate::codec::form::encoded;
use crate::codec::lenient_json::{JsonError, JsonFields};
use crate::domain::clients::usage::ReadVersion;
use crate::domain::config::large_content::is_large;
use crate::domain::config::masking::write_check::authorize_comparison;
use crate::domain::config::{self, PublishRequest};
use crate::domain::operation::error::{OVER_CLUSTER_QUOTA, OperationError};
use crate::platform::blocking::{LARGE_BYTES, off_thread};
use crate::platform::memory_budget::COUNTED_BYTES;

const NOT_FOUND: u64 = 300;
const NOT_MODIFIED: u64 = 304;
const INVALID: u64 = 400;
const CONFLICT: u64 = 409;
const FAILED: u64 = 500;

/// SDKs that expect the `tag` field of a query response to be a boolean and cannot parse a string.
/// Responses to them omit the field.
const TAG_IS_FLAG: [&str; 2] = ["Nacos-Go-Client", "Nacos-Python-Client"];
/// SDKs that send the config type `text` when the application sets none. From them, `text` is
/// treated as "no type given".
const ALWAYS_TEXT: [&str; 1] = ["Nacos-Java-Client"];
/// Clients that fail when they read a config that does not exist, and then skip the rest of the
/// list of changed configs. For these clients, missing configs are listed last.
const STOPS_AT_ABSENT: [&str; 1] = ["Nacos-Hyperf-Client"];

/// A config key as the client sent it.
struct SentKey {
    data_id: String,
    group: String,
    /// The namespace exactly as sent. Responses echo it, because clients identify their keys by it.
    tenant: Option<String>,
}

impl SentKey {
    fn read(fields: &JsonFields) -> Result<Self, JsonError> {
        Ok(Self {
            data_id: fields.text("dataId")?.unwrap_or_default(),
            group: fields.text("group")?.unwrap_or_default(),
            tenant: fields.text("tenant")?,
        })
    }

    /// Returns the tag that makes a notification spell the namespace as the client did.
    fn listener_tag(&self) -> u8 {
        let tenant = self.tenant.as_deref().unwrap_or_default();
        if tenant.trim().is_empty() { TENANT_ABSENT } else { TENANT_NAMED }
    }

    /// Validates the namespace, data ID and group, and returns the config key.
    fn key(&self) -> Result<GroupKey, GrpcError> {
        let tenant = self.tenant.as_deref().unwrap_or_default();
        params::check_key_parts(tenant, &self.data_id, &self.group)
            .map_err(|reason| GrpcError::new(INVALID, format!("Param check invalid:{reason}")))?;
        params::key(tenant, &self.data_id, &self.group)
            .map_err(|reason| GrpcError::new(INVALID, reason.to_string()))
    }
}

fn empty_output(outcome: Result<(), GrpcError>) -> HandlerOutput {
    let body = JsonObject::response(&outcome);
    HandlerOutput { outcome, body }
}

/// A parsed and authorized `ConfigQueryRequest`.
pub(super) struct ConfigQuery {
    key: Result<Allowed<Read, GroupKey>, GrpcError>,
    tag: Option<String>,
    /// The MD5 of the client's copy, sent since Nacos 3.3. If it matches, the response omits the
    /// content.
    local_md5: Option<Md5>,
    listener_tag: u8,
}

impl ConfigQuery {
    pub(super) fn read(caller: &Caller, fields: &JsonFields) -> Result<Self, JsonError> {
        let sent_key = SentKey::read(fields)?;
        let tag = fields.text("tag")?.filter(|tag| !tag.trim().is_empty());
        let key = sent_key.key().and_then(|key| Ok(caller.authorize(key)?));
        let local_md5 = fields.text("localMd5")?.and_then(|md5| Md5::parse(&md5));
        Ok(Self { key, tag, local_md5, listener_tag: sent_key.listener_tag() })
    }

    /// Returns the refusal of a listener's refresh, if this node's version may be older than the
    /// listener's. An SDK that changes nodes after a notification sends that read to the new node. After
    /// an error, it keeps its version and listens again.
    pub(super) fn refuse_refresh(&self, connection: &Connection) -> Option<HandlerOutput> {
        const MESSAGE: &str = "this node may be behind the cluster; listen for the change again";
        let is_deferred = self.key.as_ref().is_ok_and(|key| connection.defers_refresh(key));
        is_deferred.then(|| empty_output(Err(GrpcError::new(FAILED, MESSAGE))))
    }

    /// Returns the version of the config that the connection's client should receive.
    pub(super) fn find(
        &self,
        node: &Node,
        connection: &Connection,
    ) -> Result<ResolvedConfig, GrpcError> {
        let key = self.key.as_ref().map_err(GrpcError::clone)?;
        let connection_labels = connection.labels();
        let tag_labels =
            self.tag.as_ref().map(|tag| ClientLabels::new(connection_labels.ip(), tag));
        let labels = tag_labels.as_ref().unwrap_or(connection_labels);
        let (resolved, _) = config::get(node, key, || labels, self.tag.is_some());
        resolved.ok_or_else(|| GrpcError::new(NOT_FOUND, "config data not exist"))
    }

    /// Returns the size of the content in the response.
    pub(super) fn content_bytes(&self, resolved: &ResolvedConfig) -> usize {
        if self.is_unmodified(resolved) { 0 } else { resolved.content_bytes() }
    }

    fn is_unmodified(&self, resolved: &ResolvedConfig) -> bool {
        self.local_md5 == Some(resolved.md5())
    }

    /// Records the read, and the version that the client holds after it.
    fn record(&self, context: RequestContext<'_>, found: Option<&ResolvedConfig>) {
        let Ok(key) = &self.key else { return };
        let connection = &**context.connection;
        let mut reader = context.server.app.config_reader(Some(read_source::identify(context)));
        match found {
            // An explicit tag can select a version that the client's listener does not receive.
            _ if self.tag.is_some() => {}
            // The first check avoids an allocation for most reads.
            Some(it) if self.content_bytes(it) > COUNTED_BYTES && is_large(&it.content()) => {
                connection.record_large_read(key, it.into(), self.listener_tag);
            }
            Some(_) | None => {
                connection.record_fetch(key, found.map(ResolvedConfig::md5));
                reader.connection = Some(&connection.history);
            }
        }
        reader.record(key, found);
    }

    /// Builds the response from `found`, the result of [`Self::find`]. Also records that the client
    /// has acted on any pending change notification for the key.
    pub(super) fn respond(
        &self,
        context: RequestContext<'_>,
        found: Result<ResolvedConfig, GrpcError>,
    ) -> HandlerOutput {
        let app = &context.server.app;
        let connection = &**context.connection;
        let was_notified = self.key.as_ref().is_ok_and(|key| connection.outbox.lock().acted(key));
        // The pending notification may be for a change made after `found` was read, so read the
        // config again.
        let found = if was_notified { self.find(&app.node, connection) } else { found };
        self.record(context, found.as_ref().ok());
        let with_tag = |body: JsonObject, tag: Option<&str>| match tag {
            Some(tag) if !connection.is_client(&TAG_IS_FLAG) => body.text("tag", tag),
            Some(_) | None => body,
        };
        let resolved = match found {
            Ok(resolved) => resolved,
            Err(rejection) => {
                let outcome = Err(rejection);
                let body = JsonObject::response(&outcome).number("lastModified", 0);
                let body = with_tag(body, self.tag.as_deref()).flag("beta", false);
                return HandlerOutput { outcome, body };
            }
        };
        let with_metadata = |body: JsonObject| {
            body.text("encryptedDataKey", &resolved.encrypted_data_key())
                .text("contentType", resolved.content_type().as_str())
                .text("md5", &resolved.md5().to_string())
                .number("lastModified", resolved.modified().0)
        };
        let is_beta = matches!(resolved.rule(), Some(GrayRule::Beta(_)));
        if self.is_unmodified(&resolved) {
            let outcome = Err(GrpcError::new(NOT_MODIFIED, "config not modified"));
            let body = with_metadata(JsonObject::response(&outcome)).flag("beta", is_beta);
            return HandlerOutput { outcome, body };
        }
        let bytes = resolved.content();
        // Nearly all content is valid UTF-8, and the strict check is much faster than the lossy
        // conversion.
        let content =
            str::from_utf8(&bytes).map_or_else(|_| String::from_utf8_lossy(&bytes), Cow::Borrowed);
        let body = with_metadata(JsonObject::response(&Ok(())).text("content", &content));
        let tag =
            if let Some(GrayRule::Tag(tag)) = resolved.rule() { Some(encoded(tag)) } else { None };
        HandlerOutput {
            outcome: Ok(()),
            body: with_tag(body, tag.as_deref()).flag("beta", is_beta),
        }
    }
}

/// Handles `ConfigPublishRequest`: publishes a config or a gray release.
pub(super) async fn publish(
    context: RequestContext<'_>,
    fields: JsonFields,
) -> Result<HandlerOutput, JsonError> {
    let RequestContext { server, connection, caller } = context;
    let bytes = fields.len();
    let sender = Arc::clone(connection);
    let author = caller.clone();
    let read = off_thread(bytes > LARGE_BYTES, move || {
        let sent_key = SentKey::read(&fields)?;
        let content = fields.text("content")?.unwrap_or_default();
        let cas = fields.text("casMd5")?.filter(|md5| !md5.trim().is_empty());
        let addition = fields.object("additionMap")?;
        // The request buffer is freed in this closure, since the content has been copied out.
        read_publish(&sender, &author, &sent_key, content, cas, addition)
    });
    let request = match read.await.map_err(|_| JsonError::Malformed)? {
        Ok(request) => request,
        Err(UnusablePublish::Malformed(error)) => return Err(error),
        Err(UnusablePublish::Rejected(rejection)) => return Ok(empty_output(Err(rejection))),
    };
    if request.expected.is_some()
        && let Err(denied) = authorize_comparison(&server.app.node, caller, &request.key)
    {
        return Ok(empty_output(Err(denied.into())));
    }
    let started = std::time::Instant::now();
    let key = GroupKey::clone(&request.key);
    let md5 = request.md5;
    let outcome = config::publish(&server.app.node, request, server.app.deadline()).await;
    server.app.metrics.record_publish(started.elapsed());
    if outcome.is_ok() {
        record_own_version(context, &key, md5);
    }
    Ok(empty_output(outcome.map(drop).map_err(|failure| {
        server.app.record_failed_write(connection.config_writer(), &key, &failure);
        to_grpc_error(&failure)
    })))
}

/// Replaces the version that a client has read with the one that it has published. A listener is left
/// alone, because it still has to receive the change.
fn record_own_version(context: RequestContext<'_>, key: &GroupKey, md5: Md5) {
    let app = &context.server.app;
    let connection = &**context.connection;
    if !connection.history.lock().has_only_read(key) {
        return;
    }
    let Some(own) = config::own_version(&app.node, key, || connection.labels(), md5) else {
        return;
    };
    let version = Some(ReadVersion::from(&own));
    app.usage.record_read(key, &read_source::identify(context), version);
    connection.history.record_config(key, |it| it.read(key, version));
}

/// The reason why a request is not a valid publish.
enum UnusablePublish {
    Malformed(JsonError),
    Rejected(GrpcError),
}

impl From<JsonError> for UnusablePublish {
    fn from(error: JsonError) -> Self {
        Self::Malformed(error)
    }
}

fn read_publish(
    connection: &Connection,
    caller: &Caller,
    sent_key: &SentKey,
    content: String,
    cas: Option<String>,
    addition: Option<JsonFields>,
) -> Result<PublishRequest, UnusablePublish> {
    // As in Nacos, a request without `additionMap` resets the config's metadata, including its
    // type. See "No additions" in docs/contributing/protocol-quirks.md.
    let can_keep = addition.is_some();
    let addition = addition.unwrap_or_default();
    let text = |name: &str| addition.text(name);
    let filled = |name| text(name).map(|it| it.filter(|it: &String| !it.trim().is_empty()));
    let tag = filled("tag")?;
    let rule = config::rule(filled("betaIps")?.as_deref(), tag.as_deref());
    if let Err(reason) = params::beta_ips(rule.as_ref()) {
        return Err(UnusablePublish::Rejected(GrpcError::new(INVALID, reason.to_string())));
    }
    let (content_type, metadata) = config::read_metadata("config_tags", text)?;
    let is_explicit =
        |it: &ContentType| *it != ContentType::Text || !connection.is_client(&ALWAYS_TEXT);
    let content_type = content_type.filter(is_explicit);
    let metadata = ConfigMetadata { keeps_type: can_keep && content_type.is_none(), ..metadata };
    let write_source =
        write_source(connection, caller, text("src_user")?, text("note")?.as_deref());
    let checked = || {
        let key = sent_key.key()?;
        params::content(&content).map_err(|reason| GrpcError::new(INVALID, reason.to_string()))?;
        if let Some(tag) = &tag {
            params::tag(tag).map_err(|reason| GrpcError::new(FAILED, reason.to_string()))?;
        }
        Ok(caller.authorize(key)?)
    };
    let key = checked().map_err(UnusablePublish::Rejected)?;
    let content = Bytes::from(content.into_bytes().into_boxed_slice());
    Ok(PublishRequest {
        content_type: content_type.unwrap_or_default(),
        lacks_type: !can_keep,
        metadata,
        expected: cas
            .map(|md5| Md5::parse(&md5).map_or(ExpectedMd5::NeverEqual, ExpectedMd5::Digest)),
        rule,
        ..PublishRequest::new(key, content, write_source)
    })
}

/// Returns the user, address and note to store with a change. The audit log shows the address, so
/// the one that the client reports is used only while access control is off. Otherwise the
/// connection's peer address is used.
pub(super) fn write_source(
    connection: &Connection,
    caller: &Caller,
    user: Option<String>,
    note: Option<&str>,
) -> WriteSource {
    let ip = if caller.is_unrestricted() {
        connection.setup().map(|setup| setup.client_ip.clone()).unwrap_or_default()
    } else {
        connection.peer.ip().to_canonical().to_string()
    };
    WriteSource { user: caller.author_name(user), ip, note: config::read_note(note) }
}

/// Handles `ConfigRemoveRequest`: deletes a config.
pub(super) async fn remove(
    context: RequestContext<'_>,
    fields: &JsonFields,
) -> Result<HandlerOutput, JsonError> {
    let RequestContext { server, connection, caller } = context;
    let sent_key = SentKey::read(fields)?;
    let tag = fields.text("tag")?.filter(|tag| !tag.trim().is_empty());
    let key = match sent_key.key().and_then(|key| Ok(caller.authorize(key)?)) {
        Ok(key) => key,
        Err(rejection) => return Ok(empty_output(Err(rejection))),
    };
    let note = fields.object("additionMap")?.unwrap_or_default().text("note")?;
    let write_source = write_source(connection, caller, None, note.as_deref());
    let node = &server.app.node;
    let deadline = server.app.deadline();
    let removed = GroupKey::clone(&key);
    let outcome = match tag {
        None => config::remove(node, key, write_source, deadline).await,
        Some(tag) => {
            config::stop_gray(node, key, config::gray_names_for(tag), write_source, deadline).await
        }
    };
    Ok(empty_output(outcome.map(drop).map_err(|failure| {
        server.app.record_failed_write(connection.config_writer(), &removed, &failure);
        let error = to_grpc_error(&failure);
        // Clear the error code, because Nacos sets none when a removal fails.
        if failure.is_blocked() { error } else { GrpcError { error: 0, ..error } }
    })))
}

fn to_grpc_error(failure: &OperationError) -> GrpcError {
    let message = match failure {
        OperationError::CasMismatch { .. } => {
            "Cas publish fail, server md5 may have changed.".to_owned()
        }
        OperationError::GrayCasMismatch | OperationError::FieldDoesNotFit { .. } => {
            failure.to_string()
        }
        OperationError::TooManyGrayReleases
        | OperationError::Invalid { .. }
        | OperationError::InvalidNote => {
            return GrpcError::new(INVALID, failure.to_string());
        }
        // SDKs treat 403 as an expired login and 5xx as a server failure.
        OperationError::Policy { .. }
        | OperationError::PolicyChanged
        | OperationError::InRollout { .. } => return GrpcError::new(CONFLICT, failure.to_string()),
        OperationError::OverCapacity { limit: what, .. } => {
            return GrpcError::new(what.code_and_message().0.into(), failure.to_string());
        }
        OperationError::FieldTooLong(text) => text.clone(),
        OperationError::Exists { .. }
        | OperationError::NotFound { .. }
        | OperationError::InUse
        | OperationError::Superseded { .. }
        | OperationError::Propose { .. }
        | OperationError::History
        | OperationError::Read(_)
        | OperationError::Work(_)
        | OperationError::BodiesInFlight
        | OperationError::ResponsesInFlight => failure.client_message().unwrap_or_default(),
    };
    GrpcError::new(
        if failure.is_over_quota() { OVER_CLUSTER_QUOTA.into() } else { FAILED },
        message,
    )
}

/// Parses a listener's MD5. Old Go clients send the MD5 of the empty string for a deleted config.
/// Content is never empty, so that means "no config".
fn parse_client_md5(md5: &str) -> ClientMd5 {
    let client_md5 = ClientMd5::parse(md5);
    if client_md5 == ClientMd5::Digest(Md5::compute(b"")) { ClientMd5::Empty } else { client_md5 }
}

/// Handles `ConfigBatchListenRequest`: adds or removes config listeners. When adding, the response
/// lists the configs whose MD5 differs from the client's.
pub(super) fn listen(
    request_context: RequestContext<'_>,
    fields: &JsonFields,
) -> Result<HandlerOutput, JsonError> {
    let RequestContext { server, connection, caller } = request_context;
    let listens = fields.flag("listen", true)?;
    let mut listeners = Vec::new();
    for context in fields.objects("configListenContexts")? {
        let sent_key = SentKey::read(&context)?;
        // An empty MD5 means "no config". A missing MD5 matches nothing, so the config is reported
        // as changed.
        let md5 = context.text("md5")?.map_or(ClientMd5::Other, |md5| parse_client_md5(&md5));
        match sent_key.key() {
            Ok(key) => listeners.push((sent_key, key, md5)),
            Err(rejection) => return Ok(empty_output(Err(rejection))),
        }
    }
    let listeners = if listens {
        match caller.authorize_readable(listeners, |(_, key, _)| key.resource_path()) {
            Ok(listeners) => listeners.into_key(),
            Err(denied) => return Ok(empty_output(Err(denied.into()))),
        }
    } else {
        listeners
    };
    let mut changed = Vec::new();
    let mut absent = Vec::new();
    let stops_at_absent = connection.is_client(&STOPS_AT_ABSENT);
    for (sent_key, key, md5) in listeners {
        if !listens {
            connection.unlisten(&key);
            continue;
        }
        let tag = sent_key.listener_tag();
        if let Err(rejection) = connection.listen(&key, md5, tag) {
            return Ok(empty_output(Err(rejection)));
        }
        server.app.usage.record_listener(&server.app.node, &key);
        // Compare the client's MD5 with the config's only after registering the listener, so that
        // no change is missed.
        let key = Allowed::unchecked(key);
        let current_md5 = config::md5_for(&server.app.node, &key, connection.labels());
        connection.history.record_config(&key, |it| it.listen(&key, md5.digest(), current_md5));
        if server.app.node.watch_index().report_or_defer(&key, md5, current_md5) {
            // The client will read the config, but may not send its new MD5 in another listen
            // request. Mark the listener as outdated, so that the client is notified even if the
            // config returns to the old MD5.
            drop(connection.listen(&key, ClientMd5::Outdated, tag));
            let object =
                JsonObject::new().text("group", &sent_key.group).text("dataId", &sent_key.data_id);
            let list =
                if stops_at_absent && current_md5.is_none() { &mut absent } else { &mut changed };
            list.push(match &sent_key.tenant {
                Some(tenant) => object.text("tenant", tenant),
                None => object,
            });
        }
    }
    changed.append(&mut absent);
    let body = JsonObject::response(&Ok(())).list("changedConfigs", changed);
    Ok(HandlerOutput { outcome: Ok(()), body })
}
