//! Configs and gray releases in the Nacos API.

use std::collections::BTreeMap;
use std::fmt;

use hyper::Method;
use quorate::api::native_types::config::{ConfigList, ConfigSummary};
use quorate::codec::form::encoded;
use quorate::domain::config::masking::CIPHER_PREFIX;
use quorate_core::content::Md5;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::session::{Body, error_message};
use super::{NacosApiError, NacosClient, form_body, is_not_found};
use crate::client::change_request::{
    CHANGES_PATH, ChangeBatch, ConfigChange, DryRunOutcome, publish,
};
use crate::client::config_metadata::FileMetadata;
use crate::client::current_config::CurrentConfig;
use crate::client::lenient_serde::{from_object, or_default};
use crate::client::resource_name::{DEFAULT_NAMESPACE, ResourceName};
use crate::client::response::ErrorDetails;
use crate::client::{FORM, OutgoingRequest};
use crate::terminal::output::plain_text;

/// Page size of config lists, whose rows include the content in API v1.
pub(super) const PAGE_ROWS: usize = 200;

/// Selects the clients that receive a gray release.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum GrayRule {
    /// Comma-separated client IP addresses.
    Beta(String),
    Tag(String),
    /// A valid label expression without whitespace. Nacos calls this rule `tagv2`.
    Labels(String),
}

impl fmt::Display for GrayRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Beta(_) => f.write_str("beta"),
            Self::Tag(tag) => write!(f, "tag {tag}"),
            Self::Labels(labels) => write!(f, "labels {labels}"),
        }
    }
}

/// A beta, tag or label release.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct GrayRelease {
    pub(crate) rule: GrayRule,
    pub(crate) content: String,
    /// The data key of encrypted content, or empty if the content is not encrypted. `None` if the
    /// content may be encrypted but the API does not return the ciphertext together with its key.
    pub(crate) data_key: Option<String>,
}

impl GrayRelease {
    /// Returns true if `copy` has the same rule, content and data key. A data key that the API
    /// hides (`None`) matches any key except the empty one.
    pub(crate) fn matches(&self, copy: &Self) -> bool {
        let is_key_equal = match (&self.data_key, &copy.data_key) {
            (Some(key), Some(other)) => key == other,
            (None, Some(other)) => !other.is_empty(),
            (_, None) => true,
        };
        self.rule == copy.rule && self.content == copy.content && is_key_equal
    }
}

/// Returns the `tenant` parameter of API v1, which is empty for the public namespace.
fn tenant(namespace: &str) -> &str {
    if namespace == DEFAULT_NAMESPACE { "" } else { namespace }
}

/// A row of a config list. API v1 sends `tenant`, `group` and `content` instead of `namespaceId`,
/// `groupName` and `md5`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct NacosConfigRow {
    #[serde(deserialize_with = "or_default")]
    namespace_id: Option<String>,
    #[serde(deserialize_with = "or_default")]
    tenant: Option<String>,
    #[serde(deserialize_with = "or_default")]
    group_name: Option<String>,
    #[serde(deserialize_with = "or_default")]
    group: Option<String>,
    #[serde(deserialize_with = "or_default")]
    data_id: Option<String>,
    #[serde(deserialize_with = "or_default")]
    md5: Option<String>,
    #[serde(deserialize_with = "or_default")]
    content: Option<String>,
}

impl NacosConfigRow {
    pub(super) fn namespace(&self) -> Option<&str> {
        let id = self.namespace_id.as_deref().or(self.tenant.as_deref())?;
        Some(if id.is_empty() { DEFAULT_NAMESPACE } else { id })
    }
}

/// A beta release. Nacos 2.5 and later have `grayRule` instead of `betaIps`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct NacosBeta {
    #[serde(deserialize_with = "or_default")]
    content: Option<String>,
    #[serde(deserialize_with = "or_default")]
    md5: Option<String>,
    #[serde(deserialize_with = "or_default")]
    encrypted_data_key: Option<String>,
    #[serde(deserialize_with = "or_default")]
    beta_ips: Option<String>,
    /// A [`NacosGrayRule`], usually as a JSON string.
    gray_rule: Value,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct NacosGrayRule {
    #[serde(deserialize_with = "or_default")]
    expr: Option<String>,
}

/// The listeners of a config, by address.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct NacosListeners {
    #[serde(deserialize_with = "or_default")]
    listeners_status: Option<Map<String, Value>>,
    /// Nacos misspells this field name.
    #[serde(deserialize_with = "or_default")]
    lisenters_groupkey_status: Option<Map<String, Value>>,
}

fn md5_of(content: &str) -> String {
    Md5::compute(content.as_bytes()).to_string()
}

impl NacosClient {
    pub(super) fn config_query(&self, name: &ResourceName) -> String {
        form_body(&self.config_fields(name))
    }

    fn config_fields<'a>(
        &self,
        ResourceName { namespace, group, name }: &'a ResourceName,
    ) -> Vec<(&'static str, &'a str)> {
        if self.is_v3 {
            vec![("dataId", name), ("groupName", group), ("namespaceId", namespace)]
        } else {
            vec![("dataId", name), ("group", group), ("tenant", tenant(namespace))]
        }
    }

    fn config_path(&self) -> String {
        self.route("/v3/admin/cs/config", "/v1/cs/configs")
    }

    fn beta_path(&self, name: &ResourceName) -> String {
        let path = self.route("/v3/admin/cs/config/beta?", "/v1/cs/configs?beta=true&");
        format!("{path}{}", self.config_query(name))
    }

    /// Returns the MD5 of every config in a namespace.
    pub(crate) async fn configs(
        &self,
        namespace: &str,
    ) -> Result<BTreeMap<ResourceName, String>, NacosApiError> {
        let path = self.route(
            &format!(
                "/v3/admin/cs/config/list?search=blur&dataId=&groupName=&namespaceId={}&",
                encoded(namespace)
            ),
            &format!(
                "/v1/cs/configs?search=accurate&dataId=&group=&appName=&config_tags=&tenant={}&",
                encoded(tenant(namespace))
            ),
        );
        let rows = self.namespace_pages(&path, PAGE_ROWS).await?;
        // Nacos 3.x matches the namespace with SQL LIKE, so `app_dev` also returns rows of `app-dev`.
        let rows = rows.iter().map(from_object::<NacosConfigRow>);
        let rows = rows.filter(|row| row.namespace().is_none_or(|id| id == namespace));
        let read = |row: NacosConfigRow| {
            let Some((group, data_id)) = row.group_name.or(row.group).zip(row.data_id) else {
                return Err(self.malformed(&path, "a row has no group or data ID"));
            };
            // API v1 lists the content instead of its MD5.
            let md5 = row.md5.filter(|md5| !md5.is_empty());
            let md5 = md5.unwrap_or_else(|| md5_of(&row.content.unwrap_or_default()));
            Ok((ResourceName::new(namespace, &group, &data_id), md5))
        };
        rows.map(read).collect()
    }

    /// Returns a config with its metadata. It has no content if the config does not exist.
    pub(crate) async fn config(&self, name: &ResourceName) -> Result<CurrentConfig, NacosApiError> {
        let query = self.config_query(name);
        let path = self.route("/v3/admin/cs/config?", "/v1/cs/configs?show=all&") + &query;
        let response = self.get(&path, Body::Json).await?;
        // API v1 responds with an empty body if the config does not exist.
        if is_not_found(&response)
            || (response.status == 200 && response.body.is_empty() && !self.is_v3)
        {
            return Ok(CurrentConfig::default());
        }
        let payload = self.payload(&path, &response)?;
        let mut config: CurrentConfig = from_object(&payload);
        if !payload.is_null() && config.content.is_none() {
            return Err(self.malformed(&path, "the config has no content"));
        }
        if config.is_decrypted() && !self.is_v3 {
            // An encryption plugin decrypted the content. Get the stored ciphertext from the config
            // list instead.
            let path = format!("{}?search=accurate&{query}&", self.config_path());
            let rows = self.pages(&path, PAGE_ROWS).await?;
            let mut contents =
                rows.iter().filter_map(|row| from_object::<NacosConfigRow>(row).content);
            let ciphertext = contents.find(|content| config.reported_md5 == Some(md5_of(content)));
            config.content = ciphertext.or(config.content);
        }
        Ok(config)
    }

    /// Returns the beta release of a config.
    pub(crate) async fn beta(
        &self,
        name: &ResourceName,
    ) -> Result<Option<GrayRelease>, NacosApiError> {
        let path = self.beta_path(name);
        let beta = self.find(&path).await?;
        if beta.is_null() {
            return Ok(None);
        }
        let beta: NacosBeta = from_object(&beta);
        let rule: NacosGrayRule =
            serde_json::from_str(&plain_text(&beta.gray_rule)).unwrap_or_default();
        let Some((addresses, content)) = beta.beta_ips.or(rule.expr).zip(beta.content) else {
            return Err(self.malformed(&path, "the beta release has no content or addresses"));
        };
        let data_key = match beta.encrypted_data_key.as_deref() {
            // Nacos with embedded storage omits the data key, so report it as unknown for an
            // encrypted config.
            None if name.name.starts_with(CIPHER_PREFIX) => None,
            None | Some("") => Some(String::new()),
            // If the MD5 does not match, an encryption plugin decrypted the content, so report the
            // data key as unknown.
            Some(key) => beta.md5.is_none_or(|md5| md5 == md5_of(&content)).then(|| key.to_owned()),
        };
        let rule = GrayRule::Beta(addresses);
        Ok(Some(GrayRelease { rule, content, data_key }))
    }

    /// Returns the release of a config for one tag.
    pub(crate) async fn tag_release(
        &self,
        name: &ResourceName,
        tag: &str,
    ) -> Result<Option<GrayRelease>, NacosApiError> {
        let query = form_body(&[
            ("dataId", &name.name),
            ("group", &name.group),
            ("tenant", tenant(&name.namespace)),
            ("tag", tag),
        ]);
        let path = format!("{}/v1/cs/configs?{query}", self.context);
        let response = self.get(&path, Body::Content).await?;
        if is_not_found(&response) {
            return Ok(None);
        }
        if response.status != 200 {
            return Err(self.session.status_error(&path, &response));
        }
        let content = String::from_utf8(response.body.to_vec());
        let content = content.map_err(|_| self.malformed(&path, "the content is not UTF-8"))?;
        let data_key = (!name.name.starts_with(CIPHER_PREFIX)).then(String::new);
        Ok(Some(GrayRelease { rule: GrayRule::Tag(tag.to_owned()), content, data_key }))
    }

    /// Publishes a config in place of `replaced`. The write fails if the content has changed since, except
    /// that Nacos cannot make the creation of a config conditional.
    pub(crate) async fn publish(
        &self,
        name: &ResourceName,
        content: &str,
        metadata: &FileMetadata,
        replaced: &CurrentConfig,
    ) -> Result<(), NacosApiError> {
        if self.is_quorate() {
            return self.apply_one(publish(name, content, metadata, replaced).into()).await;
        }
        let md5 = replaced.md5();
        let headers: Vec<_> = md5.as_deref().map(|md5| ("casMd5", md5)).into_iter().collect();
        let form = self.publish_form(name, content, metadata);
        self.send_form(Method::POST, &self.config_path(), &form, &headers).await
    }

    fn publish_form<'a>(
        &self,
        name: &'a ResourceName,
        content: &'a str,
        metadata: &'a FileMetadata,
    ) -> Vec<(&'static str, &'a str)> {
        let mut form = self.config_fields(name);
        form.push(("content", content));
        for (key, value) in metadata.fields() {
            let key = if key == "configTags" && !self.is_v3 { "config_tags" } else { key };
            form.extend(value.map(|value| (key, value)));
        }
        form
    }

    /// Deletes a config. Quorate deletes it only if it still has `expected_md5`; Nacos has no such check.
    pub(crate) async fn delete_config(
        &self,
        name: &ResourceName,
        expected_md5: Option<&str>,
    ) -> Result<(), NacosApiError> {
        if self.is_quorate() {
            return self
                .apply_one(ConfigChange::remove(name, expected_md5.map(str::to_owned)))
                .await;
        }
        let path = format!("{}?{}", self.config_path(), self.config_query(name));
        self.send_form(Method::DELETE, &path, &[], &[]).await
    }

    /// Applies changes to Quorate atomically. Returns the index of the change that was rejected, if any,
    /// and the error.
    pub(crate) async fn apply(
        &self,
        changes: &[ConfigChange],
    ) -> Result<Option<(usize, NacosApiError)>, NacosApiError> {
        let request = OutgoingRequest {
            method: Method::POST,
            path: CHANGES_PATH,
            content_type: "application/json",
            body: json!(ChangeBatch { changes, ..ChangeBatch::default() }).to_string().into(),
            headers: &[],
        };
        let response = self.send(&request, Body::Json).await?;
        if response.status == 200 {
            return Ok(None);
        }
        let error = self.session.status_error(CHANGES_PATH, &response);
        let number = ErrorDetails::parse(&response.body).change;
        match number.and_then(|number| number.checked_sub(1)).filter(|at| *at < changes.len()) {
            Some(index) => Ok(Some((index, error))),
            None => Err(error),
        }
    }

    async fn apply_one(&self, change: ConfigChange) -> Result<(), NacosApiError> {
        self.apply(&[change]).await?.map_or(Ok(()), |(_, error)| Err(error))
    }

    /// Asks Quorate whether it would reject a config, and returns its reason.
    pub(crate) async fn rejection(
        &self,
        name: &ResourceName,
        content: &str,
        metadata: &FileMetadata,
    ) -> Result<Option<String>, NacosApiError> {
        let path = &format!("{}/v3/console/cs/config?dry-run=true", self.context);
        let body = form_body(&self.publish_form(name, content, metadata)).into();
        let request =
            OutgoingRequest { method: Method::POST, path, content_type: FORM, body, headers: &[] };
        let response = self.send(&request, Body::Json).await?;
        match response.status {
            // The dry run needs write permission. Ignore a denial, so that a read-only user can
            // still see the rest of the plan.
            403 => Ok(None),
            400 | 413 => Ok(Some(error_message(&response.body))),
            _ => Ok(from_object::<DryRunOutcome>(&self.payload(path, &response)?).rejection()),
        }
    }

    /// Returns Quorate's list of the configs in a namespace, with their metadata.
    pub(crate) async fn catalog(
        &self,
        namespace: &str,
    ) -> Result<BTreeMap<ResourceName, ConfigSummary>, NacosApiError> {
        let path =
            format!("/quorate/v1/configs?namespace={}&limit={PAGE_ROWS}", encoded(namespace));
        let mut rows = BTreeMap::new();
        let mut after = String::new();
        loop {
            let page = self.get_json(&format!("{path}{after}")).await?;
            let page: ConfigList = serde_json::from_value(page)
                .map_err(|error| self.malformed(&path, error.to_string()))?;
            for row in page.configs {
                rows.insert(ResourceName::new(namespace, &row.name.group, &row.name.data_id), row);
            }
            let Some(next) = page.next else { return Ok(rows) };
            after = format!("&after={}", encoded(&next));
        }
    }

    pub(crate) async fn publish_gray(
        &self,
        name: &ResourceName,
        GrayRelease { rule, content, data_key }: &GrayRelease,
    ) -> Result<(), NacosApiError> {
        let mut form = self.config_fields(name);
        form.push(("content", content));
        let data_key = data_key.as_deref().filter(|key| !key.is_empty());
        form.extend(data_key.map(|key| ("encryptedDataKey", key)));
        let mut headers = Vec::new();
        match rule {
            GrayRule::Beta(addresses) => headers.push(("betaIps", &**addresses)),
            GrayRule::Tag(tag) => form.push(("tag", tag)),
            GrayRule::Labels(labels) => {
                return self.publish_label_release(name, labels, content, data_key).await;
            }
        }
        self.send_form(Method::POST, &self.config_path(), &form, &headers).await
    }

    pub(crate) async fn stop_beta(&self, name: &ResourceName) -> Result<(), NacosApiError> {
        self.send_form(Method::DELETE, &self.beta_path(name), &[], &[]).await
    }

    /// Returns the addresses of the clients that listen to a config.
    pub(crate) async fn listeners(
        &self,
        name: &ResourceName,
    ) -> Result<Vec<String>, NacosApiError> {
        let query = self.config_query(name);
        let path = self.route(
            &format!("/v3/admin/cs/config/listener?{query}"),
            &format!("/v1/cs/configs/listener?{query}&sampleTime=1"),
        );
        let found: NacosListeners = from_object(&self.find(&path).await?);
        let listeners = found.listeners_status.or(found.lisenters_groupkey_status);
        Ok(listeners.into_iter().flatten().map(|(address, _)| address).collect())
    }
}
