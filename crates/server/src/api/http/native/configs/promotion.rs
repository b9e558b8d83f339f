//! Plans the promotion of keys from one config to another, and finds its target.

use hyper::StatusCode;
use quorate_core::key::NamespaceId;

use crate::api::http::native::pipeline::reply::{
    Json, NativeResult, bad_request, error_response, scan_failed,
};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::request::body::BufferedBody;
use crate::api::native_types::config::ConfigName;
use crate::api::native_types::promotion::PromotionRequest;
use crate::api::params;
use crate::auth::Caller;
use crate::codec::json_body;
use crate::domain::config::masking::RevealAuditor;
use crate::domain::config::profile_pairs::{self, ProfilePairs};
use crate::domain::config::promotion::KeyPromotion;
use crate::domain::config::promotion::plan::PromotionPlan;
use crate::domain::operation::query_snapshot::QuerySnapshot;

/// Plans the promotion of keys to another config.
pub(crate) async fn plan(mut request: NativeRequest) -> NativeResult<Json<PromotionPlan>> {
    let state = request.snapshot();
    let caller = request.caller().clone();
    let actor = request.parameters()?.is_reveal()?.then(|| request.actor());
    let body = request.take_body();
    // The body is parsed in the work queue, because only its bytes count against a budget.
    let job = request.app.scan_documents(move |app, _| {
        let auditor = actor.map(|actor| RevealAuditor { audit: &app.audit, actor });
        parse_and_plan(&state, &caller, auditor.as_ref(), &body)
    });
    let plan = job.await.map_err(scan_failed)??;
    request.reply(&plan)
}

fn parse_and_plan(
    state: &QuerySnapshot,
    caller: &Caller,
    reveal: Option<&RevealAuditor<'_>>,
    body: &BufferedBody,
) -> NativeResult<PromotionPlan> {
    let PromotionRequest { source, target, selection, with_content } =
        json_body::parse(&body.bytes).map_err(|error| bad_request(&error.to_string()))?;
    let key = |name: &ConfigName| {
        params::checked_key(&name.namespace, &name.data_id, &name.group)
            .map_err(|reason| bad_request(&reason.to_string()))
    };
    let promotion = KeyPromotion {
        source: caller.authorize(key(&source)?)?,
        target: caller.authorize(key(&target)?)?,
        selection,
    };
    let Some(mut plan) = promotion.plan(state, reveal) else {
        let message = format!("config {} does not exist", source.parts().join("/"));
        return Err(error_response(StatusCode::NOT_FOUND, &message));
    };
    plan.content.take_if(|_| !with_content);
    Ok(plan)
}

/// Lists the configs of two namespaces that correspond under different names.
pub(crate) async fn pairs(request: NativeRequest) -> NativeResult<Json<ProfilePairs>> {
    let state = request.snapshot();
    let caller = request.caller().clone();
    let parameters = &request.parameters()?;
    let namespace = |name| {
        NamespaceId::parse_or_public(&parameters.text(name)?.unwrap_or_default())
            .map_err(|reason| bad_request(&format!("invalid {name}: {reason}")))
    };
    let namespaces = [namespace("namespace")?, namespace("toNamespace")?];
    request
        .reply(&request.scan(move |_, _| profile_pairs::find(&state, &caller, &namespaces)).await?)
}

#[cfg(test)]
pub(crate) mod docs {
    use super::*;
    use crate::api::http::native::openapi::prelude::*;

    pub(crate) fn pairs() -> OperationSpec {
        OperationSpec::new(
            Tag::Configs,
            "listConfigPairs",
            "Pair the configs that are named after their namespaces",
        )
        .details(
            "Pairs STEM-SUFFIX.EXT files whose suffixes are the IDs or display names of their \
                 namespaces, if neither has a counterpart of the same name and the pair is unique.",
        )
        .param(Param::text("namespace", "Source namespace").default("public"))
        .param(Param::text("toNamespace", "Target namespace").default("public"))
        .response(200, "The pairs among the configs that the caller may see")
    }

    pub(crate) fn plan() -> OperationSpec {
        OperationSpec::new(
            Tag::Configs,
            "planPromotion",
            "Compare two configs by key, and merge the selected keys into the target's text",
        )
        .details(
            "Writes nothing, and requires read permission on both configs. Publish the \
             content with targetMd5 as expectedMd5.",
        )
        .param(Param::reveal())
        .body::<PromotionRequest>()
        .response(200, "The plan")
        .response(404, "The source does not exist")
    }
}
