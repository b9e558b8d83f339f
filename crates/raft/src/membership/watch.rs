//! Monitors the members for alarm conditions: no leader, an unreachable member, or a cluster secret
//! mismatch. [`crate::problem`] raises and logs the alarms.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use super::heard::Stranger;
use crate::inner::Inner;
use crate::problem::{About, Problem, listed};
use crate::types::{Member, NodeId};

const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Alarm delay for a missing leader. It exceeds an election and the two-second hello interval.
const LEADERLESS: Duration = Duration::from_secs(5);
/// Latency must stay too high for this long before it is an alarm.
const HIGH_LATENCY: Duration = Duration::from_secs(3);
/// Alarm delay for an unreachable member. It exceeds a restart.
const SILENT: Duration = Duration::from_secs(15);
/// Alarm delay for a replacement node that is not a voter. Automatic replacement, if possible,
/// takes half as long by default.
const UNPLACED: Duration = Duration::from_secs(60);
/// Alarm delay for a secret mismatch, since secrets are rotated one node at a time.
const STRANGE: Duration = Duration::from_secs(1);

/// Returns the alarm for a missing leader. `silent` lists the unreachable ones among `voters`, and
/// `taken` lists those of their addresses at which a different node responds.
fn leaderless(silent: &[String], taken: &[String], voters: usize) -> Problem {
    if voters - silent.len() <= voters / 2 {
        let what = format!(
            "quorum lost: {} of {voters} voters are unreachable ({}). Writes fail until a \
             majority is reachable",
            silent.len(),
            silent.join(", ")
        );
        if taken.is_empty() {
            return Problem::new(what, "start those nodes, or repair the network");
        }
        let taken = listed(taken);
        return Problem::new(
            what,
            format!(
                "start those nodes with their original data directories; different nodes now \
                 respond at {taken}"
            ),
        );
    }
    let what = format!(
        "no leader, although a majority of the {voters} voters is reachable. Writes fail until a \
         leader is elected"
    );
    Problem::new(what, "check the logs of the other nodes, especially for full disks")
}

impl Inner {
    /// Checks the alarm conditions periodically, until the node stops.
    pub(crate) async fn watch_members(self: Arc<Self>) {
        loop {
            tokio::select! {
                biased;
                () = self.stop.cancelled() => return,
                () = tokio::time::sleep(LOOK_EVERY) => {}
            }
            self.watch_leader();
            self.watch_secrets();
        }
    }

    fn watch_leader(&self) {
        let members = self.peers.members();
        let reachable = self.introductions.reachable();
        let others = members.iter().filter(|(id, ..)| *id != self.id);
        let silent = others.filter(|(id, ..)| !reachable.contains(id));
        let has_leader = self.leader.borrow().as_ref().is_some_and(|it| it.id != self.id);
        let leads = self.leads();
        let nobody_leads = !members.is_empty() && !has_leader && !leads;
        let latency = self.latency_problem();
        // The latency alarm names the cause, which the general alarm could only guess.
        let is_unexplained = nobody_leads && latency.is_none();
        self.problems.set(About::Latency, latency, HIGH_LATENCY);
        let problem = is_unexplained.then(|| {
            let (mut addresses, mut taken) = (Vec::new(), Vec::new());
            for (id, member, _) in silent.clone().filter(|(.., votes)| *votes) {
                let address = self.peers.address_of(*id, &member.peer);
                let heard = self.hearing.of(&address);
                if heard.answers && heard.neighbour.is_some_and(|there| there.id != *id) {
                    taken.push(address.clone());
                }
                addresses.push(address);
            }
            leaderless(&addresses, &taken, members.iter().filter(|(.., votes)| *votes).count())
        });
        self.problems.set(About::Leader, problem, LEADERLESS);
        let is_of_member = |about: &About| matches!(about, About::Silence(_) | About::Learner(_));
        if !leads {
            // Only the leader raises alarms about members. A missing leader has its own alarm.
            self.problems.leave(is_of_member);
            return;
        }
        self.watch_learners(&members);
        // An address at which a different node responds is covered by another alarm.
        let silent: BTreeMap<_, _> = silent
            .map(|(id, member, _)| (*id, self.peers.address_of(*id, &member.peer)))
            .filter(|(_, address)| !self.hearing.of(address).answers)
            .collect();
        self.problems.end(|it| matches!(it, About::Silence(id) if !silent.contains_key(id)));
        for (id, address) in silent {
            let todo =
                "start that node; if it lost its disk, start it with an empty data directory";
            let problem = Problem::new(
                format!("member {address} is unreachable and receives no updates"),
                todo,
            );
            self.problems.set(About::Silence(id), Some(problem), SILENT);
        }
    }

    /// Raises alarms for learners at the address of a voter, which has probably lost its disk.
    fn watch_learners(&self, members: &[(NodeId, Member, bool)]) {
        let mut waiting = BTreeMap::new();
        for (id, member, _) in members.iter().filter(|(.., votes)| !votes) {
            let place = members.iter().find(|(_, held, votes)| *votes && held.peer == member.peer);
            if let Some((old, ..)) = place {
                let what = format!(
                    "replacement node {id:016x} at {member} is not a voter, because voter \
                     {old:016x} with the same address is still a member"
                );
                let replace = self.myself.command(&format!("replace {old:016x} {id:016x}"));
                waiting.insert(
                    *id,
                    Problem::new(what, format!("if the old node lost its disk, run `{replace}`")),
                );
            }
        }
        self.problems.end(|it| matches!(it, About::Learner(id) if !waiting.contains_key(id)));
        for (id, problem) in waiting {
            self.problems.set(About::Learner(id), Some(problem), UNPLACED);
        }
    }

    fn watch_secrets(&self) {
        let strange = self.hearing.strange();
        self.problems.end(|it| matches!(it, About::Secret(name) if !strange.contains(name)));
        for address in strange {
            let what = if !self.myself.credentials.secrets.is_empty() {
                format!(
                    "cluster secret mismatch: {address} has a different cluster secret or none, \
                     so the nodes cannot communicate"
                )
            } else {
                format!(
                    "cluster secret mismatch: {address} has a cluster secret and this node has \
                     none, so the nodes cannot communicate"
                )
            };
            let todo = if self.myself.credentials.has_certificates() {
                "use the same cluster_secret_file on all nodes, and certificates signed by the \
                 CA in peer_ca_file"
            } else {
                "use the same cluster_secret_file on all nodes"
            };
            let problem = Problem::new(what, todo);
            self.problems.set(About::Secret(address), Some(problem), STRANGE);
        }
    }

    /// Counts a call that failed peer authentication.
    pub(crate) fn refuse_call(&self) {
        self.hearing.refused.inc();
    }

    /// Records a call without this node's secret. The address that the caller claims is used only
    /// if it is a member's address or in `peers`.
    pub(crate) fn refuse_secret(&self, says: Option<&str>, from: Option<IpAddr>) {
        self.refuse_call();
        let is_known = |name: &&str| {
            self.myself.peers.iter().any(|peer| peer == name)
                || self.peers.members().iter().any(|(_, member, _)| member.peer == *name)
        };
        let caller = match (says.filter(is_known), from) {
            (Some(name), _) => Stranger::Known(name.to_owned()),
            (None, Some(ip)) => Stranger::Unknown(format!("a peer at {ip}")),
            (None, None) => Stranger::Unknown("an unknown peer".to_owned()),
        };
        self.hearing.note_strange(caller);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_majority_names_who_is_missing() {
        let silent = ["b:1".to_owned(), "c:1".to_owned()];
        let text = leaderless(&silent, &[], 3).to_string();
        assert!(text.contains("quorum lost: 2 of 3 voters are unreachable (b:1, c:1)"), "{text}");
        for (silent, voters, has_majority) in [
            (&silent[..1], 3, true),
            (&silent[..1], 2, false),
            (&silent, 4, false),
            (&silent, 5, true),
        ] {
            let what = leaderless(silent, &[], voters).what;
            assert_eq!(what.starts_with("no leader, although"), has_majority, "{what}");
        }
    }
}
