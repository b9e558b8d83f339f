//! Reads the maps by a range of stored keys ([`GroupKey::as_str`]). The ends of a range can be any
//! text, such as a prefix of a key.

use std::ops::Range;
use std::sync::Arc;

use super::State;
use crate::key::GroupKey;
use crate::model::config::ConfigEntry;
use crate::model::gray::GrayReleases;
use crate::model::kv::{KvEntry, KvKey, Table};

/// Converts the ends of a range. A reversed range becomes an empty one.
fn bounds<K>(range: &Range<String>, convert: impl Fn(&str) -> K) -> Range<K> {
    let start = range.start.as_str();
    convert(start)..convert(start.max(range.end.as_str()))
}

impl State {
    /// Iterates over the configs in a range, sorted by key.
    pub fn configs_in_range<'a>(
        &'a self,
        range: &Range<String>,
    ) -> impl DoubleEndedIterator<Item = (&'a GroupKey, &'a ConfigEntry)> + use<'a> {
        self.configs.range(bounds(range, GroupKey::bound))
    }

    /// Iterates over the config keys in a range that have gray releases.
    pub fn gray_releases_in_range<'a>(
        &'a self,
        range: &Range<String>,
    ) -> impl Iterator<Item = (&'a GroupKey, &'a GrayReleases)> + use<'a> {
        self.grays.range(bounds(range, GroupKey::bound))
    }

    /// Iterates over the IDs of the history entries of the configs in a range, including deleted
    /// configs. The IDs are sorted by config, and then oldest first.
    pub fn history_ids_in_range<'a>(
        &'a self,
        range: &Range<String>,
    ) -> impl Iterator<Item = u64> + use<'a> {
        self.history_index.ids_in(bounds(range, GroupKey::bound))
    }

    /// Iterates over a table's entries whose names are in a range. Includes expired entries.
    pub fn kv_entries_in_range<'a>(
        &'a self,
        table: Table,
        range: &Range<String>,
    ) -> impl Iterator<Item = (&'a KvKey, &'a Arc<KvEntry>)> + use<'a> {
        self.kv_entries.range(bounds(range, |name| KvKey::new(table, name)))
    }
}
