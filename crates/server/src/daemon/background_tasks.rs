//! The server's background tasks. None is essential, so each restarts after a panic.

use std::sync::Arc;

use quorate_raft::node::supervisor::Supervisor;

use super::auth_bootstrap::{self, AuthBootstrapSettings};
use super::sd_notify;
use crate::api::grpc::Server;
use crate::api::state::App;
use crate::domain::access::{audit, maintenance, oidc_refresh};
use crate::domain::ai::mcp::direct_sync;
use crate::domain::cluster::{after_restore, backup, capacity_alarms, traffic_history};
use crate::domain::discovery::timeline::ServiceTimeline;
use crate::domain::discovery::{
    health_check, metadata_gc, notify, outage_monitor, state as naming_state, udp_push,
};
use crate::domain::events::invalidation;
use crate::domain::integrations::supervisor;
use crate::domain::lock;
use crate::domain::rollout::controller;
use crate::platform::key_file::KeyFile;
use crate::platform::tls::expiry::ExpiryMonitor;
use crate::settings::Settings;

/// Starts the tasks of all features.
pub(super) fn spawn(
    tasks: &Supervisor,
    server: &Server,
    settings: &Settings,
    expiry: Arc<ExpiryMonitor>,
) {
    let app = server.app();
    tasks.restartable("capacity alarms", server.clone(), |server| {
        capacity_alarms::run(server.app().node.clone(), server.capacity_pools())
    });
    spawn_discovery(tasks, app);
    spawn_maintenance(tasks, app);
    spawn_access_control(tasks, app, settings);
    spawn_file_reloads(tasks, settings, expiry);
    tasks.restartable("systemd notification", app.clone(), sd_notify::notify_when_ready);
}

fn spawn_discovery(tasks: &Supervisor, app: &App) {
    let naming = || Arc::clone(&app.naming);
    let clients = app.connection_limiter().client_limit();
    tasks.restartable("health checks", naming(), move |it| health_check::run(it, clients));
    tasks.restartable("instance override cleanup", naming(), metadata_gc::run);
    tasks.restartable("discovery maintenance", naming(), naming_state::run_maintenance);
    tasks.restartable("instance notifications", naming(), notify::run_notifications);
    tasks.restartable("UDP pushes", naming(), udp_push::run);
    tasks.restartable("service timeline", Arc::clone(&app.timeline), ServiceTimeline::run);
    tasks.restartable("service outages", naming(), outage_monitor::run);
}

fn spawn_maintenance(tasks: &Supervisor, app: &App) {
    let invalidations = Arc::clone(&app.naming.invalidations);
    tasks.restartable("console updates", invalidations, invalidation::run_polling);
    tasks.restartable("lock expiry", app.node.clone(), lock::run_sweeper);
    tasks.restartable("restore alarm", app.node.clone(), after_restore::run_alarm);
    if app.ai_settings.is_enabled {
        tasks.restartable("MCP endpoint sync", app.node.clone(), direct_sync::run);
    }
    tasks.restartable("HTTP client failover", app.clone(), |app| {
        Arc::clone(&app.http_failover).run(app.node.clone())
    });
    tasks.restartable("scheduled backups", app.clone(), |app| {
        backup::runner::run(app.node.clone(), app.backup.clone())
    });
    tasks.restartable("rollouts", app.clone(), |app| {
        controller::run(app.node.clone(), Arc::clone(&app.integrations), Arc::clone(&app.rollouts))
    });
    tasks.restartable("webhooks", app.clone(), |app| {
        supervisor::run(Arc::clone(&app.integrations), Arc::clone(&app.metrics))
    });
    tasks.restartable("traffic history", app.clone(), |app| {
        let metrics = Arc::clone(&app.metrics);
        let series = Arc::clone(&app.traffic);
        traffic_history::run_sampling(app.node.clone(), metrics, series)
    });
}

fn spawn_access_control(tasks: &Supervisor, app: &App, settings: &Settings) {
    let password_file = settings.first_password_file.clone();
    let first = AuthBootstrapSettings { mode: settings.auth, password_file };
    tasks.restartable("access control bootstrap", (app.clone(), first), |(app, first)| {
        auth_bootstrap::run(app, first)
    });
    tasks.restartable("audit checkpoints", app.clone(), |app| {
        audit::run_checkpoints(app.node.clone(), Arc::clone(&app.audit))
    });
    tasks.restartable("OIDC keys", app.clone(), async |app: App| {
        app.auth.run_oidc_key_fetches().await;
    });
    tasks.restartable("OIDC revalidation", app.clone(), async |app: App| {
        oidc_refresh::run_revalidation(&app.node, &app.auth).await;
    });
    tasks.restartable("LDAP revalidation", app.clone(), async |app: App| {
        app.auth.run_ldap_rechecks().await;
    });
    tasks.restartable("access control maintenance", app.clone(), async |app: App| {
        maintenance::run_maintenance(&app.node, &app.auth).await;
    });
}

/// Starts the tasks that reload changed certificates and keys, and warn about expiring certificates.
fn spawn_file_reloads(tasks: &Supervisor, settings: &Settings, expiry: Arc<ExpiryMonitor>) {
    if let Some(tls) = &settings.tls {
        let state = (Arc::clone(tls), Arc::clone(&expiry));
        tasks.restartable("TLS reload", state, |(tls, expiry)| tls.reload_on_change(expiry));
    }
    if let Some(tls) = &settings.peer_tls {
        let state = (tls.clone(), Arc::clone(&expiry));
        tasks.restartable("peer TLS reload", state, |(tls, expiry)| tls.reload_on_change(expiry));
    }
    if let Some(key_file) = settings.key_file.clone() {
        tasks.restartable("encryption key reload", key_file, KeyFile::reload_periodically);
    }
    expiry.record("issuer_ca_file", &settings.issuer_authorities);
    let state = (Arc::clone(&settings.issuer_files), Arc::clone(&expiry));
    tasks.restartable("OIDC file reload", state, |(files, expiry)| files.reload_on_change(expiry));
    tasks.restartable("certificate expiry", expiry, ExpiryMonitor::log_warnings);
}
