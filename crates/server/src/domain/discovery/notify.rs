//! Notifies subscribers of service changes. The first change is pushed at once. Further changes
//! within the merge window are pushed together when it ends. A large list has a longer window,
//! which limits the bytes per second that one service sends to each subscriber.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorate_core::naming::ServiceKey;
use quorate_core::naming::registry::ChangedServices;
use tokio::time::{Instant, sleep_until};

use super::state::Naming;
use crate::domain::events::invalidation::InvalidationSubject;

/// The minimum merge window per byte of the list, which allows each subscriber 1 MB/s per service.
const WINDOW_PER_BYTE: Duration = Duration::from_micros(1);
/// The longest merge window that the size of a list can cause.
const MAX_SCALED_WINDOW: Duration = Duration::from_secs(1);

/// Returns the merge window for a list of `bytes`. It is never shorter than the setting.
fn merge_window(setting: Duration, bytes: usize) -> Duration {
    let scaled = WINDOW_PER_BYTE.saturating_mul(u32::try_from(bytes).unwrap_or(u32::MAX));
    setting.max(scaled.min(MAX_SCALED_WINDOW))
}

/// The merge window of each recently pushed service: the time after a push during which further
/// changes are held back and then pushed together.
#[derive(Debug, Default)]
struct MergeWindows {
    open: BTreeMap<ServiceKey, Instant>,
    waiting: BTreeSet<(Instant, ServiceKey)>,
}

impl MergeWindows {
    /// Returns whether a change can be pushed now. If not, queues it for the end of the window.
    fn admits(&mut self, service: &ServiceKey, now: Instant) -> bool {
        match self.open.get(service).copied().filter(|until| *until > now) {
            Some(until) => {
                self.waiting.insert((until, service.clone()));
                false
            }
            None => true,
        }
    }

    fn due(&mut self, now: Instant) -> Vec<ServiceKey> {
        let mut due = Vec::new();
        while let Some((at, _)) = self.waiting.first()
            && *at <= now
            && let Some((_, service)) = self.waiting.pop_first()
        {
            due.push(service);
        }
        self.open.retain(|_, until| *until > now);
        due
    }
}

/// Notifies subscribers of changes until the server stops.
pub(crate) async fn run_notifications(naming: Arc<Naming>) {
    let registry = naming.node.naming();
    let mut windows = MergeWindows::default();
    // A restart of this task has lost the changes that were waiting for their windows.
    naming.list_changes.clear();
    naming.subscriptions.services().iter().for_each(|it| naming.subscriptions.notify(it));
    loop {
        let next = windows.waiting.first().map(|(at, _)| *at);
        let changed = tokio::select! {
            changed = registry.changed() => changed,
            () = sleep_until(next.unwrap_or_else(Instant::now)), if next.is_some() => {
                ChangedServices::default()
            }
            () = naming.withheld_push.notified() => {
                ChangedServices { any: true, ..ChangedServices::default() }
            }
        };
        // The registry collects the further changes meanwhile.
        naming.node.instance_lists_served().await;
        if changed.any {
            naming.feed.record_all();
            naming.invalidations.record(InvalidationSubject::Services);
        }
        for service in &changed.services {
            naming.feed.record(service);
        }
        naming
            .invalidations
            .record_each(changed.services.iter().cloned().map(InvalidationSubject::Service));
        let now = Instant::now();
        // A service whose window ends may also have just changed. The set avoids a double push.
        let mut to_notify: BTreeSet<_> = windows.due(now).into_iter().collect();
        let changed = if changed.any {
            naming.list_changes.clear();
            naming.subscriptions.services()
        } else {
            changed.services.into_iter().filter(|it| naming.subscriptions.has(it)).collect()
        };
        to_notify.extend(changed.into_iter().filter(|service| windows.admits(service, now)));
        if !naming.switches().push_enabled {
            continue;
        }
        for service in to_notify {
            // A snapshot of a large service takes a while, and there may be thousands of services.
            tokio::task::coop::consume_budget().await;
            // The previous list is a close enough estimate, and costs no serialization.
            let bytes = naming.bodies.get(&service, |_| true).map_or(0, |body| body.len());
            if !naming.record_notification(&service) {
                let until = now + naming.settings.merge_window;
                windows.open.insert(service, until);
                continue;
            }
            naming.subscriptions.notify(&service);
            windows.open.insert(service, now + merge_window(naming.settings.merge_window, bytes));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merge_window_grows_with_list_size_up_to_limit() {
        let ms = Duration::from_millis;
        for (setting, bytes, expected) in [
            (100, 0, 100),
            (100, 100_000, 100),
            (100, 600_000, 600),
            (100, usize::MAX, 1000),
            (5000, 600_000, 5000),
        ] {
            assert_eq!(merge_window(ms(setting), bytes), ms(expected), "{bytes} bytes");
        }
    }

    #[test]
    fn changes_are_merged_until_window_ends() {
        let mut windows = MergeWindows::default();
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let service = ServiceKey::new("public", "G", "s").unwrap();
        assert!(windows.admits(&service, at(0)));
        windows.open.insert(service.clone(), at(100));
        assert!(!windows.admits(&service, at(1)) && !windows.admits(&service, at(99)));
        assert_eq!(windows.due(at(99)), []);
        assert_eq!(windows.due(at(100)), std::slice::from_ref(&service));
        assert_eq!(windows.due(at(100)), []);
        assert!(windows.admits(&service, at(100)));
    }
}
