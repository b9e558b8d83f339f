//! Log output, format and filtering, including log level changes at runtime.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, LazyLock, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::EnvFilter;

use super::client_log;
use super::output_queue::OutputQueue;

/// Targets that are disabled unless the filter names them. The client log and the persistence trace
/// write a line per request, so a global level does not enable them.
///
/// The openraft modules are listed because they log errors when a node stops or has no leader,
/// which Quorate already reports itself.
const OFF_UNLESS_NAMED: [&str; 5] = [
    client_log::CLIENT,
    client_log::TRACE,
    "openraft::raft::stream_append",
    "openraft::raft::raft_inner",
    "openraft::raft::api::management",
];

/// Timeout for writing the last lines to a slow output before the process ends.
const EXIT_FLUSH_TIMEOUT: Duration = Duration::from_secs(6);
/// Time for which one write may block the end of the process.
const STALL_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for writing the message of a panic, which may abort the process.
const PANIC_FLUSH_TIMEOUT: Duration = Duration::from_millis(100);

/// The number of lines that could not be written.
pub(super) static DROPPED_LINES: LazyLock<Counter> = LazyLock::new(Counter::default);

/// The filter state, set by [`install`].
static LEVELS: OnceLock<Levels> = OnceLock::new();

type Reload = Box<dyn Fn(EnvFilter) -> bool + Send + Sync>;

struct Levels {
    /// The filter from the settings.
    settings: String,
    /// Runtime overrides by module.
    overrides: Mutex<BTreeMap<&'static str, LevelFilter>>,
    reload: Reload,
}

/// Format of log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LogFormat {
    /// Human-readable text.
    Text,
    /// One JSON object per line.
    Json,
}

/// Returns whether a filter contains neither a level nor one of Quorate's targets. A misspelled
/// level such as `warning` parses as a target, which would disable all logging.
pub(crate) fn is_mistyped_level(filter: &str) -> bool {
    !filter.split(',').map(str::trim).any(|part| {
        let is_level = part.parse::<LevelFilter>().is_ok();
        let is_target =
            ["quorate", "openraft", "config-"].iter().any(|name| part.starts_with(name));
        is_level || is_target || part.contains(['=', '[', ':'])
    })
}

/// The standard output and standard error of a node. Each has its own queue, because one may stall
/// without the other.
pub(crate) struct ProcessOutput {
    stdout: Arc<OutputQueue>,
    stderr: Arc<OutputQueue>,
}

impl ProcessOutput {
    /// Starts the queues, and sends panic messages through them.
    pub(crate) fn start() -> io::Result<Self> {
        let stdout = OutputQueue::start(io::stdout(), DROPPED_LINES.clone())?;
        let stderr = OutputQueue::start(io::stderr(), DROPPED_LINES.clone())?;
        let queues = (Arc::clone(&stdout), Arc::clone(&stderr));
        std::panic::set_hook(Box::new(move |panic| {
            let thread = std::thread::current();
            let backtrace = Backtrace::capture();
            let mut text = format!("thread '{}' {panic}\n", thread.name().unwrap_or("unnamed"));
            if backtrace.status() == BacktraceStatus::Captured {
                text.push_str(&backtrace.to_string());
            }
            queues.0.flush(PANIC_FLUSH_TIMEOUT, PANIC_FLUSH_TIMEOUT);
            queues.1.push(text.into_bytes());
            queues.1.flush(PANIC_FLUSH_TIMEOUT, PANIC_FLUSH_TIMEOUT);
        }));
        Ok(Self { stdout, stderr })
    }

    /// Writes the queued lines and then `error`, before the process ends.
    pub(crate) fn finish(&self, error: Option<&anyhow::Error>) {
        self.stdout.flush(EXIT_FLUSH_TIMEOUT, STALL_TIMEOUT);
        let print = |text: String| self.stderr.push(format!("quorate: {text}\n").into_bytes());
        if let lines @ 1.. = self.stdout.unwritten() {
            print(format!("log lines dropped: standard output stalled or failed, lines={lines}"));
        }
        error.into_iter().for_each(|error| print(format!("{error:#}")));
        self.stderr.flush(STALL_TIMEOUT, STALL_TIMEOUT);
    }
}

impl Drop for ProcessOutput {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.finish(None);
        }
    }
}

/// Installs the global subscriber, which writes to standard output with the filter `log`. If `log`
/// has a mistyped level, `default_log` applies as well.
///
/// # Errors
/// A subscriber is already installed, or the filter is invalid.
pub(crate) fn install(
    output: &ProcessOutput,
    log: &str,
    default_log: &str,
    format: LogFormat,
) -> anyhow::Result<()> {
    let is_mistyped = is_mistyped_level(log);
    let settings = if is_mistyped { format!("{default_log},{log}") } else { log.to_owned() };
    let filter = EnvFilter::try_new(filter(&settings, &BTreeMap::new()))?;
    let builder = tracing_subscriber::fmt()
        .with_writer(Arc::clone(&output.stdout))
        .with_env_filter(filter)
        .with_ansi(false);
    let (installed, reload): (_, Reload) = match format {
        LogFormat::Text => {
            let builder = builder.with_filter_reloading();
            let handle = builder.reload_handle();
            (builder.try_init(), Box::new(move |filter| handle.reload(filter).is_ok()))
        }
        LogFormat::Json => {
            let builder = builder.json().flatten_event(true).with_filter_reloading();
            let handle = builder.reload_handle();
            (builder.try_init(), Box::new(move |filter| handle.reload(filter).is_ok()))
        }
    };
    installed.map_err(|error| anyhow::anyhow!("cannot initialize logging: {error}"))?;
    if is_mistyped {
        tracing::warn!(
            log,
            "the log setting has no valid level; using info. Valid levels are error, warn, info, \
             debug, trace and off"
        );
    }
    let levels = Levels { settings, overrides: Mutex::default(), reload };
    // This cannot fail, because only one subscriber can be installed.
    drop(LEVELS.set(levels));
    Ok(())
}

/// Returns the modules that correspond to the name of a Nacos logger, such as `core-raft`. The list
/// is empty for an unknown name.
fn modules(log: &str) -> &'static [&'static str] {
    match log {
        client_log::CLIENT => &[client_log::CLIENT],
        client_log::TRACE => &[client_log::TRACE],
        "core-raft" | "naming-raft" => &["quorate_raft", "openraft"],
        _ if log.starts_with("naming-") => &[
            "quorate_core::naming",
            "quorate_raft::ephemeral",
            concat!(env!("CARGO_CRATE_NAME"), "::domain::naming"),
            concat!(env!("CARGO_CRATE_NAME"), "::domain::discovery"),
        ],
        _ if log.starts_with("config-") => &["quorate_core", env!("CARGO_CRATE_NAME")],
        "core" | "core-auth" | "core-cluster" | "core-distro" => &["quorate_raft"],
        _ if log.starts_with("remote") => &[concat!(env!("CARGO_CRATE_NAME"), "::api::grpc")],
        _ => &[],
    }
}

/// The reason a log level cannot be changed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LogLevelError {
    #[error("invalid log level: use trace, debug, info, warn, error or off")]
    UnknownLevel,
    #[error(transparent)]
    Filter(#[from] tracing_subscriber::filter::ParseError),
    #[error("cannot reload the log filter")]
    Reload,
}

/// Sets the level for a Nacos log name on this node until it restarts. As in Nacos, an unknown name
/// is ignored.
///
/// # Errors
/// The level is not `trace`, `debug`, `info`, `warn`, `error` or `off`.
pub(crate) fn set_level(log: &str, level: &str) -> Result<(), LogLevelError> {
    let level: LevelFilter = level.trim().parse().map_err(|_| LogLevelError::UnknownLevel)?;
    let Some(levels) = LEVELS.get() else { return Ok(()) };
    let mut overrides = levels.overrides.lock();
    overrides.extend(modules(log).iter().map(|module| (*module, level)));
    let filter = filter(&levels.settings, &overrides);
    let filter = EnvFilter::try_new(&filter)?;
    if (levels.reload)(filter) { Ok(()) } else { Err(LogLevelError::Reload) }
}

/// Returns the directive that limits openraft to errors unless the filter names it. openraft logs
/// every heartbeat at INFO, and every failed one at WARN.
fn openraft_default(settings: &str) -> &'static str {
    let is_verbose =
        |part: &str| part.trim().parse().is_ok_and(|it: LevelFilter| it > LevelFilter::ERROR);
    if settings.split(',').any(is_verbose) { "openraft=error," } else { "" }
}

/// Builds the filter string. The last directive for a module wins.
fn filter(settings: &str, overrides: &BTreeMap<&'static str, LevelFilter>) -> String {
    let off = OFF_UNLESS_NAMED.iter().map(|module| format!("{module}=off,"));
    let overrides = overrides.iter().map(|(module, level)| format!(",{module}={level}"));
    let settings = format!("{}{settings}", openraft_default(settings));
    off.chain([settings]).chain(overrides).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn openraft_logs_only_errors_unless_named() {
        for (settings, expected) in [
            ("info,quorate::api::grpc=debug", (true, false)),
            ("warn", (true, false)),
            ("openraft=warn,info", (true, true)),
            ("off", (false, false)),
        ] {
            let filter = EnvFilter::try_new(filter(settings, &BTreeMap::new())).unwrap();
            let subscriber =
                tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::sink);
            let enabled = tracing::subscriber::with_default(subscriber.finish(), || {
                let errors = tracing::enabled!(target: "openraft::core", tracing::Level::ERROR);
                (errors, tracing::enabled!(target: "openraft::core", tracing::Level::WARN))
            });
            assert_eq!(enabled, expected, "{settings}");
        }
    }

    #[test]
    fn runtime_levels_override_settings() {
        let overrides = BTreeMap::from([("quorate_raft", LevelFilter::DEBUG)]);
        let filter = EnvFilter::try_new(filter("info,quorate_raft=warn", &overrides)).unwrap();
        let text = filter.to_string();
        assert!(text.contains("quorate_raft=debug") && !text.contains("warn"), "{text}");
        assert!(set_level("config-server", "loud").is_err());
        assert!(modules("no-such-log").is_empty());
        assert!(modules("config-server").iter().any(|module| module_path!().starts_with(module)));
    }

    #[test]
    fn request_logs_are_enabled_only_by_name() {
        let on = |settings: &str, overrides: &[(&'static str, LevelFilter)]| {
            let filter = filter(settings, &overrides.iter().copied().collect());
            let subscriber = tracing_subscriber::fmt()
                .with_env_filter(EnvFilter::try_new(filter).unwrap())
                .with_writer(std::io::sink)
                .finish();
            let others = || tracing::enabled!(target: "quorate", tracing::Level::INFO);
            tracing::subscriber::with_default(subscriber, || {
                (others(), client_log::is_enabled(), client_log::is_tracing())
            })
        };
        for (settings, expected) in [
            ("info", (true, false, false)),
            ("trace", (true, false, false)),
            ("info,openraft=error", (true, false, false)),
            ("warn,config-client-request=info", (false, true, false)),
            ("config-trace,info", (true, false, true)),
            ("info,config-client-request=off,config-trace=info", (true, false, true)),
            ("", (false, false, false)),
        ] {
            assert_eq!(on(settings, &[]), expected, "{settings:?}");
        }
        let client = "config-client-request";
        let server = "quorate";
        let info = LevelFilter::INFO;
        let off = LevelFilter::OFF;
        assert_eq!(on("info", &[(client, info)]), (true, true, false));
        assert_eq!(on("warn", &[(server, info)]), (true, false, false));
        assert_eq!(on("config-client-request=info", &[(client, off)]), (false, false, false));
    }
}
