//! Describes the roles and users that an import writes, for the audit log.

use quorate_core::model::kv::{KvOp, Mutation, Table};

use crate::audit::MAX_FIELD_CHARS;
use crate::auth::records::{Role, User};

/// Maximum number of records of one import, which its entries share equally. It keeps one request
/// from evicting much of the log.
const MAX_RECORDS: usize = 5 * super::MAX_ENTRIES;
/// Leaves room for the number of omitted items.
const MAX_LINE_CHARS: usize = MAX_FIELD_CHARS - 20;

/// Returns the resources of the audit records. They contain no password hash.
pub(super) fn describe(writes: &[KvOp]) -> Vec<String> {
    let entries: Vec<_> = writes.iter().filter_map(entry).collect();
    let share = MAX_RECORDS / entries.len().max(1);
    entries.iter().flat_map(|(title, items)| lines(title, items, share)).collect()
}

/// Returns the name of a written role or user, and what it grants.
fn entry(write: &KvOp) -> Option<(String, Vec<String>)> {
    let Mutation::Put { value, .. } = &write.mutation else { return None };
    let name = &write.key.name;
    if write.key.table == Table::Role {
        let role: Role = serde_json::from_slice(value).ok()?;
        let items = role.permissions.iter().map(|it| format!("{} {}", it.resource, it.action));
        Some((format!("role {name}"), items.collect()))
    } else if write.key.table == Table::User {
        let user: User = serde_json::from_slice(value).ok()?;
        let mut items = Vec::new();
        items.extend(user.is_admin.then(|| "administrator".to_owned()));
        items.extend(user.is_disabled.then(|| "disabled".to_owned()));
        items.extend(user.roles.iter().map(|role| format!("role {role}")));
        Some((format!("user {name}"), items))
    } else {
        None
    }
}

/// Lists items in at most `limit` lines, each of which starts with the title.
fn lines(title: &str, items: &[String], limit: usize) -> Vec<String> {
    let mut lines = Vec::new();
    let mut line = title.to_owned();
    for (index, item) in items.iter().enumerate() {
        if index == 0 {
            line = format!("{title}: {item}");
        } else if line.chars().count() + item.chars().count() + 2 <= MAX_LINE_CHARS {
            line = format!("{line}, {item}");
        } else if lines.len() + 1 < limit {
            lines.push(line);
            line = format!("{title}: {item}");
        } else {
            line = format!("{line:.MAX_LINE_CHARS$} and {} more", items.len() - index);
            break;
        }
    }
    lines.push(line);
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_list_is_split_and_omissions_are_counted() {
        let items: Vec<_> = (0..100).map(|it| format!("prod:group-{it:03}:config/* rw")).collect();
        let all = lines("role a", &items, 50);
        let listed = all.iter().flat_map(|it| it.strip_prefix("role a: ").unwrap().split(", "));
        assert_eq!(listed.collect::<Vec<_>>(), items);
        let cut = lines("role a", &items, 2);
        assert!(cut.len() == 2 && cut[1].ends_with("group-017:config/* rw and 82 more"), "{cut:?}");
        assert!(all.iter().chain(&cut).all(|it| it.len() <= MAX_FIELD_CHARS));
        assert_eq!(lines("role a", &[], 1), ["role a"]);
    }
}
