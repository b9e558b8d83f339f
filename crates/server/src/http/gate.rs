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
use hyper::header::{CONNECTION, HeaderMap, HeaderValue, USER_AGENT};
use hyper::{Request, StatusCode};

use super::answering::Answering;
use super::audited::{Note, is_noted, is_shared};
use super::client::Client;
use super::response::{Refused, Response, STARTS, busy, caused, retry_soon};
use super::table::Row;
use super::{body, caller, credentials, denial, dispatch};
use crate::access::{
    Busy, Caller, Credentials, Denied, LastCaller, Need, Origin, Stance, signature,
};
use crate::app::App;
use crate::budget::Share;
use crate::rate::OVER_RATE;
use crate::text::pairs::Pairs;

/// A request body that is still streaming, or that was buffered to find the credentials in it.
pub(super) enum RequestBody<B> {
    Coming(B),
    Whole(Full<Bytes>),
}

impl<B: Body<Data = Bytes> + Unpin> Body for RequestBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        match &mut *self {
            Self::Coming(body) => Pin::new(body).poll_frame(context),
            Self::Whole(body) => {
                let never = |error: Infallible| match error {};
                Pin::new(body).poll_frame(context).map(|frame| frame.map(|it| it.map_err(never)))
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Coming(body) => body.is_end_stream(),
            Self::Whole(body) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Coming(body) => body.size_hint(),
            Self::Whole(body) => body.size_hint(),
        }
    }
}

/// Applies rate limits and authorization, and then dispatches or rejects the request.
pub(super) fn enter<B>(
    app: &App,
    peer: IpAddr,
    last: &LastCaller,
    row: &'static Row,
    request: Request<RequestBody<B>>,
) -> Answering
where
    B: Body<Data = Bytes, Error: Send> + Send + Unpin + 'static,
{
    let address = caller::proven_address(app, request.headers(), peer);
    if row.need != Need::Open && !app.rates.admits_address(address) {
        return dispatch::now(app, row, over_rate(app));
    }
    let stance = app.access.stance();
    if stance == Stance::Open {
        return serve(app, (peer, Caller::anybody()), row, request);
    }
    // Clients discard their cached data on 403, so return 503 until the node knows the permissions.
    if stance == Stance::Starting && row.route.is_of_data() {
        return dispatch::now(app, row, busy(STARTS));
    }
    let need = row.need;
    let given = given(&request, need);
    let headers = request.headers();
    let is_in_body = given == Credentials::None
        && need != Need::Open
        && (credentials::signature(headers).is_some()
            || body::has_form(headers) && !request.body().is_end_stream());
    let known = if is_in_body {
        None
    } else {
        app.access.caller_over(last, &given, origin(app, headers, peer, &given))
    };
    match known {
        Some(caller) => admit(app, peer, caller, row, request),
        None => {
            let app = app.clone();
            Answering::later(async move {
                // Boxed so that its memory is released before a long wait for the response.
                match Box::pin(identify(&app, peer, need, request)).await {
                    Ok((caller, request, share)) => {
                        let answering = admit(&app, peer, caller, row, request);
                        // From here on, the body is charged to the budget of authenticated
                        // requests.
                        drop(share);
                        answering.response().await
                    }
                    Err(refused) => dispatch::finish(&app, row, *refused),
                }
            })
        }
    }
}

fn over_rate(app: &App) -> Response {
    app.metrics.over_rate.inc();
    let mut response = caused(StatusCode::TOO_MANY_REQUESTS, OVER_RATE);
    retry_soon(&mut response);
    response
}

/// Returns the credentials in the headers and query.
#[inline]
fn given<B>(request: &Request<B>, need: Need) -> Credentials<'_> {
    let given = credentials::of_head(request);
    if given == Credentials::None && !need.changes() {
        credentials::basic(request.headers())
    } else {
        given
    }
}

#[inline]
fn origin<'a>(
    app: &App,
    headers: &'a HeaderMap,
    peer: IpAddr,
    given: &Credentials<'_>,
) -> Origin<'a> {
    let is_operator = matches!(given, Credentials::Token(token) if app.access.is_operator(token));
    Origin {
        address: caller::proven_address(app, headers, peer),
        client: caller::header(headers, &USER_AGENT).unwrap_or_default(),
        is_here: is_operator && caller::is_local(headers, peer),
    }
}

impl From<Busy> for Refused {
    fn from(Busy: Busy) -> Self {
        Self::new(busy(&Busy.to_string()))
    }
}

/// Authenticates a request on the slow path, where a password must be verified or the body must be
/// read.
async fn identify<B>(
    app: &App,
    peer: IpAddr,
    need: Need,
    request: Request<RequestBody<B>>,
) -> Result<(Caller, Request<RequestBody<B>>, Share), Refused>
where
    B: Body<Data = Bytes, Error: Send> + Send + Unpin + 'static,
{
    let given = given(&request, need);
    if given != Credentials::None {
        let caller =
            app.access.caller(&given, origin(app, request.headers(), peer, &given)).await?;
        return Ok((caller, request, Share::default()));
    }
    let (head, body) = request.into_parts();
    let whole = body::read_of_stranger(app, body, head.uri.path()).await?;
    let (bytes, share) = (whole.bytes.clone(), whole.into_share());
    let request = Request::from_parts(head, RequestBody::Whole(Full::new(bytes.clone())));
    let headers = request.headers();
    let caller = if let Some(given) = credentials::signature(request.headers()) {
        let uri = request.uri();
        let signed = signature::SignedRequest {
            method: request.method().as_str(),
            path: uri.path_and_query().map_or("/", |path| path.as_str()),
            body: &bytes,
        };
        app.access.caller_of_nodes(&signed, given, origin(app, headers, peer, &Credentials::None))
    } else {
        let is_large = bytes.len() > body::LARGE_BYTES;
        let (request, given) = body::off_thread(is_large, move || {
            let given = of_form(&request, &bytes);
            Ok((request, given))
        })
        .await?;
        let origin = origin(app, request.headers(), peer, &given);
        let caller = app.access.caller(&given, origin).await?;
        return Ok((caller, request, share));
    };
    Ok((caller, request, share))
}

/// Returns the credentials of a request with a form body.
fn of_form<B>(request: &Request<B>, bytes: &[u8]) -> Credentials<'static> {
    let (headers, query) = (request.headers(), request.uri().query().unwrap_or_default());
    let pairs = Pairs::parse(query, body::form(headers, bytes)).ok();
    let given = pairs.as_ref().map(|pairs| credentials::of_form(headers, pairs));
    given.map_or(Credentials::None, Credentials::into_owned)
}

/// Checks the route's permission and the user's rate limit, and dispatches the request if both
/// pass.
#[inline]
fn admit<B>(
    app: &App,
    peer: IpAddr,
    caller: Caller,
    row: &'static Row,
    request: Request<RequestBody<B>>,
) -> Answering
where
    B: Body<Data = Bytes, Error: Send> + Send + Unpin + 'static,
{
    let uri = request.uri().clone();
    let need = row.need;
    match caller.admitted(need) {
        Ok(caller) if need != Need::Open && !app.rates.admits_user(&caller) => {
            dispatch::now(app, row, over_rate(app))
        }
        Ok(caller) => {
            let mut answering = serve(app, (peer, caller), row, request);
            answering.change_at((app, &uri), write_denial);
            answering
        }
        Err(denied) => {
            let mut refused = page(app, &denied, uri.path());
            if app.is_crowded() {
                refused.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            }
            dispatch::now(app, row, refused)
        }
    }
}

/// Dispatches the request, and records it in the audit log if it is administrative.
#[inline]
fn serve<B>(
    app: &App,
    (peer, caller): (IpAddr, Caller),
    row: &'static Row,
    request: Request<RequestBody<B>>,
) -> Answering
where
    B: Body<Data = Bytes, Error: Send> + Send + Unpin + 'static,
{
    let address = caller::proven_address(app, request.headers(), peer);
    let client = Client { peer, address, caller, is_noted: is_noted(row) };
    let Some(note) = Note::of(app, &client, &request) else {
        return dispatch::serve(app, client, row, request);
    };
    let answering = dispatch::serve(app, client, row, request);
    if is_shared(row.route) {
        let app = app.clone();
        return Answering::later(async move {
            let mut response = answering.response().await;
            note.end_shared(&app, &mut response).await;
            response
        });
    }
    answering.map(move |mut response| {
        note.end(&mut response);
        response
    })
}

/// Renders a denial. A starting node returns 503 instead, because it may not have applied a recent
/// grant yet.
fn page(app: &App, denied: &Denied, path: &str) -> Response {
    if app.node.has_started() {
        denial::page(denied, path)
    } else {
        let mut response = busy(STARTS);
        retry_soon(&mut response);
        response
    }
}

/// Replaces a handler's denial placeholder with the final error page.
#[inline]
fn write_denial(app: &App, response: &mut Response, path: &str) {
    if let Some(denied) = response.extensions_mut().remove::<Denied>() {
        *response = page(app, &denied, path);
    }
}
