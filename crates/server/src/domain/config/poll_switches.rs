//! Long polling switches, which operators change at runtime by publishing a config.
//!
//! Nacos reads this data ID from any group and namespace. Quorate reads it only from the default
//! group of the public namespace.

use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::key::{DataId, Group, GroupKey, NamespaceId};
use quorate_core::store::Store;
use quorate_core::time::Revision;

const DATA_ID: &str = "com.alibaba.nacos.meta.switch";
const GROUP: &str = "DEFAULT_GROUP";

/// The timing of long polls.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PollTiming {
    /// How long before the client's timeout the server ends a long poll. Nacos calls this switch
    /// `fixedDelayTime`.
    pub(crate) lead: Duration,
    /// The minimum time for which a long poll without changes is held. Nacos calls this switch
    /// `MIN_LONG_POOLING_TIMEOUT`.
    pub(crate) min_hold: Duration,
    /// If set, a poll is held for this interval, and only then are its MD5s compared with the
    /// store. It comes from Nacos's switches `isFixedPolling` and `fixedPollingInertval` (sic).
    pub(crate) fixed: Option<Duration>,
}

#[derive(Debug)]
struct LastSwitches {
    /// Modification revision of the config that holds the switches, or `None` if it did not exist.
    revision: Option<Revision>,
    values: PollTiming,
}

/// Cache of the parsed switches.
#[derive(Debug)]
pub(crate) struct SwitchCache {
    key: GroupKey,
    defaults: PollTiming,
    last: Mutex<LastSwitches>,
}

impl SwitchCache {
    /// Creates a cache. `min_hold` is the default minimum hold time.
    pub(crate) fn new(min_hold: Duration) -> Self {
        let group = Group::parse(GROUP).expect("GROUP is a valid group name");
        let data_id = DataId::parse(DATA_ID).expect("DATA_ID is a valid data ID");
        let defaults = PollTiming { lead: Duration::from_millis(500), min_hold, fixed: None };
        Self {
            key: GroupKey::new(&NamespaceId::public(), &group, &data_id),
            defaults,
            last: Mutex::new(LastSwitches { revision: None, values: defaults }),
        }
    }

    /// Returns the current values. The config is parsed again only after it changes.
    pub(crate) fn values(&self, store: &Store) -> PollTiming {
        let entry = store.config(&self.key).0;
        let revision = entry.as_ref().map(|entry| entry.modify_revision());
        let mut last = self.last.lock();
        if last.revision != revision {
            let content = entry.map(|entry| entry.content()).unwrap_or_default();
            let values = self.parse(&String::from_utf8_lossy(&content));
            *last = LastSwitches { revision, values };
        }
        last.values
    }

    fn parse(&self, content: &str) -> PollTiming {
        let setting = |name: &str| {
            content
                .lines()
                .filter(|line| !line.starts_with('#'))
                .filter_map(two_parts)
                .filter(|(key, _)| *key == name)
                .map(|(_, value)| value)
                .next_back()
        };
        let millis = |name: &str| setting(name)?.parse().ok().map(Duration::from_millis);
        let is_fixed =
            setting("isFixedPolling").is_some_and(|value| value.eq_ignore_ascii_case("true"));
        let interval = millis("fixedPollingInertval").unwrap_or(self.defaults.min_hold);
        PollTiming {
            lead: millis("fixedDelayTime").unwrap_or(self.defaults.lead),
            min_hold: millis("MIN_LONG_POOLING_TIMEOUT").unwrap_or(self.defaults.min_hold),
            fixed: is_fixed.then(|| interval.max(self.defaults.min_hold)),
        }
    }
}

/// Splits `key=value`. Returns `None` unless there are exactly two parts, ignoring trailing `=`.
fn two_parts(line: &str) -> Option<(&str, &str)> {
    let (key, value) = line.trim_end_matches('=').split_once('=')?;
    (!value.contains('=')).then(|| (key.trim(), value.trim()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn switch_lines_are_parsed() {
        let ms = Duration::from_millis;
        let switches = SwitchCache::new(ms(10_000));
        let values = |lead, min_hold, fixed: Option<u64>| PollTiming {
            lead: ms(lead),
            min_hold: ms(min_hold),
            fixed: fixed.map(ms),
        };
        for (content, expected) in [
            ("", values(500, 10_000, None)),
            ("fixedDelayTime=300\r\n MIN_LONG_POOLING_TIMEOUT = 100 ", values(300, 100, None)),
            ("#fixedDelayTime=1\nfixedDelayTime=a\nfixedDelayTime=1=2", values(500, 10_000, None)),
            ("isFixedPolling=TRUE", values(500, 10_000, Some(10_000))),
            ("isFixedPolling=true\nfixedPollingInertval=15000", values(500, 10_000, Some(15_000))),
            ("isFixedPolling=true=\nfixedPollingInertval=9", values(500, 10_000, Some(10_000))),
            ("isFixedPolling=yes\nfixedDelayTime=1\nfixedDelayTime=2", values(2, 10_000, None)),
        ] {
            assert_eq!(switches.parse(content), expected, "{content:?}");
        }
        assert_eq!(switches.values(&Store::default()), values(500, 10_000, None));
    }
}
