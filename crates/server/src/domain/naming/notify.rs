//! Notifies subscribers of service changes. The first change is pushed at once. Further changes
//! within the merge window are pushed together when it ends.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_core::naming::ServiceKey;
use tokio::time::{Instant, sleep_until};

use super::state::Naming;
use crate::domain::events::EventSubject;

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
    loop {
        let next = windows.waiting.first().map(|(at, _)| *at);
        let changed = tokio::select! {
            changed = registry.changed() => changed,
            () = sleep_until(next.unwrap_or_else(Instant::now)), if next.is_some() => {
                Default::default()
            }
        };
        if changed.any {
            naming.feed.record_all();
            naming.events.record(EventSubject::Services);
        }
        for service in &changed.services {
            naming.feed.record(service);
            naming.events.record(EventSubject::Service(service.clone()));
        }
        let now = Instant::now();
        // A service whose window ends may also have just changed. The set avoids a double push.
        let mut to_notify: BTreeSet<_> = windows.due(now).into_iter().collect();
        let changed = if changed.any {
            naming.subscriptions.services()
        } else {
            changed.services.into_iter().filter(|it| naming.subscriptions.has(it)).collect()
        };
        to_notify.extend(changed.into_iter().filter(|service| windows.admits(service, now)));
        if !naming.switches().push_enabled {
            continue;
        }
        for service in to_notify {
            naming.subscriptions.notify(&service);
            windows.open.insert(service, now + naming.settings.merge_window);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn changes_are_merged_until_window_ends() {
        let (mut windows, start) = (MergeWindows::default(), Instant::now());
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
