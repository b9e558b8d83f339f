//! Tells whether a configuration that a command writes to a file has a secret.

use anyhow::Result;
use quorate::domain::config::masking::{CIPHER_PREFIX, ConfigMasking, ContentVersion};
use quorate::domain::operation::config_kind::ConfigKind;
use quorate_core::content::ContentType;

use crate::cli::context::CommandContext;
use crate::client::config_metadata::content_type_for;
use crate::client::current_config::CurrentConfig;
use crate::client::resource_name::ResourceName;

/// Returns whether content for the configuration `live` has a plaintext secret, by the namespace's
/// masking rules or else the built-in ones.
///
/// # Errors
/// The rules cannot be read.
pub(super) async fn has_secret(
    ctx: &CommandContext,
    name: &ResourceName,
    live: &CurrentConfig,
    content: &str,
) -> Result<bool> {
    let is_encrypted = live.has_data_key() && name.name.starts_with(CIPHER_PREFIX);
    // Rules name secret keys, but have no values.
    if is_encrypted || ConfigKind::by_name(name.parts()) == ConfigKind::Rules {
        return Ok(false);
    }
    let masking = ctx.masking(name).await?.unwrap_or_else(ConfigMasking::built_in);
    let content_type = live.content_type.as_deref().unwrap_or(content_type_for(&name.name));
    let content_type = ContentType::parse_or_text(content_type);
    let version = ContentVersion { content: content.to_owned().into(), content_type };
    Ok(masking.finds_plaintext_secret(&name.name, &version))
}
