//! Request dispatch: runs the checks common to all routes, then calls the route's handler.

use std::net::IpAddr;

use bytes::Bytes;
use hyper::body::Body;
use hyper::header::ALLOW;
use hyper::http::request::Parts;
use hyper::{Method, Request, StatusCode};

use super::answering::Answering;
use super::client::Client;
use super::gate::{self, RequestBody};
use super::response::{
    Response, STARTS, TEXT, busy, error_page, never_store, respond, retry_soon, value,
};
use super::route::Route;
use super::table::{self, Row};
use super::{
    audit, body, caller, changes, cluster, console, context, gone, large, locks, login, manage,
    members, naming, probe, raft, rights, targets, users, v1, v3, views,
};
use crate::access::LastCaller;
use crate::app::App;

/// Handles one request from `peer`.
pub(super) fn handle<B>(
    app: &App,
    peer: IpAddr,
    last: &LastCaller,
    mut request: Request<B>,
) -> Answering
where
    B: Body<Data = Bytes, Error: Send> + Send + Unpin + 'static,
{
    super::forwarded::normalize(&mut request, peer, &app.edge);
    if app.edge.context_path == context::USUAL {
        return handle_here(app, peer, last, request);
    }
    let asked = request.uri().path().to_owned();
    context::enter(&app.edge.context_path, &mut request);
    let inner = request.uri().path().to_owned();
    let answering = handle_here(app, peer, last, request);
    answering.map(move |response| context::leave(response, &inner, &asked))
}

/// Handles a request whose path has been rewritten to the default context path.
fn handle_here<B>(app: &App, peer: IpAddr, last: &LastCaller, request: Request<B>) -> Answering
where
    B: Body<Data = Bytes, Error: Send> + Send + Unpin + 'static,
{
    let (method, uri) = (request.method(), request.uri());
    let row = table::find(method, uri.path(), uri.query());
    if let Some(refused) = refused(app, peer, row, &request) {
        return now(app, row, refused);
    }
    gate::enter(app, peer, last, row, request.map(RequestBody::Coming))
}

/// Calls the handler for a request that passed the route's authorization check.
pub(super) fn serve<B>(
    app: &App,
    client: Client,
    row: &'static Row,
    request: Request<B>,
) -> Answering
where
    B: Body<Data = Bytes, Error: Send> + Send + Unpin + 'static,
{
    if let Some(gone) = gone::switched_off(app, row.switch, request.uri().path()) {
        return now(app, row, gone);
    }
    match row.route {
        Route::Manage(asked) => {
            let (head, body) = request.into_parts();
            later(app, row, manage::answer(app.clone(), client, asked, head, body))
        }
        Route::Publish | Route::Remove => {
            let (head, body) = request.into_parts();
            Answering::later(serve_by_form(app.clone(), client, row, head, body))
        }
        Route::Listen => later(app, row, v1::listen::listen(app.clone(), client, request)),
        Route::Get => {
            let (head, _) = request.into_parts();
            match v1::get_now(app, &client, &head) {
                Some(response) => now(app, row, response),
                None => later(app, row, v1::get_later(app.clone(), client, head)),
            }
        }
        Route::Cluster(asked) => {
            let (head, body) = request.into_parts();
            later(app, row, cluster::answer(app.clone(), client, asked, head, body))
        }
        Route::Changes(asked) => {
            let (head, body) = request.into_parts();
            later(app, row, changes::answer(app.clone(), client, asked, head, body))
        }
        Route::Locks(asked) => {
            let (head, body) = request.into_parts();
            later(app, row, locks::answer(app.clone(), client.caller, asked, head, body))
        }
        Route::Targets => later(
            app,
            row,
            targets::answer(app.clone(), client.caller, request.uri().path().to_owned()),
        ),
        Route::Naming(asked) => {
            let (head, body) = request.into_parts();
            let request = naming::NamingRequest::new(app.clone(), client, asked, head);
            match request.answer_now(!body.is_end_stream()) {
                Some(response) => now(app, row, response),
                None => later(app, row, request.answer(body)),
            }
        }
        Route::GetV3 => {
            let (head, _) = request.into_parts();
            later(app, row, v3::get(app.clone(), client, head))
        }
        Route::Users(asked) => {
            let (head, body) = request.into_parts();
            later(app, row, users::answer(app.clone(), client, asked, head, body))
        }
        Route::Rights(asked) => {
            let (head, body) = request.into_parts();
            later(app, row, rights::answer(app.clone(), client, asked, head, body))
        }
        Route::Audit(asked) => {
            let (head, _) = request.into_parts();
            later(app, row, audit::answer(app.clone(), client, asked, head))
        }
        Route::View(asked) => {
            let (head, body) = request.into_parts();
            later(app, row, views::answer(app.clone(), client, asked, head, body))
        }
        Route::Events => {
            let (head, _) = request.into_parts();
            later(app, row, views::events::answer(app.clone(), client.caller, &head))
        }
        Route::Login => {
            let (head, body) = request.into_parts();
            later(app, row, login::answer(app.clone(), client.peer, head, body))
        }
        Route::Browser(asked) => {
            let (head, body) = request.into_parts();
            later(app, row, login::browser::answer(app.clone(), client.peer, asked, head, body))
        }
        Route::Readiness(_)
        | Route::Liveness(_)
        | Route::ServerState(_)
        | Route::Welcome
        | Route::Console
        | Route::Announcement { .. }
        | Route::Members(_)
        | Route::RaftState
        | Route::RaftLeader
        | Route::RaftPeer
        | Route::Metrics
        | Route::WrongMethod
        | Route::Unknown => now(app, row, plain(app, &client, row.route, &request)),
        Route::RaftDatum => {
            later(app, row, raft::datum(app.clone(), client.caller, request.uri().clone()))
        }
    }
}

/// Handles a v1 publish or remove, unless the form in the body selects another route.
async fn serve_by_form<B>(
    app: App,
    client: Client,
    plain: &'static Row,
    head: Parts,
    body: B,
) -> Response
where
    B: Body<Data = Bytes> + Unpin,
{
    let whole = match body::read(&app, body, head.uri.path()).await {
        Ok(whole) => whole,
        Err(refused) => return finish(&app, plain, *refused),
    };
    let row = table::find_by_form(&head, &whole.bytes).unwrap_or(plain);
    let response = if let Some(gone) = gone::switched_off(&app, row.switch, head.uri.path()) {
        gone
    } else if let Route::Manage(asked) = row.route {
        Box::pin(manage::answer_form(app.clone(), client, asked, head, whole)).await
    } else if row.route == Route::Publish {
        v1::publish(app.clone(), client, head, whole).await
    } else {
        v1::remove(app.clone(), client, head, whole).await
    };
    finish(&app, row, response)
}

/// Returns an error if the node cannot serve data yet, or if the request is a cross-site write.
fn refused<B>(app: &App, peer: IpAddr, row: &Row, request: &Request<B>) -> Option<Response> {
    if row.route.is_of_data() && !app.node.may_serve() {
        return Some(probe::undecided());
    }
    // Writes are not rejected here, because they wait for a leader.
    if row.route.is_of_data() && !row.need.changes() && !app.node.has_state() {
        return Some(busy(STARTS));
    }
    let is_foreign = row.need.changes() && caller::is_of_page_elsewhere(request.headers(), peer);
    is_foreign.then(|| {
        let message = "cross-site request rejected: a page from another site cannot make changes";
        error_page(StatusCode::FORBIDDEN, message, request.uri().path())
    })
}

/// Handles a request on an overflow connection. Only health probes, metrics and cluster
/// administration are served.
pub(super) fn handle_guest<B>(app: &App, peer: IpAddr, request: Request<B>) -> Answering
where
    B: Body<Data = Bytes, Error: Send> + Send + Unpin + 'static,
{
    let context = &app.edge.context_path;
    let row = table::find(request.method(), &context::inner(context, request.uri().path()), None);
    if matches!(
        row.route,
        Route::Readiness(_)
            | Route::Liveness(_)
            | Route::ServerState(_)
            | Route::RaftState
            | Route::Metrics
            | Route::Cluster(_)
    ) {
        return handle(app, peer, &LastCaller::default(), request);
    }
    app.metrics.connections_refused.inc();
    let mut crowded =
        respond(StatusCode::SERVICE_UNAVAILABLE, &TEXT, "caused: too many connections;");
    retry_soon(&mut crowded);
    Answering::now(crowded)
}

/// Handles the routes that read no body and never wait.
fn plain<B>(app: &App, client: &Client, route: Route, request: &Request<B>) -> Response {
    let (path, query) = (request.uri().path(), request.uri().query().unwrap_or_default());
    match route {
        Route::Readiness(form) => probe::readiness(app, form),
        Route::Liveness(form) => probe::liveness(form),
        Route::ServerState(is_enveloped) => probe::state(app, &client.caller, is_enveloped),
        Route::Welcome => console::welcome(request.headers()),
        Route::Console => login::browser::came_back(app, request.uri())
            .unwrap_or_else(|| console::answer(request.headers(), path)),
        Route::Announcement { is_old } => probe::announcement(query, is_old),
        Route::Members(asked) => members::answer(app, asked, (request.method(), path, query)),
        Route::RaftState => raft::state(app),
        Route::RaftLeader => raft::leader(app),
        Route::RaftPeer => raft::peer(app),
        Route::Metrics => probe::metrics(app, path),
        Route::WrongMethod if request.method() == Method::OPTIONS => {
            let mut response = respond(StatusCode::OK, &TEXT, "");
            response
                .headers_mut()
                .insert(ALLOW, value(format!("{}, OPTIONS", table::methods(path))));
            response
        }
        Route::WrongMethod => {
            let message = format!("Request method '{}' is not supported", request.method());
            let mut response = error_page(StatusCode::METHOD_NOT_ALLOWED, &message, path);
            response.headers_mut().insert(ALLOW, value(table::methods(path)));
            response
        }
        Route::Unknown
        | Route::Get
        | Route::Publish
        | Route::Remove
        | Route::Listen
        | Route::Manage(_)
        | Route::GetV3
        | Route::Changes(_)
        | Route::Locks(_)
        | Route::Targets
        | Route::Naming(_)
        | Route::Login
        | Route::Browser(_)
        | Route::Users(_)
        | Route::Rights(_)
        | Route::Audit(_)
        | Route::View(_)
        | Route::Events
        | Route::RaftDatum
        | Route::Cluster(_) => {
            let hint = context::hint(&app.edge.context_path, request.method(), path);
            let message = format!("No static resource {}.{hint}", path.trim_start_matches('/'));
            error_page(StatusCode::NOT_FOUND, &message, path)
        }
    }
}

pub(super) fn now(app: &App, row: &Row, response: Response) -> Answering {
    Answering::now(finish(app, row, response))
}

/// Applies cache headers, the response memory budget, `Retry-After` and metrics to a response.
pub(super) fn finish(app: &App, row: &Row, mut response: Response) -> Response {
    if row.route.is_never_stored() {
        never_store(response.headers_mut());
        if row.needs_room() {
            response = large::counted(app, response);
        }
    }
    if response.status() == StatusCode::SERVICE_UNAVAILABLE {
        retry_soon(&mut response);
    }
    app.metrics.answered(row.counted, response.status());
    response
}

fn later(
    app: &App,
    row: &'static Row,
    answer: impl Future<Output = Response> + Send + 'static,
) -> Answering {
    let app = app.clone();
    Answering::later(async move { finish(&app, row, answer.await) })
}
