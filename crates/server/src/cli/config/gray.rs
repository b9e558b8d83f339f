//! `quorate config gray`: starts, lists, promotes and stops gray releases through the Nacos routes.
//!
//! A configuration has at most one release by IP address (the beta release) and one per tag. No route
//! lists tag releases, so their tags come from the history and their content from a client read.

pub(in crate::cli) mod args;

use std::collections::BTreeSet;

use anyhow::{Context as _, Error, Result, bail, ensure};
use hyper::Method;
use quorate_core::content::Md5;
use quorate_core::model::gray::{BETA, TAG_PREFIX};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::diff::unified_diff;
use super::history::{self, HistoryOperation};
use super::metadata::{FileMetadata, content_type_for};
use super::publishing::warn_if_invalid;
use super::{ContentSource, is_up_to_date, publish, text_file};
use crate::cli::client::{FORM, OutgoingRequest};
use crate::cli::command_context::CommandContext;
use crate::cli::outcome::parse_response;
use crate::cli::output::{print_error, row, table, text, truncation_note};
use crate::cli::resource_name::{ResourceName, check_content};
use crate::cli::seen_namespaces;
use crate::codec::form::encoded;

const CONFIG: &str = "/v3/console/cs/config";

/// A `gray` subcommand with its options.
#[derive(Debug, Clone)]
pub(crate) struct GrayTask {
    pub(crate) action: GrayAction,
    /// The server's context path, which is needed to read a tag release.
    pub(crate) context_path: String,
}

/// A `gray` subcommand. Without a `tag`, it applies to the beta release.
#[derive(Debug, Clone)]
pub(crate) enum GrayAction {
    Start { name: String, source: ContentSource, rule: GrayTarget },
    List { name: Option<String>, group: Option<String>, limit: usize },
    Get { name: String, tag: Option<String> },
    Promote { name: String, tag: Option<String>, is_dry_run: bool },
    Stop { name: String, tag: Option<String> },
}

/// The clients that receive a gray release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum GrayTarget {
    Ips(Vec<String>),
    Tag(String),
}

impl GrayTarget {
    fn release_name(&self) -> String {
        match self {
            Self::Ips(_) => BETA.to_owned(),
            Self::Tag(tag) => format!("{TAG_PREFIX}{tag}"),
        }
    }

    fn clients(&self) -> String {
        match self {
            Self::Ips(ips) => ips.join(","),
            Self::Tag(tag) => format!("tag {tag}"),
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
struct Release {
    rule: GrayTarget,
    /// `None` for a tag release whose content is indistinguishable from the beta release's.
    content: Option<String>,
    /// `None` for a tag release, because the client read returns it in a header.
    encrypted_data_key: Option<String>,
}

/// A row of `gray list`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ReleaseRow {
    namespace: String,
    group: String,
    data_id: String,
    release: String,
    #[serde(flatten)]
    rule: GrayTarget,
    md5: Option<String>,
}

impl ReleaseRow {
    fn new(name: &ResourceName, release: &Release) -> Self {
        Self {
            namespace: name.namespace.clone(),
            group: name.group.clone(),
            data_id: name.name.clone(),
            release: release.rule.release_name(),
            rule: release.rule.clone(),
            md5: release.content.as_ref().map(|it| Md5::compute(it.as_bytes()).to_string()),
        }
    }
}

#[derive(Deserialize)]
struct BetaResponse {
    data: Option<BetaRelease>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct BetaRelease {
    content: String,
    encrypted_data_key: Option<String>,
    /// A [`RuleExpression`] as a JSON string.
    gray_rule: String,
}

#[derive(Deserialize)]
struct RuleExpression {
    expr: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ConfigRow {
    namespace: String,
    group: String,
    data_id: String,
    has_gray: bool,
}

impl GrayTask {
    pub(in crate::cli) async fn perform(self, ctx: &CommandContext) -> Result<String> {
        let releases = Releases { ctx, context_path: &self.context_path };
        let parse = |name: &str| ctx.name(name).map_err(Error::msg);
        match self.action {
            GrayAction::Start { name, source, rule } => {
                start(ctx, &parse(&name)?, &source, rule).await.map_err(Error::msg)
            }
            GrayAction::List { name, group, limit } => {
                let name = name.as_deref().map(parse).transpose()?;
                releases.list(name, group.as_deref(), limit).await
            }
            GrayAction::Get { name, tag } => {
                let name = parse(&name)?;
                let release = releases.existing(&name, tag.as_deref()).await?;
                let content = readable_content(&name, &release)?;
                let result = json!({"release": release.rule.release_name(), "content": content});
                Ok(ctx.format_result(&result, content.to_owned()))
            }
            GrayAction::Promote { name, tag, is_dry_run } => {
                releases.promote(&parse(&name)?, tag.as_deref(), is_dry_run).await
            }
            GrayAction::Stop { name, tag } => {
                let name = parse(&name)?;
                let release = releases.existing(&name, tag.as_deref()).await?;
                stop(ctx, &name, &release.rule).await?;
                let stopped = ReleaseRow::new(&name, &release);
                let sentence = format!("stopped gray release {} of {name}\n", stopped.release);
                Ok(ctx.format_result(&json!(stopped), sentence))
            }
        }
    }
}

async fn start(
    ctx: &CommandContext,
    name: &ResourceName,
    source: &ContentSource,
    rule: GrayTarget,
) -> Result<String, String> {
    let content = text_file::read_content(&source.file, source.encoding.as_deref())?;
    check_content(name, &content)?;
    let live = ctx.fetch_current(name).await?;
    let content = text_file::match_line_endings(&content, live.content());
    let content_type = live.text("type").unwrap_or_else(|| content_type_for(&name.name));
    warn_if_invalid(ctx, name, content_type, &content).await?;
    let mut form = format!(
        "{}&type={}&encryptedDataKey={}&content={}",
        name.v3_query("dataId"),
        encoded(content_type),
        encoded(live.text("encryptedDataKey").unwrap_or_default()),
        encoded(&content)
    );
    let clients = rule.clients();
    let mut headers = Vec::new();
    match &rule {
        GrayTarget::Ips(_) => headers.push(("betaips", clients.as_str())),
        GrayTarget::Tag(tag) => form.push_str(&format!("&tag={}", encoded(tag))),
    }
    let body = form.into();
    let request =
        OutgoingRequest { method: Method::POST, path: CONFIG, form: FORM, body, headers: &headers };
    parse_response(&ctx.server.send(&request).await?)?;
    seen_namespaces::note(&name.namespace);
    if live.content().is_none() {
        print_error(&format!(
            "warning: {name} has no regular version, so other clients will not find it"
        ));
    }
    let release = Release { rule, content: Some(content), encrypted_data_key: None };
    let started = ReleaseRow::new(name, &release);
    let sentence = format!("started gray release {} of {name} for {clients}\n", started.release);
    Ok(ctx.format_result(&json!(started), sentence))
}

async fn stop(ctx: &CommandContext, name: &ResourceName, rule: &GrayTarget) -> Result<()> {
    let (query, release) = (name.v3_query("dataId"), rule.release_name());
    let path = match rule {
        GrayTarget::Ips(_) => format!("{CONFIG}/beta?{query}"),
        GrayTarget::Tag(_) => format!("{CONFIG}?{query}&tag={}", encoded(&release)),
    };
    let response = ctx.server.delete(&path).await.and_then(|response| parse_response(&response));
    // The beta route reports a failed write with status 200.
    ensure!(
        response.map_err(Error::msg)?["data"] == true,
        "the server did not confirm that gray release {release} of {name} stopped: check with \
         `quorate config gray list`"
    );
    Ok(())
}

fn readable_content<'a>(name: &ResourceName, release: &'a Release) -> Result<&'a str> {
    release.content.as_deref().with_context(|| {
        format!(
            "cannot read gray release {} of {name}: the beta release selects this host or has the \
             same content. Stop the beta release first",
            release.rule.release_name()
        )
    })
}

/// Reads the gray releases of configurations.
struct Releases<'a> {
    ctx: &'a CommandContext,
    context_path: &'a str,
}

impl Releases<'_> {
    async fn beta(&self, name: &ResourceName) -> Result<Option<Release>> {
        let path = format!("{CONFIG}/beta?{}", name.v3_query("dataId"));
        let Some(beta) = self.ctx.fetch::<BetaResponse>(&path).await?.data else {
            return Ok(None);
        };
        let rule: RuleExpression = serde_json::from_str(&beta.gray_rule)
            .with_context(|| format!("cannot read the rule of the beta release of {name}"))?;
        Ok(Some(Release {
            rule: GrayTarget::Ips(rule.expr.split(',').map(str::to_owned).collect()),
            content: Some(beta.content),
            encrypted_data_key: Some(beta.encrypted_data_key.unwrap_or_default()),
        }))
    }

    /// Reads a tag release as a client with that tag would. The beta release takes precedence in such
    /// a read, so content that equals the content of `beta` is reported as unknown.
    async fn tagged(
        &self,
        name: &ResourceName,
        tag: &str,
        beta: Option<&Release>,
    ) -> Result<Option<Release>> {
        let [namespace, group, data_id, encoded_tag] =
            [&name.namespace, &name.group, &name.name, tag].map(encoded);
        let path = format!(
            "{}/v1/cs/configs?tenant={namespace}&group={group}&dataId={data_id}&tag={encoded_tag}",
            self.context_path
        );
        let response = self.ctx.server.get(&path).await.map_err(Error::msg)?;
        let content = match response.status {
            200 => String::from_utf8_lossy(&response.body).into_owned(),
            // Nacos's text for a missing configuration.
            404 if response.body.starts_with(b"config data not exist") => return Ok(None),
            404 => bail!(
                "cannot read the tag releases of {name}: route not found. Check --context-path"
            ),
            _ => bail!(parse_response(&response).err().unwrap_or_default()),
        };
        let content =
            Some(content).filter(|it| beta.is_none_or(|beta| beta.content.as_ref() != Some(it)));
        Ok(Some(Release {
            rule: GrayTarget::Tag(tag.to_owned()),
            content,
            encrypted_data_key: None,
        }))
    }

    /// Returns the tags whose latest history entry is not a removal.
    async fn tags(&self, name: &ResourceName) -> Result<BTreeSet<String>> {
        let mut tags = BTreeSet::new();
        for entry in history::all_entries(self.ctx, name).await.map_err(Error::msg)?.iter().rev() {
            let tag = entry.gray_name.as_deref().and_then(|it| it.strip_prefix(TAG_PREFIX));
            match (tag, entry.operation) {
                (Some(tag), HistoryOperation::Remove) => tags.remove(tag),
                (Some(tag), HistoryOperation::Create | HistoryOperation::Update) => {
                    tags.insert(tag.to_owned())
                }
                (None, _) => continue,
            };
        }
        Ok(tags)
    }

    async fn find(&self, name: &ResourceName, tag: Option<&str>) -> Result<Option<Release>> {
        let beta = self.beta(name).await?;
        let Some(tag) = tag else { return Ok(beta) };
        let release = self.tagged(name, tag, beta.as_ref()).await?;
        // A read that returned the beta release does not show that the tag release exists.
        let is_uncertain = release.as_ref().is_some_and(|it| it.content.is_none());
        if is_uncertain && !self.tags(name).await?.contains(tag) { Ok(None) } else { Ok(release) }
    }

    async fn existing(&self, name: &ResourceName, tag: Option<&str>) -> Result<Release> {
        self.find(name, tag).await?.with_context(|| {
            seen_namespaces::note(&name.namespace);
            match tag {
                Some(tag) => name.not_found(&format!("gray release for tag {tag:?} of")),
                None => name.not_found("beta release of") + ". For a tag release, pass --tag",
            }
        })
    }

    async fn all(&self, name: &ResourceName) -> Result<Vec<Release>> {
        let (beta, mut tagged) = (self.beta(name).await?, Vec::new());
        for tag in self.tags(name).await? {
            tagged.extend(self.tagged(name, &tag, beta.as_ref()).await?);
        }
        Ok(beta.into_iter().chain(tagged).collect())
    }

    async fn list(
        &self,
        name: Option<ResourceName>,
        group: Option<&str>,
        limit: usize,
    ) -> Result<String> {
        let query = match &name {
            Some(name) => name.query("dataId"),
            None => format!(
                "{}group={}",
                self.ctx.namespace_query(),
                encoded(group.unwrap_or_default())
            ),
        };
        let path = format!("/quorate/v1/configs?{query}&");
        let (configs, _) = self.ctx.rows(&path, "configs", usize::MAX).await.map_err(Error::msg)?;
        let configs: Vec<ConfigRow> =
            serde_json::from_value(configs.into()).context("cannot read the configuration list")?;
        let flagged = configs.iter().filter(|it| it.has_gray);
        let flagged: BTreeSet<_> =
            flagged.map(|it| ResourceName::new(&it.namespace, &it.group, &it.data_id)).collect();
        let mut rows = Vec::new();
        for name in flagged.iter().chain(name.iter().filter(|name| !flagged.contains(name))) {
            let releases = self.all(name).await?;
            if releases.is_empty() && flagged.contains(name) {
                print_error(&format!(
                    "warning: {name} has a tag release that is no longer in the history"
                ));
            }
            rows.extend(releases.iter().map(|release| ReleaseRow::new(name, release)));
            if rows.len() > limit {
                break;
            }
        }
        let note = truncation_note(rows.len() > limit);
        rows.truncate(limit);
        if self.ctx.is_json && !note.is_empty() {
            print_error(note.trim_end());
        }
        let mut lines = vec![row(["NAME", "RELEASE", "CLIENTS"])];
        lines.extend(rows.iter().map(|it| {
            let name = ResourceName::new(&it.namespace, &it.group, &it.data_id);
            row([name.to_string(), it.release.clone(), it.rule.clients()])
        }));
        Ok(self.ctx.format_result(&json!(rows), table(&lines) + note))
    }

    /// Publishes before it stops the release, so that the release's clients never see the old content.
    async fn promote(
        &self,
        name: &ResourceName,
        tag: Option<&str>,
        is_dry_run: bool,
    ) -> Result<String> {
        let ctx = self.ctx;
        let release = self.existing(name, tag).await?;
        let (content, release_name) =
            (readable_content(name, &release)?, release.rule.release_name());
        let live = ctx.fetch_current(name).await.map_err(Error::msg)?;
        let is_encrypted = name.name.starts_with("cipher-")
            || live.text("encryptedDataKey").is_some_and(|key| !key.is_empty());
        ensure!(
            !is_encrypted || release.encrypted_data_key.is_some(),
            "cannot promote a tag release of the encrypted configuration {name}: publish the content \
             with the client that encrypts it, then stop the release"
        );
        if is_dry_run {
            let before = (&*name.to_string(), live.content().unwrap_or_default());
            let diff = unified_diff(before, (&release_name, content));
            let sentence =
                format!("{diff}dry run: gray release {release_name} would be promoted\n");
            return Ok(ctx.format_result(&json!({"difference": diff}), sentence));
        }
        let about = FileMetadata {
            encrypted_data_key: release.encrypted_data_key.clone(),
            ..FileMetadata::default()
        };
        let result = if is_up_to_date(content, &about, &live) {
            json!({"revision": null, "changes": 0})
        } else {
            ctx.commit_changes(&[publish(name, content, &about, &live)], false)
                .await
                .map_err(Error::msg)?
        };
        let stopped = async {
            let now = self.find(name, tag).await?;
            ensure!(now.is_none_or(|now| now == release), "it changed during the promotion");
            stop(ctx, name, &release.rule).await
        };
        stopped.await.with_context(|| {
            format!(
                "published {name} to all clients, but could not stop gray release {release_name}"
            )
        })?;
        let at = match &result["revision"] {
            revision if revision.is_null() => {
                "; the regular version already had its content".to_owned()
            }
            revision => format!(" at revision {}", text(revision)),
        };
        Ok(ctx.format_result(
            &result,
            format!("promoted gray release {release_name} of {name}{at}\n"),
        ))
    }
}
