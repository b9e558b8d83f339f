//! Starts the tasks that reload certificate and key files while the node runs.

use std::sync::Arc;

use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::platform::tls::expiry::ExpiryMonitor;
use crate::settings::Settings;

/// Spawns the tasks that reload changed certificates and keys, and warn about expiring certificates.
pub(super) fn spawn(
    settings: &Settings,
    expiry: &Arc<ExpiryMonitor>,
    tasks: &TaskTracker,
    stop: &CancellationToken,
) {
    if let Some(tls) = &settings.tls {
        let reload = Arc::clone(tls).reload_on_change(Arc::clone(expiry));
        tasks.spawn(stop.clone().run_until_cancelled_owned(reload));
    }
    if let Some(tls) = &settings.peer_tls {
        let reload = tls.clone().reload_on_change(Arc::clone(expiry));
        tasks.spawn(stop.clone().run_until_cancelled_owned(reload));
    }
    if let Some(key_file) = settings.key_file.clone() {
        tasks.spawn(stop.clone().run_until_cancelled_owned(key_file.reload_periodically()));
    }
    expiry.record("issuer_ca_file", &settings.issuer_authorities);
    let reloading = Arc::clone(&settings.issuer_files).reload_on_change(Arc::clone(expiry));
    tasks.spawn(stop.clone().run_until_cancelled_owned(reloading));
    tasks.spawn(stop.clone().run_until_cancelled_owned(Arc::clone(expiry).log_warnings()));
}
