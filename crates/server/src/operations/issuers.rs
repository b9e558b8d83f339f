//! Management of OIDC and LDAP role mappings, which the CLI calls issuers.

use quorate_core::kind::cell::CellWrite;
use quorate_core::store::State;
use quorate_raft::node::Node;
use tokio::time::Instant;

use super::access::{ADMIN_ROLE, Edit, EditError, check_name};
use super::edit::{refused, removed};
use super::naming::agreed::put;
use crate::access::issuers::{DIRECTORY, GROUPS, RESERVED_PARAMETERS, WebAddress};
use crate::access::records::{self, Issuer, Role, issuer_cell, role_cell};

/// Maximum number of role mappings.
const MOST: usize = 100;
/// Maximum number of claims, roles, scopes or parameters in a mapping.
const MOST_PARTS: usize = 20;
/// Maximum length of each string in a mapping, in bytes.
const LONGEST_TEXT: usize = 512;

/// Returns whether a string is a valid scope (RFC 6749 §3.3).
fn is_scope(text: &str) -> bool {
    let is_letter = |it: u8| it.is_ascii_graphic() && !b"\"\\".contains(&it);
    (1..=LONGEST_TEXT).contains(&text.len()) && text.bytes().all(is_letter)
}

fn check(issuer: &Issuer) -> Result<(), EditError> {
    let Issuer { url, audience, claims, roles, is_for_login, scopes, .. } = issuer;
    // LDAP users have no token with an audience.
    if url != DIRECTORY {
        WebAddress::parse(url).map_err(|error| EditError::Refused(error.to_string()))?;
    } else if !audience.is_empty() {
        return refused("an LDAP role mapping cannot have an audience");
    } else if *is_for_login {
        return refused(
            "an LDAP role mapping cannot use --login; LDAP users log in with a password",
        );
    } else if let Some(name) = claims.keys().find(|it| !["iss", "sub", GROUPS].contains(&&***it)) {
        return refused(format!("unsupported LDAP claim {name:?}; use sub or {GROUPS}"));
    }
    let audience = Some(audience).filter(|_| url != DIRECTORY);
    let mut texts = audience.into_iter().chain(claims.iter().flat_map(|(name, it)| [name, it]));
    if texts.any(|text| text.trim().is_empty() || text.len() > LONGEST_TEXT) {
        return refused(format!(
            "the audience, claim names and claim patterns must be 1 to {LONGEST_TEXT} bytes long \
             and not blank"
        ));
    }
    // At least one claim is required, because anyone can get a token from a public provider.
    let parts = [claims.len(), roles.len()];
    if parts.iter().any(|count| !(1..=MOST_PARTS).contains(count)) {
        return refused(format!(
            "an issuer needs 1 to {MOST_PARTS} claims and 1 to {MOST_PARTS} roles"
        ));
    }
    if !scopes.is_empty() && !is_for_login {
        return refused("scopes require --login");
    }
    if scopes.len() > MOST_PARTS || !scopes.iter().all(|scope| is_scope(scope)) {
        return refused(format!(
            "at most {MOST_PARTS} scopes are allowed, each of 1 to {LONGEST_TEXT} printable \
             ASCII characters without spaces, double quotes or backslashes"
        ));
    }
    check_auth_params(issuer)?;
    roles.iter().try_for_each(|role| check_name("role", role))?;
    if roles.contains(ADMIN_ROLE) {
        return refused(format!("role '{ADMIN_ROLE}' can be assigned only to local users"));
    }
    Ok(())
}

fn check_auth_params(issuer: &Issuer) -> Result<(), EditError> {
    if !issuer.auth_params.is_empty() && !issuer.is_for_login {
        return refused("authorization parameters require --login");
    }
    if issuer.auth_params.len() > MOST_PARTS {
        return refused(format!("at most {MOST_PARTS} authorization parameters are allowed"));
    }
    for (name, value) in &issuer.auth_params {
        let is_name_char = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
        let are_valid_lengths =
            [name, value].iter().all(|text| (1..=LONGEST_TEXT).contains(&text.len()));
        if !are_valid_lengths || !name.bytes().all(is_name_char) {
            return refused(format!(
                "invalid authorization parameter {name:?}: names consist of letters, digits, '-', '.' \
                 and '_', and names and values are 1 to {LONGEST_TEXT} bytes long"
            ));
        }
        if RESERVED_PARAMETERS.iter().any(|reserved| reserved.eq_ignore_ascii_case(name)) {
            return refused(format!("authorization parameter {name:?} is reserved by Quorate"));
        }
    }
    Ok(())
}

/// Returns all role mappings with their names.
pub(crate) fn list(node: &Node) -> Vec<(String, Issuer)> {
    let all = |state: &State| {
        records::issuers(state).map(|(name, issuer, _)| (name.to_owned(), issuer)).collect()
    };
    node.store().look(all)
}

/// Returns the writes that remove a deleted role from all mappings.
pub(super) fn without(state: &State, role: &str) -> impl Iterator<Item = CellWrite> {
    let of_role = records::issuers(state).filter(|(_, issuer, _)| issuer.roles.contains(role));
    of_role.map(move |(name, mut issuer, at)| {
        issuer.roles.remove(role);
        put(issuer_cell(name), &issuer, Some(at))
    })
}

/// Adds an issuer after checking it against its discovery document. Returns warnings for the operator.
///
/// # Errors
/// [`EditError`].
pub(crate) async fn add(
    edit: Edit<'_>,
    name: &str,
    issuer: &Issuer,
) -> Result<Vec<String>, EditError> {
    check_name("issuer", name)?;
    check(issuer)?;
    let started = Instant::now();
    let verified = edit.access.verify_issuer(issuer).await;
    let warnings = verified.map_err(|error| {
        EditError::Refused(format!("{error}: the URL must equal the declared issuer exactly"))
    })?;
    // A slow provider must not use up the time for the write.
    let edit = Edit { deadline: edit.deadline + started.elapsed(), ..edit };
    edit.make(("issuer add", &format!("{name}: {}", issuer.url)), |state| {
        if state.cell(&issuer_cell(name)).is_some() {
            return refused(format!("issuer '{name}' already exists"));
        }
        if records::issuers(state).count() >= MOST {
            return refused(format!(
                "cannot add issuer '{name}': the limit of {MOST} issuers has been reached"
            ));
        }
        let mut writes = vec![put(issuer_cell(name), issuer, None)];
        // Create missing roles, so that they appear in listings.
        let roles = issuer.roles.iter().map(|role| role_cell(role));
        let absent = roles.filter(|role| state.cell(role).is_none());
        writes.extend(absent.map(|role| put(role, &Role::default(), None)));
        Ok((writes, ()))
    })
    .await?;
    Ok(warnings)
}

/// Removes a role mapping. Returns false if it does not exist.
///
/// # Errors
/// [`EditError`].
pub(crate) async fn remove(edit: Edit<'_>, name: &str) -> Result<bool, EditError> {
    edit.make(("issuer remove", name), |state| {
        let cell = state.cell(&issuer_cell(name));
        let writes = cell.map(|cell| removed(issuer_cell(name), cell.modify_revision));
        Ok((writes.into_iter().collect(), cell.is_some()))
    })
    .await
}
