//! Parsing and validation of switch values, with Nacos's error texts.

use std::str::FromStr;

use serde_json::{Map, Value};

use super::{CheckIntervals, Switches};
use crate::codec::form::{MAX_LIST_ITEMS, is_long_list};
use crate::domain::operation::naming_error::{NamingCode, NamingError};

/// An invalid switch value.
#[derive(Debug, thiserror::Error)]
enum SwitchError {
    #[error("For input string: \"{0}\"")]
    NotNumber(String),
    /// A value below its minimum, with Nacos's message for that switch.
    #[error("{0}")]
    TooSmall(&'static str),
    #[error("json param invalid.")]
    Json,
    #[error("too many items in a list: the limit is {MAX_LIST_ITEMS}")]
    LongList,
    #[error("malformed factor")]
    Factor,
    #[error("invalid input for limited urls")]
    NoStatus,
    #[error("url can not be empty, url: ")]
    EmptyUrl,
    #[error("illegal normal status code: {0}")]
    Status(i32),
    #[error("distroThreshold can not be zero or negative: {0:?}")]
    Threshold(f32),
    #[error("illegal version, must match: [0-9]+\\.[0-9]+\\.[0-9]+")]
    Version,
    #[error("unsupported client type: {0}")]
    ClientType(String),
}

type SwitchResult<T> = Result<T, SwitchError>;

fn number<T: FromStr>(text: &str) -> SwitchResult<T> {
    text.trim().parse().map_err(|_| SwitchError::NotNumber(text.to_owned()))
}

/// Parses a number that must be at least `min`.
fn at_least(text: &str, min: u64, message: &'static str) -> SwitchResult<u64> {
    let value: i64 = number(text)?;
    u64::try_from(value).ok().filter(|value| *value >= min).ok_or(SwitchError::TooSmall(message))
}

fn is_true(text: &str) -> bool {
    text.eq_ignore_ascii_case("true")
}

/// Parses a boolean switch: `true`, `y`, `yes`, `on` and `t` are true, in any letter case.
fn parse_flag(text: &str) -> bool {
    ["true", "y", "yes", "on", "t"].iter().any(|yes| text.eq_ignore_ascii_case(yes))
}

fn parse_intervals(text: &str) -> SwitchResult<CheckIntervals> {
    serde_json::from_str(text).map_err(|_| SwitchError::Json)
}

fn parse_checked_intervals(text: &str) -> SwitchResult<CheckIntervals> {
    let intervals = parse_intervals(text)?;
    if intervals.min < 500 {
        Err(SwitchError::TooSmall("min check time for http or tcp is too small(<500)"))
    } else if intervals.max < 3000 {
        Err(SwitchError::TooSmall("max check time for http or tcp is too small(<3000)"))
    } else if !(0.0..=1.0).contains(&intervals.factor) {
        Err(SwitchError::Factor)
    } else {
        Ok(intervals)
    }
}

/// Parses the value of the `limitedUrlMap` switch, which has the form `url:status,url:status`.
fn limited_urls(text: &str) -> SwitchResult<Map<String, Value>> {
    let mut limited = Map::new();
    for entry in text.split(',') {
        let (url, status) = entry.split_once(':').ok_or(SwitchError::NoStatus)?;
        if url.is_empty() {
            return Err(SwitchError::EmptyUrl);
        }
        let status: i32 = number(status)?;
        if status <= 0 {
            return Err(SwitchError::Status(status));
        }
        limited.insert(url.to_owned(), status.into());
    }
    Ok(limited)
}

impl Switches {
    /// Sets the switch named `entry`. An unknown name is ignored.
    pub(crate) fn set(&mut self, entry: &str, value: &str) -> Result<(), NamingError> {
        let result =
            match entry {
                _ if is_long_list(value) => Err(SwitchError::LongList),
                "pushVersion" => self.set_push_version(value),
                "limitedUrlMap" if value.is_empty() => Ok(()),
                "limitedUrlMap" => limited_urls(value).map(|urls| self.limited_url_map = urls),
                "httpHealthParams" => parse_checked_intervals(value)
                    .map(|intervals| self.http_health_params = intervals),
                "tcpHealthParams" => parse_checked_intervals(value)
                    .map(|intervals| self.tcp_health_params = intervals),
                "mysqlHealthParams" => {
                    parse_intervals(value).map(|intervals| self.mysql_health_params = intervals)
                }
                other => self.set_number(other, value).map(|is_known| {
                    if !is_known {
                        self.set_flag_or_text(other, value);
                    }
                }),
            };
        result.map_err(|error| NamingError::new(NamingCode::Server, error.to_string()))
    }

    /// Sets a numeric switch. Returns false if `entry` is not one.
    fn set_number(&mut self, entry: &str, value: &str) -> SwitchResult<bool> {
        match entry {
            "distroThreshold" => {
                let threshold: f32 = number(value)?;
                if threshold.is_nan() || threshold <= 0.0 {
                    return Err(SwitchError::Threshold(threshold));
                }
                self.distro_threshold = threshold;
            }
            "clientBeatInterval" => self.client_beat_interval = number(value)?,
            "pushCacheMillis" => {
                let message = "min cache time for http or tcp is too small(<10000)";
                self.default_push_cache_millis = at_least(value, 10_000, message)?;
            }
            "defaultCacheMillis" => {
                // The double space in this message is intentional: Nacos's message has it too.
                let message = "min default cache time  is too small(<1000)";
                self.default_cache_millis = at_least(value, 1000, message)?;
            }
            "serviceStatusSynchronizationPeriodMillis" => {
                let message = "serviceStatusSynchronizationPeriodMillis is too small(<5000)";
                self.service_status_synchronization_period_millis = at_least(value, 5000, message)?;
            }
            "serverStatusSynchronizationPeriodMillis" => {
                // As in Nacos, the message names a different limit than the one enforced.
                let message = "serverStatusSynchronizationPeriodMillis is too small(<15000)";
                self.server_status_synchronization_period_millis = at_least(value, 1000, message)?;
            }
            "healthCheckTimes" => self.check_times = number(value)?,
            "distroServerExpiredMillis" => self.distro_server_expired_millis = number(value)?,
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn set_flag_or_text(&mut self, entry: &str, value: &str) {
        match entry {
            "masters" => self.masters = Some(value.split(',').map(str::to_owned).collect()),
            "distro" => self.distro_enabled = is_true(value),
            "check" => self.health_check_enabled = is_true(value),
            "pushEnabled" => self.push_enabled = is_true(value),
            "disableAddIP" => self.disable_add_ip = is_true(value),
            "sendBeatOnly" => self.send_beat_only = is_true(value),
            // As in Nacos, only an empty value has an effect: it turns this switch off.
            "enableStandalone" if value.is_empty() => self.enable_standalone = false,
            "overriddenServerStatus" => {
                let status = Some(value).filter(|it| !it.is_empty() && *it != "null");
                self.overridden_server_status = status.map(str::to_owned);
            }
            "defaultInstanceEphemeral" => self.default_instance_ephemeral = is_true(value),
            "lightBeatEnabled" => self.light_beat_enabled = parse_flag(value),
            "autoChangeHealthCheckEnabled" => {
                self.auto_change_health_check_enabled = parse_flag(value);
            }
            _ => {}
        }
    }

    /// Sets the minimum version of one client type that receives UDP pushes, from a value such as
    /// `java:1.2.3`.
    fn set_push_version(&mut self, value: &str) -> SwitchResult<()> {
        let (client, version) = value.split_once(':').unwrap_or((value, ""));
        let is_number = |part: &str| !part.is_empty() && part.bytes().all(|b| b.is_ascii_digit());
        if version.split('.').count() != 3 || !version.split('.').all(is_number) {
            return Err(SwitchError::Version);
        }
        let field = match client {
            "java" => &mut self.push_version_of_java,
            "python" => &mut self.push_version_of_python,
            "c" => &mut self.push_version_of_c,
            "go" => &mut self.push_version_of_go,
            "csharp" => &mut self.push_version_of_csharp,
            other => return Err(SwitchError::ClientType(other.to_owned())),
        };
        version.clone_into(field);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(entry: &str, value: &str) -> Result<Switches, String> {
        let mut switches = Switches::default();
        switches.set(entry, value).map_err(|error| error.to_string())?;
        Ok(switches)
    }

    #[test]
    fn invalid_values_get_nacos_messages() {
        for (entry, value, expected) in [
            ("distroThreshold", "-1", "distroThreshold can not be zero or negative: -1.0"),
            ("clientBeatInterval", "x", "For input string: \"x\""),
            ("pushVersion", "java:1", "illegal version, must match: [0-9]+\\.[0-9]+\\.[0-9]+"),
            ("pushVersion", "java", "illegal version, must match: [0-9]+\\.[0-9]+\\.[0-9]+"),
            ("pushVersion", "php:1.0.0", "unsupported client type: php"),
            ("pushCacheMillis", "9999", "min cache time for http or tcp is too small(<10000)"),
            ("defaultCacheMillis", "-1", "min default cache time  is too small(<1000)"),
            (
                "serverStatusSynchronizationPeriodMillis",
                "999",
                "serverStatusSynchronizationPeriodMillis is too small(<15000)",
            ),
            ("limitedUrlMap", "a", "invalid input for limited urls"),
            ("limitedUrlMap", ":1", "url can not be empty, url: "),
            ("limitedUrlMap", "a:0", "illegal normal status code: 0"),
            ("httpHealthParams", "x", "json param invalid."),
            (
                "tcpHealthParams",
                "{\"max\":3000,\"min\":499,\"factor\":0.5}",
                "min check time for http or tcp is too small(<500)",
            ),
            (
                "tcpHealthParams",
                "{\"max\":2999,\"min\":500,\"factor\":0.5}",
                "max check time for http or tcp is too small(<3000)",
            ),
            ("httpHealthParams", "{\"max\":3000,\"min\":500,\"factor\":2}", "malformed factor"),
        ] {
            assert_eq!(set(entry, value).err().as_deref(), Some(expected), "{entry} {value}");
        }
    }

    #[test]
    fn each_entry_changes_its_switch() {
        let fields = |switches: &Switches| match serde_json::to_value(switches) {
            Ok(Value::Object(fields)) => fields,
            _ => panic!("an object"),
        };
        let before = fields(&Switches::default());
        for (entry, value, field) in [
            ("distroThreshold", "0.5", "distroThreshold"),
            ("clientBeatInterval", "1000", "clientBeatInterval"),
            ("pushVersion", "python:1.2.3", "pushVersionOfPython"),
            ("pushCacheMillis", "20000", "defaultPushCacheMillis"),
            ("defaultCacheMillis", "1000", "defaultCacheMillis"),
            ("masters", "a,b", "masters"),
            ("distro", "false", "distroEnabled"),
            ("check", "yes", "healthCheckEnabled"),
            ("pushEnabled", "false", "pushEnabled"),
            (
                "serviceStatusSynchronizationPeriodMillis",
                "6000",
                "serviceStatusSynchronizationPeriodMillis",
            ),
            (
                "serverStatusSynchronizationPeriodMillis",
                "1000",
                "serverStatusSynchronizationPeriodMillis",
            ),
            ("healthCheckTimes", "2", "checkTimes"),
            ("disableAddIP", "true", "disableAddIP"),
            ("sendBeatOnly", "TRUE", "sendBeatOnly"),
            ("limitedUrlMap", "/a:403,/b:404", "limitedUrlMap"),
            ("enableStandalone", "", "enableStandalone"),
            ("overriddenServerStatus", "DOWN", "overriddenServerStatus"),
            ("defaultInstanceEphemeral", "false", "defaultInstanceEphemeral"),
            ("distroServerExpiredMillis", "1", "distroServerExpiredMillis"),
            ("lightBeatEnabled", "no", "lightBeatEnabled"),
            ("autoChangeHealthCheckEnabled", "0", "autoChangeHealthCheckEnabled"),
            ("mysqlHealthParams", "{\"max\":1,\"min\":1,\"factor\":1}", "mysqlHealthParams"),
        ] {
            let after = fields(&set(entry, value).unwrap());
            let changed: Vec<_> = after.iter().filter(|(name, it)| before[*name] != **it).collect();
            assert_eq!(changed.len(), 1, "{entry}: {changed:?}");
            assert_eq!(changed[0].0, field, "{entry}");
        }
        for (entry, value) in [("nonsense", "1"), ("enableStandalone", "x"), ("limitedUrlMap", "")]
        {
            assert_eq!(set(entry, value), Ok(Switches::default()), "{entry}");
        }
    }
}
