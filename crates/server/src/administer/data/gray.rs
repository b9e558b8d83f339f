//! `quorate config gray`: starts, lists, promotes and stops gray releases through the Nacos routes.
//!
//! A configuration has at most one release by IP address (the beta release) and one per tag. No route
//! lists tag releases, so their tags come from the history and their content from a client read.

use std::collections::BTreeSet;

use anyhow::{Context as _, Error, Result, bail, ensure};
use hyper::Method;
use quorate_core::content::Md5;
use quorate_core::kind::gray::{BETA, TAG_PREFIX};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::about::{About, type_of};
use super::config::{Saved, is_same, publish};
use super::difference::difference;
use super::name::Name;
use super::past::{self, Operation};
use super::publishing::warn_if_invalid;
use super::{Desk, check_content, more, namespace_check, saved};
use crate::administer::client::{FORM, OutgoingRequest};
use crate::administer::good;
use crate::administer::show::{complain, row, table, text};
use crate::text::pairs::encoded;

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
    Start { name: String, source: Saved, rule: GrayRule },
    List { name: Option<String>, group: Option<String>, limit: usize },
    Get { name: String, tag: Option<String> },
    Promote { name: String, tag: Option<String>, is_dry_run: bool },
    Stop { name: String, tag: Option<String> },
}

/// The clients that receive a gray release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum GrayRule {
    Ips(Vec<String>),
    Tag(String),
}

impl GrayRule {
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
    rule: GrayRule,
    /// `None` for a tag release whose content cannot be told apart from the beta release's.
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
    rule: GrayRule,
    md5: Option<String>,
}

impl ReleaseRow {
    fn new(name: &Name, release: &Release) -> Self {
        Self {
            namespace: name.namespace.clone(),
            group: name.group.clone(),
            data_id: name.name.clone(),
            release: release.rule.release_name(),
            rule: release.rule.clone(),
            md5: release.content.as_ref().map(|it| Md5::of(it.as_bytes()).to_string()),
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
    /// A [`StoredRule`] as a JSON string.
    gray_rule: String,
}

#[derive(Deserialize)]
struct StoredRule {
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
    pub(super) async fn perform(self, desk: &Desk) -> Result<String> {
        let releases = Releases { desk, context_path: &self.context_path };
        let parse = |name: &str| desk.name(name).map_err(Error::msg);
        match self.action {
            GrayAction::Start { name, source, rule } => {
                start(desk, &parse(&name)?, &source, rule).await.map_err(Error::msg)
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
                Ok(desk.told(&result, content.to_owned()))
            }
            GrayAction::Promote { name, tag, is_dry_run } => {
                releases.promote(&parse(&name)?, tag.as_deref(), is_dry_run).await
            }
            GrayAction::Stop { name, tag } => {
                let name = parse(&name)?;
                let release = releases.existing(&name, tag.as_deref()).await?;
                stop(desk, &name, &release.rule).await?;
                let stopped = ReleaseRow::new(&name, &release);
                let sentence = format!("stopped gray release {} of {name}\n", stopped.release);
                Ok(desk.told(&json!(stopped), sentence))
            }
        }
    }
}

async fn start(desk: &Desk, name: &Name, source: &Saved, rule: GrayRule) -> Result<String, String> {
    let content = saved::read_content(&source.file, source.encoding.as_deref())?;
    check_content(name, &content)?;
    let live = desk.live(name).await?;
    let content = saved::with_line_ends(&content, live.content());
    let content_type = live.text("type").unwrap_or_else(|| type_of(&name.name));
    warn_if_invalid(desk, name, content_type, &content).await?;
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
        GrayRule::Ips(_) => headers.push(("betaips", clients.as_str())),
        GrayRule::Tag(tag) => form.push_str(&format!("&tag={}", encoded(tag))),
    }
    let body = form.into();
    let request =
        OutgoingRequest { method: Method::POST, path: CONFIG, form: FORM, body, headers: &headers };
    good(&desk.server.send(&request).await?)?;
    namespace_check::note(&name.namespace);
    if live.content().is_none() {
        complain(&format!(
            "warning: {name} has no regular version, so other clients will not find it"
        ));
    }
    let release = Release { rule, content: Some(content), encrypted_data_key: None };
    let started = ReleaseRow::new(name, &release);
    let sentence = format!("started gray release {} of {name} for {clients}\n", started.release);
    Ok(desk.told(&json!(started), sentence))
}

async fn stop(desk: &Desk, name: &Name, rule: &GrayRule) -> Result<()> {
    let (query, release) = (name.v3_query("dataId"), rule.release_name());
    let path = match rule {
        GrayRule::Ips(_) => format!("{CONFIG}/beta?{query}"),
        GrayRule::Tag(_) => format!("{CONFIG}?{query}&tag={}", encoded(&release)),
    };
    let response = desk.server.delete(&path).await.and_then(|response| good(&response));
    // The beta route reports a failed write with status 200.
    ensure!(
        response.map_err(Error::msg)?["data"] == true,
        "the server did not confirm that gray release {release} of {name} stopped: check with \
         `quorate config gray list`"
    );
    Ok(())
}

fn readable_content<'a>(name: &Name, release: &'a Release) -> Result<&'a str> {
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
    desk: &'a Desk,
    context_path: &'a str,
}

impl Releases<'_> {
    async fn beta(&self, name: &Name) -> Result<Option<Release>> {
        let path = format!("{CONFIG}/beta?{}", name.v3_query("dataId"));
        let Some(beta) = self.desk.fetch::<BetaResponse>(&path).await?.data else {
            return Ok(None);
        };
        let rule: StoredRule = serde_json::from_str(&beta.gray_rule)
            .with_context(|| format!("cannot read the rule of the beta release of {name}"))?;
        Ok(Some(Release {
            rule: GrayRule::Ips(rule.expr.split(',').map(str::to_owned).collect()),
            content: Some(beta.content),
            encrypted_data_key: Some(beta.encrypted_data_key.unwrap_or_default()),
        }))
    }

    /// Reads a tag release as a client with that tag would. The beta release takes precedence in such
    /// a read, so content that equals the content of `beta` is reported as unknown.
    async fn tagged(
        &self,
        name: &Name,
        tag: &str,
        beta: Option<&Release>,
    ) -> Result<Option<Release>> {
        let [namespace, group, data_id, encoded_tag] =
            [&name.namespace, &name.group, &name.name, tag].map(encoded);
        let path = format!(
            "{}/v1/cs/configs?tenant={namespace}&group={group}&dataId={data_id}&tag={encoded_tag}",
            self.context_path
        );
        let response = self.desk.server.get(&path).await.map_err(Error::msg)?;
        let content = match response.status {
            200 => String::from_utf8_lossy(&response.body).into_owned(),
            // Nacos's text for a missing configuration.
            404 if response.body.starts_with(b"config data not exist") => return Ok(None),
            404 => bail!(
                "cannot read the tag releases of {name}: route not found. Check --context-path"
            ),
            _ => bail!(good(&response).err().unwrap_or_default()),
        };
        let content =
            Some(content).filter(|it| beta.is_none_or(|beta| beta.content.as_ref() != Some(it)));
        Ok(Some(Release { rule: GrayRule::Tag(tag.to_owned()), content, encrypted_data_key: None }))
    }

    /// Returns the tags whose latest history entry is not a removal.
    async fn tags(&self, name: &Name) -> Result<BTreeSet<String>> {
        let mut tags = BTreeSet::new();
        for entry in past::all_entries(self.desk, name).await.map_err(Error::msg)?.iter().rev() {
            let tag = entry.gray_name.as_deref().and_then(|it| it.strip_prefix(TAG_PREFIX));
            match (tag, entry.operation) {
                (Some(tag), Operation::Remove) => tags.remove(tag),
                (Some(tag), Operation::Create | Operation::Update) => tags.insert(tag.to_owned()),
                (None, _) => continue,
            };
        }
        Ok(tags)
    }

    async fn find(&self, name: &Name, tag: Option<&str>) -> Result<Option<Release>> {
        let beta = self.beta(name).await?;
        let Some(tag) = tag else { return Ok(beta) };
        let release = self.tagged(name, tag, beta.as_ref()).await?;
        // A read that returned the beta release does not show that the tag release exists.
        let is_uncertain = release.as_ref().is_some_and(|it| it.content.is_none());
        if is_uncertain && !self.tags(name).await?.contains(tag) { Ok(None) } else { Ok(release) }
    }

    async fn existing(&self, name: &Name, tag: Option<&str>) -> Result<Release> {
        self.find(name, tag).await?.with_context(|| {
            namespace_check::note(&name.namespace);
            match tag {
                Some(tag) => name.not_found(&format!("gray release for tag {tag:?} of")),
                None => name.not_found("beta release of") + ". For a tag release, pass --tag",
            }
        })
    }

    async fn all(&self, name: &Name) -> Result<Vec<Release>> {
        let (beta, mut tagged) = (self.beta(name).await?, Vec::new());
        for tag in self.tags(name).await? {
            tagged.extend(self.tagged(name, &tag, beta.as_ref()).await?);
        }
        Ok(beta.into_iter().chain(tagged).collect())
    }

    async fn list(&self, name: Option<Name>, group: Option<&str>, limit: usize) -> Result<String> {
        let query = match &name {
            Some(name) => name.query("dataId"),
            None => format!("{}group={}", self.desk.bounds(), encoded(group.unwrap_or_default())),
        };
        let path = format!("/quorate/v1/configs?{query}&");
        let (configs, _) =
            self.desk.rows(&path, "configs", usize::MAX).await.map_err(Error::msg)?;
        let configs: Vec<ConfigRow> =
            serde_json::from_value(configs.into()).context("cannot read the configuration list")?;
        let flagged = configs.iter().filter(|it| it.has_gray);
        let flagged: BTreeSet<_> =
            flagged.map(|it| Name::new(&it.namespace, &it.group, &it.data_id)).collect();
        let mut rows = Vec::new();
        for name in flagged.iter().chain(name.iter().filter(|name| !flagged.contains(name))) {
            let releases = self.all(name).await?;
            if releases.is_empty() && flagged.contains(name) {
                complain(&format!(
                    "warning: {name} has a tag release that is no longer in the history"
                ));
            }
            rows.extend(releases.iter().map(|release| ReleaseRow::new(name, release)));
            if rows.len() > limit {
                break;
            }
        }
        let note = more(rows.len() > limit);
        rows.truncate(limit);
        if self.desk.is_json && !note.is_empty() {
            complain(note.trim_end());
        }
        let mut lines = vec![row(["NAME", "RELEASE", "CLIENTS"])];
        lines.extend(rows.iter().map(|it| {
            let name = Name::new(&it.namespace, &it.group, &it.data_id);
            row([name.to_string(), it.release.clone(), it.rule.clients()])
        }));
        Ok(self.desk.told(&json!(rows), table(&lines) + note))
    }

    /// Publishes before it stops the release, so that the release's clients never see the old content.
    async fn promote(&self, name: &Name, tag: Option<&str>, is_dry_run: bool) -> Result<String> {
        let desk = self.desk;
        let release = self.existing(name, tag).await?;
        let (content, release_name) =
            (readable_content(name, &release)?, release.rule.release_name());
        let live = desk.live(name).await.map_err(Error::msg)?;
        let is_encrypted = name.name.starts_with("cipher-")
            || live.text("encryptedDataKey").is_some_and(|key| !key.is_empty());
        ensure!(
            !is_encrypted || release.encrypted_data_key.is_some(),
            "cannot promote a tag release of the encrypted configuration {name}: publish the content \
             with the client that encrypts it, then stop the release"
        );
        if is_dry_run {
            let before = (&*name.to_string(), live.content().unwrap_or_default());
            let diff = difference(before, (&release_name, content));
            let sentence =
                format!("{diff}dry run: gray release {release_name} would be promoted\n");
            return Ok(desk.told(&json!({"difference": diff}), sentence));
        }
        let about =
            About { encrypted_data_key: release.encrypted_data_key.clone(), ..About::default() };
        let result = if is_same(content, &about, &live) {
            json!({"revision": null, "changes": 0})
        } else {
            desk.change(&[publish(name, content, &about, &live)], false)
                .await
                .map_err(Error::msg)?
        };
        let stopped = async {
            let now = self.find(name, tag).await?;
            ensure!(now.is_none_or(|now| now == release), "it changed during the promotion");
            stop(desk, name, &release.rule).await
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
        Ok(desk.told(&result, format!("promoted gray release {release_name} of {name}{at}\n")))
    }
}
