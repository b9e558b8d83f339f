//! The inputs of a server: headers, command-line arguments, environment variables and the variables
//! in their values. Anyone can read the catalog, so the value of a secret input is removed, and the
//! client prompts its user for it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::domain::config::masking::detection::is_option;
use crate::domain::config::masking::embedded::has_secret;
use crate::domain::config::masking::rules::SecretRules;

/// Parts of a name that suggest a credential, in lowercase. They add to the built-in masking rules,
/// because a mistake here only makes a client prompt for a value.
const SECRET_WORDS: [&str; 9] =
    ["auth", "cookie", "credential", "key", "passw", "pwd", "secret", "signature", "token"];
/// Maximum size of a name or value that is scanned for secrets. A longer one counts as a secret.
const MAX_SCANNED_BYTES: usize = 64 << 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
enum CatalogArgumentKind {
    Named,
    Positional,
}

#[derive(Debug, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
enum CatalogInputFormat {
    String,
    Number,
    Boolean,
    Filepath,
}

/// An input. The aliases are the field names of the format before September 2025.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct CatalogInput {
    #[serde(rename = "type")]
    kind: Option<CatalogArgumentKind>,
    name: Option<String>,
    description: Option<String>,
    format: Option<CatalogInputFormat>,
    #[serde(alias = "is_required")]
    is_required: Option<bool>,
    #[serde(alias = "is_secret")]
    is_secret: Option<bool>,
    #[serde(alias = "is_repeated")]
    is_repeated: Option<bool>,
    value: Option<String>,
    #[serde(alias = "value_hint")]
    value_hint: Option<String>,
    #[serde(alias = "defaultValue")]
    default: Option<String>,
    placeholder: Option<String>,
    choices: Option<Vec<String>>,
    variables: Option<BTreeMap<String, Self>>,
}

/// Returns whether a name suggests a credential.
pub(super) fn is_secret_name(name: &str) -> bool {
    let lowercase = name.to_ascii_lowercase();
    SECRET_WORDS.iter().any(|word| lowercase.contains(word)) || is_credential(name, "")
}

/// Returns whether the built-in masking rules hide a value under this name.
fn is_credential(name: &str, value: &str) -> bool {
    name.len() > MAX_SCANNED_BYTES || SecretRules::default().is_secret(name, value)
}

fn contains_credential(text: &str) -> bool {
    text.len() > MAX_SCANNED_BYTES
        || has_url_credential(text)
        || has_secret(&SecretRules::default(), text)
}

/// Splits `NAME=value` or `Name: value` before the value, if the name makes it a secret.
fn split_assignment(text: &str) -> Option<(&str, &str)> {
    let (name, value) = text.split_once(['=', ':'])?;
    let is_name = name.chars().all(|it| it.is_ascii_alphanumeric() || "-_.".contains(it));
    let value = value.trim_start();
    (is_name && !value.is_empty() && is_credential(name, value))
        .then(|| text.split_at(text.len() - value.len()))
}

/// Returns whether a value may be a URL with a credential, before its host or in its query.
pub(super) fn has_url_credential(value: &str) -> bool {
    value.split_once("://").is_some_and(|(_, rest)| {
        let parameters = rest.split(['?', '&']).skip(1).filter_map(|pair| pair.split_once('='));
        let mut literals = parameters.filter(|(_, value)| !value.starts_with('{'));
        rest.split('/').next().is_some_and(|authority| authority.contains('@'))
            || literals.any(|(name, _)| is_secret_name(name))
    })
}

impl CatalogInput {
    /// Returns a secret that the user must provide.
    pub(super) fn required_secret() -> Self {
        Self { is_required: Some(true), is_secret: Some(true), ..Self::default() }
    }

    /// Returns the header for the catalog, or `None` if it is invalid. Most headers are credentials,
    /// so a header is secret unless it is marked otherwise and is not one such as `Authorization`.
    pub(super) fn into_header(self) -> Option<Self> {
        let name = self.name.as_deref()?;
        let is_secret =
            self.is_secret != Some(false) || self.values().any(|value| is_credential(name, value));
        Some(self.redacted(is_secret))
    }

    /// Returns the environment variable for the catalog, or `None` if it is invalid.
    pub(super) fn into_environment_variable(self) -> Option<Self> {
        self.name.is_some().then(|| self.redacted(false))
    }

    /// Returns a variable of a URL for the catalog.
    pub(super) fn into_variable(self, name: &str) -> Self {
        Self { name: None, ..Self { name: Some(name.to_owned()), ..self }.redacted(false) }
    }

    /// Marks the positional arguments that follow an option such as `--api-key`.
    pub(super) fn mark_option_values(mut arguments: &mut [Self]) {
        while let [argument, rest @ ..] = arguments {
            if let Some(option) =
                argument.value.as_ref().or(argument.name.as_ref()).filter(|it| is_option(it))
                && let Some(next) = rest.first_mut()
                && next.kind == Some(CatalogArgumentKind::Positional)
                && next.values().any(|value| is_credential(option, value))
            {
                next.is_secret.get_or_insert(true);
            }
            arguments = rest;
        }
    }

    /// Returns the argument for the catalog, or `None` if it is invalid.
    pub(super) fn into_argument(mut self) -> Option<Self> {
        // The name may be a whole argument, such as `--token=x`.
        if let Some(name) = self.name.as_ref().filter(|it| contains_credential(it)) {
            let (option, value) = name.split_once(['=', ' '])?;
            self.value = Some(value.to_owned());
            self.name = Some(option.to_owned());
            self.is_secret = Some(true);
        }
        let is_positional = self.kind? == CatalogArgumentKind::Positional;
        let has_value = self.value.is_some() || self.value_hint.is_some();
        let is_valid = if is_positional { has_value } else { self.name.is_some() };
        let mut argument = is_valid.then(|| self.redacted(false))?;
        if is_positional && argument.value.is_none() {
            argument.value_hint.get_or_insert_with(|| "secret".to_owned());
        }
        Some(argument)
    }

    fn values(&self) -> impl Iterator<Item = &String> {
        self.value.iter().chain(&self.default).chain(self.choices.iter().flatten())
    }

    /// Removes the values if `is_secret` is true, or if the input is or looks like a secret.
    /// `"isSecret": false` overrides a guess from the name, but not a credential in a value.
    fn redacted(mut self, is_secret: bool) -> Self {
        let mut names = self.name.iter().chain(&self.value_hint);
        let is_declared =
            is_secret || self.is_secret.unwrap_or_else(|| names.any(|name| is_secret_name(name)));
        let is_secret = is_declared || self.values().any(|value| contains_credential(value));
        if is_secret {
            if !self.is_template() && (is_declared || contains_credential(&self.literal_text())) {
                self.remove_value(is_declared);
            }
            self.default = None;
            self.placeholder = None;
            self.choices = None;
            self.is_secret = Some(true);
        }
        let redact = |(name, variable): (String, Self)| {
            let is_guessed = variable.is_secret.is_none() && is_secret_name(&name);
            (name, variable.redacted(is_secret || is_guessed))
        };
        self.variables = self.variables.map(|all| all.into_iter().map(redact).collect());
        self
    }

    /// Removes the value. Unless all of it is secret, `NAME=x` becomes `NAME={NAME}`, so that the
    /// client still passes the name.
    fn remove_value(&mut self, is_all_secret: bool) {
        let Some(value) = self.value.take() else { return };
        self.is_required = Some(true);
        if let Some((start, _)) = split_assignment(&value)
            .filter(|(start, _)| !is_all_secret && !contains_credential(start.trim_end()))
        {
            let name = start.trim_matches(|it: char| !it.is_ascii_alphanumeric());
            self.value = Some(format!("{start}{{{name}}}"));
            self.variables = Some(BTreeMap::from([(name.to_owned(), Self::required_secret())]));
        }
    }

    /// Returns whether the value is only a declared variable, after an optional name and HTTP
    /// authentication scheme, as in `TOKEN={token}` and `Bearer {token}`.
    fn is_template(&self) -> bool {
        let value = self.value.as_deref().unwrap_or_default();
        let value = split_assignment(value).map_or(value, |(_, assigned)| assigned);
        let value = value.strip_prefix("Bearer ").or(value.strip_prefix("Basic ")).unwrap_or(value);
        let name = value.strip_prefix('{').and_then(|rest| rest.strip_suffix('}'));
        name.zip(self.variables.as_ref()).is_some_and(|(name, all)| all.contains_key(name))
    }

    /// Returns the value without the assignments of declared variables, such as `key={key}`.
    fn literal_text(&self) -> String {
        let is_variable = |part: &str| {
            let name = part.split_once("={").and_then(|(start, it)| {
                it.strip_suffix('}').filter(|_| !contains_credential(start))
            });
            name.zip(self.variables.as_ref()).is_some_and(|(name, all)| all.contains_key(name))
        };
        let separators = ['?', '&', ';', ',', ' '];
        let parts = self.value.as_deref().unwrap_or_default().split_inclusive(separators);
        parts.filter(|part| !is_variable(part.trim_end_matches(separators))).collect()
    }
}
