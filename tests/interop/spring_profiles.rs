//! Compares Quorate with Spring Boot on generated YAML and properties: the values in each profile,
//! the effect of promotions, and the masked diff's claim that only the formatting changed.

mod keys;

use quorate::document::format::DocumentFormat::{self, Properties, Yaml};
use quorate::document::lookup;
use quorate::domain::config::masking::view::SecretComparison;
use quorate::domain::config::masking::{ConfigMasking, ContentDiff, ContentVersion, DiffOperand};
use serde_json::{Value, json};

use super::harness::{Client, Cluster, TestRng};
use super::spring_loaders::run_class;

const CASES: usize = 200;
const PARENTS: [&str; 2] = ["my-db", "web"];
const LEAVES: [&str; 4] = ["base-url", "max-size", "name", "host-list"];
const ACTIVE: [&str; 4] = ["other", "dev", "prod", "dev,prod"];
const CONDITIONS: [&str; 7] =
    ["", "dev", "prod", "dev,prod", "!dev", "dev & prod", "(x | prod) & !dev"];

fn names() -> Vec<String> {
    PARENTS.iter().flat_map(|parent| LEAVES.map(|leaf| format!("{parent}.{leaf}"))).collect()
}

fn pick<'a>(rng: &mut TestRng, choices: &[&'a str]) -> &'a str {
    choices[rng.below(choices.len())]
}

/// Writes a file whose values come from one generator, and whose formatting from another.
struct FileWriter<'a> {
    values: TestRng,
    style: &'a mut TestRng,
    /// Chooses the spellings, which are the same throughout a properties file. Spring does not
    /// define which of two spellings wins if a comment joins their documents.
    spelling: usize,
}

impl FileWriter<'_> {
    fn spell(&self, name: &str) -> String {
        let Some((start, end)) = name.split_once('-') else { return name.to_owned() };
        let (initial, rest) = end.split_at(1);
        let all = [
            name.to_owned(),
            format!("{start}_{end}"),
            format!("{start}{}{rest}", initial.to_uppercase()),
        ];
        all[(self.spelling + name.len()) % 3].clone()
    }

    fn leaves(&mut self) -> Vec<(String, String)> {
        let (order, count) = (self.values.permutation(LEAVES.len()), 1 + self.values.below(3));
        order[..count]
            .iter()
            .map(|at| (self.spell(LEAVES[*at]), format!("v{}", self.values.below(4))))
            .collect()
    }

    fn properties(&mut self) -> Vec<String> {
        let mut lines = Vec::new();
        for parent in PARENTS.map(|it| self.spell(it)) {
            for (leaf, value) in self.leaves() {
                let sign = pick(self.style, &["=", " = ", ":", "=\\\n   "]);
                let key = format!("{parent}.{leaf}");
                lines.push(if leaf.ends_with("ist") {
                    format!("{key}[0]{sign}{value}\n{key}[1]=x\n")
                } else {
                    format!(
                        "{key}{sign}{value}{}\n",
                        pick(&mut self.values, &["", "", " #x", "\\u6d4b"])
                    )
                });
            }
        }
        lines
    }

    fn yaml(&mut self) -> Vec<String> {
        self.spelling = self.values.below(3);
        let has_anchor = self.values.below(4) == 0;
        let mut entries = Vec::new();
        for (parent, link) in
            PARENTS.map(|it| self.spell(it)).iter().zip([" &base", "\n  <<: *base"])
        {
            let layout = if has_anchor { 2 } else { self.style.below(4) };
            let pairs = self.leaves().into_iter().map(|(leaf, value)| {
                let forms: &[_] = match (leaf.ends_with("ist"), layout) {
                    (true, 0) => &[" [@, x]"],
                    (true, _) => &[" [@, x] # c", "\n    - @ # c\n    # c\n    - x"],
                    (false, 0) => &[" @", " '@'"],
                    (false, _) => &[" @", " \"@\" # c", " |- # c\n     @", "\n     @"],
                };
                format!("{leaf}:{}", pick(self.style, forms).replace('@', &value))
            });
            let (pairs, link) = (Vec::from_iter(pairs), if has_anchor { link } else { "" });
            entries.push(match layout {
                0 => format!("{parent}: {{{}}}\n", pairs.join(", ")),
                1 => pairs.iter().map(|it| format!("{parent}.{it}\n")).collect(),
                _ => format!("{parent}:{link}\n  {}\n", pairs.join("\n  ")),
            });
        }
        entries
    }

    fn write(mut self, format: DocumentFormat, conditions: &[&str]) -> String {
        let mut text = String::new();
        for index in 0..2 + self.values.below(3) {
            let is_default = index == 0 && self.values.below(5) > 0;
            let condition = if is_default { "" } else { pick(&mut self.values, conditions) };
            let key = format!("config.activate.{}", self.spell("on-profile"));
            let (mut lines, activation, separators): (_, _, &[_]) = if format == Yaml {
                let separators = &["---\n", "--- # c\n", "...\n---\n", "---\n---\n"];
                (self.yaml(), format!("spring:\n  {key}: '{condition}'\n"), separators)
            } else {
                let separators =
                    &["#---\n", "!--- \n", "\n#---\n\n", "! c\n#---\n", "#---\n#---\n", " #---\n"];
                (self.properties(), format!("spring.{key}={condition}\n"), separators)
            };
            if !condition.is_empty() {
                lines.insert(self.values.below(2), activation);
            }
            lines.insert(0, if index == 0 { "" } else { pick(self.style, separators) }.to_owned());
            for line in lines {
                text.extend([&line, pick(self.style, &["", "", "", "", "", "", "\n", "# c\n"])]);
            }
        }
        text.replace('\n', pick(self.style, &["\n", "\n", "\r\n"]))
    }
}

fn generate(format: DocumentFormat, seed: u64, style: &mut TestRng, conditions: &[&str]) -> String {
    let mut values = TestRng::from_seed(seed);
    FileWriter { spelling: values.below(3), values, style }.write(format, conditions)
}

/// Returns Spring's values for each file and each of [`ACTIVE`], and checks that Quorate's are equal.
async fn agreed_values(format: DocumentFormat, files: &[String]) -> Vec<Vec<Value>> {
    let kind = format.content_type().as_str();
    let cases = || files.iter().flat_map(|text| ACTIVE.map(|active| (text, active)));
    let inputs: Vec<_> =
        cases().map(|(text, active)| json!([kind, text, active, names().join(" ")])).collect();
    let loaded = run_class("app.Profiles", &inputs).await;
    for ((text, active), expected) in cases().zip(&loaded) {
        let read = |name: String| {
            let value = lookup::get(format, text, &format!("{name}@{active}")).ok()?;
            let items = value
                .as_object()
                .map(|it| Vec::from_iter(it.values().filter_map(Value::as_str)).join(","));
            Some((name, items.map_or(value, Value::from)))
        };
        assert_eq!(
            &Value::from_iter(names().into_iter().filter_map(read)),
            expected,
            "{active}:\n{text}"
        );
    }
    loaded.chunks(ACTIVE.len()).map(<[_]>::to_vec).collect()
}

#[tokio::test]
#[ignore = "applications: Spring's loaders"]
async fn diff_says_only_formatting_only_if_spring_reads_equal_values() {
    let rng = &mut TestRng::new("formatting");
    for format in [Yaml, Properties] {
        let pair = |_| [rng.next(); 2].map(|seed| generate(format, seed, rng, &CONDITIONS));
        let files: Vec<_> = (0..CASES).flat_map(pair).collect();
        let (mut claimed, mut different) = (0, 0);
        for (texts, values) in files.chunks(2).zip(agreed_values(format, &files).await.chunks(2)) {
            let content_type = format.content_type();
            let versions =
                [0, 1].map(|at| ContentVersion { content: texts[at].clone().into(), content_type });
            let masking = || Some(ConfigMasking::built_in());
            let [old, new] = versions.each_ref().map(|it| DiffOperand {
                data_id: "a",
                masking: masking(),
                version: Some(it),
            });
            let is_claimed =
                ContentDiff::new(&old, &new, SecretComparison::Allowed).remark().is_some();
            assert!(!is_claimed || values[0] == values[1], "{texts:#?}");
            claimed += usize::from(is_claimed);
            different += usize::from(values[0] != values[1]);
        }
        println!(
            "{format:?}: {claimed} of {CASES} differ only in formatting, {different} in values"
        );
        assert!(claimed > CASES / 10 && (format == Yaml || different > CASES / 10));
    }
}

async fn plan(
    client: &Client,
    format: DocumentFormat,
    texts: &[String; 2],
    selection: &Value,
) -> Value {
    let (kind, names) = (format.content_type().as_str(), ["source", "target"]);
    let publish = |at: usize| json!({"publish": {"group": "G", "dataId": names[at], "type": kind, "content": texts[at]}});
    let changes = json!({"changes": [publish(0), publish(1)]}).to_string();
    assert_eq!(client.post_json("/quorate/v1/changes", &changes).await.unwrap().status, 200);
    let [source, target] =
        names.map(|it| json!({"namespace": "public", "group": "G", "dataId": it}));
    let request =
        json!({"source": source, "target": target, "selection": selection, "withContent": true});
    let response = client.post_json("/quorate/v1/configs/promotion", &request.to_string()).await;
    serde_json::from_slice(&response.unwrap().body).unwrap()
}

#[tokio::test]
#[ignore = "applications: Spring's loaders"]
async fn promotion_changes_exactly_the_selected_values_in_spring() {
    let (cluster, rng) = (Cluster::start(1).await, &mut TestRng::new("promotions"));
    for format in [Yaml, Properties] {
        let (mut files, mut exclusions, mut refusals) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..CASES {
            let texts =
                [rng.next(), rng.next()].map(|seed| generate(format, seed, rng, &CONDITIONS[..3]));
            let exists =
                |name: &String| lookup::get(format, &texts[0], &format!("{name}@dev,prod")).is_ok();
            let exclude: Vec<_> =
                names().into_iter().filter(|it| rng.below(3) == 0 && exists(it)).collect();
            let selection = json!({"keys": ["*"], "exclude": exclude, "prune": true});
            let plan = plan(cluster.client(0), format, &texts, &selection).await;
            let Some(result) = plan["content"].as_str() else {
                refusals.push(json!([plan["obstacle"], texts]));
                continue;
            };
            files.extend(texts.into_iter().chain([result.to_owned()]));
            exclusions.push(exclude);
        }
        let values = agreed_values(format, &files).await;
        for ((texts, values), exclude) in files.chunks(3).zip(values.chunks(3)).zip(&exclusions) {
            let [source, target, result] = values else { unreachable!() };
            // Two single documents correspond whatever their profiles, so both need defaults here.
            let is_by_profile = source[0] != json!({}) && target[0] != json!({});
            for (at, active) in ACTIVE.into_iter().enumerate() {
                for name in names() {
                    let origin = if exclude.contains(&name) { target } else { source };
                    // With two active profiles, the order of the target's documents decides.
                    if exclude.contains(&name) || is_by_profile && !active.contains(',') {
                        assert_eq!(
                            result[at][&name],
                            origin[at][&name],
                            "{name}@{active}:\n{}",
                            texts.join("=====\n")
                        );
                    }
                }
            }
        }
        println!("{format:?}: {} of {CASES} promotions were refused", refusals.len());
        assert!(exclusions.len() > CASES / 3);
        // Changing or pruning the keys of an anchor would change its aliases too.
        refusals.retain(|it| !it[1][1].as_str().unwrap().contains("&base"));
        assert!(refusals.len() < CASES / 3, "{}", json!(refusals));
    }
}
