//! Quorate's JSON routes for the console and scripts: search, lists and events. They are described
//! in `docs/openapi.json`.

mod clients;
mod configs;
mod draft;
pub(crate) mod events;
mod history;
mod person;
mod search;
mod services;

use std::borrow::Cow;

use bytes::Bytes;
use hyper::StatusCode;
use hyper::body::Body;
use hyper::http::request::Parts;
use quorate_core::key::{GroupKey, NamespaceId, PUBLIC_NAMESPACE};
use quorate_core::naming::ServiceKey;
use serde_json::{Value, json};

use super::body;
use super::caller;
use super::client::Client;
use super::options::{InvalidOption, freshness};
use super::response::{PLAIN_JSON, Refused, Response, hold, json as answer_json, stamp};
use super::subject::AuditSubject;
use crate::app::{App, NoWalk};
use crate::budget::{COUNTED_BYTES, Share};
use crate::failure::Failure;
use crate::operations::config::await_freshness;
use crate::operations::waited::IsWaited;
use crate::parameters;
use crate::text::pairs::{Form, Malformed, Pairs};

/// The routes of this module.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ViewRoute {
    /// `GET /quorate/v1/configs`
    Configs,
    /// `GET /quorate/v1/configs/clients`
    Clients,
    /// `POST /quorate/v1/configs/check`
    Draft,
    /// `GET /quorate/v1/counts`
    Counts,
    /// `GET /quorate/v1/history`
    History,
    /// `GET /quorate/v1/me`
    Me,
    /// `GET /quorate/v1/search`
    Search,
    /// `GET /quorate/v1/services`
    Services,
    /// `GET /quorate/v1/services/instances`
    Instances,
    /// `POST /quorate/v1/services/instances`
    ChangeInstances,
    /// `GET /quorate/v1/services/subscribers`
    Subscribers,
}

/// Handles a request to one of these routes.
pub(crate) async fn answer<B>(
    app: App,
    client: Client,
    asked: ViewRoute,
    head: Parts,
    body: B,
) -> Response
where
    B: Body<Data = Bytes> + Unpin,
{
    let whole = match body::read(&app, body, head.uri.path()).await {
        Ok(whole) => whole,
        Err(refused) => return *refused,
    };
    let subject = AuditSubject::of_body(&client, &whole.bytes);
    let done = async {
        let parameters = ViewParameters::read(&head)?;
        parameters.await_freshness(&app).await?;
        match asked {
            ViewRoute::Draft => draft::answer(whole).await,
            ViewRoute::Counts => person::counts(&app, client.caller).await,
            ViewRoute::Me => person::answer(&app, &client, &head, &parameters),
            ViewRoute::Services => services::answer(&app, client.caller, &parameters).await,
            ViewRoute::Instances => services::instances(&app, &client.caller, &parameters),
            ViewRoute::ChangeInstances => {
                services::change(&app, &client.caller, &whole.bytes).await
            }
            ViewRoute::Subscribers => {
                services::subscribers(&app, &client.caller, &parameters).await
            }
            ViewRoute::Configs => configs::answer(&app, client.caller, &parameters).await,
            ViewRoute::Clients => clients::answer(&app, &client.caller, &parameters).await,
            ViewRoute::History => history::answer(&app, client.caller, &parameters).await,
            ViewRoute::Search => search::answer(&app, client.caller, &parameters).await,
        }
    };
    let answered = done.await.and_then(|body| counted(&app, asked, &body));
    let mut response = answered.unwrap_or_else(|refused| *refused);
    AuditSubject::tell(subject, &mut response);
    stamp(response.headers_mut(), app.node.store().revision());
    response
}

/// Builds the response and charges a large one to the memory budget. The result of a change is
/// always sent.
fn counted(app: &App, asked: ViewRoute, body: &Value) -> Result<Response, Refused> {
    let response = answer_json(StatusCode::OK, &PLAIN_JSON, body);
    let bytes = usize::try_from(response.body().size_hint().lower()).unwrap_or(usize::MAX);
    if bytes <= COUNTED_BYTES || asked == ViewRoute::ChangeInstances {
        return Ok(response);
    }
    let mut share = Share::default();
    if !app.answers.take(&mut share, bytes) {
        return Err(failed(&Failure::AnswersInFlight));
    }
    Ok(hold(response, share))
}

fn refused(status: StatusCode, text: &str) -> Refused {
    Box::new(answer_json(status, &PLAIN_JSON, &json!({"error": text})))
}

fn bad(text: &str) -> Refused {
    refused(StatusCode::BAD_REQUEST, text)
}

fn failed(failure: &Failure) -> Refused {
    let text = failure.text().unwrap_or_else(|| failure.to_string());
    refused(failure.status(), &text)
}

/// Runs a long scan on a blocking thread.
async fn walk<T: Send + 'static>(
    app: &App,
    look: impl FnOnce(&App, &IsWaited) -> T + Send + 'static,
) -> Result<T, Refused> {
    app.walk(&app.searches, look).await.map_err(|why| {
        let status = match why {
            NoWalk::Crowded => StatusCode::SERVICE_UNAVAILABLE,
            NoWalk::Broken => StatusCode::INTERNAL_SERVER_ERROR,
        };
        refused(status, &why.to_string())
    })
}

/// The query parameters of a request.
struct ViewParameters<'a>(Pairs<'a>);

/// Separates the parts of a cursor. No part of a key can contain this character.
const SEPARATOR: char = '~';

impl<'a> ViewParameters<'a> {
    fn read(head: &'a Parts) -> Result<Self, Refused> {
        let pairs = Pairs::parse(head.uri.query().unwrap_or_default(), Form::None);
        pairs.map(Self).map_err(malformed)
    }

    async fn await_freshness(&self, app: &App) -> Result<(), Refused> {
        let wanted = freshness(&self.0).map_err(|why| match why {
            InvalidOption::Malformed(why) => malformed(why),
            InvalidOption::Value(text) => bad(&text),
        })?;
        let fresh = await_freshness(&app.node, wanted, app.deadline()).await;
        fresh.map_err(|failure| failed(&failure))
    }

    /// Returns a parameter, or `None` if it is missing or blank.
    fn text(&self, name: &str) -> Result<Option<Cow<'a, str>>, Refused> {
        let text = self.0.first(name).map_err(malformed)?;
        Ok(text.filter(|text| !text.trim().is_empty()))
    }

    /// Parses an integer from 1 to `most`.
    fn number(&self, name: &str, default: usize, most: usize) -> Result<usize, Refused> {
        let Some(text) = self.text(name)? else { return Ok(default) };
        let number = text.trim().parse().ok().filter(|number| (1..=most).contains(number));
        number.ok_or_else(|| bad(&format!("{name} must be between 1 and {most}")))
    }

    /// Parses `skip`, which defaults to 0.
    fn skip(&self) -> Result<usize, Refused> {
        let Some(text) = self.text("skip")? else { return Ok(0) };
        text.trim().parse().map_err(|_| bad("skip must be a non-negative integer"))
    }

    /// Returns the start offset of a page: the `after` cursor if present, otherwise `skip`.
    fn position(&self) -> Result<usize, Refused> {
        match self.text("after")? {
            Some(text) => text.parse().map_err(|_| no_place()),
            None => self.skip(),
        }
    }

    /// Parses one of the given values. The first is the default.
    fn choice<T: Copy, const N: usize>(
        &self,
        name: &str,
        words: [(&str, T); N],
    ) -> Result<T, Refused> {
        let text = self.text(name)?;
        let is_meant = |(word, _): &&(&str, T)| text.as_deref().is_none_or(|text| text == *word);
        let allowed = || words.map(|(word, _)| word).join(", ");
        let found = words.iter().find(is_meant).map(|(_, meaning)| *meaning);
        found.ok_or_else(|| bad(&format!("{name} must be one of: {}", allowed())))
    }

    /// Parses a comma-separated list.
    fn list(&self, name: &str) -> Result<Vec<String>, Refused> {
        let text = self.0.list(name).map_err(malformed)?.unwrap_or_default();
        let parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());
        Ok(parts.map(str::to_owned).collect())
    }

    /// Returns the requested namespace, or `None` for all namespaces. Blank means `public`.
    fn namespace(&self) -> Result<Option<NamespaceId>, Refused> {
        let text = self.0.first("namespace").map_err(malformed)?;
        let parsed = text.map(|text| NamespaceId::parse_or_public(&text)).transpose();
        parsed.map_err(|why| bad(&format!("invalid namespace: {why}")))
    }

    /// Returns the key of the requested config.
    fn key(&self) -> Result<GroupKey, Refused> {
        let [namespace, group, data_id] =
            ["namespace", "group", "dataId"].map(|name| self.text(name));
        let (namespace, group) = (namespace?.unwrap_or_default(), group?.unwrap_or_default());
        parameters::named(&namespace, &data_id?.unwrap_or_default(), &group)
            .map_err(|why| bad(&why))
    }

    /// Returns the key of the requested service, if the request names one.
    fn service(&self) -> Result<Option<ServiceKey>, Refused> {
        let Some(name) = self.text("service")? else { return Ok(None) };
        let (namespace, group) = (self.text("namespace")?, self.text("group")?);
        service(&namespace.unwrap_or_default(), &group.unwrap_or_default(), &name).map(Some)
    }

    /// Parses the `after` cursor, which is the key at which the previous page ended.
    fn after(&self) -> Result<Option<GroupKey>, Refused> {
        let text = self.text("after")?;
        text.map(|text| key_at(&text).ok_or_else(no_place)).transpose()
    }
}

/// Validates and builds a service key. A blank namespace means `public`.
fn service(namespace: &str, group: &str, name: &str) -> Result<ServiceKey, Refused> {
    let named = parameters::naming::names(namespace, group, name);
    named.map_err(|why| bad(&parameters::explained(why)))?;
    let namespace = if namespace.trim().is_empty() { PUBLIC_NAMESPACE } else { namespace };
    ServiceKey::new(namespace, group, name).map_err(|why| bad(&why.to_string()))
}

fn malformed(why: Malformed) -> Refused {
    bad(match why {
        Malformed::Encoding => "a parameter is not valid percent-encoded UTF-8",
        Malformed::Multipart => "malformed multipart form",
        Malformed::Count => "too many parameters",
    })
}

fn no_place() -> Refused {
    bad("invalid after parameter: use the value of next from a previous response")
}

/// Encodes a key as a cursor for `next`.
fn place_of(key: &GroupKey) -> String {
    [key.namespace(), key.group(), key.data_id()].join(&SEPARATOR.to_string())
}

fn key_at(place: &str) -> Option<GroupKey> {
    GroupKey::from_record(&place.replace(SEPARATOR, "\u{2}")).ok()
}

/// Returns a JSON object with the key's fields followed by `more`.
fn row(key: &GroupKey, more: Value) -> Value {
    let mut row =
        json!({"namespace": key.namespace(), "group": key.group(), "dataId": key.data_id()});
    if let (Some(row), Value::Object(more)) = (row.as_object_mut(), more) {
        row.extend(more);
    }
    row
}
