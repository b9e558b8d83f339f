//! Describes the status of a service and the address of an instance.

use quorate::api::native_types::service::{InstanceRow, ServiceRow};
use quorate::codec::date::iso8601_seconds;
use quorate::domain::discovery::outages::Outage;
use quorate::domain::discovery::search::ServiceStatus;

pub(in crate::cli) fn describe_status(service: &ServiceRow) -> String {
    match service.status {
        Some(ServiceStatus::Down) => service.outage.map_or("Down".to_owned(), describe_outage),
        Some(ServiceStatus::Degraded) => "Degraded".to_owned(),
        Some(ServiceStatus::Ok) if service.unchecked == service.instances => {
            "Not checked".to_owned()
        }
        Some(ServiceStatus::Ok) => "Healthy".to_owned(),
        Some(ServiceStatus::Empty) => "Empty".to_owned(),
        None => "-".to_owned(),
    }
}

pub(super) fn describe_outage(outage: Outage) -> String {
    let cause = outage.cause.map(|cause| format!(" ({cause})")).unwrap_or_default();
    format!("Down since {}{cause}", iso8601_seconds(outage.since_ms))
}

pub(in crate::cli) fn address(InstanceRow { ip, port, .. }: &InstanceRow) -> String {
    if ip.contains(':') && !ip.starts_with('[') {
        format!("[{ip}]:{port}")
    } else {
        format!("{ip}:{port}")
    }
}
