//! Warns about content that a command is about to publish.

use anyhow::{Result, bail};
use quorate::api::native_types::config::{SyntaxCheck, SyntaxProblem};
use quorate::document::pitfall::Pitfall;
use quorate_core::content::ContentType;
use serde_json::json;

use crate::cli::context::CommandContext;
use crate::client::config_metadata::content_type_for;
use crate::client::resource_name::ResourceName;
use crate::client::response::parse_response;
use crate::terminal::output::print_error;

/// If the connection fails while content larger than this is uploaded, the CLI suspects the
/// server's request size limit. Such content may not fit in the socket buffers, so the server can
/// close the connection during the upload.
const LARGE_CONTENT_BYTES: usize = 64 << 10;

fn checked_type<'a>(name: &ResourceName, content_type: &'a str) -> &'a str {
    if content_type.is_empty() { content_type_for(&name.name) } else { content_type }
}

impl CommandContext {
    /// Returns the first syntax error in `content`, or its likely mistakes.
    async fn check_syntax(&self, content_type: &str, content: &str) -> Result<SyntaxCheck> {
        let request = json!({"type": content_type, "content": content});
        // This is the first request that carries the content. A server that rejects it as too large can
        // close the connection before the client reads the 413.
        let too_large = format!(
            "content of {} bytes exceeds the server's request limit (form_body_max_bytes)",
            content.len()
        );
        match self.server.post("/quorate/v1/configs/check", &request).await {
            Ok(response) if response.status == 413 => bail!(too_large),
            Ok(response) => Ok(parse_response(&response)?),
            Err(_) if content.len() > LARGE_CONTENT_BYTES && self.is_reachable().await => {
                bail!("the server closed the connection, probably because {too_large}");
            }
            Err(error) => Err(error),
        }
    }

    /// Prints the syntax error or the likely mistakes in `content`, and returns whether it has any.
    /// They are only warnings, because the namespace's validation rules decide what is rejected.
    pub(in crate::cli::config) async fn warn_about_content(
        &self,
        name: &ResourceName,
        content_type: &str,
        content: &str,
    ) -> Result<bool> {
        let kind = ContentType::parse(content_type);
        if let Some(pitfall) = kind.and_then(|it| Pitfall::of_type(&name.name, it)) {
            print_error(&format!("warning: {name}: {pitfall}"));
        }
        let content_type = checked_type(name, content_type);
        let SyntaxCheck { mistake, warnings } = self.check_syntax(content_type, content).await?;
        let prefix =
            mistake.as_ref().map_or(String::new(), |_| format!("invalid {content_type} in "));
        for SyntaxProblem { line, column, text } in mistake.iter().chain(&warnings) {
            print_error(&format!("warning: {prefix}{name}: line {line}, column {column}: {text}"));
        }
        Ok(mistake.is_some() || !warnings.is_empty())
    }

    /// Like [`Self::warn_about_content`], but only if `after` has more problems than `before`.
    pub(in crate::cli::config) async fn warn_if_worse(
        &self,
        name: &ResourceName,
        content_type: &str,
        before: &str,
        after: &str,
    ) -> Result<()> {
        let checked_type = checked_type(name, content_type);
        let count = async |content| {
            let SyntaxCheck { mistake, warnings } =
                self.check_syntax(checked_type, content).await?;
            anyhow::Ok((mistake.is_some(), warnings.len()))
        };
        let problems = count(after).await?;
        if problems > (false, 0) && problems > count(before).await? {
            self.warn_about_content(name, content_type, after).await?;
        }
        Ok(())
    }

    async fn is_reachable(&self) -> bool {
        self.server.get("/v3/console/health/liveness").await.is_ok()
    }
}
