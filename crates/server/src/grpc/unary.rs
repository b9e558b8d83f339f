//! Unary requests, with checks in Nacos's order. A failure is a normal response, because Nacos
//! never uses gRPC status codes for them.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::Server;
use super::config::ConfigQuery;
use super::connection::Connection;
use super::http2::Message;
use super::outbox::topic::Module;
use super::wire::{Object, Payload, Refusal, answer, parts};
use super::{config, fuzzy, lock, naming};
use crate::access::{Action, Busy, Caller, Credentials, Need, Stance};
use crate::budget::{COUNTED_BYTES, Share};
use crate::rate::OVER_RATE;
use crate::text::fields::{Fields, Unreadable};

/// Delay of overload responses, which keeps clients from retrying in a tight loop.
const THROTTLE: Duration = Duration::from_secs(1);
const OVER_THRESHOLD: u64 = 503;

/// The supported request types. Add the types of new modules here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RequestKind {
    Health,
    ConfigQuery,
    ConfigPublish,
    ConfigRemove,
    ConfigListen,
    ConfigFuzzyWatch,
    Instance,
    Instances,
    PersistentInstance,
    Subscribe,
    ServiceQuery,
    ServiceList,
    Lock,
    NamingFuzzyWatch,
}

impl RequestKind {
    fn find(name: &str) -> Option<Self> {
        Some(match name {
            "HealthCheckRequest" => Self::Health,
            "ConfigQueryRequest" => Self::ConfigQuery,
            "ConfigPublishRequest" => Self::ConfigPublish,
            "ConfigRemoveRequest" => Self::ConfigRemove,
            "ConfigBatchListenRequest" => Self::ConfigListen,
            "ConfigFuzzyWatchRequest" => Self::ConfigFuzzyWatch,
            "InstanceRequest" => Self::Instance,
            "BatchInstanceRequest" => Self::Instances,
            "PersistentInstanceRequest" => Self::PersistentInstance,
            "SubscribeServiceRequest" => Self::Subscribe,
            "ServiceQueryRequest" => Self::ServiceQuery,
            "ServiceListRequest" => Self::ServiceList,
            "LockOperationRequest" => Self::Lock,
            "NamingFuzzyWatchRequest" => Self::NamingFuzzyWatch,
            _ => return None,
        })
    }

    /// Returns the permission that is checked before any field is read.
    const fn need(self) -> Need {
        match self {
            Self::Health => Need::Open,
            Self::ConfigQuery | Self::ConfigListen | Self::Subscribe | Self::ServiceQuery => {
                Need::Keys(Action::Read)
            }
            Self::ConfigPublish
            | Self::ConfigRemove
            | Self::Instance
            | Self::Instances
            | Self::PersistentInstance
            | Self::Lock => Need::Keys(Action::Write),
            Self::ConfigFuzzyWatch | Self::ServiceList | Self::NamingFuzzyWatch => Need::Rows,
        }
    }

    /// Returns the response type, which is also used for validation and operation errors.
    const fn response(self) -> &'static str {
        match self {
            Self::Health => "HealthCheckResponse",
            Self::ConfigQuery => "ConfigQueryResponse",
            Self::ConfigPublish => "ConfigPublishResponse",
            Self::ConfigRemove => "ConfigRemoveResponse",
            Self::ConfigListen => "ConfigChangeBatchListenResponse",
            Self::ConfigFuzzyWatch => "ConfigFuzzyWatchResponse",
            Self::Instance | Self::PersistentInstance => "InstanceResponse",
            Self::Instances => "BatchInstanceResponse",
            Self::Subscribe => "SubscribeServiceResponse",
            Self::ServiceQuery => "QueryServiceResponse",
            Self::ServiceList => "ServiceListResponse",
            Self::Lock => "LockOperationResponse",
            Self::NamingFuzzyWatch => "NamingFuzzyWatchResponse",
        }
    }
}

/// Request types that Nacos members send to each other on a separate port.
const INNER: [&str; 5] = [
    "ServerLoaderInfoRequest",
    "ServerReloadRequest",
    "MemberReportRequest",
    "DistroDataRequest",
    "ConfigChangeClusterSyncRequest",
];

/// The outcome of a handler and its response body.
#[derive(Debug)]
pub(super) struct Answered {
    pub(super) outcome: Result<(), Refusal>,
    /// The response fields so far. `success` is appended later.
    pub(super) more: Object,
}

/// The context of a request: the server, the connection and the caller.
#[derive(Clone, Copy)]
pub(super) struct Asker<'a> {
    pub(super) server: &'a Server,
    pub(super) connection: &'a Arc<Connection>,
    pub(super) caller: &'a Caller,
}

/// Authenticates the request's credentials, and records the caller on the connection.
async fn caller_of(
    server: &Server,
    connection: &Connection,
    need: Need,
    headers: &BTreeMap<String, String>,
) -> Result<Caller, Busy> {
    let access = &server.app.access;
    if need == Need::Open || access.stance() == Stance::Open {
        return Ok(Caller::anybody());
    }
    let text = |name| headers.get(name).map(|text: &String| Cow::Borrowed(text.as_str()));
    let bearer = headers.get("Authorization").and_then(|text| text.strip_prefix("Bearer "));
    let login = || (text("username"), text("password"));
    let given = Credentials::of(bearer.map(Cow::Borrowed), || text("accessToken"), login);
    let origin = connection.origin();
    let caller = match access.caller_over(&connection.last_caller, &given, origin) {
        Some(caller) => caller,
        None => Box::pin(access.caller(&given, origin)).await?,
    };
    connection.note_caller(&caller);
    Ok(caller)
}

fn over_rate(server: &Server, kind: RequestKind) -> Answered {
    server.app.metrics.over_rate.inc();
    refused(kind, Refusal::new(OVER_THRESHOLD, OVER_RATE))
}

fn refused(kind: RequestKind, refusal: Refusal) -> Answered {
    let outcome = Err(refusal);
    let more = Object::response(&outcome);
    let more = if matches!(kind, RequestKind::ConfigQuery) {
        more.number("lastModified", 0).flag("beta", false)
    } else {
        more
    };
    Answered { outcome, more }
}

/// Size above which parsing a request or building a response takes long enough (0.5 ms or more) to
/// move off the request threads.
pub(super) const LARGE_BYTES: usize = 256 * 1024;

/// Runs `read` inline, or on a blocking thread if the request is large.
pub(super) async fn off_thread<T: Send + 'static>(
    bytes: usize,
    read: impl FnOnce() -> Result<T, Unreadable> + Send + 'static,
) -> Result<T, Unreadable> {
    if bytes <= LARGE_BYTES {
        return read();
    }
    Box::pin(tokio::task::spawn_blocking(read)).await.unwrap_or(Err(Unreadable::Malformed))
}

/// Handles one unary request.
pub(super) async fn answer_to(
    server: &Server,
    connection: &Arc<Connection>,
    payload: Payload,
) -> Message {
    let (metadata, body) = parts(payload);
    let name = metadata.r#type.as_str();
    if INNER.contains(&name) {
        let message = format!(" invoke {name} from sdk is forbidden");
        return Refusal::new(502, message).error_response();
    }
    // This error makes clients try another node until this one has started.
    if !server.app.node.has_started() || server.app.access.stance() == Stance::Starting {
        let message = "Server is starting,please try later.";
        return Refusal::new(300, message).error_response();
    }
    if name == "ServerCheckRequest" {
        // One Rust SDK sends no other heartbeat.
        connection.touch();
        let object = Object::response(&Ok(()))
            .text("connectionId", &connection.id)
            .flag("supportAbilityNegotiation", true);
        return answer("ServerCheckResponse", object.flag("success", true));
    }
    let Some(kind) = RequestKind::find(name) else {
        return Refusal::new(302, "RequestHandler Not Found").error_response();
    };
    if connection.setup().is_none() && !Box::pin(connection.is_set_up_soon()).await {
        // The Python and Go SDKs treat codes 300 to 399 as healthy. A repeated health check means
        // that the client missed its disconnect because the node restarted too quickly, so return
        // 500.
        let is_unaware = matches!(kind, RequestKind::Health) && connection.was_asked_unregistered();
        let code = if is_unaware { 500 } else { 301 };
        return Refusal::new(code, "Connection is unregistered.").error_response();
    }
    let (rates, is_counted) = (&server.app.rates, kind.need() != Need::Open);
    if is_counted && !rates.admits_address(connection.peer.ip()) {
        return written(server, kind, Ok(over_rate(server, kind)), Share::default()).await;
    }
    let caller = match caller_of(server, connection, kind.need(), &metadata.headers).await {
        Ok(caller) => caller,
        Err(Busy) => return Refusal::new(503, Busy.to_string()).error_response(),
    };
    let caller = match caller.admitted(kind.need()) {
        Ok(caller) => {
            if is_counted {
                connection.note_let();
            }
            caller
        }
        Err(denied) => {
            return written(server, kind, Ok(refused(kind, denied.into())), Share::default()).await;
        }
    };
    if is_counted && !rates.admits_user(&caller) {
        return written(server, kind, Ok(over_rate(server, kind)), Share::default()).await;
    }
    let asker = Asker { server, connection, caller: &caller };
    match off_thread(body.len(), move || Fields::parse(&body)).await {
        Ok(fields) => {
            connection.touch();
            handle(asker, kind, fields).await
        }
        Err(why) => written(server, kind, Err(why), Share::default()).await,
    }
}

/// Responds with a large config. Each reader has its own copy in memory until it is sent, so
/// readers wait when the budget is exhausted. The config is read again after the wait.
async fn answer_large(asker: Asker<'_>, query: ConfigQuery, bytes: usize) -> Message {
    let Asker { server, connection, caller: _ } = asker;
    let Some(share) = server.app.answers.wait(bytes, server.app.deadline()).await else {
        return crowded();
    };
    let (node, connection) = (server.app.node.clone(), Arc::clone(connection));
    let answer = move || Ok(query.answer(&node, &connection, query.find(&node, &connection)));
    written(server, RequestKind::ConfigQuery, off_thread(bytes, answer).await, share).await
}

fn crowded() -> Message {
    Refusal::new(503, "too many large responses in flight, try again later").error_response()
}

/// Encodes a handler's result. `share` is the memory already reserved for the response.
async fn written(
    server: &Server,
    kind: RequestKind,
    read: Result<Answered, Unreadable>,
    mut share: Share,
) -> Message {
    match read {
        // Where Nacos throws an exception, it sends a generic `ErrorResponse`.
        Ok(Answered { outcome: Err(refusal), .. }) if refusal.result != 500 => {
            refusal.error_response()
        }
        Ok(Answered { outcome, more }) => {
            if outcome.as_ref().is_err_and(|refusal| refusal.error == OVER_THRESHOLD) {
                tokio::time::sleep(THROTTLE).await;
            }
            let (is_success, bytes) = (outcome.is_ok(), more.own_bytes());
            let is_counted = bytes <= COUNTED_BYTES || !share.is_empty();
            if !is_counted && !server.app.answers.take(&mut share, bytes) {
                return crowded();
            }
            let message = answer(kind.response(), more.flag("success", is_success));
            if share.is_empty() {
                return message;
            }
            share.kept_by(message.whole()).into()
        }
        Err(Unreadable::Malformed) => {
            let message = "errCode: 101, errMsg: Nacos deserialize failed.  ";
            Refusal::new(502, message).error_response()
        }
        Err(Unreadable::Null) => Refusal::new(502, "Invalid request").error_response(),
    }
}

async fn handle(asker: Asker<'_>, kind: RequestKind, fields: Fields) -> Message {
    let Asker { server, connection, caller } = asker;
    // Box the handlers that wait, so that the future stays small for the majority that do not.
    let answered = match kind {
        RequestKind::Health => Ok(Answered { outcome: Ok(()), more: Object::response(&Ok(())) }),
        RequestKind::ConfigQuery => match ConfigQuery::read(caller, &fields) {
            Ok(query) => {
                let found = query.find(&server.app.node, connection);
                let bytes = found.as_ref().map_or(0, |seen| query.content_bytes(seen));
                if bytes > COUNTED_BYTES {
                    drop(found);
                    return Box::pin(answer_large(asker, query, bytes)).await;
                }
                Ok(query.answer(&server.app.node, connection, found))
            }
            Err(why) => Err(why),
        },
        RequestKind::ConfigPublish => Box::pin(config::publish(asker, fields)).await,
        RequestKind::ConfigRemove => Box::pin(config::remove(asker, &fields)).await,
        RequestKind::ConfigListen => config::listen(asker, &fields),
        RequestKind::ConfigFuzzyWatch => {
            Box::pin(fuzzy::watch(asker, Module::Config, &fields)).await
        }
        RequestKind::NamingFuzzyWatch => {
            Box::pin(fuzzy::watch(asker, Module::Naming, &fields)).await
        }
        RequestKind::Instance => Box::pin(naming::one(asker, &fields)).await,
        RequestKind::Instances => Box::pin(naming::many(asker, &fields)).await,
        RequestKind::PersistentInstance => Box::pin(naming::persistent(asker, &fields)).await,
        RequestKind::Subscribe => Box::pin(naming::subscribe(asker, &fields)).await,
        RequestKind::ServiceQuery => Box::pin(naming::query(asker, &fields)).await,
        RequestKind::ServiceList => Box::pin(naming::list(asker, &fields)).await,
        RequestKind::Lock => Box::pin(lock::operate(asker, &fields)).await,
    };
    written(server, kind, answered, Share::default()).await
}
