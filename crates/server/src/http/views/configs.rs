//! Lists configs with filtering, sorting and pagination.

use serde_json::{Value as Json, json};

use super::super::response::Refused;
use super::{SEPARATOR, ViewParameters, key_at, no_place, place_of, row, walk};
use crate::access::Caller;
use crate::app::App;
use crate::operations::catalog::{self, CatalogCursor, CatalogFilter, CatalogRow, Sort, Value};
use crate::operations::search::{Filter, TextMatcher, Within, id_of};

/// Default and maximum number of rows per response.
pub(super) const ROWS: (usize, usize) = (100, 1000);

pub(super) async fn answer(
    app: &App,
    caller: Caller,
    parameters: &ViewParameters<'_>,
) -> Result<Json, Refused> {
    let wanted = read(parameters)?;
    let step =
        walk(app, move |app, is_waited| catalog::step(&app.node, &caller, &wanted, is_waited))
            .await?;
    let rows: Vec<Json> = step.rows.iter().map(shown).collect();
    Ok(json!({"total": step.total, "configs": rows, "next": step.next.as_ref().map(written)}))
}

fn read(parameters: &ViewParameters<'_>) -> Result<CatalogFilter, Refused> {
    let like =
        |name| Ok::<_, Refused>(TextMatcher::like(&parameters.text(name)?.unwrap_or_default()));
    let within = parameters.namespace()?;
    let filter = Filter {
        within: within.map_or(Within::Matching(TextMatcher::Any), Within::One),
        data_id: like("dataId")?,
        group: like("group")?,
        app: like("app")?,
        content: TextMatcher::Any,
        tags: parameters.list("tags")?.iter().map(|tag| TextMatcher::like(tag)).collect(),
        types: parameters.list("type")?,
    };
    let words =
        [("name", Sort::Name), ("id", Sort::DataId), ("time", Sort::Time), ("user", Sort::User)];
    let sort = parameters.choice("sort", words)?;
    let orders = [("asc", false), ("desc", true)];
    let is_descending = match sort {
        // The default is newest first.
        Sort::Time => parameters.choice("order", [("desc", true), ("asc", false)])?,
        Sort::Name | Sort::DataId | Sort::User => parameters.choice("order", orders)?,
    };
    let after = parameters.text("after")?;
    let after = after.map(|text| place_at(&text, sort).ok_or_else(no_place)).transpose()?;
    Ok(CatalogFilter {
        filter,
        name: parameters.text("name")?.unwrap_or_default().to_lowercase(),
        sort,
        is_descending,
        after,
        skip: parameters.skip()?,
        most: parameters.number("limit", ROWS.0, ROWS.1)?,
    })
}

/// Encodes a cursor for `next`. The sort value comes last, because an author's name may contain the
/// separator.
fn written(place: &CatalogCursor) -> String {
    let key = place_of(&place.key);
    match &place.value {
        Value::None => key,
        Value::Time(time) => format!("{key}{SEPARATOR}{time}"),
        Value::Text(text) => format!("{key}{SEPARATOR}{text}"),
    }
}

fn place_at(text: &str, sort: Sort) -> Option<CatalogCursor> {
    if sort == Sort::Name {
        return Some(CatalogCursor { value: Value::None, key: key_at(text)? });
    }
    let (before, _) = text.match_indices(SEPARATOR).nth(2)?;
    let (key, value) = (text.get(..before)?, text.get(before + SEPARATOR.len_utf8()..)?);
    let value = match sort {
        Sort::Name => Value::None,
        Sort::Time => Value::Time(value.parse().ok()?),
        Sort::DataId | Sort::User => Value::Text(value.to_owned()),
    };
    Some(CatalogCursor { value, key: key_at(key)? })
}

fn shown(of: &CatalogRow) -> Json {
    let CatalogRow { key, datum, has_gray, may_write } = of;
    let detail = datum.detail();
    row(
        key,
        json!({
            "type": datum.content_type().as_str(),
            "md5": datum.md5().to_string(),
            "bytes": datum.content_bytes(),
            "revision": datum.modify_revision().0,
            "number": id_of(key).to_string(),
            "time": datum.modified().0,
            "user": detail.writer.user,
            "address": detail.writer.ip,
            "app": detail.app,
            "tags": detail.tags,
            "description": detail.description,
            "hasGray": has_gray,
            "mayWrite": may_write,
        }),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_are_read_as_they_are_written() {
        for (sort, text) in [
            (Sort::Name, "public~G~a.yaml"),
            (Sort::DataId, "public~G~a.yaml~a.yaml"),
            (Sort::Time, "public~G~a.yaml~1798020000000"),
            (Sort::User, "public~G~a.yaml~"),
            (Sort::User, "public~G~a.yaml~a ~ b"),
        ] {
            let place = place_at(text, sort).expect(text);
            assert_eq!(written(&place), text);
        }
        for (sort, text) in [
            (Sort::Name, "public~G"),
            (Sort::Name, "public~G~a~1"),
            (Sort::Time, "public~G~a"),
            (Sort::Time, "public~G~a~x"),
            (Sort::User, "~G~a~x"),
        ] {
            assert!(place_at(text, sort).is_none(), "{text}");
        }
    }
}
