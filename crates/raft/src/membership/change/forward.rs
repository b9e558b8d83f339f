//! Forwards a membership change from a follower to the leader.

use super::{COMMIT_TIMEOUT, LOCK_TIMEOUT};
use crate::membership::change_request::{ChangeOutcome, MembershipChange};
use crate::membership::current_leader::Leader;
use crate::peer::generated;
use crate::peer::pool::PeerPool;

/// Sends a change to the leader and waits for its outcome.
pub(super) async fn forward(
    peers: &PeerPool,
    leader: &Leader,
    change: MembershipChange,
) -> ChangeOutcome {
    let address = peers.address_of(leader.id, &leader.member.peer);
    let Ok(mut client) = peers.connect(&address, leader.id) else {
        return ChangeOutcome::NotLeader;
    };
    let request = generated::AdministerRequest { change: Some(change.into()) };
    let limit = COMMIT_TIMEOUT + LOCK_TIMEOUT;
    match tokio::time::timeout(limit, client.administer(request)).await {
        Ok(Ok(reply)) => match reply.into_inner().result {
            Some(generated::administer_reply::Result::Done(description)) => {
                ChangeOutcome::Applied(description)
            }
            Some(generated::administer_reply::Result::Refused(reason)) => {
                ChangeOutcome::Rejected(reason)
            }
            Some(generated::administer_reply::Result::Failed(reason)) => {
                ChangeOutcome::Unknown(reason)
            }
            Some(generated::administer_reply::Result::Moved(_)) | None => ChangeOutcome::NotLeader,
        },
        Ok(Err(status)) => {
            use tonic::Code::{FailedPrecondition, Unauthenticated};
            if matches!(status.code(), FailedPrecondition | Unauthenticated) {
                // The receiver rejected the call without starting the change, so it is safe to
                // retry.
                ChangeOutcome::NotLeader
            } else {
                ChangeOutcome::Unknown(status.message().to_owned())
            }
        }
        Err(_) => ChangeOutcome::Unknown("the request to the leader timed out".to_owned()),
    }
}
