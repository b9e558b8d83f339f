//! The `log` and `log_format` settings.

use tracing::level_filters::LevelFilter;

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

pub(super) fn filter(text: &str) -> Result<String, String> {
    match tracing_subscriber::EnvFilter::try_new(text) {
        Ok(_) if !text.trim().is_empty() => Ok(text.to_owned()),
        Ok(_) | Err(_) => Err(format!(
            "{text:?}: expected error, warn, info, debug, trace or off, or comma-separated \
             target=level pairs"
        )),
    }
}

pub(super) fn parse_format(text: &str) -> Result<LogFormat, String> {
    match text {
        "text" => Ok(LogFormat::Text),
        "json" => Ok(LogFormat::Json),
        _ => Err(format!("{text:?}: expected text or json")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mistyped_level_is_detected_but_accepted() {
        for good in [
            "info",
            "WARN",
            "off",
            "warn,quorate=debug",
            "quorate_raft",
            "hyper=info",
            "info,hyper",
            "config-trace",
        ] {
            assert!(filter(good).is_ok() && !is_mistyped_level(good), "{good}");
        }
        for invalid in ["warning", "debg", "err", "verbose", "hyper"] {
            assert!(filter(invalid).is_ok() && is_mistyped_level(invalid), "{invalid}");
        }
    }
}
