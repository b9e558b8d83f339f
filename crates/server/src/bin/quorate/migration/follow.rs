//! `quorate migrate follow`: runs sync passes until a signal stops it, `finish` ends the migration,
//! another `follow` process takes over, or the passes keep failing.

use std::pin::pin;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use quorate::auth::credentials::tokens::random_string;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::baseline::{Baseline, OwnershipLost};
use super::ephemeral_instances::Mirror;
use super::inventory::MigrationScope;
use super::log::{self, SyncEvent};
use super::nacos_client::{NacosApiError, NacosClient};
use super::preflight;
use super::source_and_target::{PerSide, Side};
use super::sync::{SyncOptions, Syncer};
use super::sync_pass::MigrationSync;
use crate::terminal::exit_code::CommandOutput;

/// Maximum retries per request. The limit is low because the next sync pass tries again.
pub(super) const MAX_RETRIES: u32 = 4;
/// `follow` exits once its logins have been rejected for this long. Logins have their own limit
/// because wrong credentials, unlike an outage, rarely get fixed without an operator.
const MAX_LOGIN_FAILURE: Duration = Duration::from_secs(60);
/// The pause after a failed pass doubles up to this limit, unless `--every` is longer.
const MAX_FAILURE_PAUSE: Duration = Duration::from_secs(5);
/// Grace period for the current pass after a signal.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(5);

/// The options of `follow`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FollowOptions {
    /// The pause between passes.
    pub(crate) interval: Duration,
    /// Maximum duration of consecutive failures before the command exits.
    pub(crate) fail_after: Duration,
    pub(crate) sync: SyncOptions,
}

pub(super) async fn follow(
    servers: PerSide<&NacosClient>,
    url: &str,
    selection: &MigrationScope,
    options: FollowOptions,
    is_forced: bool,
) -> Result<CommandOutput> {
    let listen = |kind| signal(kind).context("cannot install a signal handler");
    let mut terminate = listen(SignalKind::terminate())?;
    let mut interrupt = listen(SignalKind::interrupt())?;

    let mut baseline = Baseline::load(servers.quorate).await?;
    if !is_forced {
        let mut mistakes = vec![preflight::other_source(&baseline, url)];
        if !options.sync.is_one_way {
            mistakes.push(preflight::only_in_quorate(servers, selection, &baseline).await?);
        }
        preflight::reject(mistakes)?;
    }
    log_start(&baseline, url);
    let id = random_string(16)?;
    let two_way_namespaces = if options.sync.is_one_way {
        Some(Vec::new())
    } else {
        (!selection.namespaces.is_empty()).then(|| selection.namespaces.clone())
    };
    baseline.claim(servers.quorate, url, id, two_way_namespaces).await?;

    let mirrors = PerSide { nacos: Mirror::new(Side::Nacos), quorate: Mirror::new(Side::Quorate) };
    let syncer = Syncer::new(servers, baseline, options.sync, &log::print);
    let mut follower = MigrationSync::new(syncer, selection, &mirrors);
    let stop = CancellationToken::new();
    let result = {
        let mut passes = pin!(run_passes(&mut follower, options, &stop));
        let signaled = async {
            tokio::select! {
                _ = terminate.recv() => {}
                _ = interrupt.recv() => {}
            }
        };
        tokio::select! {
            result = &mut passes => result,
            () = signaled => {
                stop.cancel();
                timeout(SHUTDOWN_GRACE, &mut passes).await.unwrap_or(Ok(()))
            }
            never = mirrors.nacos.send_heartbeats(servers.quorate) => match never {},
            never = mirrors.quorate.send_heartbeats(servers.nacos) => match never {},
        }
    };
    // Deregister the mirrored instances only after a signal or `finish`. After a takeover or a
    // failure, leave them for the next `follow` process.
    let message = match result {
        Ok(()) => "sync stopped by a signal",
        Err(error) if error.downcast_ref() == Some(&OwnershipLost::Finished) => {
            "migration finished"
        }
        Err(error) => return Err(error),
    };
    mirrors.nacos.withdraw(servers.quorate).await;
    mirrors.quorate.withdraw(servers.nacos).await;
    log::print(&SyncEvent::info(message));
    Ok(String::new().into())
}

fn log_start(baseline: &Baseline, url: &str) {
    let items = baseline.entries().count();
    let started = SyncEvent::info("sync started; run `quorate migrate finish` to end it");
    log::print(&started.with("nacos", url).with("baseline_items", items));
    if items == 0 {
        log::print(&SyncEvent::warn(
            "no baseline; items that exist in only one cluster are copied to the other, and none is deleted",
        ));
    }
}

/// Runs passes until `stop` is cancelled.
///
/// # Errors
/// [`OwnershipLost`], or the last error after passes have failed for too long.
async fn run_passes(
    follower: &mut MigrationSync<'_>,
    options: FollowOptions,
    stop: &CancellationToken,
) -> Result<()> {
    let mut failing_since = None::<Instant>;
    let mut rejected_since = None::<Instant>;
    let mut last_error = String::new();
    let mut pause = options.interval;
    loop {
        match follower.pass().await {
            Ok(()) => {
                if failing_since.take().is_some() {
                    log::print(&SyncEvent::info("sync recovered"));
                }
                rejected_since = None;
                last_error = String::new();
                pause = options.interval;
            }
            Err(error) if error.is::<OwnershipLost>() => return Err(error),
            Err(error) => {
                let failing = failing_since.get_or_insert_with(Instant::now).elapsed();
                let is_rejected = matches!(error.downcast_ref(), Some(NacosApiError::Login { .. }));
                rejected_since = is_rejected.then(|| rejected_since.unwrap_or_else(Instant::now));
                if failing >= options.fail_after
                    || rejected_since.is_some_and(|since| since.elapsed() >= MAX_LOGIN_FAILURE)
                {
                    return Err(anyhow!(
                        "the sync has failed for {} seconds: {error:#}. Fix the cause and run `quorate migrate \
                         follow` again; it resumes from the saved baseline",
                        failing.as_secs()
                    ));
                }
                let text = format!("{error:#}");
                if text != last_error {
                    log::print(
                        &SyncEvent::error("sync pass failed; will retry").with("error", &text),
                    );
                    last_error = text;
                }
                pause = (pause * 2).min(MAX_FAILURE_PAUSE).max(options.interval);
            }
        }
        tokio::select! {
            biased;
            () = stop.cancelled() => return Ok(()),
            () = sleep(pause) => {}
        }
    }
}
