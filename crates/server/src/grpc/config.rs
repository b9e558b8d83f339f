//! Config requests over gRPC. Each handler parses the fields, calls the domain operation shared by
//! all protocols, and renders the response.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use quorate_core::command::{Describe, ExpectedMd5, Writer};
use quorate_core::content::{ContentType, Md5};
use quorate_core::key::GroupKey;
use quorate_core::kind::gray::{Labels, Rule};
use quorate_core::store::Seen;
use quorate_core::subscribe::Subscriber as _;
use quorate_core::watch::ClientMd5;
use quorate_raft::node::Node;

use super::connection::Connection;
use super::outbox::{TENANT_ABSENT, TENANT_NAMED};
use super::unary::{Answered, Asker, off_thread};
use super::wire::{Object, Refusal};
use crate::access::{Allowed, Caller, Read, Resource as _};
use crate::failure::Failure;
use crate::operations::config::{self, PublishRequest};
use crate::parameters;
use crate::text::fields::{Fields, Unreadable};
use crate::text::pairs::encoded;

const NOT_FOUND: u64 = 300;
const NOT_MODIFIED: u64 = 304;
const INVALID: u64 = 400;
const FAILED: u64 = 500;

/// Clients that expect `tag` to be a boolean, and fail to parse a response that has the tag's name.
const TAG_IS_FLAG: [&str; 2] = ["Nacos-Go-Client", "Nacos-Python-Client"];
/// Clients that send the type `text` when the application sets none.
const ALWAYS_TEXT: [&str; 1] = ["Nacos-Java-Client"];
/// Clients that fail to read a missing config, and then skip the remaining changed configs in the
/// list.
const STOPS_AT_ABSENT: [&str; 1] = ["Nacos-Hyperf-Client"];

/// A config key as the client sent it.
struct SentKey {
    data_id: String,
    group: String,
    /// Kept unchanged, because clients identify their keys by this exact value.
    tenant: Option<String>,
}

impl SentKey {
    fn read(fields: &Fields) -> Result<Self, Unreadable> {
        Ok(Self {
            data_id: fields.text("dataId")?.unwrap_or_default(),
            group: fields.text("group")?.unwrap_or_default(),
            tenant: fields.text("tenant")?,
        })
    }

    /// Runs the parameter check and returns the key.
    fn key(&self) -> Result<GroupKey, Refusal> {
        let tenant = self.tenant.as_deref().unwrap_or_default();
        parameters::parts(tenant, &self.data_id, &self.group)
            .map_err(|why| Refusal::new(INVALID, format!("Param check invalid:{why}")))?;
        parameters::key(tenant, &self.data_id, &self.group)
            .map_err(|why| Refusal::new(INVALID, why))
    }
}

fn plain(outcome: Result<(), Refusal>) -> Answered {
    let more = Object::response(&outcome);
    Answered { outcome, more }
}

/// A parsed and authorized `ConfigQueryRequest`.
pub(super) struct ConfigQuery {
    key: Result<Allowed<Read, GroupKey>, Refusal>,
    tag: Option<String>,
    /// The MD5 of the client's copy, sent since Nacos 3.3. If it matches, the response omits the
    /// content.
    local_md5: Option<Md5>,
}

impl ConfigQuery {
    pub(super) fn read(caller: &Caller, fields: &Fields) -> Result<Self, Unreadable> {
        let named = SentKey::read(fields)?;
        let tag = fields.text("tag")?.filter(|tag| !tag.trim().is_empty());
        let key = named.key().and_then(|key| Ok(caller.may(key)?));
        let local_md5 = fields.text("localMd5")?.and_then(|md5| Md5::parse(&md5));
        Ok(Self { key, tag, local_md5 })
    }

    /// Returns the version of the config that the connection's client should receive.
    pub(super) fn find(&self, node: &Node, connection: &Connection) -> Result<Seen, Refusal> {
        let key = self.key.as_ref().map_err(Refusal::clone)?;
        let carried = connection.labels();
        let asked = self.tag.as_ref().map(|tag| Labels::new(carried.ip(), tag));
        let labels = asked.as_ref().unwrap_or(carried);
        let (seen, _) = config::get(node, key, || labels, self.tag.is_some());
        seen.ok_or_else(|| Refusal::new(NOT_FOUND, "config data not exist"))
    }

    /// Returns the size of the content in the response.
    pub(super) fn content_bytes(&self, seen: &Seen) -> usize {
        if self.is_had(seen) { 0 } else { seen.content_bytes() }
    }

    fn is_had(&self, seen: &Seen) -> bool {
        self.local_md5 == Some(seen.md5())
    }

    /// Builds the response, and marks any pending notification for the key as acted on.
    pub(super) fn answer(
        &self,
        node: &Node,
        connection: &Connection,
        found: Result<Seen, Refusal>,
    ) -> Answered {
        let was_told = self.key.as_ref().is_ok_and(|key| connection.outbox.lock().acted(key));
        // The notification may be for a change made after the first read, so read again.
        let found = if was_told { self.find(node, connection) } else { found };
        let with_tag = |more: Object, tag: Option<&str>| match tag {
            Some(tag) if !connection.is_of(&TAG_IS_FLAG) => more.text("tag", tag),
            Some(_) | None => more,
        };
        let seen = match found {
            Ok(seen) => seen,
            Err(refusal) => {
                let outcome = Err(refusal);
                let more = Object::response(&outcome).number("lastModified", 0);
                let more = with_tag(more, self.tag.as_deref()).flag("beta", false);
                return Answered { outcome, more };
            }
        };
        let described = |more: Object| {
            more.text("encryptedDataKey", &seen.encrypted_data_key())
                .text("contentType", seen.content_type().as_str())
                .text("md5", &seen.md5().to_string())
                .number("lastModified", seen.modified().0)
        };
        let is_beta = matches!(seen.rule(), Some(Rule::Beta(_)));
        if self.is_had(&seen) {
            let outcome = Err(Refusal::new(NOT_MODIFIED, "config not modified"));
            let more = described(Object::response(&outcome)).flag("beta", is_beta);
            return Answered { outcome, more };
        }
        let bytes = seen.content();
        // Nearly all content is valid UTF-8, and the strict check is much faster than the lossy
        // conversion.
        let content =
            str::from_utf8(&bytes).map_or_else(|_| String::from_utf8_lossy(&bytes), Cow::Borrowed);
        let more = described(Object::response(&Ok(())).text("content", &content));
        let tag = if let Some(Rule::Tag(tag)) = seen.rule() { Some(encoded(tag)) } else { None };
        Answered { outcome: Ok(()), more: with_tag(more, tag.as_deref()).flag("beta", is_beta) }
    }
}

/// `ConfigPublishRequest`
pub(super) async fn publish(asker: Asker<'_>, fields: Fields) -> Result<Answered, Unreadable> {
    let Asker { server, connection, caller } = asker;
    let (bytes, connection, caller) = (fields.len(), Arc::clone(connection), caller.clone());
    let read = off_thread(bytes, move || {
        let named = SentKey::read(&fields)?;
        let content = fields.text("content")?.unwrap_or_default();
        let cas = fields.text("casMd5")?.filter(|md5| !md5.trim().is_empty());
        let addition = fields.object("additionMap")?;
        // The request buffer is freed in this closure, since the content has been copied out.
        read_publish((&connection, &caller), &named, content, cas, addition)
    });
    let request = match read.await? {
        Ok(request) => request,
        Err(refusal) => return Ok(plain(Err(refusal))),
    };
    let begun = std::time::Instant::now();
    let outcome = config::publish(&server.app.node, request, server.app.deadline()).await;
    server.app.metrics.published(begun.elapsed());
    Ok(plain(outcome.map(drop).map_err(|failure| refused(&failure))))
}

fn read_publish(
    (connection, caller): (&Connection, &Caller),
    named: &SentKey,
    content: String,
    cas: Option<String>,
    addition: Option<Fields>,
) -> Result<Result<PublishRequest, Refusal>, Unreadable> {
    // Quirk "no additions": a request without `additionMap` resets the config's metadata.
    let can_keep = addition.is_some();
    let addition = addition.unwrap_or_default();
    let text = |name: &str| addition.text(name);
    let filled = |name| text(name).map(|it| it.filter(|it: &String| !it.trim().is_empty()));
    let tag = filled("tag")?;
    let rule = config::rule(filled("betaIps")?.as_deref(), tag.as_deref());
    let (content_type, describe) = config::read_described("config_tags", text)?;
    let is_said = |it: &ContentType| *it != ContentType::Text || !connection.is_of(&ALWAYS_TEXT);
    let content_type = content_type.filter(is_said);
    let describe = Describe { keeps_type: can_keep && content_type.is_none(), ..describe };
    let writer = writer(connection, caller, text("src_user")?);
    let checked = || {
        let key = named.key()?;
        parameters::content(&content).map_err(|why| Refusal::new(INVALID, why))?;
        if let Some(tag) = &tag {
            parameters::tag(tag).map_err(|why| Refusal::new(FAILED, why))?;
        }
        Ok(caller.may(key)?)
    };
    let key = match checked() {
        Ok(key) => key,
        Err(refusal) => return Ok(Err(refusal)),
    };
    let content = Bytes::from(content.into_bytes().into_boxed_slice());
    Ok(Ok(PublishRequest {
        content_type: content_type.unwrap_or_default(),
        describe,
        expected: cas
            .map(|md5| Md5::parse(&md5).map_or(ExpectedMd5::NeverEqual, ExpectedMd5::Digest)),
        rule,
        ..PublishRequest::new(key, content, writer)
    }))
}

/// Returns the author of a change. The audit log shows it, so the reported address is used only with access
/// control off.
fn writer(connection: &Connection, caller: &Caller, user: Option<String>) -> Writer {
    let ip = if caller.is_anybody() {
        connection.setup().map(|setup| setup.client_ip.clone()).unwrap_or_default()
    } else {
        connection.peer.ip().to_canonical().to_string()
    };
    Writer { user: caller.writes_as(user), ip }
}

/// `ConfigRemoveRequest`
pub(super) async fn remove(asker: Asker<'_>, fields: &Fields) -> Result<Answered, Unreadable> {
    let Asker { server, connection, caller } = asker;
    let named = SentKey::read(fields)?;
    let tag = fields.text("tag")?.filter(|tag| !tag.trim().is_empty());
    let key = match named.key().and_then(|key| Ok(caller.may(key)?)) {
        Ok(key) => key,
        Err(refusal) => return Ok(plain(Err(refusal))),
    };
    let writer = writer(connection, caller, None);
    let (node, deadline) = (&server.app.node, server.app.deadline());
    let outcome = match tag {
        None => config::remove(node, key, writer, deadline).await,
        Some(tag) => {
            config::end_release(node, key, config::releases_of(tag), writer, deadline).await
        }
    };
    // Nacos sets no error code when a remove fails.
    Ok(plain(outcome.map(drop).map_err(|failure| Refusal { error: 0, ..refused(&failure) })))
}

fn refused(failure: &Failure) -> Refusal {
    let message = match failure {
        Failure::CasMismatch { .. } => "Cas publish fail, server md5 may have changed.".to_owned(),
        Failure::ReleaseCasMismatch => failure.to_string(),
        Failure::TooManyReleases | Failure::Invalid { .. } => {
            return Refusal::new(INVALID, failure.to_string());
        }
        Failure::OverCapacity { what, .. } => {
            return Refusal::new(what.row().0.into(), failure.to_string());
        }
        Failure::FieldTooLong(text) => text.clone(),
        Failure::FieldDoesNotFit => "a config metadata field exceeds its maximum length".to_owned(),
        Failure::Exists { .. }
        | Failure::Absent { .. }
        | Failure::InUse
        | Failure::FeatureLevel { .. }
        | Failure::Superseded { .. }
        | Failure::Propose { .. }
        | Failure::History
        | Failure::Read(_)
        | Failure::BodiesInFlight
        | Failure::AnswersInFlight => failure.text().unwrap_or_default(),
    };
    Refusal::new(FAILED, message)
}

/// Parses a listener's MD5. Old Go clients send the MD5 of the empty string for a deleted config.
/// Content is never empty, so that means "no config".
fn claimed(md5: &str) -> ClientMd5 {
    let claim = ClientMd5::parse(md5);
    if claim == ClientMd5::Digest(Md5::of(b"")) { ClientMd5::Empty } else { claim }
}

/// `ConfigBatchListenRequest`
pub(super) fn listen(asker: Asker<'_>, fields: &Fields) -> Result<Answered, Unreadable> {
    let Asker { server, connection, caller } = asker;
    let listens = fields.flag("listen", true)?;
    let mut claims = Vec::new();
    for context in fields.objects("configListenContexts")? {
        let named = SentKey::read(&context)?;
        // A missing MD5 differs from an empty one: it matches no state of the config.
        let md5 = context.text("md5")?.map_or(ClientMd5::Other, |md5| claimed(&md5));
        match named.key() {
            Ok(key) => claims.push((named, key, md5)),
            Err(refusal) => return Ok(plain(Err(refusal))),
        }
    }
    let claims = if listens {
        match caller.may_some(claims, |(_, key, _)| key.place()) {
            Ok(claims) => claims.into_key(),
            Err(denied) => return Ok(plain(Err(denied.into()))),
        }
    } else {
        claims
    };
    let (mut changed, mut absent) = (Vec::new(), Vec::new());
    let stops_at_absent = connection.is_of(&STOPS_AT_ABSENT);
    for (named, key, md5) in claims {
        if !listens {
            connection.unlisten(&key);
            continue;
        }
        let tenant = named.tenant.as_deref().unwrap_or_default();
        let tag = if tenant.trim().is_empty() { TENANT_ABSENT } else { TENANT_NAMED };
        if !connection.listen(&key, md5, tag) {
            let message = "too many listened configs on this connection or node";
            return Ok(plain(Err(Refusal::new(503, message))));
        }
        // Compare after registering the listener, so that no change is missed.
        let key = Allowed::by_server(key);
        let here = config::md5_for(&server.app.node, &key, connection.labels());
        if !md5.matches(here) {
            // The client will read the config but may not listen again. Mark it outdated, so that a
            // return to its old MD5 is also a change.
            connection.listen(&key, ClientMd5::Outdated, tag);
            let object = Object::new().text("group", &named.group).text("dataId", &named.data_id);
            let list = if stops_at_absent && here.is_none() { &mut absent } else { &mut changed };
            list.push(match &named.tenant {
                Some(tenant) => object.text("tenant", tenant),
                None => object,
            });
        }
    }
    changed.append(&mut absent);
    let more = Object::response(&Ok(())).list("changedConfigs", changed);
    Ok(Answered { outcome: Ok(()), more })
}
