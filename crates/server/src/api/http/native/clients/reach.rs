//! Reports the applications that a change does not reach, and the keys that a client has received.

use std::collections::BTreeSet;

use quorate_core::key::GroupKey;

use crate::api::http::native::pipeline::reply::{
    Json, NativeResult, bad_request, scan_failed, survey_failed,
};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::request::body;
use crate::api::native_types::reach::{
    MAX_REACH_CONFIGS, MAX_REACH_REVISIONS, ReachDraft, ReachRequest,
};
use crate::api::params;
use crate::api::state::ScanError;
use crate::auth::Action;
use crate::codec::json_body::{self, Alternatives};
use crate::domain::clients::model::survey::HoldingGap;
use crate::domain::config::masking::RevealAuditor;
use crate::domain::config::masking::versions::VersionSelector;
use crate::domain::operation::page_timer::PageTimer;
use crate::domain::reports::clients::{self, ClientFilter};
use crate::domain::reports::reach;
use crate::domain::reports::reach::notes::ReachReport;
use crate::domain::reports::reach::subject::{DraftContent, ReachSubject};
use crate::domain::reports::received_keys::{self, ReceivedKeys};
use crate::domain::rollout::query::find_visible;

/// Reports the applications that a change does not reach.
pub(crate) async fn of_change(request: NativeRequest) -> NativeResult<Json<ReachReport>> {
    let app = &request.app;
    let caller = request.caller().clone();
    let bytes = request.shared_body();
    let subject = body::parse_write(bytes.len(), move || parse_subject(&bytes)).await?;
    let named = match &subject {
        ReachSubject::Configs(keys) => keys.clone(),
        ReachSubject::Drafts(drafts) => drafts.iter().map(|(key, _)| key.clone()).collect(),
        ReachSubject::Rollout(id) => {
            find_visible(&app.node, &caller, *id, app.deadline()).await?;
            Vec::new()
        }
        // As in the history, the configs that the caller may not see are left out.
        ReachSubject::Revisions(_) => Vec::new(),
    };
    for key in named {
        caller.authorize_masked(key)?;
    }
    let state = request.snapshot();
    let holders = reach::find_holders(&app.node, &caller, &subject.keys(&state, &caller)).await;
    let holders = holders.map_err(survey_failed)?;
    let report = app.scan_documents(move |_, cancellation| {
        reach::report(&state, &caller, &subject, holders, &PageTimer::start(cancellation))
    });
    let overloaded = |incomplete| ReachReport { incomplete, ..ReachReport::default() };
    request.reply(&or_incomplete(report.await, overloaded)?)
}

/// Replaces the result of a scan that found no slot with one that is marked incomplete.
fn or_incomplete<T>(
    scanned: Result<T, ScanError>,
    incomplete: impl FnOnce(BTreeSet<HoldingGap>) -> T,
) -> NativeResult<T> {
    match scanned {
        Err(ScanError::Overloaded) => Ok(incomplete([HoldingGap::Overloaded].into())),
        result => result.map_err(scan_failed),
    }
}

fn parse_subject(bytes: &[u8]) -> NativeResult<ReachSubject> {
    const SUBJECTS: Alternatives =
        Alternatives { lists: &["configs", "drafts", "revisions"], others: &["rollout"] };
    let check_count = |name: &str, count: usize, max: usize| {
        let text = || bad_request(&format!("{name} must have between 1 and {max} entries"));
        (1..=max).contains(&count).then_some(()).ok_or_else(text)
    };
    let request = json_body::parse_alternative(bytes, &SUBJECTS);
    Ok(match request.map_err(|error| bad_request(&error.to_string()))? {
        ReachRequest::Configs(names) => {
            check_count("configs", names.len(), MAX_REACH_CONFIGS)?;
            let keys = names.iter().map(|it| parse_key(it.parts()));
            ReachSubject::Configs(keys.collect::<Result<_, _>>()?)
        }
        ReachRequest::Drafts(drafts) => {
            check_count("drafts", drafts.len(), MAX_REACH_CONFIGS)?;
            ReachSubject::Drafts(drafts.into_iter().map(parse_draft).collect::<Result<_, _>>()?)
        }
        ReachRequest::Revisions(revisions) => {
            check_count("revisions", revisions.len(), MAX_REACH_REVISIONS)?;
            ReachSubject::Revisions(revisions.into_iter().collect())
        }
        ReachRequest::Rollout(id) => ReachSubject::Rollout(id),
    })
}

fn parse_key([namespace, group, data_id]: [&str; 3]) -> NativeResult<GroupKey> {
    params::checked_key(namespace, data_id, group).map_err(|it| bad_request(&it.to_string()))
}

fn parse_draft(draft: ReachDraft) -> NativeResult<(GroupKey, DraftContent)> {
    let key = parse_key([&draft.namespace, &draft.group, &draft.data_id])?;
    let kind = params::optional_config_type(&draft.r#type);
    let kind = kind.map_err(|error| bad_request(&error.to_string()))?;
    match (draft.content, draft.version.as_deref().map(VersionSelector::parse)) {
        (Some(content), None) => Ok((key, DraftContent::Text(content.into(), kind))),
        (None, Some(Some(selector))) => Ok((key, DraftContent::Stored(selector))),
        (None, Some(None)) => {
            Err(bad_request("version must be one of: absent, history:ID, gray:NAME"))
        }
        _ => Err(bad_request("specify exactly one of content and version")),
    }
}

/// Lists the keys that a client or an application has received.
pub(crate) async fn keys(request: NativeRequest) -> NativeResult<Json<ReceivedKeys>> {
    let app = &request.app;
    let parameters = &request.parameters()?;
    let client = parameters.text("client")?;
    let client = client.ok_or_else(|| bad_request("the client parameter is required"))?;
    let filter = ClientFilter {
        client: client.trim().to_owned(),
        application: parameters.text("application")?.unwrap_or_default().trim().to_lowercase(),
        namespace: parameters.namespace()?.map(|id| id.as_str().to_owned()),
        ..ClientFilter::default()
    };
    let actor = parameters.is_reveal()?.then(|| request.actor());
    let default = parameters.default_masking()?;
    let holders = clients::find_holders(&app.node, request.caller(), filter).await;
    let holders = holders.map_err(survey_failed)?;
    let state = request.snapshot();
    let listed = app.scan_documents(move |app, cancellation| {
        let auditor = actor.map(|actor| RevealAuditor { audit: &app.audit, actor });
        let timer = PageTimer::start(cancellation);
        received_keys::list(&state, holders, auditor.as_ref(), default, &timer)
    });
    let overloaded = |incomplete| ReceivedKeys { incomplete, ..ReceivedKeys::default() };
    let listed = or_incomplete(listed.await, overloaded)?;
    // An application can hold configs of any namespace.
    let is_filtered = !request.caller().reads_every_config(Action::Read, None, None);
    request.reply(&ReceivedKeys { is_filtered, ..listed })
}

#[cfg(test)]
pub(crate) mod docs {
    use super::*;
    use crate::api::http::native::openapi::prelude::*;

    pub(crate) fn of_change() -> OperationSpec {
        let summary = "List the applications that a change may not reach";
        OperationSpec::new(Tag::Changes, "getChangeReach", summary)
            .details("Writes nothing. The notes cover only the configs on which the caller has r.")
            .body::<ReachRequest>()
            .response(200, "The notes, by application")
            .response(404, "The rollout does not exist")
    }

    pub(crate) fn keys() -> OperationSpec {
        let client = Param::text("client", "Complete ID, IP address, application name or user");
        OperationSpec::new(
            Tag::Clients,
            "listClientKeys",
            "List the keys that clients have received",
        )
        .param(client.required())
        .param(Param::text("application", "Text in the application name"))
        .param(Param::text("namespace", "Selects only the clients that use this namespace"))
        .param(Param::reveal())
        .param(Param::mask())
        .response(200, "The keys of the running clients, with their secrets masked")
    }
}
