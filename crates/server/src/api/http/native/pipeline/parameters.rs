//! Parses the query parameters and pagination cursors of native routes.

use std::borrow::Cow;

use quorate_core::key::{GroupKey, NamespaceId, PUBLIC_NAMESPACE};
use quorate_core::naming::ServiceKey;

use super::reply::{NativeResult, bad_request, failed};
use crate::api::http::nacos::config::publish_options::{InvalidOption, freshness};
use crate::api::http::response::EarlyResponse;
use crate::api::params;
use crate::api::state::App;
use crate::codec::form::{Form, FormError, FormParams};
use crate::document::key_name::KeyName;
use crate::domain::config::await_consistency;
use crate::domain::config::masking::DefaultMasking;
use crate::domain::operation::config_kind::ConfigKind;

/// The query parameters of a request.
pub(crate) struct QueryParameters<'a>(pub(crate) FormParams<'a>);

/// Separates the namespace, group and data ID in a pagination cursor. None of them can contain this
/// character.
pub(crate) const SEPARATOR: char = '~';

/// Default and maximum number of rows per response.
pub(crate) const ROW_LIMITS: (usize, usize) = (100, 1000);

impl<'a> QueryParameters<'a> {
    pub(super) fn parse(query: &'a str) -> NativeResult<Self> {
        let params = FormParams::parse(query, Form::None);
        params.map(Self).map_err(malformed)
    }

    pub(super) async fn await_freshness(&self, app: &App) -> NativeResult<()> {
        let consistency = freshness(&self.0).map_err(|reason| match reason {
            InvalidOption::Malformed(reason) => malformed(reason),
            InvalidOption::Value(text) => bad_request(&text),
        })?;
        let fresh = await_consistency(&app.node, consistency, app.deadline()).await;
        fresh.map_err(|failure| failed(&failure))
    }

    /// Returns a parameter, or `None` if it is missing or blank.
    pub(crate) fn text(&self, name: &str) -> NativeResult<Option<Cow<'a, str>>> {
        let text = self.0.first(name).map_err(malformed)?;
        Ok(text.filter(|text| !text.trim().is_empty()))
    }

    /// Returns the `name` parameter as a lowercase [`crate::codec::name_filter`].
    pub(crate) fn name_filter(&self) -> NativeResult<String> {
        Ok(self.text("name")?.unwrap_or_default().trim().to_lowercase())
    }

    /// Parses an integer from 1 to `max`.
    pub(crate) fn number(&self, name: &str, default: usize, max: usize) -> NativeResult<usize> {
        let Some(text) = self.text(name)? else { return Ok(default) };
        let number = text.trim().parse().ok().filter(|number| (1..=max).contains(number));
        number.ok_or_else(|| bad_request(&format!("{name} must be between 1 and {max}")))
    }

    /// Parses the `skip` parameter, the number of rows to skip. It defaults to 0.
    pub(crate) fn skip(&self) -> NativeResult<usize> {
        let Some(text) = self.text("skip")? else { return Ok(0) };
        text.trim().parse().map_err(|_| bad_request("skip must be a non-negative integer"))
    }

    /// Returns the start offset of a page: the `after` cursor if present, otherwise `skip`.
    pub(crate) fn position(&self) -> NativeResult<usize> {
        match self.text("after")? {
            Some(text) => text.parse().map_err(|_| invalid_cursor()),
            None => self.skip(),
        }
    }

    /// Parses the parameter `name`, which must be one of `choices`. The first choice is the
    /// default.
    pub(crate) fn choice<T: Copy, const N: usize>(
        &self,
        name: &str,
        choices: [(&str, T); N],
    ) -> NativeResult<T> {
        let text = self.text(name)?;
        let is_selected = |(word, _): &&(&str, T)| text.as_deref().is_none_or(|text| text == *word);
        let allowed = || choices.map(|(word, _)| word).join(", ");
        let found = choices.iter().find(is_selected).map(|(_, meaning)| *meaning);
        found.ok_or_else(|| bad_request(&format!("{name} must be one of: {}", allowed())))
    }

    /// Returns whether the request has `reveal=true`.
    pub(crate) fn is_reveal(&self) -> NativeResult<bool> {
        self.choice("reveal", [("false", false), ("true", true)])
    }

    /// Parses the `mask` parameter.
    pub(crate) fn default_masking(&self) -> NativeResult<DefaultMasking> {
        self.choice("mask", [("off", DefaultMasking::Off), ("built-in", DefaultMasking::BuiltIn)])
    }

    /// Parses a comma-separated list.
    pub(crate) fn list(&self, name: &str) -> NativeResult<Vec<String>> {
        let text = self.0.list(name).map_err(malformed)?.unwrap_or_default();
        let parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());
        Ok(parts.map(str::to_owned).collect())
    }

    /// Parses the `kind` parameter, a comma-separated list.
    pub(crate) fn kinds(&self) -> NativeResult<Vec<ConfigKind>> {
        let kinds: Option<_> = self.list("kind")?.iter().map(|it| ConfigKind::parse(it)).collect();
        let allowed = || ConfigKind::ALL.map(ConfigKind::as_str).join(", ");
        kinds.ok_or_else(|| bad_request(&format!("kind must be a list of: {}", allowed())))
    }

    pub(crate) fn sent_namespace(&self) -> NativeResult<Option<Cow<'a, str>>> {
        Ok(self.0.namespace("namespace").map_err(malformed)?.filter(|it| !it.trim().is_empty()))
    }

    /// Returns the requested namespace, or `None` for all namespaces. Blank means `public`.
    pub(crate) fn namespace(&self) -> NativeResult<Option<NamespaceId>> {
        let text = self.0.namespace("namespace").map_err(malformed)?;
        let parsed = text.map(|text| NamespaceId::parse_or_public(&text)).transpose();
        parsed.map_err(|reason| bad_request(&format!("invalid namespace: {reason}")))
    }

    /// Returns the key of the requested config.
    pub(crate) fn key(&self) -> NativeResult<GroupKey> {
        let namespace = self.sent_namespace()?.unwrap_or_default();
        let group = self.text("group")?.unwrap_or_default();
        let data_id = self.text("dataId")?.unwrap_or_default();
        params::checked_key(&namespace, &data_id, &group)
            .map_err(|reason| bad_request(&reason.to_string()))
    }

    /// Parses the `configs` parameter, a comma-separated list of `GROUP/DATA-ID`.
    pub(crate) fn configs_in(
        &self,
        namespace: Option<&NamespaceId>,
    ) -> NativeResult<Vec<GroupKey>> {
        let parse = |name: &String| {
            let (group, data_id) = name.split_once('/')?;
            GroupKey::parse(namespace?.as_str(), group, data_id).ok()
        };
        let keys: Option<_> = self.list("configs")?.iter().map(parse).collect();
        keys.ok_or_else(|| {
            bad_request("configs requires a namespace, and a list of valid GROUP/DATA-ID")
        })
    }

    /// Returns the key of the requested service, if the request names one.
    pub(crate) fn service(&self) -> NativeResult<Option<ServiceKey>> {
        let Some(name) = self.text("service")? else { return Ok(None) };
        let namespace = self.sent_namespace()?.unwrap_or_default();
        let group = self.text("group")?.unwrap_or_default();
        service_key(&namespace, &group, &name).map(Some)
    }

    /// Parses the `after` cursor, which is the key at which the previous page ended.
    pub(crate) fn after(&self) -> NativeResult<Option<GroupKey>> {
        let text = self.text("after")?;
        text.map(|text| decode_cursor(&text).ok_or_else(invalid_cursor)).transpose()
    }
}

/// Validates and builds a service key. A blank namespace means `public`.
pub(crate) fn service_key(namespace: &str, group: &str, name: &str) -> NativeResult<ServiceKey> {
    let named = params::naming::names(namespace, group, name);
    named.map_err(|reason| bad_request(&reason.explained().to_string()))?;
    let namespace = if namespace.trim().is_empty() { PUBLIC_NAMESPACE } else { namespace };
    ServiceKey::new(namespace, group, name).map_err(|reason| bad_request(&reason.to_string()))
}

/// Parses the name of a key in a config's content.
pub(crate) fn key_name(text: &str) -> NativeResult<KeyName> {
    const MAX_BYTES: usize = 1024;
    let name = Some(text).filter(|it| it.len() <= MAX_BYTES).and_then(KeyName::parse);
    name.ok_or_else(|| {
        bad_request(&format!("key must be a path of 1 to {MAX_BYTES} bytes, such as db.url"))
    })
}

pub(crate) fn malformed(reason: FormError) -> EarlyResponse {
    bad_request(&reason.to_string())
}

pub(crate) fn invalid_cursor() -> EarlyResponse {
    bad_request("invalid after parameter: use the value of next from a previous response")
}

/// Encodes a config key as the pagination cursor that a response returns in `next`.
pub(crate) fn encode_cursor(key: &GroupKey) -> String {
    [key.namespace(), key.group(), key.data_id()].join(&SEPARATOR.to_string())
}

pub(crate) fn decode_cursor(cursor: &str) -> Option<GroupKey> {
    GroupKey::from_record(&cursor.replace(SEPARATOR, "\u{2}")).ok()
}
