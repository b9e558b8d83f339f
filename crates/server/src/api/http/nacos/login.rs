//! Password login for all Nacos client versions.
//!
//! Unless access control is enforced, any name and password are accepted, as in Nacos. Valid
//! credentials still get a real token, so enabling enforcement does not lock those clients out.

use std::net::IpAddr;

use bytes::Bytes;
use hyper::StatusCode;
use hyper::body::Body;
use hyper::header::{AUTHORIZATION, HeaderMap, HeaderValue, USER_AGENT};
use hyper::http::request::Parts;
use serde::Serialize;

use crate::api::http::request::sender::Client;
use crate::api::http::request::{body, client_address, credentials};
use crate::api::http::response::error_code::{ApiErrorCode, WithErrorCode};
use crate::api::http::response::{
    EarlyResponse, PLAIN_JSON, Response, STARTING, TEXT, denial, json, malformed, missing, respond,
    unavailable,
};
use crate::api::state::App;
use crate::audit::{AuditEvent, Outcome};
use crate::auth::{
    AuthState, Caller, Credentials, LOGIN_BLOCKED, LoggedIn, LoginRejected, PLACEHOLDER_TOKEN,
};
use crate::codec::form::FormParams;
use crate::domain::access::users::has_user;

/// The `tokenTtl`, in seconds, of the placeholder token that a client gets if its credentials are
/// wrong while access control is not enforced. It is short so that the client soon logs in again,
/// and gets a real token if its user has been created by then.
const PLACEHOLDER_TTL: u64 = 600;
/// Longest `tokenTtl` reported to Java clients, in seconds. The token itself stays valid for
/// `token_ttl`.
///
/// nacos-client before 2.5.0 does not log in again after a 403, only when `tokenTtl` has nearly
/// passed. This limit bounds how long such a client is locked out after its token is revoked. It
/// applies to all Java clients, because the login request does not reveal the client's version.
const MAX_JAVA_TTL: u64 = 600;
/// The name that the audit log shows for a login with a nonexistent user name. It cannot collide
/// with a real name, because those contain no spaces.
const UNKNOWN_USER: &str = "(unknown user)";

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "LoginToken"))]
pub(in crate::api::http) struct LoginBody<'a> {
    access_token: &'a str,
    /// Lifetime in seconds.
    token_ttl: u64,
    global_admin: bool,
    username: &'a str,
}

/// Handles `POST /nacos/v1/auth/login` and its aliases.
pub(crate) async fn handle<B>(app: App, peer: IpAddr, parts: Parts, body: B) -> Response
where
    B: Body<Data = Bytes> + Unpin,
{
    let buffered = match body::read(&app, body, parts.uri.path()).await {
        Ok(buffered) => buffered,
        Err(rejection) => return *rejection,
    };
    log_in(&app, peer, &parts, &buffered.bytes).await.unwrap_or_else(|rejection| *rejection)
}

fn is_sent(params: &FormParams<'_>, name: &str) -> bool {
    matches!(params.first(name), Ok(Some(_)))
}

/// Reads the user name and password. The v3 route also accepts a token.
fn read<'a>(parts: &'a Parts, params: &FormParams<'a>) -> Result<Credentials<'a>, EarlyResponse> {
    let path = parts.uri.path();
    match credentials::from_form(&parts.headers, params) {
        // A client may send its old token together with a password. The password takes precedence.
        Credentials::Token(token) if path.contains("/v3/") && !is_sent(params, "password") => {
            return Ok(Credentials::Token(token));
        }
        credentials @ Credentials::Password { .. } => return Ok(credentials),
        Credentials::Token(_) | Credentials::None => {}
    }
    let required = |name| params.first(name).map_err(malformed)?.ok_or_else(|| missing(name, path));
    Ok(Credentials::Password { name: required("username")?, password: required("password")? })
}

async fn log_in(
    app: &App,
    peer: IpAddr,
    parts: &Parts,
    body: &[u8],
) -> Result<Response, EarlyResponse> {
    let form = body::form(&parts.headers, body);
    let params =
        FormParams::parse(parts.uri.query().unwrap_or_default(), form).map_err(malformed)?;
    let credentials = read(parts, &params)?;
    let LoginOutcome { name, logged_in } = verify(app, peer, parts, &credentials).await?;
    let is_open = matches!(app.auth.auth_state(), AuthState::Off | AuthState::Observing);
    // An unknown name may be a password. While access control is off, connections have no user.
    let has_name = app.auth.auth_state() != AuthState::Off
        && (logged_in.is_ok() || !is_open && has_user(&app.node, &name));
    app.client_activity.record_login(
        client_address::verified_address(app, &parts.headers, peer),
        if has_name { &name } else { "" },
        client_address::sdk(&parts.headers),
        is_open || logged_in.is_ok(),
    );
    Ok(match logged_in {
        Ok(LoggedIn { token, ttl, is_admin }) => {
            login_response(&name, &token, reported_ttl(&parts.headers, ttl), is_admin)
        }
        Err(_) if is_open => {
            let name = if name.is_empty() { "nacos" } else { &name };
            login_response(name, PLACEHOLDER_TOKEN, PLACEHOLDER_TTL, true)
        }
        Err(reason) => rejection(app, reason),
    })
}

/// The result of checking a login's credentials.
pub(in crate::api::http) struct LoginOutcome {
    pub(in crate::api::http) name: String,
    pub(in crate::api::http) logged_in: Result<LoggedIn, LoginRejected>,
}

/// Checks a login's credentials, and records the attempt in the audit log.
pub(in crate::api::http) async fn verify(
    app: &App,
    peer: IpAddr,
    parts: &Parts,
    credentials: &Credentials<'_>,
) -> Result<LoginOutcome, EarlyResponse> {
    let (name, logged_in) = match credentials {
        Credentials::Password { name, password } => {
            let from = client_address::verified_address(app, &parts.headers, peer);
            match app.auth.log_in(name, password, from).await? {
                Ok((user, logged_in)) => (user, Ok(logged_in)),
                Err(reason) => (name.to_string(), Err(reason)),
            }
        }
        Credentials::Token(token) => {
            let (user, logged_in) = app.auth.log_in_with_token(token).await?.unwrap_or_default();
            (user, logged_in.ok_or(LoginRejected::Invalid))
        }
        Credentials::None => (String::new(), Err(LoginRejected::Invalid)),
    };
    if logged_in.is_ok() || app.auth.auth_state() != AuthState::Off {
        // Record the name only if it is empty or belongs to a real user. Any other text may be a
        // password or a token that was entered as the user name.
        let is_safe = logged_in.is_ok() || name.is_empty() || has_user(&app.node, &name);
        audit_login(
            app,
            peer,
            parts,
            if is_safe { &name } else { UNKNOWN_USER },
            logged_in.is_ok(),
        );
    }
    Ok(LoginOutcome { name, logged_in })
}

/// Returns the response to wrong credentials.
pub(in crate::api::http) fn rejection(app: &App, reason: LoginRejected) -> Response {
    // Return 503 while the node is starting, because it may not have replicated the users yet.
    if !app.node.has_started() || app.auth.auth_state() == AuthState::Pending {
        return unavailable(STARTING);
    }
    let text = "User not found! Please check user exist or password is right!";
    let mut response = respond(StatusCode::FORBIDDEN, &TEXT, text);
    if reason == LoginRejected::Blocked {
        response = denial::with_denied_header(response, LOGIN_BLOCKED);
    }
    response.with_code(ApiErrorCode::InvalidCredentials)
}

/// Returns the `tokenTtl` for a login response: see [`MAX_JAVA_TTL`].
fn reported_ttl(headers: &HeaderMap, ttl: u64) -> u64 {
    // nacos-client sets no `User-Agent` on its login request, so also match the JDK's default,
    // `Java/…`.
    let agent = client_address::header(headers, &USER_AGENT).unwrap_or_default();
    let is_java = agent.starts_with("Java/") || agent.starts_with("Nacos-Java-Client");
    if is_java { ttl.min(MAX_JAVA_TTL) } else { ttl }
}

/// Records a login attempt in the audit log. Do not pass unverified client input as `name`, because
/// it may be a password.
pub(in crate::api::http) fn audit_login(
    app: &App,
    peer: IpAddr,
    parts: &Parts,
    name: &str,
    is_success: bool,
) {
    let address = client_address::verified_address(app, &parts.headers, peer);
    let client = Client { peer, address, caller: Caller::unrestricted(), is_audited: true };
    let mut actor = client_address::actor(app, &client, &parts.headers);
    if is_success {
        name.clone_into(&mut actor.user);
    }
    let outcome = match app.auth.auth_state() {
        _ if is_success => Outcome::Done,
        AuthState::Off | AuthState::Observing => Outcome::Observed,
        AuthState::Pending | AuthState::Enforcing => Outcome::Refused,
    };
    let action = "login".to_owned();
    let resource = if name.is_empty() { UNKNOWN_USER } else { name }.to_owned();
    app.audit.record(AuditEvent { actor, action, resource, outcome, ..AuditEvent::default() });
}

pub(in crate::api::http) fn login_response(
    username: &str,
    access_token: &str,
    token_ttl: u64,
    global_admin: bool,
) -> Response {
    let login_response = LoginBody { access_token, token_ttl, global_admin, username };
    let mut response = json(StatusCode::OK, &PLAIN_JSON, &login_response);
    if let Ok(token) = HeaderValue::try_from(format!("Bearer {access_token}")) {
        response.headers_mut().insert(AUTHORIZATION, token);
    }
    response
}

#[cfg(test)]
mod tests {
    use hyper::Request;

    use super::*;
    use crate::api::http::response::tests::response_parts;

    fn parse(uri: &str, body: &'static [u8]) -> String {
        let request =
            Request::post(uri).header("Content-Type", "application/x-www-form-urlencoded");
        let (parts, ()) = request.body(()).unwrap().into_parts();
        let form = body::form(&parts.headers, body);
        let params = FormParams::parse(parts.uri.query().unwrap_or_default(), form).unwrap();
        match read(&parts, &params) {
            Ok(credentials) => format!("{credentials:?}"),
            Err(rejection) => response_parts(*rejection).0.to_string(),
        }
    }

    #[test]
    fn login_requires_credentials() {
        let buffered = r#"Password { name: "me", password: "x" }"#;
        assert_eq!(parse("/nacos/v1/auth/users/login?username=me", b"password=x"), buffered);
        assert_eq!(parse("/nacos/v3/auth/user/login", b"username=me&password=x"), buffered);
        assert_eq!(parse("/nacos/v1/auth/login", b"username=me"), "400");
        assert_eq!(parse("/nacos/v1/auth/login", b"accessToken=x"), "400");
        assert_eq!(parse("/nacos/v3/auth/user/login?accessToken=x", b""), r#"Token("x")"#);
        let both = "/nacos/v3/auth/user/login?accessToken=x&username=me";
        assert_eq!(parse(both, b"password=x"), buffered);
    }

    #[test]
    fn login_response_uses_nacos_format() {
        let (status, headers, body) = response_parts(login_response("me", "t", 18_000, true));
        let expected = r#"{"accessToken":"t","tokenTtl":18000,"globalAdmin":true,"username":"me"}"#;
        assert_eq!((status, body.as_str()), (200, expected));
        assert!(headers.contains(&("authorization".to_owned(), "Bearer t".to_owned())));
    }
}
