//! The measurements that the leader takes of a simulated fleet.

use std::time::Duration;

use super::super::gates::probe::ProbeOutcome;
use super::super::gates::sample::{ClientSample, ConfigSample, NodeSample};
use super::items::{self, NAMESPACE, NEW, OLD};
use super::pods::{PodPhase, SimulatedFleet, SimulatedPod};
use super::scenario::FleetChange;
use crate::domain::clients::config_client::ConfigClients;

impl SimulatedFleet {
    /// Returns the sample that the leader takes now. It comes from the nodes, not from the pods.
    pub(super) fn sample(&mut self, interval: Duration) -> ClientSample {
        let mut sample = ClientSample::new(NAMESPACE, self.now * 1000 + 999, interval);
        let running: Vec<_> = self.nodes.running().collect();
        let surveys = self.nodes.survey(sample.date);
        for index in 0..self.scenario.services.iter().map(|it| it.config + 1).max().unwrap() {
            let config = &items::changed_config(index).name;
            let response = |&process| NodeSample { process, ..NodeSample::default() };
            let mut responses: Vec<_> = running.iter().map(response).collect();
            let mut found = ConfigClients::default();
            for &(address, survey) in &surveys {
                let Some(users) = survey.configs.get(config) else { continue };
                found.clients.extend_from_slice(&users.clients);
                // The leader merges the responses, so one of them can have all listeners.
                if users.listeners.all > 0 {
                    responses[0].listeners.insert(address.clone(), users.listeners);
                }
            }
            sample.add_config(ConfigSample::new(&config.name, *NEW, Some(*OLD)), responses, found);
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
