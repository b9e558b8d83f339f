//! The event long poll. A waiting request keeps only its caller and cursor in memory, and counts as
//! a long poll without keys.

use std::pin::pin;
use std::time::Duration;

use hyper::StatusCode;
use hyper::http::request::Parts;
use quorate_core::key::GroupKey;
use quorate_core::kind::gray::Labels;
use quorate_core::naming::registry::set::SetId;
use quorate_core::poll::PollRefused;
use quorate_core::time::Revision;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::super::response::{PLAIN_JSON, Refused, Response, json as answer_json, stamp};
use super::{SEPARATOR, ViewParameters, no_place, refused, row};
use crate::access::Caller;
use crate::app::App;
use crate::operations::news::{LOOK_EVERY, NewsCursor, StaleList, UnheardNews};

/// Default and maximum wait, in milliseconds.
const HELD_MS: (usize, usize) = (30_000, 60_000);

/// Handles an event poll. The request is parsed here, so that the returned future does not keep its
/// headers.
pub(crate) fn answer(
    app: App,
    caller: Caller,
    head: &Parts,
) -> impl Future<Output = Response> + Send + use<> {
    let asked = read(head);
    async move {
        let told = match asked {
            Ok((None, _)) => Ok(UnheardNews::nothing(app.naming.news.heard())),
            Ok((Some(heard), hold)) => wait(&app, &caller, heard, hold).await,
            Err(refused) => Err(refused),
        };
        let mut response = match told {
            Ok(told) => answer_json(StatusCode::OK, &PLAIN_JSON, &shown(&told)),
            Err(refused) => *refused,
        };
        stamp(response.headers_mut(), app.node.store().revision());
        response
    }
}

fn read(head: &Parts) -> Result<(Option<NewsCursor>, Duration), Refused> {
    let parameters = ViewParameters::read(head)?;
    let ms = parameters.number("timeoutMs", HELD_MS.0, HELD_MS.1)?;
    let after = parameters.text("after")?;
    let heard = after.map(|text| heard_of(&text).ok_or_else(no_place)).transpose()?;
    Ok((heard, Duration::from_millis(ms as u64)))
}

async fn wait(
    app: &App,
    caller: &Caller,
    mut heard: NewsCursor,
    hold: Duration,
) -> Result<UnheardNews, Refused> {
    let deadline = Instant::now() + hold;
    let poll = match app.node.polls().open(Vec::new(), Labels::default()) {
        Ok(poll) => poll,
        Err(PollRefused::Closed) => return Ok(UnheardNews::nothing(heard)),
        Err(full @ (PollRefused::Polls { .. } | PollRefused::Keys { .. })) => {
            return Err(refused(StatusCode::SERVICE_UNAVAILABLE, &full.to_string()));
        }
    };
    let mut end = pin!(poll.wait(deadline));
    let news = &app.naming.news;
    let mut newest = news.subscribe();
    // Limits the response rate for clients that poll again immediately.
    sleep(LOOK_EVERY).await;
    loop {
        newest.mark_unchanged();
        let Some(caller) = app.access.current(caller) else {
            let mut told = UnheardNews::nothing(heard);
            told.again.insert(StaleList::Access);
            return Ok(told);
        };
        let told = news.since(heard, &caller);
        if !told.is_empty() {
            return Ok(told);
        }
        // Advance past the events that the caller may not see.
        heard = told.heard;
        tokio::select! {
            _ = &mut end => return Ok(told),
            changed = newest.changed() => if changed.is_err() { return Ok(told) },
        }
    }
}

/// Encodes a cursor for `next`.
fn written(heard: &NewsCursor) -> String {
    let NewsCursor { cluster, revision: Revision(revision), number, by: SetId { node, epoch } } =
        heard;
    let parts = [revision, number, node, epoch, cluster];
    parts.map(|part| format!("{part:x}")).join(&SEPARATOR.to_string())
}

fn heard_of(text: &str) -> Option<NewsCursor> {
    let parts = text.split(SEPARATOR).map(|part| u64::from_str_radix(part, 16).ok());
    let parts: Vec<u64> = parts.collect::<Option<_>>()?;
    let (revision, number, node, epoch, cluster) = match parts[..] {
        [revision, number, node, epoch, cluster] => (revision, number, node, epoch, cluster),
        // Cursors from older releases have no cluster ID, so the client has to reload everything.
        [revision, number, node, epoch] => (revision, number, node, epoch, 0),
        _ => return None,
    };
    Some(NewsCursor { cluster, revision: Revision(revision), number, by: SetId { node, epoch } })
}

fn shown(told: &UnheardNews) -> Value {
    let UnheardNews { heard, configs, services, again } = told;
    let config =
        |(key, revision): (&GroupKey, &Revision)| row(key, json!({"revision": revision.0}));
    let service = services
        .iter()
        .map(|key| json!({"namespace": key.namespace(), "group": key.group(), "name": key.name()}));
    let list = |list: &StaleList| match list {
        StaleList::Configs => "configs",
        StaleList::Services => "services",
        StaleList::Namespaces => "namespaces",
        StaleList::Members => "members",
        StaleList::Access => "access",
    };
    json!({
        "next": written(heard),
        "configs": configs.iter().map(config).collect::<Vec<_>>(),
        "services": service.collect::<Vec<_>>(),
        "again": again.iter().map(list).collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_heard_is_read_as_it_is_written() {
        let by = SetId { node: u64::MAX, epoch: 3 };
        let heard = NewsCursor { cluster: 99, revision: Revision(4711), number: 17, by };
        assert_eq!(heard_of(&written(&heard)), Some(heard));
        assert_eq!(heard_of("1~2~3~4").map(|heard| heard.cluster), Some(0));
        for text in ["", "1~2~3", "1~2~3~4~5~6", "1~2~3~x", "~~~"] {
            assert_eq!(heard_of(text), None, "{text}");
        }
    }
}
