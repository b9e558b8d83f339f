//! Reports the settings of the Nacos servers that affect clients and cannot be copied.

use super::nacos_client::NacosClient;

/// The warning about settings that cannot be read from a running cluster.
const NOT_IN_API: &str = "Nacos has no API for these settings, so review them yourself: \
    application.properties (token lifetime, TLS, parameter limits, instance expiry), connection and \
    rate limits, plugins, the health checkers of clusters without instances, and the metadata that \
    operators set on ephemeral instances";

/// The warning about settings that are not read from a database dump.
pub(super) const NOT_IN_DUMP: &str = "service settings, persistent instances, naming switches, \
    capacity limits and server settings are not copied from a database dump";

/// Returns a warning for each setting that needs the operator's attention.
pub(super) async fn warnings(nacos: &NacosClient) -> Vec<String> {
    let mut warnings = match nacos.server_state().await {
        Ok(state) => state.iter().filter_map(|(name, value)| warning(name, value)).collect(),
        Err(error) => vec![format!("cannot read the server settings of Nacos: {error}")],
    };
    warnings.push(NOT_IN_API.to_owned());
    warnings
}

/// Returns a warning if a Nacos version is newer than 3.1, the last whose data the migration knows.
pub(super) fn newer_version(version: &str) -> Option<String> {
    let mut numbers = version.split(['.', '-']).map_while(|it| it.parse::<u32>().ok());
    ((numbers.next()?, numbers.next()?) > (3, 1)).then(|| {
        format!(
            "Nacos {version} can hold data that is neither copied nor compared: skills, prompts, \
             agent specs, agents (from 3.3) and anything else added after 3.1; to list the tables \
             that stay behind, run `quorate migrate plan --tables` on a database dump"
        )
    })
}

fn warning(name: &str, value: &str) -> Option<String> {
    let advice = match (name, value) {
        ("version", _) => return newer_version(value),
        ("auth_enabled", "false") => {
            "clients may have no credentials, which Quorate requires if it enforces access control"
        }
        ("auth_system_type", _) if !matches!(value, "" | "nacos") => {
            "configure LDAP or OIDC in Quorate for the users of this plugin"
        }
        ("isCapacityLimitCheck", "true") => {
            "set the capacity limits (quota and maxSize) of namespaces and groups again with \
             POST /nacos/v3/admin/cs/capacity"
        }
        ("config_retention_days", _) if value != "30" => "set history_keep in Quorate",
        _ => return None,
    };
    Some(format!("server setting {name} = {value} is not copied; {advice}"))
}
