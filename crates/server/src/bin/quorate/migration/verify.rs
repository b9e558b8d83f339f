//! `quorate migrate verify` and `finish`: compares the clusters and finds the clients that still use Nacos.

mod service;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result};
use futures_util::{StreamExt, TryStreamExt, stream};
use serde::Serialize;
use serde_json::json;

use self::service::{ServiceFindings, addresses, check_service};
use super::access_tables::AccessTables;
use super::baseline::{Baseline, state_name};
use super::inventory::{API_LIMITS, GrayReleases, MigrationScope, known_betas, namespace_ids};
use super::item::{comparable_type, tag_set};
use super::nacos_client::{
    GrayRule, Instance, NacosApiError, NacosClient, NacosConnections, NacosService,
};
use super::progress::progress_bar;
use super::report::{CopyReport, push_section};
use super::services::{read_services, read_source_services};
use super::source_and_target::PerSide;
use super::{CONCURRENCY, is_reserved, reserved_note, server_settings, switches};
use crate::client::ApiClient;
use crate::client::current_config::CurrentConfig;
use crate::client::resource_name::ResourceName;
use crate::terminal::exit_code::CommandOutput;
use crate::terminal::output::{row, table};

/// Maximum number of config or service names that the text output lists per client.
const MAX_NAMES_PER_CLIENT: usize = 5;
const UNDETECTED_CLIENTS: &str = "clients that use plain HTTP cannot be detected if they only read, \
    or wait for a configuration that does not exist; check the access log of each Nacos server";

/// The differences between the clusters, and their clients. The JSON field names are a stable interface, in
/// which "there" is Nacos and "here" is Quorate.
#[derive(Debug, Default, Serialize)]
pub(super) struct Verification {
    #[serde(rename = "there")]
    nacos_configs: usize,
    #[serde(rename = "equal")]
    equal_configs: usize,
    #[serde(rename = "onlyThere")]
    only_in_nacos: Vec<String>,
    #[serde(rename = "onlyHere")]
    only_in_quorate: Vec<String>,
    different: Vec<String>,
    /// Services whose instances or settings differ.
    services: Vec<String>,
    #[serde(rename = "serviceDifferences")]
    service_differences: BTreeMap<String, Vec<String>>,
    #[serde(rename = "equalServices")]
    equal_services: usize,
    #[serde(rename = "listenersThere")]
    nacos_listeners: BTreeSet<String>,
    #[serde(rename = "listenersHere")]
    quorate_listeners: BTreeSet<String>,
    #[serde(rename = "subscribersThere")]
    nacos_subscribers: BTreeSet<String>,
    #[serde(rename = "subscribersHere")]
    quorate_subscribers: BTreeSet<String>,
    /// Ephemeral instances that are not mirrored from the other cluster.
    #[serde(rename = "instancesThere")]
    nacos_instances: BTreeSet<String>,
    #[serde(rename = "instancesHere")]
    quorate_instances: BTreeSet<String>,
    #[serde(rename = "missingNamespaces")]
    missing_namespaces: Vec<String>,
    /// The configs that each Nacos client listens to.
    #[serde(rename = "nacosListeners")]
    configs_by_listener: BTreeMap<String, BTreeSet<String>>,
    /// The services that each Nacos client subscribes to.
    #[serde(rename = "nacosSubscribers")]
    services_by_subscriber: BTreeMap<String, BTreeSet<String>>,
    #[serde(rename = "nacosConnections")]
    connections: NacosConnections,
    /// Whether Nacos has a user or role that Quorate lacks.
    #[serde(skip)]
    lacks_accounts: bool,
    /// Whether Nacos may have data that was not compared, because a check failed or Nacos is newer
    /// than the versions that the migration knows.
    #[serde(skip)]
    is_incomplete: bool,
    warnings: Vec<String>,
}

/// The comparison of one config.
struct ConfigCheck<'a> {
    name: &'a ResourceName,
    listeners: PerSide<Vec<String>>,
    /// The differences other than in the content, such as the names of metadata fields.
    differences: Vec<String>,
    warning: Option<String>,
}

impl Verification {
    async fn run(
        servers: PerSide<&NacosClient>,
        admin: &ApiClient,
        selection: &MigrationScope,
        baseline: &Baseline,
    ) -> Result<Self> {
        let mut result = Self::default();
        let listed = servers.try_map(|server| server.namespaces()).await?;
        let missing = listed.nacos.keys().filter(|id| !listed.quorate.contains_key(*id));
        result.missing_namespaces = missing.filter(|id| selection.includes(id)).cloned().collect();
        let mut ids = BTreeSet::new();
        for (server, listed) in [(servers.nacos, &listed.nacos), (servers.quorate, &listed.quorate)]
        {
            let mut failures = Vec::new();
            ids.extend(namespace_ids(server, listed, selection, baseline, &mut failures).await);
            result.add_gaps(failures);
        }
        result.compare_configs(servers, &ids, known_betas(baseline, selection)).await?;
        result.compare_services(servers, &ids).await?;
        if selection.namespaces.is_empty() {
            result.compare_switches(servers).await;
            if let Err(error) = result.compare_accounts(servers.nacos, admin).await {
                result.add_gaps([format!("cannot compare users and roles: {error:#}")]);
            }
        } else {
            result.warnings.push(
                "users, roles and naming switches: not compared with --namespaces".to_owned(),
            );
        }
        match servers.nacos.server_state().await {
            Ok(state) => {
                let newer = state.get("version").and_then(|it| server_settings::newer_version(it));
                result.add_gaps(newer);
            }
            Err(error) => result.add_gaps([format!("cannot read the Nacos version: {error}")]),
        }
        result.connections = servers.nacos.connections().await;
        result.warnings.extend_from_slice(&result.connections.warnings);
        result.warnings.extend([UNDETECTED_CLIENTS, API_LIMITS].map(str::to_owned));
        Ok(result)
    }

    /// Adds warnings about data that could not be compared.
    fn add_gaps(&mut self, warnings: impl IntoIterator<Item = String>) {
        for warning in warnings {
            self.is_incomplete = true;
            self.warnings.push(warning);
        }
    }

    /// Builds the result for a database dump from a dry run of copying it. Gray releases that
    /// Quorate does not support count as missing.
    pub(super) fn from_plan(plan: CopyReport, unsupported_releases: Vec<String>) -> Self {
        let mut result = Self {
            warnings: plan.warnings,
            only_in_nacos: unsupported_releases,
            ..Self::default()
        };
        result.warnings.extend(plan.notes);
        for (kind, tally) in plan.kinds {
            if kind == "configurations" {
                result.nacos_configs = tally.found;
                result.equal_configs = tally.same;
            }
            let missing = tally.copied_names.into_iter().chain(tally.refused);
            if kind == "namespaces" {
                result.missing_namespaces.extend(missing);
            } else {
                result.only_in_nacos.extend(missing);
            }
            result.different.extend(tally.different);
        }
        result
    }

    async fn compare_configs(
        &mut self,
        servers: PerSide<&NacosClient>,
        ids: &BTreeSet<String>,
        betas: Vec<ResourceName>,
    ) -> Result<()> {
        let mut md5s: PerSide<BTreeMap<ResourceName, String>> = PerSide::default();
        for id in ids {
            md5s.nacos.extend(servers.nacos.configs(id).await?);
            md5s.quorate.extend(servers.quorate.configs(id).await?);
        }
        self.warnings.extend(md5s.nacos.keys().filter_map(reserved_note));
        let names = md5s.nacos.keys().chain(md5s.quorate.keys()).chain(&betas);
        let names: BTreeSet<_> = names.filter(|name| !is_reserved(name)).collect();
        let progress = progress_bar("comparing configurations", names.len());
        // Check every config, however long that takes. If a listener were missed, Nacos might be
        // shut down while that client still uses it.
        let checks = names.iter().map(|name| check_config(servers, name));
        let mut checks = stream::iter(checks).buffered(CONCURRENCY);
        let mut warnings = BTreeSet::new();
        while let Some(ConfigCheck { name, listeners, differences, warning }) =
            checks.try_next().await?
        {
            progress.inc(1);
            self.nacos_configs += usize::from(md5s.nacos.contains_key(name));
            match (md5s.nacos.get(name), md5s.quorate.get(name)) {
                (Some(nacos), Some(quorate)) if nacos == quorate => self.equal_configs += 1,
                (Some(_), Some(_)) => self.different.push(name.to_string()),
                (Some(_), None) => self.only_in_nacos.push(name.to_string()),
                (None, Some(_)) => self.only_in_quorate.push(name.to_string()),
                (None, None) => {}
            }
            self.different.extend(differences.iter().map(|part| format!("{name} ({part})")));
            for address in listeners.nacos {
                self.configs_by_listener.entry(address).or_default().insert(name.to_string());
            }
            self.quorate_listeners.extend(listeners.quorate);
            warnings.extend(warning);
        }
        self.nacos_listeners = self.configs_by_listener.keys().cloned().collect();
        self.add_gaps(warnings);
        Ok(())
    }

    async fn compare_services(
        &mut self,
        servers: PerSide<&NacosClient>,
        ids: &BTreeSet<String>,
    ) -> Result<()> {
        let by_name = |services: Vec<NacosService>| -> BTreeMap<_, _> {
            services.into_iter().map(|service| (service.name.clone(), service)).collect()
        };
        let nacos = by_name(read_source_services(servers.nacos, ids, &mut self.warnings).await?);
        let quorate = by_name(read_services(servers.quorate, ids).await?);
        self.services_by_subscriber = subscribers(servers.nacos, &nacos).await?;
        self.nacos_subscribers = self.services_by_subscriber.keys().cloned().collect();
        self.quorate_subscribers =
            subscribers(servers.quorate, &quorate).await?.into_keys().collect();
        let subscribed: BTreeSet<_> = self.services_by_subscriber.values().flatten().collect();
        for name in nacos.keys().chain(quorate.keys()).collect::<BTreeSet<_>>() {
            let service = PerSide { nacos: nacos.get(name), quorate: quorate.get(name) };
            let has_consumers = subscribed.contains(&name.to_string());
            let ServiceFindings { differences, warning } = check_service(service, has_consumers);
            self.warnings.extend(warning.map(|it| format!("service {name}: {it}")));
            if differences.is_empty() {
                self.equal_services += 1;
            } else {
                self.services.push(name.to_string());
                self.service_differences.insert(name.to_string(), differences);
            }
            let native = service.map(|service| addresses(*service, Instance::is_native));
            self.nacos_instances.extend(native.nacos.iter().map(|it| format!("{name} {it}")));
            self.quorate_instances.extend(native.quorate.iter().map(|it| format!("{name} {it}")));
        }
        Ok(())
    }

    async fn compare_switches(&mut self, servers: PerSide<&NacosClient>) {
        match servers.try_map(|server| server.switches()).await {
            Ok(PerSide { nacos, quorate }) => {
                let different =
                    switches::compare(&nacos, &quorate).into_iter().filter(|it| !it.is_same);
                self.different.extend(different.map(|it| format!("naming switch {}", it.name)));
                self.warnings.extend(switches::omissions(&nacos));
            }
            Err(error) => self.add_gaps([format!("cannot compare naming switches: {error}")]),
        }
    }

    /// Warns about missing and different users and roles, which the operator may have intended.
    async fn compare_accounts(&mut self, nacos: &NacosClient, admin: &ApiClient) -> Result<()> {
        let replace = false;
        let dry_run = true;
        let tables = AccessTables::from_nacos(nacos).await?;
        let plan = tables.import_access(admin, replace, dry_run).await?;
        self.lacks_accounts = !plan.taken.is_empty();
        self.warnings.extend(plan.taken.iter().map(|it| format!("missing in Quorate: {it}")));
        self.warnings.extend(plan.changed.iter().map(|it| format!("different in Quorate: {it}")));
        Ok(())
    }

    const fn is_equal(&self) -> bool {
        self.only_in_nacos.is_empty()
            && self.only_in_quorate.is_empty()
            && self.different.is_empty()
            && self.services.is_empty()
            && self.missing_namespaces.is_empty()
    }

    /// Returns a line for each client that still uses Nacos.
    fn nacos_clients(&self) -> Vec<String> {
        let describe = |verb: &str, (address, names): (&String, &BTreeSet<String>)| {
            let listed: Vec<_> =
                names.iter().take(MAX_NAMES_PER_CLIENT).map(String::as_str).collect();
            let rest = names.len() - listed.len();
            let more = if rest > 0 { format!(" and {rest} more") } else { String::new() };
            format!("{address} {verb} {}{more}", listed.join(", "))
        };
        let listeners = self.configs_by_listener.iter().map(|it| describe("listens to", it));
        let subscribers =
            self.services_by_subscriber.iter().map(|it| describe("subscribes to", it));
        let instances = self.nacos_instances.iter().map(|it| format!("{it} is registered"));
        listeners.chain(subscribers).chain(instances).chain(self.connections.lines()).collect()
    }

    fn to_text(&self, has_clients: bool) -> String {
        let Self { equal_configs, equal_services, .. } = self;
        let mut text =
            format!("{equal_configs} configurations and {equal_services} services are equal\n");
        push_section(&mut text, "NAMESPACES MISSING IN QUORATE", &self.missing_namespaces);
        push_section(&mut text, "ONLY IN NACOS", &self.only_in_nacos);
        push_section(&mut text, "ONLY IN QUORATE", &self.only_in_quorate);
        push_section(&mut text, "DIFFERENT", &self.different);
        let services = self.service_differences.iter();
        let services: Vec<_> =
            services.map(|(name, it)| format!("{name} ({})", it.join("; "))).collect();
        push_section(&mut text, "DIFFERENT SERVICES", &services);
        push_section(&mut text, "WARNINGS", &self.warnings);
        if has_clients {
            let counts = |title: &str, nacos: &BTreeSet<String>, quorate: &BTreeSet<String>| {
                row([title.to_owned(), nacos.len().to_string(), quorate.len().to_string()])
            };
            text.push('\n');
            text.push_str(&table(&[
                row(["", "NACOS", "QUORATE"]),
                counts("configuration listeners", &self.nacos_listeners, &self.quorate_listeners),
                counts("service subscribers", &self.nacos_subscribers, &self.quorate_subscribers),
                counts("ephemeral instances", &self.nacos_instances, &self.quorate_instances),
            ]));
            push_section(&mut text, "CLIENTS STILL ON NACOS", &self.nacos_clients());
        }
        text
    }

    /// Renders the result. `has_clients` is false for a comparison with a database dump.
    pub(super) fn output(&self, is_json: bool, has_clients: bool) -> CommandOutput {
        let text = if is_json { format!("{:#}\n", json!(self)) } else { self.to_text(has_clients) };
        CommandOutput { is_success: self.is_equal(), text }
    }
}

async fn check_config<'a>(
    servers: PerSide<&NacosClient>,
    name: &'a ResourceName,
) -> Result<ConfigCheck<'a>, NacosApiError> {
    let mut differences = Vec::new();
    let configs = match servers.try_map(|server| server.config(name)).await {
        // One cluster rejects the config's name as invalid. Report a warning instead of failing.
        Err(error) if error.is_invalid_request() => {
            let listeners = PerSide::default();
            let warning = Some(format!("{name}: {error}"));
            return Ok(ConfigCheck { name, listeners, differences, warning });
        }
        configs => configs?,
    };
    if configs.nacos.content().is_some() && configs.nacos.md5() == configs.quorate.md5() {
        differences.extend(missing_metadata(&configs).into_iter().map(str::to_owned));
    }
    let GrayReleases { beta, tags, warning } = GrayReleases::read(servers.nacos, name).await?;
    match (beta, servers.quorate.beta(name).await?) {
        (None, None) => {}
        (Some(nacos), Some(quorate)) if nacos.matches(&quorate) => {}
        (Some(nacos), Some(quorate))
            if nacos.content == quorate.content && nacos.rule == quorate.rule =>
        {
            differences.push("data key of the beta release".to_owned());
        }
        _ => differences.push("beta".to_owned()),
    }
    for release in tags {
        let GrayRule::Tag(tag) = &release.rule else { continue };
        if !servers.quorate.tag_release(name, tag).await?.is_some_and(|copy| release.matches(&copy))
        {
            differences.push(release.rule.to_string());
        }
    }
    let listeners = servers.try_map(|server| server.listeners(name)).await?;
    Ok(ConfigCheck { name, listeners, differences, warning })
}

/// Returns the metadata fields that are set in Nacos and have another value in Quorate.
fn missing_metadata(configs: &PerSide<CurrentConfig>) -> Vec<&'static str> {
    type Comparison = fn(&str, &str) -> bool;
    let PerSide { nacos, quorate } = configs.map(CurrentConfig::metadata);
    let fields: [(_, _, _, Comparison); 5] = [
        ("type", nacos.content_type, quorate.content_type, |a, b| {
            comparable_type(a) == comparable_type(b)
        }),
        ("description", nacos.description, quorate.description, |a, b| a == b),
        ("tags", nacos.tags, quorate.tags, |a, b| tag_set(a) == tag_set(b)),
        ("application", nacos.app, quorate.app, |a, b| a == b),
        ("data key", nacos.encrypted_data_key, quorate.encrypted_data_key, |a, b| a == b),
    ];
    let missing = fields.into_iter().filter_map(|(label, nacos, quorate, is_equal)| {
        let nacos = nacos.unwrap_or_default();
        let quorate = quorate.unwrap_or_default();
        (!nacos.trim().is_empty() && !is_equal(&nacos, &quorate)).then_some(label)
    });
    missing.collect()
}

/// Returns the services of each subscriber.
async fn subscribers(
    server: &NacosClient,
    services: &BTreeMap<ResourceName, NacosService>,
) -> Result<BTreeMap<String, BTreeSet<String>>> {
    let reads = services.keys().map(|name| server.subscribers(name));
    let lists: Vec<_> = stream::iter(reads).buffered(CONCURRENCY).try_collect().await?;
    let mut by_subscriber = BTreeMap::<_, BTreeSet<_>>::new();
    for (name, addresses) in services.keys().zip(lists) {
        for address in addresses {
            by_subscriber.entry(address).or_default().insert(name.to_string());
        }
    }
    Ok(by_subscriber)
}

pub(super) async fn verify(
    servers: PerSide<&NacosClient>,
    admin: &ApiClient,
    selection: &MigrationScope,
    baseline: &Baseline,
    is_json: bool,
) -> Result<CommandOutput> {
    Ok(Verification::run(servers, admin, selection, baseline).await?.output(is_json, true))
}

/// Deletes the migration state, which ends `follow`. Unless it is forced, it first checks that the clusters
/// are equal and that no client uses Nacos.
pub(super) async fn finish(
    servers: PerSide<&NacosClient>,
    admin: &ApiClient,
    selection: &MigrationScope,
    is_forced: bool,
    is_json: bool,
) -> Result<CommandOutput> {
    let mut warnings = Vec::new();
    let mut advice =
        "but not all clients were checked; keep Nacos running until you know that it is unused";
    if !is_forced {
        let baseline = Baseline::load(servers.quorate).await?;
        // `finish` deletes the whole baseline, so verify all of its namespaces, not just the
        // selected ones.
        let mut scope = selection.clone();
        if !scope.namespaces.is_empty() {
            let mut ids = baseline.header().unlisted_namespaces.clone();
            ids.extend(baseline.entries().map(|(key, _)| key.namespace().to_owned()));
            scope.namespaces.extend(ids);
        }
        let result = Verification::run(servers, admin, &scope, &baseline).await?;
        if !result.is_equal() || !result.nacos_clients().is_empty() {
            let text = if is_json {
                format!("{:#}\n", json!({"finished": false, "compared": result}))
            } else {
                result.to_text(true)
                    + "not finished: clients or differences remain; resolve them, or pass --force\n"
            };
            return Ok(CommandOutput { text, is_success: false });
        }
        if scope.namespaces.is_empty() && result.connections.warnings.is_empty() {
            advice = if result.lacks_accounts {
                "but users or roles are missing; import them before you stop Nacos"
            } else if result.is_incomplete {
                "but Nacos may hold data that was not copied; check the warnings before you stop it"
            } else {
                "and you can shut down Nacos"
            };
        }
        warnings = result.warnings;
    }
    let name = state_name();
    if servers.quorate.config(&name).await?.content().is_some() {
        servers
            .quorate
            .delete_config(&name, None)
            .await
            .context("cannot delete the migration state")?;
    }
    let text = if is_json {
        format!("{:#}\n", json!({"finished": true, "warnings": warnings}))
    } else {
        let mut text = String::new();
        push_section(&mut text, "WARNINGS", &warnings);
        format!("{text}finished: the sync has ended, {advice}\n")
    };
    Ok(text.into())
}
