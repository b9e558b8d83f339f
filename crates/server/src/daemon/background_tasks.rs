//! The tasks that run for as long as the node does.

use std::sync::Arc;

use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::api::state::App;
use crate::domain::access::{audit, maintenance, oidc_refresh};
use crate::domain::ai::mcp::direct_sync;
use crate::domain::cluster::{after_restore, backup, invalidation, traffic_history};
use crate::domain::discovery::{
    health_check, metadata_gc, notify, outage_monitor, state as naming_state, udp_push,
};
use crate::domain::lock;
use crate::domain::safe_changes::integrations::supervisor;
use crate::domain::safe_changes::rollout::controller;

/// Starts the maintenance and notification tasks, which run until `stop` is canceled.
pub(super) fn spawn(app: &App, tasks: &TaskTracker, stop: &CancellationToken) {
    let connections = app.connection_limiter().client_limit();
    let health_checks = health_check::run(Arc::clone(&app.naming), connections, tasks.clone());
    tasks.spawn(stop.clone().run_until_cancelled_owned(health_checks));
    tasks.spawn(stop.clone().run_until_cancelled_owned(metadata_gc::run(Arc::clone(&app.naming))));
    tasks.spawn(
        stop.clone()
            .run_until_cancelled_owned(naming_state::run_maintenance(Arc::clone(&app.naming))),
    );
    tasks.spawn(
        stop.clone().run_until_cancelled_owned(notify::run_notifications(Arc::clone(&app.naming))),
    );
    tasks.spawn(stop.clone().run_until_cancelled_owned(invalidation::run_polling(Arc::clone(
        &app.naming.invalidations,
    ))));
    tasks.spawn(stop.clone().run_until_cancelled_owned(udp_push::run(Arc::clone(&app.naming))));
    tasks.spawn(stop.clone().run_until_cancelled_owned(Arc::clone(&app.timeline).run()));
    let outages = outage_monitor::run(Arc::clone(&app.naming));
    tasks.spawn(stop.clone().run_until_cancelled_owned(outages));
    tasks.spawn(stop.clone().run_until_cancelled_owned(lock::run_sweeper(app.node.clone())));
    let http_failover = Arc::clone(&app.http_failover).run(app.node.clone());
    tasks.spawn(stop.clone().run_until_cancelled_owned(http_failover));
    let backups = backup::runner::run(app.node.clone(), app.backup.clone());
    tasks.spawn(stop.clone().run_until_cancelled_owned(backups));
    tasks.spawn(stop.clone().run_until_cancelled_owned(after_restore::run_alarm(app.node.clone())));
    tasks.spawn(stop.clone().run_until_cancelled_owned(audit::run_checkpoints(
        app.node.clone(),
        Arc::clone(&app.audit),
    )));
    let (integrations, rollouts) = (Arc::clone(&app.integrations), Arc::clone(&app.rollouts));
    let controller = controller::run(app.node.clone(), integrations, rollouts);
    tasks.spawn(stop.clone().run_until_cancelled_owned(controller));
    if app.ai_settings.is_enabled {
        tasks.spawn(stop.clone().run_until_cancelled_owned(direct_sync::run(app.node.clone())));
    }
    let webhooks = supervisor::run(Arc::clone(&app.integrations), Arc::clone(&app.metrics));
    tasks.spawn(stop.clone().run_until_cancelled_owned(webhooks));
    let (metrics, series) = (Arc::clone(&app.metrics), Arc::clone(&app.traffic));
    let sampling = traffic_history::run_sampling(app.node.clone(), metrics, series);
    tasks.spawn(stop.clone().run_until_cancelled_owned(sampling));
    tasks.spawn(stop.clone().run_until_cancelled_owned(run_auth_tasks(app.clone())));
}

/// Runs the background tasks for authentication: key fetches, revalidation and maintenance.
async fn run_auth_tasks(app: App) {
    tokio::join!(
        app.auth.run_oidc_key_fetches(),
        app.auth.run_ldap_rechecks(),
        oidc_refresh::run_revalidation(&app.node, &app.auth),
        maintenance::run_maintenance(&app.node, &app.auth),
    );
}
