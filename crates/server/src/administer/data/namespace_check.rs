//! Warns when a command uses a namespace that has not been created.
//!
//! As in Nacos, the server accepts any namespace ID, so a typo or a display name would go unnoticed.
//! The shared request helpers [`note`] the namespace of each write and of each read that finds
//! nothing. Outside a [`scope`], as in `quorate migrate`, nothing is recorded or checked.

use std::cell::RefCell;
use std::collections::BTreeSet;

use serde::Deserialize;

use super::{Desk, PUBLIC};
use crate::administer::show::complain;
use crate::parameters;
use crate::text::pairs::{Form, Pairs, encoded};

#[derive(Default)]
struct Noted {
    seen: BTreeSet<String>,
    unchecked: Vec<String>,
}

tokio::task_local! {
    static NOTED: RefCell<Noted>;
}

#[derive(Deserialize)]
struct Envelope<T> {
    data: T,
}

#[derive(Deserialize)]
struct Namespace {
    #[serde(rename = "namespace")]
    id: String,
    #[serde(rename = "namespaceShowName")]
    display_name: String,
}

/// Runs `command`, then warns about the namespaces that it noted.
pub(super) async fn scope<T>(desk: &Desk, command: impl Future<Output = T>) -> T {
    let checked = async {
        // Display names often contain spaces or Chinese characters, which most routes reject outright.
        desk.namespace.iter().filter(|id| !is_valid(id)).for_each(|id| note(id));
        let result = command.await;
        warn(desk).await;
        result
    };
    NOTED.scope(RefCell::default(), checked).await
}

/// Records a namespace to check. Each namespace is checked once per command.
pub(super) fn note(id: &str) {
    let record = |noted: &RefCell<Noted>| {
        let mut noted = noted.borrow_mut();
        if id != PUBLIC && !id.trim().is_empty() && noted.seen.insert(id.to_owned()) {
            noted.unchecked.push(id.to_owned());
        }
    };
    NOTED.try_with(record).unwrap_or_default();
}

/// Records the namespace in the `namespace` parameter of a request path, if there is one.
pub(super) fn note_query(path: &str) {
    let query = path.split_once('?').map_or("", |(_, query)| query);
    if let Ok(pairs) = Pairs::parse(query, Form::None)
        && let Ok(Some(id)) = pairs.first("namespace")
    {
        note(&id);
    }
}

fn is_valid(id: &str) -> bool {
    parameters::NAMESPACE.check(id).is_ok()
}

/// Checks the namespaces noted so far. Commands that wait for the user or for events call this early.
pub(super) async fn warn(desk: &Desk) {
    let unchecked = NOTED.try_with(|noted| std::mem::take(&mut noted.borrow_mut().unchecked));
    for id in unchecked.unwrap_or_default() {
        let (problem, create) = if is_valid(&id) {
            let path =
                format!("/v3/console/core/namespace/exist?customNamespaceId={}", encoded(&id));
            // The warning is advisory: a failed or denied check must not affect the command.
            let Ok(Envelope { data: false }) = desk.fetch::<Envelope<bool>>(&path).await else {
                continue;
            };
            let create = format!(", or run `quorate namespace create {id}`");
            ("has not been created or is not visible to you", create)
        } else {
            ("is not a valid namespace ID", String::new())
        };
        let advice = suggestion(desk, &id).await;
        let advice = advice
            .unwrap_or_else(|| format!("Check the ID with `quorate namespace list`{create}."));
        complain(&format!("warning: namespace {id:?} {problem}. {advice}"));
    }
}

/// Names the ID that the user probably meant, if `id` is a display name or differs only in case.
pub(super) async fn suggestion(desk: &Desk, id: &str) -> Option<String> {
    let all: Envelope<Vec<Namespace>> = desk.fetch("/v3/console/core/namespace/list").await.ok()?;
    let wanted = id.to_lowercase();
    let named = all.data.iter().filter(|it| it.display_name.to_lowercase() == wanted);
    let named: Vec<_> = named.map(|it| format!("{:?}", it.id)).collect();
    match all.data.iter().find(|it| it.id.to_lowercase() == wanted) {
        Some(namespace) => Some(format!("IDs are case-sensitive: use the ID {:?}.", namespace.id)),
        None if named.is_empty() => None,
        None => Some(format!("{id:?} is a display name: use the ID {}.", named.join(" or "))),
    }
}
