//! Request dispatch: calls the route's handler and finishes its response.

use bytes::Bytes;
use hyper::body::Body;
use hyper::header::ALLOW;
use hyper::http::request::Parts;
use hyper::{Method, Request, StatusCode};

use super::response_future::ResponseFuture;
use super::{ai_support, context_path};
use crate::api::http::console::{self, path_prefix};
use crate::api::http::health;
use crate::api::http::nacos::config::{v1, v3};
use crate::api::http::nacos::{
    admin, agent, cluster_nodes, legacy_raft, login, mcp, naming, prometheus_sd, users,
};
use crate::api::http::native::access::oidc_login;
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::request::body;
use crate::api::http::request::sender::Client;
use crate::api::http::response::error_code::WithErrorCode;
use crate::api::http::response::{
    Response, TEXT, budget, default_to_no_store, error_page, respond, set_retry_after, value,
};
use crate::api::http::routes::handler_id::HandlerId;
use crate::api::http::routes::{self, RouteSpec, deprecated};
use crate::api::state::App;

/// Calls the handler for a request that passed the route's authorization check.
pub(crate) fn serve<B>(
    app: &App,
    client: Client,
    spec: &'static RouteSpec,
    request: Request<B>,
) -> ResponseFuture
where
    B: Body<Data = Bytes, Error: Send> + Send + Unpin + 'static,
{
    if let Some(response) = deprecated::reject_if_disabled(app, spec.switch, request.uri().path()) {
        return respond_now(app, spec, response);
    }
    let (parts, body) = request.into_parts();
    match spec.route {
        HandlerId::ConfigAdmin(route) => {
            respond_later(app, spec, admin::handle(app.clone(), client, route, parts, body))
        }
        HandlerId::Publish | HandlerId::Remove => {
            ResponseFuture::pending(serve_by_form(app.clone(), client, spec, parts, body))
        }
        HandlerId::Listen => respond_later(
            app,
            spec,
            v1::listen::listen(app.clone(), client, Request::from_parts(parts, body)),
        ),
        HandlerId::Get => match v1::get_now(app, &client, &parts) {
            Some(response) => respond_now(app, spec, response),
            None => respond_later(app, spec, v1::get_later(app.clone(), client, parts)),
        },
        HandlerId::Native(route) => {
            let request = NativeRequest::new(app.clone(), client, parts);
            respond_later(app, spec, route.serve(request, body))
        }
        HandlerId::Agents(route) => {
            respond_later(app, spec, agent::handle(app.clone(), client, route, parts, body))
        }
        HandlerId::Mcp(route) => {
            respond_later(app, spec, mcp::handle(app.clone(), client, route, parts, body))
        }
        HandlerId::Targets => {
            let future =
                prometheus_sd::handle(app.clone(), client.caller, parts.uri.path().to_owned());
            respond_later(app, spec, future)
        }
        HandlerId::Naming(route) => {
            let request = naming::NamingRequest::new(app.clone(), client, route, parts);
            match request.try_handle_now(!body.is_end_stream()) {
                Some(response) => respond_now(app, spec, response),
                None => respond_later(app, spec, request.handle(body)),
            }
        }
        HandlerId::GetV3 => respond_later(app, spec, v3::get(app.clone(), client, parts)),
        HandlerId::Users(route) => {
            respond_later(app, spec, users::handle(app.clone(), client, route, parts, body))
        }
        HandlerId::Login => {
            respond_later(app, spec, login::handle(app.clone(), client.peer, parts, body))
        }
        HandlerId::Unknown => match ai_support::unsupported_feature(parts.uri.path()) {
            Some(feature) => {
                respond_later(app, spec, ai_support::unsupported(app.clone(), feature, body))
            }
            None => respond_now(app, spec, serve_immediate(app, &client, spec.route, &parts)),
        },
        HandlerId::Readiness(_)
        | HandlerId::Liveness(_)
        | HandlerId::ServerState(_)
        | HandlerId::Welcome
        | HandlerId::Console
        | HandlerId::Announcement { .. }
        | HandlerId::Members(_)
        | HandlerId::RaftState
        | HandlerId::RaftLeader
        | HandlerId::RaftPeer
        | HandlerId::Metrics
        | HandlerId::WrongMethod => {
            respond_now(app, spec, serve_immediate(app, &client, spec.route, &parts))
        }
        HandlerId::RaftDatum => {
            let future = legacy_raft::datum(app.clone(), client.caller, parts.uri.clone());
            respond_later(app, spec, future)
        }
    }
}

/// Reads the body of a v1 publish or remove and handles the request. If the form in the body has
/// the selector parameter of another route, that route's handler runs instead.
async fn serve_by_form<B>(
    app: App,
    client: Client,
    default_route: &'static RouteSpec,
    parts: Parts,
    body: B,
) -> Response
where
    B: Body<Data = Bytes> + Unpin,
{
    let buffered = match body::read(&app, body, parts.uri.path()).await {
        Ok(buffered) => buffered,
        Err(rejection) => return finish(&app, default_route, *rejection),
    };
    let spec = routes::find_by_form(&parts, &buffered.bytes).unwrap_or(default_route);
    let response = if let Some(deprecated) =
        deprecated::reject_if_disabled(&app, spec.switch, parts.uri.path())
    {
        deprecated
    } else if let HandlerId::ConfigAdmin(route) = spec.route {
        Box::pin(admin::handle_form(app.clone(), client, route, parts, buffered)).await
    } else if spec.route == HandlerId::Publish {
        v1::publish(app.clone(), client, parts, buffered).await
    } else {
        v1::remove(app.clone(), client, parts, buffered).await
    };
    finish(&app, spec, response)
}

/// Handles the routes that read no body and never wait.
fn serve_immediate(app: &App, client: &Client, route: HandlerId, parts: &Parts) -> Response {
    let path = parts.uri.path();
    let query = parts.uri.query().unwrap_or_default();
    match route {
        HandlerId::Readiness(form) => health::readiness(app, form, query),
        HandlerId::Liveness(form) => health::liveness(form),
        HandlerId::ServerState(is_enveloped) => health::state(app, &client.caller, is_enveloped),
        HandlerId::Welcome => console::welcome(&parts.headers, &app.http.context_path, path),
        HandlerId::Console => {
            let path = path_prefix::page_path(path).unwrap_or(path);
            oidc_login::redirect_callback(app, path, query)
                .unwrap_or_else(|| console::handle(&parts.headers, path))
        }
        HandlerId::Announcement { is_v1: is_old } => health::announcement(query, is_old),
        HandlerId::Members(route) => cluster_nodes::handle(app, route, &parts.method, path, query),
        HandlerId::RaftState => legacy_raft::state(app),
        HandlerId::RaftLeader => legacy_raft::leader(app),
        HandlerId::RaftPeer => legacy_raft::peer(app),
        HandlerId::Metrics => health::metrics(app, path),
        HandlerId::WrongMethod if parts.method == Method::OPTIONS => {
            let mut response = respond(StatusCode::OK, &TEXT, "");
            response
                .headers_mut()
                .insert(ALLOW, value(format!("{}, OPTIONS", routes::methods(path))));
            response
        }
        HandlerId::WrongMethod => {
            let message = format!("Request method '{}' is not supported", parts.method);
            let mut response = error_page(StatusCode::METHOD_NOT_ALLOWED, &message, path);
            response.headers_mut().insert(ALLOW, value(routes::methods(path)));
            response
        }
        HandlerId::Unknown
        | HandlerId::Get
        | HandlerId::Publish
        | HandlerId::Remove
        | HandlerId::Listen
        | HandlerId::ConfigAdmin(_)
        | HandlerId::GetV3
        | HandlerId::Native(_)
        | HandlerId::Agents(_)
        | HandlerId::Mcp(_)
        | HandlerId::Targets
        | HandlerId::Naming(_)
        | HandlerId::Login
        | HandlerId::Users(_)
        | HandlerId::RaftDatum => {
            let hint = context_path::hint(&app.http.context_path, &parts.method, path);
            let message = format!("No static resource {}.{hint}", path.trim_start_matches('/'));
            error_page(StatusCode::NOT_FOUND, &message, path)
        }
    }
}

pub(crate) fn respond_now(app: &App, spec: &RouteSpec, response: Response) -> ResponseFuture {
    ResponseFuture::from_ready(finish(app, spec, response))
}

/// Applies cache headers, the response memory budget, `Retry-After`, metrics and the error code to a response.
pub(crate) fn finish(app: &App, spec: &RouteSpec, mut response: Response) -> Response {
    if spec.route.is_uncacheable() {
        default_to_no_store(response.headers_mut());
        if spec.needs_budget() {
            response = budget::charge_to_budget(app, response);
        }
    }
    if response.status() == StatusCode::SERVICE_UNAVAILABLE {
        set_retry_after(&mut response);
    }
    app.metrics.record_response(spec.counted, response.status());
    response.with_default_code()
}

fn respond_later(
    app: &App,
    spec: &'static RouteSpec,
    future: impl Future<Output = Response> + Send + 'static,
) -> ResponseFuture {
    let app = app.clone();
    ResponseFuture::pending(async move { finish(&app, spec, future.await) })
}
