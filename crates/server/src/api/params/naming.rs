//! Parameter checks for service discovery requests, shared by all protocols.

use quorate_core::naming::Metadata;

use super::{GROUP, IP, NAMESPACE, ParamError, ParamRule, is_longer};

pub(super) const SERVICE: ParamRule = ParamRule {
    name: "serviceName",
    limit: 512,
    allows: |c| !c.is_whitespace() && !('\u{4e00}'..='\u{9fa5}').contains(&c) && !c.is_control(),
    allowed: "all characters except whitespace and Chinese characters; the name cannot start with @ \
         or contain @@",
};
pub(super) const CLUSTER: ParamRule = ParamRule {
    name: "cluster",
    limit: 64,
    allows: |c| matches!(c, '_' | '-'),
    allowed: "letters, digits, _ and -",
};
/// The rule for an instance ID that a client sends. The limit is high because an ID contains an
/// address, a cluster name and a service name.
const INSTANCE_ID: ParamRule =
    ParamRule { name: "instanceId", limit: 2048, allows: |_| true, allowed: "all" };
/// The rule for a comma-separated list of cluster names. Nacos does not limit the list's total
/// length.
const CLUSTERS: ParamRule =
    ParamRule { name: "clusters", limit: 4096, allows: |_| true, allowed: "all" };
/// Default limit for instance metadata over HTTP, in UTF-16 units of all keys and values. Nacos has
/// the same limit.
pub const METADATA_OVER_HTTP: usize = 1024;
/// Default limit for instance metadata over gRPC, in UTF-16 units. It is higher than over HTTP
/// because Dubbo providers register several thousand characters.
pub const METADATA_OVER_GRPC: usize = 16 * 1024;
/// The header with which `quorate migrate` selects the gRPC limit over HTTP. It needs no permission,
/// because every caller can also register over gRPC.
pub const MIGRATION_HEADER: &str = "quorate-migration";
/// The length of the metadata that `quorate migrate follow` adds to a mirrored instance.
pub(crate) const MIRROR_METADATA: usize = 84;

/// Checks the namespace, group and name of a service. Blank values pass.
pub(crate) fn names(namespace: &str, group: &str, service: &str) -> Result<(), ParamError> {
    NAMESPACE.check(namespace)?;
    SERVICE.check(service)?;
    if service.starts_with('@') || service.contains("@@") {
        return Err(SERVICE.illegal());
    }
    GROUP.check(group)
}

/// Checks a comma-separated list of cluster names.
pub(crate) fn clusters(names: &str) -> Result<(), ParamError> {
    CLUSTERS.check(names)?;
    names.split(',').try_for_each(|name| CLUSTER.check(name))
}

pub(crate) fn instance_id(id: &str) -> Result<(), ParamError> {
    INSTANCE_ID.check(id)
}

pub(crate) fn cluster(name: &str) -> Result<(), ParamError> {
    CLUSTER.check(name)
}

/// Checks the IP address and cluster name of an instance.
pub(crate) fn address(ip: &str, cluster: &str) -> Result<(), ParamError> {
    CLUSTER.check(cluster)?;
    IP.check(ip)
}

/// Parses a port. A blank value is 0.
pub(crate) fn port(text: &str) -> Result<u16, ParamError> {
    let text = text.trim();
    if text.is_empty() { Ok(0) } else { text.parse().map_err(|_| ParamError::InvalidPort) }
}

/// Checks the total length of the metadata.
pub(crate) fn metadata(metadata: &Metadata, max: usize) -> Result<(), ParamError> {
    let text: String = metadata.iter().flat_map(|(name, value)| [name, value]).collect();
    if is_longer(&text, max) {
        return Err(ParamError::TooLong { name: "Metadata", limit: max });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn service_names_clusters_and_ports_are_checked() {
        for (service, fits) in [
            ("a@b", true),
            ("a#b", true),
            ("com.x.Y:1.0", true),
            ("@a", false),
            ("a b", false),
            ("a@@b", false),
            ("服务", false),
        ] {
            assert_eq!(names("public", "G", service).is_ok(), fits, "{service}");
        }
        for (text, fits) in [("c1,c2", true), ("c_1", true), ("c.1", false), ("", true)] {
            assert_eq!(clusters(text).is_ok(), fits, "{text}");
        }
        assert!(address("1.1.1.1", "a,b").is_err());
        for (text, expected) in
            [("", Some(0)), ("65535", Some(65535)), ("65536", None), ("x", None)]
        {
            assert_eq!(port(text).ok(), expected, "{text}");
        }
    }
}
