//! Lists and diagnoses clients, and suggests the item that a misspelled name refers to.

use serde_json::{Value, json};

use super::{ViewParameters, scan};
use crate::api::http::response::EarlyResponse;
use crate::api::native_types::config::ClosestMatch;
use crate::api::state::App;
use crate::auth::{Allowed, Caller, Read, Resource};
use crate::domain::applications::clients::{self, ClientFilter, ItemName, ItemSuggestion};

/// Default and maximum number of clients per response, without and with their items.
const ROW_LIMITS: (usize, usize) = (100, 10_000);
const DETAIL_LIMITS: (usize, usize) = (20, 100);

pub(super) async fn list(
    app: &App,
    caller: &Caller,
    parameters: &ViewParameters<'_>,
) -> Result<Value, EarlyResponse> {
    let text = |name| parameters.text(name).map(|it| it.unwrap_or_default().trim().to_owned());
    let client = text("client")?;
    let (default, max) = if client.is_empty() { ROW_LIMITS } else { DETAIL_LIMITS };
    let filter = ClientFilter {
        client,
        search: text("q")?.to_lowercase(),
        application: text("application")?.to_lowercase(),
        address: text("address")?.to_lowercase(),
        user: text("user")?.to_lowercase(),
        sdk: text("sdk")?.to_lowercase(),
        namespace: parameters.namespace()?.map(|id| id.as_str().to_owned()),
        only_problems: parameters.choice("problems", [("false", false), ("true", true)])?,
        has_summary: parameters.choice("summary", [("false", false), ("true", true)])?,
        skip: parameters.position()?,
        limit: parameters.number("limit", default, max)?,
    };
    Ok(json!(clients::list(&app.node, caller, filter).await))
}

pub(super) async fn suggestion(
    app: &App,
    caller: &Caller,
    parameters: &ViewParameters<'_>,
) -> Result<Value, EarlyResponse> {
    let suggestion = match parameters.service()? {
        Some(key) => closest_match(app, caller, &caller.authorize(key)?).await?,
        None => closest_match(app, caller, &caller.authorize(parameters.key()?)?).await?,
    };
    Ok(json!(ClosestMatch { suggestion }))
}

pub(super) async fn closest_match<K: Resource + Sync>(
    app: &App,
    caller: &Caller,
    key: &Allowed<Read, K>,
) -> Result<Option<ItemSuggestion>, EarlyResponse> {
    let (caller, item) = (caller.clone(), ItemName::new(&**key));
    scan(app, move |app, _| clients::closest_match(&app.node, &caller, &item)).await
}
