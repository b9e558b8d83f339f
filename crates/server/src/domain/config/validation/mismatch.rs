//! Describes the places in which a document violates a schema, without its values and masked names.

use std::fmt;

use jsonschema::ValidationError;
use jsonschema::error::ValidationErrorKind;

use crate::domain::config::masking::rejection::VisibleNames;
use crate::domain::config::masking::view::PLACEHOLDER;

/// Maximum number of violations that an error lists, and the length of each part of one.
const MAX_LISTED_VIOLATIONS: usize = 3;
const MAX_VIOLATION_CHARS: usize = 1000;
/// Maximum number of property names in a message that are looked up in a masked view.
const MAX_CHECKED_NAMES: usize = 20;

/// The first violations of a schema.
#[derive(Debug)]
pub(super) struct SchemaMismatch(Vec<ViolatedRule>);

#[derive(Debug)]
struct ViolatedRule {
    /// A JSON pointer.
    path: String,
    message: String,
    /// The names of properties below `path` that the message quotes.
    names: Vec<String>,
}

impl SchemaMismatch {
    pub(super) fn new<'a>(errors: impl IntoIterator<Item = ValidationError<'a>>) -> Self {
        let listed = errors.into_iter().take(MAX_LISTED_VIOLATIONS);
        Self(listed.map(|error| ViolatedRule::new(&error)).collect())
    }

    pub(super) fn too_nested() -> Self {
        let message = "too many nested violations to describe".to_owned();
        Self(vec![ViolatedRule { path: String::new(), message, names: Vec::new() }])
    }

    /// Masks the names that a view of the document does not show.
    pub(super) fn mask(&mut self, visible: &VisibleNames<'_>) {
        self.0.iter_mut().for_each(|rule| rule.mask(visible));
    }
}

impl ViolatedRule {
    fn new(error: &ValidationError<'_>) -> Self {
        let kind = error.kind();
        // The message counts the items, but an error does not keep a long array.
        let is_uncounted = matches!(kind, ValidationErrorKind::AdditionalItems { .. })
            && error.instance().is_null();
        let message = if is_uncounted {
            "Additional items are not allowed".to_owned()
        } else {
            // Mask the rejected value, because it may be a secret and clients log their errors.
            error.masked().to_string()
        };
        let names = if let ValidationErrorKind::AdditionalProperties { unexpected }
        | ValidationErrorKind::UnevaluatedProperties { unexpected } = kind
        {
            unexpected.iter().take(MAX_CHECKED_NAMES + 1).cloned().collect()
        } else if let ValidationErrorKind::PropertyNames { error } = kind {
            vec![error.instance().as_str().unwrap_or(PLACEHOLDER).to_owned()]
        } else {
            Vec::new()
        };
        Self { path: error.instance_path().to_string(), message, names }
    }

    fn mask(&mut self, visible: &VisibleNames<'_>) {
        let mut pointer = String::new();
        let mut parent = Some(String::new());
        for segment in self.path.split('/').skip(1) {
            let name = segment.replace("~1", "/").replace("~0", "~");
            parent = parent.and_then(|parent| visible.child(&parent, &name));
            pointer.extend(["/", if parent.is_some() { segment } else { PLACEHOLDER }]);
            if parent.is_none() {
                break;
            }
        }
        self.path = pointer;
        let is_visible =
            |name: &String| parent.as_ref().is_some_and(|it| visible.child(it, name).is_some());
        if self.names.len() > MAX_CHECKED_NAMES || !self.names.iter().all(is_visible) {
            self.message = format!("the property {PLACEHOLDER} is not allowed");
        }
    }
}

impl fmt::Display for SchemaMismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, ViolatedRule { path, message, .. }) in self.0.iter().enumerate() {
            let separator = if index == 0 { "" } else { "; " };
            let path = if path.is_empty() { "/" } else { path };
            write!(f, "{separator}{path:.MAX_VIOLATION_CHARS$}: {message:.MAX_VIOLATION_CHARS$}")?;
        }
        Ok(())
    }
}
