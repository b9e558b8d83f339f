//! Password login for all Nacos client versions.
//!
//! Unless access control is enforced, any name and password are accepted, as in Nacos. Valid
//! credentials still get a real token, so enabling enforcement does not lock those clients out.

pub(crate) mod browser;

use std::net::IpAddr;

use bytes::Bytes;
use hyper::StatusCode;
use hyper::body::Body;
use hyper::header::{AUTHORIZATION, HeaderMap, HeaderValue, USER_AGENT};
use hyper::http::request::Parts;
use serde::Serialize;

use super::client::Client;
use super::response::{
    PLAIN_JSON, Refused, Response, STARTS, TEXT, busy, json, malformed, missing, respond,
};
use super::{body, caller, credentials};
use crate::access::{Caller, Credentials, LoggedIn, NO_TOKEN, Stance};
use crate::app::App;
use crate::audit::{AuditEvent, Outcome};
use crate::operations::access::has_user;
use crate::text::pairs::Pairs;

/// The `tokenTtl`, in seconds, for a client that got no real token. Its user may exist by the next
/// login.
const AGAIN_AFTER: u64 = 600;
/// Longest `tokenTtl` reported to Java clients, in seconds. The token itself stays valid for `token_ttl`.
///
/// nacos-client before 2.5.0 does not log in again after a 403, only when `tokenTtl` has nearly passed. This limit
/// bounds its outage after its token is revoked. The login request does not reveal the client's version.
const MAX_JAVA_TTL: u64 = 600;
/// Recorded in place of a user name that does not exist. No real name contains a space.
const UNKNOWN_USER: &str = "(unknown user)";

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct LoginBody<'a> {
    access_token: &'a str,
    token_ttl: u64,
    global_admin: bool,
    username: &'a str,
}

/// Handles `POST /nacos/v1/auth/login` and its aliases.
pub(crate) async fn answer<B>(app: App, peer: IpAddr, head: Parts, body: B) -> Response
where
    B: Body<Data = Bytes> + Unpin,
{
    let whole = match body::read(&app, body, head.uri.path()).await {
        Ok(whole) => whole,
        Err(refused) => return *refused,
    };
    log_in(&app, peer, &head, &whole.bytes).await.unwrap_or_else(|refused| *refused)
}

fn is_sent(pairs: &Pairs<'_>, name: &str) -> bool {
    matches!(pairs.first(name), Ok(Some(_)))
}

/// Reads the user name and password. The v3 route also accepts a token.
fn read<'a>(head: &'a Parts, pairs: &Pairs<'a>) -> Result<Credentials<'a>, Refused> {
    let path = head.uri.path();
    match credentials::of_form(&head.headers, pairs) {
        // A client may send its old token together with a password. The password takes precedence.
        Credentials::Token(token) if path.contains("/v3/") && !is_sent(pairs, "password") => {
            return Ok(Credentials::Token(token));
        }
        given @ Credentials::Password { .. } => return Ok(given),
        Credentials::Token(_) | Credentials::None => {}
    }
    let required = |name| pairs.first(name).map_err(malformed)?.ok_or_else(|| missing(name, path));
    Ok(Credentials::Password { name: required("username")?, password: required("password")? })
}

async fn log_in(app: &App, peer: IpAddr, head: &Parts, body: &[u8]) -> Result<Response, Refused> {
    let form = body::form(&head.headers, body);
    let pairs = Pairs::parse(head.uri.query().unwrap_or_default(), form).map_err(malformed)?;
    let given = read(head, &pairs)?;
    let (name, logged_in) = match &given {
        Credentials::Password { name, password } => {
            let from = caller::proven_address(app, &head.headers, peer);
            let (user, logged_in) = app.access.log_in(name, password, from).await?.unzip();
            (user.unwrap_or_else(|| name.to_string()), logged_in)
        }
        Credentials::Token(token) => app.access.known_by(token).await?.unwrap_or_default(),
        Credentials::None => Default::default(),
    };
    let is_open = matches!(app.access.stance(), Stance::Open | Stance::Observing);
    if logged_in.is_some() || app.access.stance() != Stance::Open {
        // Any other text in this field may be a password or a token.
        let is_safe = logged_in.is_some() || name.is_empty() || has_user(&app.node, &name);
        note(app, peer, head, if is_safe { &name } else { UNKNOWN_USER }, logged_in.is_some());
    }
    Ok(match logged_in {
        Some(LoggedIn { token, ttl, is_admin }) => {
            told(&name, &token, reported_ttl(&head.headers, ttl), is_admin)
        }
        None if is_open => {
            let name = if name.is_empty() { "nacos" } else { &name };
            told(name, NO_TOKEN, AGAIN_AFTER, true)
        }
        // The node may not have replicated the users yet.
        None if !app.node.has_started() || app.access.stance() == Stance::Starting => busy(STARTS),
        None => {
            let text = "User not found! Please check user exist or password is right!";
            respond(StatusCode::FORBIDDEN, &TEXT, text)
        }
    })
}

/// Returns the `tokenTtl` for a login response: see [`MAX_JAVA_TTL`].
fn reported_ttl(headers: &HeaderMap, ttl: u64) -> u64 {
    // nacos-client sets no agent on its login request, so the JDK's default is sent.
    let agent = caller::header(headers, &USER_AGENT).unwrap_or_default();
    let is_java = agent.starts_with("Java/") || agent.starts_with("Nacos-Java-Client");
    if is_java { ttl.min(MAX_JAVA_TTL) } else { ttl }
}

/// Records a login attempt in the audit log. `name` must not be unverified client input.
fn note(app: &App, peer: IpAddr, head: &Parts, name: &str, is_known: bool) {
    let address = caller::proven_address(app, &head.headers, peer);
    let client = Client { peer, address, caller: Caller::anybody(), is_noted: true };
    let mut actor = caller::actor(app, &client, &head.headers);
    if is_known {
        name.clone_into(&mut actor.user);
    }
    let outcome = match app.access.stance() {
        _ if is_known => Outcome::Done,
        Stance::Open | Stance::Observing => Outcome::Observed,
        Stance::Starting | Stance::Enforcing => Outcome::Refused,
    };
    let (action, resource) = ("login".to_owned(), name.to_owned());
    app.audit.note(AuditEvent { actor, action, resource, outcome });
}

fn told(username: &str, access_token: &str, token_ttl: u64, global_admin: bool) -> Response {
    let told = LoginBody { access_token, token_ttl, global_admin, username };
    let mut response = json(StatusCode::OK, &PLAIN_JSON, &told);
    if let Ok(token) = HeaderValue::try_from(format!("Bearer {access_token}")) {
        response.headers_mut().insert(AUTHORIZATION, token);
    }
    response
}

#[cfg(test)]
mod tests {
    use hyper::Request;

    use super::*;
    use crate::http::response::tests::seen;

    fn asked(uri: &str, body: &'static [u8]) -> String {
        let request =
            Request::post(uri).header("Content-Type", "application/x-www-form-urlencoded");
        let (head, ()) = request.body(()).unwrap().into_parts();
        let form = body::form(&head.headers, body);
        let pairs = Pairs::parse(head.uri.query().unwrap_or_default(), form).unwrap();
        match read(&head, &pairs) {
            Ok(given) => format!("{given:?}"),
            Err(refused) => seen(*refused).0.to_string(),
        }
    }

    #[test]
    fn there_must_be_credentials() {
        let whole = r#"Password { name: "me", password: "x" }"#;
        assert_eq!(asked("/nacos/v1/auth/users/login?username=me", b"password=x"), whole);
        assert_eq!(asked("/nacos/v3/auth/user/login", b"username=me&password=x"), whole);
        assert_eq!(asked("/nacos/v1/auth/login", b"username=me"), "400");
        assert_eq!(asked("/nacos/v1/auth/login", b"accessToken=x"), "400");
        assert_eq!(asked("/nacos/v3/auth/user/login?accessToken=x", b""), r#"Token("x")"#);
        let both = "/nacos/v3/auth/user/login?accessToken=x&username=me";
        assert_eq!(asked(both, b"password=x"), whole);
    }

    #[test]
    fn the_answer_has_the_form_of_the_reference() {
        let (status, headers, body) = seen(told("me", "t", 18_000, true));
        let want = r#"{"accessToken":"t","tokenTtl":18000,"globalAdmin":true,"username":"me"}"#;
        assert_eq!((status, body.as_str()), (200, want));
        assert!(headers.contains(&("authorization".to_owned(), "Bearer t".to_owned())));
    }
}
