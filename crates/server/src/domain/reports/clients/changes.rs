//! Finds the configs in use whose last change was a deletion, or has a syntax error.

use std::collections::{HashMap, HashSet};
use std::sync::LazyLock;

use parking_lot::Mutex;
use quorate_core::content::Md5;
use quorate_raft::node::Node;

use crate::document::format::DocumentFormat;
use crate::domain::clients::finding::ClientFinding;
use crate::domain::clients::item::{ItemName, ItemRelation};
use crate::domain::clients::model::report::{ItemUse, NodeClients};
use crate::domain::config::history;
use crate::domain::config::validation::{inspect, is_over_limit};
use crate::platform::recent_map::RecentMap;
use crate::platform::work_queue::{WORK_QUEUE, WorkClass};

/// Maximum number of configs that one query parses. Later queries parse the others.
const MAX_PARSED: usize = 100;

/// Whether content has a syntax error, by its MD5 and format.
type SyntaxVerdicts = RecentMap<(Md5, &'static str), bool, 20_000>;
static VERDICTS: LazyLock<Mutex<SyntaxVerdicts>> = LazyLock::new(Mutex::default);

#[derive(Debug, Default)]
pub(super) struct HarmfulChanges {
    pub(super) deleted: HashMap<ItemName, ClientFinding>,
    unparsable: HashMap<ItemName, Md5>,
}

/// Returns whether a listener has replaced its content. One that started on it can evidently use it.
fn is_update(used: &ItemUse) -> bool {
    used.relation == ItemRelation::Listens && used.held.is_update
}

impl HarmfulChanges {
    pub(super) async fn find_syntax_errors(&mut self, node: &Node, reports: &[NodeClients]) {
        let mut updated = HashSet::new();
        let mut parsed = 0;
        for report in reports {
            let uses = report.item_lists.iter().flatten().filter(|it| is_update(it));
            updated.extend(uses.filter_map(|it| Some(&report.items.get(it.item)?.name)));
        }
        for name in updated {
            // A client encrypts the content of a `cipher-` config.
            let key = name.config_key().filter(|it| !it.data_id().starts_with("cipher-"));
            let Some(entry) = key.and_then(|key| node.store().config(&key).0) else { continue };
            let Some(format) = DocumentFormat::of(&name.name, entry.content_type()) else {
                continue;
            };
            let id = (entry.md5(), format.content_type().as_str());
            if parsed < MAX_PARSED && VERDICTS.lock().get(&id).is_none() {
                parsed += 1;
                let content = entry.content();
                let check = move |memory| inspect(Some(format), &content, memory);
                let job = WORK_QUEUE.run_growing(
                    WorkClass::Query,
                    entry.content_bytes(),
                    check,
                    is_over_limit,
                );
                let Ok(found) = job.await else { return };
                VERDICTS.lock().update(id, |_| found.is_err() && !is_over_limit(&found));
            }
            if VERDICTS.lock().get(&id) == Some(&true) {
                self.unparsable.insert(name.clone(), entry.md5());
            }
        }
    }

    /// Blocking, because it reads the authors from the history.
    pub(super) fn find_deletions(&mut self, node: &Node, reports: &[NodeClients]) {
        let state = node.store().snapshot();
        let names: HashSet<_> =
            reports.iter().flat_map(|it| &it.items).map(|it| &it.name).collect();
        self.deleted.extend(names.into_iter().filter_map(|name| {
            let key = name.config_key().filter(|key| state.config(key).is_none())?;
            let entry = state.config_history(&key).find(|it| it.gray_name().is_none())?;
            let user = history::read(entry).map(|it| it.source.user.clone()).unwrap_or_default();
            Some((
                name.clone(),
                ClientFinding::Deleted { item: name.clone(), user, revision: entry.revision.0 },
            ))
        }));
    }

    pub(super) fn syntax_error(&self, name: &ItemName, used: &ItemUse) -> Option<ClientFinding> {
        let is_held = is_update(used) && used.held.md5 == Some(self.unparsable.get(name)?.0);
        is_held
            .then(|| ClientFinding::Unparsable { item: name.clone(), revision: used.held.revision })
    }
}
