//! The routes for rollouts.

use super::handler_id::HandlerId::Rollouts;
use super::route::{MASKED_LIST, MASKED_READ, RouteSpec, WRITE, table};
use crate::api::http::native::rollouts::RolloutRoute::{Act, Create, List, OpenChanges, Show};
use crate::auth::{Action, RequiredAccess};
use crate::domain::safe_changes::rollout::actions::RolloutAction;

const REVIEW: RequiredAccess = RequiredAccess::Keys(Action::Review);

pub(super) const TABLE: &[RouteSpec] = table! {
    GET Root "/quorate/v1/configs/rollouts" Native Rollouts(OpenChanges), MASKED_LIST;
    GET Root "/quorate/v1/rollouts" Native Rollouts(List), MASKED_LIST;
    POST Root "/quorate/v1/rollouts" Native Rollouts(Create), WRITE;
    GET Root "/quorate/v1/rollouts/{id}" Native Rollouts(Show), MASKED_READ;
    POST Root "/quorate/v1/rollouts/{id}/abort" Native Rollouts(Act(RolloutAction::Abort)), WRITE;
    POST Root "/quorate/v1/rollouts/{id}/approve" Native Rollouts(Act(RolloutAction::Approve)), REVIEW;
    POST Root "/quorate/v1/rollouts/{id}/pause" Native Rollouts(Act(RolloutAction::Pause)), WRITE;
    POST Root "/quorate/v1/rollouts/{id}/promote" Native Rollouts(Act(RolloutAction::Promote)), WRITE;
    POST Root "/quorate/v1/rollouts/{id}/reject" Native Rollouts(Act(RolloutAction::Reject)), REVIEW;
    POST Root "/quorate/v1/rollouts/{id}/resume" Native Rollouts(Act(RolloutAction::Resume)), WRITE;
    POST Root "/quorate/v1/rollouts/{id}/revert" Native Rollouts(Act(RolloutAction::Revert)), WRITE;
};
