//! Joining a cluster. An empty node sends a request, the leader adds it as a learner, and
//! [`super::tend`] promotes it to voter once it has caught up.

use std::time::Duration;

use super::Change;
use super::change::ChangeOutcome;
use super::introductions::introduction;
use crate::inner::Inner;
use crate::peer::codec::{member_in, member_out};
use crate::peer::{client, wire};
use crate::problem::Problem;
use crate::release::{FEATURE_LEVEL, RELEASE};

const JOIN_TIMEOUT: Duration = Duration::from_secs(5);

/// The reason why a join request was not accepted.
pub(super) enum JoinObstacle {
    Refused(Problem),
    /// The cluster has no leader, which is normal until its first election.
    NoLeader(Problem),
}

impl Inner {
    /// Requests to join a peer's cluster, following at most one redirect to the leader. Returns the
    /// obstacle if the cluster reported one.
    pub(super) async fn ask_to_join(&self, peer: &str) -> Option<JoinObstacle> {
        let mut address = peer.to_owned();
        for _ in 0..2 {
            match self.join_at(&address).await {
                Ok(wire::JoinReply { accepted: true, .. }) => {
                    tracing::info!("join request accepted");
                    // Wait for the leader's first call before repeating the request.
                    let _founded_or_late = tokio::time::timeout(JOIN_TIMEOUT, async {
                        while !self.is_initialized().await {
                            tokio::time::sleep(Duration::from_millis(50)).await;
                        }
                    })
                    .await;
                    return None;
                }
                Ok(reply) if !reply.refused.is_empty() => {
                    let what =
                        format!("this node is not ready: {address} rejected its join request");
                    return Some(JoinObstacle::Refused(Problem::new(what, reply.refused)));
                }
                Ok(wire::JoinReply { leader: Some(leader), .. }) => address = leader.peer,
                Ok(_) => {
                    let what = format!(
                        "this node is not ready: it cannot join the cluster of {address}, which \
                         has no leader"
                    );
                    let todo = "start the other members; if a majority of them lost their data, restore \
                         a backup";
                    return Some(JoinObstacle::NoLeader(Problem::new(what, todo)));
                }
                Err(status) => {
                    tracing::debug!(%address, %status, "join request failed");
                    return None;
                }
            }
        }
        None
    }

    async fn join_at(&self, address: &str) -> Result<wire::JoinReply, tonic::Status> {
        let request = wire::JoinRequest {
            node_id: self.id,
            member: Some(member_out(&self.myself.me)),
            run: Some(self.myself.run_out()),
            feature_level: FEATURE_LEVEL,
            release: RELEASE.to_owned(),
        };
        let mut client = client(address, &self.myself.credentials, None, None)
            .map_err(|error| tonic::Status::invalid_argument(error.to_string()))?;
        let asked = tokio::time::timeout(JOIN_TIMEOUT, client.join(request)).await;
        Ok(asked.map_err(|_| tonic::Status::deadline_exceeded("request timed out"))??.into_inner())
    }

    /// Handles a join request from an empty node.
    pub(crate) async fn join_reply(&self, request: wire::JoinRequest) -> wire::JoinReply {
        let refused = |why| wire::JoinReply { refused: why, ..wire::JoinReply::default() };
        if self.decision.is_leaving() {
            return wire::JoinReply::default();
        }
        let wire::JoinRequest { node_id, member, run, feature_level, release } = request;
        let who = introduction(node_id, member.clone(), run, (release, feature_level));
        if let Err(why) = self.admit(&who).await {
            return refused(why);
        }
        let level = self.feature_level();
        if who.feature_level < level {
            return refused(format!(
                "the cluster is at feature level {level}, which the joining node does not \
                 support: upgrade that node"
            ));
        }
        let leader = self.leader.borrow().clone();
        match leader {
            Some(leader) if leader.id == self.id => {}
            Some(leader) => {
                let leader = Some(member_out(&leader.member));
                return wire::JoinReply { leader, ..wire::JoinReply::default() };
            }
            None => return wire::JoinReply::default(),
        }
        let change = Change::Admit { id: node_id, member: member_in(member) };
        match self.change(change).await {
            ChangeOutcome::Made(_) => {
                wire::JoinReply { accepted: true, ..wire::JoinReply::default() }
            }
            ChangeOutcome::Refused(why) => refused(why),
            ChangeOutcome::Moved | ChangeOutcome::Failed(_) => wire::JoinReply::default(),
        }
    }
}
