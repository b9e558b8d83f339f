//! Generates files whose keys and values are easy to misread, in each of the four formats.

use std::collections::BTreeMap;

use quorate::document::format::DocumentFormat::{self, Json, Properties, Toml, Xml, Yaml};
use quorate::document::lookup;
use serde_json::{Value, json};

use crate::harness::{Client, TestRng};

pub(crate) const VALUES: [&str; 7] =
    ["v1", "v2", "jdbc:mysql://db1:3306/x", "it's a long text", "测试", "say \"hi\"", r"C:\dir"];
const CONDITIONS: [&str; 7] = ["dev", "prod", "dev,test", "dev | test", "!prod", "default", ""];

enum Node {
    Text(&'static str),
    List(Vec<Node>),
    Mapping(Vec<(&'static str, Node)>),
}

/// Writes one file. Two writers with the same seed differ only from their `changed` choices on.
struct FileWriter {
    rng: TestRng,
    choices: usize,
    changed: Option<usize>,
    /// Whether the current YAML document has defined its anchor.
    has_anchor: bool,
    /// The spelling of `max-size` in the current document. Spring does not define which of two wins.
    size: &'static str,
}

impl FileWriter {
    fn below(&mut self, bound: usize) -> usize {
        self.choices += 1;
        (self.rng.below(bound) + usize::from(self.changed == Some(self.choices))) % bound
    }

    fn text(&mut self) -> Node {
        // Equal values show whether a replacement changes only the named key.
        let bound = [2, VALUES.len()][self.below(2)];
        Node::Text(VALUES[self.below(bound)])
    }

    fn mapping(&mut self, mut fields: Vec<(&'static str, Node)>) -> Node {
        let first = self.below(fields.len());
        fields.rotate_left(first);
        let dropped = self.below(fields.len().div_ceil(2) + 1).min(fields.len() - 1);
        Node::Mapping(fields.split_off(dropped))
    }

    fn leaves(&mut self, names: &[&'static str]) -> Node {
        let fields = names.iter().map(|it| (*it, self.text())).collect();
        self.mapping(fields)
    }

    fn rules(&mut self) -> Node {
        Node::List(vec![self.leaves(&["count"]), self.leaves(&["count"])])
    }

    fn service(&mut self) -> Node {
        let fields =
            vec![(self.size, self.text()), ("pool", self.leaves(&["size"])), ("url", self.text())];
        self.mapping(fields)
    }

    fn document(&mut self) -> Node {
        self.size = ["max-size", "maxSize", "max_size"][self.below(3)];
        let origins = ["[/**]", "[a.b:c]"].map(|it| (it, self.leaves(&["allowed-origins"])));
        let fields = vec![
            ("my-db", self.service()),
            ("web", self.service()),
            ("tenants", self.leaves(&["[t1]", "[t-1]"])),
            ("routes", self.leaves(&["[/Orders]", "[/orders]"])),
            ("cors", self.mapping(origins.into())),
            ("hosts", Node::List(vec![self.text(), self.text()])),
            ("rules", self.rules()),
        ];
        self.mapping(fields)
    }

    /// Writes a string in double quotes, possibly with escape sequences that it does not need.
    fn quoted(&mut self, format: DocumentFormat, text: &str) -> String {
        let quoted = json!(text).to_string();
        match (self.below(4), format) {
            (0, Json) => quoted.replace('/', r"\/"),
            (0, Yaml) => quoted.replace('o', r"\x6f"),
            (1, _) => quoted.replace('测', r"\u6d4b").replace('s', r"\u0073"),
            _ => quoted,
        }
    }

    fn yaml_scalar(&mut self, text: &str, indent: &str, is_flow: bool) -> String {
        let is_plain = !(text.starts_with(['[', '!']) || is_flow && text.contains(','));
        match self.below(5) {
            0 => self.quoted(Yaml, text),
            1 if is_plain => text.replace(" long", &format!("\n{indent}  long")),
            2.. if is_plain => text.to_owned(),
            _ => format!("'{}'", text.replace('\'', "''")),
        }
    }

    /// Returns what follows the colon of a key, or the dash of an item.
    fn yaml(&mut self, node: &Node, indent: &str, is_flow: bool, has_merge: bool) -> String {
        let is_inner_flow = is_flow || self.below(if indent.is_empty() { 12 } else { 3 }) == 0;
        let inner = format!("{indent}  ");
        let mut entries: Vec<_> = match node {
            Node::Text(text) => return format!(" {}", self.yaml_scalar(text, indent, is_flow)),
            Node::List(items) => {
                let dash = if is_inner_flow { "" } else { "-" };
                let item = |it| dash.to_owned() + &self.yaml(it, &inner, is_inner_flow, false);
                items.iter().map(item).collect()
            }
            Node::Mapping(fields) => {
                fields.iter().map(|it| self.yaml_entry(it, &inner, is_inner_flow)).collect()
            }
        };
        if has_merge {
            entries.insert(self.below(entries.len() + 1), "<<: *base".to_owned());
        }
        match node {
            Node::List(_) if is_inner_flow => format!(" [{}]", entries.join(",").trim_start()),
            _ if is_inner_flow => format!(" {{{}}}", entries.join(", ")),
            Node::Text(_) | Node::List(_) | Node::Mapping(_) => {
                entries.iter().flat_map(|it| ["\n", indent, it]).collect()
            }
        }
    }

    fn yaml_entry(&mut self, (name, node): &(&str, Node), indent: &str, is_flow: bool) -> String {
        if let Node::Mapping(fields) = node
            && *name == "pool"
            && self.below(2) == 0
        {
            return format!("pool.size:{}", self.yaml(&fields[0].1, indent, is_flow, false));
        }
        let is_base = *name == "my-db" && self.below(3) > 0;
        self.has_anchor |= is_base;
        let key = self.yaml_scalar(name, indent, is_flow);
        let value = self.yaml(node, indent, is_flow, *name == "web" && self.has_anchor);
        format!("{key}:{}{value}", if is_base { " &base" } else { "" })
    }

    fn properties(&mut self, path: &str, node: &Node) -> String {
        match node {
            Node::Text(text) => {
                let value = text.replace('\\', r"\\").replace("测试", r"\u6d4b\u8bd5");
                let value = match self.below(3) {
                    0 => value.replace(':', r"\:"),
                    1 => value.replace("3306", "33\\\n  06"),
                    _ => value,
                };
                let key = path.get(1..).unwrap().replace(".[", "[").replace(':', r"\:");
                let letter = ["s", "s", r"\u0073"][self.below(3)];
                format!("{}={value}\n", key.replace('s', letter))
            }
            Node::List(items) => {
                let item = |(at, it)| self.properties(&format!("{path}[{at}]"), it);
                items.iter().enumerate().map(item).collect()
            }
            Node::Mapping(fields) => {
                let field = |(name, it): &(_, _)| self.properties(&format!("{path}.{name}"), it);
                fields.iter().map(field).collect()
            }
        }
    }

    /// Writes JSON, or TOML with inline tables.
    fn braces(&mut self, format: DocumentFormat, node: &Node, is_root: bool) -> String {
        match node {
            Node::Text(text) => self.quoted(format, text),
            Node::List(items) => {
                let items = Vec::from_iter(items.iter().map(|it| self.braces(format, it, false)));
                format!("[{}]", items.join(", "))
            }
            Node::Mapping(fields) => {
                let sign = if format == Toml { " =" } else { ":" };
                let entries = Vec::from_iter(fields.iter().map(|(name, node)| {
                    let (name, node) = match node {
                        Node::Mapping(inner) if *name == "pool" && self.below(2) == 0 => {
                            ("pool.size", &inner[0].1)
                        }
                        Node::Text(_) | Node::List(_) | Node::Mapping(_) => (*name, node),
                    };
                    let key = self.quoted(format, name);
                    format!("{key}{sign} {}", self.braces(format, node, false))
                }));
                match format {
                    Toml if is_root => entries.join("\n"),
                    Toml => format!("{{{}}}", entries.join(", ")),
                    Yaml | Properties | Json | Xml => format!("{{{}}}", entries.join(",\n")),
                }
            }
        }
    }

    fn spring_document(&mut self, format: DocumentFormat, condition: &'static str) -> String {
        const KEY: &str = "spring.config.activate.on-profile";
        let mut root = self.document();
        if let Node::Mapping(fields) = &mut root
            && !condition.is_empty()
        {
            fields.push((KEY, Node::Text(condition)));
        }
        self.has_anchor = false;
        if format == Yaml { self.yaml(&root, "", false, false) } else { self.properties("", &root) }
    }

    fn write(mut self, format: DocumentFormat) -> String {
        let is_list = self.below(8) == 0;
        if matches!(format, Json | Toml) || is_list && format == Yaml {
            let root = if is_list && format != Toml { self.rules() } else { self.document() };
            return match format {
                Yaml => self.yaml(&root, "", false, false),
                Properties | Json | Toml | Xml => self.braces(format, &root, true),
            };
        }
        let first = self.below(3);
        let mut conditions = vec![""];
        for _ in 0..self.below(4) {
            conditions.push(CONDITIONS[self.below(CONDITIONS.len())]);
        }
        let mut documents =
            Vec::from_iter(conditions.into_iter().map(|it| self.spring_document(format, it)));
        let last = documents.len() - 1;
        documents.swap(last, last - usize::from(first == 0).min(last));
        documents.join(if format == Yaml { "\n---" } else { "#---\n" }) + "\n"
    }
}

/// Returns a file. Another `changed` choice gives another version of it.
pub(crate) fn generate(format: DocumentFormat, seed: u64, changed: Option<usize>) -> String {
    let rng = TestRng::from_seed(seed);
    FileWriter { rng, choices: 0, changed, has_anchor: false, size: "" }.write(format)
}

/// Returns what `get --key` reads for each top-level key and each scalar in it. `profile` is "" or
/// starts with `@`.
pub(crate) fn read_all(
    format: DocumentFormat,
    text: &str,
    profile: &str,
) -> BTreeMap<String, Value> {
    let profile = if matches!(format, Yaml | Properties) { profile } else { "" };
    let mut all = BTreeMap::new();
    for parent in ["my-db", "web", "tenants", "routes", "cors", "hosts", "rules", "spring", "[0]"] {
        let Ok(value) = lookup::get(format, text, &format!("{parent}{profile}")) else { continue };
        for (path, scalar) in value.as_object().into_iter().flatten() {
            let usual = if format == Yaml { path.replace(".[", "[") } else { path.clone() };
            all.insert(usual + profile, scalar.clone());
        }
        all.insert(format!("{parent}{profile}"), value);
    }
    all
}

/// Publishes the files as one change, with their indexes as data IDs, in the format's own group.
pub(crate) async fn publish(client: &Client, format: DocumentFormat, files: &[String]) {
    let kind = format.content_type().as_str();
    let publish = |(at, text): (usize, _)| json!({"publish": {"group": kind, "dataId": at.to_string(), "type": kind, "content": text}});
    let changes = json!({"changes": Vec::from_iter(files.iter().enumerate().map(publish))});
    post(client, "changes", &changes).await;
}

pub(crate) async fn post(client: &Client, path: &str, body: &Value) -> Value {
    let response =
        client.post_json(&format!("/quorate/v1/{path}"), &body.to_string()).await.unwrap();
    assert_eq!(response.status, 200, "{}", response.text());
    serde_json::from_slice(&response.body).unwrap()
}

/// Fails with the kinds of the violations, and the shortest example of each.
pub(crate) fn expect_none(mut violations: Vec<(String, String)>, cases: usize) {
    let count = violations.len();
    violations.sort_by_key(|(kind, example)| (kind.clone(), example.len()));
    violations.dedup_by_key(|(kind, _)| kind.clone());
    let lines = Vec::from_iter(violations.iter().map(|(kind, it)| format!("* {kind}:\n{it}")));
    assert!(count == 0, "{count} of {cases} cases fail\n{}", lines.join("\n"));
}
