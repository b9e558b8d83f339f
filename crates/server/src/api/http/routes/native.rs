//! The routes of `/quorate/v1`, and Nacos's Raft commands, which are cluster administration too.
//! docs/contributing/add-a-route-or-command.md shows how to add one.

use super::handler_id::HandlerId;
use super::route::{
    ADMINISTER, AI_READ, AI_WRITE, AUTHENTICATED, LIST, MASKED_LIST, MASKED_READ, PUBLIC, READ,
    RouteSpec, WRITE, read, table, write,
};
use crate::api::http::native::access::local_only::require_permitted_or_local;
use crate::api::http::native::access::{self, audit, me, oidc_login, session};
use crate::api::http::native::ai::{agent_endpoints, mcp};
use crate::api::http::native::changes::{self, import, restore, rollback};
use crate::api::http::native::clients::{self, reach, usage};
use crate::api::http::native::cluster::{
    self, backup, encryption, health, operator, scheduled_backups, upgrade,
};
use crate::api::http::native::configs::{
    self, applied, batch_read, gray, gray_changes, history, listeners, masked, merge, promotion,
    replacement, search, validate,
};
use crate::api::http::native::events::{self, integrations, watch};
use crate::api::http::native::locks::{self, held};
use crate::api::http::native::pipeline::options::{
    Auditing, BodyMode, ErrorFormat, RevisionHeader, RouteAvailability, RouteOptions,
};
use crate::api::http::native::pipeline::{NativeHandler, NativeRoute};
use crate::api::http::native::{openapi, policy, rollouts, service_settings, services};
use crate::auth::{Action, Area, RequiredAccess};

/// Names a row's handler and options. The function with the handler's name in the `docs` module
/// beside it describes the operation.
macro_rules! call {
    ($module:ident::$handler:ident, $options:ident) => {
        HandlerId::Native(NativeRoute {
            handler: &$module::$handler,
            options: &$options,
            #[cfg(test)]
            describe: Some(|| $module::docs::$handler().handled_by($module::$handler)),
        })
    };
}

pub(super) const TABLE: &[RouteSpec] = table! {
    GET Root "/quorate/v1/access" Native call!(access::list, ACCESS), read(Area::Access);
    POST Root "/quorate/v1/access" Native call!(access::change, ACCESS), write(Area::Access);
    GET Root "/quorate/v1/access/clients" Native call!(access::count_clients, ACCESS), read(Area::Access);
    POST Root "/quorate/v1/access/preview" Native call!(access::preview, ACCESS_PREVIEW), write(Area::Access);
    GET Root "/quorate/v1/access/refusals" Native call!(access::list_denials, ACCESS), read(Area::Access);
    GET Root "/quorate/v1/agent-cards/endpoints" Native call!(agent_endpoints::list, BARE_READ), AI_READ;
    GET Root "/quorate/v1/applied" Native call!(applied::list, QUERY), LIST;
    POST Root "/quorate/v1/applied" Native call!(applied::record, COMMAND), WRITE;
    GET Root "/quorate/v1/audit" Native call!(audit::list, AUDIT_LOG), read(Area::Audit);
    GET Root "/quorate/v1/audit/check" Native call!(audit::check, AUDIT_LOG), read(Area::Audit);
    GET Root "/quorate/v1/backup" Native call!(backup::download, BACKUP_DOWNLOAD), read(Area::Backup);
    POST Root "/quorate/v1/backup" Native call!(backup::begin, CLUSTER), write(Area::Backup);
    GET Root "/quorate/v1/backups" Native call!(scheduled_backups::report, CLUSTER), read(Area::Backup);
    POST Root "/quorate/v1/backups" Native call!(scheduled_backups::run_now, CLUSTER), write(Area::Backup);
    POST Root "/quorate/v1/changes" Native call!(changes::apply, PLANNED_CHANGE), WRITE;
    POST Root "/quorate/v1/changes/reach" Native call!(reach::of_change, QUERY), MASKED_LIST;
    POST Root "/quorate/v1/changes/rollback" Native call!(rollback::apply, PLANNED_CHANGE), WRITE;
    GET Root "/quorate/v1/clients" Native call!(clients::list, QUERY), LIST;
    GET Root "/quorate/v1/clients/keys" Native call!(reach::keys, QUERY), LIST;
    GET Root "/quorate/v1/cluster" Native call!(cluster::status, CLUSTER_STATUS), read(Area::Members);
    POST Root "/quorate/v1/cluster/change" Native call!(cluster::change, CLUSTER_CHANGE), write(Area::Members);
    POST Root "/quorate/v1/cluster/check" Native call!(cluster::check, CLUSTER), write(Area::Operations);
    POST Root "/quorate/v1/cluster/finish-upgrade" Native call!(upgrade::finish, CLUSTER), write(Area::Members);
    POST Root "/quorate/v1/cluster/join" Native call!(cluster::join, CLUSTER), write(Area::Members);
    POST Root "/quorate/v1/cluster/keep" Native call!(cluster::keep, CLUSTER), write(Area::Members);
    GET Root "/quorate/v1/cluster/replication" Native call!(health::replication, QUERY), read(Area::Members);
    POST Root "/quorate/v1/cluster/snapshot" Native call!(cluster::snapshot, CLUSTER), write(Area::Operations);
    GET Root "/quorate/v1/configs" Native call!(configs::list, QUERY), MASKED_LIST;
    POST Root "/quorate/v1/configs/check" Native call!(validate::check_draft, SYNCED_COMMAND), AUTHENTICATED;
    GET Root "/quorate/v1/configs/clients" Native call!(listeners::of_config, QUERY), READ;
    GET Root "/quorate/v1/configs/diff" Native call!(masked::diff, QUERY), MASKED_READ;
    POST Root "/quorate/v1/configs/diffs" Native call!(batch_read::diffs, QUERY), MASKED_READ;
    GET Root "/quorate/v1/configs/masking" Native call!(masked::rules, QUERY), MASKED_READ;
    POST Root "/quorate/v1/configs/merge" Native call!(merge::merge_edits, SYNCED_COMMAND), AUTHENTICATED;
    GET Root "/quorate/v1/configs/pairs" Native call!(promotion::pairs, QUERY), MASKED_LIST;
    POST Root "/quorate/v1/configs/promotion" Native call!(promotion::plan, QUERY), READ;
    POST Root "/quorate/v1/configs/read" Native call!(batch_read::read, QUERY), READ;
    GET Root "/quorate/v1/configs/readers" Native call!(usage::readers_of_one, QUERY), READ;
    POST Root "/quorate/v1/configs/readers" Native call!(usage::readers_of_many, SYNCED_COMMAND), READ;
    POST Root "/quorate/v1/configs/replacement" Native call!(replacement::plan, QUERY), READ;
    GET Root "/quorate/v1/configs/rollouts" Native call!(rollouts::open_changes, PLAIN_QUERY), MASKED_LIST;
    GET Root "/quorate/v1/configs/view" Native call!(masked::view, QUERY), MASKED_READ;
    GET Root "/quorate/v1/counts" Native call!(me::counts, QUERY), MASKED_LIST;
    GET Root "/quorate/v1/encryption" Native call!(encryption::status, CLUSTER), read(Area::State);
    POST Root "/quorate/v1/encryption/rotate" Native call!(encryption::rotate, CLUSTER_CHANGE), write(Area::Access);
    GET Root "/quorate/v1/endpoints" Native call!(integrations::list_endpoints, INTEGRATION_QUERY), read(Area::Integrations);
    GET Root "/quorate/v1/endpoints/{name}" Native call!(integrations::get_endpoint, INTEGRATION_QUERY), read(Area::Integrations);
    PUT Root "/quorate/v1/endpoints/{name}" Native call!(integrations::set_endpoint, INTEGRATION_WRITE), write(Area::Integrations);
    DELETE Root "/quorate/v1/endpoints/{name}" Native call!(integrations::delete_endpoint, INTEGRATION_WRITE), write(Area::Integrations);
    GET Root "/quorate/v1/events" Native call!(events::poll, STREAM), MASKED_LIST;
    POST Root "/quorate/v1/freezes" Native call!(policy::freeze, FREEZE), ADMINISTER;
    POST Root "/quorate/v1/freezes/end" Native call!(policy::end_freezes, FREEZE), ADMINISTER;
    GET Root "/quorate/v1/gray" Native call!(gray::list, QUERY), MASKED_LIST;
    GET Root "/quorate/v1/gray/release" Native call!(gray::get, QUERY), READ;
    PUT Root "/quorate/v1/gray/release" Native call!(gray_changes::start, SYNCED_COMMAND), WRITE;
    DELETE Root "/quorate/v1/gray/release" Native call!(gray_changes::stop, SYNCED_COMMAND), WRITE;
    GET Root "/quorate/v1/history" Native call!(history::list, QUERY), MASKED_LIST;
    POST Root "/quorate/v1/import" Native call!(import::apply, IMPORT), WRITE;
    POST Root "/quorate/v1/import/plan" Native call!(import::plan, IMPORT_PLAN), WRITE;
    GET Root "/quorate/v1/listeners" Native call!(listeners::at_address, QUERY), LIST;
    GET Root "/quorate/v1/locks" Native call!(held::list, QUERY), LIST;
    POST Root "/quorate/v1/locks/acquire" Native call!(locks::acquire, COMMAND), WRITE;
    POST Root "/quorate/v1/locks/release" Native call!(locks::release, COMMAND), WRITE;
    POST Root "/quorate/v1/locks/renew" Native call!(locks::renew, COMMAND), WRITE;
    GET Root "/quorate/v1/login" Native call!(oidc_login::issuers, LOGIN), PUBLIC;
    POST Root "/quorate/v1/login/begin" Native call!(oidc_login::begin, LOGIN), PUBLIC;
    POST Root "/quorate/v1/login/end" Native call!(oidc_login::end, LOGIN), PUBLIC;
    GET Root "/quorate/v1/mcp/diff" Native call!(mcp::diff, MCP_QUERY), AI_READ;
    POST Root "/quorate/v1/mcp/diff" Native call!(mcp::diff_draft, QUERY), AI_READ;
    POST Root "/quorate/v1/mcp/update" Native call!(mcp::update, MCP_UPDATE), AI_WRITE;
    GET Root "/quorate/v1/me" Native call!(me::show, QUERY), AUTHENTICATED;
    GET Root "/quorate/v1/openapi.json" Native call!(openapi::document, BARE_READ), PUBLIC;
    GET Root "/quorate/v1/policy" Native call!(policy::show, PLAIN_QUERY), MASKED_LIST;
    POST Root "/quorate/v1/policy/check" Native call!(policy::check, COMMAND), AUTHENTICATED;
    GET Root "/quorate/v1/problems" Native call!(health::problems, DIAGNOSIS), AUTHENTICATED;
    POST Root "/quorate/v1/restore" Native call!(restore::apply, RESTORE), WRITE;
    POST Root "/quorate/v1/restore/plan" Native call!(restore::plan, QUERY), LIST;
    GET Root "/quorate/v1/rollouts" Native call!(rollouts::list, PLAIN_QUERY), MASKED_LIST;
    POST Root "/quorate/v1/rollouts" Native call!(rollouts::create, ROLLOUT_WRITE), WRITE;
    GET Root "/quorate/v1/rollouts/{id}" Native call!(rollouts::show, PLAIN_QUERY), MASKED_READ;
    POST Root "/quorate/v1/rollouts/{id}/abort" Native call!(rollouts::abort, ROLLOUT_WRITE), WRITE;
    POST Root "/quorate/v1/rollouts/{id}/approve" Native call!(rollouts::approve, ROLLOUT_WRITE), REVIEW;
    POST Root "/quorate/v1/rollouts/{id}/pause" Native call!(rollouts::pause, ROLLOUT_WRITE), WRITE;
    POST Root "/quorate/v1/rollouts/{id}/promote" Native call!(rollouts::promote, ROLLOUT_WRITE), WRITE;
    POST Root "/quorate/v1/rollouts/{id}/reject" Native call!(rollouts::reject, ROLLOUT_WRITE), REVIEW;
    POST Root "/quorate/v1/rollouts/{id}/resume" Native call!(rollouts::resume, ROLLOUT_WRITE), WRITE;
    POST Root "/quorate/v1/rollouts/{id}/revert" Native call!(rollouts::revert, ROLLOUT_WRITE), WRITE;
    GET Root "/quorate/v1/search" Native call!(search::search, QUERY), MASKED_LIST;
    POST Root "/quorate/v1/search" Native call!(search::search_by_body, QUERY), MASKED_LIST;
    GET Root "/quorate/v1/series" Native call!(health::series, QUERY), read(Area::Metrics);
    GET Root "/quorate/v1/services" Native call!(services::list, QUERY), LIST;
    GET Root "/quorate/v1/services/callers" Native call!(usage::callers_of, QUERY), READ;
    GET Root "/quorate/v1/services/events" Native call!(services::events, QUERY), READ;
    GET Root "/quorate/v1/services/instances" Native call!(services::instances, QUERY), READ;
    POST Root "/quorate/v1/services/instances" Native call!(services::update_instances, SERVICE_UPDATE), WRITE;
    GET Root "/quorate/v1/services/settings" Native call!(service_settings::show, QUERY), READ;
    POST Root "/quorate/v1/services/settings" Native call!(service_settings::update, SERVICE_UPDATE), WRITE;
    GET Root "/quorate/v1/services/subscribers" Native call!(services::subscribers, QUERY), READ;
    GET Root "/quorate/v1/session" Native call!(session::show, SESSION), PUBLIC;
    POST Root "/quorate/v1/session" Native call!(session::log_in, PASSWORD_LOGIN), PUBLIC;
    DELETE Root "/quorate/v1/session" Native call!(session::log_out, SESSION), PUBLIC;
    GET Root "/quorate/v1/status" Native call!(health::show, DIAGNOSIS), AUTHENTICATED;
    GET Root "/quorate/v1/suggestion" Native call!(clients::suggestion, QUERY), READ;
    GET Root "/quorate/v1/watch" Native call!(watch::open, STREAM), LIST;
    GET Root "/quorate/v1/webhooks" Native call!(integrations::list_webhooks, INTEGRATION_QUERY), read(Area::Integrations);
    GET Root "/quorate/v1/webhooks/{name}" Native call!(integrations::get_webhook, INTEGRATION_QUERY), read(Area::Integrations);
    PUT Root "/quorate/v1/webhooks/{name}" Native call!(integrations::set_webhook, INTEGRATION_WRITE), write(Area::Integrations);
    DELETE Root "/quorate/v1/webhooks/{name}" Native call!(integrations::delete_webhook, INTEGRATION_WRITE), write(Area::Integrations);
    POST Root "/quorate/v1/webhooks/{name}/resume" Native call!(integrations::resume_webhook, INTEGRATION_WRITE), write(Area::Integrations);
    POST Root "/quorate/v1/webhooks/{name}/rotate" Native call!(integrations::rotate_secret, INTEGRATION_WRITE), write(Area::Integrations);
    POST Root "/quorate/v1/webhooks/{name}/skip" Native call!(integrations::skip_events, INTEGRATION_WRITE), write(Area::Integrations);
    POST Root "/quorate/v1/webhooks/{name}/test" Native call!(integrations::test_webhook, WEBHOOK_TEST), write(Area::Integrations);
    POST Context "/v1/core/ops/raft" V1 raft_command(&cluster::raft_command), write(Area::Members);
    POST Context "/v2/core/ops/raft" V2 raft_command(&cluster::raft_command), write(Area::Members);
    POST Context "/v3/admin/core/ops/raft" V3Admin raft_command(&cluster::raft_command_v3), write(Area::Members);
};

const fn raft_command(handler: &'static dyn NativeHandler) -> HandlerId {
    HandlerId::Native(NativeRoute {
        handler,
        options: &CLUSTER_CHANGE,
        #[cfg(test)]
        describe: None,
    })
}

const REVIEW: RequiredAccess = RequiredAccess::Keys(Action::Review);

/// A write, or another request with a JSON body.
const COMMAND: RouteOptions = RouteOptions {
    check_before_body: None,
    body: BodyMode::Json,
    check_after_body: None,
    audits_body: false,
    awaits_consistency: false,
    revision: RevisionHeader::AfterHandler,
    auditing: Auditing::ByPermission,
    has_plan: false,
    has_dry_run: false,
    availability: RouteAvailability::WithData,
    bypasses_budget: false,
    errors: ErrorFormat::Message,
};

/// A read that honors the `consistency` and `min-revision` parameters.
const QUERY: RouteOptions =
    RouteOptions { awaits_consistency: true, revision: RevisionHeader::BeforeHandler, ..COMMAND };

/// A read whose handler waits for the cluster itself, if it needs to.
const PLAIN_QUERY: RouteOptions = RouteOptions { awaits_consistency: false, ..QUERY };

/// A read that explains why a node cannot serve data, and so is available there.
const DIAGNOSIS: RouteOptions =
    RouteOptions { availability: RouteAvailability::WithoutData, ..QUERY };

/// A command that honors the `consistency` and `min-revision` parameters.
const SYNCED_COMMAND: RouteOptions = RouteOptions { awaits_consistency: true, ..COMMAND };

/// A long poll or an event stream.
const STREAM: RouteOptions = RouteOptions { body: BodyMode::Ignored, ..COMMAND };

/// A read that has a revision only if its handler sets one.
const BARE_READ: RouteOptions =
    RouteOptions { body: BodyMode::Ignored, revision: RevisionHeader::Omitted, ..COMMAND };

/// An operator's update of a service or its instances, which the config history does not cover.
const SERVICE_UPDATE: RouteOptions =
    RouteOptions { audits_body: true, auditing: Auditing::Always, ..SYNCED_COMMAND };

/// An atomic change or a rollback.
const CHANGE: RouteOptions =
    RouteOptions { check_before_body: Some(changes::check_query), ..COMMAND };

const PLANNED_CHANGE: RouteOptions = RouteOptions { has_plan: true, has_dry_run: true, ..CHANGE };

const RESTORE: RouteOptions = RouteOptions { has_dry_run: true, ..SYNCED_COMMAND };

/// An import of a ZIP archive.
const IMPORT: RouteOptions = RouteOptions { body: BodyMode::Archive, ..CHANGE };

const IMPORT_PLAN: RouteOptions = RouteOptions { body: BodyMode::Archive, ..COMMAND };

/// A write of a rollout. Its handler names the audit subject, because the body can hold content.
const ROLLOUT_WRITE: RouteOptions =
    RouteOptions { has_dry_run: true, auditing: Auditing::Always, ..COMMAND };

const FREEZE: RouteOptions = RouteOptions { audits_body: true, ..COMMAND };

/// The MCP routes have their own, small limit on the body.
const MCP_QUERY: RouteOptions =
    RouteOptions { body: BodyMode::Bytes, check_after_body: Some(mcp::check_size), ..PLAIN_QUERY };

const MCP_UPDATE: RouteOptions =
    RouteOptions { audits_body: true, revision: RevisionHeader::AfterHandler, ..MCP_QUERY };

/// An endpoint makes the cluster send requests, so it is restricted even without access control.
const INTEGRATION_QUERY: RouteOptions =
    RouteOptions { check_before_body: Some(require_permitted_or_local), ..PLAIN_QUERY };

const WEBHOOK_TEST: RouteOptions =
    RouteOptions { revision: RevisionHeader::AfterHandler, ..INTEGRATION_QUERY };

const INTEGRATION_WRITE: RouteOptions = RouteOptions {
    revision: RevisionHeader::AfterHandler,
    auditing: Auditing::Replicated,
    ..INTEGRATION_QUERY
};

/// Access control. An import may need more memory than `BodyMode::Json` allows.
const ACCESS: RouteOptions = RouteOptions {
    check_before_body: Some(require_permitted_or_local),
    body: BodyMode::Bytes,
    revision: RevisionHeader::Omitted,
    availability: RouteAvailability::WithoutData,
    errors: ErrorFormat::Page,
    ..COMMAND
};

const ACCESS_PREVIEW: RouteOptions = RouteOptions { body: BodyMode::Json, ..ACCESS };

const AUDIT_LOG: RouteOptions = RouteOptions { body: BodyMode::Ignored, ..ACCESS };

const LOGIN: RouteOptions = RouteOptions {
    revision: RevisionHeader::Omitted,
    availability: RouteAvailability::WithoutData,
    errors: ErrorFormat::Page,
    ..COMMAND
};

const PASSWORD_LOGIN: RouteOptions =
    RouteOptions { check_before_body: Some(session::check_console), ..LOGIN };

const SESSION: RouteOptions = RouteOptions { body: BodyMode::Ignored, ..LOGIN };

/// Cluster administration.
const CLUSTER: RouteOptions = RouteOptions {
    check_before_body: Some(operator::check_headers),
    check_after_body: Some(operator::check_request),
    audits_body: true,
    revision: RevisionHeader::Omitted,
    availability: RouteAvailability::Always,
    errors: ErrorFormat::Page,
    ..COMMAND
};

/// The status, which anyone may read unless access control is enforced.
const CLUSTER_STATUS: RouteOptions = RouteOptions {
    check_before_body: Some(operator::check_headers_if_enforced),
    check_after_body: Some(operator::check_request_if_enforced),
    ..CLUSTER
};

/// A change of the members or of the encryption key.
const CLUSTER_CHANGE: RouteOptions = RouteOptions { auditing: Auditing::Replicated, ..CLUSTER };

const BACKUP_DOWNLOAD: RouteOptions = RouteOptions { bypasses_budget: true, ..CLUSTER };
