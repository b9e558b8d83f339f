//! The steps that every route of `/quorate/v1` shares.
//!
//! A row of the route table names a handler, which is an
//! `async fn(NativeRequest) -> NativeResult<Json<T>>`, and its [`RouteOptions`]. A stream, a download
//! or a login can return a plain `Response`. [`NativeRoute::serve`] reads the body, calls the handler,
//! and sets the `Quorate-Revision` and `Quorate-Stale` headers.
//!
//! - [`options`]: the properties of a row.
//! - [`request`], [`parameters`], [`write_query`]: the input of a handler.
//! - [`reply`]: its responses and errors.
//! - [`dry_run`]: the mark of a dry run in the audit log.

pub(crate) mod dry_run;
pub(crate) mod options;
pub(crate) mod parameters;
pub(crate) mod reply;
pub(crate) mod request;
pub(crate) mod write_query;

use std::any::type_name;
use std::fmt;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use hyper::body::Body;

use self::options::{BodyMode, RevisionHeader, RouteOptions};
use self::reply::NativeResult;
use self::request::NativeRequest;
use crate::api::http::request::body::{self, BufferedBody};
use crate::api::http::request::precheck;
use crate::api::http::response::audit_subject::AuditSubject;
use crate::api::http::response::stale_header::mark_if_stale;
use crate::api::http::response::{Response, set_default_revision};

/// A handler function. Each `async fn` has its own type, so the table holds them as trait objects.
pub(crate) trait NativeHandler: Sync {
    fn call(&self, request: NativeRequest) -> BoxFuture<'static, NativeResult<Response>>;

    /// Returns the path of the function.
    fn name(&self) -> &'static str;
}

impl<F, R, T> NativeHandler for F
where
    F: Fn(NativeRequest) -> R + Sync,
    R: Future<Output = NativeResult<T>> + Send + 'static,
    T: Into<Response> + 'static,
{
    fn call(&self, request: NativeRequest) -> BoxFuture<'static, NativeResult<Response>> {
        Box::pin(self(request).map(|result| result.map(T::into)))
    }

    fn name(&self) -> &'static str {
        type_name::<F>()
    }
}

/// The handler and the options of a row.
#[derive(Clone, Copy)]
pub(crate) struct NativeRoute {
    pub(crate) handler: &'static dyn NativeHandler,
    pub(crate) options: &'static RouteOptions,
    /// Returns the operation for `docs/openapi.json`, which omits Nacos's routes.
    #[cfg(test)]
    pub(crate) describe: Option<fn() -> super::openapi::operation::OperationSpec>,
}

impl NativeRoute {
    /// Serves a request that has passed the row's authorization check.
    pub(crate) async fn serve<B>(self, mut request: NativeRequest, body: B) -> Response
    where
        B: Body<Data = Bytes> + Unpin,
    {
        let subject = match self.receive(&mut request, body).await {
            Ok(subject) => subject,
            Err(rejection) => return *rejection,
        };
        let app = request.app.clone();
        let mut response = self.run(request).await;
        AuditSubject::attach(subject, &mut response);
        if self.options.revision != RevisionHeader::Omitted {
            // This keeps a revision that the handler or `run` has set.
            set_default_revision(response.headers_mut(), app.node.store().revision());
        }
        mark_if_stale(&app.node, response.headers_mut());
        response
    }

    /// Runs the row's checks, and reads the body into `request`. Returns what the body adds to the
    /// request's audit record.
    async fn receive<B>(
        self,
        request: &mut NativeRequest,
        body: B,
    ) -> NativeResult<Option<AuditSubject>>
    where
        B: Body<Data = Bytes> + Unpin,
    {
        if let Some(check) = self.options.check_before_body {
            check(request)?;
        }
        let buffered = match self.options.body {
            BodyMode::Ignored => BufferedBody::default(),
            BodyMode::Bytes => body::read(&request.app, body, request.path()).await?,
            BodyMode::Json => body::read_json(&request.app, body, request.path()).await?,
            BodyMode::Archive => body::read_import(&request.app, body, request.path()).await?,
        };
        request.set_body(buffered);
        if let Some(check) = self.options.check_after_body {
            check(request)?;
        }
        if self.options.audits_body {
            return Ok(AuditSubject::from_body(&request.client, request.body()));
        }
        if self.options.has_dry_run
            && !precheck::is_declared(&request.parts.headers)
            && dry_run::is_requested(request).await?
        {
            request.client.caller = request.caller().for_dry_run();
            return Ok(Some(AuditSubject::dry_run()));
        }
        Ok(None)
    }

    /// Calls the handler. For a read, also sets the revision of the state that it read.
    async fn run(self, request: NativeRequest) -> Response {
        if self.options.awaits_consistency
            && let Err(rejection) = await_consistency(&request).await
        {
            return *rejection;
        }
        let revision_before = request.app.node.store().revision();
        let snapshot_revision = request.snapshot_revision();
        let mut response = self.handler.call(request).await.unwrap_or_else(|rejection| *rejection);
        if self.options.revision == RevisionHeader::BeforeHandler {
            let revision = snapshot_revision.get().copied().unwrap_or(revision_before);
            set_default_revision(response.headers_mut(), revision);
        }
        response
    }
}

async fn await_consistency(request: &NativeRequest) -> NativeResult<()> {
    request.parameters()?.await_freshness(&request.app).await
}

impl fmt::Debug for NativeRoute {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.handler.name())
    }
}

impl PartialEq for NativeRoute {
    fn eq(&self, other: &Self) -> bool {
        self.handler.name() == other.handler.name()
    }
}

impl Eq for NativeRoute {}
