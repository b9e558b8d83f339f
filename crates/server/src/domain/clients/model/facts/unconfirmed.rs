//! Reads of [large content](crate::domain::config::large_content) that the client has not confirmed
//! by listening with its MD5.

use quorate_core::content::Md5;
use quorate_core::key::GroupKey;

use super::{ChannelHistory, ConfigFacts};
use crate::domain::clients::model::report::HeldVersion;
use crate::domain::clients::usage::ReadVersion;

#[derive(Debug, Clone, Copy)]
pub(super) struct UnconfirmedRead {
    md5: Md5,
    /// Number of times that the client has read this content.
    attempts: u32,
    /// The version that the client holds if it has discarded the responses.
    fallback: ConfigFacts,
}

impl ChannelHistory {
    /// Records a read of large content. Returns the number of its unconfirmed reads, which is 0 if
    /// the client already holds it.
    pub(crate) fn read_large(&mut self, key: &GroupKey, version: ReadVersion) -> u32 {
        let md5 = version.md5;
        let earlier = self.unconfirmed.get(key).copied();
        let known = self.configs.get(key).copied().unwrap_or_default();
        let fallback = earlier.map_or(known, |it| it.fallback);
        self.read(key, Some(version));
        if fallback.held.md5 == Some(md5.0) || !self.configs.contains_key(key) {
            return 0;
        }
        let repeated = earlier.filter(|it| it.md5 == md5);
        let attempts = repeated.map_or(1, |it| it.attempts.saturating_add(1));
        self.unconfirmed.insert(key.clone(), UnconfirmedRead { md5, attempts, fallback });
        attempts
    }

    /// Updates an unconfirmed read with the MD5 that a listener has `sent`.
    pub(super) fn confirm(&mut self, key: &GroupKey, sent: Option<Md5>, current: Option<Md5>) {
        let Some(read) = self.unconfirmed.get_mut(key) else { return };
        let md5 = sent.map(|it| it.0);
        if sent == Some(read.md5) || sent == current {
            self.unconfirmed.remove(key);
        } else if md5 != read.fallback.held.md5 {
            let held = HeldVersion { md5, ..HeldVersion::default() };
            read.fallback = ConfigFacts { held, ..ConfigFacts::default() };
        }
    }

    /// Sets each listener back to the version that it is known to hold. A client that does not
    /// listen cannot confirm a read, so its reads stay.
    pub(crate) fn discard_unconfirmed_reads(&mut self) {
        for (key, UnconfirmedRead { fallback, .. }) in std::mem::take(&mut self.unconfirmed) {
            if let Some(facts) = self.configs.get_mut(&key).filter(|it| it.is_listening) {
                facts.held = HeldVersion { has_listened: true, ..fallback.held };
                facts.since_ms = fallback.since_ms;
            }
        }
    }
}
