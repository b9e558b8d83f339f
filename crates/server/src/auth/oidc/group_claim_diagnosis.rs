//! Diagnoses tokens whose `groups` claim cannot match because of the way the provider encodes it.

use super::IssuerClaims;
use super::claims::claim_matches;
use crate::auth::records::Issuer;
use crate::auth::role_mapping::GROUPS;
use crate::codec::glob::matches;

pub(super) const GROUP_OVERAGE: &str = "the provider omitted the groups claim because the user is in \
    too many groups (group overage); in Entra ID, emit only the groups assigned to the application, or \
    match app roles instead";

const GROUP_PATH: &str = "no role mapping matches the token's claims: the groups claim contains paths; match the full \
     path, as in groups=/parent/child";

impl IssuerClaims {
    /// Returns true if the provider replaced the groups with a marker, as Entra ID does for a user in
    /// more than 200 groups. Quorate does not call Microsoft Graph to resolve them.
    pub(super) fn has_group_overage(&self) -> bool {
        let is_marked = self.0.pointer("/_claim_names/groups").is_some()
            || claim_matches(&self.0, "hasgroups", |value| value == "true");
        is_marked && !claim_matches(&self.0, GROUPS, |_| true)
    }

    /// Checks whether the way in which the provider encodes the `groups` claim keeps `mappings`
    /// from matching: it may omit the groups if there are too many, or send them as paths. If the
    /// groups were omitted but some role mapping still matches, this only logs a warning, because
    /// the user may lack some roles.
    ///
    /// # Errors
    /// No role mapping matches, and the encoding may be the reason. The error explains the cause.
    pub(super) fn check_groups(&self, mappings: &[Issuer]) -> Result<(), &'static str> {
        let applies = |mapping: &&Issuer| {
            mapping.url == self.string_claim("iss")
                && claim_matches(&self.0, "aud", |it| it == mapping.audience)
        };
        let patterns: Vec<&String> = mappings
            .iter()
            .filter(applies)
            .filter_map(|mapping| mapping.claims.get(GROUPS))
            .collect();
        let is_unmatched_path = |pattern: &&String| {
            let ends_with_match = |path: &str| {
                let name = path.rsplit('/').next().unwrap_or_default();
                path.starts_with('/') && matches(pattern, name)
            };
            claim_matches(&self.0, GROUPS, ends_with_match)
                && !claim_matches(&self.0, GROUPS, |value| {
                    self.value_matches(GROUPS, pattern, value)
                })
        };
        let is_overage = !patterns.is_empty() && self.has_group_overage();
        if !is_overage && !patterns.iter().any(is_unmatched_path) {
            return Ok(());
        }
        if self.grants(mappings.iter().map(|mapping| ("", mapping.clone()))).is_none() {
            return Err(if is_overage { GROUP_OVERAGE } else { GROUP_PATH });
        }
        if is_overage {
            tracing::warn!(
                issuer = self.string_claim("iss"),
                subject = self.subject(),
                cause = GROUP_OVERAGE,
                "roles that depend on groups were not granted"
            );
        }
        Ok(())
    }
}
