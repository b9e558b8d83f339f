//! Lists gray releases, and reads the content of one.

use hyper::StatusCode;
use quorate_core::model::gray::GrayRule;

use super::history::to_location;
use crate::api::http::native::pipeline::reply::{Json, NativeResult, bad_request, error_response};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::native_types::config::{GrayBase, GrayPage, GrayRow, GrayWithContent};
use crate::auth::Caller;
use crate::domain::config::gray_base::{self, FormalAtStart};
use crate::domain::config::gray_list::{self, ActiveGray, GrayFilter};
use crate::domain::config::masking::ContentDigest;
use crate::domain::config::search::TextMatcher;
use crate::domain::operation::paging::ListSlice;

/// Default number of releases per response.
const DEFAULT_LIMIT: usize = 50;
/// Maximum number of gray releases per response. It is low because the address list of each can
/// take 64 KiB.
const MAX_LIMIT: usize = 200;

/// Lists gray releases.
pub(crate) async fn list(request: NativeRequest) -> NativeResult<Json<GrayPage>> {
    let state = request.snapshot();
    let caller = request.caller().clone();
    let parameters = &request.parameters()?;
    let filter = GrayFilter {
        namespace: parameters.namespace()?,
        group: TextMatcher::like(&parameters.text("group")?.unwrap_or_default()),
        data_id: TextMatcher::like(&parameters.text("dataId")?.unwrap_or_default()),
        name: parameters.name_filter()?,
        skip: parameters.position()?,
        limit: parameters.number("limit", DEFAULT_LIMIT, MAX_LIMIT)?,
    };
    let ListSlice { total, items, next } = request
        .scan(move |_, cancellation| {
            gray_list::list(&state, &caller, &filter, cancellation).map(|it| row(&caller, &it))
        })
        .await?;
    request.reply(&GrayPage { total, releases: items, next: next.map(|next| next.to_string()) })
}

/// Returns one gray release with its content.
pub(crate) async fn get(request: NativeRequest) -> NativeResult<Json<GrayWithContent>> {
    let state = request.snapshot();
    let caller = request.caller();
    let parameters = &request.parameters()?;
    let key = caller.authorize(parameters.key()?)?;
    let name = parameters.text("name")?;
    let name = name.ok_or_else(|| bad_request("the name parameter is required"))?;
    let gray = gray_list::get(&state, &key, &name).ok_or_else(|| {
        let text = format!("config {} has no active gray release named {name:?}", *key);
        error_response(StatusCode::NOT_FOUND, &text)
    })?;
    let mut found = GrayWithContent {
        release: row(caller, &gray),
        content: String::from_utf8_lossy(&gray.release.content).into_owned(),
        encrypted_data_key: gray.release.encrypted_data_key.to_string(),
        base: None,
    };
    if parameters.choice("withBase", [("false", false), ("true", true)])? {
        let FormalAtStart { version, overwritten } =
            request.scan(move |_, _| gray_base::compare(&state, &gray)).await?;
        let overwritten_revision = overwritten.map(|it| it.0);
        found.base = Some(GrayBase { version: to_location(&version), overwritten_revision });
    }
    request.reply(&found)
}

fn row(caller: &Caller, ActiveGray { key, release }: &ActiveGray) -> GrayRow {
    let (addresses, tag) = match &release.rule {
        GrayRule::Beta(addresses) => {
            let addresses = addresses.split(',').filter(|address| !address.is_empty());
            (Some(addresses.map(str::to_owned).collect()), None)
        }
        GrayRule::Tag(tag) => (None, Some(tag.to_string())),
        GrayRule::Labels(_) | GrayRule::Rollout(_) => (None, None),
    };
    let digest = ContentDigest { md5: release.md5, bytes: release.content.len() };
    let digest = digest.if_readable(caller, key);
    GrayRow {
        config: key.into(),
        name: release.name.to_string(),
        addresses,
        tag,
        labels: matches!(release.rule, GrayRule::Labels(_))
            .then(|| release.rule.expression().to_owned()),
        md5: digest.map(|digest| digest.md5.to_string()),
        bytes: digest.map(|digest| digest.bytes),
        revision: release.modify_revision.0,
        time: release.modified.0,
        user: release.source.user.clone(),
        address: release.source.ip.clone(),
        may_write: caller.can_write(key),
    }
}

#[cfg(test)]
pub(crate) mod docs {
    use super::*;
    use crate::api::http::native::openapi::prelude::*;

    pub(crate) fn list() -> OperationSpec {
        OperationSpec::new(Tag::Gray, "listGrayReleases", "List active gray releases")
            .params(Param::config_filters())
            .param(Param::bounded(
                "limit",
                (DEFAULT_LIMIT, MAX_LIMIT),
                "Maximum number of releases to return",
            ))
            .param(Param::skip())
            .param(Param::after())
            .response(200, "One page of gray releases")
    }

    pub(crate) fn get() -> OperationSpec {
        OperationSpec::new(
            Tag::Gray,
            "getGrayRelease",
            "Get an active gray release with its content",
        )
        .params(Param::config_key())
        .param(Param::gray_name())
        .param(Param::flag("withBase", "Also locate the formal version at the release's start"))
        .response(200, "The gray release")
        .response(404, "The config has no gray release with this name")
    }
}
