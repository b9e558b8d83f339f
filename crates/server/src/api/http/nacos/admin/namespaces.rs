//! Namespace handlers for v1, v2, v3 admin and v3 console.

use hyper::StatusCode;
use quorate_core::key::{NamespaceId, PUBLIC_NAMESPACE};

use super::super::envelope::{ApiError, ApiVersion, ResultCode, bare, rest, success};
use super::scan::scan;
use super::{AdminRequest, responses};
use crate::api::http::response::audit_subject::FailedMarker;
use crate::api::http::response::error_code::{ApiErrorCode, WithErrorCode};
use crate::api::http::response::{Response, check_failed, malformed, set_reason_header};
use crate::api::params::{NAMESPACE, NAMESPACE_NAME};
use crate::codec::form::FormParams;
use crate::domain::namespace::{self, ListedNamespace};
use crate::domain::operation::error::OperationError;

/// Maximum length of a namespace ID in characters, as in Nacos's namespace API.
const MAX_ID_CHARS: usize = 128;

/// Lists all namespaces, or the one that `within` names. Counting their configs requires a scan.
async fn listed(
    request: &AdminRequest,
    within: Option<String>,
) -> Result<Vec<ListedNamespace>, ApiError> {
    let caller = request.client.caller.clone();
    let listed = scan(&request.app, move |app, cancellation| {
        Ok(namespace::list(&app.node, &caller, within.as_deref(), cancellation))
    });
    listed.await
}

pub(super) async fn list(request: &AdminRequest) -> Result<Response, ApiError> {
    let all: Vec<_> = listed(request, None).await?.iter().map(responses::namespace).collect();
    Ok(if request.version == ApiVersion::V1 { rest(200, None, all) } else { success(all) })
}

/// Returns the request's parameters. They are validated except on the v3 admin routes.
fn checked(request: &AdminRequest) -> Result<FormParams<'_>, ApiError> {
    if request.version == ApiVersion::Admin { request.params() } else { request.checked_params() }
}

pub(super) async fn get(request: &AdminRequest) -> Result<Response, ApiError> {
    let Some(requested) = requested_id(request)? else {
        let params = checked(request)?;
        let is_existence_check = params.is("checkNamespaceIdExist", "true");
        drop(params);
        return if is_existence_check { exists(request) } else { list(request).await };
    };
    let Some(found) = listed(request, Some(requested.clone())).await?.pop() else {
        let text = format!("namespaceId [ {requested} ] not exist");
        return Err(ApiError::Status(StatusCode::NOT_FOUND, ResultCode::NO_NAMESPACE, text));
    };
    let row = responses::namespace(&found);
    Ok(if request.version == ApiVersion::V1 { bare(row) } else { success(row) })
}

/// Returns the requested namespace ID. Returns `None` if a v1 request on the same path instead
/// lists all namespaces or checks whether one exists.
fn requested_id(request: &AdminRequest) -> Result<Option<String>, ApiError> {
    let params = checked(request)?;
    let is_v1 = request.version == ApiVersion::V1;
    if is_v1 && (params.is("checkNamespaceIdExist", "true") || !params.is("show", "all")) {
        return Ok(None);
    }
    Ok(Some(match request.non_blank(&params, "namespaceId")? {
        Some(id) => id.trim().to_owned(),
        // A blank `namespaceId` means `public`. In v1, so does a missing one.
        None if request.version == ApiVersion::V1
            || params.first("namespaceId").map_err(malformed)?.is_some() =>
        {
            PUBLIC_NAMESPACE.to_owned()
        }
        None => return Err(missing("namespaceId")),
    }))
}

fn missing(name: &str) -> ApiError {
    ApiError::missing(format!("required parameter '{name}' is missing"))
}

pub(super) fn exists(request: &AdminRequest) -> Result<Response, ApiError> {
    let params = checked(request)?;
    let name =
        if request.version == ApiVersion::Admin { "namespaceId" } else { "customNamespaceId" };
    if request.version.is_v3() {
        request.require_present(&params, name)?;
    }
    let requested = request.non_blank(&params, name)?;
    let id = requested.and_then(|id| NamespaceId::parse(id.trim()).ok());
    let exists =
        id.is_some_and(|id| namespace::exists(&request.app.node, &request.client.caller, &id));
    Ok(match request.version {
        ApiVersion::V1 => bare(exists),
        ApiVersion::Admin => success(u8::from(exists)),
        ApiVersion::V2 | ApiVersion::Console => success(exists),
    })
}

/// The parameters of a create or edit request.
struct NamespaceForm {
    id: NamespaceId,
    name: String,
    description: String,
}

fn illegal(text: String) -> ApiError {
    ApiError::Status(StatusCode::BAD_REQUEST, ResultCode::ILLEGAL_NAMESPACE, text)
}

fn parse_id(text: &str) -> Result<NamespaceId, ApiError> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-');
    if !text.chars().all(is_plain) {
        return Err(illegal(format!("namespaceId [{text}] mismatch the pattern")));
    }
    NamespaceId::parse(text)
        .map_err(|_| illegal(format!("too long namespaceId, over {MAX_ID_CHARS}")))
}

impl NamespaceForm {
    fn read(
        request: &AdminRequest,
        params: &FormParams<'_>,
        id: Option<String>,
    ) -> Result<Self, ApiError> {
        let name_param = match (request.version, request.operation) {
            (ApiVersion::V1, super::ConfigOperation::NamespaceEdit) => "namespaceShowName",
            _ => "namespaceName",
        };
        let name = request.non_blank(params, name_param)?.ok_or_else(|| missing(name_param))?;
        if request.version == ApiVersion::Console {
            NAMESPACE_NAME.check(&name).map_err(|reason| check_failed(&reason.to_string()))?;
        }
        let description = request.non_blank(params, "namespaceDesc")?.unwrap_or_default();
        if name.chars().any(|c| "@#$%^&*".contains(c)) {
            return Err(illegal(format!("namespaceName [{name}] contains illegal char")));
        }
        if name.chars().count() > 256 || description.chars().count() > 256 {
            return Err(illegal(
                "namespaceName and namespaceDesc must be at most 256 characters long".to_owned(),
            ));
        }
        let id = match id {
            Some(id) => parse_id(id.trim())?,
            None => parse_id(&random_id())?,
        };
        Ok(Self { id, name, description })
    }
}

/// Generates a namespace ID: 128 random bits in the format of a UUID.
fn random_id() -> String {
    use std::hash::{BuildHasher, Hasher, RandomState};
    let word = || RandomState::new().build_hasher().finish();
    let digits = format!("{:016x}{:016x}", word(), word());
    let part = |from: usize, to: usize| digits.get(from..to).unwrap_or_default();
    [part(0, 8), part(8, 12), part(12, 16), part(16, 20), part(20, 32)].join("-")
}

/// Renders a result for v1, which returns only `true` or `false`. The reason for `false` is sent in
/// a header. A failed write remains an error.
fn v1_response(result: Result<(), ApiError>) -> Result<Response, ApiError> {
    match result {
        Ok(()) => Ok(bare(true)),
        Err(ApiError::Status(status, _, reason)) if status == StatusCode::BAD_REQUEST => {
            let mut response = bare(false);
            set_reason_header(response.headers_mut(), &reason);
            Ok(FailedMarker::mark(response))
        }
        Err(error) => Err(error),
    }
}

pub(super) async fn create(request: AdminRequest) -> Result<Response, ApiError> {
    let form = read_new(&request);
    let result = match form {
        Ok(form) => create_namespace(&request, form).await,
        Err(error) => Err(error),
    };
    if request.version == ApiVersion::V1 {
        v1_response(result)
    } else {
        result.map(|()| success(true))
    }
}

fn read_new(request: &AdminRequest) -> Result<NamespaceForm, ApiError> {
    let is_admin = request.version == ApiVersion::Admin;
    let params = checked(request)?;
    let name = match request.version {
        ApiVersion::V1 | ApiVersion::Console => "customNamespaceId",
        ApiVersion::V2 | ApiVersion::Admin => "namespaceId",
    };
    if request.version == ApiVersion::V1 {
        // v1 reads the ID from `customNamespaceId`. Reject a request that sends only `namespaceId`,
        // which would be ignored in favor of a random ID.
        if request.non_blank(&params, "namespaceId")?.is_some() {
            request.require_present(&params, name)?;
        }
        request.require_present(&params, "namespaceName")?;
    }
    let id = request.non_blank(&params, name)?;
    // v2 and v3 admin require an ID. v1 and v3 console generate one if none is sent.
    let is_required = matches!(request.version, ApiVersion::V2 | ApiVersion::Admin);
    if is_required && id.is_none() && params.first(name).map_err(malformed)?.is_none() {
        return Err(missing(name));
    }
    // Apply the general namespace rule, whose length limit is lower. Otherwise a namespace could be
    // created that every later request would be rejected for naming.
    if let Some(Err(reason)) = id.as_deref().filter(|_| !is_admin).map(|id| NAMESPACE.check(id)) {
        let is_v1 = request.version == ApiVersion::V1;
        let reason = reason.to_string();
        return Err(if is_v1 { illegal(reason) } else { check_failed(&reason).into() });
    }
    NamespaceForm::read(request, &params, id)
}

async fn create_namespace(request: &AdminRequest, form: NamespaceForm) -> Result<(), ApiError> {
    let NamespaceForm { id, name, description } = form;
    let exists = |id: &NamespaceId| {
        let (code, text) = if id.as_str() == PUBLIC_NAMESPACE {
            let text = "namespaceId [public] is default namespace id and already exist.";
            (ResultCode::NAMESPACE_EXISTS, text.to_owned())
        } else if request.version == ApiVersion::V2 {
            (
                ResultCode::ILLEGAL_NAMESPACE,
                format!("the namespaceId is existed, namespaceId: {id}"),
            )
        } else {
            (ResultCode::NAMESPACE_EXISTS, format!("namespaceId [{id}] already exist."))
        };
        ApiError::Status(StatusCode::BAD_REQUEST, code, text)
    };
    if id.as_str() == PUBLIC_NAMESPACE {
        return Err(exists(&id));
    }
    let node = &request.app.node;
    let deadline = request.app.deadline();
    match namespace::create(node, id.clone(), name, description, deadline).await {
        Err(OperationError::Exists { .. }) => Err(exists(&id)),
        result => result.map(|_| ()).map_err(ApiError::from),
    }
}

pub(super) async fn edit(request: AdminRequest) -> Result<Response, ApiError> {
    let result = match read_edit(&request) {
        Ok(NamespaceForm { id, name, description }) => {
            request.client.caller.authorize_namespace_admin(id.as_str())?;
            let node = &request.app.node;
            let deadline = request.app.deadline();
            match namespace::edit(node, id, name, description, deadline).await {
                // As in Nacos, editing a missing namespace succeeds.
                Ok(_) | Err(OperationError::NotFound { .. }) => Ok(()),
                Err(failure) => Err(failure.into()),
            }
        }
        Err(error) => Err(error),
    };
    if request.version == ApiVersion::V1 {
        v1_response(result)
    } else {
        result.map(|()| success(true))
    }
}

fn read_edit(request: &AdminRequest) -> Result<NamespaceForm, ApiError> {
    let params = checked(request)?;
    let name = if request.version == ApiVersion::V1 { "namespace" } else { "namespaceId" };
    if request.version == ApiVersion::V1 {
        request.require_present(&params, name)?;
        request.require_present(&params, "namespaceShowName")?;
    }
    let id = request.non_blank(&params, name)?.ok_or_else(|| missing(name))?;
    NamespaceForm::read(request, &params, Some(id))
}

pub(super) async fn remove(request: AdminRequest) -> Result<Response, ApiError> {
    let (id, force) = {
        let params = checked(&request)?;
        let id =
            request.non_blank(&params, "namespaceId")?.ok_or_else(|| missing("namespaceId"))?;
        (parse_id(id.trim())?, params.is("force", "true"))
    };
    let node = &request.app.node;
    let deadline = request.app.deadline();
    match namespace::remove(node, id.clone(), force, deadline).await {
        Ok(_) | Err(OperationError::NotFound { .. }) => {
            Ok(if request.version == ApiVersion::V1 { bare(true) } else { success(true) })
        }
        Err(OperationError::InUse) => {
            let text = format!(
                "namespaceId [{id}] still contains configs; delete them first, or set force=true"
            );
            let error = ApiError::Status(StatusCode::CONFLICT, ResultCode::CONFLICT, text);
            let response = error.render(request.version).with_code(ApiErrorCode::InUse);
            Err(Box::new(response.with_detail("kind", "namespace")).into())
        }
        Err(failure) => Err(failure.into()),
    }
}
