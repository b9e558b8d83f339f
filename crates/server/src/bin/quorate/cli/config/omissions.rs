//! Tells the user what a command left out.

use std::collections::BTreeMap;

use anyhow::Result;
use quorate::api::native_types::config::{GrayPage, GrayRow};
use quorate::codec::form::encoded;
use quorate::domain::config::omissions::Omission;

use crate::cli::context::CommandContext;
use crate::cli::safe_changes::open_rollouts::OpenRollouts;
use crate::client::resource_name::ResourceName;
use crate::terminal::output::{pluralize, print_error};

/// Maximum number of warnings for one reason and group.
const MAX_SIMILAR: usize = 20;

/// Prints omissions as warnings.
pub(in crate::cli) fn warn(omissions: &[Omission]) {
    let mut similar = BTreeMap::<_, Vec<_>>::new();
    for omission in omissions {
        similar.entry((omission.reason, &omission.group)).or_default().push(&omission.message);
    }
    for messages in similar.values() {
        for message in messages.iter().take(MAX_SIMILAR) {
            print_error(&format!("warning: {message}"));
        }
        if messages.len() > MAX_SIMILAR {
            print_error(&format!("warning: and {} more like these", messages.len() - MAX_SIMILAR));
        }
    }
}

/// Prints the note for a result that the user's permissions may have made partial.
pub(in crate::cli) fn note_unreadable(effect: &str) {
    print_error(&format!("note: configurations that you cannot read {effect}"));
}

/// Returns the line that counts the configurations that were left to Dubbo, if there are any.
pub(super) fn dubbo_line(count: usize) -> String {
    match count {
        0 => String::new(),
        _ => format!("! kept {} that Dubbo publishes\n", pluralize(count, "configuration")),
    }
}

impl CommandContext {
    /// Returns the active gray releases that the user may list, in one namespace or in all.
    pub(in crate::cli) async fn active_grays(
        &self,
        namespace: Option<&str>,
    ) -> Result<Vec<GrayRow>> {
        let filter = namespace.map(|id| format!("&namespace={}", encoded(id))).unwrap_or_default();
        let mut rows = Vec::new();
        let mut after = String::new();
        loop {
            let path = format!("/quorate/v1/gray?limit=200{filter}{after}");
            let page: GrayPage = self.server.get_json(&path).await?;
            rows.extend(page.releases);
            let Some(next) = page.next else { return Ok(rows) };
            after = format!("&after={}", encoded(&next));
        }
    }

    /// Returns the gray releases of the selected configurations, with a command's effect on them.
    /// If all of those configurations are in one `namespace`, only that one is read.
    pub(in crate::cli) async fn gray_omissions(
        &self,
        effect: &str,
        namespace: Option<&str>,
        is_selected: impl Fn(&ResourceName) -> bool,
    ) -> Result<Vec<Omission>> {
        let omission = |row: &GrayRow| {
            let name = ResourceName::from(&row.config);
            is_selected(&name).then(|| Omission::gray(name.parts(), &row.name, effect))
        };
        Ok(self.active_grays(namespace).await?.iter().filter_map(omission).collect())
    }

    /// Like [`Self::gray_omissions`], but also returns the changes of open rollouts.
    pub(in crate::cli) async fn staged_omissions(
        &self,
        effect: &str,
        namespace: Option<&str>,
        is_selected: impl Fn(&ResourceName) -> bool,
    ) -> Result<Vec<Omission>> {
        let mut all = self.gray_omissions(effect, namespace, &is_selected).await?;
        let open = OpenRollouts::load_local(self).await?;
        all.extend(open.within(|name, _| is_selected(name)).omissions(effect));
        Ok(all)
    }

    /// Returns whether a configuration is in the selected namespace, and in `group`.
    pub(in crate::cli) fn is_in_scope(&self, name: &ResourceName, group: Option<&str>) -> bool {
        self.namespace.as_ref().is_none_or(|id| *id == name.namespace)
            && group.is_none_or(|group| group == name.group)
    }
}
