//! Service discovery over HTTP: v1, v2, v3 client, v3 admin and v3 console. Each operation has one
//! handler. The API versions differ in parameter names and response envelopes.
//!
//! The instance list is the hot read path: its body is serialized once for all clients and returned
//! without waiting. The heartbeat is the hot write path.

mod clients;
mod instances;
mod operation;
mod ops;
mod param_values;
mod parameters;
mod queries;
mod responses;
mod services;

use std::sync::Arc;

use bytes::Bytes;
use hyper::StatusCode;
use hyper::body::Body;
use hyper::http::request::Parts;
use quorate_core::naming::ServiceKey;
use serde::Serialize;

use self::parameters::NamingParams;
use super::envelope::{ApiError, ApiVersion, ResultCode, success};
use crate::api::http::request::body::{self, BufferedBody};
use crate::api::http::request::client_address;
use crate::api::http::request::sender::{Client, LOCAL_ONLY};
use crate::api::http::response::audit_subject::AuditSubject;
use crate::api::http::response::denial::with_reason;
use crate::api::http::response::error_code::WithErrorCode;
use crate::api::http::response::status::naming_status;
use crate::api::http::response::{
    PLAIN_JSON, Response, TEXT, error_page, json, malformed, plain_error, respond,
};
use crate::api::params::naming::{
    METADATA_OVER_GRPC, METADATA_OVER_HTTP, MIGRATION_HEADER, MIRROR_METADATA,
};
use crate::api::state::App;
use crate::auth::{ActionMarker, Allowed};
use crate::codec::form::FormParams;
use crate::domain::operation::naming_error::{NamingCode, NamingError};
use crate::domain::operation::scan_cancellation::Cancellation;

pub(crate) use self::operation::{NamingOperation, NamingRoute};

/// A service discovery request.
pub(crate) struct NamingRequest {
    app: App,
    route: NamingRoute,
    client: Client,
    parts: Parts,
    body: BufferedBody,
}

/// Converts a naming error code to an envelope code.
fn code(code: NamingCode) -> ResultCode {
    let (number, text) = code.code_and_message();
    ResultCode(number, text)
}

impl From<NamingError> for ApiError {
    fn from(error: NamingError) -> Self {
        match error {
            NamingError::Rejected { kind, code, text } => {
                Self::Status(naming_status(kind), self::code(code), text)
            }
            NamingError::Failed(failure) => Self::Failed(failure),
        }
    }
}

impl NamingRequest {
    pub(crate) fn new(app: App, client: Client, route: NamingRoute, parts: Parts) -> Self {
        Self { app, route, client, parts, body: BufferedBody::default() }
    }

    /// Handles an instance list or a heartbeat synchronously. Returns `None` if the request has to
    /// wait.
    pub(crate) fn try_handle_now(&self, has_body: bool) -> Option<Response> {
        let operation = self.route.operation;
        let handler: fn(&Self) -> _ =
            if matches!(operation, NamingOperation::List | NamingOperation::Hosts) {
                self.app.node.has_instance_lists().then_some(queries::list)?
            } else {
                (operation == NamingOperation::Beat && !has_body).then_some(instances::beat)?
            };
        let response = || handler(self).unwrap_or_else(|error| self.render_error(error));
        Some(self.early_rejection().unwrap_or_else(response))
    }

    /// Reads the body and handles the request.
    pub(crate) async fn handle<B>(mut self, body: B) -> Response
    where
        B: Body<Data = Bytes> + Unpin,
    {
        if let Some(rejection) = self.early_rejection() {
            return rejection;
        }
        self.body = match body::read(&self.app, body, self.parts.uri.path()).await {
            Ok(buffered) => buffered,
            Err(rejection) => return *rejection,
        };
        let request = Arc::new(self);
        let result = Self::run(&request).await;
        let mut response = result.unwrap_or_else(|error| request.render_error(error));
        let subject =
            AuditSubject::from_params(&request.client, &request.parts, &request.body.bytes);
        let subject = subject.map(|subject| match request.parameters().and_then(|it| it.key()) {
            Ok(key) if !request.route.operation.affects_server() => subject.with_resource(&key),
            Ok(_) | Err(_) => subject,
        });
        AuditSubject::attach(subject, &mut response);
        response
    }

    /// Returns the error response if a naming switch blocks the request, or if a route for
    /// operators is called from another host without permission. Runs before any parameter is read.
    fn early_rejection(&self) -> Option<Response> {
        if let Some(early_rejection) = ops::blocked_by_switch(self) {
            return Some(early_rejection);
        }
        let is_here = || client_address::is_local(&self.parts.headers, self.client.peer);
        if self.route.is_for_operators() && !self.client.caller.has_permission() && !is_here() {
            let text = LOCAL_ONLY.to_owned();
            let denied = ApiError::Status(StatusCode::FORBIDDEN, ResultCode::DENIED, text);
            return Some(with_reason(self.render_error(denied), LOCAL_ONLY));
        }
        None
    }

    fn note_operator<A>(&self, key: &Allowed<A, ServiceKey>) {
        self.app.timeline.note_operator(key, self.client.caller.author_name(None));
    }

    /// Runs a scan over all services on a blocking thread, so that it does not delay other
    /// requests.
    async fn scan<T: Send + 'static>(
        self: &Arc<Self>,
        work: fn(&Self, &Cancellation) -> Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        let request = Arc::clone(self);
        let work = move |_: &App, cancellation: &Cancellation| work(&request, cancellation);
        self.app.scan_blocking(&self.app.service_lists, work).await?
    }

    async fn run(self: &Arc<Self>) -> Result<Response, ApiError> {
        if self.route.needs_instance_lists() {
            self.app.require_instance_lists().await?;
        }
        match self.route.operation {
            NamingOperation::Register => instances::register(self).await,
            NamingOperation::RegisterOrBeat => instances::register_or_beat(self).await,
            NamingOperation::Deregister => instances::deregister(self).await,
            NamingOperation::Update => instances::update(self).await,
            NamingOperation::Patch => instances::patch(self).await,
            NamingOperation::List | NamingOperation::Hosts => queries::list(self),
            NamingOperation::Detail => queries::detail(self),
            NamingOperation::Beat => instances::beat(self),
            NamingOperation::PutMetadata | NamingOperation::RemoveMetadata => {
                instances::edit_metadata(self).await
            }
            NamingOperation::Statuses => queries::statuses(self),
            NamingOperation::Names => self.scan(queries::names).await,
            NamingOperation::Instances => services::instances(self),
            NamingOperation::CreateService => services::create(self).await,
            NamingOperation::RemoveService => services::remove(self).await,
            NamingOperation::UpdateService => services::update(self).await,
            NamingOperation::Service => services::get(self),
            NamingOperation::CatalogService => services::catalog_service(self),
            NamingOperation::AllNames => self.scan(services::all_names).await,
            NamingOperation::AllDomNames => self.scan(services::all_dom_names).await,
            NamingOperation::Services => self.scan(services::list).await,
            NamingOperation::Subscribers => services::subscribers(self).await,
            NamingOperation::SelectorTypes => Ok(services::selector_types(self)),
            NamingOperation::SetCluster => services::set_cluster(self).await,
            NamingOperation::Greeting => self.scan(ops::greeting).await,
            NamingOperation::SetHealth => ops::set_health(self).await,
            NamingOperation::Checkers => Ok(ops::checkers(self)),
            NamingOperation::PushState => ops::push_state(self),
            NamingOperation::Switches => Ok(ops::switches(self)),
            NamingOperation::SetSwitch => ops::set_switch(self).await,
            NamingOperation::Metrics => ops::metrics(self).await,
            NamingOperation::Responsible => self.scan(ops::responsible).await,
            NamingOperation::SetLog => ops::set_log(self),
            NamingOperation::Members => Ok(ops::members(self, "servers")),
            NamingOperation::MemberStatus => Ok(ops::members(self, "status")),
            NamingOperation::Clients => self.scan(clients::list).await,
            NamingOperation::Client => clients::get(self).await,
            NamingOperation::Published => self.scan(clients::published).await,
            NamingOperation::Subscribed => self.scan(clients::subscribed).await,
            NamingOperation::PublishersOf => clients::list_publishers(self),
            NamingOperation::SubscribersOf => clients::list_subscribers(self),
            NamingOperation::Unknown => Ok(self.no_such_api()),
        }
    }

    /// Returns the v1 response for an unknown path or method.
    fn no_such_api(&self) -> Response {
        let path = self.parts.uri.path();
        let message = format!("no such api:{}:{path}", self.parts.method);
        error_page(StatusCode::NOT_IMPLEMENTED, &message, path)
    }

    /// Returns the request's parameters, after checking the length and characters of the names in
    /// them.
    fn parameters(&self) -> Result<NamingParams<'_>, ApiError> {
        let query = self.parts.uri.query().unwrap_or_default();
        let form = body::form(&self.parts.headers, &self.body.bytes);
        NamingParams::checked(self, FormParams::parse(query, form).map_err(malformed)?)
    }

    /// Returns the key of the requested service, authorized for action `A`.
    fn authorized_key<A: ActionMarker>(
        &self,
        parameters: &NamingParams<'_>,
    ) -> Result<Allowed<A, ServiceKey>, ApiError> {
        Ok(self.client.caller.authorize(parameters.key()?)?)
    }

    /// Returns the maximum length of instance metadata, in characters.
    fn max_metadata(&self) -> usize {
        let limit = self.app.limits.metadata;
        if self.parts.headers.contains_key(MIGRATION_HEADER) {
            return limit.unwrap_or(METADATA_OVER_GRPC).saturating_add(MIRROR_METADATA);
        }
        limit.unwrap_or(METADATA_OVER_HTTP)
    }

    const fn is_v1(&self) -> bool {
        matches!(self.route.version, ApiVersion::V1)
    }

    /// Renders an error. v1 returns only the message, as plain text.
    fn render_error(&self, error: ApiError) -> Response {
        match error {
            ApiError::Status(status, _, text) if self.is_v1() => plain_error(status, &text),
            ApiError::Failed(failure) if self.is_v1() => {
                let text = failure.client_message().unwrap_or_else(|| failure.to_string());
                plain_error(failure.status(), &text).with_code_of(&failure)
            }
            ApiError::Status(..) | ApiError::Failed(_) | ApiError::Rendered(_) => {
                error.render(self.route.version)
            }
        }
    }

    /// Returns the success response of a write: `ok`, as plain text in v1 and in the JSON envelope
    /// otherwise.
    fn done(&self) -> Response {
        if self.is_v1() { respond(StatusCode::OK, &TEXT, "ok") } else { success("ok") }
    }

    /// Returns `data` as JSON: bare in v1, and in the response envelope otherwise.
    fn value(&self, data: impl Serialize) -> Response {
        if self.is_v1() { bare(data) } else { success(data) }
    }
}

/// Returns a value as JSON without an envelope.
fn bare(data: impl Serialize) -> Response {
    json(StatusCode::OK, &PLAIN_JSON, &data)
}
