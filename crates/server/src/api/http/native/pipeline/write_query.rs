//! The query string of a write whose arguments are in a JSON body.

use hyper::http::request::Parts;

use crate::api::http::nacos::config::publish_options::{NO_DRY_RUN, is_dry_run};
use crate::codec::form::{Form, FormParams};

/// The parameters that a write must not ignore.
pub(crate) struct WriteQuery {
    namespace: String,
}

impl WriteQuery {
    /// Fails if the query is malformed or asks for a dry run.
    pub(crate) fn parse(parts: &Parts) -> Result<Self, &'static str> {
        let malformed = |_| "the query string is malformed";
        let query = parts.uri.query().unwrap_or_default();
        let params = FormParams::parse(query, Form::None).map_err(malformed)?;
        if is_dry_run(&params) != Ok(false) {
            return Err(NO_DRY_RUN);
        }
        if params.first("dryRun").map_err(malformed)?.is_some_and(|value| value.trim() != "false") {
            return Err("dryRun belongs in the request body; nothing was changed");
        }
        let namespace = params.namespace("namespace").map_err(malformed)?;
        Ok(Self { namespace: namespace.unwrap_or_default().into_owned() })
    }

    /// Returns the namespace in the body or, if that is blank, the one in the query.
    pub(crate) fn namespace<'a>(&'a self, in_body: &'a str) -> &'a str {
        if in_body.trim().is_empty() { &self.namespace } else { in_body }
    }
}
