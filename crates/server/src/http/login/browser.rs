//! The console's JSON routes for the OIDC authorization code flow: list the providers, begin a
//! login, and complete it.

use std::net::IpAddr;

use bytes::Bytes;
use hyper::body::Body;
use hyper::header::{HeaderMap, HeaderValue, LOCATION, ORIGIN, REFERRER_POLICY};
use hyper::http::request::Parts;
use hyper::{StatusCode, Uri};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::super::response::{
    PLAIN_JSON, Refused, Response, STARTS, TEXT, busy, error_page, json as answer_json,
    never_store, respond,
};
use super::super::{body, caller};
use super::{note, told};
use crate::access::{Busy, LoggedIn, NoLogin, Returned, Stance};
use crate::app::App;
use crate::audit::Actor;
use crate::operations::logins;

/// The OIDC login routes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BrowserRoute {
    /// `GET /quorate/v1/login`
    Issuers,
    /// `POST /quorate/v1/login/begin`
    Begin,
    /// `POST /quorate/v1/login/end`
    End,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ChosenIssuer {
    issuer: String,
}

/// Handles an OIDC login request.
pub(crate) async fn answer<B>(
    app: App,
    peer: IpAddr,
    asked: BrowserRoute,
    head: Parts,
    body: B,
) -> Response
where
    B: Body<Data = Bytes> + Unpin,
{
    let whole = match body::read(&app, body, head.uri.path()).await {
        Ok(whole) => whole,
        Err(refused) => return *refused,
    };
    let done = match asked {
        BrowserRoute::Issuers => {
            let issuers = json!({"issuers": app.access.login_issuers()});
            Ok(answer_json(StatusCode::OK, &PLAIN_JSON, &issuers))
        }
        BrowserRoute::Begin => begin(&app, peer, &head, &whole.bytes).await,
        BrowserRoute::End => end(&app, peer, &head, &whole.bytes).await,
    };
    let mut response = done.unwrap_or_else(|refused| *refused);
    never_store(response.headers_mut());
    response
}

async fn begin(app: &App, peer: IpAddr, head: &Parts, bytes: &[u8]) -> Result<Response, Refused> {
    let (console, wanted): (_, ChosenIssuer) = read(peer, head, bytes)?;
    let begun = app.access.begin_login(&wanted.issuer, &console).await;
    let begun = begun.map_err(|why| refused(why, head.uri.path()))?;
    Ok(answer_json(StatusCode::OK, &PLAIN_JSON, &begun))
}

async fn end(app: &App, peer: IpAddr, head: &Parts, bytes: &[u8]) -> Result<Response, Refused> {
    let (console, returned): (_, Returned) = read(peer, head, bytes)?;
    // The node has not replicated the providers and roles yet.
    if !app.node.has_started() || app.access.stance() == Stance::Starting {
        return Err(Box::new(busy(STARTS)));
    }
    let from = caller::proven_address(app, &head.headers, peer);
    let arrived = match app.access.end_login(&returned, &console, from).await {
        Ok(arrived) => {
            // No actor is needed, because the login itself is recorded in the audit log.
            let nobody = Actor::default();
            let login = logins::begin(app.edit(&nobody), &arrived).await;
            app.access.welcome(&arrived, login.as_deref())
        }
        Err(why) => Err(why),
    };
    match arrived {
        Ok((name, LoggedIn { token, ttl, is_admin })) => {
            note(app, peer, head, &name, true);
            Ok(told(&name, &token, ttl, is_admin))
        }
        Err(why) => {
            if let NoLogin::Issuer(text) = &why {
                tracing::warn!(error = text, "OIDC login failed");
            }
            if why != NoLogin::Busy {
                // Record only a configured provider name, never arbitrary client input.
                let known = app.access.login_issuers();
                let entry = known.iter().find(|name| *name == returned.issuer());
                note(app, peer, head, entry.map(String::as_str).unwrap_or_default(), false);
            }
            Err(refused(why, head.uri.path()))
        }
    }
}

/// Redirects a browser that has returned to the redirect URI of a specific provider.
pub(crate) fn came_back(app: &App, uri: &Uri) -> Option<Response> {
    let query = uri.query().filter(|query| !query.is_empty())?;
    let next = HeaderValue::try_from(app.access.next_address(uri.path(), query)?).ok()?;
    let mut response = respond(StatusCode::FOUND, &TEXT, "");
    let headers = response.headers_mut();
    headers.insert(LOCATION, next);
    // The URL contains the authorization code.
    headers.insert(REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    never_store(headers);
    Some(response)
}

/// Returns the origin of the requesting page and the parsed JSON body.
fn read<T: DeserializeOwned>(
    peer: IpAddr,
    head: &Parts,
    bytes: &[u8],
) -> Result<(String, T), Refused> {
    let path = head.uri.path();
    let bad = |status, text: &str| Box::new(error_page(status, text, path));
    if caller::is_of_page_elsewhere(&head.headers, peer) {
        let text = "cross-site request rejected: a page from another site cannot log in";
        return Err(bad(StatusCode::FORBIDDEN, text));
    }
    let console = page(&head.headers).ok_or_else(|| {
        bad(
            StatusCode::BAD_REQUEST,
            "missing Origin header: OIDC login must be started from the console in a browser",
        )
    })?;
    let said = serde_json::from_slice(bytes);
    Ok((console, said.map_err(|error| bad(StatusCode::BAD_REQUEST, &error.to_string()))?))
}

/// Returns the page's origin. Browsers send `Origin` with every `POST`, and proxies do not rewrite
/// it.
fn page(headers: &HeaderMap) -> Option<String> {
    let origin = caller::header(headers, &ORIGIN)?;
    let is_web = origin.starts_with("http://") || origin.starts_with("https://");
    is_web.then(|| origin.to_owned())
}

fn refused(why: NoLogin, path: &str) -> Refused {
    match why {
        NoLogin::Busy => Busy.into(),
        NoLogin::Issuer(text) => Box::new(error_page(StatusCode::BAD_GATEWAY, &text, path)),
        NoLogin::Refused(text) => Box::new(error_page(StatusCode::FORBIDDEN, &text, path)),
    }
}
