//! The parts that the MCP and agent routes share: their parameters, their errors and their audit
//! records.

use std::sync::OnceLock;

use bytes::Bytes;
use hyper::body::Body;
use hyper::http::request::Parts;
use quorate_core::command::WriteSource;
use quorate_core::key::NamespaceId;
use quorate_core::time::Revision;

use super::config::publish_options::{self, InvalidOption, NO_DRY_RUN, is_dry_run};
use super::envelope::{ApiError, ApiVersion, ResultCode, success};
use crate::api::http::request::sender::Client;
use crate::api::http::request::{body, client_address};
use crate::api::http::response::audit_subject::AuditSubject;
use crate::api::http::response::error_code::{ApiErrorCode, WithErrorCode};
use crate::api::http::response::stale_header::mark_if_stale;
use crate::api::http::response::status::ai_status;
use crate::api::http::response::{Response, malformed, set_revision};
use crate::api::params::NAMESPACE;
use crate::api::state::App;
use crate::auth::AiName;
use crate::codec::boolean;
use crate::codec::form::{FormError, FormParams};
use crate::domain::ai::changes::PolicyPath;
use crate::domain::ai::documents::shortened;
use crate::domain::ai::error::AiError;
use crate::domain::ai::listing::{AiPageRequest, NameFilter};
use crate::domain::clients::model::rejected_writes::ConfigWriter;
use crate::domain::config::{Consistency, await_consistency, read_note};
use crate::platform::blocking::LARGE_BYTES;

const DEFAULT_PAGE_SIZE: usize = 100;
const MAX_PAGE_SIZE: usize = 500;
const VERSION_EXISTS: ResultCode = ResultCode(50002, "MCP server version has existed");

impl From<AiError> for ApiError {
    fn from(error: AiError) -> Self {
        let status = ai_status(&error);
        let text = error.to_string();
        let render = |code| Self::Status(status, code, text).render(ApiVersion::Admin);
        let response = match error {
            AiError::Denied(denied) => return denied.into(),
            AiError::Failed(failure) => return failure.into(),
            AiError::Missing(_) => render(ResultCode::MISSING),
            AiError::Invalid(_) => render(ResultCode::INVALID),
            AiError::TooLarge(_) => render(ResultCode::INVALID).with_code(ApiErrorCode::TooLarge),
            AiError::NotFound(part, _) => {
                let (code, message) = part.code_and_message();
                let response = render(ResultCode(code, message)).with_code(ApiErrorCode::NotFound);
                response.with_detail("kind", part.as_str())
            }
            AiError::NameExists(_) => {
                render(ResultCode::CONFLICT).with_code(ApiErrorCode::AlreadyExists)
            }
            AiError::VersionExists(_) => {
                render(VERSION_EXISTS).with_code(ApiErrorCode::AlreadyExists)
            }
            AiError::Malformed { .. } => {
                render(ResultCode::SERVER).with_code(ApiErrorCode::InvalidContent)
            }
            AiError::Blocked { failure, .. } => render(ResultCode::CONFLICT).with_code_of(&failure),
            AiError::NotRequested(_) => {
                render(ResultCode::CONFLICT).with_code(ApiErrorCode::Conflict)
            }
            AiError::Contended(_) => render(ResultCode::SERVER).with_code(ApiErrorCode::Overloaded),
        };
        Self::Rendered(Box::new(response))
    }
}

/// Returns the response to a write: Nacos's `data`, or the rollout that will make the write.
pub(super) fn written(data: &str, rollout: Option<u64>) -> Response {
    rollout.map_or_else(|| success(data), |id| success(serde_json::json!({"rollout": id})))
}

/// A request's parameters. They are decoded once, because a form can have megabytes of tools.
struct AiParams {
    values: Vec<(String, Result<String, FormError>)>,
    namespace: String,
    /// The consistency of a read. A write catches up with the leader by itself.
    consistency: Consistency,
}

impl AiParams {
    fn parse(parts: &Parts, bytes: &[u8]) -> Result<Self, ApiError> {
        let query = parts.uri.query().unwrap_or_default();
        let params =
            FormParams::parse(query, body::form(&parts.headers, bytes)).map_err(malformed)?;
        let consistency = if parts.method.is_safe() {
            publish_options::freshness(&params).map_err(|reason| match reason {
                InvalidOption::Malformed(reason) => ApiError::from(malformed(reason)),
                InvalidOption::Value(text) => ApiError::invalid(text),
            })?
        } else if is_dry_run(&params).map_err(malformed)? {
            return Err(ApiError::invalid(NO_DRY_RUN));
        } else {
            Consistency::Local
        };
        let namespace = params.namespace("namespaceId").map_err(malformed)?;
        let namespace = namespace.filter(|it| !it.trim().is_empty()).unwrap_or_default().into();
        Ok(Self { values: params.decode_all(), namespace, consistency })
    }
}

/// A request to the AI registry.
pub(crate) struct AiRequest {
    pub(crate) app: App,
    pub(in crate::api::http) client: Client,
    parts: Parts,
    params: AiParams,
    audit_subject: OnceLock<AuditSubject>,
}

/// Reads a request, calls `run` with it, and finishes the response.
pub(in crate::api::http) async fn serve<B>(
    app: App,
    client: Client,
    parts: Parts,
    body: B,
    run: impl AsyncFnOnce(&AiRequest) -> Result<Response, ApiError>,
) -> Response
where
    B: Body<Data = Bytes> + Unpin,
{
    let body = match body::read(&app, body, parts.uri.path()).await {
        Ok(body) => body,
        Err(rejection) => return *rejection,
    };
    let bytes = body.bytes.clone();
    let _permit = body.into_permit();
    let parsed = body::off_thread(bytes.len() > LARGE_BYTES, move || {
        let params = AiParams::parse(&parts, &bytes);
        Ok((params.map_err(|error| Box::new(error.render(ApiVersion::Admin)))?, parts))
    });
    let (params, parts) = match parsed.await {
        Ok(parsed) => parsed,
        Err(rejection) => return *rejection,
    };
    let prepared = await_consistency(&app.node, params.consistency, app.deadline()).await;
    let request = AiRequest { app, client, parts, params, audit_subject: OnceLock::new() };
    let read_from = request.app.node.store().revision();
    let result = match prepared {
        Ok(()) => run(&request).await,
        Err(failure) => Err(failure.into()),
    };
    request.finish(result, read_from)
}

impl AiRequest {
    /// Adds the headers. The revision of a read is one that its result includes, and that of a
    /// write is one that includes the write.
    fn finish(self, result: Result<Response, ApiError>, read_from: Revision) -> Response {
        let mut response = result.unwrap_or_else(|error| error.render(ApiVersion::Admin));
        if self.parts.method.is_safe() {
            mark_if_stale(&self.app.node, response.headers_mut());
            set_revision(response.headers_mut(), read_from);
        } else {
            set_revision(response.headers_mut(), self.app.node.store().revision());
        }
        AuditSubject::attach(self.audit_subject.into_inner(), &mut response);
        response
    }

    /// Returns a parameter, or `None` if it is absent or blank.
    pub(crate) fn text(&self, name: &str) -> Result<Option<String>, ApiError> {
        let value = self.params.values.iter().find(|(other, _)| other == name);
        let value = value.map(|(_, value)| value.clone()).transpose().map_err(malformed)?;
        Ok(value.filter(|value| !value.trim().is_empty()))
    }

    pub(crate) fn required(&self, name: &str) -> Result<String, ApiError> {
        self.text(name)?.ok_or_else(|| {
            ApiError::missing(format!("Required parameter '{name}' type String is not present"))
        })
    }

    pub(crate) fn flag(&self, name: &str, default: bool) -> Result<bool, ApiError> {
        let Some(text) = self.text(name)? else { return Ok(default) };
        let invalid = || ApiError::invalid(format!("`{name}` must be true or false"));
        boolean::parse(text.trim()).ok_or_else(invalid)
    }

    /// Returns the request's namespace. Blank means `public`.
    pub(crate) fn namespace(&self) -> Result<NamespaceId, ApiError> {
        let namespace = &self.params.namespace;
        NAMESPACE.check(namespace).map_err(|reason| reason.explained())?;
        NamespaceId::parse_or_public(namespace).map_err(|it| ApiError::invalid(it.to_string()))
    }

    pub(crate) fn page(&self) -> Result<AiPageRequest, ApiError> {
        let positive = |name: &str, default: usize| {
            let Some(text) = self.text(name)? else { return Ok(default) };
            let invalid = || ApiError::invalid(format!("`{name}` must be a positive integer"));
            text.trim().parse().ok().filter(|number: &usize| *number > 0).ok_or_else(invalid)
        };
        let size = positive("pageSize", DEFAULT_PAGE_SIZE)?.min(MAX_PAGE_SIZE);
        Ok(AiPageRequest { number: positive("pageNo", 1)?, size })
    }

    /// Returns the filter of a list. `parameter` holds the name to search for.
    pub(crate) fn name_filter(&self, parameter: &str) -> Result<NameFilter, ApiError> {
        let is_blur = match self.text("search")?.map(|it| it.to_ascii_lowercase()).as_deref() {
            None | Some("accurate") => false,
            Some("blur") => true,
            Some(_) => return Err(ApiError::invalid("`search` must be accurate or blur")),
        };
        Ok(NameFilter::new(self.text(parameter)?, is_blur))
    }

    /// Returns the author to record with a change.
    pub(crate) fn write_source(&self) -> Result<WriteSource, ApiError> {
        let username = self.text("username")?.filter(|_| self.client.is_username_author());
        let user = self.client.caller.author_name(self.text("srcUser")?.or(username));
        let ip = client_address::author_address(&self.client, &self.parts.headers);
        Ok(WriteSource { user, ip, note: read_note(self.text("note")?.as_deref()) })
    }

    /// Returns the client for which a rejected write is reported.
    pub(crate) fn writer(&self) -> ConfigWriter {
        client_address::config_writer(&self.client, &self.parts.headers)
    }

    /// Returns whether a write is direct, a request for approval or an emergency.
    pub(crate) fn policy_path(&self, name: &AiName) -> Result<PolicyPath, ApiError> {
        let actor = client_address::actor(&self.app, &self.client, &self.parts.headers);
        // A blank reason is invalid, not absent.
        let is_emergency = self.params.values.iter().any(|(name, _)| name == "emergency");
        let emergency = self.text("emergency")?.or_else(|| is_emergency.then(String::new));
        let requests_approval = self.flag("requestApproval", false)?;
        Ok(PolicyPath::authorize(&self.client.caller, actor, name, requests_approval, emergency)?)
    }

    /// Names the resource in the request's audit record.
    pub(crate) fn audit(&self, name: &AiName, version: Option<&str>) {
        self.audit_subject.get_or_init(|| {
            let mut subject = AuditSubject::default();
            subject.add("namespace", name.namespace().as_str());
            subject.add("name", &shortened(name.name()));
            subject.add("version", &shortened(version.unwrap_or_default()));
            subject
        });
    }
}
