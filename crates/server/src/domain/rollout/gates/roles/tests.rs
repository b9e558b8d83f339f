//! Tests of each predicate. Times are in seconds, and a client has lasted after 60.

use std::sync::LazyLock;
use std::time::Duration;

use super::*;
use crate::domain::clients::client_identity::ClientIdentity;
use crate::domain::clients::config_client::{ClientEnd, HeldContent};

const ROLLOUT_START: u64 = 990;
const NOW: u64 = 1000;
const CONTENT: Md5 = Md5([1; 16]);

static SAMPLE: LazyLock<ClientSample> =
    LazyLock::new(|| ClientSample::new("public", NOW * 1000, Duration::from_secs(5)));

fn roles(clients: &[ConfigClient]) -> ClientRoles<'_> {
    ClientRoles::new(&SAMPLE, CONTENT, ROLLOUT_START * 1000, clients.iter())
}

fn listener(name: &str, connected: u64) -> ConfigClient {
    ConfigClient {
        identity: ClientIdentity { application: name.to_owned(), ..ClientIdentity::default() },
        application: Application::Named(name.to_owned()),
        connection: Some(connected),
        connected_ms: Some(connected * 1000),
        has_listened: true,
        content: None,
        has_registered: false,
        services: Vec::new(),
        instances: Vec::new(),
        end: None,
    }
}

fn provider(name: &str, connected: u64) -> ConfigClient {
    ConfigClient { has_registered: true, ..listener(name, connected) }
}

fn ended(client: ConfigClient, kind: EndKind, time: u64) -> ConfigClient {
    ConfigClient { end: Some(ClientEnd { kind, time_ms: time * 1000 }), ..client }
}

fn job(connected: u64, length: u64) -> ConfigClient {
    ended(listener("report", connected), EndKind::NeverRegistered, connected + length)
}

/// Two runs of three seconds from before the rollout.
fn periodic_job() -> [ConfigClient; 2] {
    [job(800, 3), job(900, 3)]
}

fn run(client: ConfigClient) -> WatchedClient {
    let is_stopped = client.end.is_some();
    let mut run = WatchedClient::new(client, 0);
    run.is_stopped = is_stopped;
    run
}

fn updated(client: ConfigClient) -> WatchedClient {
    let content = Some(HeldContent { md5: CONTENT, since_ms: None, is_initial: true });
    let mut run = run(ConfigClient { content, ..client });
    run.received_ms = Some(ROLLOUT_START * 1000);
    run
}

#[test]
fn predates_rollout_includes_long_polls() {
    let roles = roles(&[]);
    assert!(roles.predates_rollout(&listener("orders", ROLLOUT_START - 1)));
    assert!(!roles.predates_rollout(&listener("orders", ROLLOUT_START)));
    assert!(
        roles.predates_rollout(&ConfigClient { connected_ms: None, ..listener("orders", NOW) })
    );
}

#[test]
fn starting_pod_is_new_and_unregistered_in_a_program_that_registers() {
    let clients = [provider("orders", 0)];
    let roles = roles(&clients);
    assert!(roles.is_starting_pod(&listener("orders", 995)));
    assert!(!roles.is_starting_pod(&provider("orders", 995)));
    assert!(!roles.is_starting_pod(&listener("orders", 985)));
    assert!(!roles.is_starting_pod(&listener("worker", 995)));
}

#[test]
fn start_finishes_by_registering_or_lasting() {
    let clients = [provider("orders", 0)];
    assert!(!roles(&clients).has_finished_starting(&listener("orders", 941)));
    assert!(roles(&clients).has_finished_starting(&listener("orders", 940)));
    assert!(roles(&clients).has_finished_starting(&provider("orders", NOW)));
    assert!(roles(&[]).has_finished_starting(&listener("orders", NOW)));
}

#[test]
fn finished_job_ends_with_the_change_like_earlier_runs() {
    let earlier = periodic_job();
    assert!(roles(&earlier).is_finished_job(&updated(job(991, 3))));
    assert!(!roles(&earlier).is_finished_job(&updated(job(991, 8))));
    assert!(!roles(&earlier).is_finished_job(&updated(listener("report", 991))));
    assert!(!roles(&earlier).is_finished_job(&run(job(991, 3))));
    assert!(!roles(&earlier[..1]).is_finished_job(&updated(job(991, 3))));
}

#[test]
fn running_job_is_at_most_twice_as_old_as_earlier_runs() {
    let earlier = periodic_job();
    let roles = roles(&earlier);
    assert!(roles.may_be_running_job(&listener("report", NOW - 6)));
    assert!(!roles.may_be_running_job(&listener("report", NOW - 7)));
    assert!(!roles.may_be_running_job(&listener("orders", NOW - 6)));
}

#[test]
fn job_is_ruled_out_by_an_earlier_a_long_or_a_crashed_run() {
    let roles = roles(&[]);
    assert!(!roles.rules_out_job(&job(991, 3)));
    assert!(!roles.rules_out_job(&job(980, 3)));
    assert!(roles.rules_out_job(&job(989, 3)));
    assert!(roles.rules_out_job(&job(900, 60)));
    assert!(roles.rules_out_job(&ended(provider("report", 991), EndKind::ConnectionLost, 994)));
}

#[test]
fn readers_starting_pods_and_finished_jobs_are_not_judged() {
    let clients = [provider("orders", 0), job(800, 3), job(900, 3)];
    let roles = roles(&clients);
    assert!(roles.is_judged(&run(listener("orders", 0))));
    assert!(roles.is_judged(&run(ConfigClient { has_listened: false, ..provider("orders", 0) })));
    assert!(!roles.is_judged(&run(ConfigClient { has_listened: false, ..listener("orders", 0) })));
    assert!(!roles.is_judged(&run(listener("orders", 995))));
    assert!(!roles.is_judged(&updated(job(991, 3))));
}

#[test]
fn applications_omit_jobs_but_keep_young_clients_of_others() {
    let runs = [listener("orders", 0), listener("orders", 995), job(991, 3)].map(run);
    let applications = roles(&[]).applications(runs.iter());
    let sizes: Vec<_> = applications.iter().map(|(name, runs)| (*name, runs.len())).collect();
    assert_eq!(sizes, [(&Application::Named("orders".to_owned()), 2)]);
}

#[test]
fn young_listener_counts_as_lasting_after_a_loss() {
    let earlier = periodic_job();
    let roles = roles(&earlier);
    let young = run(listener("report", NOW - 1));
    let lost = updated(job(991, 8));
    assert_eq!(roles.lasting_listeners(&[&young]).len(), 0);
    assert_eq!(roles.lasting_listeners(&[&young, &lost]).len(), 1);
}

#[test]
fn young_worker_is_lasting_only_if_it_predates_the_rollout() {
    let clients = [provider("orders", 0)];
    let roles = roles(&clients);
    assert_eq!(roles.lasting_listeners(&[&run(listener("worker", 985))]).len(), 1);
    assert_eq!(roles.lasting_listeners(&[&run(listener("worker", 995))]).len(), 0);
}

#[test]
fn canary_candidate_is_started_present_and_outside_the_cohort() {
    let clients = [provider("orders", 0)];
    let roles = roles(&clients);
    let can_become_canary = |change: fn(&mut WatchedClient)| {
        let mut candidate = run(provider("orders", 985));
        change(&mut candidate);
        roles.can_become_canary(&candidate)
    };
    assert!(can_become_canary(|_| {}));
    assert!(!can_become_canary(|it| it.is_selected = true));
    assert!(!can_become_canary(|it| it.missing_for = 1));
    assert!(!can_become_canary(|it| it.client.has_registered = false));
}
