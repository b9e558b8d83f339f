//! The part of an operation's description that stands beside its handler.

use schemars::{JsonSchema, SchemaGenerator};
use serde::Serialize;

use super::parameter::Param;
use super::schemas::SchemaSource;
use crate::api::http::native::pipeline::reply::{Json, NativeResult};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::response::Response;

pub(crate) const JSON_MEDIA: &str = "application/json";

/// The subject of an operation. Generators name a module or a class after it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Tag {
    Configs,
    Changes,
    Gray,
    Rollouts,
    Policies,
    Services,
    Clients,
    Locks,
    Ai,
    Events,
    Integrations,
    Access,
    Login,
    Audit,
    Cluster,
    Backups,
    Meta,
}

/// A body with its media type.
#[derive(Clone, Copy)]
pub(crate) struct BodySpec {
    pub(crate) media_type: &'static str,
    pub(crate) schema: SchemaSource,
}

impl BodySpec {
    pub(crate) const TEXT: Self = Self::new::<String>("text/plain");

    pub(crate) const fn new<T: JsonSchema>(media_type: &'static str) -> Self {
        Self { media_type, schema: SchemaGenerator::subschema_for::<T> }
    }

    pub(crate) const fn json<T: JsonSchema>() -> Self {
        Self::new::<T>(JSON_MEDIA)
    }
}

/// The result of a handler.
pub(crate) trait DocumentedOutput {
    /// The body of a success, if the type determines it.
    const BODY: Option<BodySpec>;
}

impl<T: JsonSchema> DocumentedOutput for NativeResult<Json<T>> {
    const BODY: Option<BodySpec> = Some(BodySpec::json::<T>());
}

impl DocumentedOutput for NativeResult<Response> {
    const BODY: Option<BodySpec> = None;
}

/// A status that the handler itself returns.
pub(crate) struct OwnResponse {
    pub(crate) status: u16,
    pub(crate) description: &'static str,
    /// Replaces the handler's response type, or the row's error format.
    pub(crate) body: Option<BodySpec>,
}

/// The facts about an operation that neither its row nor its handler's signature has.
pub(crate) struct OperationSpec {
    pub(crate) tag: Tag,
    /// The `operationId`. Generated clients name a method after it, so it never changes.
    pub(crate) id: &'static str,
    pub(crate) summary: &'static str,
    pub(crate) details: &'static str,
    pub(crate) parameters: Vec<Param>,
    pub(crate) request: Option<BodySpec>,
    pub(crate) is_request_optional: bool,
    pub(crate) responses: Vec<OwnResponse>,
    /// The headers that the handler adds to a success.
    pub(crate) headers: Vec<&'static str>,
}

impl OperationSpec {
    pub(crate) const fn new(tag: Tag, id: &'static str, summary: &'static str) -> Self {
        Self {
            tag,
            id,
            summary,
            details: "",
            parameters: Vec::new(),
            request: None,
            is_request_optional: false,
            responses: Vec::new(),
            headers: Vec::new(),
        }
    }

    pub(crate) fn details(self, details: &'static str) -> Self {
        Self { details, ..self }
    }

    pub(crate) fn param(self, parameter: Param) -> Self {
        self.params([parameter])
    }

    pub(crate) fn params(mut self, parameters: impl IntoIterator<Item = Param>) -> Self {
        self.parameters.extend(parameters);
        self
    }

    pub(crate) fn body<T: JsonSchema>(self) -> Self {
        Self { request: Some(BodySpec::json::<T>()), ..self }
    }

    pub(crate) fn archive_body(self) -> Self {
        let schema: SchemaSource =
            |_| schemars::json_schema!({"type": "string", "format": "binary"});
        Self { request: Some(BodySpec { media_type: "application/octet-stream", schema }), ..self }
    }

    pub(crate) fn optional_body<T: JsonSchema>(self) -> Self {
        Self { is_request_optional: true, ..self.body::<T>() }
    }

    /// Describes a success, or an error other than those that all such rows have.
    pub(crate) fn response(mut self, status: u16, description: &'static str) -> Self {
        self.responses.push(OwnResponse { status, description, body: None });
        self
    }

    /// Like [`Self::response`], for a raw response or an error with its own body.
    pub(crate) fn raw(mut self, status: u16, body: BodySpec, description: &'static str) -> Self {
        self.responses.push(OwnResponse { status, description, body: Some(body) });
        self
    }

    pub(crate) fn header(mut self, name: &'static str) -> Self {
        self.headers.push(name);
        self
    }

    /// Takes the body of each success from the handler's signature.
    pub(crate) fn handled_by<R>(mut self, _: fn(NativeRequest) -> R) -> Self
    where
        R: Future<Output: DocumentedOutput>,
    {
        for success in self.responses.iter_mut().filter(|it| it.status < 400) {
            success.body = success.body.xor(R::Output::BODY);
            assert!(success.body.is_some(), "{}: use `raw` exactly for a raw handler", self.id);
        }
        self
    }
}
