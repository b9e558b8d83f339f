//! Plans the replacement of one value in a namespace.

use quorate_core::key::NamespaceId;

use crate::api::http::native::pipeline::parameters::{encode_cursor, key_name};
use crate::api::http::native::pipeline::reply::{Json, NativeResult, bad_request, scan_failed};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::native_types::replacement::ReplacementRequest;
use crate::domain::config::masking::RevealAuditor;
use crate::domain::config::replacement::ValueReplacement;
use crate::domain::config::replacement::plan::ReplacementPlan;

const MAX_VALUE_BYTES: usize = 64 << 10;
const MAX_INSIDE_KEYS: usize = 100;

pub(crate) async fn plan(request: NativeRequest) -> NativeResult<Json<ReplacementPlan>> {
    let state = request.snapshot();
    let caller = request.caller().clone();
    let actor = request.actor();
    let parameters = &request.parameters()?;
    let ReplacementRequest { namespace, group, key, inside, old, new } = request.json()?;
    if [&old, &new].iter().any(|it| !(1..=MAX_VALUE_BYTES).contains(&it.len())) {
        return Err(bad_request(&format!(
            "the old and the new value must have 1 to {MAX_VALUE_BYTES} bytes"
        )));
    }
    if old == new {
        return Err(bad_request("the old and the new value are the same"));
    }
    if inside.len() > MAX_INSIDE_KEYS {
        return Err(bad_request(&format!("inside may have at most {MAX_INSIDE_KEYS} keys")));
    }
    let replacement = ValueReplacement {
        namespace: NamespaceId::parse_or_public(&namespace)
            .map_err(|reason| bad_request(&format!("invalid namespace: {reason}")))?,
        group: group.filter(|it| !it.is_empty()),
        key: key.as_deref().map(key_name).transpose()?,
        inside: inside.iter().map(|it| key_name(it)).collect::<Result<_, _>>()?,
        old,
        new,
        is_revealed: parameters.is_reveal()?,
    };
    if !inside.is_empty() && !replacement.is_embeddable() {
        return Err(bad_request(
            "to replace a part of a value, the new value may have only the characters A-Za-z0-9._-, \
             because others may need escaping there",
        ));
    }
    let after = parameters.after()?;
    let job = request.app.scan_documents(move |app, cancellation| {
        let auditor = RevealAuditor { audit: &app.audit, actor };
        replacement.plan(&state, &caller, after.as_ref(), &auditor, cancellation)
    });
    let (plan, next) = job.await.map_err(scan_failed)??;
    request.reply(&ReplacementPlan { next: next.as_ref().map(encode_cursor), ..plan })
}

#[cfg(test)]
pub(crate) mod docs {
    use super::*;
    use crate::api::http::native::openapi::prelude::*;

    pub(crate) fn plan() -> OperationSpec {
        OperationSpec::new(
            Tag::Configs,
            "planReplacement",
            "Plan the replacement of one value in a namespace",
        )
        .details(
            "Writes nothing, and searches only the configs that the caller may read. Each masked \
                 config that has the text is audited as a reveal. Publish the configs of all pages \
                 as one change.",
        )
        .param(Param::reveal())
        .param(Param::after())
        .body::<ReplacementRequest>()
        .response(200, "One page of the plan")
    }
}
