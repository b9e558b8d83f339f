//! Quorate's JSON routes for the console and scripts: search, lists and events. They are described
//! in `docs/openapi.json`.

mod clients;
mod configs;
pub(crate) mod events;
mod gray;
mod gray_changes;
mod history;
mod listeners;
mod locks;
mod masked;
mod me;
mod promotion;
mod restore;
mod search;
mod services;
mod status;
mod usage;
mod validate;

use std::borrow::Cow;

use bytes::Bytes;
use hyper::StatusCode;
use hyper::body::Body;
use hyper::http::request::Parts;
use quorate_core::key::{GroupKey, NamespaceId, PUBLIC_NAMESPACE};
use quorate_core::naming::ServiceKey;
use serde_json::{Value, json};

use crate::api::http::audit_subject::AuditSubject;
use crate::api::http::error_code::WithErrorCode;
use crate::api::http::nacos::config::publish_options::{InvalidOption, freshness};
use crate::api::http::request_sender::Client;
use crate::api::http::response::{
    EarlyResponse, PLAIN_JSON, Response, json as answer_json, set_revision,
};
use crate::api::http::response_budget::json_within_budget;
use crate::api::http::stale_header::mark_if_stale;
use crate::api::http::{body, client_address};
use crate::api::params;
use crate::api::state::{App, ScanError};
use crate::codec::form::{Form, FormError, FormParams};
use crate::domain::config::await_consistency;
use crate::domain::config::kind::ConfigKind;
use crate::domain::operation::error::OperationError;
use crate::domain::operation::query_snapshot::QuerySnapshot;
use crate::domain::operation::scan_cancellation::Cancellation;

/// The routes of this module.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ViewRoute {
    /// `GET /quorate/v1/configs`: lists configs.
    Configs,
    /// `GET /quorate/v1/configs/clients`: lists the clients that listen to one config.
    Clients,
    /// `GET /quorate/v1/clients`: lists and diagnoses the clients of all nodes.
    ClientList,
    /// `GET /quorate/v1/suggestion`: returns the closest match for a config or service.
    Suggestion,
    /// `POST /quorate/v1/configs/check`: checks the syntax of unpublished content.
    Draft,
    /// `GET /quorate/v1/configs/view`: returns one version of a config, with its secrets masked.
    Version,
    /// `GET /quorate/v1/configs/diff`: compares two versions, with their secrets masked.
    Diff,
    /// `GET /quorate/v1/configs/masking`: returns a namespace's masking rules.
    Masking,
    /// `POST /quorate/v1/configs/promotion`: plans the promotion of keys to another config.
    Promotion,
    /// `GET /quorate/v1/counts`: counts the resources that the caller can read.
    Counts,
    /// `GET /quorate/v1/history`: lists config changes.
    History,
    /// `GET /quorate/v1/me`: returns the caller's identity and permissions.
    Me,
    /// `POST /quorate/v1/restore/plan`: plans a point-in-time restore.
    RestorePlan,
    /// `POST /quorate/v1/restore`: applies one batch of a restore.
    Restore,
    /// `GET /quorate/v1/search`: searches data IDs and config content.
    Search,
    /// `GET /quorate/v1/services`: lists services.
    Services,
    /// `GET /quorate/v1/services/events`: returns the timeline of a service.
    ServiceEvents,
    /// `GET /quorate/v1/services/instances`: lists the instances of a service.
    Instances,
    /// `POST /quorate/v1/services/instances`: updates instances of a service.
    ChangeInstances,
    /// `GET /quorate/v1/services/subscribers`: lists the subscribers of a service.
    Subscribers,
    /// `GET /quorate/v1/services/callers`: lists the callers and dependencies of a service.
    Callers,
    /// `GET /quorate/v1/configs/readers`: lists the readers of a config.
    Readers,
    /// `POST /quorate/v1/configs/readers`: lists the last readers of several configs.
    BatchReaders,
    /// `GET /quorate/v1/gray`: lists gray releases.
    GrayList,
    /// `GET /quorate/v1/gray/release`: returns one gray release with its content.
    GrayContent,
    /// `PUT /quorate/v1/gray/release`: starts or replaces a gray release by label expression.
    StartGray,
    /// `DELETE /quorate/v1/gray/release`: stops a gray release.
    StopGray,
    /// `GET /quorate/v1/listeners`: lists the config listeners at one client address.
    Listeners,
    /// `GET /quorate/v1/locks`: lists the locks that are held.
    Locks,
    /// `GET /quorate/v1/status`: reports the quorum and the alarms.
    Status,
    /// `GET /quorate/v1/problems`: lists the problems of the cluster, its services and its clients.
    Problems,
    /// `GET /quorate/v1/cluster/replication`: reports each member's replication lag.
    Replication,
    /// `GET /quorate/v1/series`: returns this node's recent traffic as a time series.
    Series,
}

/// Handles a request to any `ViewRoute`.
pub(crate) async fn handle<B>(
    app: App,
    client: Client,
    route: ViewRoute,
    parts: Parts,
    body: B,
) -> Response
where
    B: Body<Data = Bytes> + Unpin,
{
    let buffered = match body::read_json(&app, body, parts.uri.path()).await {
        Ok(buffered) => buffered,
        Err(rejection) => return *rejection,
    };
    let subject = AuditSubject::from_body(&client, &buffered.bytes);
    let mut read_at = None;
    let result = async {
        let parameters = ViewParameters::read(&parts)?;
        parameters.await_freshness(&app).await?;
        // Queries of configs read this snapshot, so that their header is exact: a watch that starts
        // there misses no change, and a read with that `min-revision` returns nothing older. Other
        // queries read later, so their header is never ahead of their rows.
        let state = QuerySnapshot::take(&app.node);
        let is_read = parts.method.is_safe()
            || matches!(route, ViewRoute::RestorePlan | ViewRoute::Promotion);
        read_at = is_read.then_some(state.revision());
        let actor = || client_address::actor(&app, &client, &parts.headers);
        match route {
            ViewRoute::Version => {
                masked::view(&app, state, client.caller.clone(), actor(), &parameters).await
            }
            ViewRoute::Diff => {
                masked::diff(&app, state, client.caller.clone(), actor(), &parameters).await
            }
            ViewRoute::Masking => masked::rules(&state, &client.caller, &parameters),
            ViewRoute::Promotion => {
                let caller = client.caller.clone();
                promotion::handle(&app, state, caller, actor(), &parameters, buffered).await
            }
            ViewRoute::RestorePlan => restore::plan(&app, client.caller, &buffered.bytes).await,
            ViewRoute::Restore => restore::apply(&app, &client, &parts, buffered).await,
            ViewRoute::Draft => validate::handle(buffered).await,
            ViewRoute::Counts => me::counts(&app, client.caller).await,
            ViewRoute::Me => me::handle(&app, &client, &parts, &parameters),
            ViewRoute::Services => services::handle(&app, client.caller, &parameters).await,
            ViewRoute::ServiceEvents => services::events(&app, &client.caller, &parameters).await,
            ViewRoute::Instances => services::instances(&app, &client.caller, &parameters).await,
            ViewRoute::ChangeInstances => {
                services::change(&app, &client.caller, &parts, &buffered.bytes).await
            }
            ViewRoute::Subscribers => {
                services::subscribers(&app, &client.caller, &parameters).await
            }
            ViewRoute::Callers => usage::callers_of(&app, client.caller, &parameters).await,
            ViewRoute::Readers => usage::readers_of_one(&app, &client.caller, &parameters).await,
            ViewRoute::BatchReaders => {
                usage::readers_of_many(&app, &client.caller, &buffered.bytes).await
            }
            ViewRoute::Configs => configs::handle(&app, state, client.caller, &parameters).await,
            ViewRoute::Clients => listeners::handle(&app, &client.caller, &parameters).await,
            ViewRoute::ClientList => clients::list(&app, &client.caller, &parameters).await,
            ViewRoute::Suggestion => clients::suggestion(&app, &client.caller, &parameters).await,
            ViewRoute::History => history::handle(&app, state, client.caller, &parameters).await,
            ViewRoute::GrayList => gray::list(&app, state, client.caller, &parameters).await,
            ViewRoute::GrayContent => gray::get(&state, &client.caller, &parameters),
            ViewRoute::StartGray => {
                gray_changes::start(&app, &client, &parts, &parameters, buffered).await
            }
            ViewRoute::StopGray => gray_changes::stop(&app, &client, &parts, &parameters).await,
            ViewRoute::Listeners => listeners::at_address(&app, &client.caller, &parameters).await,
            ViewRoute::Locks => locks::handle(&app, client.caller, &parameters).await,
            ViewRoute::Status => Ok(status::handle(&app, &client, &parts)),
            ViewRoute::Problems => {
                Ok(status::list_problems(&app, &client, &parts, parameters.namespace()?).await)
            }
            ViewRoute::Replication => Ok(status::replication(&app).await),
            ViewRoute::Series => Ok(status::series(&app)),
            ViewRoute::Search => {
                search::handle(&app, state, client.caller.clone(), actor(), &parameters).await
            }
        }
    };
    let answered = result.await.and_then(|body| respond_within_budget(&app, route, &body));
    let mut response = answered.unwrap_or_else(|rejection| *rejection);
    AuditSubject::attach(subject, &mut response);
    set_revision(response.headers_mut(), read_at.unwrap_or_else(|| app.node.store().revision()));
    mark_if_stale(&app.node, response.headers_mut());
    response
}

/// Builds the response, and charges a large one to the memory budget. The response to an instance
/// update bypasses the budget, because the client must learn the result of its change.
fn respond_within_budget(
    app: &App,
    route: ViewRoute,
    body: &Value,
) -> Result<Response, EarlyResponse> {
    if route == ViewRoute::ChangeInstances {
        return Ok(answer_json(StatusCode::OK, &PLAIN_JSON, body));
    }
    json_within_budget(app, &PLAIN_JSON, body).map_err(|failure| failed(&failure))
}

fn error_response(status: StatusCode, text: &str) -> EarlyResponse {
    Box::new(answer_json(status, &PLAIN_JSON, &json!({"error": text})))
}

fn bad_request(text: &str) -> EarlyResponse {
    error_response(StatusCode::BAD_REQUEST, text)
}

fn failed(failure: &OperationError) -> EarlyResponse {
    let text = failure.client_message().unwrap_or_else(|| failure.to_string());
    Box::new(error_response(failure.status(), &text).with_code_of(failure))
}

/// Runs a long scan on a blocking thread.
async fn scan<T: Send + 'static>(
    app: &App,
    work: impl FnOnce(&App, &Cancellation) -> T + Send + 'static,
) -> Result<T, EarlyResponse> {
    app.scan_blocking(&app.searches, work).await.map_err(scan_failed)
}

fn scan_failed(reason: ScanError) -> EarlyResponse {
    let status = match reason {
        ScanError::Overloaded => StatusCode::SERVICE_UNAVAILABLE,
        ScanError::Internal => StatusCode::INTERNAL_SERVER_ERROR,
    };
    error_response(status, &reason.to_string())
}

/// The query parameters of a request.
struct ViewParameters<'a>(FormParams<'a>);

/// Separates the namespace, group and data ID in a pagination cursor. None of them can contain this
/// character.
const SEPARATOR: char = '~';

impl<'a> ViewParameters<'a> {
    fn read(parts: &'a Parts) -> Result<Self, EarlyResponse> {
        let params = FormParams::parse(parts.uri.query().unwrap_or_default(), Form::None);
        params.map(Self).map_err(malformed)
    }

    async fn await_freshness(&self, app: &App) -> Result<(), EarlyResponse> {
        let consistency = freshness(&self.0).map_err(|reason| match reason {
            InvalidOption::Malformed(reason) => malformed(reason),
            InvalidOption::Value(text) => bad_request(&text),
        })?;
        let fresh = await_consistency(&app.node, consistency, app.deadline()).await;
        fresh.map_err(|failure| failed(&failure))
    }

    /// Returns a parameter, or `None` if it is missing or blank.
    fn text(&self, name: &str) -> Result<Option<Cow<'a, str>>, EarlyResponse> {
        let text = self.0.first(name).map_err(malformed)?;
        Ok(text.filter(|text| !text.trim().is_empty()))
    }

    /// Returns the `name` parameter as a lowercase [`crate::codec::name_filter`].
    fn name_filter(&self) -> Result<String, EarlyResponse> {
        Ok(self.text("name")?.unwrap_or_default().trim().to_lowercase())
    }

    /// Parses an integer from 1 to `max`.
    fn number(&self, name: &str, default: usize, max: usize) -> Result<usize, EarlyResponse> {
        let Some(text) = self.text(name)? else { return Ok(default) };
        let number = text.trim().parse().ok().filter(|number| (1..=max).contains(number));
        number.ok_or_else(|| bad_request(&format!("{name} must be between 1 and {max}")))
    }

    /// Parses the `skip` parameter, the number of rows to skip. It defaults to 0.
    fn skip(&self) -> Result<usize, EarlyResponse> {
        let Some(text) = self.text("skip")? else { return Ok(0) };
        text.trim().parse().map_err(|_| bad_request("skip must be a non-negative integer"))
    }

    /// Returns the start offset of a page: the `after` cursor if present, otherwise `skip`.
    fn position(&self) -> Result<usize, EarlyResponse> {
        match self.text("after")? {
            Some(text) => text.parse().map_err(|_| invalid_cursor()),
            None => self.skip(),
        }
    }

    /// Parses the parameter `name`, which must be one of `choices`. The first choice is the
    /// default.
    fn choice<T: Copy, const N: usize>(
        &self,
        name: &str,
        choices: [(&str, T); N],
    ) -> Result<T, EarlyResponse> {
        let text = self.text(name)?;
        let is_selected = |(word, _): &&(&str, T)| text.as_deref().is_none_or(|text| text == *word);
        let allowed = || choices.map(|(word, _)| word).join(", ");
        let found = choices.iter().find(is_selected).map(|(_, meaning)| *meaning);
        found.ok_or_else(|| bad_request(&format!("{name} must be one of: {}", allowed())))
    }

    /// Parses a comma-separated list.
    fn list(&self, name: &str) -> Result<Vec<String>, EarlyResponse> {
        let text = self.0.list(name).map_err(malformed)?.unwrap_or_default();
        let parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());
        Ok(parts.map(str::to_owned).collect())
    }

    /// Parses the `kind` parameter, a comma-separated list.
    fn kinds(&self) -> Result<Vec<ConfigKind>, EarlyResponse> {
        let kinds: Option<_> = self.list("kind")?.iter().map(|it| ConfigKind::parse(it)).collect();
        let allowed = || ConfigKind::ALL.map(ConfigKind::as_str).join(", ");
        kinds.ok_or_else(|| bad_request(&format!("kind must be a list of: {}", allowed())))
    }

    fn sent_namespace(&self) -> Result<Option<Cow<'a, str>>, EarlyResponse> {
        Ok(self.0.namespace("namespace").map_err(malformed)?.filter(|it| !it.trim().is_empty()))
    }

    /// Returns the requested namespace, or `None` for all namespaces. Blank means `public`.
    fn namespace(&self) -> Result<Option<NamespaceId>, EarlyResponse> {
        let text = self.0.namespace("namespace").map_err(malformed)?;
        let parsed = text.map(|text| NamespaceId::parse_or_public(&text)).transpose();
        parsed.map_err(|reason| bad_request(&format!("invalid namespace: {reason}")))
    }

    /// Returns the key of the requested config.
    fn key(&self) -> Result<GroupKey, EarlyResponse> {
        let [group, data_id] = ["group", "dataId"].map(|name| self.text(name));
        let (namespace, group) =
            (self.sent_namespace()?.unwrap_or_default(), group?.unwrap_or_default());
        params::checked_key(&namespace, &data_id?.unwrap_or_default(), &group)
            .map_err(|reason| bad_request(&reason.to_string()))
    }

    /// Returns the key of the requested service, if the request names one.
    fn service(&self) -> Result<Option<ServiceKey>, EarlyResponse> {
        let Some(name) = self.text("service")? else { return Ok(None) };
        let (namespace, group) = (self.sent_namespace()?, self.text("group")?);
        service(&namespace.unwrap_or_default(), &group.unwrap_or_default(), &name).map(Some)
    }

    /// Parses the `after` cursor, which is the key at which the previous page ended.
    fn after(&self) -> Result<Option<GroupKey>, EarlyResponse> {
        let text = self.text("after")?;
        text.map(|text| decode_cursor(&text).ok_or_else(invalid_cursor)).transpose()
    }
}

/// Validates and builds a service key. A blank namespace means `public`.
fn service(namespace: &str, group: &str, name: &str) -> Result<ServiceKey, EarlyResponse> {
    let named = params::naming::names(namespace, group, name);
    named.map_err(|reason| bad_request(&reason.explained().to_string()))?;
    let namespace = if namespace.trim().is_empty() { PUBLIC_NAMESPACE } else { namespace };
    ServiceKey::new(namespace, group, name).map_err(|reason| bad_request(&reason.to_string()))
}

fn malformed(reason: FormError) -> EarlyResponse {
    bad_request(match reason {
        FormError::Encoding => "a parameter is not valid percent-encoded UTF-8",
        FormError::Multipart => "malformed multipart form",
        FormError::Count | FormError::LongList => "too many parameters",
    })
}

fn invalid_cursor() -> EarlyResponse {
    bad_request("invalid after parameter: use the value of next from a previous response")
}

/// Encodes a config key as the pagination cursor that a response returns in `next`.
fn encode_cursor(key: &GroupKey) -> String {
    [key.namespace(), key.group(), key.data_id()].join(&SEPARATOR.to_string())
}

fn decode_cursor(cursor: &str) -> Option<GroupKey> {
    GroupKey::from_record(&cursor.replace(SEPARATOR, "\u{2}")).ok()
}
