//! Lists configs with filtering, sorting and pagination.
//!
//! - [`masked`], [`history`], [`search`]: versions, changes and content.
//! - [`batch_read`]: several configs in one request.
//! - [`applied`]: the records of `quorate apply`.
//! - [`listeners`]: the clients that listen to a config.
//! - [`gray`], [`gray_changes`]: gray releases.
//! - [`validate`], [`merge`], [`promotion`]: checks and plans that precede a publish.

pub(crate) mod applied;
pub(crate) mod batch_read;
pub(crate) mod gray;
pub(crate) mod gray_changes;
pub(crate) mod history;
pub(crate) mod listeners;
pub(crate) mod masked;
pub(crate) mod merge;
pub(crate) mod promotion;
pub(crate) mod replacement;
pub(crate) mod search;
pub(crate) mod validate;

use std::sync::Arc;

use quorate_core::key::NamespaceId;

use crate::api::http::native::pipeline::parameters::{
    QueryParameters, ROW_LIMITS, SEPARATOR, decode_cursor, encode_cursor, invalid_cursor,
};
use crate::api::http::native::pipeline::reply::{Json, NativeResult, bad_request};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::response::EarlyResponse;
use crate::api::native_types::config::{ConfigList, ConfigSummary, UnusedBasis, UnusedEvidence};
use crate::audit::AuditEvent;
use crate::auth::Action;
use crate::codec::time::duration_ms;
use crate::domain::clients::usage::readers::{self, UnusedListing};
use crate::domain::clients::usage::unused::UnusedFilter;
use crate::domain::config::list::{
    self, CatalogCursor, CatalogFilter, CatalogRow, Sort, SortValue,
};
use crate::domain::config::search::{ConfigFilter, NamespaceScope, TextMatcher, config_id};

/// Lists configs.
pub(crate) async fn list(request: NativeRequest) -> NativeResult<Json<ConfigList>> {
    let state = request.snapshot();
    let caller = request.caller().clone();
    let parameters = &request.parameters()?;
    let mut query = read(parameters)?;
    let is_first_page = query.after.is_none();
    let unused = unused_filter(&request, parameters, &query).await?;
    query.unused.clone_from(&unused);
    let page = request
        .scan(move |_, cancellation| list::list_page(&state, &caller, &query, cancellation))
        .await?;
    let configs = page.rows.into_iter().map(|row| render(row, unused.as_deref())).collect();
    let next = page.next.as_ref().map(encode_list_cursor);
    let namespace = parameters.namespace()?;
    let namespace = namespace.as_ref().map(NamespaceId::as_str);
    let group = parameters.text("group")?;
    if parameters.choice("export", [("false", false), ("true", true)])? && is_first_page {
        let name = parameters.text("name")?.map(|name| format!("name={name}"));
        let group = group.as_deref().unwrap_or("*");
        request.audit(AuditEvent {
            action: "config export".to_owned(),
            resource: format!("{}:{group}:config/*", namespace.unwrap_or("*")),
            details: name.unwrap_or_default(),
            ..AuditEvent::default()
        });
    }
    let unused = unused.map(|it| UnusedBasis {
        is_conclusive: it.is_conclusive(),
        is_partial: !request.caller().reads_every_config(Action::Read, namespace, group.as_deref()),
        observation: it.observation.clone(),
    });
    request.reply(&ConfigList { total: page.total, configs, next, unused })
}

async fn unused_filter(
    request: &NativeRequest,
    parameters: &QueryParameters<'_>,
    query: &CatalogFilter,
) -> NativeResult<Option<Arc<UnusedFilter>>> {
    let Some(period) = parameters.text("unused")? else { return Ok(None) };
    let period_ms = duration_ms(&period).filter(|ms| *ms > 0);
    let period_ms =
        period_ms.ok_or_else(|| bad_request("unused must be a period such as 30d or 12h"))?;
    let namespace = parameters.namespace()?;
    let app = &request.app;
    let list = UnusedListing {
        viewer: request.caller(),
        namespace: namespace.as_ref(),
        period_ms,
        is_first_page: query.after.is_none(),
    };
    Ok(Some(readers::unused(&app.node, &app.usage, list).await))
}

fn read(parameters: &QueryParameters<'_>) -> NativeResult<CatalogFilter> {
    let like = |name| {
        Ok::<_, EarlyResponse>(TextMatcher::like(&parameters.text(name)?.unwrap_or_default()))
    };
    let within = parameters.namespace()?;
    let keys = parameters.configs_in(within.as_ref())?;
    let filter = ConfigFilter {
        scope: within.map_or(NamespaceScope::Matching(TextMatcher::Any), NamespaceScope::One),
        data_id: like("dataId")?,
        group: like("group")?,
        app: like("app")?,
        content: TextMatcher::Any,
        tags: parameters.list("tags")?.iter().map(|tag| TextMatcher::like(tag)).collect(),
        types: parameters.list("type")?,
    };
    let choices =
        [("name", Sort::Name), ("id", Sort::DataId), ("time", Sort::Time), ("user", Sort::User)];
    let sort = parameters.choice("sort", choices)?;
    let orders = [("asc", false), ("desc", true)];
    let is_descending = match sort {
        // When sorting by time, the default order is descending (newest first).
        Sort::Time => parameters.choice("order", [("desc", true), ("asc", false)])?,
        Sort::Name | Sort::DataId | Sort::User => parameters.choice("order", orders)?,
    };
    let after = parameters.text("after")?;
    let after =
        after.map(|text| decode_list_cursor(&text, sort).ok_or_else(invalid_cursor)).transpose()?;
    Ok(CatalogFilter {
        filter,
        name: parameters.name_filter()?,
        kinds: parameters.kinds()?,
        keys,
        unused: None,
        sort,
        is_descending,
        after,
        skip: parameters.skip()?,
        limit: parameters.number("limit", ROW_LIMITS.0, ROW_LIMITS.1)?,
    })
}

/// Encodes the pagination cursor that a response returns in `next`. The sort value comes last,
/// because an author's name may contain the separator.
fn encode_list_cursor(cursor: &CatalogCursor) -> String {
    let key = encode_cursor(&cursor.key);
    match &cursor.value {
        SortValue::None => key,
        SortValue::Time(time) => format!("{key}{SEPARATOR}{time}"),
        SortValue::Text(text) => format!("{key}{SEPARATOR}{text}"),
    }
}

fn decode_list_cursor(text: &str, sort: Sort) -> Option<CatalogCursor> {
    if sort == Sort::Name {
        return Some(CatalogCursor { value: SortValue::None, key: decode_cursor(text)? });
    }
    let (before, _) = text.match_indices(SEPARATOR).nth(2)?;
    let key = text.get(..before)?;
    let value = text.get(before + SEPARATOR.len_utf8()..)?;
    let value = match sort {
        Sort::Name => SortValue::None,
        Sort::Time => SortValue::Time(value.parse().ok()?),
        Sort::DataId | Sort::User => SortValue::Text(value.to_owned()),
    };
    Some(CatalogCursor { value, key: decode_cursor(key)? })
}

fn render(row: CatalogRow, unused: Option<&UnusedFilter>) -> ConfigSummary {
    let CatalogRow {
        key,
        kind,
        content_type,
        digest,
        revision,
        modified,
        detail,
        has_gray,
        may_write,
    } = row;
    ConfigSummary {
        name: (&key).into(),
        kind: kind.as_str().to_owned(),
        r#type: content_type.as_str().to_owned(),
        md5: digest.map(|digest| digest.md5.to_string()),
        bytes: digest.map(|digest| digest.bytes),
        revision: revision.0,
        number: config_id(&key).to_string(),
        time: modified.0,
        user: detail.source.user,
        address: detail.source.ip,
        app: detail.app,
        tags: detail.tags,
        description: detail.description,
        has_gray,
        may_write,
        unused: unused.map(|it| UnusedEvidence {
            last_used: it.last_used(&key),
            observed_since: it.observation.observed_since,
            is_conclusive: it.is_conclusive(),
        }),
    }
}

#[cfg(test)]
pub(crate) mod docs {
    use crate::api::http::native::openapi::prelude::*;

    pub(crate) fn list() -> OperationSpec {
        OperationSpec::new(Tag::Configs, "listConfigs", "List configs")
            .params(Param::config_filters())
            .param(Param::text("app", "Application name pattern; * matches any characters"))
            .param(Param::config_kinds())
            .param(Param::text(
                "tags",
                "Comma-separated tag patterns. A config must match at least one.",
            ))
            .param(Param::text("type", "Comma-separated config types"))
            .param(Param::text(
                "unused",
                "Lists only configs without a client read or listener in this period, such as \
                 30d. The pages after the first can use records that are up to 10 seconds old.",
            ))
            .param(
                Param::choice(
                    "sort",
                    &["name", "id", "time", "user"],
                    "Sort key: name (namespace, group, data ID), id (data ID only), time (last \
                     change) or user (last author)",
                )
                .default("name"),
            )
            .param(Param::choice(
                "order",
                &["asc", "desc"],
                "Sort order. The default is desc when sorting by time, and asc otherwise.",
            ))
            .param(Param::flag(
                "export",
                "If true, the audit log records that the caller exports the listed configs",
            ))
            .params(Param::page())
            .param(Param::config_names())
            .response(200, "One page of configs")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursors_round_trip() {
        for (sort, text) in [
            (Sort::Name, "public~G~a.yaml"),
            (Sort::DataId, "public~G~a.yaml~a.yaml"),
            (Sort::Time, "public~G~a.yaml~1798020000000"),
            (Sort::User, "public~G~a.yaml~"),
            (Sort::User, "public~G~a.yaml~a ~ b"),
        ] {
            let cursor = decode_list_cursor(text, sort).expect(text);
            assert_eq!(encode_list_cursor(&cursor), text);
        }
        for (sort, text) in [
            (Sort::Name, "public~G"),
            (Sort::Name, "public~G~a~1"),
            (Sort::Time, "public~G~a"),
            (Sort::Time, "public~G~a~x"),
            (Sort::User, "~G~a~x"),
        ] {
            assert!(decode_list_cursor(text, sort).is_none(), "{text}");
        }
    }
}
