//! Saves the ephemeral instances to a cache file and loads them at startup, so that clients get the
//! last known instance lists instead of empty ones after the whole cluster restarts. If other nodes
//! kept running while this node was down, a cached instance expires when those nodes would have
//! removed it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::content::Md5;
use quorate_core::naming::Registry;
use quorate_core::naming::registry::node_records::{Delta, SetId};
use tokio::time::{Instant, sleep};

use super::sync::InstanceSync;
use crate::node::identity::write_durably;

/// Minimum interval between writes of the cache file. It is written only if the registry has
/// changed.
const MIN_SAVE_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a write lasts at least this many times as long as the write, so that saving a
/// large registry takes at most about 1% of the time.
const IDLE_FACTOR: u32 = 100;
const FILE_NAME: &str = "instances.known";
/// The start of the file's first line. That line ends with the MD5 of everything after it: the
/// write time in milliseconds since 1970, and then the deltas. Each delta is preceded by the
/// milliseconds for which its owner node had been unreachable, and by its length.
const HEADER_PREFIX: &str = "quorate instances 1";

impl InstanceSync {
    /// Writes the cache file periodically, until the node stops.
    pub(crate) async fn save_periodically(self: Arc<Self>) {
        let mut saved_change = 0;
        loop {
            let started = Instant::now();
            let now = self.registry.change();
            if now != saved_change && self.save().await {
                saved_change = now;
            }
            sleep(MIN_SAVE_INTERVAL.max(started.elapsed() * IDLE_FACTOR)).await;
        }
    }

    /// Writes the cache file, and returns whether it did. Writes nothing before the initial sync,
    /// which loads the previous file.
    pub(crate) async fn save(&self) -> bool {
        if !*self.initial_sync.borrow() {
            return false;
        }
        let registry = Arc::clone(&self.registry);
        let path = self.directory.join(FILE_NAME);
        let now_ms = self.clock.date().0;
        let save = move || write_durably(&path, &encode_cache(&registry, now_ms));
        match self.tasks.host().run_blocking(save).await {
            Ok(Ok(())) => true,
            Ok(Err(error)) => {
                tracing::warn!(%error, "failed to write the ephemeral instance cache file");
                false
            }
            Err(_) => false,
        }
    }

    /// Loads the cached instances as orphans, whose owner nodes count as unreachable. With a
    /// `max_age`, the time since the file was written counts toward their expiry, and a file older
    /// than `max_age` is ignored. Without a `max_age`, that time does not count. A corrupt file is
    /// ignored, because the clients register again.
    pub(super) async fn load(&self, max_age: Option<Duration>) {
        let path = self.directory.join(FILE_NAME);
        let read =
            self.tasks.host().run_blocking(move || decode_cache(&std::fs::read(path).ok()?)).await;
        let Ok(Some((written_ms, sets))) = read else {
            tracing::debug!("no cached ephemeral instances to load");
            return;
        };
        let age = Duration::from_millis(self.clock.date().0.saturating_sub(written_ms));
        if max_age.is_some_and(|max_age| age >= max_age) {
            return;
        }
        let (now, registry) = (Instant::now(), &self.registry);
        let age = max_age.map_or(Duration::ZERO, |_| age);
        for (orphaned_for, delta) in sets {
            // The subtraction fails if the result predates the monotonic clock's origin. Using
            // `now` instead retains the instances longer, which is the safe direction.
            let since = now.checked_sub(age + orphaned_for).unwrap_or(now);
            registry.restore_orphaned(delta, since);
        }
        let records = registry.counts().orphaned;
        tracing::info!(
            records,
            "loaded cached ephemeral instances; serving them until their clients reconnect"
        );
    }
}

fn encode_cache(registry: &Registry, now_ms: u64) -> Vec<u8> {
    let mut body = now_ms.to_le_bytes().to_vec();
    let orphaned_for: BTreeMap<SetId, Instant> =
        registry.peer_sets().into_iter().filter_map(|(set, since)| Some((set, since?))).collect();
    for delta in registry.parts() {
        let orphaned_for =
            orphaned_for.get(&delta.set).map_or(0, |since| since.elapsed().as_millis());
        body.extend_from_slice(&u64::try_from(orphaned_for).unwrap_or(u64::MAX).to_le_bytes());
        let delta = delta.encode();
        body.extend_from_slice(&(delta.len() as u64).to_le_bytes());
        body.extend_from_slice(&delta);
    }
    let mut file_bytes = format!("{HEADER_PREFIX} {}\n", Md5::compute(&body)).into_bytes();
    file_bytes.append(&mut body);
    file_bytes
}

/// Parses the cache file into its write time and its deltas, each with the time for which its owner
/// node had been unreachable. Returns `None` if the file is corrupt.
fn decode_cache(text: &[u8]) -> Option<(u64, Vec<(Duration, Delta)>)> {
    let end = text.iter().position(|byte| *byte == b'\n')?;
    let (header, body) = (text.get(..end)?, text.get(end + 1..)?);
    if header != format!("{HEADER_PREFIX} {}", Md5::compute(body)).as_bytes() {
        tracing::warn!("ignoring the corrupt ephemeral instance cache file");
        return None;
    }
    let (written_ms, mut body) = body.split_first_chunk()?;
    let mut sets = Vec::new();
    while let Some((orphaned_for, rest)) = body.split_first_chunk() {
        let orphaned_for = Duration::from_millis(u64::from_le_bytes(*orphaned_for));
        let (length, rest) = rest.split_first_chunk()?;
        let length = usize::try_from(u64::from_le_bytes(*length)).ok()?;
        let (delta, rest) = rest.split_at_checked(length)?;
        sets.push((orphaned_for, Delta::decode(delta).ok()?));
        body = rest;
    }
    Some((u64::from_le_bytes(*written_ms), sets))
}

#[cfg(test)]
mod tests {
    use quorate_core::naming::{ClientId, Instance, ServiceKey};
    use quorate_core::time::WallClock;

    use super::*;

    #[test]
    fn cache_file_round_trips_and_detects_corruption() {
        let registry = |epoch| Registry::new(1, epoch, WallClock::new(|| 1000));
        let (before, service) = (registry(1), ServiceKey::new("public", "G", "s").unwrap());
        let instance = Instance {
            ip: "1.1.1.1".into(),
            port: 80,
            cluster: None,
            weight: 0.1,
            enabled: true,
            healthy: true,
            metadata: [("k", "v")].into_iter().collect(),
            id: Default::default(),
        };
        let client = ClientId::for_address("1.1.1.1", 80);
        before.register(&service, &client, [instance].into(), Instant::now());
        let mut text = encode_cache(&before, 7);
        let after = registry(2);
        let (written_ms, read) = decode_cache(&text).unwrap();
        assert_eq!(written_ms, 7);
        for (orphaned_for, delta) in read {
            assert_eq!(orphaned_for, Duration::ZERO);
            after.restore_orphaned(delta, Instant::now());
        }
        assert_eq!(after.view(&service).instances, before.view(&service).instances);
        assert_eq!(after.counts().orphaned, 1);
        *text.last_mut().unwrap() = b'x';
        assert_eq!(decode_cache(&text), None);
        assert_eq!(decode_cache(b""), None);
    }
}
