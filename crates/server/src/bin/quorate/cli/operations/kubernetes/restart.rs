//! Replaces the outdated pods of a StatefulSet without losing the quorum.
//!
//! Each step is decided from the current state alone, so an interrupted restart can be repeated.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use tokio::time::Instant;

use super::api::{ContainerStatus, KubernetesApi, ObjectMeta, Pod, StatefulSet};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Number of container restarts after which a new pod is considered unable to start. Two restarts
/// take about 15 seconds.
const MAX_RESTARTS: u32 = 2;

/// The next action of a restart.
#[derive(Debug)]
enum RestartStep<'a> {
    /// Wait for the described condition.
    Wait(String),
    /// Evict a ready pod, subject to the disruption budget.
    Evict(&'a ObjectMeta),
    /// Delete an unready pod, which may need the new template to recover. Without a quorum no pod
    /// is ready, and the disruption budget would never allow an eviction.
    Delete(&'a ObjectMeta),
    /// Stop, because a pod with the new template cannot start.
    Fail(String),
    Done,
}

/// Replaces all outdated pods, reports progress on standard error, and returns the pod count.
pub(super) async fn restart(api: &KubernetesApi, name: &str, timeout: Duration) -> Result<u32> {
    let deadline = Instant::now() + timeout;
    let mut last_progress = String::new();
    loop {
        let set = api.stateful_set(name).await?;
        let set = set.with_context(|| format!("StatefulSet {name:?} not found"))?;
        let mut pods = Vec::new();
        for ordinal in (0..set.spec.replicas).rev() {
            pods.extend(api.pod(&format!("{name}-{ordinal}")).await?);
        }
        let progress = match next_step(&set, &pods) {
            RestartStep::Done => return Ok(set.spec.replicas),
            RestartStep::Fail(reason) => {
                bail!("{reason}\nNo further pod was replaced. Correct the values or roll back.")
            }
            RestartStep::Wait(condition) => format!("waiting for {condition}"),
            RestartStep::Evict(pod) if api.evict(pod).await? => format!("evicted {}", pod.name),
            RestartStep::Delete(pod) if api.delete(pod).await? => format!("deleted {}", pod.name),
            RestartStep::Evict(pod) | RestartStep::Delete(pod) => {
                format!("waiting for the disruption budget to allow replacing {}", pod.name)
            }
        };
        if Instant::now() >= deadline {
            bail!("restart of {name} timed out after {} s: {progress}", timeout.as_secs());
        }
        if progress != last_progress {
            eprintln!("{progress}");
            last_progress = progress;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Decides the next step. `pods` has the existing pods, highest ordinal first.
fn next_step<'a>(set: &StatefulSet, pods: &'a [Pod]) -> RestartStep<'a> {
    if set.status.observed_generation < set.metadata.generation {
        return RestartStep::Wait("Kubernetes to observe the change".to_owned());
    }
    if let Some(pod) = pods.iter().find(|pod| pod.metadata.deletion_timestamp.is_some()) {
        return RestartStep::Wait(format!("{} to terminate", pod.metadata.name));
    }
    if pods.len() != set.spec.replicas as usize {
        return RestartStep::Wait("Kubernetes to create the missing pods".to_owned());
    }
    let (updated, outdated): (Vec<_>, Vec<_>) = pods.iter().partition(|pod| {
        pod.metadata.labels.get("controller-revision-hash") == Some(&set.status.update_revision)
    });
    // Replace no further pod until every updated one has started, so that a broken template takes
    // down at most one pod.
    if let Some(pod) = updated.iter().find(|pod| !all_containers(pod, |it| it.started)) {
        return not_started(pod);
    }
    let is_ready = |pod: &Pod| all_containers(pod, |it| it.ready);
    // Among the unready pods, first replace those whose containers have not started. A started pod
    // still serves reads, even without a quorum.
    let unready = outdated.iter().filter(|pod| !is_ready(pod));
    if let Some(pod) = unready.min_by_key(|pod| all_containers(pod, |it| it.started)) {
        return RestartStep::Delete(&pod.metadata);
    }
    if let Some(pod) = pods.iter().find(|pod| !is_ready(pod)) {
        return RestartStep::Wait(format!("{} to become ready", pod.metadata.name));
    }
    if set.status.available_replicas != set.spec.replicas {
        return RestartStep::Wait("all pods to stay ready for minReadySeconds".to_owned());
    }
    outdated.first().map_or(RestartStep::Done, |pod| RestartStep::Evict(&pod.metadata))
}

fn all_containers(pod: &Pod, condition: impl Fn(&ContainerStatus) -> bool) -> bool {
    let containers = &pod.status.container_statuses;
    !containers.is_empty() && containers.iter().all(condition)
}

/// Fails if the pod keeps crashing, and otherwise waits for it.
fn not_started(pod: &Pod) -> RestartStep<'static> {
    let name = &pod.metadata.name;
    for container in pod.status.init_container_statuses.iter().chain(&pod.status.container_statuses)
    {
        let Some(waiting) = &container.state.waiting else { continue };
        if waiting.reason == "CrashLoopBackOff" && container.restart_count >= MAX_RESTARTS {
            let output = container.last_state.terminated.as_ref().map(|it| it.message.trim());
            return RestartStep::Fail(format!(
                "container {} of {name} keeps exiting: {}",
                container.name,
                output.unwrap_or("see its log")
            ));
        }
        return RestartStep::Wait(format!("{name} to start ({})", waiting.reason));
    }
    RestartStep::Wait(format!("{name} to start"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns the step for pods that are described as `REVISION STATE`, in order of their ordinals.
    fn step(pods: [&str; 3], available: u32) -> String {
        let set = json!({
            "spec": {"replicas": 3},
            "status": {"updateRevision": "new", "availableReplicas": available},
        });
        let pods = pods.iter().enumerate().rev().filter_map(|(ordinal, pod)| {
            let (revision, state) = pod.split_once(' ')?;
            let container = json!({
                "name": "quorate",
                "started": matches!(state, "ready" | "unready" | "terminating"),
                "ready": matches!(state, "ready" | "terminating"),
                "restartCount": 2,
                "state": {"waiting": (state == "crashing").then(|| json!({"reason": "CrashLoopBackOff"}))},
                "lastState": {"terminated": {"message": "invalid setting\n"}},
            });
            let metadata = json!({
                "name": format!("q-{ordinal}"),
                "labels": {"controller-revision-hash": revision},
                "deletionTimestamp": (state == "terminating").then_some("now"),
            });
            let pod = json!({"metadata": metadata, "status": {"containerStatuses": [container]}});
            Some(serde_json::from_value(pod).unwrap())
        });
        match next_step(&serde_json::from_value(set).unwrap(), &pods.collect::<Vec<_>>()) {
            RestartStep::Wait(_) => "wait".to_owned(),
            RestartStep::Evict(pod) => format!("evict {}", pod.name),
            RestartStep::Delete(pod) => format!("delete {}", pod.name),
            RestartStep::Fail(reason) => reason,
            RestartStep::Done => "done".to_owned(),
        }
    }

    #[test]
    fn restart_evicts_highest_outdated_pod_when_all_are_available() {
        assert_eq!(step(["old ready", "old ready", "old ready"], 3), "evict q-2");
        assert_eq!(step(["old ready", "old ready", "new ready"], 3), "evict q-1");
        assert_eq!(step(["new ready", "new ready", "new ready"], 3), "done");
    }

    #[test]
    fn restart_waits_while_another_pod_is_unavailable() {
        assert_eq!(step(["old ready", "old ready", "new ready"], 2), "wait");
        // The StatefulSet's status can lag behind the pods, so wait even if it reports all as
        // available.
        for other in ["new unready", "new starting", "old terminating", "missing"] {
            assert_eq!(step([other, "old ready", "old ready"], 3), "wait", "{other}");
        }
    }

    #[test]
    fn restart_replaces_broken_pods_first() {
        assert_eq!(step(["old crashing", "old ready", "old ready"], 2), "delete q-0");
        assert_eq!(step(["old crashing", "old crashing", "old unready"], 0), "delete q-1");
        assert_eq!(step(["old unready", "new unready", "new unready"], 0), "delete q-0");
    }

    #[test]
    fn restart_stops_when_new_template_crashes() {
        let expected = "container quorate of q-2 keeps exiting: invalid setting";
        assert_eq!(step(["old ready", "old ready", "new crashing"], 2), expected);
        assert_eq!(step(["old unready", "old unready", "new crashing"], 0), expected);
        assert_eq!(step(["old unready", "old unready", "new starting"], 0), "wait");
    }
}
