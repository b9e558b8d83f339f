//! Describes the parameters of an operation. The handler parses them itself.

use serde_json::{Value, json};

use crate::api::http::native::pipeline::parameters::ROW_LIMITS;
use crate::domain::operation::config_kind::ConfigKind;

/// A parameter. It is optional and in the query, unless a method changes that.
pub(crate) struct Param {
    /// The name in `components/parameters`, if many operations share the parameter.
    pub(crate) component: Option<&'static str>,
    pub(crate) definition: Value,
}

impl Param {
    fn new(name: &str, kind: &str, description: &str) -> Self {
        let definition = json!({
            "name": name, "in": "query", "description": description, "schema": {"type": kind},
        });
        Self { component: None, definition }
    }

    pub(crate) fn text(name: &str, description: &str) -> Self {
        Self::new(name, "string", description)
    }

    /// Returns a text parameter that can be repeated.
    pub(crate) fn texts(name: &str, description: &str) -> Self {
        Self::new(name, "array", description).with("items", json!({"type": "string"}))
    }

    pub(crate) fn flag(name: &str, description: &str) -> Self {
        Self::new(name, "boolean", description)
    }

    pub(crate) fn integer(name: &str, description: &str) -> Self {
        Self::new(name, "integer", description).with("format", "int64").with("minimum", 0)
    }

    /// Returns an integer from 1 to `max`.
    pub(crate) fn bounded(name: &str, (default, max): (usize, usize), description: &str) -> Self {
        Self::integer(name, description).with("minimum", 1).with("maximum", max).default(default)
    }

    pub(crate) fn choice(name: &str, values: &[&str], description: &str) -> Self {
        Self::text(name, description).with("enum", values)
    }

    /// Sets a keyword of the parameter's JSON Schema.
    pub(crate) fn with(mut self, keyword: &str, value: impl Into<Value>) -> Self {
        self.definition["schema"][keyword] = value.into();
        self
    }

    pub(crate) fn default(self, value: impl Into<Value>) -> Self {
        self.with("default", value)
    }

    pub(crate) fn required(mut self) -> Self {
        self.definition["required"] = json!(true);
        self
    }

    pub(crate) fn in_path(mut self) -> Self {
        self.definition["in"] = json!("path");
        self.required()
    }

    pub(crate) fn in_header(mut self) -> Self {
        self.definition["in"] = json!("header");
        self
    }

    fn shared_as(self, name: &'static str) -> Self {
        Self { component: Some(name), ..self }
    }
}

/// The parameters that several subjects have.
impl Param {
    pub(crate) fn namespace() -> Self {
        Self::text("namespace", "Namespace ID. Blank means public.")
    }

    pub(crate) fn namespace_filter() -> Self {
        let text = "Namespace ID. Blank means public. If omitted, all namespaces are included.";
        Self::text("namespace", text).shared_as("namespace")
    }

    /// Returns the parameter that `WriteQuery` reads.
    pub(crate) fn default_namespace() -> Self {
        Self::text("namespace", "Namespace ID to use where the body has a blank one")
    }

    pub(crate) fn config_key() -> [Self; 3] {
        [
            Self::namespace(),
            Self::text("group", "Group of the config").required(),
            Self::text("dataId", "Data ID of the config").required(),
        ]
    }

    pub(crate) fn service_key() -> [Self; 3] {
        [
            Self::namespace(),
            Self::text("group", "Group of the service").required(),
            Self::text("service", "Service name").required(),
        ]
    }

    pub(crate) fn config_filters() -> [Self; 4] {
        [
            Self::namespace_filter(),
            Self::text("group", "Group pattern; * matches any characters").shared_as("group"),
            Self::text("dataId", "Data ID pattern; * matches any characters").shared_as("dataId"),
            Self::matching("name", "the data ID or group"),
        ]
    }

    /// Returns a parameter that `codec::name_filter` applies to `subject`.
    pub(crate) fn matching(name: &str, subject: &str) -> Self {
        let rule = "a substring or, with *, a pattern for the whole text";
        Self::text(name, &format!("Matches {subject}, ignoring case: {rule}"))
    }

    pub(crate) fn config_names() -> Self {
        Self::text(
            "configs",
            "Lists only these configs of the namespace: GROUP/DATA-ID, comma-separated",
        )
    }

    pub(crate) fn config_kinds() -> Self {
        let [others @ .., last] = ConfigKind::ALL.map(|kind| format!("`{}`", kind.as_str()));
        let kinds = format!("{} or {last}", others.join(", "));
        let text = format!("Comma-separated kinds to list: {kinds}. The default is all kinds.");
        Self::text("kind", &text)
    }

    pub(crate) fn gray_name() -> Self {
        let text = "beta, tag_ followed by the tag, or labels_ followed by the label expression";
        Self::text("name", text).required()
    }

    pub(crate) fn reveal() -> Self {
        let text = "Return the stored content. Requires read permission, and is audited if the \
                    config is masked.";
        Self::flag("reveal", text).default(false)
    }

    pub(crate) fn mask() -> Self {
        let text = "With built-in, content in which the built-in rules find a secret is masked \
                    even if its namespace has no masking rules. Ignored with reveal.";
        Self::choice("mask", &["off", "built-in"], text).default("off")
    }

    pub(crate) fn console_header() -> Self {
        let text = "Form-encoded. prefix is the path before /console/ as the browser sees it, and \
                    user is the user whom the page shows. Other routes accept the session cookie \
                    only with this header, and only for that user.";
        let header = Self::text("Quorate-Console", text).in_header();
        header.with("example", "prefix=%2Fnacos&user=alice")
    }

    pub(crate) fn after() -> Self {
        let text =
            "The value of next from the previous response. Keep the other parameters unchanged.";
        Self::text("after", text).shared_as("after")
    }

    pub(crate) fn skip() -> Self {
        Self::integer("skip", "Number of rows to skip").default(0).shared_as("skip")
    }

    pub(crate) fn page() -> [Self; 3] {
        let limit = Self::bounded("limit", ROW_LIMITS, "Maximum number of rows to return");
        [limit.shared_as("limit"), Self::skip(), Self::after()]
    }

    /// Returns the consistency parameters. A row with `awaits_consistency` already has them.
    pub(crate) fn consistency() -> [Self; 2] {
        let revision = "Wait until this node has applied this revision";
        let level = "With linearizable, the response includes every write that was acknowledged \
                     before the request";
        let level = Self::choice("consistency", &["local", "linearizable"], level);
        [
            Self::integer("min-revision", revision).shared_as("minRevision"),
            level.default("local").shared_as("consistency"),
        ]
    }
}
