//! The state that request handlers share with the task that sends UDP pushes.

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::schedule::Leases;

/// The UDP subscriptions.
#[derive(Debug, Default)]
pub(crate) struct UdpPush {
    pub(super) leases: Mutex<Leases>,
    /// Wakes the sender when a push becomes due earlier than scheduled.
    pub(super) rescheduled: Notify,
}
