//! Namespace handlers for v1, v2, v3 admin and v3 console.

use hyper::StatusCode;
use quorate_core::key::{NamespaceId, PUBLIC_NAMESPACE};

use super::super::envelope::{Code, Dialect, Trouble, bare, rest, success};
use super::super::response::{Response, check_failed, malformed, tell_reason};
use super::super::subject::NotDone;
use super::config::walk;
use super::{ManageRequest, rows};
use crate::failure::Failure;
use crate::operations::namespace::{self, ListedNamespace};
use crate::parameters::{NAMESPACE, NAMESPACE_NAME};
use crate::text::pairs::Pairs;

/// Maximum length of a namespace ID in characters, as in Nacos's controller.
const LONGEST: usize = 128;

/// Lists the namespaces. Counting their configs requires a scan of all configs.
async fn listed(request: &ManageRequest) -> Result<Vec<ListedNamespace>, Trouble> {
    let caller = request.client.caller.clone();
    let listed = walk(&request.app, move |app, is_waited| {
        Ok(namespace::list(&app.node, &caller, is_waited))
    });
    listed.await
}

pub(super) async fn list(request: &ManageRequest) -> Result<Response, Trouble> {
    let all: Vec<_> = listed(request).await?.iter().map(rows::namespace).collect();
    Ok(if request.dialect == Dialect::V1 { rest(200, None, all) } else { success(all) })
}

/// Returns the parameters. The v3 admin routes skip the parameter check.
fn checked(request: &ManageRequest) -> Result<Pairs<'_>, Trouble> {
    if request.dialect == Dialect::Admin { request.pairs() } else { request.checked() }
}

pub(super) async fn get(request: &ManageRequest) -> Result<Response, Trouble> {
    let Some(asked) = named(request)? else {
        let pairs = checked(request)?;
        let is_question = pairs.is("checkNamespaceIdExist", "true");
        drop(pairs);
        return if is_question { exists(request) } else { list(request).await };
    };
    let found = listed(request).await?.into_iter().find(|listed| listed.id == asked);
    let Some(found) = found else {
        let text = format!("namespaceId [ {asked} ] not exist");
        return Err(Trouble::Known(StatusCode::NOT_FOUND, Code::NO_NAMESPACE, text));
    };
    let row = rows::namespace(&found);
    Ok(if request.dialect == Dialect::V1 { bare(row) } else { success(row) })
}

/// Returns the requested namespace ID, or `None` for the v1 list and existence requests that share
/// the path.
fn named(request: &ManageRequest) -> Result<Option<String>, Trouble> {
    let pairs = checked(request)?;
    let is_v1 = request.dialect == Dialect::V1;
    if is_v1 && (pairs.is("checkNamespaceIdExist", "true") || !pairs.is("show", "all")) {
        return Ok(None);
    }
    Ok(Some(match request.filled(&pairs, "namespaceId")? {
        Some(id) => id.trim().to_owned(),
        // Blank means `public`.
        None if request.dialect == Dialect::V1
            || pairs.first("namespaceId").map_err(malformed)?.is_some() =>
        {
            PUBLIC_NAMESPACE.to_owned()
        }
        None => return Err(missing("namespaceId")),
    }))
}

fn missing(name: &str) -> Trouble {
    Trouble::missing(format!("required parameter '{name}' is missing"))
}

pub(super) fn exists(request: &ManageRequest) -> Result<Response, Trouble> {
    let pairs = checked(request)?;
    let name = if request.dialect == Dialect::Admin { "namespaceId" } else { "customNamespaceId" };
    if request.dialect.is_v3() {
        request.sent(&pairs, name)?;
    }
    let asked = request.filled(&pairs, name)?;
    let id = asked.and_then(|id| NamespaceId::parse(id.trim()).ok());
    let exists =
        id.is_some_and(|id| namespace::exists(&request.app.node, &request.client.caller, &id));
    Ok(match request.dialect {
        Dialect::V1 => bare(exists),
        Dialect::Admin => success(u8::from(exists)),
        Dialect::V2 | Dialect::Console => success(exists),
    })
}

/// The parameters of a create or edit request.
struct NamespaceForm {
    id: NamespaceId,
    name: String,
    description: String,
}

fn illegal(text: String) -> Trouble {
    Trouble::Known(StatusCode::BAD_REQUEST, Code::ILLEGAL_NAMESPACE, text)
}

fn id_of(text: &str) -> Result<NamespaceId, Trouble> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-');
    if !text.chars().all(is_plain) {
        return Err(illegal(format!("namespaceId [{text}] mismatch the pattern")));
    }
    NamespaceId::parse(text).map_err(|_| illegal(format!("too long namespaceId, over {LONGEST}")))
}

impl NamespaceForm {
    fn read(
        request: &ManageRequest,
        pairs: &Pairs<'_>,
        id: Option<String>,
    ) -> Result<Self, Trouble> {
        let name_of_name = match (request.dialect, request.operation) {
            (Dialect::V1, super::ConfigOperation::NamespaceEdit) => "namespaceShowName",
            _ => "namespaceName",
        };
        let name = request.filled(pairs, name_of_name)?.ok_or_else(|| missing(name_of_name))?;
        if request.dialect == Dialect::Console {
            NAMESPACE_NAME.check(&name).map_err(|why| check_failed(&why))?;
        }
        let description = request.filled(pairs, "namespaceDesc")?.unwrap_or_default();
        if name.chars().any(|c| "@#$%^&*".contains(c)) {
            return Err(illegal(format!("namespaceName [{name}] contains illegal char")));
        }
        if name.chars().count() > 256 || description.chars().count() > 256 {
            return Err(illegal(
                "namespaceName and namespaceDesc must be at most 256 characters long".to_owned(),
            ));
        }
        let id = match id {
            Some(id) => id_of(id.trim())?,
            None => id_of(&fresh_id())?,
        };
        Ok(Self { id, name, description })
    }
}

/// Generates a namespace ID: 128 random bits in the format of a UUID.
fn fresh_id() -> String {
    use std::hash::{BuildHasher, Hasher, RandomState};
    let word = || RandomState::new().build_hasher().finish();
    let digits = format!("{:016x}{:016x}", word(), word());
    let part = |from: usize, to: usize| digits.get(from..to).unwrap_or_default();
    [part(0, 8), part(8, 12), part(12, 16), part(16, 20), part(20, 32)].join("-")
}

/// Renders a result for v1, which returns only `true` or `false`. The reason for `false` is sent in
/// a header. A failed write remains an error.
fn in_v1(done: Result<(), Trouble>) -> Result<Response, Trouble> {
    match done {
        Ok(()) => Ok(bare(true)),
        Err(Trouble::Known(status, _, reason)) if status == StatusCode::BAD_REQUEST => {
            let mut response = bare(false);
            tell_reason(response.headers_mut(), &reason);
            Ok(NotDone::tell(response))
        }
        Err(trouble) => Err(trouble),
    }
}

pub(super) async fn create(request: ManageRequest) -> Result<Response, Trouble> {
    let wanted = read_new(&request);
    let done = match wanted {
        Ok(wanted) => make(&request, wanted).await,
        Err(trouble) => Err(trouble),
    };
    if request.dialect == Dialect::V1 { in_v1(done) } else { done.map(|()| success(true)) }
}

fn read_new(request: &ManageRequest) -> Result<NamespaceForm, Trouble> {
    let is_admin = request.dialect == Dialect::Admin;
    let pairs = checked(request)?;
    let name = match request.dialect {
        Dialect::V1 | Dialect::Console => "customNamespaceId",
        Dialect::V2 | Dialect::Admin => "namespaceId",
    };
    if request.dialect == Dialect::V1 {
        // An ID sent under the v2 parameter name would be ignored in favor of a random one, so
        // require the v1 name.
        if request.filled(&pairs, "namespaceId")?.is_some() {
            request.sent(&pairs, name)?;
        }
        request.sent(&pairs, "namespaceName")?;
    }
    let id = request.filled(&pairs, name)?;
    // The other API versions generate an ID if none is sent.
    let is_required = matches!(request.dialect, Dialect::V2 | Dialect::Admin);
    if is_required && id.is_none() && pairs.first(name).map_err(malformed)?.is_none() {
        return Err(missing(name));
    }
    // A longer ID could be created, but the parameter check would reject every request that uses
    // it.
    if let Some(Err(why)) = id.as_deref().filter(|_| !is_admin).map(|id| NAMESPACE.check(id)) {
        let is_v1 = request.dialect == Dialect::V1;
        return Err(if is_v1 { illegal(why) } else { check_failed(&why).into() });
    }
    NamespaceForm::read(request, &pairs, id)
}

async fn make(request: &ManageRequest, wanted: NamespaceForm) -> Result<(), Trouble> {
    let NamespaceForm { id, name, description } = wanted;
    let exists = |id: &NamespaceId| {
        let (code, text) = if id.as_str() == PUBLIC_NAMESPACE {
            let text = "namespaceId [public] is default namespace id and already exist.";
            (Code::NAMESPACE_EXISTS, text.to_owned())
        } else if request.dialect == Dialect::V2 {
            (Code::ILLEGAL_NAMESPACE, format!("the namespaceId is existed, namespaceId: {id}"))
        } else {
            (Code::NAMESPACE_EXISTS, format!("namespaceId [{id}] already exist."))
        };
        Trouble::Known(StatusCode::BAD_REQUEST, code, text)
    };
    if id.as_str() == PUBLIC_NAMESPACE {
        return Err(exists(&id));
    }
    let (node, deadline) = (&request.app.node, request.app.deadline());
    match namespace::create(node, id.clone(), name, description, deadline).await {
        Err(Failure::Exists { .. }) => Err(exists(&id)),
        done => done.map(|_| ()).map_err(Trouble::from),
    }
}

pub(super) async fn edit(request: ManageRequest) -> Result<Response, Trouble> {
    let done = match read_edit(&request) {
        Ok(NamespaceForm { id, name, description }) => {
            request.client.caller.administers(id.as_str())?;
            let (node, deadline) = (&request.app.node, request.app.deadline());
            match namespace::edit(node, id, name, description, deadline).await {
                // As in Nacos, editing a missing namespace succeeds.
                Ok(_) | Err(Failure::Absent { .. }) => Ok(()),
                Err(failure) => Err(failure.into()),
            }
        }
        Err(trouble) => Err(trouble),
    };
    if request.dialect == Dialect::V1 { in_v1(done) } else { done.map(|()| success(true)) }
}

fn read_edit(request: &ManageRequest) -> Result<NamespaceForm, Trouble> {
    let pairs = checked(request)?;
    let name = if request.dialect == Dialect::V1 { "namespace" } else { "namespaceId" };
    if request.dialect == Dialect::V1 {
        request.sent(&pairs, name)?;
        request.sent(&pairs, "namespaceShowName")?;
    }
    let id = request.filled(&pairs, name)?.ok_or_else(|| missing(name))?;
    NamespaceForm::read(request, &pairs, Some(id))
}

pub(super) async fn remove(request: ManageRequest) -> Result<Response, Trouble> {
    let (id, force) = {
        let pairs = checked(&request)?;
        let id = request.filled(&pairs, "namespaceId")?.ok_or_else(|| missing("namespaceId"))?;
        (id_of(id.trim())?, pairs.is("force", "true"))
    };
    let (node, deadline) = (&request.app.node, request.app.deadline());
    match namespace::remove(node, id.clone(), force, deadline).await {
        Ok(_) | Err(Failure::Absent { .. }) => {
            Ok(if request.dialect == Dialect::V1 { bare(true) } else { success(true) })
        }
        Err(Failure::InUse) => {
            let text = format!(
                "namespaceId [{id}] still contains configs; delete them first, or set force=true"
            );
            Err(Trouble::Known(StatusCode::CONFLICT, Code::CONFLICT, text))
        }
        Err(failure) => Err(failure.into()),
    }
}
