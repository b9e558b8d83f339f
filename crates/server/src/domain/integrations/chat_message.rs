//! The text of a chat message: what happened, where, why, and the command to run next.
//!
//! The limits below keep a message within 2,048 bytes, which is WeCom's limit and the lowest of the
//! four services. The fixed text has no `&`, `<` or `>`, which Slack would need escaped.

use std::cmp::Reverse;
use std::net::{IpAddr, SocketAddrV4};

use quorate_core::key::GroupKey;
use quorate_core::store::State;

use crate::codec::date::iso8601;
use crate::domain::events::event::{
    CONFIG_CHANGED, FeedEvent, GAP, SERVICE_DOWN, SERVICE_RECOVERED,
};
use crate::domain::operation::config_name::ConfigName;
use crate::domain::policy::stored::NamespacePolicy;
use crate::platform::clock;

/// The type of the event that `webhook test` sends.
pub(super) const TEST_EVENT: &str = "webhook.test";
const PENDING: &str = "rollout.pending";
/// The events of a chat webhook that selects no types.
pub(super) const DEFAULT_CHAT_TYPES: [&str; 8] = [
    "policy.emergency",
    PENDING,
    "rollout.paused",
    "rollout.rolled_back",
    "rollout.stalled",
    "rollout.unrecovered",
    SERVICE_DOWN,
    SERVICE_RECOVERED,
];

const MAX_SUMMARY_LINES: usize = 7;
const MAX_CONFIGS: usize = 3;
const MAX_CONFIG_BYTES: usize = 200;
const MAX_NAME_BYTES: usize = 100;
const MAX_REASON_BYTES: usize = 800;
/// File extensions that are not top-level domains, so that a name with one cannot become a link.
const PLAIN_EXTENSIONS: [&str; 6] = ["json", "toml", "txt", "xml", "yaml", "yml"];

/// Returns whether an event gets a chat message. Every rollout begins as pending, which is of
/// interest only if reviewers must act.
pub(super) fn has_chat_message(state: &State, event: &FeedEvent) -> bool {
    let needs_approval = |key: &ConfigName| {
        let key = GroupKey::parse(&key.namespace, &key.group, &key.data_id).ok()?;
        let policy = NamespacePolicy::load(state, key.namespace());
        Some(policy.requirements([&key], clock::unix_ms()).ok()?.approvals > 0)
    };
    // If the policy cannot be read, a needless request is better than a missing one.
    event.kind != PENDING || event.configs.iter().any(|key| needs_approval(key).unwrap_or(true))
}

/// Returns the message for an event. It starts with `Quorate`, which a bot can require as a keyword.
pub(super) fn chat_text(event: &FeedEvent) -> String {
    let mut lines = vec![format!("Quorate: {}", headline(event))];
    let changed = event.changes.iter().map(|change| &change.key);
    let keys: Vec<_> =
        if event.configs.is_empty() { changed.collect() } else { event.configs.iter().collect() };
    let namespace =
        event.namespace.as_deref().filter(|_| keys.is_empty() && event.service.is_none());
    if let Some(service) = &event.service {
        lines.push(format!("Service: {}", inert(&service.full_name(), MAX_CONFIG_BYTES)));
        lines.push(format!("Outage began: {}", iso8601(service.down_since_ms)));
        lines.push(format!("Subscribers: {}", service.subscribers));
    }
    lines.extend(namespace.map(|it| format!("Namespace: {}", inert(it, MAX_NAME_BYTES))));
    lines.extend(keys.iter().take(MAX_CONFIGS).map(|key| {
        let name = format!("{}/{}/{}", key.namespace, key.group, key.data_id);
        format!("Config: {}", inert(&name, MAX_CONFIG_BYTES))
    }));
    if keys.len() > MAX_CONFIGS {
        lines.push(format!("Other configs: {}", keys.len() - MAX_CONFIGS));
    }
    lines.extend(event.actor.iter().map(|it| format!("By: {}", inert(it, MAX_NAME_BYTES))));
    lines.extend(event.reason.iter().map(|it| format!("Reason: {}", inert(it, MAX_REASON_BYTES))));
    lines.push(format!("Time: {}", event.time));
    lines.extend(next_commands(event));
    lines.join("\n")
}

/// The message for several events of one namespace, of which all or none are service events.
#[derive(Default)]
pub(super) struct ChatSummary {
    pub(super) events: usize,
    outages: usize,
    recoveries: usize,
    lines: Vec<SummaryLine>,
}

/// The latest event of a service, a rollout or a config.
struct SummaryLine {
    subject: String,
    text: String,
    importance: usize,
}

impl SummaryLine {
    fn new(event: &FeedEvent) -> Self {
        if let Some(service) = &event.service {
            let subject = service.full_name();
            let count = service.subscribers;
            let name = inert(&subject, MAX_CONFIG_BYTES);
            let (text, importance) = if event.kind == SERVICE_DOWN {
                (format!("Down: {name} (subscribers: {count})"), count.saturating_add(1))
            } else {
                (format!("Recovered: {name}"), 0)
            };
            return Self { subject, text, importance };
        }
        let key = event.configs.first().or(event.changes.first().map(|it| &it.key));
        let name = key.map(|it| inert(&format!("{}/{}", it.group, it.data_id), MAX_NAME_BYTES));
        let text = headline(event) + &name.map(|it| format!(": {it}")).unwrap_or_default();
        let subject = event.rollout.map_or_else(|| text.clone(), |id| id.to_string());
        Self { subject, text, importance: DEFAULT_CHAT_TYPES.contains(&&*event.kind).into() }
    }
}

impl ChatSummary {
    pub(super) fn add(&mut self, event: &FeedEvent) {
        self.events += 1;
        self.outages += usize::from(event.kind == SERVICE_DOWN);
        self.recoveries += usize::from(event.kind == SERVICE_RECOVERED);
        let line = SummaryLine::new(event);
        self.lines.retain(|it| it.subject != line.subject);
        self.lines.push(line);
        self.lines.sort_by_key(|it| Reverse(it.importance));
        self.lines.truncate(MAX_SUMMARY_LINES);
    }

    pub(super) const fn is_about_services(&self) -> bool {
        self.outages + self.recoveries > 0
    }

    pub(super) fn text(&self, namespace: &str) -> String {
        let mut lines = vec![match (self.outages, self.recoveries) {
            (0, 0) => format!("Quorate: summary of {} events", self.events),
            (down, 0) => format!("Quorate: {down} services are down"),
            (0, up) => format!("Quorate: {up} services have recovered"),
            (down, up) => format!("Quorate: services went down ({down}) and recovered ({up})"),
        }];
        if !namespace.is_empty() {
            lines.push(format!("Namespace: {}", inert(namespace, MAX_NAME_BYTES)));
        }
        lines.extend(self.lines.iter().map(|it| it.text.clone()));
        if self.events > self.lines.len() {
            lines.push(format!("Other events: {}", self.events - self.lines.len()));
        }
        let commands: &[_] = if self.is_about_services() {
            &["service list"]
        } else {
            &["rollout ls", "config history"]
        };
        let scope = namespace_flag(namespace);
        lines.extend(commands.iter().map(|it| format!("Inspect: quorate {it}{scope}")));
        lines.join("\n")
    }
}

fn headline(event: &FeedEvent) -> String {
    let kind = event.kind.as_str();
    let Some(id) = event.rollout else {
        let text = match kind {
            CONFIG_CHANGED => "configs were changed",
            GAP => "some notifications may be missing",
            SERVICE_DOWN => "a service is down",
            SERVICE_RECOVERED => "a service has recovered",
            TEST_EVENT => "this is a test message",
            "policy.frozen" => "a freeze was added",
            "policy.emergency" => "an emergency change bypassed the policy",
            other => other,
        };
        return text.to_owned();
    };
    let state = kind.trim_start_matches("rollout.");
    let what = match state {
        "pending" => "needs approval".to_owned(),
        "approved" => "received an approval".to_owned(),
        "running" | "step" => "is running".to_owned(),
        "paused" => "is paused".to_owned(),
        "stalled" => "cannot start".to_owned(),
        "unrecovered" => "has unhealthy clients after its rollback".to_owned(),
        "recovered" => "has no unhealthy client after its rollback".to_owned(),
        "conflicted" => "conflicts with another change".to_owned(),
        "rolled_back" | "rejected" | "cancelled" | "reverted" => {
            format!("was {}", state.replace('_', " "))
        }
        _ => state.replace('_', " "),
    };
    let step = event.step.map(|step| format!(" at step {step}")).unwrap_or_default();
    format!("rollout {id} {what}{step}")
}

/// Returns whether a name means nothing special to a shell or a chat client.
fn is_pasteable(name: &str) -> bool {
    name.len() <= MAX_CONFIG_BYTES
        && name.starts_with(char::is_alphanumeric)
        && name.chars().all(|it| it.is_ascii_alphanumeric() || "-_/".contains(it))
}

fn namespace_flag(namespace: &str) -> String {
    let fits = namespace.len() <= MAX_NAME_BYTES / 2 && is_pasteable(namespace);
    if fits { format!(" -n {namespace}") } else { String::new() }
}

/// Returns the lines with commands, which people paste into a shell.
fn next_commands(event: &FeedEvent) -> Vec<String> {
    let changed = event.changes.first().map(|it| &it.key.namespace);
    let scope =
        event.namespace.as_ref().or(changed).map(|it| namespace_flag(it)).unwrap_or_default();
    let service = event.service.as_ref().map(|it| it.full_name()).filter(|it| is_pasteable(it));
    let command = match (event.kind.as_str(), event.rollout) {
        (kind, Some(id)) => {
            let actions: &[_] = match kind {
                PENDING => &[("Review", "show"), ("Approve", "approve"), ("Reject", "reject")],
                "rollout.paused" => {
                    &[("Inspect", "show"), ("Continue", "resume"), ("Roll back", "abort")]
                }
                _ => &[("Inspect", "show")],
            };
            let line =
                |(label, verb): &(&str, &str)| format!("{label}: quorate rollout {verb} {id}");
            return actions.iter().map(line).collect();
        }
        (TEST_EVENT, None) => "webhook ls".to_owned(),
        (SERVICE_DOWN | SERVICE_RECOVERED, None) => {
            service.map_or_else(|| format!("doctor{scope}"), |it| format!("service events {it}"))
        }
        (GAP, None) => "rollout ls".to_owned(),
        (_, None) => format!("config history{scope}"),
    };
    vec![format!("Inspect: quorate {command}")]
}

/// Returns a user's text as one line of at most `max_bytes`, in which no chat client finds a
/// mention, a link or markup. Plain text has no escape syntax, and clients link whatever resembles
/// a host name, so the characters with a special meaning are replaced with similar ones.
fn inert(text: &str, max_bytes: usize) -> String {
    let mut result = String::new();
    let mut characters = text.chars();
    let mut is_in_address = starts_with_address(text);
    while let Some(character) = characters.next() {
        let rest = characters.as_str();
        if character == ' ' {
            is_in_address = starts_with_address(rest);
        }
        result.push(match character {
            other if is_in_address => other,
            '@' => '＠',
            '<' => '＜',
            '>' => '＞',
            '&' => '＆',
            '[' => '［',
            ']' => '］',
            '*' => '＊',
            '`' => '｀',
            '.' if continues_host_name(rest) => '\u{2024}',
            ':' if rest.starts_with(|it: char| !it.is_whitespace() && !it.is_ascii_digit()) => '：',
            // Invisible characters could hide a host name, or change the direction of the text.
            '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{feff}' => ' ',
            '\u{2060}'..='\u{2069}' => ' ',
            other if other.is_control() || other.is_whitespace() => ' ',
            other => other,
        });
    }
    if result.len() > max_bytes {
        result.truncate(result.floor_char_boundary(max_bytes.saturating_sub('…'.len_utf8())));
        // Drop the rest of a cut extension, which can be a top-level domain: `.toml` has `.to`.
        let stem = result.trim_end_matches(|it: char| it.is_ascii_lowercase()).strip_suffix('.');
        result = format!("{}…", stem.unwrap_or(&result));
    }
    result
}

/// Returns whether the first word is only an IP address, which people need to copy.
fn starts_with_address(text: &str) -> bool {
    let word = text.split(' ').next().unwrap_or_default().trim_matches(['"', '(', ')', ',', '.']);
    word.parse::<IpAddr>().is_ok() || word.parse::<SocketAddrV4>().is_ok()
}

/// Returns whether the text after a dot can continue a host name or an IP address. The end of a
/// sentence, a decimal fraction and a plain file extension cannot.
fn continues_host_name(rest: &str) -> bool {
    let after = rest.trim_start_matches(char::is_alphanumeric);
    let label = rest.strip_suffix(after).unwrap_or_default();
    let is_last = !after.strip_prefix('.').is_some_and(|it| it.starts_with(char::is_alphanumeric));
    let is_plain =
        label.starts_with(|it: char| it.is_ascii_digit()) || PLAIN_EXTENSIONS.contains(&label);
    !(label.is_empty() || is_last && is_plain)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::events::event::EventService;

    fn event(kind: &str, text: &str, configs: usize) -> FeedEvent {
        let namespace = "prod".to_owned();
        let group = "G".to_owned();
        FeedEvent {
            kind: kind.to_owned(),
            time: "2027-01-05T09:30:00.120+00:00".to_owned(),
            actor: Some(text.to_owned()),
            namespace: Some(text.to_owned()),
            rollout: Some(7),
            step: Some(2),
            reason: Some(text.to_owned()),
            configs: vec![ConfigName { namespace, group, data_id: text.to_owned() }; configs],
            ..FeedEvent::default()
        }
    }

    #[test]
    fn message_names_event_configs_reason_and_commands() {
        let expected = "Quorate: rollout 7 is paused at step 2\nConfig: prod/G/a\nBy: a\n\
                        Reason: a\nTime: 2027-01-05T09:30:00.120+00:00\n\
                        Inspect: quorate rollout show 7\nContinue: quorate rollout resume 7\n\
                        Roll back: quorate rollout abort 7";
        assert_eq!(chat_text(&event("rollout.paused", "a", 1)), expected);
        let frozen = chat_text(&FeedEvent { rollout: None, ..event("policy.frozen", "a", 0) });
        assert!(frozen.starts_with("Quorate: a freeze was added\nNamespace: a\n"), "{frozen}");
    }

    #[test]
    fn user_text_cannot_mention_link_or_add_lines() {
        let text = "<!channel> <at user_id=\"all\"></at> <@all> &lt; [a](https://b.example) *c*\n\
                    Approve: `d`\u{2028}www.e.example f.\u{200b}example 192.0.2.1/g mailto:h";
        for configs in [0, 1] {
            let message = chat_text(&event("rollout.rolled_back", text, configs));
            assert_eq!(message.lines().count(), 6, "{message}");
            assert!(!message.contains(['<', '>', '@', '&', '[', '*', '`', '\u{2028}', '\u{200b}']));
            for link in ["://", ".example", "www.", "192.0", "mailto:"] {
                assert!(!message.contains(link), "{link} in {message}");
            }
        }
    }

    #[test]
    fn outage_message_names_service_as_inert_text() {
        let [namespace, group, name] = ["prod", "G", "<@all>"].map(str::to_owned);
        let service = Some(EventService {
            namespace,
            group,
            name,
            subscribers: 5,
            ..EventService::default()
        });
        let text = chat_text(&FeedEvent { rollout: None, service, ..event(SERVICE_DOWN, "a", 0) });
        let start = "Quorate: a service is down\nService: prod/G/＜＠all＞\n";
        assert!(text.starts_with(start) && text.contains("Subscribers: 5\n"), "{text}");
        assert!(text.ends_with("Inspect: quorate doctor -n a"), "{text}");
    }

    #[test]
    fn ordinary_text_is_unchanged() {
        let text = "Paused by ada: app.yaml in DEFAULT_GROUP is 0.25 at 10:30, not 1.5s. 已回滚。";
        assert_eq!(inert(text, 200), text);
        let text = r#"Instance "10.0.0.1" failed: 10.0.0.2:80, fd00::a, 10.0.0.3."#;
        assert_eq!(inert(text, 200), text);
    }

    #[test]
    fn cut_extension_does_not_become_a_domain() {
        assert_eq!(inert("name.toml and more", 10), "name…");
    }

    #[test]
    fn longest_message_fits_wecom_limit() {
        for text in ["a", "@", "测", "😀", "a.toml "].map(|it| it.repeat(3000)) {
            for kind in ["rollout.pending", "rollout.paused", "rollout.conflicted"] {
                let rollout = Some(u64::MAX);
                let step = Some(u32::MAX);
                let message = chat_text(&FeedEvent { rollout, step, ..event(kind, &text, 1003) });
                assert!(message.len() <= 2048, "{} bytes", message.len());
                assert!(message.contains("Other configs: 1000\n"), "{message}");
                assert!(message.ends_with(&u64::MAX.to_string()), "{message}");
            }
        }
    }
}
