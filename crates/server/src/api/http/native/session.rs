//! The console's routes to log in, read its session and log out. Their responses never contain a token.

use std::net::IpAddr;

use bytes::Bytes;
use hyper::StatusCode;
use hyper::body::Body;
use hyper::header::ORIGIN;
use hyper::http::request::Parts;
use serde::{Deserialize, Serialize};

use crate::api::http::console_request::{CONSOLE, ConsoleRequest};
use crate::api::http::error_code::{ApiErrorCode, WithErrorCode};
use crate::api::http::nacos::login::{self, LoginOutcome};
use crate::api::http::request_sender::Client;
use crate::api::http::response::{
    EarlyResponse, PLAIN_JSON, Response, STARTING, error_page, json, unavailable,
};
use crate::api::http::session_cookie::{SessionCookie, cluster_tag};
use crate::api::http::{body, client_address};
use crate::api::state::App;
use crate::audit::{Actor, AuditEvent, Outcome};
use crate::auth::{AuthUnavailable, Credentials, LoggedIn};
use crate::codec::bounded_json::parse_measured;
use crate::domain::access::logout;

/// The session routes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SessionRoute {
    /// `GET /quorate/v1/session`: returns the logged-in user, if any.
    Show,
    /// `POST /quorate/v1/session`: logs in with a password and sets the session cookie.
    LogIn,
    /// `DELETE /quorate/v1/session`: logs out and deletes the session cookie.
    LogOut,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PasswordLogin {
    username: String,
    password: String,
}

#[derive(Serialize)]
struct SessionBody<'a> {
    /// The logged-in user, or `None` if the request has no valid session.
    user: Option<&'a str>,
    /// A hash that identifies the cluster. It lets the console detect that two URL paths lead to
    /// the same cluster.
    cluster: String,
}

/// Handles a session request.
pub(crate) async fn handle<B>(
    app: App,
    client: Client,
    route: SessionRoute,
    parts: Parts,
    body: B,
) -> Response
where
    B: Body<Data = Bytes> + Unpin,
{
    let console = match require_console(&parts) {
        Ok(console) => console,
        Err(rejection) => return *rejection,
    };
    match route {
        SessionRoute::Show => show(&app, &console, &parts),
        SessionRoute::LogOut => log_out(&app, &client, &console, &parts).await,
        SessionRoute::LogIn => {
            let result = match body::read_json(&app, body, parts.uri.path()).await {
                Ok(buffered) => log_in(&app, client.peer, &console, &parts, &buffered.bytes).await,
                Err(rejection) => Err(rejection),
            };
            result.unwrap_or_else(|rejection| *rejection)
        }
    }
}

/// Parses the `Quorate-Console` header. Fails if the request does not come from the console.
pub(in crate::api::http) fn require_console(
    parts: &Parts,
) -> Result<ConsoleRequest, EarlyResponse> {
    ConsoleRequest::read(&parts.headers).ok_or_else(|| {
        let path = parts.uri.path();
        Box::new(if parts.headers.contains_key(&CONSOLE) {
            let text = "cross-site request rejected: the Quorate-Console header is malformed, or the \
                 Origin header differs from Host; a proxy must forward the Host header";
            error_page(StatusCode::FORBIDDEN, text, path).with_code(ApiErrorCode::CrossSite)
        } else {
            let text = "missing Quorate-Console header: sessions are only for the console; other \
                 clients log in at /v3/auth/user/login";
            error_page(StatusCode::BAD_REQUEST, text, path)
        })
    })
}

fn session_response(app: &App, user: Option<&str>) -> Response {
    json(StatusCode::OK, &PLAIN_JSON, &SessionBody { user, cluster: cluster_tag(app) })
}

fn show(app: &App, console: &ConsoleRequest, parts: &Parts) -> Response {
    let session = SessionCookie::new(app, console, &parts.headers).session();
    let session = session.filter(|session| app.auth.is_console_session_valid(session));
    // Return 503 instead of "logged out", because a starting node may not have replicated the user
    // yet.
    if session.is_none() && !app.node.has_state() {
        return unavailable(STARTING);
    }
    session_response(app, session.as_ref().map(|session| &*session.user))
}

async fn log_in(
    app: &App,
    peer: IpAddr,
    console: &ConsoleRequest,
    parts: &Parts,
    bytes: &[u8],
) -> Result<Response, EarlyResponse> {
    let invalid =
        |text: &str| Box::new(error_page(StatusCode::BAD_REQUEST, text, parts.uri.path()));
    // Require `Origin`, because its scheme determines whether the cookie is marked `Secure`.
    if !parts.headers.contains_key(ORIGIN) {
        return Err(invalid("missing Origin header: log in from the console in a browser"));
    }
    let PasswordLogin { username, password } =
        parse_measured(bytes).map_err(|error| invalid(&error.to_string()))?;
    let credentials = Credentials::Password { name: username.into(), password: password.into() };
    let LoginOutcome { name, logged_in } = login::verify(app, peer, parts, &credentials).await?;
    let logged_in = logged_in.map_err(|reason| Box::new(login::rejection(app, reason)))?;
    start_session(app, console, parts, &name, &logged_in)
}

/// Returns the response to a successful login, which sets the session cookie.
pub(in crate::api::http) fn start_session(
    app: &App,
    console: &ConsoleRequest,
    parts: &Parts,
    user: &str,
    logged_in: &LoggedIn,
) -> Result<Response, EarlyResponse> {
    let sealed = app.auth.seal_console_session(user, logged_in).ok_or(AuthUnavailable)?;
    let mut response = session_response(app, Some(user));
    let cookie = SessionCookie::new(app, console, &parts.headers);
    cookie.set(&sealed, response.headers_mut()).ok_or_else(|| {
        let text = "the login is too large for a cookie; reduce the number of groups that the role \
             mappings match";
        Box::new(error_page(StatusCode::PAYLOAD_TOO_LARGE, text, parts.uri.path()))
    })?;
    Ok(response)
}

/// Ends the session. The browser deletes the cookie even if the logout cannot be replicated.
async fn log_out(app: &App, client: &Client, console: &ConsoleRequest, parts: &Parts) -> Response {
    let cookie = SessionCookie::new(app, console, &parts.headers);
    let mut response = session_response(app, None);
    if let Some(session) = cookie.session() {
        // The cookie belongs to another user, who has logged in since this tab was loaded. Leave
        // that session alone.
        if session.user != console.user {
            return response;
        }
        let result = logout::log_out(&app.node, &session, app.deadline()).await;
        let ConsoleRequest { user, .. } = console;
        app.audit.record(AuditEvent {
            actor: Actor {
                user: user.clone(),
                ..client_address::actor(app, client, &parts.headers)
            },
            action: "logout".to_owned(),
            resource: user.clone(),
            outcome: if result.is_ok() { Outcome::Done } else { Outcome::Failed },
        });
        if let Err(failure) = result {
            let text = failure.client_message().unwrap_or_else(|| failure.to_string());
            response = error_page(failure.status(), &text, parts.uri.path()).with_code_of(&failure);
        }
    }
    cookie.remove(response.headers_mut());
    response
}
