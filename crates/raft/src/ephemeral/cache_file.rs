//! Saves the ephemeral instances to a cache file and loads them at startup, so that clients get the
//! last known instance lists instead of empty ones after the whole cluster restarts. More recent
//! data from a peer [overrides the file](super::orphan_merge).

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::content::Md5;
use quorate_core::naming::Registry;
use quorate_core::naming::registry::node_records::{Delta, SetId};
use quorate_core::time::to_millis;
use tokio::time::{Instant, sleep};

use super::grace::InstanceGrace;
use super::orphan_exchange::before;
use super::orphan_merge::OrphanMerge;
use super::sync::InstanceSync;
use crate::node::identity::sync_directory_of;

/// Minimum interval between writes of the cache file. It is written only if the registry has
/// changed.
const MIN_SAVE_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a write, for each MiB of the file. It bounds the CPU time that a large registry
/// takes. Unlike the duration of the write, the size does not depend on a slow moment of the disk.
const PAUSE_PER_MIB: Duration = Duration::from_millis(500);
const FILE_NAME: &str = "instances.known";
/// The start of the file's first line. That line ends with the MD5 of everything after it: the
/// write time in milliseconds since 1970, and then the deltas. Each delta is preceded by the
/// milliseconds for which its owner node had been unreachable, and by its length. If the node was not
/// part of a working cluster, four more bytes hold the seconds since it last was.
const HEADER_PREFIX: &str = "quorate instances 1";
/// Length of the first line.
const HEADER_BYTES: usize = HEADER_PREFIX.len() + 34;

impl InstanceSync {
    /// Writes the cache file periodically, until the node stops.
    pub(crate) async fn save_periodically(self: Arc<Self>) {
        let mut saved_change = 0;
        loop {
            let change = self.registry.change();
            let bytes = if change == saved_change { None } else { self.save().await };
            if bytes.is_some() {
                saved_change = change;
            }
            sleep(pause_after(bytes.unwrap_or_default())).await;
        }
    }

    /// Writes the cache file, and returns its size if it did. Writes nothing before the initial sync,
    /// which loads the previous file.
    pub(crate) async fn save(&self) -> Option<u64> {
        if !self.is_settled() {
            return None;
        }
        let registry = Arc::clone(&self.registry);
        let path = self.directory.join(FILE_NAME);
        let now_ms = self.clock.date().0;
        let current_age = self.grace.current_at().map_or(Duration::MAX, |it| it.elapsed());
        let save = move || write_cache(&path, &registry, now_ms, current_age);
        match self.tasks.host().run_blocking(save).await {
            Ok(Ok(bytes)) => Some(bytes),
            Ok(Err(error)) => {
                tracing::warn!(%error, "failed to write the ephemeral instance cache file");
                None
            }
            Err(_) => None,
        }
    }

    /// Loads the cached instances as orphans, whose owner nodes count as unreachable. A corrupt file
    /// is ignored, because the clients register again.
    pub(super) async fn load(&self) {
        let path = self.directory.join(FILE_NAME);
        let registry = Arc::clone(&self.registry);
        let grace = Arc::clone(&self.grace);
        let now = Instant::now();
        let now_ms = self.clock.date().0;
        let load = move || read_cache(&path, &registry, &grace, now, now_ms);
        match self.tasks.host().run_blocking(load).await {
            Ok(Ok(true)) => tracing::info!(
                records = self.registry.counts().orphaned,
                "loaded cached ephemeral instances; serving them until their clients reconnect"
            ),
            Ok(Err(error)) if error.kind() != io::ErrorKind::NotFound => {
                tracing::warn!(%error, "ignoring the corrupt ephemeral instance cache file");
            }
            _ => tracing::debug!("no cached ephemeral instances to load"),
        }
    }
}

/// Returns the time between a write of this size and the next.
fn pause_after(bytes: u64) -> Duration {
    MIN_SAVE_INTERVAL.max(PAUSE_PER_MIB * u32::try_from(bytes >> 20).unwrap_or(u32::MAX))
}

/// Returns the first line that belongs to the rest of a file.
fn header(file: &File) -> io::Result<String> {
    Ok(format!("{HEADER_PREFIX} {}\n", Md5::compute_file(file, HEADER_BYTES as u64)?))
}

/// Writes the cache file one delta at a time, because the registry can be large. Returns its size.
fn write_cache(
    path: &Path,
    registry: &Registry,
    now_ms: u64,
    current_age: Duration,
) -> io::Result<u64> {
    let temp_path = path.with_extension("tmp");
    let mut file =
        File::options().create(true).read(true).write(true).truncate(true).open(&temp_path)?;
    file.write_all(&[0; HEADER_BYTES])?;
    file.write_all(&now_ms.to_le_bytes())?;
    let orphaned_for: BTreeMap<SetId, Instant> =
        registry.peer_sets().into_iter().filter_map(|(set, since)| Some((set, since?))).collect();
    for delta in registry.parts() {
        let orphaned_ms =
            orphaned_for.get(&delta.set).map_or(0, |since| to_millis(since.elapsed()));
        file.write_all(&orphaned_ms.to_le_bytes())?;
        let delta = delta.encode();
        file.write_all(&(delta.len() as u64).to_le_bytes())?;
        file.write_all(&delta)?;
    }
    if current_age.as_secs() > 1 {
        file.write_all(&u32::try_from(current_age.as_secs()).unwrap_or(u32::MAX).to_le_bytes())?;
    }
    file.write_all_at(header(&file)?.as_bytes(), 0)?;
    file.sync_all()?;
    fs::rename(temp_path, path)?;
    sync_directory_of(path)?;
    Ok(file.metadata()?.len())
}

fn read_number(mut file: &File) -> io::Result<u64> {
    let mut bytes = [0; 8];
    file.read_exact(&mut bytes).map(|()| u64::from_le_bytes(bytes))
}

/// Returns the milliseconds from the last time that the file's node was part of a working cluster to
/// the write of the file. `first_delta` is the position of the first delta's entry.
fn read_current_age_ms(file: &File, first_delta: u64) -> io::Result<u64> {
    let mut bytes = [0; 8];
    let mut position = first_delta;
    while file.read_exact_at(&mut bytes, position.saturating_add(8)).is_ok() {
        position = position.saturating_add(16).saturating_add(u64::from_le_bytes(bytes));
    }
    let mut seconds = [0; 4];
    if position < file.metadata()?.len() {
        file.read_exact_at(&mut seconds, position)?;
    }
    Ok(u64::from(u32::from_le_bytes(seconds)) * 1000)
}

/// Merges the deltas of the cache file one at a time. Returns whether that changed the registry.
fn read_cache(
    path: &Path,
    registry: &Registry,
    grace: &InstanceGrace,
    now: Instant,
    now_ms: u64,
) -> io::Result<bool> {
    let mut file = File::open(path)?;
    let mut first_line = [0; HEADER_BYTES];
    file.read_exact(&mut first_line)?;
    if header(&file)?.as_bytes() != first_line {
        return Err(io::Error::other("checksum mismatch"));
    }
    let file_age_ms = now_ms.saturating_sub(read_number(&file)?);
    let before_write = |age_ms: u64| before(now, file_age_ms.saturating_add(age_ms));
    let current_at = before_write(read_current_age_ms(&file, HEADER_BYTES as u64 + 8)?);
    let changes = registry.change();
    let mut merge = OrphanMerge::new(registry, grace, current_at);
    while let Ok(orphaned_ms) = read_number(&file) {
        let mut delta = Vec::new();
        (&file).take(read_number(&file)?).read_to_end(&mut delta)?;
        // If the monotonic clock cannot represent the time, using `now` retains the instances
        // longer, which is the safe direction.
        let since = before_write(orphaned_ms).unwrap_or(now);
        merge.add(Delta::decode(&delta).map_err(io::Error::other)?, since);
    }
    merge.finish();
    Ok(registry.change() != changes)
}

#[cfg(test)]
mod tests {
    use quorate_core::naming::{ClientId, Instance, ServiceKey};
    use quorate_core::time::WallClock;

    use super::*;

    #[test]
    fn cache_file_round_trips_and_detects_corruption() {
        let registry = |epoch| Registry::new(1, epoch, WallClock::new(|| 1000));
        let before = registry(1);
        let service = ServiceKey::new("public", "G", "s").unwrap();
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
        let directory = tempfile::tempdir().unwrap();
        let after = registry(2);
        let path = directory.path().join(FILE_NAME);
        let after = Arc::new(after);
        let grace = InstanceGrace::new(Arc::clone(&after), 50);
        let now = Instant::now();
        grace.begin_outage(now);
        let read = |now_ms| read_cache(&path, &after, &grace, now, now_ms).ok();
        write_cache(&path, &before, 7, Duration::from_secs(600)).unwrap();
        assert_eq!((read(1007), after.counts().orphaned), (Some(true), 1));
        assert_eq!(grace.current_at(), now.checked_sub(Duration::from_secs(601)));
        write_cache(&path, &before, 7, Duration::ZERO).unwrap();
        assert_eq!(read(1007), Some(false));
        assert_eq!(grace.current_at(), now.checked_sub(Duration::from_secs(1)));
        assert_eq!(after.view(&service).instances, before.view(&service).instances);

        // The released format.
        let delta = before.parts()[0].encode();
        let body = [[7, 0, delta.len() as u64].map(u64::to_le_bytes).concat(), delta].concat();
        let first_line = format!("quorate instances 1 {}\n", Md5::compute(&body));
        let mut text = [first_line.into_bytes(), body].concat();
        assert_eq!(fs::read(&path).unwrap(), text);

        *text.last_mut().unwrap() = b'x';
        for corrupt in [text, Vec::new()] {
            fs::write(&path, corrupt).unwrap();
            assert_eq!(read(7), None);
        }
    }
}
