//! Long polls on a stale node. See [`crate::api::http_failover`].

use quorate_raft::node::Staleness;
use tokio::time::sleep;

use super::{PollForm, PollStep, deny};
use crate::api::http::request_sender::Client;
use crate::api::http::response::{Response, unavailable};
use crate::api::http_failover::{POLL_THROTTLE, STALE};
use crate::api::state::App;
use crate::telemetry::metrics::PollOutcome;

/// Serves the poll with `decide` if the node is isolated and the client is stranded. Otherwise
/// rejects it before comparing any MD5, because the client may have a newer config than this node.
pub(super) async fn poll(
    app: &App,
    client: &Client,
    form: PollForm,
    decide: impl FnOnce(PollForm) -> PollStep,
) -> Response {
    let failover = &app.http_failover;
    // The keys tell applications behind one address apart. Their order can vary.
    let keys = form.keys.iter().fold(0, |all, polled| all ^ failover.client_id(&polled.key));
    let id = failover.client_id((client.address, keys));
    if app.node.staleness() != Some(Staleness::Isolated) || !failover.admit_poll(id) {
        drop(form);
        sleep(POLL_THROTTLE).await;
        app.metrics.record_poll(PollOutcome::Refused);
        return unavailable(STALE);
    }
    let response = match decide(form) {
        PollStep::Respond(response) => *response,
        PollStep::Hold(held) => held.wait(app).await,
        PollStep::Deny => deny(app.clone()).await,
    };
    // An interrupted poll earns no further one.
    if response.status().is_success() {
        failover.end_poll(id);
    }
    response
}
