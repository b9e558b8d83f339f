//! Tells the lasting clients of a config from jobs and starting pods, whose ends say nothing about a
//! change.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::content::Md5;

use super::roster::WatchedClient;
use super::sample::ClientSample;
use crate::domain::clients::application::Application;
use crate::domain::clients::config_client::{ConfigClient, EndKind};
use crate::domain::clients::runs::RoutineRuns;

/// What all clients of a config in one sample reveal about each of them.
pub(super) struct ClientRoles<'a> {
    sample: &'a ClientSample,
    /// The time at which the rollout started, or was last resumed.
    since_ms: u64,
    routine: RoutineRuns<'a>,
    /// The programs of which some client has registered an instance.
    registering: BTreeSet<[&'a str; 3]>,
}

impl<'a> ClientRoles<'a> {
    /// `md5` is that of the rollout's content.
    pub(super) fn new(
        sample: &'a ClientSample,
        md5: Md5,
        since_ms: u64,
        clients: impl Iterator<Item = &'a ConfigClient> + Clone,
    ) -> Self {
        let routine = RoutineRuns::without(md5, clients.clone());
        let registered = clients.filter(|it| it.has_registered);
        let registering = registered.map(ConfigClient::program).collect();
        Self { sample, since_ms, routine, registering }
    }

    /// Groups the runs that the gate judges by application.
    pub(super) fn applications<'r>(
        &self,
        runs: impl Iterator<Item = &'r WatchedClient>,
    ) -> BTreeMap<&'r Application, Vec<&'r WatchedClient>> {
        let mut applications = BTreeMap::<_, Vec<_>>::new();
        for run in runs.filter(|run| self.is_judged(run)) {
            applications.entry(&run.client.application).or_default().push(run);
        }
        applications.retain(|_, runs| runs.iter().any(|run| self.rules_out_job(&run.client)));
        applications
    }

    /// Returns the running listeners of one application that a step counts and waits for.
    pub(super) fn lasting_listeners<'r>(
        &self,
        runs: &[&'r WatchedClient],
    ) -> Vec<&'r WatchedClient> {
        // Once the application has lost a client with the change, none passes for a job.
        let has_losses = runs.iter().any(|it| it.is_stopped && it.received_ms.is_some());
        let is_lasting = |client: &ConfigClient| {
            let is_job = !has_losses && self.may_be_running_job(client);
            // A young client from before the rollout may be a worker, which never registers.
            !is_job && (self.has_finished_starting(client) || self.predates_rollout(client))
        };
        runs.iter().copied().filter(|it| it.is_listening() && is_lasting(&it.client)).collect()
    }

    /// Returns whether a lasting listener can replace a canary that has left.
    pub(super) fn can_become_canary(&self, run: &WatchedClient) -> bool {
        !run.is_selected && run.missing_for == 0 && self.has_finished_starting(&run.client)
    }

    fn is_judged(&self, run: &WatchedClient) -> bool {
        let has_only_read = !run.client.has_listened && !run.client.has_registered;
        !has_only_read && !self.is_starting_pod(&run.client) && !self.is_finished_job(run)
    }

    fn predates_rollout(&self, client: &ConfigClient) -> bool {
        // A long poll has no connection time, and `None` is less than any time.
        client.connected_ms < Some(self.since_ms)
    }

    /// Returns whether a new client has yet to register, as others of its program have.
    fn is_starting_pod(&self, client: &ConfigClient) -> bool {
        !self.sample.has_started(client)
            && !self.predates_rollout(client)
            && self.registering.contains(&client.program())
    }

    /// Returns whether a client is past its start. Where no client registers, all are.
    fn has_finished_starting(&self, client: &ConfigClient) -> bool {
        self.registering.is_empty() || self.sample.has_started(client)
    }

    /// Returns whether a client with the change has ended as its runs without the change do.
    fn is_finished_job(&self, run: &WatchedClient) -> bool {
        run.received_ms.is_some() && run.client.end.is_some() && self.routine.explain(&run.client)
    }

    /// Returns whether a running client is young enough to be another run of a periodic job.
    fn may_be_running_job(&self, client: &ConfigClient) -> bool {
        self.routine.may_include(client, self.sample.date)
    }

    /// Returns whether a run shows that its application is not a job. All runs of a job begin during
    /// the rollout and end soon, and none loses its connection while it has an instance.
    fn rules_out_job(&self, client: &ConfigClient) -> bool {
        let ran_at_start = self.predates_rollout(client)
            && client.end.is_none_or(|end| end.time_ms > self.since_ms);
        let was_lost = client.end_kind() == Some(EndKind::ConnectionLost);
        ran_at_start || self.sample.has_lasted(client) || was_lost
    }
}
