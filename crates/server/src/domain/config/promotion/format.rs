//! The formats that have keys, and how each spells them.

use quorate_core::content::ContentType;
use serde_json::Value;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyedFormat {
    Yaml,
    Properties,
    Json,
    Toml,
}

impl KeyedFormat {
    pub(super) const ALL: [Self; 4] = [Self::Yaml, Self::Properties, Self::Json, Self::Toml];

    pub(super) const fn content_type(self) -> ContentType {
        match self {
            Self::Yaml => ContentType::Yaml,
            Self::Properties => ContentType::Properties,
            Self::Json => ContentType::Json,
            Self::Toml => ContentType::Toml,
        }
    }

    /// Returns whether keys follow Spring's rules, by which `a.b` is the same as `b` inside `a`.
    pub(super) const fn has_spring_keys(self) -> bool {
        matches!(self, Self::Yaml | Self::Properties)
    }

    /// Returns the path of the key `name` in the mapping at `parent`. An indexed property, such as
    /// `hosts[0].port`, has the path of its list.
    pub(super) fn child_path(self, parent: &str, name: &str) -> String {
        let name = match self {
            _ if name.is_empty() => quote(name),
            Self::Yaml => name.to_owned(),
            Self::Properties => list_name(name).unwrap_or(name).to_owned(),
            Self::Json | Self::Toml if name.contains(['.', '"']) => quote(name),
            Self::Json | Self::Toml => name.to_owned(),
        };
        if parent.is_empty() { name } else { format!("{parent}.{name}") }
    }

    /// Returns a name that is equal for all paths that Spring may bind to the same property.
    pub(super) fn bound_name(self, path: &str) -> String {
        if !self.has_spring_keys() {
            return path.to_owned();
        }
        list_name(path).unwrap_or(path).replace(['-', '_'], "").to_ascii_lowercase()
    }

    /// Returns a name with quotes, if it needs them.
    pub(super) fn spell(self, name: &str) -> String {
        let is_bare = match self {
            Self::Yaml => {
                name.starts_with(|it: char| it.is_alphanumeric() || "/_$".contains(it))
                    && name.chars().all(|it| it.is_alphanumeric() || "/_$.-*@".contains(it))
            }
            Self::Properties => true,
            Self::Json => false,
            Self::Toml => name.chars().all(|it| it.is_ascii_alphanumeric() || "_-".contains(it)),
        };
        if is_bare && !name.is_empty() { name.to_owned() } else { quote(name) }
    }
}

/// Quotes a string as in JSON, which YAML and TOML accept too.
pub(super) fn quote(text: &str) -> String {
    Value::from(text).to_string()
}

/// Returns `maxSize` for `max-size` and `max_size`. Paths with brackets or slashes are literal.
pub(super) fn camel_case(path: &str) -> String {
    if path.contains(['[', '/']) {
        return path.to_owned();
    }
    let (mut name, mut rest) = (String::new(), path.chars().peekable());
    while let Some(next) = rest.next() {
        let ends_word = matches!(next, '-' | '_') && name.ends_with(char::is_alphanumeric);
        let initial = rest.next_if(|it| ends_word && it.is_ascii_lowercase());
        name.push(initial.map_or(next, |it| it.to_ascii_uppercase()));
    }
    name
}

fn list_name(property: &str) -> Option<&str> {
    let (name, rest) = property.split_once('[')?;
    let is_index = rest.split_once(']')?.0.parse::<u32>().is_ok();
    (is_index && !name.is_empty()).then_some(name)
}

/// Iterates over a path and its parts before each dot, longest first.
pub(super) fn prefixes(path: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(path), |it| Some(it.rsplit_once('.')?.0))
}
