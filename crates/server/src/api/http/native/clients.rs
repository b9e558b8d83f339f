//! Lists and diagnoses clients, and suggests the item that a misspelled name refers to.

pub(crate) mod reach;
pub(crate) mod usage;

use crate::api::http::native::pipeline::reply::{Json, NativeResult, survey_failed};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::native_types::config::ClosestMatch;
use crate::auth::{Allowed, Read, Resource};
use crate::domain::reports::clients::{self, ClientFilter, ClientPage, ItemName, ItemSuggestion};

/// Default and maximum number of clients per response, without and with their items.
const ROW_LIMITS: (usize, usize) = (100, 10_000);
const DETAIL_LIMITS: (usize, usize) = (20, 100);

/// Lists and diagnoses the clients of all nodes.
pub(crate) async fn list(request: NativeRequest) -> NativeResult<Json<ClientPage>> {
    let parameters = &request.parameters()?;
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
    let page = clients::list(&request.app.node, request.caller(), filter).await;
    request.reply(&page.map_err(survey_failed)?)
}

/// Returns the closest match for a config or service.
pub(crate) async fn suggestion(request: NativeRequest) -> NativeResult<Json<ClosestMatch>> {
    let caller = request.caller();
    let parameters = &request.parameters()?;
    let suggestion = match parameters.service()? {
        Some(key) => closest_match(&request, &caller.authorize(key)?).await?,
        None => closest_match(&request, &caller.authorize(parameters.key()?)?).await?,
    };
    request.reply(&ClosestMatch { suggestion })
}

pub(super) async fn closest_match<K: Resource + Sync>(
    request: &NativeRequest,
    key: &Allowed<Read, K>,
) -> NativeResult<Option<ItemSuggestion>> {
    let caller = request.caller().clone();
    let item = ItemName::new(&**key);
    request.scan(move |app, _| clients::closest_match(&app.node, &caller, &item)).await
}

#[cfg(test)]
pub(crate) mod docs {
    use super::*;
    use crate::api::http::native::openapi::prelude::*;

    pub(crate) fn list() -> OperationSpec {
        OperationSpec::new(
            Tag::Clients,
            "listClients",
            "List and diagnose the clients of all nodes",
        )
        .param(Param::text(
            "client",
            "Complete ID, IP address, application name or user. Adds the items of each \
             client.",
        ))
        .param(Param::text("q", "Text in the application name, address, user or SDK"))
        .param(Param::text("application", "Text in the application name"))
        .param(Param::text("address", "IP address, or a part of one"))
        .param(Param::text("user", "Text in the user name"))
        .param(Param::text("sdk", "SDK, version prefix or both, such as Java 1.4"))
        .param(Param::flag("problems", "Whether to list only clients with problems"))
        .param(Param::flag("summary", "Whether to add applications"))
        .param(Param::namespace_filter())
        .param(Param::bounded(
            "limit",
            ROW_LIMITS,
            "Page size. With client, the default is 20 and the maximum is 100.",
        ))
        .param(Param::after())
        .param(Param::skip())
        .response(200, "One page of clients, those with problems first")
    }

    pub(crate) fn suggestion() -> OperationSpec {
        OperationSpec::new(
            Tag::Clients,
            "getSuggestion",
            "Find the closest match for a config or service",
        )
        .param(Param::namespace())
        .param(Param::text("group", "Group").required())
        .param(Param::text("dataId", "Data ID of a config"))
        .param(Param::text("service", "Name of a service, instead of dataId"))
        .response(200, "The closest other item that the caller may read")
    }
}
