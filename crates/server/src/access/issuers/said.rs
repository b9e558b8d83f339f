//! OIDC token claims, and their mapping to a user name and roles.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use quorate_core::store::State;
use serde_json::{Map, Value, json};

use super::{DIRECTORY, GROUPS};
use crate::access::caller::{LONGEST_WRITER, shortened};
use crate::access::dn::{GROUP_DNS, is_dn, normalize};
use crate::access::records::{self, Issuer, Login};
use crate::access::tokens::digest_of;
use crate::access::{Session, rights_of};
use crate::text::pattern::covers;

/// The verified claims of a token. Their JSON serves as the session's credential ID, so that the
/// caller can be reauthorized when permissions change. Local credential IDs never start with a
/// brace.
#[derive(Debug, Clone)]
pub(in crate::access) struct IssuerClaims(pub(super) Value);

/// The claim that holds the display name after a browser login.
const CALLED: &str = "quorate:called";
/// The claim that marks a browser login. If the login is revalidated, it holds the [`Login`]'s ID.
const BY_BROWSER: &str = "quorate:login";
/// Claims that hold a display name, in order of preference (OpenID Connect Core 1.0 §5.1). None of
/// them is a stable identifier.
const NAMES: [&str; 3] = ["preferred_username", "email", "name"];
/// Maximum length of a display name, in characters.
const LONGEST_NAME: usize = 64;

impl IssuerClaims {
    /// Parses the claims from a credential ID. Returns `None` for a local credential.
    pub(in crate::access) fn of_credential(id: &str) -> Option<Self> {
        if id.starts_with('{') { serde_json::from_str(id).ok().map(Self) } else { None }
    }

    pub(in crate::access) fn credential(&self) -> String {
        self.0.to_string()
    }

    /// Returns the expiry in Unix seconds.
    pub(super) fn until(&self) -> u64 {
        let end = self.0.get("exp");
        // Some providers send fractional times.
        let whole = |end: &Value| Some(Duration::try_from_secs_f64(end.as_f64()?).ok()?.as_secs());
        end.map_or(u64::MAX, |end| end.as_u64().or_else(|| whole(end)).unwrap_or_default())
    }

    /// Returns the user name and roles, or `None` if no role mapping matches.
    pub(super) fn grants<'a>(
        &self,
        issuers: impl Iterator<Item = (&'a str, Issuer)>,
    ) -> Option<(String, BTreeSet<String>)> {
        let mut first = None;
        // A browser login is valid only while a matching role mapping allows browser login.
        let mut is_let_in = self.0.get(BY_BROWSER).is_none();
        let mut roles = BTreeSet::new();
        for (name, issuer) in issuers {
            let is_it = |claim, want: &str| has(&self.0, claim, |it| it == want);
            let mut claims = issuer.claims.iter();
            if is_it("iss", &issuer.url)
                && (issuer.url == DIRECTORY || is_it("aud", &issuer.audience))
                && claims.all(|(claim, want)| self.matches(&issuer.url, claim, want))
            {
                first.get_or_insert(name);
                is_let_in |= issuer.is_for_login;
                roles.extend(issuer.roles);
            }
        }
        first.filter(|_| is_let_in).map(|entry| (self.name(entry), roles))
    }

    /// Returns whether a claim matches a role mapping's pattern. LDAP groups match by name or by DN.
    fn matches(&self, issuer: &str, claim: &str, pattern: &str) -> bool {
        if issuer == DIRECTORY && claim == GROUPS && is_dn(pattern) {
            let pattern = normalize(pattern);
            return has(&self.0, GROUP_DNS, |dn| covers(&pattern, dn));
        }
        has(&self.0, claim, |value| self.value_matches(claim, pattern, value))
    }

    /// Returns true if `value`, one value of `claim`, matches `pattern`.
    ///
    /// Keycloak sends groups as paths by default, so for its tokens the pattern `shop` also matches the
    /// top-level group `/shop`. It never matches a subgroup such as `/eu/shop`, whose name is not unique.
    /// At other providers `/shop` may be a different group than `shop`.
    pub(super) fn value_matches(&self, claim: &str, pattern: &str, value: &str) -> bool {
        let is_keycloak_group = || claim == GROUPS && self.text("iss").contains("/realms/");
        let top_level = value.strip_prefix('/').filter(|name| !name.contains('/'));
        covers(pattern, value)
            || top_level.is_some_and(|name| is_keycloak_group() && covers(pattern, name))
    }

    /// Creates a session under the current role mappings.
    ///
    /// # Errors
    /// No role mapping matches, the login was revoked, or a local user now has the LDAP user's
    /// name.
    pub(in crate::access) fn session(
        &self,
        state: &State,
        until: u64,
    ) -> Result<Session, &'static str> {
        let is_of_directory = has(&self.0, "iss", |issuer| issuer == DIRECTORY);
        if is_of_directory && state.cell(&records::user_cell(self.subject())).is_some() {
            return Err("token expired!");
        }
        if let Some(id) = self.0.get(BY_BROWSER).and_then(Value::as_str) {
            let login: Option<Login> = records::read(state, &records::login_cell(&self.person()));
            // A missing record is accepted: it may not have replicated to this node yet.
            if login.is_some_and(|login| login.id != id) {
                return Err("token expired!");
            }
        }
        let entries = records::issuers(state).map(|(name, issuer, _)| (name, issuer));
        let (user, roles) =
            self.grants(entries).ok_or("no role mapping matches the token's claims")?;
        let rights = Arc::new(rights_of(state, roles.iter().map(String::as_str)));
        let (user, credential, until) =
            (user.into(), self.credential().into(), until.min(self.until()));
        let used = AtomicU64::default();
        Ok(Session { user, credential, rights, until, is_whole: false, fault: "", used })
    }

    /// Builds the user name from the mapping name, the display name and the subject. Only the
    /// display name is truncated. The result contains a space, so it cannot collide with a local
    /// user.
    fn name(&self, entry: &str) -> String {
        let subject = self.subject();
        let proven = format!("{entry}  ({subject})").encode_utf16().count();
        let called = self.0.get(CALLED).and_then(Value::as_str).unwrap_or_default();
        match &*shortened(called, LONGEST_WRITER.saturating_sub(proven)) {
            "" => format!("{entry} {subject}"),
            called => format!("{entry} {called} ({subject})"),
        }
    }

    pub(super) fn subject(&self) -> &str {
        self.text("sub")
    }
}

/// Processing of the ID token in a browser login.
impl IssuerClaims {
    /// Checks that the ID token was issued for this client and this login request.
    ///
    /// # Errors
    /// The `sub`, `nonce` or `azp` claim is invalid.
    pub(super) fn belongs(&self, client: &str, nonce: &str) -> Result<(), &'static str> {
        let is_it = |claim: &str, want: &str| self.0.get(claim).is_some_and(|it| it == want);
        if self.subject().is_empty() {
            return Err("the ID token has no subject (sub)");
        }
        if !is_it("nonce", nonce) {
            return Err("the ID token does not match this login request (nonce)");
        }
        if self.0.get("azp").is_some() && !is_it("azp", client) {
            return Err("the ID token was issued to a different client (azp)");
        }
        Ok(())
    }

    /// Returns whether every claim that the role mappings use is present.
    pub(super) fn has_all(&self, entries: &[Issuer]) -> bool {
        let mut claims = entries.iter().flat_map(|it| it.claims.keys());
        claims.all(|claim| has(&self.0, claim, |_| true))
    }

    /// Adds the claims of a UserInfo response. The ID token's claims take precedence.
    ///
    /// # Errors
    /// The response has a different subject.
    pub(super) fn learn(&mut self, more: Value) -> Result<(), &'static str> {
        if more.get("sub").and_then(Value::as_str) != Some(self.subject()) {
            return Err("the UserInfo response and the ID token have different subjects (sub)");
        }
        if let (Value::Object(said), Value::Object(more)) = (&mut self.0, more) {
            for (claim, value) in more {
                said.entry(claim).or_insert(value);
            }
        }
        Ok(())
    }

    /// Returns the display name.
    pub(super) fn called(&self) -> Option<&str> {
        let mut names = NAMES.iter().filter_map(|name| self.0.get(*name)?.as_str());
        names.find(|name| {
            let is_short = (1..=LONGEST_NAME).contains(&name.chars().count());
            is_short && !name.chars().any(is_hidden)
        })
    }

    /// Keeps only the identity, the display name and the claim values that the role mappings match,
    /// because the result is sent with every request.
    pub(super) fn in_brief(&self, entries: &[Issuer], audience: &str) -> Self {
        let (subject, mut brief) = (self.subject(), Map::new());
        for (claim, want) in entries.iter().flat_map(|it| &it.claims) {
            let first = Cell::new(None);
            let is_found = has(&self.0, claim, |it| {
                self.value_matches(claim, want, it) && {
                    first.set(Some(it.to_owned()));
                    true
                }
            });
            let texts = brief.entry(&**claim).or_insert_with(|| json!([]));
            if let (true, Some(first), Value::Array(texts)) = (is_found, first.take(), texts) {
                texts.push(first.into());
            }
        }
        if let Some(name) = self.called().filter(|name| *name != subject) {
            brief.insert(CALLED.to_owned(), name.into());
        }
        let issuer = self.0.get("iss").cloned().unwrap_or_default();
        let known = [
            ("iss", issuer),
            ("aud", audience.into()),
            ("sub", subject.into()),
            (BY_BROWSER, true.into()),
        ];
        brief.extend(known.map(|(claim, value)| (claim.to_owned(), value)));
        Self(brief.into())
    }
}

/// Revalidation of a login.
impl IssuerClaims {
    /// Returns the user's stable ID, a digest of the issuer, audience and subject.
    pub(in crate::access) fn person(&self) -> String {
        digest_of(&["iss", "aud", "sub"].map(|claim| self.text(claim)).join("\u{2}"))
    }

    /// Returns a string claim, or an empty string.
    pub(super) fn text(&self, claim: &str) -> &str {
        self.0.get(claim).and_then(Value::as_str).unwrap_or_default()
    }

    /// Returns a copy that carries the ID of a [`Login`].
    pub(super) fn with_login(&self, id: &str) -> Self {
        let mut said = self.0.clone();
        if let Value::Object(said) = &mut said {
            said.insert(BY_BROWSER.to_owned(), id.into());
        }
        Self(said)
    }

    /// Returns the claim names and values that role mappings matched at login.
    fn found(&self) -> impl Iterator<Item = (&str, &str)> {
        let lists = self.0.as_object().into_iter().flatten();
        let lists = lists.filter_map(|(claim, texts)| Some((&**claim, texts.as_array()?)));
        lists.flat_map(|(claim, texts)| {
            texts.iter().filter_map(move |text| Some((claim, text.as_str()?)))
        })
    }

    /// Returns whether `now` contains every claim that was matched at login.
    pub(super) fn is_answered_by(&self, now: &Self) -> bool {
        self.found().all(|(claim, _)| has(&now.0, claim, |_| true))
    }

    /// Returns whether `now` still has every claim value that was matched at login.
    pub(super) fn still_holds(&self, now: &Self) -> bool {
        self.found().all(|(claim, text)| has(&now.0, claim, |it| it == text))
    }
}

/// Returns whether a character is invisible or changes the text direction, which could be used to
/// spoof a name.
fn is_hidden(letter: char) -> bool {
    letter.is_control()
        || matches!(letter, '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{2069}')
}

/// Returns whether a claim, or an element of a list claim, satisfies `fits`. Dots select nested
/// fields, as in `realm_access.roles`.
pub(super) fn has(claims: &Value, name: &str, fits: impl Fn(&str) -> bool + Copy) -> bool {
    fn fit(value: &Value, fits: impl Fn(&str) -> bool + Copy) -> bool {
        match value {
            Value::String(text) => fits(text),
            Value::Bool(_) | Value::Number(_) => fits(&value.to_string()),
            Value::Array(items) => items.iter().any(|item| !item.is_array() && fit(item, fits)),
            Value::Null | Value::Object(_) => false,
        }
    }
    claims.get(name).is_some_and(|value| fit(value, fits))
        || name.match_indices('.').any(|(at, _)| {
            let (Some(outer), Some(inner)) = (name.get(..at), name.get(at + 1..)) else {
                return false;
            };
            claims.get(outer).is_some_and(|claims| has(claims, inner, fits))
        })
}
