//! Finds the tokens that a departing user created for other accounts. They stay valid, because
//! running applications use them, but that user may have kept a copy.

use quorate_core::model::kv::Table;
use quorate_core::store::State;

use crate::auth::records::{self, ApiToken, User, token_key, user_key};
use crate::codec::shell;

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// Returns whether a token's creator was a local user whose account has been removed. A later account
/// with the same name is another user.
pub(super) fn is_creator_removed(state: &State, id: &str, token: &ApiToken) -> bool {
    let Some(name) = token.creator.as_ref().filter(|_| token.is_creator_local) else {
        return false;
    };
    let created = |key| state.kv_entry(&key).map(|entry| entry.create_revision);
    created(user_key(name)).is_none_or(|account| Some(account) > created(token_key(id)))
}

/// Returns the warnings for the removal or disabling of a user. `state` is the state before it.
pub(super) fn warnings(state: &State, user: &str) -> Vec<String> {
    let mut warnings = Vec::new();
    let mut unknown = 0_usize;
    for (id, token, _) in records::all::<ApiToken>(state, Table::Token) {
        if token.user == user {
            continue;
        }
        unknown += usize::from(token.creator.is_none());
        if token.creator.as_deref() == Some(user) && !is_creator_removed(state, id, &token) {
            let expires = state.kv_entry(&token_key(id)).and_then(|entry| entry.expires);
            let left_ms = expires.map(|it| it.0.saturating_sub(state.header().monotonic.0));
            let account: Option<User> = records::read(state, &user_key(&token.user));
            // A token that is limited to roles has no administrator's rights.
            let advice = if token.roles.is_none() && account.is_some_and(|it| it.is_admin) {
                revocation(id, &token, left_ms)
            } else {
                rotation(id, &token, left_ms)
            };
            let kind = if token.is_password { "generated password" } else { "token" };
            let owner = &token.user;
            warnings.push(format!(
                "user {user:?} created the {kind} {id} of user {owner:?}, which stays valid. {advice}"
            ));
        }
    }
    if unknown > 0 {
        let count =
            if unknown == 1 { "1 token has".to_owned() } else { format!("{unknown} tokens have") };
        warnings.push(format!(
            "{count} an unknown creator. If user {user:?} was an administrator, compare `quorate \
             token list` with `quorate audit {}`",
            shell::option("--user", user)
        ));
    }
    warnings
}

/// Returns a command whose last argument is the token's user.
fn command(token: &ApiToken, words: &str) -> String {
    let separator = if token.user.starts_with('-') { "-- " } else { "" };
    format!("`quorate {words} {separator}{}`", shell::quote(&token.user))
}

/// Returns the steps that end an administrator's token at once. During an overlap, its holder could
/// create further credentials.
fn revocation(id: &str, token: &ApiToken, left_ms: Option<u64>) -> String {
    // Revoking the current password without replacing it could lock out the last administrator.
    let step = if left_ms.is_none() {
        format!(
            "replace it now, without an overlap: run {}",
            command(token, "user password --generate")
        )
    } else {
        format!("revoke it now, before you replace it: run `quorate token revoke {id}`")
    };
    format!(
        "It has an administrator's rights, so {step}. Then check the tokens that this account has \
         created, with `quorate token list {}`",
        shell::option("--creator", &token.user)
    )
}

/// Returns the steps that replace a token without an outage. `left_ms` is the time until it expires.
fn rotation(id: &str, token: &ApiToken, left_ms: Option<u64>) -> String {
    let revoke = format!("`quorate token revoke {id}`");
    let Some(left_ms) = left_ms else {
        let generate = command(token, "user password --generate --overlap 24h");
        return format!(
            "To rotate it, run {generate}, and deploy the new password within 24 hours"
        );
    };
    if token.is_password {
        return format!("It has been replaced. Once the new password is deployed, run {revoke}");
    }
    // Without `--role`, the new token would have all permissions instead of none.
    if token.roles.as_ref().is_some_and(|roles| roles.is_empty()) {
        return format!("It has no role, so run {revoke}");
    }
    let roles = token.roles.iter().flatten().map(|role| shell::option(" --role", role));
    let days = left_ms.div_ceil(DAY_MS).max(1);
    let add = command(token, &format!("token add{} --expires {days}d", roles.collect::<String>()));
    format!("To rotate it, run {add}, deploy the new token, and run {revoke}")
}
