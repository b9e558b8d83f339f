//! Plans the replacement of one value in a namespace.

use quorate_core::key::NamespaceId;

use crate::api::http::native::pipeline::parameters::{
    SEPARATOR, decode_cursor, encode_cursor, invalid_cursor, key_name,
};
use crate::api::http::native::pipeline::reply::{Json, NativeResult, bad_request, scan_failed};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::native_types::replacement::ReplacementRequest;
use crate::domain::config::masking::RevealAuditor;
use crate::domain::reports::replacement::ValueReplacement;
use crate::domain::reports::replacement::cursor::PlanCursor;
use crate::domain::reports::replacement::plan::ReplacementPlan;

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
    let after = parameters.text("after")?;
    let after = after.map(|it| decode_plan_cursor(&it).ok_or_else(invalid_cursor)).transpose()?;
    let job = request.app.scan_documents(move |app, cancellation| {
        let auditor = RevealAuditor { audit: &app.audit, actor };
        replacement.plan(&state, &caller, after.as_ref(), &auditor, cancellation)
    });
    let (plan, next) = job.await.map_err(scan_failed)??;
    request.reply(&ReplacementPlan { next: next.as_ref().map(encode_plan_cursor), ..plan })
}

/// Encodes a cursor. That of a gray release or a rollout extends the cursor of its config.
fn encode_plan_cursor(cursor: &PlanCursor) -> String {
    match cursor {
        PlanCursor::Config(key) => encode_cursor(key),
        PlanCursor::Gray(key, name) => {
            format!("{}{SEPARATOR}gray{SEPARATOR}{name}", encode_cursor(key))
        }
        PlanCursor::Rollout(id, key) => {
            format!("{}{SEPARATOR}rollout{SEPARATOR}{id}", encode_cursor(key))
        }
    }
}

fn decode_plan_cursor(text: &str) -> Option<PlanCursor> {
    let Some((key_end, _)) = text.match_indices(SEPARATOR).nth(2) else {
        return decode_cursor(text).map(PlanCursor::Config);
    };
    let (key, rest) = text.split_at_checked(key_end)?;
    let key = decode_cursor(key)?;
    match rest.strip_prefix(SEPARATOR)?.split_once(SEPARATOR)? {
        ("gray", name) => Some(PlanCursor::Gray(key, name.to_owned())),
        ("rollout", id) => Some(PlanCursor::Rollout(id.parse().ok()?, key)),
        _ => None,
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_cursor_of_a_config_is_also_a_key() {
        let key = decode_cursor("dev~gray~rollout").unwrap();
        for cursor in [
            PlanCursor::Config(key.clone()),
            PlanCursor::Gray(key.clone(), "labels_zone=a~b".to_owned()),
            PlanCursor::Rollout(7, key),
        ] {
            let text = encode_plan_cursor(&cursor);
            assert_eq!(decode_cursor(&text).is_some(), matches!(cursor, PlanCursor::Config(_)));
            assert_eq!(decode_plan_cursor(&text), Some(cursor));
        }
        for text in ["a~b", "a~b~c~", "a~b~c~gray", "a~b~c~rollout~x", "a~b~c~other~1"] {
            assert_eq!(decode_plan_cursor(text), None, "{text}");
        }
    }
}
