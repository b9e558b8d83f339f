//! The operations on configs. This file publishes, reads and deletes single ones.
//!
//! - [`request`], [`propose`]: a publish, and the one path by which writes pass the policy.
//! - [`atomic_changes`], [`bulk`], [`dry_run`], [`write_report`], [`omissions`]: several writes,
//!   and their reports. [`applied`]: the records that `quorate apply` commits with them.
//! - [`field_limits`], [`capacity`], [`content_check`], [`validation`]: the checks of a write.
//!   [`registry_check`], [`registry_gaps`]: those for the configs that programs maintain.
//! - [`client_read`], [`long_poll`], [`poll_switches`]: the reads of clients. [`batch_read`]: those of
//!   bulk commands.
//! - [`listeners`], [`listener_clients`], [`read_tracker`]: the clients that wait for a change.
//! - [`list`], [`search`], [`content_search`], [`gray_list`]: lists and searches.
//! - [`history`], [`key_history`], [`rollback`], [`restore`]: earlier versions.
//! - [`masking`]: hides secrets. [`promotion`], [`profile_pairs`]: the plans between environments.
//! - [`freezes`]: edits the freezes in a namespace's policy.
//! - [`large_content`]: content that a gRPC client may be unable to receive.

pub mod applied;
pub mod atomic_changes;
pub(crate) mod batch_read;
pub(crate) mod bulk;
pub(crate) mod capacity;
pub(crate) mod client_read;
mod content_check;
pub(crate) mod content_search;
pub(crate) mod dry_run;
pub(crate) mod field_limits;
pub(crate) mod freezes;
pub(crate) mod gray_base;
pub(crate) mod gray_list;
pub(crate) mod history;
pub mod key_history;
pub(crate) mod large_content;
pub(crate) mod list;
pub(crate) mod listener_clients;
pub(crate) mod listeners;
pub(crate) mod long_poll;
pub mod masking;
pub mod omissions;
pub(crate) mod poll_switches;
pub mod profile_pairs;
pub mod promotion;
pub(crate) mod propose;
pub(crate) mod read_tracker;
pub mod registry_check;
pub mod registry_gaps;
pub(crate) mod request;
pub mod restore;
pub(crate) mod rollback;
pub(crate) mod search;
pub(crate) mod validation;
pub(crate) mod write_report;

use quorate_core::command::{
    Command, ConfigMetadata, ExpectedMd5, Outcome, Presence, Remove, RemoveGray, Reply, WriteSource,
};
use quorate_core::content::{ContentType, Md5};
use quorate_core::key::GroupKey;
use quorate_core::model::config::ConfigEntry;
use quorate_core::model::gray::{ClientLabels, GrayRule, PublishedVersions};
use quorate_core::store::ResolvedConfig;
use quorate_core::time::Revision;
use quorate_raft::node::Node;
use tokio::time::Instant;

use self::field_limits::check_rule;
pub(crate) use self::field_limits::{check_author, check_fields};
use self::listeners::{AwaitedListeners, DeliveryReport, Wait};
use self::propose::{propose_config_write, propose_or_bypass};
pub(crate) use self::request::{
    PublishRequest, clone_metadata, from_archive_item, into_change_items, read_metadata, rule,
    stored_metadata, to_archive_item,
};
use super::operation::error::{OperationError, Subject};
use super::operation::propose::is_conflict;
use crate::auth::{Allowed, Read, Write};
use crate::domain::policy::emergency::Emergency;
use crate::domain::policy::enforce::PolicyOverride;

/// The consistency level of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Consistency {
    /// The state that this node has applied.
    #[default]
    Local,
    /// Includes every write that any node acknowledged before the read.
    Linearizable,
    /// Includes at least this revision.
    AtLeast(Revision),
    /// Linearizable, and includes at least this revision.
    LinearizableAtLeast(Revision),
}

/// Waits until this node's state satisfies a consistency level.
///
/// # Errors
/// [`OperationError::Read`] if that does not happen by the deadline.
pub(crate) async fn await_consistency(
    node: &Node,
    consistency: Consistency,
    deadline: Instant,
) -> Result<(), OperationError> {
    let (linearizable, at_least) = match consistency {
        Consistency::Local => (false, None),
        Consistency::Linearizable => (true, None),
        Consistency::AtLeast(revision) => (false, Some(revision)),
        Consistency::LinearizableAtLeast(revision) => (true, Some(revision)),
    };
    if linearizable {
        node.read_barrier(deadline).await.map_err(OperationError::Read)?;
    }
    if let Some(revision) = at_least {
        node.wait_revision(revision, deadline).await.map_err(OperationError::Read)?;
    }
    Ok(())
}

/// Returns the version of a config that this client should receive, and the revision of the read.
/// `is_explicit` means that the request names a gray release's tag. Such a request never falls back
/// to the formal (non-gray) content, or to content that is rendered like it.
pub(crate) fn get<'a>(
    node: &Node,
    key: &Allowed<Read, GroupKey>,
    labels: impl FnOnce() -> &'a ClientLabels,
    is_explicit: bool,
) -> (Option<ResolvedConfig>, Revision) {
    let (resolved, revision) = node.store().resolve(key, labels);
    let is_by_tag =
        |it: &ResolvedConfig| matches!(it.rule(), Some(GrayRule::Beta(_) | GrayRule::Tag(_)));
    (resolved.filter(|resolved| !is_explicit || is_by_tag(resolved)), revision)
}

/// Returns the version that this client should receive, if it has the content that the client has just
/// published with `md5`. That needs no read permission.
pub(crate) fn own_version<'a>(
    node: &Node,
    key: &GroupKey,
    labels: impl FnOnce() -> &'a ClientLabels,
    md5: Md5,
) -> Option<ResolvedConfig> {
    let (resolved, _) = node.store().resolve(key, labels);
    resolved.filter(|it| it.md5() == md5)
}

/// Returns a config's formal content and metadata.
pub(crate) fn entry(node: &Node, key: &Allowed<Read, GroupKey>) -> Option<ConfigEntry> {
    node.store().config(key).0
}

/// Returns whether a config has formal content.
pub(crate) fn exists(node: &Node, key: &GroupKey) -> bool {
    node.store().md5(key).is_some()
}

/// Returns a config's published versions, both formal and gray.
pub(crate) fn published_versions(node: &Node, key: &Allowed<Read, GroupKey>) -> PublishedVersions {
    node.store().published_versions(key)
}

/// Returns the MD5 of the version that a client should receive.
pub(crate) fn md5_for(
    node: &Node,
    key: &Allowed<Read, GroupKey>,
    labels: &ClientLabels,
) -> Option<Md5> {
    node.store().md5_for(key, labels)
}

/// Publishes a config. Returns once the write is committed and this node has applied it.
///
/// # Errors
/// The [`OperationError`] variant indicates whether the write may have been applied.
pub(crate) async fn publish(
    node: &Node,
    request: PublishRequest,
    deadline: Instant,
) -> Result<Reply, OperationError> {
    await_types(node, &[(&*request.key, request.needs_stored_type())], deadline).await?;
    let started = Instant::now();
    let request = with_resolved_type(node, request);
    check(node, &request).await?;
    // The deadline is meant only for consensus, so extend it by the time spent on validation, which
    // is slow for large content.
    let deadline = deadline + started.elapsed();
    let subject = Subject::Config(GroupKey::clone(&request.key));
    let is_gray = request.rule.is_some();
    match propose_config_write(node, subject, request.into_command(), deadline).await {
        Err(OperationError::CasMismatch { .. }) if is_gray => Err(OperationError::GrayCasMismatch),
        result => result,
    }
}

/// Fills in the stored content type if the request has none.
pub(crate) fn with_resolved_type(node: &Node, mut request: PublishRequest) -> PublishRequest {
    let PublishRequest { key, content_type, metadata, .. } = &mut request;
    resolve_type(node, key, content_type, metadata);
    request
}

/// Catches up with the leader if validation will depend on a config's stored content type, which
/// may have just changed through another node. The flag beside each key is true if its publish
/// declares no content type and so uses the stored one.
///
/// # Errors
/// [`OperationError::Read`]: nothing was written.
pub(crate) async fn await_types(
    node: &Node,
    keys: &[(&GroupKey, bool)],
    deadline: Instant,
) -> Result<(), OperationError> {
    if keys.iter().any(|(key, needs_it)| *needs_it && validation::applies_to(node, key)) {
        node.read_barrier(deadline).await.map_err(OperationError::Read)?;
    }
    Ok(())
}

/// If the request has no content type, uses the stored one for validation. This node's copy may be
/// outdated, so the state machine looks the type up again when it applies the command.
pub(crate) fn resolve_type(
    node: &Node,
    key: &GroupKey,
    content_type: &mut ContentType,
    metadata: &ConfigMetadata,
) {
    if metadata.keeps_type
        && let Some(existing) = node.store().config(key).0
    {
        *content_type = existing.content_type();
    }
}

/// Publishes a config and, if `wait` is set, waits for its listeners. A timeout of that wait is not
/// an error.
///
/// # Errors
/// As [`publish`].
pub(crate) async fn publish_and_wait(
    node: &Node,
    request: PublishRequest,
    wait: Option<Wait>,
    deadline: Instant,
) -> Result<(Reply, Option<DeliveryReport>), OperationError> {
    let Some(Wait { percent, timeout }) = wait else {
        return Ok((publish(node, request, deadline).await?, None));
    };
    let awaited = AwaitedListeners::of_publish(node, &request, percent, deadline).await;
    let reply = publish(node, request, deadline).await?;
    let delivery = awaited.wait(node, reply.revision, Instant::now() + timeout).await;
    Ok((reply, Some(delivery)))
}

/// Checks field limits, capacity and validation rules before a publish is proposed.
///
/// # Errors
/// Those of [`check_fields`], [`capacity::check`] and [`content_check::check`].
pub(crate) async fn check(node: &Node, request: &PublishRequest) -> Result<(), OperationError> {
    check_fields(&request.metadata, &request.write_source)?;
    request.rule.as_ref().map_or(Ok(()), check_rule)?;
    let PublishRequest { key, content, md5, rule, .. } = request;
    let part = capacity::WritePart::publish(key, content.len(), *md5, rule.as_ref());
    capacity::check(node, &[part]).await?;
    let content_type = request.published_type(node);
    let data_key = &request.metadata.encrypted_data_key;
    content_check::check(node, key, content_type, content, data_key).await
}

/// New values for a config's metadata. `None` keeps the stored value.
pub(crate) struct MetadataUpdate {
    pub(crate) tags: Option<String>,
    pub(crate) description: Option<String>,
}

/// Updates a config's tags and description. `None` leaves a field unchanged.
///
/// # Errors
/// [`OperationError::NotFound`] if the config does not exist. Any other error indicates whether the write may
/// have been applied.
pub(crate) async fn update_metadata(
    node: &Node,
    key: &Allowed<Write, GroupKey>,
    MetadataUpdate { tags, description }: MetadataUpdate,
    write_source: WriteSource,
    deadline: Instant,
) -> Result<(), OperationError> {
    let update = ConfigMetadata {
        tags: tags.clone(),
        description: description.clone().unwrap_or_default(),
        ..ConfigMetadata::default()
    };
    check_fields(&update, &write_source)?;
    // Catch up with the leader, because the config may have just been published through another
    // node.
    node.read_barrier(deadline).await.map_err(OperationError::Read)?;
    loop {
        let (entry, revision) = node.store().config(key);
        let entry = entry.ok_or(OperationError::NotFound { part: 1, revision })?;
        let existing = stored_metadata(&entry);
        let description = description.clone().unwrap_or(existing.description);
        let request = PublishRequest {
            metadata: ConfigMetadata { app: None, tags: tags.clone(), description, ..existing },
            expected: Some(ExpectedMd5::Digest(entry.md5())),
            presence: Presence::MustExist,
            ..PublishRequest::copy_of(key.clone(), &entry, write_source.clone())
        };
        // The content is unchanged, so it need not pass the current validation rules.
        let subject = Subject::Config(GroupKey::clone(key));
        match propose_config_write(node, subject, request.into_command(), deadline).await {
            // This node has applied the conflicting write, so the retry sees it.
            Err(failure) if is_conflict(&failure) && Instant::now() < deadline => {}
            result => return result.map(drop),
        }
    }
}

/// Returns the gray release names that a request's `tag` can refer to: `tag` itself, and the name
/// of the gray release whose rule selects that tag.
pub(crate) fn gray_names_for(tag: String) -> Vec<String> {
    let tag_name = GrayRule::Tag(tag.as_str().into()).release_name();
    vec![tag, tag_name]
}

/// Stops the first of the named gray releases that exists. Succeeds if none does.
///
/// # Errors
/// The [`OperationError`] variant indicates whether the write may have been applied.
pub(crate) async fn stop_gray(
    node: &Node,
    key: Allowed<Write, GroupKey>,
    names: Vec<String>,
    write_source: WriteSource,
    deadline: Instant,
) -> Result<Reply, OperationError> {
    stop_gray_or_bypass(node, key, names, write_source, None, deadline).await
}

/// Like [`stop_gray`], but an emergency bypasses the namespace's policy.
///
/// # Errors
/// As [`stop_gray`].
pub(crate) async fn stop_gray_or_bypass(
    node: &Node,
    key: Allowed<Write, GroupKey>,
    names: Vec<String>,
    write_source: WriteSource,
    emergency: Option<&Emergency>,
    deadline: Instant,
) -> Result<Reply, OperationError> {
    check_author(&write_source)?;
    let key = key.into_key();
    let find = || {
        let existing = node.store().published_versions(&key).releases?;
        names.iter().find(|name| existing.get(name).is_some()).cloned()
    };
    let mut found = find();
    if found.is_none() {
        // The gray release may have just been published through another node, so catch up with the
        // leader and look again.
        node.read_barrier(deadline).await.map_err(OperationError::Read)?;
        found = find();
    }
    let revision = node.store().revision();
    let Some(name) = found else {
        return Ok(Reply { revision, version: 0, outcome: Outcome::Absent });
    };
    let command = Command::RemoveGray(RemoveGray { key: key.clone(), name, source: write_source });
    let exceptions = PolicyOverride { emergency, ..PolicyOverride::default() };
    let result = propose_or_bypass(node, Subject::Config(key), command, exceptions, deadline).await;
    ignore_not_found(result, revision)
}

/// Deletes a config. Succeeds if it does not exist.
///
/// # Errors
/// The [`OperationError`] variant indicates whether the write may have been applied.
pub(crate) async fn remove(
    node: &Node,
    key: Allowed<Write, GroupKey>,
    write_source: WriteSource,
    deadline: Instant,
) -> Result<Reply, OperationError> {
    check_author(&write_source)?;
    let key = key.into_key();
    let revision = node.store().revision();
    let command = Command::Remove(Remove::new(key.clone(), write_source));
    let result = propose_config_write(node, Subject::Config(key), command, deadline).await;
    ignore_not_found(result, revision)
}

fn ignore_not_found(
    result: Result<Reply, OperationError>,
    before: Revision,
) -> Result<Reply, OperationError> {
    match result {
        Err(OperationError::NotFound { revision, .. }) => {
            let revision = revision.max(before);
            Ok(Reply { revision, version: 0, outcome: Outcome::Absent })
        }
        result => result,
    }
}

/// Converts the optional note that describes a change to its stored form: trimmed, or empty.
pub(crate) fn read_note(note: Option<&str>) -> String {
    note.unwrap_or_default().trim().to_owned()
}
