//! The instances and subscribers of the large service.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::grpc::session::{Profile, Session};

pub(super) const SERVICE: &str = "large";
/// The instances' `version` metadata before and after the rolling deploy. The new value is longer,
/// so the final instance list is larger than every earlier one, and subscribers can recognize it by
/// its size.
pub(super) const OLD_VERSION: &str = "1";
pub(super) const NEW_VERSION: &str = "2-0123456789abcdef0123456789abcdef01234567";
/// Added to an instance's number to get the number, and thus the IP address, of its replacement.
/// Both addresses have the same length as text.
const REPLACEMENT_OFFSET: u32 = 1 << 22;

/// One instance list that a subscriber received as a push.
#[derive(Clone, Copy)]
pub(super) struct Delivery {
    pub(super) at: Instant,
    pub(super) bytes: usize,
}

pub(super) type Deliveries = Arc<Mutex<Vec<Delivery>>>;

/// Returns the settings of a client that keeps `keep` bytes of each message.
pub(super) const fn profile(keep: usize) -> Profile {
    let timeout = Duration::from_secs(60);
    Profile {
        tls: None,
        token: String::new(),
        keep,
        connect_timeout: timeout,
        request_timeout: timeout,
    }
}

/// Connects and registers an instance.
pub(super) async fn register(address: SocketAddr, number: u32) -> anyhow::Result<Session> {
    let mut session = Session::connect(address, "naming", &profile(usize::MAX)).await?;
    session.update_instance("registerInstance", SERVICE, number, OLD_VERSION).await?;
    Ok(session)
}

/// Keeps an instance registered, and replaces it `delay` after the deploy starts. Returns only on
/// an error.
pub(super) async fn run_instance(
    mut session: Session,
    number: u32,
    delay: Duration,
    mut deploy: watch::Receiver<bool>,
) -> anyhow::Result<()> {
    let turn = async {
        deploy.wait_for(|has_started| *has_started).await?;
        tokio::time::sleep(delay).await;
        anyhow::Ok(())
    };
    tokio::select! {
        result = turn => result?,
        result = acknowledge_pushes(&mut session) => result?,
    }
    session.update_instance("deregisterInstance", SERVICE, number, OLD_VERSION).await?;
    session
        .update_instance("registerInstance", SERVICE, number + REPLACEMENT_OFFSET, NEW_VERSION)
        .await?;
    acknowledge_pushes(&mut session).await
}

/// Responds to the server's liveness checks. Returns only on an error.
async fn acknowledge_pushes(session: &mut Session) -> anyhow::Result<()> {
    loop {
        session.next_push().await?;
    }
}

/// Records the time and size of each pushed list. Returns only on an error.
pub(super) async fn run_subscriber(
    mut session: Session,
    deliveries: Deliveries,
) -> anyhow::Result<()> {
    loop {
        let push = session.next_push().await?;
        if let Some(bytes) = push.list_bytes() {
            deliveries.lock().push(Delivery { at: push.at, bytes });
        }
    }
}
