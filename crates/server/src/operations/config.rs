//! Publish, get and remove one configuration.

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

/// How new the state that answers a read must be.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Freshness {
    /// Whatever this node has applied.
    #[default]
    Local,
    /// Every write that was acknowledged anywhere before the read.
    Linearizable,
    /// At least this revision.
    AtLeast(Revision),
    /// Both of the above.
    LinearizableAtLeast(Revision),
}

/// Waits until this node may answer.
///
/// # Errors
/// [`Failure::Read`] when it may not by the deadline.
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

/// What a client sees of a configuration, and the revision it was read at. An explicit tag never
/// falls back to the formal content.
pub(crate) fn get<'a>(
    node: &Node,
    key: &Allowed<Read, GroupKey>,
    labels: impl FnOnce() -> &'a Labels,
    is_explicit: bool,
) -> (Option<Seen>, Revision) {
    let (seen, revision) = node.store().seen(key, labels);
    (seen.filter(|seen| !is_explicit || matches!(seen, Seen::Gray(..))), revision)
}

/// The formal content with all that is said of it.
pub(crate) fn datum(node: &Node, key: &Allowed<Read, GroupKey>) -> Option<ConfigDatum> {
    node.store().config(key).0
}

/// Whether there is a formal content.
pub(crate) fn exists(node: &Node, key: &GroupKey) -> bool {
    node.store().md5(key).is_some()
}

/// What everybody sees of a configuration.
pub(crate) fn standing(node: &Node, key: &Allowed<Read, GroupKey>) -> Standing {
    node.store().standing(key)
}

/// The md5 that one client sees.
pub(crate) fn md5_for(node: &Node, key: &Allowed<Read, GroupKey>, labels: &Labels) -> Option<Md5> {
    node.store().md5_for(key, labels)
}

/// Publishes and answers after a majority has it and this node has applied it.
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
    // A large content takes long to check: the deadline is that of the agreement.
    let deadline = deadline + begun.elapsed();
    let (key, is_release) = (GroupKey::clone(&request.key), request.rule.is_some());
    let ended = propose(node, Subject::Config(key), request.into_command(), deadline).await;
    let is_other = matches!(ended, Err(Failure::CasMismatch { .. }));
    if is_other && is_release { Err(Failure::ReleaseCasMismatch) } else { ended }
}

/// A request whose type is that of the configuration that is there, if it says none.
pub(crate) fn settled(node: &Node, mut request: PublishRequest) -> PublishRequest {
    let PublishRequest { key, content_type, describe, .. } = &mut request;
    settle_type(node, key, content_type, describe);
    request
}

/// A content that is checked by the type of what is there (`true`) waits until this node knows that: it may have
/// been published at another one just now.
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

/// Who says no type leaves the one that is there, by which the content is checked.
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
    // This node may be behind: apply knows the type that is there. Until all members can apply that, what
    // this node knows must do.
    describe.keeps_type = node.feature_level() >= KEEPING_LEVEL;
}

/// Publishes, and waits for the key's listeners when that is wished. That some did not hear of it
/// in time is no failure.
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

/// The checks before a publish is proposed: its fields, whether there is room for it, and what its
/// namespace demands.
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
    // A release has no type of its own: its content is of the formal one's.
    let formal = request.rule.as_ref().and_then(|_| node.store().config(&request.key).0);
    let kind = formal.map_or(request.content_type, |formal| formal.content_type());
    validation::check(node, &request.key, kind, &request.content).await
}

/// Gives a configuration other tags and another description; what is `None` stays as it is.
///
/// # Errors
/// [`Failure::Absent`] when there is none; any other says whether anything may have been written.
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
    // It may have been published at another node just now.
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
        // What was published already need not pass the checks of today.
        Ok((Some(request.into_command()), ()))
    };
    compare_and_set(node, Subject::Config(GroupKey::clone(key)), deadline, decide).await.map(drop)
}

/// What a release may be called that somebody names by `tag`: by its whole name, or by the tag that it is for.
pub(crate) fn releases_of(tag: String) -> Vec<String> {
    let of_tag = Rule::Tag(tag.as_str().into()).release_name();
    vec![tag, of_tag]
}

/// Ends a gray release, the first that there is of these; one that is not there has ended already.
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
        // It may have been published at another node just now.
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

/// Removes; what is not there is removed already.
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

/// Proposes a command, if the cluster can apply it, and tells its refusals from its success.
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

/// Waits until the cluster can apply a command, if it comes to that.
///
/// # Errors
/// [`Failure::FeatureLevel`]: some member cannot.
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

/// A reply that says that it was done.
///
/// # Errors
/// What it says instead.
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

/// The limits of the descriptive fields, in UTF-16 units. The last three have
/// none in the reference but the width of their columns.
///
/// # Errors
/// [`Failure::FieldTooLong`], [`Failure::FieldDoesNotFit`].
pub(crate) fn check_fields(describe: &Describe, writer: &Writer) -> Result<(), Failure> {
    const TAGS: usize = 5;
    /// Of all of them as they are stored, with their commas.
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
    // Empty pieces at the end do not count.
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

/// Who writes is kept with each record of the history.
///
/// # Errors
/// [`Failure::FieldDoesNotFit`].
pub(crate) fn check_writer(writer: &Writer) -> Result<(), Failure> {
    if longer(&writer.user, LONGEST_WRITER) { Err(Failure::FieldDoesNotFit) } else { Ok(()) }
}

/// The addresses of a release are looked at for each listener.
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
