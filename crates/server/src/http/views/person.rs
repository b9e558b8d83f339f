//! The caller's identity and permissions, and counts of the resources that the caller can read.

use hyper::http::request::Parts;
use serde_json::{Map, Value, json};

use super::super::response::Refused;
use super::{Client, ViewParameters, caller, walk};
use crate::access::{Action, Area, Caller, Resource, Stance};
use crate::app::App;
use crate::operations::counts::{self, Counts, OfNamespace};
use crate::operations::namespace;

/// Returns the permitted actions as permission letters.
fn letters(may: impl Fn(Action) -> bool) -> String {
    let all = [Action::Read, Action::Write, Action::Administer];
    all.into_iter().filter(|action| may(*action)).map(Action::letter).collect()
}

pub(super) fn answer(
    app: &App,
    client: &Client,
    head: &Parts,
    parameters: &ViewParameters<'_>,
) -> Result<Value, Refused> {
    let Client { peer, caller: who, .. } = client;
    let mode = match app.access.stance() {
        Stance::Open => "off",
        Stance::Starting => "starting",
        Stance::Observing => "observe",
        Stance::Enforcing => "enforce",
    };
    // Unless access control is enforced, anyone can read the cluster state, and only local callers
    // can change it.
    let is_here =
        caller::is_local(&head.headers, *peer) && caller::names_this_machine(&head.headers);
    let is_for_all = |area, action| {
        action == Action::Read && matches!(area, Area::Members | Area::Metrics | Area::State)
    };
    let may_in = |area, action| {
        who.may_in(area, action) && (who.is_judged() || is_here || is_for_all(area, action))
    };
    let areas: Map<String, Value> = Area::ALL
        .into_iter()
        .map(|area| (area.name().to_owned(), letters(|action| may_in(area, action)).into()))
        .collect();
    let of_namespace = |(id, _): (String, String)| {
        let letters = letters(|action| who.may_some_in(&id, action));
        (id, Value::from(letters))
    };
    let namespaces: Map<String, Value> =
        namespace::names(&app.node, who).into_iter().map(of_namespace).collect();
    Ok(json!({
        "user": who.user().unwrap_or_default(),
        "isAdmin": who.is_admin() || !who.is_judged() && is_here,
        "mode": mode,
        "areas": areas,
        "namespaces": namespaces,
        "key": of_key(who, parameters)?,
    }))
}

fn may(who: &Caller, key: &impl Resource) -> String {
    letters(|action| who.can(key, action))
}

/// Returns the permitted actions on the config or service in the request, if it names one.
fn of_key(who: &Caller, parameters: &ViewParameters<'_>) -> Result<Option<String>, Refused> {
    if let Some(key) = parameters.service()? {
        return Ok(Some(may(who, &key)));
    }
    let is_asked = parameters.text("dataId")?.is_some();
    is_asked.then(|| parameters.key().map(|key| may(who, &key))).transpose()
}

pub(super) async fn counts(app: &App, who: Caller) -> Result<Value, Refused> {
    let may_read = who.may_in(Area::Members, Action::Read);
    let status = app.node.status();
    let reachable = status.members.iter().filter(|it| it.is_reachable).count();
    let counts = walk(app, move |app, is_waited| counts::count(&app.node, &who, is_waited)).await?;
    let Counts { namespaces, configs, services, instances, healthy_instances } = counts;
    let row = |OfNamespace { id, name, configs, services }: &OfNamespace| json!({"id": id, "name": name, "configs": configs, "services": services});
    Ok(json!({
        "configs": configs,
        "services": services,
        "instances": instances,
        "healthyInstances": healthy_instances,
        "nodes": may_read.then_some(status.members.len()),
        "reachableNodes": may_read.then_some(reachable),
        "namespaces": namespaces.iter().map(row).collect::<Vec<_>>(),
    }))
}
