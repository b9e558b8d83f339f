//! Users of a directory: whoever has no password here is looked up over LDAP, and binds there with the one that
//! was given. None is kept; what was found out is remembered for a few minutes.

mod tokens;

use std::collections::HashMap;
use std::fmt;
use std::net::IpAddr;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use ldap3::adapters::EntriesOnly;
use ldap3::{
    Ldap, LdapConnAsync, LdapConnSettings, LdapError, Scope, SearchEntry, SearchOptions,
    ldap_escape,
};
use parking_lot::Mutex;
use quorate_core::store::State;
use rustls::ClientConfig;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};

use self::tokens::DirectoryTokens;
use super::issuers::{GROUPS, IssuerClaims};
use super::passwords::Tag;
use super::{Access, Busy, records};
use crate::text::pattern::covers;

/// For all that is asked of a directory about one login: clients give up after three seconds.
const PATIENCE: Duration = Duration::from_millis(2500);
/// Logins that ask at one time. More are to come back.
const ASKING: usize = 32;
/// Of look-ups one after the other, before the directory counts as silent.
const MOST_FAILURES: usize = 2;
/// Answers that are remembered, and for how long.
const REMEMBERED: usize = 20_000;
const WRONG_FOR: Duration = Duration::from_mins(1);
/// Groups that are read of one user.
const MOST_GROUPS: i32 = 1000;
/// What a bind with a wrong password is answered (RFC 4511 §4.1.9).
const INVALID_CREDENTIALS: u32 = 49;
/// There are more entries than were asked for.
const SIZE_LIMIT_EXCEEDED: u32 = 4;

/// Where users are, and how they are found.
#[derive(Clone)]
pub(crate) struct DirectorySettings {
    /// `ldaps://`, or `ldap://`: then TLS begins after a word, but on this machine.
    pub(crate) url: String,
    pub(crate) is_here: bool,
    /// How old the last answer about a user may be.
    pub(crate) ask_every: Duration,
    /// The entry below which users and groups are.
    pub(crate) base: String,
    /// `{}` stands for the name.
    pub(crate) filter: String,
    /// Who looks for them, and its password; `None`: nobody in particular.
    pub(crate) reader: Option<(String, String)>,
    pub(crate) tls: Arc<ClientConfig>,
}

impl fmt::Debug for DirectorySettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { url, base, filter, .. } = self;
        f.debug_struct("DirectorySettings")
            .field("url", url)
            .field("base", base)
            .field("filter", filter)
            .finish_non_exhaustive()
    }
}

/// The groups of who has the right password; `None`: wrong, or nobody is called so.
type DirectoryGroups = Option<Vec<String>>;

/// See the module.
pub(super) struct Directory {
    settings: DirectorySettings,
    remembered: Mutex<HashMap<Tag, (Instant, DirectoryGroups)>>,
    tokens: DirectoryTokens,
    asking: Semaphore,
}

impl Directory {
    pub(super) fn new(settings: DirectorySettings) -> Self {
        let (tokens, asking) = (DirectoryTokens::default(), Semaphore::new(ASKING));
        Self { settings, remembered: Mutex::default(), tokens, asking }
    }

    fn remembered(&self, tag: &Tag) -> Option<DirectoryGroups> {
        let remembered = self.remembered.lock();
        let (until, found) = remembered.get(tag)?;
        (Instant::now() < *until).then(|| found.clone())
    }

    async fn ask(&self, name: &str, password: &str) -> Result<DirectoryGroups, Busy> {
        let _asks = self.asking.try_acquire().map_err(|_| Busy)?;
        let asked = timeout(PATIENCE, self.find(name, password)).await;
        match asked.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(found) => Ok(found),
            // A certificate of another name, or of nobody known: the password stays here.
            Err(LdapError::Io { source }) if source.kind() == std::io::ErrorKind::InvalidData => {
                tracing::error!(error = %source, url = self.settings.url, "this directory is not trusted");
                Ok(None)
            }
            Err(error) => {
                tracing::warn!(%error, url = self.settings.url, "the directory does not answer");
                Err(Busy)
            }
        }
    }

    /// Does something over a connection of its own, as who may look for users.
    async fn connected<T>(
        &self,
        work: impl AsyncFnOnce(&mut Ldap) -> Result<T, LdapError>,
    ) -> Result<T, LdapError> {
        let DirectorySettings { url, is_here, tls, reader, .. } = &self.settings;
        let settings = LdapConnSettings::new().set_conn_timeout(PATIENCE);
        let settings = settings.set_starttls(!is_here).set_config(Arc::clone(tls));
        let (connection, mut ldap) = LdapConnAsync::with_settings(settings, url).await?;
        let working = async {
            if let Some((reader, its_password)) = reader {
                ldap.with_timeout(PATIENCE).simple_bind(reader, its_password).await?.success()?;
            }
            work(&mut ldap).await
        };
        // The connection is driven until the answer is there.
        tokio::select! {
            done = working => done,
            ended = connection.drive() => Err(ended.err().unwrap_or(LdapError::EndOfStream)),
        }
    }

    async fn find(&self, name: &str, password: &str) -> Result<DirectoryGroups, LdapError> {
        self.connected(async |ldap| {
            let Some((dn, groups)) = self.look_up(ldap, name).await? else { return Ok(None) };
            let bound = ldap.simple_bind(&dn, password).await?;
            if bound.rc == INVALID_CREDENTIALS {
                return Ok(None);
            }
            bound.success()?;
            Ok(Some(groups))
        })
        .await
    }

    /// How often it has taken something back, or given it again.
    pub(super) fn changes(&self) -> u64 {
        self.tokens.changes()
    }

    /// Looks those up again who have come with a token.
    async fn follow(&self) {
        loop {
            sleep(self.settings.ask_every).await;
            let names = self.tokens.names();
            if names.is_empty() {
                continue;
            }
            let asked = self.connected(async |ldap| {
                let mut failures = 0;
                for name in &names {
                    let found = timeout(PATIENCE, self.look_up(ldap, name)).await;
                    match found.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                        Ok(found) => {
                            failures = 0;
                            self.tokens.note(name, found.as_ref().map(|(_, groups)| &**groups));
                        }
                        // The next may be found all the same.
                        Err(error) if failures < MOST_FAILURES => {
                            tracing::debug!(%error, name, "a user of the directory was not looked up");
                            failures += 1;
                        }
                        Err(error) => return Err(error),
                    }
                }
                Ok(())
            });
            // Who was there stays until it says something else.
            if let Err(error) = asked.await {
                tracing::warn!(%error, url = self.settings.url, "the directory does not answer");
            }
        }
    }

    /// The name of a user's entry, and its groups; `None`: nobody is called so.
    async fn look_up(
        &self,
        ldap: &mut Ldap,
        name: &str,
    ) -> Result<Option<(String, Vec<String>)>, LdapError> {
        let filter = &self.settings.filter;
        let wanted = filter.replace("{}", &ldap_escape(name));
        let mut users = self.search(ldap, &wanted, compared(filter), 2).await?;
        let (Some(user), true) = (users.pop(), users.is_empty()) else { return Ok(None) };
        // Directories pass over case and spaces, by which a user here would not keep this one out.
        if !user.attrs.values().flatten().any(|written| written == name) {
            return Ok(None);
        }
        let (dn, name) = (ldap_escape(&*user.dn), ldap_escape(name));
        let of_groups = format!("(|(member={dn})(uniqueMember={dn})(memberUid={name}))");
        let groups = self.search(ldap, &of_groups, vec!["cn"], MOST_GROUPS).await?;
        let names = groups.into_iter().filter_map(|mut group| group.attrs.remove("cn"));
        Ok(Some((user.dn, names.flatten().collect())))
    }

    /// Entries below the base, with these attributes. The directory may name other servers: nobody goes there.
    async fn search(
        &self,
        ldap: &mut Ldap,
        filter: &str,
        attributes: Vec<&str>,
        most: i32,
    ) -> Result<Vec<SearchEntry>, LdapError> {
        let (base, scope) = (&self.settings.base, Scope::Subtree);
        ldap.with_search_options(SearchOptions::new().sizelimit(most));
        let adapter = EntriesOnly::new();
        let mut found =
            ldap.streaming_search_with(adapter, base, scope, filter, attributes).await?;
        let mut entries = Vec::new();
        while let Some(entry) = found.next().await? {
            // The library panics upon what it cannot read.
            let read = std::panic::catch_unwind(AssertUnwindSafe(|| SearchEntry::construct(entry)));
            entries.push(read.map_err(|_| LdapError::EndOfStream)?);
        }
        let ended = found.finish().await;
        if ended.rc == SIZE_LIMIT_EXCEEDED { Ok(entries) } else { ended.success().map(|_| entries) }
    }
}

/// The attributes that a filter compares with a name.
fn compared(filter: &str) -> Vec<&str> {
    let mut parts: Vec<_> = filter.split("={}").collect();
    parts.pop();
    parts.into_iter().filter_map(|before| before.rsplit('(').next()).collect()
}

impl Access {
    /// Looks users of the directory up again while their tokens count.
    pub(crate) async fn follow_directory(&self) {
        if let Some(directory) = &self.directory {
            directory.follow().await;
        }
    }

    /// Whether the directory has taken back what a credential says of its user.
    pub(super) fn is_taken_back(&self, credential: &str) -> bool {
        let directory = self.directory.as_ref().filter(|_| credential.starts_with('{'));
        directory.is_some_and(|directory| directory.tokens.are_over(credential))
    }

    /// What takes the place of a credential of who is known in the directory; `None`: it has to be asked.
    pub(super) fn credential_there(
        &self,
        state: &State,
        name: &str,
        password: &str,
    ) -> Option<Option<String>> {
        let found = self.directory.as_ref()?.remembered(&self.passwords.tag(name, password, ""))?;
        // Of some hundred groups few have a role, and tokens carry them.
        let patterns: Vec<_> =
            records::issuers(state).filter_map(|(_, mut it, _)| it.claims.remove(GROUPS)).collect();
        Some(found.map(|mut groups| {
            groups.retain(|group| patterns.iter().any(|pattern| covers(pattern, group)));
            IssuerClaims::in_directory(name, &groups).credential()
        }))
    }

    /// Asks the directory about who has no password here. What it said is remembered.
    pub(super) async fn ask_directory(
        &self,
        directory: &Directory,
        (name, from): (&str, IpAddr),
        password: &str,
    ) -> Result<(), Busy> {
        let tag = self.passwords.tag(name, password, "");
        // Directories take an empty password for a question without one, and say yes.
        if password.is_empty() || directory.remembered(&tag).is_some() {
            return Ok(());
        }
        if self.passwords.guesses_too_much(name, from) {
            sleep(Duration::from_secs(1)).await;
            return Ok(());
        }
        let found = directory.ask(name, password).await?;
        if found.is_none() {
            self.passwords.note_guess(name, from, tag);
        }
        let right_for = directory.settings.ask_every;
        let until = Instant::now() + if found.is_some() { right_for } else { WRONG_FOR };
        // Whoever was removed before is there again.
        if let Some(groups) = &found {
            directory.tokens.note(name, Some(groups));
        }
        let mut remembered = directory.remembered.lock();
        if remembered.len() >= REMEMBERED {
            remembered.clear();
        }
        remembered.insert(tag, (until, found));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_name_what_they_compare() {
        for (filter, want) in [
            ("(uid={})", &["uid"][..]),
            ("(&(objectClass=person)(|(uid={})(mail={})))", &["uid", "mail"]),
            ("(objectClass=person)", &[]),
        ] {
            assert_eq!(compared(filter), want, "{filter}");
        }
    }
}
