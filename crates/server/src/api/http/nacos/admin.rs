//! Config administration over HTTP: the v1 console routes, v2, v3 admin and v3 console. Each
//! operation has one handler. The API versions differ in parameter names and response envelopes.

mod capacity;
mod clone_and_import;
mod config;
mod gray;
mod grpc_clients;
mod history;
mod import_export;
mod listeners;
mod namespaces;
mod operation;
mod ops;
mod responses;
mod scan;

use std::borrow::Cow;

use bytes::Bytes;
use hyper::StatusCode;
use hyper::body::Body;
use hyper::http::request::Parts;
use quorate_core::command::WriteSource;
use quorate_core::key::{GroupKey, NamespaceId};

use super::config::publish_options::{self, InvalidOption, NO_DRY_RUN, is_dry_run};
use super::envelope::{ApiError, ApiVersion, ResultCode};
use super::param_check;
use crate::api::http::request::body::{self, BufferedBody};
use crate::api::http::request::client_address;
use crate::api::http::request::sender::{Client, LOCAL_ONLY};
use crate::api::http::response::audit_subject::AuditSubject;
use crate::api::http::response::denial::with_reason;
use crate::api::http::response::stale_header::mark_if_stale;
use crate::api::http::response::{Response, malformed, set_revision};
use crate::api::params;
use crate::api::state::App;
use crate::auth::{ActionMarker, Allowed};
use crate::codec::boolean;
use crate::codec::form::FormParams;
use crate::domain::config::{await_consistency, read_note};
use crate::domain::operation::error::OperationError;

pub(crate) use self::operation::{ConfigOperation, ConfigRoute};

/// A config administration request with its buffered body.
pub(crate) struct AdminRequest {
    app: App,
    version: ApiVersion,
    operation: ConfigOperation,
    writes: bool,
    client: Client,
    parts: Parts,
    body: BufferedBody,
}

/// Handles a config administration request.
pub(crate) async fn handle<B>(
    app: App,
    client: Client,
    route: ConfigRoute,
    parts: Parts,
    body: B,
) -> Response
where
    B: Body<Data = Bytes> + Unpin,
{
    if let Some(rejection) = operator_denial(&client, route, &parts) {
        return rejection;
    }
    let path = parts.uri.path();
    let read = if route.operation == ConfigOperation::Import {
        body::read_import(&app, body, path).await
    } else {
        body::read(&app, body, path).await
    };
    match read {
        Ok(buffered) => handle_buffered(app, client, route, parts, buffered).await,
        Err(rejection) => *rejection,
    }
}

/// Returns a 403 response if the route is for operators and the request is neither local nor
/// authorized by a permission. Runs before the body is read.
fn operator_denial(client: &Client, route: ConfigRoute, parts: &Parts) -> Option<Response> {
    let is_here = || client_address::is_local(&parts.headers, client.peer);
    let is_allowed = !route.is_for_operators() || client.caller.has_permission() || is_here();
    (!is_allowed).then(|| {
        let text = LOCAL_ONLY;
        let denied = ApiError::Status(StatusCode::FORBIDDEN, ResultCode::DENIED, text.to_owned());
        with_reason(denied.render(route.version), text)
    })
}

/// Handles a request whose form body has already been read, because a parameter in it selected the
/// route.
pub(crate) async fn handle_form(
    app: App,
    client: Client,
    route: ConfigRoute,
    parts: Parts,
    buffered: BufferedBody,
) -> Response {
    match operator_denial(&client, route, &parts) {
        Some(rejection) => rejection,
        None => handle_buffered(app, client, route, parts, buffered).await,
    }
}

async fn handle_buffered(
    app: App,
    client: Client,
    route: ConfigRoute,
    parts: Parts,
    buffered: BufferedBody,
) -> Response {
    let ConfigRoute { version, operation, writes } = route;
    let subject = AuditSubject::from_params(&client, &parts, &buffered.bytes);
    let request = AdminRequest {
        app: app.clone(),
        version,
        operation,
        writes,
        client,
        parts,
        body: buffered,
    };
    let mut response = match request.run().await {
        Ok(response) => response,
        Err(error) => error.render(version),
    };
    AuditSubject::attach(subject, &mut response);
    // Omit the `quorate-stale` header for `Get`. Applications call that route often, and computing
    // the cluster status would slow it down.
    if !writes && operation != ConfigOperation::Get {
        mark_if_stale(&app.node, response.headers_mut());
    }
    set_revision(response.headers_mut(), app.node.store().revision());
    response
}

impl AdminRequest {
    async fn run(self) -> Result<Response, ApiError> {
        // Reject `dry-run` on writes that do not support it. Publish supports it, and import checks
        // the option itself when it reads its file.
        let can_be_dry =
            matches!(self.operation, ConfigOperation::Publish | ConfigOperation::Import);
        if self.writes && !can_be_dry && self.is_dry_run()? {
            return Err(ApiError::invalid(NO_DRY_RUN));
        }
        if !self.writes {
            self.await_consistency().await?;
        }
        match self.operation {
            ConfigOperation::Detail => config::detail(&self).await,
            ConfigOperation::Get => config::get(&self).await,
            ConfigOperation::Publish => config::publish(self).await,
            ConfigOperation::Remove => config::remove(self).await,
            ConfigOperation::RemoveMany => config::remove_many(self).await,
            ConfigOperation::Catalog => config::catalog(&self),
            ConfigOperation::UpdateMetadata => config::update_metadata(self).await,
            ConfigOperation::Search => config::search(self).await,
            ConfigOperation::Clone => clone_and_import::clone(self).await,
            ConfigOperation::Beta => gray::beta(&self).await,
            ConfigOperation::StopBeta => gray::stop_beta(self).await,
            ConfigOperation::HistoryList => history::read(self, history::list).await,
            ConfigOperation::HistoryRecord => history::read(self, history::record).await,
            ConfigOperation::HistoryDetail => history::read(self, history::detail).await,
            ConfigOperation::HistoryPrevious => history::read(self, history::previous).await,
            ConfigOperation::HistoryConfigs => history::configs(self).await,
            ConfigOperation::NamespaceList => namespaces::list(&self).await,
            ConfigOperation::NamespaceGet => namespaces::get(&self).await,
            ConfigOperation::NamespaceExists => namespaces::exists(&self),
            ConfigOperation::NamespaceCreate => namespaces::create(self).await,
            ConfigOperation::NamespaceEdit => namespaces::edit(self).await,
            ConfigOperation::NamespaceRemove => namespaces::remove(self).await,
            ConfigOperation::Capacity => capacity::get(&self).await,
            ConfigOperation::SetCapacity => capacity::set(self).await,
            ConfigOperation::LocalCache => Ok(ops::local_cache(&self)),
            ConfigOperation::SetLog | ConfigOperation::SetCoreLog => ops::set_log(&self),
            ConfigOperation::Ids => Ok(ops::ids(&self)),
            ConfigOperation::Derby => ops::derby(&self),
            ConfigOperation::Health => Ok(ops::health()),
            ConfigOperation::ListenersOfKey => listeners::by_key(self).await,
            ConfigOperation::ListenersOfIp => listeners::by_ip(self).await,
            ConfigOperation::ClientMetrics | ConfigOperation::LocalClientMetrics => {
                grpc_clients::metrics(self).await
            }
            ConfigOperation::Loader => grpc_clients::current(&self).await,
            ConfigOperation::LoaderCluster => grpc_clients::cluster(&self).await,
            ConfigOperation::Reload => grpc_clients::reload(self).await,
            ConfigOperation::ReloadClient => grpc_clients::reload_client(self).await,
            ConfigOperation::ReloadSmart => grpc_clients::reload_smart(self).await,
            ConfigOperation::Import => import_export::import(self).await,
            ConfigOperation::Export | ConfigOperation::ExportV2 => {
                import_export::export(self).await
            }
        }
    }

    /// Waits until this node has applied all earlier writes. Otherwise a bulk change could miss a
    /// config that was just written on another node.
    async fn read_barrier(&self) -> Result<(), ApiError> {
        let barrier = self.app.node.read_barrier(self.app.deadline()).await;
        barrier.map_err(|error| OperationError::Read(error).into())
    }

    /// Waits until this node's state satisfies the request's `consistency` and `min-revision`
    /// parameters.
    async fn await_consistency(&self) -> Result<(), ApiError> {
        let freshness = {
            let params = self.params()?;
            publish_options::freshness(&params).map_err(|reason| match reason {
                InvalidOption::Malformed(reason) => ApiError::from(malformed(reason)),
                InvalidOption::Value(text) => ApiError::invalid(text),
            })?
        };
        Ok(await_consistency(&self.app.node, freshness, self.app.deadline()).await?)
    }

    /// Returns whether the request asks for a dry run.
    fn is_dry_run(&self) -> Result<bool, ApiError> {
        Ok(is_dry_run(&self.params()?).map_err(malformed)?)
    }

    fn params(&self) -> Result<FormParams<'_>, ApiError> {
        let query = self.parts.uri.query().unwrap_or_default();
        let form = body::form(&self.parts.headers, &self.body.bytes);
        Ok(FormParams::parse(query, form).map_err(malformed)?)
    }

    /// Returns the request's parameters, after checking the length and characters of the names in
    /// them.
    fn checked_params(&self) -> Result<FormParams<'_>, ApiError> {
        let params = self.params()?;
        match self.version {
            ApiVersion::V1 => param_check::parameters(&params),
            ApiVersion::V2 => param_check::parameters_untyped(&params),
            ApiVersion::Admin | ApiVersion::Console => param_check::parameters_explained(&params),
        }?;
        Ok(params)
    }

    /// Returns a parameter, or `None` if it is missing or blank.
    fn non_blank(&self, params: &FormParams<'_>, name: &str) -> Result<Option<String>, ApiError> {
        let value = params.first(name).map_err(malformed)?;
        Ok(value.filter(|value| !value.trim().is_empty()).map(|value| value.into_owned()))
    }

    /// Parses a boolean parameter like Spring does in Nacos.
    fn flag(&self, params: &FormParams<'_>, name: &str, default: bool) -> Result<bool, ApiError> {
        let Some(text) = self.non_blank(params, name)? else { return Ok(default) };
        let invalid = || ApiError::invalid(format!("Invalid boolean value [{text}]"));
        boolean::parse(text.trim()).ok_or_else(invalid)
    }

    /// Returns a required parameter, or Nacos's error for this API version if it is missing.
    fn required(&self, params: &FormParams<'_>, name: &'static str) -> Result<String, ApiError> {
        if self.version == ApiVersion::V1 {
            let value = params.first(name).map_err(malformed)?;
            let missing = || crate::api::http::response::missing(name, self.parts.uri.path());
            return Ok(value.map(|value| value.into_owned()).ok_or_else(missing)?);
        }
        if self.version == ApiVersion::V2
            && matches!(self.operation, ConfigOperation::Get | ConfigOperation::Remove)
        {
            // On these two routes, Nacos accepts a blank value and has a different error text for a
            // missing one.
            let value = params.first(name).map_err(malformed)?;
            let text = format!(
                "Required request parameter '{name}' for method parameter type String is not present"
            );
            return value.map(Cow::into_owned).ok_or_else(|| ApiError::missing(text));
        }
        let missing = || {
            let text = format!("Required parameter '{name}' type String is not present");
            ApiError::missing(text)
        };
        self.non_blank(params, name)?.ok_or_else(missing)
    }

    /// Fails if the parameter is missing. A blank value is accepted.
    fn require_present(&self, params: &FormParams<'_>, name: &'static str) -> Result<(), ApiError> {
        match params.first(name).map_err(malformed)? {
            Some(_) => Ok(()),
            None => self.required(params, name).map(drop),
        }
    }

    /// Returns the key of the requested config.
    fn key(&self, params: &FormParams<'_>) -> Result<GroupKey, ApiError> {
        let (data_id, group) = if self.version.is_v3() {
            let group = self.required(params, "groupName")?;
            (self.required(params, "dataId")?, group)
        } else {
            let data_id = self.required(params, "dataId")?;
            (data_id, self.required(params, "group")?)
        };
        let namespace = self.sent_namespace(params, self.version.namespace())?.unwrap_or_default();
        if self.version == ApiVersion::V1 {
            return Ok(param_check::key(&namespace, &data_id, &group)?);
        }
        params::key(&namespace, &data_id, &group).map_err(|reason| {
            ApiError::invalid(reason.to_string().replace("tenant", "namespaceId"))
        })
    }

    /// Returns the key of the requested config, authorized for action `A`.
    fn authorized_key<A: ActionMarker>(
        &self,
        params: &FormParams<'_>,
    ) -> Result<Allowed<A, GroupKey>, ApiError> {
        Ok(self.client.caller.authorize(self.key(params)?)?)
    }

    /// Returns the namespace as sent. A clone has a source and a target, so it reads only `name`.
    fn sent_namespace<'a>(
        &self,
        params: &FormParams<'a>,
        name: &str,
    ) -> Result<Option<Cow<'a, str>>, ApiError> {
        let is_clone = self.operation == ConfigOperation::Clone;
        let sent = if is_clone { params.first(name) } else { params.namespace(name) };
        Ok(sent.map_err(malformed)?)
    }

    /// Returns the requested namespace. Blank means `public`.
    fn namespace(&self, params: &FormParams<'_>, name: &str) -> Result<NamespaceId, ApiError> {
        let text = self.sent_namespace(params, name)?.unwrap_or_default();
        NamespaceId::parse_or_public(&text)
            .map_err(|_| ApiError::invalid(format!("invalid {name}")))
    }

    /// Returns the requested page number and page size.
    fn page(
        &self,
        params: &FormParams<'_>,
        default_size: usize,
        max_size: usize,
    ) -> Result<(usize, usize), ApiError> {
        let number = |name, default: usize| {
            let Some(text) = self.non_blank(params, name)? else { return Ok(default) };
            match text.trim().parse::<i64>() {
                Ok(number) if number > 0 => Ok(usize::try_from(number).unwrap_or(usize::MAX)),
                Ok(number) => Err(ApiError::invalid(format!(
                    "Required parameter '{name}' should be positive integer, current is {number}"
                ))),
                Err(_) => Err(ApiError::invalid(format!("For input string: \"{text}\""))),
            }
        };
        Ok((number("pageNo", 1)?, number("pageSize", default_size)?.min(max_size)))
    }

    /// Returns the author to record with a change.
    fn write_source(&self, params: &FormParams<'_>) -> Result<WriteSource, ApiError> {
        let mut user = None;
        for name in ["src_user", "srcUser"] {
            user = user.or(self.non_blank(params, name)?);
        }
        let username = self.non_blank(params, "username")?;
        let user = user.or(username.filter(|_| self.client.is_username_author()));
        let ip = client_address::author_address(&self.client, &self.parts.headers);
        let note = read_note(self.non_blank(params, "note")?.as_deref());
        Ok(WriteSource { user: self.client.caller.author_name(user), ip, note })
    }
}
