//! This node's events, limited in size. They are kept as the JSON lines of the file, so that an
//! event is serialized only once.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

use quorate_core::naming::{ChangeEffect, ServiceKey};
use serde::{Deserialize, Serialize};

use super::event::{ServiceEvent, ServiceEventKind};
use crate::domain::discovery::verdict::Turnover;

/// Maximum size of all events. Exceeding it trims them to `TRIMMED_BYTES`.
pub(super) const MAX_BYTES: usize = 8 << 20;
const TRIMMED_BYTES: usize = MAX_BYTES / 4 * 3;
const MAX_EVENTS_PER_SERVICE: usize = 2000;
/// The number of events that a service keeps until it is removed as a whole.
const MIN_EVENTS_PER_SERVICE: usize = 30;

/// The latest Unix times in milliseconds at which events may be missing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TimelineGaps {
    /// Time up to which the size limit may have removed events.
    pub trimmed_ms: Option<u64>,
    /// Time up to which overload or a damaged file may have lost events.
    pub dropped_ms: Option<u64>,
}

impl TimelineGaps {
    pub(super) fn merge(&mut self, other: Self) {
        self.trimmed_ms = self.trimmed_ms.max(other.trimmed_ms);
        self.dropped_ms = self.dropped_ms.max(other.dropped_ms);
    }
}

/// One node's events of a service.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct NodeEvents {
    pub(super) events: Vec<ServiceEvent>,
    pub(super) gaps: TimelineGaps,
}

/// A line of the file.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
enum TimelineLine {
    Event(ServiceKey, Box<ServiceEvent>),
    /// The time of the newest event that was removed from the service of the preceding lines.
    Trimmed(ServiceKey, Option<u64>),
    Gaps(TimelineGaps),
}

impl TimelineLine {
    fn encode(&self) -> String {
        // Serializing strings and numbers cannot fail.
        serde_json::to_string(self).unwrap_or_default() + "\n"
    }
}

struct EncodedEvent {
    time_ms: u64,
    kind: ServiceEventKind,
    turnover: Option<Turnover>,
    line: Box<str>,
}

impl EncodedEvent {
    fn decode(&self) -> Option<ServiceEvent> {
        let Ok(TimelineLine::Event(_, event)) = serde_json::from_str(&self.line) else {
            return None;
        };
        Some(*event)
    }
}

struct ServiceHistory {
    events: VecDeque<EncodedEvent>,
    trimmed_ms: Option<u64>,
}

impl ServiceHistory {
    /// Removes all but the newest `count` events, and returns the bytes that this frees.
    fn keep_newest(&mut self, count: usize) -> usize {
        let excess = self.events.len().saturating_sub(count);
        let mut freed = 0;
        for event in self.events.drain(..excess) {
            self.trimmed_ms = self.trimmed_ms.max(Some(event.time_ms));
            freed += event.line.len();
        }
        self.events.shrink_to(2 * count);
        freed
    }

    fn has_incident(&self) -> bool {
        self.events.iter().any(|it| it.kind != ServiceEventKind::Instance(ChangeEffect::Registered))
    }
}

/// The events of all services.
#[derive(Default)]
pub(super) struct EventHistory {
    services: BTreeMap<ServiceKey, ServiceHistory>,
    bytes: usize,
    /// The dropped events, and the services that were removed as a whole.
    gaps: TimelineGaps,
    /// The lines that the file lacks.
    unsaved: String,
}

impl EventHistory {
    pub(super) fn push(&mut self, service: ServiceKey, event: ServiceEvent) {
        let time_ms = event.time_ms;
        let kind = event.kind;
        let turnover = event.turnover();
        let line = TimelineLine::Event(service.clone(), Box::new(event)).encode();
        self.unsaved.push_str(&line);
        self.insert(service, EncodedEvent { time_ms, kind, turnover, line: line.into() });
    }

    pub(super) fn mark_dropped(&mut self, time_ms: u64) {
        self.gaps.dropped_ms = Some(time_ms);
        self.unsaved.push_str(&TimelineLine::Gaps(self.gaps).encode());
    }

    fn insert(&mut self, service: ServiceKey, event: EncodedEvent) {
        // A service that is new here may be one of those that were removed.
        let empty = ServiceHistory { events: VecDeque::new(), trimmed_ms: self.gaps.trimmed_ms };
        let history = self.services.entry(service).or_insert(empty);
        self.bytes += event.line.len();
        history.events.push_back(event);
        self.bytes -= history.keep_newest(MAX_EVENTS_PER_SERVICE);
        if self.bytes > MAX_BYTES {
            self.trim();
        }
    }

    /// Trims the largest namespaces to an equal size. In each, it shortens the longest histories. If
    /// that is not enough, it removes the least recently changed services, starting with those that
    /// have only registrations.
    fn trim(&mut self) {
        let mut namespaces = HashMap::<&str, (usize, Vec<&mut ServiceHistory>)>::new();
        for (service, history) in &mut self.services {
            let (bytes, all) = namespaces.entry(service.namespace()).or_default();
            *bytes += history.events.iter().map(|it| it.line.len()).sum::<usize>();
            all.push(history);
        }
        let mut namespaces: Vec<_> = namespaces.into_values().collect();
        namespaces.sort_by_key(|(bytes, _)| Reverse(*bytes));
        self.bytes = 0;
        while let Some((mut bytes, mut all)) = namespaces.pop() {
            let share = (TRIMMED_BYTES - self.bytes) / (namespaces.len() + 1);
            let mut count = MAX_EVENTS_PER_SERVICE / 2;
            while bytes > share && count >= MIN_EVENTS_PER_SERVICE {
                bytes -= all.iter_mut().map(|it| it.keep_newest(count)).sum::<usize>();
                count /= 2;
            }
            all.sort_by_cached_key(|it| (it.has_incident(), it.events.back().map(|it| it.time_ms)));
            for history in all {
                if bytes <= share {
                    break;
                }
                bytes -= history.keep_newest(0);
                self.gaps.trimmed_ms = self.gaps.trimmed_ms.max(history.trimmed_ms);
            }
            self.bytes += bytes;
        }
        self.services.retain(|_, history| !history.events.is_empty());
    }

    pub(super) fn events(&self, service: &ServiceKey) -> NodeEvents {
        let history = self.services.get(service);
        let events = history.into_iter().flat_map(|it| &it.events).filter_map(EncodedEvent::decode);
        let trimmed_ms = history.map_or(self.gaps.trimmed_ms, |it| it.trimmed_ms);
        NodeEvents { events: events.collect(), gaps: TimelineGaps { trimmed_ms, ..self.gaps } }
    }

    pub(super) fn last_change(&self, service: &ServiceKey) -> Option<ServiceEvent> {
        let changes = self.services.get(service)?.events.iter().filter(|it| {
            matches!(it.kind, ServiceEventKind::Instance(_) | ServiceEventKind::Deleted)
        });
        changes.max_by_key(|it| (it.time_ms, it.kind == ServiceEventKind::Deleted))?.decode()
    }

    pub(super) fn last_receipt(&self, service: &ServiceKey) -> Option<ServiceEvent> {
        let events = self.services.get(service)?.events.iter();
        let receipts = events.filter(|it| it.kind == ServiceEventKind::ConfigReceived);
        receipts.max_by_key(|it| it.time_ms)?.decode()
    }

    /// Returns each service's turnover since a time, and its last deregistration before that.
    pub(super) fn turnover(
        &self,
        since_ms: u64,
        namespaces: Option<&BTreeSet<String>>,
    ) -> BTreeMap<ServiceKey, Vec<(u64, Turnover)>> {
        let ranges = namespaces.into_iter().flatten().map(|id| ServiceKey::namespace_range(id));
        let all = namespaces.is_none().then(|| self.services.iter()).into_iter().flatten();
        let selected = ranges.flat_map(|range| self.services.range(range)).chain(all);
        let services = selected.filter_map(|(service, history)| {
            let all = history.events.iter().filter_map(|it| Some((it.time_ms, it.turnover?)));
            let left = all.clone().rfind(|it| it.0 < since_ms && it.1 == Turnover::Left);
            let changes: Vec<_> =
                left.into_iter().chain(all.filter(|it| it.0 >= since_ms)).collect();
            (!changes.is_empty()).then(|| (service.clone(), changes))
        });
        services.collect()
    }

    pub(super) fn services_with_incidents(&self) -> impl Iterator<Item = &ServiceKey> {
        self.services.iter().filter(|(_, it)| it.has_incident()).map(|(service, _)| service)
    }

    pub(super) fn take_unsaved(&mut self) -> String {
        std::mem::take(&mut self.unsaved)
    }

    /// Returns the content of a file with only the retained events.
    pub(super) fn encode(&self) -> String {
        let mut text = TimelineLine::Gaps(self.gaps).encode();
        text.reserve(self.bytes);
        for (service, history) in &self.services {
            text.extend(history.events.iter().map(|it| &*it.line));
            if history.trimmed_ms != self.gaps.trimmed_ms {
                text.push_str(&TimelineLine::Trimmed(service.clone(), history.trimmed_ms).encode());
            }
        }
        text
    }

    /// Adds the lines of a file, and returns the number of corrupt ones.
    pub(super) fn load(&mut self, text: &str) -> usize {
        let mut corrupt = 0;
        for line in text.split_inclusive('\n') {
            match serde_json::from_str(line).ok().filter(|_| line.ends_with('\n')) {
                Some(TimelineLine::Event(service, event)) => {
                    let time_ms = event.time_ms;
                    let kind = event.kind;
                    let turnover = event.turnover();
                    self.insert(
                        service,
                        EncodedEvent { time_ms, kind, turnover, line: line.into() },
                    );
                }
                Some(TimelineLine::Trimmed(service, time_ms)) => {
                    self.services.entry(service).and_modify(|it| it.trimmed_ms = time_ms);
                }
                Some(TimelineLine::Gaps(gaps)) => self.gaps.merge(gaps),
                None => corrupt += 1,
            }
        }
        corrupt
    }

    /// Puts the saved events before those that were added while the file was being read.
    pub(super) fn prepend(&mut self, saved: Self) {
        let added = std::mem::replace(self, saved).unsaved;
        self.load(&added);
        self.unsaved.push_str(&added);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn service(name: &str) -> ServiceKey {
        ServiceKey::new("public", "G", name).unwrap()
    }

    fn event(effect: ChangeEffect, time_ms: u64) -> ServiceEvent {
        let event = ServiceEvent::new(ServiceEventKind::Instance(effect), time_ms);
        ServiceEvent { ip: Some("x".repeat(4000)), ..event }
    }

    #[test]
    fn old_incident_survives_flapping_and_new_services() {
        let mut history = EventHistory::default();
        history.push(service("quiet"), event(ChangeEffect::Removed, 1));
        for time in 2..2500 {
            history.push(service("flapping"), event(ChangeEffect::Removed, time));
            history.push(service(&format!("new-{time}")), event(ChangeEffect::Registered, time));
            assert!(history.bytes <= MAX_BYTES);
        }
        let mut loaded = EventHistory::default();
        assert_eq!(loaded.load(&history.encode()), 0);
        for history in [history, loaded] {
            let [quiet, flapping, removed] =
                ["quiet", "flapping", "new-2"].map(|name| history.events(&service(name)));
            assert_eq!((quiet.events.len(), quiet.gaps.trimmed_ms), (1, None));
            assert_eq!(flapping.gaps.trimmed_ms, Some(flapping.events[0].time_ms - 1));
            assert!(removed.events.is_empty() && removed.gaps.trimmed_ms >= Some(2));
        }
    }

    #[test]
    fn torn_file_keeps_complete_lines() {
        let line = "{\"event\":[\"public\\u0002G\\u0002s\",{\"timeMs\":7,\"type\":\"removed\"}]}\n";
        for length in 1..line.len() {
            let mut history = EventHistory::default();
            let text = format!("{line}\0\0\n{line}{}", line.get(..length).unwrap());
            assert_eq!(history.load(&text), 2);
            assert_eq!(history.events(&service("s")).events.len(), 2);
        }
    }

    #[test]
    fn retired_services_do_not_trim_another_namespace() {
        let mut history = EventHistory::default();
        let other = ServiceKey::new("pay", "G", "s").unwrap();
        (0..100).for_each(|time| history.push(other.clone(), event(ChangeEffect::Removed, time)));
        for time in 100..3000 {
            history.push(service(&time.to_string()), event(ChangeEffect::Removed, time));
        }
        assert!(history.bytes <= MAX_BYTES && history.events(&service("100")).events.is_empty());
        assert_eq!(history.events(&other).events.len(), 100);
    }
}
