//! Authenticates, authorizes and dispatches unary gRPC requests, with the checks in Nacos's order.
//! As in Nacos, a failure is a normal response with an error code, not a gRPC status.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::time::sleep;

use super::ai::AiRequestKind;
use super::config::{self, ConfigQuery};
use super::connection::Connection;
use super::handler_context::{HandlerOutput, RequestContext};
use super::http2::Message;
use super::message_reader::NOTIFY;
use super::outbox::topic::Module;
use super::overload::{OVER_THRESHOLD, RejectionFormat, THROTTLE, is_temporary, naming_rejection};
use super::payload::{GrpcError, JsonObject, Payload, encode_response, parts};
use super::{Server, ai_support, fuzzy_watch, lock, naming, requested_keys};
use crate::api::client_connections;
use crate::api::rate_limit::{ADDRESS_LIMIT, USER_LIMIT, rate_limit_message};
use crate::auth::{Action, AuthState, AuthUnavailable, Caller, Credentials, RequiredAccess};
use crate::codec::json_size::escaped_bytes;
use crate::codec::lenient_json::{JsonError, JsonFields};
use crate::domain::clients::model::report::ChannelKind;
use crate::platform::blocking::{LARGE_BYTES, off_thread};
use crate::platform::memory_budget::{BudgetPermit, COUNTED_BYTES};

/// The supported unary request types.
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
    Ai(AiRequestKind),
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
            _ => Self::Ai(AiRequestKind::find(name)?),
        })
    }

    /// Returns the permission that is checked before any field is read.
    const fn required_access(self) -> RequiredAccess {
        match self {
            Self::Health => RequiredAccess::Public,
            Self::Ai(kind) => kind.required_access(),
            Self::ConfigQuery | Self::ConfigListen | Self::Subscribe | Self::ServiceQuery => {
                RequiredAccess::Keys(Action::Read)
            }
            Self::ConfigPublish
            | Self::ConfigRemove
            | Self::Instance
            | Self::Instances
            | Self::PersistentInstance
            | Self::Lock => RequiredAccess::Keys(Action::Write),
            Self::ConfigFuzzyWatch | Self::ServiceList | Self::NamingFuzzyWatch => {
                RequiredAccess::List
            }
        }
    }

    /// Returns the format of a temporary rejection.
    const fn rejection_format(self) -> RejectionFormat {
        match self {
            Self::Instance
            | Self::Instances
            | Self::PersistentInstance
            | Self::Subscribe
            | Self::ServiceQuery
            | Self::ServiceList
            | Self::NamingFuzzyWatch => naming_rejection(),
            // Up to 2.2.3, the Go SDK takes any failed `ConfigQueryResponse` for empty content.
            Self::ConfigQuery => RejectionFormat::Generic,
            Self::Health
            | Self::ConfigPublish
            | Self::ConfigRemove
            | Self::ConfigListen
            | Self::ConfigFuzzyWatch
            | Self::Lock
            | Self::Ai(_) => RejectionFormat::Typed,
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
            Self::Ai(kind) => kind.response(),
        }
    }
}

/// Request types that Nacos servers send to each other on a separate port. They are rejected here.
const CLUSTER_INTERNAL: [&str; 5] = [
    "ServerLoaderInfoRequest",
    "ServerReloadRequest",
    "MemberReportRequest",
    "DistroDataRequest",
    "ConfigChangeClusterSyncRequest",
];

/// Authenticates the request's credentials, and records the caller on the connection.
async fn authenticate(
    server: &Server,
    connection: &Connection,
    required: RequiredAccess,
    headers: &BTreeMap<String, String>,
) -> Result<Caller, AuthUnavailable> {
    let access = &server.app.auth;
    if required == RequiredAccess::Public || access.auth_state() == AuthState::Off {
        return Ok(Caller::unrestricted());
    }
    let text = |name| headers.get(name).map(|text: &String| Cow::Borrowed(text.as_str()));
    let bearer = headers.get("Authorization").and_then(|text| text.strip_prefix("Bearer "));
    let login = || (text("username"), text("password"));
    let credentials = Credentials::select(bearer.map(Cow::Borrowed), || text("accessToken"), login);
    let origin = connection.origin();
    let caller =
        match access.authenticate_on_connection(&connection.last_caller, &credentials, origin) {
            Some(caller) => caller,
            None => Box::pin(access.authenticate(&credentials, origin)).await?,
        };
    connection.record_caller(&caller);
    Ok(caller)
}

fn rate_limited(
    server: &Server,
    connection: &Connection,
    kind: RequestKind,
    setting: &'static str,
) -> HandlerOutput {
    server.app.client_activity.record_rate_limit(
        connection.identity(),
        ChannelKind::GrpcRequests,
        setting,
    );
    server.app.metrics.rate_limited.inc();
    error_output(kind, GrpcError::new(OVER_THRESHOLD, rate_limit_message(setting)))
}

fn error_output(kind: RequestKind, rejection: GrpcError) -> HandlerOutput {
    let outcome = Err(rejection);
    let body = JsonObject::response(&outcome);
    let body = if matches!(kind, RequestKind::ConfigQuery) {
        body.number("lastModified", 0).flag("beta", false)
    } else {
        body
    };
    HandlerOutput { outcome, body }
}

/// Handles one unary request.
pub(super) async fn handle_unary(
    server: &Server,
    connection: &Arc<Connection>,
    payload: Payload,
) -> Message {
    let (metadata, body) = parts(payload);
    let name = metadata.r#type.as_str();
    if CLUSTER_INTERNAL.contains(&name) {
        let message = format!(" invoke {name} from sdk is forbidden");
        return GrpcError::new(502, message).error_response();
    }
    // Error code 300 makes clients try another node until this one has started.
    if !server.app.node.has_started() || server.app.auth.auth_state() == AuthState::Pending {
        let message = "Server is starting,please try later.";
        return GrpcError::new(300, message).error_response();
    }
    if name == "ServerCheckRequest" {
        // Count this request as activity, because one Rust SDK uses it as its only heartbeat.
        connection.record_request();
        let object = JsonObject::response(&Ok(()))
            .text("connectionId", &connection.id)
            .flag("supportAbilityNegotiation", true);
        return encode_response("ServerCheckResponse", object.flag("success", true));
    }
    let Some(kind) = RequestKind::find(name) else {
        return ai_support::unsupported_response(name)
            .unwrap_or_else(|| GrpcError::new(302, "RequestHandler Not Found").error_response());
    };
    if connection.setup().is_none() && !Box::pin(connection.wait_for_setup()).await {
        // The normal error code for a connection without a setup is 301, but the Python and Go SDKs
        // treat codes 300 to 399 as healthy. A second health check without a setup means that the
        // node restarted too quickly for the client to notice the disconnect. Return 500 in that
        // case, so that the client reconnects.
        let is_unaware =
            matches!(kind, RequestKind::Health) && connection.record_early_health_check();
        let code = if is_unaware { 500 } else { 301 };
        return GrpcError::new(code, "Connection is unregistered.").error_response();
    }
    let reject = |output| serialize_response(server, kind, Ok(output), BudgetPermit::default());
    if kind.required_access().is_ai() && !server.app.ai_settings.is_enabled {
        return reject(error_output(kind, ai_support::disabled())).await;
    }
    let rates = &server.app.rate_limiter;
    let is_counted = kind.required_access() != RequiredAccess::Public;
    if is_counted && !rates.allows_address(connection.peer.ip()) {
        return reject(rate_limited(server, connection, kind, ADDRESS_LIMIT)).await;
    }
    connection.record_application(&metadata.headers);
    let caller =
        match authenticate(server, connection, kind.required_access(), &metadata.headers).await {
            Ok(caller) => caller,
            Err(AuthUnavailable) => {
                return GrpcError::new(503, AuthUnavailable.to_string()).error_response();
            }
        };
    if caller.is_denied_all_keys(kind.required_access()) {
        let denied = caller.deny_all_keys(kind.required_access(), &requested_keys::find(&body));
        return reject(error_output(kind, denied.into())).await;
    }
    let caller = match caller.authorize_route(kind.required_access()) {
        Ok(caller) => caller,
        Err(denied) => {
            return reject(error_output(kind, denied.into())).await;
        }
    };
    if is_counted && !rates.allows_user(&caller) {
        return reject(rate_limited(server, connection, kind, USER_LIMIT)).await;
    }
    let context = RequestContext { server, connection, caller: &caller };
    let parsed = off_thread(body.len() > LARGE_BYTES, move || JsonFields::parse(&body)).await;
    match parsed.unwrap_or(Err(JsonError::Malformed)) {
        Ok(fields) => {
            connection.record_request();
            if is_counted && let Err(rejection) = identify(context, kind, &fields) {
                return rejection.error_response();
            }
            handle(context, kind, &metadata.headers, fields).await
        }
        Err(_) if kind.required_access().is_ai() => {
            let error = GrpcError::new(400, "the request is not a valid JSON object");
            reject(error_output(kind, error)).await
        }
        Err(reason) => serialize_response(server, kind, Err(reason), BudgetPermit::default()).await,
    }
}

/// Counts the connection and all its requests to the tenant of its first request, because an SDK's
/// connection serves one namespace. Closes a rejected connection, so that its client tries another node.
fn identify(
    context: RequestContext<'_>,
    kind: RequestKind,
    fields: &JsonFields,
) -> Result<(), GrpcError> {
    if client_connections::is_identified() {
        return Ok(());
    }
    let RequestContext { server, connection, caller } = context;
    let namespace = (kind != RequestKind::Lock).then(|| requested_keys::namespace(fields));
    client_connections::set_tenant(caller, namespace.as_deref());
    client_connections::identify(server.app.limits.grpc_connections.as_ref()).map_err(|reason| {
        server.app.metrics.grpc.connections_rejected.inc();
        connection.close();
        GrpcError::new(OVER_THRESHOLD, reason.to_string())
    })
}

/// Responds with a large config. Each reader has its own copy in memory until it is sent, so
/// readers wait when the budget is exhausted. The config is read again after the wait.
async fn respond_large(context: RequestContext<'_>, query: ConfigQuery, bytes: usize) -> Message {
    let RequestContext { server, connection, caller } = context;
    let bytes = bytes.min(server.app.responses.large_capacity());
    let Some(permit) = server.app.responses.reserve(bytes, server.app.deadline()).await else {
        return overloaded(RequestKind::ConfigQuery);
    };
    let handle = server.clone();
    let connection = Arc::clone(connection);
    let caller = caller.clone();
    let respond = move || {
        let context = RequestContext { server: &handle, connection: &connection, caller: &caller };
        query.respond(context, query.find(&handle.app.node, &connection))
    };
    let output = off_thread(bytes > LARGE_BYTES, respond).await.map_err(|_| JsonError::Malformed);
    serialize_response(server, RequestKind::ConfigQuery, output, permit).await
}

fn overloaded(kind: RequestKind) -> Message {
    let error =
        GrpcError::new(OVER_THRESHOLD, "too many large responses in flight, try again later");
    if kind.required_access().is_ai() {
        return encode_response(
            kind.response(),
            error_output(kind, error).body.flag("success", false),
        );
    }
    error.error_response()
}

/// Encodes a handler's result. `permit` is the memory already reserved for the response.
async fn serialize_response(
    server: &Server,
    kind: RequestKind,
    read: Result<HandlerOutput, JsonError>,
    mut permit: BudgetPermit,
) -> Message {
    match read {
        // A result code other than 500 marks a case in which Nacos throws an exception. Nacos sends
        // those as a generic `ErrorResponse`.
        Ok(HandlerOutput { outcome: Err(rejection), .. }) if rejection.result != 500 => {
            rejection.error_response()
        }
        Ok(HandlerOutput { outcome, body }) => {
            let is_generic = kind.rejection_format() == RejectionFormat::Generic;
            if let Err(rejection) = &outcome {
                if rejection.error == OVER_THRESHOLD {
                    sleep(THROTTLE).await;
                }
                if is_generic && is_temporary(rejection.error) {
                    return rejection.clone().error_response();
                }
            }
            let is_success = outcome.is_ok();
            let bytes = body.own_bytes();
            let is_counted = bytes <= COUNTED_BYTES || !permit.is_empty();
            if !is_counted && !server.app.responses.try_reserve(&mut permit, bytes) {
                if is_generic {
                    drop(body);
                    sleep(THROTTLE).await;
                }
                return overloaded(kind);
            }
            let message = encode_response(kind.response(), body.flag("success", is_success));
            if permit.is_empty() {
                return message;
            }
            permit.attach_to(message.into_bytes()).into()
        }
        Err(JsonError::Malformed) => {
            let message = "errCode: 101, errMsg: Nacos deserialize failed.  ";
            GrpcError::new(502, message).error_response()
        }
        Err(JsonError::TooMany(limit)) => {
            let message = format!("a JSON object or array exceeds the limit of {limit} members");
            GrpcError::new(400, message).error_response()
        }
        Err(JsonError::Null) => GrpcError::new(502, "Invalid request").error_response(),
    }
}

async fn handle(
    context: RequestContext<'_>,
    kind: RequestKind,
    headers: &BTreeMap<String, String>,
    fields: JsonFields,
) -> Message {
    let RequestContext { server, connection, caller } = context;
    // Box the handlers that wait, so that the future stays small for the majority that do not.
    let output = match kind {
        RequestKind::Health => {
            Ok(HandlerOutput { outcome: Ok(()), body: JsonObject::response(&Ok(())) })
        }
        RequestKind::ConfigQuery => match ConfigQuery::read(caller, &fields) {
            Ok(query) => {
                let is_refresh = headers.get(NOTIFY).is_some_and(|it| it == "true");
                if is_refresh && let Some(refusal) = query.refuse_refresh(connection) {
                    let permit = BudgetPermit::default();
                    return Box::pin(serialize_response(server, kind, Ok(refusal), permit)).await;
                }
                let found = query.find(&server.app.node, connection);
                let bytes = found.as_ref().map_or(0, |seen| query.content_bytes(seen));
                if bytes > COUNTED_BYTES {
                    let bytes = found.map_or(0, |seen| escaped_bytes(&seen.content()));
                    return Box::pin(respond_large(context, query, bytes)).await;
                }
                Ok(query.respond(context, found))
            }
            Err(reason) => Err(reason),
        },
        RequestKind::ConfigPublish => Box::pin(config::publish(context, fields)).await,
        RequestKind::ConfigRemove => Box::pin(config::remove(context, &fields)).await,
        RequestKind::ConfigListen => config::listen(context, &fields),
        RequestKind::ConfigFuzzyWatch => {
            Box::pin(fuzzy_watch::watch(context, Module::Config, &fields)).await
        }
        RequestKind::NamingFuzzyWatch => {
            Box::pin(fuzzy_watch::watch(context, Module::Naming, &fields)).await
        }
        RequestKind::Instance => Box::pin(naming::handle_instance(context, &fields)).await,
        RequestKind::Instances => Box::pin(naming::handle_batch(context, &fields)).await,
        RequestKind::PersistentInstance => Box::pin(naming::persistent(context, &fields)).await,
        RequestKind::Subscribe => Box::pin(naming::subscribe(context, &fields)).await,
        RequestKind::ServiceQuery => Box::pin(naming::query(context, &fields)).await,
        RequestKind::ServiceList => Box::pin(naming::list(context, &fields)).await,
        RequestKind::Ai(kind) => Ok(Box::pin(kind.handle(context, &fields)).await),
        RequestKind::Lock => Box::pin(lock::operate(context, &fields)).await,
    };
    serialize_response(server, kind, output, BudgetPermit::default()).await
}
