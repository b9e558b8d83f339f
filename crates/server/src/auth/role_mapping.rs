//! The names that role mappings use for both OIDC and LDAP users.

/// The value that LDAP role mappings and LDAP users' tokens have in place of an OIDC issuer URL.
pub(crate) const LDAP_ISSUER: &str = "ldap";
/// The claim that lists a user's groups.
pub(crate) const GROUPS: &str = "groups";
/// The token claim that lists the normalized DNs of an LDAP user's groups. It is separate from the claim with
/// group names, so that a group cannot pass for another by having that group's DN as its name.
pub(super) const GROUP_DNS: &str = "group_dns";
