//! The entry point of a request: finds its route, runs the checks common to all routes, and passes
//! it to the auth middleware.

use std::net::IpAddr;
use std::time::Duration;

use bytes::Bytes;
use hyper::body::Body;
use hyper::{Request, StatusCode};
use quorate_raft::node::Staleness;
use tokio::time::{Instant, sleep};

use super::auth::{self, RequestBody};
use super::dispatch::respond_now;
use super::response_future::ResponseFuture;
use super::{ai_support, context_path};
use crate::api::host_filter::HostRejection;
use crate::api::http::console::{self, path_prefix};
use crate::api::http::health;
use crate::api::http::request::{client_address, forwarded};
use crate::api::http::response::error_code::{ApiErrorCode, WithErrorCode};
use crate::api::http::response::{
    Response, STARTING, TEXT, error_page, respond, set_retry_after, unavailable,
};
use crate::api::http::routes::handler_id::HandlerId;
use crate::api::http::routes::{self, RouteSpec};
use crate::api::http_failover::{POLL_THROTTLE, STALE};
use crate::api::state::App;
use crate::auth::LastCaller;

/// Time for which a read waits for a starting node. It is shorter than the SDKs' timeout of 3 s, so
/// that they can still try another node.
const START_WAIT: Duration = Duration::from_secs(1);
const START_CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Handles one HTTP request. `peer` is the remote address of its connection.
pub(crate) fn handle<B>(
    app: &App,
    peer: IpAddr,
    last: &LastCaller,
    mut request: Request<B>,
) -> ResponseFuture
where
    B: Body<Data = Bytes, Error: Send> + Send + Unpin + 'static,
{
    if let Err(rejection) = app.check_host(app.http.listen_ip, peer, &request) {
        return respond_now(
            app,
            find_route(&request),
            host_rejected(&rejection, request.uri().path()),
        );
    }
    forwarded::normalize(&mut request, peer, &app.http);
    if !context_path::needs_rewrite(&app.http.context_path, &request) {
        return handle_canonical(app, peer, last, request);
    }
    let requested = request.uri().path().to_owned();
    context_path::rewrite_request(&app.http.context_path, &mut request);
    let inner = request.uri().path().to_owned();
    let future = handle_canonical(app, peer, last, request);
    future.map(move |response| context_path::restore_path(response, &inner, &requested))
}

fn host_rejected(rejection: &HostRejection, path: &str) -> Response {
    match rejection {
        HostRejection::NotAllowed(_) => {
            error_page(StatusCode::FORBIDDEN, &rejection.to_string(), path)
                .with_code(ApiErrorCode::HostNotAllowed)
        }
        // Not 403, on which clients discard their cached data.
        HostRejection::ModeUnknown => unavailable(STARTING),
    }
}

/// Handles a request whose path has been rewritten to the default context path.
fn handle_canonical<B>(
    app: &App,
    peer: IpAddr,
    last: &LastCaller,
    request: Request<B>,
) -> ResponseFuture
where
    B: Body<Data = Bytes, Error: Send> + Send + Unpin + 'static,
{
    let spec = find_route(&request);
    if let Some(rejection) = reject_early(app, peer, spec, &request) {
        return respond_now(app, spec, rejection);
    }
    let request = request.map(RequestBody::Streaming);
    // A starting node holds only reads. A write can proceed, because it waits for a leader.
    if app.node.has_started() || !spec.route.serves_data() || spec.required_access.is_write() {
        let future = auth::authenticate_and_serve(app, peer, last, spec, request);
        if spec.route.is_poll_or_heartbeat() && app.node.staleness().is_some() {
            return ResponseFuture::pending(redirect_if_denied(future));
        }
        return future;
    }
    let app = app.clone();
    ResponseFuture::pending(async move {
        let deadline = Instant::now() + START_WAIT;
        while !app.node.has_started() && Instant::now() < deadline {
            sleep(START_CHECK_INTERVAL).await;
        }
        let future = if app.node.has_started() {
            auth::authenticate_and_serve(&app, peer, &LastCaller::default(), spec, request)
        } else {
            respond_now(&app, spec, unavailable(STARTING))
        };
        future.response().await
    })
}

/// Turns a stale node's denial into a 503. The node may lack the caller's user or signing key, and
/// the SDKs do not try another node after a 403.
async fn redirect_if_denied(future: ResponseFuture) -> Response {
    let response = future.response().await;
    if response.status() != StatusCode::FORBIDDEN {
        return response;
    }
    sleep(POLL_THROTTLE).await;
    unavailable(STALE)
}

/// Finds the route of a request. The console's pages are also served below any path prefix.
#[inline]
fn find_route<B>(request: &Request<B>) -> &'static RouteSpec {
    let method = request.method();
    let uri = request.uri();
    let spec = routes::find(method, uri.path(), uri.query());
    if spec.route != HandlerId::Unknown {
        spec
    } else if path_prefix::page_path(uri.path()).is_some() {
        routes::find(method, console::PATH, None)
    } else if uri.path() == "/" && console::is_browser(request.headers()) {
        routes::find(method, routes::DEFAULT_CONTEXT_PATH, None)
    } else {
        spec
    }
}

/// Returns an error if the route is disabled, if the node cannot serve its data, or if the request
/// is a cross-site write.
fn reject_early<B>(
    app: &App,
    peer: IpAddr,
    spec: &RouteSpec,
    request: &Request<B>,
) -> Option<Response> {
    if spec.required_access.is_ai() && !app.ai_settings.is_enabled {
        return Some(ai_support::disabled(request.uri().path()));
    }
    if spec.route.serves_data() && !app.node.may_serve() {
        return Some(health::not_serving(app));
    }
    if matches!(spec.route, HandlerId::Get | HandlerId::GetV3)
        && app.node.staleness() == Some(Staleness::Behind)
    {
        return Some(unavailable(STALE));
    }
    let is_cross_site = spec.required_access.is_write()
        && client_address::is_cross_site(&app.http.hosts, request.headers(), peer);
    is_cross_site.then(|| {
        let message = "cross-site request rejected: a page from another site cannot make changes";
        error_page(StatusCode::FORBIDDEN, message, request.uri().path())
            .with_code(ApiErrorCode::CrossSite)
    })
}

/// Handles a request on an overflow connection, which is one that was accepted after the client
/// connection limit was reached. Only health probes, metrics and cluster administration are served.
pub(crate) fn handle_overflow<B>(app: &App, peer: IpAddr, request: Request<B>) -> ResponseFuture
where
    B: Body<Data = Bytes, Error: Send> + Send + Unpin + 'static,
{
    let context = &app.http.context_path;
    let spec =
        routes::find(request.method(), &context_path::inner(context, request.uri().path()), None);
    if matches!(
        spec.route,
        HandlerId::Readiness(_)
            | HandlerId::Liveness(_)
            | HandlerId::ServerState(_)
            | HandlerId::RaftState
            | HandlerId::Metrics
    ) || spec.route.is_cluster_administration()
    {
        return handle(app, peer, &LastCaller::default(), request);
    }
    app.metrics.connections_rejected.inc();
    let mut response =
        respond(StatusCode::SERVICE_UNAVAILABLE, &TEXT, "caused: too many connections;");
    set_retry_after(&mut response);
    ResponseFuture::from_ready(response.with_code(ApiErrorCode::Overloaded))
}
