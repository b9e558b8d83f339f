//! Lists and writes the records of what `quorate apply` last wrote.

use quorate_core::content::Md5;
use quorate_core::key::NamespaceId;
use quorate_core::time::Revision;

use crate::api::http::native::pipeline::parameters::encode_cursor;
use crate::api::http::native::pipeline::reply::{Json, NativeResult, bad_request, failed, ok};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::native_types::applied::{
    AppliedDigests, AppliedPage, AppliedResult, AppliedRow, AppliedUpdate, AppliedUpdates,
    MAX_APPLIED_RECORDS,
};
use crate::api::params;
use crate::domain::applied_records::{self, RecordCounts, UnchangedFile};
use crate::domain::config::applied::AppliedWrite;

/// Returns a page of the records of one namespace.
pub(crate) async fn list(request: NativeRequest) -> NativeResult<Json<AppliedPage>> {
    let namespace = request.parameters()?.namespace()?.unwrap_or_else(NamespaceId::public);
    let keys = request.parameters()?.configs_in(Some(&namespace))?;
    let after = request.parameters()?.after()?;
    let is_enabled = applied_records::is_enabled(&request.app.node, request.app.deadline()).await;
    let state = request.snapshot();
    let caller = request.caller().clone();
    let job = request.scan(move |_, _| {
        let limit = MAX_APPLIED_RECORDS + 1;
        applied_records::list(&state, &caller, &namespace, &keys, after.as_ref(), limit)
    });
    let mut found = job.await?;
    let has_more = found.len() > MAX_APPLIED_RECORDS;
    found.truncate(MAX_APPLIED_RECORDS);
    let next = found.last().filter(|_| has_more).map(|(key, _)| encode_cursor(key));
    let records = found.into_iter().map(|(key, AppliedDigests { content, metadata })| AppliedRow {
        name: (&key).into(),
        content,
        metadata,
    });
    request.reply(&AppliedPage { is_enabled, records: records.collect(), next })
}

/// Writes records without changing their configs.
pub(crate) async fn record(request: NativeRequest) -> NativeResult<Json<AppliedResult>> {
    let AppliedUpdates { records } = request.json()?;
    if !(1..=MAX_APPLIED_RECORDS).contains(&records.len()) {
        let text = format!("records must have between 1 and {MAX_APPLIED_RECORDS} entries");
        return Err(bad_request(&text));
    }
    let files = records.into_iter().enumerate().map(read_update).collect::<NativeResult<_>>()?;
    let app = &request.app;
    let counts = applied_records::record(&app.node, request.caller(), files, app.deadline()).await;
    let RecordCounts { recorded, denied, outdated } = counts.map_err(|failure| failed(&failure))?;
    Ok(ok(&AppliedResult { recorded, denied, outdated }))
}

fn read_update((index, update): (usize, AppliedUpdate)) -> NativeResult<UnchangedFile> {
    let AppliedUpdate { namespace, group, data_id, revision, expected_md5, applied } = update;
    let invalid = |reason: &str| bad_request(&format!("records[{index}]: {reason}"));
    let key = params::checked_key(&namespace, &data_id, &group)
        .map_err(|reason| invalid(&reason.to_string()))?;
    let invalid_md5 = || invalid("invalid expectedMd5: expected 32 hexadecimal digits");
    let md5 = expected_md5.map(|text| Md5::parse(&text).ok_or_else(invalid_md5)).transpose()?;
    if md5.is_none() && applied.is_some() {
        return Err(invalid("applied requires expectedMd5"));
    }
    let write = AppliedWrite::new(&key, applied).map_err(|reason| invalid(&reason.to_string()))?;
    Ok(UnchangedFile { key, md5, revision: revision.map(Revision), write })
}

#[cfg(test)]
pub(crate) mod docs {
    use super::*;
    use crate::api::http::native::openapi::prelude::*;

    pub(crate) fn list() -> OperationSpec {
        OperationSpec::new(
            Tag::Changes,
            "listAppliedRecords",
            "List the digests of the files that quorate apply last wrote",
        )
        .details("Omits the configs that the caller may not read.")
        .param(Param::namespace())
        .param(Param::after())
        .param(Param::config_names())
        .response(200, "A page of records")
    }

    pub(crate) fn record() -> OperationSpec {
        OperationSpec::new(
            Tag::Changes,
            "recordAppliedFiles",
            "Record the files of quorate apply that equal their configs",
        )
        .details(
            "Changes no config, so no policy applies. Skips and counts the configs that the caller \
             may not read and write, or that do not have the expected version.",
        )
        .body::<AppliedUpdates>()
        .response(200, "The number of records with each outcome")
    }
}
