//! The `log` and `log_format` settings.

use super::error::ValueError;
use crate::telemetry::logging::LogFormat;

pub(super) fn filter(text: &str) -> Result<String, ValueError> {
    match tracing_subscriber::EnvFilter::try_new(text) {
        Ok(_) if !text.trim().is_empty() => Ok(text.to_owned()),
        Ok(_) | Err(_) => Err(ValueError::unexpected(
            text,
            "error, warn, info, debug, trace or off, or comma-separated \
             target=level pairs",
        )),
    }
}

pub(super) fn parse_format(text: &str) -> Result<LogFormat, ValueError> {
    match text {
        "text" => Ok(LogFormat::Text),
        "json" => Ok(LogFormat::Json),
        _ => Err(ValueError::unexpected(text, "text or json")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::telemetry::logging::is_mistyped_level;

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
