//! The results of a rollout's gates, as the API shows them.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

/// The verdict of a gate, from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum GateStatus {
    /// The rollout may advance.
    Pass,
    /// The rollout must wait.
    Unknown,
    /// The rollout must be rolled back.
    Fail,
}

/// The type of a gate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum GateKind {
    Delivery,
    Clients,
    Prometheus,
    Http,
    Probe,
}

impl fmt::Display for GateKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Delivery => "delivery",
            Self::Clients => "clients",
            Self::Prometheus => "prometheus",
            Self::Http => "http",
            Self::Probe => "probe",
        })
    }
}

/// The machine-readable reason for a gate's status.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum GateCode {
    NoListeners,
    EmptyCohort,
    Delivering,
    Delivered,
    Off,
    NodeLate,
    NodesChanged,
    TooManyClients,
    ClientsLost,
    BothGroupsLost,
    ClientsSuspect,
    Healthy,
    Waiting,
    Ok,
    OutOfRange,
    BadStatus,
    NoData,
    RequestFailed,
}

impl GateCode {
    /// Returns the status that this reason leads to.
    const fn status(self) -> GateStatus {
        match self {
            Self::Delivered | Self::Off | Self::Healthy | Self::Ok => GateStatus::Pass,
            Self::ClientsLost | Self::OutOfRange | Self::BadStatus => GateStatus::Fail,
            Self::NoListeners
            | Self::EmptyCohort
            | Self::Delivering
            | Self::NodeLate
            | Self::NodesChanged
            | Self::TooManyClients
            | Self::BothGroupsLost
            | Self::ClientsSuspect
            | Self::Waiting
            | Self::NoData
            | Self::RequestFailed => GateStatus::Unknown,
        }
    }
}

/// The latest result of one gate.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct GateResult {
    #[serde(rename = "type")]
    pub kind: GateKind,
    /// The name of the endpoint that an external gate calls.
    pub(crate) endpoint: Option<String>,
    #[serde(rename = "verdict")]
    pub status: GateStatus,
    /// Stable code of the measurement, such as clients_lost.
    #[cfg_attr(test, schemars(with = "String"))]
    pub(crate) code: GateCode,
    /// The measurement behind the status, in full sentences.
    pub message: String,
    /// The value of a Prometheus query that is out of range, or else its highest value.
    pub(crate) value: Option<f64>,
    /// The first lost addresses of the cohort.
    pub lost_addresses: Vec<String>,
    /// The application that the result is about, for display.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) application: Option<String>,
    /// True if an unknown verdict takes effect without the timeout.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) hold: bool,
}

impl GateResult {
    pub fn has_passed(&self) -> bool {
        self.status == GateStatus::Pass
    }

    pub(crate) fn new(kind: GateKind, code: GateCode, message: impl Into<String>) -> Self {
        let status = code.status();
        let message = message.into();
        Self {
            kind,
            endpoint: None,
            status,
            code,
            message,
            value: None,
            lost_addresses: Vec::new(),
            application: None,
            hold: false,
        }
    }

    /// Restricts the result to one application, and names it in the message.
    pub(super) fn about(self, application: String) -> Self {
        let message = format!("For {application}: {}", self.message);
        Self { message, application: Some(application), ..self }
    }

    /// Returns a value that is higher the more the result matters to the operator.
    pub(super) const fn severity(&self) -> (GateStatus, bool, bool) {
        (self.status, self.hold, !self.lost_addresses.is_empty())
    }
}

/// The number of client addresses that listen to a rollout's configs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ClientsByVersion {
    pub total: usize,
    /// The addresses that the rollout selects.
    pub(crate) cohort: usize,
    /// The addresses of the cohort that have the new content.
    pub updated: usize,
    /// All other addresses.
    pub(crate) previous: usize,
}

/// The results of all gates for one sample.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct GateReport {
    pub(crate) gates: Vec<GateResult>,
    pub(crate) clients: ClientsByVersion,
    /// The addresses to add to the cohort, for applications that lack a canary.
    pub(crate) refill: BTreeSet<String>,
    /// The addresses of the clients whose stop restarts the bake time.
    pub(crate) interrupted: BTreeSet<String>,
    /// Whether the step waits only for clients that are being replaced by healthy ones.
    pub(crate) is_progressing: bool,
}

impl GateReport {
    /// Returns the worst status of any gate.
    pub(crate) fn status(&self) -> GateStatus {
        self.blocking().map_or(GateStatus::Pass, |gate| gate.status)
    }

    /// Returns whether the `delivery` gate passes, so that the bake time can start.
    pub(crate) fn is_delivered(&self) -> bool {
        self.gates.iter().any(|it| it.kind == GateKind::Delivery && it.status == GateStatus::Pass)
    }

    /// Returns the first of the most severe results, unless all gates pass.
    pub(crate) fn blocking(&self) -> Option<&GateResult> {
        let blocking = self.gates.iter().filter(|gate| gate.status != GateStatus::Pass);
        blocking.rev().max_by_key(|gate| gate.severity())
    }
}
