//! A cache file of the ephemeral instances, so that clients get the last known lists instead of
//! empty ones after the whole cluster restarts. If peers kept running, the cache is valid only for
//! as long as they would have retained the instances.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::content::Md5;
use quorate_core::naming::Registry;
use quorate_core::naming::registry::set::{Delta, SetId};
use tokio::time::{Instant, sleep};

use super::Instances;
use crate::identity::write_durably;

/// Minimum interval between writes. The file is written only after a change.
const EVERY: Duration = Duration::from_secs(1);
/// Writing may take at most one part in this many of the elapsed time.
const SHARE: u32 = 100;
const NAME: &str = "instances.known";
/// The start of the first line, which ends with the MD5 of the rest of the file. The rest is the
/// write time in milliseconds since 1970, and then the deltas. Each delta is preceded by the
/// milliseconds for which its node had been unreachable, and by its length.
const HEAD: &str = "quorate instances 1";

impl Instances {
    /// Writes the cache file periodically, until the node stops.
    pub(crate) async fn note(self: Arc<Self>) {
        let mut written = 0;
        loop {
            let begun = Instant::now();
            let now = self.registry.change();
            if now != written && self.save().await {
                written = now;
            }
            let pause = sleep(EVERY.max(begun.elapsed() * SHARE));
            if self.stop.run_until_cancelled(pause).await.is_none() {
                return;
            }
        }
    }

    /// Writes the cache file. Returns false on failure, or if the file has not been loaded yet.
    pub(crate) async fn save(&self) -> bool {
        if !*self.settled.borrow() {
            return false;
        }
        let registry = Arc::clone(&self.registry);
        let path = self.directory.join(NAME);
        let now_ms = self.clock.date().0;
        let save = move || write_durably(&path, &written(&registry, now_ms));
        match self.host().blocking(save).await {
            Ok(Ok(())) => true,
            Ok(Err(error)) => {
                tracing::warn!(%error, "failed to write the ephemeral instance cache file");
                false
            }
            Err(_) => false,
        }
    }

    /// Loads the cache file. With a `limit`, its nodes count as unreachable since the file was
    /// written, and an older file is ignored. Without one, they count as unreachable from now. A
    /// corrupt file is ignored, because the clients register again.
    pub(super) async fn load(&self, limit: Option<Duration>) {
        let path = self.directory.join(NAME);
        let read = self.host().blocking(move || parts(&std::fs::read(path).ok()?)).await;
        let Ok(Some((written_ms, parts))) = read else {
            tracing::debug!("no cached ephemeral instances to load");
            return;
        };
        let age = Duration::from_millis(self.clock.date().0.saturating_sub(written_ms));
        if limit.is_some_and(|limit| age >= limit) {
            return;
        }
        let (now, registry) = (Instant::now(), &self.registry);
        let age = limit.map_or(Duration::ZERO, |_| age);
        for (silent, part) in parts {
            // The monotonic clock may not reach back that far. The instances are then retained
            // longer, never shorter.
            let since = now.checked_sub(age + silent).unwrap_or(now);
            registry.remember(part, since);
        }
        let records = registry.counts().silent;
        tracing::info!(
            records,
            "loaded cached ephemeral instances; serving them until their clients reconnect"
        );
    }
}

fn written(registry: &Registry, now_ms: u64) -> Vec<u8> {
    let mut body = now_ms.to_le_bytes().to_vec();
    let silent: BTreeMap<SetId, Instant> =
        registry.known_sets().into_iter().filter_map(|(set, since)| Some((set, since?))).collect();
    for part in registry.parts() {
        let silent = silent.get(&part.set).map_or(0, |since| since.elapsed().as_millis());
        body.extend_from_slice(&u64::try_from(silent).unwrap_or(u64::MAX).to_le_bytes());
        let part = part.encode();
        body.extend_from_slice(&(part.len() as u64).to_le_bytes());
        body.extend_from_slice(&part);
    }
    let mut written = format!("{HEAD} {}\n", Md5::of(&body)).into_bytes();
    written.append(&mut body);
    written
}

/// Parses the cache file into its write time and its deltas, each with the time for which its node
/// had been unreachable.
fn parts(text: &[u8]) -> Option<(u64, Vec<(Duration, Delta)>)> {
    let end = text.iter().position(|byte| *byte == b'\n')?;
    let (head, body) = (text.get(..end)?, text.get(end + 1..)?);
    if head != format!("{HEAD} {}", Md5::of(body)).as_bytes() {
        tracing::warn!("ignoring the corrupt ephemeral instance cache file");
        return None;
    }
    let (written_ms, mut body) = body.split_first_chunk()?;
    let mut parts = Vec::new();
    while let Some((silent, rest)) = body.split_first_chunk() {
        let silent = Duration::from_millis(u64::from_le_bytes(*silent));
        let (length, rest) = rest.split_first_chunk()?;
        let length = usize::try_from(u64::from_le_bytes(*length)).ok()?;
        let (part, rest) = rest.split_at_checked(length)?;
        parts.push((silent, Delta::decode(part).ok()?));
        body = rest;
    }
    Some((u64::from_le_bytes(*written_ms), parts))
}

#[cfg(test)]
mod tests {
    use quorate_core::naming::{ClientId, Instance, ServiceKey};
    use quorate_core::time::WallClock;

    use super::*;

    #[test]
    fn what_is_written_is_read_and_damage_is_noticed() {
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
        let client = ClientId::of_address("1.1.1.1", 80);
        before.register(&service, &client, [instance].into(), Instant::now());
        let mut text = written(&before, 7);
        let after = registry(2);
        let (written_ms, read) = parts(&text).unwrap();
        assert_eq!(written_ms, 7);
        for (silent, part) in read {
            assert_eq!(silent, Duration::ZERO);
            after.remember(part, Instant::now());
        }
        assert_eq!(after.seen(&service).instances, before.seen(&service).instances);
        assert_eq!(after.counts().silent, 1);
        *text.last_mut().unwrap() = b'x';
        assert_eq!(parts(&text), None);
        assert_eq!(parts(b""), None);
    }
}
