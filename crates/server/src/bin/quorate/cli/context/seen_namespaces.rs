//! Records the namespaces that a command uses, so that [`super::namespace_check`] can check them.

use std::cell::RefCell;
use std::collections::BTreeSet;

use quorate::codec::form::{Form, FormParams};

use crate::client::resource_name::DEFAULT_NAMESPACE;

#[derive(Default)]
pub(in crate::cli) struct SeenNamespaces {
    seen: BTreeSet<String>,
    pub(in crate::cli) unchecked: Vec<String>,
}

tokio::task_local! {
    pub(in crate::cli) static SEEN_NAMESPACES: RefCell<SeenNamespaces>;
}

/// Records a namespace to check. Each namespace is checked once per command.
pub(in crate::cli) fn note(id: &str) {
    let record = |noted: &RefCell<SeenNamespaces>| {
        let mut noted = noted.borrow_mut();
        if id != DEFAULT_NAMESPACE && !id.trim().is_empty() && noted.seen.insert(id.to_owned()) {
            noted.unchecked.push(id.to_owned());
        }
    };
    SEEN_NAMESPACES.try_with(record).unwrap_or_default();
}

/// Excludes a namespace from the check, because the command has already reported it.
pub(in crate::cli) fn dismiss(id: &str) {
    let remove = |noted: &RefCell<SeenNamespaces>| {
        let mut noted = noted.borrow_mut();
        noted.seen.insert(id.to_owned());
        noted.unchecked.retain(|other| other != id);
    };
    SEEN_NAMESPACES.try_with(remove).unwrap_or_default();
}

/// Records the namespace in the `namespace` parameter of a request path, if there is one.
pub(in crate::cli) fn note_query(path: &str) {
    let query = path.split_once('?').map_or("", |(_, query)| query);
    if let Ok(pairs) = FormParams::parse(query, Form::None)
        && let Ok(Some(id)) = pairs.first("namespace")
    {
        note(&id);
    }
}
