//! The client behind a connection, as the model of applications needs it.

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::{CloseReason, Connection};
use crate::api::grpc::message_reader::APPLICATION;
use crate::api::grpc::payload::truncate;
use crate::domain::clients::application::chosen_name;
use crate::domain::clients::client_identity::ClientIdentity;
use crate::domain::clients::model::facts::{ChannelFacts, connection_id, credential_id};
use crate::domain::clients::model::rejected_writes::ConfigWriter;
use crate::domain::clients::model::report::{ChannelKind, ClientChannel};

impl Connection {
    /// Returns the address that the client sent, or else that of its socket.
    pub(in crate::api::grpc) fn reported_address(&self) -> Cow<'_, str> {
        let reported = self.setup().map(|it| it.client_ip.as_str()).filter(|it| !it.is_empty());
        reported.map_or_else(|| self.peer.ip().to_canonical().to_string().into(), Cow::Borrowed)
    }

    pub(in crate::api::grpc) fn identity(&self) -> ClientIdentity {
        let sdk = self.setup().map_or("", |it| &it.version);
        let application = self.application().unwrap_or_default();
        let caller = self.caller();
        ClientIdentity::new(&self.reported_address(), application, caller.identity().0, sdk)
    }

    pub(in crate::api::grpc) fn config_writer(&self) -> ConfigWriter {
        ConfigWriter {
            client: self.identity(),
            address: self.peer.ip(),
            port: Some(self.peer.port()),
        }
    }

    /// Lets queries find the connection by its current user, application name and address.
    pub(in crate::api::grpc) fn record_identity(&self) {
        self.history.record_identity(&self.identity(), &self.peer.ip().to_string());
    }

    /// Records the application name in a request's headers, unless it is an SDK's placeholder.
    pub(in crate::api::grpc) fn record_application(&self, headers: &BTreeMap<String, String>) {
        if let Some(name) = headers.get(APPLICATION)
            && chosen_name(Some(name.as_str())).is_some_and(|it| !it.is_empty())
            && self.header_application.get().is_none()
        {
            self.header_application.get_or_init(|| truncate(name.clone()));
            self.record_identity();
        }
    }

    /// Describes the connection, unless it is not set up or its services have been removed.
    pub(in crate::api::grpc) fn facts(&self) -> Option<ChannelFacts> {
        let labels = Some(self.setup()?.gray.clone());
        let (subscribed, registered) = self.with_services(|it| {
            let subscribed =
                it.subscribed.iter().map(|(key, it)| (key.clone(), it.clusters.clone()));
            (subscribed.collect(), it.published.iter().cloned().collect())
        })?;
        let reason = self.close_reason();
        let channel = ClientChannel {
            id: connection_id(&self.id),
            omits_name: self.application().is_none(),
            source: Some(self.peer.ip().to_string()),
            opened_ms: self.created_ms,
            active_ms: self.is_closing().then(|| self.active_ms()),
            credential: Some(credential_id(self.caller().identity().1)),
            is_moved: reason.is_some(),
            is_revoked: matches!(
                reason,
                Some(CloseReason::CredentialExpired | CloseReason::CredentialRevoked)
            ),
            ..ClientChannel::new(ChannelKind::Connection, self.identity(), self.active_ms())
        };
        let history = self.history.lock().clone();
        Some(ChannelFacts {
            channel,
            history,
            registered,
            subscribed,
            credential: None,
            socket: Some(self.peer),
            labels,
        })
    }
}
