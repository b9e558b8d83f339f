//! The facts that the nodes report about the simulated pods.

use std::sync::LazyLock;
use std::time::Duration;

use quorate_core::content::Md5;
use quorate_core::naming::ServiceKey;
use quorate_core::naming::registry::node_records::SetId;

use super::super::gates::probe::ProbeOutcome;
use super::super::gates::sample::{ClientSample, ConfigSample, ListenersAt, NodeSample};
use super::pods::{PodPhase, SimulatedFleet, SimulatedPod};
use super::scenario::FleetChange;
use crate::domain::applications::application::{Application, RegisteredInstance};
use crate::domain::applications::client_identity::ClientIdentity;
use crate::domain::applications::config_client::{
    ConfigClient, ConfigClients, EndKind, HeldContent,
};

pub(super) static NEW: LazyLock<Md5> = LazyLock::new(|| Md5::compute(b"new"));
static OLD: LazyLock<Md5> = LazyLock::new(|| Md5::compute(b"old"));
static SERVICES: LazyLock<[ServiceKey; 5]> = LazyLock::new(|| {
    std::array::from_fn(|it| ServiceKey::new("prod", "G", &format!("s{it}")).unwrap())
});

impl SimulatedFleet {
    /// Returns `None` if no node knows the pod as a client. All pods have the same user and SDK.
    fn client(&self, pod: &SimulatedPod) -> Option<ConfigClient> {
        let (profile, service) = (&self.scenario.services[pod.service], &SERVICES[pod.service]);
        let is_connected = matches!(pod.phase, PodPhase::Starting(_) | PodPhase::Running);
        let is_polling =
            pod.listens(profile) && pod.end.is_none_or(|it| it.kind == EndKind::Deregistered);
        if !is_connected || !profile.is_grpc && !is_polling {
            return None;
        }
        let has_registered = profile.registers && pod.phase == PodPhase::Running;
        let (address, name) =
            (pod.address.clone(), profile.is_named.then(|| service.name().to_owned()));
        let unnamed = if has_registered {
            Application::Service(service.clone())
        } else {
            Application::Unnamed
        };
        let connected_ms = profile.is_grpc.then_some(pod.connected_ms);
        let read_at = pod.updated_at.unwrap_or(pod.started_at);
        let has_read = profile.is_grpc && read_at >= pod.connected_ms / 1000;
        let instance =
            || RegisteredInstance { service: service.clone(), ip: pod.address.clone(), port: 80 };
        Some(ConfigClient {
            identity: ClientIdentity {
                address,
                application: name.clone().unwrap_or_default(),
                ..ClientIdentity::default()
            },
            application: name.map_or(unnamed, Application::Named),
            connection: connected_ms,
            connected_ms,
            has_listened: pod.listens(profile),
            content: Some(HeldContent {
                md5: if pod.updated_at.is_some() { *NEW } else { *OLD },
                since_ms: has_read.then_some(read_at * 1000 + 999),
                is_initial: has_read && read_at == pod.started_at,
            }),
            has_registered,
            instances: Vec::from_iter((has_registered && pod.end.is_none()).then(instance)),
            end: pod.end,
        })
    }

    /// Returns the sample that the leader takes now.
    pub(super) fn sample(&mut self, interval: Duration) -> ClientSample {
        let (now, services) = (self.now, &self.scenario.services);
        let mut sample = ClientSample::new("prod", now * 1000 + 999, interval);
        for config in 0..services.iter().map(|it| it.config + 1).max().unwrap() {
            let live = self.nodes.iter().filter(|(_, (_, until))| *until <= now);
            let response = |(&node, &(epoch, _))| NodeSample {
                process: SetId { node, epoch },
                ..NodeSample::default()
            };
            let (mut responses, mut found) =
                (Vec::from_iter(live.map(response)), ConfigClients::default());
            for pod in self
                .pods
                .iter()
                .chain(&self.ended)
                .filter(|it| services[it.service].config == config)
            {
                let service = &services[pod.service];
                let is_between_polls = !service.is_grpc && self.random.within(0..200) == 0;
                if pod.connected_ms > sample.date || is_between_polls {
                    continue;
                }
                found.clients.extend(self.client(pod));
                if pod.listens(service) && pod.end.is_none() {
                    let outdated = usize::from(pod.updated_at.is_none());
                    // The leader merges the responses, so one of them can have all listeners.
                    let listeners = responses[0].listeners.entry(pod.address.clone()).or_default();
                    listeners.add(ListenersAt { all: 1, outdated, ..ListenersAt::default() });
                }
            }
            sample.add_config(
                ConfigSample::new(&format!("c{config}"), *NEW, Some(*OLD)),
                responses,
                found,
            );
        }
        sample
    }

    /// Probes the port at an address. Starting and draining pods return 503.
    pub(super) fn probe(&self, address: &str) -> ProbeOutcome {
        let is_harmed = |pod: &SimulatedPod| {
            self.scenario.change == FleetChange::Unhealthy
                && self.scenario.harms(pod.service)
                && pod.updated_at.is_some()
        };
        let mut ready = self
            .pods
            .iter()
            .filter(|it| it.address == address && it.phase == PodPhase::Running)
            .peekable();
        if ready.peek().is_some() && !ready.any(is_harmed) {
            ProbeOutcome::Healthy
        } else {
            ProbeOutcome::Unhealthy("returned status 503".to_owned())
        }
    }
}
