//! The tasks that run for as long as the node does.

use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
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
    // Tokio's task code is compiled once for each type of future, so give them all one type.
    let spawn = |task: BoxFuture<'static, ()>| {
        tasks.spawn(stop.clone().run_until_cancelled_owned(task));
    };
    let (node, naming) = (|| app.node.clone(), || Arc::clone(&app.naming));
    let (integrations, metrics) = (|| Arc::clone(&app.integrations), || Arc::clone(&app.metrics));
    let connections = app.connection_limiter().client_limit();
    spawn(health_check::run(naming(), connections, tasks.clone()).boxed());
    spawn(metadata_gc::run(naming()).boxed());
    spawn(naming_state::run_maintenance(naming()).boxed());
    spawn(notify::run_notifications(naming()).boxed());
    spawn(invalidation::run_polling(Arc::clone(&app.naming.invalidations)).boxed());
    spawn(udp_push::run(naming()).boxed());
    spawn(Arc::clone(&app.timeline).run().boxed());
    spawn(outage_monitor::run(naming()).boxed());
    spawn(lock::run_sweeper(node()).boxed());
    spawn(Arc::clone(&app.http_failover).run(node()).boxed());
    spawn(backup::runner::run(node(), app.backup.clone()).boxed());
    spawn(after_restore::run_alarm(node()).boxed());
    spawn(audit::run_checkpoints(node(), Arc::clone(&app.audit)).boxed());
    spawn(controller::run(node(), integrations(), Arc::clone(&app.rollouts)).boxed());
    if app.ai_settings.is_enabled {
        spawn(direct_sync::run(node()).boxed());
    }
    spawn(supervisor::run(integrations(), metrics()).boxed());
    spawn(traffic_history::run_sampling(node(), metrics(), Arc::clone(&app.traffic)).boxed());
    spawn(run_auth_tasks(app.clone()).boxed());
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
