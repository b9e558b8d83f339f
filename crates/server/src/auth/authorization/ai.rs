//! Authorization of MCP servers and A2A agents, and of the services that hold their endpoints.
//!
//! An `ai/` permission covers a name and the services that the name owns. Any other service needs a
//! `naming/` permission. Otherwise, a service reference would let its author read the instances of
//! any service, and register instances in it.

use quorate_core::key::NamespaceId;
use quorate_core::naming::ServiceKey;

use super::authorized::{ActionMarker, Allowed, Read, Resource, Write};
use super::caller::Caller;
use crate::auth::denial::denied::Denied;
use crate::auth::permissions::ResourcePath;

/// The group of the services that hold the endpoints of MCP servers, as in Nacos.
pub const MCP_ENDPOINTS_GROUP: &str = "mcp-endpoints";
/// The group of the services that hold the endpoints of agents, as in Nacos.
pub const AGENT_ENDPOINTS_GROUP: &str = "agent-endpoints";
/// Separates the owner's name from the version in the name of an endpoint service.
const VERSION_SEPARATOR: &str = "::";
/// The prefix that Nacos gives an agent name in which it has escaped characters.
const ESCAPED_PREFIX: &str = "____:";

/// The name of an MCP server or agent in a namespace. Both kinds share one permission.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct AiName {
    namespace: NamespaceId,
    name: Box<str>,
}

impl AiName {
    pub(crate) fn new(namespace: NamespaceId, name: &str) -> Self {
        Self { namespace, name: name.into() }
    }

    pub(crate) const fn namespace(&self) -> &NamespaceId {
        &self.namespace
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Returns the name that owns an endpoint service, or `None` for any other service.
    fn owner_of(service: &ServiceKey) -> Option<Self> {
        // MCP server names and agent versions contain no colon.
        let name = match service.group() {
            MCP_ENDPOINTS_GROUP => service.name().split_once(VERSION_SEPARATOR)?.0.to_owned(),
            AGENT_ENDPOINTS_GROUP => unescape(service.name().rsplit_once(VERSION_SEPARATOR)?.0)?,
            _ => return None,
        };
        Some(Self::new(NamespaceId::parse(service.namespace()).ok()?, &name))
    }

    /// Returns whether a service holds the endpoints of a version of this name.
    pub(crate) fn owns(&self, service: &ServiceKey) -> bool {
        Self::owner_of(service).as_ref() == Some(self)
    }
}

/// Decodes an agent name in which `_` and three decimal digits stand for a byte of UTF-8.
fn unescape(text: &str) -> Option<String> {
    let Some(escaped) = text.strip_prefix(ESCAPED_PREFIX) else { return Some(text.to_owned()) };
    let mut parts = escaped.split('_');
    let mut name = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (code, rest) = part.split_at_checked(3)?;
        name.push(code.parse().ok()?);
        name.extend(rest.bytes());
    }
    String::from_utf8(name).ok()
}

impl Resource for AiName {
    fn resource_path(&self) -> ResourcePath<'_> {
        ResourcePath::ai(self.namespace.as_str(), &self.name)
    }
}

impl Resource for ResourcePath<'_> {
    fn resource_path(&self) -> ResourcePath<'_> {
        *self
    }
}

impl<A: ActionMarker> Allowed<A, AiName> {
    /// Authorizes the same action on the service that holds an endpoint.
    ///
    /// # Errors
    /// [`Denied`]: the name does not own the service, and the caller has no permission on it.
    pub(crate) fn authorize_service(
        &self,
        caller: &Caller,
        service: ServiceKey,
    ) -> Result<Allowed<A, ServiceKey>, Denied> {
        if self.owns(&service) { Ok(Allowed::new(service)) } else { caller.authorize(service) }
    }
}

impl Caller {
    /// Returns whether a list response may include an MCP server or agent.
    pub(crate) fn can_list_ai(&self, namespace: &str, name: &str) -> bool {
        self.can_list(&ResourcePath::ai(namespace, name))
    }

    /// Authorizes storing a service reference, which shows the service's instances to every reader
    /// of `owner`.
    ///
    /// # Errors
    /// [`Denied`]: `owner` does not own the service, and the caller may not read it.
    pub(crate) fn authorize_service_reference(
        &self,
        owner: &AiName,
        service: &ServiceKey,
    ) -> Result<(), Denied> {
        if owner.owns(service) {
            return Ok(());
        }
        self.authorize::<Read, _>(service.resource_path()).map(drop)
    }

    /// Returns whether the caller may have instances in a service. Records no denial.
    pub(crate) fn can_register(&self, service: &ServiceKey) -> bool {
        self.can_write(service) || self.writes_owner_of(service)
    }

    /// Like [`Self::can_register`], but records a denial as [`Self::is_still_allowed`] does.
    pub(crate) fn is_still_registrable(&self, service: &ServiceKey) -> bool {
        self.writes_owner_of(service) || self.is_still_allowed::<Write>(service)
    }

    /// Returns whether a role grants write permission on the name that owns a service.
    fn writes_owner_of(&self, service: &ServiceKey) -> bool {
        AiName::owner_of(service).zip(self.session_and_origin()).is_some_and(
            |(owner, (session, _))| {
                session.permissions.allows(Write::ACTION, owner.resource_path())
            },
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_endpoint_services_have_an_owner() {
        for (group, service, expected) in [
            ("mcp-endpoints", "com.example/weather::1.0", Some("com.example/weather")),
            ("mcp-endpoints", "weather::a::b", Some("weather")),
            ("mcp-endpoints", "weather", None),
            ("agent-endpoints", "planner::1.0", Some("planner")),
            ("agent-endpoints", "a::b:::1.0", Some("a::b:")),
            ("agent-endpoints", "____:Bot_032_049::1.0", Some("Bot 1")),
            ("agent-endpoints", "____:a_095b::1.0", Some("a_b")),
            ("agent-endpoints", "____:a_9::1.0", None),
            ("agent-endpoints", "____:a_999::1.0", None),
            ("DEFAULT_GROUP", "weather::1.0", None),
        ] {
            let owner = AiName::owner_of(&ServiceKey::new("dev", group, service).unwrap());
            assert_eq!(owner.as_ref().map(AiName::name), expected, "{group} {service}");
        }
    }

    #[test]
    fn name_owns_no_service_of_another_namespace_or_name() {
        let name = AiName::new(NamespaceId::parse("dev").unwrap(), "weather");
        let owns = |namespace, service| {
            name.owns(&ServiceKey::new(namespace, MCP_ENDPOINTS_GROUP, service).unwrap())
        };
        assert!(owns("dev", "weather::1"));
        assert!(!owns("prod", "weather::1") && !owns("dev", "weather2::1"));
    }
}
