//! The verdict of the `clients` gate on one application, from the numbers of its clients.
//!
//! A loss rolls the change back only if it points to the change: it is early, repeated or complete.
//! Any other loss holds the step until healthy clients replace it.

use super::report::{GateCode, GateKind, GateResult};

/// The number of samples after which an application without any client has failed. It is longer
/// than a deployment that stops all pods before it starts new ones.
const GONE_FOR: u32 = 36;
/// The number of new clients that must stop soon after their start before that is a pattern.
const MIN_SHORT_LIVED: usize = 3;

/// Some clients, and the number of them that are in trouble.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct ClientShare {
    pub(super) affected: usize,
    pub(super) of: usize,
}

impl ClientShare {
    pub(super) const fn count(&mut self, affected: usize, of: usize) {
        self.affected += affected;
        self.of += of;
    }

    pub(super) const fn exceeds(self, percent: usize) -> bool {
        100 * self.affected > percent * self.of
    }

    pub(super) const fn is_half(self) -> bool {
        self.affected > 0 && 2 * self.affected >= self.of
    }

    /// Returns whether the share is at least half as large as `other`.
    const fn is_comparable_to(self, other: Self) -> bool {
        self.affected > 0 && 2 * self.affected * other.of >= other.affected * self.of
    }
}

/// The numbers of one application's clients in the latest sample. They are of the cohort unless
/// the name says otherwise.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct ClientTally {
    /// The clients that the cohort needs.
    pub(super) required: usize,
    /// The clients that are present, or whose loss is not confirmed.
    pub(super) remaining: usize,
    pub(super) healthy: usize,
    /// The clients that have had the new content for longer than an early loss allows.
    pub(super) survivors: usize,
    /// The early losses that nothing else explains, among the clients that the step gave the change.
    pub(super) early: ClientShare,
    /// The same among the clients that were added to replace lost ones.
    pub(super) added_early: ClientShare,
    /// All losses among those clients.
    pub(super) added_lost: ClientShare,
    /// The losses among those of them that had started during the step.
    pub(super) new_added_lost: usize,
    /// The losses among the clients of the baseline, and among those that started during the step.
    pub(super) original_lost: usize,
    pub(super) new_lost: usize,
    pub(super) crashing: ClientShare,
    /// The crash loops among the clients that started during the step.
    pub(super) new_crashing: ClientShare,
    pub(super) new_restarting: ClientShare,
    /// The clients that started during the step and stopped soon after.
    pub(super) short_lived: ClientShare,
    /// Those of them that have just stopped.
    pub(super) just_stopped: usize,
    /// The losses of the control group that new clients have not replaced.
    pub(super) control_lost: ClientShare,
    /// Whether the control group has lost any client.
    pub(super) has_control_losses: bool,
    /// Whether it has lost one that started during the step.
    pub(super) has_new_control_losses: bool,
    pub(super) control_crashing: ClientShare,
    /// Whether any client has started during the step.
    pub(super) has_joiners: bool,
    /// The number of samples since the application last had a client, on either side.
    pub(super) gone_for: u32,
    /// The highest number of clients that it has had, on both sides.
    pub(super) peak: usize,
}

impl ClientTally {
    /// Returns the share of the required clients that are lost and not replaced.
    pub(super) const fn deficit(&self) -> ClientShare {
        ClientShare { affected: self.required.saturating_sub(self.remaining), of: self.required }
    }

    /// Returns the evidence that the change harms the application, if there is any.
    fn harm(&self, limit: usize) -> Option<String> {
        let is_crashing = self.crashing.exceeds(limit) || self.new_crashing.exceeds(limit);
        if is_crashing && !self.control_crashing.is_comparable_to(self.crashing) {
            let ClientShare { affected, of } = self.crashing;
            return Some(format!("{affected} of {of} clients in the cohort keep restarting."));
        }
        let ClientShare { affected: stopped, of: started } = self.short_lived;
        if self.required > 0 && stopped >= MIN_SHORT_LIVED && 2 * stopped > started {
            return Some(format!(
                "{stopped} of {started} new clients stopped soon after starting."
            ));
        }
        let deficit = self.deficit();
        if !deficit.exceeds(limit) || self.control_lost.is_comparable_to(deficit) {
            return None;
        }
        let is_early = self.early.is_half() && (self.survivors == 0 || self.early.affected > 1);
        let is_repeated = self.added_lost.is_half()
            && self.added_lost.affected > usize::from(self.has_joiners)
            && !self.has_control_losses
            || self.new_added_lost > 1 && self.added_lost.is_half() && !self.has_new_control_losses;
        let evidence = if is_early {
            "They stopped right after receiving the change."
        } else if self.added_early.is_half() || is_repeated {
            "The clients that replaced them in the cohort also stopped."
        } else if self.peak > 1 && self.gone_for >= GONE_FOR {
            "The application has no client left."
        } else {
            return None;
        };
        Some(format!("{} {evidence}", self.describe_loss(limit)))
    }

    fn describe_loss(&self, limit: usize) -> String {
        let others = match self.control_lost {
            ClientShare { of: 0, .. } => String::new(),
            ClientShare { affected, of } => format!(" and {affected} of {of} other clients"),
        };
        let ClientShare { affected, of } = self.deficit();
        format!("{affected} of {of} clients in the cohort{others} are lost; the limit is {limit}%.")
    }

    /// Returns the gate's result. `limit` is the tolerated loss in percent.
    pub(super) fn evaluate(&self, limit: usize) -> GateResult {
        let result = |code, message| GateResult::new(GateKind::Clients, code, message);
        if let Some(evidence) = self.harm(limit) {
            return result(GateCode::ClientsLost, evidence);
        }
        let is_half = |lost| ClientShare { affected: lost, of: self.required }.is_half();
        if self.new_lost > 1 && is_half(self.new_lost) && is_half(self.original_lost) {
            let message = format!(
                "{} clients that replaced lost ones have stopped too. If they were deployed or \
                 scaled down, resume the rollout.",
                self.new_lost
            );
            return GateResult { hold: true, ..result(GateCode::ClientsSuspect, message) };
        }
        let (loss, deficit) = (self.describe_loss(limit), self.deficit());
        let suspect = self.required.saturating_sub(self.healthy);
        let unsettled = self.new_restarting.affected + self.just_stopped;
        if deficit.exceeds(limit) && self.control_lost.is_comparable_to(deficit) {
            let cause = "Both groups are losing clients, so the cause may be elsewhere.";
            result(GateCode::BothGroupsLost, format!("{loss} {cause}"))
        } else if deficit.exceeds(limit) {
            let advice =
                "Waiting for healthy replacements. After a scale-down, resume the rollout.";
            result(GateCode::ClientsSuspect, format!("{loss} {advice}"))
        } else if (ClientShare { affected: suspect, of: self.required }).exceeds(limit) {
            let message = format!(
                "{suspect} of {} clients in the cohort disconnected, reconnected or lost an \
                 instance. Waiting for more samples.",
                self.required
            );
            result(GateCode::ClientsSuspect, message)
        } else if (ClientShare { affected: unsettled, ..self.new_restarting }).exceeds(limit) {
            let message =
                format!("{unsettled} new clients stopped or restarted. Waiting for more samples.");
            result(GateCode::ClientsSuspect, message)
        } else {
            result(GateCode::Healthy, loss)
        }
    }
}
