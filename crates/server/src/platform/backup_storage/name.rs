//! The names of scheduled backups: `CLUSTER-ID/TIME-REVISION[-KEY-ID].backup`.

use std::fmt;

use chrono::{DateTime, NaiveDateTime};

const TIME_FORMAT: &str = "%Y%m%dT%H%M%S%.3fZ";
const SUFFIX: &str = ".backup";
/// Suffix of a backup that is being written to a directory.
pub(crate) const PARTIAL_SUFFIX: &str = ".part";

/// Returns the name of the directory that holds a cluster's backups.
pub(crate) fn cluster_directory(cluster_id: u64) -> String {
    format!("{cluster_id:016x}")
}

/// Returns whether `name` has the form of [`cluster_directory`].
pub fn is_cluster_directory(name: &str) -> bool {
    u64::from_str_radix(name, 16).is_ok_and(|id| cluster_directory(id) == name)
}

/// The file name of a backup. Names are ordered by time.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BackupName {
    /// Unix time in milliseconds. The backup contains the config changes before it, and no later write.
    pub(crate) time: u64,
    pub(crate) revision: u64,
    /// The encryption key, or `None` if the backup is not encrypted.
    pub(crate) key_id: Option<String>,
}

impl BackupName {
    /// Parses a file name. Accepts only the exact form that Quorate writes, because retention
    /// deletes the files that this function recognizes.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut parts = text.strip_suffix(SUFFIX)?.splitn(3, '-');
        let time = NaiveDateTime::parse_from_str(parts.next()?, TIME_FORMAT).ok()?;
        let time = u64::try_from(time.and_utc().timestamp_millis()).ok()?;
        let revision = parts.next()?.parse().ok()?;
        let key_id = parts.next().map(str::to_owned);
        let is_key_id = |id: &str| {
            !id.is_empty()
                && id.bytes().all(|it| it.is_ascii_alphanumeric() || b"._-".contains(&it))
        };
        let name = Self { revision, time, key_id };
        (name.key_id.as_deref().is_none_or(is_key_id) && name.to_string() == text).then_some(name)
    }
}

impl fmt::Display for BackupName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = i64::try_from(self.time).ok().and_then(DateTime::from_timestamp_millis);
        write!(f, "{}-{}", time.unwrap_or_default().format(TIME_FORMAT), self.revision)?;
        if let Some(key_id) = &self.key_id {
            write!(f, "-{key_id}")?;
        }
        f.write_str(SUFFIX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backup_name_round_trips() {
        for (text, time, key_id) in [
            ("20231114T221320.123Z-812.backup", 1_700_000_000_123, None),
            ("20231114T221320.000Z-812-2026-q1.backup", 1_700_000_000_000, Some("2026-q1")),
        ] {
            let name = BackupName { revision: 812, time, key_id: key_id.map(str::to_owned) };
            assert_eq!(name.to_string(), text);
            assert_eq!(BackupName::parse(text), Some(name));
        }
    }

    #[test]
    fn backup_name_rejects_similar_names() {
        for text in [
            "quorate.backup",
            "20231114T221320Z-812.backup",
            "20231114T221320.123Z-0812.backup",
            "20231114T221320.123Z-+812.backup",
            "20231114T221320.123Z-812-.backup",
            "20231114T221320.123Z-812 (copy).backup",
            "20231114T221320.123Z-812-k1 (copy).backup",
            "20231114T221320.123Z-812.backup.part",
            "20231314T221320.123Z-812.backup",
        ] {
            assert_eq!(BackupName::parse(text), None, "{text}");
        }
    }

    #[test]
    fn cluster_directory_has_sixteen_lowercase_digits() {
        assert!(is_cluster_directory(&cluster_directory(0xab)));
        for name in ["ab", "00000000000000AB", "+00000000000000b", "lost+found"] {
            assert!(!is_cluster_directory(name), "{name}");
        }
    }
}
