//! Long polls on a stale node. See [`crate::api::http_failover`].

use quorate_raft::node::Staleness;
use tokio::time::sleep;

use super::form::PollForm;
use super::{PollStep, deny};
use crate::api::http::request::sender::Client;
use crate::api::http::response::{Response, unavailable};
use crate::api::http_failover::{ClientSearch, POLL_THROTTLE, STALE};
use crate::api::state::App;
use crate::telemetry::metrics::PollOutcome;

/// Serves the poll with `decide` if the client has returned, unless the data is known to be outdated.
pub(super) async fn poll(
    app: &App,
    client: &Client,
    mut form: PollForm,
    decide: impl FnOnce(PollForm) -> PollStep,
) -> Response {
    let failover = &app.http_failover;
    // The keys tell applications behind one address apart, and a new MD5 shows that the client has
    // used another node. The order of the keys can vary.
    let keys = form.keys.iter().map(|it| (&it.key, it.md5.digest().map(|md5| md5.0)));
    let keys = keys.fold(0, |all, key| all ^ failover.client_id(key));
    let id = failover.client_id((client.address, keys));
    let search = failover.count_poll(id);
    // Holding the poll would keep a client from the other node that it may have.
    form.no_hang_up |= search == ClientSearch::Late;
    let is_outdated = matches!(app.node.staleness(), Some(Staleness::Behind | Staleness::Invalid));
    if is_outdated || search == ClientSearch::Searching {
        drop(form);
        sleep(POLL_THROTTLE).await;
        app.metrics.record_poll(PollOutcome::Refused);
        return unavailable(STALE);
    }
    let response = match decide(form) {
        PollStep::Respond(response) => *response,
        PollStep::Hold(held) => held.wait(app).await,
        PollStep::Deny(reason) => deny(app.clone(), reason).await,
    };
    failover.end_poll(id);
    response
}
