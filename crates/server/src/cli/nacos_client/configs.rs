//! Configs and gray releases in the Nacos API.
#![expect(
    clippy::indexing_slicing,
    reason = "indexing a JSON value returns null for a missing key"
)]

use std::collections::BTreeMap;
use std::fmt;

use hyper::Method;
use quorate_core::content::Md5;
use serde_json::{Value, json};

use super::session::{Body, error_message};
use super::{NacosApiError, NacosClient, form_body, is_not_found};
use crate::cli::client::{FORM, OutgoingRequest};
use crate::cli::config::metadata::FileMetadata;
use crate::cli::config::{CurrentConfig, publish};
use crate::cli::output::text;
use crate::cli::resource_name::{DEFAULT_NAMESPACE, ResourceName};
use crate::codec::form::encoded;

/// Page size of config lists, whose rows include the content in API v1.
pub(super) const PAGE_ROWS: usize = 200;
/// Nacos and its SDKs encrypt configs whose data ID has this prefix.
const CIPHER_PREFIX: &str = "cipher-";
const CHANGES_PATH: &str = "/quorate/v1/changes";

/// Selects the clients that receive a gray release.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::cli) enum GrayRule {
    /// Comma-separated client IP addresses.
    Beta(String),
    Tag(String),
}

impl fmt::Display for GrayRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Beta(_) => f.write_str("beta"),
            Self::Tag(tag) => write!(f, "tag {tag}"),
        }
    }
}

/// A beta or tag release.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::cli) struct GrayRelease {
    pub(in crate::cli) rule: GrayRule,
    pub(in crate::cli) content: String,
    /// Empty if the content is not encrypted. `None` if the content may be encrypted but the API does
    /// not return the ciphertext together with its key.
    pub(in crate::cli) data_key: Option<String>,
}

impl GrayRelease {
    /// Returns true if `copy` has the same rule, content and data key. Where a key is not visible, any
    /// key but the empty one matches.
    pub(in crate::cli) fn matches(&self, copy: &Self) -> bool {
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

/// Returns the namespace of a row in a config list.
pub(super) fn row_namespace(row: &Value) -> Option<&str> {
    let id = row["namespaceId"].as_str().or(row["tenant"].as_str())?;
    Some(if id.is_empty() { DEFAULT_NAMESPACE } else { id })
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
    pub(in crate::cli) async fn configs(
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
        let rows = rows.iter().filter(|row| row_namespace(row).is_none_or(|id| id == namespace));
        let read = |row: &Value| {
            let group = row["groupName"].as_str().or(row["group"].as_str());
            let Some((group, data_id)) = group.zip(row["dataId"].as_str()) else {
                return Err(self.malformed(&path, "a row has no group or data ID"));
            };
            // API v1 lists the content instead of its MD5.
            let md5 = row["md5"].as_str().filter(|md5| !md5.is_empty()).map(str::to_owned);
            let md5 = md5.unwrap_or_else(|| md5_of(row["content"].as_str().unwrap_or_default()));
            Ok((ResourceName::new(namespace, group, data_id), md5))
        };
        rows.map(read).collect()
    }

    /// Returns a config with its metadata. It has no content if the config does not exist.
    pub(in crate::cli) async fn config(
        &self,
        name: &ResourceName,
    ) -> Result<CurrentConfig, NacosApiError> {
        let query = self.config_query(name);
        let path = self.route("/v3/admin/cs/config?", "/v1/cs/configs?show=all&") + &query;
        let response = self.get(&path, Body::Json).await?;
        // API v1 responds with an empty body if the config does not exist.
        if is_not_found(&response)
            || (response.status == 200 && response.body.is_empty() && !self.is_v3)
        {
            return Ok(CurrentConfig::new(Value::Null));
        }
        let mut detail = self.payload(&path, &response)?;
        if !detail.is_null() && !detail["content"].is_string() {
            return Err(self.malformed(&path, "the config has no content"));
        }
        if detail["encryptedDataKey"].as_str().is_some_and(|key| !key.is_empty())
            && CurrentConfig::new(detail.clone()).is_decrypted()
            && !self.is_v3
        {
            // An encryption plugin decrypted the content. The list has the stored ciphertext.
            let path = format!("{}?search=accurate&{query}&", self.config_path());
            let rows = self.pages(&path, PAGE_ROWS).await?;
            let mut contents = rows.iter().filter_map(|row| row["content"].as_str());
            if let Some(ciphertext) = contents.find(|content| detail["md5"] == md5_of(content)) {
                detail["content"] = ciphertext.into();
            }
        }
        Ok(CurrentConfig::new(detail))
    }

    /// Returns the beta release of a config.
    pub(in crate::cli) async fn beta(
        &self,
        name: &ResourceName,
    ) -> Result<Option<GrayRelease>, NacosApiError> {
        let path = self.beta_path(name);
        let beta = self.find(&path).await?;
        if beta.is_null() {
            return Ok(None);
        }
        let rule: Value = serde_json::from_str(&text(&beta["grayRule"])).unwrap_or_default();
        let addresses = beta["betaIps"].as_str().or(rule["expr"].as_str());
        let Some((addresses, content)) = addresses.zip(beta["content"].as_str()) else {
            return Err(self.malformed(&path, "the beta release has no content or addresses"));
        };
        let data_key = match beta["encryptedDataKey"].as_str() {
            // Nacos with embedded storage omits the key.
            None if name.name.starts_with(CIPHER_PREFIX) => None,
            None | Some("") => Some(String::new()),
            // If the MD5 does not match, an encryption plugin decrypted the content.
            Some(key) => beta["md5"]
                .as_str()
                .is_none_or(|md5| md5 == md5_of(content))
                .then(|| key.to_owned()),
        };
        let rule = GrayRule::Beta(addresses.to_owned());
        Ok(Some(GrayRelease { rule, content: content.to_owned(), data_key }))
    }

    /// Returns the release of a config for one tag.
    pub(in crate::cli) async fn tag_release(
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
    pub(in crate::cli) async fn publish(
        &self,
        name: &ResourceName,
        content: &str,
        metadata: &FileMetadata,
        replaced: &CurrentConfig,
    ) -> Result<(), NacosApiError> {
        if self.is_quorate() {
            return self.apply_one(publish(name, content, metadata, replaced)).await;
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
        for (value, _, key) in metadata.fields() {
            let key = if key == "configTags" && !self.is_v3 { "config_tags" } else { key };
            form.extend(value.as_deref().map(|value| (key, value)));
        }
        form
    }

    /// Deletes a config. Quorate deletes it only if it still has `expected_md5`; Nacos has no such check.
    pub(in crate::cli) async fn delete_config(
        &self,
        name: &ResourceName,
        expected_md5: Option<&str>,
    ) -> Result<(), NacosApiError> {
        if self.is_quorate() {
            let remove = json!({"namespace": name.namespace, "group": name.group,
                "dataId": name.name, "expectedMd5": expected_md5});
            return self.apply_one(json!({"remove": remove})).await;
        }
        let path = format!("{}?{}", self.config_path(), self.config_query(name));
        self.send_form(Method::DELETE, &path, &[], &[]).await
    }

    /// Applies changes to Quorate atomically. Returns the index of the change that was rejected, if any,
    /// and the error.
    pub(in crate::cli) async fn apply(
        &self,
        changes: &[Value],
    ) -> Result<Option<(usize, NacosApiError)>, NacosApiError> {
        let request = OutgoingRequest {
            method: Method::POST,
            path: CHANGES_PATH,
            form: "application/json",
            body: json!({"changes": changes}).to_string().into(),
            headers: &[],
        };
        let response = self.send(&request, Body::Json).await?;
        if response.status == 200 {
            return Ok(None);
        }
        let error = self.session.status_error(CHANGES_PATH, &response);
        let page: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        let number = page["change"].as_u64().and_then(|number| usize::try_from(number).ok());
        match number.and_then(|number| number.checked_sub(1)).filter(|at| *at < changes.len()) {
            Some(index) => Ok(Some((index, error))),
            None => Err(error),
        }
    }

    async fn apply_one(&self, change: Value) -> Result<(), NacosApiError> {
        self.apply(&[change]).await?.map_or(Ok(()), |(_, error)| Err(error))
    }

    /// Asks Quorate whether it would reject a config, and returns its reason.
    pub(in crate::cli) async fn rejection(
        &self,
        name: &ResourceName,
        content: &str,
        metadata: &FileMetadata,
    ) -> Result<Option<String>, NacosApiError> {
        let path = &format!("{}/v3/console/cs/config?dry-run=true", self.context);
        let body = form_body(&self.publish_form(name, content, metadata)).into();
        let request =
            OutgoingRequest { method: Method::POST, path, form: FORM, body, headers: &[] };
        let response = self.send(&request, Body::Json).await?;
        match response.status {
            // A user with read access can still see the rest of the plan.
            403 => Ok(None),
            400 | 413 => Ok(Some(error_message(&response.body))),
            _ => {
                let dry_run = self.payload(path, &response)?;
                Ok((dry_run["outcome"] == "refuse").then(|| text(&dry_run["reason"])))
            }
        }
    }

    /// Returns Quorate's list of the configs in a namespace, with their metadata.
    pub(in crate::cli) async fn catalog(
        &self,
        namespace: &str,
    ) -> Result<BTreeMap<ResourceName, Value>, NacosApiError> {
        let path =
            format!("/quorate/v1/configs?namespace={}&limit={PAGE_ROWS}", encoded(namespace));
        let (mut rows, mut after) = (BTreeMap::new(), String::new());
        loop {
            let page = self.get_json(&format!("{path}{after}")).await?;
            for row in page["configs"].as_array().into_iter().flatten() {
                let [group, data_id] = ["group", "dataId"].map(|key| text(&row[key]));
                rows.insert(ResourceName::new(namespace, &group, &data_id), row.clone());
            }
            let Some(next) = page["next"].as_str() else { return Ok(rows) };
            after = format!("&after={}", encoded(next));
        }
    }

    pub(in crate::cli) async fn publish_gray(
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
        }
        self.send_form(Method::POST, &self.config_path(), &form, &headers).await
    }

    pub(in crate::cli) async fn stop_beta(&self, name: &ResourceName) -> Result<(), NacosApiError> {
        self.send_form(Method::DELETE, &self.beta_path(name), &[], &[]).await
    }

    /// Returns the addresses of the clients that listen to a config.
    pub(in crate::cli) async fn listeners(
        &self,
        name: &ResourceName,
    ) -> Result<Vec<String>, NacosApiError> {
        let query = self.config_query(name);
        let path = self.route(
            &format!("/v3/admin/cs/config/listener?{query}"),
            &format!("/v1/cs/configs/listener?{query}&sampleTime=1"),
        );
        let found = self.find(&path).await?;
        // The second key is misspelled in Nacos.
        let listeners = ["listenersStatus", "lisentersGroupkeyStatus"]
            .into_iter()
            .find_map(|key| found[key].as_object());
        Ok(listeners.into_iter().flat_map(|all| all.keys().cloned()).collect())
    }
}
