//! The console's routes to log in, read its session and log out. Their responses never contain a token.

use hyper::StatusCode;
use hyper::header::ORIGIN;
use hyper::http::request::Parts;
use serde::{Deserialize, Serialize};

use crate::api::http::console::request::{CONSOLE, ConsoleRequest};
use crate::api::http::console::session_cookie::{SessionCookie, cluster_tag};
use crate::api::http::nacos::login::{self, LoginOutcome};
use crate::api::http::native::pipeline::reply::{Json, NativeResult, ok};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::response::error_code::{ApiErrorCode, WithErrorCode};
use crate::api::http::response::{STARTING, error_page, unavailable};
use crate::api::state::App;
use crate::audit::{Actor, AuditEvent, Outcome};
use crate::auth::{AuthUnavailable, Credentials, LoggedIn};
use crate::codec::json_body;
use crate::domain::access::logout;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct PasswordLogin {
    username: String,
    password: String,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Session"))]
pub(crate) struct SessionBody {
    /// The logged-in user. Null without a valid session.
    user: Option<String>,
    /// An opaque identifier of the cluster. It lets the console detect that two URL paths lead to
    /// the same cluster.
    cluster: String,
}

/// Rejects a request that does not come from the console, before the body is read.
pub(crate) fn check_console(request: &NativeRequest) -> NativeResult<()> {
    require_console(&request.parts)?;
    Ok(())
}

/// Parses the `Quorate-Console` header. Fails if the request does not come from the console.
pub(in crate::api::http) fn require_console(parts: &Parts) -> NativeResult<ConsoleRequest> {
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

fn session_response(app: &App, user: Option<&str>) -> Json<SessionBody> {
    ok(&SessionBody { user: user.map(str::to_owned), cluster: cluster_tag(app) })
}

/// Returns the logged-in user, if any.
pub(crate) async fn show(request: NativeRequest) -> NativeResult<Json<SessionBody>> {
    let app = &request.app;
    let parts = &request.parts;
    let console = &require_console(parts)?;
    let session = SessionCookie::new(app, console, &parts.headers).session();
    let session = session.filter(|session| app.auth.is_console_session_valid(session));
    // Return 503 instead of "logged out", because a starting node may not have replicated the user
    // yet.
    if session.is_none() && !app.node.has_state() {
        return Err(Box::new(unavailable(STARTING)));
    }
    Ok(session_response(app, session.as_ref().map(|session| &*session.user)))
}

/// Logs in with a password, and sets the session cookie.
pub(crate) async fn log_in(request: NativeRequest) -> NativeResult<Json<SessionBody>> {
    let app = &request.app;
    let parts = &request.parts;
    let console = &require_console(parts)?;
    let invalid = |text: &str| request.error_page(StatusCode::BAD_REQUEST, text);
    // Require `Origin`, because its scheme determines whether the cookie is marked `Secure`.
    if !parts.headers.contains_key(ORIGIN) {
        return Err(invalid("missing Origin header: log in from the console in a browser"));
    }
    let PasswordLogin { username, password } =
        json_body::parse(request.body()).map_err(|error| invalid(&error.to_string()))?;
    let credentials = Credentials::Password { name: username.into(), password: password.into() };
    let LoginOutcome { name, logged_in } =
        login::verify(app, request.client.peer, parts, &credentials).await?;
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
) -> NativeResult<Json<SessionBody>> {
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
pub(crate) async fn log_out(request: NativeRequest) -> NativeResult<Json<SessionBody>> {
    let app = &request.app;
    let parts = &request.parts;
    let console = &require_console(parts)?;
    let cookie = SessionCookie::new(app, console, &parts.headers);
    let mut response = session_response(app, None);
    if let Some(session) = cookie.session() {
        // The cookie belongs to another user, who has logged in since this tab was loaded. Leave
        // that session alone.
        if session.user != console.user {
            return Ok(response);
        }
        let result = logout::log_out(&app.node, &session, app.deadline()).await;
        let ConsoleRequest { user, .. } = console;
        app.audit.record(AuditEvent {
            actor: Actor { user: user.clone(), ..request.actor() },
            action: "logout".to_owned(),
            resource: user.clone(),
            outcome: if result.is_ok() { Outcome::Done } else { Outcome::Failed },
            ..AuditEvent::default()
        });
        if let Err(failure) = result {
            let mut rejection = request.failure_page(&failure);
            cookie.remove(rejection.headers_mut());
            return Err(rejection);
        }
    }
    cookie.remove(response.headers_mut());
    Ok(response)
}

#[cfg(test)]
pub(crate) mod docs {
    use super::*;
    use crate::api::http::native::openapi::prelude::*;

    pub(crate) fn show() -> OperationSpec {
        OperationSpec::new(Tag::Login, "getSession", "Get the user of the console's session cookie")
            .param(Param::console_header().required())
            .response(200, "The session")
            .response(403, "The request comes from another site")
    }

    pub(crate) fn log_in() -> OperationSpec {
        OperationSpec::new(Tag::Login, "logIn", "Log in to the console")
            .details(
                "Requires an Origin header. Clients other than the console log in at \
                 /v3/auth/user/login.",
            )
            .param(Param::console_header().required())
            .body::<PasswordLogin>()
            .response(200, "The new session. Set-Cookie carries it.")
            .response(403, "The request comes from another site")
            .raw(403, BodySpec::TEXT, "The user name or the password is wrong")
            .header("Set-Cookie")
    }

    pub(crate) fn log_out() -> OperationSpec {
        OperationSpec::new(Tag::Login, "logOut", "End the console's session on all nodes")
            .details(
                "Does nothing if the cookie belongs to another user than the header names. A 503 \
                 still deletes the cookie, but a copy of it may stay valid.",
            )
            .param(Param::console_header().required())
            .response(200, "The session has ended")
            .response(403, "The request comes from another site")
            .header("Set-Cookie")
    }
}
