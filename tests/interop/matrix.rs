//! Result tables of clients and cases. Each client must pass each case or report why it is
//! unsupported. A table is printed when its last client finishes.

use std::collections::BTreeMap;
use std::sync::Mutex;

use super::clients::Subject;

/// A result table and the rows collected so far.
struct Table {
    title: &'static str,
    /// Each case's name as clients print it, and its column header.
    cases: &'static [(&'static str, &'static str)],
    /// Number of cases at the end of the list that kill a node and so require a multi-node cluster.
    with_kill: usize,
    clients: usize,
    rows: Mutex<BTreeMap<String, Row>>,
}

/// One client's results: a cell per case (none if the client was skipped), and notes.
#[derive(Debug, Default)]
struct Row {
    cells: Vec<&'static str>,
    notes: Vec<String>,
}

static CONFIGURATIONS: Table = Table {
    title: "configurations",
    cases: &[
        ("publish, get", "get"),
        ("unicode", "unicode"),
        ("1 MiB", "1 MiB"),
        ("remove", "remove"),
        ("namespaces are apart", "spaces"),
        ("compare and set", "cas"),
        ("a listener hears of creation, change and removal", "listen"),
        ("the same content is silent", "silent"),
        ("500 keys", "500"),
        ("publish, get with a node killed", "killed"),
        ("a listener hears with a node killed", "relisten"),
    ],
    with_kill: 2,
    clients: 9,
    rows: Mutex::new(BTreeMap::new()),
};

static SERVICES: Table = Table {
    title: "services",
    cases: &[
        ("register, list, deregister", "register"),
        ("a subscriber hears of an instance added, changed, removed", "hear"),
        ("unsubscribe", "unhear"),
        ("batch registration", "batch"),
        ("weights", "weights"),
        ("disabled instances", "disabled"),
        ("groups and namespaces are apart", "spaces"),
        ("a persistent instance survives its client", "persist"),
        ("the end of a client removes its instance", "end"),
        ("20 subscribers", "20"),
        ("register with a node killed", "killed"),
        ("subscribers hear with a node killed", "rehear"),
        ("no instance is missed with a node killed", "missed"),
    ],
    with_kill: 3,
    clients: 9,
    rows: Mutex::new(BTreeMap::new()),
};

const fn table(subject: Subject) -> &'static Table {
    match subject {
        Subject::Configurations => &CONFIGURATIONS,
        Subject::Services => &SERVICES,
    }
}

/// Records a client's output. Panics if a case is missing or failed.
pub(crate) fn enter(client: &str, subject: Subject, said: &[String], with_kill: bool) {
    let table = table(subject);
    let count = table.cases.len() - if with_kill { 0 } else { table.with_kill };
    let mut row = Row::default();
    let mut missing = Vec::new();
    for (case, _) in &table.cases[..count] {
        let lack = format!("lacks {case}: ");
        if said.contains(&format!("ok   {case}")) {
            row.cells.push("ok");
        } else if let Some(why) = said.iter().find_map(|line| line.strip_prefix(&lack)) {
            row.cells.push("-");
            row.notes.push(format!("{case}: {why}"));
        } else {
            row.cells.push("FAIL");
            missing.push(case);
        }
    }
    // Client-specific cases have no column and are listed as notes.
    let is_known = |line: &&String| table.cases.iter().any(|(case, _)| line.contains(case));
    let others = said.iter().filter(|line| line.starts_with("ok   ") || line.starts_with("lacks "));
    row.notes.extend(others.filter(|line| !is_known(line)).cloned());
    if with_kill {
        table.put(client, row);
    }
    assert!(missing.is_empty(), "{client} did not pass {missing:?}: {said:#?}");
}

/// Records that a client could not be installed.
pub(crate) fn skip(client: &str, subject: Subject, why: &str) {
    let why = why.lines().next().unwrap_or_default();
    table(subject).put(client, Row { cells: Vec::new(), notes: vec![format!("SKIP: {why}")] });
}

impl Table {
    fn put(&self, client: &str, row: Row) {
        let mut rows = self.rows.lock().unwrap();
        rows.insert(client.to_owned(), row);
        if rows.len() == self.clients {
            println!("{}", self.shown(&rows));
        }
    }

    fn shown(&self, rows: &BTreeMap<String, Row>) -> String {
        let mut shown = format!("{:<36}", self.title);
        self.cases.iter().for_each(|(_, column)| shown.push_str(&format!(" {column:>8}")));
        for (client, row) in rows {
            shown.push_str(&format!("\n{client:<36}"));
            row.cells.iter().for_each(|cell| shown.push_str(&format!(" {cell:>8}")));
            row.notes.iter().for_each(|note| shown.push_str(&format!("\n    {note}")));
        }
        shown
    }
}
