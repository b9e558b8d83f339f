//! The console's JSON routes for the OIDC authorization code flow: list the providers, begin a
//! login, and complete it.

use hyper::StatusCode;
use hyper::header::{HeaderMap, HeaderValue, LOCATION, ORIGIN, REFERRER_POLICY};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::session::{require_console, start_session};
use crate::api::http::console::request::{CONSOLE, ConsoleRequest};
use crate::api::http::nacos::login::{audit_login, login_response};
use crate::api::http::native::pipeline::reply::{Json, NativeResult, ok};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::request::client_address;
use crate::api::http::response::error_code::{ApiErrorCode, WithErrorCode};
use crate::api::http::response::{
    EarlyResponse, Response, STARTING, TEXT, default_to_no_store, error_page, respond, unavailable,
};
use crate::api::state::App;
use crate::audit::Actor;
use crate::auth::{
    AuthState, AuthUnavailable, AuthorizationResponse, LoggedIn, LoginRedirect, OidcLoginError,
};
use crate::codec::json_body;
use crate::domain::access::oidc_refresh;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct BeginLoginRequest {
    /// Name of the provider.
    issuer: String,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct LoginIssuers {
    issuers: Vec<String>,
}

/// Lists the OIDC providers that users can log in with.
pub(crate) async fn issuers(request: NativeRequest) -> NativeResult<Json<LoginIssuers>> {
    Ok(ok(&LoginIssuers { issuers: request.app.auth.login_issuers() }))
}

/// Starts a login with one provider.
pub(crate) async fn begin(request: NativeRequest) -> NativeResult<Json<LoginRedirect>> {
    let app = &request.app;
    let requested: OidcRequest<BeginLoginRequest> = read(&request)?;
    let redirect = app.auth.begin_login(&requested.body.issuer, &requested.base_url).await;
    let redirect = redirect.map_err(|reason| login_error(reason, request.path()))?;
    Ok(ok(&redirect))
}

/// Completes a login with the provider's authorization response.
pub(crate) async fn end(request: NativeRequest) -> NativeResult<Response> {
    let app = &request.app;
    let parts = &request.parts;
    let peer = request.client.peer;
    let OidcRequest::<AuthorizationResponse> { base_url, console, body: authorization } =
        read(&request)?;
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
                return start_session(app, &console, parts, &name, &logged_in).map(Response::from);
            }
            let LoggedIn { token, ttl, is_admin } = logged_in;
            Ok(login_response(&name, &token, ttl, is_admin))
        }
        Err(reason) => {
            if let OidcLoginError::Provider(text) = &reason {
                tracing::warn!(target: "quorate::api::http::native::oidc_login", error = text, "OIDC login failed");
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
    let next =
        HeaderValue::try_from(app.auth.shared_redirect_uri(path, query)?.into_bytes()).ok()?;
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
    /// The `Quorate-Console` header. Without it, the response has a token instead of a cookie.
    console: Option<ConsoleRequest>,
    body: T,
}

fn read<T: DeserializeOwned>(request: &NativeRequest) -> NativeResult<OidcRequest<T>> {
    let parts = &request.parts;
    let bad = |status, text: &str| request.error_page(status, text);
    if client_address::is_cross_site(&request.app.http.hosts, &parts.headers, request.client.peer) {
        let text = "cross-site request rejected: a page from another site cannot log in";
        return Err(Box::new(bad(StatusCode::FORBIDDEN, text).with_code(ApiErrorCode::CrossSite)));
    }
    let origin = page_origin(&parts.headers).ok_or_else(|| {
        bad(
            StatusCode::BAD_REQUEST,
            "missing Origin header: OIDC login must be started from the console in a browser",
        )
    })?;
    let parsed = json_body::parse(request.body());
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

#[cfg(test)]
pub(crate) mod docs {
    use super::*;
    use crate::api::http::nacos::login::LoginBody;
    use crate::api::http::native::access::session::SessionBody;
    use crate::api::http::native::openapi::prelude::*;

    #[derive(schemars::JsonSchema)]
    #[schemars(untagged, inline)]
    #[expect(dead_code, reason = "only the schema is used")]
    enum CompletedLogin {
        Session(SessionBody),
        Token(LoginBody<'static>),
    }

    fn origin() -> Param {
        let text = "Origin of the console's page, which determines the redirect URI";
        Param::text("Origin", text).in_header().required()
    }

    pub(crate) fn issuers() -> OperationSpec {
        OperationSpec::new(
            Tag::Login,
            "listLoginIssuers",
            "List the OIDC providers that users can log in with",
        )
        .response(200, "The names of the providers")
    }

    pub(crate) fn begin() -> OperationSpec {
        OperationSpec::new(Tag::Login, "beginLogin", "Start an OIDC login")
            .param(origin())
            .param(Param::console_header())
            .body::<BeginLoginRequest>()
            .response(200, "The authorization request")
            .response(403, "The login is denied, or the request comes from another site")
            .response(502, "The provider failed")
    }

    pub(crate) fn end() -> OperationSpec {
        OperationSpec::new(Tag::Login, "endLogin", "Complete an OIDC login")
            .param(origin())
            .param(Param::console_header())
            .body::<AuthorizationResponse>()
            .raw(
                200,
                BodySpec::json::<CompletedLogin>(),
                "With Quorate-Console, the session that Set-Cookie carries. Otherwise, a token.",
            )
            .response(403, "The login is denied, or the request comes from another site")
            .response(502, "The provider failed")
            .header("Set-Cookie")
    }
}
