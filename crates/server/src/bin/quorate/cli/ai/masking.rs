//! Masks the documents of MCP servers and agents that the CLI prints.

use anyhow::Result;
use quorate::domain::config::masking::view::mask_mcp_document;
use quorate::domain::config::masking::{ConfigMasking, ContentVersion, DefaultMasking};
use quorate::domain::operation::registry_document::RegistryDocument;
use quorate_core::content::ContentType;
use serde_json::Value;

use super::registry::namespace;
use crate::cli::context::CommandContext;
use crate::client::resource_name::ResourceName;
use crate::client::response::error_status;
use crate::terminal::output::print_error;

/// The masking of one document, which is that of the configuration that stores it.
pub(in crate::cli) struct DocumentMasking {
    masking: Option<ConfigMasking>,
    default: DefaultMasking,
    data_id: String,
}

impl DocumentMasking {
    /// Fetches the rules or, with `--reveal`, audits the reveal.
    pub(in crate::cli) async fn load(
        ctx: &CommandContext,
        kind: RegistryDocument,
        data_id: String,
    ) -> Result<Self> {
        let name = ResourceName {
            namespace: namespace(ctx).to_owned(),
            group: kind.group().to_owned(),
            name: data_id,
        };
        let masking = if ctx.is_revealed {
            ctx.audit_reveal(&name).await.map(|()| None)
        } else {
            ctx.masking(&name).await
        };
        let masking = match masking {
            // Recording a reveal needs permission on the configuration. Reading the document does
            // not. Without permission to read the rules, mask by the built-in ones.
            Err(error) if error_status(&error) == Some(403) => {
                (!ctx.is_revealed).then(ConfigMasking::built_in)
            }
            masking => masking?,
        };
        let default = if ctx.is_revealed { DefaultMasking::Off } else { DefaultMasking::BuiltIn };
        Ok(Self { masking, default, data_id: name.name })
    }

    /// Returns the masking of a part of the document, or of an excerpt.
    pub(in crate::cli) fn of(&self, json: String) -> Option<ConfigMasking> {
        let version = ContentVersion { content: json.into(), content_type: ContentType::Json };
        self.masking.clone().or_else(|| self.default.of(&self.data_id, [&version]))
    }

    /// Masks an object, and returns whether it had a secret.
    pub(in crate::cli) fn apply(&self, document: &mut Value) -> bool {
        let masking = self.of(document.to_string());
        let rules = match &masking {
            None => return false,
            Some(ConfigMasking::Values(rules)) => Some(&**rules),
            Some(ConfigMasking::Hidden(_)) => None,
        };
        let stored = document.clone();
        mask_mcp_document(rules, document);
        *document != stored
    }
}

pub(in crate::cli) fn note_masked() {
    print_error("note: secrets are masked; pass --reveal to show them");
}
