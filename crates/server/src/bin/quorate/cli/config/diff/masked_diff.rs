//! Diffs and views of configurations with their secrets masked, unless the user passes `--reveal`.
//!
//! The CLI masks content that it already has, such as a local file, with the server's rules and code.
//! That keeps secrets out of terminals and CI logs. For users who may not read the content, the server
//! masks it. In a namespace without rules, the built-in ones mask only content that has a secret.

use std::sync::Arc;

use anyhow::{Context as _, Result};
use quorate::api::native_types::config::{ConfigView, MaskingInfo};
use quorate::codec::form::encoded;
use quorate::codec::shell;
use quorate::domain::config::masking::rules::SecretRules;
use quorate::domain::config::masking::view::SecretComparison;
use quorate::domain::config::masking::{
    ConfigMasking, ContentDiff, ContentVersion, DefaultMasking, DiffOperand, NamespaceSecrets,
};
use quorate_core::content::ContentType;

use crate::cli::context::{CommandContext, masking_query};
use crate::client::current_config::CurrentConfig;
use crate::client::identity::Identity;
use crate::client::resource_name::ResourceName;
use crate::client::response::{Received, ServerError, error_status};
use crate::terminal::diff::render;
use crate::terminal::output::print_error;

/// One side of a diff, whose content the CLI has.
#[derive(Clone, Copy)]
pub(in crate::cli::config) struct LocalSide<'a> {
    pub(in crate::cli::config) name: &'a ResourceName,
    pub(in crate::cli::config) label: &'a str,
    /// `None` if the configuration does not exist.
    pub(in crate::cli::config) content: Option<&'a str>,
    pub(in crate::cli::config) content_type: Option<&'a str>,
}

impl CurrentConfig {
    /// Returns this version as one side of a diff.
    pub(in crate::cli::config) fn side<'a>(
        &'a self,
        name: &'a ResourceName,
        label: &'a str,
    ) -> LocalSide<'a> {
        LocalSide {
            name,
            label,
            content: self.content(),
            content_type: self.content_type.as_deref(),
        }
    }
}

impl<'a> LocalSide<'a> {
    /// Returns another version of the same configuration.
    pub(in crate::cli::config) const fn with(
        self,
        label: &'a str,
        content: Option<&'a str>,
    ) -> Self {
        Self { label, content, ..self }
    }

    fn version(self) -> Option<ContentVersion> {
        let content_type = ContentType::parse_or_text(self.content_type.unwrap_or_default());
        self.content.map(|text| ContentVersion { content: text.to_owned().into(), content_type })
    }
}

/// One side of a diff that the server builds.
#[derive(Clone, Copy)]
pub(in crate::cli::config) struct StoredSide<'a> {
    pub(in crate::cli::config) name: &'a ResourceName,
    pub(in crate::cli::config) label: &'a str,
    /// `current`, `absent` or `history:ID`.
    pub(in crate::cli::config) version: &'a str,
}

impl CommandContext {
    pub(in crate::cli) async fn masking(
        &self,
        name: &ResourceName,
    ) -> Result<Option<ConfigMasking>> {
        Ok(self.namespace_secrets(&name.namespace).await?.masking(&name.group, &name.name))
    }

    pub(super) async fn namespace_secrets(&self, namespace: &str) -> Result<NamespaceSecrets> {
        let cached = self.secrets.lock().get(namespace).cloned();
        let secrets = match cached {
            Some(secrets) => secrets,
            None => self.fetch_secrets(namespace).await?,
        };
        self.secrets.lock().insert(namespace.to_owned(), secrets.clone());
        Ok(secrets)
    }

    /// Makes later diffs also apply the rules that come with the content, in files or in a backup.
    pub(in crate::cli::config) async fn add_secrets(
        &self,
        namespace: &str,
        incoming: &NamespaceSecrets,
    ) -> Result<()> {
        if !matches!(incoming, NamespaceSecrets::None) {
            let secrets = match self.namespace_secrets(namespace).await {
                // The user can get no diff in that namespace.
                Err(error) if error_status(&error) == Some(403) => return Ok(()),
                current => current?.and(incoming),
            };
            self.secrets.lock().insert(namespace.to_owned(), secrets);
        }
        Ok(())
    }

    async fn fetch_secrets(&self, namespace: &str) -> Result<NamespaceSecrets> {
        let path = format!("/quorate/v1/configs/masking?namespace={}", encoded(namespace));
        let patterns = self.server.get_json::<MaskingInfo>(&path).await?.rules;
        let rules = patterns.map(SecretRules::compile).transpose();
        let rules =
            rules.with_context(|| format!("cannot use the masking rules of {namespace}"))?;
        Ok(rules.map_or(NamespaceSecrets::None, |rules| NamespaceSecrets::Rules(Arc::new(rules))))
    }

    /// Has the server audit that a configuration's content is about to be shown, if it is masked.
    pub(in crate::cli) async fn audit_reveal(&self, name: &ResourceName) -> Result<()> {
        if self.masking(name).await?.is_none() {
            return Ok(());
        }
        let query = format!("{}&from=absent&to=absent&reveal=true", name.query("dataId"));
        let path = format!("/quorate/v1/configs/diff?{query}");
        self.server.get_json::<ContentDiff>(&path).await.map(drop)
    }

    /// Returns the unified diff of two contents, or "" if they are equal.
    pub(in crate::cli::config) async fn local_diff(
        &self,
        before: LocalSide<'_>,
        after: LocalSide<'_>,
    ) -> Result<String> {
        if before.content == after.content {
            return Ok(String::new());
        }
        let old = before.version();
        let new = after.version();
        let mut old_masking = None;
        let mut new_masking = None;
        if self.is_revealed {
            self.audit_reveal(before.name).await?;
            if after.name != before.name {
                self.audit_reveal(after.name).await?;
            }
        } else {
            let default = DefaultMasking::BuiltIn;
            old_masking =
                self.masking(before.name).await?.or_else(|| default.of(&before.name.name, &old));
            new_masking =
                self.masking(after.name).await?.or_else(|| default.of(&after.name.name, &new));
        }
        let diff = ContentDiff::new(
            &DiffOperand {
                data_id: &before.name.name,
                masking: old_masking,
                version: old.as_ref(),
            },
            &DiffOperand { data_id: &after.name.name, masking: new_masking, version: new.as_ref() },
            SecretComparison::Allowed,
        );
        Ok(render(&diff, before.label, after.label))
    }

    /// Returns the unified diff of two stored versions, or "" if they are equal.
    pub(in crate::cli::config) async fn stored_diff(
        &self,
        before: StoredSide<'_>,
        after: StoredSide<'_>,
    ) -> Result<String> {
        let [namespace, group, data_id] =
            [&after.name.namespace, &after.name.group, &after.name.name].map(|it| encoded(it));
        let path = format!(
            "/quorate/v1/configs/diff?{}&toNamespace={namespace}&toGroup={group}&toDataId={data_id}\
             &from={}&to={}&{}",
            before.name.query("dataId"),
            before.version,
            after.version,
            masking_query(self.is_revealed)
        );
        Ok(render(&self.server.get_json(&path).await?, before.label, after.label))
    }
}

/// Adds `config view` to the error of a denied read, if that command would work.
pub(in crate::cli::config) async fn suggest_view(
    ctx: &CommandContext,
    name: &ResourceName,
    error: anyhow::Error,
) -> anyhow::Error {
    let Some(mut denial) = ServerError::of(&error).filter(|it| it.status == 403).cloned() else {
        return error;
    };
    // Check the letters first, because a denied view would be recorded as a second denial.
    let identity = Identity::fetch(&ctx.server).await;
    let has_masked_read = identity
        .is_ok_and(|it| it.namespaces.get(&name.namespace).is_some_and(|it| it.contains('m')));
    let query = format!("{}&version=current&{}", name.query("dataId"), masking_query(false));
    let path = format!("/quorate/v1/configs/view?{query}");
    if !has_masked_read || ctx.server.get_json::<ConfigView>(&path).await.is_err() {
        return error;
    }
    let view = ctx.command(&format!("config view {}", shell::quote(&name.to_string())));
    denial.message = format!("{}. To see it with its secrets masked, run `{view}`", denial.message);
    denial.into()
}

/// Runs `config view`.
pub(in crate::cli::config) async fn view(
    ctx: &CommandContext,
    name: &ResourceName,
    id: Option<u64>,
) -> Result<String> {
    let version = id.map_or_else(|| "current".to_owned(), |id| format!("history:{id}"));
    let masking = masking_query(ctx.is_revealed);
    let query = format!("{}&version={version}&{masking}", name.query("dataId"));
    let view: Received<ConfigView> =
        ctx.server.get_json(&format!("/quorate/v1/configs/view?{query}")).await?;
    if let Some(reason) = view.version.hidden {
        let advice = if view.version.may_reveal { "; pass --reveal to show it" } else { "" };
        print_error(&format!("note: {name} is hidden because {}{advice}", reason.explanation()));
    }
    Ok(ctx.format_result(&view, view.version.content.clone()))
}
