//! Translates the module paths of earlier releases in a log filter, so that an existing filter
//! still selects the same log lines.
//!
//! A filter directive such as `quorate::grpc=debug` applies to every log target that starts with
//! the directive's path. If several directives apply, the one with the longest path wins.

use tracing::level_filters::LevelFilter;

/// Pairs of a module's earlier path and its current path. The list has each module that logs and
/// has moved. It also has each module whose path starts with the path of a moved module.
#[rustfmt::skip]
const MODULES: &[(&str, &str)] = &[
    ("quorate::access::directory", "quorate::auth::ldap"),
    ("quorate::access::directory::search", "quorate::auth::ldap::search"),
    ("quorate::access::directory::settings", "quorate::auth::ldap::settings"),
    ("quorate::access::issuers", "quorate::auth::oidc"),
    ("quorate::access::issuers::browser", "quorate::auth::oidc::code_flow"),
    ("quorate::access::issuers::files", "quorate::auth::oidc::ca_and_secret_files"),
    ("quorate::access::issuers::groups", "quorate::auth::oidc::group_claim_diagnosis"),
    ("quorate::access::issuers::refresh", "quorate::auth::oidc::refresh"),
    ("quorate::access::passwords", "quorate::auth::passwords"),
    ("quorate::api::dns::hosts", "quorate_raft::resolver"),
    ("quorate::ask", "quorate::domain::peer_query"),
    ("quorate::data_dir::permissions", "quorate::daemon::prepare_data_dir::permissions"),
    ("quorate::dns", "quorate::api::dns"),
    ("quorate::founding", "quorate::daemon::auth_bootstrap"),
    ("quorate::grpc", "quorate::api::grpc"),
    ("quorate::grpc::fuzzy", "quorate::api::grpc::fuzzy_watch"),
    ("quorate::grpc::lock", "quorate::api::grpc::lock"),
    ("quorate::http::connection", "quorate::api::http::connection"),
    ("quorate::http::forwarded", "quorate::api::http::forwarded"),
    ("quorate::http::login::browser", "quorate::api::http::native::oidc_login"),
    ("quorate::http::manage::grays", "quorate::api::http::nacos::admin::gray"),
    ("quorate::http::naming::listing", "quorate::api::http::nacos::naming::queries"),
    ("quorate::naming::forget", "quorate::domain::naming::metadata_gc"),
    ("quorate::naming::probe", "quorate::domain::naming::health_check"),
    ("quorate::naming::udp", "quorate::domain::naming::udp_push"),
    ("quorate::operations::audit", "quorate::domain::access::audit"),
    ("quorate::operations::history", "quorate::domain::config::history"),
    ("quorate::operations::lock", "quorate::domain::lock"),
    ("quorate::operations::logins", "quorate::domain::access::oidc_refresh"),
    ("quorate::operations::naming::agreed", "quorate::domain::naming::records"),
    ("quorate::operations::naming::instances", "quorate::domain::naming::instances"),
    ("quorate::operations::upkeep", "quorate::domain::access::maintenance"),
    ("quorate::operations::validation", "quorate::domain::config::validation"),
    ("quorate::readiness", "quorate::daemon::sd_notify"),
    ("quorate::run", "quorate::daemon::startup"),
    ("quorate::sockets", "quorate::platform::fd_limit"),
    ("quorate::telemetry", "quorate::telemetry::logging"),
    ("quorate::tls", "quorate::platform::tls"),
    ("quorate::tls::expiry", "quorate::platform::tls::expiry"),
    ("quorate::tls::verifier", "quorate::platform::tls::verifier"),
    ("quorate_core::crash", "quorate_core::failpoint"),
    ("quorate_core::files", "quorate_core::file_io"),
    ("quorate_core::naming::registry::silent", "quorate_core::naming::registry::orphans"),
    ("quorate_core::removal", "quorate_core::file_io::slow_delete"),
    ("quorate_core::store::dump::write", "quorate_core::store::snapshot::write"),
    ("quorate_core::store::state::build", "quorate_core::store::state::from_rows"),
    ("quorate_raft::clock", "quorate_raft::node::clock"),
    ("quorate_raft::fitness", "quorate_raft::membership::leader_eligibility"),
    ("quorate_raft::forward", "quorate_raft::write::forward"),
    ("quorate_raft::identity", "quorate_raft::node::identity"),
    ("quorate_raft::inner", "quorate_raft::membership::transfer"),
    ("quorate_raft::instances", "quorate_raft::ephemeral::sync"),
    ("quorate_raft::instances::known", "quorate_raft::ephemeral::cache_file"),
    ("quorate_raft::layout", "quorate_raft::node::data_dir_layout"),
    ("quorate_raft::leader", "quorate_raft::membership::current_leader"),
    ("quorate_raft::log::spare", "quorate_raft::log::preallocate"),
    ("quorate_raft::machine", "quorate_raft::node::state_machine"),
    ("quorate_raft::maintain", "quorate_raft::node::compaction"),
    ("quorate_raft::membership::decide", "quorate_raft::membership::conflict"),
    ("quorate_raft::membership::founding", "quorate_raft::membership::bootstrap"),
    ("quorate_raft::membership::introductions", "quorate_raft::membership::handshake::state"),
    ("quorate_raft::membership::tend", "quorate_raft::membership::reconcile"),
    ("quorate_raft::pending", "quorate_raft::write::pending"),
    ("quorate_raft::problem", "quorate_raft::node::alarms"),
    ("quorate_raft::room", "quorate_raft::node::connection_limit"),
    ("quorate_raft::start", "quorate_raft::node::startup"),
    ("quorate_raft::start::open", "quorate_raft::node::recovery"),
    ("quorate_raft::trim", "quorate_raft::node::history_retention"),
];

/// Splits a directive into its target and level. Both are optional in a filter.
fn parse(directive: &str) -> (&str, &str) {
    match directive.split_once('=') {
        Some(parts) => parts,
        None if directive.parse::<LevelFilter>().is_ok() => ("", directive),
        None => (directive, "trace"),
    }
}

/// Returns `filter` with an additional directive for each module that it names by an earlier path.
pub(super) fn translate(filter: &str) -> String {
    let (with_span, plain): (Vec<_>, Vec<_>) =
        filter.split(',').filter(|part| !part.is_empty()).partition(|part| part.contains('['));
    let winner = |old: &str, new: &str| {
        let directives = plain.iter().map(|directive| parse(directive));
        directives
            .filter(|(target, _)| old.starts_with(target) || new.starts_with(target))
            .max_by_key(|(target, _)| target.len())
            .unwrap_or(("", "off"))
    };
    let renamed: Vec<_> =
        MODULES.iter().filter(|(old, new)| !new.starts_with(winner(old, new).0)).collect();
    let mut directives = vec![filter.to_owned()];
    for (old, new) in MODULES {
        // A directive that is added for a moved module also matches the modules whose paths start
        // with its path. Add a directive for each of those too, so that they keep their levels.
        if renamed.iter().any(|(_, prefix)| new.starts_with(prefix)) {
            directives.push(format!("{new}={}", winner(old, new).1));
        }
        for (target, rest) in with_span.iter().filter_map(|directive| directive.split_once('[')) {
            if old.starts_with(target) && !new.starts_with(target) {
                directives.push(format!("{new}[{rest}"));
            }
        }
    }
    directives.join(",")
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use tracing::Level;
    use tracing_subscriber::filter::Targets;

    use super::*;

    #[test]
    fn earlier_paths_select_the_same_modules() {
        let parents = MODULES.iter().filter_map(|(old, _)| Some(old.rsplit_once("::")?.0));
        // Test only the paths that no longer exist, because an existing path also selects the
        // modules that have moved into it.
        let targets: Vec<_> = parents
            .chain(MODULES.iter().map(|(old, _)| *old))
            .filter(|target| MODULES.iter().all(|(_, new)| !new.starts_with(target)))
            .collect();
        assert!(targets.contains(&"quorate::grpc") && targets.contains(&"quorate_raft::instances"));
        for target in targets {
            for filter in
                [format!("warn,{target}=debug"), format!("info,{target}=off"), target.into()]
            {
                let before: Targets = filter.parse().unwrap();
                let after: Targets = translate(&filter).parse().unwrap();
                for (old, new) in MODULES {
                    for level in [Level::WARN, Level::INFO, Level::DEBUG, Level::TRACE] {
                        let expected = before.would_enable(old, &level);
                        assert_eq!(after.would_enable(new, &level), expected, "{filter}: {new}");
                    }
                }
            }
        }
    }

    #[test]
    fn filter_without_earlier_paths_is_unchanged() {
        for filter in ["", "info", "warn,quorate_raft=debug", "info,quorate::api::grpc=trace"] {
            assert_eq!(translate(filter), filter);
        }
    }

    #[test]
    fn current_paths_name_source_files_or_released_targets() {
        let released = include_str!("../../../../tests/tidy/released_log_targets.txt");
        for (_, new) in MODULES.iter().filter(|(_, new)| !released.lines().any(|it| it == *new)) {
            let (name, module) = new.split_once("::").unwrap();
            let directory = name.split_once('_').map_or("server", |(_, suffix)| suffix);
            let file = format!("../{directory}/src/{}.rs", module.replace("::", "/"));
            assert!(Path::new(env!("CARGO_MANIFEST_DIR")).join(file).exists(), "{new}");
        }
    }
}
