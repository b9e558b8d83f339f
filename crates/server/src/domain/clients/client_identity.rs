//! The identity of a client: the attributes that all requests of one application process share.

use serde::{Deserialize, Serialize};

use super::application::chosen_name;
use crate::auth::MAX_CLIENT_CHARS;

/// The attributes that tell clients apart. An unknown attribute is empty.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ClientIdentity {
    /// The IP address that gray rules match. A gRPC client reports it itself.
    pub address: String,
    /// The reported or inferred name, or empty. Only a response has an inferred one.
    pub application: String,
    pub user: String,
    /// The SDK and its version as the client sent them, such as `Nacos-Java-Client:v2.4.3`.
    pub sdk: String,
}

impl ClientIdentity {
    /// Truncates the attributes, and drops an SDK's placeholder for the application name.
    pub(crate) fn new(address: &str, application: &str, user: &str, sdk: &str) -> Self {
        let application = chosen_name(Some(application)).unwrap_or_default();
        let [address, application, user, sdk] = [address, application, user, sdk]
            .map(|text| text.chars().take(MAX_CLIENT_CHARS).map(without_direction).collect());
        Self { address, application, user, sdk }
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.address.len() + self.application.len() + self.user.len() + self.sdk.len()
    }

    /// Returns the name to show: the one that the client sent, or else the first of the services
    /// that it registers, or else its user. Pass only services that the viewer may read.
    pub(crate) fn name<'a>(
        &'a self,
        registered: impl IntoIterator<Item = &'a str>,
    ) -> (&'a str, NameSource) {
        // Dubbo registers the application, and each interface as `providers:INTERFACE:…`.
        let service = || registered.into_iter().min_by_key(|name| (name.contains(':'), *name));
        if !self.application.is_empty() {
            (&self.application, NameSource::Reported)
        } else if let Some(service) = service() {
            (service, NameSource::Service)
        } else if !self.user.is_empty() {
            (&self.user, NameSource::User)
        } else {
            ("", NameSource::Unknown)
        }
    }
}

/// Replaces a direction control, with which a name could reverse the text that follows it.
const fn without_direction(character: char) -> char {
    match character {
        '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => char::REPLACEMENT_CHARACTER,
        other => other,
    }
}

/// The origin of a client's displayed name.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum NameSource {
    Reported,
    Service,
    User,
    #[default]
    Unknown,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_cannot_reverse_following_text() {
        let client = ClientIdentity::new("10.0.0.1", "订单\u{202e}gnp.exe", "", "");
        assert_eq!(client.name([]).0, "订单\u{fffd}gnp.exe");
    }
}
