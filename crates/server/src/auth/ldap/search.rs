//! LDAP searches for a user's entry and groups.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::AssertUnwindSafe;

use ldap3::adapters::EntriesOnly;
use ldap3::{Ldap, LdapError, Scope, SearchEntry, SearchOptions, dn_escape, ldap_escape};

use super::account_status::{self, AccountStatus, values};
use super::settings::LdapSettings;
use crate::auth::ldap::dn::normalize;
use crate::platform::clock;

/// Maximum number of groups per user, including nested groups.
const MAX_GROUPS: u16 = 1000;
/// Maximum number of names or DNs in one search filter.
const MAX_FILTER_TERMS: usize = 50;
/// The result code of a truncated search (RFC 4511 section 4.1.9).
const SIZE_LIMIT_EXCEEDED: u32 = 4;
/// An LDAP filter that matches any group entry, including groups without members.
const IS_GROUP: &str = "(|(member=*)(uniqueMember=*)(memberUid=*)(objectClass=group)\
                        (objectClass=groupOfNames)(objectClass=groupOfUniqueNames)\
                        (objectClass=groupOfMembers)(objectClass=posixGroup))";

/// A failed exchange with the LDAP server.
#[derive(Debug, thiserror::Error)]
pub(super) enum LdapRequestError {
    #[error("{0}")]
    Request(#[from] LdapError),
    #[error("bind as {dn} (ldap_bind) failed: {source}")]
    Bind { dn: String, source: Box<LdapError> },
    #[error("search under {base} failed: {source}")]
    Search { base: String, source: Box<LdapError> },
    #[error("the server returned a malformed entry")]
    MalformedEntry,
    #[error("the request timed out")]
    Timeout(#[from] tokio::time::error::Elapsed),
}

/// A user's LDAP entry.
pub(super) struct UserEntry {
    pub(super) dn: String,
    /// The value of the user name attribute, as the server spells it.
    pub(super) name: String,
    pub(super) status: AccountStatus,
}

/// The groups that a user belongs to.
#[derive(Debug, Clone, Default)]
pub(super) struct Membership {
    /// The groups' normalized DNs.
    pub(super) dns: BTreeSet<String>,
    /// The groups' names, except for ambiguous ones.
    pub(super) names: BTreeSet<String>,
    /// Names of the user's groups that another group, which the user is not in, also has. Each maps
    /// to that other group's DN.
    pub(super) ambiguous: BTreeMap<String, String>,
}

struct SearchPage {
    entries: Vec<SearchEntry>,
    is_truncated: bool,
}

/// A connection that is bound as the search account.
pub(super) struct Searcher<'a> {
    pub(super) ldap: Ldap,
    pub(super) settings: &'a LdapSettings,
}

impl Searcher<'_> {
    /// Finds the user for a login name, which may be a mail address or differ in letter case.
    pub(super) async fn user_by_login(
        &mut self,
        login: &str,
    ) -> Result<Option<UserEntry>, LdapRequestError> {
        let filter = self.settings.filter.replace("{}", &ldap_escape(login));
        let Some(user) = self.user(&filter).await? else { return Ok(None) };
        if user.name == login && self.filter_compares_user_name() {
            return Ok(Some(user));
        }
        // The login may have matched another attribute, such as the mail address, and two LDAP
        // entries can have the same user name. Accept the entry only if a search by its user name
        // finds this entry and no other.
        Ok(self.user_by_name(&user.name).await?.filter(|it| it.dn == user.dn))
    }

    /// Finds the user with this user name who also satisfies the other conditions of the configured
    /// user filter. Returns `None` if several entries match.
    pub(super) async fn user_by_name(
        &mut self,
        name: &str,
    ) -> Result<Option<UserEntry>, LdapRequestError> {
        let LdapSettings { filter, user_attribute, .. } = self.settings;
        let escaped = ldap_escape(name);
        let login = if self.filter_compares_user_name() { &*escaped } else { "*" };
        let filter = format!("(&({user_attribute}={escaped}){})", filter.replace("{}", login));
        Ok(self.user(&filter).await?.filter(|user| user.name == name))
    }

    fn filter_compares_user_name(&self) -> bool {
        let LdapSettings { login_attributes, user_attribute, .. } = self.settings;
        login_attributes.iter().any(|it| it.eq_ignore_ascii_case(user_attribute))
    }

    async fn user(&mut self, filter: &str) -> Result<Option<UserEntry>, LdapRequestError> {
        let LdapSettings { base, user_attribute, .. } = self.settings;
        let mut attributes: Vec<&str> = account_status::attributes().collect();
        attributes.push(user_attribute);
        let SearchPage { mut entries, is_truncated } =
            self.search(base, filter, attributes, 2).await?;
        let Some(entry) = entries.pop() else { return Ok(None) };
        if is_truncated || !entries.is_empty() {
            let other = entries.first().map(|it| it.dn.as_str());
            tracing::warn!(dn = entry.dn, other, "LDAP user rejected: several entries match");
            return Ok(None);
        }
        let Some(name) = user_name(&entry, user_attribute) else {
            tracing::warn!(
                dn = entry.dn,
                attribute = user_attribute.as_str(),
                "LDAP user rejected: the entry has no readable ldap_user_attribute"
            );
            return Ok(None);
        };
        let status = account_status::status(&entry, clock::unix_ms());
        Ok(Some(UserEntry { dn: entry.dn, name, status }))
    }

    /// Finds a user's groups, level by level up to the configured depth.
    pub(super) async fn groups(
        &mut self,
        user: &UserEntry,
    ) -> Result<Membership, LdapRequestError> {
        let settings = self.settings;
        let mut found = Membership::default();
        let mut is_truncated = false;
        let mut terms = vec![format!(
            "{}(memberUid={})",
            member_terms(&user.dn),
            ldap_escape(user.name.as_str())
        )];
        for _ in 0..=settings.nested_group_depth {
            for chunk in std::mem::take(&mut terms).chunks(MAX_FILTER_TERMS) {
                let filter = format!("(|{})", chunk.concat());
                let page =
                    self.search(&settings.group_base, &filter, vec!["cn"], MAX_GROUPS).await?;
                is_truncated |= page.is_truncated;
                for group in page.entries {
                    if found.dns.len() >= usize::from(MAX_GROUPS) {
                        is_truncated = true;
                    // Search for a group's parents only once, so that a membership cycle ends.
                    } else if found.dns.insert(normalize(&group.dn)) {
                        found.names.extend(values(&group, "cn").iter().cloned());
                        terms.push(member_terms(&group.dn));
                    }
                }
            }
        }
        if is_truncated {
            tracing::warn!(
                user = user.name,
                groups = found.dns.len(),
                "LDAP group list truncated; narrow ldap_group_base"
            );
        }
        self.remove_ambiguous_names(&mut found).await?;
        Ok(found)
    }

    /// Keeps a group name only if the user is in every group with that name. A `cn` is unique only among
    /// siblings, so a name alone does not tell which group a role mapping means.
    async fn remove_ambiguous_names(
        &mut self,
        found: &mut Membership,
    ) -> Result<(), LdapRequestError> {
        let base = &self.settings.group_base;
        let names: Vec<String> = found.names.iter().cloned().collect();
        let mut batches: Vec<&[String]> = names.chunks(MAX_FILTER_TERMS).collect();
        while let Some(batch) = batches.pop() {
            let terms: Vec<_> =
                batch.iter().map(|name| format!("(cn={})", ldap_escape(name.as_str()))).collect();
            let filter = format!("(&(|{}){IS_GROUP})", terms.concat());
            let page = self.search(base, &filter, vec!["cn"], MAX_GROUPS).await?;
            for group in page.entries.iter().filter(|it| !found.dns.contains(&normalize(&it.dn))) {
                for name in values(group, "cn") {
                    if found.names.remove(name) {
                        found.ambiguous.insert(name.clone(), group.dn.clone());
                    }
                }
            }
            // A truncated result does not prove that the names are unique. Search again with each
            // half of the batch, and treat a single name as ambiguous.
            match batch {
                _ if !page.is_truncated => {}
                [name] => {
                    if found.names.remove(name) {
                        found.ambiguous.insert(name.clone(), "(too many to list)".to_owned());
                    }
                }
                _ => batches.extend(batch.chunks(batch.len().div_ceil(2))),
            }
        }
        Ok(())
    }

    /// Searches a subtree without following referrals.
    async fn search(
        &mut self,
        base: &str,
        filter: &str,
        attributes: Vec<&str>,
        limit: u16,
    ) -> Result<SearchPage, LdapRequestError> {
        let failed = |source: LdapError| LdapRequestError::Search {
            base: base.to_owned(),
            source: Box::new(source),
        };
        self.ldap.with_search_options(SearchOptions::new().sizelimit(limit.into()));
        let adapter = EntriesOnly::new();
        let stream =
            self.ldap.streaming_search_with(adapter, base, Scope::Subtree, filter, attributes);
        let mut stream = stream.await.map_err(failed)?;
        let mut entries = Vec::new();
        while let Some(entry) = stream.next().await.map_err(failed)? {
            if entries.len() >= usize::from(limit) {
                return Ok(SearchPage { entries, is_truncated: true });
            }
            // The `ldap3` crate panics on a malformed entry, so turn the panic into an error.
            let read = std::panic::catch_unwind(AssertUnwindSafe(|| SearchEntry::construct(entry)));
            entries.push(read.map_err(|_| LdapRequestError::MalformedEntry)?);
        }
        let result = stream.finish().await;
        let is_truncated = result.rc == SIZE_LIMIT_EXCEEDED;
        if !is_truncated {
            result.success().map_err(failed)?;
        }
        Ok(SearchPage { entries, is_truncated })
    }
}

/// Returns the filter terms for groups that have `dn` as a member.
fn member_terms(dn: &str) -> String {
    let dn = ldap_escape(dn);
    format!("(member={dn})(uniqueMember={dn})")
}

/// Returns an LDAP entry's user name. If `attribute` has several values, prefers the one that the
/// DN starts with, and otherwise the first in sort order.
fn user_name(entry: &SearchEntry, attribute: &str) -> Option<String> {
    let mut names = values(entry, attribute);
    if names.is_empty() {
        // A server may return the attribute under its primary name, such as `uid` for `userid`. Use
        // the only returned attribute that is not about the account status.
        let is_status =
            |name: &str| account_status::attributes().any(|it| it.eq_ignore_ascii_case(name));
        let others: Vec<_> = entry.attrs.iter().filter(|(name, _)| !is_status(name)).collect();
        if let [(_, only)] = others.as_slice() {
            names = only.as_slice();
        }
    }
    let dn = normalize(&entry.dn);
    let is_in_dn = |name: &&String| {
        dn.starts_with(&normalize(&format!("{attribute}={},", dn_escape(name.as_str()))))
    };
    names.iter().find(is_in_dn).or_else(|| names.iter().min()).cloned()
}
