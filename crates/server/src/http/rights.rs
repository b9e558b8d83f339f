//! `/quorate/v1/access`: the JSON API behind `quorate user`, `role`, `token`, `issuer` and `auth`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use hyper::StatusCode;
use hyper::body::Body;
use hyper::http::request::Parts;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::client::{Client, ONLY_HERE};
use super::denial::forbidden;
use super::response::{PLAIN_JSON, Refused, Response, error_page, json as answer_json};
use super::users::may_here;
use super::{body, caller};
use crate::access::records::{Issuer, Mode, Permission, Role};
use crate::access::rules::{is_understood, is_unmatchable_lock};
use crate::access::{Busy, LATELY_MS, RefusalSummary, Stance};
use crate::app::App;
use crate::ask::{Question, ask_all, ask_and_count};
use crate::audit::Actor;
use crate::clock;
use crate::operations::access::{self, Edit, EditError};
use crate::operations::import::{self, Import};
use crate::operations::{issuers, judging, mistyped};
use crate::text::date::iso8601;

/// The access control routes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RightsRoute {
    /// `GET /quorate/v1/access`
    List,
    /// `GET /quorate/v1/access/refusals`
    Refusals,
    /// `POST /quorate/v1/access`
    Change,
}

/// Timeout for other nodes to report their denials and credential usage.
const PATIENCE: Duration = Duration::from_secs(3);
/// Maximum number of denials listed in an error message.
const SHOWN: usize = 20;
/// The query that adds each token's last use to the list.
const WITH_USES: &str = "uses=true";
const NO_SECRET: &str = "cannot enforce access control without a cluster secret, because nodes would reject each \
     other's tokens; set cluster_secret_file on every node first";

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase", rename_all_fields = "camelCase")]
enum AccessChange {
    Mode {
        mode: Mode,
        /// Enforce even if some clients would be denied.
        #[serde(default)]
        anyway: bool,
    },
    AddUser {
        name: String,
        /// If `None`, an API token is generated and serves as the password.
        password: Option<String>,
        #[serde(default)]
        is_admin: bool,
    },
    RemoveUser {
        name: String,
    },
    SetPassword {
        name: String,
        password: Option<String>,
        #[serde(default)]
        overlap_seconds: u64,
    },
    SetDisabled {
        name: String,
        is_disabled: bool,
    },
    Bind {
        role: String,
        name: String,
    },
    Unbind {
        role: String,
        name: Option<String>,
    },
    Grant {
        role: String,
        resource: String,
        action: String,
    },
    Revoke {
        role: String,
        resource: String,
        action: String,
    },
    AddToken {
        name: String,
        roles: Option<BTreeSet<String>>,
        seconds: u64,
    },
    RevokeToken {
        id: String,
    },
    RotateKeys,
    AddIssuer {
        name: String,
        url: String,
        #[serde(default)]
        audience: String,
        /// Pairs of claim name and pattern.
        claims: Vec<(String, String)>,
        roles: BTreeSet<String>,
        #[serde(default)]
        is_for_login: bool,
        #[serde(default)]
        scopes: BTreeSet<String>,
        /// Pairs of parameter name and value.
        #[serde(default)]
        auth_params: Vec<(String, String)>,
    },
    RemoveIssuer {
        name: String,
    },
    Import(Import),
}

/// Handles an access control request.
pub(crate) async fn answer<B>(
    app: App,
    client: Client,
    asked: RightsRoute,
    head: Parts,
    body: B,
) -> Response
where
    B: Body<Data = Bytes> + Unpin,
{
    let path = head.uri.path();
    if !client.caller.is_judged() && !may_here(&client, &head) {
        return forbidden(ONLY_HERE, path);
    }
    let whole = match body::read(&app, body, path).await {
        Ok(whole) => whole,
        Err(refused) => return *refused,
    };
    let done = match asked {
        RightsRoute::List => Ok(list(&app, head.uri.query() == Some(WITH_USES)).await),
        RightsRoute::Refusals => {
            let (refusals, silent) = refusals(&app).await;
            Ok(json!({"refusals": refusals, "silentNodes": silent}))
        }
        RightsRoute::Change => match serde_json::from_slice(&whole.bytes) {
            Ok(wanted) => change(&app, &caller::actor(&app, &client, &head.headers), wanted).await,
            Err(error) => Err(EditError::Refused(error.to_string())),
        },
    };
    match done {
        Ok(body) => answer_json(StatusCode::OK, &PLAIN_JSON, &body),
        Err(EditError::Refused(text)) => error_page(StatusCode::CONFLICT, &text, path),
        Err(EditError::Busy) => *Refused::from(Busy),
        Err(EditError::Failed(failure)) => {
            let text = failure.text().unwrap_or_else(|| failure.to_string());
            error_page(failure.status(), &text, path)
        }
    }
}

/// Returns the last use of each credential across all reachable nodes.
async fn uses(app: &App) -> BTreeMap<String, u64> {
    let until = Some(Instant::now() + PATIENCE);
    let answers: Vec<BTreeMap<String, u64>> = ask_all(&app.node, Question::Uses, until).await;
    let mut latest = BTreeMap::new();
    for (id, used) in answers.into_iter().flatten() {
        let held = latest.entry(id).or_insert(used);
        *held = used.max(*held);
    }
    latest
}

async fn list(app: &App, with_uses: bool) -> Value {
    let uses = if with_uses { uses(app).await } else { BTreeMap::new() };
    let access::AccessRecords { mode, users, roles, tokens } = access::list(&app.node);
    let passwords = tokens.iter().filter(|(_, token)| token.is_password);
    let passwords: BTreeSet<&str> = passwords.map(|(_, token)| &*token.user).collect();
    let now = clock::unix_ms();
    let users: Vec<_> = users
        .iter()
        .map(|(name, user)| {
            let has_password =
                user.credentials.iter().any(|it| it.counts(now)) || passwords.contains(&**name);
            json!({"name": name, "isAdmin": user.is_admin, "isDisabled": user.is_disabled,
                "roles": user.roles, "hasPassword": has_password})
        })
        .collect();
    let permission = |it: &Permission| {
        json!({"resource": it.resource, "action": it.action,
            "isUnderstood": is_understood(&it.resource)})
    };
    let roles: Vec<_> = roles
        .iter()
        .map(|(name, role)| {
            let permissions: Vec<_> = role.permissions.iter().map(permission).collect();
            json!({"name": name, "permissions": permissions})
        })
        .collect();
    let tokens: Vec<_> = tokens
        .iter()
        .map(|(id, token)| {
            let mut row = json!({"id": id, "name": token.user, "roles": token.roles,
                "isPassword": token.is_password, "until": app.access.end_of_token(id)});
            if with_uses && let Some(row) = row.as_object_mut() {
                row.insert("used".to_owned(), json!(uses.get(id)));
            }
            row
        })
        .collect();
    let issuers: Vec<_> = issuers::list(&app.node)
        .iter()
        .map(|(name, Issuer { url, audience, claims, roles, is_for_login, scopes, auth_params })| {
            json!({"name": name, "url": url, "audience": audience, "claims": claims, "roles": roles,
                "isForLogin": is_for_login, "scopes": scopes, "authParams": auth_params})
        })
        .collect();
    let counts = match app.access.stance() {
        Stance::Open => "access control is off",
        Stance::Starting => "the access control mode is not set yet",
        Stance::Observing => "denials are recorded but not enforced",
        Stance::Enforcing => "access control is enforced",
    };
    json!({"mode": mode, "here": counts, "users": users, "roles": roles, "tokens": tokens,
        "issuers": issuers})
}

/// Returns the actual and observed denials of all reachable nodes, newest first, and the number of
/// unreachable nodes.
async fn refusals(app: &App) -> (Vec<RefusalSummary>, usize) {
    let until = Some(Instant::now() + PATIENCE);
    let (answers, silent) = ask_and_count(&app.node, Question::Refusals, until).await;
    let mut all: Vec<RefusalSummary> =
        answers.into_iter().flat_map(|it: Vec<RefusalSummary>| it).collect();
    all.sort_by_key(|refusal| std::cmp::Reverse(refusal.last_ms));
    (all, silent)
}

async fn change(app: &App, actor: &Actor, wanted: AccessChange) -> Result<Value, EditError> {
    let edit = app.edit(actor);
    let (mut secret, mut warnings) = (None, Vec::new());
    // False if the item to remove did not exist, which may indicate a typo.
    let mut is_done = true;
    match wanted {
        AccessChange::Mode { mode, anyway } => {
            if mode == Mode::Enforce && !app.access.has_common_tokens() {
                return Err(EditError::Refused(NO_SECRET.to_owned()));
            }
            if mode == Mode::Enforce && !anyway {
                check_refusals(app).await?;
            }
            judging::set_mode(edit, mode, false).await?;
        }
        AccessChange::AddUser { name, password, is_admin } => {
            access::create_user(edit, &name, password.as_deref(), is_admin).await?;
            if password.is_none() {
                secret = Some(access::create_token(edit, &name, None, None).await?);
            }
        }
        AccessChange::RemoveUser { name } => is_done = access::remove_user(edit, &name).await?,
        AccessChange::SetPassword { name, password, overlap_seconds } => {
            let (password, overlap) = (password.as_deref(), Duration::from_secs(overlap_seconds));
            secret = access::set_password(edit, &name, password, overlap).await?;
        }
        AccessChange::SetDisabled { name, is_disabled } => {
            access::set_disabled(edit, &name, is_disabled).await?;
        }
        AccessChange::Bind { role, name } => {
            access::bind(edit, &role, &name).await?;
            warnings.extend(mistyped::given_role(&app.node, &role));
        }
        AccessChange::Unbind { role, name } => {
            is_done = access::unbind(edit, &role, name.as_deref()).await?;
        }
        AccessChange::Grant { role, resource, action } => {
            warnings = grant(edit, &role, &Permission { resource, action }).await?;
        }
        AccessChange::Revoke { role, resource, action } => {
            let taken = Permission { resource, action };
            is_done = access::revoke(edit, &role, &taken, Role::remove_actions).await?;
            warnings.extend(mistyped::revoked(&app.node, &role, &taken));
        }
        AccessChange::AddToken { name, roles, seconds } => {
            let lifetime = Some(Duration::from_secs(seconds));
            warnings.extend(roles.as_ref().and_then(|it| mistyped::of_token(&app.node, &name, it)));
            secret = Some(access::create_token(edit, &name, roles, lifetime).await?);
        }
        AccessChange::RevokeToken { id } => is_done = access::revoke_token(edit, &id).await?,
        AccessChange::RotateKeys => judging::rotate_keys(edit).await?,
        AccessChange::AddIssuer {
            name,
            url,
            audience,
            claims,
            roles,
            is_for_login,
            scopes,
            auth_params,
        } => {
            let claims = unique(
                claims,
                "a claim can have only one pattern; add a second issuer for the other pattern",
            )?;
            let auth_params = unique(auth_params, "an authorization parameter is set twice")?;
            let issuer = Issuer { url, audience, claims, roles, is_for_login, scopes, auth_params };
            warnings = issuers::add(edit, &name, &issuer).await?;
            warnings
                .extend(issuer.roles.iter().filter_map(|it| mistyped::given_role(&app.node, it)));
        }
        AccessChange::RemoveIssuer { name } => is_done = issuers::remove(edit, &name).await?,
        AccessChange::Import(wanted) => return Ok(json!(import::import(edit, &wanted).await?)),
    }
    let mut done = json!({"done": is_done, "secret": secret});
    if !warnings.is_empty()
        && let Some(done) = done.as_object_mut()
    {
        done.insert("warnings".to_owned(), json!(warnings));
    }
    Ok(done)
}

/// Collects pairs into a map, or fails with `message` if a name occurs twice.
fn unique(
    pairs: Vec<(String, String)>,
    message: &str,
) -> Result<BTreeMap<String, String>, EditError> {
    let count = pairs.len();
    let map: BTreeMap<_, _> = pairs.into_iter().collect();
    if map.len() == count { Ok(map) } else { Err(EditError::Refused(message.to_owned())) }
}

/// Validates and grants a permission. Returns warnings about likely typos in it.
async fn grant(
    edit: Edit<'_>,
    role: &str,
    permission: &Permission,
) -> Result<Vec<String>, EditError> {
    let resource = &permission.resource;
    // `access::grant` rejects lock resources with a more specific message.
    if !is_understood(resource) && !is_unmatchable_lock(resource) {
        return Err(EditError::Refused(format!(
            "invalid resource {resource}: expected NAMESPACE:GROUP:TYPE/NAME, where TYPE is \
             config, naming or lock and * matches any characters, or cluster/AREA"
        )));
    }
    access::grant(edit, role, permission).await?;
    Ok(mistyped::granted(edit.node, role, permission))
}

/// Fails if enforcing access control now could lock out administrators or clients.
async fn check_refusals(app: &App) -> Result<(), EditError> {
    if !access::has_admin(&app.node) {
        let text =
            "no administrator exists; create one first with `quorate user add nacos --admin`";
        return Err(EditError::Refused(text.to_owned()));
    }
    let stance = app.access.stance();
    if stance == Stance::Enforcing {
        return Ok(());
    }
    let refused = |why: &str| Err(EditError::Refused(format!("{why}, or pass --anyway")));
    if stance == Stance::Open {
        return refused(
            "enforcing now may lock out clients; run `quorate auth observe` for a while first to \
             find them",
        );
    }
    let now = clock::unix_ms();
    let (all, silent) = refusals(app).await;
    if silent > 0 {
        return refused(
            "a node did not report the requests that it would have denied; retry when it is \
             reachable",
        );
    }
    let is_late = |refusal: &&RefusalSummary| now.saturating_sub(refusal.last_ms) < LATELY_MS;
    let lately: Vec<&RefusalSummary> = all.iter().filter(is_late).collect();
    if lately.is_empty() {
        return Ok(());
    }
    let mut text = "these requests from the last 24 hours would have been denied:".to_owned();
    for RefusalSummary { user, address, client, resource, action, last_ms, .. } in
        lately.iter().take(SHOWN)
    {
        let (who, last) = ([&**user, address, client].join(" "), iso8601(*last_ms));
        text.push_str(&format!("\n  {}: {action} {resource}, last at {last}", who.trim()));
    }
    if let Some(more) = lately.len().checked_sub(SHOWN).filter(|more| *more > 0) {
        text.push_str(&format!("\n  and {more} more; see `quorate auth refusals`"));
    }
    Err(EditError::Refused(format!(
        "{text}\ngrant the missing permissions, then pass --anyway (these records remain for 24 \
         hours)"
    )))
}
