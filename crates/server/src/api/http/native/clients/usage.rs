//! Lists the readers of configs, and the callers and dependencies of a service.

use std::collections::HashSet;

use quorate_core::key::GroupKey;
use quorate_core::naming::ServiceKey;

use crate::api::http::native::pipeline::parameters::ROW_LIMITS;
use crate::api::http::native::pipeline::reply::{Json, NativeResult, bad_request};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::native::services::authorized_service;
use crate::api::native_types::usage::{
    CallersReport, CallingApplication, ConfigUseRow, DependencyRow, MAX_CLIENT_ROWS,
    MAX_READERS_CONFIGS, ReadersReport, ReadersRequest,
};
use crate::api::params;
use crate::api::state::App;
use crate::auth::Caller;
use crate::domain::clients::usage::readers;
use crate::domain::discovery::search::{self, ServiceStatus};
use crate::domain::reports::callers::{self, ServiceUse};
use crate::domain::service_records;

/// Number of readers of each config in the response to a batch.
const BATCH_READERS: usize = 3;

/// Lists the readers of a config.
pub(crate) async fn readers_of_one(request: NativeRequest) -> NativeResult<Json<ReadersReport>> {
    let parameters = &request.parameters()?;
    let limit = parameters.number("limit", ROW_LIMITS.0, MAX_CLIENT_ROWS)?;
    report_readers(&request, vec![parameters.key()?], limit).await
}

/// Lists the last readers of several configs.
pub(crate) async fn readers_of_many(request: NativeRequest) -> NativeResult<Json<ReadersReport>> {
    let ReadersRequest { configs } = request.json()?;
    if !(1..=MAX_READERS_CONFIGS).contains(&configs.len()) {
        let text = format!("configs must have between 1 and {MAX_READERS_CONFIGS} entries");
        return Err(bad_request(&text));
    }
    let keys = configs.iter().map(|it| params::checked_key(&it.namespace, &it.data_id, &it.group));
    let keys = keys.collect::<Result<_, _>>().map_err(|reason| bad_request(&reason.to_string()))?;
    report_readers(&request, keys, BATCH_READERS).await
}

async fn report_readers(
    request: &NativeRequest,
    keys: Vec<GroupKey>,
    limit: usize,
) -> NativeResult<Json<ReadersReport>> {
    let caller = request.caller();
    let keys = caller.authorize_all(keys)?;
    let (uses, observation) = readers::describe(&request.app.node, caller, &keys, limit).await;
    let rows = keys.iter().zip(uses).map(|(key, usage)| ConfigUseRow { name: key.into(), usage });
    request.reply(&ReadersReport { configs: rows.collect(), observation })
}

/// Returns the status of a service, unless it neither exists nor is listed as down.
fn status_of(app: &App, caller: &Caller, key: &ServiceKey) -> Option<ServiceStatus> {
    let service = service_records::snapshot(&app.node, key);
    let status = search::summarize(&app.naming, caller, &service).status;
    (service.exists || status == ServiceStatus::Down).then_some(status)
}

/// Lists the callers and dependencies of a service.
pub(crate) async fn callers_of(request: NativeRequest) -> NativeResult<Json<CallersReport>> {
    let app = &request.app;
    let caller = request.caller().clone();
    let parameters = &request.parameters()?;
    let key = authorized_service(&caller, parameters)?;
    let limit = parameters.number("limit", ROW_LIMITS.0, MAX_CLIENT_ROWS)?;
    let ServiceUse { observation, mut callers, dependencies, is_cut } =
        callers::describe(&app.node, &caller, &key).await;
    let exists = status_of(app, &caller, &key).is_some();
    let dependencies = request
        .scan(move |app, cancellation| {
            let row = |(key, last_seen): (ServiceKey, u64)| {
                let status = status_of(app, &caller, &key);
                DependencyRow { name: (&key).into(), status, last_seen }
            };
            cancellation.until_canceled(dependencies).map(row).collect()
        })
        .await?;
    let mut names = HashSet::new();
    let applications = (callers.iter().filter(|it| names.insert(&it.client.application)))
        .map(|it| CallingApplication {
            name: it.client.application.clone(),
            last_seen: it.last_seen,
        })
        .collect();
    let total = callers.len();
    callers.truncate(limit);
    request.reply(&CallersReport {
        exists,
        total,
        callers,
        applications,
        dependencies,
        is_cut,
        observation,
    })
}

#[cfg(test)]
pub(crate) mod docs {
    use super::*;
    use crate::api::http::native::openapi::prelude::*;

    pub(crate) fn readers_of_one() -> OperationSpec {
        OperationSpec::new(Tag::Clients, "listConfigReaders", "List the readers of a config")
            .params(Param::config_key())
            .param(Param::bounded(
                "limit",
                (ROW_LIMITS.0, MAX_CLIENT_ROWS),
                "Maximum number of clients to return",
            ))
            .response(200, "The usage records of all nodes")
    }

    pub(crate) fn readers_of_many() -> OperationSpec {
        OperationSpec::new(
            Tag::Clients,
            "listReadersOfConfigs",
            "Get the last three readers of each of several configs",
        )
        .body::<ReadersRequest>()
        .response(200, "The usage records of all nodes")
    }

    pub(crate) fn callers_of() -> OperationSpec {
        OperationSpec::new(
            Tag::Clients,
            "listServiceCallers",
            "List the callers and dependencies of a service",
        )
        .params(Param::service_key())
        .param(Param::bounded(
            "limit",
            (ROW_LIMITS.0, MAX_CLIENT_ROWS),
            "Maximum number of clients to return",
        ))
        .response(200, "The usage records of all nodes")
    }
}
