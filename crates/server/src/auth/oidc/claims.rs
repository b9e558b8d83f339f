//! OIDC token claims, and their mapping to a user name and roles.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use quorate_core::store::State;
use serde_json::{Map, Value, json};

use crate::auth::Session;
use crate::auth::authorization::caller::{MAX_AUTHOR_UNITS, truncate_utf16};
use crate::auth::credentials::tokens::token_digest;
use crate::auth::ldap::dn::{is_dn, normalize};
use crate::auth::records::{self, Issuer, Login};
use crate::auth::role_mapping::{GROUP_DNS, GROUPS, LDAP_ISSUER};
use crate::auth::session::store::role_permissions;
use crate::codec::glob::matches;

/// The verified claims of a token. Their JSON serves as the session's credential ID, so that the
/// caller can be reauthorized when permissions change. A leading `{` distinguishes it from the ID
/// of a local password or API token.
#[derive(Debug, Clone)]
pub(in crate::auth) struct IssuerClaims(pub(super) Value);

/// The claim that holds the display name after a browser login.
const DISPLAY_NAME_CLAIM: &str = "quorate:called";
/// The claim that marks a browser login. If Quorate periodically revalidates that login with the
/// provider, the claim holds the ID of the stored [`Login`].
const LOGIN_CLAIM: &str = "quorate:login";
/// Claims that hold a display name, in order of preference (OpenID Connect Core 1.0, section 5.1).
/// They are used only for display, because none is a stable identifier.
const NAME_CLAIMS: [&str; 3] = ["preferred_username", "email", "name"];
/// Maximum length of a display name, in characters.
const MAX_NAME_CHARS: usize = 64;

/// Parses a time claim. Some providers send a fraction, which is rounded down to whole seconds.
fn unix_seconds(time: &Value) -> Option<u64> {
    time.as_u64().or_else(|| Some(Duration::try_from_secs_f64(time.as_f64()?).ok()?.as_secs()))
}

impl IssuerClaims {
    /// Parses the claims from a credential ID. Returns `None` for a local credential.
    pub(in crate::auth) fn from_credential(id: &str) -> Option<Self> {
        if id.starts_with('{') { serde_json::from_str(id).ok().map(Self) } else { None }
    }

    pub(in crate::auth) fn credential(&self) -> String {
        self.0.to_string()
    }

    /// Returns the expiry in Unix seconds.
    pub(super) fn expires_at(&self) -> u64 {
        self.0.get("exp").map_or(u64::MAX, |end| unix_seconds(end).unwrap_or_default())
    }

    /// Checks `exp` and `nbf`. The issuer's clock may differ from `now` by `leeway` seconds.
    pub(super) fn check_lifetime(&self, now: u64, leeway: u64) -> Result<(), &'static str> {
        if self.expires_at() < now.saturating_sub(leeway) {
            return Err("token expired!");
        }
        let start = self.0.get("nbf").map_or(Some(0), unix_seconds);
        start.filter(|start| *start <= now + leeway).map(drop).ok_or("token invalid!")
    }

    /// Returns the user name and roles, or `None` if no role mapping matches.
    pub(super) fn grants<'a>(
        &self,
        issuers: impl Iterator<Item = (&'a str, Issuer)>,
    ) -> Option<(String, BTreeSet<String>)> {
        let mut first = None;
        // A browser login is valid only while a matching role mapping allows browser login.
        let mut is_allowed = self.0.get(LOGIN_CLAIM).is_none();
        let mut roles = BTreeSet::new();
        for (name, issuer) in issuers {
            let has_claim =
                |claim, pattern: &str| claim_matches(&self.0, claim, |it| it == pattern);
            let mut claims = issuer.claims.iter();
            if has_claim("iss", &issuer.url)
                && (issuer.url == LDAP_ISSUER || has_claim("aud", &issuer.audience))
                && claims.all(|(claim, pattern)| self.matches(&issuer.url, claim, pattern))
            {
                first.get_or_insert(name);
                is_allowed |= issuer.is_for_login;
                roles.extend(issuer.roles);
            }
        }
        first.filter(|_| is_allowed).map(|entry| (self.name(entry), roles))
    }

    /// Returns whether a claim matches a role mapping's pattern. LDAP groups match by name or by DN.
    fn matches(&self, issuer: &str, claim: &str, pattern: &str) -> bool {
        if issuer == LDAP_ISSUER && claim == GROUPS && is_dn(pattern) {
            let pattern = normalize(pattern);
            return claim_matches(&self.0, GROUP_DNS, |dn| matches(&pattern, dn));
        }
        claim_matches(&self.0, claim, |value| self.value_matches(claim, pattern, value))
    }

    /// Returns true if `value`, one value of `claim`, matches `pattern`.
    ///
    /// Keycloak sends groups as paths by default, so for its tokens the pattern `shop` also matches the
    /// top-level group `/shop`. It never matches a subgroup such as `/eu/shop`, whose name is not unique.
    /// At other providers `/shop` may be a different group than `shop`.
    pub(super) fn value_matches(&self, claim: &str, pattern: &str, value: &str) -> bool {
        let is_keycloak_group = || claim == GROUPS && self.string_claim("iss").contains("/realms/");
        let top_level = value.strip_prefix('/').filter(|name| !name.contains('/'));
        matches(pattern, value)
            || top_level.is_some_and(|name| is_keycloak_group() && matches(pattern, name))
    }

    /// Creates a session under the current role mappings.
    ///
    /// # Errors
    /// No role mapping matches, the login was revoked, or a local user now has the LDAP user's
    /// name.
    pub(in crate::auth) fn session(
        &self,
        state: &State,
        expires_at: u64,
    ) -> Result<Session, &'static str> {
        let is_ldap = claim_matches(&self.0, "iss", |issuer| issuer == LDAP_ISSUER);
        if is_ldap && state.kv_entry(&records::user_key(self.subject())).is_some() {
            return Err("token expired!");
        }
        if let Some(id) = self.0.get(LOGIN_CLAIM).and_then(Value::as_str) {
            let login: Option<Login> = records::read(state, &records::login_key(&self.user_id()));
            // A missing record is accepted: it may not have replicated to this node yet.
            if login.is_some_and(|login| login.id != id) {
                return Err("token expired!");
            }
        }
        let mappings = records::issuers(state).map(|(name, issuer, _)| (name, issuer));
        let (user, roles) =
            self.grants(mappings).ok_or("no role mapping matches the token's claims")?;
        let permissions = Arc::new(role_permissions(state, roles.iter().map(String::as_str)));
        let user = user.into();
        let credential = self.credential().into();
        let expires_at = expires_at.min(self.expires_at());
        let used = AtomicU64::default();
        Ok(Session {
            user,
            credential,
            permissions,
            expires_at,
            is_unrestricted: false,
            auth_error: "",
            is_blocked: false,
            last_used: used,
        })
    }

    /// Builds the user name from `entry`, which is the role mapping's name, and from the display
    /// name and the subject. Only the display name is truncated. The result contains a space, so it
    /// cannot equal a local user's name.
    fn name(&self, entry: &str) -> String {
        let subject = self.subject();
        let fixed_units = format!("{entry}  ({subject})").encode_utf16().count();
        let display_name =
            self.0.get(DISPLAY_NAME_CLAIM).and_then(Value::as_str).unwrap_or_default();
        match &*truncate_utf16(display_name, MAX_AUTHOR_UNITS.saturating_sub(fixed_units)) {
            "" => format!("{entry} {subject}"),
            display_name => format!("{entry} {display_name} ({subject})"),
        }
    }

    pub(in crate::auth) fn subject(&self) -> &str {
        self.string_claim("sub")
    }
}

/// Processing of the ID token in a browser login.
impl IssuerClaims {
    /// Checks that the ID token was issued for this client and this login request.
    ///
    /// # Errors
    /// The `sub`, `nonce` or `azp` claim is invalid.
    pub(super) fn validate_for_login(&self, client: &str, nonce: &str) -> Result<(), &'static str> {
        let has_claim =
            |claim: &str, pattern: &str| self.0.get(claim).is_some_and(|it| it == pattern);
        if self.subject().is_empty() {
            return Err("the ID token has no subject (sub)");
        }
        if !has_claim("nonce", nonce) {
            return Err("the ID token does not match this login request (nonce)");
        }
        if self.0.get("azp").is_some() && !has_claim("azp", client) {
            return Err("the ID token was issued to a different client (azp)");
        }
        Ok(())
    }

    /// Returns whether every claim that the role mappings use is present.
    pub(super) fn has_mapped_claims(&self, mappings: &[Issuer]) -> bool {
        let mut claims = mappings.iter().flat_map(|it| it.claims.keys());
        claims.all(|claim| claim_matches(&self.0, claim, |_| true))
    }

    /// Adds the claims of a UserInfo response. The ID token's claims take precedence.
    ///
    /// # Errors
    /// The response has a different subject.
    pub(super) fn merge_user_info(&mut self, user_info: Value) -> Result<(), &'static str> {
        if user_info.get("sub").and_then(Value::as_str) != Some(self.subject()) {
            return Err("the UserInfo response and the ID token have different subjects (sub)");
        }
        if let (Value::Object(claims), Value::Object(user_info)) = (&mut self.0, user_info) {
            for (claim, value) in user_info {
                claims.entry(claim).or_insert(value);
            }
        }
        Ok(())
    }

    /// Returns the first name claim that is short enough to display and has no invisible
    /// characters.
    pub(super) fn display_name(&self) -> Option<&str> {
        let mut names = NAME_CLAIMS.iter().filter_map(|name| self.0.get(*name)?.as_str());
        names.find(|name| {
            let is_short = (1..=MAX_NAME_CHARS).contains(&name.chars().count());
            is_short && !name.chars().any(is_hidden)
        })
    }

    /// Keeps only the identity, the display name and the claim values that the role mappings match.
    /// The result becomes part of the login token, which is sent with every request and must stay
    /// small.
    pub(super) fn minimized(&self, mappings: &[Issuer], audience: &str) -> Self {
        let subject = self.subject();
        let mut brief = Map::new();
        for (claim, pattern) in mappings.iter().flat_map(|it| &it.claims) {
            let first = Cell::new(None);
            let is_found = claim_matches(&self.0, claim, |it| {
                self.value_matches(claim, pattern, it) && {
                    first.set(Some(it.to_owned()));
                    true
                }
            });
            let texts = brief.entry(&**claim).or_insert_with(|| json!([]));
            if let (true, Some(first), Value::Array(texts)) = (is_found, first.take(), texts) {
                texts.push(first.into());
            }
        }
        if let Some(name) = self.display_name().filter(|name| *name != subject) {
            brief.insert(DISPLAY_NAME_CLAIM.to_owned(), name.into());
        }
        let issuer = self.0.get("iss").cloned().unwrap_or_default();
        let known = [
            ("iss", issuer),
            ("aud", audience.into()),
            ("sub", subject.into()),
            (LOGIN_CLAIM, true.into()),
        ];
        brief.extend(known.map(|(claim, value)| (claim.to_owned(), value)));
        Self(brief.into())
    }
}

/// Revalidation of a browser login with the OIDC provider.
impl IssuerClaims {
    /// Returns the user's stable ID, a digest of the issuer, audience and subject.
    pub(in crate::auth) fn user_id(&self) -> String {
        token_digest(&["iss", "aud", "sub"].map(|claim| self.string_claim(claim)).join("\u{2}"))
    }

    /// Returns a string claim, or an empty string.
    pub(in crate::auth) fn string_claim(&self, claim: &str) -> &str {
        self.0.get(claim).and_then(Value::as_str).unwrap_or_default()
    }

    /// Returns a copy that carries the ID of a [`Login`].
    pub(super) fn with_login(&self, id: &str) -> Self {
        let mut claims = self.0.clone();
        if let Value::Object(claims) = &mut claims {
            claims.insert(LOGIN_CLAIM.to_owned(), id.into());
        }
        Self(claims)
    }

    /// Returns the claim names and values that role mappings matched at login.
    fn matched_values(&self) -> impl Iterator<Item = (&str, &str)> {
        let lists = self.0.as_object().into_iter().flatten();
        let lists = lists.filter_map(|(claim, texts)| Some((&**claim, texts.as_array()?)));
        lists.flat_map(|(claim, texts)| {
            texts.iter().filter_map(move |element| Some((claim, element.as_str()?)))
        })
    }

    /// Returns whether `current` contains every claim that a role mapping matched at login, with
    /// any value.
    pub(super) fn has_claims_in(&self, current: &Self) -> bool {
        self.matched_values().all(|(claim, _)| claim_matches(&current.0, claim, |_| true))
    }

    /// Returns whether `current` still has every claim value that was matched at login.
    pub(super) fn has_values_in(&self, current: &Self) -> bool {
        self.matched_values()
            .all(|(claim, element)| claim_matches(&current.0, claim, |it| it == element))
    }
}

/// Returns whether a character is invisible or changes the text direction, which could be used to
/// spoof a name.
fn is_hidden(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{2069}')
}

/// Returns whether a claim, or an element of a list claim, satisfies `fits`. Dots select nested
/// fields, as in `realm_access.roles`.
pub(super) fn claim_matches(
    claims: &Value,
    name: &str,
    fits: impl Fn(&str) -> bool + Copy,
) -> bool {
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
            claims.get(outer).is_some_and(|claims| claim_matches(claims, inner, fits))
        })
}
