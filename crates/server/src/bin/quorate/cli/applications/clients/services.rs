//! The first part of `client show`: what callers receive from the services that the clients
//! register. It combines the results of `service get` and `doctor`, with the same permissions.

use std::collections::BTreeSet;

use quorate::api::native_types::service::{InstanceList, InstanceRow, ServiceName, ServiceRow};
use quorate::domain::reports::clients::{ClientRow, ItemRelation};
use serde::{Deserialize, Serialize};

use crate::cli::args::data::parameter;
use crate::cli::context::CommandContext;
use crate::cli::service::status::{address, describe_status};
use crate::client::resource_name::ResourceName;
use crate::client::response::{Received, is_not_found};
use crate::terminal::output::{or_dash, print_error, row, table};

/// Each service costs a request, and a Dubbo provider can register hundreds.
const MAX_SERVICES: usize = 20;
/// Maximum number of instances per service. The server lists the unhealthy ones first.
const MAX_INSTANCES: usize = 20;

#[derive(Deserialize)]
struct ServiceProblems {
    problems: Vec<Received<ServiceProblem>>,
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
struct ServiceProblem {
    summary: String,
    cause: String,
    next_step: String,
    /// Only the subject of a service's problem has all three fields.
    subject: ServiceName,
}

#[derive(Serialize)]
struct RegisteredService {
    service: ServiceRow,
    instances: Vec<InstanceRow>,
    problems: Vec<Received<ServiceProblem>>,
}

/// The services that some clients register, those with problems first.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct RegisteredServices {
    services: Vec<RegisteredService>,
    omitted_services: usize,
}

impl RegisteredServices {
    /// Reads the services. A failed request is a warning, so that the clients are still shown.
    pub(super) async fn load(ctx: &CommandContext, clients: &[ClientRow]) -> Self {
        let items = clients.iter().flat_map(|it| it.items.iter().flatten());
        // An item with a suggestion is in a wrong namespace, which the user may be unable to read.
        let names: BTreeSet<_> = items
            .clone()
            .filter(|it| it.relation == ItemRelation::Registers && it.suggestion.is_none())
            .map(|it| ResourceName::new(&it.item.namespace, &it.item.group, &it.item.name))
            .collect();
        if names.is_empty() {
            return Self::default();
        }
        // A config in another namespace can be the cause of a service's problem.
        let namespaces: BTreeSet<_> = items.map(|it| it.item.namespace.as_str()).collect();
        let namespace =
            namespaces.first().filter(|_| namespaces.len() == 1).map(ToString::to_string);
        let path =
            format!("/quorate/v1/problems?{}clients=false", parameter("namespace", namespace));
        let problems = match ctx.server.get_json::<ServiceProblems>(&path).await {
            Ok(report) => report.problems,
            Err(error) => {
                print_error(&format!("warning: cannot read the services' problems: {error:#}"));
                Vec::new()
            }
        };
        let problems_of = |name: &ResourceName| -> Vec<_> {
            problems.iter().filter(|it| ResourceName::from(&it.subject) == *name).cloned().collect()
        };
        let mut names = Vec::from_iter(names);
        names.sort_by_cached_key(|name| problems_of(name).is_empty());
        let mut services = Vec::new();
        for name in names.iter().take(MAX_SERVICES) {
            let query = name.query("service");
            let path = format!("/quorate/v1/services/instances?{query}&limit={MAX_INSTANCES}");
            match ctx.server.get_json::<InstanceList>(&path).await {
                Ok(InstanceList { service: Some(service), instances, .. }) => {
                    let problems = problems_of(name);
                    services.push(RegisteredService { service, instances, problems });
                }
                Err(error) if !is_not_found(&error) => {
                    print_error(&format!("warning: cannot read service {name}: {error:#}"));
                }
                // The service was retired, or its registration was denied.
                Ok(_) | Err(_) => {}
            }
        }
        Self { services, omitted_services: names.len().saturating_sub(MAX_SERVICES) }
    }

    /// Returns the table of services, and then one block of text per problem.
    pub(super) fn blocks(&self) -> Vec<String> {
        if self.services.is_empty() {
            return Vec::new();
        }
        let mut lines = vec![row(["SERVICE", "STATUS", "REGISTERED ADDRESSES"])];
        lines.extend(self.services.iter().map(service_row));
        let note = match self.omitted_services {
            0 => String::new(),
            count => format!("{count} more not shown; see `quorate service list`\n"),
        };
        let problems = self.services.iter().flat_map(|it| &it.problems).map(|it| {
            table(&[
                row(["Problem:", &format!("{}. {}", it.summary, it.cause)]),
                row(["Next step:", &it.next_step]),
            ])
        });
        std::iter::once(table(&lines) + &note).chain(problems).collect()
    }
}

fn service_row(RegisteredService { service, instances, .. }: &RegisteredService) -> Vec<String> {
    let mut addresses: Vec<_> = instances.iter().map(describe_instance).collect();
    if service.instances > instances.len() {
        addresses.push(format!("and {} more", service.instances - instances.len()));
    }
    let name = ResourceName::from(&service.name).to_string();
    row([&*name, &describe_status(service), or_dash(&addresses.join(", "))])
}

fn describe_instance(instance: &InstanceRow) -> String {
    let state = if !instance.is_enabled {
        " (disabled)"
    } else if instance.is_protected {
        " (unhealthy, still served)"
    } else if !instance.is_healthy {
        " (unhealthy)"
    } else if instance.weight <= 0.0 {
        " (weight 0)"
    } else {
        ""
    };
    address(instance) + state
}
