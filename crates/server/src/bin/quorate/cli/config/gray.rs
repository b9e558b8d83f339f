//! `quorate config gray`: starts, lists, promotes and stops gray releases.
//!
//! A configuration has at most one gray release by IP address (the beta release), one per tag and
//! one per label expression. Beta and tag releases are changed through the Nacos routes.

pub(in crate::cli) mod args;
mod labels;
mod list;
mod promote;

use anyhow::{Context as _, Result, ensure};
use hyper::Method;
use quorate::api::native_types::config::{GrayWithContent, LabelReleaseRequest};
use quorate::api::native_types::reach::ReachRequest;
use quorate::codec::form::encoded;
use quorate_core::content::Md5;
use quorate_core::model::gray::{BETA, LABELS_PREFIX, TAG_PREFIX};
use quorate_core::model::label_expression::LabelExpression;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use self::args::GrayCommand;
use super::args::content::SourceArgs;
use crate::cli::applications::reach::text_draft;
use crate::cli::context::{CommandContext, seen_namespaces};
use crate::cli::safe_changes::submit::findings;
use crate::client::change_request::publish;
use crate::client::config_metadata::FileMetadata;
use crate::client::resource_name::{ResourceName, check_content};
use crate::client::response::{DataEnvelope, check_response, parse_response};
use crate::client::{FORM, OutgoingRequest};
use crate::terminal::exit_code::CommandOutput;
use crate::terminal::output::print_error;
use crate::terminal::text_file;

const CONFIG: &str = "/v3/console/cs/config";
const GRAY_LIST: &str = "/quorate/v1/gray";

/// Identifies one of a configuration's gray releases.
#[derive(Debug, Clone)]
pub(crate) enum ReleaseSelector {
    Beta,
    Tag(String),
    Labels(LabelExpression),
}

/// The clients that receive a gray release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum GrayTarget {
    Ips(Vec<String>),
    Tag(String),
    Labels(LabelExpression),
}

impl GrayTarget {
    fn release_name(&self) -> String {
        match self {
            Self::Ips(_) => BETA.to_owned(),
            Self::Tag(tag) => format!("{TAG_PREFIX}{tag}"),
            Self::Labels(labels) => format!("{LABELS_PREFIX}{labels}"),
        }
    }

    fn clients(&self) -> String {
        match self {
            Self::Ips(ips) => ips.join(","),
            Self::Tag(tag) => format!("tag {tag}"),
            Self::Labels(labels) => format!("labels {labels}"),
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
struct Release {
    rule: GrayTarget,
    content: String,
    /// The data key of encrypted content, or "".
    encrypted_data_key: String,
}

impl Release {
    fn new(rule: GrayTarget, found: GrayWithContent) -> Self {
        Self { rule, content: found.content, encrypted_data_key: found.encrypted_data_key }
    }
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
            md5: Some(Md5::compute(release.content.as_bytes()).to_string()),
        }
    }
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

impl GrayCommand {
    pub(super) async fn perform(self, ctx: &CommandContext) -> Result<CommandOutput> {
        let releases = Releases { ctx };
        let text = match self {
            Self::Start { config, source, ips, tag, labels, data_key, force, .. } => {
                let rule = match (tag, labels) {
                    (Some(tag), _) => GrayTarget::Tag(tag),
                    (None, Some(labels)) => GrayTarget::Labels(labels),
                    (None, None) => GrayTarget::Ips(ips),
                };
                start(ctx, &config.resolve(ctx)?, &source, rule, data_key, force).await?
            }
            Self::List { config, limit } => {
                releases.list(config.resolve(ctx)?, ctx.group(), limit.rows).await?
            }
            Self::Get(args) => {
                let name = args.config.resolve(ctx)?;
                let Release { rule, content, .. } =
                    releases.existing(&name, &args.selector()).await?;
                let result = json!({"release": rule.release_name(), "content": content});
                ctx.format_result(&result, content)
            }
            Self::Promote(args) => return releases.promote(&args).await,
            Self::Stop { release: args, .. } => {
                let name = args.config.resolve(ctx)?;
                let release = releases.existing(&name, &args.selector()).await?;
                stop(ctx, &name, &release.rule).await?;
                let stopped = ReleaseRow::new(&name, &release);
                let message = format!("stopped gray release {} of {name}\n", stopped.release);
                ctx.format_result(&json!(stopped), message)
            }
        };
        Ok(text.into())
    }
}

async fn start(
    ctx: &CommandContext,
    name: &ResourceName,
    source: &SourceArgs,
    rule: GrayTarget,
    data_key: Option<String>,
    force: bool,
) -> Result<String> {
    ensure!(
        ctx.emergency.is_none(),
        "a gray release cannot bypass the policy: use `quorate config publish --emergency`"
    );
    let content = source.read()?;
    check_content(name, &content)?;
    let live = ctx.fetch_current(name).await?;
    let content = text_file::match_line_endings(&content, live.content());
    let content_type = live.type_to_send(name);
    if data_key.is_none() {
        live.check_keeps_data_key(name, Some(&content))?;
    }
    let data_key = data_key.as_deref().or(live.encrypted_data_key.as_deref()).unwrap_or_default();
    let metadata =
        FileMetadata { encrypted_data_key: Some(data_key.to_owned()), ..FileMetadata::default() };
    findings::check(ctx, &[publish(name, &content, &metadata, &live).into()], force).await?;
    send_release(ctx, name, &rule, GrayDraft { content: &content, content_type, data_key }).await?;
    ctx.note_change(ReachRequest::Drafts(vec![text_draft(&name.into(), &content, "")]), false)
        .await;
    let clients = rule.clients();
    seen_namespaces::note(&name.namespace);
    if live.content().is_none() {
        print_error(&format!(
            "warning: {name} has no regular version, so other clients will not find it"
        ));
    }
    let release = Release { rule, content, encrypted_data_key: data_key.to_owned() };
    let started = ReleaseRow::new(name, &release);
    let message = format!("started gray release {} of {name} for {clients}\n", started.release);
    Ok(ctx.format_result(&json!(started), message))
}

/// The content of a gray release that is about to be published.
#[derive(Clone, Copy)]
struct GrayDraft<'a> {
    content: &'a str,
    content_type: &'a str,
    data_key: &'a str,
}

async fn send_release(
    ctx: &CommandContext,
    name: &ResourceName,
    rule: &GrayTarget,
    GrayDraft { content, content_type, data_key }: GrayDraft<'_>,
) -> Result<()> {
    let mut form = format!(
        "{}&type={}&encryptedDataKey={}&content={}",
        name.v3_query("dataId"),
        encoded(content_type),
        encoded(data_key),
        encoded(content)
    );
    form.push_str(&note_parameter(ctx));
    let clients = rule.clients();
    let mut headers = Vec::new();
    match rule {
        GrayTarget::Ips(_) => headers.push(("betaips", clients.as_str())),
        GrayTarget::Tag(tag) => form.push_str(&format!("&tag={}", encoded(tag))),
        GrayTarget::Labels(labels) => {
            let release = LabelReleaseRequest {
                labels: labels.to_string(),
                content: content.to_owned(),
                encrypted_data_key: data_key.to_owned(),
                note: ctx.note.clone(),
                user: None,
            };
            return labels::start(ctx, name, &release).await;
        }
    }
    let body = form.into();
    let request = OutgoingRequest {
        method: Method::POST,
        path: CONFIG,
        content_type: FORM,
        body,
        headers: &headers,
    };
    Ok(check_response(&ctx.server.send(&request).await?)?)
}

async fn stop(ctx: &CommandContext, name: &ResourceName, rule: &GrayTarget) -> Result<()> {
    let query = name.v3_query("dataId");
    let release = rule.release_name();
    // Only Quorate's own route has the emergency bypass.
    if let Some(reason) = &ctx.emergency {
        let [release, note, reason] =
            [release.as_str(), ctx.note.as_deref().unwrap_or_default(), reason].map(encoded);
        let path = format!(
            "{GRAY_LIST}/release?{}&name={release}&note={note}&emergency={reason}",
            name.query("dataId")
        );
        return Ok(check_response(&ctx.server.delete(&path).await?)?);
    }
    let query = query + &note_parameter(ctx);
    let path = match rule {
        GrayTarget::Ips(_) => format!("{CONFIG}/beta?{query}"),
        GrayTarget::Tag(_) => format!("{CONFIG}?{query}&tag={}", encoded(&release)),
        GrayTarget::Labels(labels) => return labels::stop(ctx, name, labels).await,
    };
    let response: DataEnvelope<Option<Value>> = parse_response(&ctx.server.delete(&path).await?)?;
    // Check the body too, because the beta route reports a failed write with status 200.
    ensure!(
        response.data == Some(Value::Bool(true)),
        "the server did not confirm that gray release {release} of {name} stopped: check with \
         `quorate config gray list`"
    );
    Ok(())
}

/// Returns `--note` as a parameter of a Nacos route.
fn note_parameter(ctx: &CommandContext) -> String {
    ctx.note.as_ref().map(|note| format!("&note={}", encoded(note))).unwrap_or_default()
}

/// Reads the gray releases of configurations.
struct Releases<'a> {
    ctx: &'a CommandContext,
}

impl Releases<'_> {
    async fn beta(&self, name: &ResourceName) -> Result<Option<Release>> {
        let path = format!("{CONFIG}/beta?{}", name.v3_query("dataId"));
        let Some(beta) =
            self.ctx.server.get_json::<DataEnvelope<Option<BetaRelease>>>(&path).await?.data
        else {
            return Ok(None);
        };
        let rule: RuleExpression = serde_json::from_str(&beta.gray_rule)
            .with_context(|| format!("cannot read the rule of the beta release of {name}"))?;
        Ok(Some(Release {
            rule: GrayTarget::Ips(rule.expr.split(',').map(str::to_owned).collect()),
            content: beta.content,
            encrypted_data_key: beta.encrypted_data_key.unwrap_or_default(),
        }))
    }

    async fn tagged(&self, name: &ResourceName, tag: &str) -> Result<Option<Release>> {
        let rule = GrayTarget::Tag(tag.to_owned());
        let query = name.query("dataId");
        let release = encoded(&rule.release_name());
        let response =
            self.ctx.server.get(&format!("{GRAY_LIST}/release?{query}&name={release}")).await?;
        if response.is_not_found() {
            return Ok(None);
        }
        Ok(Some(Release::new(rule, parse_response(&response)?)))
    }

    async fn find(
        &self,
        name: &ResourceName,
        selector: &ReleaseSelector,
    ) -> Result<Option<Release>> {
        match selector {
            ReleaseSelector::Beta => self.beta(name).await,
            ReleaseSelector::Tag(tag) => self.tagged(name, tag).await,
            ReleaseSelector::Labels(labels) => {
                let found = labels::find(self.ctx, name, labels).await?;
                Ok(found.map(|found| Release::new(GrayTarget::Labels(labels.clone()), found)))
            }
        }
    }

    async fn existing(&self, name: &ResourceName, selector: &ReleaseSelector) -> Result<Release> {
        self.find(name, selector).await?.with_context(|| {
            seen_namespaces::note(&name.namespace);
            match selector {
                ReleaseSelector::Labels(labels) => {
                    name.not_found(&format!("gray release for labels \"{labels}\" of"))
                }
                ReleaseSelector::Tag(tag) => {
                    name.not_found(&format!("gray release for tag {tag:?} of"))
                }
                ReleaseSelector::Beta => {
                    name.not_found("beta release of")
                        + ". For a tag release, pass --tag; for a label release, --labels"
                }
            }
        })
    }
}
