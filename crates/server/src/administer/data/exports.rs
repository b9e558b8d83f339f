//! Files that other stores write of what they have → configurations: the archive of a Nacos console, keys and values
//! of Consul or etcd, lines `key=value`.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use serde::Deserialize;

use super::about::About;
use super::folder::Folder;
use super::name::{GROUP, Name};
use super::saved;
use crate::archive::{self, Archive, Unrecognized};
use crate::text::base64;

/// Where names come from that the file does not say.
#[derive(Debug, Clone, Default)]
pub(crate) struct DefaultNames {
    /// Keys of others begin with it, and names have it not.
    pub(crate) prefix: String,
    /// Of keys without a part before their last one.
    pub(crate) group: Option<String>,
}

/// A pair as Consul and etcd write it: the latter also has its key in Base64.
#[derive(Deserialize)]
struct ExportedPair {
    key: String,
    #[serde(default)]
    value: Option<String>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum ExportedPairs {
    /// `consul kv export`
    Consul(Vec<ExportedPair>),
    /// `etcdctl get -w json`
    Etcd { kvs: Vec<ExportedPair> },
}

/// Reads one file.
///
/// # Errors
/// Says what it is not, and what can be read.
pub(super) fn read(
    path: &Path,
    namespace: &str,
    naming: &DefaultNames,
    encoding: Option<&str>,
) -> Result<Folder, String> {
    let shown = path.display();
    let bytes = fs::read(path).map_err(|error| format!("{shown}: {error}"))?;
    let files = if bytes.starts_with(b"PK") {
        of_archive(&bytes, namespace).map_err(|why| format!("{shown}: {why}"))?
    } else {
        let text = saved::read(path, encoding)?;
        let pairs = pairs(&text).map_err(|why| format!("{shown}: {why}"))?;
        named(pairs, namespace, naming).map_err(|why| format!("{shown}: {why}"))?
    };
    Ok(Folder { files, namespaces: [namespace.to_owned()].into() })
}

type ExportedFiles = BTreeMap<Name, (String, About)>;

fn of_archive(bytes: &[u8], namespace: &str) -> Result<ExportedFiles, String> {
    let Archive { items, unrecognized } =
        archive::read(bytes, &mut |_| true).map_err(|error| error.to_string())?;
    let wrong = unrecognized.first().map(|it| match it {
        Unrecognized::NotInMetadata(name) => format!("{name} is not described in the archive"),
        Unrecognized::NotInFile(name) => {
            format!("{name} is described in the archive, and not there")
        }
        Unrecognized::Name(name) => {
            format!("{name}: files of an archive are at GROUP/DATA-ID, with no folder around them")
        }
    });
    if let Some(wrong) = wrong {
        return Err(wrong);
    }
    if items.is_empty() {
        return Err("it is no archive of a console, or an empty one".to_owned());
    }
    let read = |item: archive::Item| {
        let name = Name::new(namespace, &item.group, &item.data_id);
        // Nothing is lost: what is no UTF-8 was refused by its name.
        (name, (String::from_utf8_lossy(&item.content).into_owned(), About::of_archived(item)))
    };
    Ok(items.into_iter().map(read).collect())
}

/// Keys with their values.
fn pairs(text: &str) -> Result<Vec<(String, String)>, String> {
    if !text.trim_start().starts_with(['[', '{']) {
        return lines(text);
    }
    let read = serde_json::from_str(text).map_err(|error| {
        format!("{error}: what consul kv export and etcdctl get -w json write can be read")
    })?;
    let (pairs, has_plain_keys) = match read {
        ExportedPairs::Consul(pairs) => (pairs, true),
        ExportedPairs::Etcd { kvs } => (kvs, false),
    };
    let decoded = |key: &str, text: &str| {
        let bytes = base64::decoded(text);
        bytes
            .and_then(|it| String::from_utf8(it).ok())
            .ok_or_else(|| format!("{key}: this is no text"))
    };
    // A key without a value is a folder.
    let filled = pairs.into_iter().filter(|pair| !pair.key.ends_with('/'));
    let read = |pair: ExportedPair| {
        let key = if has_plain_keys { pair.key.clone() } else { decoded(&pair.key, &pair.key)? };
        let value = decoded(&key, &pair.value.unwrap_or_default())?;
        Ok((key, value))
    };
    filled.map(read).collect()
}

/// Lines `key=value`. Empty ones and those that begin with `#` say nothing.
fn lines(text: &str) -> Result<Vec<(String, String)>, String> {
    let filled = (1..).zip(text.lines()).filter(|(_, line)| {
        let line = line.trim_start();
        !line.is_empty() && !line.starts_with('#')
    });
    let pair = |(number, line): (usize, &str)| {
        let (key, value) = line.split_once('=').ok_or_else(|| {
            format!("line {number} has no =: write key=value, or export with -w json from etcd")
        })?;
        Ok((key.trim().to_owned(), value.trim().to_owned()))
    };
    filled.map(pair).collect()
}

/// What is before the first `/` of a key is the group, and the others that follow become points: no name can have
/// them.
fn named(
    pairs: Vec<(String, String)>,
    namespace: &str,
    naming: &DefaultNames,
) -> Result<ExportedFiles, String> {
    let mut files = ExportedFiles::new();
    let prefix = naming.prefix.trim_matches('/');
    for (key, value) in pairs {
        let plain = key.trim_start_matches('/');
        let Some(rest) = plain.strip_prefix(prefix) else { continue };
        if !prefix.is_empty() && !rest.starts_with('/') {
            continue;
        }
        let rest = rest.trim_start_matches('/');
        let default = naming.group.as_deref().unwrap_or(GROUP);
        let (group, data_id) = rest.split_once('/').unwrap_or((default, rest));
        let name = Name::new(namespace, group, &data_id.replace('/', "."));
        if files.insert(name.clone(), (value, About::default())).is_some() {
            return Err(format!("{key}: another key is called {name}, too"));
        }
    }
    if files.is_empty() {
        return Err("it has no key, or none with this --prefix".to_owned());
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_as(text: &str, naming: &DefaultNames) -> Result<Vec<(String, String)>, String> {
        let files = named(pairs(text)?, "dev", naming)?;
        Ok(files.into_iter().map(|(name, (content, _))| (name.to_string(), content)).collect())
    }

    #[test]
    fn keys_of_other_stores_become_names() {
        let consul = r#"[{"key":"config/orders/","flags":0,"value":""},
            {"key":"config/orders/db/url","flags":0,"value":"YQ=="},
            {"key":"config/b","flags":0,"value":"Yg=="},{"key":"configuration/x","value":"eA=="}]"#;
        let naming = DefaultNames { prefix: "config/".to_owned(), group: Some("G".to_owned()) };
        let pair = |name: &str, content: &str| (name.to_owned(), content.to_owned());
        let want = vec![pair("dev/G/b", "b"), pair("dev/orders/db.url", "a")];
        assert_eq!(read_as(consul, &naming), Ok(want));
        let etcd = r#"{"header":{"revision":3},"kvs":[{"key":"L2EvYg==","version":1,"value":"YQ=="}],"count":1}"#;
        assert_eq!(read_as(etcd, &DefaultNames::default()), Ok(vec![pair("dev/a/b", "a")]));
        let lines = "# what\r\na/b = x=y\r\n\r\nc=\r\n";
        let want = vec![pair("dev/DEFAULT_GROUP/c", ""), pair("dev/a/b", "x=y")];
        assert_eq!(read_as(lines, &DefaultNames::default()), Ok(want));
    }

    #[test]
    fn what_cannot_be_read_is_named() {
        for (text, why) in [
            ("a\n1\n", "line 1 has no ="),
            ("[1]", "consul kv export"),
            (r#"[{"key":"a","value":"/w=="}]"#, "a: this is no text"),
            ("a/b/c=1\na/b.c=2\n", "a/b.c: another key is called dev/a/b.c, too"),
            ("# nothing\n", "it has no key"),
        ] {
            let told = read_as(text, &DefaultNames::default()).unwrap_err();
            assert!(told.contains(why), "{text}: {told}");
        }
    }
}
