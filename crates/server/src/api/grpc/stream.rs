//! The bidirectional stream of a connection, which receives the setup and acknowledgments and sends
//! pushes. One future does both, so a connection needs no extra task.

use std::collections::VecDeque;
use std::sync::{Arc, Once};
use std::task::{Context, Poll};

use bytes::Bytes;
use quorate_core::model::gray::ClientLabels;
use quorate_core::naming::ServiceKey;
use tokio::time::Instant;

use super::ai_support::ability_table;
use super::connection::{Connection, Setup};
use super::connection_services::ConnectionServices;
use super::http2::Message;
use super::outbox::PushSource;
use super::outbox::topic::Topic;
use super::payload::{JsonObject, Payload, parts, push, truncate};
use super::push_scheduler::PushTurn;
use super::status::{GrpcCode, Status};
use super::{Server, fuzzy_watch};
use crate::codec::lenient_json::{JsonError, JsonFields};
use crate::domain::discovery::service_info::ListFormat;

/// The server side of a bidirectional stream.
pub(super) struct PushStream {
    server: Server,
    connection: Arc<Connection>,
    number: u32,
    /// Pushes that must go out on this particular stream, such as the setup acknowledgment. They
    /// bypass the connection's outbox.
    own: VecDeque<Message>,
    pub(super) turn: PushTurn,
    has_ended: bool,
    /// Whether this stream is in the server's `extra_streams`.
    is_extra: bool,
}

impl PushStream {
    pub(super) fn new(server: Server, connection: Arc<Connection>) -> Self {
        let number = connection.open_stream();
        let has_ended = connection.is_closing();
        Self {
            server,
            connection,
            number,
            own: VecDeque::new(),
            turn: PushTurn::default(),
            has_ended,
            is_extra: false,
        }
    }

    /// Ends the stream. Call it when the client has finished sending or the connection is closing.
    pub(super) const fn end(&mut self) {
        self.has_ended = true;
    }

    /// Returns the gRPC status that ends the stream. A Python SDK whose connection is closing gets
    /// an error, because it switches servers only after one.
    pub(super) fn final_status(&self) -> Result<(), Status> {
        if self.connection.is_closing() && self.connection.is_client(&["Nacos-Python-Client"]) {
            return Err(Status::new(GrpcCode::Unavailable, "the server is closing the connection"));
        }
        Ok(())
    }

    /// Handles a message from the client.
    pub(super) fn received(&mut self, payload: Payload) {
        if self.has_ended {
            return;
        }
        let (metadata, body) = parts(payload);
        if metadata.r#type == "ConnectionSetupRequest" {
            // Like Nacos, ignore a malformed setup.
            if let Ok(setup) = read_setup(&body, metadata.client_ip) {
                self.set_up(setup);
            }
        } else if metadata.r#type.ends_with("Response") {
            self.connection.touch();
            self.acknowledged(&metadata.r#type, &body);
        }
    }

    /// Polls for the next push. Returns `None` when the stream has ended.
    pub(super) fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Message>> {
        if self.has_ended {
            return Poll::Ready(None);
        }
        if let Some(message) = self.own.pop_front() {
            return Poll::Ready(Some(message));
        }
        if self.connection.setup().is_none() || !self.connection.claim_pushes(self.number) {
            return Poll::Pending;
        }
        self.clear_extra();
        let mut outbox = self.connection.outbox.lock();
        let source = PushLookup { server: &self.server, connection: &self.connection };
        let now = Instant::now();
        let server = &self.server;
        let mut next = outbox.next(now, server.ip(), &source, || server.push_id());
        if next.is_none()
            && let Some(bytes) = outbox.large_list_bytes()
            && self.turn.try_use(&server.push_scheduler, bytes, context)
        {
            next = outbox.next_large_list(now, server.ip(), &source, server.push_id());
        }
        match next {
            Some(message) => {
                drop(outbox);
                self.server.count_sent();
                Poll::Ready(Some(message))
            }
            None => {
                outbox.wait(context.waker());
                Poll::Pending
            }
        }
    }

    fn set_up(&mut self, SetupRequest { setup, negotiates }: SetupRequest) {
        if !self.server.app.node.has_started() || !self.server.admit(&self.connection, setup) {
            // Reject the setup as Nacos does, by closing without a message. The client then tries
            // another server.
            self.has_ended = true;
            self.connection.close();
            return;
        }
        // A client may replace its stream, but never keeps two.
        if !self.connection.claim_pushes(self.number) {
            self.is_extra = true;
            self.server.extra_streams.insert(&self.connection, self.number);
            static WARNED: Once = Once::new();
            WARNED.call_once(|| {
                tracing::warn!(
                    connection = %self.connection.id,
                    "several clients share one gRPC connection and will lose updates and instances; \
                     make the proxy or service mesh forward the gRPC port as TCP"
                );
            });
        }
        // Queue at most one `SetupAckRequest`, so that repeated setups cannot grow the queue.
        if negotiates && self.own.is_empty() {
            let abilities = ability_table(&self.server.app.ai_settings);
            let object = JsonObject::request(None).raw("abilityTable", abilities);
            let object = object.text("module", "internal");
            self.own.push_back(push("SetupAckRequest", self.server.ip(), object));
        }
    }

    /// Records that this stream no longer waits for another one to close.
    fn clear_extra(&mut self) {
        if std::mem::take(&mut self.is_extra) {
            self.server.extra_streams.remove(&self.connection, self.number);
        }
    }

    fn acknowledged(&self, kind: &str, body: &Bytes) {
        let Ok(fields) = JsonFields::parse(body) else { return };
        let text = |name| fields.borrowed(name).ok().flatten();
        let mut outbox = self.connection.outbox.lock();
        let sent_id = text("requestId").filter(|id| !id.is_empty());
        let id = sent_id.map_or_else(|| outbox.oldest_in_flight(kind), |id| id.parse().ok());
        let Some(id) = id else { return };
        if outbox.complete_request(id, body) {
            return;
        }
        let is_success = text("resultCode").is_none_or(|code| code == "200");
        outbox.acknowledged(id, is_success, Instant::now());
        drop(outbox);
        self.server.count_acknowledged(is_success);
    }
}

/// Maximum size of a setup request in bytes. Its data is kept for the life of the connection.
const MAX_SETUP: usize = 16 * 1024;

/// A parsed `ConnectionSetupRequest`, the first message of a client on its bidirectional stream.
struct SetupRequest {
    setup: Setup,
    /// Whether the client sent an `abilityTable`, and so expects the server's in a
    /// `SetupAckRequest`.
    negotiates: bool,
}

fn read_setup(body: &Bytes, client_ip: String) -> Result<SetupRequest, JsonError> {
    if body.len() + client_ip.len() > MAX_SETUP {
        return Err(JsonError::Malformed);
    }
    let fields = JsonFields::parse(body)?;
    let version = truncate(fields.text("clientVersion")?.unwrap_or_default());
    let namespace = fields.text("tenant")?.unwrap_or_default();
    let labels: Vec<(String, String)> =
        fields.object("labels")?.unwrap_or_default().texts().collect();
    let tag = label(&labels, "app_Vipserver-Tag");
    let app = label(&labels, "AppName");
    let gray = ClientLabels::new(&client_ip, tag).with_app(app).with_connection(&version, &labels);
    // Most SDKs send `unknown` if the application sets no name.
    let version_and_app = Some(app).filter(|app| !["", "unknown"].contains(app));
    let version_and_app = version_and_app.map(|app| truncate(format!("{version} {app}")).into());
    let negotiates = fields.object("abilityTable")?.is_some();
    let client_ip = truncate(client_ip);
    let setup = Setup { client_ip, version, version_and_app, namespace, labels, gray };
    Ok(SetupRequest { setup, negotiates })
}

fn label<'a>(labels: &'a [(String, String)], name: &str) -> &'a str {
    labels.iter().find(|(known, _)| known == name).map_or("", |(_, value)| value)
}

/// Looks up the content of pushes.
struct PushLookup<'a> {
    server: &'a Server,
    connection: &'a Connection,
}

impl PushSource for PushLookup<'_> {
    fn exists(&self, topic: &Topic) -> bool {
        fuzzy_watch::exists(&self.server.app.node, topic)
    }

    fn may_be_behind(&self) -> bool {
        self.server.app.node.watch_index().may_be_behind()
    }

    fn info(&self, service: &ServiceKey) -> Option<Bytes> {
        let lookup =
            |services: &mut ConnectionServices| services.subscription_filter(service).cloned();
        let filter = self.connection.with_services(lookup)??;
        let service = self.connection.caller().authorize(service.clone()).ok()?;
        let naming = &self.server.app.naming;
        naming.admits_push().then(|| naming.info_for_push(&service, ListFormat::Grpc, &filter))
    }
}

impl Drop for PushStream {
    fn drop(&mut self) {
        self.clear_extra();
        self.connection.close_stream(self.number);
    }
}
