//! The auth middleware, which every request passes through. It authenticates the caller and checks
//! the route's permission before any handler runs. Handlers authorize individual keys after parsing
//! them.

use std::convert::Infallible;
use std::net::IpAddr;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::{Body, Frame, SizeHint};
use hyper::header::{HeaderMap, USER_AGENT};
use hyper::{Request, StatusCode};
use quorate_core::capacity::{PoolExhausted, Tenant};

use super::audit_hook::{AuditGuard, is_replicated};
use super::response_future::ResponseFuture;
use super::{denied_dry_run, dispatch, requested_keys};
use crate::api::client_connections;
use crate::api::http::request::sender::Client;
use crate::api::http::request::{body, client_address, credentials, precheck};
use crate::api::http::response::error_code::{ApiErrorCode, WithErrorCode};
use crate::api::http::response::{
    EarlyResponse, Response, STARTING, connection_rejected, denial, set_retry_after, unavailable,
    with_cause,
};
use crate::api::http::routes::RouteSpec;
use crate::api::http::routes::handler_id::HandlerId;
use crate::api::rate_limit::{ADDRESS_LIMIT, USER_LIMIT, rate_limit_message};
use crate::api::state::App;
use crate::auth::credentials::request_signing;
use crate::auth::{
    AuthState, AuthUnavailable, Caller, Credentials, Denied, LastCaller, MAX_DENIED_BODY_BYTES,
    RequestOrigin, RequiredAccess,
};
use crate::codec::form::FormParams;
use crate::domain::clients::client_identity::ClientIdentity;
use crate::domain::clients::model::report::ChannelKind;
use crate::platform::memory_budget::BudgetPermit;

/// A request body that is still streaming, or that was buffered to find the credentials in it.
pub(super) enum RequestBody<B> {
    Streaming(B),
    Buffered(Full<Bytes>),
}

impl<B: Body<Data = Bytes> + Unpin> Body for RequestBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        match &mut *self {
            Self::Streaming(body) => Pin::new(body).poll_frame(context),
            Self::Buffered(body) => {
                let never = |error: Infallible| match error {};
                Pin::new(body).poll_frame(context).map(|frame| frame.map(|it| it.map_err(never)))
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Streaming(body) => body.is_end_stream(),
            Self::Buffered(body) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Streaming(body) => body.size_hint(),
            Self::Buffered(body) => body.size_hint(),
        }
    }
}

/// Applies rate limits and authorization, and then dispatches or rejects the request.
pub(super) fn authenticate_and_serve<B>(
    app: &App,
    peer: IpAddr,
    last: &LastCaller,
    route_spec: &'static RouteSpec,
    request: Request<RequestBody<B>>,
) -> ResponseFuture
where
    B: Body<Data = Bytes, Error: Send> + Send + Unpin + 'static,
{
    let address = client_address::verified_address(app, request.headers(), peer);
    if route_spec.required_access != RequiredAccess::Public
        && !app.rate_limiter.allows_address(address)
    {
        let client = client_address::identity(request.headers(), peer, &Caller::unrestricted());
        return dispatch::respond_now(app, route_spec, rate_limited(app, client, ADDRESS_LIMIT));
    }
    let auth_state = app.auth.auth_state();
    if auth_state == AuthState::Off {
        return serve(app, peer, Caller::unrestricted(), route_spec, request);
    }
    // Return 503 rather than 403 until the node knows the permissions, because clients discard
    // their cached data on 403.
    if auth_state == AuthState::Pending && route_spec.route.serves_data() {
        return dispatch::respond_now(app, route_spec, unavailable(STARTING));
    }
    let required = route_spec.required_access;
    let credentials = extract_credentials(app, &request, required);
    let headers = request.headers();
    let is_in_body = credentials == Credentials::None
        && required != RequiredAccess::Public
        && (credentials::signature(headers).is_some()
            || body::has_form(headers) && !request.body().is_end_stream());
    let cached = if is_in_body {
        None
    } else {
        app.auth.authenticate_on_connection(
            last,
            &credentials,
            origin(app, headers, peer, &credentials),
        )
    };
    match cached {
        Some(caller) => authorize_and_serve(app, peer, caller, route_spec, request),
        None => {
            let app = app.clone();
            ResponseFuture::pending(async move {
                // Box the authentication future, so that its memory is released before a long wait
                // for the response.
                match Box::pin(authenticate_slow(&app, peer, required, request)).await {
                    Ok((caller, request, permit)) => {
                        let future = authorize_and_serve(&app, peer, caller, route_spec, request);
                        // Release the reservation in the budget for unauthenticated bodies. From
                        // here on, the body is charged to the normal request budget.
                        drop(permit);
                        future.response().await
                    }
                    Err(rejection) => dispatch::finish(&app, route_spec, *rejection),
                }
            })
        }
    }
}

fn rate_limited(app: &App, client: ClientIdentity, setting: &'static str) -> Response {
    app.client_activity.record_rate_limit(client, ChannelKind::HttpRequests, setting);
    app.metrics.rate_limited.inc();
    let mut response = with_cause(StatusCode::TOO_MANY_REQUESTS, &rate_limit_message(setting));
    set_retry_after(&mut response);
    response
}

/// Returns the credentials in the session cookie, the headers or the query.
#[inline]
fn extract_credentials<'a, B>(
    app: &App,
    request: &'a Request<B>,
    required: RequiredAccess,
) -> Credentials<'a> {
    if let Some(credentials) = credentials::from_session(app, request.headers()) {
        return credentials;
    }
    let credentials = credentials::from_headers(request);
    if credentials == Credentials::None && !required.is_write() {
        credentials::basic(request.headers())
    } else {
        credentials
    }
}

fn ignores_basic(headers: &HeaderMap, required: RequiredAccess) -> bool {
    required.is_write() && credentials::basic(headers) != Credentials::None
}

#[inline]
fn origin<'a>(
    app: &App,
    headers: &'a HeaderMap,
    peer: IpAddr,
    credentials: &Credentials<'_>,
) -> RequestOrigin<'a> {
    let is_operator =
        matches!(credentials, Credentials::Token(token) if app.auth.is_operator(token));
    RequestOrigin {
        address: client_address::verified_address(app, headers, peer),
        client: client_address::header(headers, &USER_AGENT).unwrap_or_default(),
        application: client_address::app(headers).unwrap_or_default(),
        port: None,
        is_local: is_operator && client_address::is_local(headers, peer),
    }
}

impl From<AuthUnavailable> for EarlyResponse {
    fn from(AuthUnavailable: AuthUnavailable) -> Self {
        Self::new(
            unavailable(&AuthUnavailable.to_string()).with_code(ApiErrorCode::AuthUnavailable),
        )
    }
}

/// Authenticates a request on the slow path, where a password must be verified or the body must be
/// read.
async fn authenticate_slow<B>(
    app: &App,
    peer: IpAddr,
    required: RequiredAccess,
    request: Request<RequestBody<B>>,
) -> Result<(Caller, Request<RequestBody<B>>, BudgetPermit), EarlyResponse>
where
    B: Body<Data = Bytes, Error: Send> + Send + Unpin + 'static,
{
    let credentials = extract_credentials(app, &request, required);
    if credentials != Credentials::None {
        let caller = app
            .auth
            .authenticate(&credentials, origin(app, request.headers(), peer, &credentials))
            .await?;
        return Ok((caller, request, BudgetPermit::default()));
    }
    let (parts, body) = request.into_parts();
    let buffered = body::read_unauthenticated(app, body, parts.uri.path()).await?;
    let bytes = buffered.bytes.clone();
    let permit = buffered.into_permit();
    let request = Request::from_parts(parts, RequestBody::Buffered(Full::new(bytes.clone())));
    let headers = request.headers();
    let caller = if let Some(credentials) = credentials::signature(request.headers()) {
        let uri = request.uri();
        let signed = request_signing::SignedRequest {
            method: request.method().as_str(),
            path: uri.path_and_query().map_or("/", |path| path.as_str()),
            body: &bytes,
        };
        app.auth.authenticate_signed(
            &signed,
            credentials,
            origin(app, headers, peer, &Credentials::None),
        )
    } else {
        let is_large = bytes.len() > body::LARGE_BYTES;
        let (request, credentials) = body::off_thread(is_large, move || {
            let credentials = form_credentials(&request, &bytes);
            Ok((request, credentials))
        })
        .await?;
        let origin = origin(app, request.headers(), peer, &credentials);
        let caller = app.auth.authenticate(&credentials, origin).await?;
        return Ok((caller, request, permit));
    };
    Ok((caller, request, permit))
}

/// Returns the credentials of a request with a form body.
fn form_credentials<B>(request: &Request<B>, bytes: &[u8]) -> Credentials<'static> {
    let headers = request.headers();
    let query = request.uri().query().unwrap_or_default();
    let params = FormParams::parse(query, body::form(headers, bytes)).ok();
    let credentials = params.as_ref().map(|params| credentials::from_form(headers, params));
    credentials.map_or(Credentials::None, Credentials::into_owned)
}

/// Checks the route's permission and the user's rate limit, and dispatches the request if both
/// pass.
#[inline]
fn authorize_and_serve<B>(
    app: &App,
    peer: IpAddr,
    caller: Caller,
    route_spec: &'static RouteSpec,
    request: Request<RequestBody<B>>,
) -> ResponseFuture
where
    B: Body<Data = Bytes, Error: Send> + Send + Unpin + 'static,
{
    let uri = request.uri().clone();
    let required = route_spec.access_for(&caller, uri.query().unwrap_or_default());
    if caller.is_denied_all_keys(required) {
        let address = client_address::verified_address(app, request.headers(), peer);
        record_request(app, address, &caller, route_spec, &request);
        return ResponseFuture::pending(deny_all_keys(app.clone(), caller, route_spec, request));
    }
    let is_basic = ignores_basic(request.headers(), route_spec.required_access);
    match caller.authorize_route(required) {
        Ok(caller)
            if required != RequiredAccess::Public && !app.rate_limiter.allows_user(&caller) =>
        {
            let client = client_address::identity(request.headers(), peer, &caller);
            dispatch::respond_now(app, route_spec, rate_limited(app, client, USER_LIMIT))
        }
        Ok(caller) => {
            let mut future = serve(app, peer, caller, route_spec, request);
            let render = if is_basic { render_denial::<true> } else { render_denial::<false> };
            future.map_in_place(app, &uri, render);
            future
        }
        Err(denied) => dispatch::respond_now(
            app,
            route_spec,
            denial_response(app, denied, is_basic, uri.path()),
        ),
    }
}

/// Denies a caller that has no permission on any key, and records the keys that it requested.
async fn deny_all_keys<B>(
    app: App,
    caller: Caller,
    route_spec: &'static RouteSpec,
    request: Request<RequestBody<B>>,
) -> Response
where
    B: Body<Data = Bytes, Error: Send> + Send + Unpin + 'static,
{
    let (parts, body) = request.into_parts();
    let is_small = body.size_hint().upper().is_some_and(|it| it <= MAX_DENIED_BODY_BYTES as u64);
    // A caller without a valid credential gets no wait for a JSON body, which names no key.
    let is_relevant = body::has_form(&parts.headers)
        || denied_dry_run::has_json_flag(route_spec.route) && !caller.is_unauthenticated();
    let buffered = if is_small && is_relevant {
        body::read_unauthenticated(&app, body, parts.uri.path()).await.ok()
    } else {
        None
    };
    let bytes = buffered.map(|it| it.bytes.clone()).unwrap_or_default();
    let keys = requested_keys::find(&parts, &bytes);
    let is_dry_run = denied_dry_run::is_requested(route_spec, &parts, &bytes);
    let caller =
        if is_dry_run { precheck::dry_run_caller(&caller, &parts.headers) } else { caller };
    let denied = caller.deny_all_keys(route_spec.required_access, &keys);
    let is_basic = ignores_basic(&parts.headers, route_spec.required_access);
    dispatch::finish(&app, route_spec, denial_response(&app, denied, is_basic, parts.uri.path()))
}

/// Records the sender of a request to the Nacos API, other than a login.
#[inline]
fn record_request<B>(
    app: &App,
    address: IpAddr,
    caller: &Caller,
    route_spec: &RouteSpec,
    request: &Request<B>,
) {
    let is_native = request.uri().path().starts_with("/quorate/");
    if route_spec.required_access != RequiredAccess::Public && !is_native {
        let agent = client_address::sdk(request.headers());
        app.client_activity.record_request(address, caller.identity().0, agent);
    }
}

/// Counts a request and its connection to the namespace in its query, or else to its user.
#[inline]
fn count_to_tenant(
    caller: &Caller,
    route_spec: &RouteSpec,
    query: &str,
) -> Result<(), PoolExhausted> {
    let namespace = query.split('&').find_map(|pair| {
        let names = ["tenant=", "namespaceId=", "namespace="];
        names.into_iter().find_map(|name| pair.strip_prefix(name)).filter(|id| !id.is_empty())
    });
    client_connections::set_tenant(caller, namespace);
    // The handler of a poll identifies the connection, because the namespace is in the body.
    if route_spec.required_access == RequiredAccess::Public || route_spec.route == HandlerId::Listen
    {
        return Ok(());
    }
    // Operators must reach a full node, and a request without a tenant may be that of any team.
    let is_admin = route_spec.route.is_cluster_administration()
        || matches!(route_spec.route, HandlerId::RaftState | HandlerId::Metrics);
    match client_connections::identify(None) {
        Err(reason) if is_admin || reason.tenant == Tenant::Unassigned => Ok(()),
        result => result,
    }
}

/// Dispatches the request, and records it in the audit log if it is administrative.
#[inline]
fn serve<B>(
    app: &App,
    peer: IpAddr,
    caller: Caller,
    route_spec: &'static RouteSpec,
    request: Request<RequestBody<B>>,
) -> ResponseFuture
where
    B: Body<Data = Bytes, Error: Send> + Send + Unpin + 'static,
{
    let address = client_address::verified_address(app, request.headers(), peer);
    record_request(app, address, &caller, route_spec, &request);
    if let Err(reason) =
        count_to_tenant(&caller, route_spec, request.uri().query().unwrap_or_default())
    {
        app.metrics.connections_rejected.inc();
        return dispatch::respond_now(app, route_spec, connection_rejected(&reason));
    }
    let client = Client { peer, address, caller, is_audited: route_spec.is_audited() };
    let Some(audit_guard) = AuditGuard::start(app, &client, route_spec, &request) else {
        return dispatch::serve(app, client, route_spec, request);
    };
    let future = dispatch::serve(app, client, route_spec, request);
    if is_replicated(route_spec.route) {
        return ResponseFuture::pending(async move {
            let mut response = future.response().await;
            audit_guard.finish_replicated(&mut response).await;
            response
        });
    }
    future.map(move |mut response| {
        audit_guard.finish(&mut response);
        response
    })
}

/// Returns the 403 response for a denied request. A starting node returns 503 instead, because it
/// may not have applied a recently granted permission yet.
fn denial_response(app: &App, mut denied: Denied, is_basic: bool, path: &str) -> Response {
    if is_basic {
        denied.explain_basic();
    }
    if app.node.has_started() {
        denial::page(&denied, path)
    } else {
        let mut response = unavailable(STARTING);
        set_retry_after(&mut response);
        response
    }
}

/// If the handler denied the request, replaces its empty 403 response with the full error page.
#[inline]
fn render_denial<const IS_BASIC: bool>(app: &App, response: &mut Response, path: &str) {
    if let Some(denied) = response.extensions_mut().remove::<Denied>() {
        *response = denial_response(app, denied, IS_BASIC, path);
    }
}
