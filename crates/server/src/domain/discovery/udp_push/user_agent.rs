//! Determines from the `User-Agent` whether a client supports UDP pushes.

use crate::domain::discovery::switches::Switches;

/// Returns whether a client, such as `Nacos-Java-Client:v1.4.8`, supports UDP pushes.
pub(super) fn supports_udp_push(agent: &str, switches: &Switches) -> bool {
    let kinds = [
        ("Nacos-Java-Client", &switches.push_version_of_java),
        // As in Nacos, the DNS client must meet the minimum version that is set for the Python
        // client.
        ("Nacos-DNS", &switches.push_version_of_python),
        ("Nacos-C-Client", &switches.push_version_of_c),
        ("vip-client4cpp", &switches.push_version_of_c),
        ("Nacos-Go-Client", &switches.push_version_of_go),
        ("Nacos-CSharp-Client", &switches.push_version_of_csharp),
    ];
    let min = kinds.iter().find(|(kind, _)| agent.starts_with(kind)).map(|(_, min)| *min);
    let version = agent.split_once(":v").map(|(_, version)| numbers(version));
    min.zip(version).is_some_and(|(min, version)| version >= numbers(min))
}

/// Parses the first three components of a version, ignoring any suffix after the digits.
fn numbers(version: &str) -> [u32; 3] {
    let mut parts = version.split('.').map(|part| {
        let end = part.find(|character: char| !character.is_ascii_digit()).unwrap_or(part.len());
        part.get(..end).and_then(|digits| digits.parse().ok()).unwrap_or(0)
    });
    std::array::from_fn(|_| parts.next().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn udp_support_depends_on_client_and_version() {
        let switches = Switches::default();
        for (agent, takes) in [
            ("Nacos-Java-Client:v1.4.8", true),
            ("Nacos-Java-Client:v0.0.9", false),
            ("Nacos-Java-Client", false),
            ("Nacos-Go-Client:v1.0.0", true),
            ("Nacos-C-Client:v1.0.11", false),
            ("Nacos-C-Client:v1.0.12-SNAPSHOT", true),
            ("Nacos-DNS:v0.4.3", true),
            ("Nacos-Php-Client:v9.0.0", false),
            ("Nacos-Server:v2.0.0", false),
            ("", false),
        ] {
            assert_eq!(supports_udp_push(agent, &switches), takes, "{agent}");
        }
    }
}
