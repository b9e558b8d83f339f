//! Lists users, roles, tokens, issuers and denied requests.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result};
use quorate::api::native_types::access::{
    AccessList, DenialList, IssuerSummary, RoleSummary, TokenSummary, UserSummary,
};
use quorate::codec::date::iso8601;
use quorate::codec::form::encoded;

use super::PATH;
use crate::cli::context::CommandContext;
use crate::client::response::Received;
use crate::terminal::output::{or_dash, pluralize, pretty_json, print_error, row, table};

/// The kind of records to list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::cli) enum AccessListing {
    Users,
    Roles,
    Tokens,
    Issuers,
    /// The access control mode and the record counts.
    Status,
}

type ReceivedAccess = AccessList<
    Received<UserSummary>,
    Received<RoleSummary>,
    Received<TokenSummary>,
    Received<IssuerSummary>,
>;

/// Fetches all records, or at least the one of this kind that has a name or ID.
async fn fetch(
    ctx: &CommandContext,
    kind: AccessListing,
    name: Option<&str>,
) -> Result<Received<ReceivedAccess>> {
    let query = match (kind, name) {
        // `uses` requests the time of each token's last use.
        (AccessListing::Tokens, None) => "?uses=true".to_owned(),
        (AccessListing::Tokens, Some(id)) => format!("?uses=true&token={}", encoded(id)),
        (AccessListing::Users, Some(name)) => format!("?user={}", encoded(name)),
        (AccessListing::Roles, Some(name)) => format!("?role={}", encoded(name)),
        (AccessListing::Issuers, Some(_)) => "?issuers=true".to_owned(),
        (AccessListing::Status, _) | (_, None) => String::new(),
    };
    ctx.server.get_json(&format!("{PATH}{query}")).await
}

/// Lists the records of one kind.
pub(super) async fn list(ctx: &CommandContext, kind: AccessListing) -> Result<String> {
    let response = fetch(ctx, kind, None).await?;
    Ok(ctx.format_result(&response, format_table(&response, kind)))
}

/// Lists the tokens that a user created.
pub(super) async fn list_tokens_by(ctx: &CommandContext, user: &str) -> Result<String> {
    let mut access = fetch(ctx, AccessListing::Tokens, None).await?.into_inner();
    let unknown = access.tokens.iter().filter(|it| it.creator.is_none()).count();
    if unknown > 0 {
        let count = pluralize(unknown, "token");
        print_error(&format!("warning: the list omits {count} with an unknown creator"));
    }
    access.tokens.retain(|it| it.creator.as_deref() == Some(user));
    if access.tokens.is_empty() {
        let account = if access.users.iter().any(|it| it.name == user) {
            "The user exists"
        } else {
            "No such user exists: check the spelling, unless the user was removed"
        };
        print_error(&format!("note: no token records the creator {user:?}. {account}"));
    }
    Ok(if ctx.is_json {
        pretty_json(&access)
    } else {
        format_table(&access, AccessListing::Tokens)
    })
}

/// Shows the record that has this name or ID.
pub(super) async fn get(ctx: &CommandContext, kind: AccessListing, name: &str) -> Result<String> {
    let mut access = fetch(ctx, kind, Some(name)).await?.into_inner();
    let (noun, json) = match kind {
        AccessListing::Users | AccessListing::Status => {
            ("user", select(&mut access.users, |it| it.name == name))
        }
        AccessListing::Roles => ("role", select(&mut access.roles, |it| it.name == name)),
        AccessListing::Tokens => ("token", select(&mut access.tokens, |it| it.id == name)),
        AccessListing::Issuers => ("issuer", select(&mut access.issuers, |it| it.name == name)),
    };
    let json = json.with_context(|| not_found(noun, name))?;
    Ok(if ctx.is_json { json } else { format_table(&access, kind) })
}

/// Returns the error message for a missing user, role, token or issuer.
pub(super) fn not_found(noun: &str, name: &str) -> String {
    format!("{noun} {name:?} not found: see `quorate {noun} list`")
}

/// Keeps only the matching record, and returns its JSON.
fn select<T>(records: &mut Vec<Received<T>>, is_match: impl Fn(&T) -> bool) -> Option<String> {
    records.retain(|record| is_match(record));
    records.first().map(pretty_json)
}

pub(super) async fn denials(ctx: &CommandContext) -> Result<String> {
    let list: Received<DenialList> = ctx.server.get_json(&format!("{PATH}/refusals")).await?;
    if let count @ 1.. = list.silent_nodes {
        print_error(&format!(
            "warning: the list is incomplete: {count} of the nodes did not respond"
        ));
    }
    if ctx.is_json {
        return Ok(pretty_json(&list));
    }
    let mut rows =
        vec![row(["LAST", "USER", "ADDRESS", "CLIENT", "RESOURCE", "ACTION", "COUNT", "REASON"])];
    for it in &list.refusals {
        let cells: [&str; 8] = [
            &iso8601(it.last_ms),
            &it.user,
            &it.address,
            &it.client,
            &it.resource,
            &it.action,
            &it.count.to_string(),
            &it.reason,
        ];
        rows.push(row(cells.map(or_dash)));
    }
    Ok(table(&rows))
}

/// Formats a time in Unix seconds.
fn date(seconds: Option<u64>) -> String {
    seconds.map_or_else(|| "-".to_owned(), |seconds| iso8601(seconds.saturating_mul(1000)))
}

fn join_roles(roles: &BTreeSet<String>) -> String {
    roles.iter().map(String::as_str).collect::<Vec<_>>().join(",")
}

fn format_table(access: &ReceivedAccess, kind: AccessListing) -> String {
    let mut rows = Vec::new();
    match kind {
        AccessListing::Users => {
            rows.push(row(["USER", "ADMIN", "DISABLED", "PASSWORD", "ROLES"]));
            for user in &access.users {
                let [admin, disabled, password] =
                    [user.is_admin, user.is_disabled, user.has_password]
                        .map(|is_set| if is_set { "yes" } else { "-" });
                rows.push(row([&*user.name, admin, disabled, password, &join_roles(&user.roles)]));
            }
        }
        AccessListing::Roles => {
            rows.push(row(["ROLE", "RESOURCE", "ACTIONS"]));
            for role in &access.roles {
                if role.permissions.is_empty() {
                    rows.push(row([&*role.name, "-", "-"]));
                }
                rows.extend(role.permissions.iter().map(|it| {
                    let note = if it.is_understood { "" } else { " (grants nothing)" };
                    row([&role.name, &format!("{}{note}", it.resource), &it.action])
                }));
            }
        }
        AccessListing::Tokens => {
            rows.push(row(["ID", "USER", "ROLES", "EXPIRES", "LAST USED", "CREATOR"]));
            for token in &access.tokens {
                let roles = token.roles.as_ref().map_or_else(|| "all".to_owned(), join_roles);
                // A token that serves as a password has no expiry time, unless the password was
                // changed and the token is in its `--overlap` period.
                let expires = if token.is_password && token.until.is_none() {
                    "on password change".to_owned()
                } else {
                    date(token.until)
                };
                let used = date(token.used.flatten());
                let note = if token.is_creator_removed { " (removed)" } else { "" };
                let creator = format!("{}{note}", token.creator.as_deref().unwrap_or("-"));
                rows.push(row([&token.id, &token.name, &roles, &expires, &used, &creator]));
            }
        }
        AccessListing::Issuers => {
            rows.push(row(["ISSUER", "URL", "AUDIENCE", "CLAIMS", "ROLES", "LOGIN"]));
            for it in &access.issuers {
                let claims = it.claims.iter().map(|(name, pattern)| format!("{name}={pattern}"));
                let claims = claims.collect::<Vec<_>>().join(",");
                let login = if it.is_for_login { "console" } else { "" };
                rows.push(row([
                    &*it.name,
                    &it.url,
                    &it.audience,
                    &claims,
                    &join_roles(&it.roles),
                    login,
                ]));
            }
        }
        AccessListing::Status => rows.extend([
            row(["mode", access.mode.map_or("not set", |mode| mode.as_str())]),
            row(["effect", &access.here]),
            row(["users", &access.users.len().to_string()]),
            row(["roles", &access.roles.len().to_string()]),
            row(["tokens", &access.tokens.len().to_string()]),
        ]),
    }
    table(&rows)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn listings_are_formatted_as_tables() {
        let response = json!({"mode": "enforce", "here": "enforced",
            "users": [{"name": "me", "isAdmin": true, "isDisabled": false, "hasPassword": true,
                "roles": ["a", "b"]}],
            "roles": [{"name": "a", "permissions": [
                {"resource": "dev:*:*", "action": "rw", "isUnderstood": true},
                {"resource": "x|y", "action": "r", "isUnderstood": false}]}],
            "tokens": [{"id": "1", "name": "me", "roles": null, "until": 1_798_761_600, "used": null,
                    "creator": "ada", "isCreatorRemoved": true},
                {"id": "2", "name": "ci", "roles": ["a"], "isPassword": true},
                {"id": "3", "name": "ci", "roles": ["a"], "isPassword": true, "until": 1_798_761_600}]});
        let response: ReceivedAccess = serde_json::from_value(response).unwrap();
        for (kind, expected) in [
            (
                AccessListing::Users,
                "USER  ADMIN  DISABLED  PASSWORD  ROLES\nme    yes    -         yes       a,b\n",
            ),
            (
                AccessListing::Tokens,
                "ID  USER  ROLES  EXPIRES                        LAST USED  CREATOR\n\
                 1   me    all    2027-01-01T00:00:00.000+00:00  -          ada (removed)\n\
                 2   ci    a      on password change             -          -\n\
                 3   ci    a      2027-01-01T00:00:00.000+00:00  -          -\n",
            ),
        ] {
            assert_eq!(format_table(&response, kind), expected);
        }
        assert!(format_table(&response, AccessListing::Roles).contains("x|y (grants nothing)"));
        assert!(format_table(&response, AccessListing::Status).starts_with("mode    enforce\n"));
    }
}
