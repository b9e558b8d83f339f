//! The log of `migrate follow`: one line per event, with a timestamp, a level, a message and fields.

use std::fmt::Display;
use std::io::Write as _;

use quorate::codec::date::iso8601;
use quorate::platform::clock::unix_ms;

use crate::terminal::output::escape_control_chars;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SyncLogLevel {
    Info,
    Warn,
    Error,
}

/// A log line without its timestamp.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct SyncEvent {
    pub(super) level: SyncLogLevel,
    pub(super) text: String,
}

impl SyncEvent {
    pub(super) fn info(message: impl Into<String>) -> Self {
        Self { level: SyncLogLevel::Info, text: message.into() }
    }

    pub(super) fn warn(message: impl Into<String>) -> Self {
        Self { level: SyncLogLevel::Warn, text: message.into() }
    }

    pub(super) fn error(message: impl Into<String>) -> Self {
        Self { level: SyncLogLevel::Error, text: message.into() }
    }

    /// Appends a field.
    pub(super) fn with(mut self, name: &str, value: impl Display) -> Self {
        let value = format!("{value:#}").replace('\n', "\\n").replace('"', "\\\"");
        let quote = if value.contains(' ') { "\"" } else { "" };
        self.text.push_str(&format!(" {name}={quote}{value}{quote}"));
        self
    }
}

/// Prints errors to standard error and other events to standard output.
pub(super) fn print(event: &SyncEvent) {
    let line =
        |level| format!("{} {level} {}\n", iso8601(unix_ms()), escape_control_chars(&event.text));
    // Ignore write errors, so that a closed pipe does not stop the sync.
    drop(match event.level {
        SyncLogLevel::Info => std::io::stdout().write_all(line("INFO").as_bytes()),
        SyncLogLevel::Warn => std::io::stdout().write_all(line("WARN").as_bytes()),
        SyncLogLevel::Error => std::io::stderr().write_all(line("ERROR").as_bytes()),
    });
}
