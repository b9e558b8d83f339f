//! Builds the instant query of a `prometheus` gate and interprets the response.

use std::collections::BTreeSet;

use serde::Deserialize;
use serde::de::IgnoredAny;

use super::baseline::spread;
use super::external::Measurement;
use super::report::GateCode;
use crate::codec::bounded_json::{self, REQUEST_MEMORY};
use crate::domain::policy::strategy::gate_spec::{COHORT, CONTROL};

/// A regular expression that matches nothing. An empty one would match series without the label.
const MATCHES_NOTHING: &str = ".^";
/// Maximum number of addresses to which a placeholder expands.
const MAX_LISTED: usize = 1000;
/// The prefix of a remark about a complete result. Prometheus 2.48 to 2.53 list these as warnings.
const REMARK_PREFIX: &str = "PromQL info:";

/// Replaces the placeholders in a query with regular expressions for the addresses of each group.
pub(super) fn expand(query: &str, cohort: &BTreeSet<&str>, control: &BTreeSet<&str>) -> String {
    query.replace(COHORT, &pattern(cohort)).replace(CONTROL, &pattern(control))
}

/// Returns a regular expression for a group's addresses. It has no backslashes or quotes, so it is
/// valid in every kind of PromQL string. A client can report any text as its address, so an unusual
/// character becomes a wildcard.
fn pattern(group: &BTreeSet<&str>) -> String {
    let escape = |address: &&str| {
        let mut escaped = String::new();
        for character in address.chars() {
            match character {
                '0'..='9' | 'a'..='z' | 'A'..='Z' | ':' | '-' | '_' => escaped.push(character),
                '.' => escaped.push_str("[.]"),
                _ => escaped.push('.'),
            }
        }
        escaped
    };
    let addresses: Vec<_> =
        spread(group.iter(), MAX_LISTED).filter(|it| !it.is_empty()).map(escape).collect();
    if addresses.is_empty() {
        MATCHES_NOTHING.to_owned()
    } else {
        format!("(?:{})", addresses.join("|"))
    }
}

/// A successful response of `/api/v1/query`.
#[derive(Deserialize)]
struct QueryResponse {
    data: QueryData,
    /// Thanos and Mimir report here that a store did not respond.
    warnings: Option<Vec<String>>,
    /// The same in `VictoriaMetrics`.
    #[serde(default, rename = "isPartial")]
    is_partial: bool,
}

#[derive(Deserialize)]
#[serde(tag = "resultType", content = "result", rename_all = "lowercase")]
enum QueryData {
    Vector(Vec<VectorSample>),
    Scalar(TimedValue),
}

#[derive(Deserialize)]
struct VectorSample {
    value: TimedValue,
}

/// A timestamp and a number in a string.
#[derive(Deserialize)]
struct TimedValue(IgnoredAny, String);

/// The inclusive bounds of a `prometheus` gate.
#[derive(Debug, Clone, Copy)]
pub(super) struct ValueBounds {
    pub(super) min: Option<f64>,
    pub(super) max: Option<f64>,
}

/// Interprets a response. Only numbers from its body appear in the result.
pub(super) fn measure(status: u16, body: &[u8], bounds: ValueBounds) -> Measurement {
    if status != 200 {
        let hint = match status {
            400 | 422 => " Check the query.",
            401 | 403 => " Check the endpoint's authorization header.",
            404 => " The endpoint's URL must be the base URL of Prometheus.",
            _ => "",
        };
        return Measurement::new(
            GateCode::RequestFailed,
            format!("Prometheus returned status {status}.{hint}"),
        );
    }
    let Ok(response) = bounded_json::parse::<QueryResponse>(body, REQUEST_MEMORY) else {
        let message = "The response is not an instant vector of numbers or a scalar.";
        return Measurement::new(GateCode::NoData, message);
    };
    let has_warning = response.warnings.iter().flatten().any(|it| !it.starts_with(REMARK_PREFIX));
    if response.is_partial || has_warning {
        let message = "The response has warnings, so the result may be partial.";
        return Measurement::new(GateCode::NoData, message);
    }
    let values = match response.data {
        QueryData::Vector(samples) => samples.into_iter().map(|it| it.value).collect(),
        QueryData::Scalar(value) => vec![value],
    };
    let values: Vec<f64> = values.iter().map(|it| it.1.parse().unwrap_or(f64::NAN)).collect();
    // Both ignore NaN, so a series that is out of range counts even if another has no value.
    let lowest = values.iter().copied().reduce(f64::min);
    let Some((lowest, highest)) = lowest.zip(values.iter().copied().reduce(f64::max)) else {
        return Measurement::new(GateCode::NoData, "The query returned no series.");
    };
    let (code, value, outcome) = if let Some(max) = bounds.max.filter(|max| highest > *max) {
        (GateCode::OutOfRange, highest, format!("{highest}, above the maximum of {max}"))
    } else if let Some(min) = bounds.min.filter(|min| lowest < *min) {
        (GateCode::OutOfRange, lowest, format!("{lowest}, below the minimum of {min}"))
    } else if values.iter().any(|value| value.is_nan()) {
        (GateCode::NoData, f64::NAN, "NaN".to_owned())
    } else if values.len() == 1 {
        (GateCode::Ok, highest, highest.to_string())
    } else {
        (GateCode::Ok, highest, format!("{} series, from {lowest} to {highest}", values.len()))
    };
    Measurement { code, message: format!("The query returned {outcome}."), value: Some(value) }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn measure_data(kind: &str, result: &Value) -> Measurement {
        let body = json!({"status": "success", "data": {"resultType": kind, "result": result}});
        measure(200, body.to_string().as_bytes(), ValueBounds { min: Some(0.0), max: Some(1.0) })
    }

    fn measure_vector(values: &[&str]) -> Measurement {
        let sample = |value: &&str| json!({"metric": {"job": "secret"}, "value": [1.5, value]});
        measure_data("vector", &values.iter().map(sample).collect())
    }

    #[test]
    fn every_series_must_be_within_the_bounds() {
        assert_eq!(measure_vector(&["0", "1"]).code, GateCode::Ok);
        assert_eq!(measure_data("scalar", &json!([1, "0.5"])).value, Some(0.5));
        for values in [&["0", "1.5"][..], &["-1"], &["+Inf"], &["NaN", "2"]] {
            assert_eq!(measure_vector(values).code, GateCode::OutOfRange, "{values:?}");
        }
    }

    #[test]
    fn missing_values_are_inconclusive_and_hide_the_body() {
        let bounds = ValueBounds { min: None, max: Some(1.0) };
        for measurement in [
            measure_vector(&[]),
            measure_vector(&["NaN"]),
            measure_vector(&["0", "secret"]),
            measure_data("matrix", &json!([])),
            measure_data("string", &json!([1, "secret"])),
            measure(200, b"secret", bounds),
            measure(400, b"secret", bounds),
        ] {
            let Measurement { code, message, .. } = measurement;
            assert!(matches!(code, GateCode::NoData | GateCode::RequestFailed), "{message}");
            assert!(!message.contains("secret"), "{message}");
        }
    }

    #[test]
    fn partial_result_is_inconclusive() {
        for (field, value, code) in [
            ("warnings", json!(["store unavailable"]), GateCode::NoData),
            ("isPartial", json!(true), GateCode::NoData),
            ("warnings", json!([]), GateCode::Ok),
            ("warnings", json!(null), GateCode::Ok),
        ] {
            let body = json!({field: value, "data": {"resultType": "scalar", "result": [1, "0"]}});
            let bounds = ValueBounds { min: None, max: Some(1.0) };
            assert_eq!(measure(200, body.to_string().as_bytes(), bounds).code, code, "{body}");
        }
    }

    #[test]
    fn remark_leaves_the_verdict_to_the_value() {
        let remark = "PromQL info: metric might not be a counter, name does not end in \
                      _total/_sum/_count/_bucket: \"order_errors\" (1:10)";
        let dropped = "PromQL warning: encountered a mix of histograms and floats";
        for (warnings, value, code) in [
            (json!([remark]), "0", GateCode::Ok),
            (json!([remark, remark]), "2", GateCode::OutOfRange),
            (json!([remark, "store unavailable"]), "0", GateCode::NoData),
            (json!([dropped]), "0", GateCode::NoData),
            (json!([format!("store failed after {remark}")]), "0", GateCode::NoData),
            (json!([{"message": remark}]), "0", GateCode::NoData),
        ] {
            let data = json!({"resultType": "scalar", "result": [1, value]});
            let body = json!({"warnings": warnings, "data": data});
            let bounds = ValueBounds { min: None, max: Some(1.0) };
            assert_eq!(measure(200, body.to_string().as_bytes(), bounds).code, code, "{body}");
        }
    }

    #[test]
    fn placeholders_expand_to_escaped_addresses() {
        let cohort = ["10.0.0.1", "::1", "x\"}|${control}\\"].into();
        assert_eq!(
            expand(r#"a{i=~"${cohort}:.*"} - a{i=~"${control}"}"#, &cohort, &BTreeSet::new()),
            r#"a{i=~"(?:10[.]0[.]0[.]1|::1|x.....control..):.*"} - a{i=~".^"}"#
        );
    }
}
