//! The gates of a rollout strategy, and their validation.

use std::num::NonZeroU16;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// Maximum number of gates in a strategy.
pub(crate) const MAX_GATES: usize = 5;
/// Maximum length of a Prometheus query before its placeholders are expanded.
const MAX_QUERY_BYTES: usize = 4096;
/// Maximum number of placeholders in a query. Each can expand to 1,000 addresses.
const MAX_PLACEHOLDERS: usize = 8;
const MAX_ENDPOINT_BYTES: usize = 64;
const MAX_PATH_BYTES: usize = 256;
/// The loss that the `clients` gate tolerates unless the strategy sets another.
pub(crate) const DEFAULT_MAX_LOSS_PERCENT: u8 = 10;
/// The placeholder for the addresses that receive the new content.
pub(crate) const COHORT: &str = "${cohort}";
/// The placeholder for the addresses that keep the previous content.
pub(crate) const CONTROL: &str = "${control}";

/// A gate in a strategy. The `delivery` and `clients` gates run even if they are not listed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "lowercase", rename_all_fields = "camelCase")]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "RolloutGate"))]
#[cfg_attr(test, schemars(transform = crate::codec::json_schema::merge_variants))]
#[cfg_attr(test, schemars(transform = add_enabled_field))]
pub(crate) enum GateSpec {
    /// Fails if the cohort loses clients. A limit of 100 turns the gate off.
    Clients {
        /// The default is 10.
        #[cfg_attr(test, schemars(range(max = 100)))]
        max_loss_percent: u8,
    },
    /// Fails if a series of an instant query is out of range. The bounds are inclusive.
    Prometheus {
        endpoint: String,
        query: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        min: Option<f64>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        max: Option<f64>,
    },
    /// Fails if a GET request does not return a 2xx status.
    Http {
        endpoint: String,
        /// The path to request. An `http` gate appends it to the endpoint's URL, and may omit it.
        #[serde(default, skip_serializing_if = "String::is_empty")]
        path: String,
    },
    /// Fails if GET requests to the updated instances do not return a 2xx status.
    Probe {
        path: String,
        /// The port that a probe gate uses instead of the registered one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[cfg_attr(test, schemars(range(min = 1, max = 65_535)))]
        port: Option<u16>,
    },
}

/// Adds the field that [`parse_gates`] accepts as another way to write a limit of 100.
#[cfg(test)]
fn add_enabled_field(schema: &mut schemars::Schema) {
    schema.ensure_object()["properties"]["enabled"] =
        serde_json::json!({"description": "False turns the clients gate off.", "type": "boolean"});
}

impl GateSpec {
    /// Returns the name of the endpoint that the gate calls.
    pub(crate) fn endpoint(&self) -> Option<&str> {
        match self {
            Self::Clients { .. } | Self::Probe { .. } => None,
            Self::Prometheus { endpoint, .. } | Self::Http { endpoint, .. } => Some(endpoint),
        }
    }

    /// Describes a placeholder with which the query matches no series. `or vector(0)` turns that into
    /// a pass. The parser accepts it, because a stored policy that becomes invalid blocks all writes.
    pub(super) fn mistyped_placeholder(&self) -> Option<String> {
        let Self::Prometheus { query, .. } = self else { return None };
        let compact: String = query.split_whitespace().collect();
        ["cohort", "control"].into_iter().find_map(|name| {
            let bare = format!("${name}");
            let is_longer =
                |rest: &str| rest.starts_with(|it: char| it.is_alphanumeric() || it == '_');
            // `label_replace` refers to a named capture group in the same way.
            let is_bare = !query.split(bare.as_str()).skip(1).all(is_longer)
                && !query.contains(&format!("<{name}>"));
            let equalities = ['"', '\'', '`'].map(|quote| format!("={quote}${{{name}}}"));
            let equality = equalities.into_iter().find(|it| compact.contains(it.as_str()));
            let typo = is_bare.then_some(bare).or(equality)?;
            Some(format!("has {typo}, which matches no client; write =~\"${{{name}}}:.*\""))
        })
    }

    /// Returns whether the gate sends requests, and so must pass before a rollout starts.
    pub(crate) const fn is_external(&self) -> bool {
        !matches!(self, Self::Clients { .. })
    }
}

/// A validation error in a strategy's gates.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {reason}")]
pub(crate) struct InvalidGate {
    /// The path of the field in the strategy, such as `gates[1].max`.
    pub(crate) field: String,
    pub(crate) reason: String,
}

/// Parses and validates the `gates` array of a strategy.
///
/// # Errors
/// Returns the first invalid field.
pub(crate) fn parse_gates(gates: &Value) -> Result<Vec<GateSpec>, InvalidGate> {
    let invalid = |field: &str, reason: String| InvalidGate { field: field.to_owned(), reason };
    let gates = gates.as_array().ok_or_else(|| invalid("gates", "must be an array".to_owned()))?;
    if gates.len() > MAX_GATES {
        let reason = format!("has {} gates; the maximum is {MAX_GATES}", gates.len());
        return Err(invalid("gates", reason));
    }
    let mut specs = Vec::new();
    for (index, gate) in gates.iter().enumerate() {
        let path = format!("gates[{index}]");
        let fields = gate.as_object().ok_or_else(|| invalid(&path, "must be an object".into()))?;
        let gate = GateFields { path, fields };
        let spec = gate.parse()?;
        let is_clients = |spec: &GateSpec| matches!(spec, GateSpec::Clients { .. });
        if is_clients(&spec) && specs.iter().any(is_clients) {
            return Err(gate.invalid("type", "a strategy can have only one clients gate"));
        }
        specs.push(spec);
    }
    Ok(specs)
}

/// The JSON object of one gate. Fields are read one by one, because serde's errors for an internally
/// tagged enum do not name the field.
struct GateFields<'a> {
    path: String,
    fields: &'a Map<String, Value>,
}

impl GateFields<'_> {
    fn parse(&self) -> Result<GateSpec, InvalidGate> {
        const TYPES: &str = "clients, probe, prometheus or http (the delivery gate always runs)";
        match self.required::<String>("type", TYPES)?.as_str() {
            "clients" => self.clients(),
            "prometheus" => self.prometheus(),
            "probe" => self.probe(),
            "http" => {
                self.allow_only(&["endpoint", "path"])?;
                Ok(GateSpec::Http { endpoint: self.endpoint()?, path: self.url_path()? })
            }
            _ => Err(self.invalid("type", &format!("must be {TYPES}"))),
        }
    }

    fn clients(&self) -> Result<GateSpec, InvalidGate> {
        const RANGE: &str = "a whole number from 0 to 100";
        self.allow_only(&["maxLossPercent", "enabled"])?;
        match self.optional("maxLossPercent", RANGE)?.unwrap_or(DEFAULT_MAX_LOSS_PERCENT) {
            0..=100 if self.optional("enabled", "true or false")? == Some(false) => {
                Ok(GateSpec::Clients { max_loss_percent: 100 })
            }
            max_loss_percent @ 0..=100 => Ok(GateSpec::Clients { max_loss_percent }),
            _ => Err(self.invalid("maxLossPercent", &format!("must be {RANGE}"))),
        }
    }

    fn probe(&self) -> Result<GateSpec, InvalidGate> {
        self.allow_only(&["path", "port"])?;
        let path = self.url_path()?;
        if path.is_empty() {
            return Err(self.invalid("path", "is required, for example /actuator/health"));
        }
        let port: Option<NonZeroU16> = self.optional("port", "a number from 1 to 65535")?;
        Ok(GateSpec::Probe { path, port: port.map(NonZeroU16::get) })
    }

    fn prometheus(&self) -> Result<GateSpec, InvalidGate> {
        self.allow_only(&["endpoint", "query", "min", "max"])?;
        let endpoint = self.endpoint()?;
        let query = self.query()?;
        let min: Option<f64> = self.optional("min", "a number")?;
        let max: Option<f64> = self.optional("max", "a number")?;
        match (min, max) {
            (None, None) => Err(self.invalid("max", "set min, max or both")),
            (Some(min), Some(max)) if min > max => {
                Err(self.invalid("min", &format!("{min} is greater than max, {max}")))
            }
            _ => Ok(GateSpec::Prometheus { endpoint, query, min, max }),
        }
    }

    fn endpoint(&self) -> Result<String, InvalidGate> {
        const NAME: &str = "the name of an endpoint (see `quorate endpoint list`), not a URL";
        let name: String = self.required("endpoint", NAME)?;
        if name.is_empty() || name.len() > MAX_ENDPOINT_BYTES || name.contains('/') {
            return Err(self.invalid("endpoint", &format!("must be {NAME}")));
        }
        Ok(name)
    }

    fn url_path(&self) -> Result<String, InvalidGate> {
        const PATH: &str = "a URL path such as /health, of letters, digits and -._~/ only";
        let path: String = self.optional("path", PATH)?.unwrap_or_default();
        let is_valid = path.starts_with('/')
            && path.len() <= MAX_PATH_BYTES
            && path.chars().all(|it| it.is_ascii_alphanumeric() || "-._~/".contains(it))
            && path.split('/').all(|segment| segment != "." && segment != "..");
        if path.is_empty() || is_valid {
            Ok(path)
        } else {
            Err(self.invalid("path", &format!("must be {PATH}")))
        }
    }

    fn query(&self) -> Result<String, InvalidGate> {
        let query: String = self.required("query", "a PromQL expression")?;
        // `label_replace` refers to capture groups as `${1}`.
        let is_known = |rest: &str| {
            rest.starts_with("cohort}")
                || rest.starts_with("control}")
                || rest.starts_with(|first: char| first.is_ascii_digit())
        };
        let reason = if query.trim().is_empty() || query.len() > MAX_QUERY_BYTES {
            format!("must be a PromQL expression of 1 to {MAX_QUERY_BYTES} bytes")
        } else if !query.split("${").skip(1).all(is_known) {
            format!("has an unknown placeholder; use {COHORT} or {CONTROL}")
        } else if query.matches(COHORT).chain(query.matches(CONTROL)).count() > MAX_PLACEHOLDERS {
            format!("has more than {MAX_PLACEHOLDERS} placeholders")
        } else {
            return Ok(query);
        };
        Err(self.invalid("query", &reason))
    }

    fn allow_only(&self, names: &[&str]) -> Result<(), InvalidGate> {
        let is_unknown = |name: &&String| *name != "type" && !names.contains(&name.as_str());
        self.fields.keys().find(is_unknown).map_or(Ok(()), |name| {
            Err(self.invalid(name, &format!("unknown field; expected {}", names.join(", "))))
        })
    }

    fn optional<T: DeserializeOwned>(
        &self,
        name: &str,
        expected: &str,
    ) -> Result<Option<T>, InvalidGate> {
        let value = self.fields.get(name).unwrap_or(&Value::Null);
        Option::<T>::deserialize(value)
            .map_err(|_| self.invalid(name, &format!("must be {expected}")))
    }

    fn required<T: DeserializeOwned>(&self, name: &str, expected: &str) -> Result<T, InvalidGate> {
        let missing = || self.invalid(name, &format!("is required and must be {expected}"));
        self.optional(name, expected)?.ok_or_else(missing)
    }

    fn invalid(&self, name: &str, reason: &str) -> InvalidGate {
        InvalidGate { field: format!("{}.{name}", self.path), reason: reason.to_owned() }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn valid_gates_round_trip() {
        let query = r#"label_replace(up{instance=~"${cohort}"}, "a", "${1}", "b", "(.*)")"#;
        let gates = json!([
            {"type": "clients", "maxLossPercent": 0},
            {"type": "prometheus", "endpoint": "prom", "query": query, "max": 0.5},
            {"type": "http", "endpoint": "smoke", "path": "/health"},
            {"type": "probe", "path": "/actuator/health", "port": 8081},
        ]);
        let specs = parse_gates(&gates).unwrap();
        assert_eq!(json!(specs), gates);
        assert_eq!(serde_json::from_value::<Vec<GateSpec>>(gates).unwrap(), specs);
        let default = parse_gates(&json!([{"type": "clients"}]));
        assert_eq!(default, Ok(vec![GateSpec::Clients { max_loss_percent: 10 }]));
        let off = parse_gates(&json!([{"type": "clients", "enabled": false}]));
        assert_eq!(off, Ok(vec![GateSpec::Clients { max_loss_percent: 100 }]));
    }

    #[test]
    fn mistyped_placeholder_spares_other_names() {
        for (query, is_typo) in [
            (r#"errors{i=~"$cohort:.*"} or vector(0)"#, true),
            ("$control or vector(0)", true),
            (r#"errors{i = "${cohort}"}"#, true),
            ("errors{i='${control}:80'}", true),
            (r#"errors{i=~"${cohort}:.*", j!~"${control}"}"#, false),
            (r#"errors{role="$control_plane"}"#, false),
            (r#"label_replace(up, "a", "$cohort", "b", "(?P<cohort>.*)")"#, false),
        ] {
            let gate = json!([{"type": "prometheus", "endpoint": "p", "query": query, "max": 1}]);
            let typo = parse_gates(&gate).unwrap()[0].mistyped_placeholder();
            assert_eq!(typo.is_some(), is_typo, "{query}");
        }
    }

    #[test]
    fn invalid_gates_name_the_field() {
        let prometheus = |name: &str, value: Value| {
            let mut gate = json!({"type": "prometheus", "endpoint": "p", "query": "up", "max": 1});
            gate[name] = value;
            json!([gate])
        };
        let http = json!({"type": "http", "endpoint": "e"});
        for (gates, field) in [
            (json!({}), "gates"),
            (json!(vec![&http; 6]), "gates"),
            (json!([http, 7]), "gates[1]"),
            (json!([{}]), "gates[0].type"),
            (json!([{"type": "delivery"}]), "gates[0].type"),
            (json!([{"type": "clients"}, {"type": "clients"}]), "gates[1].type"),
            (json!([{"type": "clients", "maxLossPercent": 101}]), "gates[0].maxLossPercent"),
            (json!([{"type": "clients", "maxLossPercent": 0.5}]), "gates[0].maxLossPercent"),
            (json!([{"type": "http"}]), "gates[0].endpoint"),
            (json!([{"type": "http", "endpoint": "e", "url": "u"}]), "gates[0].url"),
            (json!([{"type": "http", "endpoint": "e", "path": "/a/../b"}]), "gates[0].path"),
            (json!([{"type": "probe"}]), "gates[0].path"),
            (json!([{"type": "probe", "path": "/a?b"}]), "gates[0].path"),
            (json!([{"type": "probe", "path": "/", "port": 0}]), "gates[0].port"),
            (prometheus("endpoint", json!("http://localhost")), "gates[0].endpoint"),
            (prometheus("max", Value::Null), "gates[0].max"),
            (prometheus("max", json!("1")), "gates[0].max"),
            (prometheus("min", json!(2)), "gates[0].min"),
            (prometheus("query", json!(" ")), "gates[0].query"),
            (prometheus("query", json!("u".repeat(4097))), "gates[0].query"),
            (prometheus("query", json!("${canary}")), "gates[0].query"),
            (prometheus("query", json!(COHORT.repeat(9))), "gates[0].query"),
        ] {
            assert_eq!(parse_gates(&gates).unwrap_err().field, field, "{gates}");
        }
    }
}
