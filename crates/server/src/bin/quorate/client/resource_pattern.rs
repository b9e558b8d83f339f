//! Patterns that select configurations by name.

use anyhow::{Result, bail, ensure};
use quorate::codec::glob;
use quorate_core::key::{DataId, InvalidKey};

/// `NAMESPACE/GROUP/DATA-ID`, in which `*` matches any characters within a part.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ResourceNamePattern([String; 3]);

impl ResourceNamePattern {
    /// Parses a pattern.
    ///
    /// # Errors
    /// The pattern could match no name, and would therefore protect nothing.
    pub(crate) fn parse(text: &str) -> Result<Self> {
        let [namespace, group, data_id] = text.split('/').collect::<Vec<_>>()[..] else {
            bail!(
                "invalid pattern {text:?}: expected NAMESPACE/GROUP/DATA-ID, such as \
                 \"*/*/secrets.yaml\""
            );
        };
        let parts = [namespace, group, data_id];
        for part in parts {
            let error = DataId::parse(&part.replace('*', "x")).err();
            ensure!(
                !matches!(error, Some(InvalidKey::Blank(_))),
                "invalid pattern {text:?}: a part is empty; use * to match any name"
            );
            ensure!(
                error.is_none(),
                "invalid pattern {text:?}: a part is not a valid name; use only letters, digits, \
                 _ - . : and the wildcard *"
            );
        }
        Ok(Self(parts.map(str::to_owned)))
    }

    pub(crate) fn matches(&self, name: [&str; 3]) -> bool {
        self.0.iter().zip(name).all(|(pattern, part)| glob::matches(pattern, part))
    }

    pub(crate) fn text(&self) -> String {
        self.0.join("/")
    }
}
