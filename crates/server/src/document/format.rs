//! Chooses a config's format, and describes how each format spells its keys.

use quorate_core::content::ContentType;
use serde_json::Value;

/// A content type that has a syntax.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DocumentFormat {
    Yaml,
    Properties,
    Json,
    Toml,
    Xml,
}

impl DocumentFormat {
    /// The formats that have keys.
    pub(crate) const KEYED: [Self; 4] = [Self::Yaml, Self::Properties, Self::Json, Self::Toml];

    /// Returns the format that a content type names.
    pub fn named(kind: ContentType) -> Option<Self> {
        Self::KEYED.into_iter().chain([Self::Xml]).find(|it| it.content_type() == kind)
    }

    /// Returns the format in which to read a config: that of its type, or else of its extension.
    pub fn of(data_id: &str, kind: ContentType) -> Option<Self> {
        let implied = Self::named(ContentType::from_extension(data_id));
        match Self::named(kind) {
            // Most YAML is also valid as properties, but loses its nesting.
            Some(Self::Properties) if implied.is_some_and(Self::has_keys) => implied,
            None if kind != ContentType::Html => implied,
            named => named,
        }
    }

    pub const fn content_type(self) -> ContentType {
        match self {
            Self::Yaml => ContentType::Yaml,
            Self::Properties => ContentType::Properties,
            Self::Json => ContentType::Json,
            Self::Toml => ContentType::Toml,
            Self::Xml => ContentType::Xml,
        }
    }

    pub fn has_keys(self) -> bool {
        Self::KEYED.contains(&self)
    }

    /// Returns whether any line parses as a key, even that of a pasted certificate.
    pub(crate) fn accepts_any_line(self) -> bool {
        self == Self::Properties
    }

    /// Returns content without keys.
    pub(crate) fn empty(self) -> &'static str {
        if self == Self::Json { "{}\n" } else { "" }
    }

    /// Returns the text between a key and its value.
    pub(super) const fn assignment(self) -> &'static str {
        match self {
            Self::Yaml | Self::Json => ": ",
            Self::Properties | Self::Xml => "=",
            Self::Toml => " = ",
        }
    }

    /// Returns whether keys follow Spring's rules, by which `a.b` is the same as `b` inside `a`.
    pub(crate) const fn has_spring_keys(self) -> bool {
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
            Self::Json | Self::Toml | Self::Xml => name.to_owned(),
        };
        if parent.is_empty() { name } else { format!("{parent}.{name}") }
    }

    /// Returns a name with the quotes or escape sequences that it needs.
    pub(super) fn spell(self, name: &str) -> String {
        let is_bare = match self {
            Self::Yaml => {
                name.starts_with(|it: char| it.is_alphanumeric() || "/_$".contains(it))
                    && name.chars().all(|it| it.is_alphanumeric() || "/_$.-*@".contains(it))
            }
            Self::Properties => return escape_property(name, " =:#!"),
            Self::Json | Self::Xml => false,
            Self::Toml => name.chars().all(|it| it.is_ascii_alphanumeric() || "_-".contains(it)),
        };
        if is_bare && !name.is_empty() { name.to_owned() } else { quote(name) }
    }
}

/// Returns whether YAML 1.1 forbids a character that JSON allows, or treats it as a line break.
pub(super) const fn is_unprintable(character: char) -> bool {
    matches!(character, '\u{7f}'..='\u{9f}' | '\u{2028}' | '\u{2029}' | '\u{fffe}' | '\u{ffff}')
}

/// Quotes a string as in JSON, with the further escape sequences that YAML 1.1 and TOML need.
pub(super) fn quote(text: &str) -> String {
    let escape = |it: char| match it {
        _ if is_unprintable(it) => format!("\\u{:04x}", u32::from(it)),
        _ => it.to_string(),
    };
    Value::from(text).to_string().chars().map(escape).collect()
}

/// Escapes text for a properties file, including the `special` characters.
pub(super) fn escape_property(text: &str, special: &str) -> String {
    let escape = |it: char| match it {
        '\\' | '\n' | '\r' | '\t' => it.escape_default().to_string(),
        _ if it.is_control() => format!("\\u{:04x}", u32::from(it)),
        _ if special.contains(it) => format!("\\{it}"),
        _ => it.to_string(),
    };
    text.chars().map(escape).collect()
}

/// Returns the part before the first index. Spring also reads `hosts[]=a,b` as a list.
pub(super) fn list_name(property: &str) -> Option<&str> {
    let mut splits = property.match_indices('[').map(|(at, _)| property.split_at(at));
    let is_index = |rest: &str| rest.chars().skip(1).find(|it| !it.is_ascii_digit()) == Some(']');
    splits.find(|(name, rest)| !name.is_empty() && is_index(rest)).map(|(name, _)| name)
}

/// Iterates over a path and its parts before each dot or bracket, longest first.
pub(crate) fn prefixes(path: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(path), |it| Some(it.rsplit_once(['.', '['])?.0))
}
