//! Publishes, reads and deletes single configs.

use quorate_core::command::{
    Command, Describe, ExpectedMd5, KEEPING_LEVEL, Outcome, Presence, Remove, RemoveGray, Reply,
    Writer,
};
use quorate_core::content::{ContentType, Md5};
use quorate_core::key::GroupKey;
use quorate_core::kind::config::ConfigDatum;
use quorate_core::kind::gray::{Labels, Rule, Standing};
use quorate_core::store::{Seen, State};
use quorate_core::time::Revision;
use quorate_raft::node::Node;
use tokio::time::Instant;

use super::listeners::{Awaited, Reached, Wait};
pub(crate) use super::requests::{
    PublishRequest, archived, cloned, described, items, read_described, rule, unarchived,
};
use super::rewrite::compare_and_set;
use super::{capacity, validation};
use crate::access::{Allowed, LONGEST_WRITER, Read, Write};
use crate::failure::{Failure, Subject};

/// The consistency level of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Freshness {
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
/// [`Failure::Read`] if that does not happen by the deadline.
pub(crate) async fn await_freshness(
    node: &Node,
    freshness: Freshness,
    deadline: Instant,
) -> Result<(), Failure> {
    let (linearizable, at_least) = match freshness {
        Freshness::Local => (false, None),
        Freshness::Linearizable => (true, None),
        Freshness::AtLeast(revision) => (false, Some(revision)),
        Freshness::LinearizableAtLeast(revision) => (true, Some(revision)),
    };
    if linearizable {
        node.read_barrier(deadline).await.map_err(Failure::Read)?;
    }
    if let Some(revision) = at_least {
        node.wait_revision(revision, deadline).await.map_err(Failure::Read)?;
    }
    Ok(())
}

/// Returns the version of a config that this client should receive, and the revision of the read.
/// An explicit tag never falls back to the formal content.
pub(crate) fn get<'a>(
    node: &Node,
    key: &Allowed<Read, GroupKey>,
    labels: impl FnOnce() -> &'a Labels,
    is_explicit: bool,
) -> (Option<Seen>, Revision) {
    let (seen, revision) = node.store().seen(key, labels);
    (seen.filter(|seen| !is_explicit || matches!(seen, Seen::Gray(..))), revision)
}

/// Returns a config's formal content and metadata.
pub(crate) fn datum(node: &Node, key: &Allowed<Read, GroupKey>) -> Option<ConfigDatum> {
    node.store().config(key).0
}

/// Returns whether a config has formal content.
pub(crate) fn exists(node: &Node, key: &GroupKey) -> bool {
    node.store().md5(key).is_some()
}

/// Returns a config's published versions, both formal and gray.
pub(crate) fn standing(node: &Node, key: &Allowed<Read, GroupKey>) -> Standing {
    node.store().standing(key)
}

/// Returns the MD5 of the version that a client should receive.
pub(crate) fn md5_for(node: &Node, key: &Allowed<Read, GroupKey>, labels: &Labels) -> Option<Md5> {
    node.store().md5_for(key, labels)
}

/// Publishes a config. Returns once the write is committed and this node has applied it.
///
/// # Errors
/// [`Failure`] says whether anything may have been written.
pub(crate) async fn publish(
    node: &Node,
    request: PublishRequest,
    deadline: Instant,
) -> Result<Reply, Failure> {
    await_types(node, &[(&*request.key, request.needs_held_type())], deadline).await?;
    let begun = Instant::now();
    let request = settled(node, request);
    check(node, &request).await?;
    // Validating large content is slow, and the deadline applies only to consensus.
    let deadline = deadline + begun.elapsed();
    let (key, is_release) = (GroupKey::clone(&request.key), request.rule.is_some());
    let ended = propose(node, Subject::Config(key), request.into_command(), deadline).await;
    let is_other = matches!(ended, Err(Failure::CasMismatch { .. }));
    if is_other && is_release { Err(Failure::ReleaseCasMismatch) } else { ended }
}

/// Fills in the stored content type if the request has none.
pub(crate) fn settled(node: &Node, mut request: PublishRequest) -> PublishRequest {
    let PublishRequest { key, content_type, describe, .. } = &mut request;
    settle_type(node, key, content_type, describe);
    request
}

/// Performs a linearizable read if a key flagged `true` will be validated against its stored type,
/// which may have just changed through another node.
///
/// # Errors
/// [`Failure::Read`]: nothing was written.
pub(crate) async fn await_types(
    node: &Node,
    keys: &[(&GroupKey, bool)],
    deadline: Instant,
) -> Result<(), Failure> {
    if keys.iter().any(|(key, needs_it)| *needs_it && validation::counts_for(node, key)) {
        node.read_barrier(deadline).await.map_err(Failure::Read)?;
    }
    Ok(())
}

/// If the request has no content type, keeps the stored type and uses it for validation.
pub(crate) fn settle_type(
    node: &Node,
    key: &GroupKey,
    content_type: &mut ContentType,
    describe: &mut Describe,
) {
    if !describe.keeps_type {
        return;
    }
    if let Some(held) = node.store().config(key).0 {
        *content_type = held.content_type();
    }
    // This node may lag, so apply resolves the stored type. Until all members support that, the
    // type known to this node is used.
    describe.keeps_type = node.feature_level() >= KEEPING_LEVEL;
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
) -> Result<(Reply, Option<Reached>), Failure> {
    let Some(Wait { share, at_most }) = wait else {
        return Ok((publish(node, request, deadline).await?, None));
    };
    let awaited = Awaited::begin(node, vec![GroupKey::clone(&request.key)], share, deadline).await;
    let reply = publish(node, request, deadline).await?;
    let reached = awaited.wait(node, reply.revision, Instant::now() + at_most).await;
    Ok((reply, Some(reached)))
}

/// Checks field limits, capacity and validation rules before a publish is proposed.
///
/// # Errors
/// Those of [`check_fields`], [`capacity::check`] and [`validation::check`].
pub(crate) async fn check(node: &Node, request: &PublishRequest) -> Result<(), Failure> {
    check_fields(&request.describe, &request.writer)?;
    request.rule.as_ref().map_or(Ok(()), check_rule)?;
    if request.rule.is_none() {
        let content = (request.content.len(), request.md5);
        capacity::check(node, &[(&request.key, Some(content))]).await?;
    }
    // A gray release has no content type and uses that of the formal config.
    let formal = request.rule.as_ref().and_then(|_| node.store().config(&request.key).0);
    let kind = formal.map_or(request.content_type, |formal| formal.content_type());
    validation::check(node, &request.key, kind, &request.content).await
}

/// Updates a config's tags and description. `None` leaves a field unchanged.
///
/// # Errors
/// [`Failure::Absent`] if the config does not exist. Any other failure says whether the write may
/// have been applied.
pub(crate) async fn describe_anew(
    node: &Node,
    key: &Allowed<Write, GroupKey>,
    (tags, description): (Option<String>, Option<String>),
    writer: Writer,
    deadline: Instant,
) -> Result<(), Failure> {
    let wanted = Describe {
        tags: tags.clone(),
        description: description.clone().unwrap_or_default(),
        ..Describe::default()
    };
    check_fields(&wanted, &writer)?;
    // The config may have just been published through another node.
    node.read_barrier(deadline).await.map_err(Failure::Read)?;
    let decide = |state: &State| {
        let Some(datum) = state.config(key) else {
            return Err(Failure::Absent { part: 1, revision: node.store().revision() });
        };
        let held = described(datum);
        let description = description.clone().unwrap_or(held.description);
        let request = PublishRequest {
            describe: Describe { app: None, tags: tags.clone(), description, ..held },
            expected: Some(ExpectedMd5::Digest(datum.md5())),
            presence: Presence::Old,
            ..PublishRequest::copy_of(key.clone(), datum, writer.clone())
        };
        // The content is unchanged, so it need not pass the current validation rules.
        Ok((Some(request.into_command()), ()))
    };
    compare_and_set(node, Subject::Config(GroupKey::clone(key)), deadline, decide).await.map(drop)
}

/// Returns the gray release names that `tag` can refer to: the literal name, or the release for
/// that tag.
pub(crate) fn releases_of(tag: String) -> Vec<String> {
    let of_tag = Rule::Tag(tag.as_str().into()).release_name();
    vec![tag, of_tag]
}

/// Stops the first of the named gray releases that exists. Succeeds if none does.
///
/// # Errors
/// [`Failure`] says whether anything may have been written.
pub(crate) async fn end_release(
    node: &Node,
    key: Allowed<Write, GroupKey>,
    names: Vec<String>,
    writer: Writer,
    deadline: Instant,
) -> Result<Reply, Failure> {
    check_writer(&writer)?;
    let key = key.into_key();
    let find = || {
        let held = node.store().standing(&key).releases?;
        names.iter().find(|name| held.named(name).is_some()).cloned()
    };
    let mut found = find();
    if found.is_none() {
        // The gray release may have just been published through another node.
        node.read_barrier(deadline).await.map_err(Failure::Read)?;
        found = find();
    }
    let revision = node.store().revision();
    let Some(name) = found else {
        return Ok(Reply { revision, version: 0, outcome: Outcome::Absent });
    };
    let command = Command::RemoveGray(RemoveGray { key: key.clone(), name, writer });
    absent_is_done(propose(node, Subject::Config(key), command, deadline).await, revision)
}

/// Deletes a config. Succeeds if it does not exist.
///
/// # Errors
/// [`Failure`] says whether anything may have been written.
pub(crate) async fn remove(
    node: &Node,
    key: Allowed<Write, GroupKey>,
    writer: Writer,
    deadline: Instant,
) -> Result<Reply, Failure> {
    check_writer(&writer)?;
    let key = key.into_key();
    let revision = node.store().revision();
    let command = Command::Remove(Remove::new(key.clone(), writer));
    absent_is_done(propose(node, Subject::Config(key), command, deadline).await, revision)
}

fn absent_is_done(ended: Result<Reply, Failure>, before: Revision) -> Result<Reply, Failure> {
    match ended {
        Err(Failure::Absent { revision, .. }) => {
            let revision = revision.max(before);
            Ok(Reply { revision, version: 0, outcome: Outcome::Absent })
        }
        ended => ended,
    }
}

/// Proposes a command if the cluster supports it, and converts a rejection to an error.
///
/// # Errors
/// [`Failure`] says whether anything may have been written.
pub(crate) async fn propose(
    node: &Node,
    subject: Subject,
    command: Command,
    deadline: Instant,
) -> Result<Reply, Failure> {
    check_level(node, &command, deadline).await?;
    match node.propose(command, deadline).await {
        Ok(reply) => done(reply, subject),
        Err(cause) => Err(Failure::Propose { subject, cause }),
    }
}

/// Waits until the cluster's feature level supports a command.
///
/// # Errors
/// [`Failure::FeatureLevel`] if a member is too old.
pub(crate) async fn check_level(
    node: &Node,
    command: &Command,
    deadline: Instant,
) -> Result<(), Failure> {
    let wanted = command.level();
    if node.reach_level(wanted, deadline).await {
        return Ok(());
    }
    Err(Failure::FeatureLevel { wanted, has: node.feature_level() })
}

/// Converts a reply to a result.
///
/// # Errors
/// The failure that corresponds to the reply's outcome.
pub(crate) fn done(reply: Reply, subject: Subject) -> Result<Reply, Failure> {
    match reply.outcome {
        Outcome::Done => Ok(reply),
        Outcome::Absent => Err(Failure::Absent { part: reply.version, revision: reply.revision }),
        Outcome::CasMismatch => Err(Failure::CasMismatch { part: reply.version }),
        Outcome::Exists => Err(Failure::Exists { part: reply.version }),
        Outcome::TooManyReleases => Err(Failure::TooManyReleases),
        Outcome::InUse => Err(Failure::InUse),
        Outcome::Superseded => Err(Failure::Superseded { subject }),
    }
}

/// Checks the length of the metadata fields, in UTF-16 code units. In Nacos, the application name,
/// the encrypted data key and the author are limited only by their column widths.
///
/// # Errors
/// [`Failure::FieldTooLong`], [`Failure::FieldDoesNotFit`].
pub(crate) fn check_fields(describe: &Describe, writer: &Writer) -> Result<(), Failure> {
    const TAGS: usize = 5;
    /// Maximum length of all tags together, including the commas.
    const TAGS_UNITS: usize = 1024;
    let Describe {
        app,
        tags,
        description,
        used_for,
        effect,
        schema,
        encrypted_data_key,
        keeps_type: _,
    } = describe;
    let all_tags = tags.as_deref().unwrap_or_default();
    // Trailing empty tags are ignored.
    let tags = || all_tags.trim_end_matches(',').split(',');
    if tags().count() > TAGS {
        return Err(Failure::FieldTooLong(format!("too much config_tags, over {TAGS}")));
    }
    let described = [
        ("config_tags", all_tags, TAGS_UNITS),
        ("desc", description.as_str(), 128),
        ("use", used_for, 32),
        ("effect", effect, 32),
        ("schema", schema, 32_768),
    ];
    let too_long = tags().map(|tag| ("tag", tag, 64)).chain(described);
    if let Some((name, _, limit)) = { too_long }.find(|(_, text, limit)| longer(text, *limit)) {
        return Err(Failure::FieldTooLong(format!("too long {name}, over {limit}")));
    }
    let fits =
        !longer(app.as_deref().unwrap_or_default(), 128) && !longer(encrypted_data_key, 1024);
    if fits { check_writer(writer) } else { Err(Failure::FieldDoesNotFit) }
}

/// Checks the length of the author's name, which every history entry stores.
///
/// # Errors
/// [`Failure::FieldDoesNotFit`].
pub(crate) fn check_writer(writer: &Writer) -> Result<(), Failure> {
    if longer(&writer.user, LONGEST_WRITER) { Err(Failure::FieldDoesNotFit) } else { Ok(()) }
}

/// Limits the size of a gray release rule, which is evaluated for every listener.
fn check_rule(rule: &Rule) -> Result<(), Failure> {
    const LIMIT: usize = 65_535;
    if rule.expression().len() > LIMIT {
        return Err(Failure::FieldTooLong(format!("too long betaIps, over {LIMIT}")));
    }
    Ok(())
}

fn longer(text: &str, limit: usize) -> bool {
    text.len() > limit && text.encode_utf16().nth(limit).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_of_descriptive_fields() {
        let with = |change: fn(&mut Describe, String), length: usize| {
            let mut describe = Describe::default();
            change(&mut describe, "x".repeat(length));
            check_fields(&describe, &Writer::default())
                .err()
                .map(|failure| failure.status().as_u16())
        };
        type Change = fn(&mut Describe, String);
        let fields: [(Change, usize, u16); 8] = [
            (|it, text| it.tags = Some(text.replace('x', ",")), 1024, 400),
            (|it, text| it.tags = Some(text), 64, 400),
            (|it, text| it.description = text, 128, 400),
            (|it, text| it.used_for = text, 32, 400),
            (|it, text| it.effect = text, 32, 400),
            (|it, text| it.schema = text, 32_768, 400),
            (|it, text| it.app = Some(text), 128, 500),
            (|it, text| it.encrypted_data_key = text, 1024, 500),
        ];
        for (change, limit, status) in fields {
            assert_eq!((with(change, limit), with(change, limit + 1)), (None, Some(status)));
        }
        for (tags, refused) in [("a,b,c,d,e", false), ("a,b,c,d,e,,", false), ("a,b,c,d,e,f", true)]
        {
            let describe = Describe { tags: Some(tags.to_owned()), ..Describe::default() };
            assert_eq!(check_fields(&describe, &Writer::default()).is_err(), refused, "{tags}");
        }
    }
}
