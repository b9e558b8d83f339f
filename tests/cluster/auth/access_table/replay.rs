//! Sends a subject's requests as each role, and collects every violated expectation.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use tokio::time::Instant;

use super::markers::{MarkerFinder, Sighting};
use super::stage::{ADMIN, ANONYMOUS, Reply, Stage};
use super::table::{Fixture, Rows, Subject};
use crate::auth::fixture::{FORBIDDEN, UNAUTHENTICATED};
use crate::harness::{READY_TIMEOUT, wait_until};

/// One request, and the expectations for it.
#[derive(Clone, Copy)]
struct Row<'a> {
    line: &'a str,
    rows: &'a Rows,
}

struct Replay<'a> {
    fixture: &'a Fixture,
    subject: &'a Subject,
    stage: Stage,
    finder: MarkerFinder,
    findings: Vec<String>,
}

pub(super) async fn run(name: &str) {
    let fixture = Fixture::load();
    let subject = Subject::load(name);
    let stage = Stage::start(&fixture, &subject).await;
    let mut planted = stage.planted.clone();
    for (name, marker) in &fixture.markers {
        let sighting = |text: &String| Sighting { marker: name.clone(), text: stage.expand(text) };
        planted.extend(marker.texts.iter().map(sighting));
    }
    let finder = MarkerFinder::new(&planted);
    let mut replay =
        Replay { fixture: &fixture, subject: &subject, stage, finder, findings: Vec::new() };
    for rows in subject.rows.iter().chain(&fixture.closing) {
        replay.check_rows(rows).await;
    }
    replay.check_audit_records().await;
    replay.check_traces().await;
    assert!(replay.findings.is_empty(), "{} findings in {name}.toml", replay.findings.len());
}

fn has_word(list: &str, word: &str) -> bool {
    list.split_whitespace().any(|it| it == word)
}

fn remove_fields(value: &mut Value, names: &[String]) {
    if let Some(fields) = value.as_object_mut() {
        fields.retain(|name, _| !names.contains(name));
        fields.values_mut().for_each(|it| remove_fields(it, names));
    } else if let Some(items) = value.as_array_mut() {
        items.iter_mut().for_each(|it| remove_fields(it, names));
    }
}

/// Returns a response without its revisions and IDs.
fn comparable(reply: &Reply) -> String {
    let text = reply.text().replace(|it: char| it.is_ascii_hexdigit(), "");
    format!("{} {:?} {text}", reply.status, reply.headers.get("quorate-error"))
}

impl Replay<'_> {
    /// Prints a finding at once, because a later step may panic.
    fn report(&mut self, place: &str, problem: &str) {
        let finding = format!("{place}\n    {problem}");
        println!("{finding}");
        self.findings.push(finding);
    }

    fn roles(&self) -> Vec<String> {
        self.fixture.roles.keys().cloned().chain([ANONYMOUS.to_owned()]).collect()
    }

    async fn check_rows(&mut self, rows: &Rows) {
        let allowed = self.stage.expand(&rows.allowed);
        let (allowed, denied): (Vec<_>, Vec<_>) =
            self.roles().into_iter().partition(|role| has_word(&allowed, role));
        if !rows.changes {
            self.reset(rows).await;
        }
        let once = [String::new()];
        for value in if rows.each.is_empty() { &once[..] } else { &rows.each[..] } {
            self.stage.variables.insert("each".to_owned(), value.clone());
            for line in &rows.requests {
                let row = Row { line, rows };
                if rows.changes {
                    self.check_write(row, &allowed, &denied).await;
                } else {
                    self.check_read(row, &allowed, &denied).await;
                }
            }
        }
    }

    async fn reset(&mut self, rows: &Rows) {
        let count: u32 = self.stage.variables["n"].parse().unwrap();
        self.stage.variables.insert("n".to_owned(), (count + 1).to_string());
        self.stage.run(&self.subject.reset).await;
        self.stage.run(&rows.prepare).await;
    }

    async fn read_state(&self, lines: &[String]) -> Vec<String> {
        let mut state = Vec::new();
        for line in lines {
            let reply = self.stage.send(ADMIN, line, &BTreeMap::new()).await;
            let mut value = reply.json();
            remove_fields(&mut value, &self.fixture.volatile);
            let body = if value.is_null() { reply.text() } else { value.to_string() };
            state.push(format!("{} {body}", reply.status));
        }
        state
    }

    async fn state(&self, rows: &Rows) -> Vec<String> {
        self.read_state(rows.state.as_ref().unwrap_or(&self.subject.state)).await
    }

    async fn newest_config_change(&self) -> Vec<String> {
        self.read_state(std::slice::from_ref(&self.fixture.policy.probe)).await
    }

    /// Sends a request, and checks the markers in its response.
    async fn send(&mut self, role: &str, Row { line, rows }: Row<'_>) -> Reply {
        let reply = match &rows.follow {
            Some(end) => self.stage.follow(role, line, end).await,
            None => self.stage.send(role, line, &rows.headers).await,
        };
        let mut seen = self.finder.find(&reply.body);
        seen.extend(self.finder.find(format!("{:?}", reply.headers).as_bytes()));
        // A response may repeat a name from the request.
        let sent = self.stage.expand(line);
        seen.retain(|it| {
            self.fixture.markers[&it.marker].is_confidential || !sent.contains(&it.text)
        });
        for Sighting { marker, text } in &seen {
            let is_expected = role == ADMIN && has_word(&rows.shows, marker);
            if has_word(&rows.hides, marker) || !is_expected && !self.may_see(role, marker) {
                self.report(line, &format!("LEAK: {role} sees the {marker} {text} in {reply}"));
            }
        }
        for marker in rows.shows.split_whitespace().filter(|_| role == ADMIN) {
            if !seen.iter().any(|it| it.marker == marker) {
                let seen: BTreeSet<_> = seen.iter().map(|it| &it.marker).collect();
                self.report(line, &format!("admin sees no {marker}, only {seen:?}, in {reply}"));
            }
        }
        reply
    }

    fn may_see(&self, role: &str, marker: &str) -> bool {
        has_word(&self.stage.expand(&self.fixture.markers[marker].readers), role)
    }

    async fn send_allowed(&mut self, role: &str, row: Row<'_>) -> Reply {
        let reply = self.send(role, row).await;
        let failure = row.rows.fails.as_ref();
        if !failure.map_or(reply.is_success(), |it| it.status == reply.status) {
            self.report(row.line, &format!("{role} is allowed, but gets {reply}"));
        }
        reply
    }

    async fn send_denied(&mut self, role: &str, row: Row<'_>) {
        let reply = self.send(role, row).await;
        let reason = if role == ANONYMOUS { UNAUTHENTICATED } else { FORBIDDEN };
        let is_denied = reply.status == 403 && reply.text().contains(reason)
            || row.rows.denials.contains(&reply.status);
        if !is_denied {
            self.report(row.line, &format!("{role} is not allowed, but gets {reply}"));
        }
    }

    async fn check_read(&mut self, row: Row<'_>, allowed: &[String], denied: &[String]) {
        let configs = self.newest_config_change().await;
        for role in denied {
            self.send_denied(role, row).await;
        }
        for role in allowed.iter().map(String::as_str).chain([ADMIN]) {
            self.send_allowed(role, row).await;
        }
        if self.newest_config_change().await != configs {
            self.report(row.line, "writes a config, so it needs `changes = true`");
        }
    }

    async fn check_write(&mut self, row: Row<'_>, allowed: &[String], denied: &[String]) {
        self.reset(row.rows).await;
        let mut before = self.state(row.rows).await;
        let configs = self.newest_config_change().await;
        for role in denied {
            self.send_denied(role, row).await;
        }
        let after = self.state(row.rows).await;
        if let Some((old, new)) = before.iter().zip(&after).find(|(old, new)| old != new) {
            self.report(row.line, &format!("a FORBIDDEN WRITE changed {old:.900} to {new:.900}"));
        }
        let plain = self.check_effect(ADMIN, row, &after).await;
        let writes_config = self.newest_config_change().await != configs;
        for role in allowed {
            self.reset(row.rows).await;
            before = self.state(row.rows).await;
            self.check_effect(role, row, &before).await;
        }
        if writes_config && row.rows.bypasses_policy.is_none() {
            self.check_policy(row, &plain).await;
        }
    }

    /// Checks that an allowed write changes the state, which shows that a forbidden one would too.
    async fn check_effect(&mut self, role: &str, row: Row<'_>, before: &[String]) -> Reply {
        let reply = self.send_allowed(role, row).await;
        // After a finding, the test has failed, so it does not wait for further effects.
        let patience =
            if self.findings.is_empty() { READY_TIMEOUT / 3 } else { READY_TIMEOUT / 100 };
        let deadline = Instant::now() + patience;
        let replay = &*self;
        let is_changed = wait_until("a verdict", READY_TIMEOUT, async || {
            let is_changed = replay.state(row.rows).await != before;
            (is_changed || Instant::now() > deadline).then_some(is_changed)
        });
        if !is_changed.await {
            self.report(row.line, &format!("{role} changes nothing that `state` reads: {reply}"));
        }
        reply
    }

    /// Repeats a config write under a policy that exempts the config, and under one that protects it.
    async fn check_policy(&mut self, row: Row<'_>, plain: &Reply) {
        let fixture = self.fixture;
        self.reset(row.rows).await;
        self.stage.run(&fixture.policy.protect).await;
        let before = self.state(row.rows).await;
        let configs = self.newest_config_change().await;
        let blocked = self.send(ADMIN, row).await;
        let code = blocked.headers.get("quorate-error");
        let has_code = if blocked.kind.is_empty() {
            code.is_some_and(|it| it == "approval_required")
        } else {
            blocked.kind == plain.kind
        };
        if blocked.status != 409 || !has_code || !blocked.text().contains("1 approval") {
            self.report(
                row.line,
                &format!("a policy must block this write, but it gets {blocked}"),
            );
        }
        if self.state(row.rows).await != before || self.newest_config_change().await != configs {
            self.report(row.line, "a write that the policy blocks changes the state");
        }
        self.stage.run(&fixture.policy.exempt).await;
        let exempt = self.check_effect(ADMIN, row, &before).await;
        if comparable(&exempt) != comparable(plain) {
            self.report(row.line, &format!("an exempt write gets {exempt} instead of {plain}"));
        }
        self.stage.run(&fixture.policy.remove).await;
    }

    /// Checks that a person can read the audit record of every request, allowed or denied.
    async fn check_audit_records(&mut self) {
        let page = self.stage.send(ADMIN, "GET /quorate/v1/audit", &BTreeMap::new()).await.json();
        assert_eq!(page["isCut"], false);
        for record in page["records"].as_array().unwrap() {
            let [action, resource, details] =
                ["action", "resource", "details"].map(|it| record[it].as_str().unwrap_or_default());
            let is_word = |it: char| it.is_ascii_lowercase() || it == ' ' || it == '-';
            let is_named = record["outcome"] != "done" || !resource.contains("(unnamed)");
            let is_readable = !action.is_empty()
                && action.chars().all(is_word)
                && !resource.is_empty()
                && !resource.contains(['{', '='])
                && !details.contains('{');
            if !is_named || !is_readable {
                self.report("audit log", &format!("has the unreadable record {record}"));
            }
        }
    }

    /// Checks the gRPC pushes of each role, the log, the audit files and the webhook deliveries.
    async fn check_traces(&mut self) {
        for role in self.roles() {
            for Sighting { marker, text } in self.finder.find(self.stage.pushes(&role).as_bytes()) {
                if !self.may_see(&role, &marker) {
                    self.report("gRPC pushes", &format!("LEAK: {role} sees the {marker} {text}"));
                }
            }
        }
        let last = self.stage.expand("$last_change");
        let receiver = &self.stage.receiver;
        let deliveries = wait_until("the last webhook delivery", READY_TIMEOUT, async || {
            let bodies: String = receiver.requests().into_iter().map(|it| it.body).collect();
            bodies.contains(&last).then_some(bodies)
        });
        let deliveries = deliveries.await;
        let node = &self.stage.cluster.nodes()[0];
        let directories = ["audit", "audit/changes"].map(|it| node.data_dir().join(it));
        let paths = directories.iter().flat_map(|it| std::fs::read_dir(it).unwrap());
        let files = paths.map(|it| it.unwrap().path()).filter(|it| it.is_file());
        let audit: Vec<u8> = files.flat_map(|it| std::fs::read(it).unwrap()).collect();
        let log = node.log();
        for (place, bytes) in [
            ("log", log.as_bytes()),
            ("audit files", &audit[..]),
            ("webhook", deliveries.as_bytes()),
        ] {
            let seen = self.finder.find(bytes);
            if seen.is_empty() {
                self.report(place, "has no marker at all, so the search proves nothing");
            }
            for Sighting { marker, text } in seen {
                if self.fixture.markers[&marker].is_confidential {
                    self.report(place, &format!("LEAK: has the {marker} {text}"));
                }
            }
        }
    }
}
