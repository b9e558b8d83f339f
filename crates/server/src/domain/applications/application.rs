//! Groups the listeners of a config into applications.
//!
//! Most SDKs send no application name, so the service that a client registers stands in for it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};

use quorate_core::naming::ServiceKey;
use serde::{Deserialize, Serialize};

use crate::codec::excerpt::excerpt;

/// The name that the Java and Python SDKs send unless the application sets one.
const DEFAULT_NAME: &str = "unknown";
/// Maximum number of names among a config's listeners. More suggest a name for each process, so
/// they are all ignored.
const MAX_NAMES: usize = 100;

/// The clients that run the same program.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Application {
    /// The clients whose SDK sends this name.
    Named(String),
    /// The clients without a name that register this service.
    Service(ServiceKey),
    /// All other clients, including those that have not registered yet or have deregistered.
    Unnamed,
}

impl Application {
    /// Describes the application to a user who may read configs in `namespace`.
    pub(crate) fn describe(&self, namespace: &str) -> String {
        match self {
            Self::Named(name) => format!("application {:?}", excerpt(name)),
            Self::Service(key) if key.namespace() == namespace => {
                format!("service {:?}", excerpt(key.name()))
            }
            Self::Service(_) => "a service in another namespace".to_owned(),
            Self::Unnamed => "clients without a name or service".to_owned(),
        }
    }
}

/// Returns the name that a client sent, unless it is the SDK's default.
pub(crate) fn chosen_name(sent: Option<&str>) -> Option<&str> {
    sent.filter(|name| *name != DEFAULT_NAME)
}

/// A healthy and enabled instance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RegisteredInstance {
    pub(crate) service: ServiceKey,
    pub(crate) ip: String,
    pub(crate) port: u16,
}

/// The instances that belong to each client address.
pub(crate) type Registrations = HashMap<String, Vec<RegisteredInstance>>;

/// The listeners of a config at one address.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ListeningAddress<'a> {
    pub(crate) address: &'a str,
    pub(crate) listeners: usize,
    /// The number of listeners with each [`chosen_name`].
    pub(crate) names: &'a BTreeMap<String, usize>,
}

/// The addresses of each application, with the number of its listeners at each.
pub(crate) type ApplicationAddresses = BTreeMap<Application, BTreeMap<String, usize>>;

/// Assigns each listener of a config in `namespace` to one application.
///
/// An address can have more instances than listeners, because a process can register several
/// services and a host can run unrelated ones. Services in `namespace` then come first, and among
/// them those that the most listening addresses register.
pub(crate) fn group_listeners(
    namespace: &str,
    addresses: &[ListeningAddress<'_>],
    registrations: &Registrations,
) -> ApplicationAddresses {
    let services_at = |address: &str| {
        let mut services = BTreeMap::<&ServiceKey, usize>::new();
        for instance in registrations.get(address).into_iter().flatten() {
            *services.entry(&instance.service).or_default() += 1;
        }
        services
    };
    let services: Vec<_> = addresses.iter().map(|it| services_at(it.address)).collect();
    let mut spread = BTreeMap::<&ServiceKey, usize>::new();
    for service in services.iter().flat_map(BTreeMap::keys) {
        *spread.entry(service).or_default() += 1;
    }
    let names: BTreeSet<_> = addresses.iter().flat_map(|it| it.names.keys()).collect();
    let mut applications = ApplicationAddresses::new();
    for (listening, services) in addresses.iter().zip(services) {
        let named = listening.names.iter().filter(|_| names.len() <= MAX_NAMES);
        let named = named.map(|(name, count)| (Application::Named(name.clone()), *count));
        let mut services: Vec<_> = services.into_iter().collect();
        services.sort_by_key(|(key, _)| (key.namespace() != namespace, Reverse(spread.get(key))));
        let services =
            services.into_iter().map(|(key, count)| (Application::Service(key.clone()), count));
        let mut unassigned = listening.listeners;
        for (application, count) in
            named.chain(services).chain([(Application::Unnamed, usize::MAX)])
        {
            if unassigned == 0 {
                break;
            }
            let count = count.min(unassigned);
            unassigned -= count;
            applications
                .entry(application)
                .or_default()
                .insert(listening.address.to_owned(), count);
        }
    }
    applications
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Groups addresses, each with its listeners, their name, and its instances as `namespace/name`.
    fn group(addresses: &[(&str, usize, &str, &str)]) -> Vec<String> {
        let mut registrations = Registrations::new();
        for (address, _, _, services) in addresses {
            for (namespace, name) in services.split(' ').filter_map(|it| it.split_once('/')) {
                let service = ServiceKey::new(namespace, "G", name).unwrap();
                let instance = RegisteredInstance { service, ip: (*address).to_owned(), port: 80 };
                registrations.entry((*address).to_owned()).or_default().push(instance);
            }
        }
        let names = addresses.iter().map(|it| chosen_name(Some(it.2)).map(|it| (it.to_owned(), 1)));
        let names: Vec<_> = names.map(BTreeMap::from_iter).collect();
        let listening: Vec<_> = (addresses.iter().zip(&names))
            .map(|(it, names)| ListeningAddress { address: it.0, listeners: it.1, names })
            .collect();
        let groups = group_listeners("prod", &listening, &registrations);
        groups.iter().map(|(it, at)| format!("{} {at:?}", it.describe("prod"))).collect()
    }

    #[test]
    fn listener_belongs_to_its_name_or_its_most_common_service() {
        let groups = group(&[
            ("a", 1, "shop", "prod/web"),
            ("b", 1, "unknown", "prod/agent prod/web dev/web"),
            ("c", 4, "unknown", "prod/web prod/web prod/pay"),
            ("d", 1, "unknown", "dev/secret"),
        ]);
        let expected = [
            r#"application "shop" {"a": 1}"#,
            r#"a service in another namespace {"d": 1}"#,
            r#"service "pay" {"c": 1}"#,
            r#"service "web" {"b": 1, "c": 2}"#,
            r#"clients without a name or service {"c": 1}"#,
        ];
        assert_eq!(BTreeSet::from_iter(groups), expected.map(str::to_owned).into());
    }

    #[test]
    fn name_for_each_process_is_ignored() {
        let names: Vec<_> = (0..=MAX_NAMES).map(|it| it.to_string()).collect();
        let addresses: Vec<_> = names.iter().map(|it| (&**it, 1, &**it, "prod/web")).collect();
        assert_eq!(group(&addresses).len(), 1);
        assert_eq!(group(&addresses[1..]).len(), MAX_NAMES);
    }
}
