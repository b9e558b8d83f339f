//! The cookie that carries a console session.

use cookie::{Cookie, SameSite};
use hyper::header::{COOKIE, HeaderMap, ORIGIN, SET_COOKIE};

use super::request::ConsoleRequest;
use crate::api::http::request::client_address::header;
use crate::api::http::response::value;
use crate::api::state::App;
use crate::auth::ConsoleSession;
use crate::auth::credentials::tokens::token_digest;

/// Browsers accept a cookie with this name prefix only over HTTPS.
const SECURE_PREFIX: &str = "__Secure-";
/// Maximum size of one cookie's value. Browsers limit a cookie to 4096 bytes, so a longer session
/// is split over several cookies. That happens only for users with many groups that have role
/// mappings.
const PART_BYTES: usize = 3800;
/// Maximum number of cookies for one session, which is enough for the longest valid token.
const MAX_PARTS: usize = 7;

/// Returns a short hash that identifies the cluster without revealing its ID.
pub(crate) fn cluster_tag(app: &App) -> String {
    // Without a cluster secret, a session is valid only on the node that created it, so the hash
    // includes the node ID.
    let node = if app.auth.has_shared_token_key() { 0 } else { app.node.id() };
    short_hash(&format!("{:?} {node}", app.node.status().cluster_id))
}

fn short_hash(text: &str) -> String {
    token_digest(text).chars().take(12).collect()
}

fn part_name(name: &str, index: usize) -> String {
    if index == 0 { name.to_owned() } else { format!("{name}-{index}") }
}

/// Splits an encrypted session into cookie values. The first value starts with the number of
/// cookies and a dot. Returns `None` if more than [`MAX_PARTS`] cookies are needed.
fn split(sealed: &str) -> Option<Vec<String>> {
    let chunks = sealed.as_bytes().chunks(PART_BYTES);
    let mut parts: Vec<String> = chunks.map(|it| String::from_utf8_lossy(it).into()).collect();
    let count = parts.len();
    parts.first_mut()?.insert_str(0, &format!("{count}."));
    (count <= MAX_PARTS).then_some(parts)
}

/// Reassembles the encrypted session from the cookies that [`split`] produced.
fn join(cookies: &[Cookie<'_>], name: &str) -> Option<String> {
    let part = |index| {
        let name = part_name(name, index);
        cookies.iter().find(|cookie| cookie.name() == name).map(Cookie::value)
    };
    let (count, first) = part(0)?.split_once('.')?;
    let count = count.parse().ok().filter(|count| *count <= MAX_PARTS)?;
    std::iter::once(Some(first)).chain((1..count).map(part)).collect()
}

/// The session cookie of one cluster and path prefix.
pub(crate) struct SessionCookie<'a> {
    app: &'a App,
    request: &'a HeaderMap,
    /// The cookie's name. It depends on the cluster, because browsers do not separate cookies by
    /// port. It also depends on the path prefix, because a cookie for `/` is sent to `/nacos/` too.
    name: String,
    path: String,
}

impl<'a> SessionCookie<'a> {
    pub(crate) fn new(app: &'a App, console: &ConsoleRequest, request: &'a HeaderMap) -> Self {
        let scope = short_hash(&format!("{} {}", cluster_tag(app), console.prefix));
        let name = format!("quorate-{scope}");
        let path = format!("{}/", console.prefix);
        Self { app, request, name, path }
    }

    /// Returns the request's cookies that belong to this session cookie. A long session has
    /// several.
    fn received(&self) -> Vec<Cookie<'static>> {
        // Decode lossily, because another application on this host may have set a cookie that is
        // not ASCII.
        let lines = self.request.get_all(COOKIE).iter();
        let lines = lines.map(|line| String::from_utf8_lossy(line.as_bytes()).into_owned());
        let cookies = lines.flat_map(Cookie::split_parse).flatten();
        cookies
            .filter(|cookie| {
                cookie.name().trim_start_matches(SECURE_PREFIX).starts_with(&self.name)
            })
            .collect()
    }

    /// Returns the request's session, unless it has expired or is logged out.
    pub(crate) fn session(&self) -> Option<ConsoleSession> {
        let cookies = self.received();
        let names = [format!("{SECURE_PREFIX}{}", self.name), self.name.clone()];
        let mut values = names.iter().filter_map(|name| join(&cookies, name));
        values.find_map(|sealed| self.app.auth.open_console_session(&sealed))
    }

    /// Adds the `Set-Cookie` headers for an encrypted session. Returns `None` if it is too large.
    pub(crate) fn set(&self, sealed: &str, response: &mut HeaderMap) -> Option<()> {
        // The page's origin shows whether the browser uses TLS, also if a proxy terminates it.
        let is_secure = header(self.request, &ORIGIN).is_some_and(|it| it.starts_with("https://"));
        let name = format!("{}{}", if is_secure { SECURE_PREFIX } else { "" }, self.name);
        for (index, part) in split(sealed)?.into_iter().enumerate() {
            let cookie = self.build(part_name(&name, index), part);
            response.append(SET_COOKIE, value(cookie.to_string()));
        }
        Some(())
    }

    /// Adds the headers that delete the cookie.
    pub(crate) fn remove(&self, response: &mut HeaderMap) {
        for received in self.received().iter().take(2 * MAX_PARTS) {
            let mut cookie = self.build(received.name().to_owned(), String::new());
            cookie.make_removal();
            response.append(SET_COOKIE, value(cookie.to_string()));
        }
    }

    fn build(&self, name: String, content: String) -> Cookie<'static> {
        let is_secure = name.starts_with(SECURE_PREFIX);
        let cookie = Cookie::build((name, content)).path(self.path.clone());
        cookie.http_only(true).same_site(SameSite::Strict).secure(is_secure).build()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_value_is_split_and_joined() {
        for length in [1, PART_BYTES, PART_BYTES + 1, MAX_PARTS * PART_BYTES] {
            let sealed: String = ('a'..='w').cycle().take(length).collect();
            let parts = split(&sealed).unwrap().into_iter().enumerate();
            let mut cookies: Vec<_> =
                parts.map(|(index, part)| Cookie::new(part_name("q", index), part)).collect();
            assert!(cookies.iter().all(|cookie| cookie.to_string().len() < 4000));
            assert_eq!(join(&cookies, "q"), Some(sealed), "{length}");
            cookies.pop();
            assert_eq!(join(&cookies, "q"), None, "{length}");
        }
        assert_eq!(split(&"a".repeat(MAX_PARTS * PART_BYTES + 1)), None);
        let with_leftover = [Cookie::new("q", "1.new"), Cookie::new("q-1", "old")];
        assert_eq!(join(&with_leftover, "q").as_deref(), Some("new"));
    }
}
