//! Management of OIDC and LDAP role mappings, which the CLI calls issuers.

use quorate_core::model::kv::KvOp;
use quorate_core::store::State;
use quorate_raft::node::Node;
use tokio::time::Instant;

use super::name_rules::{ADMIN_ROLE, check_name};
use super::transaction::{AccessChangeError, AccessTransaction, delete_op, invalid};
use crate::auth::oidc::{ProviderUrl, RESERVED_PARAMETERS};
use crate::auth::records::{self, Issuer, Role, issuer_key, role_key};
use crate::auth::role_mapping::{GROUPS, LDAP_ISSUER};
use crate::domain::operation::kv::put;

/// Maximum number of role mappings.
const MAX_MAPPINGS: usize = 100;
/// Maximum length of each list in a role mapping: claims, roles, scopes and authorization
/// parameters.
const MAX_ITEMS: usize = 20;
/// Maximum length of each string in a mapping, in bytes.
const MAX_STRING_BYTES: usize = 512;

/// An OIDC provider that issues the tokens of all its customers under one URL.
struct SharedIssuer {
    url: &'static str,
    /// The claims that start with the name or ID of a customer, or are an email address.
    owner_claims: &'static [&'static str],
    example: &'static str,
}

/// The claim names are from the providers' OIDC documentation. `repo` is a key in GitHub's `sub`.
const SHARED_ISSUERS: [SharedIssuer; 3] = [
    SharedIssuer {
        url: "https://accounts.google.com",
        owner_claims: &[
            "email",
            "google.compute_engine.project_id",
            "google.compute_engine.project_number",
            "hd",
            "sub",
        ],
        example: "hd=DOMAIN",
    },
    SharedIssuer {
        url: "https://token.actions.githubusercontent.com",
        owner_claims: &[
            "enterprise",
            "enterprise_id",
            "job_workflow_ref",
            "repo",
            "repository",
            "repository_id",
            "repository_owner",
            "repository_owner_id",
            "sub",
            "workflow_ref",
        ],
        example: "repository=OWNER/NAME",
    },
    SharedIssuer {
        url: "https://gitlab.com",
        owner_claims: &[
            "email",
            "groups",
            "groups_direct",
            "https://gitlab.org/claims/groups/developer",
            "https://gitlab.org/claims/groups/maintainer",
            "https://gitlab.org/claims/groups/owner",
            "namespace_id",
            "namespace_path",
            "nickname",
            "preferred_username",
            "project_id",
            "project_path",
            "sub",
            "user_id",
            "user_login",
        ],
        example: "project_path=GROUP/NAME",
    },
];

impl SharedIssuer {
    /// Returns whether only the tokens of one customer can match a claim's pattern.
    fn selects_one_owner(&self, claim: &str, pattern: &str) -> bool {
        // The subject of a CI job has the form `CLAIM:VALUE:...`.
        let mut fields = pattern.split(':');
        let (claim, value) = match (claim, fields.next(), fields.next()) {
            ("sub", Some(inner), Some(value)) => (inner, value),
            _ => (claim, pattern),
        };
        let owner = match (claim, value.rsplit_once('@')) {
            // Anyone can get an address in these domains.
            ("email", Some((_, "gmail.com" | "googlemail.com"))) => value,
            ("email", Some((_, domain))) => domain,
            _ => value.split('/').next().unwrap_or_default(),
        };
        self.owner_claims.contains(&claim) && !owner.contains('*')
    }
}

/// Rejects a mapping that the other customers of a shared provider could match.
fn check_owner(issuer: &Issuer) -> Result<(), AccessChangeError> {
    let Some(shared) = SHARED_ISSUERS.iter().find(|it| it.url == issuer.url) else {
        return Ok(());
    };
    if issuer.claims.iter().any(|(claim, pattern)| shared.selects_one_owner(claim, pattern)) {
        return Ok(());
    }
    invalid(format!(
        "anyone can get a token from {} that matches these claims; add a claim that names your \
         organization without a wildcard, such as {}",
        shared.url, shared.example
    ))
}

/// Returns whether a string is a valid OAuth scope (RFC 6749, section 3.3).
fn is_scope(text: &str) -> bool {
    let is_letter = |it: u8| it.is_ascii_graphic() && !b"\"\\".contains(&it);
    (1..=MAX_STRING_BYTES).contains(&text.len()) && text.bytes().all(is_letter)
}

fn check(issuer: &Issuer) -> Result<(), AccessChangeError> {
    let Issuer { url, audience, claims, roles, is_for_login, scopes, .. } = issuer;
    // An OIDC mapping needs a valid provider URL. An LDAP mapping must not use the options that
    // apply only to OIDC, such as an audience.
    if url != LDAP_ISSUER {
        ProviderUrl::parse(url).map_err(|error| AccessChangeError::Invalid(error.to_string()))?;
    } else if !audience.is_empty() {
        return invalid("an LDAP role mapping cannot have an audience");
    } else if *is_for_login {
        return invalid(
            "an LDAP role mapping cannot use --login; LDAP users log in with a password",
        );
    } else if let Some(name) = claims.keys().find(|it| !["iss", "sub", GROUPS].contains(&&***it)) {
        return invalid(format!(
            "unsupported LDAP claim {name:?}; use sub or {GROUPS}",
            name = crate::codec::excerpt::excerpt(&name)
        ));
    }
    let audience = Some(audience).filter(|_| url != LDAP_ISSUER);
    let mut texts = audience.into_iter().chain(claims.iter().flat_map(|(name, it)| [name, it]));
    if texts.any(|text| text.trim().is_empty() || text.len() > MAX_STRING_BYTES) {
        return invalid(format!(
            "the audience, claim names and claim patterns must be 1 to {MAX_STRING_BYTES} bytes long \
             and not blank"
        ));
    }
    let parts = [claims.len(), roles.len()];
    if parts.iter().any(|count| !(1..=MAX_ITEMS).contains(count)) {
        return invalid(format!(
            "an issuer needs 1 to {MAX_ITEMS} claims and 1 to {MAX_ITEMS} roles"
        ));
    }
    check_owner(issuer)?;
    if !scopes.is_empty() && !is_for_login {
        return invalid("scopes require --login");
    }
    if scopes.len() > MAX_ITEMS || !scopes.iter().all(|scope| is_scope(scope)) {
        return invalid(format!(
            "at most {MAX_ITEMS} scopes are allowed, each of 1 to {MAX_STRING_BYTES} printable \
             ASCII characters without spaces, double quotes or backslashes"
        ));
    }
    check_auth_params(issuer)?;
    roles.iter().try_for_each(|role| check_name("role", role))?;
    if roles.contains(ADMIN_ROLE) {
        return invalid(format!("role '{ADMIN_ROLE}' can be assigned only to local users"));
    }
    Ok(())
}

fn check_auth_params(issuer: &Issuer) -> Result<(), AccessChangeError> {
    if !issuer.auth_params.is_empty() && !issuer.is_for_login {
        return invalid("authorization parameters require --login");
    }
    if issuer.auth_params.len() > MAX_ITEMS {
        return invalid(format!("at most {MAX_ITEMS} authorization parameters are allowed"));
    }
    for (name, value) in &issuer.auth_params {
        let is_name_char = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
        let are_valid_lengths =
            [name, value].iter().all(|text| (1..=MAX_STRING_BYTES).contains(&text.len()));
        if !are_valid_lengths || !name.bytes().all(is_name_char) {
            return invalid(format!(
                "invalid authorization parameter {name:?}: names consist of letters, digits, '-', '.' \
                 and '_', and names and values are 1 to {MAX_STRING_BYTES} bytes long",
                name = crate::codec::excerpt::excerpt(&name)
            ));
        }
        if RESERVED_PARAMETERS.iter().any(|reserved| reserved.eq_ignore_ascii_case(name)) {
            return invalid(format!(
                "authorization parameter {name:?} is reserved by Quorate",
                name = crate::codec::excerpt::excerpt(&name)
            ));
        }
    }
    Ok(())
}

/// Returns all role mappings with their names.
pub(crate) fn list(node: &Node) -> Vec<(String, Issuer)> {
    let all = |state: &State| {
        records::issuers(state).map(|(name, issuer, _)| (name.to_owned(), issuer)).collect()
    };
    node.store().with_state(all)
}

/// Returns the writes that remove a deleted role from all mappings.
pub(super) fn remove_role(state: &State, role: &str) -> impl Iterator<Item = KvOp> {
    let with_role = records::issuers(state).filter(|(_, issuer, _)| issuer.roles.contains(role));
    with_role.map(move |(name, mut issuer, revision)| {
        issuer.roles.remove(role);
        put(issuer_key(name), &issuer, Some(revision))
    })
}

/// Adds an issuer after checking it against its discovery document. Returns warnings for the operator.
///
/// # Errors
/// [`AccessChangeError`].
pub(crate) async fn add(
    transaction: AccessTransaction<'_>,
    name: &str,
    issuer: &Issuer,
) -> Result<Vec<String>, AccessChangeError> {
    check_name("issuer", name)?;
    check(issuer)?;
    let started = Instant::now();
    let verified = transaction.access.verify_issuer(issuer).await;
    let warnings = verified.map_err(|error| {
        AccessChangeError::Invalid(format!(
            "{error}: the URL must equal the declared issuer exactly"
        ))
    })?;
    // Extend the deadline by the time spent on discovery, so that a slow provider does not use up
    // the time for the write.
    let transaction =
        AccessTransaction { deadline: transaction.deadline + started.elapsed(), ..transaction };
    transaction.commit("issuer add", &format!("{name}: {}", issuer.url), |state| {
        if state.kv_entry(&issuer_key(name)).is_some() {
            return Err(AccessChangeError::exists("issuer", name, format!("issuer '{name}' already exists")));
        }
        if records::issuers(state).count() >= MAX_MAPPINGS {
            return invalid(format!(
                "cannot add issuer '{name}': the limit of {MAX_MAPPINGS} issuers has been reached"
            ));
        }
        let mut writes = vec![put(issuer_key(name), issuer, None)];
        // Create missing roles, so that they appear in listings.
        let roles = issuer.roles.iter().map(|role| role_key(role));
        let absent = roles.filter(|role| state.kv_entry(role).is_none());
        writes.extend(absent.map(|role| put(role, &Role::default(), None)));
        Ok((writes, ()))
    })
    .await?;
    Ok(warnings)
}

/// Removes a role mapping. Returns false if it does not exist.
///
/// # Errors
/// [`AccessChangeError`].
pub(crate) async fn remove(
    transaction: AccessTransaction<'_>,
    name: &str,
) -> Result<bool, AccessChangeError> {
    transaction
        .commit("issuer remove", name, |state| {
            let entry = state.kv_entry(&issuer_key(name));
            let writes = entry.map(|entry| delete_op(issuer_key(name), entry.modify_revision));
            Ok((writes.into_iter().collect(), entry.is_some()))
        })
        .await
}
