//! The filter and the page of a list query.

use crate::codec::name_filter;

/// The names that a list query selects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum NameFilter {
    All,
    Exact(String),
    /// A lowercase substring, or a glob if it has a `*`.
    Blur(String),
}

impl NameFilter {
    /// Creates the filter for Nacos's `search` modes, `accurate` and `blur`.
    pub(crate) fn new(name: Option<String>, is_blur: bool) -> Self {
        match name {
            None => Self::All,
            Some(name) if is_blur => Self::Blur(name.to_lowercase()),
            Some(name) => Self::Exact(name),
        }
    }

    pub(crate) fn matches(&self, name: &str) -> bool {
        match self {
            Self::All => true,
            Self::Exact(expected) => name == expected,
            Self::Blur(filter) => name_filter::matches(filter, name),
        }
    }
}

/// The requested page of a list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct AiPageRequest {
    /// The page number, starting at 1.
    pub(crate) number: usize,
    pub(crate) size: usize,
}
