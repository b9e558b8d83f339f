//! Parses and validates the JSON form of a policy:
//!
//! ```json
//! {
//!   "rules": [{"group": "flags"}, {"approvals": 1, "strategy": "standard", "freeze": true}],
//!   "exemptDubbo": true,
//!   "strategies": {"standard": {"steps": [{"percent": 100, "bake": "10m"}]}},
//!   "freezes": [{"weekly": "Fri 18:00-Mon 08:00", "utcOffset": "+08:00"}]
//! }
//! ```

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::Value;

use super::document::{PolicyDocument, PolicyRule};
use super::dubbo_exemption;
use super::fields::{PolicyObject, parse_json};
use super::freeze::{Freeze, FreezeWindow, parse_utc_offset};
use crate::codec::time::rfc3339_ms;
use crate::domain::operation::policy_violation::InvalidPolicy;
use crate::domain::operation::rule_patterns::{NAME_PATTERN, is_name_pattern};
use crate::domain::policy::strategy::timing::RolloutTiming;
use crate::domain::policy::strategy::{InvalidStrategy, RESERVED_NAMES, STANDARD, Strategy};

/// Maximum size of a policy. It is small enough to be parsed on a request thread.
pub(crate) const MAX_POLICY_BYTES: usize = 256 * 1024;
const MAX_RULES: usize = 200;
const MAX_STRATEGIES: usize = 20;
const MAX_FREEZES: usize = 100;
const MAX_APPROVALS: u32 = 10;
const MAX_STRATEGY_NAME_BYTES: usize = 64;
/// Maximum length of the reason for a freeze or an emergency.
pub(crate) const MAX_REASON_CHARS: usize = 256;

/// Parses a policy that is about to be published.
///
/// # Errors
/// [`InvalidPolicy`] names the first invalid field.
pub(crate) fn parse_new(content: &[u8]) -> Result<PolicyDocument, InvalidPolicy> {
    parse(content, RolloutTiming::current().min_bake())
}

/// Parses a stored policy. The minimum bake time is not checked, because it depends on a node's
/// settings, and all nodes must agree on whether a stored policy is valid.
///
/// # Errors
/// As [`parse_new`].
pub(super) fn parse_stored(content: &[u8]) -> Result<PolicyDocument, InvalidPolicy> {
    parse(content, Duration::ZERO)
}

fn parse(content: &[u8], min_bake: Duration) -> Result<PolicyDocument, InvalidPolicy> {
    if content.len() > MAX_POLICY_BYTES {
        let reason = format!("{} bytes exceed the limit of {MAX_POLICY_BYTES}", content.len());
        return Err(InvalidPolicy::new("", reason));
    }
    let value = parse_json(content)?;
    let known = ["rules", "strategies", "freezes", dubbo_exemption::FIELD];
    let policy = PolicyObject::new(&value, "", &known)?;
    let strategies = parse_strategies(&policy, min_bake)?;
    let rules =
        policy.list("rules", MAX_RULES, |rule, path| parse_rule(rule, path, &strategies))?;
    let freezes = policy.list("freezes", MAX_FREEZES, parse_freeze)?;
    let exempt_dubbo = policy.optional(dubbo_exemption::FIELD, "true or false", Value::as_bool)?;
    Ok(PolicyDocument { rules, strategies, freezes, exempt_dubbo })
}

/// Returns the strategies that every namespace has.
pub(super) fn built_in_strategies() -> BTreeMap<String, Strategy> {
    BTreeMap::from([(STANDARD.to_owned(), Strategy::standard())])
}

fn parse_strategies(
    policy: &PolicyObject<'_>,
    min_bake: Duration,
) -> Result<BTreeMap<String, Strategy>, InvalidPolicy> {
    let expected = format!("an object with at most {MAX_STRATEGIES} strategies by name");
    let named = policy.optional("strategies", &expected, |value| {
        value.as_object().filter(|named| named.len() <= MAX_STRATEGIES)
    })?;
    let mut strategies = built_in_strategies();
    for (name, value) in named.into_iter().flatten() {
        let is_valid_name = (1..=MAX_STRATEGY_NAME_BYTES).contains(&name.len())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
            && !RESERVED_NAMES.contains(&name.as_str());
        if !is_valid_name {
            let reason = format!(
                "invalid name {name:.64?}: use 1 to {MAX_STRATEGY_NAME_BYTES} letters, digits, - \
                 or _, other than {}",
                RESERVED_NAMES.join(" and ")
            );
            return Err(policy.invalid("strategies", reason));
        }
        let strategy = Strategy::parse_in_policy(value, min_bake).map_err(
            |InvalidStrategy { field, reason }| {
                let separator = if field.is_empty() { "" } else { "." };
                InvalidPolicy::new(format!("strategies.{name}{separator}{field}"), reason)
            },
        )?;
        strategies.insert(name.clone(), strategy);
    }
    Ok(strategies)
}

fn parse_rule(
    value: &Value,
    path: &str,
    strategies: &BTreeMap<String, Strategy>,
) -> Result<PolicyRule, InvalidPolicy> {
    let known = ["group", "dataId", "approvals", "strategy", "freeze"];
    let rule = PolicyObject::new(value, path, &known)?;
    let pattern = |name| {
        let pattern =
            rule.optional(name, NAME_PATTERN, |it| it.as_str().filter(|it| is_name_pattern(it)));
        pattern.map(|pattern| pattern.unwrap_or("*").to_owned())
    };
    let group = pattern("group")?;
    let data_id = pattern("dataId")?;
    let expected = format!("an integer from 0 to {MAX_APPROVALS}");
    let approvals = rule.optional("approvals", &expected, |value| {
        u32::try_from(value.as_u64()?).ok().filter(|count| *count <= MAX_APPROVALS)
    })?;
    let names: Vec<&str> = strategies.keys().map(String::as_str).collect();
    let expected = format!("the name of a strategy: {}", names.join(", "));
    let strategy =
        rule.optional("strategy", &expected, |it| it.as_str().filter(|it| names.contains(it)))?;
    Ok(PolicyRule {
        group,
        data_id,
        approvals: approvals.unwrap_or_default(),
        strategy: strategy.map(str::to_owned),
        freeze: rule.optional("freeze", "true or false", Value::as_bool)?.unwrap_or_default(),
    })
}

/// Returns whether a text fits as the reason for a freeze or an emergency.
pub(super) fn is_valid_reason(text: &str) -> bool {
    text.chars().nth(MAX_REASON_CHARS).is_none() && !text.contains(char::is_control)
}

/// Parses one freeze. `path` is its position in the policy, or empty.
///
/// # Errors
/// As [`parse_new`].
pub fn parse_freeze(value: &Value, path: &str) -> Result<Freeze, InvalidPolicy> {
    let freeze =
        PolicyObject::new(value, path, &["from", "until", "weekly", "utcOffset", "reason"])?;
    let window =
        if freeze.has("weekly") { weekly_window(&freeze)? } else { dated_window(&freeze)? };
    let expected = format!("one line of at most {MAX_REASON_CHARS} characters");
    let reason =
        freeze.optional("reason", &expected, |it| it.as_str().filter(|it| is_valid_reason(it)))?;
    Ok(Freeze { window, reason: reason.unwrap_or_default().to_owned() })
}

fn weekly_window(freeze: &PolicyObject<'_>) -> Result<FreezeWindow, InvalidPolicy> {
    if let Some(name) = ["from", "until"].into_iter().find(|name| freeze.has(name)) {
        return Err(freeze.invalid(name, "cannot be combined with weekly"));
    }
    let expected = "the offset of the weekly times from UTC, such as +08:00";
    let offset = freeze.required("utcOffset", expected, |it| parse_utc_offset(it.as_str()?))?;
    let expected = "two different times of the week, such as Fri 18:00-Mon 08:00";
    freeze.required("weekly", expected, |it| FreezeWindow::parse_weekly(it.as_str()?, offset))
}

fn dated_window(freeze: &PolicyObject<'_>) -> Result<FreezeWindow, InvalidPolicy> {
    if freeze.has("utcOffset") {
        return Err(freeze.invalid("utcOffset", "applies only to a weekly freeze"));
    }
    let expected = "an RFC 3339 time with an offset, such as 2027-02-05T00:00:00+08:00";
    let unix_ms = |value: &Value| rfc3339_ms(value.as_str()?);
    let from_ms = freeze.optional("from", expected, unix_ms)?.unwrap_or_default();
    let until_ms = freeze.required("until", expected, unix_ms)?;
    if until_ms <= from_ms {
        return Err(freeze.invalid("until", "must be later than from"));
    }
    Ok(FreezeWindow::Dated { from_ms, until_ms })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn policy_accepts_byte_order_mark_and_crlf() {
        let plain = "{\n\"rules\": [{\"group\": \"支付*\", \"approvals\": 2}]\n}\n";
        let policy = parse_new(plain.as_bytes()).unwrap();
        assert_eq!((policy.max_approvals(), &*policy.rules[0].data_id), (2, "*"));
        let windows = format!("\u{feff}{}", plain.replace('\n', "\r\n"));
        assert_eq!(parse_new(windows.as_bytes()), Ok(policy));
    }

    #[test]
    fn invalid_policy_error_names_field() {
        let rule = |text: &str| format!(r#"{{"rules": [{{}}, {text}]}}"#);
        let freeze = |text: &str| format!(r#"{{"freezes": [{{{text}}}]}}"#);
        let until = r#""until": "2027-02-05T00:00:00Z""#;
        for (content, field) in [
            ("[]".to_owned(), ""),
            (
                r#"{"strategies": {"s": {"steps": [{"percent": 100, "bake": "1h30m"}]}}}"#.into(),
                "strategies.s.steps[0].bake",
            ),
            (r#"{"rule": []}"#.to_owned(), "rule"),
            (r#"{"rules": {}}"#.to_owned(), "rules"),
            (r#"{"exemptDubbo": "true"}"#.to_owned(), "exemptDubbo"),
            (format!(r#"{{"rules": [{}{{}}]}}"#, "{},".repeat(MAX_RULES)), "rules"),
            (rule("null"), "rules[1]"),
            (rule(r#"{"approval": 1}"#), "rules[1].approval"),
            (rule(r#"{"approvals": "1"}"#), "rules[1].approvals"),
            (rule(r#"{"approvals": -1}"#), "rules[1].approvals"),
            (rule(r#"{"approvals": 11}"#), "rules[1].approvals"),
            (rule(r#"{"approvals": null}"#), "rules[1].approvals"),
            (rule(r#"{"group": ""}"#), "rules[1].group"),
            (rule(r#"{"dataId": "^app.+$"}"#), "rules[1].dataId"),
            (rule(r#"{"strategy": "slow"}"#), "rules[1].strategy"),
            (rule(r#"{"freeze": 1}"#), "rules[1].freeze"),
            (r#"{"strategies": {"none": {}}}"#.to_owned(), "strategies"),
            (
                r#"{"strategies": {"a": {"steps": [{"percent": 100, "bake": "x"}]}}}"#.to_owned(),
                "strategies.a.steps[0].bake",
            ),
            (freeze(""), "freezes[0].until"),
            (freeze(r#""until": "2027-02-05T00:00:00""#), "freezes[0].until"),
            (
                freeze(&format!(r#"{until}, "from": "2027-02-05T08:00:00+08:00""#)),
                "freezes[0].until",
            ),
            (freeze(&format!(r#"{until}, "utcOffset": "+08:00""#)), "freezes[0].utcOffset"),
            (freeze(&format!(r#"{until}, "reason": "a\nb""#)), "freezes[0].reason"),
            (freeze(&format!(r#"{until}, "weekly": "Fri 18:00-Mon 08:00""#)), "freezes[0].until"),
            (freeze(r#""weekly": "Fri 18:00-Mon 08:00""#), "freezes[0].utcOffset"),
            (freeze(r#""weekly": "Fri", "utcOffset": "+08:00""#), "freezes[0].weekly"),
        ] {
            assert_eq!(
                parse_new(content.as_bytes()).expect_err(&content).field,
                field,
                "{content}"
            );
        }
    }

    #[test]
    fn malformed_json_and_repeated_fields_have_position() {
        let deep = "[".repeat(10_000);
        for (content, line, reason) in [
            ("{\r\n\"rules\": [,]}", 2, "invalid JSON"),
            ("{\"rules\": [{\"approvals\": 1,\n\"approvals\": 0}]}", 2, "field \"approvals\""),
            (&deep, 1, "limit of 128 levels"),
        ] {
            let error = parse_new(content.as_bytes()).unwrap_err();
            assert_eq!(error.position.map(|it| it.line), Some(line), "{error}");
            assert!(error.reason.contains(reason), "{error}");
        }
    }

    #[test]
    fn warnings_name_parts_without_effect() {
        let warnings = |content: &str| {
            let document = parse_new(content.as_bytes()).unwrap();
            Vec::from_iter(document.ineffective_parts(0).into_iter().map(|it| it.text))
        };
        let shadowed =
            warnings(r#"{"rules": [{"group": "a*"}, {"group": "*b"}, {"group": "ab*"}]}"#);
        assert!(matches!(&*shadowed, [one] if one.starts_with("rules[2] never")), "{shadowed:?}");
        let unused = warnings(r#"{"rules": [{}], "freezes": [{"until": "2027-02-05T00:00:00Z"}]}"#);
        assert!(matches!(&*unused, [one] if one.starts_with("the freezes")), "{unused:?}");
    }
}
