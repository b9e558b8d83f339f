//! The services, configs and addresses of the fleet.

use std::net::{Ipv4Addr, SocketAddrV4};

use anyhow::{Context as _, ensure};

use crate::grpc::session::{Identity, instance_ip};
use crate::options::{Addresses, Options};

const DEFAULT_CLIENTS: usize = 5000;
const DEFAULT_INSTANCES_PER_SERVICE: usize = 5;
const SERVICES_PER_TEAM: usize = 20;
/// The port of the first instance, if all instances are on one host.
const FIRST_PORT: u16 = 1024;
/// A config that every client listens to.
pub(super) const COMMON_CONFIG: &str = "common-0.yaml";

#[derive(Clone, Copy)]
pub(super) struct Layout {
    pub(super) addresses: Addresses,
    pub(super) clients: usize,
    pub(super) services: usize,
    listens: usize,
    subscriptions: usize,
}

impl Layout {
    pub(super) fn new(addresses: Addresses, options: &Options) -> anyhow::Result<Self> {
        let sizes = &options.fleet;
        let clients = sizes.clients.unwrap_or(DEFAULT_CLIENTS);
        let services = sizes.services.unwrap_or(clients / DEFAULT_INSTANCES_PER_SERVICE);
        ensure!(
            (sizes.subscriptions.max(1)..=clients).contains(&services),
            "--services must be at least --subscriptions and at most --fleet"
        );
        ensure!(sizes.listens > 0, "--listens must be at least 1");
        Ok(Self {
            addresses,
            clients,
            services,
            listens: sizes.listens,
            subscriptions: sizes.subscriptions,
        })
    }

    /// Returns the services to which the clients of `service` subscribe.
    pub(super) fn dependencies(self, service: usize) -> impl Iterator<Item = usize> {
        (1..=self.subscriptions).map(move |offset| (service + offset) % self.services)
    }

    /// Returns the data IDs to which the clients of `service` listen. Of every five, all services
    /// share one, the services of a team share one, and three are the service's own.
    pub(super) fn configs(self, service: usize) -> impl Iterator<Item = String> {
        (0..self.listens).map(move |index| match index % 5 {
            0 => format!("common-{index}.yaml"),
            1 => format!("team-{}-{index}.yaml", service / SERVICES_PER_TEAM),
            _ => format!("{}.{index}.yaml", service_name(service)),
        })
    }

    /// Returns the instance of a numbered client. A replacement has a new number.
    pub(super) fn instance(self, number: usize) -> anyhow::Result<SocketAddrV4> {
        if self.addresses != Addresses::Host {
            return Ok(SocketAddrV4::new(instance_ip(u32::try_from(number)?), 8080));
        }
        let port = u16::try_from(number).ok().and_then(|it| it.checked_add(FIRST_PORT));
        Ok(SocketAddrV4::new(Ipv4Addr::LOCALHOST, port.context("too many clients for one host")?))
    }

    /// Returns the identity of the client that has this instance. The SDK reports its own address,
    /// so a load balancer changes only the source address of its connections.
    pub(super) fn identity(self, service: usize, instance: SocketAddrV4) -> Identity {
        let address = *instance.ip();
        let source = (self.addresses == Addresses::Distinct).then_some(address);
        Identity { application: service_name(service), address, source }
    }
}

/// Returns the name of a service, which is also the application name of its clients.
pub(super) fn service_name(service: usize) -> String {
    format!("service-{service}")
}
