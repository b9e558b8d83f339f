//! The file in which `quorate login` saves tokens, each with the server URLs that it may be sent to.

use std::fs::{DirBuilder, File};
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::Path;

use anyhow::Context as _;
use serde::{Deserialize, Serialize};

/// A token from a password login.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct SavedLogin {
    /// Canonical URLs of the nodes that were named in the login.
    pub(crate) servers: Vec<String>,
    pub(crate) user: String,
    pub(crate) token: String,
}

impl SavedLogin {
    /// Returns true if the login is for at least one of `servers`.
    pub(crate) fn overlaps(&self, servers: &[String]) -> bool {
        self.servers.iter().any(|server| servers.contains(server))
    }
}

#[derive(Default, Serialize, Deserialize)]
struct LoginsFile {
    logins: Vec<SavedLogin>,
}

/// Returns the login that is valid for every one of `servers`, since a request may go to any of them.
pub(super) fn find(path: &Path, servers: &[String]) -> anyhow::Result<Option<SavedLogin>> {
    let covers = |login: &SavedLogin| servers.iter().all(|server| login.servers.contains(server));
    Ok(read(path)?.logins.into_iter().find(covers))
}

/// Saves a login in place of the earlier ones for its servers.
pub(crate) fn save(path: &Path, login: SavedLogin) -> anyhow::Result<()> {
    update(path, |logins| {
        logins.retain(|old| !old.overlaps(&login.servers));
        logins.push(login);
    })
}

/// Deletes the logins that match `filter`, and returns them.
pub(crate) fn delete(
    path: &Path,
    filter: impl Fn(&SavedLogin) -> bool,
) -> anyhow::Result<Vec<SavedLogin>> {
    if !read(path)?.logins.iter().any(&filter) {
        return Ok(Vec::new());
    }
    update(path, |logins| logins.extract_if(.., |login| filter(login)).collect())
}

fn read(path: &Path) -> anyhow::Result<LoginsFile> {
    let bytes = match std::fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(LoginsFile::default()),
        read => read.with_context(|| format!("cannot read {}", path.display()))?,
    };
    // Report only the position, because the parser's message could quote a token.
    serde_json::from_slice(&bytes).map_err(|error| {
        let path = path.display();
        let line = error.line();
        anyhow::anyhow!(
            "{path} is malformed at line {line}: delete it and run `quorate login` again"
        )
    })
}

/// Replaces the file atomically with one that only its owner can read.
fn update<T>(path: &Path, change: impl FnOnce(&mut Vec<SavedLogin>) -> T) -> anyhow::Result<T> {
    let context = || format!("cannot write {}", path.display());
    let directory = path.parent().with_context(context)?;
    DirBuilder::new().recursive(true).mode(0o700).create(directory).with_context(context)?;
    // Concurrent logins must not overwrite each other.
    let lock = File::open(directory).with_context(context)?;
    lock.lock().with_context(context)?;
    let mut content = read(path)?;
    let result = change(&mut content.logins);
    let temporary = path.with_extension("part");
    // Remove any file left by an interrupted login, because reusing it would keep its permissions.
    drop(std::fs::remove_file(&temporary));
    let write = || {
        let mut file = File::options().write(true).create_new(true).mode(0o600).open(&temporary)?;
        file.write_all(&serde_json::to_vec_pretty(&content)?)?;
        file.sync_all()?;
        std::fs::rename(&temporary, path)
    };
    write().with_context(context)?;
    Ok(result)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn urls(list: &str) -> Vec<String> {
        list.split(',').map(str::to_owned).collect()
    }

    #[test]
    fn login_is_found_only_if_it_covers_every_server() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("quorate/logins.json");
        for (servers, user) in [("http://a:1", "old"), ("http://a:1,http://b:1", "new")] {
            let servers = urls(servers);
            let user = user.to_owned();
            let token = "t".to_owned();
            save(&path, SavedLogin { servers, user, token }).unwrap();
        }
        for (servers, expected) in [
            ("http://a:1", Some("new")),
            ("http://b:1,http://a:1", Some("new")),
            ("http://a:1,http://c:1", None),
            ("https://a:1", None),
            ("http://a:1/other", None),
        ] {
            let user = find(&path, &urls(servers)).unwrap().map(|login| login.user);
            assert_eq!(user.as_deref(), expected, "{servers}");
        }
    }
}
