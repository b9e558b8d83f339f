//! The most expensive documents of each format, and realistic large ones.

use serde_json::{Value, json};

pub(super) fn repeat(count: usize, part: impl Fn(usize) -> String) -> String {
    (0..count).map(part).collect()
}

/// Returns TOML in which each dot creates a table.
pub(super) fn dotted_toml(lines: usize) -> String {
    repeat(lines, |n| format!("k{n}{}=1\n", ".a".repeat(40)))
}

/// Returns a JSON or YAML array of `count` items, each of which has 20 nested arrays.
pub(super) fn nested_arrays(count: usize) -> String {
    format!("[{}0]", format!("{}0{},", "[".repeat(20), "]".repeat(20)).repeat(count))
}

/// A content type, a function that nests a secret to a depth, and the greatest valid depth.
type Nested = (&'static str, fn(usize) -> String, usize);

pub(super) const NESTED: [Nested; 5] = [
    ("yaml", |depth| nest("{a: ", "{password: hunter2}", "}", depth - 1), 64),
    ("yaml", |depth| nest("- ", "password: hunter2", "", depth - 1), 64),
    ("json", |depth| nest(r#"{"a":"#, r#"{"password":"hunter2"}"#, "}", depth - 1), usize::MAX),
    ("xml", |depth| nest("<a>", "<password>hunter2</password>", "</a>", depth - 1), 256),
    ("toml", nested_toml, 256),
];

fn nest(open: &str, leaf: &str, close: &str, count: usize) -> String {
    format!("{}{leaf}{}", open.repeat(count), close.repeat(count))
}

/// Returns TOML that combines inline tables and dotted keys, which the parser limits separately.
fn nested_toml(depth: usize) -> String {
    let leaf = format!("{}password='hunter2'", "a.".repeat(depth % 8));
    nest("a.a.a.a.a.a.a.a={", &leaf, "}", depth / 8)
}

/// Returns 3 KB of YAML whose aliases expand to 500,000 values.
pub(super) fn yaml_aliases() -> String {
    format!("a: &a [{}]\nb: [{}]\n", "0,".repeat(1000), "*a,".repeat(500))
}

/// Returns YAML in which the parser copies one list for each of 50 enclosing collections.
pub(super) fn copied_yaml(open: impl Fn(usize) -> String, close: &str, items: usize) -> String {
    format!("{}{{a: [{}]}}{}", repeat(50, open), "0,".repeat(items), close.repeat(50))
}

/// Returns drafts with their type and the limit that they exceed.
pub(super) fn drafts() -> Vec<(&'static str, String, &'static str)> {
    let attributes = repeat(900, |n| format!(" p:a{n}=''"));
    vec![
        ("toml", dotted_toml(4000), "192 MiB"),
        ("toml", format!("a=[{}]", "{a.b.c.d=1},".repeat(40_000)), "192 MiB"),
        ("yaml", yaml_aliases(), "aliases expand to more than the limit"),
        ("yaml", copied_yaml(|_| "{<<: ".to_owned(), "}", 20_000), "192 MiB"),
        ("yaml", copied_yaml(|_| "{? ".to_owned(), ": 0}", 20_000), "192 MiB"),
        ("yaml", copied_yaml(|n| format!("&a{n} ["), "]", 20_000), "192 MiB"),
        (
            "yaml",
            format!("[&a !{} x, &b [{}]]", "t".repeat(100_000), "*a,".repeat(5000)),
            "192 MiB",
        ),
        ("xml", format!("<a xmlns:p='{}'{attributes}/>", "u".repeat(1 << 20)), "2048 bytes"),
        ("xml", "<!DOCTYPE a [<!ENTITY e 'x'>]><a>&e;</a>".to_owned(), "not allowed"),
    ]
}

/// Returns a recursive schema for Boolean expressions.
pub(super) fn expression_schema() -> Value {
    let operation = |name| {
        let properties = json!({"op": {"const": name}, "args": {"items": {"$ref": "#"}}});
        json!({"type": "object", "required": ["op", "args"], "properties": properties})
    };
    json!({"oneOf": [{"type": "string"}, operation("and"), operation("or"), operation("not")]})
}

pub(super) fn expression(depth: usize, leaf: &str) -> String {
    r#"{"op":"not","args":["#.repeat(depth) + leaf + &"]}".repeat(depth)
}

/// Returns a list of routes, each of 90 to 100 bytes.
pub(super) fn routes(kind: &str, count: usize) -> String {
    let all = repeat(count, |n| {
        let (id, uri) = (format!("route-{n}"), format!("lb://order-service-{n}/api/v1"));
        match kind {
            "json" => {
                format!(r#"{{"id": "{id}", "uri": "{uri}", "weight": 0.5, "enabled": true}},"#)
            }
            "yaml" => format!("  - id: {id}\n    uri: {uri}\n    weight: 0.5\n    enabled: true\n"),
            "toml" => {
                format!("[[routes]]\nid = '{id}'\nuri = '{uri}'\nweight = 0.5\nenabled = true\n")
            }
            "xml" => format!("<route id='{id}' uri='{uri}' weight='0.5' enabled='true'/>\n"),
            _ => format!("gateway.routes[{n}].uri={uri}\nroutes[{n}].id={id}\n"),
        }
    });
    match kind {
        "json" => format!(r#"{{"routes": [{}]}}"#, all.trim_end_matches(',')),
        "yaml" => format!("routes:\n{all}"),
        "xml" => format!("<routes xmlns='urn:routes'>{all}</routes>"),
        _ => all,
    }
}
