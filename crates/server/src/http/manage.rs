//! Config administration over HTTP: the v1 console routes, v2, v3 admin and v3 console. Each
//! operation has one handler. The API versions differ in parameter names and response envelopes.

mod capacity;
mod config;
mod connected;
mod copy;
mod grays;
mod histories;
mod listening;
mod namespaces;
mod other;
mod routes;
mod rows;
mod transfer;

use std::borrow::Cow;

use bytes::Bytes;
use hyper::StatusCode;
use hyper::body::Body;
use hyper::http::request::Parts;
use quorate_core::command::Writer;
use quorate_core::key::{GroupKey, NamespaceId};

pub(crate) use self::routes::{ConfigOperation, ConfigRoute};
use super::body::{self, Whole};
use super::client::{Client, ONLY_HERE};
use super::denial::with_reason;
use super::envelope::{Code, Dialect, Trouble};
use super::options::{self, InvalidOption, NO_DRY_RUN, is_dry_run};
use super::response::{Response, malformed, stamp};
use super::subject::AuditSubject;
use super::{caller, check};
use crate::access::{Allowed, Doing};
use crate::app::App;
use crate::failure::Failure;
use crate::operations::config::await_freshness;
use crate::parameters;
use crate::text::flag;
use crate::text::pairs::Pairs;

/// A config administration request with its buffered body.
pub(crate) struct ManageRequest {
    app: App,
    dialect: Dialect,
    operation: ConfigOperation,
    writes: bool,
    client: Client,
    head: Parts,
    whole: Whole,
}

/// Handles a config administration request.
pub(crate) async fn answer<B>(
    app: App,
    client: Client,
    asked: ConfigRoute,
    head: Parts,
    body: B,
) -> Response
where
    B: Body<Data = Bytes> + Unpin,
{
    if let Some(refused) = refusal(&client, asked, &head) {
        return refused;
    }
    let path = head.uri.path();
    let read = if asked.operation == ConfigOperation::Import {
        body::read_import(&app, body, path).await
    } else {
        body::read(&app, body, path).await
    };
    match read {
        Ok(whole) => answer_whole(app, client, asked, head, whole).await,
        Err(refused) => *refused,
    }
}

/// Returns a denial, before the body is read, if an operator-only route is called by a non-local,
/// unauthorized client.
fn refusal(client: &Client, asked: ConfigRoute, head: &Parts) -> Option<Response> {
    // With DNS rebinding, a page can make a local browser send any `GET`, so check the `Host` too.
    let is_asked_here = !head.method.is_safe() || caller::names_this_machine(&head.headers);
    let is_here = || caller::is_local(&head.headers, client.peer) && is_asked_here;
    let is_allowed = !asked.is_for_operators() || client.caller.is_proven() || is_here();
    (!is_allowed).then(|| {
        let text = ONLY_HERE;
        let denied = Trouble::Known(StatusCode::FORBIDDEN, Code::DENIED, text.to_owned());
        with_reason(denied.write(asked.dialect), text)
    })
}

/// Handles a request whose body has already been read to select the route.
pub(crate) async fn answer_form(
    app: App,
    client: Client,
    asked: ConfigRoute,
    head: Parts,
    whole: Whole,
) -> Response {
    match refusal(&client, asked, &head) {
        Some(refused) => refused,
        None => answer_whole(app, client, asked, head, whole).await,
    }
}

async fn answer_whole(
    app: App,
    client: Client,
    asked: ConfigRoute,
    head: Parts,
    whole: Whole,
) -> Response {
    let ConfigRoute { dialect, operation, writes } = asked;
    let subject = AuditSubject::of(&client, &head, &whole.bytes);
    let request =
        ManageRequest { app: app.clone(), dialect, operation, writes, client, head, whole };
    let mut response = match request.run().await {
        Ok(response) => response,
        Err(trouble) => trouble.write(dialect),
    };
    AuditSubject::tell(subject, &mut response);
    stamp(response.headers_mut(), app.node.store().revision());
    response
}

impl ManageRequest {
    async fn run(self) -> Result<Response, Trouble> {
        // Publish supports dry runs. Import checks the option itself when it reads its file.
        let can_be_dry =
            matches!(self.operation, ConfigOperation::Publish | ConfigOperation::Import);
        if self.writes && !can_be_dry && self.is_dry_run()? {
            return Err(Trouble::invalid(NO_DRY_RUN));
        }
        if !self.writes {
            self.fresh().await?;
        }
        match self.operation {
            ConfigOperation::Detail => config::detail(&self).await,
            ConfigOperation::Get => config::get(&self).await,
            ConfigOperation::Publish => config::publish(self).await,
            ConfigOperation::Remove => config::remove(self).await,
            ConfigOperation::RemoveMany => config::remove_many(self).await,
            ConfigOperation::Catalog => config::catalog(&self),
            ConfigOperation::Describe => config::describe_anew(self).await,
            ConfigOperation::Search => config::search(self).await,
            ConfigOperation::Clone => copy::clone(self).await,
            ConfigOperation::Beta => grays::beta(&self).await,
            ConfigOperation::StopBeta => grays::stop_beta(self).await,
            ConfigOperation::HistoryList => histories::read(self, histories::list).await,
            ConfigOperation::HistoryRecord => histories::read(self, histories::record).await,
            ConfigOperation::HistoryDetail => histories::read(self, histories::detail).await,
            ConfigOperation::HistoryPrevious => histories::read(self, histories::previous).await,
            ConfigOperation::HistoryConfigs => histories::configs(self).await,
            ConfigOperation::NamespaceList => namespaces::list(&self).await,
            ConfigOperation::NamespaceGet => namespaces::get(&self).await,
            ConfigOperation::NamespaceExists => namespaces::exists(&self),
            ConfigOperation::NamespaceCreate => namespaces::create(self).await,
            ConfigOperation::NamespaceEdit => namespaces::edit(self).await,
            ConfigOperation::NamespaceRemove => namespaces::remove(self).await,
            ConfigOperation::Capacity => capacity::get(&self).await,
            ConfigOperation::SetCapacity => capacity::set(self).await,
            ConfigOperation::LocalCache => Ok(other::local_cache(&self)),
            ConfigOperation::SetLog | ConfigOperation::SetCoreLog => other::set_log(&self),
            ConfigOperation::Ids => Ok(other::ids(&self)),
            ConfigOperation::Derby => other::derby(&self),
            ConfigOperation::Health => Ok(other::health()),
            ConfigOperation::ListenersOfKey => listening::of_key(self).await,
            ConfigOperation::ListenersOfIp => listening::of_ip(self).await,
            ConfigOperation::ClientMetrics | ConfigOperation::ClientMetricsHere => {
                connected::metrics(self).await
            }
            ConfigOperation::Loader => connected::current(&self).await,
            ConfigOperation::LoaderCluster => connected::cluster(&self).await,
            ConfigOperation::Reload => connected::reload(self).await,
            ConfigOperation::ReloadClient => connected::reload_client(self).await,
            ConfigOperation::ReloadSmart => connected::reload_smart(self).await,
            ConfigOperation::Import => transfer::import(self).await,
            ConfigOperation::Export | ConfigOperation::ExportV2 => transfer::export(self).await,
        }
    }

    /// Waits until this node has applied all earlier writes. Otherwise a bulk change could miss a
    /// config that was just written on another node.
    async fn settled(&self) -> Result<(), Trouble> {
        let barrier = self.app.node.read_barrier(self.app.deadline()).await;
        barrier.map_err(|error| Failure::Read(error).into())
    }

    /// Waits until this node's state meets the request's consistency options.
    async fn fresh(&self) -> Result<(), Trouble> {
        let freshness = {
            let pairs = self.pairs()?;
            options::freshness(&pairs).map_err(|why| match why {
                InvalidOption::Malformed(why) => Trouble::from(malformed(why)),
                InvalidOption::Value(text) => Trouble::invalid(text),
            })?
        };
        Ok(await_freshness(&self.app.node, freshness, self.app.deadline()).await?)
    }

    /// Returns whether the request asks for a dry run.
    fn is_dry_run(&self) -> Result<bool, Trouble> {
        Ok(is_dry_run(&self.pairs()?).map_err(malformed)?)
    }

    fn pairs(&self) -> Result<Pairs<'_>, Trouble> {
        let query = self.head.uri.query().unwrap_or_default();
        let form = body::form(&self.head.headers, &self.whole.bytes);
        Ok(Pairs::parse(query, form).map_err(malformed)?)
    }

    /// Returns the parameters after running the parameter check.
    fn checked(&self) -> Result<Pairs<'_>, Trouble> {
        let pairs = self.pairs()?;
        match self.dialect {
            Dialect::V1 => check::parameters(&pairs),
            Dialect::V2 => check::parameters_untyped(&pairs),
            Dialect::Admin | Dialect::Console => check::parameters_explained(&pairs),
        }?;
        Ok(pairs)
    }

    /// Returns a parameter, or `None` if it is missing or blank.
    fn filled(&self, pairs: &Pairs<'_>, name: &str) -> Result<Option<String>, Trouble> {
        let value = pairs.first(name).map_err(malformed)?;
        Ok(value.filter(|value| !value.trim().is_empty()).map(|value| value.into_owned()))
    }

    /// Parses a boolean parameter like Spring does in Nacos.
    fn flag(&self, pairs: &Pairs<'_>, name: &str, default: bool) -> Result<bool, Trouble> {
        let Some(text) = self.filled(pairs, name)? else { return Ok(default) };
        let wrong = || Trouble::invalid(format!("Invalid boolean value [{text}]"));
        flag::parse(text.trim()).ok_or_else(wrong)
    }

    /// Returns a required parameter.
    fn required(&self, pairs: &Pairs<'_>, name: &'static str) -> Result<String, Trouble> {
        if self.dialect == Dialect::V1 {
            let value = pairs.first(name).map_err(malformed)?;
            let missing = || super::response::missing(name, self.head.uri.path());
            return Ok(value.map(|value| value.into_owned()).ok_or_else(missing)?);
        }
        if self.dialect == Dialect::V2
            && matches!(self.operation, ConfigOperation::Get | ConfigOperation::Remove)
        {
            // Nacos does not bind these routes to a form object, so a blank value counts as
            // present.
            let value = pairs.first(name).map_err(malformed)?;
            let text = format!(
                "Required request parameter '{name}' for method parameter type String is not present"
            );
            return value.map(Cow::into_owned).ok_or_else(|| Trouble::missing(text));
        }
        let missing = || {
            let text = format!("Required parameter '{name}' type String is not present");
            Trouble::missing(text)
        };
        self.filled(pairs, name)?.ok_or_else(missing)
    }

    /// Fails if the parameter is missing. A blank value is accepted.
    fn sent(&self, pairs: &Pairs<'_>, name: &'static str) -> Result<(), Trouble> {
        match pairs.first(name).map_err(malformed)? {
            Some(_) => Ok(()),
            None => self.required(pairs, name).map(drop),
        }
    }

    /// Returns the key of the requested config.
    fn key(&self, pairs: &Pairs<'_>) -> Result<GroupKey, Trouble> {
        let (data_id, group) = if self.dialect.is_v3() {
            let group = self.required(pairs, "groupName")?;
            (self.required(pairs, "dataId")?, group)
        } else {
            let data_id = self.required(pairs, "dataId")?;
            (data_id, self.required(pairs, "group")?)
        };
        let mut namespace = pairs.first(self.dialect.namespace()).map_err(malformed)?;
        if self.operation == ConfigOperation::Get {
            // This route also accepts the v1 parameter name.
            namespace = namespace.or(pairs.first("tenant").map_err(malformed)?);
        }
        let namespace = namespace.unwrap_or_default();
        if self.dialect == Dialect::V1 {
            return Ok(check::key(&namespace, &data_id, &group)?);
        }
        parameters::key(&namespace, &data_id, &group)
            .map_err(|why| Trouble::invalid(why.replace("tenant", "namespaceId")))
    }

    /// Returns the key of the requested config, authorized for action `A`.
    fn allowed<A: Doing>(&self, pairs: &Pairs<'_>) -> Result<Allowed<A, GroupKey>, Trouble> {
        Ok(self.client.caller.may(self.key(pairs)?)?)
    }

    /// Returns the requested namespace. Blank means `public`.
    fn namespace(&self, pairs: &Pairs<'_>, name: &str) -> Result<NamespaceId, Trouble> {
        let text = pairs.first(name).map_err(malformed)?.unwrap_or_default();
        NamespaceId::parse_or_public(&text).map_err(|_| Trouble::invalid(format!("invalid {name}")))
    }

    /// Returns the requested page number and page size.
    fn page(
        &self,
        pairs: &Pairs<'_>,
        default_size: usize,
        largest: usize,
    ) -> Result<(usize, usize), Trouble> {
        let number = |name, default: usize| {
            let Some(text) = self.filled(pairs, name)? else { return Ok(default) };
            match text.trim().parse::<i64>() {
                Ok(number) if number > 0 => Ok(usize::try_from(number).unwrap_or(usize::MAX)),
                Ok(number) => Err(Trouble::invalid(format!(
                    "Required parameter '{name}' should be positive integer, current is {number}"
                ))),
                Err(_) => Err(Trouble::invalid(format!("For input string: \"{text}\""))),
            }
        };
        Ok((number("pageNo", 1)?, number("pageSize", default_size)?.min(largest)))
    }

    /// Returns the author to record with a change.
    fn writer(&self, pairs: &Pairs<'_>) -> Result<Writer, Trouble> {
        let mut user = None;
        for name in ["src_user", "srcUser"] {
            user = user.or(self.filled(pairs, name)?);
        }
        let username = self.filled(pairs, "username")?;
        let user = user.or(username.filter(|_| self.client.is_username_author()));
        let ip = caller::author_address(&self.client, &self.head.headers);
        Ok(Writer { user: self.client.caller.writes_as(user), ip })
    }
}
