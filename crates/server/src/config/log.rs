//! What is logged, and how.

use tracing::level_filters::LevelFilter;

/// How log lines are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LogFormat {
    /// For people.
    Text,
    /// One JSON object a line.
    Json,
}

/// Whether a filter has neither a level nor a target of this program. A mistyped level such as `warning` is read as
/// a target, and nothing would be logged.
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
            "{text:?}: allowed is error, warn, info, debug, trace or off, or target=level pairs \
             separated by commas"
        )),
    }
}

pub(super) fn form(text: &str) -> Result<LogFormat, String> {
    match text {
        "text" => Ok(LogFormat::Text),
        "json" => Ok(LogFormat::Json),
        _ => Err(format!("{text:?}: allowed are text and json")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistyped_level_is_noticed_and_not_refused() {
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
        for wrong in ["warning", "debg", "err", "verbose", "hyper"] {
            assert!(filter(wrong).is_ok() && is_mistyped_level(wrong), "{wrong}");
        }
    }
}
