//! The leader's view of one address. The real [`join`] is the simulation's only source of clients.

use std::collections::BTreeMap;

use super::super::gates::sample::ListenersAt;
use super::channels::AddressChannels;
use super::items::NEW;
use crate::domain::clients::config_client::ConfigClient;
use crate::domain::clients::item::{ClientItemKind, ItemName, ItemRelation};
use crate::domain::clients::model::join::join;

/// The users of one config at one address.
#[derive(Debug, Default)]
pub(super) struct ConfigUsers {
    pub(super) listeners: ListenersAt,
    pub(super) clients: Vec<ConfigClient>,
}

#[derive(Debug)]
pub(super) struct AddressSurvey {
    pub(super) configs: BTreeMap<ItemName, ConfigUsers>,
    /// The time from which another survey can differ, even without a request.
    pub(super) expires_ms: u64,
}

impl AddressSurvey {
    pub(super) fn new(channels: &AddressChannels, now_ms: u64) -> Self {
        let reported = channels.report(now_ms);
        let mut configs = BTreeMap::<_, ConfigUsers>::new();
        for channel in &reported {
            for (name, used, _) in
                channel.allowed().filter(|it| it.0.kind == ClientItemKind::Config)
            {
                let listeners = &mut configs.entry(name.clone()).or_default().listeners;
                if channel.is_open() && used.relation == ItemRelation::Listens {
                    listeners.all += 1;
                    listeners.outdated += usize::from(used.held.md5 != Some(NEW.0));
                }
            }
        }
        // The join considers how long an open channel has outlived a closed one.
        let depends_on_time = reported.iter().any(|it| it.is_open())
            && reported.iter().any(|it| it.closed_ms.is_some());
        let expires_ms =
            if depends_on_time { now_ms } else { channels.next_expiry(now_ms).unwrap_or(u64::MAX) };
        let processes = join(reported);
        for (name, users) in &mut configs {
            users.clients.extend(processes.iter().flat_map(|it| it.clients_of(name, true)));
        }
        Self { configs, expires_ms }
    }
}
