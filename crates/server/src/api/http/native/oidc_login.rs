//! The console's JSON routes for the OIDC authorization code flow: list the providers, begin a
//! login, and complete it.

use std::net::IpAddr;

use bytes::Bytes;
use hyper::StatusCode;
use hyper::body::Body;
use hyper::header::{HeaderMap, HeaderValue, LOCATION, ORIGIN, REFERRER_POLICY};
use hyper::http::request::Parts;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::super::response::{
    EarlyResponse, PLAIN_JSON, Response, STARTING, TEXT, default_to_no_store, error_page,
    json as json_response, respond, unavailable,
};
use super::super::{body, client_address};
use super::session::{require_console, start_session};
use crate::api::http::console_request::{CONSOLE, ConsoleRequest};
use crate::api::http::error_code::{ApiErrorCode, WithErrorCode};
use crate::api::http::nacos::login::{audit_login, login_response};
use crate::api::state::App;
use crate::audit::Actor;
use crate::auth::{AuthState, AuthUnavailable, AuthorizationResponse, LoggedIn, OidcLoginError};
use crate::codec::bounded_json::parse_measured;
use crate::domain::access::oidc_refresh;

/// The OIDC login routes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OidcRoute {
    /// `GET /quorate/v1/login`: lists the OIDC providers that users can log in with.
    Issuers,
    /// `POST /quorate/v1/login/begin`: starts a login with one provider.
    Begin,
    /// `POST /quorate/v1/login/end`: completes a login with the provider's authorization response.
    End,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct BeginLoginRequest {
    issuer: String,
}

/// Handles an OIDC login request.
pub(crate) async fn handle<B>(
    app: App,
    peer: IpAddr,
    route: OidcRoute,
    parts: Parts,
    body: B,
) -> Response
where
    B: Body<Data = Bytes> + Unpin,
{
    let buffered = match body::read_json(&app, body, parts.uri.path()).await {
        Ok(buffered) => buffered,
        Err(rejection) => return *rejection,
    };
    let result = match route {
        OidcRoute::Issuers => {
            let issuers = json!({"issuers": app.auth.login_issuers()});
            Ok(json_response(StatusCode::OK, &PLAIN_JSON, &issuers))
        }
        OidcRoute::Begin => begin(&app, peer, &parts, &buffered.bytes).await,
        OidcRoute::End => end(&app, peer, &parts, &buffered.bytes).await,
    };
    let mut response = result.unwrap_or_else(|rejection| *rejection);
    default_to_no_store(response.headers_mut());
    response
}

async fn begin(
    app: &App,
    peer: IpAddr,
    parts: &Parts,
    bytes: &[u8],
) -> Result<Response, EarlyResponse> {
    let requested: OidcRequest<BeginLoginRequest> = read(peer, parts, bytes)?;
    let redirect = app.auth.begin_login(&requested.body.issuer, &requested.base_url).await;
    let redirect = redirect.map_err(|reason| login_error(reason, parts.uri.path()))?;
    Ok(json_response(StatusCode::OK, &PLAIN_JSON, &redirect))
}

async fn end(
    app: &App,
    peer: IpAddr,
    parts: &Parts,
    bytes: &[u8],
) -> Result<Response, EarlyResponse> {
    let OidcRequest::<AuthorizationResponse> { base_url, console, body: authorization } =
        read(peer, parts, bytes)?;
    // Return 503 while the node is starting, because it may not have replicated the providers and
    // roles yet.
    if !app.node.has_started() || app.auth.auth_state() == AuthState::Pending {
        return Err(Box::new(unavailable(STARTING)));
    }
    let from = client_address::verified_address(app, &parts.headers, peer);
    let login_result = match app.auth.complete_login(&authorization, &base_url, from).await {
        Ok(login_result) => {
            // Pass an empty actor: storing the login is not audited, because `audit_login` records
            // the login itself.
            let no_actor = Actor::default();
            let login =
                oidc_refresh::store_login(app.access_transaction(&no_actor), &login_result).await;
            app.auth.issue_login_token(&login_result, login.as_deref())
        }
        Err(reason) => Err(reason),
    };
    match login_result {
        Ok((name, logged_in)) => {
            audit_login(app, peer, parts, &name, true);
            if let Some(console) = console {
                return start_session(app, &console, parts, &name, &logged_in);
            }
            let LoggedIn { token, ttl, is_admin } = logged_in;
            Ok(login_response(&name, &token, ttl, is_admin))
        }
        Err(reason) => {
            if let OidcLoginError::Provider(text) = &reason {
                tracing::warn!(error = text, "OIDC login failed");
            }
            if reason != OidcLoginError::Busy {
                // Record only a configured provider name, never arbitrary client input.
                let known = app.auth.login_issuers();
                let entry = known.iter().find(|name| *name == authorization.issuer());
                audit_login(app, peer, parts, entry.map(String::as_str).unwrap_or_default(), false);
            }
            Err(login_error(reason, parts.uri.path()))
        }
    }
}

/// Handles a browser that returns from an OIDC provider to that provider's own redirect URI, by
/// redirecting it to the console's shared login page. Returns `None` for any other request.
pub(crate) fn redirect_callback(app: &App, path: &str, query: &str) -> Option<Response> {
    let query = Some(query).filter(|query| !query.is_empty())?;
    let next = HeaderValue::try_from(app.auth.shared_redirect_uri(path, query)?).ok()?;
    let mut response = respond(StatusCode::FOUND, &TEXT, "");
    let headers = response.headers_mut();
    headers.insert(LOCATION, next);
    // The URL contains the authorization code, so it must not be sent as a referrer or cached.
    headers.insert(REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    default_to_no_store(headers);
    Some(response)
}

/// A parsed login request.
struct OidcRequest<T> {
    /// The page's origin and path prefix, which precede `/console/login` in the redirect URI.
    base_url: String,
    /// The `Quorate-Console` header. `None` for the console of an older release, which expects a
    /// token instead of a cookie.
    console: Option<ConsoleRequest>,
    body: T,
}

fn read<T: DeserializeOwned>(
    peer: IpAddr,
    parts: &Parts,
    bytes: &[u8],
) -> Result<OidcRequest<T>, EarlyResponse> {
    let path = parts.uri.path();
    let bad = |status, text: &str| Box::new(error_page(status, text, path));
    if client_address::is_cross_site(&parts.headers, peer) {
        let text = "cross-site request rejected: a page from another site cannot log in";
        return Err(Box::new(bad(StatusCode::FORBIDDEN, text).with_code(ApiErrorCode::CrossSite)));
    }
    let origin = page_origin(&parts.headers).ok_or_else(|| {
        bad(
            StatusCode::BAD_REQUEST,
            "missing Origin header: OIDC login must be started from the console in a browser",
        )
    })?;
    let parsed = parse_measured(bytes);
    let body = parsed.map_err(|error| bad(StatusCode::BAD_REQUEST, &error.to_string()))?;
    let console =
        parts.headers.contains_key(&CONSOLE).then(|| require_console(parts)).transpose()?;
    let base_url = origin + console.as_ref().map_or("", |console| &console.prefix);
    Ok(OidcRequest { base_url, console, body })
}

/// Returns the page's origin. Browsers send `Origin` with every `POST`, and proxies do not rewrite
/// it.
fn page_origin(headers: &HeaderMap) -> Option<String> {
    let origin = client_address::header(headers, &ORIGIN)?;
    let is_web = origin.starts_with("http://") || origin.starts_with("https://");
    is_web.then(|| origin.to_owned())
}

fn login_error(reason: OidcLoginError, path: &str) -> EarlyResponse {
    match reason {
        OidcLoginError::Busy => AuthUnavailable.into(),
        OidcLoginError::Provider(text) => Box::new(
            error_page(StatusCode::BAD_GATEWAY, &text, path)
                .with_code(ApiErrorCode::OidcProviderError),
        ),
        OidcLoginError::Denied(text) => Box::new(
            error_page(StatusCode::FORBIDDEN, &text, path).with_code(ApiErrorCode::OidcDenied),
        ),
    }
}
