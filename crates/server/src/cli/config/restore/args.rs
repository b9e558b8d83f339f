//! Arguments of `quorate config restore`, and the forms in which users write its target.

use chrono::DateTime;
use clap::Args;
use quorate_core::time::{LogTime, Revision};

use crate::cli::backup::source::StorageArgs;
use crate::cli::data_args::NoteFlag;
use crate::cli::key_file_args::KeyFileArgs;
use crate::domain::config::restore::past_state::RestoreTarget;
use crate::platform::clock;

#[derive(Debug, Clone, Args)]
#[command(
    override_usage = "quorate config restore (-n NAMESPACE | --all) --to (TIME | REVISION) [OPTIONS]",
    after_help = "Shows a diff, asks for confirmation if standard input is a terminal, and writes the \
        earlier versions as new changes. The group QUORATE is restored only with --group QUORATE."
)]
pub(crate) struct ConfigRestoreArgs {
    /// Revision, time with a time zone ("2026-03-01 14:30 +08:00"), or age ("90m ago")
    /// [default with --from: the time of the backup]
    #[arg(long, value_name = "TARGET", value_parser = parse_target, required_unless_present = "from")]
    pub(super) to: Option<RestoreTarget>,
    /// Restore all namespaces
    #[arg(long)]
    pub(super) all: bool,
    /// Take the versions from this backup file, or from the first backup after the target at this
    /// destination
    #[arg(long, value_name = "BACKUP")]
    pub(super) from: Option<String>,
    /// Delete configurations that did not exist at the target
    #[arg(long)]
    pub(super) prune: bool,
    /// Restore the other configurations if some versions are no longer in the history
    #[arg(long)]
    pub(super) skip_unknown: bool,
    /// Show the changes without making them
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Submit the changes as a rollout, for a namespace whose policy requires approval
    #[arg(long, conflicts_with_all = ["all", "emergency"])]
    pub(super) request_approval: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    pub(super) yes: bool,
    #[command(flatten)]
    pub(in crate::cli) note: NoteFlag,
    #[command(flatten)]
    pub(super) storage: StorageArgs,
    #[command(flatten)]
    pub(super) key_file: KeyFileArgs,
}

/// The reason a target cannot be understood.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum TargetSyntaxError {
    #[error("the time has no time zone: add Z for UTC or an offset, as in \"{0} +08:00\"")]
    NoTimeZone(String),
    #[error(
        "expected a revision, a time such as \"2026-03-01 14:30 +08:00\" or 2026-03-01T06:30:00Z, or \
         an age such as \"90m ago\""
    )]
    Unknown,
}

fn parse_target(text: &str) -> Result<RestoreTarget, TargetSyntaxError> {
    parse_target_at(text.trim(), clock::unix_ms())
}

fn parse_target_at(text: &str, now_ms: u64) -> Result<RestoreTarget, TargetSyntaxError> {
    if text.bytes().all(|byte| byte.is_ascii_digit()) {
        let revision = text.parse().map_err(|_| TargetSyntaxError::Unknown)?;
        return Ok(RestoreTarget::Revision(Revision(revision)));
    }
    let time = match text.strip_suffix("ago") {
        Some(age) => parse_age(age).and_then(|age| now_ms.checked_sub(age)),
        None => parse_time(text),
    };
    match time {
        Some(time) => Ok(RestoreTarget::Time(LogTime(time))),
        None if parse_time(&format!("{text}Z")).is_some() => {
            Err(TargetSyntaxError::NoTimeZone(text.to_owned()))
        }
        None => Err(TargetSyntaxError::Unknown),
    }
}

/// Parses a date and time with a UTC offset, `Z` or `UTC`. The seconds are optional. Names such as
/// `CST` are not accepted, because they stand for several offsets.
fn parse_time(text: &str) -> Option<u64> {
    let text = text.to_ascii_uppercase();
    let utc = text.strip_suffix("UTC").or_else(|| text.strip_suffix('Z'));
    let text =
        utc.map_or_else(|| text.clone(), |time| format!("{time}+00:00")).replacen('T', " ", 1);
    let formats = ["%Y-%m-%d %H:%M:%S%.f %#z", "%Y-%m-%d %H:%M %#z"];
    let time = formats.iter().find_map(|format| DateTime::parse_from_str(&text, format).ok())?;
    u64::try_from(time.timestamp_millis()).ok()
}

/// Parses an age such as `90m`, `1h30m` or `2 hours` into milliseconds.
fn parse_age(text: &str) -> Option<u64> {
    let (mut rest, mut total) = (text.trim(), None::<u64>);
    while !rest.is_empty() {
        let (number, after) = rest.split_at_checked(rest.find(|it: char| !it.is_ascii_digit())?)?;
        let end = after.find(|it: char| it.is_ascii_digit()).unwrap_or(after.len());
        let (unit, after) = after.split_at_checked(end)?;
        let unit_ms: u64 = match unit.trim() {
            "s" | "sec" | "second" | "seconds" => 1000,
            "m" | "min" | "minute" | "minutes" => 60_000,
            "h" | "hour" | "hours" => 3_600_000,
            "d" | "day" | "days" => 86_400_000,
            _ => return None,
        };
        let part = unit_ms.checked_mul(number.parse().ok()?)?;
        (rest, total) = (after, Some(total.unwrap_or_default().checked_add(part)?));
    }
    total
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2026-03-01T06:30:00Z.
    const TIME: u64 = 1_772_346_600_000;

    #[test]
    fn target_accepts_revisions_zoned_times_and_ages() {
        let parse = |text| parse_target_at(text, TIME + 5_400_000);
        assert_eq!(parse("4711"), Ok(RestoreTarget::Revision(Revision(4711))));
        for text in [
            "2026-03-01T06:30:00Z",
            "2026-03-01T06:30:00.000+00:00",
            "2026-03-01t06:30z",
            "2026-03-01 06:30 UTC",
            "2026-03-01 14:30 +08:00",
            "2026-03-01 14:30:00+0800",
            "2026-03-01 01:30 -05",
            "90m ago",
            "1h30m ago",
            "1 hour 30 minutes ago",
        ] {
            assert_eq!(parse(text), Ok(RestoreTarget::Time(LogTime(TIME))), "{text}");
        }
    }

    #[test]
    fn target_rejects_time_without_zone() {
        for text in ["2026-03-01 14:30", "2026-03-01T14:30:00"] {
            assert_eq!(
                parse_target_at(text, TIME),
                Err(TargetSyntaxError::NoTimeZone(text.into()))
            );
        }
        for text in
            ["", "14:30", "2026-03-01", "2026-03-01 14:30 CST", "90m", "ago", "9 ago", "99999d ago"]
        {
            assert_eq!(parse_target_at(text, TIME), Err(TargetSyntaxError::Unknown), "{text}");
        }
    }
}
