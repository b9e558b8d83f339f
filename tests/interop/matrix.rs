//! Result tables of clients and cases. Each client must pass each case or report why it is
//! unsupported. A table is printed whenever it gains a row.

use std::collections::BTreeMap;
use std::sync::Mutex;

use super::clients::Suite;

/// A result table and the rows collected so far.
struct Table {
    title: &'static str,
    /// Each case's name as clients print it, and its column header.
    cases: &'static [(&'static str, &'static str)],
    /// The number of final entries in `cases` that kill a node, and so require a multi-node cluster.
    with_kill: usize,
    rows: Mutex<BTreeMap<String, Row>>,
}

/// One client's results: a cell per case, and notes.
#[derive(Debug, Default)]
struct Row {
    cells: Vec<&'static str>,
    notes: Vec<String>,
}

static CONFIG_TABLE: Table = Table {
    title: "configurations",
    cases: &[
        ("publish, get", "get"),
        ("unicode", "unicode"),
        ("1 MiB", "1 MiB"),
        ("remove", "remove"),
        ("namespaces are isolated", "spaces"),
        ("compare and set", "cas"),
        ("a listener is notified of creation, change and removal", "listen"),
        ("unchanged content sends no notification", "silent"),
        ("500 keys", "500"),
        ("publish, get with a node killed", "killed"),
        ("a listener is notified with a node killed", "relisten"),
    ],
    with_kill: 2,
    rows: Mutex::new(BTreeMap::new()),
};

static NAMING_TABLE: Table = Table {
    title: "services",
    cases: &[
        ("register, list, deregister", "register"),
        ("a subscriber is notified of instance changes", "notify"),
        ("unsubscribe", "unsub"),
        ("batch registration", "batch"),
        ("weights", "weights"),
        ("disabled instances", "disabled"),
        ("groups and namespaces are isolated", "spaces"),
        ("a persistent instance survives its client", "persist"),
        ("closing a client removes its instance", "end"),
        ("20 subscribers", "20"),
        ("register with a node killed", "killed"),
        ("subscribers are notified with a node killed", "resub"),
        ("no instance is missed with a node killed", "missed"),
    ],
    with_kill: 3,
    rows: Mutex::new(BTreeMap::new()),
};

const fn table(suite: Suite) -> &'static Table {
    match suite {
        Suite::Config => &CONFIG_TABLE,
        Suite::Naming => &NAMING_TABLE,
    }
}

/// Records a client's output. Panics if a case is missing or failed.
pub(crate) fn record(client: &str, suite: Suite, output: &[String], with_kill: bool) {
    let table = table(suite);
    let count = table.cases.len() - if with_kill { 0 } else { table.with_kill };
    let mut row = Row::default();
    let mut missing = Vec::new();
    for (case, _) in &table.cases[..count] {
        let unsupported_prefix = format!("unsupported {case}: ");
        if output.contains(&format!("ok   {case}")) {
            row.cells.push("ok");
        } else if let Some(reason) =
            output.iter().find_map(|line| line.strip_prefix(&unsupported_prefix))
        {
            row.cells.push("-");
            row.notes.push(format!("{case}: {reason}"));
        } else {
            row.cells.push("FAIL");
            missing.push(case);
        }
    }
    // Client-specific cases have no column and are listed as notes.
    let is_known = |line: &&String| table.cases.iter().any(|(case, _)| line.contains(case));
    let others =
        output.iter().filter(|line| line.starts_with("ok   ") || line.starts_with("unsupported "));
    row.notes.extend(others.filter(|line| !is_known(line)).cloned());
    if with_kill {
        table.put(client, row);
    }
    assert!(missing.is_empty(), "{client} did not pass {missing:?}: {output:#?}");
}

impl Table {
    fn put(&self, client: &str, row: Row) {
        let mut rows = self.rows.lock().unwrap();
        rows.insert(client.to_owned(), row);
        println!("{}", self.shown(&rows));
    }

    fn shown(&self, rows: &BTreeMap<String, Row>) -> String {
        let mut text = format!("{:<36}", self.title);
        self.cases.iter().for_each(|(_, column)| text.push_str(&format!(" {column:>8}")));
        for (client, row) in rows {
            text.push_str(&format!("\n{client:<36}"));
            row.cells.iter().for_each(|cell| text.push_str(&format!(" {cell:>8}")));
            row.notes.iter().for_each(|note| text.push_str(&format!("\n    {note}")));
        }
        text
    }
}
