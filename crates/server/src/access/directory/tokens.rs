//! Users of a directory who came with a token: they are looked up again and again, for a token counts for hours,
//! and its user may have been removed since or have left a group.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use super::super::issuers::IssuerClaims;

/// Tokens that are remembered. Past them all are forgotten, and found again by their next use.
const MOST: usize = 20_000;

/// What a token says of its user.
#[derive(Debug)]
struct DirectoryToken {
    name: String,
    groups: Vec<String>,
    /// Whether the directory says something else now.
    is_over: bool,
}

/// See the module. By what takes the place of a credential's id.
#[derive(Debug, Default)]
pub(super) struct DirectoryTokens {
    told: Mutex<HashMap<Box<str>, DirectoryToken>>,
    changes: AtomicU64,
}

impl DirectoryTokens {
    /// Whether the directory has taken back what a credential says. One that is new here is looked up from now on.
    pub(super) fn are_over(&self, credential: &str) -> bool {
        let mut all = self.told.lock();
        if let Some(told) = all.get(credential) {
            return told.is_over;
        }
        let said = IssuerClaims::of_credential(credential).and_then(|said| said.of_directory());
        if let Some((name, groups)) = said {
            if all.len() >= MOST {
                all.clear();
            }
            all.insert(credential.into(), DirectoryToken { name, groups, is_over: false });
        }
        false
    }

    /// How often the directory has taken something back, or given it again.
    pub(super) fn changes(&self) -> u64 {
        self.changes.load(Ordering::Acquire)
    }

    /// Whom to look up.
    pub(super) fn names(&self) -> Vec<String> {
        let mut names: Vec<_> = self.told.lock().values().map(|told| told.name.clone()).collect();
        names.sort_unstable();
        names.dedup();
        names
    }

    /// Notes the groups of a user as they are now; `None`: there is no such user.
    pub(super) fn note(&self, name: &str, found: Option<&[String]>) {
        let mut all = self.told.lock();
        for told in all.values_mut().filter(|told| told.name == name) {
            let has = |group| found.is_some_and(|found| found.contains(group));
            let is_over = found.is_none() || !told.groups.iter().all(has);
            if std::mem::replace(&mut told.is_over, is_over) != is_over {
                self.changes.fetch_add(1, Ordering::Release);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_is_removed_or_leaves_a_group_is_over() {
        let tokens = DirectoryTokens::default();
        let credential = |name, groups: &[&str]| {
            let groups: Vec<_> = groups.iter().map(|it| (*it).to_owned()).collect();
            IssuerClaims::in_directory(name, &groups).credential()
        };
        let (ada, bob) = (credential("ada", &["ops"]), credential("bob", &[]));
        assert!(
            !tokens.are_over(&ada) && !tokens.are_over(&bob) && !tokens.are_over("0123456789ab")
        );
        assert!(!tokens.are_over(r#"{"iss":"https://a.example","sub":"eve"}"#));
        assert_eq!(tokens.names(), ["ada", "bob"]);
        for (groups, is_over) in [
            (Some(&["ops", "new"][..]), false),
            (Some(&["new"]), true),
            (None, true),
            (Some(&["ops"]), false),
        ] {
            let groups = groups.map(|it| it.iter().map(|it| (*it).to_owned()).collect::<Vec<_>>());
            tokens.note("ada", groups.as_deref());
            assert_eq!(tokens.are_over(&ada), is_over, "{groups:?}");
            assert!(!tokens.are_over(&bob));
        }
    }
}
