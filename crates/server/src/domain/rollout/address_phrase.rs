//! The phrases in which a rollout's messages name clients. A client can report any text as its
//! address, so masking finds addresses by the words around them, not by their form.

use crate::domain::config::masking::view::PLACEHOLDER;

/// The words before and after the addresses in a message. Records of every release contain these
/// phrases, so add a new one instead of changing one.
#[derive(Debug, Clone, Copy)]
pub(super) struct AddressPhrase {
    before: &'static str,
    after: &'static str,
}

impl AddressPhrase {
    pub(super) const ADDED: Self = Self { before: "Added ", after: " to the cohort." };
    pub(super) const INSTANCE: Self = Self { before: "Instance ", after: " at port " };
    pub(super) const INTERRUPTED: Self = Self { before: "crashed or restarted: ", after: "." };
    pub(super) const RESTART: Self = Self { before: "may need a restart: ", after: "." };
    pub(super) const SHARED: Self = Self { before: "share the address ", after: ", so the step" };
    pub(super) const UNHEALTHY: Self = Self { before: "are still unhealthy: ", after: "." };
    const ALL: [Self; 6] = [
        Self::ADDED,
        Self::INSTANCE,
        Self::INTERRUPTED,
        Self::RESTART,
        Self::SHARED,
        Self::UNHEALTHY,
    ];

    /// Returns the phrase with one quoted address.
    pub(super) fn quote(self, address: &str) -> String {
        format!("{}{address:?}{}", self.before, self.after)
    }

    /// Returns the phrase with the first addresses, and the number of the others.
    pub(super) fn list(self, addresses: &[String]) -> String {
        const LISTED: usize = 10;
        let Self { before, after } = self;
        let listed: Vec<_> = addresses.iter().take(LISTED).map(String::as_str).collect();
        match addresses.len().saturating_sub(LISTED) {
            0 => format!("{before}{}{after}", listed.join(", ")),
            others => format!("{before}{} and {others} more{after}", listed.join(", ")),
        }
    }
}

/// Replaces the addresses in a message with the placeholder.
pub(super) fn mask_message(message: &mut String) {
    for AddressPhrase { before, after } in AddressPhrase::ALL {
        let Some((head, rest)) = message.split_once(before) else { continue };
        // The last match, because an address can contain `after`.
        let Some((_, tail)) = rest.rsplit_once(after) else { continue };
        *message = format!("{head}{before}{PLACEHOLDER}{after}{tail}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn masked(message: &str) -> String {
        let mut message = message.to_owned();
        mask_message(&mut message);
        message.replace(PLACEHOLDER, "#")
    }

    /// The messages are those that release 0.8.0 stored.
    #[test]
    fn stored_messages_lose_only_their_addresses() {
        for template in [
            "Aborted by ada. These clients received the change and may need a restart: #.",
            "These clients are still unhealthy: #.",
            "The bake time restarts, because clients with the change crashed or restarted: #.",
            "Added # to the cohort. For service \"web\": None of the 2 clients is in the cohort.",
            "Added # to the cohort. For service \"web\": 1 of 1 instances in the cohort are \
             unhealthy. Instance # at port 80 returned status 503.",
            "The delivery gate cannot decide. All 3 clients share the address #, so the step \
             cannot select only some of them. Resume the rollout to send the change to all of them.",
            "The probe gate failed. Instance # at port 80 returned status 503. This is failure 3 \
             of 3. The rollback removes 1 key. Spring and other frameworks can keep a removed \
             value, so these clients may need a restart: #.",
        ] {
            for addresses in ["10.0.0.1", "fe80::1%eth0, pod-7.shop. and 3 more", "\"10.0.0.1\""] {
                assert_eq!(masked(&template.replace('#', addresses)), template);
            }
        }
    }

    #[test]
    fn address_cannot_end_its_phrase() {
        for phrase in AddressPhrase::ALL {
            let message = phrase.list(&[format!("x{}", phrase.after), "10.0.0.1".to_owned()]);
            assert_eq!(masked(&message), format!("{}#{}", phrase.before, phrase.after));
        }
    }

    #[test]
    fn other_messages_are_unchanged() {
        for message in [
            "Client addresses in the cohort: 2.",
            "Aborted by ada: Added a wrong port. Instance limits are 1.2.3.4.",
            "The query returned 1.5, above the maximum of 0.01.",
        ] {
            assert_eq!(masked(message), message);
        }
    }
}
