//! Service discovery over HTTP: v1, v2, v3 client, v3 admin and v3 console. Each operation has one
//! handler. The API versions differ in parameter names and response envelopes.
//!
//! The instance list is the hot read path: its body is serialized once for all clients and returned
//! without waiting. The heartbeat is the hot write path.

mod clients;
mod instances;
mod listing;
mod operators;
mod parameters;
mod routes;
mod rows;
mod services;
mod texts;

use std::sync::Arc;

use bytes::Bytes;
use hyper::StatusCode;
use hyper::body::Body;
use hyper::http::request::Parts;
use quorate_core::naming::ServiceKey;
use serde::Serialize;

use self::parameters::Parameters;
pub(crate) use self::routes::{NamingOperation, NamingRoute};
use super::body::{self, Whole};
use super::caller;
use super::client::{Client, ONLY_HERE};
use super::denial::with_reason;
use super::envelope::{Code, Dialect, Trouble, success};
use super::response::{PLAIN_JSON, Response, TEXT, error_page, json, malformed, respond};
use super::subject::AuditSubject;
use crate::access::{Allowed, Doing};
use crate::app::App;
use crate::operations::naming::{NamingCode, NamingError};
use crate::operations::waited::IsWaited;
use crate::parameters::naming::METADATA_OVER_HTTP;
use crate::text::pairs::Pairs;

/// A service discovery request.
pub(crate) struct NamingRequest {
    app: App,
    asked: NamingRoute,
    client: Client,
    head: Parts,
    whole: Whole,
}

/// Converts a naming error code to an envelope code.
fn code(code: NamingCode) -> Code {
    let (number, text) = code.row();
    Code(number, text)
}

impl From<NamingError> for Trouble {
    fn from(unfit: NamingError) -> Self {
        match unfit {
            NamingError::Refused { status, code, text } => {
                Self::Known(status, self::code(code), text)
            }
            NamingError::Failed(failure) => Self::Failed(failure),
        }
    }
}

impl NamingRequest {
    pub(crate) fn new(app: App, client: Client, asked: NamingRoute, head: Parts) -> Self {
        Self { app, asked, client, head, whole: Whole::default() }
    }

    /// Handles an instance list or a heartbeat synchronously. Returns `None` if the request has to
    /// wait.
    pub(crate) fn answer_now(&self, has_body: bool) -> Option<Response> {
        let operation = self.asked.operation;
        let answer: fn(&Self) -> _ =
            if matches!(operation, NamingOperation::List | NamingOperation::Hosts) {
                self.app.naming.is_settled().then_some(listing::list)?
            } else {
                (operation == NamingOperation::Beat && !has_body).then_some(instances::beat)?
            };
        let answered = || answer(self).unwrap_or_else(|trouble| self.write(trouble));
        Some(self.refused().unwrap_or_else(answered))
    }

    /// Reads the body and handles the request.
    pub(crate) async fn answer<B>(mut self, body: B) -> Response
    where
        B: Body<Data = Bytes> + Unpin,
    {
        if let Some(refused) = self.refused() {
            return refused;
        }
        self.whole = match body::read(&self.app, body, self.head.uri.path()).await {
            Ok(whole) => whole,
            Err(refused) => return *refused,
        };
        if self.asked.reads_services() {
            self.app.naming.settled(self.app.deadline()).await;
        }
        let request = Arc::new(self);
        let answered = Self::run(&request).await;
        let mut response = answered.unwrap_or_else(|trouble| request.write(trouble));
        let subject = AuditSubject::of(&request.client, &request.head, &request.whole.bytes);
        AuditSubject::tell(subject, &mut response);
        response
    }

    /// Returns an error that applies before any parameter is read: a server status override, or a
    /// non-local operator request.
    fn refused(&self) -> Option<Response> {
        if let Some(refused) = operators::held_off(self) {
            return Some(refused);
        }
        let is_here = || caller::is_local(&self.head.headers, self.client.peer);
        if self.asked.is_for_operators() && !self.client.caller.is_proven() && !is_here() {
            let text = ONLY_HERE.to_owned();
            let denied = Trouble::Known(StatusCode::FORBIDDEN, Code::DENIED, text);
            return Some(with_reason(self.write(denied), ONLY_HERE));
        }
        None
    }

    /// Runs a scan over all services on a blocking thread, so that it does not delay other
    /// requests.
    async fn walk<T: Send + 'static>(
        self: &Arc<Self>,
        look: fn(&Self, &IsWaited) -> Result<T, Trouble>,
    ) -> Result<T, Trouble> {
        let request = Arc::clone(self);
        let look = move |_: &App, is_waited: &IsWaited| look(&request, is_waited);
        self.app.walk(&self.app.service_lists, look).await?
    }

    async fn run(self: &Arc<Self>) -> Result<Response, Trouble> {
        match self.asked.operation {
            NamingOperation::Register => instances::register(self).await,
            NamingOperation::RegisterOrBeat => instances::register_or_beat(self).await,
            NamingOperation::Deregister => instances::deregister(self).await,
            NamingOperation::Update => instances::update(self).await,
            NamingOperation::Patch => instances::patch(self).await,
            NamingOperation::List | NamingOperation::Hosts => listing::list(self),
            NamingOperation::Detail => listing::detail(self),
            NamingOperation::Beat => instances::beat(self),
            NamingOperation::PutMetadata | NamingOperation::TakeMetadata => {
                instances::edit_metadata(self).await
            }
            NamingOperation::Statuses => listing::statuses(self),
            NamingOperation::Names => self.walk(listing::names).await,
            NamingOperation::Instances => services::instances(self),
            NamingOperation::CreateService => services::create(self).await,
            NamingOperation::RemoveService => services::remove(self).await,
            NamingOperation::UpdateService => services::update(self).await,
            NamingOperation::Service => services::get(self),
            NamingOperation::CatalogService => services::of_catalog(self),
            NamingOperation::AllNames => self.walk(services::all_names).await,
            NamingOperation::AllDomNames => self.walk(services::all_dom_names).await,
            NamingOperation::Services => self.walk(services::list).await,
            NamingOperation::Subscribers => services::subscribers(self).await,
            NamingOperation::SelectorTypes => Ok(services::selector_types(self)),
            NamingOperation::SetCluster => services::set_cluster(self).await,
            NamingOperation::Greeting => self.walk(operators::greeting).await,
            NamingOperation::SetHealth => operators::set_health(self).await,
            NamingOperation::Checkers => Ok(operators::checkers(self)),
            NamingOperation::PushState => operators::push_state(self),
            NamingOperation::Switches => Ok(operators::switches(self)),
            NamingOperation::SetSwitch => operators::set_switch(self).await,
            NamingOperation::Metrics => operators::metrics(self).await,
            NamingOperation::Responsible => self.walk(operators::responsible).await,
            NamingOperation::SetLog => operators::set_log(self),
            NamingOperation::Members => Ok(operators::members(self, "servers")),
            NamingOperation::MemberStatus => Ok(operators::members(self, "status")),
            NamingOperation::Clients => self.walk(clients::list).await,
            NamingOperation::Client => clients::get(self).await,
            NamingOperation::Published => self.walk(clients::published).await,
            NamingOperation::Subscribed => self.walk(clients::subscribed).await,
            NamingOperation::PublishersOf => clients::publishers_of(self),
            NamingOperation::SubscribersOf => clients::subscribers_of(self),
            NamingOperation::Unknown => Ok(self.no_such_api()),
        }
    }

    /// Returns the v1 response for an unknown path or method.
    fn no_such_api(&self) -> Response {
        let path = self.head.uri.path();
        let message = format!("no such api:{}:{path}", self.head.method);
        error_page(StatusCode::NOT_IMPLEMENTED, &message, path)
    }

    /// Returns the parameters after running the parameter check.
    fn parameters(&self) -> Result<Parameters<'_>, Trouble> {
        let query = self.head.uri.query().unwrap_or_default();
        let form = body::form(&self.head.headers, &self.whole.bytes);
        Parameters::checked(self, Pairs::parse(query, form).map_err(malformed)?)
    }

    /// Returns the key of the requested service, authorized for action `A`.
    fn allowed<A: Doing>(
        &self,
        parameters: &Parameters<'_>,
    ) -> Result<Allowed<A, ServiceKey>, Trouble> {
        Ok(self.client.caller.may(parameters.key()?)?)
    }

    /// Returns the maximum length of instance metadata, in characters.
    fn longest_metadata(&self) -> usize {
        self.app.limits.metadata.unwrap_or(METADATA_OVER_HTTP)
    }

    const fn is_v1(&self) -> bool {
        matches!(self.asked.dialect, Dialect::V1)
    }

    /// Renders an error. v1 returns only the message, as plain text.
    fn write(&self, trouble: Trouble) -> Response {
        match trouble {
            Trouble::Known(status, _, text) if self.is_v1() => respond(status, &TEXT, text),
            Trouble::Failed(failure) if self.is_v1() => {
                let text = failure.text().unwrap_or_else(|| failure.to_string());
                respond(failure.status(), &TEXT, text)
            }
            Trouble::Known(..) | Trouble::Failed(_) | Trouble::Written(_) => {
                trouble.write(self.asked.dialect)
            }
        }
    }

    /// Returns the `ok` response.
    fn done(&self) -> Response {
        if self.is_v1() { respond(StatusCode::OK, &TEXT, "ok") } else { success("ok") }
    }

    /// Returns a value, without an envelope in v1.
    fn value(&self, data: impl Serialize) -> Response {
        if self.is_v1() { bare(data) } else { success(data) }
    }
}

/// Returns a value as JSON without an envelope.
fn bare(data: impl Serialize) -> Response {
    json(StatusCode::OK, &PLAIN_JSON, &data)
}
