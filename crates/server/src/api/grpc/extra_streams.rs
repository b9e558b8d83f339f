//! Detects clients that share one gRPC connection, as they do behind a proxy that pools connections.
//! Only one stream of a connection receives pushes, so the others miss updates.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::connection::Connection;
use crate::domain::cluster::health::{AlarmCode, RaisedAlarm};

/// Time for which two streams may overlap while a client replaces its own.
const REPLACEMENT_GRACE: Duration = Duration::from_secs(3);

/// The open streams that were set up but receive no pushes, by connection ID and stream number.
#[derive(Default)]
pub(super) struct ExtraStreams(Mutex<HashMap<(String, u32), ExtraStream>>);

struct ExtraStream {
    peer: SocketAddr,
    since: Instant,
}

impl ExtraStreams {
    pub(super) fn insert(&self, connection: &Connection, number: u32) {
        let stream = ExtraStream { peer: connection.peer, since: Instant::now() };
        self.0.lock().entry((connection.id.clone(), number)).or_insert(stream);
    }

    pub(super) fn remove(&self, connection: &Connection, number: u32) {
        self.0.lock().remove(&(connection.id.clone(), number));
    }

    /// Returns an alarm if a stream has waited for longer than a replacement takes.
    pub(super) fn alarm(&self) -> Option<RaisedAlarm> {
        let streams = self.0.lock();
        let lasting = streams.values().filter(|it| it.since.elapsed() >= REPLACEMENT_GRACE);
        let address = lasting.map(|it| it.peer.ip()).min()?;
        Some(RaisedAlarm {
            code: AlarmCode::SharedConnection,
            condition: format!(
                "Several clients share one gRPC connection from {address}, and lose updates and \
                 instances"
            ),
            remedy: "Make the proxy or service mesh forward the gRPC port as TCP".to_owned(),
        })
    }
}
