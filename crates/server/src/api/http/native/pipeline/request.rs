//! The request that a native handler receives.

use std::mem;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use hyper::StatusCode;
use hyper::http::request::Parts;
use quorate_core::time::Revision;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::parameters::QueryParameters;
use super::reply::{Json, NativeResult, bad_request, failure_text, scan_failed};
use crate::api::http::request::body::BufferedBody;
use crate::api::http::request::client_address;
use crate::api::http::request::sender::Client;
use crate::api::http::response::error_code::{ApiErrorCode, WithErrorCode};
use crate::api::http::response::{EarlyResponse, error_page};
use crate::api::state::App;
use crate::audit::{Actor, AuditEvent};
use crate::auth::Caller;
use crate::codec::json_body;
use crate::domain::operation::error::OperationError;
use crate::domain::operation::query_snapshot::QuerySnapshot;
use crate::domain::operation::scan_cancellation::Cancellation;

/// A request whose caller has the permission of its row. The handler still authorizes each key.
pub(crate) struct NativeRequest {
    pub(crate) app: App,
    pub(crate) client: Client,
    pub(crate) parts: Parts,
    body: BufferedBody,
    /// Shared with the pipeline, which reads it after the handler has consumed the request.
    snapshot_revision: Arc<OnceLock<Revision>>,
}

impl NativeRequest {
    /// Returns a request whose body has not been read yet.
    pub(crate) fn new(app: App, client: Client, parts: Parts) -> Self {
        let body = BufferedBody::default();
        Self { app, client, parts, body, snapshot_revision: Arc::default() }
    }

    pub(crate) const fn caller(&self) -> &Caller {
        &self.client.caller
    }

    /// Records an event with this request's caller and route.
    pub(crate) fn audit(&self, event: AuditEvent) {
        let route = format!("{} {}", self.parts.method, self.path());
        self.app.audit.record(AuditEvent { actor: self.actor(), route, ..event });
    }

    /// Returns the caller's identity for the audit log.
    pub(crate) fn actor(&self) -> Actor {
        client_address::actor(&self.app, &self.client, &self.parts.headers)
    }

    /// Returns the address that the history stores for a write.
    pub(crate) fn author_address(&self) -> String {
        client_address::author_address(&self.client, &self.parts.headers)
    }

    pub(crate) fn path(&self) -> &str {
        self.parts.uri.path()
    }

    /// Returns the query string as it was sent.
    pub(crate) fn query(&self) -> &str {
        self.parts.uri.query().unwrap_or_default()
    }

    /// Parses the query string, or fails with 400.
    pub(crate) fn parameters(&self) -> NativeResult<QueryParameters<'_>> {
        QueryParameters::parse(self.query())
    }

    pub(super) fn set_body(&mut self, body: BufferedBody) {
        self.body = body;
    }

    pub(crate) fn body(&self) -> &[u8] {
        &self.body.bytes
    }

    /// Returns the body for another thread. Its memory stays reserved until the request is dropped.
    pub(crate) fn shared_body(&self) -> Bytes {
        self.body.bytes.clone()
    }

    /// Takes the body with its memory reservation, to parse it on another thread.
    pub(crate) fn take_body(&mut self) -> BufferedBody {
        mem::take(&mut self.body)
    }

    /// Parses the body, or fails with 400.
    pub(crate) fn json<T: DeserializeOwned>(&self) -> NativeResult<T> {
        json_body::parse(self.body()).map_err(|error| bad_request(&error.to_string()))
    }

    /// Takes the snapshot that a query of configs reads. Its revision becomes the `Quorate-Revision`
    /// header, which is then exact: a watch that starts there misses no change, and a read with that
    /// `min-revision` returns nothing older.
    pub(crate) fn snapshot(&self) -> QuerySnapshot {
        let snapshot = QuerySnapshot::take(&self.app.node);
        self.snapshot_revision.get_or_init(|| snapshot.revision());
        snapshot
    }

    pub(super) fn snapshot_revision(&self) -> Arc<OnceLock<Revision>> {
        Arc::clone(&self.snapshot_revision)
    }

    /// Runs a long scan on a blocking thread, or fails with 503 if too many are waiting.
    pub(crate) async fn scan<T: Send + 'static>(
        &self,
        work: impl FnOnce(&App, &Cancellation) -> T + Send + 'static,
    ) -> NativeResult<T> {
        self.app.scan_blocking(&self.app.searches, work).await.map_err(scan_failed)
    }

    /// Returns a 200 response with a JSON body. It reserves the memory of a large body before
    /// encoding it, and fails with 503 if the budget is exhausted.
    pub(crate) fn reply<T: Serialize>(&self, body: &T) -> NativeResult<Json<T>> {
        Json::within_budget(&self.app, body)
    }

    /// Returns an error in the format of the administrative routes.
    pub(crate) fn error_page(&self, status: StatusCode, text: &str) -> EarlyResponse {
        Box::new(error_page(status, text, self.path()))
    }

    /// Like [`Self::error_page`], with an error code that does not follow from the status.
    pub(crate) fn coded_page(
        &self,
        status: StatusCode,
        code: ApiErrorCode,
        text: &str,
    ) -> EarlyResponse {
        Box::new(self.error_page(status, text).with_code(code))
    }

    /// Like [`Self::error_page`], for a failed operation.
    pub(crate) fn failure_page(&self, failure: &OperationError) -> EarlyResponse {
        Box::new(self.error_page(failure.status(), &failure_text(failure)).with_code_of(failure))
    }
}
