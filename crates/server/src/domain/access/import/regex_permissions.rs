//! Finds the configurations that an imported permission matches as a regular expression, which is
//! how Nacos evaluates it. The report helps the operator write an equivalent pattern.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use quorate_core::store::State;
use regex::{Regex, RegexBuilder};

use crate::auth::{ResourceKind, ResourcePath};

/// Maximum number of expressions evaluated per request.
const MAX_EXPRESSIONS: usize = 20;
/// Maximum number of configurations tested against each expression.
const MAX_CONFIGS: usize = 100_000;
/// Time limit for the scan, so that the import still meets its deadline.
const MAX_DURATION: Duration = Duration::from_secs(1);
/// Maximum size of a compiled expression, in bytes.
const MAX_REGEX_BYTES: usize = 1 << 20;

/// Compiles a permission's resource to a regular expression, as Nacos does. Returns `None` if the
/// expression is invalid or too large.
fn read(resource: &str) -> Option<Regex> {
    let namespace = if resource.starts_with(':') { "public" } else { "" };
    let anchored = format!("^(?:{namespace}{})$", resource.replace('*', ".*"));
    RegexBuilder::new(&anchored).size_limit(MAX_REGEX_BYTES).build().ok()
}

/// Returns, for each permission resource, a note on the configurations that it matches as a regular
/// expression. Blocks for up to [`MAX_DURATION`].
pub(super) fn matched(state: &State, resources: Vec<String>) -> BTreeMap<String, String> {
    let read = resources.into_iter().take(MAX_EXPRESSIONS).filter_map(|it| Some((read(&it)?, it)));
    let mut found: Vec<_> = read.map(|(regex, it)| (regex, it, 0_usize, String::new())).collect();
    let mut tried = 0;
    let start = Instant::now();
    let mut configs = state.configs();
    let is_truncated = loop {
        if tried == MAX_CONFIGS || start.elapsed() > MAX_DURATION {
            break configs.next().is_some();
        }
        let Some((key, _)) = configs.next().filter(|_| !found.is_empty()) else { break false };
        tried += 1;
        let namespace = key.namespace();
        let group = key.group();
        let name = key.data_id();
        let text = ResourcePath { namespace, group, kind: ResourceKind::Config, name }.to_string();
        for (regex, _, count, first) in &mut found {
            if regex.is_match(&text) {
                if *count == 0 {
                    first.clone_from(&text);
                }
                *count += 1;
            }
        }
    };
    let describe = |(_, resource, count, first): (_, _, usize, String)| {
        let note = match count {
            0 if is_truncated => String::new(),
            0 => "; as a regular expression, it matches no existing configuration".to_owned(),
            1 => format!("; as a regular expression, it matches {first}"),
            _ => format!(
                "; as a regular expression, it matches {count} configurations, such as {first}"
            ),
        };
        (resource, note)
    };
    found.into_iter().map(describe).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expressions_match_as_in_nacos() {
        for (resource, text, want) in [
            ("dev:(a|b):*", "dev:b:config/x", true),
            ("dev:(a|b):*", "dev:c:config/x", false),
            (":G.:config/*", "public:G1:config/x", true),
            ("dev:a", "dev:a:config/x", false),
        ] {
            assert_eq!(read(resource).unwrap().is_match(text), want, "{resource} {text}");
        }
        assert!(read("dev:(:*").is_none() && read("a{1000}{1000}{1000}").is_none());
    }
}
